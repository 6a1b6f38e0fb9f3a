//! The thread that encodes a snapshot.
//!
//! The command thread only walks the keyspace and sends batches of entries. That is cheap, because
//! clones of large values share their nodes. This thread serialises, compresses, checksums and
//! writes them. Each batch is acknowledged and only a few are in flight, so a slow disk or replica
//! slows the walk instead of consuming memory.

use std::fs::File;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use std::time::{Duration, Instant};

use holdfast_store::rdb::{Writer, WriterOptions};

use super::snapshot_format::{Output, Plain};
use crate::config::{Name, cpu_affinity};
use crate::messages::disk::{FromDisk, SnapshotEntry};
use crate::messages::shared::Shared;
use crate::messages::{Outbox, ToCore};

/// A file is synced each time it has grown by this much, so that the last sync is short.
const SYNC_EVERY_BYTES: usize = 8 << 20;

/// Where CPUs are scarce, the encoder of a full sync or a backup gets a quarter of one that it
/// shares with a busy thread. With less, the writes that wait for the replica would pile up.
const STREAM_NICENESS: i32 = 5;

/// The header of a snapshot.
#[derive(Debug)]
pub(crate) struct Head {
    /// The RDB auxiliary fields, in order.
    pub aux: Vec<(&'static str, String)>,
    /// The source code of the function libraries.
    pub libraries: Vec<Arc<[u8]>>,
    /// Keys and expiring keys of each database.
    pub sizes: Vec<(u64, u64)>,
    /// How to write.
    pub options: WriterOptions,
    /// Write commands instead of RDB.
    pub plain: Option<Plain>,
}

/// `rdb-key-save-delay`, with which tests slow snapshots down. A change applies immediately.
pub(crate) struct KeyDelay(Arc<Shared>);

impl KeyDelay {
    /// Creates a delay that follows the current configuration.
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        KeyDelay(shared)
    }

    /// Sleeps for the configured delay after a key.
    pub(crate) fn after_key(&self) {
        self.sleep_unless(|| false);
    }

    fn sleep_unless(&self, is_aborted: impl Fn() -> bool) {
        const POLL_INTERVAL: Duration = Duration::from_millis(10);
        let mut began = None;
        while let delay_us @ 1.. = self.0.config.load().int(Name::RdbKeySaveDelay) {
            let slept = began.get_or_insert_with(Instant::now).elapsed();
            let left = Duration::from_micros(delay_us as u64).saturating_sub(slept);
            if left.is_zero() || is_aborted() {
                return;
            }
            std::thread::sleep(left.min(POLL_INTERVAL));
        }
    }
}

impl Head {
    /// Starts an RDB snapshot with this header.
    pub(crate) fn writer(&self) -> Writer {
        let mut writer = Writer::new(self.options);
        for (key, value) in &self.aux {
            writer.aux(key, value);
        }
        self.libraries.iter().for_each(|source| writer.library(source));
        writer
    }
}

/// Where the bytes go.
#[derive(Debug)]
pub(crate) enum Target {
    /// A new file, synced at the end.
    File(PathBuf),
    /// Back to the command thread, in chunks.
    Core,
}

enum Request {
    Batch(Vec<SnapshotEntry>),
    Finish,
}

/// The command thread's handle to an encoder. Dropping it aborts the snapshot, which still ends
/// with [`FromDisk::SnapshotEnded`], once the thread holds no values.
#[derive(Debug)]
pub(crate) struct Encoder {
    requests: Sender<Request>,
    permit: Sender<()>,
}

impl Encoder {
    /// Starts the thread for run `run`, on the CPUs that the `processors` directive lists.
    pub(crate) fn start(
        run: u64,
        head: Head,
        target: Target,
        core: Outbox<ToCore>,
        pace: KeyDelay,
        processors: Name,
    ) -> io::Result<Encoder> {
        let (requests, receiver) = channel();
        let (permit, permits) = channel();
        let name = format!("snapshot-{run}");
        std::thread::Builder::new().name(name).spawn(move || {
            cpu_affinity::bind(&pace.0.config.load(), processors);
            if matches!(target, Target::Core) {
                // On Linux this affects only the calling thread. If it fails, nothing changes.
                let _ = rustix::process::nice(STREAM_NICENESS);
            }
            let mut end = End {
                run,
                target,
                core,
                result: Some(Err("the snapshot encoder thread exited unexpectedly".into())),
            };
            let result = Sink::open(run, &end.target, &end.core, permits)
                .and_then(|sink| encode(sink, &head, receiver, &pace));
            end.result = result.map_err(|error| error.to_string()).transpose();
        })?;
        Ok(Encoder { requests, permit })
    }

    /// Sends entries, answered by [`FromDisk::SnapshotPiece`]. The flag has no effect.
    pub(crate) fn batch(&self, entries: Vec<SnapshotEntry>, _rests: bool) {
        // An encoder that has ended has sent its error.
        let _ = self.requests.send(Request::Batch(entries));
    }

    /// Signals the end of the entries. Answered by [`FromDisk::SnapshotEnded`].
    pub(crate) fn finish(&self) {
        let _ = self.requests.send(Request::Finish);
    }

    /// Lets the encoder continue a large value after a partial chunk.
    pub(crate) fn go_on(&self) {
        let _ = self.permit.send(());
    }
}

/// Notifies the command thread when this thread ends, even by a panic. Otherwise the snapshot would
/// keep old values forever, and writers would stay blocked.
struct End {
    run: u64,
    target: Target,
    core: Outbox<ToCore>,
    /// The result to report. `None` if the snapshot was aborted.
    result: Option<Result<u64, String>>,
}

impl Drop for End {
    fn drop(&mut self) {
        let result = self.result.take();
        if let (None | Some(Err(_)), Target::File(path)) = (&result, &self.target) {
            // A partial snapshot is useless.
            let _ = std::fs::remove_file(path);
        }
        let file = match &self.target {
            // After an abort, the name may be in use again.
            Target::File(path) if result.is_some() => Some(path.clone()),
            _ => None,
        };
        let result = result.unwrap_or_else(|| Err("the snapshot was aborted".into()));
        self.core.send(ToCore::Disk(FromDisk::SnapshotEnded { run: self.run, result, file }));
    }
}

/// Where the bytes of a run go.
struct Sink<'a> {
    run: u64,
    /// `None` for a stream, whose bytes go back to the command thread.
    file: Option<File>,
    core: &'a Outbox<ToCore>,
    permits: Receiver<()>,
    total_bytes: u64,
    unsynced_bytes: usize,
}

impl<'a> Sink<'a> {
    fn open(
        run: u64,
        target: &Target,
        core: &'a Outbox<ToCore>,
        permits: Receiver<()>,
    ) -> io::Result<Self> {
        let file = match target {
            Target::File(path) => Some(File::create(path)?),
            Target::Core => None,
        };
        Ok(Self { run, file, core, permits, total_bytes: 0, unsynced_bytes: 0 })
    }

    /// Writes to the file, or returns the bytes for the command thread.
    fn write(&mut self, bytes: Vec<u8>, is_last: bool) -> io::Result<Vec<u8>> {
        self.total_bytes += bytes.len() as u64;
        let Some(file) = &mut self.file else { return Ok(bytes) };
        file.write_all(&bytes)?;
        self.unsynced_bytes += bytes.len();
        if self.unsynced_bytes >= SYNC_EVERY_BYTES || is_last {
            file.sync_all()?;
            self.unsynced_bytes = 0;
        }
        Ok(Vec::new())
    }

    fn report(&self, bytes: Vec<u8>, is_part: bool) {
        let run = self.run;
        self.core.send(ToCore::Disk(FromDisk::SnapshotPiece { run, bytes, is_part }));
    }

    /// Writes a part of a large value and, for a stream, waits for room. False if the snapshot was
    /// aborted.
    fn part(&mut self, bytes: Vec<u8>) -> io::Result<bool> {
        let bytes = self.write(bytes, false)?;
        if self.file.is_some() {
            return Ok(!self.is_aborted());
        }
        self.report(bytes, true);
        Ok(self.permits.recv().is_ok())
    }

    /// This loses no permit: one is sent only while `part` waits for it.
    fn is_aborted(&self) -> bool {
        matches!(self.permits.try_recv(), Err(TryRecvError::Disconnected))
    }
}

/// Returns the total bytes written, or `None` if the snapshot was aborted.
fn encode(
    mut sink: Sink<'_>,
    head: &Head,
    requests: Receiver<Request>,
    pace: &KeyDelay,
) -> io::Result<Option<u64>> {
    let mut output = Output::begin(head);
    let mut db = None;
    loop {
        // The partial file is deleted when the thread ends.
        let Ok(request) = requests.recv() else { return Ok(None) };
        let is_last = matches!(request, Request::Finish);
        if let Request::Batch(entries) = request {
            for entry in entries {
                if db != Some(entry.db) {
                    let sizes = head.sizes.get(entry.db as usize).copied().unwrap_or_default();
                    output.select_db(entry.db, sizes);
                    db = Some(entry.db);
                }
                let mut rest = output.begin_entry(&entry);
                while output.go_on(&mut rest) {
                    if !sink.part(output.take())? {
                        return Ok(None);
                    }
                }
                pace.sleep_unless(|| sink.is_aborted());
            }
        } else {
            output.finish();
        }
        let bytes = sink.write(output.take(), is_last)?;
        sink.report(bytes, false);
        if is_last {
            return Ok(Some(sink.total_bytes));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::mailbox;

    #[test]
    fn an_encoder_that_panics_reports_its_end_and_leaves_no_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("half");
        std::fs::write(&path, b"half").unwrap();
        let (core, inbox) = mailbox(None);
        let target = Target::File(path.clone());
        let died = std::thread::spawn(move || {
            let _end = End { run: 7, target, core, result: Some(Err("it died".into())) };
            panic!("as a broken value might");
        });
        assert!(died.join().is_err());
        let reported = inbox.recv().unwrap();
        assert!(matches!(
            reported,
            ToCore::Disk(FromDisk::SnapshotEnded { run: 7, result: Err(_), .. })
        ));
        assert!(!path.exists());
    }
}
