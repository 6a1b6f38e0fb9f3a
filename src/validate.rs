//! The validate stage: checks a `RedisCluster` and turns it into a [`ValidatedCluster`].
//!
//! The API server checks the schema and the rules, but an invalid object can get past an older CRD.
//! So everything that the planner relies on is checked here, and each error names its field.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::id::ClusterId;
use holdfast_wire::state::{ClientMode, STANDALONE_DATABASES_MAX};
use k8s_openapi::api::networking::v1::NetworkPolicyPeer;

use crate::api::quantity::{self, Amount, text_of};
use crate::api::{
    ANNOTATION_APPROVED, ANNOTATION_CHOSEN, ANNOTATION_FAILOVER, ANNOTATION_RESTART,
    CreationDefaults, DataLossPolicy, DeletionPolicy, External, Failback, IpFamily, Persistence,
    PodMonitor, PodTemplate, PrimaryUpdate, PullPolicy, QuorumLoss, RedisCluster, RedisClusterSpec,
    Resources, Scheduling, SecretKey, SecretPurpose, Storage, Tls, Update, User, violated_rules,
};

mod acl;
mod arbiters;
mod backup;
mod creation_defaults;
mod durability;
mod fleet_update;
mod gateway;
mod image;
mod metadata;
mod options;
mod passwords;
mod pod_template;
mod rebalance;
mod sizes;
mod standby;
mod users;

pub use acl::Cap;
pub(crate) use acl::RuleFault;
pub(crate) use arbiters::ArbiterSizing;
#[cfg(feature = "client")]
pub(crate) use backup::stage as bootstrap_stage;
pub(crate) use backup::{BackupSettings, cutover, rotation_due_ms};
pub(crate) use durability::{DurabilitySettings, DurabilityStage};
pub use fleet_update::FleetSettings;
pub(crate) use fleet_update::parse_version;
pub(crate) use image::{DefaultImage, image};
pub(crate) use metadata::ObjectSettings;
pub(crate) use options::EngineOptions;
pub use passwords::PasswordSource;
pub(crate) use passwords::PasswordSources;
pub(crate) use rebalance::RebalanceSettings;
pub(crate) use standby::StandbySettings;
pub(crate) use users::is_user_name;

pub(crate) use sizes::{AUTO_PERCENT, SAFE_PERCENT, percent_of};

/// The operator's startup defaults for what a spec may omit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Defaults {
    /// Repository of the node's image.
    pub node_repository: String,
    /// Tag of the node's image.
    pub node_tag: String,
    /// The namespace that the operator itself runs in; `None` when it runs outside of Kubernetes.
    pub operator_namespace: Option<String>,
    /// Clients can look up the names of pods.
    pub has_dns: bool,
    /// The defaults that a cluster keeps from its creation on.
    pub for_new_clusters: CreationDefaults,
}

/// A validated spec, with all defaults filled in.
#[derive(Clone, Debug, PartialEq)]
pub struct ValidatedCluster {
    /// Name of the object.
    pub name: String,
    /// Namespace of the object.
    pub namespace: String,
    /// Uid of the object.
    pub uid: String,
    /// Generation of the object.
    pub generation: i64,
    /// The cluster ID to assign if the cluster has none yet. It is derived from the UID.
    pub new_cluster_id: ClusterId,
    /// The defaults with which the spec was filled.
    pub creation_defaults: CreationDefaults,
    /// Shards.
    pub shards: u16,
    /// Replicas of each primary.
    pub replicas_per_shard: u16,
    /// How the nodes appear to clients. During a change, the planner sets the present stage.
    pub mode: ClientMode,
    /// The only pod that the client Service leads to, while the planner bypasses a failed one.
    pub service_pod: Option<String>,
    /// `spec.databases`.
    pub databases: Option<u16>,
    /// `spec.arbiters.enabled`.
    pub arbiters: Option<bool>,
    /// What the arbiters' pods need.
    pub arbiter_sizing: ArbiterSizing,
    /// Image reference.
    pub image: String,
    /// The default for the parts of the image that the spec omits.
    pub open_image: DefaultImage,
    /// When the image is pulled.
    pub pull_policy: PullPolicy,
    /// Secrets with credentials for the registry.
    pub pull_secrets: Vec<String>,
    /// Resource requests, as Kubernetes quantities.
    pub requests: BTreeMap<String, String>,
    /// Resource limits, as Kubernetes quantities.
    pub limits: BTreeMap<String, String>,
    /// `spec.maxMemory` in bytes. `plan::memory` decides what the nodes get.
    pub max_memory_bytes: Option<u64>,
    /// The annotation `holdfast.dev/evict-down-to`.
    pub evict_down_to_bytes: Option<u64>,
    /// Volumes.
    pub storage: Option<Storage>,
    /// What is written to the volumes.
    pub persistence: Persistence,
    /// The mode that the ConfigMap keeps until every pod is replaced. The planner sets it.
    pub former_mode: Option<crate::api::PersistenceMode>,
    /// Durable mode.
    pub durability: DurabilitySettings,
    /// Engine options.
    pub config: EngineOptions,
    /// The user-provided Secret with the default user's password. `None` if it is generated.
    pub default_password: Option<SecretKey>,
    /// The `default` user is reserved for the nodes themselves.
    pub is_default_disabled: bool,
    /// Where the default user's password comes from.
    pub password_sources: PasswordSources,
    /// The users other than `default`.
    pub users: Vec<User>,
    /// `spec.auth.redisUsers`, if it is enabled.
    pub redis_users: Option<crate::api::RedisUserPolicy>,
    /// Encryption.
    pub tls: Option<Tls>,
    /// Whether redirects name nodes by hostname rather than by IP address.
    pub tells_names: bool,
    /// Who may use the client ports, empty for everybody; `None` when no NetworkPolicy is wanted.
    pub clients: Option<Vec<NetworkPolicyPeer>>,
    /// How clients from outside reach the nodes.
    pub external: External,
    /// The namespace from which the operator connects to the nodes, if known.
    pub operator_namespace: Option<String>,
    /// The Kubernetes cluster's DNS domain.
    pub cluster_domain: String,
    /// The family of the Services' addresses; empty for Kubernetes' choice.
    pub ip_families: Vec<IpFamily>,
    /// `spec.networking.preferSameZoneReads`.
    pub prefers_same_zone_reads: bool,
    /// Where the pods may run.
    pub scheduling: Scheduling,
    /// How Prometheus finds the nodes.
    pub pod_monitor: PodMonitor,
    /// Pod settings.
    pub pod_template: PodTemplate,
    /// Who chooses the pods' user and group IDs.
    pub user_ids: crate::api::UserIds,
    /// Settings of the Services and StatefulSets.
    pub objects: ObjectSettings,
    /// Whether to create PodDisruptionBudgets.
    pub budgets: bool,
    /// How pods of an outdated revision are replaced.
    pub update: Update,
    /// Bytes that a replica may lag behind when its primary switches over to it.
    pub max_lag_bytes: u64,
    /// The value of the annotation `holdfast.dev/restart`, or empty.
    pub restart: String,
    /// The revision for which switchovers are approved. `None` if no approval is required.
    pub approved: Option<String>,
    /// The pods to leave untouched, from the annotation `holdfast.dev/fenced-nodes`.
    pub fenced: BTreeSet<String>,
    /// The pod that should become its shard's primary, from the annotation `holdfast.dev/failover`.
    pub wished_primary: Option<String>,
    /// The primaries that a user chose, from the annotation `holdfast.dev/chosen-primaries`.
    pub chosen_primaries: BTreeSet<String>,
    /// Whether primaries are spread over Kubernetes nodes again after a failover.
    pub failback: Failback,
    /// The operator's latest attempt to move a replica for that.
    pub spread_attempt: Option<crate::api::SpreadAttempt>,
    /// What happens to the pods of a lost Kubernetes node.
    pub lost_node: crate::api::LostNode,
    /// When and how fast slots move.
    pub rebalance: RebalanceSettings,
    /// Milliseconds of silence after which the nodes suspect a node.
    pub node_timeout_ms: u32,
    /// Who promotes when the nodes cannot elect.
    pub quorum_loss: QuorumLoss,
    /// What to do with slots when every copy is gone.
    pub data_loss_policy: DataLossPolicy,
    /// What the deletion of the object does.
    pub deletion_policy: DeletionPolicy,
    /// The operator must not change anything.
    pub paused: bool,
    /// All pods are to be stopped.
    pub hibernate: bool,
    /// Backups, and the restore or import.
    pub backups: BackupSettings,
    /// `spec.standby`.
    pub standby: StandbySettings,
}

impl ValidatedCluster {
    /// A hash that represents the restart request in the status. Empty if there is none.
    pub(crate) fn restart_mark(&self) -> String {
        image::mark_of(&self.restart)
    }

    /// Bytes of memory that a node's container may take; `None` without a limit.
    pub fn memory_limit_bytes(&self) -> Option<u64> {
        quantity::bytes(self.limits.get("memory")?)
    }

    /// The `maxmemory` that the spec asks for, by its own memory limit.
    pub(crate) fn room_bytes(&self) -> Option<u64> {
        self.max_memory_within(self.memory_limit_bytes())
    }

    /// The `maxmemory` that the spec asks for in a container with this memory limit.
    pub(crate) fn max_memory_within(&self, limit: Option<u64>) -> Option<u64> {
        match (self.max_memory_bytes, limit) {
            (Some(bytes), Some(limit)) => Some(bytes.min(percent_of(limit, SAFE_PERCENT))),
            (None, Some(limit)) => Some(percent_of(limit, AUTO_PERCENT)),
            (bytes, None) => bytes,
        }
    }

    /// The Secret with the default user's password, unless that is in a file or there is none.
    pub(crate) fn password(&self) -> SecretKey {
        let purpose = if self.is_default_disabled {
            SecretPurpose::Internal
        } else {
            SecretPurpose::DefaultUser
        };
        let own =
            || SecretKey { name: purpose.secret_name(&self.name), key: purpose.key().to_owned() };
        self.default_password.clone().unwrap_or_else(own)
    }
}

/// A field that is wrong.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{path}: {message}")]
pub struct InvalidSpec {
    /// The field's path, for example `spec.maxMemory`.
    pub path: String,
    /// What is wrong with it.
    pub message: String,
}

/// Validates an object, and returns every error, not only the first.
pub fn validate(
    object: &RedisCluster,
    defaults: &Defaults,
) -> Result<ValidatedCluster, Vec<InvalidSpec>> {
    let (cluster, faults) = validate_partially(object, defaults);
    if faults.is_empty() { Ok(cluster) } else { Err(faults) }
}

/// Returns the spec together with its errors. If there are any, nothing may be rendered from it.
pub fn validate_partially(
    object: &RedisCluster,
    defaults: &Defaults,
) -> (ValidatedCluster, Vec<InvalidSpec>) {
    let object = &creation_defaults::filled(object, creation_defaults::of(object, defaults));
    let mut faults = Faults::of_rules(object);
    let cluster = filled(object, defaults, &mut faults).with_implied_settings();
    sizes::check_backlog(&cluster, &mut faults);
    (cluster, faults.0)
}

/// The spec with its defaults.
fn filled(object: &RedisCluster, defaults: &Defaults, faults: &mut Faults) -> ValidatedCluster {
    let (spec, uid) = (&object.spec, object.metadata.uid.clone().unwrap_or_default());
    let [requests, limits] = resources("spec.resources", &spec.resources, faults);
    ValidatedCluster {
        name: object.metadata.name.clone().unwrap_or_default(),
        namespace: object.metadata.namespace.clone().unwrap_or_default(),
        generation: object.metadata.generation.unwrap_or_default(),
        new_cluster_id: cluster_id_of(&uid),
        uid,
        creation_defaults: creation_defaults::of(object, defaults).clone(),
        shards: spec.shards,
        replicas_per_shard: u16::from(spec.replicas_per_shard),
        mode: spec.mode.into(),
        service_pod: None,
        databases: spec.databases,
        arbiters: spec.arbiters.enabled,
        arbiter_sizing: ArbiterSizing::of(object, faults),
        image: image(&spec.image, &DefaultImage::of(object, defaults).now),
        open_image: DefaultImage::of(object, defaults),
        pull_policy: spec.image.pull_policy,
        pull_secrets: spec.image.pull_secrets.clone(),
        max_memory_bytes: sizes::max_memory(spec, &limits, faults),
        requests,
        limits,
        evict_down_to_bytes: sizes::accepted_eviction(object),
        storage: sizes::storage(spec, faults),
        persistence: spec.persistence.into(),
        former_mode: None,
        durability: DurabilitySettings::of(object),
        config: options::check(&spec.config, faults),
        default_password: spec.auth.default_user.secret_ref.clone(),
        is_default_disabled: spec.auth.default_user.disabled,
        password_sources: passwords::check(&spec.auth, faults),
        users: spec.auth.users.clone(),
        redis_users: acl::check(spec.auth.redis_users.as_ref(), faults),
        tls: spec.tls.clone(),
        tells_names: spec.networking.tells_names(spec.tls.is_some() && defaults.has_dns),
        clients: clients(spec),
        external: spec.networking.external.clone(),
        operator_namespace: defaults.operator_namespace.clone(),
        cluster_domain: spec.networking.domain().to_owned(),
        ip_families: spec.networking.ip_families.clone(),
        prefers_same_zone_reads: spec.networking.prefer_same_zone_reads == Some(true),
        scheduling: spec.scheduling.clone(),
        pod_monitor: spec.monitoring.pod_monitor.clone(),
        pod_template: pod_template::check(&spec.pod_template, faults),
        user_ids: pod_template::user_ids(object),
        objects: metadata::check(spec, faults),
        budgets: spec.pod_disruption_budget.enabled,
        update: spec.update.clone(),
        max_lag_bytes: sizes::max_lag_bytes(&spec.update, faults),
        restart: annotation(object, ANNOTATION_RESTART),
        approved: approved_revision(object),
        fenced: fenced_pods(object),
        wished_primary: Some(annotation(object, ANNOTATION_FAILOVER)).filter(|pod| !pod.is_empty()),
        chosen_primaries: chosen_primaries(object),
        failback: spec.failover.failback,
        spread_attempt: crate::api::SpreadAttempt::of(object),
        lost_node: spec.failover.lost_node,
        rebalance: rebalance::check(object, faults),
        node_timeout_ms: spec.failover.node_timeout_ms,
        quorum_loss: spec.failover.quorum_loss,
        data_loss_policy: data_loss_policy(spec),
        deletion_policy: spec.deletion_policy,
        paused: spec.paused,
        hibernate: spec.hibernate,
        standby: standby::check(object, faults),
        backups: backup::check(object, faults),
    }
}

/// The revision whose switchovers are approved, or `None` if they need no approval.
fn approved_revision(object: &RedisCluster) -> Option<String> {
    let is_supervised = object.spec.update.primary == PrimaryUpdate::Supervised;
    is_supervised.then(|| annotation(object, ANNOTATION_APPROVED))
}

fn data_loss_policy(spec: &RedisClusterSpec) -> DataLossPolicy {
    spec.data_loss_policy.unwrap_or(match spec.storage {
        Some(_) => DataLossPolicy::Block,
        None => DataLossPolicy::ReassignEmpty,
    })
}

fn check_counts(spec: &RedisClusterSpec, faults: &mut Faults) {
    if !(1..=500).contains(&spec.shards) {
        faults.add("spec.shards", "must be from 1 to 500");
    }
    if spec.replicas_per_shard > 5 {
        faults.add("spec.replicasPerShard", "must be from 0 to 5");
    }
    if spec.databases.is_some_and(|count| !(1..=STANDALONE_DATABASES_MAX).contains(&count.into())) {
        faults.add("spec.databases", format!("must be from 1 to {STANDALONE_DATABASES_MAX}"));
    }
}

/// Who may use the client ports; `None` where no NetworkPolicy is wanted.
fn clients(spec: &RedisClusterSpec) -> Option<Vec<NetworkPolicyPeer>> {
    let policy = &spec.networking.network_policy;
    policy.enabled.then(|| policy.clients.clone())
}

fn annotation(object: &RedisCluster, name: &str) -> String {
    let annotations = object.metadata.annotations.as_ref();
    annotations.and_then(|all| all.get(name)).cloned().unwrap_or_default()
}

/// The pods in the annotation `holdfast.dev/fenced-nodes`. It is a JSON list, but any other list
/// syntax is accepted too: a missed fence could destroy the pod that someone is debugging.
pub(crate) fn fenced_pods(object: &RedisCluster) -> BTreeSet<String> {
    names(&annotation(object, crate::api::ANNOTATION_FENCED))
}

/// The pods that are primaries at a user's request, as the operator has recorded them.
pub(crate) fn chosen_primaries(object: &RedisCluster) -> BTreeSet<String> {
    names(&annotation(object, ANNOTATION_CHOSEN))
}

fn names(text: &str) -> BTreeSet<String> {
    let is_between = |c: char| !c.is_ascii_alphanumeric() && !"-.".contains(c);
    text.split(is_between).filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

#[derive(Default)]
struct Faults(Vec<InvalidSpec>);

impl Faults {
    /// The violations of the schema's rules and bounds.
    fn of_rules(object: &RedisCluster) -> Self {
        let mut faults = Self::default();
        violated_rules(object, None).for_each(|rule| faults.add(rule.path, rule.message));
        check_counts(&object.spec, &mut faults);
        faults
    }

    fn add(&mut self, path: impl Into<String>, message: impl Into<String>) {
        self.0.push(InvalidSpec { path: path.into(), message: message.into() });
    }
}

/// Validates requests and limits. Kubernetes refuses a pod whose request exceeds its limit.
fn resources(
    path: &str,
    requested: &Resources,
    faults: &mut Faults,
) -> [BTreeMap<String, String>; 2] {
    let requests = amounts(&format!("{path}.requests"), &requested.requests, faults);
    let limits = amounts(&format!("{path}.limits"), &requested.limits, faults);
    for (resource, request) in &requests {
        let limit = limits.get(resource).and_then(|limit| quantity::thousandths(limit));
        if limit.is_some() && quantity::thousandths(request) > limit {
            faults.add(format!("{path}.requests.{resource}"), "must not exceed the limit");
        }
    }
    sizes::check_memory_limit(path, &limits, faults);
    [requests, limits]
}

fn amounts(
    path: &str,
    requested: &BTreeMap<String, Amount>,
    faults: &mut Faults,
) -> BTreeMap<String, String> {
    requested
        .iter()
        .map(|(resource, amount)| {
            let amount = text_of(amount);
            if quantity::thousandths(&amount).is_none() {
                faults.add(
                    format!("{path}.{resource}"),
                    format!("{amount:?} is not a Kubernetes quantity such as 512Mi, 2Gi or 250m"),
                );
            }
            (resource.clone(), amount)
        })
        .collect()
}

/// The ID of a new cluster: the hex digits of the object's UID, padded to 40. It is deterministic,
/// and different for every object.
fn cluster_id_of(uid: &str) -> ClusterId {
    let digits =
        uid.chars().filter(char::is_ascii_hexdigit).map(|digit| digit.to_ascii_lowercase());
    let filling = fnv64(uid.as_bytes());
    let filling = format!("{filling:016x}").repeat(3);
    let text: String = digits.take(32).chain(filling.chars()).take(40).collect();
    text.parse().unwrap_or_default()
}

/// FNV-1a, 64 bits: a fixed, public function, since its results outlive this program.
pub(crate) fn fnv64(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests;
