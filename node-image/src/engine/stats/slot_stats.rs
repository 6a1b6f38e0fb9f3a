//! Per-slot statistics: CPU time, request bytes and reply bytes.
//!
//! They are collected only with `cluster-slot-stats-enabled`; otherwise the cost is one comparison
//! per command. A transaction's time and reply count once, and each of its requests counts.
//! Replication traffic and the time spent on expiry are not counted.

use holdfast_wire::slot::{SLOTS, Slot};

/// The counters of a slot.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Counters {
    /// Time that its commands took, in microseconds.
    pub cpu_us: u64,
    /// Bytes of its requests.
    pub bytes_in: u64,
    /// Bytes of the replies to them.
    pub bytes_out: u64,
}

/// The counters of all slots, or none.
#[derive(Debug, Default)]
pub struct SlotStats {
    of_slot: Vec<Counters>,
}

impl SlotStats {
    /// Switches the counting on, from zero, or off.
    pub(crate) fn configure(&mut self, is_on: bool) {
        if is_on != self.is_on() {
            let slots = if is_on { usize::from(SLOTS) } else { 0 };
            self.of_slot = vec![Counters::default(); slots];
        }
    }

    /// Whether anything is counted.
    pub(crate) fn is_on(&self) -> bool {
        !self.of_slot.is_empty()
    }

    /// Adds to a slot.
    pub(crate) fn add(&mut self, slot: Slot, more: Counters) {
        if let Some(counters) = self.of_slot.get_mut(usize::from(slot.0)) {
            counters.cpu_us += more.cpu_us;
            counters.bytes_in += more.bytes_in;
            counters.bytes_out += more.bytes_out;
        }
    }

    /// What a slot has cost so far.
    pub(crate) fn of(&self, slot: Slot) -> Counters {
        self.of_slot.get(usize::from(slot.0)).copied().unwrap_or_default()
    }

    /// Resets the counters of a slot that moves to or from another node.
    pub(crate) fn forget(&mut self, slot: Slot) {
        if let Some(counters) = self.of_slot.get_mut(usize::from(slot.0)) {
            *counters = Counters::default();
        }
    }

    /// Resets the counters of all slots.
    pub(crate) fn clear(&mut self) {
        self.of_slot.fill(Counters::default());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_counted_before_it_is_switched_on_nor_kept_when_it_is_switched_off() {
        let mut stats = SlotStats::default();
        let some = Counters { cpu_us: 3, bytes_in: 4, bytes_out: 5 };
        stats.add(Slot(7), some);
        assert_eq!(stats.of(Slot(7)), Counters::default());
        stats.configure(true);
        stats.add(Slot(7), some);
        stats.configure(true);
        assert_eq!((stats.of(Slot(7)), stats.of(Slot(8))), (some, Counters::default()));
        stats.forget(Slot(7));
        assert_eq!(stats.of(Slot(7)), Counters::default());
        stats.configure(false);
        assert!(!stats.is_on());
    }
}
