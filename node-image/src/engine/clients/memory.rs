//! Accounts for client memory, and evicts the largest clients when the total is too high.
//!
//! `maxmemory-clients` limits the total of normal and Pub/Sub clients. Whatever it does not limit
//! counts against `maxmemory`. A client is measured again after each read, write or message. Above
//! the limit, the largest clients are disconnected first. CLIENT NO-EVICT exempts a client, but its
//! memory still counts. A migration's input does not count, or a large key could never move.
//! Without a limit nothing is measured. Before it comes to that, large clients wait (`turns.rs`).
//! Small ones claim nothing (`connection_memory.rs`).
//!
//! `client-output-buffer-limit` limits one client's pending output, even within a single command,
//! whose reply is abandoned as soon as it exceeds the limit (see [`Bound`]). Without that limit a
//! reply may use most of the remaining memory. Beyond that the kernel would kill the process.
//!
//! Twice a second, each client's buffers release capacity that was not used recently. Replication
//! connections have their own limits.

mod eviction;

use std::mem::size_of;

use holdfast_store::heap;
use holdfast_wire::resp::reply::Bound;
use holdfast_wire::resp::request::Parser;

use super::connection_memory::{Charges, SMALL_BYTES};
use super::turns::{self, LARGE_BYTES};
use super::{Blocked, Client, ClientId, ClientKind};
use crate::config::{Config, Name};
use crate::engine::core::Core;
use crate::engine::gateway::Stream;
use crate::engine::keyspace::memory;
use crate::net::transport::SESSION_BYTES;

/// The minimum capacity of the query buffer. Reads go through a scratch buffer, so a larger one
/// would save no system call.
const INPUT_BYTES_MIN: usize = 256;

/// Query buffer capacity above this is released when it is not needed.
const KEPT_INPUT_BYTES: usize = 1024;

/// By default, a large reply buffer keeps its size for this long.
pub(crate) const REPLY_BUFFERS_KEEP_MS: i64 = 5000;

/// A client that is idle for this long releases its query buffer.
const IDLE_MS: i64 = 2000;

/// The lower bound for `maxmemory-clients`. With less, no client could connect, not even to raise
/// the limit.
const CLIENT_BYTES_MIN: usize = 128 * 1024;

/// The overhead of a watched key beyond its name, in the client and in the table.
const WATCHED_KEY_BYTES: usize = 160;

/// The keys that a client watches, each with its database, and their memory use.
#[derive(Debug, Default, Clone)]
pub(crate) struct Watching {
    keys: Vec<(usize, Vec<u8>)>,
    bytes: usize,
}

impl Watching {
    /// Adds a key. Its name is kept twice: here and in the table.
    pub(crate) fn push(&mut self, watched: (usize, Vec<u8>)) {
        self.bytes += WATCHED_KEY_BYTES + 2 * heap::block(watched.1.len());
        self.keys.push(watched);
    }
}

impl std::ops::Deref for Watching {
    type Target = [(usize, Vec<u8>)];

    fn deref(&self) -> &Self::Target {
        &self.keys
    }
}

#[allow(clippy::into_iter_without_iter, reason = "`iter` is the slice's")]
impl<'a> IntoIterator for &'a Watching {
    type Item = &'a (usize, Vec<u8>);
    type IntoIter = std::slice::Iter<'a, (usize, Vec<u8>)>;

    fn into_iter(self) -> Self::IntoIter {
        self.keys.iter()
    }
}

/// What a blocked client costs in the table of waiters, for each of its keys.
const AWAITED_KEY_BYTES: usize = 320;

/// The bound of `maxmemory-clients`; `None` without one.
pub(crate) fn bound_of(config: &Config) -> Option<usize> {
    let max = match config.int(Name::MaxmemoryClients) {
        0 => None,
        percent @ ..0 => {
            let whole = config.int(Name::Maxmemory);
            (whole > 0).then(|| (whole / 100 * -percent) as usize)
        }
        bytes => usize::try_from(bytes).ok(),
    };
    max.map(|max| max.max(CLIENT_BYTES_MIN))
}

/// The memory of a list of arguments that was copied out of a request.
pub(crate) fn arguments_bytes(args: &[Vec<u8>]) -> usize {
    let texts: usize = args.iter().map(|arg| heap::block(arg.len())).sum();
    heap::array::<Vec<u8>>(args.len()) + texts
}

/// A blocked command stores its request, and its keys twice more: in the client and in the table.
fn blocked_bytes(blocked: &Blocked) -> usize {
    let keys = &blocked.block.keys;
    arguments_bytes(&blocked.args) + 2 * arguments_bytes(keys) + keys.len() * AWAITED_KEY_BYTES
}

impl Client {
    /// Bytes of requests that were received but not yet processed. Once the header of a large
    /// argument is parsed, the bytes before that argument are not counted.
    pub(crate) fn query_bytes(&self) -> usize {
        let waiting = self.input.len() - self.input_start + self.running_bytes;
        waiting.saturating_sub(self.parser.passed_bytes())
    }

    /// Bytes of the commands queued in MULTI.
    pub(crate) fn multi_bytes(&self) -> usize {
        self.multi.as_ref().map_or(0, |multi| multi.bytes)
    }

    /// The total memory use of the connection.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.buffer_bytes() + self.transport_bytes()
    }

    /// The memory of its stream or its TLS session, which the client cannot give back.
    fn transport_bytes(&self) -> usize {
        /// Its addresses, and its entries in the tables of clients and streams.
        const STREAM_BYTES: usize = size_of::<Stream>() + 256;
        match &self.socket {
            Some(socket) if socket.is_secured() => SESSION_BYTES + socket.buffered_bytes(),
            Some(_) => 0,
            None => STREAM_BYTES,
        }
    }

    fn buffer_bytes(&self) -> usize {
        let prefixes = self.tracking.as_deref().map_or(0, |tracking| {
            tracking.prefixes.iter().map(|prefix| 2 * (prefix.len() + size_of::<Vec<u8>>())).sum()
        });
        size_of::<Client>()
            + self.input.capacity()
            + self.taken_bytes.0
            + self.taken_bytes.1
            + self.parser.held_bytes()
            + self.output.held_bytes()
            + self.socket.as_ref().and_then(|it| Some(it.channel()?.held_bytes())).unwrap_or(0)
            + self.multi_bytes()
            + self.watching.bytes
            + self.subscriptions.bytes()
            + prefixes
            + self.blocked.as_deref().map_or(0, blocked_bytes)
            + self.name.len()
            + self.lib_name.len()
            + self.lib_version.len()
    }

    /// The connection's memory use once the argument being received is complete. The argument
    /// counts in full as soon as its length is known, although memory for it is allocated only as
    /// it arrives.
    pub(crate) fn claimed_bytes(&self) -> usize {
        self.memory_bytes() + self.announced_bytes()
    }

    fn is_in_transfer(&self) -> bool {
        self.subscriptions.is_empty() && !(self.input.is_empty() && self.output.is_empty())
    }

    fn announced_bytes(&self) -> usize {
        let end = self.parser.wanted().map_or(0, |wanted| self.input_start + wanted);
        end.saturating_sub(self.input.capacity())
    }

    /// What counts against `maxmemory-clients`, given its [`Self::buffer_bytes`].
    fn bounded_bytes(&self, buffer_bytes: usize, waits: bool) -> usize {
        let bytes = if self.is_migration {
            buffer_bytes - self.input.capacity() - self.taken_bytes.0
        } else {
            buffer_bytes + if waits { 0 } else { self.announced_bytes() }
        };
        if bytes > SMALL_BYTES { bytes } else { 0 }
    }

    /// True when the next request is a key that MIGRATE or MOVEKEYS sends. That must be known
    /// before the request is complete, because its payload is claimed as soon as it is announced.
    fn is_receiving_key(&self) -> bool {
        const NAME: &[u8] = b"\r\n$14\r\nRESTORE-ASKING\r\n";
        let name = self.input.get(self.input_start + 2..self.input_start + 2 + NAME.len());
        self.authenticated && name.is_some_and(|name| name.eq_ignore_ascii_case(NAME))
    }

    /// The class of `client-output-buffer-limit` that it belongs to.
    pub(crate) fn output_class(&self) -> &'static str {
        match self.kind {
            _ if self.is_unlimited() => "",
            ClientKind::Normal if !self.subscriptions.is_empty() => "pubsub",
            ClientKind::Normal => "normal",
            ClientKind::Replica => "slave",
            ClientKind::Primary | ClientKind::Loader => "",
        }
    }

    /// How far its open reply buffer may grow, given the output that is already pending.
    pub(crate) fn reply_bound(&self, config: &Config) -> Bound {
        let bytes_max = match config.output_limit(self.output_class()) {
            (0, ..) => usize::MAX,
            (hard, ..) => hard.saturating_sub(self.output.len()),
        };
        Bound { bytes_max, has_memory: memory::has_room_for }
    }

    fn counts(&self) -> bool {
        self.kind == ClientKind::Normal && self.is_connected() && !self.is_uncounted()
    }

    /// True for the backup agent. Its buffers are as large as the key that it reads, and must
    /// evict neither clients nor keys. A migration's buffers are about to become keys.
    pub(crate) fn is_uncounted(&self) -> bool {
        self.is_peer && self.kind == ClientKind::Normal && !self.is_migration
    }

    /// Takes out the query buffer and the parser, so that requests can run from them.
    pub(crate) fn take_input(&mut self) -> (Vec<u8>, Parser) {
        let room = self.input.capacity() + self.parser.held_bytes();
        self.taken_bytes = (room, self.output.open_capacity());
        self.running_bytes = self.input.len() - self.input_start;
        (std::mem::take(&mut self.input), std::mem::take(&mut self.parser))
    }

    /// Puts both back; requests have run up to `start`. If a request is mostly one large argument,
    /// the buffer is shrunk to the size that it will need.
    pub(crate) fn put_back(&mut self, input: Vec<u8>, start: usize, parser: Parser) {
        self.input = input;
        self.input_start = start;
        self.running_bytes = 0;
        self.taken_bytes = (0, 0);
        self.parser = parser;
        if let Some(wanted) = self.large_argument_end() {
            self.input.shrink_to(self.input_start + wanted);
        }
    }

    /// Where the incomplete argument ends in its request, if it is large and makes up most of it.
    fn large_argument_end(&self) -> Option<usize> {
        let passed = self.parser.passed_bytes();
        self.parser.wanted().filter(|wanted| passed > 0 && passed <= wanted / 2)
    }

    /// The capacity of the reply buffer, even while a request runs.
    pub(crate) fn reply_room(&self) -> usize {
        self.output.open_capacity() + self.taken_bytes.1
    }

    /// The unused capacity of `input`, even while a request runs.
    pub(crate) fn query_room(&self) -> usize {
        let held = self.input.len() + self.running_bytes;
        (self.input.capacity() + self.taken_bytes.0).saturating_sub(held)
    }

    /// Appends to the query buffer.
    pub(crate) fn add_input(&mut self, bytes: &[u8]) {
        self.make_input_room(bytes.len());
        self.input.extend_from_slice(bytes);
        self.input_peak = self.input_peak.max(self.input.len());
    }

    /// Reserves `count` more bytes in `input`. The capacity doubles. If the request's length is
    /// known or can be estimated, the buffer grows fourfold at each step, ending at that length,
    /// because each step is a copy.
    pub(crate) fn make_input_room(&mut self, count: usize) {
        let needed = self.input.len() + count;
        if needed <= self.input.capacity() {
            return;
        }
        // The read that completes the argument often brings more: options, or the next request.
        let known = self.large_argument_end().map(|end| end + (end / 16).min(64 * 1024));
        let estimated = || self.parser.estimated_len().map(|len| len.saturating_add(len / 8));
        let end = known.or_else(estimated).map(|end| end.saturating_add(self.input_start));
        // Growth stays geometric when an estimate is too low again and again.
        let least = if known.is_some() { needed } else { needed + needed / 8 };
        let steps = std::iter::successors(end, |room| Some(room / 4));
        let room = steps.take_while(|room| *room >= least).last().unwrap_or(2 * needed);
        self.input.reserve_exact(room.max(INPUT_BYTES_MIN) - self.input.len());
    }

    /// Releases capacity that was not needed recently, and the whole query buffer if the client is
    /// idle. `keeps_ms` is how long a reply buffer stays large; `None` for forever.
    fn tidy(&mut self, now_ms: i64, keeps_ms: Option<i64>) {
        let peak = std::mem::replace(&mut self.input_peak, self.input.len());
        let is_idle = now_ms - self.active_ms > IDLE_MS;
        let room = self.input.capacity();
        self.parser.give_back();
        if is_idle && self.input.is_empty() {
            self.input = Vec::new();
        } else if room > KEPT_INPUT_BYTES && peak < room / 2 && self.parser.wanted().is_none() {
            self.input.shrink_to(peak.max(INPUT_BYTES_MIN));
        }
        if keeps_ms.is_some_and(|keeps_ms| now_ms - self.shrunk_ms >= keeps_ms) {
            self.shrunk_ms = now_ms;
            self.output.shrink();
        }
    }
}

/// Shrinks the buffers of some clients, starting at `next`. Called ten times a second, it visits
/// each client twice a second.
pub(crate) fn tidy_some(core: &mut Core, next: &mut usize) {
    let capacity = core.clients.place_count();
    let keeps_ms = core.memory.reply_buffers_keep_ms;
    for _ in 0..(capacity / 5 + 5).min(capacity) {
        *next = if *next + 1 < capacity { *next + 1 } else { 0 };
        let Some(id) = core.clients.at(*next) else { continue };
        let (now_ms, keeps_all) = (core.now_ms, core.memory.keeps_reply_buffers);
        if let Some(client) = core.clients.get_mut(id).filter(|client| client.is_connected()) {
            client.tidy(now_ms, keeps_ms.filter(|_| !keeps_all));
        }
        core.count_client(id);
    }
}

impl Core {
    /// Releases all unused buffer capacity (MEMORY PURGE).
    pub(crate) fn give_back_buffers(&mut self) {
        for client in self.clients.iter_mut() {
            client.input.shrink_to_fit();
            client.parser.give_back();
            client.output.shrink_to_fit();
        }
        self.log.trim();
        self.unit.trim();
        self.count_clients();
    }

    /// Whether client memory must be measured, because a limit depends on it.
    fn counts_clients(&self) -> bool {
        self.memory.limit > 0 || self.memory.client_bytes_max.is_some()
    }

    /// Called after a message is pushed to a client. One turn can push more than fits in memory, so
    /// the limit is enforced now, not at the end of the turn. An eighth of the limit is freed;
    /// otherwise each further subscriber would cause all clients to be measured and sorted again.
    pub(crate) fn on_pushed(&mut self, id: ClientId) {
        self.want_flush(id);
        if let Some(max) = self.memory.client_bytes_max {
            let before = self.clients.claims;
            self.count_client(id);
            if self.clients.claims > before.max(max)
                && self.clients.get(id).is_some_and(|client| !client.no_evict)
            {
                self.evict_clients_to(max - max / 8);
            }
        }
    }

    /// Measures a client's memory again.
    pub(crate) fn count_client(&mut self, id: ClientId) {
        if !self.counts_clients() {
            return;
        }
        let waits = turns::waits(self, id);
        if let Some(client) = self.clients.get_mut(id) {
            client.is_migration |= client.is_receiving_key();
            let counts = client.counts();
            let buffer_bytes = client.buffer_bytes();
            let bytes = if counts { buffer_bytes + client.transport_bytes() } else { 0 };
            let before = std::mem::replace(&mut client.counted_bytes, bytes);
            let claims = if counts && !client.close_now {
                client.bounded_bytes(buffer_bytes, waits)
            } else {
                0
            };
            let is_large = claims > LARGE_BYTES && !client.no_evict && !waits;
            let charges = Charges {
                connection_bytes: client.connection_bytes(),
                large_bytes: if is_large { claims } else { 0 },
                passing_bytes: if is_large && client.is_in_transfer() { claims } else { 0 },
            };
            let claimed = std::mem::replace(&mut client.claims, claims);
            let all = &mut self.clients;
            all.counted_bytes = all.counted_bytes + bytes - before;
            all.claims = all.claims + claims - claimed;
            all.charge(id, charges);
        }
    }

    /// Measures all clients again, for example after the limit has changed.
    pub(crate) fn count_clients(&mut self) {
        let all: Vec<ClientId> = self.clients.iter().map(|client| client.id).collect();
        all.into_iter().for_each(|id| self.count_client(id));
    }
}
