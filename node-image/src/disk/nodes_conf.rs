//! The thread that makes nodes.conf durable.
//!
//! Votes and claims wait for it, so a text goes first to a journal file, which takes one small
//! write. nodes.conf follows within a second:
//!
//! ```text
//!   bus ── Keep(9) ──> journal ── Persisted(9) ──> bus
//!                         └──── at most once a second, in a thread of its own ──> nodes.conf
//! ```
//!
//! Startup uses the newer of the two. A text goes directly to nodes.conf if it is the first of the
//! process, was explicitly requested, changes the node's identity, or does not fit the journal.
//! Data is written by the disk thread, so no vote waits for it.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use holdfast_cluster::nodes_conf::{self, Choice};
use holdfast_cluster::{Persist, Ticket};

use super::journal::{self, Journal};
use crate::base::durable;
use crate::base::stats::disk_status::DiskStatus;
use crate::messages::Outbox;
use crate::messages::bus::ToBus;

/// How long nodes.conf may lag its journal, and the minimum time between replacements.
const FOLLOWS_AFTER: Duration = Duration::from_secs(1);
/// Wake-up interval while the journal is being created.
const CREATION_POLL: Duration = Duration::from_millis(10);
/// Wake-up interval while idle.
const IDLE: Duration = Duration::from_mins(1);

/// A request to the nodes.conf writer.
pub(crate) enum ToNodesConf {
    /// Make this text durable; answered to the bus by `Persisted` or `PersistFailed`.
    Keep(Persist),
    /// Write nothing for this long, to simulate a slow disk (DEBUG MIGRATION-HOLD 4).
    Rest(Duration),
    /// An fsync of the data failed. From now on, no write is reported as durable.
    DiskFailed,
    /// The process is exiting: update nodes.conf and reply. Later texts bypass the journal.
    Settle {
        /// Notified when done, even after a failure, because the journal has the text too.
        done: Sender<()>,
    },
}

/// Reads the state to resume from: nodes.conf or its journal. `None` for a new node.
///
/// # Errors
/// One of the files exists but cannot be read, or the journal cannot be parsed.
pub(crate) fn read(nodes_conf: &Path) -> io::Result<Option<String>> {
    let path = journal::path_of(nodes_conf);
    let file = match std::fs::read_to_string(nodes_conf) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            // Deleting the file means that the user wants a new node identity.
            durable::remove(&path)?;
            return Ok(None);
        }
        result => result?,
    };
    let Some(text) = journal::read(&path)? else { return Ok(Some(file)) };
    let choice = nodes_conf::choose(&text, &file)
        .map_err(|error| io::Error::other(format!("{}: {error}", path.display())))?;
    match choice {
        Choice::Journal => return Ok(Some(text)),
        Choice::File => {}
        Choice::FileAlone => durable::remove(&path)?,
    }
    Ok(Some(file))
}

/// Replaces a missing or truncated nodes.conf by the text in its journal. Without one, moves the
/// rest aside: a node that knows only part of its votes must not keep its identity.
pub(crate) fn repair(nodes_conf: &Path) -> io::Result<()> {
    let bytes = match std::fs::read(nodes_conf) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        result => result?,
    };
    let mut lines = bytes.split_inclusive(|byte| *byte == b'\n');
    if lines.any(|line| line.starts_with(b"vars ") && line.ends_with(b"\n")) {
        return Ok(());
    }
    match journal::read(&journal::path_of(nodes_conf))? {
        Some(text) => {
            tracing::warn!("nodes.conf is missing or incomplete. Restoring it from its journal.");
            durable::replace(nodes_conf, text.as_bytes())
        }
        None if bytes.is_empty() => durable::remove(nodes_conf),
        None => durable::publish(nodes_conf, &nodes_conf.with_added_extension("damaged")),
    }
}

/// Starts the thread, which reports its faults to `status`.
pub(super) fn start(
    nodes_conf: PathBuf,
    mailbox: Receiver<ToNodesConf>,
    bus: Outbox<ToBus>,
    status: Arc<DiskStatus>,
) -> io::Result<()> {
    let conf_writer = Writer {
        path: nodes_conf,
        bus,
        status,
        journal: None,
        creating: None,
        unjournaled: None,
        behind: None,
        following: None,
        followed_at: Instant::now(),
        disk_failed: false,
        settled: false,
    };
    let run = move || conf_writer.run(&mailbox);
    std::thread::Builder::new().name("nodes.conf".into()).spawn(run).map(drop)
}

struct Writer {
    path: PathBuf,
    bus: Outbox<ToBus>,
    status: Arc<DiskStatus>,
    journal: Option<Journal>,
    creating: Option<JoinHandle<io::Result<Journal>>>,
    /// The newest text while the journal is being created. It gets a copy, for [`repair`].
    unjournaled: Option<Persist>,
    /// The newest text that is in the journal only.
    behind: Option<String>,
    /// The thread that brings nodes.conf up to date, and the text that it writes.
    following: Option<(JoinHandle<io::Result<()>>, String)>,
    followed_at: Instant,
    disk_failed: bool,
    settled: bool,
}

impl Writer {
    fn run(mut self, mailbox: &Receiver<ToNodesConf>) {
        loop {
            match mailbox.recv_timeout(self.timeout()) {
                Ok(ToNodesConf::Keep(persist)) => self.keep(&persist),
                Ok(ToNodesConf::Rest(duration)) => std::thread::sleep(duration),
                Ok(ToNodesConf::DiskFailed) => self.disk_failed = true,
                Ok(ToNodesConf::Settle { done }) => {
                    self.settle();
                    // The requester may have stopped waiting.
                    let _ = done.send(());
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            self.adopt_journal();
            self.follow();
        }
    }

    fn timeout(&self) -> Duration {
        match (&self.following, &self.behind) {
            _ if self.creating.is_some() => CREATION_POLL,
            (None, None) => IDLE,
            (None, Some(_)) => FOLLOWS_AFTER.saturating_sub(self.followed_at.elapsed()),
            (Some(_), _) => FOLLOWS_AFTER,
        }
    }

    fn keep(&mut self, persist: &Persist) {
        let Persist { ticket, text, whole } = persist;
        self.adopt_journal();
        let journal = self.journal.as_mut().filter(|journal| !whole && journal.fits(text.len()));
        match journal.map(|journal| journal.write(ticket.0, text)) {
            Some(Ok(())) => {
                self.behind = Some(text.clone());
                self.answer(*ticket, Ok(()));
                return;
            }
            // Writing nodes.conf itself may still work.
            Some(Err(error)) => {
                tracing::warn!("Failed to write the journal of {}: {error}.", self.path.display());
            }
            None => {}
        }
        let replaced = self.replace(text);
        let is_there = replaced.is_ok();
        if is_there && self.creating.is_none() {
            // It is outdated now, and `repair` would lose the latest votes with it.
            if let Err(error) = durable::remove(&journal::path_of(&self.path)) {
                tracing::warn!("Failed to remove the outdated journal of nodes.conf: {error}.");
            }
        }
        self.answer(*ticket, replaced);
        if is_there {
            self.unjournaled = Some(persist.clone());
            self.make_journal(text.len());
        }
    }

    fn answer(&self, ticket: Ticket, kept: io::Result<()>) {
        let is_durable = kept.is_ok() && !self.disk_failed;
        let error =
            kept.err().map(|error| format!("failed to write {}: {error}", self.path.display()));
        if let Some(error) = &error {
            tracing::error!("{error}");
        }
        self.status.set_nodes_conf(error);
        self.bus.send(if is_durable {
            ToBus::Persisted { ticket }
        } else {
            ToBus::PersistFailed { ticket }
        });
    }

    /// Writes the text to nodes.conf itself.
    fn replace(&mut self, text: &str) -> io::Result<()> {
        // A write of an older text may be in progress, and must not finish last.
        self.finish_following();
        durable::replace(&self.path, text.as_bytes())?;
        self.behind = None;
        Ok(())
    }

    /// Creates a blank journal in the background. Until it is ready, texts go directly to
    /// nodes.conf. That file has the newest text now, so the old journal is not needed.
    fn make_journal(&mut self, text_len: usize) {
        self.journal = None;
        if self.creating.is_none() && !self.settled {
            let path = journal::path_of(&self.path);
            self.creating = beside("journal", move || Journal::create(&path, text_len));
        }
    }

    fn adopt_journal(&mut self) {
        if let Some(created) = self.creating.take_if(|creating| creating.is_finished()) {
            let filled = join(created).and_then(|mut journal| {
                if let Some(last) = self.unjournaled.take().filter(|it| journal.fits(it.text.len()))
                {
                    journal.write(last.ticket.0, &last.text)?;
                }
                Ok(journal)
            });
            match filled {
                Ok(journal) => self.journal = Some(journal),
                Err(error) => {
                    tracing::warn!("Failed to create the journal of nodes.conf: {error}.");
                }
            }
        }
    }

    /// Starts a background update of nodes.conf, if one is due.
    fn follow(&mut self) {
        if self.following.as_ref().is_some_and(|(thread, _)| thread.is_finished()) {
            self.finish_following();
        }
        let due = self.followed_at.elapsed() >= FOLLOWS_AFTER;
        if self.following.is_some() || !due {
            return;
        }
        let Some(text) = self.behind.take() else { return };
        self.followed_at = Instant::now();
        let (path, bytes) = (self.path.clone(), text.clone());
        match beside("nodes.conf file", move || durable::replace(&path, bytes.as_bytes())) {
            Some(thread) => self.following = Some((thread, text)),
            None => self.behind = Some(text),
        }
    }

    fn finish_following(&mut self) {
        let Some((thread, text)) = self.following.take() else { return };
        if let Err(error) = join(thread) {
            tracing::warn!("Failed to write {}: {error}.", self.path.display());
            // The journal has it meanwhile.
            self.behind.get_or_insert(text);
        }
    }

    fn settle(&mut self) {
        self.settled = true;
        self.journal = None;
        self.creating = None;
        self.finish_following();
        if let Some(text) = self.behind.take()
            && let Err(error) = self.replace(&text)
        {
            tracing::warn!("Failed to write {}: {error}.", self.path.display());
        }
    }
}

/// Runs `work` on a new thread. `None` if the thread cannot be started.
fn beside<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Option<JoinHandle<io::Result<T>>> {
    let started = std::thread::Builder::new().name(name.to_owned()).spawn(work);
    started.inspect_err(|error| tracing::warn!("Failed to start a thread: {error}.")).ok()
}

fn join<T>(thread: JoinHandle<io::Result<T>>) -> io::Result<T> {
    thread.join().unwrap_or_else(|_| Err(io::Error::other("the thread exited unexpectedly")))
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use super::*;
    use crate::messages::mailbox;

    struct World {
        dir: tempfile::TempDir,
        conf_writer: Outbox<ToNodesConf>,
        answers: Receiver<ToBus>,
    }

    impl World {
        fn new() -> Self {
            let dir = tempfile::tempdir().unwrap();
            let (conf_writer, inbox) = mailbox(None);
            let (bus, answers) = mailbox(None);
            start(dir.path().join("nodes.conf"), inbox, bus, Arc::default()).unwrap();
            Self { dir, conf_writer, answers }
        }

        fn path(&self) -> PathBuf {
            self.dir.path().join("nodes.conf")
        }

        /// Persists a text. True if it is reported as durable.
        fn keep(&self, edition: u64, whole: bool) -> bool {
            let persist = Persist { ticket: Ticket(edition), text: text(edition), whole };
            self.conf_writer.send(ToNodesConf::Keep(persist));
            match self.answers.recv_timeout(Duration::from_secs(20)).unwrap() {
                ToBus::Persisted { ticket } => ticket == Ticket(edition),
                _ => false,
            }
        }

        fn file(&self) -> String {
            std::fs::read_to_string(self.path()).unwrap()
        }

        fn wait(what: &str, is_so: impl Fn() -> bool) {
            let began = Instant::now();
            while !is_so() {
                assert!(began.elapsed() < Duration::from_secs(20), "{what}");
                std::thread::sleep(Duration::from_millis(5));
            }
        }

        /// Persists texts until one goes to the journal, which is created after the first. Returns
        /// that text's edition.
        fn with_journal() -> (Self, u64) {
            let world = Self::new();
            for edition in 1..1000 {
                assert!(world.keep(edition, false));
                if world.file() != text(edition) {
                    return (world, edition);
                }
                std::thread::sleep(Duration::from_millis(5));
            }
            panic!("no journal is used");
        }
    }

    fn text(edition: u64) -> String {
        let id = "a".repeat(40);
        let me = format!("{id} 127.0.0.1:1@2,, myself,master - 0 0 0 connected");
        format!("{me}\nvars currentEpoch 1 lastVoteEpoch 0 edition {edition}\n")
    }

    #[test]
    fn a_text_counts_before_the_file_has_it_and_a_start_finds_it() {
        let (world, first) = World::with_journal();
        let last = first + 200;
        for edition in first + 1..=last {
            assert!(world.keep(edition, false));
            // A crash at this moment.
            assert_eq!(read(&world.path()).unwrap(), Some(text(edition)));
        }
        World::wait("the file follows", || world.file() == text(last));
    }

    #[test]
    fn who_asks_for_the_file_itself_gets_it_and_so_does_who_ends() {
        let (world, last) = World::with_journal();
        assert!(world.keep(last + 1, true));
        assert_eq!(world.file(), text(last + 1));
        assert!(world.keep(last + 2, false) && world.keep(last + 3, false));
        let (done, settled) = channel();
        world.conf_writer.send(ToNodesConf::Settle { done });
        settled.recv_timeout(Duration::from_secs(20)).unwrap();
        assert_eq!(world.file(), text(last + 3));
        assert!(world.keep(last + 4, false));
        assert_eq!(world.file(), text(last + 4));
    }

    #[test]
    fn what_a_person_put_there_or_removed_is_what_counts() {
        for removes in [false, true] {
            let (world, _) = World::with_journal();
            let by_hand = text(1).replace(" edition 1", "");
            if removes {
                std::fs::remove_file(world.path()).unwrap();
                assert_eq!(read(&world.path()).unwrap(), None);
            } else {
                std::fs::write(world.path(), &by_hand).unwrap();
                assert_eq!(read(&world.path()).unwrap(), Some(by_hand));
            }
            // The next incarnation writes its first text, with edition 1, and then crashes.
            std::fs::write(world.path(), text(1)).unwrap();
            assert_eq!(read(&world.path()).unwrap(), Some(text(1)), "the journal went as well");
        }
    }

    #[test]
    fn nothing_counts_on_a_disk_that_has_failed_or_without_a_directory() {
        let (world, last) = World::with_journal();
        world.conf_writer.send(ToNodesConf::DiskFailed);
        assert!(!world.keep(last + 1, false));
        let (lost, last) = World::with_journal();
        std::fs::remove_dir_all(lost.dir.path()).unwrap();
        assert!(!lost.keep(last + 1, false));
    }

    #[test]
    fn a_file_that_is_cut_anywhere_is_restored_or_else_not_used() {
        let world = World::new();
        let journal = journal::path_of(&world.path());
        assert!(world.keep(12, true));
        World::wait("the journal has a copy", || journal::read(&journal).unwrap().is_some());
        for expected in [Some(text(12)), None] {
            for length in 0..text(12).len() {
                std::fs::write(world.path(), &text(12)[..length]).unwrap();
                repair(&world.path()).unwrap();
                assert_eq!(read(&world.path()).unwrap(), expected, "{length}");
            }
            durable::remove(&journal).unwrap();
        }
    }

    #[test]
    fn without_its_journal_it_writes_the_file() {
        let (world, last) = World::with_journal();
        std::fs::remove_file(journal::path_of(&world.path())).unwrap();
        assert!(world.keep(last + 1, false));
        assert_eq!(world.file(), text(last + 1));
    }
}
