//! Three shards with skewed clocks that migrate slots and fail over, and their agent.
//!
//! Each write appends the true time to a list, so a restored list shows where it was cut.

use std::collections::BTreeMap;
use std::ops::Range;

use holdfast_store::random::Random;
use holdfast_store::rdb::{Writer, WriterOptions};
use holdfast_wire::log_mark::{LogMark, NAME, Position};
use holdfast_wire::resp::request::encode;
use holdfast_wire::slot::{Slot, key_slot};

use super::memory::{Memory, Restored};
use crate::archive::{Archive, mark_in};
use crate::backup::Collected;
use crate::error::Result;
use crate::format::{Manifest, Snapshot, to_document};
use crate::meter::Meter;
use crate::net::{Requests, random_id};
use crate::scratch::Scratch;
use crate::store::Store;
use crate::{restore, snapshot};

pub(super) const START_MS: i64 = 1_800_000_000_000;

struct Shard {
    data: Scratch,
    log: Vec<u8>,
    position: Position,
    mark: LogMark,
    skew_ms: i64,
}

impl Shard {
    fn run(&mut self, args: &[&str]) {
        self.data.apply(&args.iter().map(|arg| arg.as_bytes()).collect::<Vec<_>>()).unwrap();
        self.log.extend(encode(args));
    }

    fn write_mark(&mut self, now_ms: i64) {
        self.mark.previous_ms = self.mark.time_ms;
        self.mark.time_ms = (now_ms + self.skew_ms).max(self.mark.time_ms + 1);
        self.run(&["REPLCONF", "GETACK", "*", NAME, &serde_json::to_string(&self.mark).unwrap()]);
    }

    fn snapshot(&mut self, store: &Memory) -> Result<Snapshot> {
        let mut rdb = Writer::new(WriterOptions::default());
        self.data.store().keys(0).for_each(|one| rdb.value(one.key, None, &one.value()));
        rdb.finish();
        let (stream, offset, mark) =
            (self.position.stream.clone(), self.log.len() as u64, self.mark.clone());
        let head = Snapshot { id: random_id()?, stream, offset, mark, ..Snapshot::default() };
        snapshot::upload(store, head, 300, |write| write(&rdb.take()))
    }

    fn feed(&mut self, archive: &Archive) {
        self.position.offset = self.log.len() as u64;
        let start =
            archive.with_catalog(|catalog| catalog.attach(&self.position, &self.mark.slots));
        let (bytes, mut offset, mut marks) = (&self.log[start as usize..], start, Vec::new());
        let parsed = Requests::default().feed(bytes, |args, raw| {
            offset += raw.len() as u64;
            mark_in(args).map(|mark| marks.extend(mark.map(|mark| (offset, mark))))
        });
        assert!(parsed.is_ok() && archive.append(&self.position.stream, start, bytes, &marks));
    }
}

pub(super) struct Cluster {
    pub(super) store: Memory,
    shards: Vec<Shard>,
    written: BTreeMap<String, Vec<i64>>,
    /// The key whose slot is moving, its source and its target.
    moving: (String, usize, usize),
    random: Random,
    now_ms: i64,
    archive: Option<Archive>,
    /// The start and the snapshots of the backup in progress.
    backup: Option<(i64, Collected)>,
    backups: usize,
}

impl Cluster {
    pub(super) fn run(seed: u64, seconds: i64, store: Memory) -> Self {
        let mut random = Random::new(seed);
        let shards = (0..3).map(|number| Shard {
            data: Scratch::new(0).unwrap(),
            log: Vec::new(),
            position: Position { stream: number.to_string(), ..Position::default() },
            mark: LogMark {
                slots: Slot::all().filter(|slot| slot.0 / 5462 == number).collect(),
                ..LogMark::default()
            },
            skew_ms: random.below(500) as i64 - 250,
        });
        let mut cluster = Self {
            store,
            shards: shards.collect(),
            written: (0..9).map(|number| (format!("k{number}"), Vec::new())).collect(),
            moving: Default::default(),
            random,
            now_ms: START_MS,
            archive: None,
            backup: None,
            backups: 0,
        };
        for tick in 0..=seconds * 10 + 5 {
            cluster.now_ms = START_MS + tick * 100;
            cluster.serve(tick);
            let is_last = tick == seconds * 10 + 5;
            if cluster.agent(tick % 20 == 5 || is_last, tick % 50 == 31).is_err()
                && cluster.store.take_killed()
            {
                (cluster.archive, cluster.backup) = (None, None);
            }
        }
        cluster
    }

    fn owner(&self, key: &str) -> usize {
        self.shards
            .iter()
            .position(|shard| shard.mark.slots.contains(key_slot(key.as_bytes())))
            .unwrap()
    }

    fn serve(&mut self, tick: i64) {
        let (now_ms, epoch) = (self.now_ms, tick as u64);
        for shard in self
            .shards
            .iter_mut()
            .filter(|one| (now_ms + one.skew_ms) / 1000 > one.mark.time_ms / 1000)
        {
            shard.write_mark(now_ms);
        }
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
            self.fail_over(epoch);
        }
        for key in self.written.keys().cloned().collect::<Vec<_>>() {
            let mirror = (key == self.moving.0 && tick % 7 < 4).then_some(self.moving.2);
            for shard in mirror.into_iter().chain([self.owner(&key)]) {
                self.shards[shard].run(&["RPUSH", &key, &now_ms.to_string()]);
            }
            self.written.entry(key).or_default().push(now_ms);
        }
    }

    /// The archive gets a last write that the new primary lacks.
    fn fail_over(&mut self, epoch: u64) {
        let owner = self.owner("k0");
        let shard = &mut self.shards[owner];
        let fork = shard.log.len();
        shard.log.extend(encode(&["RPUSH", "k0", "-1"]));
        self.archive.iter().for_each(|archive| shard.feed(archive));
        shard.log.truncate(fork);
        let old = std::mem::replace(&mut shard.position.stream, format!("e{epoch}"));
        (shard.position.fork, shard.mark.epoch) = (Some((old, fork as u64)), epoch);
        shard.write_mark(self.now_ms);
    }

    fn agent(&mut self, publishes: bool, backs_up: bool) -> Result {
        let store = &self.store;
        let archive = match &mut self.archive {
            Some(archive) => archive,
            none => none.insert(Archive::open(store)?),
        };
        for shard in &mut self.shards {
            shard.feed(archive);
            if archive.with_catalog(|all| {
                all.open_chain(&shard.position.stream).unwrap().bases.is_empty()
            }) {
                shard
                    .snapshot(store)
                    .map(|base| archive.with_catalog(|all| all.add_base(&base)))?;
            }
        }
        if backs_up {
            self.backup = Some((self.now_ms, Collected::default()));
        }
        // One snapshot in each tick, so that slots move between them.
        if let Some((started_ms, collected)) = &mut self.backup {
            match self
                .shards
                .iter_mut()
                .rfind(|shard| shard.mark.slots.intersects(&collected.missing()))
            {
                Some(shard) => collected.add(shard.snapshot(store)?),
                None => {
                    let (id, shards) = (format!("b{}", self.backups + 1), collected.0.clone());
                    let name = Manifest::name(&id);
                    let manifest =
                        Manifest { id, started_ms: *started_ms, completed_ms: self.now_ms, shards };
                    store.put(&name, to_document(&name, &manifest)?)?;
                    archive.with_catalog(|all| {
                        collected.0.iter().for_each(|one| all.add_base(&one.snapshot));
                    });
                    (self.backup, self.backups) = (None, self.backups + 1);
                }
            }
        }
        if publishes { archive.publish(store).map(drop) } else { Ok(()) }
    }

    /// Each restored list must be a prefix of what was written, and end within `ends`.
    pub(super) fn check(
        &self,
        backup: Option<&str>,
        at_ms: Option<i64>,
        ends: Range<i64>,
    ) -> std::result::Result<(), String> {
        let mut restored = Restored::default();
        restore::select(&self.store, backup, at_ms)
            .and_then(|chosen| {
                restore::restore(&self.store, &chosen, &mut restored, &Meter::default(), 0)
            })
            .map_err(|error| error.message)?;
        for (key, written) in &self.written {
            let list = restored.lists.remove(key).unwrap_or_default();
            if !written.starts_with(&list) || !ends.contains(list.last().unwrap_or(&START_MS)) {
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
