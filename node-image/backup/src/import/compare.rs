//! Decides whether two servers hold the same value, whatever its encoding. Pure.

use holdfast_store::hyperloglog;
use holdfast_store::stream::{Stream, StreamId};
use holdfast_store::value::Value;

use crate::target::Entry;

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
            _ => a == b,
        }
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
