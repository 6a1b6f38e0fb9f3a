//! Checks `spec.gateway` and `spec.sentinel`.

use super::{Faults, ValidatedCluster, resources};
use crate::api::{Gateway, RedisClusterSpec};

impl ValidatedCluster {
    /// `spec.gateway`.
    pub(crate) fn gateway(&self) -> Option<&Gateway> {
        self.objects.gateway.as_ref()
    }

    /// `spec.sentinel.masterName`, if Sentinel is enabled.
    pub(crate) fn sentinel(&self) -> Option<&str> {
        self.objects.sentinel_master_name.as_deref()
    }
}

pub(super) fn check(spec: &RedisClusterSpec, faults: &mut Faults) -> Option<Gateway> {
    let gateway = spec.gateway.clone()?;
    if !(1..=100).contains(&gateway.replicas) {
        let why = "must be from 1 to 100; to stop the gateway, remove spec.gateway";
        faults.add("spec.gateway.replicas", why);
    }
    for (field, value, (least, most)) in [
        ("requestTimeoutSeconds", Some(gateway.request_timeout_seconds.into()), (1, 300)),
        ("idleTimeoutSeconds", gateway.idle_timeout_seconds, (0, 604_800)),
        ("maxClients", gateway.max_clients, (1, 1_000_000)),
        // A Deployment's minReadySeconds must be below its progress deadline of 600.
        ("drainSeconds", gateway.drain_seconds, (0, 500)),
    ] {
        if value.is_some_and(|value| !(least..=most).contains(&value)) {
            faults.add(format!("spec.gateway.{field}"), format!("must be from {least} to {most}"));
        }
    }
    if let Some(set) = &gateway.resources {
        resources("spec.gateway.resources", set, faults);
    }
    Some(gateway)
}

pub(super) fn master_name(spec: &RedisClusterSpec, faults: &mut Faults) -> Option<String> {
    let name = &spec.sentinel.as_ref().filter(|sentinel| sentinel.enabled)?.master_name;
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if !(1..=128).contains(&name.len()) || !name.chars().all(is_allowed) {
        faults.add("spec.sentinel.masterName", "must be 1 to 128 letters, digits, '.', '_' or '-'");
    }
    Some(name.clone())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_an_older_crd_would_admit_is_refused_by_field() {
        let spec = json!({
            "shards": 1,
            "gateway": {
                "replicas": 0,
                "requestTimeoutSeconds": 301,
                "maxClients": 0,
                "drainSeconds": 600,
                "resources": {"requests": {"cpu": 2}, "limits": {"cpu": 1}},
                "service": {"labels": {"app.kubernetes.io/name": "other"}},
            },
            "sentinel": {"enabled": true, "masterName": "a\nport 1"},
        });
        let mut faults = Faults::default();
        super::super::metadata::check(&serde_json::from_value(spec).unwrap(), &mut faults);
        assert_eq!(
            faults.0.iter().map(|fault| &fault.path).collect::<Vec<_>>(),
            [
                "spec.gateway.replicas",
                "spec.gateway.requestTimeoutSeconds",
                "spec.gateway.maxClients",
                "spec.gateway.drainSeconds",
                "spec.gateway.resources.requests.cpu",
                "spec.sentinel.masterName",
                "spec.gateway.service.labels.app.kubernetes.io/name",
            ]
        );
    }
}
