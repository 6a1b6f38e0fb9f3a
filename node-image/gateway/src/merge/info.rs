//! Merges the INFO of the primaries: amounts are added, and the rest is that of the first.

use super::{Replies, text_like};
use crate::command::is_keyword;
use crate::reply;

/// The beginnings of the names of amounts.
const AMOUNTS: &str = "\
    blocked_clients used_memory mem_clients_ mem_not_counted lazyfree used_cpu_ \
    rdb_changes_since_last_save total_commands total_net_ total_error total_blocking_keys \
    instantaneous_ expired_keys expired_fields expired_subkeys evicted_ keyspace_ acl_access_ \
    client_query_buffer_limit_ client_output_buffer_limit_ watching_clients \
    tracking_total_keys tracking_total_items cmdstat_ errorstat_ db";

/// These are 1 if they are on any shard.
const FLAGS: [&str; 3] =
    ["rdb_bgsave_in_progress", "aof_rewrite_in_progress", "aof_rewrite_scheduled"];

type Section = (String, Vec<(String, String)>);

pub(super) fn merge(replies: &Replies<'_>) -> Option<Vec<u8>> {
    if replies.parts.len() == 1 && replies.is_complete {
        return None;
    }
    if !replies.is_complete && replies.args.iter().any(|arg| is_keyword(arg, "keyspace")) {
        return Some(reply::error("CLUSTERDOWN A shard is down, so the keys cannot be counted."));
    }
    let mut sections: Vec<Section> = Vec::new();
    for part in replies.parts {
        add(&mut sections, &String::from_utf8_lossy(reply::text(part)?));
    }
    // Clients read INFO when they connect, so it must not fail. A partial count would mislead.
    sections.retain(|(title, _)| replies.is_complete || title != "# Keyspace");
    let texts: Vec<String> = sections.iter().map(render).collect();
    Some(text_like(replies.parts, &texts.join("\r\n")))
}

fn add(sections: &mut Vec<Section>, text: &str) {
    let (is_first, mut current) = (sections.is_empty(), None);
    for line in text.lines() {
        if line.starts_with('#') {
            current = sections.iter().position(|(title, _)| title == line).or_else(|| {
                sections.push((line.to_owned(), Vec::new()));
                Some(sections.len() - 1)
            });
        }
        let section = current.and_then(|index| sections.get_mut(index));
        let (Some((_, fields)), Some((name, value))) = (section, line.split_once(':')) else {
            continue;
        };
        let is_amount = name == "maxmemory" || AMOUNTS.split(' ').any(|one| name.starts_with(one));
        // A name can repeat, as `module` does.
        match fields.iter_mut().find(|(known, _)| !is_first && known == name) {
            Some((_, total)) if is_amount => *total = sum(total, value),
            Some((_, flag)) if value == "1" && FLAGS.contains(&name) => value.clone_into(flag),
            None if is_first || is_amount => fields.push((name.to_owned(), value.to_owned())),
            _ => {}
        }
    }
}

/// Adds two numbers, or two lists such as `keys=1,expires=0`. Averages become the larger one.
fn sum(a: &str, b: &str) -> String {
    let add = |(a, b): (&str, &str)| {
        let (name, a) = a.rfind('=').map_or(("", a), |at| a.split_at(at + 1));
        let b = b.strip_prefix(name).unwrap_or(b);
        let is_average = name.contains("avg") || name.contains("_per_");
        match (a.parse::<u64>(), b.parse::<u64>(), a.parse::<f64>(), b.parse::<f64>()) {
            (Ok(a), Ok(b), ..) if is_average => format!("{name}{}", a.max(b)),
            (Ok(a), Ok(b), ..) => format!("{name}{}", a.saturating_add(b)),
            (.., Ok(x), Ok(y)) => {
                let digits = a.split_once('.').map_or(0, |(_, digits)| digits.len());
                format!("{name}{:.digits$}", if is_average { x.max(y) } else { x + y })
            }
            _ => format!("{name}{a}"),
        }
    };
    a.split(',').zip(b.split(',')).map(add).collect::<Vec<_>>().join(",")
}

fn render((title, fields): &Section) -> String {
    let mut text = format!("{title}\r\n");
    for (name, value) in fields {
        let bytes = |plain| fields.iter().find(|(name, _)| name == plain)?.1.parse().ok();
        let human = name.strip_suffix("_human").and_then(bytes).map(human);
        text.extend([name, ":", human.as_ref().unwrap_or(value), "\r\n"]);
    }
    text
}

fn human(bytes: u64) -> String {
    let power = bytes.checked_ilog(1024).unwrap_or(0).min(5);
    match "BKMGTP".chars().nth(power as usize) {
        Some(unit) if power > 0 => {
            format!("{:.2}{unit}", bytes as f64 / 1024f64.powi(power as i32))
        }
        _ => format!("{bytes}B"),
    }
}
