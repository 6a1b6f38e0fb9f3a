//! The disk thread's vocabulary, and what the core does with its answers.
//!
//! ```text
//!   core  --Append, NextIncrement, ...-->  disk thread  --Written, Synced, ...------->  core
//!   bus   --Keep------------------------->    keeper    --Persisted----------------->   bus
//!   core  --batches of entries---------->  encoder of a snapshot  --pieces----------->  core
//! ```
//!
//! Not known here: the format of what is written.

pub mod aof_files;
pub mod batch_writer;
pub mod encoder;
pub mod journal;
pub mod load;
pub mod lock;
pub mod log_reader;
pub mod nodes_conf;
pub mod snapshot_format;
pub mod spool;
mod start;
pub mod status;
pub mod thread;

use std::path::PathBuf;
use std::sync::mpsc::Sender;
use std::time::Duration;

use crate::config::{Config, Name};
use crate::engine::core::Core;
use crate::engine::persistence;
use crate::engine::replication::{self, sync};
use crate::engine::stats::latency::events::Event;
use aof_files::{AofNames, AofSet};
use batch_writer::Batch;

pub(crate) use start::start_all;
pub use start::{start, start_keeper};

#[doc(hidden)]
pub use crate::compat::disk::*;

/// When appended bytes are made durable (`appendfsync`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fsync {
    /// Before a reply leaves.
    Always,
    /// Each second.
    EverySecond,
    /// When the kernel likes.
    No,
}

impl Fsync {
    /// The policy in force.
    pub fn of(config: &Config) -> Self {
        match config.text(Name::Appendfsync) {
            "always" => Fsync::Always,
            "no" => Fsync::No,
            _ => Fsync::EverySecond,
        }
    }
}

/// What the disk thread is told.
pub enum ToDisk {
    /// Make the highest fencing token durable; answered to the bus by `Fenced`.
    Fence {
        /// The token.
        token: u64,
    },
    /// Set or clear the `has-data` mark; answered by [`FromDisk::Marked`].
    Mark {
        /// The node holds data.
        has_data: bool,
    },
    /// Append to the append-only file, when it is on.
    Append {
        /// A part of the effect log; none when that part changes nothing.
        batch: Option<Batch>,
        /// Offset of the effect log up to which the file has everything with this batch.
        end: u64,
    },
    /// Write what came before; tells whether the file has it all (DEBUG LOADAOF).
    Write {
        /// Gets the result.
        answer: Sender<bool>,
    },
    /// Rest so long before each write, for tests.
    Rest(Duration),
    /// `appendfsync` is this from now on.
    Fsync(Fsync),
    /// Append to this set from now on.
    Open {
        /// The set.
        set: Box<AofSet>,
        /// Offset of the effect log at this moment.
        offset: u64,
    },
    /// Begin a set while the node runs; it counts once [`ToDisk::AdoptBase`] came.
    Begin {
        /// Number of the rewrite that writes its base.
        attempt: u64,
        /// Where.
        names: AofNames,
        /// Offset of the effect log at this moment.
        offset: u64,
    },
    /// The node has other data now: a start must not find the old; answered by
    /// [`FromDisk::Condemned`].
    Condemn {
        /// Where the set lies.
        names: AofNames,
    },
    /// The snapshot file holds newer data than the set that lies there.
    Retire {
        /// Where the set lies.
        names: AofNames,
    },
    /// The append-only file is switched off.
    Close,
    /// A rewrite begins: later bytes go to a new increment.
    NextIncrement {
        /// Its number.
        attempt: u64,
    },
    /// The base of the rewrite is complete; answered by [`FromDisk::RewriteEnded`].
    AdoptBase {
        /// Number of the rewrite.
        attempt: u64,
        /// Where it lies.
        temporary: PathBuf,
    },
    /// Give a complete snapshot its name; answered by [`FromDisk::Published`].
    Publish {
        /// Number of the snapshot's run.
        run: u64,
        /// Where it lies.
        temporary: PathBuf,
        /// Its name.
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

/// What the core hears from the disk thread and from encoders.
#[derive(Debug)]
pub enum FromDisk {
    /// Everything up to this offset of the effect log has reached the kernel. Not sent under
    /// `appendfsync always`.
    Written {
        /// The offset.
        offset: u64,
    },
    /// [`ToDisk::Begin`] was taken: later offsets are those of the new set.
    Begun,
    /// Everything up to this offset of the effect log is synced.
    Synced {
        /// The offset.
        offset: u64,
    },
    /// Something took a millisecond or longer.
    Took {
        /// What.
        event: Event,
        /// How long.
        time: Duration,
    },
    /// The disk takes no more bytes (it is full); what was appended is kept and tried again.
    WriteRefused(String),
    /// It takes bytes again.
    WriteResumed,
    /// A sync failed: final.
    SyncFailed(String),
    /// A part of the log was read from the append-only file.
    LogPiece {
        /// Number of the run.
        run: u64,
        /// The part, or why there is none.
        piece: Result<log_reader::Piece, String>,
    },
    /// A spool has written or read something; it says what when it is asked.
    Spooled,
    /// Somebody has deleted the append-only file.
    Vanished,
    /// The mark is durable as asked.
    Marked {
        /// It is set.
        has_data: bool,
    },
    /// The set of the old data is not found any more by a start, or why it still is.
    Condemned(Result<(), String>),
    /// The mark could not be changed.
    MarkFailed(String),
    /// A rewrite came to its end.
    RewriteEnded {
        /// Its number.
        attempt: u64,
        /// Done, or why not.
        result: Result<(), String>,
    },
    /// Size of the set now, and after the last rewrite.
    Sizes {
        /// Now.
        bytes: u64,
        /// After the last rewrite.
        base_bytes: u64,
    },
    /// A batch was encoded; for a stream, its bytes.
    SnapshotPiece {
        /// Number of the run.
        run: u64,
        /// Bytes of a stream; empty for a file.
        bytes: Vec<u8>,
        /// It was only a part of the batch: the encoder waits for leave to go on.
        is_part: bool,
    },
    /// The snapshot is whole, with its size in bytes, or failed.
    SnapshotEnded {
        /// Number of the run.
        run: u64,
        /// Its bytes, or why it failed.
        result: Result<u64, String>,
        /// Where it is, when that is a file.
        file: Option<PathBuf>,
    },
    /// [`ToDisk::Publish`] is done.
    Published {
        /// Number of the run.
        run: u64,
        /// Done, or why not.
        result: Result<(), String>,
    },
}

/// A path below `dir`.
pub fn path_in_dir(config: &Config, name: &str) -> PathBuf {
    PathBuf::from(config.text(Name::Dir)).join(name)
}

/// Path of the snapshot file.
pub fn snapshot_path(config: &Config) -> PathBuf {
    path_in_dir(config, config.text(Name::Dbfilename))
}

/// Path of the `has-data` mark, beside nodes.conf.
pub fn mark_path(config: &Config) -> PathBuf {
    let nodes_conf = path_in_dir(config, config.text(Name::ClusterConfigFile));
    nodes_conf.with_file_name("has-data")
}

/// Path of the highest fencing token, beside nodes.conf.
pub fn fence_path(config: &Config) -> PathBuf {
    mark_path(config).with_file_name("fence-token")
}

/// The core's ear for disk thread and encoders.
pub fn on_message(core: &mut Core, message: FromDisk) {
    match message {
        FromDisk::Written { offset } => persistence::on_written(core, offset),
        FromDisk::Begun => core.persistence.on_begun(),
        FromDisk::Synced { offset } => persistence::on_synced(core, offset),
        FromDisk::Took { event, time } => core.latency.note(event, core.now_ms, time),
        FromDisk::WriteRefused(error) => core.persistence.on_write_refused(error),
        FromDisk::WriteResumed => core.persistence.on_write_resumed(),
        FromDisk::SyncFailed(error) => persistence::on_sync_failed(core, error),
        FromDisk::LogPiece { run, piece } => replication::from_file::on_piece(core, run, piece),
        FromDisk::Spooled => {}
        FromDisk::Vanished => persistence::on_vanished(core),
        FromDisk::Marked { has_data } => persistence::data_marker::on_marked(core, has_data),
        FromDisk::Condemned(result) => persistence::on_condemned(core, result),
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

/// Tells the owners of a snapshot how it ended.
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
