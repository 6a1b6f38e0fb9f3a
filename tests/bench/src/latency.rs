//! Latency histograms, recorded in nanoseconds and reported in microseconds.

use hdrhistogram::{CreationError, Histogram};

/// An empty histogram for up to an hour. Its range is fixed, so recording never allocates.
pub fn histogram() -> Result<Histogram<u64>, CreationError> {
    Histogram::new_with_max(3600 * 1_000_000_000, 2)
}

/// The latency that this share of all requests did not exceed, to within 1 %.
pub fn quantile_us(histogram: &Histogram<u64>, share: f64) -> f64 {
    histogram.value_at_quantile(share) as f64 / 1000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quantile_is_at_most_one_percent_above_the_truth() {
        let mut histogram = histogram().unwrap();
        (1..=100_000).for_each(|nanos| histogram.saturating_record(nanos));
        for (share, truth) in [(0.5, 50.0), (0.99, 99.0), (0.001, 0.1)] {
            let shown = quantile_us(&histogram, share);
            assert!((truth..=truth * 1.01).contains(&shown), "{share}: {shown}");
        }
    }
}
