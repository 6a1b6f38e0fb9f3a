//! The checks that act on the scratch cluster's pods. Each ends by reading all keys back.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::ops::ControlFlow::{Break, Continue};
use std::time::Instant;

use serde_json::{Value, json};

use super::objects::{PODS, PodSize};
use super::scratch::{Incarnations, Scratch, incarnations};
use super::{Finding, Outcome, failure};
use crate::plugin::PluginError;
use crate::plugin::operations::{FIRST_STATUS_TIMEOUT, edit};
use crate::resources::pod_name;

const KEYS: usize = 300;

/// A hash tag for each third of the slots.
const TAGS: [&str; 3] = ["b", "c", "a"];

/// Writes about a megabyte.
const FILL: &str = "for i=1,100 do redis.call('SET',KEYS[1]..i,string.rep('x',10000)) end";

pub(super) async fn formation(scratch: &Scratch) -> Finding {
    await_operator(scratch).await?;
    let pods = scratch.ready_pods().await;
    let mut addresses = pods.iter().filter_map(|pod| pod.status.as_ref()?.pod_ip.as_ref());
    if addresses.any(|ip| ip.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())) {
        return Err(failure(
            "holdfast local has no containers; use a Kubernetes cluster's context",
        ));
    }
    scratch.show("writing keys");
    let writes = (0..KEYS).map(|n| format!("SET {} {n}\nWAIT 1 0\n", key(n)));
    let replies = run(scratch, writes).await?;
    if let Some(error) = replies.iter().find_map(error_of) {
        return Err(failure(format!("a write failed: {error}")));
    }
    check_keys(scratch).await?;
    let hosts: BTreeSet<_> =
        pods.iter().filter_map(|it| it.spec.as_ref()?.node_name.as_ref()).collect();
    Ok(match hosts.len() {
        1 => (
            Outcome::Warning,
            "all pods share a Kubernetes node, so the network is untested".into(),
        ),
        hosts => {
            (Outcome::Passed, format!("{PODS} pods on {hosts} Kubernetes nodes hold {KEYS} keys"))
        }
    })
}

pub(super) async fn failover(scratch: &Scratch) -> Finding {
    let before = incarnations(&scratch.ready_pods().await);
    let shard = scratch.status().await?.shard_status.into_iter().next();
    let pods = shard.and_then(|it| Some((it.replicas.first()?.pod.clone(), it.primary)));
    let (replica, primary) = pods.ok_or_else(|| failure("the status lists no replica"))?;
    // The operator may switch back at once, so the role could be missed. The epoch stays.
    let epoch = async || number(scratch, &replica, "CLUSTER INFO", "cluster_my_epoch").await;
    let former = epoch().await?;
    // Deleting the pod would be a switchover. The client ends with its container.
    let _ = scratch.run(&primary, &[], "SHUTDOWN NOSAVE NOW FORCE\n").await;
    let has_restarted = async || {
        let now = incarnations(&scratch.session.pods(&scratch.name).await?);
        let is_same = now.get(&primary) == before.get(&primary);
        Ok(if is_same { Continue(format!("{primary} has not restarted")) } else { Break(()) })
    };
    scratch.wait("the restart", has_restarted).await;
    let is_elected = async || {
        Ok(if epoch().await? > former {
            Break(())
        } else {
            Continue(format!("{replica} has not won"))
        })
    };
    scratch.wait("an election", is_elected).await;
    check_keys(scratch).await?;
    Ok((Outcome::Passed, "a replica replaced a primary that had exited, with all keys".into()))
}

pub(super) async fn volume(scratch: &Scratch) -> Finding {
    let Scratch { session, name, .. } = scratch;
    // If the pods were only deleted, a new one could sync from one that is still terminating.
    edit(session, name, json!({"spec": {"hibernate": true}})).await?;
    let are_gone = async || {
        let left = session.pods(name).await?.len();
        Ok(if left == 0 { Break(()) } else { Continue(format!("{left} are left")) })
    };
    scratch.wait("all pods to stop", are_gone).await;
    edit(session, name, json!({"spec": {"hibernate": false}})).await?;
    check_keys(scratch).await?;
    Ok((Outcome::Passed, "all keys survived the deletion of all pods".into()))
}

pub(super) async fn memory_limit(scratch: &Scratch) -> Finding {
    let before = incarnations(&scratch.ready_pods().await);
    let mib = scratch.size.memory_mib;
    if let Some(why) = misread_limit(scratch, &before, mib).await? {
        let remedy = "raise --memory-mib to the platform's minimum, or mount /sys/fs/cgroup";
        return Err(failure(format!("{why}; {remedy}")));
    }
    scratch.show("filling a shard");
    let writes = (0..2 * mib).map(|n| format!("EVAL \"{FILL}\" 1 {{b}}fill:{n}:\n"));
    let replies = run(scratch, writes).await;
    check_keys(scratch).await?;
    let after = incarnations(&scratch.ready_pods().await);
    if let Some(pod) = before.keys().find(|pod| before.get(*pod) != after.get(*pod)) {
        return Err(failure(format!("{pod} restarted; use --keep, and see if it was OOMKilled")));
    }
    match replies?.iter().enumerate().find_map(|(at, reply)| Some((at, error_of(reply)?))) {
        Some((megabytes, error)) if error.contains("OOM ") => Ok((
            Outcome::Passed,
            format!("a pod of {mib}Mi refused writes after {megabytes} MB, and kept running"),
        )),
        Some((_, error)) => Err(failure(format!("a write failed: {error}"))),
        None => Err(failure("a node accepted twice its memory limit")),
    }
}

pub(super) async fn resize(scratch: &Scratch) -> Finding {
    let before = incarnations(&scratch.ready_pods().await);
    let size @ PodSize { memory_mib: mib, .. } = scratch.size.resized();
    let patch = json!({"spec": {"resources": size.resources()}});
    edit(&scratch.session, &scratch.name, patch).await?;
    scratch.ready_pods().await;
    let is_seen =
        async || Ok(misread_limit(scratch, &before, mib).await?.map_or(Break(()), Continue));
    scratch.wait("the new limit", is_seen).await;
    check_keys(scratch).await?;
    Ok(if incarnations(&scratch.ready_pods().await) == before {
        (Outcome::Passed, format!("all pods grew to {mib}Mi without a restart"))
    } else {
        let needs = "Kubernetes 1.33, the operator's access to pods/resize, and free memory";
        (Outcome::Warning, format!("pods were replaced; a resize in place needs {needs}"))
    })
}

async fn await_operator(scratch: &Scratch) -> Result<(), PluginError> {
    let began = Instant::now();
    let has_status = async || {
        let status = scratch.status().await?;
        let is_due = status.observed_generation > 0 || began.elapsed() >= FIRST_STATUS_TIMEOUT;
        Ok(if is_due { Break(status) } else { Continue("the cluster has no status".to_owned()) })
    };
    let status = scratch.wait("the operator", has_status).await;
    match status.conditions.iter().find(|it| it.type_ == "Ready") {
        Some(ready) if status.phase == "Invalid" => Err(failure(&ready.message)),
        _ if status.observed_generation > 0 => Ok(()),
        _ => Err(failure(
            "the operator has not responded; check that it is running, or pass a namespace that \
             it watches as --namespace",
        )),
    }
}

async fn check_keys(scratch: &Scratch) -> Result<(), PluginError> {
    scratch.ready_pods().await;
    let read = async || {
        let replies = run(scratch, (0..KEYS).map(|n| format!("GET {}\n", key(n)))).await?;
        Ok(replies.iter().find_map(error_of).map(str::to_owned).map_or(Break(replies), Continue))
    };
    let values = scratch.wait("the keys", read).await;
    match values.iter().enumerate().filter(|(n, value)| **value != json!(n.to_string())).count() {
        0 => Ok(()),
        lost => Err(failure(format!("{lost} of {KEYS} keys were lost"))),
    }
}

/// Names a node that does not find this limit in its control group.
async fn misread_limit(
    scratch: &Scratch,
    pods: &Incarnations,
    mib: u64,
) -> Result<Option<String>, PluginError> {
    for pod in pods.keys() {
        let seen = number(scratch, pod, "INFO memory", "holdfast_memory_limit").await? >> 20;
        if seen != mib {
            return Ok(Some(format!("{pod} sees a memory limit of {seen}Mi instead of {mib}Mi")));
        }
    }
    Ok(None)
}

/// A field of a reply like that of INFO.
async fn number(
    scratch: &Scratch,
    pod: &str,
    command: &str,
    field: &str,
) -> Result<u64, PluginError> {
    let replies = scratch.run(pod, &[], command).await?;
    let mut lines = replies.iter().filter_map(Value::as_str).flat_map(str::lines);
    let found = lines.find_map(|line| line.strip_prefix(field)?.strip_prefix(':')?.parse().ok());
    found.ok_or_else(|| failure(format!("{pod} does not report {field}")))
}

/// The client runs outside the shard that is filled, because it shares its pod's memory.
async fn run(
    scratch: &Scratch,
    lines: impl Iterator<Item = String>,
) -> Result<Vec<Value>, PluginError> {
    scratch.run(&pod_name(&scratch.name, 1, 0), &[], &lines.collect::<String>()).await
}

fn key(number: usize) -> String {
    format!("{{{}}}{number}", TAGS[number * TAGS.len() / KEYS])
}

pub(super) fn error_of(reply: &Value) -> Option<&str> {
    reply.get("error")?.as_str()
}
