//! Counts what a run exercised, so that a run that passes without testing anything is noticed.

use std::collections::BTreeMap;
use std::fmt;

/// How many of the longest gaps are listed with their seeds, for replay.
const LONGEST: usize = 4;

/// How long slots were not served after their primaries were permanently lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Gap {
    /// Milliseconds.
    pub ms: u64,
    /// The seed of the run.
    pub seed: u64,
}

/// The counters of one run, or the sum of many.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Coverage {
    /// Faults by kind.
    pub faults: BTreeMap<&'static str, u64>,
    /// Replicas that became primary.
    pub failovers: u64,
    /// Votes that were sent.
    pub votes: u64,
    /// Frames that were delivered.
    pub frames: u64,
    /// Events that were handled, of all nodes.
    pub steps: u64,
    /// Virtual milliseconds.
    pub virtual_ms: u64,
    /// Writes that some node would have acknowledged when asked.
    pub accepted_writes: u64,
    /// Replies to reads and writes in durable mode, each checked against all earlier ones.
    pub checked_replies: u64,
    /// Longest time for which two nodes would have acknowledged writes for one slot.
    pub overlap_ms_max: u64,
    /// Longest time from the end of the faults until the cluster was healthy.
    pub heal_ms_max: u64,
    /// Acknowledged writes that were lost in the asynchronous window.
    pub lost_writes: u64,
    /// Gaps by the way in which the primaries were lost. Recorded only at default settings.
    pub gaps: BTreeMap<&'static str, Vec<Gap>>,
}

impl Coverage {
    /// Counts a fault.
    pub(crate) fn fault(&mut self, kind: &'static str) {
        *self.faults.entry(kind).or_insert(0) += 1;
    }

    /// Adds another run's counters.
    pub fn add(&mut self, other: &Self) {
        for (kind, count) in &other.faults {
            *self.faults.entry(kind).or_insert(0) += count;
        }
        self.failovers += other.failovers;
        self.votes += other.votes;
        self.frames += other.frames;
        self.steps += other.steps;
        self.virtual_ms += other.virtual_ms;
        self.accepted_writes += other.accepted_writes;
        self.checked_replies += other.checked_replies;
        self.overlap_ms_max = self.overlap_ms_max.max(other.overlap_ms_max);
        self.heal_ms_max = self.heal_ms_max.max(other.heal_ms_max);
        self.lost_writes += other.lost_writes;
        for (kind, gaps) in &other.gaps {
            self.gaps.entry(kind).or_default().extend(gaps);
        }
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            out,
            "{:.1} virtual hours, {} steps, {} frames, {} votes, {} failovers, {} writes \
             acknowledged, {} lost in the asynchronous window",
            self.virtual_ms as f64 / 3_600_000.0,
            self.steps,
            self.frames,
            self.votes,
            self.failovers,
            self.accepted_writes,
            self.lost_writes
        )?;
        writeln!(
            out,
            "longest overlap of two owners {} ms, longest recovery {} ms",
            self.overlap_ms_max, self.heal_ms_max
        )?;
        if self.checked_replies > 0 {
            writeln!(out, "{} replies were linearizable", self.checked_replies)?;
        }
        for (kind, gaps) in &self.gaps {
            let mut gaps = gaps.clone();
            gaps.sort_unstable();
            let at = |part: usize| gaps.get(gaps.len() * part / 100).map_or(0, |gap| gap.ms);
            let longest = gaps.iter().rev().take(LONGEST);
            let longest: Vec<String> =
                longest.map(|gap| format!("{} ms (seed {})", gap.ms, gap.seed)).collect();
            writeln!(
                out,
                "primary {kind} ({} times): writes unavailable p50 {} ms, p99 {} ms, longest {}",
                gaps.len(),
                at(50),
                at(99),
                longest.join(", ")
            )?;
        }
        let faults: Vec<String> =
            self.faults.iter().map(|(kind, count)| format!("{kind} {count}")).collect();
        write!(out, "faults: {}", faults.join(", "))
    }
}
