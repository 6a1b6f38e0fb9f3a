//! The released `holdfast::validate`, where `spec.standby` is among the backup settings.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::backup_agent::Cutover;
use holdfast_wire::id::ClusterId;
use holdfast_wire::state::ClientMode;
use k8s_openapi::api::networking::v1::NetworkPolicyPeer;

use crate::api::*;
use crate::internal::validate as now;
pub use now::{
    ArbiterSizing, DefaultImage, DefaultImage as OpenImage, Defaults, DurabilitySettings,
    EngineOptions, InvalidSpec, ObjectSettings, PasswordSource, PasswordSources, StandbySettings,
};
pub use validate_partially as sift;

mirror_struct! {
    #[derive(Clone, Debug, PartialEq)]
    ValidatedCluster {
        name: String, namespace: String, uid: String, generation: i64, new_cluster_id: ClusterId,
        shards: u16, replicas_per_shard: u16, mode: ClientMode, service_pod: Option<String>,
        databases: Option<u16>, arbiters: Option<bool>, arbiter_sizing: ArbiterSizing,
        image: String, open_image: DefaultImage, pull_policy: PullPolicy, pull_secrets: Vec<String>,
        requests: BTreeMap<String, String>, limits: BTreeMap<String, String>,
        max_memory_bytes: Option<u64>, evict_down_to_bytes: Option<u64>, storage: Option<Storage>,
        persistence: Persistence, former_mode: Option<PersistenceMode>,
        durability: DurabilitySettings, config: EngineOptions, default_password: Option<SecretKey>,
        is_default_disabled: bool, password_sources: PasswordSources, users: Vec<User>,
        tls: Option<Tls>, tells_names: bool, clients: Option<Vec<NetworkPolicyPeer>>,
        external: External, operator_namespace: Option<String>, cluster_domain: String,
        ip_families: Vec<IpFamily>, scheduling: Scheduling, pod_monitor: PodMonitor,
        pod_template: PodTemplate, user_ids: UserIds, objects: ObjectSettings, budgets: bool,
        update: Update, max_lag_bytes: u64, restart: String, approved: Option<String>,
        fenced: BTreeSet<String>, wished_primary: Option<String>,
        chosen_primaries: BTreeSet<String>, failback: Failback,
        spread_attempt: Option<SpreadAttempt>, lost_node: LostNode,
        node_timeout_ms: u32, quorum_loss: QuorumLoss,
        data_loss_policy: DataLossPolicy, deletion_policy: DeletionPolicy, paused: bool,
        hibernate: bool,
    }
    except |new| {
        rebalance: RebalancePolicy = new.rebalance.policy,
        tolerance_percent: u8 = new.rebalance.tolerance_percent,
        rebalance_asked: bool = new.rebalance.is_requested,
        max_concurrent_migrations: usize = new.rebalance.max_concurrent,
        migration_rate: Option<u64> = new.rebalance.bytes_per_second,
        backups: BackupSettings =
            BackupSettings { standby: new.standby, ..BackupSettings::of(new.backups) },
    }
    current |old| {
        rebalance: now::RebalanceSettings {
            policy: old.rebalance,
            tolerance_percent: old.tolerance_percent,
            is_requested: old.rebalance_asked,
            max_concurrent: old.max_concurrent_migrations,
            bytes_per_second: old.migration_rate,
            ..bare().rebalance
        },
        backups: old.backups.current(),
        standby: old.backups.standby.clone(),
        ..bare()
    }
}

mirror_struct! {
    #[derive(Clone, Debug, Default, PartialEq)]
    BackupSettings {
        backup: Option<Backup>, bootstrap: Option<Bootstrap>, stage: BootstrapStage,
        cutover: Option<Cutover>, reimport: Option<String>, is_edited_late: bool,
        loaded_keys: Option<u64>, scheduled: Option<String>,
    }
    except |new| { standby: StandbySettings = StandbySettings::default(), }
    current |old| { ..Default::default() }
}

/// The source of newer fields: a spec that sets none.
fn bare() -> now::ValidatedCluster {
    let (node_repository, node_tag) = Default::default();
    let defaults = Defaults { node_repository, node_tag, operator_namespace: None, has_dns: true };
    now::validate_partially(&RedisCluster::new("", RedisClusterSpec::default()), &defaults).0
}

impl ValidatedCluster {
    pub fn restart_mark(&self) -> String {
        self.current().restart_mark()
    }

    pub fn memory_limit_bytes(&self) -> Option<u64> {
        self.current().memory_limit_bytes()
    }

    pub fn room_bytes(&self) -> Option<u64> {
        self.current().room_bytes()
    }

    pub fn password(&self) -> SecretKey {
        self.current().password()
    }
}

#[deprecated]
pub fn validate(
    object: &RedisCluster,
    defaults: &Defaults,
) -> Result<ValidatedCluster, Vec<InvalidSpec>> {
    now::validate(object, defaults).map(ValidatedCluster::of)
}

#[deprecated]
pub fn validate_partially(
    object: &RedisCluster,
    defaults: &Defaults,
) -> (ValidatedCluster, Vec<InvalidSpec>) {
    let (cluster, faults) = now::validate_partially(object, defaults);
    (ValidatedCluster::of(cluster), faults)
}
