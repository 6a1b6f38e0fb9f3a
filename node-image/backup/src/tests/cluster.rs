//! Three shards with skewed clocks that migrate slots and fail over.
//!
//! Each write appends the true time to a list, so a restored list shows where it was cut.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::SeqCst};

use holdfast_store::random::Random;
use holdfast_store::rdb::{Writer, WriterOptions};
use holdfast_wire::log_mark::{LogMark, NAME, Position, StreamMark};
use holdfast_wire::resp::request::encode;
use holdfast_wire::slot::{Slot, key_slot};

use super::agent::Agent;
use super::memory::{Memory, Restored};
use crate::archive::{Archive, Chunk, Urgency};
use crate::error::Result;
use crate::format::Snapshot;
use crate::meter::Meter;
use crate::net::{Requests, random_id};
use crate::scratch::Scratch;
use crate::{restore, snapshot};

pub(super) const START_MS: i64 = 1_800_000_000_000;

/// A snapshot before its upload.
pub(super) struct Image(Snapshot, Vec<u8>);

impl Image {
    pub(super) fn upload(self, store: &Memory) -> Result<Snapshot> {
        snapshot::upload(store, self.0, 300, |write| write(&self.1))
    }
}

pub(super) struct Shard {
    data: Scratch,
    log: Vec<u8>,
    pub(super) position: Position,
    pub(super) mark: LogMark,
    pub(super) is_stopping: bool,
    skew_ms: i64,
    /// The database that the log has selected.
    db: usize,
}

/// The last three keys are not in database 0, so a stream ends a round with another one selected.
fn database_of(key: &str) -> usize {
    if key >= "k6" { 5 } else { 0 }
}

impl Shard {
    fn select(&mut self, db: usize) {
        if std::mem::replace(&mut self.db, db) != db {
            self.append(&["SELECT", &db.to_string()]);
        }
    }

    fn run(&mut self, args: &[&str]) {
        self.select(database_of(args[1]));
        self.append(args);
    }

    fn append(&mut self, args: &[&str]) {
        self.data.apply(&args.iter().map(|arg| arg.as_bytes()).collect::<Vec<_>>()).unwrap();
        self.log.extend(encode(args));
    }

    pub(super) fn write_mark(&mut self, now_ms: i64) {
        self.mark.previous_ms = self.mark.time_ms;
        self.mark.time_ms = (now_ms + self.skew_ms).max(self.mark.time_ms + 1);
        let mark =
            serde_json::to_string(&StreamMark::new(self.mark.clone(), self.is_stopping)).unwrap();
        self.log.extend(encode(&["REPLCONF", "GETACK", "*", NAME, &mark]));
    }

    /// As many bytes as the marks and pings of some seconds, but faster to parse.
    pub(super) fn pad(&mut self, seconds: usize) {
        self.log.extend(encode(&["PING", &" ".repeat(150 * seconds)]));
    }

    pub(super) fn image(&mut self) -> Image {
        let mut rdb = Writer::new(WriterOptions::default());
        rdb.aux("repl-stream-db", &self.db.to_string());
        for db in [0, 5] {
            rdb.select_db(db as u32, 0, 0);
            self.data.store().keys(db).for_each(|one| rdb.value(one.key, None, &one.value()));
        }
        rdb.finish();
        let (stream, offset, mark) =
            (self.position.stream.clone(), self.log.len() as u64, self.mark.clone());
        let id = random_id().unwrap();
        Image(Snapshot { id, stream, offset, mark, ..Snapshot::default() }, rdb.take())
    }

    /// The agent has fallen behind the backlog.
    pub(super) fn overflow(&self, archive: &Archive) {
        let stream = &self.position.stream;
        archive.with_catalog(|all| all.open_chain(stream).map(|chain| chain.is_closed = true));
    }

    pub(super) fn feed(&mut self, archive: &Archive) {
        self.position.offset = self.log.len() as u64;
        if let Some(start) = archive.attach(&self.position, &self.mark.slots, None) {
            let chunk = Chunk::read(&mut Requests::default(), &self.log[start as usize..]);
            assert!(archive.append(&self.position.stream, start, &chunk.unwrap()));
        }
    }
}

pub(super) struct Cluster {
    pub(super) store: Memory,
    pub(super) clock: Arc<AtomicI64>,
    pub(super) shards: Vec<Shard>,
    written: BTreeMap<String, Vec<i64>>,
    /// The key whose slot is moving, its source and its target.
    moving: (String, usize, usize),
    pub(super) random: Random,
}

impl Cluster {
    pub(super) fn new(seed: u64, store: Memory) -> Self {
        let mut random = Random::new(seed);
        let shards = (0..3).map(|number| Shard {
            data: Scratch::new(0).unwrap(),
            log: Vec::new(),
            position: Position { stream: number.to_string(), ..Position::default() },
            mark: LogMark {
                slots: Slot::all().filter(|slot| slot.0 / 5462 == number).collect(),
                ..LogMark::default()
            },
            is_stopping: false,
            skew_ms: random.below(500) as i64 - 250,
            db: 0,
        });
        let mut cluster = Self {
            store,
            clock: Arc::new(AtomicI64::new(START_MS)),
            shards: shards.collect(),
            written: (0..9).map(|number| (format!("k{number}"), Vec::new())).collect(),
            moving: Default::default(),
            random,
        };
        cluster.pass(0);
        cluster
    }

    /// Runs with one agent, which is started again when it is killed.
    pub(super) fn run(seed: u64, seconds: i64, store: Memory) -> Self {
        let mut cluster = Self::new(seed, store);
        let mut agent = Agent::start(&cluster, None);
        for tick in 0..=seconds * 10 + 5 {
            cluster.serve(tick, &[&agent]);
            if !agent.archive.is_owner() {
                let _ = agent.publish(Urgency::IfDue);
            }
            if tick % 50 == 31 {
                agent.back_up(&format!("b{}", tick / 50 + 1));
            }
            agent.read(&mut cluster);
            if agent.upload().is_ok() && (tick % 10 == 5 || tick == seconds * 10 + 5) {
                let _ = agent.publish(Urgency::IfDue);
            }
            if agent.store.is_killed() {
                agent = Agent::start(&cluster, None);
            }
            cluster.pass(100);
        }
        cluster
    }

    pub(super) fn now_ms(&self) -> i64 {
        self.clock.load(SeqCst)
    }

    /// Advances the clock. Each shard that enters a new second writes a mark.
    pub(super) fn pass(&mut self, time_ms: i64) {
        let now_ms = self.clock.fetch_add(time_ms, SeqCst) + time_ms;
        let is_due = |one: &&mut Shard| (now_ms + one.skew_ms) / 1000 > one.mark.time_ms / 1000;
        self.shards.iter_mut().filter(is_due).for_each(|shard| shard.write_mark(now_ms));
    }

    /// Appends the time to each list of one shard, or of all.
    pub(super) fn write(&mut self, only: Option<usize>) {
        let now_ms = self.now_ms();
        for key in self.written.keys().cloned().collect::<Vec<_>>() {
            let owner = self.owner(&key);
            if only.is_none_or(|only| only == owner) {
                self.shards[owner].run(&["RPUSH", &key, &now_ms.to_string()]);
                self.written.entry(key).or_default().push(now_ms);
            }
        }
    }

    fn owner(&self, key: &str) -> usize {
        self.shards
            .iter()
            .position(|shard| shard.mark.slots.contains(key_slot(key.as_bytes())))
            .unwrap()
    }

    /// A step of a slot migration, a failover at times, and writes.
    pub(super) fn serve(&mut self, tick: i64, agents: &[&Agent]) {
        let (now_ms, epoch) = (self.now_ms(), tick as u64);
        let (key, source, target) = self.moving.clone();
        match tick % 7 {
            0 => {
                let key = format!("k{}", self.random.below(9));
                let target = (self.owner(&key) + 1) % 3;
                self.written[&key]
                    .iter()
                    .for_each(|at| self.shards[target].run(&["RPUSH", &key, &at.to_string()]));
                self.moving = (key.clone(), self.owner(&key), target);
            }
            4 => {
                self.shards[source].mark.slots.remove(key_slot(key.as_bytes()));
                self.shards[target].mark.slots.insert(key_slot(key.as_bytes()));
                self.shards[target].mark.epoch = epoch;
                [source, target].into_iter().for_each(|one| self.shards[one].write_mark(now_ms));
            }
            6 => self.shards[source].run(&["DEL", &key]),
            _ => {}
        }
        if tick % 37 == 26 {
            self.fail_over(epoch, agents);
        }
        if tick % 7 < 4 {
            let (key, _, target) = self.moving.clone();
            self.shards[target].run(&["RPUSH", &key, &now_ms.to_string()]);
        }
        self.write(None);
    }

    /// The archive gets a last write that the new primary lacks.
    fn fail_over(&mut self, epoch: u64, agents: &[&Agent]) {
        let (owner, now_ms) = (self.owner("k0"), self.now_ms());
        let shard = &mut self.shards[owner];
        shard.select(database_of("k0"));
        let fork = shard.log.len();
        shard.log.extend(encode(&["RPUSH", "k0", "-1"]));
        agents.iter().for_each(|agent| shard.feed(&agent.archive));
        shard.log.truncate(fork);
        let old = std::mem::replace(&mut shard.position.stream, format!("e{epoch}"));
        (shard.position.fork, shard.mark.epoch) = (Some((old, fork as u64)), epoch);
        shard.write_mark(now_ms);
    }

    /// Each restored list must be a prefix of what was written. It has all writes before `ends`,
    /// and none after it.
    pub(super) fn check(
        &self,
        backup: Option<&str>,
        at_ms: Option<i64>,
        ends: Range<i64>,
    ) -> std::result::Result<(), String> {
        let (mut restored, store) = (Restored::default(), self.store.observer());
        restore::select(&store, backup, at_ms)
            .and_then(|chosen| {
                restore::restore(&store, &chosen, &mut restored, &Meter::default(), 0)
            })
            .map_err(|error| error.message)?;
        if let Some((key, db)) = restored.databases.iter().find(|(key, db)| database_of(key) != *db)
        {
            return Err(format!("{key} is in database {db}"));
        }
        for (key, written) in &self.written {
            let list = restored.lists.remove(key).unwrap_or_default();
            let [least, most] =
                [ends.start, ends.end].map(|end| written.partition_point(|at| *at < end));
            if !written.starts_with(&list) || !(least..=most).contains(&list.len()) {
                return Err(format!(
                    "{key} has {} elements up to {:?}, for {ends:?}",
                    list.len(),
                    list.last()
                ));
            }
        }
        Ok(())
    }
}
