//! The cert-manager Certificate: one for all names of the nodes, valid for servers and clients.

mod policy;

use serde_json::json;

use super::{Kind, Object, common_labels, gateway_name, metadata, nodes_name, service};
use crate::validate::ValidatedCluster;
pub use policy::CertificatePolicy;

/// The names of the pods and the Services.
fn service_names(cluster: &ValidatedCluster) -> Vec<String> {
    let ValidatedCluster { namespace, cluster_domain, .. } = cluster;
    let mut names =
        vec![format!("*.{}.{namespace}.svc.{cluster_domain}", nodes_name(&cluster.name))];
    let optional = service::by_role(cluster).into_iter().chain(service::sentinel(cluster));
    let gateway = cluster.gateway().map(|_| gateway_name(&cluster.name));
    let others = optional.map(|service| service.name).chain(gateway);
    for service in [cluster.name.clone()].into_iter().chain(others) {
        names.push(format!("{service}.{namespace}.svc.{cluster_domain}"));
        names.extend([format!("{service}.{namespace}.svc"), service]);
    }
    names
}

/// `None` where no issuer is named.
pub(super) fn certificate(cluster: &ValidatedCluster) -> Option<Object> {
    let tls = cluster.tls.as_ref()?;
    let (name, mut names) = (nodes_name(&cluster.name), service_names(cluster));
    names.extend(cluster.external.domain.iter().map(|domain| format!("*.{domain}")));
    for name in &tls.dns_names {
        if !names.contains(name) {
            names.push(name.clone());
        }
    }
    let mut manifest = json!({
        "metadata": metadata(cluster, &name, &common_labels(cluster)),
        "spec": {
            "secretName": tls.secret(&cluster.name),
            "issuerRef": tls.issuer_ref.as_ref()?,
            "usages": ["digital signature", "key encipherment", "server auth", "client auth"],
            "dnsNames": names,
        },
    });
    for (field, value) in [
        ("commonName", &tls.common_name),
        ("duration", &tls.duration),
        ("renewBefore", &tls.renew_before),
    ] {
        if let Some(value) = value {
            manifest["spec"][field] = json!(value);
        }
    }
    Some(Object::new(Kind::Certificate, name, manifest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::revision;
    use crate::resources::tests::cluster;

    #[test]
    fn what_the_issuer_is_asked_for_reaches_the_certificate_and_restarts_no_pod() {
        let of = |tls| cluster(json!({"shards": 1, "tls": tls}));
        let plain = of(json!({"issuerRef": {"name": "vault"}}));
        let full = of(json!({
            "issuerRef": {"name": "vault"}, "commonName": "cache.shop.svc",
            "dnsNames": ["cache", "redis.example.com"], "duration": "720h", "renewBefore": "240h",
        }));
        let mut expected = certificate(&plain).unwrap().manifest["spec"].clone();
        expected["dnsNames"].as_array_mut().unwrap().push(json!("redis.example.com"));
        expected["commonName"] = json!("cache.shop.svc");
        (expected["duration"], expected["renewBefore"]) = (json!("720h"), json!("240h"));
        assert_eq!(certificate(&full).unwrap().manifest["spec"], expected);
        assert_eq!(revision(&full, full.new_cluster_id), revision(&plain, plain.new_cluster_id));
    }
}
