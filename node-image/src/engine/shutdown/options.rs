//! The options of SHUTDOWN, and those that a signal stands for.

use crate::config::Name;
use crate::engine::core::Core;

/// Whether to save an RDB snapshot at shutdown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Snapshot {
    /// Write one when `save` has a rule and the append-only file is off.
    #[default]
    AsConfigured,
    /// Write one.
    Write,
    /// Write none.
    Skip,
}

/// The options of a shutdown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct ShutdownOptions {
    /// Whether to save a snapshot.
    pub snapshot: Snapshot,
    /// Do not wait for replicas or the backup agent, and skip the switchover.
    pub now: bool,
    /// Exit even if the snapshot fails.
    pub force: bool,
}

impl ShutdownOptions {
    /// Parses the arguments of SHUTDOWN or `shutdown-on-sigterm`. `None` if unknown or conflicting.
    pub(crate) fn parse<A: AsRef<[u8]>>(args: &[A]) -> Option<ShutdownOptions> {
        let mut how = ShutdownOptions::default();
        for arg in args {
            match (arg.as_ref().to_ascii_lowercase().as_slice(), how.snapshot) {
                (b"save", Snapshot::AsConfigured | Snapshot::Write) => {
                    how.snapshot = Snapshot::Write;
                }
                (b"nosave", Snapshot::AsConfigured | Snapshot::Skip) => {
                    how.snapshot = Snapshot::Skip;
                }
                (b"now", _) => how.now = true,
                (b"force", _) => how.force = true,
                (b"default", _) => {}
                _ => return None,
            }
        }
        Some(how)
    }

    pub(super) fn by_signal(core: &Core, name: Name) -> ShutdownOptions {
        let args: Vec<&str> = core.config.text(name).split_whitespace().collect();
        ShutdownOptions::parse(&args).unwrap_or_default()
    }
}
