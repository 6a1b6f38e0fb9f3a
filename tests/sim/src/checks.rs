//! Checks the safety invariants from outside: on frames, on files and on replies to clients.
//!
//! Frames are read by offset in the published layout, not with the codec under test.
//!
//! ```text
//!   byte   12 type   16 currentEpoch   24 configEpoch   40 sender   80 slots   2250 flags
//! ```
//!
//! - C1: a voter votes once per epoch, even across a crash, and sends no vote before it is durable.
//! - C2: at most one winner per epoch: no two nodes claim slots with the same config epoch.
//! - C3: epochs on disk never decrease.
//! - S3: no two nodes acknowledge writes for one slot. The allowed overlap is an argument, and is 0
//!   with leases. For a migrating slot this is half of M1.
//!
//! C4 needs the whole cluster, and is checked in `scenario.rs`.

use std::collections::BTreeMap;

use crate::network::HostId;

const TYPE_PING: u16 = 0;
const TYPE_PONG: u16 = 1;
const TYPE_VOTE: u16 = 6;
const FLAG_PRIMARY: u16 = 1;

/// The fields that the checks read from a frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Seen {
    /// Type of the frame.
    pub kind: u16,
    /// `currentEpoch` of the sender.
    pub current_epoch: u64,
    /// `configEpoch` of the sender (of its primary, for a replica).
    pub config_epoch: u64,
    /// The sender's id, hexadecimal digits.
    pub sender: [u8; 40],
    /// The sender claims slots as their primary.
    pub claims_slots: bool,
}

/// Reads a frame; `None` when it is too short to have a header.
pub(crate) fn see(frame: &[u8]) -> Option<Seen> {
    let half = |at: usize| Some(u16::from_be_bytes(frame.get(at..at + 2)?.try_into().ok()?));
    let whole = |at: usize| Some(u64::from_be_bytes(frame.get(at..at + 8)?.try_into().ok()?));
    let slots = frame.get(80..2128)?;
    let is_primary = half(2250)? & FLAG_PRIMARY != 0;
    Some(Seen {
        kind: half(12)?,
        current_epoch: whole(16)?,
        config_epoch: whole(24)?,
        sender: frame.get(40..80)?.try_into().ok()?,
        claims_slots: is_primary && slots != [0; 2048],
    })
}

impl Seen {
    /// True for a vote.
    pub(crate) fn is_vote(&self) -> bool {
        self.kind == TYPE_VOTE
    }
}

/// The epochs in a nodes.conf.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct DiskEpochs {
    /// `currentEpoch`.
    pub current: u64,
    /// `lastVoteEpoch`.
    pub last_vote: u64,
}

/// Reads the last line of a nodes.conf.
pub(crate) fn disk_epochs(text: &str) -> Option<DiskEpochs> {
    let vars = text.lines().find_map(|line| line.strip_prefix("vars "))?;
    let tokens: Vec<&str> = vars.split_whitespace().take(4).collect();
    let after = |name: &str| {
        let at = tokens.iter().position(|token| *token == name)?;
        tokens.get(at + 1)?.parse().ok()
    };
    Some(DiskEpochs { current: after("currentEpoch")?, last_vote: after("lastVoteEpoch")? })
}

/// What has been seen so far.
#[derive(Debug, Default)]
pub(crate) struct Checks {
    votes: BTreeMap<(HostId, u64), HostId>,
    claims: BTreeMap<u64, ([u8; 40], HostId)>,
    disk: BTreeMap<HostId, DiskEpochs>,
    overlap_since: [Option<u64>; 16],
    overlaps: u16,
    /// A TAKEOVER has happened without an election. C2 does not hold for such epochs, and S3 holds
    /// only within a bound.
    pub taken_over: bool,
    /// Bitmask of the sample slots that have been in a migration. From then on epochs are taken
    /// without a vote, and two shards may share one for a while.
    pub moving: u16,
    /// Longest overlap so far, milliseconds.
    pub overlap_ms_max: u64,
}

impl Checks {
    /// Checks a frame that one host sends to another, and returns true for a vote. `durable` is the
    /// sender's nodes.conf on disk at this moment.
    ///
    /// # Errors
    /// A description of the violated invariant.
    pub(crate) fn frame(
        &mut self,
        from: HostId,
        to: HostId,
        frame: &[u8],
        durable: Option<&str>,
    ) -> Result<bool, String> {
        let Some(seen) = see(frame) else { return Ok(false) };
        if seen.is_vote() {
            self.vote(from, to, seen.current_epoch, durable)?;
        }
        if matches!(seen.kind, TYPE_PING | TYPE_PONG) && seen.claims_slots {
            self.claim(from, &seen)?;
        }
        Ok(seen.is_vote())
    }

    fn vote(
        &mut self,
        voter: HostId,
        candidate: HostId,
        epoch: u64,
        durable: Option<&str>,
    ) -> Result<(), String> {
        let first = *self.votes.entry((voter, epoch)).or_insert(candidate);
        if first != candidate {
            return Err(format!(
                "C1: host {voter} voted for host {first} and for host {candidate} in epoch {epoch}"
            ));
        }
        let on_disk = durable.and_then(disk_epochs).unwrap_or_default();
        if on_disk.last_vote < epoch {
            return Err(format!(
                "C1: host {voter} sent its vote for epoch {epoch}, but its disk has {}",
                on_disk.last_vote
            ));
        }
        Ok(())
    }

    fn claim(&mut self, host: HostId, seen: &Seen) -> Result<(), String> {
        let epoch = seen.config_epoch;
        let (first, other) = *self.claims.entry(epoch).or_insert((seen.sender, host));
        let had_votes = |host| self.votes.iter().any(|((_, at), to)| (*at, *to) == (epoch, host));
        if first == seen.sender
            || self.taken_over
            || (self.moving != 0 && !(had_votes(host) && had_votes(other)))
        {
            return Ok(());
        }
        Err(format!(
            "C2: {} and {} both claim slots with config epoch {}",
            first.escape_ascii(),
            seen.sender.escape_ascii(),
            seen.config_epoch
        ))
    }

    /// Checks a nodes.conf text that became durable.
    ///
    /// # Errors
    /// An epoch decreased.
    pub(crate) fn persisted(&mut self, host: HostId, text: &str) -> Result<(), String> {
        let Some(now) = disk_epochs(text) else {
            return Err(format!("C3: host {host} saved a nodes.conf without epochs"));
        };
        let before = self.disk.insert(host, now).unwrap_or_default();
        if now.current < before.current || now.last_vote < before.last_vote {
            return Err(format!("C3: epochs of host {host} went back from {before:?} to {now:?}"));
        }
        Ok(())
    }

    /// The host's nodes.conf was replaced by an older one.
    pub(crate) fn forget_disk(&mut self, host: HostId) {
        self.disk.remove(&host);
    }

    /// Restarts the overlap timers during a partition that follows a TAKEOVER. The shard then has a
    /// vote on both sides, so each may find a majority. That time does not count toward the bound.
    pub(crate) fn excuse_overlap(&mut self, now: u64) {
        for since in self.overlap_since.iter_mut().flatten() {
            *since = now;
        }
    }

    /// Checks `twice`, the bitmask of sample slots for which two nodes would acknowledge a write.
    ///
    /// # Errors
    /// The overlap lasted longer than the bound.
    pub(crate) fn acceptors(&mut self, now: u64, twice: u16, bound_ms: u64) -> Result<(), String> {
        if twice == 0 && self.overlaps == 0 {
            return Ok(());
        }
        self.overlaps = twice;
        for (at, since) in self.overlap_since.iter_mut().enumerate() {
            if twice >> at & 1 == 0 {
                *since = None;
                continue;
            }
            let lasted = now - *since.get_or_insert(now);
            self.overlap_ms_max = self.overlap_ms_max.max(lasted);
            if lasted > bound_ms || bound_ms == 0 {
                let broken = if self.moving >> at & 1 == 1 { "M1" } else { "S3" };
                return Err(format!(
                    "{broken}: two hosts have acknowledged writes for sample slot {at} for \
                     {lasted} ms"
                ));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(kind: u16, epoch: u64, sender: u8, slots: bool) -> Vec<u8> {
        let mut frame = vec![0; 2256];
        frame[12..14].copy_from_slice(&kind.to_be_bytes());
        frame[16..24].copy_from_slice(&epoch.to_be_bytes());
        frame[24..32].copy_from_slice(&epoch.to_be_bytes());
        frame[40..80].fill(sender);
        frame[80] = u8::from(slots);
        frame[2250..2252].copy_from_slice(&FLAG_PRIMARY.to_be_bytes());
        frame
    }

    #[test]
    fn a_second_vote_for_another_is_found_and_a_repeated_one_is_not() {
        let mut checks = Checks::default();
        let disk = Some("vars currentEpoch 5 lastVoteEpoch 5\n");
        assert!(checks.frame(0, 1, &frame(TYPE_VOTE, 5, b'a', false), disk).is_ok());
        assert!(checks.frame(0, 1, &frame(TYPE_VOTE, 5, b'a', false), disk).is_ok());
        let second = checks.frame(0, 2, &frame(TYPE_VOTE, 5, b'a', false), disk);
        assert!(second.unwrap_err().starts_with("C1"));
    }

    #[test]
    fn a_vote_that_is_not_on_disk_is_found() {
        let mut checks = Checks::default();
        let disk = Some("vars currentEpoch 5 lastVoteEpoch 4\n");
        assert!(checks.frame(0, 1, &frame(TYPE_VOTE, 5, b'a', false), disk).is_err());
    }

    #[test]
    fn two_owners_with_one_epoch_are_found() {
        let mut checks = Checks::default();
        assert!(checks.frame(0, 1, &frame(TYPE_PING, 5, b'a', true), None).is_ok());
        assert!(checks.frame(1, 0, &frame(TYPE_PING, 5, b'b', false), None).is_ok());
        let second = checks.frame(1, 0, &frame(TYPE_PING, 5, b'b', true), None);
        assert!(second.unwrap_err().starts_with("C2"));
    }

    #[test]
    fn an_epoch_that_goes_back_on_disk_is_found() {
        let mut checks = Checks::default();
        assert!(checks.persisted(0, "vars currentEpoch 5 lastVoteEpoch 5\n").is_ok());
        assert!(checks.persisted(0, "vars currentEpoch 4 lastVoteEpoch 4\n").is_err());
    }

    #[test]
    fn an_overlap_is_an_error_only_past_its_bound() {
        let mut checks = Checks::default();
        assert!(checks.acceptors(1000, 8, 500).is_ok());
        assert!(checks.acceptors(1400, 8, 500).is_ok());
        assert!(checks.acceptors(1600, 8, 500).is_err());
        assert_eq!(checks.overlap_ms_max, 600);
        assert!(checks.acceptors(1700, 0, 0).is_ok());
        assert!(checks.acceptors(1800, 1, 0).is_err(), "with leases not for a moment");
    }
}
