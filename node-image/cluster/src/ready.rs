//! [`Ready`]: what a node asks its caller to do after an event.
//!
//! Every field may be empty. The caller handles them in field order: persistence, then links, then
//! messages.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use holdfast_wire::id::NodeId;
use holdfast_wire::slot::SlotSet;

use crate::command::Reply;
use crate::commit::CommitRules;
use crate::event::{LinkId, Millis, Ticket, Token};
use crate::lease::Lease;
use crate::route::SlotMap;
use crate::transit::Leaving;

/// The actions that the caller must perform.
#[derive(Debug, Default)]
pub struct Ready {
    /// Write this text as nodes.conf, durably (fsync, rename, fsync of the directory).
    pub persist: Option<Persist>,
    /// Open these connections. One to a client port is only a probe, and is closed as soon as it is
    /// established.
    pub connect: Vec<Connect>,
    /// Close these connections; no `Closed` follows. What was queued before may be sent first.
    pub close: Vec<LinkId>,
    /// Send these frames.
    pub send: Vec<Send>,
    /// Resolve these names off the thread; `Event::Resolved` answers each.
    pub resolve: Vec<Resolve>,
    /// Come back with `Event::Tick` at this moment at the latest.
    pub wake_at: Millis,
    /// The routing changed. Publish it to the command thread.
    pub routing: Option<Arc<SlotMap>>,
    /// The role changed, or the primary's address did.
    pub role: Option<RoleChange>,
    /// Whether writes may be acknowledged, and until when.
    pub lease: Option<Lease>,
    /// Slots that an earlier primary allowed these nodes to claim. They must not be served until
    /// the outcome is known.
    pub inherited_handoffs: BTreeMap<NodeId, Leaving>,
    /// New rules for [`crate::commit::Commit`].
    pub commit_rules: Option<CommitRules>,
    /// Keys in these slots now belong to others and must be deleted here.
    pub drop_slots: Option<SlotSet>,
    /// Stop or allow writes.
    pub pause: Option<Pause>,
    /// Report `Event::Replication` at once when the applied offset reaches this.
    pub watch_offset: Option<u64>,
    /// Answers to commands.
    pub answers: Vec<Answer>,
    /// Messages that peers published, for local subscribers.
    pub published: Vec<Published>,
    /// The result of the switchover that `Event::Leave` requested.
    pub hand_over: Option<SwitchoverResult>,
    /// Delete all keys: a replica got CLUSTER RESET or REPLICATE NO ONE.
    pub flush_all: bool,
    /// Lines for the log.
    pub log: Vec<LogLine>,
    /// The event was only a lease packet or probe, and no view has changed.
    pub is_sign_only: bool,
}

/// A text to make durable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Persist {
    /// The request's sequence number, which `Event::Persisted` returns.
    pub ticket: Ticket,
    /// The whole file. A later one replaces an earlier one that is not yet written.
    pub text: String,
    /// The text is durable only once it is in nodes.conf itself: a save was requested, or the node
    /// id changed. Otherwise any location that the next start reads is enough.
    pub whole: bool,
}

/// A frame to send.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Send {
    /// The link to send it on.
    pub link: LinkId,
    /// The whole frame; shared when it goes to many.
    pub frame: Arc<[u8]>,
    /// Hold it until this ticket is durable. Drop it if its link closes first.
    pub after: Option<Ticket>,
}

/// A connection to open.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Connect {
    /// The id of the new link.
    pub link: LinkId,
    /// The address to connect to.
    pub address: SocketAddr,
    /// The host name that the node there announced; empty while none is known.
    pub hostname: String,
}

/// A name to resolve.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Resolve {
    /// The node that announced it.
    pub node: NodeId,
    /// The name.
    pub hostname: String,
}

/// This node's new role.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RoleChange {
    /// It follows nobody.
    Primary {
        /// Number of the term, for [`crate::SyncRecord`].
        reign: u64,
    },
    /// It follows a primary.
    ReplicaOf {
        /// The primary.
        id: NodeId,
        /// Its address. `None` while unknown; a later role change provides it.
        ip: Option<IpAddr>,
        /// Its client port.
        port: u16,
        /// The host name that it announced; empty for none.
        hostname: String,
        /// Number of the term, for [`crate::SyncRecord`]. A new address of the same primary does
        /// not start a new term.
        reign: u64,
    },
}

/// Pauses or resumes writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pause {
    /// Accept no writes until `until`, finish running ones, then report `Event::WritesPaused`.
    Writes {
        /// When the pause ends by itself.
        until: Millis,
    },
    /// The pause is over.
    Resume,
}

/// An answer to a command.
#[derive(Debug, Clone, PartialEq)]
pub struct Answer {
    /// The command's token.
    pub token: Token,
    /// The reply, or an error with its code word (`ERR ...`).
    pub result: Result<Reply, String>,
    /// Hold it until this ticket is durable; when that fails, answer an error.
    pub after: Option<Ticket>,
}

/// A message that a peer published.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Published {
    /// Channel.
    pub channel: Vec<u8>,
    /// Message.
    pub message: Vec<u8>,
    /// It came by SPUBLISH.
    pub sharded: bool,
}

/// The result of a switchover.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SwitchoverResult {
    /// This node owns no slot any more (or never did): another one serves.
    Done,
    /// No replica could take over in time.
    Failed,
}

/// A line for the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogLine {
    /// Severity.
    pub level: LogLevel,
    /// A whole sentence.
    pub text: String,
}

/// Redis' log levels.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogLevel {
    /// For debugging the protocol.
    Debug,
    /// Frequent events.
    Verbose,
    /// Events of interest to an administrator.
    Notice,
    /// Events that need attention.
    Warning,
}
