//! The queue in which the large queries of all nodes take turns. The owner of slot 0 has it.
//!
//! ```text
//!   ask, and ask again ── those ahead leave enough ──> read the shards ──> ask for none
//! ```
//!
//! Every shard builds rows for every coordinator. If coordinators took turns only within their
//! node, each would fill a part of each shard's memory, and then wait for the others.
//!
//! Results do not depend on the queue, and nodes still check their memory. So it is not replicated,
//! and a coordinator that gets no answer goes on.
//!
//! Invariants:
//!
//! - Permits are granted in the order of asking, and at most [`PERMITS`] at once.
//! - A command loses its place [`HELD_MS_MAX`] after it last asked.

/// Each stands for an equal part of the memory for rows.
pub(super) const PERMITS: usize = 4;

/// A coordinator that has died, or whose query is slow, holds up the others for this long.
const HELD_MS_MAX: u64 = 5000;

/// Later commands get no place, and ask again.
const CLAIMS_MAX: usize = 1024;

#[derive(Default)]
pub(crate) struct Permits(Vec<Claim>);

struct Claim {
    command: u64,
    count: usize,
    asked_ms: i64,
}

impl Permits {
    /// Returns how many permits others must return before the command has so many.
    pub(super) fn ask(&mut self, command: u64, count: usize, now_ms: i64) -> usize {
        let count = count.min(PERMITS);
        self.0.retain(|claim| {
            now_ms.abs_diff(claim.asked_ms) < HELD_MS_MAX
                && (claim.command != command || claim.count == count)
        });
        if count == 0 {
            return 0;
        }
        if let Some(own) = self.0.iter_mut().find(|claim| claim.command == command) {
            own.asked_ms = now_ms;
        } else if self.0.len() < CLAIMS_MAX {
            self.0.push(Claim { command, count, asked_ms: now_ms });
        }
        let ahead = self.0.iter().take_while(|claim| claim.command != command);
        (count + ahead.map(|claim| claim.count).sum::<usize>()).saturating_sub(PERMITS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_query_is_not_overtaken() {
        let mut permits = Permits::default();
        let mut ask = |(command, count)| permits.ask(command, count, 0);
        assert_eq!([(1, 1), (2, 1), (3, 4), (4, 1)].map(&mut ask), [0, 0, 2, 3]);
        assert_eq!([(1, 0), (2, 4), (3, 4), (4, 1)].map(&mut ask), [0, 5, 0, 1]);
    }

    #[test]
    fn only_a_command_that_keeps_asking_keeps_its_place() {
        let mut permits = Permits::default();
        let asks = [(1, 0), (2, 0), (3, 0), (3, 4999), (4, 5000), (3, 5000)];
        assert_eq!(asks.map(|(command, ms)| permits.ask(command, 4, ms)), [0, 4, 8, 8, 4, 0]);
    }
}
