//! The CLUSTER commands that the protocol handles, and their replies.
//!
//! The server handles those that need the keyspace (KEYSLOT, COUNTKEYSINSLOT, GETKEYSINSLOT) and
//! runs MIGRATESLOTS jobs. It also renders a [`Reply`] in the client's RESP version.

use std::collections::BTreeMap;
use std::net::IpAddr;

use crate::config::Ports;
use crate::transit::{Leaving, TransitChange};
use holdfast_wire::id::{ClusterId, NodeId};
use holdfast_wire::slot::SlotSet;

pub mod parse;

pub use parse::{ParseError, parse};

/// A parsed, syntactically valid command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClusterCommand {
    /// `MEET ip port [bus-port]`.
    Meet {
        /// IP address.
        ip: IpAddr,
        /// Client port.
        port: u16,
        /// Bus port.
        bus_port: u16,
    },
    /// `FORGET id`.
    Forget(NodeId),
    /// `ADDSLOTS`, `ADDSLOTSRANGE`.
    AddSlots(SlotSet),
    /// `DELSLOTS`, `DELSLOTSRANGE`.
    DelSlots(SlotSet),
    /// `FLUSHSLOTS`.
    FlushSlots,
    /// `SETSLOT slot ...`; the shell may name many slots at once.
    SetSlots {
        /// The slots.
        slots: SlotSet,
        /// The change to apply.
        change: SlotChange,
    },
    /// Internal: this node has all keys of the slots and claims them from `from` with a new config
    /// epoch. The reply waits until the claim is durable. If the node already owns the slots, it
    /// replies OK and changes nothing.
    ClaimSlots {
        /// The slots.
        slots: SlotSet,
        /// The expected current owner.
        from: NodeId,
        /// The highest epoch that the owner allows. A claim that needs a higher one is rejected.
        epoch_max: u64,
    },
    /// Internal: a step of an atomic slot migration. The reply waits until it is durable.
    Transit {
        /// The slots.
        slots: SlotSet,
        /// The change to apply.
        change: TransitChange,
    },
    /// Internal: informs a replica of its primary's slot migrations.
    HearPrimary {
        /// The primary's slots that may be claimed, by target.
        promised: BTreeMap<NodeId, Leaving>,
        /// The primary is importing slots.
        is_taking: bool,
    },
    /// Internal: asks a migration's target over the bus whether it claimed the slots. Replies OK
    /// once the target confirms that it has not, and never will based on any TAKE sent so far.
    AskOutcome {
        /// The migration's target.
        target: NodeId,
        /// The migration's source.
        owner: NodeId,
        /// The slots.
        slots: SlotSet,
    },
    /// `HOLDFAST ADOPT id`: reassigns the volume from the cluster with this id to the configured
    /// cluster.
    Adopt(ClusterId),
    /// `HOLDFAST SUPERSEDE id`: a primary overrides any claim that a stopped node may have.
    Supersede(NodeId),
    /// `HOLDFAST ACCEPT-LOSS`: becomes the primary and the only in-sync copy, without a vote.
    AcceptLoss,
    /// `HOLDFAST VOTERS`: begins a change of the voters to these arbiters, or to the primaries.
    Voters(Option<[NodeId; holdfast_wire::voters::ARBITERS]>),
    /// `REPLICATE id`.
    Replicate(NodeId),
    /// `REPLICATE NO ONE`: a replica becomes an empty primary of a shard of its own.
    ReplicateNoOne,
    /// `FAILOVER [FORCE|TAKEOVER]`.
    Failover(FailoverKind),
    /// `RESET [HARD|SOFT]`.
    Reset {
        /// Forget the id and the epochs too.
        hard: bool,
    },
    /// `SET-CONFIG-EPOCH n`.
    SetConfigEpoch(u64),
    /// `BUMPEPOCH`.
    BumpEpoch,
    /// `COUNT-FAILURE-REPORTS id`.
    CountFailureReports(NodeId),
    /// `NODES`.
    Nodes,
    /// `SLOTS`.
    Slots,
    /// `SHARDS`.
    Shards,
    /// `INFO`.
    Info,
    /// `MYID`.
    MyId,
    /// `MYSHARDID`.
    MyShardId,
    /// `REPLICAS id`, `SLAVES id`.
    Replicas(NodeId),
    /// `LINKS`.
    Links,
    /// `SAVECONFIG`.
    SaveConfig,
}

/// What SETSLOT does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SlotChange {
    /// Keys migrate to that node, one by one.
    Migrating(NodeId),
    /// Keys are imported from that node, one by one.
    Importing(NodeId),
    /// That node owns the slots.
    Node(NodeId),
    /// Clears the MIGRATING and IMPORTING marks.
    Stable,
}

/// The mode of `CLUSTER FAILOVER`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailoverKind {
    /// The primary pauses writes, the replica catches up, and an election follows.
    Graceful,
    /// An election without the primary's cooperation.
    Force,
    /// No election.
    Takeover,
}

/// A reply, for the shell to render.
#[derive(Debug, Clone, PartialEq)]
pub enum Reply {
    /// `+OK`.
    Ok,
    /// `+text`.
    Status(String),
    /// A bulk string; `CLUSTER INFO` and `NODES` are verbatim text in RESP3.
    Text(String),
    /// A number.
    Integer(i64),
    /// An array of bulk strings.
    Lines(Vec<String>),
    /// `CLUSTER SLOTS`.
    Slots(Vec<SlotRange>),
    /// `CLUSTER SHARDS`.
    Shards(Vec<Shard>),
    /// `CLUSTER LINKS`.
    Links(Vec<LinkLine>),
}

/// One entry of `CLUSTER SLOTS`: `[start, end, node...]`, the primary first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SlotRange {
    /// First slot.
    pub start: u16,
    /// Last slot.
    pub end: u16,
    /// Primary, then replicas that are not failed.
    pub nodes: Vec<Endpoint>,
}

/// A node in `CLUSTER SLOTS`: `[endpoint, port, id, [metadata key, value, ...]]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    /// Preferred endpoint; none renders as null (unknown endpoint).
    pub host: Option<String>,
    /// Client port, TLS or plaintext to match the requesting client.
    pub port: u16,
    /// Id.
    pub id: NodeId,
    /// Other names of the node, as pairs (`ip`, `hostname`).
    pub metadata: Vec<(&'static str, String)>,
}

/// One entry of `CLUSTER SHARDS`: a map of `slots` (start, end, start, end ...) and `nodes`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shard {
    /// The slots, as inclusive ranges.
    pub slots: Vec<(u16, u16)>,
    /// The nodes, each a map.
    pub nodes: Vec<ShardNode>,
}

/// A node in `CLUSTER SHARDS`; the fields are the map's keys in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShardNode {
    /// `id`.
    pub id: NodeId,
    /// `port` and `tls-port`, each left out when it is 0.
    pub ports: Ports,
    /// `ip`.
    pub ip: String,
    /// `endpoint`; none renders as null.
    pub endpoint: Option<String>,
    /// `hostname`; left out when empty.
    pub hostname: String,
    /// `role`: `master` or `replica`.
    pub role: &'static str,
    /// `replication-offset`.
    pub replication_offset: u64,
    /// `health`: `online`, `fail` or `loading`.
    pub health: &'static str,
}

/// One entry of `CLUSTER LINKS`, a map.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkLine {
    /// `direction`: `to` or `from`.
    pub direction: &'static str,
    /// `node`.
    pub node: NodeId,
    /// `create-time`, milliseconds.
    pub create_time: u64,
    /// `events`: `r`, or `rw` while something waits to be written.
    pub events: &'static str,
    /// `send-buffer-allocated`, in bytes. The caller fills it in.
    pub send_buffer_allocated: u64,
    /// `send-buffer-used`, in bytes. The caller fills it in.
    pub send_buffer_used: u64,
    /// The link, for the shell.
    pub link: crate::event::LinkId,
}

impl SlotChange {}

impl ClusterCommand {
    /// The slots that the command gives up only if they are empty. The shell counts their keys for
    /// [`crate::CommandFacts`], and must let no write into them from then until the answer.
    pub fn slots_to_count(&self) -> Option<SlotSet> {
        match self {
            Self::SetSlots { slots, change: SlotChange::Node(_) } => Some(slots.clone()),
            Self::FlushSlots | Self::Reset { .. } | Self::Replicate(_) => Some(SlotSet::full()),
            _ => None,
        }
    }
}
