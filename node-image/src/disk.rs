//! The disk threads: they write and read the append-only file, snapshots and nodes.conf.
//!
//! ```text
//!   command thread ── Append, ... ──> disk thread ─────── Written, Synced ──> command thread
//!   command thread ── keys ─────────> snapshot encoder ── chunks ───────────> command thread
//!   bus thread ────── Keep ─────────> nodes.conf writer ─ Persisted ────────> bus thread
//! ```
//!
//! This file defines the requests to the disk thread and the file paths.
//! [`crate::engine::persistence`] decides what to write. `holdfast-store` has the file formats.

pub(crate) mod aof_files;
pub(crate) mod batch_writer;
pub(crate) mod encoder;
pub(crate) mod graph_files;
#[deny(clippy::indexing_slicing)]
pub(crate) mod journal;
#[deny(clippy::indexing_slicing)]
pub mod load;
pub(crate) mod lock;
pub(crate) mod log_reader;
pub(crate) mod nodes_conf;
mod page_cache;
pub(crate) mod snapshot_format;
pub(crate) mod spool;
pub(crate) mod start;
pub(crate) mod status;
pub(crate) mod thread;

use std::path::PathBuf;
use std::sync::mpsc::Sender;
use std::time::Duration;

use crate::config::{Config, Name};
use aof_files::{AofNames, AofSet};
use batch_writer::Batch;

pub(crate) use start::start_all;

/// When appended bytes are made durable (`appendfsync`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fsync {
    /// Before a reply is sent.
    Always,
    /// Each second.
    EverySecond,
    /// When the kernel decides.
    No,
}

impl Fsync {
    /// The policy in force.
    pub(crate) fn of(config: &Config) -> Self {
        match config.text(Name::Appendfsync) {
            "always" => Fsync::Always,
            "no" => Fsync::No,
            _ => Fsync::EverySecond,
        }
    }
}

/// A request to the disk thread.
pub enum ToDisk {
    /// Make the highest fencing token durable; answered to the bus by `Fenced`.
    Fence {
        /// The token.
        token: u64,
    },
    /// Set or clear the `has-data` mark; answered by [`crate::messages::disk::FromDisk::Marked`].
    Mark {
        /// The node holds data.
        has_data: bool,
    },
    /// Append to the append-only file, when it is on.
    Append {
        /// A part of the effect log. `None` if that part changes nothing.
        batch: Option<Batch>,
        /// The effect log offset up to which the file is complete after this batch.
        end: u64,
    },
    /// Write all earlier appends, and report whether the file has them all (DEBUG LOADAOF).
    Write {
        /// Gets the result.
        answer: Sender<bool>,
    },
    /// Sleep this long before each write. For tests.
    Rest(Duration),
    /// Set the `appendfsync` policy.
    Fsync(Fsync),
    /// Append to this set from now on.
    Open {
        /// The set.
        set: Box<AofSet>,
        /// Offset of the effect log at this moment.
        offset: u64,
    },
    /// Start a file set at run time. It becomes valid only with [`ToDisk::AdoptBase`].
    Begin {
        /// Number of the rewrite that writes its base.
        attempt: u64,
        /// Where.
        names: AofNames,
        /// Offset of the effect log at this moment.
        offset: u64,
    },
    /// The node's data was replaced, so a restart must not load the old set. Answered by
    /// [`crate::messages::disk::FromDisk::Condemned`].
    Condemn {
        /// The set's location.
        names: AofNames,
    },
    /// Remove the set on disk, because the RDB file holds newer data.
    Retire {
        /// The set's location.
        names: AofNames,
    },
    /// The append-only file is switched off.
    Close,
    /// A rewrite starts. Later bytes go to a new incremental file.
    NextIncrement {
        /// Its number.
        attempt: u64,
    },
    /// The base of the rewrite is complete; answered by
    /// [`crate::messages::disk::FromDisk::RewriteEnded`].
    AdoptBase {
        /// Number of the rewrite.
        attempt: u64,
        /// The path of the new base file.
        temporary: PathBuf,
    },
    /// Rename a complete snapshot to its final path. Answered by
    /// [`crate::messages::disk::FromDisk::Published`].
    Publish {
        /// Number of the snapshot's run.
        run: u64,
        /// Its temporary path.
        temporary: PathBuf,
        /// Its final path.
        path: PathBuf,
    },
    /// The background fsync has ended.
    SyncEnded,
    /// Write and sync everything that came before, answer, and end.
    Stop {
        /// Gets the result.
        answer: Sender<Result<(), String>>,
    },
}

/// A path below `dir`.
pub(crate) fn path_in_dir(config: &Config, name: &str) -> PathBuf {
    PathBuf::from(config.text(Name::Dir)).join(name)
}

/// Path of the snapshot file.
pub(crate) fn snapshot_path(config: &Config) -> PathBuf {
    path_in_dir(config, config.text(Name::Dbfilename))
}

/// The file that `check-aof --fix` leaves beside an append-only file that it has shortened.
pub(crate) const TRUNCATED_MARK: &str = "truncated";

/// Path of the `has-data` mark, beside nodes.conf.
pub(crate) fn mark_path(config: &Config) -> PathBuf {
    let nodes_conf = path_in_dir(config, config.text(Name::ClusterConfigFile));
    nodes_conf.with_file_name("has-data")
}

/// Path of the highest fencing token, beside nodes.conf.
pub(crate) fn fence_path(config: &Config) -> PathBuf {
    mark_path(config).with_file_name("fence-token")
}
