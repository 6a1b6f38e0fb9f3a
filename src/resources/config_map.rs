//! The ConfigMap with `holdfast.conf`, which all nodes of a cluster share.
//!
//! Per-pod values (name, address, uid) are container arguments, and secrets are read from files. So
//! this file contains nothing confidential.

use std::fmt::Write as _;

use holdfast_wire::id::ClusterId;
use holdfast_wire::resp::request::{push_quoted, split_words};
use holdfast_wire::state::{ClientMode, revision_of};
use serde_json::{Value, json};

use super::object::hash;
use super::{
    ADMIN_PORT, BUS_PORT, CLIENT_PORT, CONTROL_PORT, Kind, Object, READ_PORT, SENTINEL_PORT,
    TLS_PORT, TLS_READ_PORT, common_labels, metadata,
};
use crate::api::{ClientAuth, Fsync, PersistenceMode, quantity};
use crate::validate::{DurabilityStage, ValidatedCluster};

/// Name of the ConfigMap.
pub(super) fn name(cluster: &str) -> String {
    format!("{cluster}-config")
}

/// Its key.
pub(super) const KEY: &str = "holdfast.conf";

pub(super) const CONTROL_PASSWORD_FILE: &str = "/etc/holdfast-secrets/internal/control-password";

pub(super) fn config_map(cluster: &ValidatedCluster, cluster_id: ClusterId) -> Object {
    let name = name(&cluster.name);
    let manifest = json!({
        "metadata": metadata(cluster, &name, &common_labels(cluster)),
        "data": { KEY: configuration(cluster, cluster_id) },
    });
    Object::new(Kind::ConfigMap, name, manifest)
}

/// The live ConfigMap with this term, and with no other edit of the spec.
pub(crate) fn config_map_with_term(cluster: &ValidatedCluster, live: &Value, term: &str) -> Object {
    let directive = format!("{}holdfast-standby", holdfast_directives::IF_KNOWN);
    let lines = live["data"][KEY].as_str().unwrap_or_default().split_inclusive('\n');
    let mut text: String = lines.filter(|line| !line.starts_with(&directive)).collect();
    line(&mut text, &directive, &quoted(term));
    let name = name(&cluster.name);
    let metadata = metadata(cluster, &name, &common_labels(cluster));
    Object::new(Kind::ConfigMap, name, json!({"metadata": metadata, "data": { KEY: text }}))
}

/// The text of the configuration file. It includes its own revision, which a node reports once it
/// has applied all live settings.
pub fn configuration(cluster: &ValidatedCluster, cluster_id: ClusterId) -> String {
    let shared = super::persistence::as_shared(cluster);
    let text =
        format!("{}{}{}", at_start(&shared, cluster_id), io_threads(cluster), in_use(cluster));
    format!(
        "# Rendered by the holdfast operator; edits are undone.\n# revision {}\n{text}",
        hash(&json!(text))
    )
}

/// The bytes of `maxmemory` in an object, if it is a cluster's ConfigMap and has them.
pub fn max_memory_in(live: &Value) -> Option<u64> {
    bytes_in(live, "maxmemory")
}

/// The same for `repl-backlog-size`.
pub(crate) fn backlog_in(live: &Value) -> Option<u64> {
    bytes_in(live, "repl-backlog-size")
}

/// The revision that nodes report once they have applied this ConfigMap.
pub(crate) fn revision_in(live: &Value) -> &str {
    revision_of(live["data"][KEY].as_str().unwrap_or_default())
}

fn bytes_in(live: &Value, name: &str) -> Option<u64> {
    quantity::size(&directive_in(live, name)?)
}

/// The value of a directive in an object, if it is a cluster's ConfigMap and has one.
pub(crate) fn directive_in(live: &Value, name: &str) -> Option<String> {
    let lines = live["data"][KEY].as_str()?.lines();
    let lines = lines.map(|line| line.trim_start_matches(holdfast_directives::IF_KNOWN));
    lines.filter(|line| line.trim_start().starts_with(name)).find_map(|line| {
        let args = split_words(line.as_bytes())?;
        let (_, values) = args.split_first().filter(|(first, _)| *first == name.as_bytes())?;
        String::from_utf8(values.join(&b' ')).ok()
    })
}

/// True when an object is a cluster's ConfigMap, and has no port for TLS.
pub(crate) fn lacks_tls(live: &Value) -> bool {
    live["data"][KEY].is_string() && directive_in(live, "tls-port").is_none()
}

fn line(text: &mut String, name: &str, value: &str) {
    // Writing into a string cannot fail.
    let _ = writeln!(text, "{name} {value}");
}

/// A user's text as one argument on one line, whatever it contains.
fn quoted(value: &str) -> String {
    let mut argument = String::new();
    push_quoted(&mut argument, value.as_bytes());
    argument
}

/// A thread for each requested CPU but one, which is left to the disk and bus threads. This is not
/// part of the pod revision: the request is, and an operator upgrade must restart no pod.
pub(crate) fn io_threads(cluster: &ValidatedCluster) -> String {
    const THREADS_MAX: u64 = 8;
    let request = cluster.requests.get("cpu").or(cluster.limits.get("cpu"));
    let cpus = request.and_then(|cpu| quantity::thousandths(cpu)).unwrap_or(0) / 1000;
    if cpus < 3 || cluster.config.at_start.contains_key("io-threads") {
        return String::new();
    }
    format!("io-threads {}\n", (cpus - 1).min(THREADS_MAX.into()))
}

/// The settings that a running node applies when the file changes.
fn in_use(cluster: &ValidatedCluster) -> String {
    let mut text = String::new();
    let mut line = |name: &str, value: &str| line(&mut text, name, value);
    line("cluster-node-timeout", &cluster.node_timeout_ms.to_string());
    if let Some(bytes) = cluster.rebalance.bytes_per_second {
        line("holdfast-migration-rate", &bytes.to_string());
    }
    if let Some(seconds) = cluster.password_sources.grace_seconds {
        line("password-file-grace", &seconds.to_string());
    }
    if cluster.mode != ClientMode::Cluster {
        line("holdfast-mode", cluster.mode.as_str());
        line("read-port", &READ_PORT.to_string());
        line("tls-read-port", &TLS_READ_PORT.to_string());
    }
    sentinel_directives(cluster, &mut line);
    last_copy_directive(cluster, &mut line);
    if let Some(count) = cluster.databases {
        line(&format!("{}cluster-databases", holdfast_directives::IF_KNOWN), &count.to_string());
    }
    agent_directives(cluster, &mut line);
    // A shard that is down makes only its own slots unavailable.
    line("cluster-require-full-coverage", "no");
    if cluster.tells_names {
        line("cluster-preferred-endpoint-type", "hostname");
    }
    if cluster.persistence.mode == PersistenceMode::Aof || cluster.former_mode.is_some() {
        line(
            "appendfsync",
            match cluster.persistence.fsync {
                Fsync::Always => "always",
                Fsync::Everysec => "everysec",
                Fsync::Never => "no",
            },
        );
    }
    match cluster.durability.stage {
        DurabilityStage::Off => {}
        DurabilityStage::On { is_sync, min_copies } => {
            line("holdfast-durability", if is_sync { "sync" } else { "replicated" });
            line("holdfast-min-copies", &min_copies.to_string());
        }
        DurabilityStage::Disabling => {
            line("holdfast-durability", "async");
            line("holdfast-min-copies", "1");
        }
    }
    if let Some(bytes) = cluster.max_memory_bytes {
        line("maxmemory", &bytes.to_string());
        // Client buffers count against maxmemory: unbounded, one slow subscriber evicts every key.
        if !cluster.config.live.contains_key("maxmemory-clients") {
            line("maxmemory-clients", "10%");
        }
    }
    for (name, value) in &cluster.config.live {
        line(name, &quoted(value));
    }
    text
}

fn agent_directives(cluster: &ValidatedCluster, line: &mut impl FnMut(&str, &str)) {
    let prefix = holdfast_directives::IF_KNOWN;
    if cluster.backups.backup.is_some() {
        line(&format!("{prefix}holdfast-log-marks"), "yes");
    }
    // A node that cannot keep clients out must not start.
    if cluster.backups.stage < crate::api::BootstrapStage::Completed {
        line("holdfast-bootstrap", "yes");
    }
    if let Some(term) = cluster.standby.term() {
        line(&format!("{prefix}holdfast-standby"), &quoted(term));
    }
}

/// How long a terminating pod waits for another copy. The rest of its grace period is for the
/// switchover and the exit. Without replicas, no other copy would come.
fn last_copy_directive(cluster: &ValidatedCluster, line: &mut impl FnMut(&str, &str)) {
    const EXIT_SECONDS: u64 = 15;
    if cluster.replicas_per_shard > 0 {
        let grace = cluster.pod_template.termination_grace_period_seconds;
        let grace = grace.map_or(super::GRACE_SECONDS, u64::from);
        let name = format!("{}holdfast-last-copy-timeout", holdfast_directives::IF_KNOWN);
        line(&name, &(grace - EXIT_SECONDS.min(grace / 2)).to_string());
    }
}

fn sentinel_directives(cluster: &ValidatedCluster, line: &mut impl FnMut(&str, &str)) {
    let prefix = holdfast_directives::IF_KNOWN;
    if let Some(name) = cluster.sentinel() {
        line(&format!("{prefix}sentinel-port"), &SENTINEL_PORT.to_string());
        line(&format!("{prefix}sentinel-master-name"), &quoted(name));
    }
}

/// The client ports and their certificate, which a gateway has too.
pub(super) fn client_directives(cluster: &ValidatedCluster, line: &mut impl FnMut(&str, &str)) {
    let Some(tls) = &cluster.tls else { return line("port", &CLIENT_PORT.to_string()) };
    line("port", &if tls.plaintext_port { CLIENT_PORT } else { 0 }.to_string());
    line("tls-port", &TLS_PORT.to_string());
    line("tls-cert-file", "/etc/holdfast-tls/tls.crt");
    line("tls-key-file", "/etc/holdfast-tls/tls.key");
    line("tls-ca-cert-file", "/etc/holdfast-tls/ca.crt");
    line(
        "tls-auth-clients",
        match tls.client_auth {
            ClientAuth::Required => "yes",
            ClientAuth::Optional => "optional",
            ClientAuth::None => "no",
        },
    );
}

/// The settings that take effect only at startup.
pub(super) fn at_start(cluster: &ValidatedCluster, cluster_id: ClusterId) -> String {
    let mut text = String::new();
    let mut line = |name: &str, value: &str| line(&mut text, name, value);
    line("follow-config-file", "yes");
    client_directives(cluster, &mut line);
    if let Some(tls) = &cluster.tls {
        let between_nodes = if tls.bus { "yes" } else { "no" };
        line("tls-cluster", between_nodes);
        line("tls-replication", between_nodes);
    }
    line("cluster-port", &BUS_PORT.to_string());
    line("control-port", &CONTROL_PORT.to_string());
    line("admin-port", &ADMIN_PORT.to_string());
    line("dir", "/data");
    line("log-format", "json");
    line("cluster-enabled", "yes");
    line("cluster-config-file", "nodes.conf");
    if let Some(count) = cluster.databases {
        line("databases", &count.to_string());
    }
    // The operator decides which pod is a replica of whom.
    line("cluster-allow-replica-migration", "no");
    line("holdfast-cluster-id", &cluster_id.to_string());
    line("requirepass-file", "/etc/holdfast-secrets/default-user/password");
    line("masterauth-file", "/etc/holdfast-secrets/default-user/password");
    line("users-file", "/etc/holdfast-secrets/users/users.acl");
    line("control-password-file", CONTROL_PASSWORD_FILE);
    let saves = cluster.persistence.mode == PersistenceMode::Snapshot;
    line("save", if saves { super::persistence::SAVE_POINTS } else { "\"\"" });
    let appends = cluster.persistence.mode == PersistenceMode::Aof;
    line("appendonly", if appends { "yes" } else { "no" });
    for (name, value) in &cluster.config.at_start {
        // These lines are part of the pod revision, so quoting a plain value would replace pods.
        let is_plain = !value.is_empty() && value.bytes().all(|byte| byte.is_ascii_alphanumeric());
        line(name, &if is_plain { value.clone() } else { quoted(value) });
    }
    text
}
