//! The latency monitor's events.
//!
//! An event is recorded if it took at least `latency-monitor-threshold` milliseconds. Each kind
//! keeps its last 160 samples, the longest of each second. Without a threshold nothing is recorded.

use std::collections::VecDeque;
use std::time::Duration;

use crate::base::latency_event::Event;

/// Samples that are kept of each event.
const SAMPLES_MAX: usize = 160;

/// One sample.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Sample {
    /// Unix time in seconds.
    pub at_s: i64,
    /// How long it took.
    pub took_ms: u64,
}

/// The samples of one event.
#[derive(Debug, Default)]
pub(crate) struct Series {
    samples: VecDeque<Sample>,
    /// The longest ever.
    pub longest_ms: u64,
    /// The sum of all durations.
    pub sum_ms: u64,
    /// How often it happened.
    pub count: u64,
}

impl Series {
    /// Samples, the oldest first.
    pub(crate) fn samples(
        &self,
    ) -> impl DoubleEndedIterator<Item = Sample> + ExactSizeIterator + '_ {
        self.samples.iter().copied()
    }

    fn add(&mut self, at_s: i64, took_ms: u64) {
        self.longest_ms = self.longest_ms.max(took_ms);
        self.sum_ms = self.sum_ms.saturating_add(took_ms);
        self.count += 1;
        if let Some(last) = self.samples.back_mut()
            && last.at_s == at_s
        {
            last.took_ms = last.took_ms.max(took_ms);
            return;
        }
        if self.samples.len() == SAMPLES_MAX {
            self.samples.pop_front();
        }
        self.samples.push_back(Sample { at_s, took_ms });
    }
}

/// All events.
#[derive(Debug, Default)]
pub struct Events {
    threshold: Option<Duration>,
    series: [Series; Event::ALL.len()],
}

impl Events {
    /// Sets `latency-monitor-threshold`; 0 keeps nothing.
    pub(crate) fn set_threshold_ms(&mut self, threshold_ms: u64) {
        self.threshold = (threshold_ms > 0).then(|| Duration::from_millis(threshold_ms));
    }

    /// The threshold.
    pub(crate) fn threshold(&self) -> Option<Duration> {
        self.threshold
    }

    /// Keeps the event if it took long enough.
    pub(crate) fn note(&mut self, event: Event, now_ms: i64, took: Duration) {
        if self.threshold.is_some_and(|threshold| took >= threshold)
            && let Some(series) = self.series.get_mut(event as usize)
        {
            let took_ms = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
            series.add(now_ms / 1000, took_ms);
        }
    }

    /// The samples of an event; `None` when there are none.
    pub(crate) fn of(&self, event: Event) -> Option<&Series> {
        self.series.get(event as usize).filter(|series| !series.samples.is_empty())
    }

    /// Every event that has samples.
    pub(crate) fn seen(&self) -> impl Iterator<Item = (Event, &Series)> {
        Event::ALL.into_iter().filter_map(|event| Some((event, self.of(event)?)))
    }

    /// Forgets the samples of an event; true when there were any.
    pub(crate) fn reset(&mut self, event: Event) -> bool {
        let had_some = self.of(event).is_some();
        if let Some(series) = self.series.get_mut(event as usize) {
            *series = Series::default();
        }
        had_some
    }

    /// Returns the memory used by the samples, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        let room = |series: &Series| series.samples.capacity() * size_of::<Sample>();
        self.series.iter().map(room).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    #[test]
    fn only_what_took_long_is_kept_and_of_a_second_the_longest() {
        let mut events = Events::default();
        events.note(Event::Command, 1_000, ms(500));
        assert!(events.of(Event::Command).is_none(), "without a threshold nothing is kept");
        events.set_threshold_ms(100);
        for (at_ms, took) in [(1_000, 99), (1_100, 100), (1_200, 300), (1_900, 200), (2_000, 150)] {
            events.note(Event::Command, at_ms, ms(took));
        }
        let series = events.of(Event::Command).unwrap();
        let kept: Vec<_> = series.samples().map(|sample| (sample.at_s, sample.took_ms)).collect();
        assert_eq!(kept, [(1, 300), (2, 150)]);
        assert_eq!(series.longest_ms, 300);
        assert_eq!(events.seen().count(), 1);
        assert!(events.reset(Event::Command));
        assert!(!events.reset(Event::Command));
    }

    #[test]
    fn a_series_keeps_the_newest() {
        let mut events = Events::default();
        events.set_threshold_ms(1);
        for second in 0..1_000 {
            events.note(Event::ExpireCycle, second * 1000, ms(5));
        }
        let series = events.of(Event::ExpireCycle).unwrap();
        assert_eq!(series.samples().len(), SAMPLES_MAX);
        assert_eq!(series.samples().next_back().map(|sample| sample.at_s), Some(999));
    }

    #[test]
    fn every_event_has_an_index_of_its_own_and_is_found_by_its_name() {
        let mut indexes: Vec<usize> = Event::ALL.iter().map(|event| *event as usize).collect();
        indexes.sort_unstable();
        assert_eq!(indexes, (0..Event::ALL.len()).collect::<Vec<_>>());
        for event in Event::ALL {
            assert_eq!(Event::find(event.name().to_uppercase().as_bytes()), Some(event));
        }
        assert_eq!(Event::find(b"fork"), None);
    }
}
