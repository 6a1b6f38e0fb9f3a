//! What a replica does when it cannot apply a snapshot or a request from its primary.
//!
//! It drops the link, so it acknowledges nothing that it lacks, and keeps the data that it has. The
//! next attempt is a full sync. That is expensive for the primary and often fails in the same way,
//! so the delay doubles with each refusal.

use super::{feed, fresh_id};
use crate::engine::core::Core;
use crate::engine::persistence;
use crate::messages::reply::CommandError;

const DELAY_MS_MAX: i64 = 300_000;

/// The refusals of one link.
#[derive(Debug, Default)]
pub(super) struct Backoff {
    delay_ms: i64,
    /// No attempt starts before this time.
    pub(super) until_ms: i64,
    /// The last refusal, until the link is up again.
    pub(super) reason: Option<String>,
}

impl Backoff {
    /// `streamed_ms` is how long the link was up. A long time shows that this is a new problem.
    fn refuse(&mut self, now_ms: i64, streamed_ms: i64) {
        let previous_ms = if streamed_ms > DELAY_MS_MAX { 0 } else { self.delay_ms };
        self.delay_ms = (previous_ms * 2).clamp(1000, DELAY_MS_MAX);
        self.until_ms = now_ms + self.delay_ms;
    }
}

/// A command and its key, for an error message.
pub(crate) fn summary(args: &[&[u8]]) -> String {
    let shown = |arg: &&[u8]| arg.get(..128).unwrap_or(arg).escape_ascii().to_string();
    args.iter().take(2).map(shown).collect::<Vec<_>>().join(" ")
}

/// Delays the next attempt. Returns the message for the log.
pub(super) fn back_off(core: &mut Core, why: &str) -> String {
    let Some(link) = &mut core.replication.following else { return why.to_owned() };
    let streamed_ms = if link.is_streaming() { core.now_ms - link.stage_since_ms } else { 0 };
    link.backoff.refuse(core.now_ms, streamed_ms);
    // One line of INFO, in which clients split a value at `=`.
    link.backoff.reason = Some(format!("{why:.400}").replace(['\r', '\n', '='], " "));
    format!("{why}; the next full synchronization starts in {} s", link.backoff.delay_ms / 1000)
}

/// Leaves the primary's history after a failed request, so that the next attempt is a full sync.
/// `is_torn` means that it was the EXEC of a transaction, so the data no longer matches the log.
pub(super) fn of_request(
    core: &mut Core,
    args: &[&[u8]],
    error: &CommandError,
    is_torn: bool,
) -> CommandError {
    if is_torn {
        core.restart_log(core.log.end());
        core.replication.history.replaced(fresh_id());
        persistence::on_new_data(core);
    } else {
        core.replication.history.fork(fresh_id(), core.log.end());
    }
    feed::close_all(core);
    let request = summary(args);
    CommandError::text(back_off(core, &format!("failed to apply '{request}': {}", error.as_str())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_up_to_a_limit_and_starts_over_after_a_healthy_period() {
        let mut backoff = Backoff::default();
        let delays_s = [0, 0, 5000, 0, 0, 0, 0, 0, 0, 0, 0, 301_000].map(|streamed_ms| {
            backoff.refuse(0, streamed_ms);
            backoff.until_ms / 1000
        });
        assert_eq!(delays_s, [1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300, 1]);
    }
}
