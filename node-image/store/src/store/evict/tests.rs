//! Eviction order, and that every key eventually becomes a candidate.

use std::collections::BTreeSet;

use super::*;
use crate::{HashSeed, StoreConfig, access::Tracking, string::StringValue, value::Value};

const ROUND: i64 = 1_000_000;

fn store(cluster: bool) -> Store {
    Store::new(StoreConfig { databases: 2, cluster, seed: HashSeed([5; 16]) })
}

fn text(bytes: &[u8]) -> Value {
    StringValue::new(bytes).into()
}

fn policy(by: EvictBy, volatile: bool) -> Eviction {
    Eviction { by, volatile, samples: 5 }
}

fn evict(store: &mut Store, policy: Eviction, now_ms: i64) -> Option<Vec<u8>> {
    for _ in 0..100_000 {
        match store.victim(policy, now_ms) {
            Victim::Key(db, key) => {
                assert!(store.evict(db, &key), "a victim is always there");
                return Some(key.into_vec());
            }
            Victim::NotYet => {}
            Victim::Nobody => return None,
        }
    }
    panic!("a search without end");
}

/// Keys 0..count, of which the odd ones expire.
fn filled(cluster: bool, count: u32) -> Store {
    let mut store = store(cluster);
    for n in 0..count {
        let expiry_ms = (n % 2 == 1).then_some(ROUND * 1000 + i64::from(n));
        store.insert(0, n.to_string().as_bytes(), text(b"v"), expiry_ms, ROUND);
    }
    store
}

#[test]
fn every_policy_takes_every_key_that_may_go_and_no_other() {
    for cluster in [false, true] {
        for by in [EvictBy::Rest, EvictBy::Frequency, EvictBy::Deadline, EvictBy::Chance] {
            for volatile in [false, true] {
                let mut store = filled(cluster, 2_000);
                let mut gone = BTreeSet::new();
                while let Some(key) = evict(&mut store, policy(by, volatile), ROUND) {
                    assert!(gone.insert(key));
                }
                let is_volatile =
                    |key: &Vec<u8>| key.last().is_some_and(|digit| (digit - b'0') % 2 == 1);
                assert!(!volatile || gone.iter().all(is_volatile));
                assert_eq!(gone.len(), if volatile { 1_000 } else { 2_000 });
                assert_eq!(store.expiring(0), 0);
            }
        }
    }
}

#[test]
fn the_keys_that_rested_longest_go_and_chance_does_not_care() {
    for cluster in [false, true] {
        let share_of_old = |by| {
            let mut store = store(cluster);
            let later = ROUND + 600_000;
            for n in 0..4_000_u32 {
                let at_ms = if n < 2_000 { ROUND } else { later };
                store.insert(0, n.to_string().as_bytes(), text(b"v"), None, at_ms);
            }
            let key = |_| evict(&mut store, policy(by, false), later + 1_000).unwrap();
            let old = |key: &Vec<u8>| String::from_utf8_lossy(key).parse::<u32>().unwrap() < 2_000;
            (0..1_000).map(key).filter(old).count()
        };
        let (rest, chance) = (share_of_old(EvictBy::Rest), share_of_old(EvictBy::Chance));
        assert!(rest >= 980, "{rest} of 1000 were old");
        assert!((400..600).contains(&chance), "{chance} of 1000 were old");
    }
}

#[test]
fn what_was_used_since_it_was_seen_is_spared() {
    let mut store = store(false);
    for n in 0..8_u8 {
        store.insert(0, &[n], text(b"v"), None, ROUND);
    }
    let rest = policy(EvictBy::Rest, false);
    let later = ROUND + 60_000;
    evict(&mut store, rest, later).unwrap();
    let left: Vec<u8> = (0..8).filter(|n| store.contains(0, &[*n], later)).collect();
    let spared = left[3];
    for n in &left {
        if *n == spared {
            store.get(0, &[*n], later);
        }
    }
    for _ in 0..6 {
        assert_ne!(evict(&mut store, rest, later + 1_000).unwrap(), [spared]);
    }
    assert_eq!(evict(&mut store, rest, later + 1_000).unwrap(), [spared]);
}

#[test]
fn keys_that_are_used_often_stay_and_the_nearest_deadlines_go() {
    let mut store = store(false);
    store.set_tracking(Tracking::Frequency { log_factor: 1, decay_min: 0 });
    for n in 0..400_u32 {
        let key = n.to_string();
        store.insert(0, key.as_bytes(), text(b"v"), Some(ROUND * 2 + i64::from(n)), ROUND);
        for _ in 0..if n < 40 { 200 } else { 0 } {
            store.get(0, key.as_bytes(), ROUND);
        }
    }
    for _ in 0..300 {
        evict(&mut store, policy(EvictBy::Frequency, false), ROUND).unwrap();
    }
    let often = (0..40_u32).filter(|n| store.contains(0, n.to_string().as_bytes(), ROUND)).count();
    assert!(often >= 39, "{often} of 40 are left");

    let mut store = filled(false, 2_000);
    let soonest = policy(EvictBy::Deadline, true);
    let sum: u32 = (0..100)
        .map(|_| evict(&mut store, soonest, ROUND).unwrap())
        .map(|key| String::from_utf8_lossy(&key).parse::<u32>().unwrap())
        .sum();
    assert!(sum / 100 < 400, "the mean place was {} of 2000", sum / 100);
}

#[test]
fn few_keys_in_many_slots_are_found_in_few_steps() {
    let mut store = store(true);
    for n in 0..20_000_u32 {
        store.insert(0, n.to_string().as_bytes(), text(b"v"), None, ROUND);
    }
    store.insert(0, b"the one", text(b"v"), Some(ROUND * 2), ROUND);
    let chance = policy(EvictBy::Chance, true);
    assert_eq!(store.victim(chance, ROUND), Victim::Key(0, b"the one".as_slice().into()));
    store.set_expiry(0, b"the one", None, ROUND);
    assert_eq!(store.victim(chance, ROUND), Victim::Nobody);
    store.flush_all();
    assert_eq!(store.victim(policy(EvictBy::Rest, false), ROUND), Victim::Nobody);
}

#[test]
fn the_keys_of_all_databases_have_their_turn() {
    let mut store = store(false);
    for db in 0..2 {
        for n in 0..100_u32 {
            store.insert(db, n.to_string().as_bytes(), text(b"v"), None, ROUND);
        }
    }
    for _ in 0..199 {
        evict(&mut store, policy(EvictBy::Rest, false), ROUND).unwrap();
    }
    assert_eq!(store.len(0) + store.len(1), 1);
}

#[test]
fn a_key_whose_time_is_over_goes_even_where_it_is_hidden() {
    let mut store = filled(false, 2);
    store.set_expiry_rule(crate::ExpiryRule::Hide);
    assert_eq!(
        evict(&mut store, policy(EvictBy::Deadline, true), ROUND * 5_000).unwrap(),
        b"1".to_vec()
    );
    assert!(!store.has_expired());
}
