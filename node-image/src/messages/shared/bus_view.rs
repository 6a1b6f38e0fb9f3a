//! The node state, slot map and counters that the bus thread publishes. Reading takes no lock.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use arc_swap::ArcSwap;
use holdfast_cluster::SlotMap;
use holdfast_wire::id::NodeId;
use holdfast_wire::state::NodeState;

use crate::base::clock::unix_ms;
use crate::messages::gateway::NewLinks;
use crate::messages::pubsub::InFlight;

/// What the bus thread last published.
pub struct BusView {
    pub(crate) state: ArcSwap<NodeState>,
    pub(crate) routing: ArcSwap<SlotMap>,
    pub(crate) tick_ms: AtomicU64,
    pub(crate) links: AtomicU64,
    pub(crate) link_bytes: AtomicU64,
    pub(crate) packets_sent: AtomicU64,
    pub(crate) packets_received: AtomicU64,
    pub(crate) packets_refused: AtomicU64,
    /// Pub/Sub messages in flight from the command thread to other nodes.
    pub(crate) outgoing: InFlight,
    /// Pub/Sub messages in flight from other nodes to the command thread.
    pub(crate) incoming: InFlight,
    pub(crate) gateways: NewLinks,
}

impl Default for BusView {
    fn default() -> Self {
        Self {
            state: ArcSwap::default(),
            routing: ArcSwap::from_pointee(SlotMap::empty(NodeId::default())),
            tick_ms: AtomicU64::new(0),
            links: AtomicU64::new(0),
            link_bytes: AtomicU64::new(0),
            packets_sent: AtomicU64::new(0),
            packets_received: AtomicU64::new(0),
            packets_refused: AtomicU64::new(0),
            outgoing: InFlight::default(),
            incoming: InFlight::default(),
            gateways: NewLinks::default(),
        }
    }
}

impl BusView {
    /// The newest state; empty before the bus thread runs.
    pub(crate) fn state(&self) -> Arc<NodeState> {
        self.state.load_full()
    }

    /// The newest routing.
    pub(crate) fn routing(&self) -> Arc<SlotMap> {
        self.routing.load_full()
    }

    /// Unix time in milliseconds of the bus thread's last turn; 0 before the first.
    pub(crate) fn tick_ms(&self) -> u64 {
        self.tick_ms.load(Relaxed)
    }

    /// Connections of the bus, in both directions.
    pub(crate) fn links(&self) -> u64 {
        self.links.load(Relaxed)
    }

    /// Memory used by the links, as of the last state update.
    pub(crate) fn link_bytes(&self) -> u64 {
        self.link_bytes.load(Relaxed)
    }

    /// Packets sent, received, and refused.
    pub(crate) fn packets(&self) -> (u64, u64, u64) {
        let read = |counter: &AtomicU64| counter.load(Relaxed);
        (read(&self.packets_sent), read(&self.packets_received), read(&self.packets_refused))
    }

    /// Pub/Sub messages dropped for lack of room, between the threads or on a link.
    pub(crate) fn messages_lost(&self) -> u64 {
        self.outgoing.lost() + self.incoming.lost()
    }

    pub(crate) fn store_routing(&self, map: Arc<SlotMap>) {
        self.routing.store(map);
    }

    pub(crate) fn tick(&self) {
        self.tick_ms.store(unix_ms(), Relaxed);
    }
}
