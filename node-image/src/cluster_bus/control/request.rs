//! Parses the requests of the control port into a [`ControlCommand`] or an error, without I/O.

use holdfast_cluster::command::parse::slot_ranges;
use holdfast_cluster::command::{ParseError, parse as parse_cluster};
use holdfast_cluster::{ClusterCommand, SlotChange, host_and_port};
use holdfast_wire::id::{BootId, ClusterId, NodeId};
use holdfast_wire::slot::SlotSet;
use holdfast_wire::top::SECONDS_MAX;

use crate::messages::bus::StandbyRequest;
use crate::messages::migration;
use crate::messages::reply::CommandError;

/// A parsed request.
#[derive(Debug)]
pub(crate) enum ControlRequest<'a> {
    /// `AUTH user password`.
    Auth {
        /// The user; there is only `holdfast`.
        user: &'a [u8],
        /// The password.
        password: &'a [u8],
    },
    /// `HOLDFAST FENCE token`.
    Fence(u64),
    /// Anything else.
    Command(ControlCommand),
}

/// A command to execute.
#[derive(Debug)]
pub(crate) enum ControlCommand {
    /// `PING`.
    Ping,
    /// `HOLDFAST STATE`.
    State,
    /// `HOLDFAST STATE BRIEF`.
    BriefState,
    /// `HOLDFAST TRAFFIC`.
    Traffic,
    /// `HOLDFAST TOP seconds`.
    Top(u64),
    /// `HOLDFAST FENCE` with a token that is not durable yet.
    Fence(u64),
    /// `HOLDFAST DEAD node boot-id config-epoch`.
    Dead {
        /// The node.
        node: NodeId,
        /// The incarnation that has ended. `None` if the operator never saw one.
        boot_id: Option<BootId>,
        /// The configuration epoch that the operator saw.
        config_epoch: u64,
    },
    /// `HOLDFAST SEAL term` and `HOLDFAST PROMOTE term`.
    Standby(StandbyRequest),
    /// `HOLDFAST RELEASE`: SIGTERM need not wait for another copy of the shard.
    Release,
    /// `HOLDFAST ZONE name`: sets `availability-zone`.
    Zone(String),
    /// `HOLDFAST EXTERNAL host:port own-port`: the node's address for external clients, and the
    /// local port on which they arrive. `HOLDFAST EXTERNAL -` removes it.
    External {
        /// `host:port`, or empty for none.
        address: String,
        /// `external-port`; 0 for none.
        port: u16,
    },
    /// A CLUSTER command, or a `HOLDFAST` command for the cluster state machine.
    Cluster(ClusterCommand),
    /// `CLUSTER MIGRATESLOTS` and related commands.
    Migration(migration::MigrationCommand),
    /// `HOLDFAST MOVEKEYS target start end [start end ...]`.
    MoveKeys {
        /// The node that imports the slots.
        target: NodeId,
        /// The slots.
        slots: SlotSet,
    },
}

impl ControlCommand {
    /// True if it would give slots or their keys to another node.
    pub(crate) fn moves_slots(&self) -> bool {
        match self {
            Self::Cluster(ClusterCommand::SetSlots { change, .. }) => {
                matches!(change, SlotChange::Migrating(_) | SlotChange::Importing(_))
            }
            Self::Migration(command) => {
                matches!(command, migration::MigrationCommand::Start(_))
            }
            other => matches!(other, Self::MoveKeys { .. }),
        }
    }

    /// True for mutating commands, which a deposed operator must not run.
    pub(crate) fn changes_something(&self) -> bool {
        use ClusterCommand::{
            CountFailureReports, Info, Links, MyId, MyShardId, Nodes, Replicas, Shards, Slots,
        };
        match self {
            Self::Ping
            | Self::State
            | Self::BriefState
            | Self::Traffic
            | Self::Top(_)
            | Self::Fence(_)
            // No later operator can take back the deletion that it reports.
            | Self::Release
            | Self::Migration(migration::MigrationCommand::List) => false,
            Self::Dead { .. }
            | Self::External { .. }
            | Self::Zone(_)
            | Self::Standby(_)
            | Self::Migration(_)
            | Self::MoveKeys { .. } => true,
            Self::Cluster(command) => !matches!(
                command,
                CountFailureReports(_)
                    | Info
                    | Links
                    | MyId
                    | MyShardId
                    | Nodes
                    | Replicas(_)
                    | Shards
                    | Slots
            ),
        }
    }
}

/// Parses a request. The error is the text of the reply.
pub(crate) fn parse<'a>(args: &[&'a [u8]]) -> Result<ControlRequest<'a>, CommandError> {
    let Some((name, rest)) = args.split_first() else {
        return Err(CommandError::new("ERR empty request"));
    };
    match name.to_ascii_lowercase().as_slice() {
        b"auth" => match rest {
            [user, password] => Ok(ControlRequest::Auth { user, password }),
            _ => Err(CommandError::wrong_arity("auth")),
        },
        b"ping" => Ok(ControlRequest::Command(ControlCommand::Ping)),
        b"holdfast" => holdfast(rest),
        b"cluster" => cluster(rest).map(ControlRequest::Command),
        _ => Err(CommandError::text(format!(
            "ERR unknown command '{}' on the control port",
            shown(name)
        ))),
    }
}

fn shown(arg: &[u8]) -> String {
    String::from_utf8_lossy(arg).chars().take(128).collect()
}

fn number(arg: &[u8]) -> Result<u64, CommandError> {
    let number = std::str::from_utf8(arg).ok().and_then(|text| text.parse().ok());
    number.ok_or(CommandError::NOT_AN_INTEGER)
}

/// `HOLDFAST VOTERS PRIMARIES`, or `HOLDFAST VOTERS id id id`.
fn voters(args: &[&[u8]]) -> Result<ControlCommand, CommandError> {
    let arbiters = match args {
        [arg] if arg.eq_ignore_ascii_case(b"primaries") => None,
        ids => {
            let ids = ids.iter().map(|id| node_id(id)).collect::<Result<Vec<_>, _>>()?;
            let error =
                CommandError::new("ERR expected PRIMARIES, or the IDs of three different arbiters");
            Some(holdfast_wire::voters::arbiters(ids).ok_or(error)?)
        }
    };
    Ok(ControlCommand::Cluster(ClusterCommand::Voters(arbiters)))
}

fn holdfast<'a>(args: &[&'a [u8]]) -> Result<ControlRequest<'a>, CommandError> {
    let Some((name, rest)) = args.split_first() else {
        return Err(CommandError::wrong_arity("holdfast"));
    };
    match (name.to_ascii_lowercase().as_slice(), rest) {
        (b"state", []) => Ok(ControlRequest::Command(ControlCommand::State)),
        (b"state", [form]) if form.eq_ignore_ascii_case(b"brief") => {
            Ok(ControlRequest::Command(ControlCommand::BriefState))
        }
        (b"state", _) => Err(CommandError::wrong_arity("holdfast|state")),
        (b"traffic", []) => Ok(ControlRequest::Command(ControlCommand::Traffic)),
        (b"traffic", _) => Err(CommandError::wrong_arity("holdfast|traffic")),
        (b"top", [seconds]) => match number(seconds)? {
            seconds @ 1..=SECONDS_MAX => Ok(ControlRequest::Command(ControlCommand::Top(seconds))),
            _ => {
                Err(CommandError::text(format!("ERR seconds must be between 1 and {SECONDS_MAX}")))
            }
        },
        (b"top", _) => Err(CommandError::wrong_arity("holdfast|top")),
        (b"fence", [token]) => Ok(ControlRequest::Fence(number(token)?)),
        (b"fence", _) => Err(CommandError::wrong_arity("holdfast|fence")),
        (b"dead", [node, boot_id, config_epoch]) => dead(node, boot_id, config_epoch),
        (b"dead", _) => Err(CommandError::wrong_arity("holdfast|dead")),
        (b"adopt", [cluster]) => {
            let former = ClusterId::from_ascii(cluster)
                .map_err(|error| CommandError::text(format!("ERR {error}")))?;
            Ok(ControlRequest::Command(ControlCommand::Cluster(ClusterCommand::Adopt(former))))
        }
        (b"adopt", _) => Err(CommandError::wrong_arity("holdfast|adopt")),
        (b"supersede", [id]) => Ok(ControlRequest::Command(ControlCommand::Cluster(
            ClusterCommand::Supersede(node_id(id)?),
        ))),
        (b"accept-loss", []) => {
            Ok(ControlRequest::Command(ControlCommand::Cluster(ClusterCommand::AcceptLoss)))
        }
        (b"release", []) => Ok(ControlRequest::Command(ControlCommand::Release)),
        (b"voters", ids) => voters(ids).map(ControlRequest::Command),
        (b"zone", [zone]) => Ok(ControlRequest::Command(ControlCommand::Zone(
            String::from_utf8_lossy(zone).into_owned(),
        ))),
        (b"seal", [term]) => Ok(standby(StandbyRequest::Seal, term)),
        (b"promote", [term]) => Ok(standby(StandbyRequest::Promote, term)),
        (b"zone", _) => Err(CommandError::wrong_arity("holdfast|zone")),
        (b"external", [b"-"]) => Ok(ControlRequest::Command(ControlCommand::External {
            address: String::new(),
            port: 0,
        })),
        (b"external", [address, port]) => external(address, port).map(ControlRequest::Command),
        (b"external", _) => Err(CommandError::wrong_arity("holdfast|external")),
        (b"setslots", [action, rest @ ..]) => set_slots(action, rest).map(ControlRequest::Command),
        (b"setslots", _) => Err(CommandError::wrong_arity("holdfast|setslots")),
        (b"movekeys", [target, ranges @ ..]) => {
            Ok(ControlRequest::Command(ControlCommand::MoveKeys {
                target: node_id(target)?,
                slots: slots(ranges)?,
            }))
        }
        (b"movekeys", _) => Err(CommandError::wrong_arity("holdfast|movekeys")),
        _ => {
            Err(CommandError::text(format!("ERR unknown subcommand '{}' of HOLDFAST", shown(name))))
        }
    }
}

fn standby<'a>(request: fn(String) -> StandbyRequest, term: &[u8]) -> ControlRequest<'a> {
    ControlRequest::Command(ControlCommand::Standby(request(shown(term))))
}

fn node_id(arg: &[u8]) -> Result<NodeId, CommandError> {
    NodeId::from_ascii(arg).map_err(|error| CommandError::text(format!("ERR {error}")))
}

fn slots(ranges: &[&[u8]]) -> Result<SlotSet, CommandError> {
    if ranges.is_empty() {
        return Err(CommandError::new("ERR at least one slot range is required"));
    }
    slot_ranges(ranges).map_err(|error| CommandError::text(error.to_string()))
}

/// `HOLDFAST SETSLOTS (IMPORTING id | MIGRATING id | NODE id | STABLE) start end [start end ...]`:
/// `CLUSTER SETSLOT` for many slots, with one write of nodes.conf.
fn set_slots(action: &[u8], rest: &[&[u8]]) -> Result<ControlCommand, CommandError> {
    let (change, ranges) = match (action.to_ascii_lowercase().as_slice(), rest) {
        (b"stable", ranges) => (SlotChange::Stable, ranges),
        (b"importing", [id, ranges @ ..]) => (SlotChange::Importing(node_id(id)?), ranges),
        (b"migrating", [id, ranges @ ..]) => (SlotChange::Migrating(node_id(id)?), ranges),
        (b"node", [id, ranges @ ..]) => (SlotChange::Node(node_id(id)?), ranges),
        _ => {
            return Err(CommandError::new(
                "ERR expected IMPORTING id, MIGRATING id, NODE id or STABLE",
            ));
        }
    };
    Ok(ControlCommand::Cluster(ClusterCommand::SetSlots { slots: slots(ranges)?, change }))
}

/// The boot id is `-` or empty when the operator never saw one.
fn dead<'a>(
    node: &[u8],
    boot_id: &[u8],
    config_epoch: &[u8],
) -> Result<ControlRequest<'a>, CommandError> {
    let node = node_id(node)?;
    let boot_id = match boot_id {
        b"" | b"-" => None,
        digits => Some(
            BootId::from_ascii(digits)
                .map_err(|error| CommandError::text(format!("ERR {error}")))?,
        ),
    };
    let config_epoch = number(config_epoch)?;
    Ok(ControlRequest::Command(ControlCommand::Dead { node, boot_id, config_epoch }))
}

fn external(address: &[u8], port: &[u8]) -> Result<ControlCommand, CommandError> {
    let address = String::from_utf8_lossy(address).into_owned();
    let port = u16::try_from(number(port)?).ok().filter(|port| *port > 0);
    match port.filter(|_| host_and_port(&address).is_some()) {
        Some(port) => Ok(ControlCommand::External { address, port }),
        None => Err(CommandError::new(
            "ERR expected host:port followed by the node's local port, or - for none",
        )),
    }
}

fn cluster(args: &[&[u8]]) -> Result<ControlCommand, CommandError> {
    if let Some(request) = migration::MigrationCommand::parse(args) {
        return request.map(ControlCommand::Migration).map_err(CommandError::text);
    }
    match parse_cluster(args) {
        Ok(command) => Ok(ControlCommand::Cluster(command)),
        Err(ParseError::Unknown(name)) => Err(CommandError::text(format!(
            "ERR unknown subcommand '{name}' of CLUSTER on the control port"
        ))),
        Err(error) => Err(CommandError::text(error.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<bool, String> {
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        match parse(&args).map_err(|error| error.0)? {
            ControlRequest::Command(command) => Ok(command.changes_something()),
            said => Err(format!("{said:?}")),
        }
    }

    #[test]
    fn reading_is_never_fenced_and_changing_always_is() {
        for line in ["HOLDFAST STATE", "cluster nodes", "CLUSTER SLOTS", "ping"] {
            assert_eq!(read(line), Ok(false), "{line}");
        }
        let id = "ab".repeat(20);
        for line in [
            "CLUSTER BUMPEPOCH".to_owned(),
            "cluster addslotsrange 0 5".to_owned(),
            format!("CLUSTER FORGET {id}"),
            format!("HOLDFAST DEAD {id} - 7"),
            format!("holdfast adopt {id}"),
            format!("HOLDFAST DEAD {id} {} 7", "cd".repeat(16)),
            format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 5 NODE {id}"),
            "CLUSTER CANCELSLOTMIGRATIONS".to_owned(),
            "HOLDFAST SETSLOTS STABLE 0 5".to_owned(),
            format!("HOLDFAST SETSLOTS IMPORTING {id} 0 5 9 9"),
            format!("HOLDFAST MOVEKEYS {id} 0 5"),
            "HOLDFAST ZONE a".to_owned(),
            "HOLDFAST EXTERNAL cache-0-0.example.com:30001 6381".to_owned(),
        ] {
            assert_eq!(read(&line), Ok(true), "{line}");
        }
        assert_eq!(read("CLUSTER GETSLOTMIGRATIONS"), Ok(false));
    }

    #[test]
    fn what_is_not_understood_is_named() {
        assert!(read("GET key").unwrap_err().contains("'GET'"));
        assert!(read("HOLDFAST DEAD x - 7").unwrap_err().starts_with("ERR failed to read an id"));
        assert!(read("HOLDFAST FENCE").unwrap_err().contains("holdfast|fence"));
        assert!(read("HOLDFAST EXTERNAL nowhere 6381").unwrap_err().contains("host:port"));
        assert!(read("HOLDFAST SETSLOTS NODE").unwrap_err().contains("NODE id"));
        assert!(read("HOLDFAST SETSLOTS STABLE").unwrap_err().contains("slot range"));
        assert!(read("CLUSTER FROB").unwrap_err().contains("'frob'"));
    }
}
