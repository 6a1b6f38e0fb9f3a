//! The notes of `kubectl holdfast plan` on the traffic that a change to cluster mode would break.
//!
//! Each node has a record of the requests that it served itself, since its process started. So
//! every data pod is asked, and the notes vouch only for the time in which one of those that
//! answer was the primary.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use holdfast_wire::traffic::{Cause, Report, TERM_GAP_MS_MAX};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use redis::Value;
use tokio::time::timeout;

use super::connection::{Connector, QueryError};
use super::{PluginError, Session, control_port};
use crate::api::{LABEL_SHARD, Mode, RedisCluster, RedisClusterSpec};

/// For one node, including the start of `kubectl port-forward`.
const TIMEOUT: Duration = Duration::from_secs(10);

const HOSTS_SHOWN_MAX: usize = 10;

/// A data pod, and its record or the reason why there is none.
struct Answer {
    pod: String,
    ip: Option<String>,
    report: Result<Report, String>,
}

/// Empty unless `next` changes a standalone cluster to cluster mode.
pub(super) async fn notes(
    session: &Session,
    cluster: &RedisCluster,
    next: &RedisClusterSpec,
) -> Vec<String> {
    if (cluster.spec.mode, next.mode) != (Mode::Standalone, Mode::Cluster) {
        return Vec::new();
    }
    match Box::pin(query_all(session, &cluster.name_any())).await {
        Ok(answers) => describe(&answers, next.gateway.is_some()),
        Err(why) => vec![format!("it is unknown which commands would be refused: {why}")],
    }
}

async fn query_all(session: &Session, name: &str) -> Result<Vec<Answer>, PluginError> {
    let connector = control_port::connector(session, name).await?;
    let mut pods = session.pods(name).await?;
    pods.retain(|pod| pod.labels().contains_key(LABEL_SHARD));
    pods.sort_by_key(ResourceExt::name_any);
    let answer = async |pod: &Pod| {
        let report = timeout(TIMEOUT, query(session, &connector, pod)).await;
        let report = report.unwrap_or(Err(QueryError::NodeTimeout(TIMEOUT.as_secs())));
        let ip = pod.status.as_ref().and_then(|status| status.pod_ip.clone());
        Answer { pod: pod.name_any(), ip, report: usable(report) }
    };
    Ok(join_all(pods.iter().map(answer)).await)
}

async fn query(session: &Session, connector: &Connector, pod: &Pod) -> Result<Report, QueryError> {
    let route = control_port::route_to(session, pod).await?;
    let mut connection = connector.open(&route.address).await?;
    let reply = connection.ask(redis::cmd("HOLDFAST").arg("TRAFFIC")).await?;
    let report = match &reply {
        Value::BulkString(json) => serde_json::from_slice(json).ok(),
        _ => None,
    };
    report.ok_or_else(|| QueryError::UnexpectedReply("HOLDFAST TRAFFIC".to_owned(), reply))
}

fn usable(report: Result<Report, QueryError>) -> Result<Report, String> {
    match report.map_err(|error| error.to_string()) {
        Ok(report) if report.since_ms.is_none() => {
            Err("its node is starting, or is not in standalone mode".to_owned())
        }
        other => other,
    }
}

fn describe(answers: &[Answer], has_gateway: bool) -> Vec<String> {
    let reports: Vec<_> = answers.iter().filter_map(|it| it.report.as_ref().ok()).collect();
    let (mut notes, hosts) = (findings(&reports), direct_hosts(answers, &reports));
    let span = observed(&reports);
    if let Some((start_ms, end_ms)) = span {
        let length = super::figures::duration(end_ms.saturating_sub(start_ms) / 1000);
        let later = if reports.iter().any(|it| it.is_primary) { "" } else { " or later" };
        notes.push(format!(
            "{}requests were observed from {} to {} ({length}); earlier{later} ones may be missing",
            if notes.is_empty() { "no command would have been refused while " } else { "" },
            time(start_ms),
            time(end_ms),
        ));
    } else {
        notes.push(
            "it is unknown which commands would be refused: no primary has a record".to_owned(),
        );
    }
    for Answer { pod, report, .. } in answers {
        match report.as_ref().map(|report| report.since_ms.unwrap_or_default()) {
            Err(why) => notes.push(format!("the requests that {pod} served are unknown: {why}")),
            Ok(ms) if span.is_some_and(|(start_ms, _)| ms - TERM_GAP_MS_MAX > start_ms) => {
                notes.push(format!(
                    "{pod} restarted or is new, and has no record before {}",
                    time(ms)
                ));
            }
            Ok(_) => {}
        }
    }
    match hosts {
        Some(hosts) => notes.push(format!(
            "direct clients will need a cluster client or the gateway; their hosts are {hosts}"
        )),
        None if span.is_some() => notes.push("no direct client was seen in that time".to_owned()),
        None => {}
    }
    if !has_gateway {
        notes.push(
            "without spec.gateway, every client must be a cluster client, and must itself split \
             commands such as MGET and DEL by slot; those are not listed"
                .to_owned(),
        );
    }
    notes
}

/// The latest stretch of time in which the primary was always one of these nodes.
fn observed(reports: &[&Report]) -> Option<(i64, i64)> {
    let mut terms: Vec<_> = reports.iter().flat_map(|it| it.terms.iter().copied()).collect();
    terms.sort_unstable();
    terms.into_iter().reduce(|(start_ms, end_ms), next| {
        let is_adjacent = next.0.saturating_sub(end_ms) <= TERM_GAP_MS_MAX;
        if is_adjacent { (start_ms, end_ms.max(next.1)) } else { next }
    })
}

/// A line for each command and cause, the most frequent first.
fn findings(reports: &[&Report]) -> Vec<String> {
    let mut sums = BTreeMap::<_, (u64, i64)>::new();
    for finding in reports.iter().flat_map(|report| &report.findings) {
        let sum = sums.entry((finding.command.as_str(), finding.cause)).or_default();
        *sum = (sum.0.saturating_add(finding.count), sum.1.max(finding.last_ms));
    }
    let mut sums: Vec<_> = sums.into_iter().collect();
    sums.sort_by_key(|(_, (count, _))| Reverse(*count));
    let lines = sums.into_iter().map(|((command, cause), (count, last_ms))| {
        let times = if count == 1 { "once".to_owned() } else { format!("{count} times") };
        format!("{command} {}: sent {times}, last at {}", consequence(cause), time(last_ms))
    });
    lines.collect()
}

fn consequence(cause: Cause) -> &'static str {
    match cause {
        Cause::CrossSlot => "with keys in several slots will be refused",
        Cause::CrossSlotTransaction => "in a transaction across slots will be refused",
        Cause::AllShardsInTransaction => "in a transaction will be refused, as it needs all shards",
        Cause::UndeclaredSlot => "of a script that uses a slot which it does not declare can fail",
        Cause::AllShardsInScript => "of a script that needs all shards will fail or see only one",
        Cause::NoClusterFlag => "of a script with the flag no-cluster will be refused",
        Cause::SortPattern => "with BY or GET will be refused",
        Cause::Unsupported => "will be refused",
    }
}

/// The most recent first. A relayed client has the replica's address for its first moments.
fn direct_hosts(answers: &[Answer], reports: &[&Report]) -> Option<String> {
    let mut latest = BTreeMap::<&str, i64>::new();
    for (host, at_ms) in reports.iter().flat_map(|report| &report.direct_hosts) {
        let last_ms = latest.entry(host).or_default();
        *last_ms = (*at_ms).max(*last_ms);
    }
    let mut hosts: Vec<_> = latest.into_iter().collect();
    hosts.sort_by_key(|(_, last_ms)| Reverse(*last_ms));
    let shown = hosts.iter().take(HOSTS_SHOWN_MAX).map(|(host, last_ms)| {
        let relay = answers.iter().find(|answer| answer.ip.as_deref() == Some(*host));
        let host = relay.map_or_else(|| (*host).to_owned(), |it| format!("one behind {}", it.pod));
        format!("{host} (last at {})", time(*last_ms))
    });
    let has_more = hosts.len() > HOSTS_SHOWN_MAX || reports.iter().any(|it| it.has_more_hosts);
    let shown: Vec<_> = shown.chain(has_more.then(|| "and others".to_owned())).collect();
    (!shown.is_empty()).then(|| shown.join(", "))
}

fn time(unix_ms: i64) -> String {
    Timestamp::from_second(unix_ms / 1000).unwrap_or_default().to_string()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const HOUR: i64 = 3_600_000;

    fn notes_of(reports: &[serde_json::Value], has_gateway: bool) -> Vec<String> {
        let answers = reports.iter().enumerate().map(|(n, json)| {
            let report = match json.as_str() {
                Some(error) => Err(std::io::Error::other(error).into()),
                None => Ok(serde_json::from_value(json.clone()).unwrap()),
            };
            Answer {
                pod: format!("c-0-{n}"),
                ip: Some(format!("10.0.0.{n}")),
                report: usable(report),
            }
        });
        describe(&answers.collect::<Vec<_>>(), has_gateway)
    }

    #[test]
    fn the_records_of_a_former_and_the_present_primary_are_added() {
        let finding = |command: &str, cause: &str, count: u64, last_ms: i64| {
            let mut finding = json!({"command": command, "cause": cause});
            (finding["count"], finding["lastMs"]) = (count.into(), last_ms.into());
            finding
        };
        let former = json!({
            "sinceMs": 0, "terms": [[0, HOUR]],
            "directHosts": [["10.1.1.1", 0], ["10.0.0.1", 1000]],
            "findings": [finding("NEW", "later", 1, 0), finding("RENAME", "crossSlot", 2, HOUR)],
        });
        let present = json!({
            "sinceMs": 0, "terms": [[HOUR + 1000, 3 * HOUR]], "isPrimary": true,
            "directHosts": [["10.1.1.1", 2 * HOUR]],
            "findings": [finding("RENAME", "crossSlot", 3, 2 * HOUR)],
        });
        let expected = [
            "RENAME with keys in several slots will be refused: sent 5 times, last at \
             1970-01-01T02:00:00Z",
            "NEW will be refused: sent once, last at 1970-01-01T00:00:00Z",
            "requests were observed from 1970-01-01T00:00:00Z to 1970-01-01T03:00:00Z (3h); \
             earlier ones may be missing",
            "direct clients will need a cluster client or the gateway; their hosts are 10.1.1.1 \
             (last at 1970-01-01T02:00:00Z), one behind c-0-1 (last at 1970-01-01T00:00:01Z)",
        ];
        assert_eq!(notes_of(&[former, present], true), expected);
    }

    #[test]
    fn the_term_of_a_primary_that_has_restarted_does_not_count_as_observed() {
        let terms = [[0, HOUR], [2 * HOUR, 3 * HOUR]];
        let old = json!({"sinceMs": 0, "terms": terms, "isPrimary": true});
        let expected = [
            "no command would have been refused while requests were observed from \
             1970-01-01T02:00:00Z to 1970-01-01T03:00:00Z (60m); earlier ones may be missing",
            "c-0-1 restarted or is new, and has no record before 1970-01-01T02:01:00Z",
            "no direct client was seen in that time",
        ];
        assert_eq!(notes_of(&[old, json!({"sinceMs": 2 * HOUR + 60_000})], true), expected);
    }

    #[test]
    fn nothing_is_claimed_for_a_primary_that_gives_no_record() {
        let failed = json!("timed out");
        let notes = notes_of(&[failed, json!({"sinceMs": 0}), json!({})], false);
        let expected = ["it is unknown", "timed out", "is starting", "without spec.gateway"];
        assert_eq!(notes.len(), expected.len(), "{notes:?}");
        assert!(notes.iter().zip(expected).all(|(note, part)| note.contains(part)), "{notes:?}");
        let former = json!({"sinceMs": 0, "terms": [[0, HOUR]]});
        let notes = notes_of(&[former, json!("timed out")], true);
        assert!(notes[0].ends_with("(60m); earlier or later ones may be missing"), "{notes:?}");
        assert_eq!(notes[1], "the requests that c-0-1 served are unknown: timed out");
    }
}
