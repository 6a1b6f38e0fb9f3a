//! What the gateway and Sentinel promise beyond the nodes' own guarantees.

use serde_json::Value;

use super::{Check, Verdict};
use crate::client::{Connection, command};
use crate::cluster::{Cluster, Pod, Role};
use crate::plan::Episode;
use crate::time;
use crate::workload::{Kind, Workload, leaves};

/// As many gateways run as the spec asks for, and each reaches every shard.
pub(crate) fn gateways_serve(cluster: &Cluster<'_>, spec: &Value) -> Verdict {
    let mut pods = cluster.pods();
    pods.retain(|pod| pod.role == Role::Gateway);
    let desired = spec["gateway"]["replicas"].as_u64().unwrap_or(0) as usize;
    Check::Status
        .require(pods.len() == desired, || format!("Ready with {} gateways", pods.len()))?;
    pods.iter().try_for_each(|pod| {
        let mut connection = Connection::as_application(cluster.platform, pod);
        let divided = ["INCR {a}split", "INCRBY {b}split 2", "DEL {a}split {b}split"].map(command);
        let reply = connection.as_mut().and_then(|it| it.call(&divided).ok()).map(|it| leaves(&it));
        let wrong = || format!("Ready, but {} answers a transaction with {reply:?}", pod.name);
        Check::Status.require(reply.as_ref().is_some_and(|it| *it == ["1", "2", "2"]), wrong)?;
        let keys = connection.map_or_default(|mut it| it.text("DBSIZE"));
        let wrong = || format!("Ready, but {} answers DBSIZE with {keys:?}", pod.name);
        Check::Status.require(keys.parse::<u64>().is_ok(), wrong)
    })
}

/// With Sentinel, every data pod names this primary.
pub(crate) fn sentinels_name(cluster: &Cluster<'_>, spec: &Value, primary: &Pod) -> Verdict {
    if spec["sentinel"]["enabled"] != true {
        return Ok(());
    }
    cluster.pods().iter().filter(|pod| pod.has_data()).try_for_each(|pod| {
        let query = [command("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster")];
        let sentinel = Connection::to_sentinel(cluster.platform, &pod.ip, spec["tls"].is_object());
        let named = sentinel.and_then(|mut it| leaves(&it.call(&query).ok()?).into_iter().next());
        let is_primary =
            |host: &String| *host == primary.ip || host.split('.').next() == Some(&primary.name);
        Check::Status.require(named.as_ref().is_some_and(is_primary), || {
            format!("Ready, but Sentinel on {} names {named:?} for {}", pod.name, primary.name)
        })
    })
}

/// A gateway whose process has outlived the episode has closed no connection. As on a node, the
/// removal of a user disconnects its clients, and a failure those that are blocked.
pub(crate) fn connections_stay(
    cluster: &Cluster<'_>,
    episode: &Episode,
    workloads: &[Workload],
) -> Verdict {
    let pods = cluster.refresh();
    let closes_all = episode.last_spec()["gateway"]["closeOnFailure"] == true;
    for workload in workloads {
        let is_excused = episode.edits_users()
            || (closes_all || workload.kind == Kind::MoveQueue) && !episode.is_invisible();
        for (gateway, at_ms) in std::mem::take(&mut workload.history.lock().unwrap().closes) {
            let runs = gateway.pid.is_some() && pods.iter().any(|pod| pod.pid == gateway.pid);
            Check::Writes.require(is_excused || !runs, || {
                format!(
                    "{} closed a connection of {} at {}",
                    gateway.name,
                    workload.tag,
                    time(at_ms)
                )
            })?;
        }
    }
    Ok(())
}
