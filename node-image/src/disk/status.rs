//! Free space and disk faults, for `HOLDFAST STATE`, INFO, /metrics and /readyz.
//!
//! `statvfs` can block for as long as a network volume is unreachable, so a thread of its own
//! measures the space. The core and the nodes.conf writer each publish the faults that they know.

use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::state::VolumeState;

use super::page_cache;
use crate::config::Name;
use crate::messages::shared::Shared;

const MEASURE_EVERY: Duration = Duration::from_secs(1);

/// Starts the thread that measures the file system of `dir`, and releases its cached files.
pub(crate) fn start(shared: &Arc<Shared>) -> std::io::Result<()> {
    let shared = Arc::clone(shared);
    let run = move || {
        loop {
            let config = shared.config.load_full();
            let dir = config.text(Name::Dir);
            shared.stats.disk.space.store(measure(dir).map(Arc::new));
            if config.yes(Name::HoldfastShrink) {
                page_cache::release(dir.as_ref(), 1);
            }
            shared.idle.sleep(MEASURE_EVERY);
        }
    };
    std::thread::Builder::new().name("volume".into()).spawn(run).map(drop)
}

fn measure(dir: &str) -> Option<VolumeState> {
    // Some FUSE file systems report zeros, which does not mean that they are full.
    let found = rustix::fs::statvfs(dir).ok().filter(|found| found.f_blocks > 0)?;
    Some(VolumeState {
        capacity_bytes: found.f_blocks.saturating_mul(found.f_frsize),
        available_bytes: found.f_bavail.saturating_mul(found.f_frsize),
        rewrite_bytes: 0,
    })
}
