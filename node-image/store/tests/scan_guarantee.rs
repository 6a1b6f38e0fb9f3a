//! The guarantee of HSCAN, SSCAN and ZSCAN: an element that is present for the whole scan is
//! returned at least once, in either encoding, whatever else is added or removed.

use std::collections::BTreeSet;

use proptest::prelude::*;

use holdfast_store::hash::Hash;
use holdfast_store::set::Set;
use holdfast_store::sorted_set::SortedSet;
use holdfast_store::{HashSeed, Limits};

fn limits() -> Limits {
    Limits::new(HashSeed([11; 16]))
}

fn member(n: u16) -> Vec<u8> {
    format!("member {n}").into_bytes()
}

/// Scans a collection while other members are added and removed. Returns the members seen.
fn walk<T>(
    collection: &mut T,
    changes: &[(bool, u16)],
    kept: &BTreeSet<u16>,
    change: impl Fn(&mut T, bool, &[u8]),
    scan: impl Fn(&T, u64, &mut BTreeSet<Vec<u8>>) -> u64,
) -> BTreeSet<Vec<u8>> {
    let mut seen = BTreeSet::new();
    let mut changes = changes.iter().filter(|(_, n)| !kept.contains(n));
    let mut cursor = 0;
    loop {
        cursor = scan(collection, cursor, &mut seen);
        if cursor == 0 {
            return seen;
        }
        for (add, n) in changes.by_ref().take(15) {
            change(collection, *add, &member(*n));
        }
    }
}

fn all(kept: &BTreeSet<u16>) -> BTreeSet<Vec<u8>> {
    kept.iter().map(|n| member(*n)).collect()
}

type Changes = Vec<(bool, u16)>;

fn history() -> impl Strategy<Value = (BTreeSet<u16>, Changes)> {
    let kept = prop_oneof![
        prop::collection::btree_set(any::<u16>(), 1..20),
        prop::collection::btree_set(any::<u16>(), 600..900),
    ];
    (kept, prop::collection::vec((any::<bool>(), any::<u16>()), 0..1_500))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn fields_that_stay_are_shown((kept, changes) in history(), timed: bool) {
        let limits = limits();
        let mut hash = Hash::new();
        for n in &kept {
            hash.set(&member(*n), b"v", &limits);
            if timed {
                hash.set_expiry(&member(*n), Some(100), &limits);
            }
        }
        let change = |hash: &mut Hash, add: bool, name: &[u8]| {
            if add { hash.set(name, b"w", &limits) } else { hash.remove(name) };
        };
        let scan = |hash: &Hash, cursor, seen: &mut BTreeSet<Vec<u8>>| {
            hash.view(50).scan(cursor, |name, _| _ = seen.insert(name.to_vec()))
        };
        let seen = walk(&mut hash, &changes, &kept, change, scan);
        prop_assert!(all(&kept).is_subset(&seen));
    }

    #[test]
    fn members_of_a_set_that_stay_are_shown((kept, changes) in history()) {
        let limits = limits();
        let mut set = Set::new();
        kept.iter().for_each(|n| _ = set.insert(&member(*n), &limits));
        let change = |set: &mut Set, add: bool, name: &[u8]| {
            if add { set.insert(name, &limits) } else { set.remove(name) };
        };
        let scan = |set: &Set, cursor, seen: &mut BTreeSet<Vec<u8>>| {
            set.scan(cursor, |name| _ = seen.insert(name.to_vec()))
        };
        let seen = walk(&mut set, &changes, &kept, change, scan);
        prop_assert!(all(&kept).is_subset(&seen));
    }

    #[test]
    fn members_of_a_sorted_set_that_stay_are_shown((kept, changes) in history()) {
        let limits = limits();
        let mut set = SortedSet::new();
        kept.iter().for_each(|n| _ = set.set(&member(*n), f64::from(*n), &limits));
        let change = |set: &mut SortedSet, add: bool, name: &[u8]| {
            if add { set.set(name, 1.0, &limits) } else { set.remove(name) };
        };
        let scan = |set: &SortedSet, cursor, seen: &mut BTreeSet<Vec<u8>>| {
            set.scan(cursor, |name, _| _ = seen.insert(name.to_vec()))
        };
        let seen = walk(&mut set, &changes, &kept, change, scan);
        prop_assert!(all(&kept).is_subset(&seen));
    }
}
