//! Under any writes, a snapshot emits each entry exactly once, with its value at the start.

use std::collections::BTreeMap;

use holdfast_wire::slot::Slot;
use proptest::prelude::*;

use super::*;
use crate::{
    hash::Hash,
    limits::{HashSeed, Limits},
    list::{End, List},
    rdb::{dump_payload, restore_payload},
    set::Set,
    sorted_set::SortedSet,
    store::{ExpiryRule, StoreConfig},
    stream::{Stream, StreamId},
    string::StringValue,
};

type Contents = BTreeMap<(usize, Vec<u8>), (Value, Option<i64>)>;

fn store(cluster: bool) -> Store {
    Store::new(StoreConfig { databases: 2, cluster, seed: HashSeed([9; 16]) })
}

/// A deep copy. A shared one would make every write copy first, which would hide a write that
/// corrupts data that a snapshot still needs.
fn apart(value: &Value) -> Value {
    let limits = Limits::new(HashSeed([9; 16]));
    match value {
        Value::String(string) => StringValue::raw(string.text().to_vec()).into(),
        value => restore_payload(&dump_payload(value, &limits), &limits).unwrap(),
    }
}

fn contents(store: &Store, filter: &SnapshotFilter) -> Contents {
    let mut all = Contents::new();
    for db in 0..2 {
        for view in store.keys(db) {
            let wanted = match filter {
                SnapshotFilter::All => true,
                SnapshotFilter::Slots(slots) => slots.contains(key_slot(view.key)),
            };
            if wanted {
                all.insert((db, view.key.to_vec()), (apart(&view.value()), view.expiry_ms));
            }
        }
    }
    all
}

fn scan(
    store: &mut Store,
    snapshot: SnapshotId,
    budget: usize,
    seen: &mut Contents,
) -> SnapshotProgress {
    store.scan_cut(snapshot, budget, &mut Vec::new(), &mut |entry| {
        let value = (apart(entry.value), entry.expiry_ms);
        let before = seen.insert((entry.db, entry.key.to_vec()), value);
        assert_eq!(before, None, "each entry comes once");
    })
}

fn fill(store: &mut Store, keys: u32) {
    for n in 0..keys {
        store.insert(0, &n.to_be_bytes(), StringValue::new(b"v").into(), None, 0);
    }
}

#[test]
fn a_slice_shows_no_more_than_its_budget_asks_for() {
    let mut store = store(false);
    fill(&mut store, 10_000);
    let snapshot = store.begin_cut(SnapshotFilter::All);
    let mut seen = Contents::new();
    assert_eq!(scan(&mut store, snapshot, 100, &mut seen), SnapshotProgress::Running);
    assert!((1..200).contains(&seen.len()), "{}", seen.len());
}

#[test]
fn a_flush_hands_its_tables_over_without_copying_them() {
    let mut store = store(false);
    fill(&mut store, 1_000);
    let snapshot = store.begin_cut(SnapshotFilter::All);
    let mut seen = Contents::new();
    scan(&mut store, snapshot, 100, &mut seen);
    store.flush_all();
    assert_eq!(store.side_buffer_bytes(), 0);
    while scan(&mut store, snapshot, 100, &mut seen) == SnapshotProgress::Running {}
    assert_eq!(seen.len(), 1_000);
    assert_eq!(store.running_cuts(), 0);
}

#[test]
fn the_side_buffer_is_counted_and_drained() {
    let mut store = store(false);
    fill(&mut store, 100);
    let snapshot = store.begin_cut(SnapshotFilter::All);
    (0..100_u32).for_each(|n| _ = store.remove(0, &n.to_be_bytes(), 0));
    assert!(store.side_buffer_bytes() > 100 * 4);
    let mut seen = Contents::new();
    scan(&mut store, snapshot, 1_000, &mut seen);
    assert_eq!((seen.len(), store.side_buffer_bytes()), (100, 0));
}

#[test]
fn a_cancelled_snapshot_costs_nothing_further() {
    let mut store = store(false);
    fill(&mut store, 100);
    let snapshot = store.begin_cut(SnapshotFilter::All);
    store.cancel_cut(snapshot);
    store.flush_all();
    assert_eq!((store.running_cuts(), store.side_buffer_bytes()), (0, 0));
    let mut seen = Contents::new();
    assert_eq!(scan(&mut store, snapshot, 10, &mut seen), SnapshotProgress::Done);
    assert!(seen.is_empty());
}

#[test]
fn an_adopted_store_is_not_part_of_an_older_snapshot() {
    let mut store = store(false);
    fill(&mut store, 10);
    let before = contents(&store, &SnapshotFilter::All);
    let snapshot = store.begin_cut(SnapshotFilter::All);
    let mut other = self::store(false);
    fill(&mut other, 500);
    store.adopt(other);
    store.remove(0, &3_u32.to_be_bytes(), 0);
    let mut seen = Contents::new();
    while scan(&mut store, snapshot, 7, &mut seen) == SnapshotProgress::Running {}
    assert_eq!(seen, before);
}

#[test]
fn a_key_that_was_written_half_a_million_snapshots_ago_is_not_missed() {
    let mut store = store(false);
    fill(&mut store, 10);
    let all = contents(&store, &SnapshotFilter::All);
    for n in 0_u32..1_100_000 {
        let snapshot = store.begin_cut(SnapshotFilter::All);
        if n % 50_000 == 0 {
            let mut seen = Contents::new();
            while scan(&mut store, snapshot, 100, &mut seen) == SnapshotProgress::Running {}
            assert_eq!(seen, all);
        }
        store.cancel_cut(snapshot);
    }
}

#[test]
fn exchanged_databases_are_shown_under_the_numbers_that_they_had() {
    let mut store = store(false);
    fill(&mut store, 500);
    let before = contents(&store, &SnapshotFilter::All);
    let snapshot = store.begin_cut(SnapshotFilter::All);
    let mut seen = Contents::new();
    scan(&mut store, snapshot, 50, &mut seen);
    assert!(store.swap_dbs(0, 1));
    store.flush_db(1);
    while scan(&mut store, snapshot, 50, &mut seen) == SnapshotProgress::Running {}
    assert_eq!(seen, before);
}

#[derive(Clone, Debug)]
enum Change {
    Set(usize, u8, u8),
    SetLong(usize, u8, u8, usize),
    Edit(usize, u8, u8),
    Count(usize, u8),
    Push(usize, u8),
    SetField(usize, u8, u8),
    FieldExpiry(usize, u8, u8, i64),
    AddMember(usize, u8, u16),
    SetScore(usize, u8, u16),
    Append(usize, u8),
    Remove(usize, u8),
    Expiry(usize, u8, Option<i64>),
    Rename(usize, u8, u8),
    ExpireCycle(i64),
    FlushSlot(u8),
    FlushDb(usize),
    SwapDbs,
}

fn change() -> impl Strategy<Value = Change> {
    let key = || 0_u8..50;
    prop_oneof![
        6 => (0_usize..2, key(), 0_u8..9).prop_map(|(db, k, v)| Change::Set(db, k, v)),
        3 => (0_usize..2, key(), any::<u8>(), prop_oneof![Just(500_usize), 129..20_000_usize])
            .prop_map(|(db, k, byte, len)| Change::SetLong(db, k, byte, len)),
        3 => (0_usize..2, key(), any::<u8>()).prop_map(|(db, k, byte)| Change::Edit(db, k, byte)),
        2 => (0_usize..2, key()).prop_map(|(db, k)| Change::Count(db, k)),
        3 => (0_usize..2, key()).prop_map(|(db, k)| Change::Push(db, k)),
        3 => (0_usize..2, key(), 0_u8..9).prop_map(|(db, k, f)| Change::SetField(db, k, f)),
        2 => (0_usize..2, key(), 0_u8..9, 0_i64..60)
            .prop_map(|(db, k, f, at)| Change::FieldExpiry(db, k, f, at)),
        3 => (0_usize..2, key(), any::<u16>()).prop_map(|(db, k, m)| Change::AddMember(db, k, m)),
        3 => (0_usize..2, key(), any::<u16>()).prop_map(|(db, k, m)| Change::SetScore(db, k, m)),
        3 => (0_usize..2, key()).prop_map(|(db, k)| Change::Append(db, k)),
        3 => (0_usize..2, key()).prop_map(|(db, k)| Change::Remove(db, k)),
        2 => (0_usize..2, key(), prop::option::of(0_i64..100))
            .prop_map(|(db, k, at)| Change::Expiry(db, k, at)),
        2 => (0_usize..2, key(), key()).prop_map(|(db, from, to)| Change::Rename(db, from, to)),
        1 => (0_i64..60).prop_map(Change::ExpireCycle),
        1 => key().prop_map(Change::FlushSlot),
        1 => (0_usize..2).prop_map(Change::FlushDb),
        1 => Just(Change::SwapDbs),
    ]
}

fn name(key: u8) -> Vec<u8> {
    format!("key:{key}").into_bytes()
}

fn apply(store: &mut Store, change: Change) {
    let limits = Limits {
        hash_max_listpack_entries: 2,
        list_max_listpack_size: 2,
        set_max_listpack_entries: 2,
        set_max_intset_entries: 2,
        zset_max_listpack_entries: 2,
        stream_node_max_entries: 2,
        ..store.limits()
    };
    match change {
        Change::Set(db, key, value) => {
            let value = StringValue::new(&[b'a' + value]).into();
            store.insert(db, &name(key), value, None, 0);
        }
        // Overwrites in place if the old string has a similar length.
        Change::SetLong(db, key, byte, len) => {
            store.insert_text(db, &name(key), &vec![byte; len], None, 0);
        }
        Change::Edit(db, key, byte) => grow(store, db, key, StringValue::Int(0), |value| {
            if let Value::String(string) = value {
                let bytes = string.bytes_mut();
                bytes.push(byte);
                bytes[0] = byte;
            }
        }),
        Change::Count(db, key) => {
            let count = |number: i64| number.checked_add(1).ok_or(());
            if store.change_number(db, &name(key), 0, count).is_none() {
                store.insert(db, &name(key), StringValue::Int(0).into(), None, 0);
            }
        }
        Change::Push(db, key) => {
            if let Some(mut value) = store.get_mut(db, &name(key), 0) {
                if let Value::List(list) = &mut *value {
                    list.push(End::Right, b"more", &limits);
                }
            } else {
                let mut list = List::new();
                list.push(End::Left, b"first", &limits);
                store.insert(db, &name(key), list.into(), None, 0);
            }
        }
        Change::SetField(db, key, field) => {
            if let Some(mut value) = store.get_mut(db, &name(key), 0) {
                if let Value::Hash(hash) = &mut *value {
                    hash.set(&[field], b"more", &limits);
                }
            } else {
                let mut hash = Hash::new();
                hash.set(&[field], b"first", &limits);
                store.insert(db, &name(key), hash.into(), None, 0);
            }
        }
        Change::FieldExpiry(db, key, field, at) => {
            if let Some(mut value) = store.get_mut(db, &name(key), 0)
                && let Value::Hash(hash) = &mut *value
            {
                hash.set_expiry(&[field], Some(at), &limits);
            }
            store.note_field_expiry(db, &name(key), at);
        }
        Change::AddMember(db, key, member) => grow(store, db, key, Set::new(), |value| {
            if let Value::Set(set) = value {
                set.insert(&member.to_be_bytes(), &limits);
            }
        }),
        Change::SetScore(db, key, member) => grow(store, db, key, SortedSet::new(), |value| {
            if let Value::SortedSet(set) = value {
                set.set(&(member % 9).to_be_bytes(), f64::from(member), &limits);
            }
        }),
        Change::Append(db, key) => grow(store, db, key, Stream::new(), |value| {
            if let Value::Stream(stream) = value {
                let id = StreamId { ms: stream.log.last_id.ms + 1, seq: 0 };
                stream.log.append(id, &[b"field", b"value"], &limits);
            }
        }),
        Change::Remove(db, key) => _ = store.remove(db, &name(key), 0),
        Change::Expiry(db, key, at) => _ = store.set_expiry(db, &name(key), at, 0),
        Change::Rename(db, from, to) => {
            if let Some((value, expiry)) = store.take(db, &name(from), 0) {
                store.insert(db, &name(to), value, expiry, 0);
            }
        }
        Change::ExpireCycle(now) => _ = store.expire_cycle(now, 100),
        Change::FlushSlot(key) => {
            let mut slots = SlotSet::new();
            slots.insert(key_slot(&name(key)));
            store.flush_slots(&slots);
        }
        Change::FlushDb(db) => _ = store.flush_db(db),
        Change::SwapDbs => _ = store.swap_dbs(0, 1),
    }
    store.reclaim(5);
}

/// Modifies a value, creating it if the key does not exist.
fn grow(
    store: &mut Store,
    db: usize,
    key: u8,
    fresh: impl Into<Value>,
    change: impl FnOnce(&mut Value),
) {
    if let Some(mut value) = store.get_mut(db, &name(key), 0) {
        return change(&mut value);
    }
    let mut value = fresh.into();
    change(&mut value);
    store.insert(db, &name(key), value, None, 0);
}

fn filter(half: bool) -> SnapshotFilter {
    let mut slots = SlotSet::new();
    Slot::all().filter(|slot| slot.0 % 2 == 0).for_each(|slot| _ = slots.insert(slot));
    if half { SnapshotFilter::Slots(slots) } else { SnapshotFilter::All }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn any_writes_during_a_scan_leave_exactly_the_state_at_the_snapshot_point(
        cluster: bool,
        before in prop::collection::vec(change(), 0..120),
        during in prop::collection::vec(change(), 0..200),
        begins in prop::collection::vec((0_usize..200, any::<bool>()), 1..4),
        budget in 1_usize..40,
        numbers_go_round: bool,
    ) {
        // In cluster mode an empty slot is a step, and there are 32768 of them.
        let budget = if cluster { budget * 400 } else { budget };
        let mut store = store(cluster);
        store.set_expiry_rule(ExpiryRule::Delete);
        if numbers_go_round {
            store.snapshots.now = NUMBER_MASK;
        }
        for change in before {
            apply(&mut store, change);
        }
        let mut snapshots = Vec::new();
        for (turn, change) in during.into_iter().enumerate() {
            for (_, half) in begins.iter().filter(|(at, _)| *at == turn) {
                let filter = filter(*half);
                let expected = contents(&store, &filter);
                snapshots.push((store.begin_cut(filter), expected, Contents::new()));
            }
            apply(&mut store, change);
            for (snapshot, _, seen) in &mut snapshots {
                if turn % 3 == 0 {
                    scan(&mut store, *snapshot, budget, seen);
                }
            }
        }
        for (snapshot, expected, mut seen) in snapshots {
            while scan(&mut store, snapshot, 10_000, &mut seen) == SnapshotProgress::Running {}
            prop_assert_eq!(seen, expected);
        }
        prop_assert_eq!((store.running_cuts(), store.side_buffer_bytes()), (0, 0));
    }
}
