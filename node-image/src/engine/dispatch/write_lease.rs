//! The write lease, as enforced by the command thread.
//!
//! The bus thread obtains the lease (`cluster/src/lease.rs`) and publishes when it expires. The
//! command thread checks it at the start of each turn and before sending each reply. Without a
//! lease, writes wait as in a pause, and resume when it returns. Replies that may confirm a write
//! are withheld, because a successor may not have that write. These are all replies of a turn that
//! wrote, even if a slow disk or reader delays them to a later turn, and those of WAIT and WAITAOF.
//!
//! A turn may be long, and the bus thread may start to follow a successor meanwhile. So the command
//! thread stops requiring a lease only on a message, which arrives after the role change:
//!
//! ```text
//!   bus:       lease ends (at once) ─ peers are told ─ role change ─ lease no longer needed
//!   commands:  ... the old turn: replies withheld .... their clients are closed ─ a replica
//! ```

use std::sync::atomic::Ordering::Relaxed;

use crate::engine::clients::{ClientId, ClientKind};
use crate::engine::core::Core;
use crate::engine::{durability, idle};

/// The command thread's state for the write lease.
#[derive(Debug, Default)]
pub(crate) struct LeaseState {
    /// Acknowledging a write requires a lease, according to the bus thread's latest message.
    is_needed: bool,
    /// Clients whose replies are withheld until the node holds a lease again.
    withheld: Vec<ClientId>,
}

/// Records whether a lease is required. Each turn checks for itself whether one is held.
pub(crate) fn on_news(core: &mut Core, is_needed: bool) {
    core.lease.is_needed = is_needed;
}

pub(crate) fn has_lease(core: &Core) -> bool {
    let lease = &core.shared.leave;
    match lease.until_ms.load(Relaxed) {
        u64::MAX => !core.lease.is_needed,
        until_ms => core.shared.clock.now_ms() < until_ms,
    }
}

/// Decides whether this turn may write. Called at its start, after messages are handled.
pub(crate) fn on_turn(core: &mut Core) {
    let is_leased = has_lease(core);
    idle::begin_turn(core, is_leased);
    // During a switchover, the primary keeps its lease for a while, only to confirm earlier writes.
    let may_write = is_leased && !(core.lease.is_needed && core.pauses.is_handing_over());
    let may_write = durability::begin_turn(core, is_leased) && may_write;
    // While the cluster is down, commands get an error instead of waiting.
    if core.pauses.set_lease(!may_write && core.routing.ok) {
        core.choose_expiry_rule();
    }
    if is_leased {
        core.to_flush.append(&mut core.lease.withheld);
    } else if !core.routing.ok {
        give_up(core);
    }
}

pub(crate) fn withholds_replies(core: &Core) -> bool {
    !core.lease.withheld.is_empty()
}

/// True when this turn has written something.
pub(crate) fn is_writing_turn(core: &Core) -> bool {
    core.log.end() != core.turn_began_at
}

/// Whether a client's replies may be sent now; if not, they are withheld. The lease is checked
/// again for each client, because the process may have stalled since the previous one.
pub(crate) fn lets_out(core: &mut Core, id: ClientId) -> bool {
    let speaks = |core: &Core| core.clients.get(id).is_some_and(|client| client.speaks_of_writes);
    // A gateway's listener confirms nothing, and outlives every change of role.
    let may = !(is_writing_turn(core) || speaks(core)) || has_lease(core) || core.is_listener(id);
    if !may {
        speaks_of_writes(core, id);
        core.lease.withheld.push(id);
    }
    may
}

/// Marks the client's pending output as possibly acknowledging writes, whenever it is sent.
pub(crate) fn speaks_of_writes(core: &mut Core, id: ClientId) {
    if let Some(client) = core.clients.get_mut(id) {
        client.speaks_of_writes = client.kind == ClientKind::Normal;
    }
}

/// The lease will not return, or not soon. Closes the clients with withheld replies: they must not
/// get an acknowledgement, and the disconnect tells them that the outcome is unknown.
pub(crate) fn give_up(core: &mut Core) {
    for id in std::mem::take(&mut core.lease.withheld) {
        core.close_as_lost(id);
    }
}

/// Whether the successor of this node, which is becoming a replica, has all of its writes.
pub(crate) fn is_switchover(core: &Core) -> bool {
    core.pauses.is_handing_over()
        && (!core.lease.is_needed || core.shared.leave.held_at_end.load(Relaxed))
}

/// This node has become a replica. After a switchover, the successor has all of its writes.
/// Otherwise that is unknown, so clients with unsent acknowledgements are disconnected too.
pub(crate) fn on_successor(core: &mut Core) {
    if !core.lease.is_needed || is_switchover(core) {
        return;
    }
    let owed = core.clients.iter().filter(|client| client.speaks_of_writes);
    let owed: Vec<ClientId> = owed.map(|client| client.id).collect();
    owed.into_iter().for_each(|id| core.close_as_lost(id));
    give_up(core);
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::{Pause, RoleChange};
    use holdfast_wire::id::NodeId;

    use super::*;
    use crate::base::effect_log::EntryKind;
    use crate::engine::cluster::on_message;
    use crate::engine::core::tests::{connect, core};
    use crate::messages::bus::FromBus;
    use crate::messages::shared::lease::WriteLease;
    use holdfast_cluster::{Lease, Millis};

    #[test]
    fn the_core_checks_at_once_when_a_lease_comes_and_not_when_it_is_renewed() {
        let lease = WriteLease::default();
        assert_eq!(lease.show(Lease::Until(Millis(0)), Millis(100)), Some(true), "it is needed");
        assert!(!lease.allows(100));
        assert_eq!(lease.show(Lease::Until(Millis(500)), Millis(110)), Some(true), "it comes");
        assert_eq!(lease.show(Lease::Until(Millis(600)), Millis(210)), None, "it goes on");
        assert!(lease.allows(599) && !lease.allows(600));
        assert_eq!(lease.show(Lease::Off, Millis(700)), Some(false), "it is needed no more");
    }

    /// A core with a valid lease, and a client with a pending reply to a write of this turn.
    fn writing() -> (Core, ClientId, std::net::TcpStream) {
        let mut core = core();
        let (id, other) = connect(&mut core);
        let now = Millis(core.shared.clock.now_ms());
        let news = core.shared.leave.show(Lease::Until(now.plus(60_000)), now);
        on_message(&mut core, FromBus::Leave { is_needed: news.unwrap() });
        core.turn_began_at = core.log.end();
        core.log.append_raw(EntryKind::Effect, 0, None, b"*1\r\n$8\r\nFLUSHALL\r\n");
        core.push(id, b"+OK\r\n");
        (core, id, other)
    }

    fn role() -> FromBus {
        let (id, hostname) = (NodeId([1; 20]), String::new());
        FromBus::Role(RoleChange::ReplicaOf { id, ip: None, port: 0, hostname, reign: 1 })
    }

    /// A script writes and runs for seconds, while the bus thread learns of a successor. A replica
    /// needs no lease, but the client must still not get OK.
    #[test]
    fn a_turn_that_outlived_its_primary_acknowledges_nothing() {
        let (mut core, id, _other) = writing();
        assert!(lets_out(&mut core, id));
        let now = Millis(core.shared.clock.now_ms());
        core.shared.leave.end(now);
        assert!(!lets_out(&mut core, id));
        assert_eq!(core.shared.leave.show(Lease::Off, now), Some(false));
        assert!(!lets_out(&mut core, id), "the core has not heard of the successor");
        on_message(&mut core, role());
        on_message(&mut core, FromBus::Leave { is_needed: false });
        assert!(core.clients.get(id).unwrap().close_now);
    }

    #[test]
    fn after_a_switchover_who_is_owed_a_reply_hears_it() {
        let (mut core, id, _other) = writing();
        speaks_of_writes(&mut core, id);
        let now = Millis(core.shared.clock.now_ms());
        on_message(&mut core, FromBus::Pause(Pause::Writes { until: now.plus(10_000) }));
        core.shared.leave.end(now);
        assert!(!lets_out(&mut core, id));
        core.shared.leave.show(Lease::Off, now);
        on_message(&mut core, role());
        on_message(&mut core, FromBus::Leave { is_needed: false });
        on_turn(&mut core);
        assert!(core.to_flush.contains(&id) && lets_out(&mut core, id));
        assert!(!core.clients.get(id).unwrap().close_now);
    }

    #[test]
    fn a_primary_that_switches_over_takes_no_writes_whatever_lease_it_has() {
        let (mut core, ..) = writing();
        let mut map = holdfast_cluster::SlotMap::clone(&core.routing);
        map.ok = true;
        core.routing = std::sync::Arc::new(map);
        on_turn(&mut core);
        assert!(!core.pauses.writes_paused(core.now_ms));
        on_message(&mut core, FromBus::Pause(Pause::Writes { until: Millis(0) }));
        on_turn(&mut core);
        assert!(core.pauses.writes_paused(core.now_ms));
    }
}
