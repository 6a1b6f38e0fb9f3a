//! The options and the counters of one `HOTKEYS START`.

use std::time::{Duration, Instant};

use holdfast_wire::slot::{SlotSet, key_slot};

use super::Cost;
use super::sketch::{Key, Sketch};
use crate::base::proc_file::processor_times;

#[derive(Default)]
pub(crate) struct Options {
    pub(crate) tracks_cpu: bool,
    pub(crate) tracks_bytes: bool,
    pub(crate) keys_max: usize,
    pub(crate) duration: Option<Duration>,
    /// One of so many commands is sampled.
    pub(crate) ratio: u64,
    pub(crate) slots: Option<SlotSet>,
}

pub(crate) struct Session {
    pub(crate) options: Options,
    pub(crate) started_ms: i64,
    pub(crate) by_cpu_ns: Option<Sketch>,
    pub(crate) by_bytes: Option<Sketch>,
    /// The sums of all commands with keys, those in the selected slots, and those sampled there.
    pub(crate) totals: [Cost; 3],
    /// The sum of the keys' shares, each of which is rounded down.
    pub(crate) key_bytes: u64,
    start: Clocks,
    end: Option<Clocks>,
}

#[derive(Clone, Copy)]
struct Clocks {
    wall: Instant,
    user_ms: u64,
    system_ms: u64,
}

impl Clocks {
    fn read() -> Self {
        let [user_ms, system_ms, ..] =
            processor_times("/proc/self/stat").map(|seconds| (seconds * 1000.0).round() as u64);
        Self { wall: Instant::now(), user_ms, system_ms }
    }
}

impl Session {
    pub(crate) fn start(options: Options, started_ms: i64) -> Self {
        Self {
            by_cpu_ns: options.tracks_cpu.then(|| Sketch::new(options.keys_max)),
            by_bytes: options.tracks_bytes.then(|| Sketch::new(options.keys_max)),
            options,
            started_ms,
            totals: Default::default(),
            key_bytes: 0,
            start: Clocks::read(),
            end: None,
        }
    }

    pub(crate) fn is_active(&self) -> bool {
        self.end.is_none()
    }

    pub(crate) fn stop(&mut self) {
        self.end.get_or_insert_with(Clocks::read);
    }

    /// Its duration so far, and the process's user and system CPU time within that.
    pub(crate) fn times_ms(&self) -> [u64; 3] {
        let (start, end) = (self.start, self.end.unwrap_or_else(Clocks::read));
        // An idle node notices the end up to a second late.
        let took = (end.wall - start.wall).min(self.options.duration.unwrap_or(Duration::MAX));
        let user_ms = end.user_ms.saturating_sub(start.user_ms);
        [took.as_millis() as u64, user_ms, end.system_ms.saturating_sub(start.system_ms)]
    }

    pub(super) fn stop_if_due(&mut self, now: Instant) {
        if self.options.duration.is_some_and(|duration| now - self.start.wall >= duration) {
            self.stop();
        }
    }

    /// Adds a command to the totals. True if it is sampled.
    pub(super) fn admit(&mut self, first_key: &[u8], cost: Cost, random: u64) -> bool {
        let Options { slots, ratio, .. } = &self.options;
        let is_selected = slots.as_ref().is_none_or(|slots| slots.contains(key_slot(first_key)));
        let is_sampled = is_selected && random.is_multiple_of(*ratio);
        for (total, applies) in self.totals.iter_mut().zip([true, is_selected, is_sampled]) {
            if applies {
                total.cpu_ns += cost.cpu_ns;
                total.bytes += cost.bytes;
            }
        }
        is_sampled
    }

    pub(super) fn add(&mut self, key: Key<'_>, share: Cost) {
        self.key_bytes += share.bytes;
        self.by_cpu_ns.iter_mut().for_each(|sketch| sketch.add(key, share.cpu_ns));
        self.by_bytes.iter_mut().for_each(|sketch| sketch.add(key, share.bytes));
    }
}
