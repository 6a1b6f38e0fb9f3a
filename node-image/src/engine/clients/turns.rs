//! Makes clients with large requests or replies wait until `maxmemory-clients` has room for them.
//!
//! ```text
//!   a large request has begun, or a read of large values is next
//!     ├─ it fits, and nobody waits ───────────────────────────> goes on
//!     └─ in line: not read, not run ─ it is first, and fits ──> goes on
//! ```
//!
//! The first in line also goes on when waiting would not help: no other large request or reply is
//! under way, or the line stands still. Sizes are estimates, so nobody is disconnected for them.
//! A request of up to 2 KiB waits only behind a large one, or if its reply may be large.
//!
//! A gateway's stream cannot be left unread, so the gateway sends one large request at a time.

use std::collections::VecDeque;

use holdfast_wire::resp::request::{Limits, Parser, Step};

use super::{Client, ClientId, ClientKind};
use crate::engine::core::Core;
use crate::engine::dispatch::{self, spec::Flags};
use crate::engine::keyspace::memory::account;

/// A client that claims more than this is large. A deep pipeline takes less.
pub(super) const LARGE_BYTES: usize = 512 * 1024;
/// A smaller reply does not wait, and neither does such a request of many arguments.
const REPLY_BYTES_MIN: usize = 64 * 1024;
/// Turns of at most this size have more room than larger ones.
const MEDIUM_BYTES: usize = 128 * 1024;
/// So much of a client's input is searched for reads of large values.
const SEARCHED_BYTES: usize = 256 * 1024;
/// What is read at a time from a client that may have to wait, and kept of an empty buffer.
const READ_BYTES: usize = 16 * 1024;
/// The same while the node is congested. A client that waits with so little claims nothing.
const CONGESTED_BYTES: usize = 1024;
/// What the parser keeps for an argument, in a list that doubles.
const ARGUMENT_BYTES: usize = 32;
/// A transaction is taken to have so many more commands like its first large one.
const QUEUED_COMMANDS: usize = 3;
/// How long the line may stand still.
const STILL_MS_MAX: i64 = 5000;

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

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Turn {
    #[default]
    Unneeded,
    Awaited,
    /// Until it has run more than so many commands.
    Held(u64),
}

/// The clients that await or hold a turn, each with the memory that it will claim.
#[derive(Debug, Default)]
pub(super) struct Turns {
    line: VecDeque<(ClientId, usize)>,
    holders: Vec<(ClientId, usize)>,
    /// When the line began, or last moved.
    moved_ms: i64,
    /// What large clients kept through the last standstill. Nobody waits for that again.
    standing_bytes: usize,
    /// The latest large reply, for commands whose keys do not show the size of theirs.
    precedent: Option<Precedent>,
}

#[derive(Debug, Clone, Copy)]
struct Precedent {
    command: &'static str,
    bytes: usize,
    at_ms: i64,
}

/// Whether the next large reply might not fit.
#[inline]
pub(crate) fn is_crowded(core: &Core) -> bool {
    let all = &core.clients;
    core.memory.client_bytes_max.is_some_and(|max| {
        all.charges.large_bytes > max / 16 || all.claims > max / 2 || !all.turns.line.is_empty()
    })
}

/// Whether many clients that are not large take much together, as when writers wait for the disk.
/// Then every request that is not small needs a turn.
#[inline]
fn is_congested(core: &Core) -> bool {
    let medium_bytes = core.clients.claims - core.clients.charges.large_bytes;
    core.memory.client_bytes_max.is_some_and(|max| medium_bytes > max / 2)
}

/// Whether a client that the node makes wait has enough input for now.
pub(crate) fn has_enough_input(core: &Core, client: &Client) -> bool {
    let is_held = matches!(core.clients.turn(client.id), Turn::Held(_));
    (is_held || is_congested(core)) && client.input.len() >= CONGESTED_BYTES
}

/// Whether the client is in line.
#[inline]
pub(crate) fn waits(core: &Core, id: ClientId) -> bool {
    core.clients.turn(id) == Turn::Awaited
}

/// The most to read from a client now.
#[inline]
pub(crate) fn read_bytes_max(core: &Core, client: &Client) -> usize {
    if !is_crowded(core) || !is_ordinary(client) {
        return usize::MAX;
    }
    let received = client.input.len() - client.input_start;
    let missing = client.parser.wanted().unwrap_or(0).saturating_sub(received);
    match (core.clients.turn(client.id), is_congested(core)) {
        // Little of the next request is read, because its turn does not cover that.
        (Turn::Held(_), _) if missing > CONGESTED_BYTES => missing + CONGESTED_BYTES / 4,
        (Turn::Held(_), _) => (received / 2).max(CONGESTED_BYTES),
        (_, true) => CONGESTED_BYTES,
        (_, false) => READ_BYTES,
    }
}

/// Runs a client's requests, unless they must wait. `new` is as for [`dispatch::go_on_with`], and
/// never waits.
#[inline]
pub(crate) fn go_on(core: &mut Core, id: ClientId, new: &[u8]) {
    let Some(max) = core.memory.client_bytes_max else {
        return dispatch::go_on_with(core, id, new);
    };
    if !is_crowded(core) || !new.is_empty() || may_run(core, id, max) {
        dispatch::go_on_with(core, id, new);
        let is_plain = |client: &Client| {
            core.clients.turn(id) == Turn::Unneeded
                && client.parser.is_fresh()
                && !client.has_backlog
                && client.input.capacity() <= 2 * CONGESTED_BYTES
        };
        if !core.clients.get(id).is_none_or(is_plain) {
            note_reply(core, id);
            review_input(core, id, max);
        }
    }
}

/// Resumes the clients whose turn has come. Call it after the flushes, which free memory.
#[inline]
pub(crate) fn pass(core: &mut Core) {
    while let Some(&(id, bytes)) = core.clients.turns.line.front() {
        let max = core.memory.client_bytes_max.unwrap_or(usize::MAX);
        if core.clients.get(id).is_some_and(|client| waits(core, id) && !client.close_now) {
            if !has_room(core, id, bytes, max) {
                if core.now_ms - core.clients.turns.moved_ms < STILL_MS_MAX {
                    return;
                }
                end_turns(core, max);
                core.clients.turns.standing_bytes = core.clients.charges.passing_bytes;
            }
            core.clients.turns.moved_ms = core.now_ms;
            hold(core, id, bytes);
            core.to_resume.push(id);
        }
        core.clients.turns.line.pop_front();
    }
}

/// The line stands still. If memory is the cause, clients that have stopped within a request go.
fn end_turns(core: &mut Core, max: usize) {
    let is_short = core.clients.claims > max / 4;
    for (id, _) in std::mem::take(&mut core.clients.turns.holders) {
        let Some(client) = core.clients.get(id).filter(|it| may_wait(core, it)) else { continue };
        let is_silent = core.now_ms - client.active_ms >= STILL_MS_MAX / 2;
        if is_short && is_silent && !client.parser.is_fresh() {
            core.evict_client(id, client.claims);
        }
    }
}

fn is_ordinary(client: &Client) -> bool {
    client.kind == ClientKind::Normal && !(client.is_peer || client.is_migration || client.no_evict)
}

fn may_wait(core: &Core, client: &Client) -> bool {
    is_ordinary(client)
        && !client.is_waiting()
        && !(client.close_after_reply || client.close_now || core.scripts.running.is_some())
}

/// Asks for a turn if the client's requests read large values.
#[cold]
fn may_run(core: &mut Core, id: ClientId, max: usize) -> bool {
    let Some(client) = core.clients.get(id).filter(|client| may_wait(core, client)) else {
        return true;
    };
    // It waits for its own output anyway, or an output limit asks for a disconnection instead.
    let is_exempt = client.held_back
        || client.output.len() > LARGE_BYTES
        || core.config.output_limit("normal") != (0, 0, 0)
        || !dispatch::is_admitted(core, client);
    if core.clients.turn(id) != Turn::Unneeded || is_exempt {
        return !waits(core, id);
    }
    let bytes = largest_reply(core, client);
    !(REPLY_BYTES_MIN..=max).contains(&bytes) || ask(core, id, bytes, max)
}

/// A large reply ends its client's batch, so it is that of the last command.
fn note_reply(core: &mut Core, id: ClientId) {
    let is_large = |client: &&Client| client.has_backlog && client.output.len() > REPLY_BYTES_MIN;
    let Some(client) = core.clients.get(id).filter(is_large) else { return };
    if let Some(command) = client.last_command.filter(|it| !it.flags.has(Flags::FAST)) {
        let command = if command.container.is_empty() { command.name } else { command.container };
        let bytes = client.output.held_bytes();
        core.clients.turns.precedent = Some(Precedent { command, bytes, at_ms: core.now_ms });
    }
}

/// Ends a turn that has been used, and asks for one if a large request has begun.
fn review_input(core: &mut Core, id: ClientId, max: usize) {
    let (is_crowded, turn) = (is_crowded(core), core.clients.turn(id));
    let is_congested = is_congested(core);
    let Some(client) = core.clients.get_mut(id) else { return };
    let bytes =
        expected_request_bytes(client, is_congested || is_crowded && turn != Turn::Unneeded);
    let kept_bytes = if is_congested { CONGESTED_BYTES } else { READ_BYTES };
    if is_crowded && client.input.is_empty() && client.input.capacity() > kept_bytes {
        client.input = Vec::new();
        client.parser.give_back();
    }
    // Transactions that waited half way could take all of the memory.
    let is_queueing = client.multi_bytes() > 0;
    let is_used = matches!(turn, Turn::Held(commands) if commands != client.commands || bytes == 0);
    let (may_end, has_little) = (!is_queueing && !client.paused, client.input.len() <= READ_BYTES);
    // A later argument can be much larger than those that the turn was asked for.
    let is_outgrown =
        |&(holder, asked): &(ClientId, usize)| holder == id && 2 * asked < bytes.min(max);
    let holders = &core.clients.turns.holders;
    if may_end && (is_used || has_little && bytes > MEDIUM_BYTES && holders.iter().any(is_outgrown))
    {
        core.clients.set_turn(id, Turn::Unneeded);
        core.clients.turns.holders.retain(|(holder, _)| *holder != id);
    }
    // A request that can never fit is refused at once.
    let asks = |client: &Client| {
        core.clients.turn(id) == Turn::Unneeded
            && may_wait(core, client)
            && client.claimed_bytes() <= max
    };
    if bytes > 0 && core.clients.get(id).is_some_and(asks) {
        ask(core, id, bytes.min(max), max);
    }
}

/// Returns true if the client gets its turn at once.
fn ask(core: &mut Core, id: ClientId, bytes: usize, max: usize) -> bool {
    core.clients.set_turn(id, Turn::Awaited);
    core.count_client(id);
    if core.clients.turns.line.is_empty() {
        core.clients.turns.moved_ms = core.now_ms;
        if has_room(core, id, bytes, max) {
            hold(core, id, bytes);
            return true;
        }
    }
    core.clients.turns.line.push_back((id, bytes));
    if let Some(client) = core.clients.get_mut(id) {
        client.input = client.input.split_off(std::mem::take(&mut client.input_start));
    }
    core.count_client(id);
    false
}

fn hold(core: &mut Core, id: ClientId, bytes: usize) {
    let Some(client) = core.clients.get(id) else { return };
    core.clients.set_turn(id, Turn::Held(client.commands));
    core.clients.turns.holders.push((id, bytes));
    core.count_client(id);
}

fn has_room(core: &mut Core, id: ClientId, bytes: usize, max: usize) -> bool {
    let mut holders = std::mem::take(&mut core.clients.turns.holders);
    holders.retain(|(holder, _)| core.clients.get(*holder).is_some());
    let unclaimed = |(id, bytes): (ClientId, usize)| {
        bytes.saturating_sub(core.clients.get(id).map_or(0, |client| client.claims))
    };
    let promised: usize = holders.iter().copied().chain([(id, bytes)]).map(unclaimed).sum();
    // The rest is for small clients, and for the requests of gateways.
    let room = match bytes {
        ..=MEDIUM_BYTES => max - max / 4,
        _ if account::is_tight(core) => max / 4,
        _ if core.gateways.has_links() => max / 2,
        _ => max - max / 8,
    };
    let (passing_bytes, turns) = (core.clients.charges.passing_bytes, &mut core.clients.turns);
    turns.standing_bytes = turns.standing_bytes.min(passing_bytes);
    let is_alone = holders.is_empty() && passing_bytes == turns.standing_bytes;
    turns.holders = holders;
    is_alone || core.clients.claims + promised <= room
}

/// The size of a large incomplete request, if its missing arguments are like those so far. Else 0.
fn expected_request_bytes(client: &Client, with_medium: bool) -> usize {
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
fn largest_reply(core: &Core, client: &Client) -> usize {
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
