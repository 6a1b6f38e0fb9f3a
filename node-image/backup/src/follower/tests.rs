//! The follower in a seeded model of two clusters. docs/development/simulator.md describes it.
//!
//! `HOLDFAST_SEEDS` sets how many seeds run, and `HOLDFAST_SEED` replays one with every event.

mod agent;
mod checks;
mod cluster;
mod shard;
mod world;

use std::cell::{Cell, RefCell, RefMut};
use std::collections::BTreeMap;

use holdfast_wire::slot::SlotSet;

use super::Hold;
use crate::error::Reason;
use crate::mutant::{ACTIVE, Mutant};
use agent::{Agent, Crash, Crashes, Model};
use checks::ensure;
use world::World;

/// Once the faults have stopped. A slot can need a step for each handoff that it is behind.
const STEPS_TO_CATCH_UP: usize = 150;
const SEEDS: u64 = 60;

type Outcome = Result<(), String>;

fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|number| number.parse().unwrap())
}

/// One in `divisor` of the seeds.
fn seeds(divisor: u64) -> std::ops::Range<u64> {
    let count = variable("HOLDFAST_SEEDS").unwrap_or(SEEDS).div_ceil(divisor);
    variable("HOLDFAST_SEED").map_or(0..count, |seed| seed..seed + 1)
}

impl Model {
    fn new(seed: u64, crashes: Crashes) -> Self {
        let mut world = World::new(seed);
        world.is_traced = variable("HOLDFAST_SEED").is_some();
        (0..10).for_each(|_| world.client_writes());
        let agents = (0..=u64::from(seed % 3 == 2)).map(|_| RefCell::default()).collect();
        let (world, calls, consent) = (RefCell::new(world), Cell::new(0), RefCell::default());
        Self { world, calls, crashes, consent, agents }
    }

    fn world(&self) -> RefMut<'_, World> {
        self.world.borrow_mut()
    }

    /// Some events, and then a step of the first agent.
    fn tick(&self) -> Result<Option<Hold>, String> {
        let mut world = self.world();
        world.now_ms += if world.is_calm { 200 } else { 50 };
        if !world.is_calm {
            // Sometimes the agent is away for long.
            let events = if world.happens(12) { 40 } else { world.below(5) };
            (0..events).for_each(|_| world.event());
        }
        drop(world);
        let hold = self.step(0).and_then(|stepped| stepped.hold);
        let mut world = self.world();
        if let Some(hold) = hold.as_ref().filter(|hold| hold.consent.is_some()) {
            world.note_forgotten_moves();
            // Until it connects again, an agent takes a first copy that it does not know of for
            // foreign keys. `Model::step` checks that it did not know.
            let has_copy = world.positions().iter().any(|(_, one)| one.cluster == world.source.id);
            let is_raced =
                (self.agents.len() > 1 || has_copy) && hold.error.reason == Reason::SourceChanged;
            ensure(world.has_gap || is_raced, || {
                format!("L2: consent is needed for no loss: {hold:?}")
            })?;
        }
        world.violation.take().map_or(Ok(hold), Err)
    }

    /// A tick, after which the user accepts whatever is asked.
    fn tick_and_consent(&self) -> Outcome {
        if let Some(consent) = self.tick()?.and_then(|hold| hold.consent) {
            let mut world = self.world();
            world.note("consents", format_args!("{consent}"));
            (world.protected, *self.consent.borrow_mut()) = (None, Some(consent));
        }
        Ok(())
    }

    fn run_with_faults(&self, steps: usize) -> Outcome {
        self.world().is_calm = false;
        (0..steps).try_for_each(|_| self.tick_and_consent())
    }

    fn stop_faults(&self) {
        let mut world = self.world();
        world.reconnect();
        (world.is_calm, world.source.migration, world.standby.migration) = (true, None, None);
    }

    fn catch_up(&self) -> Outcome {
        self.stop_faults();
        let since_ms = self.world().now_ms;
        for _ in 0..STEPS_TO_CATCH_UP {
            self.tick_and_consent()?;
            let world = self.world();
            if world.is_everywhere(|position| position.time_ms > since_ms) {
                let is_equal = world.standby.keys() == world.source.keys();
                return ensure(is_equal, || "L1: the keys differ without any lag".to_owned());
            }
        }
        Err(format!("L1: the standby stays at {:?}", self.world().positions()))
    }

    fn swap_roles(&self) {
        self.world().swap_roles();
        self.agents.iter().for_each(|agent| *agent.borrow_mut() = Agent::default());
    }

    /// Demotes the source under faults, and promotes the standby as soon as it has the token.
    fn switch_over(&self, steps_with_faults: usize) -> Outcome {
        self.world().is_calm = false;
        for step in 0..steps_with_faults + STEPS_TO_CATCH_UP {
            if step == steps_with_faults {
                self.stop_faults();
            }
            self.world().demote();
            self.tick_and_consent()?;
            let mut world = self.world();
            if world.is_everywhere(|position| position.token.is_some()) {
                let is_equal = world.standby.keys() == world.source.keys();
                ensure(is_equal || world.has_lost_final_writes, || {
                    "F4: other keys at the token".to_owned()
                })?;
                world.note("switchovers", format_args!(""));
                world.has_gap = world.has_lost_final_writes;
                drop(world);
                self.swap_roles();
                return Ok(());
            }
        }
        // Two demoted clusters whose histories differ wait for the user to choose one.
        let is_undecided = self.tick()?.is_some_and(|it| it.error.message.contains("demoted too"));
        let positions = self.world().positions();
        ensure(is_undecided && self.world().has_gap && positions.is_empty(), || {
            format!("L1: no token at {positions:?}")
        })?;
        self.promote_by_force()
    }

    /// The old primary takes more writes, and must keep them until the user gives them up.
    fn promote_by_force(&self) -> Outcome {
        let mut world = self.world();
        (0..3).for_each(|_| world.client_writes());
        while !world.is_final {
            world.demote();
        }
        world.note("forced promotions", format_args!(""));
        let has_keys = world.source.count(&SlotSet::full()) > 0;
        (world.protected, world.has_gap) = (has_keys.then(|| world.source.keys()), true);
        drop(world);
        self.swap_roles();
        (0..6).try_for_each(|_| self.tick().map(drop))
    }

    /// The standby has the only copy of a shard's keys, and must keep it.
    fn lose_a_shard(&self) -> Outcome {
        self.catch_up()?;
        let mut world = self.world();
        let has_keys = |shard: &shard::Shard| world.source.count(&shard.slots) > 0;
        let Some(index) = world.source.shards.iter().position(has_keys) else { return Ok(()) };
        world.restart_empty(true, index);
        world.protected = Some(world.standby.keys());
        drop(world);
        let holds = (0..12).map(|_| self.tick()).collect::<Result<Vec<_>, _>>()?;
        self.world().protected = None;
        let is_reported = |hold: &Hold| hold.error.reason == Reason::SourceLostData;
        ensure(holds.iter().flatten().any(is_reported), || format!("F5: only {holds:?}"))
    }

    fn run_long(&self) -> Outcome {
        for _ in 0..3 {
            self.run_with_faults(25)?;
            let choice = self.world().below(6);
            match choice {
                0..3 => self.switch_over(20)?,
                3 => self.promote_by_force()?,
                4 => self.lose_a_shard()?,
                _ => self.catch_up()?,
            }
        }
        self.run_with_faults(10)?;
        self.catch_up()
    }

    fn run_short(&self) -> Outcome {
        self.run_with_faults(5)?;
        self.switch_over(2)?;
        self.run_with_faults(2)?;
        self.catch_up()
    }
}

#[test]
fn a_standby_has_only_states_of_its_source_and_catches_up() {
    let (mut counts, mut failures) = (BTreeMap::<_, u64>::new(), Vec::new());
    for seed in seeds(1) {
        let model = Model::new(seed, Crashes::Random);
        failures.extend(model.run_long().err().map(|why| format!("HOLDFAST_SEED={seed}: {why}")));
        model.world().counts.iter().for_each(|(what, n)| *counts.entry(*what).or_default() += n);
    }
    println!("{counts:#?}");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    let is_full_run = seeds(1).count() as u64 >= SEEDS;
    assert!(!is_full_run || counts.len() == 21, "a kind of event no longer happens");
}

/// In these seeds, a batch of another agent or of an earlier attempt arrives during a copy.
#[test]
fn a_copy_in_place_takes_no_batch_of_another_one() {
    for seed in [1511, 2795, 3503, 3625, 4769, 5279, 5285, 5330] {
        assert_eq!(Model::new(seed, Crashes::Random).run_long(), Ok(()), "HOLDFAST_SEED={seed}");
    }
}

#[test]
#[ignore = "slow"]
fn a_crash_at_any_call_changes_nothing_of_that() {
    let mut points = 0;
    for seed in seeds(30) {
        let model = Model::new(seed, Crashes::Never);
        assert_eq!(model.run_short(), Ok(()), "HOLDFAST_SEED={seed}");
        for call in 0..model.calls.get() {
            for crash in [Crash::Call, Crash::Process] {
                let model = Model::new(seed, Crashes::AtCall(call, crash));
                assert_eq!(model.run_short(), Ok(()), "HOLDFAST_SEED={seed}, {crash:?} at {call}");
                assert_eq!(model.world().counts["crashes"], 1);
                points += 1;
            }
        }
    }
    println!("{points} crash points");
}

/// The shard in whose stream the position is has deleted the slot's keys since, several times.
#[test]
fn a_slot_that_moves_back_and_forth_while_the_agent_is_away_never_looks_empty() {
    for moves in 1..12 {
        let model = Model::new(0, Crashes::Never);
        model.world().source.add_shard(SlotSet::new());
        (0..50).for_each(|_| model.world().client_writes());
        assert_eq!(model.catch_up(), Ok(()));
        let mut world = model.world();
        let owners = [world.source.shards.len() - 1, world.source.owner(0)];
        for to in owners.into_iter().cycle().take(moves) {
            world.now_ms += 2 * 24 * 3_600_000;
            world.client_writes();
            world.source.start_migration(0, false, to);
            while world.source.migration.is_some() {
                let now_ms = world.now_ms;
                world.source.continue_migration(now_ms);
            }
            owners.into_iter().for_each(|index| world.source.drop_strays(index));
        }
        drop(world);
        assert_eq!(model.catch_up(), Ok(()), "{moves} moves");
        assert_eq!(model.world().counts.contains_key("second copies"), moves > 4, "{moves} moves");
    }
}

/// Some seed must violate this invariant with the mutant, and none without it.
fn assert_found(mutant: Mutant, invariant: &str) {
    let run = |seed| Model::new(seed, Crashes::Random).run_long();
    ACTIVE.set(Some(mutant));
    let found = (0..SEEDS).find(|seed| run(*seed).is_err_and(|why| why.starts_with(invariant)));
    ACTIVE.set(None);
    println!("{mutant:?} is found by seed {found:?}");
    assert_eq!(found.map(run), Some(Ok(())));
}

#[test]
fn a_follower_that_applies_twice_is_found() {
    assert_found(Mutant::AppliesTwice, "F1: has");
}

#[test]
fn a_follower_that_crosses_a_fork_is_found() {
    assert_found(Mutant::CrossesAFork, "F1: has");
}

#[test]
fn a_follower_that_applies_the_deletions_of_a_moved_slot_is_found() {
    assert_found(Mutant::AppliesMovedDeletions, "F2: that shard");
}

#[test]
fn damaged_streams_and_ledgers_cause_no_panic() {
    let model = Model::new(0, Crashes::Random);
    assert_eq!(model.run_with_faults(20), Ok(()));
    let mut world = model.world();
    let mut lines = Vec::new();
    for shard in &world.source.shards {
        lines.push(serde_json::json!(world.source.lineage(shard, world.now_ms)).to_string());
    }
    // The fuzzer's view has no cluster ID.
    let positions = serde_json::json!({ "positions": world.positions() });
    lines.push(positions.to_string().replace(r#""cluster":"a""#, r#""cluster":"""#));
    let stream = world.source.shards[0].stream.bytes.clone();
    for whole in [lines.join("\n").into_bytes(), stream] {
        for _ in 0..200 {
            let mut bytes = whole.clone();
            for _ in 0..3 {
                bytes[world.below(whole.len())] = b"0123456789-*$\n"[world.below(14)];
            }
            super::fuzz::parse_anything(&bytes);
        }
    }
}
