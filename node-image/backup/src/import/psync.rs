//! Follows a primary as a replica does: a snapshot, and then its replication stream.

use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_store::rdb::Item;

use super::Feed;
use super::route::Router;
use super::source::{Primary, Source, TIMEOUT};
use crate::error::Result;
use crate::meter::Meter;
use crate::net::topology::full_sync;
use crate::net::{Connection, Requests};
use crate::restore::Rdb;
use crate::target::{Sink, Target};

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
    router: Router,
    offset: u64,
    goal: u64,
    acked: Instant,
    heard: Instant,
}

impl Psync {
    /// `None` if the source or the spec forbids PSYNC.
    pub(super) fn start(source: &Source<'_>, primary: &Primary) -> Result<Option<Self>> {
        if source.job.scan_only {
            return Ok(None);
        }
        let mut link = source.connect(&primary.server.address)?;
        let reply = link.try_call(&[
            "REPLCONF",
            "capa",
            "eof",
            "capa",
            "psync2",
            "capa",
            "holdfast-rdb-14",
        ])?;
        let line = if link.check(reply).is_ok() {
            // Valkey sends field TTLs only to a replica that announces its version 9.
            link.try_call(&["REPLCONF", "version", holdfast_node::VALKEY_VERSION])?;
            link.send(&["PSYNC", "?", "-1"])?;
            link.line()?
        } else {
            "-ERR REPLCONF is refused".to_owned()
        };
        if line.starts_with("-ERR") || line.starts_with("-NOPERM") {
            tracing::info!("{} forbids replication ({line}); using SCAN and DUMP.", link.address);
            return Ok(None);
        }
        let (_, offset) = full_sync(&line).ok_or_else(|| link.error(&line))?;
        Ok(Some(Self {
            link,
            stage: Stage::Header,
            requests: Requests::default(),
            router: Router::new(primary.slots.clone())?,
            offset,
            goal: offset,
            acked: Instant::now(),
            heard: Instant::now(),
        }))
    }

    fn apply(&mut self, bytes: &[u8], target: &mut Target) -> Result {
        self.requests.feed(bytes, |args, raw| {
            self.offset += raw.len() as u64;
            self.router.apply(args, target)
        })
    }
}

impl Feed for Psync {
    fn step(&mut self, primary: &mut Primary, target: &mut Target, meter: &Meter) -> Result<bool> {
        let is_busy = self.link.poll()?;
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
                        target.put(db as usize, &key, &value, expires_at_ms.map(|at| at as i64))
                    }
                    Item::Library(source) => {
                        self.router.apply(&[b"FUNCTION", b"LOAD", &source], target)
                    }
                    Item::Aux { key, value } if key == b"repl-stream-db" => {
                        self.router.apply(&[b"SELECT", &value], target)
                    }
                    _ => Ok(()),
                })?;
                meter.add(keys, bytes.len() as u64);
                let rest =
                    rdb.reader.leftover().get(*mark_bytes..).filter(|_| rdb.reader.is_ended());
                if let Some(rest) = rest.map(<[u8]>::to_vec) {
                    self.stage = Stage::Stream;
                    self.apply(&rest, target)?;
                }
            }
            Stage::Stream => {
                let bytes = self.link.take().to_vec();
                self.apply(&bytes, target)?;
                if self.acked.elapsed() >= ACK_INTERVAL {
                    self.link.send(&["REPLCONF", "ACK", &self.offset.to_string()])?;
                    self.acked = Instant::now();
                }
            }
        }
        Ok(is_busy)
    }

    fn is_copied(&self) -> bool {
        matches!(self.stage, Stage::Stream)
    }

    fn set_goal(&mut self, primary: &mut Primary, _: bool) -> Result {
        if self.is_copied() && self.goal <= self.offset {
            self.heard = Instant::now();
        }
        self.goal = primary.info()?.number("master_repl_offset");
        Ok(())
    }

    fn lag(&self) -> (u64, &'static str) {
        (self.goal.saturating_sub(self.offset), "bytes")
    }

    fn writes(&self) -> u64 {
        self.router.writes
    }

    fn is_reliable(&self) -> bool {
        true
    }

    fn libraries(&self, _: &mut Primary) -> Result<Vec<Arc<[u8]>>> {
        Ok(self.router.scratch.libraries())
    }
}
