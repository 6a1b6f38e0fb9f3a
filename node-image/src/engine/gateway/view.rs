//! Announces to gateways what the node serves, and which other nodes there are.

use holdfast_cluster::SlotMap;
use holdfast_wire::gateway::{Frame, Peer, View};
use holdfast_wire::slot::{Slot, SlotSet};

use super::ending;
use crate::config::Name;
use crate::engine::core::Core;

/// What every link has been sent.
#[derive(Default)]
pub(super) struct Announced {
    view: View,
    peers: Vec<Peer>,
    /// What the view depends on besides the routing. `None` after a change of that.
    state: Option<([bool; 4], Option<usize>)>,
    /// The slots that the routing gives to this node.
    owned: SlotSet,
    pub(super) owns_any: bool,
    /// When it lost slot 0, unless it has that again.
    pub(super) first_slot_lost_ms: Option<i64>,
}

/// The routing has just changed from `before`.
pub(crate) fn on_routing(core: &mut Core, before: &SlotMap) {
    let announced = &mut core.gateways.announced;
    let former = std::mem::replace(&mut announced.owned, core.routing.slots_of(core.routing.my_id));
    if !announced.owned.difference(&former).is_empty() {
        core.gateways.origin.on_gained(core.routing.config_epoch());
    }
    if announced.owned.contains(Slot(0)) {
        announced.first_slot_lost_ms = None;
    } else if former.contains(Slot(0)) {
        announced.first_slot_lost_ms = Some(core.now_ms);
    }
    (announced.owns_any, announced.state) = (!announced.owned.is_empty(), None);
    ending::on_routing(core, before);
}

/// Whether this node serves any slot now.
pub(crate) fn serves(core: &Core) -> bool {
    core.gateways.announced.owns_any
        && core.routing.ok
        && !core.routing.lame
        && !core.replication.is_replica()
        && !core.standalone.is_unavailable()
        && core.shared.stats.loading.get() == 0
        && !core.config.yes(Name::HoldfastBootstrap)
        && !core.shutdown.has_closed()
}

/// Whether the keys that this node has in a slot count for a gateway's client. A slot that is moved
/// key by key has each key on one of two nodes.
pub(crate) fn counts_keys_of(core: &Core, slot: Slot) -> bool {
    core.gateways.announced.owned.contains(slot) || core.routing.importing_from(slot).is_some()
}

/// Whether this node has all keys of a slot.
pub(crate) fn has_all_of(core: &Core, slot: Slot) -> bool {
    core.gateways.announced.owned.contains(slot) && core.routing.migrating_to(slot).is_none()
}

/// Sends what has changed. Call it before replies are flushed or streams are closed.
#[inline]
pub(crate) fn announce(core: &mut Core) {
    if core.gateways.has_links() {
        refresh(core);
    }
}

/// The frames with which a new link begins.
pub(super) fn first_frames(core: &mut Core) -> Vec<u8> {
    refresh(core);
    let (announced, mut frames) = (&core.gateways.announced, Vec::new());
    Frame::View(announced.view.clone()).encode(&mut frames);
    Frame::Peers(announced.peers.clone()).encode(&mut frames);
    frames
}

fn refresh(core: &mut Core) {
    // There are several gateways, and a buffer can have twice the size of its content.
    let pipelined = core.memory.client_bytes_max.map(|bytes| bytes / 16);
    let has_published = core.gateways.origin.has_published;
    let state @ [serves, is_sharded, is_durable, _] =
        [serves(core), core.is_sharded(), core.config.durability().is_durable(), has_published];
    let (announced, mut frames) = (&mut core.gateways.announced, Vec::new());
    if announced.state.replace((state, pipelined)) == Some((state, pipelined)) {
        return;
    }
    let view = View {
        node_id: core.routing.my_id.to_string(),
        config_epoch: core.routing.config_epoch(),
        slots: if serves { announced.owned.ranges() } else { Vec::new() },
        is_sharded,
        is_durable,
        has_published,
        pipelined_bytes_max: pipelined,
    };
    if view != announced.view {
        announced.view = view.clone();
        Frame::View(view).encode(&mut frames);
    }
    if core.routing.peers() != announced.peers {
        announced.peers = core.routing.peers().to_vec();
        Frame::Peers(announced.peers.clone()).encode(&mut frames);
    }
    for link in core.gateways.links.iter_mut().flatten() {
        link.outbox.extend_from_slice(&frames);
    }
}
