//! Asks the nodes whether what `Ready` and `Durable` say is true.

use holdfast_testkit::field;
use serde_json::Value;

use super::{Check, Verdict, access, content};
use crate::client::Connection;
use crate::cluster::{Cluster, Pod, Role, text};
use crate::edits;
use crate::workload::Workload;

pub(crate) fn connect(cluster: &Cluster<'_>, pod: &Pod) -> Verdict<Connection> {
    Connection::direct(cluster.platform, &pod.ip)
        .ok_or_else(|| Check::Status.violation(format!("Ready, but {} does not answer", pod.name)))
}

/// The pods, their roles and their settings are those of the spec.
pub(crate) fn matches_spec(cluster: &Cluster<'_>, spec: &Value) -> Verdict {
    let (mut primaries, mut replicas, mut arbiters) = (Vec::new(), 0, 0);
    for pod in cluster.refresh() {
        let require = |holds, what: &str| {
            Check::Status.require(holds, || format!("Ready, but {} {what}", pod.name))
        };
        require(pod.pid.is_some() && !pod.is_terminating, "does not run")?;
        arbiters += usize::from(pod.role == Role::Arbiter);
        if !pod.has_data() {
            continue;
        }
        let mut connection = connect(cluster, &pod)?;
        let info = connection.text("INFO");
        primaries.extend((field(&info, "role") == "master").then(|| pod.clone()));
        replicas += usize::from(field(&info, "master_link_status") == "up");
        let mode = text(&spec["mode"]).to_lowercase();
        require(field(&info, "redis_mode") == mode, "is in the other mode")?;
        require(pod.claim.is_some() == spec["storage"].is_object(), "has no volume")?;
        for (directive, value) in [
            ("appendonly", if edits::has_aof(spec) { "yes" } else { "no" }),
            ("holdfast-durability", &edits::durability(spec).to_lowercase()),
            ("maxmemory-policy", text(&spec["config"]["maxmemory-policy"])),
            ("io-threads", &spec["config"]["io-threads"].to_string()),
        ] {
            let found = connection.text(&format!("CONFIG GET {directive}"));
            require(found == format!("[{directive}, {value}]"), &format!("has {found}"))?;
        }
    }
    let (shards, found) = (edits::shards(spec), (primaries.len(), replicas, arbiters));
    let voters = 3 * usize::from(edits::has_arbiters(spec));
    Check::Status.require(found == (shards, shards * edits::replicas(spec), voters), || {
        format!("Ready with {found:?} primaries, linked replicas and arbiters")
    })?;
    access::sentinels_name(cluster, spec, &primaries[0])?;
    access::gateways_serve(cluster, spec)
}

/// Each workload is on as many nodes as the spec asks for, and equal on all of them.
pub(crate) fn copies_agree(cluster: &Cluster<'_>, spec: &Value, all: &[Workload]) -> Verdict {
    let pods = cluster.pods().into_iter().filter(Pod::has_data);
    let mut nodes = pods.map(|pod| connect(cluster, &pod)).collect::<Verdict<Vec<_>>>()?;
    for workload in all {
        let (kind, query) = (workload.kind, content::query(workload));
        let replies = nodes.iter_mut().filter_map(|node| {
            node.select(workload.access.database)?;
            node.call(&query).ok()
        });
        let copies =
            replies.filter(|it| it.as_array().is_some()).map(|it| content::parse(kind, &it));
        let copies = copies.collect::<Verdict<Vec<_>>>()?;
        let are_equal = copies.iter().all(|copy| *copy == copies[0]);
        Check::Status.require(are_equal && copies.len() == 1 + edits::replicas(spec), || {
            let sizes = copies.iter().map(|it| (it.log.len(), it.waiting.len(), it.finished.len()));
            format!("Ready, but the copies of {kind:?} are {:?}", sizes.collect::<Vec<_>>())
        })?;
    }
    Ok(())
}
