//! DEBUG CLUSTERLINK and DROP-CLUSTER-PACKET-FILTER: inject network faults between nodes.

use holdfast_store::number::parse_i64;
use holdfast_wire::id::NodeId;

use super::allowed;
use crate::commands::{CommandError, Ctx, Outcome};
use crate::messages::bus::ToBus;

fn in_cluster(ctx: &Ctx<'_>) -> Result<(), CommandError> {
    if ctx.core.is_cluster() {
        return Ok(());
    }
    Err(CommandError::new("ERR Debug option only available for cluster mode enabled setup!"))
}

/// `DEBUG CLUSTERLINK KILL TO|FROM|ALL node-id`
pub(super) fn cluster_link(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    allowed(ctx)?;
    let [_, _, kill, which, node] = args else { return Err(CommandError::SYNTAX) };
    in_cluster(ctx)?;
    let (to, from) = match which.to_ascii_lowercase().as_slice() {
        _ if !kill.eq_ignore_ascii_case(b"kill") => return Err(CommandError::SYNTAX),
        b"to" => (true, false),
        b"from" => (false, true),
        b"all" => (true, true),
        _ => return Err(CommandError::SYNTAX),
    };
    let unknown =
        || CommandError::text(format!("ERR Unknown node {}", String::from_utf8_lossy(node)));
    let node = NodeId::from_ascii(node).map_err(|_| unknown())?;
    if ctx.core.routing.node(node).is_none() {
        return Err(unknown());
    }
    ctx.core.to_bus.send(ToBus::CloseLinks { node, to, from });
    ctx.reply.ok();
    Ok(Outcome::Done)
}

/// `DEBUG DROP-CLUSTER-PACKET-FILTER type`: the number of a packet's type, as its header has it.
/// A node without a bus has nothing to drop.
pub(super) fn drop_packets(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    allowed(ctx)?;
    let kind = args.get(2).and_then(|arg| parse_i64(arg)).ok_or(CommandError::NOT_AN_INTEGER)?;
    if ctx.core.is_cluster() {
        ctx.core.to_bus.send(ToBus::DropPackets(u16::try_from(kind).ok()));
    }
    ctx.reply.ok();
    Ok(Outcome::Done)
}
