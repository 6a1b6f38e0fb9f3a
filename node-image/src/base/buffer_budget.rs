//! Scales the node's internal buffers with `maxmemory`.

/// The least that [`allowance`] grants.
pub(crate) const ALLOWANCE_BYTES_MIN: usize = 1 << 20;

/// The size of a buffer that does not count against `maxmemory`: a 32nd of the node's budget, and
/// at most `bytes_max`, which is also what a node without a budget (0) gets.
pub(crate) fn allowance(budget: usize, bytes_max: usize) -> usize {
    if budget == 0 { bytes_max } else { (budget / 32).max(ALLOWANCE_BYTES_MIN).min(bytes_max) }
}
