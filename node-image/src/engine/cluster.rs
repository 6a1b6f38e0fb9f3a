//! The command thread's side of the cluster bus: handles its messages and reports state to it.

mod departed_slots;

use std::sync::Arc;
use std::time::Instant;

use holdfast_cluster::{CommandFacts, Millis, Pause, Published, RoleChange, SlotMap};
use holdfast_search::Catalog;
use holdfast_wire::slot::Slot;
use holdfast_wire::state::BootState;

use crate::config::Name;
use crate::engine::clients::pubsub::Publisher;
use crate::engine::core::Core;
use crate::engine::dispatch::context::Origin;
use crate::engine::dispatch::{self, write_lease};
use crate::engine::scripting::functions::Functions;
use crate::engine::search;
use crate::engine::{
    durability, gateway, migration, persistence, reconfigure, replication, shutdown, standalone,
    standby,
};
use crate::messages::bus::{FromBus, ToBus};

/// Handles a message from the bus thread.
pub(crate) fn on_message(core: &mut Core, message: FromBus) {
    match message {
        FromBus::Routing(map) => on_routing(core, map),
        FromBus::Leave { is_needed } => write_lease::on_news(core, is_needed),
        FromBus::Role(role) => {
            search::jobs::void_all(core);
            durability::on_role(core, &role);
            if matches!(role, RoleChange::ReplicaOf { .. }) {
                write_lease::on_successor(core);
                migration::forget_all(core);
            } else if core.replication.is_replica() {
                replication::unapplied::take_rest(core);
                migration::announcements::on_promotion(core);
                persistence::data_marker::on_loss_accepted(core);
            }
            replication::on_role(core, role);
        }
        FromBus::CommitRules(rules) => durability::on_rules(core, rules),
        FromBus::DropSlots(slots) => migration::lost_slots::lose(core, &slots),
        FromBus::Pause(pause) => on_pause(core, pause),
        FromBus::WatchOffset(offset) => replication::watch_offset(core, offset),
        FromBus::Published(message_batch) => core.pubsub.batches.take(message_batch),
        FromBus::FlushAll => flush_all(core),
        FromBus::HandOver(end) => shutdown::on_switchover(core, end),
        FromBus::CountKeys { question, slots } => {
            let facts = facts(core, slots.iter());
            core.migrations.exports.counted.insert(question, slots);
            core.to_bus.send(ToBus::KeysCounted { question, facts });
        }
        FromBus::CountUsed { question } => _ = core.migrations.exports.counted.remove(&question),
        FromBus::Zone { zone, connection } => {
            let result = reconfigure::set_as_one(core, &[(Name::AvailabilityZone, zone)])
                .map_err(|error| error.to_string());
            core.to_bus.send(ToBus::ExternalSet { connection, result });
        }
        FromBus::External { address, port, connection } => {
            // Set both together, so that no address is announced without a listener behind it.
            let news = [(Name::ExternalPort, port.to_string()), (Name::ExternalAddress, address)];
            let result = reconfigure::set_as_one(core, &news).map_err(|error| error.to_string());
            core.to_bus.send(ToBus::ExternalSet { connection, result });
        }
        FromBus::Standby { request, connection } => {
            let result = standby::on_request(core, &request);
            core.to_bus.send(ToBus::ExternalSet { connection, result });
        }
        FromBus::Keys(request) => migration::on_request(core, request),
    }
}

/// Delivers messages from other nodes to local subscribers, as many as the turn has time for.
pub(crate) fn deliver_published(core: &mut Core) {
    let began = Instant::now();
    while let Some(message) = core.pubsub.batches.next(&core.shared.bus.incoming, began) {
        let Published { channel, message, sharded } = message;
        core.deliver_from(Publisher::OtherNode, sharded, &channel, &message);
    }
}

/// Forwards the messages published in this turn to the other nodes.
pub(crate) fn pass_on_published(core: &mut Core) {
    if let Some(message_batch) = core.pubsub.batches.close() {
        persistence::held_output::publish(core, message_batch);
    }
}

/// The key counts that the cluster needs to validate a command.
pub(crate) fn facts(core: &Core, slots: impl Iterator<Item = Slot>) -> CommandFacts {
    // Any slot may have keys that are still to be loaded.
    let least = u64::from(core.shared.stats.loading.get() != 0);
    let keys = (core.store.total_len() as u64).max(least);
    let keys_in_slots = slots.map(|slot| (core.store.slot_len(slot) as u64).max(least)).sum();
    CommandFacts { keys, keys_in_slots, ..CommandFacts::default() }
}

fn on_routing(core: &mut Core, map: Arc<SlotMap>) {
    migration::lost_slots::before_routing(core, &map);
    let before = std::mem::replace(&mut core.routing, map);
    if before.lame && !core.routing.lame && core.routing.my_primary.is_none() {
        persistence::data_marker::on_loss_accepted(core);
    }
    standby::on_routing(core);
    replication::marks::on_routing(core);
    drop_libraries_if_drained(core, &before);
    migration::on_routing(core);
    search::jobs::on_routing(core);
    search::definitions::on_routing(core, &before);
    if !core.routing.ok {
        write_lease::give_up(core);
    }
    announce_lost_data(core);
    gateway::view::on_routing(core, &before);
    standalone::on_routing(core);
    if core.is_sharded() {
        dispatch::redirect_blocked(core);
    }
    departed_slots::on_routing(core, &before);
    core.end_stray_subscriptions();
}

/// The libraries have left with the last slots. Nobody updates those on a retained volume, which
/// would win over the current ones after the next scale-out.
fn drop_libraries_if_drained(core: &mut Core, before: &SlotMap) {
    if core.functions.is_empty() || !core.config.follows_operator() {
        return;
    }
    let (id, moved) = (core.routing.my_id, core.migrations.exports.closed_slots());
    let is_drained = core.routing.slots_of(id).is_empty() && core.routing.my_primary.is_none();
    if is_drained && !moved.is_empty() && before.slots_of(id) == moved {
        core.functions = Functions::default();
        core.record_effect(Origin::Client, 0, &["FUNCTION", "FLUSH"]);
        core.end_unit();
    }
}

/// Publishes whether the node restarted without data, which only the cluster state machine knows.
fn announce_lost_data(core: &Core) {
    match (core.routing.lame, core.shared.boot()) {
        (true, BootState::Loading | BootState::Ready) => core.shared.set_boot(BootState::Lame),
        (false, BootState::Lame) => core.shared.set_boot(BootState::Ready),
        _ => {}
    }
}

fn on_pause(core: &mut Core, pause: Pause) {
    match pause {
        Pause::Writes { until } => {
            // The bus uses its own clock, and the wall clock may have been adjusted since startup.
            let left_ms = until.since(Millis(core.shared.clock.now_ms()));
            core.pauses.set_cluster(Some(core.now_ms.saturating_add(left_ms as i64)));
            core.pauses.set_handing_over(true);
            core.choose_expiry_rule();
            // Messages are handled between units of work, so nothing is written after this offset.
            durability::report_pause(core);
        }
        Pause::Resume => {
            core.pauses.set_cluster(core.shutdown.has_paused().then_some(i64::MAX));
            core.pauses.set_handing_over(false);
            core.choose_expiry_rule();
        }
    }
}

/// The flush is an effect like any other: the append-only file must not bring the keys back, and
/// a replica of this node must not keep them.
fn flush_all(core: &mut Core) {
    core.flush_keys(None);
    search::definitions::replace(core, Origin::Client, Catalog::default());
    core.replication.held.flushed();
    core.invalidate_all();
    core.record_own_flush();
    core.end_unit();
}

#[cfg(test)]
mod tests {
    use holdfast_store::store::Store;
    use holdfast_store::{HashSeed, StoreConfig};
    use holdfast_wire::slot::key_slot;

    use super::*;
    use crate::engine::core::tests::{connect, core, say, set};
    use crate::engine::stats::latency::Stopwatch;

    /// Otherwise CLUSTER RESET, FLUSHSLOTS and REPLICATE would give up what is still in its files.
    #[test]
    fn a_node_that_is_loading_does_not_count_as_empty() {
        let core = core();
        assert_eq!(facts(&core, std::iter::empty()).keys, 0);
        core.shared.stats.loading.set(1);
        assert_ne!(facts(&core, std::iter::empty()).keys, 0);
    }

    /// The wall clock has been set a minute ahead since startup. If that ended the switchover's
    /// pause early, the successor would miss the writes made meanwhile.
    #[test]
    fn the_pause_of_a_switchover_holds_also_when_the_time_of_day_was_set() {
        let mut core = core();
        core.now_ms = crate::base::clock::unix_ms() as i64 + 60_000;
        let until = Millis(core.shared.clock.now_ms()).plus(10_000);
        on_message(&mut core, FromBus::Pause(Pause::Writes { until }));
        assert!(core.pauses.writes_paused(core.now_ms));
        assert!(!core.pauses.writes_paused(core.now_ms + 10_000));
    }

    /// During a switchover, a client sends WAIT and keys of a lost slot are being deleted. Neither
    /// may write after the offset reported to the successor. A stock Redis replica needs exactly
    /// that offset, and would never take over.
    #[test]
    fn nothing_stands_in_the_log_behind_the_offset_of_a_switchover() {
        let mut core = core();
        set(&mut core, "cluster-enabled", "yes");
        let config = StoreConfig { databases: 1, cluster: true, seed: HashSeed([0; 16]) };
        core.store = Store::new(config);
        core.apply_loaded(&[b"SET", b"key", b"value"]).unwrap();
        on_message(&mut core, FromBus::DropSlots([key_slot(b"key")].into_iter().collect()));
        let (id, _other) = connect(&mut core);
        let until = Millis(core.shared.clock.now_ms()).plus(3_600_000);
        on_message(&mut core, FromBus::Pause(Pause::Writes { until }));
        say(&mut core, id, &["WAIT", "1", "0"]);
        let turn = |core: &mut Core| {
            // Else deleting keys would only get a share of the turn.
            core.to_flush.clear();
            let before = core.log.end();
            migration::on_turn(core, &Stopwatch::start(false));
            let deleted = core.log.end() - before;
            replication::on_turn(core);
            (deleted > 0, core.log.end() - before > deleted)
        };
        assert_eq!(turn(&mut core), (false, false));
        on_message(&mut core, FromBus::Pause(Pause::Resume));
        assert_eq!(turn(&mut core), (true, true), "both come when writes go on");
    }
}
