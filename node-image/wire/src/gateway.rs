//! The link between a gateway and a node: one connection that carries many clients (ADR 54).
//!
//! ```text
//!   client ── gateway ══ link ══ node: a client of its own for each stream
//! ```
//!
//! A gateway connects to the node's bus port, and sends [`MAGIC`] and a [`Frame::Hello`]. The node
//! answers with a [`Frame::View`], or with [`Frame::Refused`] and the end of the connection.
//!
//! A *stream* is one client's connection to one node. It carries plain RESP, and the node treats it
//! as any other client: users, transactions, blocking commands and limits need no second
//! implementation. A shared RESP connection could not do that, and could not say which of its
//! requests never ran.
//!
//! Invariants:
//!
//! - Every request on a stream gets exactly one reply, until the stream ends. Anything else on a
//!   stream is a RESP3 push, a line of MONITOR or a `Mark`.
//! - A node runs nothing on a stream after a request that it has refused for its own state, such as
//!   a moved slot. It ends the stream instead, so a retry is never overtaken.
//! - A view is sent before any reply or [`Frame::Ended`] that depends on it.
//! - Frames for a stream that has ended are ignored, and so are frames of an unknown kind. A stream
//!   ID is used once.

mod frame;
mod mark;

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::id::NodeId;

pub use frame::{Frame, FrameError};
pub use mark::Mark;

/// The first bytes of a link. Those of a bus packet are `RCmb`.
pub const MAGIC: [u8; 4] = *b"HFgw";

/// Requests and replies are sent in frames of at most this size, so that streams take turns.
pub const CHUNK_BYTES_MAX: usize = 64 * 1024;

/// The limit on the payload of any frame.
pub const PAYLOAD_BYTES_MAX: usize = 1024 * 1024;

/// The bytes of replies that a node may send on a new stream before it gets a [`Frame::Credit`].
pub const WINDOW_BYTES: u32 = 256 * 1024;

/// Each side sends some frame at least this often, unless both have sent `Frame::Idle`.
pub const HEARTBEAT_MS: u64 = 200;

/// A request that only streams have. Its arguments are commands, each after its number of
/// arguments. It runs none, and answers `+OK` or the first `NOPERM`.
pub const CHECK_PERMISSIONS: &[u8] = b"_permissions";

/// Takes the first command from the arguments of [`CHECK_PERMISSIONS`]. `None` if it is malformed.
pub fn take_command<'a>(args: &mut &'a [&'a [u8]]) -> Option<&'a [&'a [u8]]> {
    let count: usize = str::from_utf8(args.split_off_first()?).ok()?.parse().ok()?;
    args.split_off(..count).filter(|command| !command.is_empty())
}

/// How a gateway introduces itself.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Hello {
    /// Identifies the process. A node closes that gateway's earlier link first, so that no request
    /// of it can run after those of the new one.
    pub gateway_id: u64,
    /// Derived from the control password.
    pub secret: String,
}

/// What a node serves.
///
/// A missing field ends the link, because a node without `has_published` would ignore every
/// [`Frame::Fence`]. A new field needs `#[serde(default)]`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct View {
    /// The node's ID.
    pub node_id: String,
    /// Of two nodes that claim a slot, the one with the higher epoch has it.
    pub config_epoch: u64,
    /// The inclusive ranges of slots that it serves now. Empty on a replica, while it loads, and
    /// while its cluster is down.
    pub slots: Vec<(u16, u16)>,
    /// Whether a request must keep to one slot. False in standalone mode.
    pub is_sharded: bool,
    /// Whether it is in durable mode.
    pub is_durable: bool,
    /// Whether its process has been the origin of a message.
    pub has_published: bool,
    /// Above this size of the link's unanswered requests, streams should wait for their replies.
    pub pipelined_bytes_max: Option<usize>,
}

/// Another node with data, to which the gateway should have a link.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Peer {
    /// The node's ID.
    pub node_id: String,
    /// Its bus port.
    pub address: Option<SocketAddr>,
    /// The name in its certificate, or empty.
    pub hostname: String,
}

/// The client of a new stream. It has not authenticated, unless a [`Frame::Session`] follows.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Opening {
    /// The ID that CLIENT ID, LIST, KILL and UNBLOCK use on every node. At least 2^32.
    pub client_id: u64,
    /// The client's address.
    pub address: String,
    /// The address at which it reached the gateway.
    pub local_address: String,
    /// The client has just connected. The node answers at once with a [`Frame::Session`].
    pub is_first: bool,
    /// The client's certificate, which the gateway has verified. Only on the first stream.
    pub certificate: Vec<u8>,
    /// The stream is for subscriptions and MONITOR. A client has one on every node.
    ///
    /// It speaks RESP3 and tracks no keys, whatever the session says. The subscription commands
    /// answer `+OK`, and ignore slots and the node's role. It gets only the messages that were
    /// published on this node, and keyspace events only from a primary. So each arrives once, and
    /// a failover interrupts nothing.
    pub is_listener: bool,
    /// The stream gets a [`Mark`] where one is due. A node refuses a listener without this.
    pub has_marks: bool,
    /// That many requests of the listener repeat subscriptions that the client has already. If the
    /// node publishes anything before they have run, the stream ends with [`End::Lost`].
    pub resubscriptions: u8,
}

/// The state of a client's connection, as the connection commands have set it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Session {
    /// It may run any command that its user may.
    pub is_authenticated: bool,
    /// It speaks RESP3.
    pub is_resp3: bool,
    /// CLIENT TRACKING is on.
    pub is_tracking: bool,
    /// With BCAST.
    pub is_broadcast: bool,
    /// All of the state, including the user's name but no password. Only nodes read it.
    pub state: Vec<u8>,
}

/// Why a node has ended a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// No request without a reply has run. The message is the error that the first would have got.
    Retry,
    /// The same, and the first should be sent to this node after ASKING.
    Ask(NodeId),
    /// Requests without a reply may have run, and messages may be missing.
    Lost,
    /// The node does not have the session's user or database. Nothing has run.
    Denied,
    /// The node has disconnected the client, as after CLIENT KILL or at a limit.
    Closed,
}
