//! The keyspace of one shard, as a part of the whole that a gateway's client sees.
//!
//! A SCAN through a gateway walks the slots in ascending order, and its cursor names the next one:
//!
//! ```text
//!   slots   0 ── this node ── 5460 | 5461 ── another node ── ... 16383
//!   cursor  0 ──> ... ──> slot 5461, which the gateway sends there ──> ... ──> 0
//! ```
//!
//! A slot that is being moved key by key has no node with all of its keys. The scan stops before
//! it, and admission makes the gateway wait until it has one.

use holdfast_wire::slot::{SLOTS, Slot, key_slot};

use crate::commands::Ctx;
use crate::engine::gateway::view;

/// Whether the client sees this node as one shard among others.
pub(in crate::commands) fn is_partial(ctx: &Ctx<'_>) -> bool {
    ctx.core.is_sharded() && ctx.core.is_stream(ctx.client)
}

/// Whether the client should see a key. A node can have keys in slots of other nodes.
pub(in crate::commands) fn is_shown(ctx: &Ctx<'_>, key: &[u8]) -> bool {
    !is_partial(ctx) || view::counts_keys_of(ctx.core, key_slot(key))
}

/// The number of keys that the store shows, but [`is_shown`] does not.
pub(in crate::commands) fn count_foreign(ctx: &Ctx<'_>) -> usize {
    if !is_partial(ctx) {
        return 0;
    }
    let store = &ctx.core.store;
    let is_foreign = |slot: &Slot| {
        store.slot_len(*slot) > 0
            && !view::counts_keys_of(ctx.core, *slot)
            && !store.hidden_slots().contains(*slot)
    };
    Slot::all().filter(is_foreign).map(|slot| store.keys_of_slot(ctx.db, slot).count()).sum()
}

/// The slot of a position of the store's scan.
pub(super) fn slot_at(position: u64) -> Slot {
    Slot((position % u64::from(SLOTS)) as u16)
}

/// The first slot from `from` up to `to` that this node cannot scan.
pub(super) fn first_foreign(ctx: &Ctx<'_>, from: Slot, to: Slot) -> Option<Slot> {
    (from.0..=to.0).map(Slot).find(|slot| !view::has_all_of(ctx.core, *slot))
}
