//! Tests of the planner against a model: golden scenarios (`script.rs`, `scenarios/`), properties,
//! crash points and spec mutations.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test that cannot go on fails")]

mod backups;
mod balance;
mod crash_points;
mod creation_defaults;
mod databases;
mod durability;
mod fleet_update;
mod gateway;
mod hazards;
mod healing;
mod integrations;
mod last_copy;
mod model;
#[cfg(feature = "local")]
mod mutation;
mod passwords;
mod pod_settings;
mod proofs;
mod properties;
mod random;
mod replicated;
mod reshards;
mod resize;
mod roster;
mod script;
mod search;
mod small_clusters;
mod stalls;
mod standby;
mod status;
mod storage;
mod tls;
mod users;
mod version_gate;

use std::path::PathBuf;

/// `tests/operator/exhaustive` runs every case. An ordinary run tries a sample.
fn is_all_asked_for() -> bool {
    std::env::var_os("HOLDFAST_CLAIMS").is_some()
}

#[test]
fn every_scenario_is_planned_as_its_file_says() {
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/operator/planner/scenarios");
    let mut scenarios = 0;
    let mut paths: Vec<PathBuf> =
        std::fs::read_dir(&folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    for path in paths.iter().filter(|path| path.extension().is_some_and(|e| e == "txt")) {
        let text = std::fs::read_to_string(path).unwrap();
        println!("scenario {}", path.display());
        expect_test::expect_file![path].assert_eq(&script::run(&text));
        scenarios += 1;
    }
    assert!(scenarios >= 15, "only {scenarios} scenarios");
}

/// The system allocator would take a third of the run time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
