//! The `persistence` section of INFO.

use std::fmt::Write;

use super::rewrite::Rewrite;
use super::{boot, save, snapshot};
use crate::config::Name;
use crate::engine::core::Core;

/// INFO's section "persistence".
pub(crate) fn append_info(core: &Core, out: &mut String) {
    let aof = &core.persistence.aof;
    let status = |ok: bool| if ok { "ok" } else { "err" };
    boot::append_info(core, out);
    save::append_info(core, out);
    snapshot::append_info(core, out);
    let running = |rewrite: &Rewrite| (core.now_ms - rewrite.began_ms) / 1000;
    let _ = write!(
        out,
        "aof_enabled:{}\r\naof_rewrite_in_progress:{}\r\naof_rewrite_scheduled:{}\r\n\
         aof_last_rewrite_time_sec:{}\r\naof_current_rewrite_time_sec:{}\r\n\
         aof_last_bgrewrite_status:{}\r\naof_rewrites:{}\r\naof_last_write_status:{}\r\n\
         holdfast_snapshot_side_bytes:{}\r\nmodule_fork_in_progress:0\r\n\
         module_fork_last_cow_size:0\r\n",
        u8::from(core.config.yes(Name::Appendonly)),
        u8::from(aof.rewrite.is_some()),
        u8::from(aof.wanted),
        aof.last_rewrite_s,
        aof.rewrite.as_ref().map_or(-1, running),
        status(aof.rewrite_error.is_none()),
        aof.rewrites,
        status(aof.refused.is_none() && aof.failed.is_none() && aof.lost.is_none()),
        core.store.retained_bytes(),
    );
    if let Some(volume) = core.shared.stats.disk.volume() {
        let _ = write!(
            out,
            "holdfast_volume_capacity_bytes:{}\r\nholdfast_volume_available_bytes:{}\r\n\
             holdfast_volume_rewrite_bytes:{}\r\n",
            volume.capacity_bytes, volume.available_bytes, volume.rewrite_bytes,
        );
    }
    if aof.open {
        let _ = write!(
            out,
            "aof_current_size:{}\r\naof_base_size:{}\r\naof_pending_rewrite:{}\r\n\
             aof_buffer_length:{}\r\naof_pending_bio_fsync:{}\r\naof_delayed_fsync:{}\r\n",
            aof.bytes,
            aof.base_bytes,
            u8::from(aof.wanted),
            core.shared.stats.aof_waiting_bytes.get(),
            u8::from(aof.synced < aof.given),
            core.shared.stats.aof_delays.get(),
        );
    }
}

#[cfg(test)]
mod tests {
    use crate::disk::batch_writer::Batch;
    use crate::engine::core::tests::core;
    use crate::engine::persistence::{WAITING_BYTES_MAX, send};

    /// Counts slow-disk episodes, regardless of how many writes arrive during each.
    #[test]
    fn each_time_that_the_disk_falls_behind_is_one_delay() {
        let mut core = core();
        for delays in 1..=2 {
            core.shared.stats.aof_waiting_bytes.set(WAITING_BYTES_MAX);
            for _ in 0..3 {
                let names = core.replication.history.names();
                let batch = Batch { bytes: vec![0], end: 0, names, is_last: false, time_s: None };
                send(&mut core, Some(batch), 0);
                assert_eq!(core.shared.stats.aof_delays.get(), delays);
            }
        }
    }
}
