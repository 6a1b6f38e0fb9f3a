//! Tests of backfills for many indexes.

use holdfast_store::hash::Hash;
use holdfast_store::{HashSeed, StoreConfig};

use super::*;

fn name(prefix: &str) -> Key {
    Key::new(0, Kind::INDEX, prefix.as_bytes())
}

/// A node after a restart: 5,000 keys with the prefix `all:`, and 3 for each tenant.
fn restarted(prefixes: impl Iterator<Item = String>) -> (Store, Indexes) {
    let mut store =
        Store::new(StoreConfig { databases: 1, cluster: true, seed: HashSeed([1; 16]) });
    let tenants = (0..300).map(|number| format!("t{}:{number}", number % 100));
    for (count, key) in tenants.chain((0..5000).map(|number| format!("all:{number}"))).enumerate() {
        let mut hash = Hash::new();
        hash.set(b"other", &vec![0; if count % 100 == 0 { 200_000 } else { 1 }], &store.limits());
        store.insert(0, key.as_bytes(), hash.into(), None, 0);
    }
    let edits = prefixes.map(|prefix| {
        let arguments = ["PREFIX", "1", &prefix, "SCHEMA", "t", "TEXT"].map(Vec::from);
        (name(&prefix), Some(arguments.into()))
    });
    let mut indexes = Indexes::default();
    *indexes.catalog_mut() = Catalog::default().change(edits.collect(), 1, 1);
    indexes.follow(&mut store, 0, None);
    (store, indexes)
}

/// Returns the number of steps.
fn finish(store: &Store, indexes: &mut Indexes) -> usize {
    let steps = (0..10_000).take_while(|_| indexes.backfill(store, 0)).count();
    let bytes: usize = indexes.built.iter().map(|built| built.index.heap_bytes()).sum();
    assert_eq!((indexes.heap_bytes(), indexes.summary().backfills), (bytes, 0));
    steps
}

#[test]
fn indexes_that_start_together_share_one_scan() {
    let [one, many] = [1, 100].map(|count| {
        let (store, mut indexes) = restarted((0..count).map(|tenant| format!("t{tenant}:")));
        let steps = finish(&store, &mut indexes);
        assert_eq!(indexes.summary().documents, 3 * count);
        steps
    });
    assert!(many <= one + 300 / 8, "{one} {many}");
}

#[test]
fn a_small_index_does_not_wait_for_a_large_one() {
    let (store, mut indexes) = restarted(["all:", "t0:"].map(String::from).into_iter());
    while !indexes.prepare(&name("t0:"), &Source { store: &store, db: 0, now_ms: 0 }) {}
    let len = |prefix| indexes.get(&name(prefix)).unwrap().index.len();
    assert!(len("t0:") == 3 && len("all:") < 500, "{}", len("all:"));
    for _ in 0..2 {
        finish(&store, &mut indexes);
        assert_eq!(indexes.summary().documents, 5003);
        assert!(indexes.restart_largest() > 0);
    }
}
