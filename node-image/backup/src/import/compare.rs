//! Decides whether two servers hold the same value, whatever its encoding. Pure.

use holdfast_store::hyperloglog;
use holdfast_store::stream::{Stream, StreamId};
use holdfast_store::value::Value;

use crate::target::{Entry, links_of};

/// Allows for clock skew, and for servers before Redis 7, which report only a relative TTL.
const TOLERANCE_MS: i64 = 2000;

/// Hash fields that expire about now may be missing on either side.
pub(super) fn is_same((a, a_ms): &Entry, (b, b_ms): &Entry, now_ms: i64) -> bool {
    let is_same_expiry = match (a_ms, b_ms) {
        (Some(a), Some(b)) => a.abs_diff(*b) <= TOLERANCE_MS as u64,
        _ => a_ms == b_ms,
    };
    is_same_expiry
        && match (a, b) {
            (Value::Hash(a), Value::Hash(b)) => [(a, b), (b, a)].iter().all(|(one, other)| {
                one.iter_timed().all(|(name, value, expiry_ms)| {
                    expiry_ms.is_some_and(|at_ms| at_ms < now_ms + TOLERANCE_MS)
                        || other.get(&name) == Some(value)
                            && other.expiry_ms(&name) == Some(expiry_ms)
                })
            }),
            (Value::Stream(a), Value::Stream(b)) => {
                a.log.last_id == b.log.last_id
                    && entries(a).eq(entries(b))
                    && groups(a).eq(groups(b))
            }
            (Value::String(a), Value::String(b)) => {
                *a.text() == *b.text() || is_same_sketch(&a.text(), &b.text())
            }
            (Value::Object(a), Value::Object(b)) => a.has_same_contents(b.as_ref()),
            _ => a == b,
        }
}

/// `None` if the copy of a series lacks a link. Otherwise the destinations of the rules that only
/// the copy has. Redis drops a rule whose destination is gone, and a node keeps it out of force.
pub(super) fn extra_destinations(original: &Value, copy: &Value) -> Option<Vec<Vec<u8>>> {
    let [original, copy] = [original, copy].map(|value| links_of(value).unwrap_or_default());
    let is_whole = (original.source.is_none() || original.source == copy.source)
        && original.rules.iter().all(|rule| copy.rules.contains(rule));
    let extra = copy.rules.into_iter().filter(|rule| !original.rules.contains(rule));
    is_whole.then(|| extra.map(|rule| rule.destination).collect())
}

/// A HyperLogLog caches its count, and has two encodings.
fn is_same_sketch(a: &[u8], b: &[u8]) -> bool {
    let registers = |bytes| {
        hyperloglog::check(bytes).ok()?;
        let mut all = [0; hyperloglog::REGISTERS];
        hyperloglog::merge_into(&mut all, bytes).ok().map(|()| all)
    };
    registers(a).is_some_and(|a| Some(a) == registers(b))
}

fn entries(stream: &Stream) -> impl Iterator<Item = impl PartialEq + use<>> {
    stream.log.iter(StreamId::MIN, StreamId::MAX).map(|entry| {
        let fields = entry.fields().map(|(name, value)| (name.to_vec(), value.to_vec()));
        (entry.id, fields.collect::<Vec<_>>())
    })
}

/// Without times and idle consumers, which servers do not replicate exactly.
fn groups(stream: &Stream) -> impl Iterator<Item = impl PartialEq + use<>> {
    stream.groups.iter().map(|(name, group)| {
        let pending = group.consumers().flat_map(|(name, consumer)| {
            consumer.pending_from(StreamId::MIN).map(move |id| (name.to_vec(), id))
        });
        (name.to_vec(), group.last_id, pending.collect::<Vec<_>>())
    })
}

#[cfg(test)]
mod tests {
    use holdfast_types::Links;

    use super::*;
    use crate::scratch::Scratch;

    /// The key `k` after commands that are separated by commas.
    fn after(lines: &str) -> Entry {
        let mut scratch = Scratch::new(0).unwrap();
        for line in lines.split(", ") {
            scratch.run(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>()).unwrap();
        }
        scratch.store().take(0, b"k", 0).unwrap()
    }

    fn samples(times: impl Iterator<Item = u32>) -> String {
        times.map(|time| format!("TS.ADD k {time} {time}")).collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn the_same_contents_are_equal_in_any_layout() {
        let series = "TS.CREATE k CHUNK_SIZE 48 ENCODING UNCOMPRESSED RETENTION 20";
        let values = (0..60).map(|value| value.to_string()).collect::<Vec<_>>().join(" ");
        let digest = format!("TDIGEST.CREATE k COMPRESSION 10, TDIGEST.ADD k {values}");
        let destination = "TS.CREATE s, TS.CREATE k, TS.CREATERULE s k AGGREGATION avg 9, TS.ADD k";
        for (a, b) in [
            (
                format!("{series}, {}", samples(1..=40)),
                format!("{series}, {}", samples((20..=40).rev())),
            ),
            (format!("{destination} 0 0.3"), format!("{destination} 0 0.30000000000000004")),
            (format!("{digest}, TDIGEST.MERGE k 1 k OVERRIDE"), digest),
        ] {
            let (own, other) = (after(&a), after(&b));
            assert!(own != other && is_same(&own, &other, 0) && is_same(&other, &own, 0), "{a}");
        }
    }

    #[test]
    fn every_write_is_a_difference() {
        for (start, write) in [
            ("ARSET k 0 a", "ARSEEK k 5"),
            ("ARSET k 0 a, ARSET k 2 b", "ARSET k 1 (null)"),
            ("JSON.SET k $ [1]", "JSON.SET k $[0] 1.0"),
            ("TS.ADD k 1 0.3", "TS.ADD k 1 0.30000000000000004 ON_DUPLICATE LAST"),
            ("TS.ADD k 1 1", "TS.ADD k 2 1"),
            ("TS.ADD k 1 1", "TS.ALTER k LABELS a b"),
            ("TS.ADD k 1 1", "TS.ALTER k RETENTION 99"),
            ("TS.ADD k 1 1", "TS.ALTER k DUPLICATE_POLICY SUM"),
            ("BF.ADD k a", "BF.ADD k b"),
            ("CF.ADD k a", "CF.ADD k a"),
            ("VADD k VALUES 2 1 2 a", "VADD k VALUES 2 2 1 a"),
            ("CMS.INITBYDIM k 9 2", "CMS.INCRBY k a 1"),
            ("TOPK.RESERVE k 2, TOPK.ADD k a", "TOPK.ADD k a"),
            ("TDIGEST.CREATE k, TDIGEST.ADD k 1 5 9", "TDIGEST.RESET k, TDIGEST.ADD k 1 6 9"),
        ] {
            let (old, new) = (after(start), after(&format!("{start}, {write}")));
            assert!(is_same(&old, &after(start), 0), "{start}");
            assert!(!is_same(&old, &new, 0) && !is_same(&new, &old, 0), "{write}");
        }
    }

    #[test]
    fn a_missing_rule_is_a_difference_and_an_extra_one_is_named() {
        let start = "TS.CREATE k, TS.CREATE d, TS.CREATERULE k d AGGREGATION";
        let [sum, max] = ["sum", "max"].map(|how| after(&format!("{start} {how} 10")).0);
        let plain = after("TS.CREATE k").0;
        assert_eq!(extra_destinations(&sum, &sum), Some(vec![]));
        assert_eq!(extra_destinations(&plain, &sum), Some(vec![b"d".to_vec()]));
        assert_eq!([&plain, &max].map(|copy| extra_destinations(&sum, copy)), [None, None]);
    }

    #[test]
    fn a_rule_that_is_attached_again_has_its_open_bucket() {
        let rule = "TS.CREATE k, TS.CREATE d, TS.CREATERULE k d AGGREGATION avg 10 3";
        let original = after(&format!("{rule}, {}", samples(1..30))).0;
        let mut copy = original.clone();
        crate::import::series::attach(&Links::default(), b"k", &mut copy).unwrap();
        assert_ne!(copy, original);
        crate::import::series::attach(&links_of(&original).unwrap(), b"k", &mut copy).unwrap();
        assert_eq!(copy, original);
    }
}
