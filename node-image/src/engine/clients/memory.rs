//! Accounts for client memory, and evicts the largest clients when the total is too high.
//!
//! `maxmemory-clients` limits the total of normal and Pub/Sub clients. Whatever it does not limit
//! counts against `maxmemory`. A client is measured again after each read, write or message. Above
//! the limit, the largest clients are disconnected first. CLIENT NO-EVICT exempts a client, but its
//! memory still counts. A migration's input does not count, or a large key could never move.
//! Without a limit nothing is measured.
//!
//! `client-output-buffer-limit` limits one client's pending output, even within a single command,
//! whose reply is abandoned as soon as it exceeds the limit (see [`Bound`]). Without that limit a
//! reply may use most of the remaining memory. Beyond that the kernel would kill the process.
//!
//! Twice a second, each client's buffers release capacity that was not used recently. Replication
//! connections have their own limits.

use std::mem::size_of;

use holdfast_store::heap;
use holdfast_wire::resp::reply::Bound;
use holdfast_wire::resp::request::Parser;

use super::{Blocked, Client, ClientId, ClientKind};
use crate::config::{Config, Name};
use crate::engine::core::Core;
use crate::engine::keyspace::memory;

/// The least room for requests.
const INPUT_BYTES_MIN: usize = 16 * 1024;

/// Room for requests above this is given back when it is not needed.
const KEPT_INPUT_BYTES: usize = 32 * 1024;

/// For so long a reply buffer that was large stays so, when nothing else is said.
pub(crate) const REPLY_BUFFERS_KEEP_MS: i64 = 5000;

/// A client that has sent nothing for so long keeps no room for requests.
const IDLE_MS: i64 = 2000;

/// The least that all clients together may cost: with less nobody could connect any more, not even
/// to set another bound.
const CLIENT_BYTES_MIN: usize = 128 * 1024;

/// What a key that is watched costs beside its bytes, in the client and in the table.
const WATCHED_KEY_BYTES: usize = 160;

/// The keys that a client watches, each with its database, and what they cost.
#[derive(Debug, Default, Clone)]
pub struct Watching {
    keys: Vec<(usize, Vec<u8>)>,
    bytes: usize,
}

impl Watching {
    /// Adds a key. Its name is kept twice: here and in the table.
    pub fn push(&mut self, watched: (usize, Vec<u8>)) {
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

/// The request is kept, and its keys twice more: with the client and in the table.
fn blocked_bytes(blocked: &Blocked) -> usize {
    let keys = &blocked.block.keys;
    arguments_bytes(&blocked.args) + 2 * arguments_bytes(keys) + keys.len() * AWAITED_KEY_BYTES
}

impl Client {
    /// Bytes of requests that have come and are not yet done with; a large argument whose header
    /// is understood counts without what stands before it.
    pub fn query_bytes(&self) -> usize {
        let waiting = self.input.len() - self.input_start + self.running_bytes;
        waiting.saturating_sub(self.parser.passed_bytes())
    }

    /// Bytes of the transaction that is being put together.
    pub fn multi_bytes(&self) -> usize {
        self.multi.as_ref().map_or(0, |multi| multi.bytes)
    }

    /// All that the connection costs.
    pub fn memory_bytes(&self) -> usize {
        let prefixes = self.tracking.as_deref().map_or(0, |tracking| {
            tracking.prefixes.iter().map(|prefix| 2 * (prefix.len() + size_of::<Vec<u8>>())).sum()
        });
        size_of::<Client>()
            + self.input.capacity()
            + self.taken_bytes.0
            + self.taken_bytes.1
            + self.parser.held_bytes()
            + self.output.held_bytes()
            + self.multi_bytes()
            + self.watching.bytes
            + self.subscriptions.bytes()
            + prefixes
            + self.blocked.as_deref().map_or(0, blocked_bytes)
            + self.name.len()
            + self.lib_name.len()
            + self.lib_version.len()
    }

    /// What the connection costs, with what it will cost once the argument that is on its way is
    /// here: that counts whole as soon as its length is known, though nothing is taken for it
    /// before it has come.
    pub fn claimed_bytes(&self) -> usize {
        let announced = self.parser.wanted().map_or(0, |wanted| self.input_start + wanted);
        self.memory_bytes() + announced.saturating_sub(self.input.capacity())
    }

    /// What counts against `maxmemory-clients`.
    fn bounded_bytes(&self) -> usize {
        if self.is_migration {
            self.memory_bytes() - self.input.capacity() - self.taken_bytes.0
        } else {
            self.claimed_bytes()
        }
    }

    /// True when the next request is a key that MIGRATE or MOVEKEYS sends. That must be known
    /// before the request is complete, because its payload is claimed as soon as it is announced.
    fn is_receiving_key(&self) -> bool {
        const NAME: &[u8] = b"\r\n$14\r\nRESTORE-ASKING\r\n";
        let name = self.input.get(self.input_start + 2..self.input_start + 2 + NAME.len());
        self.authenticated && name.is_some_and(|name| name.eq_ignore_ascii_case(NAME))
    }

    /// The class of `client-output-buffer-limit` that it belongs to.
    pub fn output_class(&self) -> &'static str {
        match self.kind {
            ClientKind::Normal if !self.subscriptions.is_empty() => "pubsub",
            ClientKind::Normal => "normal",
            ClientKind::Replica => "slave",
            ClientKind::Primary | ClientKind::Loader => "",
        }
    }

    /// How far its open buffer may grow beside what waits already.
    pub(crate) fn reply_bound(&self, config: &Config) -> Bound {
        let bytes_max = match config.output_limit(self.output_class()) {
            (0, ..) => usize::MAX,
            (hard, ..) => hard.saturating_sub(self.output.len()),
        };
        Bound { bytes_max, has_memory: memory::has_room_for }
    }

    fn counts(&self) -> bool {
        self.kind == ClientKind::Normal && self.socket.is_some()
    }

    /// Takes what has come and the state of its reading, so that requests can run from it.
    pub(crate) fn take_input(&mut self) -> (Vec<u8>, Parser) {
        let room = self.input.capacity() + self.parser.held_bytes();
        self.taken_bytes = (room, self.output.open_capacity());
        self.running_bytes = self.input.len() - self.input_start;
        (std::mem::take(&mut self.input), std::mem::take(&mut self.parser))
    }

    /// Puts both back; requests have run up to `start`. A request that is mostly one large argument
    /// takes no more room than it will need.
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

    /// Room of the reply buffer, also while a request runs.
    pub fn reply_room(&self) -> usize {
        self.output.open_capacity() + self.taken_bytes.1
    }

    /// Room of `input` that holds nothing, also while a request runs.
    pub fn query_room(&self) -> usize {
        let held = self.input.len() + self.running_bytes;
        (self.input.capacity() + self.taken_bytes.0).saturating_sub(held)
    }

    /// Makes room in `input` for so many bytes more. The first room is enough for most requests;
    /// then it doubles. Where the length of the request is known or can be estimated, it grows in
    /// steps of four times what has come, the last of which fits: each step is a copy.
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

    /// Gives back room that was not needed of late, and all of it when nothing has come for
    /// some time. `keeps_ms` is how long a reply buffer stays large; `None`: for ever.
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

/// Looks at the buffers of some clients, from `next` on, so that each has its turn twice a second
/// when this is called ten times a second.
pub(crate) fn tidy_some(core: &mut Core, next: &mut usize) {
    let places = core.clients.place_count();
    let keeps_ms = core.memory.reply_buffers_keep_ms;
    for _ in 0..(places / 5 + 5).min(places) {
        *next = if *next + 1 < places { *next + 1 } else { 0 };
        let Some(id) = core.clients.at(*next) else { continue };
        let (now_ms, keeps_all) = (core.now_ms, core.memory.keeps_reply_buffers);
        if let Some(client) = core.clients.get_mut(id).filter(|client| client.socket.is_some()) {
            client.tidy(now_ms, keeps_ms.filter(|_| !keeps_all));
        }
        core.count_client(id);
    }
}

impl Core {
    /// Gives back all room of buffers that holds nothing (MEMORY PURGE).
    pub fn give_back_buffers(&mut self) {
        for client in self.clients.iter_mut() {
            client.input.shrink_to_fit();
            client.parser.give_back();
            client.output.shrink();
            client.output.shrink();
        }
        self.log.trim();
        self.unit.trim();
        self.count_clients();
    }

    /// Whether it matters what clients cost.
    fn counts_clients(&self) -> bool {
        self.memory.limit > 0 || self.memory.client_bytes_max.is_some()
    }

    /// A message was added to a client's output. One turn can send more of them than the memory
    /// holds, so the bound is enforced now rather than at its end. An eighth of it is freed, or
    /// each further subscriber of the same message would have all clients counted and sorted again.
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

    /// Counts a client anew.
    pub fn count_client(&mut self, id: ClientId) {
        if !self.counts_clients() {
            return;
        }
        if let Some(client) = self.clients.get_mut(id) {
            let counts = client.counts();
            let bytes = if counts { client.memory_bytes() } else { 0 };
            let before = std::mem::replace(&mut client.counted_bytes, bytes);
            client.is_migration |= client.is_receiving_key();
            let claims = if counts && !client.close_now { client.bounded_bytes() } else { 0 };
            let claimed = std::mem::replace(&mut client.claims, claims);
            let all = &mut self.clients;
            all.counted_bytes = all.counted_bytes + bytes - before;
            all.claims = all.claims + claims - claimed;
        }
    }

    /// Counts all clients anew: the bound has just been set.
    pub fn count_clients(&mut self) {
        let all: Vec<ClientId> = self.clients.iter().map(|client| client.id).collect();
        all.into_iter().for_each(|id| self.count_client(id));
    }

    /// Ends the largest clients until the rest is within the bound.
    pub fn evict_clients(&mut self) {
        if let Some(max) = self.memory.client_bytes_max.filter(|max| self.clients.claims > *max) {
            self.evict_clients_to(max);
        }
    }

    /// Ends the largest clients until the rest claims at most `max` bytes.
    pub(crate) fn evict_clients_to(&mut self, max: usize) {
        self.count_clients();
        let mut sum = self.clients.claims;
        let evictable = |c: &&Client| c.counts() && !c.no_evict && !c.close_now;
        let mut largest: Vec<(usize, ClientId)> =
            self.clients.iter().filter(evictable).map(|c| (c.claims, c.id)).collect();
        largest.sort_unstable_by(|left, right| right.cmp(left));
        for (bytes, id) in largest {
            if sum <= max {
                return;
            }
            sum -= bytes;
            tracing::warn!("Evicting client {}: it uses {bytes} bytes.", id.serial);
            self.shared.stats.evicted_clients.add(1);
            self.cut(id);
        }
    }

    /// Ends a client whose replies are too much; they are not sent.
    pub(crate) fn cut_for_output(&mut self, id: ClientId, bytes: usize) {
        let Some(client) = self.clients.get(id) else { return };
        tracing::warn!(
            "Client addr={} scheduled to be closed ASAP for overcoming of output buffer limits: \
             {bytes} bytes would be pending. See `client-output-buffer-limit`; a single reply \
             must also fit into the available memory.",
            client.address
        );
        self.shared.stats.output_buffer_disconnections.add(1);
        self.cut(id);
    }

    /// Ends a connection for what it costs, and frees that now: it would count against `maxmemory`
    /// until the end of the turn, and keys would go for it.
    pub(crate) fn cut(&mut self, id: ClientId) {
        self.close(id);
        if let Some(client) = self.clients.get_mut(id) {
            client.output.clear();
            client.multi = None;
            client.put_back(Vec::new(), 0, Parser::default());
        }
        self.count_client(id);
    }
}
