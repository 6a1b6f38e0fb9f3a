//! Estimates the memory of a client's incomplete request, and of the replies to its complete ones.

use holdfast_wire::resp::request::{Limits, Parser, Step};

use super::{CONGESTED_BYTES, LARGE_BYTES, READ_BYTES, REPLY_BYTES_MIN, STILL_MS_MAX};
use crate::engine::clients::{Client, ClientId};
use crate::engine::core::Core;
use crate::engine::dispatch::spec::Flags;

/// So much of a client's input is searched for reads of large values.
const SEARCHED_BYTES: usize = 256 * 1024;
/// What the parser keeps for an argument, in a list that doubles.
const ARGUMENT_BYTES: usize = 32;
/// A transaction is taken to have so many more commands like its first large one.
const QUEUED_COMMANDS: usize = 3;

/// The commands that answer with the whole values of their keys.
const WHOLE_READS: [&str; 13] = [
    "get",
    "mget",
    "getex",
    "getdel",
    "dump",
    "hgetall",
    "hvals",
    "hkeys",
    "smembers",
    "json.get",
    "json.mget",
    "bf.scandump",
    "cf.scandump",
];
/// Those that do if their range has no end.
const RANGE_READS: [&str; 6] = ["getrange", "lrange", "zrange", "zrevrange", "xrange", "xrevrange"];
/// Those that can answer with much without naming a large key.
const KEYLESS_READS: [&str; 4] = ["keys", "scan", "ts.mrange", "ts.mrevrange"];

#[derive(Debug, Clone, Copy)]
pub(super) struct Precedent {
    command: &'static str,
    bytes: usize,
    at_ms: i64,
}

/// A large reply ends its client's batch, so it is that of the last command.
pub(super) fn note_reply(core: &mut Core, id: ClientId) {
    let is_large = |client: &&Client| client.has_backlog && client.output.len() > REPLY_BYTES_MIN;
    let Some(client) = core.clients.get(id).filter(is_large) else { return };
    if let Some(command) = client.last_command.filter(|it| !it.flags.has(Flags::FAST)) {
        let command = if command.container.is_empty() { command.name } else { command.container };
        let bytes = client.output.held_bytes();
        core.clients.turns.precedent = Some(Precedent { command, bytes, at_ms: core.now_ms });
    }
}

/// The size of a large incomplete request, if its missing arguments are like those so far. Else 0.
pub(super) fn expected_request_bytes(client: &Client, with_medium: bool) -> usize {
    let input = client.input.get(client.input_start..).unwrap_or_default();
    let known = input.len().max(client.parser.wanted().unwrap_or(0));
    let is_estimated = client.parser.estimated_len().is_some_and(|len| len > REPLY_BYTES_MIN);
    let least = if with_medium { 2 * CONGESTED_BYTES } else { LARGE_BYTES };
    let is_large = known > least || client.parser.passed_bytes() > 0 || is_estimated;
    if client.parser.is_fresh() || client.is_stream() || !is_large {
        return 0;
    }
    let digits = input.iter().skip(1).map_while(|byte| char::from(*byte).to_digit(10)).take(10);
    let count = digits.fold(0, |count, digit| count * 10 + digit as usize);
    let seen = client.parser.args().len().max(1);
    let bytes = (known / seen + ARGUMENT_BYTES).saturating_mul(count.saturating_sub(1)).max(known);
    bytes.saturating_add(match client.multi {
        Some(_) => bytes.max(QUEUED_COMMANDS * bytes.min(LARGE_BYTES)),
        // The buffer doubles, unless it holds a large argument.
        None => bytes.min(2 * READ_BYTES),
    })
}

/// The size of the largest reply to the client's complete requests, as far as their keys show it.
pub(super) fn largest_reply(core: &Core, client: &Client) -> usize {
    let input = client.input.get(client.input_start..).unwrap_or_default();
    let input = input.get(..SEARCHED_BYTES).unwrap_or(input);
    let (mut parser, mut at, mut largest) = (Parser::new(), 0, 0);
    while let Ok(Step::Request { end }) =
        parser.next(input, at, &Limits::authenticated(input.len()))
    {
        let args: Vec<&[u8]> =
            parser.args().iter().filter_map(|arg| input.get(arg.clone())).collect();
        let is_exec = args.first().is_some_and(|name| name.eq_ignore_ascii_case(b"exec"));
        let queued = client.multi.iter().filter(|_| is_exec).flat_map(|multi| &multi.queued);
        let queued: usize = queued.map(|(_, args)| reply_bytes(core, client.db, args)).sum();
        (at, largest) = (end, largest.max(queued + reply_bytes(core, client.db, &args)));
    }
    largest
}

fn reply_bytes(core: &Core, db: usize, args: &[impl AsRef<[u8]>]) -> usize {
    let Some((name, rest)) = args.split_first() else { return 0 };
    let is_in =
        |all: &[&str]| all.iter().any(|one| name.as_ref().eq_ignore_ascii_case(one.as_bytes()));
    let is_endless = || rest.iter().any(|arg| matches!(arg.as_ref(), b"-1" | b"+" | b"+inf"));
    let stored = || rest.iter().filter_map(|key| core.store.entry_bytes(db, key.as_ref())).sum();
    if is_in(&WHOLE_READS) || is_in(&RANGE_READS) && is_endless() {
        return stored();
    }
    let applies = |it: &Precedent| {
        core.now_ms - it.at_ms < STILL_MS_MAX
            && is_in(&[it.command])
            && (is_in(&KEYLESS_READS) || stored() >= REPLY_BYTES_MIN)
    };
    core.clients.turns.precedent.filter(applies).map_or(0, |it| it.bytes)
}
