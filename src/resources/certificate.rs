//! The cert-manager Certificate: one for all names of the nodes, valid for servers and clients.

use serde_json::json;

use super::{Kind, Object, common_labels, metadata, nodes_name};
use crate::validate::ValidatedCluster;

/// `None` where no issuer is named.
pub(super) fn certificate(cluster: &ValidatedCluster) -> Option<Object> {
    let tls = cluster.tls.as_ref()?;
    let ValidatedCluster { name: service, namespace, cluster_domain, .. } = cluster;
    let name = nodes_name(service);
    let mut names = vec![
        format!("*.{name}.{namespace}.svc.{cluster_domain}"),
        format!("{service}.{namespace}.svc.{cluster_domain}"),
        format!("{service}.{namespace}.svc"),
        service.clone(),
    ];
    names.extend(cluster.external.domain.iter().map(|domain| format!("*.{domain}")));
    let manifest = json!({
        "metadata": metadata(cluster, &name, &common_labels(cluster)),
        "spec": {
            "secretName": tls.secret(service),
            "issuerRef": tls.issuer_ref.as_ref()?,
            "usages": ["digital signature", "key encipherment", "server auth", "client auth"],
            "dnsNames": names,
        },
    });
    Some(Object::new(Kind::Certificate, name, manifest))
}
