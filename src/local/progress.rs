//! Terminal output: progress until the clusters are Ready, and then how to connect.

use std::path::Path;
use std::sync::Arc;

use holdfast_api_store::defaults::secret_value;
use holdfast_api_store::object::{self, integer, items, text};
use holdfast_api_store::{Target, TypeId};
use serde_json::Value;

use super::api::Api;
use crate::resources::{gateway_name, sentinel_name};

const BAR_WIDTH: i64 = 24;

/// The progress of all clusters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Progress {
    /// One line for all clusters.
    pub line: String,
    /// True when every cluster is Ready.
    pub ready: bool,
}

fn clusters(api: &Api) -> Vec<Arc<Value>> {
    api.read(|store| store.all(&TypeId::new("holdfast.dev", "redisclusters")).cloned().collect())
}

fn condition<'a>(cluster: &'a Value, kind: &str) -> Option<&'a Value> {
    items(cluster, &["status", "conditions"]).iter().find(|c| text(c, &["type"]) == kind)
}

/// True if the status says Ready and every pod is ready. After a restart in the same directory, the
/// status is older than the pods.
fn is_ready(api: &Api, cluster: &Value) -> bool {
    let of_cluster = ["metadata", "labels", "holdfast.dev/cluster"];
    let pods_ready = api.read(|store| {
        store
            .all(&TypeId::new("", "pods"))
            .filter(|pod| {
                text(pod, &of_cluster) == object::name(cluster)
                    && object::namespace(pod) == object::namespace(cluster)
            })
            .all(|pod| condition(pod, "Ready").is_some_and(|c| text(c, &["status"]) == "True"))
    });
    let said = condition(cluster, "Ready").is_some_and(|ready| {
        text(ready, &["status"]) == "True"
            && integer(cluster, &["status", "observedGeneration"])
                == integer(cluster, &["metadata", "generation"])
    });
    said && pods_ready
}

/// Whether a cluster may need kubectl before it is ready, as for a cutover.
pub(super) fn has_bootstrap(api: &Api) -> bool {
    let has = |cluster: &Value, field| cluster["spec"][field].is_object();
    clusters(api).iter().any(|cluster| has(cluster, "bootstrap") || has(cluster, "standby"))
}

/// The current progress of all clusters.
pub(crate) fn current(api: &Api) -> Progress {
    let all = clusters(api);
    let lines: Vec<String> = all.iter().map(|cluster| one_line(cluster)).collect();
    Progress { line: lines.join("   "), ready: all.iter().all(|cluster| is_ready(api, cluster)) }
}

/// `cache [######..................] 2/6 nodes, 8192/16384 slots, Creating`.
fn one_line(cluster: &Value) -> String {
    let number = |path: &[&str]| integer(cluster, path).unwrap_or(0);
    let shards = number(&["spec", "shards"]);
    let replicas = integer(cluster, &["spec", "replicasPerShard"]).unwrap_or(1);
    let nodes = (shards * (1 + replicas)).max(1);
    let ready_nodes = number(&["status", "readyNodes"]).clamp(0, nodes);
    let slots = number(&["status", "slots", "assigned"]).clamp(0, 16384);
    // Ready nodes and assigned slots each make up half of the bar.
    let done = BAR_WIDTH * (ready_nodes * 16384 + slots * nodes) / (2 * nodes * 16384);
    let bar: String = (0..BAR_WIDTH).map(|at| if at < done { '#' } else { '.' }).collect();
    let phase = match text(cluster, &["status", "phase"]) {
        "" => "Pending",
        phase => phase,
    };
    let name = object::name(cluster);
    let is_loading =
        cluster["spec"]["standby"].is_object() && matches!(phase, "Copying" | "Blocked");
    match text(cluster, &["status", if is_loading { "standby" } else { "bootstrap" }, "message"]) {
        message if !message.is_empty() && phase != "Creating" => {
            format!("{name} {phase}: {message}")
        }
        _ => {
            let cause = obstacle(cluster).map_or_default(|cause| format!(": {cause}"));
            format!(
                "{name} [{bar}] {ready_nodes}/{nodes} nodes, {slots}/16384 slots, {phase}{cause}"
            )
        }
    }
}

/// Why the cluster will not become Ready by itself.
fn obstacle(cluster: &Value) -> Option<&str> {
    let found = ["Stalled", "PodsBlocked"].into_iter().filter_map(|kind| condition(cluster, kind));
    let mut holding = found.filter(|one| text(one, &["status"]) == "True");
    holding.next().map(|one| text(one, &["message"]))
}

/// Instructions for using the running clusters.
pub(crate) fn usage(api: &Api, kubeconfig: &Path) -> String {
    let mut out = format!(
        "\n  export KUBECONFIG={}\n  kubectl get rediscluster -w\n  kubectl get pods -o wide\n",
        kubeconfig.display()
    );
    for cluster in clusters(api) {
        let (namespace, name) = (object::namespace(&cluster), object::name(&cluster));
        let shards = integer(&cluster, &["spec", "shards"]).unwrap_or(0) + 1;
        let is_sharded = text(&cluster, &["spec", "mode"]) != "Standalone";
        if is_sharded {
            out += &format!(
                "  kubectl scale rediscluster/{name} --replicas={shards} -n {namespace}\n"
            );
        }
        if let (Some(address), Some(login)) = (address(api, namespace, name), login(api, &cluster))
        {
            let by_tls = cluster.pointer("/spec/tls").is_some_and(|tls| !tls.is_null());
            // The certificate is for names that only Kubernetes resolves.
            let (port, tls) = if by_tls { (6380, " --tls --insecure") } else { (6379, "") };
            let way = format!("-p {port}{tls}");
            let follow = if is_sharded { " -c" } else { "" };
            out += &format!("  redis-cli{follow} -h {address} {way}{login}\n");
            if let Some(address) = service_address(api, namespace, &gateway_name(name)) {
                out += &format!("  redis-cli -h {address} {way}{login}  # the gateway\n");
            }
            if let Some(address) = service_address(api, namespace, &sentinel_name(name)) {
                let primary = text(&cluster, &["spec", "sentinel", "masterName"]);
                let query = format!("SENTINEL get-master-addr-by-name {primary}");
                out += &format!("  redis-cli -h {address} -p 26379{tls} {query}\n");
            }
        }
    }
    out + "\nCtrl-C stops everything.\n"
}

fn address(api: &Api, namespace: &str, cluster: &str) -> Option<String> {
    let first = Target::new(&TypeId::new("", "pods"), namespace, &format!("{cluster}-0-0"));
    let pod = api.read(|store| store.get(&first)).ok()?;
    Some(text(&pod, &["status", "podIP"]).to_owned()).filter(|ip| !ip.is_empty())
}

fn service_address(api: &Api, namespace: &str, name: &str) -> Option<String> {
    let target = Target::new(&TypeId::new("", "services"), namespace, name);
    let service = api.read(|store| store.get(&target)).ok()?;
    Some(text(&service, &["spec", "clusterIP"]).to_owned()).filter(|ip| !ip.is_empty())
}

/// The options with which `redis-cli` logs in. Only a generated password is printed.
fn login(api: &Api, cluster: &serde_json::Value) -> Option<String> {
    if cluster["spec"]["auth"]["defaultUser"]["noPassword"] == true {
        return Some(String::new());
    }
    let name = format!("{}-default-user", object::name(cluster));
    if text(cluster, &["status", "endpoints", "passwordSecret"]) != name {
        return Some(" --askpass".to_owned());
    }
    let secret = Target::new(&TypeId::new("", "secrets"), object::namespace(cluster), &name);
    let secret = api.read(|store| store.get(&secret)).ok()?;
    let password = String::from_utf8(secret_value(text(&secret, &["data", "password"]))?).ok()?;
    Some(format!(" -a {password} --no-auth-warning"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn the_line_of_a_cluster_that_cannot_start_has_the_cause() {
        let line = |status: &str| {
            let stalled = json!({"type": "Stalled", "status": status, "message": "spec.a: is odd"});
            super::one_line(&json!({"status": {"phase": "Invalid", "conditions": [stalled]}}))
        };
        assert!(line("True").ends_with("Invalid: spec.a: is odd"));
        assert!(line("False").ends_with("Invalid"));
    }
}
