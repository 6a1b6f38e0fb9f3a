//! The connection Secret, in the layout of the Service Binding specification.
//!
//! A plan holds no password. So the rendered Secret has digests in place of the password and the
//! CA, and no password in its URI. The act stage fills in the values, and the observe stage takes
//! them out again for the comparison.

use std::collections::BTreeMap;

use serde_json::json;

use super::{
    CLIENT_PORT, Kind, Object, PasswordDigest, SENTINEL_PORT, TLS_PORT, common_labels,
    gateway_name, metadata, nodes_name, pod_name, sentinel_name,
};
use crate::api::SecretKey;
use crate::validate::ValidatedCluster;

/// The connection Secret without its confidential values, and where to find them.
#[derive(Clone, Debug, PartialEq)]
pub struct Connection {
    /// The Secret, with the entries under `stringData`.
    pub object: Object,
    /// The source of each entry that is only a digest in `object`.
    pub sources: BTreeMap<&'static str, SecretKey>,
}

/// Name of the connection Secret.
pub(crate) fn connection_name(cluster: &str) -> String {
    format!("{cluster}-connection")
}

/// The desired connection Secret. `None` while its password's Secret is missing.
pub(crate) fn connection(
    cluster: &ValidatedCluster,
    passwords: &BTreeMap<SecretKey, PasswordDigest>,
    ca_digest: &str,
) -> Option<Connection> {
    let host_of = |service: &str| format!("{service}.{}.svc", cluster.namespace);
    let host = host_of(&cluster.name);
    let (scheme, port) =
        if cluster.tls.is_some() { ("rediss", TLS_PORT) } else { ("redis", CLIENT_PORT) };
    let mut entries = json!({
        "type": "redis",
        "provider": "holdfast",
        "host": host,
        "port": port.to_string(),
        "ssl": cluster.tls.is_some().to_string(),
        "uri": format!("{scheme}://{host}:{port}"),
    });
    if cluster.mode == holdfast_wire::state::ClientMode::Cluster {
        // Spring Cloud Bindings chooses a cluster client by this entry.
        entries["cluster.nodes"] = json!(format!("{host}:{port}"));
    }
    if cluster.gateway().is_some() {
        let host = host_of(&gateway_name(&cluster.name));
        entries["gateway-uri"] = json!(format!("{scheme}://{host}:{port}"));
        entries["gateway-host"] = json!(host);
    }
    // Spring's own names for these would switch running applications to a Sentinel client.
    if let Some(master_name) = cluster.sentinel() {
        entries["sentinel-host"] = json!(host_of(&sentinel_name(&cluster.name)));
        entries["sentinel-port"] = json!(SENTINEL_PORT.to_string());
        entries["sentinel-master-name"] = json!(master_name);
        // A client that listens only through the Service may be listening to the pod that dies.
        let domain = host_of(&nodes_name(&cluster.name));
        let pods = (0..=cluster.replicas_per_shard).map(|n| pod_name(&cluster.name, 0, n));
        let addresses: Vec<_> = pods.map(|pod| format!("{pod}.{domain}:{SENTINEL_PORT}")).collect();
        entries["sentinel-addresses"] = json!(addresses.join(","));
    }
    let mut sources = BTreeMap::new();
    let password = cluster.password_sources.in_pods.secret(&cluster.name);
    if let Some(source) = password.filter(|_| !cluster.is_default_disabled) {
        entries["username"] = json!("default");
        entries["password"] = json!(passwords.get(&source)?.split(' ').next());
        sources.insert("password", source);
    }
    if let Some(tls) = cluster.tls.as_ref().filter(|_| !ca_digest.is_empty()) {
        for entry in ["certificates", "ca.crt"] {
            entries[entry] = json!(ca_digest);
            let (name, key) = (tls.secret(&cluster.name), "ca.crt".to_owned());
            sources.insert(entry, SecretKey { name, key });
        }
    }
    let name = connection_name(&cluster.name);
    let manifest = json!({
        "metadata": metadata(cluster, &name, &common_labels(cluster)),
        "type": "servicebinding.io/redis",
        "stringData": entries,
    });
    Some(Connection { object: Object::new(Kind::Secret, name, manifest), sources })
}
