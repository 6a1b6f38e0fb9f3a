//! The released `holdfast::resources`, where a Deployment is a `StatefulSet` named `*-gateway`.

use std::collections::BTreeMap;

use holdfast_wire::id::ClusterId;
use serde::{Deserialize, Serialize};

use super::validate::{InvalidSpec, ValidatedCluster};
pub use crate::api::SecretPurpose;
use crate::api::{RedisBackup, SecretKey};
use crate::internal::resources as now;
pub use now::{
    ADMIN_PORT, AGAINST_PRUNING, AGENT_PROGRAM, BUS_PORT, CLIENT_PORT, CONTROL_PORT,
    CertificatePolicy, EXTERNAL_PORT, GRACE_SECONDS, PasswordDigest, PasswordRecord, READ_PORT,
    TEMPLATE_VERSION, TLS_PORT, TLS_READ_PORT, agent_names, arbiter_pod_name, arbiters_name,
    claim_name, connection_name, external_name, is_within, lacks_tls, max_memory_in, nodes_name,
    owners, ownership_patch, parse_pod_name, pod_name, pod_of_external, replicas_name, shard_name,
    users_name,
};

mirror_enum! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
    Kind {
        ServiceAccount, Secret, ConfigMap, Service, NetworkPolicy, PodDisruptionBudget, StatefulSet,
        Certificate, PodMonitor,
    }
    except {}
    of -> Self { now::Kind::Deployment => Self::StatefulSet, }
    current {}
}

impl Kind {
    /// The kind of the object with this name.
    pub(super) fn named(self, name: &str) -> now::Kind {
        let is_gateway = self == Self::StatefulSet && name.ends_with("-gateway");
        if is_gateway { now::Kind::Deployment } else { self.current() }
    }

    pub fn api_version(self) -> &'static str {
        self.current().api_version()
    }

    pub fn as_str(self) -> &'static str {
        self.current().as_str()
    }

    pub fn comes_with(self) -> Option<&'static str> {
        self.current().comes_with()
    }

    pub fn resource(self) -> kube::core::ApiResource {
        self.current().resource()
    }

    pub fn plural(self) -> &'static str {
        self.current().plural()
    }
}

mirror_struct! {
    #[derive(Clone, Debug, PartialEq)]
    Object { name: String, hash: String, manifest: serde_json::Value, }
    except |new| { kind: Kind = Kind::of(new.kind), }
    current |old| { kind: old.kind.named(&old.name) }
}

mirror_struct! {
    #[derive(Clone, Debug, PartialEq)]
    Connection { sources: BTreeMap<&'static str, SecretKey>, }
    except |new| { object: Object = Object::of(new.object), }
    current |old| { object: old.object.current() }
}

fn objects(all: Vec<now::Object>) -> Vec<Object> {
    all.into_iter().map(Object::of).collect()
}

delegate! {
    ValidatedCluster;
    fn agent_name() -> Option<String>;
    fn arbiter_objects(id: ClusterId) -> Vec<Object> = objects;
    fn arbiter_revision(id: ClusterId) -> String;
    fn backup_directory(id: &str) -> String;
    fn configuration(id: ClusterId) -> String;
    fn connection(digests: &BTreeMap<SecretKey, String>, ca_digest: &str) -> Option<Connection> =
        |it: Option<_>| it.map(Connection::of);
    fn foundations(id: ClusterId, shards: &BTreeMap<u16, u16>) -> Vec<Object> = objects;
    fn gateway_deployment() -> Option<Object> = |it: Option<_>| it.map(Object::of);
    fn revision(id: ClusterId) -> String;
    fn secret(purpose: SecretPurpose, password: &str) -> Object = Object::of;
    fn stateful_set(id: ClusterId, shard: u16, pods: u16) -> Object = Object::of;
    fn users(text: &str) -> Object = Object::of;
    fn users_text(digests: &BTreeMap<SecretKey, String>) -> Result<(String, String), SecretKey>;
}

#[deprecated]
pub fn agent_objects(
    spec: &ValidatedCluster,
    id: ClusterId,
    origin: Option<&RedisBackup>,
) -> Vec<Object> {
    let all = now::agent_objects_keeping(&spec.current(), id, origin, &serde_json::Value::Null);
    if spec.hibernate { Vec::new() } else { objects(all) }
}

#[deprecated]
pub fn is_child_name(cluster: &str, kind: Kind, name: &str) -> bool {
    now::is_child_name(cluster, kind.named(name), name)
}

impl CertificatePolicy {
    #[deprecated]
    pub fn violations(&self, cluster: &ValidatedCluster) -> Vec<InvalidSpec> {
        self.check(&cluster.current())
    }
}
