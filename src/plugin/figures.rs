//! Current key counts, memory use and replication lag for `status`, read from the nodes.
//!
//! The figures in the object's status can be old: the operator observes an idle cluster every
//! 15 seconds and does not write small changes. So they are replaced by what the nodes report now.
//! A figure that cannot be read keeps its stored value, and a note gives its age and the reason.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use holdfast_wire::state::{NodeRole, NodeState};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use redis::Value;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout, timeout_at};

use super::connection::{Connector, QueryError};
use super::{Session, control_port};
use crate::api::{FIELD_MANAGER, RedisCluster, ShardStatus};

/// For one node, including the start of `kubectl port-forward`.
const NODE_TIMEOUT: Duration = Duration::from_secs(3);

/// For all nodes of all clusters.
const TOTAL_TIMEOUT: Duration = Duration::from_secs(10);

/// Each query may need a kubectl process.
const QUERIES_AT_ONCE: usize = 12;

/// Lines of reasons in one note.
const REASONS_MAX: usize = 3;

/// The nodes to query.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// Use the stored figures.
    None,
    /// Enough for keys and memory.
    Primaries,
    /// Replicas too, for their lag.
    All,
}

/// A cluster whose status holds the most recent figures available.
pub(super) struct Current {
    pub(super) cluster: RedisCluster,
    /// The pods whose figures are still the stored ones, each with the reason.
    pub(super) stale: BTreeMap<String, String>,
}

type States = BTreeMap<String, Result<NodeState, String>>;

/// Updates the figures of all clusters, in order. A failure only leaves figures stale.
pub(super) async fn refresh(
    session: &Session,
    clusters: Vec<RedisCluster>,
    scope: Scope,
) -> Vec<Current> {
    let limits = Limits {
        permits: Semaphore::new(QUERIES_AT_ONCE),
        deadline: Instant::now() + TOTAL_TIMEOUT,
    };
    let refresh_one = async |cluster: RedisCluster| {
        let names = pods_in(&cluster, scope);
        let states = if scope == Scope::None {
            Err("--cached was given".to_owned())
        } else {
            let namespace = cluster.namespace().unwrap_or_default();
            let session = Session { namespace, ..session.clone() };
            query_all(&session, &cluster.name_any(), &names, &limits)
                .await
                .map_err(|e| e.to_string())
        };
        let failed =
            |why: String| names.iter().map(|pod| (pod.clone(), Err(why.clone()))).collect();
        Current::new(cluster, &states.unwrap_or_else(failed))
    };
    futures::stream::iter(clusters).map(refresh_one).buffered(QUERIES_AT_ONCE).collect().await
}

struct Limits {
    permits: Semaphore,
    deadline: Instant,
}

/// Primaries come first, so that they are queried first when time is short.
fn pods_in(cluster: &RedisCluster, scope: Scope) -> Vec<String> {
    let shards = || cluster.status.iter().flat_map(|status| &status.shard_status);
    let replicas = shards().flat_map(|shard| &shard.replicas).map(|replica| &replica.pod);
    let replicas = replicas.filter(|_| scope != Scope::Primaries);
    let primaries = shards().map(|shard| &shard.primary).filter(|pod| !pod.is_empty());
    primaries.chain(replicas).cloned().collect()
}

async fn query_all(
    session: &Session,
    cluster: &str,
    names: &[String],
    limits: &Limits,
) -> Result<States, QueryError> {
    let late = || QueryError::TotalTimeout(TOTAL_TIMEOUT.as_secs());
    let access = async {
        tokio::try_join!(control_port::connector(session, cluster), session.pods(cluster))
    };
    let access = timeout_at(limits.deadline, access).await.map_err(|_| late())?;
    let (connector, pods) = access?;
    let query_one = async |name: &String| {
        let pod = pods.iter().find(|pod| pod.name_any() == *name);
        let pod = pod.ok_or(QueryError::NoPod)?;
        let _permit = limits.permits.acquire().await;
        let state = timeout(NODE_TIMEOUT, query(session, &connector, pod)).await;
        state.map_err(|_| QueryError::NodeTimeout(NODE_TIMEOUT.as_secs()))?
    };
    let states = join_all(names.iter().map(|name| timeout_at(limits.deadline, query_one(name))));
    let states = states.await.into_iter().map(|state| state.map_err(|_| late())?);
    Ok(names.iter().cloned().zip(states.map(|state| state.map_err(|e| e.to_string()))).collect())
}

pub(super) async fn query(
    session: &Session,
    connector: &Connector,
    pod: &Pod,
) -> Result<NodeState, QueryError> {
    let route = control_port::route_to(session, pod).await?;
    let mut connection = connector.open(&route.address).await?;
    match connection.ask(redis::cmd("HOLDFAST").arg("STATE")).await? {
        Value::BulkString(json) => {
            serde_json::from_slice(&json).map_err(QueryError::UnreadableState)
        }
        other => Err(QueryError::UnexpectedReply("HOLDFAST STATE".to_owned(), other)),
    }
}

impl Current {
    /// Takes each figure from its node, if that node still has the role that the status gives it.
    fn new(mut cluster: RedisCluster, states: &States) -> Self {
        let mut stale = BTreeMap::new();
        let mut state_of = |pod: &String, node_id: &str, role: NodeRole| {
            let why = match states.get(pod)? {
                Ok(state) if state.node_id == node_id && state.role == role => return Some(state),
                Ok(_) => "the node has been replaced or has changed its role",
                Err(why) => why,
            };
            stale.insert(pod.clone(), why.to_owned());
            None
        };
        let signed = |figure: u64| i64::try_from(figure).unwrap_or(i64::MAX);
        for shard in cluster.status.iter_mut().flat_map(|status| &mut status.shard_status) {
            if let Some(state) = state_of(&shard.primary, &shard.primary_node_id, NodeRole::Primary)
            {
                (shard.keys, shard.used_bytes) = (signed(state.keys), signed(state.used_bytes));
            }
            for replica in &mut shard.replicas {
                if let Some(state) = state_of(&replica.pod, &replica.node_id, NodeRole::Replica) {
                    replica.lag_bytes = signed(state.lag_bytes);
                }
            }
        }
        Self { cluster, stale }
    }

    /// Explains the figures that are stale or missing. Empty when all are current.
    pub(super) fn note(&self, now: Timestamp) -> String {
        let (name, mut text) = (self.cluster.name_any(), String::new());
        let Some(status) = &self.cluster.status else { return text };
        if !self.stale.is_empty() {
            let age = self.age_seconds(now).map_or_else(
                || "of unknown age".to_owned(),
                |seconds| format!("at least {} old", duration(seconds)),
            );
            let _ = writeln!(text, "* {name}: figures from the stored status, {age}.");
        }
        let mut by_reason: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (pod, why) in &self.stale {
            by_reason.entry(why).or_default().push(pod);
        }
        for (why, pods) in by_reason.iter().take(REASONS_MAX) {
            let _ = match pods.as_slice() {
                [pod] => writeln!(text, "  {pod}: {why}"),
                pods => writeln!(text, "  {} pods: {why}", pods.len()),
            };
        }
        if by_reason.len() > REASONS_MAX {
            let _ = writeln!(text, "  and {} more errors", by_reason.len() - REASONS_MAX);
        }
        let counted = status.shard_status.iter().filter(|shard| has_figures(shard)).count();
        if status.formed && counted < usize::try_from(status.shards).unwrap_or_default() {
            let all = status.shards;
            let _ = writeln!(text, "{name}: keys and memory cover {counted} of {all} shards.");
        }
        text
    }

    /// Time since the operator last wrote the status, which the API server records.
    fn age_seconds(&self, now: Timestamp) -> Option<i64> {
        let writes = self.cluster.managed_fields().iter().filter(|entry| {
            entry.manager.as_deref() == Some(FIELD_MANAGER)
                && entry.subresource.as_deref() == Some("status")
        });
        let written = writes.filter_map(|entry| entry.time.as_ref()).map(|time| time.0).max()?;
        Some(now.duration_since(written).as_secs().max(0))
    }
}

/// Keys and memory are the primary's, so a shard without one has none.
pub(super) fn has_figures(shard: &ShardStatus) -> bool {
    !shard.primary.is_empty()
}

pub(super) fn duration(seconds: i64) -> String {
    match seconds {
        ..120 => format!("{seconds}s"),
        120..7200 => format!("{}m", seconds / 60),
        _ => format!("{}h", seconds / 3600),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn cluster() -> RedisCluster {
        let shard = |id: u8| {
            json!({"id": id, "primary": format!("cache-{id}-0"), "primaryNodeId": "p", "keys": 7,
                "replicas": [{"pod": format!("cache-{id}-1"), "nodeId": "r", "lagBytes": 1}]})
        };
        serde_json::from_value(json!({
            "apiVersion": "holdfast.dev/v1alpha1", "kind": "RedisCluster",
            "metadata": {"name": "cache", "managedFields": [
                {"manager": "holdfast", "subresource": "status", "time": "2026-01-01T00:00:00Z"},
                {"manager": "kubectl", "time": "2026-01-01T00:04:00Z"},
            ]},
            "spec": {"shards": 2},
            "status": {"formed": true, "shards": 2, "shardStatus": [shard(0), shard(1)]},
        }))
        .unwrap()
    }

    fn state(node_id: &str, role: NodeRole) -> NodeState {
        let node_id = node_id.to_owned();
        NodeState { node_id, role, keys: 2_000_000, lag_bytes: 512, ..NodeState::default() }
    }

    fn now() -> Timestamp {
        "2026-01-01T00:05:00Z".parse().unwrap()
    }

    #[test]
    fn figures_come_from_nodes_that_still_have_their_role() {
        let states = States::from([
            ("cache-0-0".into(), Ok(state("p", NodeRole::Primary))),
            ("cache-0-1".into(), Ok(state("r", NodeRole::Replica))),
            ("cache-1-0".into(), Ok(state("p", NodeRole::Replica))),
            ("cache-1-1".into(), Err("forbidden".into())),
        ]);
        let current = Current::new(cluster(), &states);
        let shards = &current.cluster.status.as_ref().unwrap().shard_status;
        assert_eq!((shards[0].keys, shards[0].replicas[0].lag_bytes), (2_000_000, 512));
        assert_eq!((shards[1].keys, shards[1].replicas[0].lag_bytes), (7, 1));
        assert_eq!(
            current.note(now()),
            "* cache: figures from the stored status, at least 5m old.\n  cache-1-1: forbidden\n  \
             cache-1-0: the node has been replaced or has changed its role\n"
        );
    }

    #[test]
    fn a_total_that_lacks_a_shard_says_so() {
        let mut current = Current::new(cluster(), &States::new());
        assert_eq!(current.note(now()), "");
        current.cluster.status.as_mut().unwrap().shard_status[1].primary.clear();
        assert_eq!(current.note(now()), "cache: keys and memory cover 1 of 2 shards.\n");
    }
}
