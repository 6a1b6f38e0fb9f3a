//! Makes one reply of the replies of several nodes or slots.

mod info;
mod series;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::reply::{self, elements, integer, is_aggregate, is_error};

/// How replies are combined. Except for [`Merge::OneSucceeded`], one error makes the result an
/// error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Merge {
    First,
    /// The same, but slots must not have moved meanwhile.
    Flush,
    OneSucceeded,
    /// One that is not null.
    Any,
    /// The one that says the most, such as that of the node whose function is running.
    Longest,
    Sum,
    /// Of integers, or of arrays of integers element by element.
    Min,
    /// The same, and 0 if an earlier write may have been lost.
    Wait,
    Max,
    Concat,
    /// An array with the elements in the sequence of the request's keys.
    Positions,
    /// The latest entries of logs.
    Newest,
    Clients,
    Info,
    /// Time series that were found by their labels.
    Series,
}

/// The replies to one request.
pub(crate) struct Replies<'a> {
    /// None is empty, and there is at least one.
    pub(crate) parts: &'a [Vec<u8>],
    /// For [`Merge::Positions`].
    pub(crate) positions: &'a [(u32, u32)],
    /// The request, unless it was divided by slot.
    pub(crate) args: &'a [&'a [u8]],
    /// Every shard has answered.
    pub(crate) is_complete: bool,
    pub(crate) is_write: bool,
    /// Varies from request to request.
    pub(crate) salt: usize,
}

impl Merge {
    /// Whether the result is wrong if slots moved between the replies.
    pub(crate) fn needs_stable_slots(self) -> bool {
        matches!(self, Merge::Flush | Merge::Concat | Merge::Sum | Merge::Series)
    }

    /// Whether it takes the replies apart, which needs several times their size.
    pub(crate) fn decodes(self) -> bool {
        matches!(self, Merge::Newest | Merge::Clients | Merge::Info | Merge::Series)
    }

    pub(crate) fn apply(self, replies: &Replies<'_>) -> Vec<u8> {
        let parts = replies.parts;
        let first = parts.first().map_or_default(Vec::as_slice);
        // The old form of CLIENT KILL succeeds only on the nodes that have the client.
        let has_killed = self == Merge::Max && parts.iter().any(|part| part.starts_with(b"+"));
        if self == Merge::OneSucceeded || has_killed {
            // A node without a running script has the least to say.
            let rank = |part: &&Vec<u8>| (is_error(part), part.starts_with(b"-NOTBUSY"));
            return parts.iter().min_by_key(rank).cloned().unwrap_or_default();
        }
        if let Some(error) = failure(replies) {
            return error;
        }
        let numbers = || parts.iter().map(|part| integer(part));
        let number = |found: Option<i64>| found.map(|number| format!(":{number}\r\n").into_bytes());
        let merged = match self {
            Merge::Info => info::merge(replies),
            Merge::Series => series::merge(replies),
            Merge::Positions => by_position(parts, replies.positions),
            Merge::First | Merge::Flush | Merge::OneSucceeded => None,
            _ if parts.len() == 1 => None,
            Merge::Any => {
                let found: Vec<_> = parts.iter().filter(|p| reply::text(p).is_some()).collect();
                found.get(replies.salt % found.len().max(1)).map(|part| (*part).clone())
            }
            Merge::Longest => parts.iter().max_by_key(|part| part.len()).cloned(),
            Merge::Sum => number(numbers().try_fold(0i64, |sum, one| sum.checked_add(one?))),
            Merge::Max => number(numbers().max().flatten()),
            Merge::Min | Merge::Wait if is_aggregate(first) => Some(least_elements(parts)),
            Merge::Min | Merge::Wait => number(numbers().min().flatten()),
            Merge::Concat => Some(reply::concat(parts)),
            Merge::Newest => is_aggregate(first).then(|| newest(replies)),
            Merge::Clients => Some(clients(parts)),
        };
        merged.unwrap_or_else(|| first.to_vec())
    }
}

/// The error that matters most, if there is one.
fn failure(replies: &Replies<'_>) -> Option<Vec<u8>> {
    let errors = || replies.parts.iter().filter(|part| is_error(part));
    let error = errors().min_by_key(|error| !error.starts_with(b"-UNKNOWN"))?;
    if !replies.is_write || errors().count() == replies.parts.len() {
        return Some(error.clone());
    }
    let text = String::from_utf8_lossy(reply::text(error)?);
    let text = text.replace(" It has not run.", "");
    Some(reply::error(&format!("{text} (The command has run for other keys or shards.)")))
}

fn by_position(parts: &[Vec<u8>], positions: &[(u32, u32)]) -> Option<Vec<u8>> {
    let parts: Vec<Vec<&[u8]>> = parts.iter().map(|part| elements(part).collect()).collect();
    let element = |(part, at): &(u32, u32)| parts.get(*part as usize)?.get(*at as usize).copied();
    let found: Option<Vec<&[u8]>> = positions.iter().map(element).collect();
    let unexpected = || reply::error("ERR A node's reply does not have one element for each key.");
    Some(found.map_or_else(unexpected, |found| reply::array(&found)))
}

fn least_elements(parts: &[Vec<u8>]) -> Vec<u8> {
    let mut least: Vec<&[u8]> = parts.first().into_iter().flat_map(|part| elements(part)).collect();
    for part in parts {
        for (least, element) in least.iter_mut().zip(elements(part)) {
            *least = std::cmp::min_by_key(*least, element, |element| integer(element));
        }
    }
    reply::array(&least)
}

/// SLOWLOG GET, COMMANDLOG GET and ACL LOG.
fn newest(replies: &Replies<'_>) -> Vec<u8> {
    let time = |entry: &[u8]| {
        let is_name = |field: &&[u8]| reply::text(field) == Some(b"timestamp-last-updated");
        let named = elements(entry).skip_while(|field| !is_name(field)).nth(1);
        named.or_else(|| elements(entry).nth(1)).and_then(integer)
    };
    let count = replies.args.get(2).map_or(Some(10), |arg| str::from_utf8(arg).ok()?.parse().ok());
    let mut entries: Vec<_> = replies.parts.iter().flat_map(|part| elements(part)).collect();
    entries.sort_by_cached_key(|entry| Reverse(time(entry)));
    entries.truncate(count.unwrap_or(usize::MAX));
    reply::array(&entries)
}

/// CLIENT LIST. A gateway's client is on several nodes, and its most active line is kept.
fn clients(parts: &[Vec<u8>]) -> Vec<u8> {
    let texts: Vec<_> = parts.iter().filter_map(|part| reply::text(part)).collect();
    let texts: Vec<_> = texts.into_iter().map(String::from_utf8_lossy).collect();
    let mut lines = BTreeMap::new();
    for (node, text) in texts.iter().enumerate() {
        for line in text.lines() {
            let field = |name| line.split(' ').find_map(|field| field.strip_prefix(name));
            let number = |name| field(name).and_then(|text| text.parse::<u64>().ok()).unwrap_or(0);
            let is_blocked = field("flags=").is_some_and(|flags| flags.contains('b'));
            let rank = (!is_blocked, number("idle="));
            let id = number("id=");
            let kept =
                lines.entry((id, if id >> 32 == 0 { node } else { 0 })).or_insert((rank, line));
            if rank < kept.0 {
                *kept = (rank, line);
            }
        }
    }
    let text: String = lines.into_values().flat_map(|(_, line)| [line, "\n"]).collect();
    text_like(parts, &text)
}

/// Text in the form in which the nodes have sent theirs: verbatim in RESP3.
fn text_like(parts: &[Vec<u8>], text: &str) -> Vec<u8> {
    if parts.first().is_some_and(|part| part.starts_with(b"=")) {
        format!("={}\r\ntxt:{text}\r\n", text.len() + 4).into_bytes()
    } else {
        format!("${}\r\n{text}\r\n", text.len()).into_bytes()
    }
}

#[cfg(test)]
mod tests;
