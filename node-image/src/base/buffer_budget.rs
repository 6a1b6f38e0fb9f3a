//! Scales the node's internal buffers with `maxmemory`.

/// How many times larger than in memory an object can be in a payload.
pub(crate) const PAYLOAD_FACTOR_MAX: usize = 16;

/// So much of a name that a client has chosen stays in a log or a statistic.
pub(crate) const LOGGED_BYTES_MAX: usize = 4096;

/// The least that [`allowance`] grants.
pub(crate) const ALLOWANCE_BYTES_MIN: usize = 1 << 20;

/// The size of a buffer that does not count against `maxmemory`: a 32nd of the node's budget, and
/// at most `bytes_max`, which is also what a node without a budget (0) gets.
pub(crate) fn allowance(budget: usize, bytes_max: usize) -> usize {
    if budget == 0 { bytes_max } else { (budget / 32).max(ALLOWANCE_BYTES_MIN).min(bytes_max) }
}

/// The smallest step in which a large string grows. Spare capacity counts against `maxmemory`, so
/// it must not double.
pub(crate) const fn least_growth(capacity: usize) -> usize {
    capacity / 8
}

/// The part of a name that a log keeps.
pub(crate) fn logged(name: &[u8]) -> Vec<u8> {
    name.get(..LOGGED_BYTES_MAX).unwrap_or(name).to_vec()
}
