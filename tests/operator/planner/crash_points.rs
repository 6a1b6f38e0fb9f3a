//! Interrupts the operator at every effect of every scenario, and restarts it.
//!
//! A scenario first runs without faults, and its effects are counted: each status write and each
//! step, or each request of a step that addresses several nodes. Then, for each effect and each
//! kind of fault, the model is reset to the start of that reconcile and run with the fault.
//! Invariants are checked at every effect. The final state must equal that of the clean run, and
//! nothing more may be planned.
//!
//! ```text
//!   clean run   observe act act act status | observe act status | observe ... converged
//!                               ^ crash: a new operator continues, without any history
//! ```
//!
//! Runs are deterministic, so one that reaches a state which another has survived ends there.
//!
//! `cargo test` runs a sample. `tests/operator/exhaustive` runs every case and prints the counts.

mod adoption;
mod backups;
mod durability;
mod fleet_update;
mod gateway;
mod healing;
mod operator;
mod resize;
mod scenarios;
mod search;
mod standby;
mod termination;
mod users;

use std::collections::HashMap;

use holdfast_wire::slot::SLOTS;

use crate::is_all_asked_for;
use crate::random::Dice;
use operator::{Operator, Trouble};
use scenarios::Scenario;

/// An undisturbed world must converge within this many reconciles (L1).
const RECONCILES_MAX: usize = 200;

/// Reconciles without effects that must follow each run with faults.
const QUIET_RECONCILES: usize = 4;

/// The states after its last fault that an exhaustive run compares with those of the others.
const COMPARED_STATES: usize = 5;

/// Runs with two operator crashes, in the exhaustive run.
const DOUBLE_CRASHES: usize = 20_000;

fn scenarios() -> impl Iterator<Item = &'static Scenario> {
    [scenarios::SCENARIOS, adoption::SCENARIOS, standby::SCENARIOS, resize::SCENARIOS]
        .into_iter()
        .flatten()
        .chain(termination::SCENARIOS)
        .chain(users::SCENARIOS)
        .chain(fleet_update::SCENARIOS)
}

/// The record of a scenario's fault-free run.
struct Clean {
    /// The world and its operator before each pass.
    passes: Vec<Operator>,
    effects: usize,
    end: String,
    /// States from which a run has converged, with the reconciles that it still took.
    survived: HashMap<u64, usize>,
}

fn run_clean(scenario: &Scenario) -> Clean {
    let mut operator = scenario.begin();
    let mut passes = Vec::new();
    while !operator.is_at_rest {
        assert!(passes.len() < RECONCILES_MAX, "{} does not converge by itself", scenario.name);
        passes.push(operator.clone());
        operator.pass(scenario);
    }
    check_end(scenario, &mut operator, None)
        .unwrap_or_else(|why| panic!("{}: {why}", scenario.name));
    Clean { passes, effects: operator.effects, end: operator.shape(), survived: HashMap::new() }
}

/// Runs from the last pass before the first fault to the end. Returns whether every fault was
/// injected. An error describes the violation.
fn run_troubled(
    scenario: &Scenario,
    clean: &mut Clean,
    troubles: &[(usize, Trouble)],
) -> Result<bool, String> {
    let first = troubles.first().map_or(0, |(effect, _)| *effect);
    let before = clean.passes.iter().rev().find(|operator| operator.effects <= first);
    let mut operator = before.ok_or("there is no such pass")?.clone();
    operator.troubles = troubles.to_vec();
    operator.is_at_rest = false;
    let (mut reconciles, mut states) = (0, Vec::new());
    loop {
        if operator.is_at_rest {
            check_end(scenario, &mut operator, Some(&clean.end))?;
            break;
        }
        reconciles += 1;
        if reconciles > RECONCILES_MAX {
            return Err(format!("it does not converge: {}", operator.say_plan()));
        }
        operator.pass(scenario);
        if is_all_asked_for()
            && states.len() < COMPARED_STATES
            && let Some(state) = operator.fingerprint()
        {
            match clean.survived.get(&state).filter(|rest| reconciles + **rest <= RECONCILES_MAX) {
                Some(rest) => {
                    reconciles += rest;
                    break;
                }
                None => states.push((state, reconciles)),
            }
        }
    }
    clean.survived.extend(states.into_iter().map(|(state, at)| (state, reconciles - at)));
    Ok(troubles.iter().all(|(effect, _)| *effect < operator.effects))
}

fn check_end(
    scenario: &Scenario,
    operator: &mut Operator,
    wanted: Option<&str>,
) -> Result<(), String> {
    let effects = operator.effects;
    // The clean run must stay idle for as long as it was busy. Other runs are compared with it.
    for _ in 0..if wanted.is_none() { effects.max(QUIET_RECONCILES) + 1 } else { QUIET_RECONCILES }
    {
        operator.pass(scenario);
    }
    if operator.effects != effects {
        return Err(format!("effects go on at the end: {}", operator.say_plan()));
    }
    if !operator.world.violations.is_empty() {
        return Err(operator.world.violations.join("; "));
    }
    let keys = operator.world.slots_with_their_key().len();
    if operator.has_keys() && keys != SLOTS {
        return Err(format!("only {keys} slots have their key"));
    }
    let end = operator.shape();
    match wanted {
        Some(wanted) if wanted != end => {
            Err(format!("the end is another one:\n{end}\nand not\n{wanted}"))
        }
        _ => Ok(()),
    }
}

/// Runs with these faults. Returns false if the scenario finished before the last one.
fn survive(scenario: &Scenario, clean: &mut Clean, troubles: &[(usize, Trouble)]) -> bool {
    let run = run_troubled(scenario, clean, troubles);
    run.unwrap_or_else(|why| panic!("{} {troubles:?}: {why}", scenario.name))
}

/// Returns the number of runs: `sample`, unless the exhaustive run is requested.
fn interrupt_once(scenario: &Scenario, clean: &mut Clean, sample: usize, mut dice: Dice) -> usize {
    let every = (0..clean.effects).flat_map(|effect| Trouble::ALL.map(|kind| (effect, kind)));
    let mut chosen: Vec<(usize, Trouble)> = every.collect();
    if !is_all_asked_for() {
        chosen = (0..sample).map(|_| *dice.one_of(&chosen)).collect();
    }
    chosen.into_iter().filter(|trouble| survive(scenario, clean, &[*trouble])).count()
}

/// Returns the number of runs.
fn crash_twice(scenario: &Scenario, clean: &mut Clean, mut dice: Dice) -> usize {
    let each = if is_all_asked_for() { DOUBLE_CRASHES.div_ceil(scenarios().count()) } else { 1 };
    let effects = clean.effects;
    let twice = std::iter::repeat_with(|| {
        let first = dice.roll(effects);
        let second = first + 1 + dice.roll(12.min(effects - first));
        [first, second].map(|effect| (effect, *dice.one_of(&Trouble::DEATHS)))
    });
    twice.filter(|troubles| survive(scenario, clean, troubles)).take(each).count()
}

#[test]
fn the_operator_may_be_interrupted_at_every_effect_and_so_may_the_next_one() {
    interrupt_each_scenario(1);
}

#[test]
#[ignore = "slow"]
fn each_scenario_survives_a_larger_sample_of_interruptions() {
    interrupt_each_scenario(6);
}

/// The scenarios run in parallel, so that one failure hides no other. Both kinds of runs share the
/// clean run, which is the longest.
fn interrupt_each_scenario(sample: usize) {
    let one = |scenario, seed| {
        let mut clean = run_clean(scenario);
        let runs = interrupt_once(scenario, &mut clean, sample, Dice(seed));
        (clean.effects, runs, crash_twice(scenario, &mut clean, Dice(seed)))
    };
    let counts: Vec<_> = std::thread::scope(|scope| {
        let start = |(scenario, seed)| scope.spawn(move || one(scenario, seed));
        let part = std::env::var("HOLDFAST_SCENARIO").unwrap_or_default();
        let chosen = scenarios().zip(1..).filter(|(one, _)| one.name.contains(&part));
        let threads: Vec<_> = chosen.map(start).collect();
        assert!(!threads.is_empty(), "no scenario's name contains {part:?}");
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    let (effects, runs, doubles) =
        counts.iter().fold((0, 0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1, sum.2 + one.2));
    let (scenarios, kinds) = (counts.len(), Trouble::ALL.len());
    println!(
        "crash points: {scenarios} scenarios, {effects} effects x {kinds} troubles; {runs} runs \
         and {doubles} double crashes converged without a violation or a later effect"
    );
}
