//! The requests of a reconcile, and the commands that each step sends to nodes. Pure.

use std::fmt;

use holdfast_wire::id::NodeId;
use holdfast_wire::slot::SlotSet;

use crate::api::{Carried, FINALIZER, RedisCluster, RedisClusterStatus};
use crate::plan::{Address, FailoverMode, SlotRepair, Step};
use crate::report::EventNote;
use crate::resources::EXTERNAL_PORT;

/// What is performed, logged and counted as one.
pub(super) enum Effect<'a> {
    /// One of the commands of a step for nodes.
    Command(NodeCommand),
    /// Any other step.
    Step(&'a Step),
    Status(&'a RedisClusterStatus),
    Event(&'a EventNote),
}

/// A command to a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NodeCommand {
    /// The node that gets the command.
    pub at: Address,
    /// The command name and its arguments.
    pub words: Vec<String>,
    /// Prefixes of error replies that mean there is nothing left to do.
    pub already: &'static [&'static str],
}

impl Effect<'_> {
    /// The released value of the metrics' label `effect`.
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Command(_) => "Order",
            Self::Event(_) => "Publish",
            Self::Status(_) => "Status",
            Self::Step(step) => match step {
                Step::Record(_) => "Status",
                Step::Apply(_) | Step::ApplyConnection(_) => "Apply",
                Step::CreateSecret(_) => "CreateSecret",
                Step::SetOwner { .. } => "Owner",
                Step::LabelRole { .. } => "Label",
                Step::PatchMetadata(_) | Step::Resize(_) => "Metadata",
                Step::RefreshMounts { .. } => "Refresh",
                Step::GrowVolume { .. } => "Grow",
                Step::PatchStatefulSet(_) => "PatchSet",
                Step::Backup(_) => "Backup",
                Step::User(_) => "User",
                Step::AddFinalizer | Step::RemoveFinalizer => "Finalizers",
                Step::Annotate { .. } => "Annotate",
                _ => "Delete",
            },
        }
    }
}

/// For the log, without any secrets.
impl fmt::Display for Effect<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Command(command) => f.write_str(&command.describe()),
            Self::Step(step) => step.fmt(f),
            Self::Status(_) => f.write_str("write the status"),
            Self::Event(event) => write!(f, "publish the event {}", event.reason),
        }
    }
}

impl NodeCommand {
    /// Truncated, because slot lists can be long.
    pub(crate) fn describe(&self) -> String {
        let line = self.words.join(" ");
        let more = if line.chars().count() > 120 { "..." } else { "" };
        format!("send {line:.120}{more} to {}", self.at.pod)
    }
}

/// Empty for a step that goes to the API server or to an agent.
pub(crate) fn node_commands(step: &Step) -> Vec<NodeCommand> {
    match step {
        Step::Adopt { on, former } => vec![command(on, &["HOLDFAST", "ADOPT", former])],
        Step::Meet { on, other, port, bus_port } => {
            let (port, bus_port) = (port.to_string(), bus_port.to_string());
            vec![command(on, &["CLUSTER", "MEET", &other.ip, &port, &bus_port])]
        }
        Step::Forget { on, node_id } | Step::GiveUp { on, node_id, .. } => {
            let id = node_id.to_string();
            vec![command_or(on, &["CLUSTER", "FORGET", &id], &["ERR Unknown node"])]
        }
        Step::Abandon { on, node_id } => abandon(on, &node_id.to_string()),
        Step::AcceptLoss { on } => vec![command(on, &["HOLDFAST", "ACCEPT-LOSS"])],
        Step::Seal { on, term } => vec![command(on, &["HOLDFAST", "SEAL", term])],
        Step::Promote { on, term } => vec![command(on, &["HOLDFAST", "PROMOTE", term])],
        Step::SetVoters { on, arbiters } => vec![voters(on, *arbiters)],
        Step::SetConfigEpoch { on, epoch } => set_config_epoch(on, *epoch),
        Step::AddSlots { on, slots, lost } => {
            let add = command_of(on, ["CLUSTER", "ADDSLOTSRANGE"], bounds(slots), []);
            // A former owner may still return, and its claim must not have the higher epoch.
            let outdo = lost.then(|| command(on, &["CLUSTER", "BUMPEPOCH"]));
            outdo.into_iter().chain([add]).collect()
        }
        Step::FreeSlots { on, node_id, .. } if on.node_id == *node_id => {
            vec![command(on, &["CLUSTER", "FLUSHSLOTS"])]
        }
        Step::FreeSlots { on, slots, .. } => {
            vec![command_of(on, ["CLUSTER", "DELSLOTSRANGE"], bounds(slots), [])]
        }
        Step::Replicate { on, primary_id } => {
            vec![command(on, &["CLUSTER", "REPLICATE", &primary_id.to_string()])]
        }
        Step::Failover { on, mode, .. } => vec![failover(on, *mode)],
        Step::DeclareDead { on, node_id, boot_id, config_epoch, .. } => {
            let (id, epoch) = (node_id.to_string(), config_epoch.to_string());
            on.iter().map(|at| command(at, &["HOLDFAST", "DEAD", &id, boot_id, &epoch])).collect()
        }
        Step::Release { on } => vec![command(on, &["HOLDFAST", "RELEASE"])],
        Step::SetZone { on, zone } => vec![command(on, &["HOLDFAST", "ZONE", zone])],
        Step::TellExternal { on, address } => vec![external(on, address)],
        Step::MigrateSlots { source, target, slots } => {
            let target = ["NODE".to_owned(), target.to_string()];
            let args = ["SLOTSRANGE".to_owned()].into_iter().chain(bounds(slots)).collect();
            vec![command_of(source, ["CLUSTER", "MIGRATESLOTS"], args, target)]
        }
        Step::RepairSlots { on, slots, action } => repair(on, slots, *action),
        Step::CancelMigrations { source } => vec![cancel_migrations(source)],
        _ => Vec::new(),
    }
}

fn abandon(on: &Address, id: &str) -> Vec<NodeCommand> {
    let both = [["HOLDFAST", "SUPERSEDE", id], ["CLUSTER", "FORGET", id]];
    both.map(|args| command_or(on, &args, &[])).into()
}

fn cancel_migrations(on: &Address) -> NodeCommand {
    command_or(on, &["CLUSTER", "CANCELSLOTMIGRATIONS"], &["ERR No migrations ongoing"])
}

fn voters(on: &Address, arbiters: Option<[NodeId; 3]>) -> NodeCommand {
    let ids = arbiters.map(|ids| ids.map(|id| id.to_string()).to_vec());
    command_of(on, ["HOLDFAST", "VOTERS"], ids.unwrap_or(vec!["PRIMARIES".to_owned()]), [])
}

fn set_config_epoch(on: &Address, epoch: u64) -> Vec<NodeCommand> {
    // Only an optimization: nodes that have already met resolve their epochs themselves.
    let is_late =
        &["ERR The user can assign a config epoch only", "ERR Node config epoch is already"];
    vec![command_or(on, &["CLUSTER", "SET-CONFIG-EPOCH", &epoch.to_string()], is_late)]
}

/// Claiming and announcing use only commands that every version of the node has.
fn repair(at: &Address, slots: &SlotSet, action: SlotRepair) -> Vec<NodeCommand> {
    let ranged = |head: &[&str]| {
        let args = head.iter().map(|arg| (*arg).to_owned()).chain(bounds(slots)).collect();
        NodeCommand { at: at.clone(), words: args, already: &[] }
    };
    let set = |change, id: NodeId| ranged(&["HOLDFAST", "SETSLOTS", change, &id.to_string()]);
    let bump = command(at, &["CLUSTER", "BUMPEPOCH"]);
    match action {
        // The epoch comes last: it makes other nodes forget slots that this one no longer claims.
        SlotRepair::Claim { is_assigned } => {
            let unassign = is_assigned.then(|| ranged(&["CLUSTER", "DELSLOTSRANGE"]));
            unassign.into_iter().chain([ranged(&["CLUSTER", "ADDSLOTSRANGE"]), bump]).collect()
        }
        SlotRepair::Announce => vec![bump],
        SlotRepair::Import { from, knows_owner } => {
            let correct = (!knows_owner).then(|| set("NODE", from));
            correct.into_iter().chain([set("IMPORTING", from)]).collect()
        }
        SlotRepair::Migrate { to } => vec![set("MIGRATING", to)],
        SlotRepair::MoveKeys { to } => vec![ranged(&["HOLDFAST", "MOVEKEYS", &to.to_string()])],
        SlotRepair::Take => vec![set("NODE", at.node_id)],
        SlotRepair::Close => vec![ranged(&["HOLDFAST", "SETSLOTS", "STABLE"])],
    }
}

fn external(at: &Address, address: &str) -> NodeCommand {
    let port = EXTERNAL_PORT.to_string();
    let args = if address.is_empty() { vec!["-"] } else { vec![address, &*port] };
    command(at, &[&["HOLDFAST", "EXTERNAL"], &args[..]].concat())
}

fn failover(at: &Address, mode: FailoverMode) -> NodeCommand {
    match mode {
        FailoverMode::Graceful => command(at, &["CLUSTER", "FAILOVER"]),
        FailoverMode::Force => command(at, &["CLUSTER", "FAILOVER", "FORCE"]),
        FailoverMode::Takeover => command(at, &["CLUSTER", "FAILOVER", "TAKEOVER"]),
    }
}

fn command(at: &Address, args: &[&str]) -> NodeCommand {
    command_or(at, args, &[])
}

fn command_or(at: &Address, args: &[&str], already: &'static [&'static str]) -> NodeCommand {
    let args = args.iter().map(|w| (*w).to_owned()).collect();
    NodeCommand { at: at.clone(), words: args, already }
}

fn command_of(
    at: &Address,
    head: [&str; 2],
    middle: Vec<String>,
    tail: impl IntoIterator<Item = String>,
) -> NodeCommand {
    let args = head.map(str::to_owned).into_iter().chain(middle).chain(tail).collect();
    NodeCommand { at: at.clone(), words: args, already: &[] }
}

/// The first and last slot of each range, as command arguments.
fn bounds(slots: &SlotSet) -> Vec<String> {
    slots.ranges().into_iter().flat_map(|(from, to)| [from.to_string(), to.to_string()]).collect()
}

/// The whole list of finalizers after this step.
pub(crate) fn finalizers(object: &RedisCluster, step: &Step) -> Vec<String> {
    let mut names = object.metadata.finalizers.clone().unwrap_or_default();
    names.retain(|name| name != FINALIZER);
    if *step == Step::AddFinalizer {
        names.push(FINALIZER.to_owned());
    }
    names
}

/// The current status with the carried values replaced.
pub(crate) fn recorded(object: &RedisCluster, carried: &Carried) -> RedisClusterStatus {
    let mut status = object.status.clone().unwrap_or_default();
    record(&mut status, carried);
    status
}

/// Writes the carried values into a status.
pub(super) fn record(status: &mut RedisClusterStatus, carried: &Carried) {
    status.cluster_id = carried.cluster_id.clone().unwrap_or_default();
    let version = carried.template_version.and_then(|v| i32::try_from(v).ok());
    status.template_version = version.unwrap_or_default();
    status.node_image = carried.node_image.clone().unwrap_or_default();
    status.restart.clone_from(&carried.restart);
    status.formed = carried.formed;
    status.healing_since_ms = carried.healing_since_ms;
    status.arbiters_by_default = carried.arbiters_by_default;
    status.defaults.clone_from(&carried.defaults);
    status.storage.clone_from(&carried.storage);
}

#[cfg(test)]
mod tests;
