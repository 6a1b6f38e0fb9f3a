//! Prefetches the keys of the next requests, of one client or of several, before they run.

use std::ops::Range;

use holdfast_store::store::LOOK_AHEAD_MAX;
use holdfast_wire::resp::request::{Ahead, Limits};

use crate::engine::clients::ClientId;
use crate::engine::core::Core;

/// Parses the next complete requests and prefetches their keys. The key's position is guessed; a
/// wrong guess only costs a little time.
pub(super) fn read(
    core: &mut Core,
    db: usize,
    input: &[u8],
    from: usize,
    limits: &Limits,
    ahead: &mut Ahead,
) {
    ahead.fill(input, from, limits, LOOK_AHEAD_MAX);
    // A single request gains nothing.
    if ahead.len() > 1 {
        core.store.look_ahead(db, ahead.requests().filter_map(|args| key_of(input, args)));
    }
}

/// Prefetches the keys of the clients that have sent exactly one request.
pub(crate) fn across_clients(core: &mut Core, ids: impl Iterator<Item = ClientId>) {
    /// Longer input is a pipeline, or its copying outweighs a cache miss.
    const BYTES_MAX: usize = 4096;
    let (ahead, limits) = (&mut core.read_ahead, Limits::authenticated(BYTES_MAX));
    let mut clients = ids.filter_map(|id| core.clients.get(id)).peekable();
    let Some(db) = clients.peek().map(|client| client.db) else { return };
    let keys = clients.filter(|client| client.input.len() <= BYTES_MAX).filter_map(|client| {
        ahead.fill(&client.input, client.input_start, &limits, 1);
        let (args, _) = ahead.give().filter(|(_, end)| *end == client.input.len())?;
        key_of(&client.input, args)
    });
    core.store.look_ahead(db, keys);
}

fn key_of<'a>(input: &'a [u8], args: &[Range<usize>]) -> Option<&'a [u8]> {
    let name = input.get(args.first()?.clone())?;
    input.get(args.get(place_of_key(name))?.clone())
}

/// The most likely position of a request's key. For the EVAL and FCALL families, it follows the
/// script and the number of keys.
fn place_of_key(name: &[u8]) -> usize {
    match name {
        [b'e' | b'E', b'v' | b'V', ..] | [b'f' | b'F', b'c' | b'C', ..] => 3,
        _ => 1,
    }
}

/// Drops consumed input once nothing follows it, or once it is large.
pub(super) fn compact(input: &mut Vec<u8>, start: &mut usize) {
    const KEPT_BYTES_MAX: usize = 64 * 1024;
    // Keep the capacity, since a burst may repeat. Unused capacity is released soon
    // (`engine/clients/memory.rs`), and a huge buffer immediately.
    const EMPTY_BYTES_MAX: usize = 512 * 1024;
    if *start == input.len() {
        input.clear();
        *start = 0;
        if input.capacity() > EMPTY_BYTES_MAX {
            *input = Vec::new();
        }
    } else if *start > KEPT_BYTES_MAX {
        input.drain(..*start);
        *start = 0;
    }
}
