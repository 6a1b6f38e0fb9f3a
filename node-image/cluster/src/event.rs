//! The input events of a node, and the small types that they share with [`crate::Ready`].

use std::fmt;
use std::net::IpAddr;

use holdfast_wire::id::{BootId, NodeId};

use crate::command::ClusterCommand;
use crate::commit::CommitReport;
use crate::config::{ClientListener, Config};
use crate::replica_data::DataCopy;

/// Milliseconds since the Unix epoch. Never decreases (see the crate documentation).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Millis(pub u64);

impl Millis {
    /// Milliseconds from `earlier` to this moment, 0 when it is not earlier.
    pub fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }

    /// The moment `ms` milliseconds later.
    pub fn plus(self, ms: u64) -> Self {
        Self(self.0.saturating_add(ms))
    }
}

impl fmt::Display for Millis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// One connection on the bus. The highest bit tells who opened it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId(u64);

impl LinkId {
    const INBOUND: u64 = 1 << 63;

    /// Id of the `number`-th accepted connection. The caller keeps the count.
    pub fn inbound(number: u64) -> Self {
        Self(number | Self::INBOUND)
    }

    /// Id of the `number`-th outbound connection. The node keeps the count.
    pub(crate) fn outbound(number: u64) -> Self {
        Self(number & !Self::INBOUND)
    }

    /// True for a connection that the peer opened.
    pub fn is_inbound(self) -> bool {
        self.0 & Self::INBOUND != 0
    }
}

/// Sequence number of a persist request. When one is durable, so are all earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Ticket(pub u64);

/// Identifies a command, so that its reply reaches the client. The caller chooses it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(pub u64);

/// Replication state from the data side. Sent every 100 ms unless idle, immediately when the link
/// to the primary goes up or down or a replica gets in sync, and when
/// [`crate::Ready::watch_offset`] is reached.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ReplicationFacts {
    /// Offset of the effect log, bytes: written (primary) or applied (replica).
    pub offset: u64,
    /// Replica: the link to the primary is up and no full sync runs.
    pub link_up: bool,
    /// Replica: its complete, possibly stale copy of some primary's data, as recorded by
    /// [`crate::SyncRecord`].
    pub copy: Option<DataCopy>,
    /// Primary: replicas that are connected and in sync, with the offset that they acknowledged.
    pub synced_replicas: Vec<(NodeId, u64)>,
    /// The state of durable mode.
    pub commit: CommitReport,
}

/// The facts about the keyspace and the client that are needed to validate a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct CommandFacts {
    /// Keys in the whole node.
    pub keys: u64,
    /// Keys in the slots that the command names (SETSLOT).
    pub keys_in_slots: u64,
    /// The listener that the client connected to.
    pub door: ClientListener,
    /// The command was replicated from this node's primary, as Valkey does with SETSLOT.
    pub is_replicated: bool,
}

/// An input to the state machine.
#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    /// A timer tick, at [`crate::Ready::wake_at`] or at any other time.
    Tick,
    /// A peer connected to the bus port.
    Accepted {
        /// Created by [`LinkId::inbound`].
        link: LinkId,
        /// The peer's address.
        peer_ip: IpAddr,
        /// Our address on that connection.
        local_ip: IpAddr,
    },
    /// A requested connection was established.
    Connected {
        /// The link of [`crate::Connect`].
        link: LinkId,
        /// Our address on that connection.
        local_ip: IpAddr,
    },
    /// A requested connection failed; the link is gone.
    ConnectFailed {
        /// The link of [`crate::Connect`].
        link: LinkId,
        /// The connection was refused (ECONNREFUSED): the process is gone, or a firewall rejected
        /// it. False for timeouts and unreachable hosts.
        refused: bool,
    },
    /// A connection ended without this node closing it; the link is gone.
    Closed {
        /// The link.
        link: LinkId,
        /// It ended by a reset or an end of stream from the peer's host, not by our own error.
        reset: bool,
    },
    /// A link's send buffer exceeded `cluster-link-sendbuf-limit`; the link is gone.
    Overflowed {
        /// The link.
        link: LinkId,
    },
    /// One complete frame, delimited by [`holdfast_wire::bus::frame_len`].
    Packet {
        /// Where it came from.
        link: LinkId,
        /// The frame.
        frame: Vec<u8>,
    },
    /// Answer to [`crate::Ready::resolve`].
    Resolved {
        /// The node whose announced hostname was resolved.
        node: NodeId,
        /// The address, or `None` if the name did not resolve.
        ip: Option<IpAddr>,
    },
    /// The text of this ticket, and so of all before it, is durable.
    Persisted {
        /// Ticket of [`crate::Persist`].
        ticket: Ticket,
    },
    /// The text of this ticket could not be made durable. The node neither votes nor runs for
    /// election until a later ticket is durable.
    PersistFailed {
        /// Ticket of [`crate::Persist`].
        ticket: Ticket,
    },
    /// The data has been loaded. Sent once, before or after the first packets. Until then the node
    /// does not count as restarted without data.
    Booted {
        /// The durable mark says that this node held data that its files no longer have.
        has_data_mark: bool,
        /// Keys after loading.
        keys: u64,
    },
    /// New facts about replication.
    Replication(ReplicationFacts),
    /// The command thread has paused writes, as [`crate::Pause::Writes`] requested.
    WritesPaused {
        /// Offset of the effect log; no write follows it until the pause ends.
        offset: u64,
    },
    /// `HOLDFAST DEAD`: the operator reports that this incarnation of a node has exited.
    Dead {
        /// Identifies the reply: OK, or a status that starts with `IGNORED`.
        token: Token,
        /// The node.
        node: NodeId,
        /// The incarnation that exited; `None` if the operator never saw one.
        boot_id: Option<BootId>,
        /// The configuration epoch that the operator saw.
        config_epoch: u64,
    },
    /// A CLUSTER command.
    Command {
        /// Identifies the reply.
        token: Token,
        /// The command.
        command: ClusterCommand,
        /// The facts needed to validate it.
        facts: CommandFacts,
    },
    /// A client published a message, to be forwarded to other nodes.
    Publish {
        /// Channel.
        channel: Vec<u8>,
        /// Message.
        message: Vec<u8>,
        /// SPUBLISH: forwarded only within this shard.
        sharded: bool,
    },
    /// SIGTERM: switch over to an in-sync replica. [`crate::Ready::hand_over`] reports the result,
    /// at the latest after `deadline_ms`.
    Leave {
        /// How long the switchover may take.
        deadline_ms: u64,
    },
    /// The configuration changed while running.
    Reconfigured(Box<Config>),
}
