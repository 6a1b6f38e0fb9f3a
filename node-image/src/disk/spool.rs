//! A byte queue that keeps the newest data in memory and spills older data to an unnamed file.
//!
//! ```text
//!   0 ─── in the file ─── | ── chunks in memory, the oldest being written ── | last | ─ len()
//! ```
//!
//! The writes during a full sync can exceed the dataset. A separate thread writes and reads the
//! file, so the command thread never waits. A chunk leaves memory only once it is written. If the
//! disk is full, later data stays in memory, and the owner enforces a limit. The file has no name,
//! so nothing remains however the process ends.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io;
use std::num::NonZeroU64;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

use rustix::fs::{Advice, fadvise};

use crate::base::buffer_budget;
use crate::config::{Config, Name, cpu_affinity};
use crate::messages::disk::FromDisk;
use crate::messages::{Outbox, ToCore};

/// Approximate size of a chunk.
const CHUNK_BYTES: usize = 256 << 10;
/// With more than this in memory, the oldest chunks go to the file.
const MEMORY_BYTES: usize = 16 << 20;
/// Bytes that are read at once.
const READ_BYTES: u64 = 1 << 20;
/// Writeback is started after each this many bytes. Otherwise the kernel would cache a gigabyte,
/// charged to the container, and then occupy the disk and a CPU for seconds.
const WRITE_OUT_BYTES: u64 = 1 << 20;

enum Request {
    Write(u64, Arc<Vec<u8>>),
    Read(u64, usize),
}

enum Done {
    Written(io::Result<()>),
    Read(u64, io::Result<Vec<u8>>),
}

/// The data after some position.
#[derive(Debug)]
pub(crate) enum Next {
    /// All the rest.
    Rest(Vec<u8>),
    /// Some of it. The command thread is woken to ask for more.
    Part(Arc<Vec<u8>>),
    /// It is being read. The command thread is woken when it is ready.
    Soon,
}

/// A byte queue that spills to disk. See the module documentation.
pub(crate) struct Spool {
    directory: PathBuf,
    config: Arc<Config>,
    core: Outbox<ToCore>,
    thread: Option<(Sender<Request>, Receiver<Done>)>,
    /// The file accepts no more writes.
    is_full: bool,
    bytes: u64,
    /// Bytes in the file or discarded. The first chunk in memory starts here.
    written: u64,
    /// The number of chunks handed to the thread, and the position after them.
    leaving: (usize, u64),
    chunks: VecDeque<Arc<Vec<u8>>>,
    last: Vec<u8>,
    /// Requested reads by position. `None` while one is in progress.
    read: BTreeMap<u64, Option<io::Result<Vec<u8>>>>,
}

impl std::fmt::Debug for Spool {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "Spool({} bytes, {} written)", self.bytes, self.written)
    }
}

impl Spool {
    /// Creates an empty spool whose file, if needed, goes in this directory.
    pub(crate) fn new(directory: PathBuf, config: Arc<Config>, core: Outbox<ToCore>) -> Self {
        let (chunks, last, read) = Default::default();
        let (thread, is_full, leaving) = (None, false, (0, 0));
        Self {
            directory,
            config,
            core,
            thread,
            is_full,
            bytes: 0,
            written: 0,
            leaving,
            chunks,
            last,
            read,
        }
    }

    /// Total bytes added.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Bytes held in memory.
    pub(crate) fn memory_bytes(&self) -> usize {
        (self.bytes - self.written) as usize
    }

    /// Lets `write` add bytes at the end.
    pub(crate) fn add(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        let before = self.last.len();
        write(&mut self.last);
        self.bytes += (self.last.len() - before) as u64;
        if self.last.len() >= CHUNK_BYTES {
            let next = Vec::with_capacity(CHUNK_BYTES + CHUNK_BYTES / 4);
            self.chunks.push_back(Arc::new(std::mem::replace(&mut self.last, next)));
        }
        self.hear();
        let memory_bytes =
            buffer_budget::allowance(self.config.size(Name::Maxmemory), MEMORY_BYTES);
        while !self.is_full
            && self.bytes - self.leaving.1 > memory_bytes as u64
            && let Some(chunk) = self.chunks.get(self.leaving.0).cloned()
        {
            let (count, at) = self.leaving;
            self.leaving = (count + 1, at + chunk.len() as u64);
            if let Err(error) = self.request(Request::Write(at, chunk)) {
                self.give_up_file(&error);
            }
        }
    }

    /// Declares that the first `at` bytes will not be read again.
    pub(crate) fn forget(&mut self, at: u64) {
        // While the file is usable, chunks leave memory by being written to it.
        while self.is_full
            && let Some(end) = self.chunks.front().map(|chunk| self.written + chunk.len() as u64)
            && end <= at
        {
            self.chunks.pop_front();
            self.written = end;
        }
    }

    /// Returns the data after the first `at` bytes, which earlier calls have returned.
    ///
    /// # Errors
    /// The file cannot be read.
    pub(crate) fn behind(&mut self, at: u64) -> io::Result<Next> {
        self.hear();
        if at >= self.written {
            let mut end = self.written;
            let chunk = self.chunks.iter().find(|chunk| {
                end += chunk.len() as u64;
                end > at
            });
            return Ok(chunk
                .map_or_else(|| Next::Rest(self.last.clone()), |one| self.part(Arc::clone(one))));
        }
        match self.read.remove(&at) {
            Some(Some(part)) => return part.map(|part| self.part(Arc::new(part))),
            Some(None) => {}
            None => self.request(Request::Read(at, READ_BYTES.min(self.written - at) as usize))?,
        }
        self.read.insert(at, None);
        Ok(Next::Soon)
    }

    fn part(&self, bytes: Arc<Vec<u8>>) -> Next {
        self.core.send(ToCore::Disk(FromDisk::Spooled));
        Next::Part(bytes)
    }

    fn hear(&mut self) {
        while let Some(done) = self.thread.as_ref().and_then(|(_, done)| done.try_recv().ok()) {
            match done {
                Done::Read(at, part) => _ = self.read.insert(at, Some(part)),
                // Data written after a failed write is useless.
                Done::Written(_) if self.is_full => {}
                Done::Written(Err(error)) => self.give_up_file(&error),
                Done::Written(Ok(())) => {
                    self.written += self.chunks.pop_front().map_or(0, |chunk| chunk.len() as u64);
                    self.leaving.0 -= 1;
                }
            }
        }
    }

    fn give_up_file(&mut self, error: &io::Error) {
        self.is_full = true;
        let path = self.directory.display();
        tracing::warn!(
            "Buffering a replica's pending writes in memory instead of in {path}: {error}."
        );
    }

    fn request(&mut self, request: Request) -> io::Result<()> {
        let (requests, _) = match &self.thread {
            Some(thread) => thread,
            None => {
                let ((requests, inbox), (answers, done)) = (channel(), channel());
                let (directory, core) = (self.directory.clone(), self.core.clone());
                let thread = std::thread::Builder::new().name("spool".to_owned());
                let config = Arc::clone(&self.config);
                thread.spawn(move || {
                    cpu_affinity::bind(&config, Name::BgsaveCpulist);
                    serve(&directory, &inbox, &answers, &core);
                })?;
                self.thread.insert((requests, done))
            }
        };
        requests.send(request).map_err(|_| io::Error::other("there is no file"))
    }
}

fn serve(
    directory: &Path,
    requests: &Receiver<Request>,
    done: &Sender<Done>,
    core: &Outbox<ToCore>,
) {
    let file = match tempfile::tempfile_in(directory) {
        Ok(file) => file,
        Err(error) => return drop(done.send(Done::Written(Err(error)))),
    };
    for request in requests {
        let answer = match request {
            Request::Write(at, chunk) => Done::Written(write(&file, at, &chunk)),
            Request::Read(at, bytes) => {
                let mut part = vec![0; bytes];
                Done::Read(at, file.read_exact_at(&mut part, at).map(|()| part))
            }
        };
        if done.send(answer).is_err() {
            return;
        }
        core.send(ToCore::Disk(FromDisk::Spooled));
    }
}

/// The AOF is on the same volume and matters more, so twice this file's size must be free. A
/// memory-backed volume is refused, because it would save no memory.
fn write(file: &File, at: u64, chunk: &[u8]) -> io::Result<()> {
    const TMPFS_MAGIC: rustix::fs::FsWord = 0x0102_1994;
    let volume = rustix::fs::fstatfs(file)?;
    if volume.f_type == TMPFS_MAGIC {
        return Err(io::Error::other("the volume is memory-backed"));
    }
    if volume.f_bavail.saturating_mul(volume.f_bsize as u64) < 2 * (at + chunk.len() as u64) {
        return Err(io::Error::other("not enough free space"));
    }
    file.write_all_at(chunk, at)?;
    let [from, to] = [at, at + chunk.len() as u64].map(|at| at - at % WRITE_OUT_BYTES);
    if let Some(bytes) = NonZeroU64::new(to - from) {
        // Starts writeback without waiting. This is only a hint, and nothing depends on it.
        let _ = fadvise(file, from, Some(bytes), Advice::DontNeed);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::mailbox;

    #[test]
    fn all_bytes_come_back_in_order_with_a_file_and_where_there_can_be_none() {
        let beside = std::env::current_exe().unwrap().with_file_name("");
        for (directory, has_file) in [(beside.clone(), true), (beside.join("absent"), false)] {
            let (core, woken) = mailbox(None);
            let config = crate::engine::core::tests::core().shared.config.load_full();
            let (mut spool, mut all) = (Spool::new(directory, config, core), Vec::new());
            for n in 0..250 {
                let chunk = vec![n; 100_003];
                spool.add(|bytes| bytes.extend_from_slice(&chunk));
                all.extend(chunk);
            }
            while has_file && spool.memory_bytes() > MEMORY_BYTES {
                woken.recv().unwrap();
                spool.hear();
            }
            let mut read = Vec::new();
            while read.len() < all.len() {
                match spool.behind(read.len() as u64).unwrap() {
                    Next::Soon => drop(woken.recv().unwrap()),
                    Next::Part(part) => read.extend_from_slice(&part),
                    Next::Rest(rest) => read.extend(rest),
                }
            }
            assert!(read == all);
            assert_eq!(spool.written > 0, has_file);
            spool.is_full = true;
            spool.forget(read.len() as u64);
            assert!(spool.memory_bytes() < CHUNK_BYTES);
        }
    }
}
