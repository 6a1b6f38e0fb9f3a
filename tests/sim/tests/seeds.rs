//! Simulates a few seeds in every test run. CI simulates many more in a release build.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test ends by it")]

use holdfast_sim::{
    simulate, simulate_durable, simulate_gateway, simulate_replicated, simulate_small,
};

#[test]
fn twenty_seeds_keep_every_invariant() {
    for seed in 1..=20 {
        if let Err(failure) = simulate(seed, None, false) {
            panic!("{failure}");
        }
    }
}

#[test]
fn ten_seeds_with_arbiters_keep_every_invariant() {
    for seed in 1..=10 {
        if let Err(failure) = simulate_small(seed, None, false) {
            panic!("{failure}");
        }
    }
}

#[test]
fn ten_seeds_in_durable_mode_lose_no_write() {
    for seed in 1..=10 {
        match simulate_durable(seed, None, false) {
            Ok(coverage) => assert!(coverage.checked_replies > 0),
            Err(failure) => panic!("{failure}"),
        }
    }
}

#[test]
fn ten_seeds_with_copies_in_memory_lose_no_write_unrecorded() {
    for seed in 1..=10 {
        match simulate_replicated(seed, None, false) {
            Ok(coverage) => assert!(coverage.checked_replies > 0),
            Err(failure) => panic!("{failure}"),
        }
    }
}

#[test]
fn a_restarted_replica_takes_over_if_its_primary_dies_just_after_it_has_caught_up() {
    for seed in [959, 2203] {
        if let Err(failure) = simulate_durable(seed, None, false) {
            panic!("{failure}");
        }
    }
}

#[test]
fn ten_seeds_of_the_gateway_keep_every_invariant() {
    for seed in 1..=10 {
        match simulate_gateway(seed, None, false) {
            Ok(coverage) => assert!(coverage.frames > 0),
            Err(failure) => panic!("{failure}"),
        }
    }
}

#[test]
fn a_seed_replays_exactly() {
    assert_eq!(simulate(3, None, false), simulate(3, None, false));
    assert_eq!(simulate_gateway(3, None, false), simulate_gateway(3, None, false));
}
