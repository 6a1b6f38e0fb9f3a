//! Merging, forgetting and encoding.

use holdfast_types::random::Random;

use super::*;

const NOW_MS: i64 = 1_800_000_000_000;
const KEPT_MS: i64 = REMOVALS_KEPT_MS as i64;

fn key(name: &str) -> Key {
    Key::new(0, Kind::INDEX, name.as_bytes())
}

/// Defines or removes a name, and returns the change.
fn edit(catalog: &mut Catalog, key: Key, argument: Option<&str>, now_ms: i64) -> Catalog {
    let arguments = argument.map(|it| [it.into()].into());
    let change = catalog.change(vec![(key, arguments)], now_ms, now_ms as u64 % 3);
    assert_eq!(catalog.merge(&change), change, "a change is newer than what it replaces");
    change
}

#[test]
fn copies_agree_in_whatever_order_they_meet() {
    for seed in 0..50 {
        let (mut random, mut copies) = (Random::new(seed), vec![Catalog::default(); 3]);
        let mut below = |end: usize| random.below(end as u64) as usize;
        let mut changes = Vec::new();
        for _ in 0..12 {
            let (name, argument) = (["a", "b"][below(2)], [None, Some("x"), Some("y")][below(3)]);
            changes.push(edit(
                &mut copies[below(3)],
                key(name),
                argument,
                NOW_MS + below(4) as i64,
            ));
        }
        let mut expected = Catalog::default();
        copies.iter().for_each(|copy| drop(expected.merge(copy)));
        for mut copy in copies.into_iter().chain([Catalog::default()]) {
            let mut left = changes.clone();
            while !left.is_empty() {
                copy.merge(&left.swap_remove(below(left.len())));
            }
            assert_eq!(copy, expected);
            assert!(copy.merge(&expected).is_empty());
            assert_eq!(Catalog::decode(&copy.encode()).unwrap().digest(), copy.digest());
        }
    }
}

#[test]
fn a_change_wins_although_its_clock_is_behind() {
    let mut catalog = Catalog::default();
    let created = edit(&mut catalog, key("a"), Some("x"), NOW_MS);
    edit(&mut catalog, key("a"), None, 0);
    assert!(catalog.merge(&created).is_empty() && !catalog.has_definitions());
}

#[test]
fn a_removal_is_forgotten_only_beyond_the_horizon_and_does_not_return() {
    let mut catalog = Catalog::default();
    edit(&mut catalog, key("old"), Some("x"), NOW_MS);
    let created = edit(&mut catalog, key("a"), Some("x"), NOW_MS);
    let removed = edit(&mut catalog, key("a"), None, NOW_MS + 1);
    edit(&mut catalog, key("b"), Some("x"), NOW_MS + 1 + KEPT_MS);
    assert!(catalog.merge(&created).is_empty() && catalog.contains(&removed));

    let mut behind = catalog.clone();
    edit(&mut catalog, key("c"), Some("x"), NOW_MS + 2 + KEPT_MS);
    assert!(!catalog.contains(&removed) && catalog.get(&key("old")).is_some());
    assert!(catalog.merge(&behind).is_empty());
    // The copy that still has the removal takes a new definition from a clock that is far behind.
    edit(&mut catalog, key("a"), Some("y"), 0);
    behind.merge(&catalog);
    assert_eq!(behind, catalog);
}

#[test]
fn a_flush_removes_all_but_dictionaries_and_other_databases() {
    let mut catalog = Catalog::default();
    let keys = [(0, Kind::INDEX), (0, Kind::ALIAS), (0, Kind::DICTIONARY), (1, Kind::INDEX)];
    let keys = keys.map(|(db, kind)| Key::new(db, kind, b"a"));
    keys.iter().for_each(|key| drop(edit(&mut catalog, key.clone(), Some("x"), NOW_MS)));
    for (db, left) in [(Some(0), &keys[2..]), (None, &keys[2..3])] {
        catalog.merge(&catalog.flush(db, 0));
        assert!(catalog.definitions().map(|(key, _)| key).eq(left));
    }
}

#[test]
fn entries_of_any_kind_survive_encoding_and_damage_is_refused() {
    let mut catalog = Catalog::default();
    assert_eq!(catalog.to_aux(), None);
    edit(&mut catalog, Key::new(300, Kind(99), b"\xff\0"), Some(""), NOW_MS);
    edit(&mut catalog, key(""), None, NOW_MS);
    let (bytes, (name, digits)) = (catalog.encode(), catalog.to_aux().unwrap());
    assert_eq!(Catalog::decode(&bytes).as_ref(), Ok(&catalog));
    assert_eq!(Catalog::from_aux(name.as_bytes(), digits.as_bytes()), Some(Ok(catalog)));
    assert_eq!(Catalog::from_aux(b"redis-ver", b"8.8.0"), None);
    assert_eq!(Catalog::from_aux(name.as_bytes(), b"01zz"), Some(Err(MALFORMED)));
    assert!((0..bytes.len()).all(|len| Catalog::decode(&bytes[..len]).is_err()));
    assert!(Catalog::decode(&[&bytes[..], b"\0"].concat()).is_err());
    assert!(Catalog::decode(b"\x02\0").unwrap_err().0.contains("newer release"));
}
