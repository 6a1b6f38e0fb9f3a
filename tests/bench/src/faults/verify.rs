//! Compares acknowledged writes with the stored lists.
//!
//! Every acknowledged ID must be at its position. No ID may appear twice, and no refused ID may
//! appear.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use holdfast_wire::resp::Value;

use crate::Failure;
use crate::client::text;
use crate::nodes::Server;
use crate::writers::Seen;

/// Elements asked for at once.
const PART: usize = 5000;

/// What became of the writes to a shard.
#[derive(Debug, Default, Clone, Copy)]
pub struct Verdict {
    /// Writes that were acknowledged.
    pub acknowledged: usize,
    /// Those that are not where they were said to be.
    pub lost: usize,
    /// From the first to the last lost acknowledgement.
    pub lost_span: Duration,
    /// Ids that stand there twice, or although they were refused.
    pub wrong: usize,
}

/// The whole list of a shard, by its primary.
pub fn read_list(primary: &Server, key: &str) -> Result<Vec<u64>, Failure> {
    let mut list = Vec::new();
    loop {
        let said =
            primary.ask(&format!("LRANGE {key} {} {}", list.len(), list.len() + PART - 1))?;
        let Value::Array(part) = &said else {
            return Err(format!("LRANGE {key}: {}", text(&said)).into());
        };
        for id in part {
            list.push(text(id).parse()?);
        }
        if part.len() < PART {
            return Ok(list);
        }
    }
}

/// Judges the writes of all writers of a shard.
pub fn judge(list: &[u64], writers: &[Seen]) -> Verdict {
    let mut verdict = Verdict::default();
    let mut lost: Vec<Instant> = Vec::new();
    for ack in writers.iter().flat_map(|seen| &seen.acks) {
        verdict.acknowledged += 1;
        let at = usize::try_from(ack.position).ok().and_then(|position| position.checked_sub(1));
        if at.and_then(|at| list.get(at)) != Some(&ack.id) {
            lost.push(ack.at);
        }
    }
    verdict.lost = lost.len();
    if let (Some(first), Some(last)) = (lost.iter().min(), lost.iter().max()) {
        verdict.lost_span = last.duration_since(*first);
    }
    let mut there = HashSet::new();
    verdict.wrong = list.iter().filter(|id| !there.insert(**id)).count();
    verdict.wrong +=
        writers.iter().flat_map(|seen| &seen.refused).filter(|id| there.contains(*id)).count();
    verdict
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::writers::Ack;

    #[test]
    fn what_is_missing_moved_doubled_or_refused_is_found() {
        let at = Instant::now();
        let ack = |ms, id, position| Ack { at: at + Duration::from_millis(ms), id, position };
        let acks = vec![ack(0, 7, 1), ack(5, 8, 2), ack(9, 9, 3), ack(11, 10, 5)];
        let seen = Seen { acks, refused: vec![11, 12], ..Seen::default() };
        let verdict = judge(&[7, 9, 8, 11, 10, 7], &[seen]);
        assert_eq!((verdict.acknowledged, verdict.lost, verdict.wrong), (4, 2, 2));
        assert_eq!(verdict.lost_span, Duration::from_millis(4));
    }
}
