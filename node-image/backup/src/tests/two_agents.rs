//! Agents that go on running after their replacement, in a store that fails, over some hours.
//!
//! Whatever the current agent offers must restore then, and for as long as it is retained.

use std::collections::{BTreeMap, BTreeSet};
use std::thread::JoinHandle;

use holdfast_store::random::Random;

use super::agent::Agent;
use super::cluster::Cluster;
use super::memory::{Fault, Memory, Process};
use crate::archive::Urgency;
use crate::mutant::{ACTIVE, Mutant};

const RETENTION_MS: i64 = 3 * 3_600_000;
const FAULTS: [Fault; 5] =
    [Fault::NotFound, Fault::Full, Fault::Frozen, Fault::ReplyLost, Fault::KilledAfter];

struct World {
    cluster: Cluster,
    /// The last one is the current agent.
    agents: Vec<Agent>,
    /// Each with the tick at which it thaws.
    frozen: Vec<(i64, Memory, JoinHandle<Agent>)>,
    /// What was offered: seconds, and backups with their start.
    times: BTreeSet<i64>,
    backups: BTreeMap<String, i64>,
    /// The backups that a user has asked to keep.
    kept: BTreeSet<String>,
}

impl World {
    fn start_agent(&mut self) {
        self.agents.drain(..self.agents.len().saturating_sub(1));
        self.agents.push(Agent::start(&self.cluster, Some(RETENTION_MS)));
    }

    /// Lets each agent work on a thread of its own, until it is done or frozen.
    fn work(&mut self, tick: i64) {
        let count = self.agents.len();
        for (index, mut agent) in std::mem::take(&mut self.agents).into_iter().enumerate() {
            agent.read(&mut self.cluster);
            let (store, mutant) = (agent.store.clone(), ACTIVE.get());
            store.set(Process::Working);
            let thread = std::thread::spawn(move || {
                ACTIVE.set(mutant);
                let _ = agent.work();
                if !agent.store.is_killed() {
                    agent.store.set(Process::Idle);
                }
                agent
            });
            match store.after(Process::Working) {
                Process::Idle => {
                    self.agents.push(thread.join().unwrap());
                    continue;
                }
                Process::Frozen => {
                    self.frozen.push((
                        tick + 2 + self.cluster.random.below(12) as i64,
                        store,
                        thread,
                    ));
                }
                _ => drop(thread.join().unwrap()),
            }
            if index + 1 == count {
                self.start_agent();
            }
        }
    }

    fn thaw(&mut self, tick: i64) {
        for (_, store, thread) in self.frozen.extract_if(.., |(at, ..)| *at <= tick) {
            store.set(Process::Working);
            while store.after(Process::Working) == Process::Frozen {
                store.set(Process::Working);
            }
            self.agents.insert(0, thread.join().unwrap());
        }
    }

    fn check_time(&self, at_ms: i64) -> Result<(), String> {
        let checked = self.cluster.check(None, Some(at_ms), at_ms - 500..at_ms + 500);
        checked.map_err(|why| format!("time {at_ms}: {why}"))
    }

    fn check_backup(&self, id: &str, started_ms: i64) -> Result<(), String> {
        let checked = self.cluster.check(Some(id), None, started_ms..i64::MAX);
        checked.map_err(|why| format!("backup {id}: {why}"))
    }

    /// Records the offer, and checks its oldest time and backup, which are the first to be deleted.
    fn read_status(&mut self, is_checked: bool) -> Result<(), String> {
        let agent = self.agents.last().unwrap();
        let windows = agent.archive.offer().windows;
        let backups = agent.retention.backups().unwrap_or_default();
        if is_checked {
            windows.first().map_or(Ok(()), |(from_ms, _)| self.check_time(*from_ms))?;
            backups.first().map_or(Ok(()), |one| self.check_backup(&one.id, one.started_ms))?;
        }
        self.times.extend(windows.last().map(|(_, to_ms)| *to_ms));
        self.backups.extend(backups.iter().map(|one| (one.id.clone(), one.started_ms)));
        self.kept.extend(backups.iter().filter(|one| one.is_kept).map(|one| one.id.clone()));
        Ok(())
    }

    /// Checks for the last time what is older than `until_ms`.
    fn check_until(&mut self, until_ms: i64) -> Result<(), String> {
        let retained_ms = self.cluster.now_ms() - RETENTION_MS;
        let newer = self.times.split_off(&until_ms);
        let times = std::mem::replace(&mut self.times, newer);
        times.range(retained_ms..).try_for_each(|at_ms| self.check_time(*at_ms))?;
        let backups: Vec<_> = self.backups.extract_if(.., |_, at_ms| *at_ms < until_ms).collect();
        let mut retained = backups.iter().filter(|(_, at_ms)| *at_ms >= retained_ms);
        retained.try_for_each(|(id, at_ms)| self.check_backup(id, *at_ms))
    }

    fn tick(&mut self, tick: i64, is_calm: bool) -> Result<(), String> {
        let time_ms = match self.cluster.random.below(2) {
            0 if !is_calm => 600_000 + self.cluster.random.below(3_000_000) as i64,
            _ => 3000,
        };
        self.check_until(self.cluster.now_ms() + time_ms - RETENTION_MS)?;
        self.cluster.pass(time_ms);
        self.cluster.serve(tick, &self.agents.iter().collect::<Vec<_>>());
        match self.cluster.random.below(24) {
            _ if is_calm => {}
            0 | 1 => self.start_agent(),
            // The container of a replaced agent restarts.
            2 | 3 if self.agents.len() > 1 => {
                self.agents[0] = Agent::start(&self.cluster, Some(RETENTION_MS));
            }
            4 => self.cluster.shards[1].overflow(&self.agents.last().unwrap().archive),
            _ => {}
        }
        if is_calm || tick % 13 == 0 {
            self.cluster.store.shared().capacity = None;
        }
        let agent = self.agents.last_mut().unwrap();
        agent.contact();
        agent.requests.keep.extend((tick >= 14).then(|| ("b1".to_owned(), true)));
        if tick % 9 == 1 && !is_calm {
            agent.back_up(&format!("b{}", tick / 9));
        }
        self.work(tick);
        self.thaw(if is_calm { i64::MAX } else { tick });
        self.read_status(tick % 3 == 0)
    }
}

/// Returns the number of requests to the store.
fn run(seed: u64, ticks: i64, faults: Vec<(usize, Fault)>) -> Result<usize, String> {
    let mut world = World {
        cluster: Cluster::new(seed, Memory::failing(faults)),
        agents: Vec::new(),
        frozen: Vec::new(),
        times: BTreeSet::new(),
        backups: BTreeMap::new(),
        kept: BTreeSet::new(),
    };
    world.start_agent();
    (0..ticks).try_for_each(|tick| world.tick(tick, false))?;
    let steps = world.cluster.store.shared().steps;
    world.cluster.store.shared().faults.clear();
    (ticks..ticks + 10).try_for_each(|tick| world.tick(tick, true))?;
    let end_ms = world.times.last().copied().unwrap_or(0);
    if end_ms < world.cluster.now_ms() - 10_000 {
        return Err("the archive has not resumed".to_owned());
    }
    world.check_until(i64::MAX)?;
    world.kept.iter().try_for_each(|id| world.check_backup(id, 0))?;
    Ok(steps)
}

fn seeded(seed: u64) -> Result<usize, String> {
    let mut random = Random::new(seed);
    let mut fault = |_| (random.below(1500) as usize, FAULTS[random.below(5) as usize]);
    run(seed, 70, (0..40).map(&mut fault).collect())
}

/// `HOLDFAST_SEEDS` makes the next two tests longer. From 100 on, no request is left out.
fn seeds() -> usize {
    std::env::var("HOLDFAST_SEEDS").map_or(8, |seeds| seeds.parse().unwrap())
}

/// `HOLDFAST_SEED` replays one seed.
#[test]
fn replaced_agents_and_a_failing_store_lose_nothing_that_was_offered() {
    let only = std::env::var("HOLDFAST_SEED").ok().map(|seed| seed.parse().unwrap());
    let failure = |seed| seeded(seed).err().map(|why| format!("HOLDFAST_SEED={seed}: {why}"));
    let all = only.map_or(0..seeds() as u64, |seed| seed..seed + 1);
    let failures: Vec<_> = all.filter_map(failure).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
#[ignore = "slow"]
fn a_404_a_full_store_or_a_freeze_at_a_request_loses_nothing_that_was_offered() {
    let (seed, ticks) = (2, 26);
    let steps = run(seed, ticks, Vec::new()).unwrap();
    println!("{steps} requests");
    for step in (0..steps).step_by(if seeds() < 100 { 13 } else { 1 }) {
        for fault in [Fault::NotFound, Fault::Full, Fault::Frozen] {
            run(seed, ticks, vec![(step, fault)])
                .unwrap_or_else(|why| panic!("{fault:?} at {step}: {why}"));
        }
    }
}

#[test]
fn an_agent_without_the_catalog_offers_no_time_that_its_owner_may_discard() {
    let mut cluster = Cluster::run(3, 9, Memory::default());
    let [mut former, owner, mut waiting] = [(); 3].map(|()| Agent::start(&cluster, None));
    for agent in [&former, &owner] {
        agent.publish(Urgency::Checkpoint).unwrap();
    }
    cluster.write(None);
    cluster.pass(3000);
    former.read(&mut cluster);
    former.publish(Urgency::IfDue).unwrap_err();
    assert_eq!(cluster.store.names("journal/").len(), 1);
    cluster.store.shared().capacity = Some(0);
    waiting.work().unwrap_err();
    assert_eq!(waiting.archive.offer().windows, owner.archive.offer().windows);
}

/// An agent with a short retention freezes at each request of its run. Its successor keeps
/// everything, and cannot reach the nodes. Then the first one goes on archiving.
fn freeze_at_each_request() -> Result<(), String> {
    for step in 0.. {
        let mut cluster = Cluster::run(3, 9, Memory::default());
        let mut old = Agent::start(&cluster, Some(3000));
        old.contact();
        old.publish(Urgency::IfDue).unwrap();
        let (store, mutant) = (old.store.clone(), ACTIVE.get());
        store.fail([(step, Fault::Frozen)]);
        store.set(Process::Working);
        let thread = std::thread::spawn(move || {
            ACTIVE.set(mutant);
            let _ = old.run_retention();
            old.store.set(Process::Idle);
            old
        });
        let was_frozen = store.after(Process::Working) == Process::Frozen;
        store.shared().faults.clear();
        let mut new = Agent::start(&cluster, None);
        new.contact();
        new.run_retention().unwrap();
        store.set(Process::Working);
        let mut old = thread.join().unwrap();
        cluster.pass(3000);
        new.archive.amend(|catalog| catalog.corrupt.extend(["a change".to_owned()]));
        new.publish(Urgency::IfDue).unwrap();
        cluster.write(None);
        cluster.pass(3000);
        old.read(&mut cluster);
        old.contact_ms = None;
        let _ = old.publish(Urgency::IfDue);

        let windows = [&new, &old].map(|agent| agent.archive.offer().windows);
        for at_ms in [windows[0][0].0, windows[1].last().unwrap().1] {
            cluster.check(None, Some(at_ms), at_ms - 500..at_ms + 500)?;
        }
        new.backups().iter().try_for_each(|id| cluster.check(Some(id), None, 0..i64::MAX))?;
        if !was_frozen {
            assert_eq!(new.backups(), ["b2"]);
            break;
        }
    }
    Ok(())
}

#[test]
fn a_replaced_agent_neither_deletes_nor_offers_anything_behind_its_successor() {
    freeze_at_each_request().unwrap();
    for mutant in [Mutant::TrustsItsClaim, Mutant::DeletesWithoutProof] {
        ACTIVE.set(Some(mutant));
        println!("{mutant:?}: {}", freeze_at_each_request().expect_err("the mutant survives"));
    }
}
