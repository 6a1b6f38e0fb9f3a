//! Fills the stream of an export with the effects of a turn and with the keys of its snapshot.

use holdfast_store::SnapshotProgress;

use super::{is_large, may_walk, spoil, weight};
use crate::base::effect_log::{EffectLog, EntryKind, Mark};
use crate::engine::core::Core;
use crate::messages::disk::SnapshotEntry;
use crate::messages::migration::ExportChunk;

/// This many bytes of writes in flight mean that the target is accepting nothing.
const LOST_BYTES: usize = 64 << 20;

/// Steps of the snapshot scan between two checks of the clock.
const STEPS: usize = 32;

fn entry_of(entry: holdfast_store::SnapshotEntry<'_>) -> SnapshotEntry {
    SnapshotEntry {
        db: entry.db as u32,
        key: entry.key.to_vec(),
        value: entry.value.clone(),
        expires_at_ms: entry.expiry_ms.map(|at_ms| at_ms.max(0) as u64),
        usage: None,
    }
}

/// Sends the changes since the last call: old values first, then the effects.
pub(super) fn follow(core: &mut Core, job: u64) {
    crate::engine::search::definitions::show_to_exports(core);
    let Some(export) = core.migrations.exports.running.get_mut(&job) else { return };
    if core.functions.refresh_copy(&mut export.libraries) {
        let _ = export.feed.send(ExportChunk::Libraries(export.libraries.clone()));
    }
    let (mut entries, small): (Vec<_>, Vec<_>) = export.read.drain(..).partition(is_large);
    if !small.is_empty() {
        let bytes = weight(&small);
        export.flow.add(0, bytes);
        let _ = export.feed.send(ExportChunk::Read(small, bytes));
    }
    let (mut is_whole, mut loans) = (true, Vec::new());
    if let Some(snapshot) = export.snapshot {
        is_whole = core.store.take_changed(snapshot, &mut loans, &mut |entry| {
            entries.push(entry_of(entry));
        });
    }
    export.send_keys(entries, loans);
    let mut effects: Vec<(usize, Vec<u8>)> = Vec::new();
    for mark in core.log.turn() {
        if mark.kind != EntryKind::Effect || mark.range.start < export.seen {
            continue;
        }
        match mark.slot {
            Some(slot) if export.slots.contains(slot) => {
                if effects.last().is_none_or(|(db, _)| *db != mark.db) {
                    effects.push((mark.db, Vec::new()));
                }
                if let Some((_, bytes)) = effects.last_mut() {
                    core.log.copy(mark.range.clone(), bytes);
                }
            }
            Some(_) => {}
            None => is_whole &= !changes_everything(&core.log, mark),
        }
    }
    export.seen = core.log.end();
    for (db, bytes) in effects {
        export.flow.add(0, bytes.len());
        let _ = export.feed.send(ExportChunk::Effects(db, bytes));
    }
    if !is_whole {
        spoil(core, job, "the database was flushed or swapped");
    } else if export.flow.own_changes() > LOST_BYTES {
        spoil(core, job, "the target cannot keep up with writes");
    }
}

/// FLUSHALL, FLUSHDB and SWAPDB name no key and change them all.
fn changes_everything(log: &EffectLog, mark: &Mark) -> bool {
    let mut bytes = Vec::new();
    log.copy(mark.range.start..mark.range.end.min(mark.range.start + 32), &mut bytes);
    is_flush(&bytes)
}

/// Checks only the command name, because arguments (as of PUBLISH) can contain any text.
fn is_flush(effect: &[u8]) -> bool {
    // `*2`, `$8`, `FLUSHALL`, each followed by CRLF.
    let name = effect.split(|byte| *byte == b'\n').nth(2).unwrap_or_default().trim_ascii_end();
    [&b"flushall"[..], b"flushdb", b"swapdb"].iter().any(|flush| name.eq_ignore_ascii_case(flush))
}

/// Sends some more keys of the snapshot. Returns false if none are left or there is no room.
pub(super) fn walk(core: &mut Core, job: u64) -> bool {
    let exports = &core.migrations.exports.running;
    let Some(export) = exports.get(&job) else { return false };
    let Some(snapshot) = export.snapshot.filter(|_| may_walk(export)) else { return false };
    let (mut entries, mut loans) = (Vec::new(), Vec::new());
    let progress = core.store.scan_cut(snapshot, STEPS, &mut loans, &mut |entry| {
        entries.push(entry_of(entry));
    });
    let Some(export) = core.migrations.exports.running.get_mut(&job) else { return false };
    export.allowance.spend(weight(&entries));
    export.send_keys(entries, loans);
    if progress == SnapshotProgress::Done {
        export.snapshot = None;
        let _ = export.feed.send(ExportChunk::Walked);
    }
    progress == SnapshotProgress::Running
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_that_speaks_of_a_flush_breaks_no_migration_off() {
        assert!(is_flush(b"*1\r\n$8\r\nFLUSHALL\r\n"));
        assert!(is_flush(b"*3\r\n$6\r\nswapdb\r\n$1\r\n0\r\n$1\r\n1\r\n"));
        assert!(!is_flush(b"*3\r\n$7\r\nPUBLISH\r\n$8\r\nflushall\r\n$1\r\nx\r\n"));
    }
}
