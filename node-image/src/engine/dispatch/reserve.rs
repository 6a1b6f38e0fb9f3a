//! What requests and their handlers reserve from the [account](crate::engine::keyspace::memory).

mod removals;

use holdfast_search::Contents;
use holdfast_store::Value;

use super::context::{Ctx, Origin};
use super::fast_path::is_log_read;
use super::spec::{Command, Flags, Group};
use crate::config::Name;
use crate::engine::clients::ClientId;
use crate::engine::core::Core;
use crate::engine::keyspace::memory::account::{self, Reservation, UNCHECKED_BYTES};
use crate::engine::search;
use crate::messages::reply::CommandError;

/// A shorter request needs no reservation, even if all of it is indexed once.
const SHORT_REQUEST_BYTES: usize = 32 << 10;
/// What an element takes in a collection or a vector of its own, besides its bytes.
pub(crate) const ELEMENT_BYTES: usize = 48;
/// What a reply of small elements takes in Lua, for each of its bytes.
pub(crate) const LUA_BYTES_PER_BYTE: usize = 3;
/// The framing of a bulk string.
const FRAMING_BYTES: usize = 8;

/// What an argument takes in a restart, more than in a request.
const LOADED_ARGUMENT_BYTES: usize = 24;
/// What the node keeps for a key or a channel that a client awaits, watches or subscribes to.
const REGISTRATION_BYTES: usize = 512;
/// What compiling a script takes, for each byte of it.
pub(crate) const SCRIPT_BYTES_PER_BYTE: usize = 8;

/// What a document takes in an index, besides its values.
const DOCUMENT_BYTES: usize = 512;
/// What a script or a transaction may add to the indexes between two checks.
const INDEX_STEP_BYTES: usize = 1 << 20;

type Reserved = Result<(), CommandError>;

/// The memory that requests need, going by their arguments.
#[derive(Default, Clone, Copy)]
struct Need {
    data: usize,
    effects: usize,
    work: usize,
    /// The values that they may replace.
    replaced: usize,
    /// What is freed as they run.
    released: usize,
}

impl Need {
    fn add(&mut self, core: &Core, db: usize, command: &Command, args: &[&[u8]]) -> Reserved {
        self.work = self.work.max(work_bytes(command, args));
        if !command.flags.has(Flags::DENYOOM) || !command.is_write() {
            return Ok(());
        }
        let bytes: usize = args.iter().map(|arg| arg.len()).sum();
        self.data += bytes + ELEMENT_BYTES * args.len();
        self.effects += bytes + FRAMING_BYTES * args.len();
        self.work = self.work.max(LOADED_ARGUMENT_BYTES * args.len());
        if let Some(key) = command.first_key().and_then(|at| args.get(at))
            && !is_short(core, command.group, bytes)
        {
            if !matches!(command.group, Group::List | Group::Set | Group::SortedSet | Group::Stream)
            {
                self.replaced += core.store.entry_bytes(db, key).unwrap_or(0);
            }
            if command.group == Group::Hash {
                self.check_indexing(core, (db, key), Contents::Fields(args))?;
            }
        }
        Ok(())
    }

    /// Checks that what the indexes take for a key fits too. That is not added, because the bound
    /// is tight only where it must be.
    fn check_indexing(self, core: &Core, key: (usize, &[u8]), contents: Contents<'_>) -> Reserved {
        let with = |bytes: usize| Self { data: self.data.saturating_add(bytes), ..self };
        let growth = core.search.growth(key, contents, &|bytes| with(bytes).reserve(core).is_ok());
        growth.map(drop).map_err(indexing_refusal)
    }

    fn reserve(self, core: &Core) -> Reserved {
        let copies = log_copies(core, self.effects);
        // The file and the replicas take theirs at the end of the turn, from half of the margin.
        let late =
            (late_copies(core) * self.effects).saturating_sub(account::margin_bytes(core) / 2);
        let copies = if is_log_read(core) { copies + late } else { 0 };
        let mut reservation = Reservation::for_growth(core);
        reservation.take((self.data + self.work + copies).saturating_sub(self.released))?;
        reservation.keep(self.data.saturating_sub(self.replaced))
    }
}

#[inline]
pub(super) fn is_short(core: &Core, group: Group, bytes: usize) -> bool {
    let copies = if group == Group::Hash { core.search.overlap() } else { 1 };
    bytes.saturating_mul(copies) < SHORT_REQUEST_BYTES
}

/// The unit and the log each copy the effects. Both reuse what an earlier large write has left.
pub(crate) fn log_copies(core: &Core, effects: usize) -> usize {
    let spare = [core.unit.spare_bytes(), core.log.surplus_bytes()];
    spare.map(|bytes| effects.saturating_sub(bytes)).iter().sum()
}

/// The copies of a write that the file and the replicas take at the end of its turn.
pub(crate) fn late_copies(core: &Core) -> usize {
    usize::from(core.config.yes(Name::Appendonly))
        + core.replication.feed.with_observers().take(1).count()
}

/// What a request takes for its registrations or its script.
fn work_bytes(command: &Command, args: &[&[u8]]) -> usize {
    let script =
        |source: Option<&&[u8]>| source.map_or(0, |text| SCRIPT_BYTES_PER_BYTE * text.len());
    let registrations = || args.iter().map(|arg| REGISTRATION_BYTES + 4 * arg.len()).sum();
    match (command.container, command.name) {
        ("", "eval" | "eval_ro") => script(args.get(1)),
        ("script" | "function", "load") => script(args.last()),
        ("", "watch" | "subscribe" | "psubscribe" | "ssubscribe") | ("client", "tracking") => {
            registrations()
        }
        _ if command.flags.has(Flags::BLOCKING) => registrations(),
        _ => 0,
    }
}

/// Reserves what a request stores and logs.
pub(super) fn request(core: &Core, db: usize, command: &Command, args: &[&[u8]]) -> Reserved {
    let mut need = Need::default();
    need.add(core, db, command, args)?;
    need.reserve(core)
}

/// The same for all requests of a transaction.
pub(super) fn transaction(core: &Core, id: ClientId) -> Reserved {
    let Some(client) = core.clients.get(id) else { return Ok(()) };
    let Some(multi) = client.multi.as_ref() else { return Ok(()) };
    if let Some(max) = core.memory.client_bytes_max.filter(|_| !client.no_evict)
        && let bytes = removals::reply_bytes(core, client.db, multi)
        && bytes > max
    {
        return Err(reply_refusal(bytes));
    }
    if is_short(core, Group::Hash, multi.bytes) {
        return Ok(());
    }
    let mut need = Need { released: multi.bytes, ..Need::default() };
    for (command, args) in &multi.queued {
        need.add(core, client.db, command, &args.iter().map(Vec::as_slice).collect::<Vec<_>>())?;
    }
    // Later writes may overwrite earlier ones, so only the peak is known.
    Need { replaced: need.data, ..need }.reserve(core)
}

/// Checks that the indexes have room for a write to a hash, after the earlier writes of its script
/// or transaction. Otherwise it would be acknowledged, but missing from queries.
pub(crate) fn indexing(core: &mut Core, db: usize, command: &Command, args: &[&[u8]]) -> Reserved {
    let applies = command.group == Group::Hash
        && command.flags.has(Flags::DENYOOM)
        && core.memory.resident.limit().is_some();
    let Some(&key) = args.get(1).filter(|_| applies) else { return Ok(()) };
    let (key, contents) = ((db, key), Contents::Fields(args));
    let Ok(bound @ 1..) = core.search.growth(key, contents, &|_| true) else { return Ok(()) };
    let before = core.unit.growth.index_bytes_max;
    let mut after = before + bound + DOCUMENT_BYTES * core.search.overlap();
    let fits = |bytes: usize| account::has_room_to_index(bytes + INDEX_STEP_BYTES);
    if before / INDEX_STEP_BYTES < after / INDEX_STEP_BYTES && !fits(after) {
        // The bound is loose. Only indexing shows what the earlier writes take.
        search::follow(core);
        after = core.search.growth(key, contents, &fits).map_err(indexing_refusal)?;
    }
    core.unit.growth.index_bytes_max = after;
    Ok(())
}

fn indexing_refusal(bytes: usize) -> CommandError {
    CommandError::text(format!(
        "OOM Indexing the key needs at least {} MiB, which the node does not have. Split the \
         document, or add memory.",
        bytes.div_ceil(1 << 20)
    ))
}

fn reply_refusal(bytes: usize) -> CommandError {
    CommandError::text(format!(
        "OOM The reply of {} MiB would exceed 'maxmemory-clients'. Remove less at once, or raise \
         that limit.",
        bytes.div_ceil(1 << 20)
    ))
}

impl Ctx<'_> {
    /// Begins to reserve memory for this command.
    pub(crate) fn reservation(&self) -> Reservation {
        if !self.is_replay() {
            Reservation::new(self.core)
        } else if self.origin == Origin::Load && self.client != self.core.loader_client {
            Reservation::for_import(self.core)
        } else {
            Reservation::for_replay(self.core)
        }
    }

    /// The same for a page of a scan, whose reply must not close the client.
    pub(crate) fn page_reservation(&self) -> Reservation {
        self.reservation().at_most(self.reply_bytes_max())
    }

    /// Reserves for a write to a string of `len` bytes that reaches up to `end`.
    #[inline]
    pub(crate) fn reserve_string(&self, key: &[u8], len: usize, end: usize) -> Reserved {
        if len.max(end) <= UNCHECKED_BYTES {
            return Ok(());
        }
        let (growth, mut reservation) = (end.saturating_sub(len), self.reservation());
        reservation.take(growth + self.core.store.bytes_to_copy(self.db, key).unwrap_or(0))?;
        reservation.keep(growth)
    }

    /// Reserves for a replayed command that might report a failure as a part of its reply, or go
    /// on after it. The replay fails in any case.
    pub(crate) fn reserve_replayed(&mut self, bytes: usize) -> Reserved {
        let reserved = self.reservation().take(bytes);
        reserved.inspect_err(|error| self.core.replication.nested_failure = Some(error.clone()))
    }

    /// Checks that a result of this size may take the place of a key's value.
    pub(crate) fn keep_result(
        &self,
        reservation: &mut Reservation,
        target: &[u8],
        bytes: usize,
    ) -> Reserved {
        let replaced = self.core.store.entry_bytes(self.db, target).unwrap_or(0);
        reservation.keep(bytes.saturating_sub(replaced))
    }

    /// Reserves `bytes` for a value that gets this key, and what the indexes take for it.
    pub(crate) fn reserve_arrival(
        &self,
        key: (usize, &[u8]),
        value: &Value,
        bytes: usize,
    ) -> Reserved {
        if self.is_replay() {
            return Ok(());
        }
        let replaced = self.core.store.entry_bytes(key.0, key.1).unwrap_or(0);
        let need = Need { data: bytes, replaced, ..Need::default() };
        need.reserve(self.core)?;
        need.check_indexing(self.core, key, Contents::Value(value))
    }

    /// Like [`Ctx::reserve_arrival`], for the value of a key that is renamed or moved.
    pub(crate) fn reserve_move(&self, source: &[u8], target: (usize, &[u8])) -> Reserved {
        let store = self.core.search.is_used().then_some(&self.core.store);
        let stored = store.and_then(|store| store.stored_key(self.db, source));
        stored.map_or(Ok(()), |stored| self.reserve_arrival(target, &stored.value(), 0))
    }

    /// A larger buffer for the reply would close the client.
    pub(crate) fn reply_bytes_max(&self) -> usize {
        let is_bounded = !self.is_replay()
            && self.core.scripts.running.is_none()
            && self.core.clients.get(self.client).is_some_and(|client| !client.no_evict);
        self.core.memory.client_bytes_max.filter(|_| is_bounded).unwrap_or(usize::MAX)
    }

    /// The key's value, if it is large enough to need [`Ctx::reserve_removal`]. This is no access.
    pub(crate) fn large_value(&self, key: &[u8]) -> Option<&Value> {
        self.core.store.entry_bytes(self.db, key).filter(|bytes| *bytes > UNCHECKED_BYTES)?;
        self.core.store.peek(self.db, key, self.now_ms)
    }

    /// Reserves for elements of these lengths that are removed and returned, and held in `copies`
    /// places meanwhile. They would be lost if their reply closed the client.
    pub(crate) fn reserve_removal(
        &self,
        lengths: impl Iterator<Item = usize>,
        copies: usize,
    ) -> Reserved {
        let (count, bytes) = lengths.fold((0, 0), |(count, bytes), len| (count + 1, bytes + len));
        let reply_bytes = bytes + FRAMING_BYTES * count;
        // The earlier replies of a transaction share the buffer.
        let earlier_bytes = self.reply.len();
        if self.is_replay() || earlier_bytes + reply_bytes <= UNCHECKED_BYTES {
            return Ok(());
        }
        // A reply's buffer doubles as it grows.
        let buffer_bytes = if count > 1 { 2 * reply_bytes } else { reply_bytes };
        if 2 * earlier_bytes + buffer_bytes > self.reply_bytes_max() {
            return Err(reply_refusal(earlier_bytes + reply_bytes));
        }
        let in_lua =
            usize::from(self.core.scripts.running.is_some()) * LUA_BYTES_PER_BYTE * reply_bytes;
        self.reservation().take(buffer_bytes + in_lua + copies * (bytes + ELEMENT_BYTES * count))
    }
}
