//! The observed state of a cluster: facts with their age, and no conclusions.
//!
//! An [`Observed`] holds everything that the planner may know. The observe stage builds it in one
//! pass. It is plain data, including the time of the observation. A node that did not answer is
//! [`NodeView::Silent`], which never implies that the node is gone.

mod backup;
mod gateway;
mod indexing;
mod irregular;
mod placement;
mod resources;
mod roster;
mod set_state;
mod users;
mod versions;
mod voters;

use std::collections::BTreeMap;

use holdfast_wire::id::NodeId;
use holdfast_wire::state::{CertificateState, NodeState};
use serde::{Deserialize, Serialize};

use crate::api::{Carried, LastServed, SecretKey};
use crate::resources::Kind;
pub use backup::{AgentFact, BackupFacts};
pub use gateway::GatewayPods;
pub use indexing::IndexingHistory;
pub use irregular::IrregularSlots;
pub use placement::{Host, HostHealth, Placement, PlacementHistory};
pub(crate) use resources::Amounts;
pub use resources::PodResources;
pub use roster::Roster;
pub use set_state::SetState;
pub use users::{UserFacts, UserSecret};
pub use versions::VersionRecord;

pub(crate) use gateway::GatewayFact;
pub(crate) use indexing::{BACKLOG_TOLERATED, building, describe_build};
pub(crate) use irregular::misattributed;
pub(crate) use placement::LostHost;
pub(crate) use roster::Peers;
pub(crate) use voters::{Domain, Voters};

/// One observation of a cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Observed {
    /// The time of the observation, in Unix milliseconds by the operator's clock. Compare it only
    /// with other values of that clock.
    pub at_ms: i64,
    /// Milliseconds since 1970 when the object was created, by the API server's clock.
    pub created_at_ms: i64,
    /// The values that persist in the status, read from the RedisCluster itself.
    pub carried: Carried,
    /// The nodes' versions, as the status remembers them.
    pub versions: VersionRecord,
    /// The object is being deleted.
    pub deleting: bool,
    /// Milliseconds since the deletion began. Approximate, because it compares two clocks.
    pub deleting_for_ms: i64,
    /// The object has the operator's finalizer.
    pub has_finalizer: bool,
    /// The platform is OpenShift, which assigns the pods' user and group IDs.
    pub is_openshift: bool,
    /// A LimitRange gives containers a memory limit. It is read only until the cluster has its ID.
    pub has_limit_range: bool,
    /// The shards' StatefulSets, ordered by name.
    pub stateful_sets: Vec<StatefulSetFact>,
    /// The shards' pods, ordered by name.
    pub pods: Vec<PodFact>,
    /// The peers that their nodes' states leave out.
    pub roster: Roster,
    /// The arbiters' pods, ordered by name. Their `shard` is 0 and means nothing. Their
    /// StatefulSet is among the `objects`.
    pub arbiters: Vec<PodFact>,
    /// The last known state of pods that this operator process has seen and that are now gone. Each
    /// is kept while a node still lists it, and is `Silent` since it disappeared. Empty after a
    /// restart of the operator.
    pub departed: Vec<PodFact>,
    /// Slots that are open, disputed or have misplaced keys, and since when.
    pub irregular_slots: IrregularSlots,
    /// Volume claims of this cluster's pods, ordered by name.
    pub volumes: Vec<VolumeFact>,
    /// Everything else that a cluster consists of (services, budgets, ...), ordered.
    pub objects: Vec<ObjectFact>,
    /// A digest of each referenced or generated password, never the password itself. A password
    /// without an entry is missing.
    pub passwords: BTreeMap<SecretKey, crate::resources::PasswordDigest>,
    /// The certificate that the object refers to.
    pub certificate: Option<CertificateFact>,
    /// SHA-256 of `ca.crt` in the TLS Secret, as nodes report it. Empty without one.
    pub ca_digest: String,
    /// A Secret that the operator did not create has the name of the users Secret.
    pub has_foreign_users_secret: bool,
    /// The same for the connection Secret.
    pub has_foreign_connection_secret: bool,
    /// The Kubernetes nodes that were read, by name. See [`MachineFact`].
    pub machines: BTreeMap<String, MachineFact>,
    /// Lost Kubernetes nodes, local volumes, and where pods could move.
    pub placement: Placement,
    /// Kubernetes' reasons why pods do not run, causes before their effects.
    pub obstacles: Vec<Obstacle>,
    /// One such reason for an arbiter.
    pub arbiter_obstacle: Option<Obstacle>,
    /// The last two processes of each shard that the operator has seen with slots.
    pub served: Vec<LastServed>,
    /// The backups and their agent.
    pub backups: BackupFacts,
    /// The agent of a standby, and its obstacle. It has no backups.
    pub standby_agent: BackupFacts,
    /// What the gateway's pods show. Its Deployment is among the `objects`.
    pub gateway_pods: GatewayPods,
    /// The resources of each pod that its kubelet can resize, by uid.
    pub pod_resources: BTreeMap<String, PodResources>,
    /// The progress of the nodes that build search indexes.
    pub indexing: IndexingHistory,
    /// The RedisUsers that name this cluster.
    pub users: UserFacts,
}

impl Observed {
    pub(crate) fn object(&self, kind: Kind, name: &str) -> Option<&ObjectFact> {
        self.objects.iter().find(|fact| fact.kind == kind && fact.name == name)
    }

    pub(crate) fn config_map(&self) -> Option<&ObjectFact> {
        self.objects.iter().find(|fact| fact.kind == Kind::ConfigMap)
    }
}

/// Kubernetes' own reason why a pod has not been running for several seconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    /// How far the pod has come.
    pub kind: ObstacleKind,
    /// The kind and name of the object that the reason is about.
    pub about: String,
    /// Kubernetes' reason and message.
    pub reason: String,
}

impl std::fmt::Display for Obstacle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.about, self.reason)
    }
}

/// The stage at which a pod is stuck.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ObstacleKind {
    /// The StatefulSet may not create it.
    PodRefused,
    /// Its volume claim is not bound.
    VolumeUnavailable,
    /// It cannot be scheduled.
    Unschedulable,
    /// A container does not start, or keeps exiting.
    ContainerNotRunning,
}

/// What is known of a certificate in a Secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CertificateFact {
    /// It is usable, as far as the operator can check.
    Readable(CertificateState),
    /// It is missing, or a new pod could not serve or join the running nodes with it.
    Unusable {
        /// Why, in a sentence.
        why: String,
    },
}

/// A StatefulSet: one shard.
#[derive(Clone, Debug, PartialEq)]
pub struct StatefulSetFact {
    /// Name, `<cluster>-<shard>`.
    pub name: String,
    /// Number of the shard, from its label.
    pub shard: u16,
    /// Uid, the precondition of a deletion.
    pub uid: String,
    /// `spec.replicas`.
    pub replicas: u16,
    /// Annotation `holdfast.dev/applied`: hash of what was applied last.
    pub applied_hash: String,
    /// Label `holdfast.dev/revision` of the pod template.
    pub revision: String,
    /// The status's `updateRevision`. Empty until the controller has observed the latest edit.
    pub template: String,
    /// Manual edits, hibernation, and the password that its pods mount.
    pub state: SetState,
    /// Size of the volumes in its template, as a Kubernetes quantity; empty without volumes.
    pub volume_size: String,
    /// StorageClass of the volumes in its template; empty if it names none.
    pub volume_class: String,
    /// Milliseconds since 1970 when it was created, by the API server's clock.
    pub created_at_ms: i64,
    /// Memory of the node's container in its template.
    pub memory: MemoryResources,
    /// It is being deleted, or will be, because its owner is gone.
    pub deleting: bool,
    /// It has an owner reference.
    pub has_owner: bool,
}

/// A container's memory request and limit, as Kubernetes quantities.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemoryResources {
    /// `requests.memory`.
    pub request: Option<String>,
    /// `limits.memory`.
    pub limit: Option<String>,
}

/// A container that the kernel killed at its memory limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OomKill {
    /// Name of the container in its pod.
    pub container: String,
    /// Which run of it, and when.
    pub ended: EndedContainer,
}

/// A pod, and its node's reported state.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PodFact {
    /// Name, `<cluster>-<shard>-<ordinal>`.
    pub name: String,
    /// Number of the shard, from its label.
    pub shard: u16,
    /// Number within the shard, from its name.
    pub ordinal: u16,
    /// Uid.
    pub uid: String,
    /// Address; empty while there is none.
    pub ip: String,
    /// Name of the Kubernetes node; empty while it is not scheduled.
    pub machine: String,
    /// Address of the Kubernetes node; empty while it is not known.
    pub machine_ip: String,
    /// Zone of the Kubernetes node; empty where it has none, or that is not known.
    pub zone: String,
    /// The restart-only engine options that the pod was created with.
    pub options: BTreeMap<String, String>,
    /// Bytes of memory that its node's container may take; `None` without a limit. During a resize,
    /// the lower of the requested and the enacted limit.
    pub memory_limit_bytes: Option<u64>,
    /// The label `holdfast.dev/revision`: the revision that the pod was created from or resized to.
    pub revision: String,
    /// The label `controller-revision-hash`, or empty. Unlike `revision`, it also covers template
    /// fields for which no running pod is replaced.
    pub template: String,
    /// The `holdfast.dev/role` label, or empty. It shows a former role, not the present one.
    pub role_label: String,
    /// The annotation `holdfast.dev/refresh`, or empty.
    pub refresh: String,
    /// It has a deletion timestamp.
    pub deleting: bool,
    /// Kubernetes says that it is ready.
    pub ready: bool,
    /// A sidecar or an init container is not ready. This says nothing about the node.
    pub is_held_up: bool,
    /// Its own grace period, which may be from an earlier spec, or that of its deletion if longer.
    pub grace_seconds: u64,
    /// The local volumes that cluster-autoscaler may discard, from its annotation.
    pub evictable_volumes: String,
    /// Its data directory is an `emptyDir`, not a claim.
    pub has_empty_dir: bool,
    /// Milliseconds since 1970 when it was created, by the API server's clock.
    pub created_at_ms: i64,
    /// The node's container.
    pub container: ContainerFact,
    /// OOM kills of any of its containers that its status still shows.
    pub oom_kills: Vec<OomKill>,
    /// The node's reported state.
    pub view: NodeView,
    /// The last incarnation of this pod's node that the operator itself has reached, with its
    /// process, container and node ID. `None` if the operator never has.
    pub incarnation: Option<Incarnation>,
}

/// A pod's `node` container, as the kubelet reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerFact {
    /// Id of the container that runs; empty when none does.
    pub running_id: String,
    /// The container that ended last, current or previous.
    pub ended: Option<EndedContainer>,
    /// How often it was restarted.
    pub restarts: u32,
    /// Why it waits (`ImagePullBackOff`, ...); empty when it does not.
    pub waiting_reason: String,
}

/// A container that the kubelet reports as terminated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndedContainer {
    /// Id of the container.
    pub id: String,
    /// The exit time in Unix milliseconds, by the kubelet's clock, at second precision. It is
    /// required, because the kubelet omits it when it has only lost track of a container.
    pub finished_at_ms: i64,
}

/// One incarnation of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incarnation {
    /// Id of the node.
    pub node_id: NodeId,
    /// Boot id of the process.
    pub boot_id: String,
    /// Id of the container that ran when this was learned.
    pub container_id: String,
    /// Config epoch that the node had then.
    pub config_epoch: u64,
}

/// The result of querying a node.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum NodeView {
    /// It was not asked, since its pod has no address yet.
    #[default]
    NotAsked,
    /// It did not respond within one second. It may still be healthy and own slots.
    Silent {
        /// Milliseconds for which it has not answered, as far as this operator remembers.
        for_ms: u64,
    },
    /// It answered.
    Answered {
        /// The node's own view.
        state: Box<NodeState>,
        /// Milliseconds for which the same incarnation (boot id) has been answering with the same
        /// boot state, as far as this operator remembers.
        for_ms: u64,
    },
}

impl NodeView {
    /// The answer, if there is one.
    pub fn state(&self) -> Option<&NodeState> {
        match self {
            Self::Answered { state, .. } => Some(state),
            Self::Silent { .. } | Self::NotAsked => None,
        }
    }
}

/// A Kubernetes node, read only when a death must be proven.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MachineFact {
    /// The Node object exists. False only when the API server said so.
    pub exists: bool,
    /// It has the taint `node.kubernetes.io/out-of-service`.
    pub out_of_service: bool,
}

/// A PersistentVolumeClaim of a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeFact {
    /// Name, `data-<pod>`.
    pub name: String,
    /// Number of the shard, from its label.
    pub shard: u16,
    /// Number within the shard, from its name.
    pub ordinal: u16,
    /// Uid, the precondition of a deletion.
    pub uid: String,
    /// Bytes that it asks for.
    pub requested_bytes: u64,
    /// Bytes that it has; 0 while it has no volume.
    pub capacity_bytes: u64,
    /// Its StorageClass; empty without one.
    pub class: String,
    /// It has no volume, and names no volume or data source to get one from.
    pub is_unbound: bool,
    /// Its file system can only be made larger when the pod restarts.
    pub waits_for_restart: bool,
    /// All of its labels and annotations.
    pub metadata: crate::api::Metadata,
    /// It is being deleted.
    pub deleting: bool,
    /// Milliseconds since 1970 when it was created, by the API server's clock.
    pub created_at_ms: i64,
}

/// Any other object of the cluster, such as a Service, a ConfigMap or a Secret.
#[derive(Clone, Debug, PartialEq)]
pub struct ObjectFact {
    /// Its kind.
    pub kind: Kind,
    /// Its name.
    pub name: String,
    /// Uid, the precondition of a deletion.
    pub uid: String,
    /// Annotation `holdfast.dev/applied`: hash of what was applied last; empty without one.
    pub applied_hash: String,
    /// It has an owner reference.
    pub has_owner: bool,
    /// For a Secret: it belongs to a deleted RedisCluster of this name, and will be
    /// garbage-collected. False for other kinds, whose deletion a watch reports.
    pub is_left_behind: bool,
    /// It has the annotations that keep GitOps tools from pruning it.
    pub resists_pruning: bool,
    /// For a Secret: the names of its keys. Empty for others. Values are never observed.
    pub keys: Vec<String>,
    /// The object as the API server gave it, to notice foreign edits. Null for a Secret, except
    /// the users and connection Secrets, whose `stringData` has digests in place of passwords.
    pub live: serde_json::Value,
}
