//! Bounds the old values that snapshots retain to one allowance (ADR 31).
//!
//! ```text
//!   large values with readers > half an allowance   writers of those keys wait
//!   side buffers > the rest of the allowance        *crowded*: so do writers of unsaved keys
//!   what exceeds the allowance does not fit         *overdrawn*: so does whatever needs memory
//!   below maxmemory
//! ```
//!
//! The first row keeps one busy large key from delaying the writers of all others. The last is for
//! a single command that retains more than the allowance, such as DEL of a large key, and for
//! replicas: they cannot delay one key, so they apply their stream until they are crowded. A
//! backup must delay nobody, so the first row does not apply to it, and the others abort it.
//! Once a snapshot is aborted, all rows apply to it until its thread has freed its values.

use crate::base::buffer_budget::ALLOWANCE_BYTES_MIN;
use crate::engine::core::Core;
use crate::engine::replication::lent_to_observers;

/// The limit of the side buffers on a large node.
const SIDE_BYTES_MAX: usize = 64 << 20;

fn allowance(core: &Core) -> usize {
    core.memory.allowance(usize::MAX)
}

/// The size of the side buffers, and their limit.
fn side_buffers(core: &Core) -> (usize, usize) {
    let allowance = core.memory.allowance(SIDE_BYTES_MAX);
    (core.store.side_buffer_bytes(), allowance - core.store.lent_bytes().min(allowance / 2))
}

/// Whether any writer may have to wait.
pub(crate) fn holds_writers(core: &Core) -> bool {
    core.store.retained_bytes() > ALLOWANCE_BYTES_MIN / 2
        && (core.store.lent_bytes() > allowance(core) / 2 + lent_to_observers(core)
            || is_crowded(core))
}

/// Whether writers will soon have to wait for the side buffers to be drained.
pub(crate) fn is_urgent(core: &Core) -> bool {
    let (bytes, limit) = side_buffers(core);
    bytes > limit / 2
}

pub(crate) fn is_crowded(core: &Core) -> bool {
    let (bytes, limit) = side_buffers(core);
    bytes > limit || is_overdrawn(core, 0)
}

/// The bytes that snapshots would retain beyond their allowance with so many more.
pub(crate) fn excess(core: &Core, more: usize) -> usize {
    (core.store.retained_bytes() + more).saturating_sub(allowance(core))
}

/// Whether the node would be overdrawn if snapshots retained so many bytes more.
pub(crate) fn is_overdrawn(core: &Core, more: usize) -> bool {
    let excess = excess(core, more);
    let room = match core.memory.limit {
        0 => core.memory.resident.limit().map_or(usize::MAX, |limit| limit / 4 * 3),
        maxmemory => maxmemory,
    };
    excess > 0 && core.counted_bytes() + excess > room
}

/// Whether a write to these large strings must wait until the snapshots have saved them.
pub(crate) fn lacks_room_for_copies(core: &mut Core, keys: &[(usize, &[u8])]) -> bool {
    let bytes = keys.iter().filter_map(|(db, key)| core.store.retained_by_copy(*db, key)).sum();
    let lacks = bytes > 0 && is_overdrawn(core, bytes);
    if lacks {
        keys.iter().for_each(|(db, key)| core.store.save_next(*db, key));
        core.memory.copy_waited_ms = core.now_ms;
    }
    lacks
}

/// Whether such a write is waiting. It asks again in each turn, and so at least once a tick.
pub(crate) fn delays_copy(core: &Core) -> bool {
    core.now_ms.abs_diff(core.memory.copy_waited_ms) < 200
}

/// Call before such a write asks again, to learn at once if it no longer waits.
pub(crate) fn forget_delay(core: &mut Core) {
    core.memory.copy_waited_ms = 0;
}
