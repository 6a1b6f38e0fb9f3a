//! Lookups, scans, samples and deadline bounds while the table grows and shrinks.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;

#[derive(Clone, Debug)]
struct Number(u32, Element);

impl Item for Number {
    fn element(&self) -> &Element {
        &self.1
    }
}

const SEED: HashSeed = HashSeed([1; 16]);

fn insert(table: &mut Table<Number>, number: u32) {
    let name = number.to_le_bytes();
    let hash = SEED.hash(&name);
    if table.find(hash, &name).is_none() {
        table.insert(hash, Number(number, Element::new(hash, &[&name], None)), &SEED);
    }
}

fn remove(table: &mut Table<Number>, number: u32) -> Option<u32> {
    let name = number.to_le_bytes();
    table.remove(SEED.hash(&name), &name).map(|item| item.0)
}

#[test]
fn finds_what_was_inserted_while_it_grows_and_shrinks() {
    let mut table = Table::default();
    for number in 0..100_000 {
        insert(&mut table, number);
    }
    assert_eq!(table.len(), 100_000);
    assert!(table.bucket_count() >= 12_500);
    for number in 0..99_990 {
        assert_eq!(remove(&mut table, number), Some(number));
        assert_eq!(remove(&mut table, number), None);
    }
    assert!(table.bucket_count() <= 11, "it gives buckets back");
    let left: BTreeSet<u32> = table.iter().map(|item| item.0).collect();
    assert_eq!(left, (99_990..100_000).collect());
}

#[test]
fn a_clone_keeps_what_it_had_while_the_original_is_written() {
    let mut table = Table::default();
    (0..1_000).for_each(|number| insert(&mut table, number));
    let clone = table.clone();
    (0..1_000).for_each(|number| {
        remove(&mut table, number);
    });
    assert_eq!(table.len(), 0);
    assert_eq!(clone.iter().count(), 1_000);
}

#[test]
fn a_random_item_is_chosen_evenly() {
    let mut table = Table::default();
    (0..100).for_each(|number| insert(&mut table, number));
    let mut state = 1_u64;
    let mut next = || {
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        state ^ (state >> 29)
    };
    let mut seen = vec![0_u32; 100];
    for _ in 0..100_000 {
        seen[table.random(&mut next).unwrap().0 as usize] += 1;
    }
    assert!(seen.iter().all(|count| (800..1_200).contains(count)), "{seen:?}");
}

proptest! {
    #[test]
    fn a_scan_returns_everything_that_was_there_throughout(
        kept in prop::collection::btree_set(0_u32..100_000, 0..600),
        changes in prop::collection::vec((any::<bool>(), 0_u32..100_000), 0..2_000),
        changes_per_step in 1_usize..200,
    ) {
        let mut table = Table::default();
        for number in &kept { insert(&mut table, *number); }
        let mut changes = changes.into_iter().filter(|(_, number)| !kept.contains(number));
        let mut seen = BTreeSet::new();
        let mut cursor = 0;
        loop {
            cursor = table.scan(cursor, |item| { seen.insert(item.0); });
            if cursor == 0 {
                break;
            }
            for (add, number) in changes.by_ref().take(changes_per_step) {
                if add {
                    insert(&mut table, number);
                } else {
                    remove(&mut table, number);
                }
            }
        }
        prop_assert!(kept.is_subset(&seen));
    }

    #[test]
    fn a_still_table_shows_each_item_once(
        numbers in prop::collection::btree_set(any::<u32>(), 0..900),
    ) {
        let mut table = Table::default();
        for number in &numbers { insert(&mut table, *number); }
        let mut seen = Vec::new();
        let mut cursor = 0;
        loop {
            let before = cursor;
            cursor = table.scan(cursor, |item| {
                assert!(!is_before(SEED.hash(item.name()), before));
                seen.push(item.0);
            });
            if cursor == 0 {
                break;
            }
        }
        seen.sort_unstable();
        prop_assert_eq!(seen, numbers.into_iter().collect::<Vec<_>>());
    }
}
