//! Cluster bus packets, in the Redis wire format (protocol version 1).
//!
//! A frame has a 2256-byte header and a body that depends on its type. Numbers are big-endian:
//!
//! ```text
//!      0 "RCmb"           12 type, 14 count      2128 id of the sender's primary (40)
//!      4 total length     16 currentEpoch        2168 announced ip (46), 2214 extensions
//!      8 version (1)      24 configEpoch         2216 reserved (30)   <- our mark, see below
//!     10 port             32 offset              2246 plaintext port, 2248 bus port, 2250 flags
//!                         40 sender's id (40)    2252 state, 2253 message flags (3)
//!                         80 slots (2048)        2256 body
//! ```
//!
//! **Holdfast extensions.** Redis 7.0 warns about unknown extensions, and other servers interpret
//! some types differently, so ours go only to Holdfast nodes. A Holdfast node puts [`MARK`] in the
//! first reserved bytes of *every* header. Other servers send zeros there and never read them. A
//! peer that has shown the mark may be sent [`extension::HOLDFAST`]. A MEET therefore identifies a
//! Holdfast node without any extension. The byte after the mark tells which client port comes
//! first: 1 for the plaintext port, 2 for the TLS port, and 0 if the sender does not say.
//!
//! Decoding never allocates based on a declared length, and never panics.

use std::net::IpAddr;

use crate::id::{BootId, ClusterId, NodeId, ShardId};
use crate::slot::SlotSet;
use crate::voters::Announcement;

pub mod decode;
pub mod encode;
pub(crate) mod extension;
pub mod in_sync;
pub mod lease;
pub mod light;
pub mod outcome;

#[cfg(test)]
pub(crate) use decode::FrameError;
pub use decode::{decode, frame_len, frame_type, is_published};
pub use encode::encode;

/// Bytes of a header.
pub const HEADER_BYTES: usize = 2256;
/// Bytes that every frame begins with: signature, length, version, port, type and count.
pub(crate) const PREFIX_BYTES: usize = 16;
/// Bytes of a gossip entry.
pub(crate) const GOSSIP_BYTES: usize = 104;
/// The largest frame that is accepted from a peer.
pub(crate) const FRAME_BYTES_MAX: usize = 64 << 20;
/// What Holdfast nodes write at byte 2216 of each header. The last byte is the extension version.
pub(crate) const MARK: [u8; 5] = *b"HFST\x01";

/// Bits of a node's flags, in headers and in gossip.
pub mod flags {
    /// Is a primary.
    pub const PRIMARY: u16 = 1;
    /// Is a replica.
    pub const REPLICA: u16 = 1 << 1;
    /// Possibly failed.
    pub const PFAIL: u16 = 1 << 2;
    /// Failed, as agreed by a majority of the primaries.
    pub const FAIL: u16 = 1 << 3;
    /// The sender itself.
    pub const MYSELF: u16 = 1 << 4;
    /// In handshake.
    pub const HANDSHAKE: u16 = 1 << 5;
    /// Its address is not known.
    pub const NO_ADDRESS: u16 = 1 << 6;
    /// A primary that is eligible to receive a replica by replica migration.
    pub const MIGRATE_TO: u16 = 1 << 8;
    /// A replica that does not stand for election.
    pub const NO_FAILOVER: u16 = 1 << 9;
    /// Understands published messages without a header, see [`super::light`].
    pub const LIGHT: u16 = 1 << 11;
    /// Votes but holds no data. Only Holdfast nodes set it.
    pub const ARBITER: u16 = 1 << 15;
}

/// A packet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Packet {
    /// The sender's identity and state.
    pub header: Header,
    /// The type-specific content.
    pub body: Body,
}

/// The sender's identity and state, included in every packet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Header {
    /// Its id.
    pub sender: NodeId,
    /// `currentEpoch`: the highest epoch that it saw.
    pub current_epoch: u64,
    /// `configEpoch` of the sender, or of its primary when it is a replica.
    pub config_epoch: u64,
    /// Replication offset, bytes.
    pub offset: u64,
    /// Slots of the sender, or of its primary when it is a replica.
    pub slots: SlotSet,
    /// The primary that it follows.
    pub replica_of: Option<NodeId>,
    /// The address that it announces; without one the receiver takes the connection's.
    pub ip: Option<IpAddr>,
    /// Client port; the TLS port where the bus speaks TLS.
    pub port: u16,
    /// The other client port: plaintext if `port` is TLS, and TLS otherwise; 0 for none.
    pub second_port: u16,
    /// Whether `port` is the TLS port. `None` from senders that do not say so, for which the
    /// receiver assumes its own order.
    pub tls_port_first: Option<bool>,
    /// Bus port.
    pub bus_port: u16,
    /// See [`flags`].
    pub flags: u16,
    /// The cluster is `ok` in its view.
    pub cluster_ok: bool,
    /// Its writes are paused for a manual failover, so that `offset` is final.
    pub paused: bool,
    /// Requests a vote even though the primary has not failed.
    pub force_vote: bool,
    /// It understands extensions.
    pub extensions: bool,
    /// The sender is a Holdfast node: it sent [`MARK`].
    pub ours: bool,
}

/// The type-specific content of a packet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Body {
    /// Asks for a PONG.
    Ping(Heartbeat),
    /// Answers PING and MEET, or announces a change.
    Pong(Heartbeat),
    /// A PING that asks the receiver to add the sender to its cluster.
    Meet(Heartbeat),
    /// A node has failed.
    Fail(NodeId),
    /// A Pub/Sub message.
    Publish {
        /// Channel.
        channel: Vec<u8>,
        /// Message.
        message: Vec<u8>,
        /// By SPUBLISH.
        sharded: bool,
    },
    /// A replica stands for election in the header's `current_epoch`.
    VoteRequest,
    /// A vote for the receiver in the header's `current_epoch`.
    Vote,
    /// The receiver's view of a node's slots is stale.
    Update {
        /// The owner.
        node: NodeId,
        /// Its configuration epoch.
        config_epoch: u64,
        /// Its slots.
        slots: SlotSet,
    },
    /// A replica asks its primary to pause writes for a manual failover.
    ManualFailoverStart,
}

/// Gossip and extensions of PING, PONG and MEET.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Heartbeat {
    /// The sender's view of some other nodes.
    pub gossip: Vec<Gossip>,
    /// Optional fields that the header has no room for.
    pub extensions: Extensions,
}

/// What a sender knows of another node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gossip {
    /// The node.
    pub node: NodeId,
    /// When the pending ping was sent, seconds since 1970; 0 for none.
    pub ping_sent_s: u32,
    /// When it last answered, seconds since 1970.
    pub pong_received_s: u32,
    /// Its address; none when unknown.
    pub ip: Option<IpAddr>,
    /// Client port; the TLS port where the bus speaks TLS.
    pub port: u16,
    /// Bus port.
    pub bus_port: u16,
    /// See [`flags`].
    pub flags: u16,
    /// The other client port: plaintext if `port` is TLS, and TLS otherwise; 0 for none.
    pub second_port: u16,
}

/// Extensions of a heartbeat.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Extensions {
    /// Announced hostname.
    pub hostname: Option<String>,
    /// Human name (7.2 and later).
    pub human_name: Option<String>,
    /// The sender's shard (7.2 and later).
    pub shard: Option<ShardId>,
    /// Nodes removed by CLUSTER FORGET, with the seconds left of their ban (7.2 and later).
    pub forgotten: Vec<(NodeId, u64)>,
    /// The extension that only Holdfast nodes send.
    pub holdfast: Option<Holdfast>,
    /// The sender's address for external clients. Only Holdfast nodes send it.
    pub external: Option<String>,
    /// The sender's voters. Only Holdfast nodes that support arbiters send them.
    pub voters: Option<Announcement>,
    /// How many extensions were of no known type; they are skipped.
    pub unknown: u16,
}

/// The state that a Holdfast node announces about itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Holdfast {
    /// `holdfast-cluster-id`.
    pub cluster: Option<ClusterId>,
    /// The incarnation of the sender's process.
    pub boot: BootId,
    /// The sender's shard.
    pub shard: ShardId,
    /// The sender owned slots and had data, but restarted without it.
    pub lame: bool,
    /// The sender is shutting down and asks the receiver, its replica, to take over.
    pub take_over: bool,
    /// The sender asks for leases and grants them, see [`lease`].
    pub leases: bool,
}

#[cfg(test)]
mod tests;
