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

/// What the core keeps about it.
#[derive(Debug, Default)]
pub struct LeaseState {
    /// Writes are acknowledged by leave alone, as far as the core has heard.
    is_needed: bool,
    /// Clients whose replies must not go out before there is leave again.
    withheld: Vec<ClientId>,
}

/// The bus thread says whether leave is needed. Whether it is there the turn itself looks.
pub(crate) fn on_news(core: &mut Core, is_needed: bool) {
    core.leave.is_needed = is_needed;
}

fn has_leave(core: &Core) -> bool {
    let leave = &core.shared.leave;
    match leave.until_ms.load(Relaxed) {
        u64::MAX => !core.leave.is_needed,
        until_ms => core.shared.clock.now_ms() < until_ms,
    }
}

/// The begin of a turn, after its news: may it write?
pub(crate) fn on_turn(core: &mut Core) {
    let leave = has_leave(core);
    // A primary that hands over keeps its leave for a while, for what it wrote before.
    let may_write = leave && !(core.leave.is_needed && core.pauses.is_handing_over());
    // In a cluster that is down, commands hear so instead of waiting.
    if core.pauses.set_lease(!may_write && core.routing.ok) {
        core.choose_expiry_rule();
    }
    if leave {
        core.to_flush.append(&mut core.leave.withheld);
    } else if !core.routing.ok {
        give_up(core);
    }
}

/// True when this turn has written something.
pub(crate) fn is_writing_turn(core: &Core) -> bool {
    core.log.end() != core.turn_began_at
}

/// Whether a client's replies may go out now; if not, they are withheld. It is asked anew for each:
/// the process may have stood still since the one before.
pub(crate) fn lets_out(core: &mut Core, id: ClientId) -> bool {
    let speaks = |core: &Core| core.clients.get(id).is_some_and(|client| client.speaks_of_writes);
    let may = !(is_writing_turn(core) || speaks(core)) || has_leave(core);
    if !may {
        speaks_of_writes(core, id);
        core.leave.withheld.push(id);
    }
    may
}

/// What waits for this client may say that writes are safe, whenever it leaves.
pub(crate) fn speaks_of_writes(core: &mut Core, id: ClientId) {
    if let Some(client) = core.clients.get_mut(id) {
        client.speaks_of_writes = client.kind == ClientKind::Normal;
    }
}

/// Leave will not come any more, or not for long: those who wait for a reply must not hear that
/// their writes are safe, and learn by the end of their connection that nobody knows.
pub(crate) fn give_up(core: &mut Core) {
    for id in std::mem::take(&mut core.leave.withheld) {
        core.close(id);
    }
}

/// This node follows another one. After a hand-over that one has all that was written here; else
/// nobody knows, and who is still owed a reply is cut off as well.
pub(crate) fn on_successor(core: &mut Core) {
    let handed_over = core.pauses.is_handing_over() && core.shared.leave.held_at_end.load(Relaxed);
    if !core.leave.is_needed || handed_over {
        return;
    }
    let owed = core.clients.iter().filter(|client| client.speaks_of_writes);
    let owed: Vec<ClientId> = owed.map(|client| client.id).collect();
    owed.into_iter().for_each(|id| core.close(id));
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
    fn the_core_looks_at_once_when_leave_comes_and_not_when_it_is_renewed() {
        let leave = WriteLease::default();
        assert_eq!(leave.show(Lease::Until(Millis(0)), Millis(100)), Some(true), "it is needed");
        assert!(!leave.allows(100));
        assert_eq!(leave.show(Lease::Until(Millis(500)), Millis(110)), Some(true), "it comes");
        assert_eq!(leave.show(Lease::Until(Millis(600)), Millis(210)), None, "it goes on");
        assert!(leave.allows(599) && !leave.allows(600));
        assert_eq!(leave.show(Lease::Off, Millis(700)), Some(false), "it is needed no more");
    }

    /// A core with leave that holds, and a client that hears of a write of this turn.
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

    /// The story: a script wrote and ran for seconds, and meanwhile the bus thread heard of a
    /// successor. A node that follows needs no leave, so the client was told OK.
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
    fn after_a_hand_over_who_is_owed_a_reply_hears_it() {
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
    fn a_primary_that_hands_over_takes_no_writes_whatever_leave_it_has() {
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
