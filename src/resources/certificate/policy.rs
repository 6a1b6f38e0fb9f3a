//! The administrator's limits on the certificates that a spec may request from cert-manager.
//!
//! The operator creates Certificates with its own permissions. Without limits, whoever may create a
//! RedisCluster gets a key for any name from any cluster-wide issuer.

use super::service_names;
use crate::api::IssuerRef;
use crate::validate::{InvalidSpec, ValidatedCluster};

/// What a RedisCluster may request. The default allows everything.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificatePolicy {
    /// The issuers besides a namespace's own `Issuer`s: a ClusterIssuer's name, `KIND.GROUP/NAME`
    /// for an issuer of another group, or `*` for all.
    pub cluster_issuers: Vec<String>,
    /// The names besides those of the cluster's Services: a name, `*.DOMAIN` for all below a
    /// domain, or `*` for all. `{namespace}` stands for the cluster's namespace.
    pub names: Vec<String>,
}

impl Default for CertificatePolicy {
    fn default() -> Self {
        Self { cluster_issuers: vec!["*".to_owned()], names: vec!["*".to_owned()] }
    }
}

impl CertificatePolicy {
    /// The fields of the spec that ask for more than this allows.
    pub(crate) fn check(&self, cluster: &ValidatedCluster) -> Vec<InvalidSpec> {
        let mut faults = Vec::new();
        let Some(tls) = &cluster.tls else { return Vec::new() };
        let Some(issuer) = &tls.issuer_ref else { return Vec::new() };
        let refusal = |what: &str, value: &str, allowed: &[String]| {
            format!(
                "the operator does not allow {what}; choose from [{}], or ask an administrator to \
                 add it to the chart's certificates.{value}",
                allowed.join(", ")
            )
        };
        if let Some(name) = shared_name(issuer)
            && !self.cluster_issuers.iter().any(|allowed| allowed == "*" || *allowed == name)
        {
            let what = format!("the issuer {name}");
            let message = refusal(&what, "allowedClusterIssuers", &self.cluster_issuers);
            faults.push(InvalidSpec { path: "spec.tls.issuerRef".to_owned(), message });
        }
        let own = service_names(cluster);
        let listed = tls.dns_names.iter().map(|name| ("spec.tls.dnsNames", name.clone()));
        let common = tls.common_name.clone().map(|name| ("spec.tls.commonName", name));
        let external = cluster.external.domain.iter();
        let external =
            external.map(|name| ("spec.networking.external.domain", format!("*.{name}")));
        for (path, name) in listed.chain(common).chain(external) {
            // A common name can be a user's name, and a cluster can be named like any user.
            let is_own =
                own.contains(&name) && (path != "spec.tls.commonName" || name.contains('.'));
            if !is_own && !self.allows(&name, &cluster.namespace) {
                let what = format!("a certificate for {name}");
                let message = refusal(&what, "allowedNames", &self.names);
                faults.push(InvalidSpec { path: path.to_owned(), message });
            }
        }
        faults
    }

    fn allows(&self, name: &str, namespace: &str) -> bool {
        let name = name.to_ascii_lowercase();
        // A common name is free text, in which another name could precede the domain.
        let is_host = name.chars().all(|c| c.is_ascii_alphanumeric() || "-.*".contains(c));
        self.names.iter().any(|pattern| {
            let pattern = pattern.replace("{namespace}", namespace).to_ascii_lowercase();
            match pattern.strip_prefix('*') {
                Some("") => true,
                Some(domain) => is_host && domain.starts_with('.') && name.ends_with(domain),
                None => pattern == name,
            }
        })
    }
}

/// `None` for an `Issuer`. The scope of another group's kinds is unknown, so they count as shared.
fn shared_name(IssuerRef { name, kind, group }: &IssuerRef) -> Option<String> {
    match (kind.as_deref().unwrap_or("Issuer"), group.as_deref().unwrap_or("cert-manager.io")) {
        ("Issuer", "cert-manager.io") => None,
        ("ClusterIssuer", "cert-manager.io") => Some(name.clone()),
        (kind, group) => Some(format!("{kind}.{group}/{name}")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::resources::tests::cluster;

    #[test]
    fn only_the_listed_issuers_and_names_are_allowed() {
        let policy = CertificatePolicy {
            cluster_issuers: vec!["internal".into()],
            names: vec!["*.{namespace}.example.com".into(), "redis.example.com".into()],
        };
        let (issuer, names) = (Some("spec.tls.issuerRef"), Some("spec.tls.dnsNames"));
        let common = Some("spec.tls.commonName");
        for (field, value, refused) in [
            ("issuerRef", json!({"name": "any", "kind": "Issuer"}), None),
            ("issuerRef", json!({"name": "internal", "kind": "ClusterIssuer"}), None),
            ("issuerRef", json!({"name": "public", "kind": "ClusterIssuer"}), issuer),
            ("issuerRef", json!({"name": "internal", "group": "pki.example.com"}), issuer),
            ("dnsNames", json!(["a.b.shop.example.com", "redis.example.com", "cache"]), None),
            ("dnsNames", json!(["a.bank.example.com"]), names),
            ("dnsNames", json!(["workshop.example.com"]), names),
            ("dnsNames", json!(["*.example.com"]), names),
            ("commonName", json!("cache.shop.svc"), None),
            ("commonName", json!("admin"), common),
            ("commonName", json!("cache"), common),
            ("commonName", json!("admin,CN=a.shop.example.com"), common),
        ] {
            let mut spec = json!({"shards": 1, "tls": {"issuerRef": {"name": "own"}}});
            spec["tls"][field] = value;
            let found = policy.check(&cluster(spec.clone()));
            assert_eq!(found.first().map(|fault| &*fault.path), refused, "{spec}");
            assert_eq!(CertificatePolicy::default().check(&cluster(spec)), []);
        }
        let networking = json!({"external": {"type": "NodePort", "domain": "example.com"}});
        let spec =
            json!({"shards": 1, "tls": {"issuerRef": {"name": "a"}}, "networking": networking});
        assert_eq!(policy.check(&cluster(spec))[0].path, "spec.networking.external.domain");
    }
}
