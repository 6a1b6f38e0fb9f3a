//! Checks R1: clients append to a list in each sample slot, and acknowledged writes must survive.
//!
//! A list only grows, so its length represents a copy. Replication is asynchronous, so the last
//! acknowledged writes may be lost with a primary. But no node may start to serve a list that is
//! shorter than one it held before:
//!
//! ```text
//!   primary  a b c d e   crash, without its data
//!   replica  a b c d     takes over: e is lost, in the asynchronous window
//!   primary  -           serves again, empty: a to d are lost as well, and it had held them: R1
//! ```
//!
//! After a failover the successor's list is authoritative, and longer copies no longer count. After
//! `CLUSTER FAILOVER TAKEOVER` two sides may accept writes, and nothing is checked.

use crate::host::Host;
use crate::network::HostId;
use crate::replication::SAMPLES;

const COUNT: usize = SAMPLES.len();

/// The lists of one host.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Lists {
    /// Elements in memory.
    now: [u32; COUNT],
    /// The longest that each list has ever been here, not counting writes lost in a failover.
    held: [u32; COUNT],
    /// It is a copy of a primary that had no writes yet, so it is legitimately empty.
    is_early_copy: bool,
}

impl Lists {
    /// The data is gone.
    pub(crate) fn lose(&mut self) {
        (self.now, self.is_early_copy) = ([0; COUNT], false);
    }

    /// Deletes the lists of these slots, which now belong to other nodes.
    pub(crate) fn delete(&mut self, slots: u16) {
        bits(slots).for_each(|at| self.now[at] = 0);
    }

    /// Copies one slot's list from the source of a migration.
    pub(crate) fn take_in(&mut self, at: usize, source: &Self) {
        self.now[at] = source.now[at];
    }

    /// True if that slot's list is not empty.
    pub(crate) fn has(&self, at: usize) -> bool {
        self.now[at] > 0
    }

    /// Copies the primary's lists to this replica.
    pub(crate) fn copy(&mut self, primary: &Self) {
        (self.now, self.is_early_copy) = (primary.now, primary.held == [0; COUNT]);
        for (at, held) in self.held.iter_mut().enumerate() {
            // What a replaced primary appends until its lease expires is already counted as lost.
            *held = primary.now[at].min(primary.held[at]).max(*held);
        }
    }
}

/// The writes that were acknowledged.
#[derive(Debug, Clone, Default)]
pub(crate) struct Acknowledged {
    /// Elements, by slot.
    acknowledged: [u32; COUNT],
    /// The host that last took over each slot, and its config epoch.
    owner: [Option<(HostId, u64)>; COUNT],
    /// The migrating slot, its source and its target. No write may be lost between them.
    pub handed: Option<(usize, HostId, HostId)>,
    /// Elements lost within the asynchronous window.
    pub lost: u64,
}

impl Acknowledged {
    /// This host acknowledged an element in each of these slots.
    pub(crate) fn append(&mut self, host: HostId, host_state: &mut Host, slots: u16) {
        for at in bits(slots) {
            host_state.lists.now[at] += 1;
            if self.owner[at].is_some_and(|(owner, _)| owner == host) {
                self.acknowledged[at] = host_state.lists.now[at];
                host_state.lists.held[at] = host_state.lists.now[at];
            } else {
                // It was replaced but its lease has not expired: the asynchronous window.
                self.lost += 1;
            }
        }
    }

    /// This host has become the owner of these slots in its own view.
    ///
    /// # Errors
    /// It is about to serve a list that has lost elements (R1 or M1).
    pub(crate) fn take_over(
        &mut self,
        host: HostId,
        epoch: u64,
        slots: u16,
        hosts: &mut [Host],
    ) -> Result<(), String> {
        for at in bits(slots) {
            if self.owner[at].is_some_and(|(_, newer)| newer > epoch) {
                continue;
            }
            let Lists { now, held, is_early_copy } = hosts[host].lists;
            let (now, held, all) = (now[at], held[at], self.acknowledged[at]);
            if now < all
                && self.owner[at].is_some_and(|(old, _)| self.handed == Some((at, old, host)))
            {
                return Err(format!(
                    "M1: host {host} took over the slot with only {now} of {all} elements"
                ));
            }
            if now < held || (now == 0 && all > 0 && !is_early_copy) {
                return Err(format!(
                    "R1: host {host} begins to serve {now} elements in slot {}; it had held {held} \
                     of {all}",
                    SAMPLES[at]
                ));
            }
            self.owner[at] = Some((host, epoch));
            self.lost += u64::from(all.saturating_sub(now));
            self.acknowledged[at] = now;
            for other in hosts.iter_mut() {
                other.lists.held[at] = other.lists.held[at].min(now);
            }
        }
        Ok(())
    }
}

/// The numbers of the bits that are set.
pub(crate) fn bits(mask: u16) -> impl Iterator<Item = usize> {
    (0..COUNT).filter(move |at| mask >> at & 1 == 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_may_drop_what_it_copied_from_a_replaced_primary() {
        let mut hosts: Vec<Host> = (0..3).map(Host::new).collect();
        let mut truth = Acknowledged::default();
        truth.take_over(0, 1, 1, &mut hosts).unwrap();
        truth.take_over(1, 2, 1, &mut hosts).unwrap();
        truth.append(0, &mut hosts[0], 1);
        for source in [hosts[0].lists, hosts[1].lists] {
            hosts[2].lists.copy(&source);
        }
        assert_eq!((truth.take_over(2, 3, 1, &mut hosts), truth.lost), (Ok(()), 1));
    }

    #[test]
    fn who_serves_less_than_it_held_is_found_and_a_late_replica_is_not() {
        let mut hosts: Vec<Host> = (0..3).map(Host::new).collect();
        let mut truth = Acknowledged::default();
        truth.take_over(0, 1, 1, &mut hosts).unwrap();
        (0..5).for_each(|_| truth.append(0, &mut hosts[0], 1));
        let primary = hosts[0].lists;
        hosts[1].lists.copy(&primary);
        truth.append(0, &mut hosts[0], 1);
        truth.take_over(1, 2, 1, &mut hosts).unwrap();
        assert_eq!(truth.lost, 1, "the sixth was in the window");
        hosts[1].lists.lose();
        assert!(truth.take_over(1, 3, 1, &mut hosts).unwrap_err().starts_with("R1"));
        assert!(truth.take_over(2, 3, 1, &mut hosts).is_err(), "who never had a copy");
    }
}
