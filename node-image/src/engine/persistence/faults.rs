//! Disk faults on the command thread: the error for writers, and the status for other threads.

use holdfast_wire::state::DiskFaultKind::{self, Rewrite, Snapshot, Write};

use super::rewrite::outgrown;
use super::save;
use crate::base::stats::disk_status::DiskFault;
use crate::config::Name;
use crate::engine::core::Core;
use crate::messages::reply::CommandError;

/// The size of the last snapshot file or append-only base, and of the data set at that time.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct SizeSample {
    file_bytes: u64,
    memory_bytes: u64,
}

impl SizeSample {
    /// Estimates the file size of a data set. Data that was added since the sample counts with its
    /// full size in memory, because it may not compress as well.
    fn estimate(self, memory_bytes: u64) -> u64 {
        if let Some(added) = memory_bytes.checked_sub(self.memory_bytes) {
            return self.file_bytes + added;
        }
        let scaled = u128::from(self.file_bytes) * u128::from(memory_bytes);
        (scaled / u128::from(self.memory_bytes)) as u64
    }
}

/// Records the size of a file that holds the whole data set.
pub(crate) fn on_file_written(core: &mut Core, file_bytes: u64) {
    let memory_bytes = core.store.used_bytes() as u64;
    core.persistence.size_sample = SizeSample { file_bytes, memory_bytes };
}

/// Why a write must be refused, if it must.
pub(crate) fn refuse_write(core: &Core) -> Option<CommandError> {
    if let Some(error) = append_error(core) {
        return Some(CommandError::text(format!(
            "MISCONF Errors writing to the AOF file: {error}"
        )));
    }
    save::refuses_write(core).then_some(CommandError::new(
        "MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist \
         to disk. Commands that may modify the data set are disabled, because this instance is \
         configured to report errors during writes if RDB snapshotting fails \
         (stop-writes-on-bgsave-error option). Please check the Redis logs for details about the \
         RDB error.",
    ))
}

fn append_error(core: &Core) -> Option<&String> {
    let aof = &core.persistence.aof;
    let error = aof.failed.as_ref().or(aof.refused.as_ref()).or(aof.lost.as_ref());
    error.or(core.persistence.mark.failure())
}

/// A failure counts only while the node will retry it. A manual BGSAVE on a node without save
/// points would otherwise stay a fault forever.
fn fault(core: &Core) -> Option<DiskFault> {
    let fault = |kind: DiskFaultKind, rest: &str, refuses_writes| {
        Some(DiskFault { message: format!("{}{rest}", kind.token()), refuses_writes })
    };
    if let Some(error) = append_error(core) {
        return fault(Write, &format!(": {error}"), true);
    }
    if core.persistence.held.is_stalled {
        return fault(Write, ": the disk is not responding", false);
    }
    if let Some(error) = core.persistence.save.error()
        && !core.config.save_points().is_empty()
    {
        return fault(Snapshot, &format!(": {error}"), save::refuses_write(core));
    }
    let aof = &core.persistence.aof;
    let error = aof.rewrite_error.as_ref().filter(|_| core.config.yes(Name::Appendonly))?;
    if super::lacks_first_base(core) || outgrown(aof, &core.config) {
        return fault(Rewrite, &format!(" the append-only file: {error}"), false);
    }
    None
}

/// Updates [`crate::disk::status`].
pub(super) fn publish(core: &Core) {
    let persists = core.config.yes(Name::Appendonly) || !core.config.save_points().is_empty();
    let estimate = core.persistence.size_sample.estimate(core.store.used_bytes() as u64);
    let is_running = core.persistence.save.is_running() || core.persistence.aof.rewrite.is_some();
    core.shared.stats.disk.set_rewrite(if persists { estimate.max(1) } else { 0 }, is_running);
    core.shared.stats.disk.set_data(fault(core));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_file_is_estimated_from_the_last_one() {
        assert_eq!(SizeSample::default().estimate(900), 900);
        let sample = SizeSample { file_bytes: 300, memory_bytes: 1000 };
        assert_eq!([500, 1000, 1200].map(|bytes| sample.estimate(bytes)), [150, 300, 500]);
    }
}
