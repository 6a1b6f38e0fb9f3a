//! Memory limits at all times, and bounds on everything else in a cluster at rest.

use std::fs;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use holdfast_testkit::field;

use super::{Check, Verdict, status};
use crate::client::Connection;
use crate::cluster::{Cluster, Pod, items, text};
use crate::network::CUT_CONNECTIONS;
use crate::standby;

/// The exit codes after SIGTERM, a refusal to start, SIGKILL and a crash of the Kubernetes node.
const EXPECTED_EXITS: [i64; 5] = [0, 143, 1, 137, 255];

/// The workloads hold less than 12 MiB, and the backlog 4.
const USED_MEMORY_MAX: usize = 28 << 20;

/// Longer than the agent's upload period and the operator's shortest timers.
const QUIET_PERIOD: Duration = Duration::from_secs(4);

pub(super) fn process_status(pid: u32) -> impl Fn(&str) -> usize {
    let lines = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    move |name| field(&lines, name).trim_end_matches(" kB").parse().unwrap_or(0)
}

pub(super) fn descriptors(pid: u32) -> usize {
    fs::read_dir(format!("/proc/{pid}/fd")).map_or(0, Iterator::count)
}

pub(crate) fn check_process(pod: &Pod) -> Verdict {
    let (name, exit) = (&pod.name, &pod.last_exit);
    Check::Memory.require(exit["reason"] != "OOMKilled", || format!("{name} was OOM-killed"))?;
    let is_expected = exit["exitCode"].as_i64().is_none_or(|code| EXPECTED_EXITS.contains(&code));
    Check::Recovery.require(is_expected, || format!("{name} has crashed: {exit}"))
}

/// The kubelet of `holdfast local` records each kill, also of a standby and of a pod that is gone.
pub(crate) fn check_kills(cluster: &Cluster<'_>) -> Verdict {
    let events = cluster.platform.get("events", "");
    let kill = items(&events["items"]).iter().find(|event| event["reason"] == "OOMKilling");
    kill.map_or(Ok(()), |kill| Err(Check::Memory.violation(text(&kill["message"]))))
}

pub(crate) fn check_evictions(cluster: &Cluster<'_>) -> Verdict {
    for pod in cluster.pods().iter().filter(|pod| pod.has_data()) {
        let Ok(mut connection) = status::connect(cluster, pod) else { continue };
        let evicted = field(&connection.text("INFO stats"), "evicted_keys").parse().unwrap_or(0);
        Check::Memory.require(evicted == 0, || format!("{} evicted {evicted} keys", pod.name))?;
    }
    Ok(())
}

/// Sends each node a write that no limit of a seed allows. Only the owner of its key could run it.
pub(crate) fn check_refusal(cluster: &Cluster<'_>) -> Verdict {
    for pod in cluster.pods().iter().filter(|pod| pod.has_data()) {
        let Ok(mut connection) = status::connect(cluster, pod) else { continue };
        let has_run = connection.text("SETRANGE oversized 300000000 x").parse::<u64>().is_ok();
        Check::Memory.require(!has_run, || format!("{} stored a string of 300 MB", pod.name))?;
    }
    Ok(())
}

fn at_most(owner: &str, what: &str, found: usize, bound: usize) -> Verdict {
    Check::Growth.require(found <= bound, || format!("{owner} has {found} {what}, above {bound}"))
}

/// The bounds depend on the size of the cluster, and not on the length of the run.
pub(crate) fn check_bounds(cluster: &Cluster<'_>) -> Verdict {
    let (pods, platform) = (cluster.refresh(), cluster.platform);
    let cut = CUT_CONNECTIONS.load(Relaxed);
    // The operator also runs the standby.
    let all = items(&platform.get("pods", "")["items"]).len();
    let operator = platform.is_local().then(|| ("the operator", platform.operator_pid(), 100, all));
    let own = pods.iter().map(|it| (it.name.as_str(), it.pid, 40, pods.len()));
    for (name, pid, base, peers) in own.chain(operator) {
        let Some(pid) = pid else { continue };
        at_most(name, "descriptors", descriptors(pid), base + 4 * peers + 2 * cut)?;
        at_most(name, "threads", process_status(pid)("Threads"), 24 + peers)?;
    }
    for pod in pods.iter().filter(|pod| pod.has_data()) {
        let info = status::connect(cluster, pod)?.text("INFO memory");
        let used = field(&info, "used_memory").parse().unwrap_or(usize::MAX);
        at_most(&pod.name, "bytes in memory", used, USED_MEMORY_MAX)?;
        at_most(&pod.name, "files", platform.files(pod).len(), 16)?;
    }
    let claims = platform.get("persistentvolumeclaims", "");
    let names = items(&claims["items"]).iter().map(|it| text(&it["metadata"]["name"]));
    let claims = names.filter(|name| !name.contains(standby::NAME)).count();
    at_most("the cluster", "claims", claims, pods.iter().filter(|it| it.has_data()).count())
}

/// Without clients, every data node becomes quiet, whatever has happened to the cluster before.
pub(crate) fn await_quiet_nodes(cluster: &Cluster<'_>) -> Verdict {
    for pod in cluster.refresh().iter().filter(|pod| pod.has_data()) {
        super::eventually(|| {
            let info =
                Connection::direct(cluster.platform, &pod.ip).map(|mut it| it.text("INFO server"));
            let is_quiet = info.is_some_and(|info| info.contains("holdfast_quiet:1"));
            Check::Growth.require(is_quiet, || format!("{} does not become quiet", pod.name))
        })?;
    }
    Ok(())
}

/// Without clients, a period passes in which nothing writes to the API or adds to the store.
pub(crate) fn check_quiet(cluster: &Cluster<'_>) -> Verdict {
    let sample = || {
        let mut all = vec![format!("the store, at {} objects,", cluster.platform.store.objects())];
        for kind in
            "redisclusters statefulsets deployments pods configmaps secrets events".split(' ')
        {
            let list = cluster.platform.get(kind, "");
            let metadata = items(&list["items"]).iter().map(|it| &it["metadata"]);
            all.extend(
                metadata.map(|it| format!("{kind} {} {}", it["name"], it["resourceVersion"])),
            );
        }
        all
    };
    let before = sample();
    std::thread::sleep(QUIET_PERIOD);
    let changed = sample().into_iter().find(|it| !before.contains(it));
    changed.map_or(Ok(()), |it| Err(Check::Growth.violation(format!("{it} keeps changing"))))
}
