//! The queue of scheduled events, ordered by time and then by insertion.
//!
//! ```text
//!   soon   [ . a . . b c . . ]     a ring with one slot for each of the next milliseconds
//!   later  { (at, number): d }     the few events beyond it
//! ```
//!
//! A run has about 100,000 events, and almost all are due within 100 ms.

use std::collections::{BTreeMap, VecDeque};

const SOON_MS: u64 = u128::BITS as u64;

/// The event queue; see the module documentation.
#[derive(Debug)]
pub(crate) struct EventQueue<T> {
    soon: Vec<VecDeque<T>>,
    /// Bitmask of the non-empty positions in the ring.
    taken: u128,
    later: BTreeMap<(u64, u64), T>,
    number: u64,
}

impl<T> EventQueue<T> {
    pub(crate) fn new() -> Self {
        let soon = (0..SOON_MS).map(|_| VecDeque::new()).collect();
        Self { soon, taken: 0, later: BTreeMap::new(), number: 0 }
    }

    /// Schedules an event `ms` milliseconds after `now`.
    pub(crate) fn put(&mut self, now: u64, ms: u64, due: T) {
        if ms < SOON_MS {
            let index = (now + ms) % SOON_MS;
            self.soon[index as usize].push_back(due);
            self.taken |= 1 << index;
        } else {
            self.number += 1;
            self.later.insert((now + ms, self.number), due);
        }
    }

    /// Removes the next event and its time, unless it is after `until`. None is due before `now`.
    pub(crate) fn take(&mut self, now: u64, until: u64) -> Option<(u64, T)> {
        let ahead = self.taken.rotate_right((now % SOON_MS) as u32).trailing_zeros();
        let at = if self.taken == 0 { u64::MAX } else { now + u64::from(ahead) };
        if let Some(entry) = self.later.first_entry().filter(|entry| entry.key().0 <= at.min(until))
        {
            return Some((entry.key().0, entry.remove()));
        }
        if at > until {
            return None;
        }
        let index = &mut self.soon[(at % SOON_MS) as usize];
        if index.len() == 1 {
            self.taken &= !(1 << (at % SOON_MS));
        }
        Some((at, index.pop_front()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn things_are_due_by_their_moments_and_then_as_they_came() {
        let mut calendar = EventQueue::new();
        for (ms, name) in [(200, 'c'), (127, 'b'), (0, 'a'), (5000, 'e')] {
            calendar.put(1000, ms, name);
        }
        assert_eq!(calendar.take(1000, 2000), Some((1000, 'a')));
        assert_eq!(calendar.take(1000, 1126), None);
        assert_eq!(calendar.take(1126, 2000), Some((1127, 'b')));
        calendar.put(1127, 73, 'd');
        assert_eq!(calendar.take(1127, 2000), Some((1200, 'c')));
        assert_eq!(calendar.take(1200, 2000), Some((1200, 'd')));
        assert_eq!(calendar.take(1200, 2000), None);
        assert_eq!(calendar.take(2000, 9000), Some((6000, 'e')));
    }
}
