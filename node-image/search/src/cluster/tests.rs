//! A seeded simulation of the protocol: the real coordinators, jobs, indexes and stores, in a model
//! of the cluster that changes between any two of their steps. `HOLDFAST_SEEDS` sets how many run.
//!
//! A run has rounds. In each, a few clients at a time query and change definitions. Each reply is
//! compared with a scan of the history, and the definitions must be linearizable.

mod definitions;
mod shards;
mod simulation;
mod threads;

use shards::Fault;
use simulation::Simulation;

#[test]
fn queries_are_exact_and_definitions_are_linearizable_while_the_cluster_changes() {
    let seeds = std::env::var("HOLDFAST_SEEDS").map_or(16, |count| count.parse().unwrap());
    let (mut answered, mut failed, mut queued, mut violations) = (0, 0, 0, Vec::new());
    for seed in 0..seeds {
        let mut simulation = Simulation::new(seed, None);
        violations.extend(simulation.run().err().map(|why| format!("seed {seed}: {why}")));
        (answered, failed) = (answered + simulation.answered, failed + simulation.failed);
        queued += simulation.queued;
    }
    println!("{answered} queries were checked, and {failed} failed");
    assert!(violations.is_empty(), "{}", violations.join("\n\n"));
    assert!(answered > 50 * seeds && failed > 0 && answered > 4 * failed && queued > 0);
}

#[test]
#[ignore = "slow"]
fn the_checks_find_each_fault_of_the_model() {
    for (fault, symptom) in [
        (Fault::SourceKeepsAnswering, "is missing"),
        (Fault::TargetAnswersEarly, "is missing"),
        (Fault::FeedLosesChanges, "is stale"),
        (Fault::ClockIsSlow, "is stale"),
        (Fault::RowIsSentTwice, "is repeated"),
        (Fault::HandoffLacksCatalog, "not linearizable"),
        (Fault::ProposalIsNotChecked, "not linearizable"),
    ] {
        let finds =
            |seed| Simulation::new(seed, Some(fault)).run().is_err_and(|why| why.contains(symptom));
        let seed = (0..40).filter(|seed| seed % 8 != 7).find(|seed| finds(*seed));
        println!("{fault:?}: seed {seed:?}");
        assert!(seed.is_some(), "{fault:?} is not found");
    }
}
