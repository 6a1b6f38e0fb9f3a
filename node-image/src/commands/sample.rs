//! Random sampling of elements, shared by several data types.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};

use holdfast_store::random::Random;

use super::CommandError;
use super::parse::integer;

/// With at least this many times more elements than requested, distinct ones are drawn until there
/// are enough. Otherwise they are picked in one pass over all elements.
const SPARSE: usize = 8;

/// Elements that are picked in one pass are shuffled within a window of this size.
const WINDOW: usize = 1024;

/// More repetitions than this are refused: they would only fill the reply's buffer.
const REPEATS_MAX: i64 = 1 << 26;

/// Parses the count of SRANDMEMBER and similar commands: how many, and whether repeats are allowed.
pub(super) fn parse_count(arg: &[u8]) -> Result<(usize, bool), CommandError> {
    match integer(arg)? {
        i64::MIN => Err(CommandError::new(
            "ERR value is out of range, value must between -9223372036854775807 and \
             9223372036854775807",
        )),
        count if count < -REPEATS_MAX => Err(CommandError::new("ERR value is out of range")),
        count => Ok((count.unsigned_abs() as usize, count < 0)),
    }
}

/// Whether [`distinct`] starts with random draws.
pub(super) fn is_sparse(len: usize, wanted: usize) -> bool {
    wanted <= len / SPARSE
}

/// Emits at most `wanted` distinct elements out of `len`, and returns how many. Every subset is
/// equally likely. They are not collected, which would take several times the reply's memory.
///
/// Where [`is_sparse`] holds, `len` may be too high and `draw` may give up.
pub(super) fn distinct<T, I: Iterator<Item = T>>(
    (len, wanted): (usize, usize),
    random: &mut Random,
    all: impl Fn() -> I,
    mut draw: impl FnMut(&mut Random) -> Option<T>,
    name: impl Fn(&T) -> &[u8],
    mut emit: impl FnMut(T),
) -> usize {
    if !is_sparse(len, wanted) {
        return in_one_pass(len, wanted, random, all(), emit);
    }
    // Two names with one 64-bit hash are merely never picked together.
    let (hasher, mut seen) = (RandomState::new(), HashSet::with_capacity(wanted));
    let mut repeats = 0;
    while seen.len() < wanted {
        let Some(element) = draw(random).filter(|_| repeats <= wanted + SPARSE) else {
            let rest = || all().filter(|element| !seen.contains(&hasher.hash_one(name(element))));
            return seen.len()
                + in_one_pass(rest().count(), wanted - seen.len(), random, rest(), emit);
        };
        if seen.insert(hasher.hash_one(name(&element))) {
            emit(element);
        } else {
            repeats += 1;
        }
    }
    wanted
}

fn in_one_pass<T>(
    len: usize,
    wanted: usize,
    random: &mut Random,
    all: impl Iterator<Item = T>,
    mut emit: impl FnMut(T),
) -> usize {
    if wanted >= len {
        all.for_each(emit);
        return len;
    }
    let (mut window, mut missing) = (Vec::with_capacity(wanted.min(WINDOW)), wanted);
    for (left, element) in (1..=len).rev().zip(all) {
        if (random.below(left as u64) as usize) < missing {
            missing -= 1;
            window.push(element);
        }
        while window.len() == WINDOW || left == 1 && !window.is_empty() {
            emit(window.swap_remove(random.below(window.len() as u64) as usize));
        }
    }
    wanted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn different_elements_are_chosen_however_many_there_are() {
        let mut random = Random::new(3);
        let exact = [(0, 5), (5, 5), (5, 9), (100, 5), (100, 60), (1, 0), (5000, 3000)];
        let overstated = [(900, 0, 5), (900, 3, 5), (900, 101, 100)];
        for (stated, len, wanted) in
            exact.map(|(len, wanted)| (len, len, wanted)).into_iter().chain(overstated)
        {
            let all = || (0..len).map(usize::to_le_bytes);
            let draw = |random: &mut Random| all().nth(random.below(len.max(1) as u64) as usize);
            let mut chosen = HashSet::new();
            let emit = |element| assert!(chosen.insert(element));
            let count = distinct((stated, wanted), &mut random, all, draw, |name| name, emit);
            assert_eq!([count, chosen.len()], [wanted.min(len); 2]);
        }
    }

    #[test]
    fn a_negative_count_allows_repetitions_within_reason() {
        assert_eq!(parse_count(b"5"), Ok((5, false)));
        assert_eq!(parse_count(b"-5"), Ok((5, true)));
        assert!(parse_count(b"-9223372036854775808").is_err());
        assert!(parse_count(b"-9223372036854775807").is_err());
        assert_eq!(parse_count(b"9223372036854775807"), Ok((i64::MAX as usize, false)));
    }
}
