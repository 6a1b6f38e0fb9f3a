//! Applies the primary's stream, request by request.

use super::link::READ_BYTES;
use super::refusal;
use crate::engine::core::Core;
use crate::engine::dispatch::{Stream, backpressure};
use crate::engine::persistence::is_inside_transaction;
use crate::messages::reply::CommandError;

/// Applies every complete request received so far, or pauses the link before one that lacks memory.
pub(super) fn apply(core: &mut Core) -> Result<(), CommandError> {
    let Some(following) = &mut core.replication.following else { return Ok(()) };
    let (may_wait, mut waits) = (!following.ends, false);
    let input = std::mem::take(&mut following.input);
    let mut parser = std::mem::take(&mut following.parser);
    // Taken as well: a request of the stream may ask how much of the input is left.
    let mut at = std::mem::take(&mut following.at);
    let client = core.primary_client;
    let mut stream = Stream { client, input: &input, parser: &mut parser, at: &mut at };
    let result = stream.run(core, |core, args, raw| {
        waits = may_wait && backpressure::must_replay_wait(core, client, args);
        if waits {
            return Err(CommandError::OOM);
        }
        let was_queueing = is_inside_transaction(core);
        core.apply_replicated(args, raw).map_err(|error| {
            let is_torn = was_queueing && !is_inside_transaction(core);
            refusal::of_request(core, args, &error, is_torn)
        })
    });
    let result = if waits { Ok(()) } else { result };
    let Some(following) = &mut core.replication.following else { return result };
    following.paused |= waits;
    following.input = input;
    following.parser = parser;
    following.at = at;
    if following.at > READ_BYTES || following.at == following.input.len() {
        following.input.drain(..following.at);
        following.at = 0;
    }
    result
}
