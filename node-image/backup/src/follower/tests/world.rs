//! Two model clusters, and what clients, faults and the operator do to them at random.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_store::random::Random;
use holdfast_wire::ledger::Handoff;
use holdfast_wire::slot::SlotSet;
use holdfast_wire::standby::{first_term, token};

use super::cluster::{Batch, Cluster};
use super::shard::{FORKS_MAX, Keys, RANGES, Shard, Stream, key, ranges_in, write};

pub(super) struct World {
    random: Random,
    pub(super) now_ms: i64,
    pub(super) source: Cluster,
    pub(super) standby: Cluster,
    /// The streams that no shard has any more.
    ended: BTreeMap<String, Stream>,
    /// The source can lose writes and shards.
    is_lossy: bool,
    pub(super) backlog_bytes: u64,
    /// Nothing happens but the follower's steps.
    pub(super) is_calm: bool,
    /// Something has happened that justifies a second copy.
    pub(super) has_gap: bool,
    /// The time of the oldest position at the last promotion.
    promoted_ms: i64,
    /// Every shard of the source has been demoted.
    pub(super) is_final: bool,
    /// Since then, it has lost a part of its history, which the standby may have.
    pub(super) has_lost_final_writes: bool,
    /// Batches that are still on their way, although their sender has given up.
    pub(super) delayed: Vec<Batch>,
    /// The keys of the standby's slots that have no position.
    pub(super) own: Vec<Keys>,
    /// The standby's keys must not change until the user consents.
    pub(super) protected: Option<Vec<Keys>>,
    /// Every state that each slot of the source has had.
    pub(super) states: Vec<BTreeSet<Keys>>,
    pub(super) violation: Option<String>,
    /// How often each thing has happened.
    pub(super) counts: BTreeMap<&'static str, u64>,
    pub(super) is_traced: bool,
}

impl World {
    pub(super) fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let is_standalone = seed % 5 == 4;
        let mut shards = || if is_standalone { 1 } else { 1 + random.below(3) as usize };
        let mut source = Cluster::new("a", shards(), None);
        let mut standby = Cluster::new("b", shards(), Some(first_term("b")));
        (source.is_standalone, standby.is_standalone) = (is_standalone, is_standalone);
        let is_lossy = seed % 2 == 1;
        Self {
            backlog_bytes: if is_lossy { 500 << random.below(6) } else { u64::MAX },
            random,
            now_ms: 1_000_000,
            own: standby.keys(),
            source,
            standby,
            ended: BTreeMap::new(),
            is_lossy,
            is_calm: false,
            has_gap: false,
            promoted_ms: i64::MAX,
            is_final: false,
            has_lost_final_writes: false,
            delayed: Vec::new(),
            protected: None,
            states: vec![BTreeSet::from([Keys::new()]); RANGES],
            violation: None,
            counts: BTreeMap::new(),
            is_traced: false,
        }
    }

    pub(super) fn below(&mut self, bound: usize) -> usize {
        self.random.below(bound as u64) as usize
    }

    /// True once in `times`, unless the faults have stopped.
    pub(super) fn happens(&mut self, times: usize) -> bool {
        !self.is_calm && self.below(times) == 0
    }

    pub(super) fn note(&mut self, what: &'static str, detail: std::fmt::Arguments<'_>) {
        *self.counts.entry(what).or_default() += 1;
        if self.is_traced {
            println!("{} {what}: {detail}", self.now_ms);
        }
    }

    pub(super) fn stream(&self, id: &str) -> Option<&Stream> {
        let mut current = self.source.shards.iter().map(|shard| &shard.stream);
        current.find(|stream| stream.id == id).or(self.ended.get(id))
    }

    fn side(&mut self, is_source: bool) -> &mut Cluster {
        if is_source { &mut self.source } else { &mut self.standby }
    }

    /// A standby that has never been a primary has nothing of its own to lose.
    fn may_lose(&self, is_source: bool) -> bool {
        self.is_lossy || !is_source && self.standby.term == Some(first_term(&self.standby.id))
    }

    /// A part of one cluster's history is gone.
    fn note_loss(&mut self, is_source: bool) {
        self.has_gap |= is_source || self.standby.term != Some(first_term(&self.standby.id));
        self.has_lost_final_writes |= is_source && self.is_final;
        if !is_source {
            let keys = self.standby.keys();
            for range in ranges_in(&SlotSet::full().difference(&self.positions().slots())) {
                self.own[range].clone_from(&keys[range]);
            }
            self.protected = self
                .protected
                .take()
                .map(|_| keys)
                .filter(|all| all.iter().any(|keys| !keys.is_empty()));
        }
    }

    /// A ledger no longer leads back to a slot's position: the slot has moved too often since, or
    /// its former owner in a demoted cluster has lost the point of the handoff.
    pub(super) fn note_forgotten_moves(&mut self) {
        let timed = self.positions().slots_where(|one| one.time_ms > 0);
        let is_forgotten = |first: &Handoff, is_source: bool| {
            let older = self.positions().slots_where(|one| one.time_ms <= first.time_ms);
            is_source && first.slots.intersects(&older.intersection(&timed))
                || self.promoted_ms <= first.time_ms && !first.slots.is_subset(&timed)
        };
        let is_cut_off = |one: &&Handoff| {
            let mut forks = self.standby.shards.iter().flat_map(|shard| &shard.forks);
            one.from.stream.is_empty()
                || forks.any(|fork| fork.stream == one.from.stream && fork.offset < one.from.offset)
        };
        self.has_gap |= [(&self.source, true), (&self.standby, false)].iter().any(|(side, is)| {
            let handoffs = side.shards.iter().flat_map(|shard| &shard.state.ledger.handoffs);
            handoffs.filter(is_cut_off).any(|one| is_forgotten(one, *is))
        });
    }

    pub(super) fn event(&mut self) {
        self.now_ms += 1 + self.below(20) as i64;
        let is_source = self.below(3) > 0;
        let count = self.side(is_source).shards.len();
        let (index, now_ms) = (self.below(count), self.now_ms);
        match self.below(100) {
            0..40 => self.client_writes(),
            40..70 => self.migrate(is_source, index),
            70..77 => self.side(is_source).drop_strays(index),
            77..81 => loop {
                self.fail_over(is_source, index);
                if self.below(4) > 0 {
                    break;
                }
            },
            81..83 => self.side(is_source).shards[index].is_unreachable = true,
            83..90 => self.reconnect(),
            90..93 => self.side(is_source).shards[index].mark_if_due(now_ms),
            93..95 => self.resize(is_source, index),
            95 => self.now_ms += 1200,
            96 if self.may_lose(is_source) && self.below(3) == 0 => {
                self.restart_empty(is_source, index);
            }
            _ => {
                if let Some(batch) = self.delayed.pop() {
                    self.apply(&batch);
                }
            }
        }
    }

    pub(super) fn reconnect(&mut self) {
        let all = self.source.shards.iter_mut().chain(&mut self.standby.shards);
        all.for_each(|shard| shard.is_unreachable = false);
    }

    pub(super) fn client_writes(&mut self) {
        self.now_ms += 1;
        let (range, now_ms) = (self.below(RANGES), self.now_ms);
        let (index, is_standalone) = (self.source.owner(range), self.source.is_standalone);
        if self.source.shards[index].term.is_some() || !ranges_in(&self.source.closed()).is_empty()
        {
            return;
        }
        let (mut writes, mut written) = (Vec::new(), BTreeSet::from([range]));
        for _ in 0..[1, 1, 2, 4][self.below(4)] {
            let (db, other) =
                (self.below(2), if is_standalone { self.below(RANGES) } else { range });
            let list = key(other, "list");
            written.insert(other);
            writes.push(match self.below(60) {
                0 => write(db, &["FLUSHALL"]),
                1 => write(db, &["FLUSHDB"]),
                2 if is_standalone => write(db, &["SWAPDB", "0", "1"]),
                3..10 if other != range => {
                    write(db, &["COPY", &key(range, "list"), &list, "REPLACE"])
                }
                10..14 => write(db, &["UNLINK", &list]),
                14..30 => write(db, &["INCR", &key(other, "count")]),
                _ => write(db, &["RPUSH", &list, &now_ms.to_string()]),
            });
        }
        if writes.iter().any(|(_, args)| !args.iter().any(|arg| arg.starts_with('{'))) {
            self.source.migration = None;
            written.extend(ranges_in(&self.source.shards[index].slots));
        }
        let shard = &mut self.source.shards[index];
        shard.mark_if_due(now_ms);
        shard.run(&writes, |state| {
            written.iter().for_each(|range| state.range(*range).writes_ms.push(now_ms));
        });
        let end = shard.end();
        self.note("writes", format_args!("{writes:?} up to {end:?}"));
        self.remember_states();
    }

    fn remember_states(&mut self) {
        for (range, states) in self.states.iter_mut().enumerate() {
            if !states.contains(&self.source.range(range).keys) {
                states.insert(self.source.range(range).keys.clone());
            }
        }
    }

    fn migrate(&mut self, is_source: bool, to: usize) {
        let (range, choice, now_ms) = (self.below(RANGES), self.below(16), self.now_ms);
        let cluster = self.side(is_source);
        if cluster.migration.is_none() {
            cluster.start_migration(range, choice < 2, to);
        } else if choice == 0 {
            cluster.migration = None;
            return self.note("failed migrations", format_args!("source: {is_source}"));
        }
        let was_migrating = cluster.migration.is_some();
        (0..=choice % 4).for_each(|_| cluster.continue_migration(now_ms));
        if was_migrating && cluster.migration.is_none() {
            let all: Vec<_> =
                cluster.shards.iter().map(|it| (it.end(), it.slots.clone())).collect();
            let what = if is_source { "source migrations" } else { "standby migrations" };
            self.note(what, format_args!("{all:?}"));
        }
    }

    fn fail_over(&mut self, is_source: bool, index: usize) {
        let may_lose = (self.is_lossy || !is_source) && self.below(3) > 0;
        let lost = if may_lose { self.below(12) } else { 0 };
        let cluster = self.side(is_source);
        let epoch = cluster.next_epoch();
        let shard = &mut cluster.shards[index];
        let forgets_a_fork = shard.forks.len() == FORKS_MAX;
        let old = shard.fail_over(format!("{}{epoch}", cluster.id), lost);
        (shard.epoch, cluster.migration) = (epoch, None);
        let (fork, end) = (shard.forks[0].clone(), shard.end());
        let has_lost = fork.offset < old.bytes.len() as u64;
        if forgets_a_fork || has_lost && self.may_lose(is_source) {
            self.note_loss(is_source);
        }
        self.ended.insert(old.id.clone(), old);
        let what = match (is_source, has_lost) {
            (true, _) if end.offset > fork.offset => "source failovers within a transaction",
            (true, true) => "source failovers that lose writes",
            (false, true) => "standby failovers that lose batches",
            (_, false) => "failovers without a loss",
        };
        self.note(what, format_args!("{fork:?} becomes {}", end.stream));
    }

    pub(super) fn restart_empty(&mut self, is_source: bool, index: usize) {
        let cluster = self.side(is_source);
        let id = format!("{}{}", cluster.id.clone(), cluster.next_epoch());
        cluster.migration = None;
        let old = cluster.shards[index].start_empty(id.clone());
        self.note("empty restarts", format_args!("{} becomes {id}", old.id));
        self.ended.insert(old.id.clone(), old);
        self.note_loss(is_source);
    }

    fn resize(&mut self, is_source: bool, index: usize) {
        let may_remove = self.may_lose(is_source);
        let cluster = self.side(is_source);
        if cluster.is_standalone || cluster.migration.is_some() {
            return;
        }
        if cluster.shards[index].slots.is_empty() && may_remove {
            let old = cluster.shards.remove(index).stream;
            self.note("removed shards", format_args!("{}", old.id));
            self.ended.insert(old.id.clone(), old);
            self.note_loss(is_source);
        } else if cluster.shards.len() < 4 {
            cluster.add_shard(SlotSet::new());
        }
    }

    /// One step of the operator in a demotion of the source.
    pub(super) fn demote(&mut self) {
        let Cluster { id, term, shards, .. } = &mut self.source;
        let term = term.get_or_insert_with(|| token(id, self.now_ms));
        if let Some(shard) = shards.iter_mut().find(|shard| shard.term.is_none()) {
            shard.term = Some(term.clone());
            return;
        }
        self.is_final = true;
        if let Some(shard) = shards.iter_mut().find(|shard| !shard.is_sealed) {
            shard.is_sealed = true;
            shard.mark(self.now_ms);
        }
    }

    /// Promotes the standby. The source, which must be demoted, becomes its standby.
    pub(super) fn swap_roles(&mut self) {
        self.promoted_ms = self.positions().iter().map(|(_, one)| one.time_ms).min().unwrap_or(0);
        self.standby.promote(self.now_ms);
        std::mem::swap(&mut self.source, &mut self.standby);
        (self.own, self.is_final, self.has_lost_final_writes) = (self.standby.keys(), false, false);
        if !self.is_lossy {
            self.standby.shards.iter_mut().for_each(Shard::wait_for_replicas);
        }
        self.delayed.clear();
        self.states.fill(BTreeSet::from([Keys::new()]));
        self.remember_states();
    }
}
