//! Messages between the command thread, the bus thread and the threads of slot migrations.
//!
//! The protocol is described in [`crate::engine::migration`].

pub(crate) mod flow_control;
pub(crate) mod progress;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{self, Sender};

use holdfast_store::Limits;
use holdfast_wire::id::NodeId;
use holdfast_wire::resp::Value;
use holdfast_wire::slot::SlotSet;

use super::disk::SnapshotEntry;
use super::reply::{AnswerToken, CommandError};

/// The error code of a claim that could not be persisted. It is retried, and may still take effect.
pub(crate) const UNSURE: &str = "UNSURE";
use crate::base::client_id::ClientId;
use crate::net::peer;
use crate::net::restore::PackedKey;

/// A command that starts, lists or cancels migration jobs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MigrationCommand {
    /// `CLUSTER MIGRATESLOTS`: one job for each pair.
    Start(Vec<(SlotSet, NodeId)>),
    /// `CLUSTER GETSLOTMIGRATIONS`.
    List,
    /// `CLUSTER CANCELSLOTMIGRATIONS`.
    Cancel,
}

impl MigrationCommand {
    /// Parses the arguments after `CLUSTER`. `None` for any other subcommand.
    pub(crate) fn parse(args: &[&[u8]]) -> Option<Result<Self, String>> {
        let (name, rest) = args.split_first()?;
        let alone = |command: Self, name: &str| match rest {
            [] => Ok(command),
            _ => Err(format!("ERR wrong number of arguments for 'cluster|{name}' command")),
        };
        match name.to_ascii_lowercase().as_slice() {
            b"migrateslots" => Some(parse_start(rest).map_err(|error| error.0.into_owned())),
            b"getslotmigrations" => Some(alone(Self::List, "getslotmigrations")),
            b"cancelslotmigrations" => Some(alone(Self::Cancel, "cancelslotmigrations")),
            _ => None,
        }
    }
}

/// `SLOTSRANGE start end [start end ...] NODE id`, once or more.
fn parse_start(args: &[&[u8]]) -> Result<MigrationCommand, CommandError> {
    if args.is_empty() {
        return Err(CommandError::wrong_arity("cluster|migrateslots"));
    }
    let mut parts: Vec<(SlotSet, NodeId)> = Vec::new();
    let mut rest = args;
    while let Some((arg, behind)) = rest.split_first() {
        // valkey-cli 9.1.0 sends the keyword with a terminating zero byte.
        if !arg.strip_suffix(b"\0").unwrap_or(arg).eq_ignore_ascii_case(b"slotsrange") {
            return Err(CommandError::SYNTAX);
        }
        let end = behind.iter().position(|arg| arg.eq_ignore_ascii_case(b"node"));
        let (ranges, tail) = behind.split_at(end.ok_or(CommandError::SYNTAX)?);
        if ranges.is_empty() || ranges.len() % 2 == 1 {
            return Err(CommandError::SYNTAX);
        }
        let slots = holdfast_cluster::command::parse::slot_ranges(ranges)
            .map_err(|error| CommandError::text(error.to_string()))?;
        let id = tail.get(1).ok_or(CommandError::SYNTAX)?;
        let node = NodeId::from_ascii(id).map_err(|_| {
            CommandError::text(format!("ERR unknown node {}", String::from_utf8_lossy(id)))
        })?;
        if parts.iter().any(|(other, _)| other.intersects(&slots)) {
            return Err(CommandError::new("ERR a slot is specified more than once"));
        }
        parts.push((slots, node));
        rest = tail.get(2..).unwrap_or_default();
    }
    Ok(MigrationCommand::Start(parts))
}

/// A request to the command thread from a migration's thread or the bus thread.
pub enum KeyRequest {
    /// Export all keys of these slots, and all later changes to them.
    Export {
        /// Number of the job.
        job: u64,
        /// The slots.
        slots: SlotSet,
        /// Gets the stream.
        feed: mpsc::Sender<ExportChunk>,
        /// Counts the bytes in flight.
        flow: Arc<flow_control::Flow>,
        /// Receives the number of keys and the encoding limits, or an error.
        reply: mpsc::Sender<Result<(u64, Limits), String>>,
    },
    /// There is room for more of the stream.
    Look,
    /// Stop serving the job's slots.
    Close {
        /// Number of the job.
        job: u64,
    },
    /// Serve them again. The stream continues.
    Open {
        /// Number of the job.
        job: u64,
        /// Slots that a previous incarnation of this node closed.
        slots: SlotSet,
    },
    /// The job needs nothing more.
    End {
        /// Number of the job.
        job: u64,
    },
    /// A previous incarnation permitted another node to claim these slots. They are not served
    /// until [`KeyRequest::Open`].
    Hold(SlotSet),
    /// Whether the replicas know that another node may claim these slots.
    WhoHeard {
        /// The slots.
        slots: SlotSet,
        /// Gets the answer.
        reply: mpsc::Sender<ReplicaAcks>,
    },
    /// Count the keys left in these slots. A replica answers 0, because its primary decides.
    Count {
        /// The slots.
        slots: SlotSet,
        /// Gets the number.
        reply: mpsc::Sender<u64>,
    },
    /// The result of claiming the slots that were imported on that connection.
    Claimed {
        /// The connection.
        client: ClientId,
        /// Whether the claim succeeded. An error is final unless its code is `UNSURE`.
        result: Result<(), String>,
    },
    /// A step of `HOLDFAST MOVEKEYS`.
    Drain(DrainRequest),
    /// A MIGRATE has finished.
    Delivered {
        /// The lock.
        lock: u64,
        /// Indexes of the keys to delete.
        arrived: Vec<usize>,
        /// The client's reply.
        token: AnswerToken,
        /// An error, or OK.
        result: Result<(), String>,
        /// The connection, when it can be used again.
        connection: Option<IdleConnection>,
    },
}

/// A connection of MIGRATE that can be used again.
pub struct IdleConnection(pub(crate) peer::Target, pub(crate) Box<peer::Peer>);

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Option<Result<MigrationCommand, String>> {
        MigrationCommand::parse(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>())
    }

    #[test]
    fn several_ranges_and_several_targets_fit_in_one_command() {
        let (a, b) = ("aa".repeat(20), "bb".repeat(20));
        let line = format!("MIGRATESLOTS SLOTSRANGE 0 5 8 9 NODE {a} slotsrange 6 6 node {b}");
        let Some(Ok(MigrationCommand::Start(parts))) = read(&line) else {
            panic!("{:?}", read(&line))
        };
        assert_eq!(parts[0].0.ranges(), [(0, 5), (8, 9)]);
        assert_eq!(parts[1].0.ranges(), [(6, 6)]);
        assert_eq!(parts[1].1.to_string(), b);
    }

    #[test]
    fn what_makes_no_sense_is_refused() {
        let a = "aa".repeat(20);
        for line in [
            "migrateslots".to_owned(),
            "migrateslots SLOTSRANGE 0 5".to_owned(),
            format!("migrateslots SLOTSRANGE NODE {a}"),
            format!("migrateslots SLOTSRANGE 0 NODE {a}"),
            format!("migrateslots SLOTSRANGE 5 0 NODE {a}"),
            format!("migrateslots SLOTSRANGE 0 16384 NODE {a}"),
            format!("migrateslots SLOTSRANGE 0 5 NODE {a} SLOTSRANGE 5 6 NODE {a}"),
            format!("migrateslots SLOTSRANGE 0 5 NODE {a} more"),
            "migrateslots SLOTSRANGE 0 5 NODE xyz".to_owned(),
            "getslotmigrations now".to_owned(),
        ] {
            assert!(matches!(read(&line), Some(Err(_))), "{line}");
        }
        assert_eq!(read("cancelslotmigrations"), Some(Ok(MigrationCommand::Cancel)));
        assert_eq!(read("nodes"), None);
    }
}

/// Which replicas know that another node may claim the slots.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaAcks {
    /// Every replica that could take this node's place.
    ByAll,
    /// One of them is in a full sync, and learns of it afterwards.
    BySomeSoon,
    /// One of them is alive but not replicating from this node. Holds its ID, if known.
    NotByAll(Option<NodeId>),
}

/// What the job's thread receives, in the order in which the target must apply it.
#[derive(Debug)]
pub enum ExportChunk {
    /// Keys with their values.
    Keys(Vec<SnapshotEntry>, usize),
    /// Small keys that commands have read. Clients control their rate, so they count as changes.
    /// Counted as keys, they could stall the snapshot walk forever.
    Read(Vec<SnapshotEntry>, usize),
    /// Effects of the log, as requests.
    Effects(usize, Vec<u8>),
    /// The source's function libraries, at the start and whenever they change.
    Libraries(Libraries),
    /// Every key of the snapshot has been sent.
    Walked,
    /// The slots are closed: no effect follows.
    Last,
    /// The data sent so far is invalid, for this reason.
    Spoilt(&'static str),
}

/// The name of the connection that copies libraries. A standby or an import without a peer password
/// has nothing else to tell it from a client's.
pub(crate) const LIBRARY_COPY: &[u8] = b"holdfast-library-copy";

/// The code of libraries, by name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Libraries(pub(crate) BTreeMap<String, Arc<[u8]>>);

impl Libraries {
    /// Reads the RESP2 reply of `FUNCTION LIST WITHCODE`.
    pub(crate) fn parse(reply: &Value) -> Option<Self> {
        let library = |entry: &Value| {
            let (fields, _) = entry.as_array()?.as_chunks::<2>();
            let field = |wanted: &[u8]| {
                fields.iter().find(|[name, _]| name.as_bytes() == Some(wanted))?[1].as_bytes()
            };
            let name = String::from_utf8_lossy(field(b"library_name")?).into_owned();
            Some((name, Arc::from(field(b"library_code")?)))
        };
        reply.as_array()?.iter().map(library).collect::<Option<_>>().map(Self)
    }
}

/// Keys that are locked until [`DrainRequest::Finish`].
pub struct DrainBatch {
    pub(crate) lock: u64,
    pub(crate) db: usize,
    pub(crate) keys: Vec<PackedKey>,
    /// Keys that a failed batch may have left on the target, and that were since deleted here.
    pub(crate) deleted: Vec<Vec<u8>>,
}

/// A request from the MOVEKEYS thread to the command thread.
pub enum DrainRequest {
    /// Lock and pack the next keys of these slots.
    Take {
        /// The slots; those that are not MIGRATING to the target are skipped.
        slots: SlotSet,
        /// Who imports them.
        target: NodeId,
        /// Gets the batch; none when no key can be moved now.
        reply: Sender<Option<DrainBatch>>,
    },
    /// Unlock a batch.
    Finish {
        /// Its lock.
        lock: u64,
        /// The number of its keys. Even after a failure, the target may have any of them.
        count: usize,
        /// They are replicated there, and can be deleted here.
        is_safe: bool,
    },
}
