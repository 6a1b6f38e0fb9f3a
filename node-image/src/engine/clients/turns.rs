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

mod estimates;

use std::collections::VecDeque;

use super::{Client, ClientId, ClientKind};
use crate::config::Name;
use crate::engine::core::Core;
use crate::engine::dispatch;
use crate::engine::keyspace::memory::account;
use estimates::{Precedent, expected_request_bytes, largest_reply, note_reply};

/// A client that claims more than this is large. A deep pipeline takes less.
pub(super) const LARGE_BYTES: usize = 512 * 1024;
/// A smaller reply does not wait, and neither does such a request of many arguments.
const REPLY_BYTES_MIN: usize = 64 * 1024;
/// Turns of at most this size have more room than larger ones.
const MEDIUM_BYTES: usize = 128 * 1024;
/// What is read at a time from a client that may have to wait, and kept of an empty buffer.
const READ_BYTES: usize = 16 * 1024;
/// The same while the node is congested. A client that waits with so little claims nothing.
const CONGESTED_BYTES: usize = 1024;
/// How long the line may stand still.
const STILL_MS_MAX: i64 = 5000;
/// The same after a standstill, until memory is free again. Many in line may not read either.
const STALLED_MS_MAX: i64 = 100;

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
    /// When it was last found to stand still.
    checked_ms: i64,
    is_stalled: bool,
    /// What large clients kept through the last standstill. Nobody waits for that again.
    standing_bytes: usize,
    /// The latest large reply, for commands whose keys do not show the size of theirs.
    precedent: Option<Precedent>,
}

impl Turns {
    /// Whether the line has stood still for too long, while the node would have served it.
    fn is_overdue(&mut self, now_ms: i64, hz: i64) -> bool {
        let before_ms = std::mem::replace(&mut self.checked_ms, now_ms).max(self.moved_ms);
        // What exceeds two ticks is the node's own delay.
        self.moved_ms += (now_ms - before_ms - 2000 / hz.clamp(1, 10)).max(0);
        now_ms - self.moved_ms >= if self.is_stalled { STALLED_MS_MAX } else { STILL_MS_MAX }
    }
}

/// Whether the next large reply might not fit.
#[inline]
pub(crate) fn is_crowded(core: &Core) -> bool {
    let all = &core.clients;
    core.memory.client_bytes_max.is_some_and(|max| {
        all.charges.large_bytes > max / 16 || all.claims > max / 2 || !all.turns.line.is_empty()
    })
}

/// Whether clients claim half of `maxmemory-clients`.
#[inline]
pub(crate) fn is_half_full(core: &Core) -> bool {
    core.memory.client_bytes_max.is_some_and(|max| core.clients.claims > max / 2)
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
                core.clients.turns.is_stalled &= is_half_full(core);
                if !core.clients.turns.is_overdue(core.now_ms, core.config.int(Name::Hz)) {
                    return;
                }
                core.clients.turns.is_stalled = true;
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

/// Ends a turn that has been used, and asks for one if a large request has begun.
fn review_input(core: &mut Core, id: ClientId, max: usize) {
    let (is_crowded, turn) = (is_crowded(core), core.clients.turn(id));
    let is_congested = is_congested(core);
    let Some(client) = core.clients.get_mut(id) else { return };
    let bytes =
        expected_request_bytes(client, is_congested || is_crowded && turn != Turn::Unneeded);
    let kept_bytes = if is_congested { CONGESTED_BYTES } else { READ_BYTES };
    // A large reply ends a batch, and the short requests behind it must not keep a large buffer.
    let is_spent =
        client.parser.is_fresh() && client.input.len() - client.input_start <= kept_bytes;
    if is_crowded && is_spent && client.input.capacity() > kept_bytes {
        client.input = client.input.split_off(std::mem::take(&mut client.input_start));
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
        (core.clients.turns.moved_ms, core.clients.turns.is_stalled) = (core.now_ms, false);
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
