//! What a follower asks a primary before it applies more of that primary's stream.

use holdfast_wire::ledger::{Ledger, Lineage, Point};
use holdfast_wire::slot::SlotSet;

use super::{term, token};
use crate::config::Name;
use crate::engine::core::Core;
use crate::engine::dispatch::write_lease;
use crate::engine::replication::marks;

pub(super) fn end_of_log(core: &Core) -> Point {
    Point { stream: core.replication.stream_id().to_string(), offset: core.log.end() }
}

/// The slots for which no other node can have acknowledged a write.
fn served(core: &Core) -> SlotSet {
    if !marks::is_serving(core) || !write_lease::has_lease(core) || !core.durability.may_serve() {
        return SlotSet::new();
    }
    marks::whole_slots(core).difference(&core.migrations.exports.closed_slots())
}

/// The handoffs are left out if the asker has `known_revision` of them.
pub(crate) fn of(core: &mut Core, known_revision: Option<u64>) -> Lineage {
    // The asker may want the stream from any point after this one.
    core.replication.backlog_used_ms = Some(core.now_ms);
    let (standby, mut end) = (&core.replication.standby, end_of_log(core));
    end.offset = end.offset.min(core.safe_offset());
    let forks = core.replication.history.forks();
    let is_known = known_revision == Some(standby.revision);
    Lineage {
        cluster_id: core.config.text(Name::HoldfastClusterId).to_owned(),
        is_standalone: !core.is_sharded(),
        epoch: core.shared.bus.state().config_epoch,
        time_ms: core.now_ms,
        forks: forks.map(|(id, offset)| Point { stream: id.to_string(), offset }).collect(),
        slots: served(core),
        term: term(core).map(str::to_owned),
        token: token(core).filter(|_| standby.sealed_at <= end.offset).map(str::to_owned),
        ledger: Ledger {
            positions: standby.ledger.positions.clone(),
            handoffs: if is_known { Vec::new() } else { standby.ledger.handoffs.clone() },
            promotions: standby.ledger.promotions.clone(),
            ended_term: String::new(),
        },
        revision: standby.revision,
        end,
    }
}
