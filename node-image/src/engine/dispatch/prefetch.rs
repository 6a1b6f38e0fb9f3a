//! Prefetches the keys of a pipeline's next requests before the first of them runs.

use holdfast_store::store::LOOK_AHEAD_MAX;
use holdfast_wire::resp::request::{Ahead, Limits};

use crate::engine::core::Core;

/// Reads the next whole requests, and brings their keys into the cache. Which argument is the
/// key is guessed; where it is another one, nothing is lost but a little time.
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
        let keys = ahead.requests().filter_map(|args| {
            let name = input.get(args.first()?.clone())?;
            input.get(args.get(place_of_key(name))?.clone())
        });
        core.store.look_ahead(db, keys);
    }
}

/// Where a request most likely has its key: behind the code and the number of keys for EVAL and
/// FCALL with their kin.
fn place_of_key(name: &[u8]) -> usize {
    match name {
        [b'e' | b'E', b'v' | b'V', ..] | [b'f' | b'F', b'c' | b'C', ..] => 3,
        _ => 1,
    }
}

/// Bytes that are understood make room once nothing stands behind them, or once they are many.
pub(super) fn compact(input: &mut Vec<u8>, start: &mut usize) {
    const KEPT_BYTES_MAX: usize = 64 * 1024;
    // What has come in one go may come so again; what is not needed again is given back soon
    // (`engine/clients/memory.rs`), what is huge at once.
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
