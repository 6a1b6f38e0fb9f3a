//! Before it takes over, the replica of a failed migration source asks for the outcome.
//!
//! ```text
//!   the primary has failed ─> the state machine needs the outcome (transit.wants_outcome)
//!   this thread ── bus ──> target    void: there will be no claim, and the replica runs
//!                                    open: the replica runs once the bus shows the claim,
//!                                          or asks again
//! ```
//!
//! A restarted source asks the same question. See `holdfast_cluster::slot_handoff` and ADR 8.

use holdfast_cluster::{SlotMap, TransitChange};

use super::job::{Channels, OWN_TIMEOUT, POLL_INTERVAL, is_void};

/// Starts a thread that queries the outcome until it is no longer needed.
pub(super) fn start(road: Channels) -> std::io::Result<()> {
    let thread = std::thread::Builder::new().name("ask-outcome".to_owned());
    thread.spawn(move || run(&road)).map(drop)
}

fn run(road: &Channels) {
    loop {
        let routing = road.shared.bus.routing();
        if !routing.transit.wants_outcome {
            return;
        }
        ask(road, &routing);
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn ask(road: &Channels, routing: &SlotMap) {
    let Some(primary) = routing.my_primary else { return };
    let slots_left = routing.slots_of(primary);
    for (target, leaving) in &routing.transit.promised {
        // Some may have been claimed under an earlier permit for the same target.
        let slots = leaving.slots.intersection(&slots_left);
        if !slots.is_empty() && is_void(road, (primary, *target), &slots) {
            tracing::info!(
                "Node {target} confirmed that it has not claimed and will not claim slots of \
                 {primary}."
            );
            let known = road.transit(&slots, TransitChange::Stay);
            // Wait until that is recorded, or the same query would be repeated.
            let _ = known.recv_timeout(OWN_TIMEOUT);
        }
    }
}
