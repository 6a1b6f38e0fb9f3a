//! What a primary tells its replicas about slots that are being imported or exported.
//!
//! Replicas get the keys of such slots like any others. A replica that takes over must know two
//! more things, which the replication stream carries in a command that changes no data:
//!
//! ```text
//!   REPLCONF GETACK           *                     acknowledge this
//!            HOLDFAST-STRAYS  "0 99"                these keys do not belong here: hide them,
//!                                                   and delete them when promoted
//!            HOLDFAST-LEAVING "node epoch 100 199"  that node may claim these slots, and the
//!                                                   promise binds replicas too (ADR 8)
//! ```
//!
//! It is sent on every change, once a second, and to newly connected replicas. A source does not
//! close its slots until every replica has acknowledged the second part ([`heard`]).
//!
//! All PSYNC clients get the same stream. Redis and Valkey stop parsing at GETACK, so it comes
//! first; they would report the other options as errors. Holdfast skips unknown options.

use std::collections::BTreeMap;

use holdfast_cluster::command::parse::slot_ranges;
use holdfast_cluster::{ClusterCommand, CommandFacts, Leaving, TransitChange};
use holdfast_wire::id::NodeId;
use holdfast_wire::resp::request::encode;
use holdfast_wire::slot::SlotSet;

use crate::base::effect_log::EntryKind;
use crate::engine::clients::ClientId;
use crate::engine::core::Core;
use crate::engine::replication::feed::{Replica, Stage};
use crate::engine::replication::members;
use crate::messages::bus::{Asker, ToBus};
use crate::messages::migration::ReplicaAcks;

/// How often the announcement is repeated.
const AGAIN_MS: i64 = 1000;

type Promises = BTreeMap<NodeId, Leaving>;

/// The last announcement that this node sent or received.
#[derive(Debug, Default)]
pub(crate) struct Announcement {
    slots: SlotSet,
    promises: Promises,
    /// When this node sent it.
    said_ms: i64,
    /// A replica in `to` that has acknowledged this offset has received it.
    until: u64,
    /// The replicas that were online when it was sent.
    to: Vec<ClientId>,
}

impl Announcement {
    /// Slots whose keys are strays.
    pub(super) fn slots(&self) -> &SlotSet {
        &self.slots
    }
}

/// Sends the announcement to replicas: before the first imported key, and then periodically.
pub(super) fn announce(core: &mut Core) {
    if core.replication.is_replica() || !core.is_cluster() {
        return;
    }
    let (strays, now_ms) = (super::strays(core), core.now_ms);
    let promises = &core.routing.transit.leaving;
    let ours = core.replication.feed.online().filter(|one| one.node_id.is_some());
    let to: Vec<ClientId> = ours.map(|one| one.client).collect();
    let reported = &core.migrations.reported;
    let is_new = reported.slots != strays || reported.promises != *promises;
    let is_old =
        now_ms - reported.said_ms >= AGAIN_MS && !(strays.is_empty() && promises.is_empty());
    if !is_new && !is_old && (promises.is_empty() || reported.to == to) {
        return;
    }
    if to.is_empty() && strays.is_empty() && promises.is_empty() {
        // The empty announcement is sent only once, so wait until a replica is there to get it.
        return;
    }
    let promises = promises.clone();
    if !to.is_empty() {
        if core.pauses.writes_paused(now_ms) {
            // It is sent as soon as the log may be written again.
            return;
        }
        let (ranges, promised) = (ranges_text(&strays), promises_text(&promises));
        let args =
            ["REPLCONF", "GETACK", "*", "HOLDFAST-STRAYS", &ranges, "HOLDFAST-LEAVING", &promised];
        core.log.append_raw(EntryKind::Filler, 0, None, &encode(&args));
    }
    let until = core.log.end();
    core.migrations.reported = Announcement { slots: strays, promises, said_ms: now_ms, until, to };
}

/// Whether the replicas know that these slots may be claimed. A live replica that is not receiving
/// the stream still counts, because its data may be recent enough to win an election. One that the
/// majority has marked as failed is not waited for.
pub(super) fn heard(core: &Core, slots: &SlotSet) -> ReplicaAcks {
    let (reported, feed) = (&core.migrations.reported, &core.replication.feed);
    let promised =
        reported.promises.values().fold(SlotSet::new(), |all, one| all.union(&one.slots));
    let has_heard =
        |one: &Replica| reported.to.contains(&one.client) && one.acked >= reported.until;
    let me = Some(core.routing.my_id);
    let follows = core.routing.nodes.iter().filter(|node| node.primary == me && !node.failed);
    // A stock replica cannot honour the promise, so once it is online there is nothing to wait for.
    let is_done = |one: &&Replica| one.node_id.is_none() || has_heard(one);
    let knows =
        |id| feed.online().filter(is_done).any(|one| members::node_of(core, one) == Some(id));
    let missing = follows.map(|node| node.id).find(|id| !knows(*id));
    if slots.is_subset(&promised) && missing.is_none() {
        ReplicaAcks::ByAll
    } else if members::connected(core).any(|one| one.stage != Stage::Online) {
        ReplicaAcks::BySomeSoon
    } else {
        ReplicaAcks::NotByAll(missing)
    }
}

fn ranges_text(slots: &SlotSet) -> String {
    let ranges = slots.ranges().into_iter().map(|(start, end)| format!("{start} {end}"));
    ranges.collect::<Vec<_>>().join(" ")
}

fn promises_text(promises: &Promises) -> String {
    let one = |(to, leaving): (&NodeId, &Leaving)| {
        format!("{to} {} {}", leaving.epoch_max, ranges_text(&leaving.slots))
    };
    promises.iter().map(one).collect::<Vec<_>>().join(",")
}

fn read_ranges(args: &[u8]) -> Option<SlotSet> {
    let args: Vec<&[u8]> = args.split(|byte| *byte == b' ').filter(|arg| !arg.is_empty()).collect();
    if args.is_empty() { Some(SlotSet::new()) } else { slot_ranges(&args).ok() }
}

fn read_promises(text: &[u8]) -> Option<Promises> {
    let read = |one: &[u8]| {
        let mut parts = one.splitn(3, |byte| *byte == b' ');
        let to = NodeId::from_ascii(parts.next()?).ok()?;
        let epoch_max = std::str::from_utf8(parts.next()?).ok()?.parse().ok()?;
        Some((to, Leaving { slots: read_ranges(parts.next()?)?, epoch_max }))
    };
    text.split(|byte| *byte == b',').filter(|one| !one.is_empty()).map(read).collect()
}

/// On a replica, records which slots are strays.
pub(crate) fn hear(core: &mut Core, args: &[u8]) {
    if let Some(slots) = read_ranges(args) {
        core.migrations.reported.slots = slots;
        super::hide(core);
    }
}

/// On a replica, records which nodes may claim which slots. It follows the strays. The cluster
/// state machine gets it before this node acknowledges it.
pub(crate) fn hear_promises(core: &mut Core, text: &[u8]) {
    let Some(promised) = read_promises(text) else { return };
    let is_taking = !core.migrations.reported.slots.is_empty();
    // Their keys become strays once claimed, and the primary may fail before announcing that.
    let slots = &mut core.migrations.reported.slots;
    promised.values().for_each(|leaving| *slots = slots.union(&leaving.slots));
    let command = ClusterCommand::HearPrimary { promised, is_taking };
    let asker = Asker::Thread(std::sync::mpsc::channel().0);
    core.to_bus.send(ToBus::Command { asker, command, facts: CommandFacts::default() });
}

/// This replica has been promoted, and must now delete the announced strays itself.
pub(crate) fn on_promotion(core: &mut Core) {
    let slots = std::mem::take(&mut core.migrations.reported).slots;
    if !slots.is_empty() {
        core.migrations.inherited = slots.clone();
        let command = ClusterCommand::Transit { slots, change: TransitChange::Stray };
        let asker = Asker::Thread(std::sync::mpsc::channel().0);
        core.to_bus.send(ToBus::Command { asker, command, facts: CommandFacts::default() });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_reads_what_its_primary_says_of_its_promises() {
        let slots = SlotSet::from_ranges(&[(0, 5), (9, 9)]);
        let mut promises = Promises::new();
        assert_eq!(read_promises(promises_text(&promises).as_bytes()), Some(promises.clone()));
        promises.insert(NodeId([7; 20]), Leaving { slots: slots.clone(), epoch_max: 1234 });
        promises.insert(NodeId([8; 20]), Leaving { slots, epoch_max: 1 });
        assert_eq!(read_promises(promises_text(&promises).as_bytes()), Some(promises));
        assert_eq!(read_promises(b"nobody 5 0 1"), None);
        assert_eq!(read_promises(b"0707070707070707070707070707070707070707 5 9 0"), None);
    }
}
