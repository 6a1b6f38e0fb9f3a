//! The stream of a primary, request by request.
//!
//! Not known here: the link that brings it.

use std::ops::Range;

use holdfast_wire::resp::request::{Limits, Parser, Step};

use super::link::READ_BYTES;
use crate::core::Core;

/// Applies every whole request that has come.
pub(super) fn apply(core: &mut Core) -> Result<(), String> {
    let limits = Limits::authenticated(usize::MAX >> 1);
    let Some(following) = &mut core.replication.following else { return Ok(()) };
    let input = std::mem::take(&mut following.input);
    let mut parser = std::mem::take(&mut following.parser);
    // Taken as well: a request of the stream may ask how much of the input is left.
    let mut at = std::mem::take(&mut following.at);
    let result = apply_all(core, &input, &mut parser, &mut at, &limits);
    let Some(following) = &mut core.replication.following else { return result };
    following.input = input;
    following.parser = parser;
    following.at = at;
    if following.at > READ_BYTES || following.at == following.input.len() {
        following.input.drain(..following.at);
        following.at = 0;
    }
    result
}

fn apply_all(
    core: &mut Core,
    input: &[u8],
    parser: &mut Parser,
    at: &mut usize,
    limits: &Limits,
) -> Result<(), String> {
    loop {
        let step = parser.next(input, *at, limits).map_err(|error| error.to_string())?;
        match step {
            Step::Incomplete => return Ok(()),
            Step::Request { end } => {
                let raw = input.get(*at..end).unwrap_or_default();
                let arg = |range: &Range<usize>| input.get(range.clone());
                let args: Vec<&[u8]> = parser.args().iter().filter_map(arg).collect();
                core.apply_replicated(&args, raw);
                *at = end;
            }
            Step::Inline { words, end } => {
                let raw = input.get(*at..end).unwrap_or_default();
                let args: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
                core.apply_replicated(&args, raw);
                *at = end;
            }
        }
    }
}
