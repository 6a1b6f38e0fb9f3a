//! The reply of `HOLDFAST STATE`: a consistent view of one node, for the operator.
//!
//! The node sends this structure as one JSON bulk string. The fields describe the node itself; its
//! view of other nodes is in [`PeerState`]. New fields must have `#[serde(default)]`, so that an
//! operator and a node one version apart remain compatible.

use serde::{Deserialize, Serialize};

use crate::durability::DurabilityState;
use crate::slot_sizes::SlotSizes;
use crate::tls_stage::TlsStage;
use crate::trust::TrustState;
use crate::voters::VotingState;

/// How many vectors writers may add to the queue of one index's graphs. A queue of this length adds
/// little to a query.
pub const VECTOR_BACKLOG_MAX: usize = 2048;

/// An index build has stalled after this long without progress. Writes can outpace one for ever.
pub const INDEX_STALL_MS: u64 = 300_000;

/// The revision of a file that the operator renders and nodes reload: the NAME in its `# revision
/// NAME` line, or empty if it has none.
pub fn revision_of(text: &str) -> &str {
    let named = text.lines().find_map(|line| line.strip_prefix("# revision "));
    named.unwrap_or_default()
}

/// A node's own view, taken in one moment.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct NodeState {
    /// Node id, 40 hexadecimal digits.
    pub node_id: String,
    /// Random id of this process incarnation, 32 hexadecimal digits; new at each start.
    pub boot_id: String,
    /// Uid of the pod that the process runs in; empty outside Kubernetes.
    pub pod_uid: String,
    /// `holdfast-cluster-id`; empty when none is set. If `stays_out` is set, the id of the cluster
    /// that the volume belongs to.
    pub cluster_id: String,
    /// The volume belongs to a different cluster than the configured one. The node reports the
    /// state stored there, and does nothing until `HOLDFAST ADOPT`.
    pub stays_out: bool,
    /// Version of the node's program.
    pub version: String,
    /// The node's lifecycle phase.
    pub boot: BootState,
    /// Role of the node.
    pub role: NodeRole,
    /// Id of the primary that this replica follows; empty for a primary.
    pub primary_id: String,
    /// True when the link to the primary is up and the first full sync is complete.
    pub link_up: bool,
    /// For a replica: whether it has a copy of its shard's data, however old. True from a primary
    /// that has lost nodes.conf, until it gets slots. None from other primaries.
    pub has_copy: Option<bool>,
    /// For a replica with a copy: whether it was up to date at any time since the process started.
    /// A copy only loaded from disk may lack writes that the primary's files have.
    pub copy_is_of_this_life: Option<bool>,
    /// The append-only file does not hold the data yet, as after a full sync, so a restart now
    /// would find none. As a primary, the node would delay or refuse writes.
    pub owes_file: bool,
    /// The node persists by snapshots only, and has none of its present data set yet.
    pub owes_snapshot: bool,
    /// It has received SIGTERM, and stays because it knows of no other copy of its shard.
    pub awaits_successor: bool,
    /// Offset of the effect log, bytes: written (primary) or applied (replica).
    pub offset: u64,
    /// For a replica: bytes behind what the primary last announced.
    pub lag_bytes: u64,
    /// `currentEpoch` as this node knows it.
    pub current_epoch: u64,
    /// `configEpoch` of this node.
    pub config_epoch: u64,
    /// True when the cluster is `ok` in this node's view.
    pub cluster_ok: bool,
    /// Slots that this node owns, as inclusive ranges.
    pub slots: Vec<(u16, u16)>,
    /// Number of slots that have an owner in this node's view.
    pub slots_assigned: u16,
    /// Keys in the whole node.
    pub keys: u64,
    /// Those of them that are in a database other than 0.
    pub keys_in_other_databases: u64,
    /// `cluster-databases`.
    pub cluster_databases: u16,
    /// The highest database that has keys.
    pub highest_database: u16,
    /// How it appears to clients.
    pub mode: ClientMode,
    /// Bytes of memory used by the data set.
    pub used_bytes: u64,
    /// Bytes of anonymous memory that the process has resident.
    pub resident_bytes: u64,
    /// The file system that holds the data directory. None until the node has measured it.
    pub volume: Option<VolumeState>,
    /// The disk error for which the node refuses writes, or could not write its last snapshot or
    /// nodes.conf; empty when there is none.
    pub disk_fault: String,
    /// Write commands are refused because of that error.
    pub refuses_writes: bool,
    /// Replicas that are connected and in sync, by node id (primary only).
    pub synced_replicas: Vec<String>,
    /// The revision of `users-file`, once its users are applied; empty if it has none.
    pub users_revision: String,
    /// Errors in lines of that file; empty when there are none.
    pub users_fault: String,
    /// The revision of the configuration file, once all settings that can change at run time are
    /// applied; empty if the file is not watched.
    pub config_revision: String,
    /// The settings in that file that could not be applied; empty when all were.
    pub config_fault: String,
    /// SHA-256 of the newest password of the default user that came from `requirepass-file`, as ACL
    /// GETUSER shows it; empty without one.
    pub password_digest: String,
    /// The revision of the password list, once it is loaded; empty without a list.
    pub passwords_revision: String,
    /// Errors in reading the password files that the list names; empty when there are none.
    pub passwords_fault: String,
    /// SHA-256 of `tls-ca-cert-file` as it was loaded, without a trailing line break. Empty without
    /// that file.
    pub ca_digest: String,
    /// The certificate that the node presents; none without TLS.
    pub certificate: Option<CertificateState>,
    /// What is wrong with its certificate files; empty when nothing is.
    pub certificate_fault: String,
    /// The CAs of its TLS connections with other nodes; absent without those.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trust: Option<TrustState>,
    /// Whether its links to other nodes use TLS.
    pub tls_stage: TlsStage,
    /// It accepts plaintext clients on `port`.
    pub has_plaintext_port: bool,
    /// Migrations that this node runs or receives.
    pub migrations: Vec<MigrationState>,
    /// The state left by a key-by-key reshard. None during startup.
    pub open_slots: Option<OpenSlots>,
    /// The memory of its slots.
    pub slot_sizes: SlotSizes,
    /// Highest fencing token seen.
    pub fence_token: u64,
    /// Announced address, client port, bus port and hostname.
    pub address: String,
    /// Client port.
    pub port: u16,
    /// Cluster bus port.
    pub bus_port: u16,
    /// Announced hostname; empty when none.
    pub hostname: String,
    /// `external-address`; empty when there is none.
    pub external: String,
    /// `availability-zone`; empty when there is none.
    pub zone: String,
    /// Who votes in its view.
    pub voting: VotingState,
    /// Its settings for durable mode, and its shard's in-sync set.
    pub durability: DurabilityState,
    /// Its search indexes.
    pub search: SearchState,
    /// Its part of a standby.
    pub standby: crate::standby::StandbyState,
    /// The clients that it has closed or refused.
    pub closed_clients: ClosedClients,
    /// Only in the reply of `HOLDFAST STATE BRIEF`, where it stands for `peers`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peers_digest: Option<u64>,
    /// All nodes that this node knows, except itself, arbiters and nodes in handshake.
    pub peers: Vec<PeerState>,
}

impl NodeState {
    /// Parses a reply. A field that is `null` counts as absent, so that a node of an unsupported
    /// release still shows its version.
    ///
    /// # Errors
    /// When the text is no JSON object, or a field has another type.
    pub fn from_json(text: &[u8]) -> serde_json::Result<Self> {
        serde_json::from_slice(text).or_else(|_| {
            let mut fields: serde_json::Map<_, _> = serde_json::from_slice(text)?;
            fields.retain(|_, value| !value.is_null());
            serde_json::from_value(fields.into())
        })
    }

    /// True if it has lost nodes.conf but not its data, and has no role yet. Its keys may be
    /// outdated, so they must not be merged into those of a shard.
    pub fn has_orphaned_data(&self) -> bool {
        self.role == NodeRole::Primary && self.has_copy == Some(true)
    }

    /// What failed, if `disk_fault` is set.
    pub fn disk_fault_kind(&self) -> Option<DiskFaultKind> {
        let mut known = [DiskFaultKind::Snapshot, DiskFaultKind::Rewrite].into_iter();
        let kind = known.find(|kind| self.disk_fault.starts_with(kind.token()));
        (!self.disk_fault.is_empty()).then(|| kind.unwrap_or(DiskFaultKind::Write))
    }
}

/// The clients that a node has closed or refused since its start, or since `CONFIG RESETSTAT`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ClosedClients {
    /// Closed at `maxmemory-clients`, or near the memory limit.
    pub evicted: u64,
    /// Closed for their pending output. This includes replicas.
    pub output: u64,
    /// Closed at `client-query-buffer-limit`.
    pub input: u64,
    /// Refused at `maxclients`, or for lack of memory.
    pub refused: u64,
}

/// What a node could not write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskFaultKind {
    /// A snapshot. The previous one is intact.
    Snapshot,
    /// A new base of the append-only file. The previous one is intact.
    Rewrite,
    /// Anything else, such as the append-only file or nodes.conf.
    Write,
}

impl DiskFaultKind {
    /// The start of [`NodeState::disk_fault`]. Released operators match on it, so it never changes.
    /// A fault with an unknown start is a `Write`.
    pub fn token(self) -> &'static str {
        match self {
            Self::Snapshot => "cannot save a snapshot",
            Self::Rewrite => "cannot rewrite",
            Self::Write => "cannot persist writes",
        }
    }
}

/// Space on the file system that holds a node's data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct VolumeState {
    /// Size of the file system.
    pub capacity_bytes: u64,
    /// Bytes that the node can still write.
    pub available_bytes: u64,
    /// Estimated size of the next snapshot or append-only base, which is written before the
    /// previous one is deleted. During a write, the size of the remainder. 0 without persistence.
    pub rewrite_bytes: u64,
}

/// The search indexes of one node, in sum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SearchState {
    /// The number of indexes.
    pub indexes: u64,
    /// Their documents. A key counts once for each index that has it.
    pub documents: u64,
    /// Their memory, which is part of [`NodeState::used_bytes`].
    pub used_bytes: u64,
    /// Indexes that are still reading the existing keys. A query of one waits, and may time out.
    pub backfills: u64,
    /// The progress of the slowest backfill; 100 when there is none.
    pub backfill_percent: u8,
    /// The backfills have stopped above `maxmemory`, and queries of their indexes fail.
    pub lacks_memory: bool,
    /// Vectors that are not in a graph yet. Queries find them, but more slowly.
    pub vector_backlog: u64,
    /// The part of that backlog that a backfill, replication or a slot import has left. Unlike the
    /// rest, it has no upper limit.
    pub inherited_backlog: u64,
}

/// A certificate that is in use.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct CertificateState {
    /// Serial number, in hexadecimal digits.
    pub serial: String,
    /// Milliseconds since 1970 when it expires.
    pub not_after_ms: i64,
}

/// A node's lifecycle phase.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum BootState {
    /// Reading its data from disk.
    #[default]
    Loading,
    /// Serving.
    Ready,
    /// Restarted without the data that its records say it had for its slots. Serves nothing.
    Lame,
    /// SIGTERM was received and the switchover is running.
    Leaving,
}

/// How a cluster appears to clients (`holdfast-mode`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ClientMode {
    /// As a Redis Cluster.
    #[default]
    Cluster,
    /// As one plain server whose clients can use only the databases of cluster mode. The node
    /// stores and replicates the others, so it can be in one shard with nodes of either other mode.
    Transition,
    /// As one plain server.
    Standalone,
}

impl ClientMode {
    /// The value of the directive.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Transition => "transition",
            Self::Standalone => "standalone",
        }
    }

    /// The mode that a value of the directive names.
    pub fn named(token: &str) -> Self {
        let mut others = [Self::Transition, Self::Standalone].into_iter();
        others.find(|mode| mode.as_str() == token).unwrap_or_default()
    }
}

/// A node's role.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum NodeRole {
    /// Takes writes for its slots (it may own none).
    #[default]
    Primary,
    /// Follows a primary.
    Replica,
}

/// What a node believes about another one.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PeerState {
    /// Node id, 40 hexadecimal digits.
    pub node_id: String,
    /// The last boot id that the peer announced; empty when unknown (a stock node has none).
    pub boot_id: String,
    /// Address as known to the bus.
    pub address: String,
    /// Client port.
    pub port: u16,
    /// Announced hostname; empty when none.
    pub hostname: String,
    /// The role that the peer announced.
    pub role: NodeRole,
    /// Id of the primary that the peer follows; empty for a primary.
    pub primary_id: String,
    /// `configEpoch` that the peer announced.
    pub config_epoch: u64,
    /// Replication offset that the peer last announced on the bus.
    pub offset: u64,
    /// Possibly failed, in this node's own view.
    pub pfail: bool,
    /// Failed, as agreed by a majority of the primaries.
    pub fail: bool,
    /// The bus link to the peer is up.
    pub connected: bool,
    /// The peer announced that it restarted without its data.
    pub lame: bool,
    /// Slots that the peer owns, as inclusive ranges.
    pub slots: Vec<(u16, u16)>,
}

/// The state of a reshard by `CLUSTER SETSLOT` and `MIGRATE` on one primary. Slots are inclusive
/// ranges.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct OpenSlots {
    /// Slots that are marked MIGRATING, by their target.
    pub migrating: Vec<SlotMark>,
    /// Slots that are marked IMPORTING, by their source.
    pub importing: Vec<SlotMark>,
    /// MIGRATING slots of which no key is left here.
    pub drained: Vec<(u16, u16)>,
    /// Slots with keys here that this node does not own, except `CLUSTER MIGRATESLOTS` copies.
    pub misplaced: Vec<(u16, u16)>,
    /// Milliseconds since a client last changed a slot or migrated keys of an open one here. None
    /// when no client has since the process started.
    pub manual_idle_ms: Option<u64>,
    /// Why the last `HOLDFAST MOVEKEYS` failed; empty when it did not.
    pub move_error: String,
}

impl OpenSlots {
    /// True when no slot is marked and no key is misplaced.
    pub fn is_empty(&self) -> bool {
        self.migrating.is_empty() && self.importing.is_empty() && self.misplaced.is_empty()
    }
}

/// Slots that are marked MIGRATING to, or IMPORTING from, one node.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SlotMark {
    /// Node id of the other side.
    pub peer_id: String,
    /// The slots, as inclusive ranges.
    pub slots: Vec<(u16, u16)>,
}

/// One job of `CLUSTER MIGRATESLOTS`, seen from its source or its target.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct MigrationState {
    /// Name of the job, 40 hexadecimal digits.
    pub job: String,
    /// True on the node that gives the slots away.
    pub outgoing: bool,
    /// Node id of the other side.
    pub peer_id: String,
    /// The slots, as inclusive ranges.
    pub slots: Vec<(u16, u16)>,
    /// `running`, `success`, `failed` or `cancelled`.
    pub state: String,
    /// Keys moved so far.
    pub keys_moved: u64,
    /// Keys to move, as counted at the start.
    pub keys_total: u64,
    /// Bytes moved so far.
    pub bytes_moved: u64,
    /// Milliseconds since the job began, or its total duration once it has ended.
    pub running_ms: u64,
    /// Why it failed; empty otherwise.
    pub error: String,
}

/// The most databases of a cluster, in either mode. Each takes about 140 KiB once it has had a key.
pub const STANDALONE_DATABASES_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_with_null_for_plain_fields_still_shows_its_version() {
        let text = br#"{"version": "0.1.0", "podUid": "a", "owesSnapshot": null, "external": null,
            "slotSizes": null, "passwordsRevision": null}"#;
        let state = NodeState::from_json(text).unwrap();
        assert_eq!((&*state.version, &*state.pod_uid), ("0.1.0", "a"));
        assert!(NodeState::from_json(br#"{"version": "0.1.0", "keys": "many"}"#).is_err());
    }

    #[test]
    fn reads_the_disk_faults_of_released_nodes() {
        for (fault, kind) in [
            ("", None),
            ("cannot save a snapshot: full", Some(DiskFaultKind::Snapshot)),
            ("cannot rewrite the append-only file: full", Some(DiskFaultKind::Rewrite)),
            ("cannot persist writes: full", Some(DiskFaultKind::Write)),
            ("a fault of a newer node", Some(DiskFaultKind::Write)),
        ] {
            let state = NodeState { disk_fault: fault.to_owned(), ..NodeState::default() };
            assert_eq!(state.disk_fault_kind(), kind, "{fault}");
        }
        assert_eq!(DiskFaultKind::Snapshot.token(), "cannot save a snapshot");
        assert_eq!(DiskFaultKind::Rewrite.token(), "cannot rewrite");
    }
}
