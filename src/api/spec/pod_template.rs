//! Spec fields that extend the pods.
//!
//! They have the shapes of Kubernetes' own fields. Every container is `restricted` unless its
//! security context says otherwise, and the namespace's Pod Security admission has the last word.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Container, EnvFromSource, EnvVar, PodSecurityContext, SecurityContext, Volume, VolumeMount,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Resources;

/// The name of a Kubernetes object, or a DNS domain.
pub(super) const NAME: &str = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$";

/// Additions to each pod. A change triggers a rolling restart.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct PodTemplate {
    /// Extra pod labels. The operator's own labels are reserved.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub labels: BTreeMap<String, String>,
    /// Extra pod annotations, for example for a service mesh.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub annotations: BTreeMap<String, String>,
    /// Extra containers in each pod. By default they have the node's restrictions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    #[schemars(extend(
        "x-kubernetes-list-type" = "map",
        "x-kubernetes-list-map-keys" = ["name"]
    ))]
    pub sidecars: Vec<Sidecar>,
    /// Containers that run before the node starts, or beside it with `restartPolicy: Always`. They
    /// may mount the volume `data`. By default they have the node's restrictions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub init_containers: Vec<Container>,
    /// Extra environment variables of the node container. `POD_NAME`, `POD_NAMESPACE`, `POD_IP` and
    /// `POD_UID` are reserved, and can be referred to.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub env: Vec<EnvVar>,
    /// ConfigMaps and Secrets whose keys become environment variables of the node container.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub env_from: Vec<EnvFromSource>,
    /// Extra volumes. The names `data`, `config`, `default-user`, `users`, `internal` and `tls` are
    /// reserved. Deprecated volume plugins are not supported.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub volumes: Vec<Volume>,
    /// Mounts of `volumes` in the node container. They may not overlap `/data`, `/etc/holdfast`,
    /// `/etc/holdfast-secrets` or `/etc/holdfast-tls`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub volume_mounts: Vec<VolumeMount>,
    /// The pod's security context, merged into the `restricted` default. With fixed IDs,
    /// `runAsUser` defaults to 65532, and `runAsGroup` and `fsGroup` default to `runAsUser`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub security_context: Option<PodSecurityContext>,
    /// The node container's security context, merged into the `restricted` default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container_security_context: Option<SecurityContext>,
    /// `Fixed` sets `runAsUser`, `runAsGroup` and `fsGroup`. `Platform` leaves them to an admission
    /// controller, which must at least set `fsGroup`. Defaults to `Platform` for a cluster created
    /// on OpenShift, and otherwise to `Fixed`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user_ids: Option<UserIds>,
    /// An existing ServiceAccount for the pods. Defaults to `<name>-node`, which has no
    /// permissions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = NAME))]
    pub service_account_name: Option<String>,
    /// Mounts the ServiceAccount's token, as the Vault agent needs. Defaults to false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub automount_service_account_token: Option<bool>,
    /// Seconds that a deleted pod has to switch over and save its data, from 10 to 3600. Defaults
    /// to 60.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 10, max = 3600))]
    pub termination_grace_period_seconds: Option<u32>,
    /// The pods' RuntimeClass. Defaults to the Kubernetes node's default runtime.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = NAME))]
    pub runtime_class_name: Option<String>,
    /// Timings of the startup probe. Defaults to a period of 1 s, a timeout of 5 s and 86400
    /// failures, which gives a node a day to load its data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub startup_probe: Option<ProbeTimings>,
    /// Timings of the liveness probe. Defaults to a period of 10 s, a timeout of 5 s and 6
    /// failures.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub liveness_probe: Option<ProbeTimings>,
    /// Timings of the readiness probe. Defaults to a period of 2 s, a timeout of 2 s and 2
    /// failures.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub readiness_probe: Option<ProbeTimings>,
}

/// An extra container. By default it runs unprivileged, with a read-only root file system.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Sidecar {
    /// Container name. `node` is reserved.
    #[schemars(regex(pattern = r"^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$"))]
    pub name: String,
    /// Container image, with a tag or digest.
    #[schemars(length(min = 1, max = 512))]
    pub image: String,
    /// Container entrypoint. Defaults to the image's ENTRYPOINT.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 4096)))]
    pub command: Vec<String>,
    /// Arguments to the entrypoint. Defaults to the image's CMD.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 4096)))]
    pub args: Vec<String>,
    /// Environment variables. Do not put secrets here: anyone who can read the RedisCluster or its
    /// pods can see them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64))]
    pub env: BTreeMap<String, String>,
    /// CPU and memory of this container.
    #[serde(default)]
    pub resources: Resources,
    /// Mounts the node's data directory read-only at `/data`. Defaults to false.
    #[serde(default)]
    pub reads_data: bool,
    /// ConfigMaps and Secrets whose keys become environment variables.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub env_from: Vec<EnvFromSource>,
    /// Mounts of `podTemplate.volumes`, or of the volume `data`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub volume_mounts: Vec<VolumeMount>,
    /// The container's security context, merged into the `restricted` default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub security_context: Option<SecurityContext>,
}

/// `Fixed` sets `runAsUser`, `runAsGroup` and `fsGroup`. `Platform` leaves them to an admission
/// controller, which must at least set `fsGroup`. Defaults to `Platform` for a cluster created
/// on OpenShift, and otherwise to `Fixed`.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum UserIds {
    /// The operator, or `securityContext`.
    Fixed,
    /// An admission controller, such as OpenShift's security context constraints.
    Platform,
}

/// The timings of one of the node's probes.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ProbeTimings {
    /// Seconds from the container's start to the first probe.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 86_400))]
    pub initial_delay_seconds: Option<u32>,
    /// Seconds between probes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 86_400))]
    pub period_seconds: Option<u32>,
    /// Seconds until a probe times out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 86_400))]
    pub timeout_seconds: Option<u32>,
    /// Consecutive failures until the probe has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 86_400))]
    pub failure_threshold: Option<u32>,
    /// Consecutive successes until the probe has passed. Only the readiness probe allows more than
    /// 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 86_400))]
    pub success_threshold: Option<u32>,
}
