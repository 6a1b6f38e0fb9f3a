//! Bounds the memory that the effects of one script or transaction take.
//!
//! They enter the log together, at the end. When they exceed an allowance:
//!
//! ```text
//!   the log has no reader      they are only counted
//!   it has one                 a key's effects are replaced by its value, if that is much smaller
//!   they still do not fit      the script's next write fails
//! ```
//!
//! Replicas and the loader queue a transaction too, so spilling to disk would not help them.

use std::collections::HashMap;

use holdfast_store::number::IntText;
use holdfast_store::rdb::dump_payload;
use holdfast_store::{ExpiryRule, Value};
use holdfast_wire::resp::request::{Limits, Parser};
use holdfast_wire::slot::key_slot;

use super::{fast_path, keys};
use crate::base::effect_log::Effect;
use crate::engine::core::Core;
use crate::engine::keyspace::memory::resident;
use crate::engine::search;

/// The allowance of a large node.
const UNIT_BYTES_MAX: usize = 16 << 20;
/// A larger value might exceed the `proto-max-bulk-len` of a reader.
const VALUE_BYTES_MAX: usize = 128 << 20;
/// What a SET, RESTORE or DEL takes besides its key and value, roughly.
const FRAMING_BYTES: usize = 64;
/// The copies that are made of a unit: for the log, the AOF and replicas.
const COPIES: usize = 3;
/// The growth of the data after which the indexes follow, so that their memory counts too. They
/// read a whole document each time.
const UNINDEXED_BYTES_MAX: usize = 32 << 10;
/// Elements of deleted values that are freed in one step.
const CHUNKS: usize = 256;

/// A database and a key.
type Key<'a> = (usize, &'a [u8]);

/// Called after each write of a script.
pub(crate) fn after_command(core: &mut Core) {
    let data_bytes = core.store.used_bytes();
    let indexed_at = *core.unit.growth.indexed_at.get_or_insert(data_bytes);
    if data_bytes > indexed_at + UNINDEXED_BYTES_MAX && core.memory.resident.limit().is_some() {
        core.unit.growth.indexed_at = Some(data_bytes);
        search::follow(core);
    }
    let allowance = core.memory.allowance(UNIT_BYTES_MAX);
    if core.unit.used_bytes() > allowance.max(2 * core.unit.growth.compacted_bytes) {
        shrink(core);
    }
    let (step, now) = (resident::step(core).unwrap_or(allowance), size(core));
    let check_at = *core.unit.growth.check_at.get_or_insert(now + allowance);
    let has_shrunk = core.unit.growth.is_at_limit && now + 2 * step < check_at;
    if now < check_at && !has_shrunk {
        return;
    }
    // The event loop, which frees deleted values, does not run meanwhile.
    while size(core) + step > check_at && core.store.reclaim(CHUNKS) {}
    let fits = |core: &Core| resident::has_room(core, COPIES * core.unit.used_bytes());
    let was_at_limit = std::mem::take(&mut core.unit.growth.is_at_limit);
    if !fits(core) {
        while core.store.reclaim(CHUNKS) {}
        if !was_at_limit {
            shrink(core);
        }
        core.unit.growth.is_at_limit = !fits(core);
    }
    core.unit.growth.check_at = Some(size(core) + step);
}

/// Like [`after_command`], for a transaction. Its estimate must not stop a script later in it.
pub(crate) fn after_queued(core: &mut Core) {
    after_command(core);
    core.unit.growth.is_at_limit = stops_transaction(core);
}

/// Whether a transaction must not take more memory. Only the data decides: its queue bounds its
/// effects, and it is not torn for an estimate of their copies.
pub(crate) fn stops_transaction(core: &Core) -> bool {
    core.unit.growth.is_at_limit && !resident::holds_data(core)
}

/// The memory that writes can increase.
fn size(core: &Core) -> usize {
    let store = &core.store;
    let data = store.used_bytes() + core.search.heap_bytes();
    core.unit.used_bytes() + data + store.buried_bytes() + store.retained_bytes()
}

fn shrink(core: &mut Core) {
    if !fast_path::is_log_read(core) {
        // One effect stays, because an empty unit means that nothing was written.
        let count = core.unit.len();
        let bytes = core.unit.retain(|index| index + 1 == count);
        core.log.pass(bytes);
    } else if core.unit.is_complete() {
        let (replaced, keys) = select(core);
        let count = core.unit.len();
        core.unit.retain(|index| replaced.get(count - 1 - index) != Some(&true));
        // Reading an expired key must not remove it.
        let rule = core.store.expiry_rule();
        core.store.set_expiry_rule(ExpiryRule::Ignore);
        keys.iter().for_each(|(db, key)| push_value(core, *db, key));
        core.store.set_expiry_rule(rule);
    }
    core.unit.growth.compacted_bytes = core.unit.used_bytes();
}

/// The keys that an effect uses. `None` if it may use others than it names.
fn keys_of<'a>(core: &Core, effect: &Effect, request: &'a [u8]) -> Option<Vec<Key<'a>>> {
    let mut found = Vec::new();
    if !effect.changes {
        return Some(found);
    }
    let mut parser = Parser::new();
    parser.next(request, 0, &Limits::authenticated(request.len())).ok()?;
    let args: Vec<_> = parser.args().iter().filter_map(|arg| request.get(arg.clone())).collect();
    let command = core.commands.find_request(&args)?;
    let is_whole = keys::visit(command, &args, |at, _| {
        found.extend(args.get(at).map(|key| (effect.db, *key)));
    });
    let uses_others = found.is_empty()
        || command.uses_linked_keys()
        || (matches!(command.name, "rename" | "renamenx") && core.store.has_objects())
        || matches!((command.name, args.len()), ("move" | "sort", _) | ("copy", 5..));
    (is_whole && !uses_others).then_some(found)
}

/// The effects on one key.
#[derive(Default)]
struct Tally {
    effect_bytes: usize,
    /// An effect uses it together with another key. All such keys are replaced, or none.
    is_linked: bool,
}

/// Returns for each effect, from the last one backwards, whether it is replaced, and by which keys.
/// Stops at an effect whose keys are unknown, which may depend on all before it.
fn select(core: &Core) -> (Vec<bool>, Vec<(usize, Vec<u8>)>) {
    let effects = || {
        let keyed = |(effect, request)| Some((keys_of(core, effect, request)?, effect));
        core.unit.iter().rev().map_while(keyed)
    };
    let mut tallies: HashMap<Key<'_>, Tally> = HashMap::new();
    for (keys, effect) in effects() {
        for key in &keys {
            let tally = tallies.entry(*key).or_default();
            tally.effect_bytes += (effect.bytes.len() + size_of::<Effect>()) / keys.len();
            tally.is_linked |= keys.len() > 1;
        }
    }
    let value_bytes =
        |(db, key): &Key<'_>| core.store.entry_bytes(*db, key).unwrap_or(key.len()) + FRAMING_BYTES;
    let pays = |values: usize, effects: usize| values <= VALUE_BYTES_MAX && 2 * values < effects;
    let linked = || tallies.iter().filter(|(_, tally)| tally.is_linked);
    let linked_pay = pays(
        linked().map(|(key, _)| value_bytes(key)).sum(),
        linked().map(|(_, tally)| tally.effect_bytes).sum(),
    );
    tallies.retain(|key, tally| {
        if tally.is_linked { linked_pay } else { pays(value_bytes(key), tally.effect_bytes) }
    });
    if tallies.is_empty() {
        return (Vec::new(), Vec::new());
    }
    let replaced = effects().map(|(keys, _)| keys.iter().any(|key| tallies.contains_key(key)));
    let mut keys: Vec<_> = tallies.keys().map(|(db, key)| (*db, key.to_vec())).collect();
    keys.sort_unstable();
    (replaced.collect(), keys)
}

/// Adds the effects that give a key its current value and expiry.
fn push_value(core: &mut Core, db: usize, key: &[u8]) {
    let (slot, limits) = (core.is_cluster().then(|| key_slot(key)), core.store.limits());
    let mut push = |args: &[&[u8]]| core.unit.push(db, slot, args);
    match core.store.get_quietly(db, key, core.now_ms) {
        None => push(&[b"DEL", key]),
        Some(Value::String(string)) => push(&[b"SET", key, &string.text()]),
        Some(value) => push(&[b"RESTORE", key, b"0", &dump_payload(value, &limits), b"REPLACE"]),
    }
    if let Some(at_ms) = core.store.expiry_ms(db, key, core.now_ms).flatten() {
        push(&[b"PEXPIREAT", key, &IntText::new(at_ms)]);
    }
}
