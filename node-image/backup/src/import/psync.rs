//! Follows a primary as a replica does: a snapshot, and then its replication stream.

use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_store::rdb::Item;

use super::Feed;
use super::locate::Source;
use super::route::Router;
use super::source::{Primary, TIMEOUT};
use crate::error::Result;
use crate::meter::Meter;
use crate::net::topology::full_sync;
use crate::net::{Connection, Requests};
use crate::restore::Rdb;
use crate::scratch::is_one_of;
use crate::target::{Sink, Target};

const CAPABILITIES: [&str; 4] = ["eof", "psync2", "holdfast-rdb-14", "holdfast-types"];

const ACK_INTERVAL: Duration = Duration::from_millis(200);

enum Stage {
    Header,
    /// With the length of the mark that follows it.
    Snapshot(Box<Rdb>, usize),
    Stream,
}

pub(super) struct Psync {
    link: Connection,
    stage: Stage,
    requests: Requests,
    /// The start of a transaction. It waits for its end, because a forced cutover may come first.
    transaction: Vec<u8>,
    router: Router,
    /// The replication ID, while the stream can be continued from `offset`.
    history: Option<String>,
    offset: u64,
    goal: u64,
    acked: Instant,
    heard: Instant,
}

/// Connects as a replica, and returns the first line of the reply to PSYNC.
fn request_sync(
    source: &Source<'_>,
    primary: &Primary,
    from: [&str; 2],
) -> Result<(Connection, String)> {
    let mut link = source.connect(&primary.server.address)?;
    let reply = link.try_call(
        &[&["REPLCONF"], CAPABILITIES.map(|one| ["capa", one]).as_flattened()].concat(),
    )?;
    if link.check(reply).is_err() {
        return Ok((link, "-ERR REPLCONF is refused".to_owned()));
    }
    // Valkey sends field TTLs only to a replica that announces its version 9.
    link.try_call(&["REPLCONF", "version", holdfast_node::VALKEY_VERSION])?;
    link.send(&["PSYNC", from[0], from[1]])?;
    let line = link.line()?;
    // A newline also counts as a sign of life for the source's `repl-timeout`.
    link.keep_stream_alive(b"\n")?;
    Ok((link, line))
}

impl Psync {
    /// `None` if the source or the spec forbids PSYNC.
    pub(super) fn start(source: &Source<'_>, primary: &Primary) -> Result<Option<Self>> {
        if source.job.scan_only || source.job.once {
            return Ok(None);
        }
        let (link, line) = request_sync(source, primary, ["?", "-1"])?;
        if line.starts_with("-ERR") || line.starts_with("-NOPERM") {
            tracing::info!("{} forbids replication ({line}); using SCAN and DUMP.", link.address);
            return Ok(None);
        }
        let (history, offset) = full_sync(&line).ok_or_else(|| link.error(&line))?;
        Ok(Some(Self {
            link,
            stage: Stage::Header,
            requests: Requests::default(),
            transaction: Vec::new(),
            router: Router::new(primary)?,
            history: Some(history),
            offset,
            goal: offset,
            acked: Instant::now(),
            heard: Instant::now(),
        }))
    }

    fn apply(&mut self, bytes: &[u8], primary: &mut Primary, target: &mut Target) -> Result {
        let mut apply = |args: &[&[u8]], raw: &[u8]| {
            self.offset += raw.len() as u64;
            self.router.apply(args, self.offset, primary, target)
        };
        let applied = self.requests.feed(bytes, |args, raw| {
            if self.transaction.is_empty() && !is_one_of(args, &["multi"]) {
                return apply(args, raw);
            }
            self.transaction.extend_from_slice(raw);
            if is_one_of(args, &["exec"]) {
                Requests::default().feed(&std::mem::take(&mut self.transaction), &mut apply)?;
            }
            Ok(())
        });
        applied.inspect_err(|_| self.history = None)?;
        self.router.recopy(self.offset >= self.goal, primary, target)
    }
}

impl Feed for Psync {
    fn step(&mut self, primary: &mut Primary, target: &mut Target, meter: &Meter) -> Result<bool> {
        let is_busy = self.link.poll().map_err(|error| primary.explain_drop(error, "replica"))?;
        if is_busy {
            self.heard = Instant::now();
        } else if self.heard.elapsed() > TIMEOUT && (!self.is_copied() || self.goal > self.offset) {
            return Err(self.link.error("the replication stream is silent"));
        }
        match &mut self.stage {
            Stage::Header => {
                let Some(line) = self.link.buffered_line()? else { return Ok(is_busy) };
                let size = line.strip_prefix('$').ok_or_else(|| self.link.error(&line))?;
                let rdb = Box::new(Rdb::new(format!("the snapshot of {}", self.link.address)));
                self.stage = Stage::Snapshot(rdb, size.strip_prefix("EOF:").map_or(0, str::len));
            }
            Stage::Snapshot(rdb, mark_bytes) => {
                let (bytes, mut keys) = (self.link.take(), 0);
                rdb.feed(bytes, |item| match item {
                    Item::Entry { db, key, value, expires_at_ms, .. } if primary.owns(&key) => {
                        keys += 1;
                        self.router.note_loaded(db as usize, &key, &value);
                        target.put(db as usize, &key, &value, expires_at_ms.map(|at| at as i64))
                    }
                    Item::Library(source) => {
                        self.router.apply(&[b"FUNCTION", b"LOAD", &source], 0, primary, target)
                    }
                    Item::Aux { key, value } if key == b"repl-stream-db" => {
                        self.router.apply(&[b"SELECT", &value], 0, primary, target)
                    }
                    Item::Aux { key, value } => primary.search.read_aux(&key, &value),
                    _ => Ok(()),
                })?;
                meter.add(keys, bytes.len() as u64);
                let rest =
                    rdb.reader.leftover().get(*mark_bytes..).filter(|_| rdb.reader.is_ended());
                if let Some(rest) = rest.map(<[u8]>::to_vec) {
                    primary.end_copy(target)?;
                    primary.search.on_snapshot_end();
                    // That can take minutes, and the source is silent until it is acknowledged.
                    (self.stage, self.heard) = (Stage::Stream, Instant::now());
                    self.apply(&rest, primary, target)?;
                }
            }
            Stage::Stream => {
                let bytes = self.link.take().to_vec();
                self.apply(&bytes, primary, target)?;
                if self.acked.elapsed() >= ACK_INTERVAL {
                    let sent = self.link.send(&["REPLCONF", "ACK", &self.offset.to_string()]);
                    sent.map_err(|error| primary.explain_drop(error, "replica"))?;
                    self.acked = Instant::now();
                }
            }
        }
        Ok(is_busy)
    }

    fn is_delivering(&self) -> bool {
        !matches!(self.stage, Stage::Header)
    }

    fn is_resumable(&self) -> bool {
        self.is_copied() && self.history.is_some()
    }

    fn resume(&mut self, source: &Source<'_>, primary: &mut Primary) -> Result<bool> {
        let Some(history) = &mut self.history else { return Ok(false) };
        // A request that the source cannot serve would make it fork.
        let (info, next) = (primary.info()?, self.offset + 1);
        let is_shared = info.text("master_replid") == history
            || info.text("master_replid2") == history && next <= info.number("second_repl_offset");
        if !is_shared || !(1..=next).contains(&info.number("repl_backlog_first_byte_offset")) {
            return Ok(false);
        }
        let (link, line) = request_sync(source, primary, [history, &next.to_string()])?;
        let Some(renamed) = line.strip_prefix("+CONTINUE") else { return Ok(false) };
        if !renamed.is_empty() {
            renamed.trim().clone_into(history);
        }
        self.router.resume();
        (self.link, self.requests, self.transaction) = (link, Requests::default(), Vec::new());
        (self.goal, self.heard) = (self.offset, Instant::now());
        Ok(true)
    }

    fn is_copied(&self) -> bool {
        matches!(self.stage, Stage::Stream)
    }

    fn set_goal(&mut self, primary: &mut Primary, is_final: bool) -> Result {
        self.router.set_goal(is_final);
        if self.is_copied() && self.goal <= self.offset {
            self.heard = Instant::now();
        }
        self.goal = primary.info()?.number("master_repl_offset");
        Ok(())
    }

    fn lag(&self) -> (u64, &'static str) {
        (self.goal.saturating_sub(self.offset).max(self.router.is_behind().into()), "bytes")
    }

    fn writes(&self) -> u64 {
        self.router.writes
    }

    fn is_reliable(&self) -> bool {
        self.router.is_reliable
    }

    fn libraries(&self) -> Vec<Arc<[u8]>> {
        self.router.scratch.libraries()
    }
}
