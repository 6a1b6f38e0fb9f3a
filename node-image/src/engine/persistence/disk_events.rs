//! Routes each message from the disk threads to the module that waits for it.

use crate::engine::core::Core;
use crate::engine::persistence;
use crate::engine::replication::{self, sync};
use crate::messages::disk::FromDisk;

/// Handles a message from the disk thread or an encoder.
pub(crate) fn on_message(core: &mut Core, message: FromDisk) {
    match message {
        FromDisk::Written { offset } => persistence::on_written(core, offset),
        FromDisk::Begun => core.persistence.on_begun(),
        FromDisk::Synced { offset } => persistence::on_synced(core, offset),
        FromDisk::Took { event, time } => core.latency.note(event, core.now_ms, time),
        FromDisk::WriteRefused(error) => core.persistence.on_write_refused(error),
        FromDisk::WriteResumed => core.persistence.on_write_resumed(),
        FromDisk::SyncFailed(error) => persistence::on_sync_failed(core, error),
        FromDisk::LogPiece { run, piece: chunk } => {
            replication::from_file::on_piece(core, run, chunk);
        }
        FromDisk::Spooled => {}
        FromDisk::Vanished => persistence::on_vanished(core),
        FromDisk::Marked { has_data } => persistence::data_marker::on_marked(core, has_data),
        FromDisk::Condemned(result) => persistence::on_invalidated(core, result),
        FromDisk::MarkFailed(error) => persistence::data_marker::on_mark_failed(core, error),
        FromDisk::RewriteEnded { attempt, result } => {
            persistence::on_rewrite_ended(core, attempt, result);
        }
        FromDisk::Sizes { bytes, base_bytes } => core.persistence.on_sizes(bytes, base_bytes),
        FromDisk::SnapshotPiece { run, bytes, is_part } => {
            persistence::snapshot::on_piece(core, run, bytes, is_part);
        }
        FromDisk::SnapshotEnded { run, result, file } => {
            persistence::snapshot::on_ended(core, run, result, file);
        }
        FromDisk::Published { run, result } => persistence::save::on_published(core, run, result),
    }
}

/// Reports a snapshot's result to the module that started it.
pub(crate) fn dispatch_end(
    core: &mut Core,
    run: u64,
    purpose: persistence::snapshot::Purpose,
    result: Result<u64, String>,
) {
    if let Ok(bytes) = result
        && !matches!(purpose, persistence::snapshot::Purpose::Sync)
    {
        persistence::on_file_written(core, bytes);
    }
    match purpose {
        persistence::snapshot::Purpose::Save(save) => {
            persistence::save::on_encoded(core, run, save, result);
        }
        persistence::snapshot::Purpose::Rewrite { temporary } => {
            persistence::on_base(core, temporary, result);
        }
        persistence::snapshot::Purpose::Sync => sync::on_snapshot_ended(core, run, result),
    }
}
