//! Lets a copy in memory survive a shutdown that saves all of it.
//!
//! The exiting process leaves the copy's ID in a file, and the next one deletes that file before it
//! acknowledges anything. The data files cannot say this themselves: they look the same until the
//! disk thread writes, which may be after an acknowledgement.

use std::path::PathBuf;

use crate::base::durable;
use crate::config::Name;
use crate::disk::mark_path;
use crate::engine::core::Core;
use crate::engine::persistence;

fn path(core: &Core) -> PathBuf {
    mark_path(&core.config).with_file_name("saved-copy")
}

/// The shutdown has written its snapshot, and now stops all writes.
pub(crate) fn on_final_snapshot(core: &mut Core) {
    core.durability.has_final_snapshot = true;
}

/// The disk thread has ended without an error, and the process is about to exit.
pub(crate) fn leave(core: &Core) {
    let has_files = if core.config.yes(Name::Appendonly) {
        persistence::durable_offset(core).is_some()
    } else {
        core.durability.has_final_snapshot
    };
    let is_saved = has_files && !core.persistence.has_failed() && !core.memory.has_discarded;
    if let Some(copy) = core.durability.commit.copy_in_memory().filter(|_| is_saved)
        && let Err(error) = durable::replace(&path(core), copy.to_string().as_bytes())
    {
        tracing::warn!("failed to write {}: {error}", path(core).display());
    }
}

/// After loading: keeps the copy that the previous process saved, if its file can be deleted.
pub(super) fn take(core: &mut Core) {
    let path = path(core);
    let Ok(text) = std::fs::read_to_string(&path) else { return };
    match (durable::remove(&path), text.parse()) {
        (Ok(()), Ok(copy)) => core.durability.commit.note_saved(copy),
        (Ok(()), Err(_)) => {}
        (Err(error), _) => tracing::warn!("failed to delete {}: {error}", path.display()),
    }
}
