//! `kubectl holdfast top`: the hot and the large keys of all shards.
//!
//! Each data pod gets one `HOLDFAST TOP`, and answers when its sample is over. A node drops the
//! sample when the connection closes, so an interrupted plugin has nothing to clean up.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::StreamExt;
use holdfast_wire::resp::request::push_quoted;
use holdfast_wire::top::{KEYS_MAX, RankedKey, Report, SECONDS_MAX, Search};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use redis::Value;
use serde::Serialize;
use tokio::time::timeout;

use super::connection::{Connector, QueryError};
use super::table::{bytes, plain, table};
use super::{PluginError, Session, control_port};
use crate::api::LABEL_SHARD;

/// What a node may take beyond the duration, including the start of `kubectl port-forward`.
const MARGIN_SECONDS: u64 = 15;
/// Each may need a kubectl process.
const PODS_AT_ONCE: usize = 32;

#[derive(clap::Args)]
pub(super) struct Top {
    /// Name of the cluster.
    name: String,
    /// Seconds to sample commands and to search for large keys, up to 600.
    #[arg(long, default_value_t = 10, value_parser = 1..=SECONDS_MAX as i64)]
    duration: i64,
    /// Keys in each list, up to 64.
    #[arg(long, default_value_t = 10, value_parser = 1..=KEYS_MAX as i64)]
    count: i64,
}

struct Answer {
    pod: String,
    shard: u16,
    report: Result<Report, String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Summary {
    duration_seconds: i64,
    commands: Vec<Row>,
    cpu_nanoseconds: Vec<Row>,
    network_bytes: Vec<Row>,
    memory_bytes: Vec<Row>,
    /// What the lists do not cover.
    notes: Vec<String>,
}

#[derive(Default, Serialize)]
struct Row {
    /// With the escapes of `redis-cli`, but without its quotes.
    key: String,
    database: usize,
    amount: u64,
    #[serde(rename = "type", skip_serializing_if = "String::is_empty")]
    type_name: String,
    pods: Vec<String>,
}

impl Top {
    pub(super) async fn run(&self, session: &Session) -> Result<(), PluginError> {
        let (name, seconds) = (&self.name, self.duration as u64);
        let status = session.cluster(name).await?.status.unwrap_or_default();
        let connector = control_port::connector(session, name).await?;
        let pods = session.pods(name).await?;
        let shard_of = |pod: &Pod| pod.labels().get(LABEL_SHARD)?.parse::<u16>().ok();
        let mut pods: Vec<_> = pods.iter().filter_map(|pod| Some((shard_of(pod)?, pod))).collect();
        pods.sort_by_key(|(shard, pod)| (*shard, pod.name_any()));
        if pods.is_empty() {
            let why = format!("{name} has no data pods; see kubectl holdfast status {name}");
            return Err(PluginError::Refused(why));
        }
        eprintln!("Sampling for {} s...", seconds * pods.len().div_ceil(PODS_AT_ONCE) as u64);
        let answer = async |(shard, pod): (u16, &Pod)| {
            let (limit, report) =
                (seconds + MARGIN_SECONDS, query(session, &connector, pod, seconds));
            let report = timeout(Duration::from_secs(limit), report).await;
            let report = report.unwrap_or(Err(QueryError::NodeTimeout(limit)));
            Answer { pod: pod.name_any(), shard, report: report.map_err(|e| e.to_string()) }
        };
        let answers = futures::stream::iter(pods).map(answer).buffered(PODS_AT_ONCE);
        let answers: Vec<_> = answers.collect().await;
        let summary = self.summarize(&answers, status.shard_status.len() as u16);
        if answers.iter().all(|answer| answer.report.is_err()) {
            let notes = summary.notes.join("\n");
            return Err(PluginError::Views(format!("no pod of {name} was sampled:\n{notes}")));
        }
        session.print(&summary, || summary.text(session.colours));
        Ok(())
    }

    fn summarize(&self, answers: &[Answer], shards: u16) -> Summary {
        Summary {
            duration_seconds: self.duration,
            commands: self.merge(answers, |it| &it.commands, u64::saturating_add),
            cpu_nanoseconds: self.merge(answers, |it| &it.cpu_ns, u64::saturating_add),
            network_bytes: self.merge(answers, |it| &it.network_bytes, u64::saturating_add),
            // A key that moves can be seen on two primaries.
            memory_bytes: self.merge(answers, |it| &it.memory_bytes, u64::max),
            notes: notes(answers, shards),
        }
    }

    fn merge(
        &self,
        answers: &[Answer],
        list: fn(&Report) -> &[RankedKey],
        combine: fn(u64, u64) -> u64,
    ) -> Vec<Row> {
        let mut rows = BTreeMap::new();
        for Answer { pod, report, .. } in answers {
            for RankedKey { database, name, amount, type_name } in report.iter().flat_map(list) {
                let row = rows.entry((database, name)).or_insert_with(|| {
                    let (key, type_name) = (escaped(name), type_name.clone());
                    Row { key, database: *database, type_name, ..Row::default() }
                });
                row.amount = combine(row.amount, *amount);
                row.pods.push(pod.clone());
            }
        }
        let mut rows: Vec<_> = rows.into_values().collect();
        rows.sort_by_key(|row| Reverse(row.amount));
        rows.truncate(self.count as usize);
        rows
    }
}

async fn query(
    session: &Session,
    connector: &Connector,
    pod: &Pod,
    seconds: u64,
) -> Result<Report, QueryError> {
    let route = control_port::route_to(session, pod).await?;
    let mut connection = connector.open(&route.address).await?;
    let reply = connection.ask(redis::cmd("HOLDFAST").arg("TOP").arg(seconds)).await?;
    let report = match &reply {
        Value::BulkString(json) => serde_json::from_slice(json).ok(),
        _ => None,
    };
    report.ok_or_else(|| QueryError::UnexpectedReply("HOLDFAST TOP".to_owned(), reply))
}

fn escaped(name: &[u8]) -> String {
    let mut quoted = String::new();
    push_quoted(&mut quoted, name);
    quoted[1..quoted.len() - 1].to_owned()
}

fn notes(answers: &[Answer], shards: u16) -> Vec<String> {
    let mut unsearched: BTreeSet<_> = answers.iter().map(|it| it.shard).chain(0..shards).collect();
    let mut notes = Vec::new();
    for Answer { pod, shard, report } in answers {
        match report.as_ref().map(|report| report.search) {
            Err(why) => notes.push(format!("{pod} is left out: {why}")),
            Ok(None) => {}
            Ok(Some(Search { visited, keys, is_complete })) => {
                unsearched.remove(shard);
                if !is_complete {
                    notes.push(format!(
                        "the search for large keys on {pod} is partial, with {visited} of about \
                         {keys} keys; raise --duration"
                    ));
                }
            }
        }
    }
    let note = |shard| format!("the large keys of shard {shard} are unknown: no primary searched");
    notes.into_iter().chain(unsearched.into_iter().map(note)).collect()
}

impl Summary {
    fn text(&self, colours: bool) -> String {
        let section = |title: &str, unit: &str, rows: &[Row], shown: &dyn Fn(&Row) -> String| {
            if rows.is_empty() {
                return format!("{title}: none\n");
            }
            let cells = rows.iter().map(|row| {
                let key = format!("\"{}\"", row.key);
                [shown(row), row.pods.join(","), row.database.to_string(), key].map(plain).to_vec()
            });
            let cells: Vec<_> = cells.collect();
            format!("{title}:\n{}", table(&[unit, "PODS", "DB", "KEY"], &cells, colours))
        };
        let rate = |row: &Row| row.amount as f64 / self.duration_seconds as f64;
        let commands = |row: &Row| format!("{:.1}", rate(row));
        let cpu = |row: &Row| format!("{:.2}%", rate(row) / 1e7);
        let traffic = |row: &Row| bytes(rate(row) as u64);
        let size = |row: &Row| format!("{} {}", bytes(row.amount), row.type_name);
        let mut parts = vec![
            section("Hot keys by commands", "PER SECOND", &self.commands, &commands),
            section("Hot keys by CPU time", "OF A CORE", &self.cpu_nanoseconds, &cpu),
            section("Hot keys by traffic", "PER SECOND", &self.network_bytes, &traffic),
            section("Large keys", "MEMORY", &self.memory_bytes, &size),
        ];
        if !self.notes.is_empty() {
            parts.push(format!("Note: {}\n", self.notes.join("\nNote: ")));
        }
        parts.join("\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_are_merged_and_every_gap_is_named() {
        let report = |own: &str, search| {
            let key = |name, amount| RankedKey { name, amount, ..RankedKey::default() };
            let commands = vec![key(own.into(), 50), key(b"\x1b[2J\n\xff\"".to_vec(), 30)];
            Ok(Report { memory_bytes: commands.clone(), commands, search, ..Report::default() })
        };
        let answers = [
            ("c-0-0", 0, report("a", Some(Search { visited: 7, keys: 9, is_complete: false }))),
            ("c-0-1", 0, report("b", None)),
            ("c-1-1", 1, Err("timed out".into())),
        ];
        let answers = answers.map(|(pod, shard, report)| Answer { pod: pod.into(), shard, report });
        let top = Top { name: "c".into(), duration: 10, count: 1 };
        let text = top.summarize(&answers, 3).text(false);
        for part in [
            r#"6.0          c-0-0,c-0-1   0    "\x1b[2J\n\xff\"""#,
            "KEY\n50 B ",
            "c-0-0 is partial, with 7 of about 9 keys",
            "c-1-1 is left out: timed out",
            "shard 1 are unknown",
            "shard 2 are unknown",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
        assert!(!text.contains("shard 0") && !text.contains("\"b\""), "{text}");
    }
}
