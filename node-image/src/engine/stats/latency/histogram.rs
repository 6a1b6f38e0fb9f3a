//! The latency histogram of one command: from 1 ns to 1 minute, with two significant digits.

use hdrhistogram::Histogram as Counts;

/// The largest trackable duration. Longer ones are clamped.
const NANOS_MAX: u64 = 60_000_000_000;

/// Nanoseconds of the first bucket of [`Histogram::buckets`].
const FIRST_BUCKET_NANOS: u64 = 1024;

/// The distribution.
#[derive(Debug, Clone)]
pub(crate) struct Histogram(Counts<u64>);

impl Histogram {
    /// An empty one; `None` never happens with these bounds.
    pub(crate) fn new() -> Option<Self> {
        Counts::new_with_bounds(1, NANOS_MAX, 2).ok().map(Histogram)
    }

    /// Counts a call.
    pub(crate) fn record(&mut self, nanos: u64) {
        self.0.saturating_record(nanos);
    }

    /// How many calls were counted.
    pub(crate) fn calls(&self) -> u64 {
        self.0.len()
    }

    /// Returns the latency at this percentile, in microseconds.
    pub(crate) fn percentile_micros(&self, percent: f64) -> f64 {
        self.0.value_at_percentile(percent) as f64 / 1000.0
    }

    /// Returns cumulative buckets as (upper bound in microseconds, calls). Each bound is twice the
    /// previous one. Empty buckets are omitted.
    pub(crate) fn buckets(&self) -> Vec<(u64, u64)> {
        let mut sum = 0;
        let mut buckets = Vec::new();
        for step in self.0.iter_log(FIRST_BUCKET_NANOS, 2.0) {
            let count = step.count_since_last_iteration();
            sum += count;
            if count > 0 {
                buckets.push((step.value_iterated_to() / 1000, sum));
            }
        }
        buckets
    }

    /// Returns the histogram's heap size in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.0.distinct_values() * size_of::<u64>() + size_of::<Self>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_right_to_two_digits() {
        let mut histogram = Histogram::new().unwrap();
        for micros in 1..=1000 {
            histogram.record(micros * 1000);
        }
        assert_eq!(histogram.calls(), 1000);
        for percent in [1.0, 50.0, 99.0, 99.9, 100.0] {
            let micros = histogram.percentile_micros(percent);
            assert!((micros / (percent * 10.0) - 1.0).abs() < 0.01, "{percent}: {micros}");
        }
    }

    #[test]
    fn buckets_double_and_add_up() {
        let mut histogram = Histogram::new().unwrap();
        for nanos in [500, 900, 3_000, 3_500, 70_000, u64::MAX] {
            histogram.record(nanos);
        }
        let buckets = histogram.buckets();
        assert_eq!(buckets.iter().map(|(_, calls)| *calls).collect::<Vec<_>>(), [2, 4, 5, 6]);
        assert!(buckets.windows(2).all(|pair| pair[0].0 < pair[1].0));
        assert_eq!(buckets[0].0, 1);
    }
}
