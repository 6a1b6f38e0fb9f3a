//! Messages to and from the bus thread.

use std::net::IpAddr;
use std::sync::{Arc, mpsc};

use holdfast_cluster::command::{ClusterCommand, Reply};
use holdfast_cluster::ready::SwitchoverResult;
use holdfast_cluster::{
    CommandFacts, Pause, Published, ReplicationFacts, RoleChange, SlotMap, Ticket,
};
use holdfast_wire::id::NodeId;
use holdfast_wire::slot::SlotSet;

use super::migration::{self, progress};
use super::reply::AnswerToken;
use crate::base::client_id;

/// What the bus thread is told.
pub enum ToBus {
    /// A CLUSTER command of a client or of a job.
    Command {
        /// Who gets the answer.
        asker: Asker,
        /// The command.
        command: ClusterCommand,
        /// What its rules need to know about the keyspace.
        facts: CommandFacts,
    },
    /// An order about slot migrations.
    Migration(Asker, migration::MigrationCommand),
    /// Slots begin to come here.
    Import(Arc<progress::Job>),
    /// DEBUG CLUSTERLINK KILL.
    CloseLinks {
        /// Who is on the far side.
        node: NodeId,
        /// The links that this node opened.
        to: bool,
        /// The links that the other node opened.
        from: bool,
    },
    /// DEBUG DROP-CLUSTER-PACKET-FILTER: packets of this type are not heard from now on.
    DropPackets(Option<u16>),
    /// DEBUG SLEEP: other nodes hear nothing for so long.
    Sleep(std::time::Duration),
    /// DEBUG MIGRATION-HOLD 4: nodes.conf is not written for so long.
    RestDisk(std::time::Duration),
    /// The core's answer to [`FromBus::External`].
    ExternalSet {
        /// The connection that waits for it.
        connection: u64,
        /// Why it could not be done.
        result: Result<(), String>,
    },
    /// The core's answer to [`FromBus::CountKeys`].
    KeysCounted {
        /// The question's number.
        question: u64,
        /// Facts, now complete.
        facts: CommandFacts,
    },
    /// How replication stands; at least every 100 ms, and at once when something changed that
    /// [`ReplicationFacts`] names.
    Replication(ReplicationFacts),
    /// The core takes no write any more, as [`FromBus::Pause`] asked.
    WritesPaused {
        /// Offset of the effect log; no write follows it until the pause ends.
        offset: u64,
    },
    /// The data was loaded; comes once.
    Booted {
        /// The durable mark says that this node held data.
        has_data_mark: bool,
        /// Keys after loading.
        keys: u64,
    },
    /// nodes.conf of this ticket is durable.
    Persisted {
        /// Ticket of `ToKeeper::Keep`.
        ticket: Ticket,
    },
    /// nodes.conf of this ticket could not be made durable.
    PersistFailed {
        /// Ticket of `ToKeeper::Keep`.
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
    /// Clients published: tell the other nodes.
    Published(Vec<Published>),
    /// The configuration changed; the newest one is in `Shared`.
    Reconfigured,
    /// SIGTERM or SHUTDOWN: hand over to a replica in sync. Answered by [`FromBus::HandOver`].
    Leave {
        /// How long the hand-over may take.
        deadline_ms: u64,
    },
}

/// Who asked, and so gets the answer.
pub enum Asker {
    /// A client of the core.
    Client(AnswerToken),
    /// A connection of the control port, by its number.
    Control(u64),
    /// The core itself, which claims slots that came on that connection.
    Import(client_id::ClientId),
    /// A thread that waits for it.
    Thread(mpsc::Sender<Result<Reply, String>>),
}

/// What the core hears from the bus thread.
pub enum FromBus {
    /// Who serves which slot from now on.
    Routing(Arc<SlotMap>),
    /// What this node is from now on.
    Role(RoleChange),
    /// The leave to acknowledge writes, which was missing, is there; or it is needed from now on,
    /// or no longer.
    Leave {
        /// Without it nothing is acknowledged.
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
    /// The hand-over that [`ToBus::Leave`] asked for came to its end.
    HandOver(SwitchoverResult),
    /// Count keys for a command of the control port; answered by [`ToBus::KeysCounted`].
    CountKeys {
        /// Number of the question.
        question: u64,
        /// The slots to count.
        slots: SlotSet,
    },
    /// Where clients from outside reach this node, by the control port's order; answered by
    /// [`ToBus::ExternalSet`].
    External {
        /// `host:port`, or empty for nowhere.
        address: String,
        /// `external-port`.
        port: u16,
        /// The connection that waits.
        connection: u64,
    },
    /// What a migration wants of the keyspace; goes to [`crate::engine::migration::on_order`].
    Keys(migration::KeyRequest),
}
