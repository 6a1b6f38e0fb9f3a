//! Tests of count-min sketches, and what the tests of the other sketches share with them.

use std::collections::BTreeMap;

use holdfast_wire::resp::Protocol;

use super::*;
use crate::bloom::tests::{check, decoded, fields_of};
use crate::harness::Pair;
use crate::random::Random;

pub(crate) fn load(data_type: &DataType, all: &[Field<'static>]) -> Option<Box<dyn Object>> {
    decoded(data_type, 0, all.to_vec()).ok()
}

/// Damages each field of the key `k` in turn, and runs the requests on whatever still loads.
pub(crate) fn run_damaged(pair: &Pair, requests: &[&str]) {
    let object = &pair.primary.keys[b"k".as_slice()];
    let fields = fields_of(object.as_ref());
    let (mut loaded, mut refused) = (0, 0);
    for (at, field) in fields.iter().enumerate() {
        let numbers = [0.0, -0.0, -1.0, 0.5, 1.0, 3.0, 1e-320, 1e17, f64::MAX, f64::MIN, f64::NAN];
        let others = match field {
            Field::Unsigned(old) => {
                [0, 1, old + 1, 1 << 32, u64::MAX].map(Field::Unsigned).to_vec()
            }
            Field::Text(old) => [vec![], vec![0], vec![0; old.len()], vec![255; old.len()]]
                .map(|bytes| Field::Text(bytes.into()))
                .to_vec(),
            _ => numbers.map(Field::Double).to_vec(),
        };
        for other in others {
            let mut damaged = fields.clone();
            damaged[at] = other;
            let Some(object) = load(object.data_type(), &damaged) else {
                refused += 1;
                continue;
            };
            loaded += 1;
            let mut pair = Pair::default();
            pair.primary.keys.insert(b"k".to_vec(), object);
            requests.iter().for_each(|request| drop(pair.say(request)));
        }
        assert!(load(object.data_type(), &fields[..at]).is_none());
    }
    assert!(loaded > 0 && refused > 0);
}

#[test]
fn counts_are_added_estimated_and_capped() {
    let mut pair = Pair::default();
    let script = "
        CMS.INITBYPROB k 0.001 0.01 => OK
        CMS.INCRBY k a 5 b 2 a 1 => [5, 2, 6]
        CMS.INCRBY k a 1 b x => -CMS: Cannot parse number
        CMS.INCRBY k a 1 b -1 => -CMS: Number cannot be negative
        CMS.INCRBY k a 1 b => -ERR wrong number of arguments for 'cms.incrby' command
        CMS.INCRBY none a 1 => -CMS: key does not exist
        CMS.QUERY k a b c => [6, 2, 0]
        CMS.INFO k => [width, 2000, depth, 7, count, 8]
        CMS.INCRBY k a 4294967296 b 1 => [-CMS: INCRBY overflow, 3]
        CMS.QUERY k a => [4294967295]";
    check(&mut pair, script);
    pair.protocol = Protocol::Resp3;
    assert_eq!(pair.say("CMS.INFO k"), "{width: 2000, depth: 7, count: 4294967305}");
}

#[test]
fn invalid_dimensions_are_refused_before_anything_is_allocated() {
    let mut pair = Pair::default();
    let script = "
        CMS.INITBYDIM k 0 1 => -CMS: invalid width
        CMS.INITBYDIM k 1 x => -CMS: invalid depth
        CMS.INITBYPROB k 1 0.1 => -CMS: invalid overestimation value
        CMS.INITBYPROB k 0.1 0 => -CMS: invalid prob value
        CMS.INITBYPROB k 0.1 1e-300 => -CMS: invalid init arguments
        CMS.INITBYDIM k 268435456 1 => -OOM not enough memory
        CMS.INITBYPROB k 0.5 0.25 => OK
        CMS.INFO k => [width, 4, depth, 2, count, 0]
        CMS.INITBYDIM k 1 1 => -CMS: key already exists";
    check(&mut pair, script);
    for rest in ["DIM n 1 1025", "DIM n 9223372036854775807 4", "PROB n 1e-320 0.1"] {
        assert!(pair.say(&format!("CMS.INITBY{rest}")).ends_with("at most 268435456"));
    }
}

#[test]
fn a_merge_overwrites_with_the_weighted_sum_or_changes_nothing() {
    let script = "
        CMS.INITBYDIM a 1000 5 => OK
        CMS.INITBYDIM b 1000 5 => OK
        CMS.INITBYDIM other 5 1000 => OK
        CMS.INCRBY a x 5 y 3 => [5, 3]
        CMS.INCRBY b x 2 => [2]
        CMS.MERGE a 3 a b b WEIGHTS 2 -3 1 => OK
        CMS.QUERY a x y => [6, 6]
        CMS.INFO a => [width, 1000, depth, 5, count, 12]
        CMS.MERGE a 2 a b WEIGHTS 1 -4 => -CMS: MERGE overflow
        CMS.MERGE a 1 b WEIGHTS 4294967295 => -CMS: MERGE overflow
        CMS.MERGE a 1 b WEIGHTS 9223372036854775807 => -CMS: MERGE overflow
        CMS.MERGE a 1 other => -CMS: width/depth is not equal
        CMS.MERGE a 0 b => -CMS: Number of keys must be positive
        CMS.MERGE a 2 b => -CMS: wrong number of keys
        CMS.MERGE a 1 b WEIGHTS 1 2 => -CMS: wrong number of keys/weights
        CMS.MERGE a 1 b WEIGHTS x => -CMS: invalid weight value
        CMS.MERGE none 1 b => -CMS: key does not exist
        CMS.MERGE a 1 b => OK
        CMS.QUERY a x y => [2, 0]";
    check(&mut Pair::default(), script);
}

#[test]
fn estimates_are_never_too_small_and_rarely_far_too_large() {
    let table = Pages::zeroed(CountMin::table_bytes(2000, 7).unwrap());
    let empty = CountMin { width: 2000, depth: 7, total: 0, table };
    let (mut sketch, mut model, mut random) = (empty.clone(), BTreeMap::new(), Random::new(3));
    for _ in 0..10_000 {
        let (item, increment) = (random.below(3000).to_string(), random.below(9));
        *model.entry(item.clone()).or_insert(0) += increment;
        sketch.add(item.as_bytes(), increment);
    }
    let excess = |(item, count): (&String, &u64)| {
        u64::from(sketch.estimate(item.as_bytes())).checked_sub(*count).unwrap()
    };
    assert!(model.iter().map(excess).filter(|excess| *excess > sketch.total / 1000).count() < 30);
    let tripled = empty.sum(&[(sketch.clone(), 3)]).unwrap();
    let mut items = model.keys().map(String::as_bytes);
    assert!(items.all(|item| tripled.estimate(item) == 3 * sketch.estimate(item)));
}

#[test]
fn a_damaged_sketch_is_refused_or_works() {
    let mut pair = Pair::default();
    check(&mut pair, "CMS.INITBYDIM k 4 2 => OK\nCMS.INCRBY k a 3 => [3]");
    run_damaged(&pair, &["CMS.MERGE k 2 k k", "CMS.INCRBY k a 9", "CMS.QUERY k b", "CMS.INFO k"]);
}

#[test]
fn a_sketch_of_redis_8_12_loads_if_it_has_the_default_cell_size() {
    let fields = |head: &[u64]| {
        let table = Field::Text(vec![7, 0, 0, 0].into());
        head.iter().copied().map(Field::Unsigned).chain([table]).collect::<Vec<_>>()
    };
    let sketch = decoded(&TYPE, 1, fields(&[1, 1, 7, 4])).unwrap();
    assert_eq!(Some(sketch), load(&TYPE, &fields(&[1, 1, 7])));
    assert!(matches!(decoded(&TYPE, 1, fields(&[2, 1, 7, 2])), Err(DecodeError::Unsupported(_))));
}
