//! Messages to and from the bus thread.

use std::net::IpAddr;
use std::sync::{Arc, mpsc};

use holdfast_cluster::command::{ClusterCommand, Reply};
use holdfast_cluster::commit::CommitRules;
use holdfast_cluster::ready::SwitchoverResult;
use holdfast_cluster::{
    CommandFacts, Pause, Published, ReplicationFacts, RoleChange, SlotMap, Ticket,
};
use holdfast_wire::id::NodeId;
use holdfast_wire::slot::SlotSet;

use super::migration::{self, progress};
use super::reply::AnswerToken;
use crate::base::client_id;

/// A message to the bus thread.
pub enum ToBus {
    /// A CLUSTER command of a client or of a job.
    Command {
        /// Who gets the answer.
        asker: Asker,
        /// The command.
        command: ClusterCommand,
        /// The key counts that its validation needs.
        facts: CommandFacts,
    },
    /// A slot migration command.
    Migration(Asker, migration::MigrationCommand),
    /// A slot import has started.
    Import(Arc<progress::Job>),
    /// DEBUG CLUSTERLINK KILL.
    CloseLinks {
        /// The peer.
        node: NodeId,
        /// The links that this node opened.
        to: bool,
        /// The links that the other node opened.
        from: bool,
    },
    /// DEBUG DROP-CLUSTER-PACKET-FILTER: drop incoming packets of this type from now on.
    DropPackets(Option<u16>),
    /// DEBUG SLEEP: the bus thread sleeps for this long.
    Sleep(std::time::Duration),
    /// DEBUG MIGRATION-HOLD 4: nodes.conf is not written for this long.
    RestDisk(std::time::Duration),
    /// The command thread's reply to [`FromBus::External`] or [`FromBus::Zone`].
    ExternalSet {
        /// The connection that waits for it.
        connection: u64,
        /// Why it could not be done.
        result: Result<(), String>,
    },
    /// The command thread's reply to [`FromBus::CountKeys`].
    KeysCounted {
        /// The query's number.
        question: u64,
        /// The key counts.
        facts: CommandFacts,
    },
    /// The replication status. Sent every 100 ms unless idle, and immediately when a field of
    /// [`ReplicationFacts`] changes.
    Replication(ReplicationFacts),
    /// The command thread has paused writes, as [`FromBus::Pause`] requested.
    WritesPaused {
        /// Offset of the effect log; no write follows it until the pause ends.
        offset: u64,
    },
    /// The data is loaded. Sent once.
    Booted {
        /// The durable mark says that this node held data.
        has_data_mark: bool,
        /// Keys after loading.
        keys: u64,
    },
    /// nodes.conf of this ticket is durable.
    Persisted {
        /// Ticket of `ToNodesConf::Keep`.
        ticket: Ticket,
    },
    /// nodes.conf of this ticket could not be made durable.
    PersistFailed {
        /// Ticket of `ToNodesConf::Keep`.
        ticket: Ticket,
    },
    /// The disk thread's answer to `ToDisk::Fence`.
    Fenced {
        /// The token.
        token: u64,
        /// It is durable; otherwise it could not be written.
        durable: bool,
    },
    /// A name was looked up.
    Resolved {
        /// Who announced the name.
        node: NodeId,
        /// Its address, if it has one.
        ip: Option<IpAddr>,
    },
    /// Messages published by local clients, to forward to the other nodes.
    Published(Vec<Published>),
    /// The configuration changed; the newest one is in `Shared`.
    Reconfigured,
    /// SIGTERM or SHUTDOWN: switch over to an in-sync replica. Answered by [`FromBus::HandOver`].
    Leave {
        /// How long the switchover may take.
        deadline_ms: u64,
    },
}

/// The requester, which receives the reply.
pub enum Asker {
    /// A client of the command thread.
    Client(AnswerToken),
    /// A connection of the control port, by its number.
    Control(u64),
    /// The command thread, claiming slots that were imported on that connection.
    Import(client_id::ClientId),
    /// A thread that waits for it.
    Thread(mpsc::Sender<Result<Reply, String>>),
}

/// A command of the control port about a standby, with its term.
#[derive(Debug)]
pub enum StandbyRequest {
    /// `HOLDFAST SEAL`: every node of the demoted cluster refuses writes.
    Seal(String),
    /// `HOLDFAST PROMOTE`.
    Promote(String),
}

/// A message from the bus thread to the command thread.
pub enum FromBus {
    /// The new slot map.
    Routing(Arc<SlotMap>),
    /// This node's new role.
    Role(RoleChange),
    /// What durable mode requires has changed.
    CommitRules(CommitRules),
    /// The write lease was regained after it had expired, or it has become required or no longer
    /// required.
    Leave {
        /// True if writes are acknowledged only under a lease.
        is_needed: bool,
    },
    /// Keys of these slots belong to others now: delete them.
    DropSlots(SlotSet),
    /// Stop or allow writes; a stop is answered by [`ToBus::WritesPaused`].
    Pause(Pause),
    /// Report replication at once when the applied offset reaches this.
    WatchOffset(u64),
    /// Clients of other nodes published.
    Published(Vec<Published>),
    /// CLUSTER RESET of a replica: delete all keys.
    FlushAll,
    /// The result of the switchover that [`ToBus::Leave`] requested.
    HandOver(SwitchoverResult),
    /// Count keys for a command, and hold writes to the slots until [`FromBus::CountUsed`].
    /// Answered by [`ToBus::KeysCounted`].
    CountKeys {
        /// The query's number.
        question: u64,
        /// The slots to count.
        slots: SlotSet,
    },
    /// The command of that [`FromBus::CountKeys`] has been executed or refused.
    CountUsed {
        /// The query's number.
        question: u64,
    },
    /// Sets `availability-zone`. Answered by [`ToBus::ExternalSet`].
    Zone {
        /// Its name.
        zone: String,
        /// The connection that waits.
        connection: u64,
    },
    /// Sets this node's address for external clients, as requested on the control port. Answered by
    /// [`ToBus::ExternalSet`].
    External {
        /// `host:port`, or empty for none.
        address: String,
        /// `external-port`.
        port: u16,
        /// The connection that waits.
        connection: u64,
    },
    /// A migration's request to the keyspace. Goes to [`crate::engine::migration::on_request`].
    Keys(migration::KeyRequest),
    /// Answered with [`ToBus::ExternalSet`].
    Standby {
        /// The command.
        request: StandbyRequest,
        /// The control connection that waits for the reply.
        connection: u64,
    },
}
