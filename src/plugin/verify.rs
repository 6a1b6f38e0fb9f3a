//! `kubectl holdfast verify`: compares every node's view of the cluster.
//!
//! It uses only CLUSTER NODES and CLUSTER INFO, so it works with any Redis Cluster. The nodes of a
//! `RedisCluster` are reached through their control ports (`control_port.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use redis::Value;
use serde::Serialize;
use tokio::time::timeout;

use super::connection::{self, Connection, Connector, QueryError};
use super::table::{Tone, cell, plain, table};
use super::{PluginError, Session, control_port};
use crate::api::{LABEL_SHARD, RedisCluster};

/// The timeout for one node, including the connection setup.
const TIMEOUT: Duration = Duration::from_secs(10);

/// What one node says about another, or about itself.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
struct NodeEntry {
    /// The ID of its primary. Empty for a primary.
    primary_id: String,
    /// As printed by CLUSTER NODES: `0-5460 5500`.
    slots: String,
    failed: bool,
}

/// A node's view, or why there is none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct View {
    /// The pod, or the address.
    node: String,
    /// `cluster_state:ok`.
    ok: bool,
    /// All nodes that it knows, by ID.
    nodes: BTreeMap<String, NodeEntry>,
    /// Why the query failed. Empty on success.
    error: String,
}

impl View {
    fn missing(node: &str, why: impl ToString) -> Self {
        Self { node: node.to_owned(), ok: false, nodes: BTreeMap::new(), error: why.to_string() }
    }

    fn slots(&self) -> u32 {
        let owned = self.nodes.values().filter(|entry| !entry.failed);
        owned.flat_map(|entry| entry.slots.split(' ')).map(width).sum()
    }
}

/// Slots in `17` or `0-5460`.
fn width(range: &str) -> u32 {
    let (first, last) = range.split_once('-').unwrap_or((range, range));
    match (first.parse::<u32>(), last.parse::<u32>()) {
        (Ok(first), Ok(last)) if last >= first => last - first + 1,
        _ => 0,
    }
}

/// Parses CLUSTER NODES: one line per node, with space-separated fields and slots from the ninth
/// on. Also returns each node's address, as `host:port`.
fn parse(text: &str) -> (BTreeMap<String, NodeEntry>, BTreeSet<String>) {
    let (mut nodes, mut addresses) = (BTreeMap::new(), BTreeSet::new());
    for line in text.lines() {
        let fields: Vec<&str> = line.split(' ').collect();
        let [id, address, flags, primary, _, _, _, _, slots @ ..] = fields.as_slice() else {
            continue;
        };
        let flags: BTreeSet<&str> = flags.split(',').collect();
        // It is not known yet, or has no address.
        if flags.contains("handshake") || flags.contains("noaddr") {
            continue;
        }
        // Migrating slots are in brackets, and only the source and the target show them.
        let slots: Vec<&str> =
            slots.iter().filter(|range| !range.starts_with('[')).copied().collect();
        let entry = NodeEntry {
            primary_id: primary.trim_matches('-').to_owned(),
            slots: slots.join(" "),
            failed: flags.contains("fail"),
        };
        nodes.insert((*id).to_owned(), entry);
        addresses.extend(address.split('@').next().map(str::to_owned));
    }
    (nodes, addresses)
}

async fn ask(connection: &mut Connection, args: &[&str]) -> Result<String, QueryError> {
    let mut cmd = redis::cmd(args.first().copied().unwrap_or_default());
    cmd.arg(args.get(1..).unwrap_or_default());
    match connection.ask(&cmd).await? {
        Value::BulkString(text) => Ok(String::from_utf8_lossy(&text).into_owned()),
        Value::VerbatimString { text, .. } => Ok(text),
        other => Err(QueryError::UnexpectedReply(format!("{args:?}"), other)),
    }
}

/// One node's view, and the addresses of the nodes that it knows.
async fn query_view(
    name: &str,
    address: &str,
    connector: &Connector,
) -> Result<(View, BTreeSet<String>), QueryError> {
    let asked = async {
        let mut connection = connector.open(address).await?;
        let nodes = ask(&mut connection, &["CLUSTER", "NODES"]).await?;
        let info = ask(&mut connection, &["CLUSTER", "INFO"]).await?;
        let (nodes, addresses) = parse(&nodes);
        let ok = info.contains("cluster_state:ok");
        Ok((View { node: name.to_owned(), ok, nodes, error: String::new() }, addresses))
    };
    timeout(TIMEOUT, asked).await.unwrap_or(Err(QueryError::Timeout))
}

/// The views of all nodes that the node at this address knows.
pub(super) async fn of_address(
    address: &str,
    options: &connection::ConnectOptions,
) -> Result<Vec<View>, PluginError> {
    let password = std::env::var("REDISCLI_AUTH").ok().filter(|text| !text.is_empty());
    let connector =
        Connector::of(options, address, password).map_err(|e| PluginError::Views(e.to_string()))?;
    let first = query_view(address, address, &connector).await;
    let (_, addresses) = first.map_err(|e| PluginError::Views(format!("{address}: {e}")))?;
    let mut views = Vec::new();
    for endpoint in addresses {
        let seen = query_view(&endpoint, &endpoint, &connector).await;
        views.push(seen.map_or_else(|why| View::missing(&endpoint, why), |(view, _)| view));
    }
    Ok(views)
}

/// Views of the nodes in the pods of a cluster.
pub(super) async fn of_cluster(
    session: &Session,
    cluster: &RedisCluster,
) -> Result<Vec<View>, PluginError> {
    let name = cluster.name_any();
    let connector = control_port::connector(session, &name).await?;
    let view_of = async |pod: &Pod| {
        let route = timeout(TIMEOUT, control_port::route_to(session, pod)).await;
        let route = route.map_err(|_| QueryError::ForwardTimeout)??;
        query_view(&pod.name_any(), &route.address, &connector).await
    };
    let mut views = Vec::new();
    // Arbiters are not in the nodes' views. The QuorumSize condition reports on them.
    let pods = session.pods(&name).await?.into_iter();
    for pod in pods.filter(|pod| pod.labels().contains_key(LABEL_SHARD)) {
        let view = view_of(&pod).await;
        views.push(view.map_or_else(|why| View::missing(&pod.name_any(), why), |(view, _)| view));
    }
    views.sort_by(|a, b| a.node.cmp(&b.node));
    Ok(views)
}

/// The most common view.
fn common(views: &[View]) -> Option<&View> {
    let asked = || views.iter().filter(|view| view.error.is_empty());
    asked().max_by_key(|view| asked().filter(|other| other.nodes == view.nodes).count())
}

/// A short description of how a view differs from the common one. `None` if they agree.
fn difference(view: &View, common: &View) -> Option<String> {
    if !view.error.is_empty() {
        return Some(view.error.clone());
    }
    for (id, entry) in &common.nodes {
        let short = id.get(..8).unwrap_or(id);
        match view.nodes.get(id) {
            None => return Some(format!("does not know {short}")),
            Some(own) if own.primary_id != entry.primary_id => {
                return Some(format!("disagrees on the role of {short}"));
            }
            Some(own) if own.slots != entry.slots => {
                return Some(format!("assigns slots {:?} to {short}", own.slots));
            }
            Some(own) if own.failed != entry.failed => {
                return Some(format!("disagrees on whether {short} has failed"));
            }
            Some(_) => {}
        }
    }
    let foreign = view.nodes.keys().find(|id| !common.nodes.contains_key(*id));
    foreign.map(|id| format!("also knows {}", id.get(..8).unwrap_or(id)))
}

/// Prints the views and their differences. Returns an error if the cluster is not healthy.
pub(super) fn print_comparison(views: &[View], as_json: bool) -> Result<(), PluginError> {
    let Some(common) = common(views) else {
        return Err(PluginError::Views("no node is reachable".to_owned()));
    };
    let mut is_whole = common.slots() == 16384;
    let row = |view: &View| {
        let differs = difference(view, common);
        is_whole &= differs.is_none() && view.ok;
        let says = differs.unwrap_or_else(|| "agrees".to_owned());
        let tone = if says == "agrees" { Tone::Good } else { Tone::Bad };
        let state = if view.ok { cell("ok", Tone::Good) } else { cell("fail", Tone::Bad) };
        vec![
            plain(&view.node),
            state,
            plain(view.nodes.len()),
            plain(view.slots()),
            cell(says, tone),
        ]
    };
    let rows: Vec<_> = views.iter().map(row).collect();
    if as_json {
        let json = serde_json::to_string_pretty(views);
        println!("{}", json.map_err(|e| PluginError::Views(e.to_string()))?);
    } else {
        let colours = std::io::IsTerminal::is_terminal(&std::io::stdout());
        print!("{}", table(&["NODE", "STATE", "KNOWS", "SLOTS", "VIEW"], &rows, colours));
    }
    if is_whole {
        return Ok(());
    }
    Err(PluginError::Views("the cluster is unhealthy, or its nodes disagree".to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TWO: &str = "\
aa 10.0.0.1:6379@16379,one myself,master - 0 0 1 connected 0-8191 [93->-bb]
bb 10.0.0.2:6379@16379 master,fail - 0 0 2 disconnected 8192-16383
cc 10.0.0.3:6379@16379 slave aa 0 0 1 connected
dd :0@0 master,noaddr - 0 0 0 disconnected
";

    fn view(node: &str, text: &str) -> View {
        View { node: node.into(), ok: true, nodes: parse(text).0, error: String::new() }
    }

    #[test]
    fn the_lines_of_cluster_nodes_are_read() {
        let (nodes, addresses) = parse(TWO);
        assert_eq!(nodes.len(), 3);
        assert_eq!(nodes["aa"].slots, "0-8191");
        assert!(nodes["bb"].failed && !nodes["aa"].failed);
        assert_eq!((nodes["cc"].primary_id.as_str(), nodes["cc"].slots.as_str()), ("aa", ""));
        assert!(addresses.contains("10.0.0.2:6379"), "{addresses:?}");
        assert_eq!(view("x", TWO).slots(), 8192);
    }

    #[test]
    fn whoever_differs_from_most_is_named_with_the_difference() {
        let all = [
            view("one", TWO),
            view("two", &TWO.replace("slave aa", "slave bb")),
            view("three", TWO),
            View::missing("four", "no answer"),
        ];
        let common = common(&all).unwrap();
        assert_eq!(difference(&all[0], common), None);
        assert_eq!(difference(&all[1], common).unwrap(), "disagrees on the role of cc");
        assert_eq!(difference(&all[3], common).unwrap(), "no answer");
        assert!(print_comparison(&all, false).is_err());
    }
}
