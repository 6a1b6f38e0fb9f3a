//! The fast path for plain commands: GET, SET, HSET and all others that only read or write the keys
//! named in their arguments.
//!
//! ```text
//!   plain command, fast path open  ──> per-request checks ──> run
//!   anything else                  ──> all checks ──────────> run; the fast path is re-evaluated
//! ```
//! Most inputs of admission (users, pauses, roles, disk errors, transactions) cannot change while
//! only plain commands of one client run. They are evaluated once per pipeline. ACLs, routing,
//! memory and backpressure are checked for each request. Both sets come from `checks/list.rs`. A
//! request that fails here takes the slow path, which produces its error or redirect.

use std::time::Instant;

use holdfast_store::store::LOOK_AHEAD_MAX;
use holdfast_wire::resp::ReplyBuf;
use holdfast_wire::slot::{Slot, key_slot};

use super::context::{Ctx, Origin, Outcome};
use super::spec::Command;
use super::{Call, checks, exhaustion, finish, keys, settle};
use crate::engine::clients::{Client, ClientId, ClientKind, ReplyMode};
use crate::engine::core::Core;
use crate::engine::idle;
use crate::engine::keyspace::eviction;
use crate::engine::stats::latency::Latency;

/// What is known about one client's pipeline.
pub(super) struct FastPath {
    state: State,
    /// The client's database.
    db: usize,
    /// The client, if its user lacks some permission.
    restricted: Option<ClientId>,
    /// Nobody reads the effect log.
    unread: bool,
    /// When the last command finished, or the fast path was opened.
    clock: Option<Instant>,
    last: Option<&'static Command>,
    /// Commands run but not yet added to the client's command count.
    ran: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Unknown,
    Open,
    Closed,
}

/// How a plain command ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Passed {
    /// It must take the slow path.
    No,
    /// It ran, and the cached admission state is still valid.
    Yes,
    /// It ran, and the client may have to wait.
    CheckClient,
}

impl FastPath {
    /// Starts with the admission state not yet evaluated.
    pub(super) fn new() -> Self {
        FastPath {
            state: State::Unknown,
            db: 0,
            restricted: None,
            unread: false,
            clock: None,
            last: None,
            ran: 0,
        }
    }

    /// Call before anything else runs, or when the batch ends: admission must be evaluated again.
    pub(super) fn leave(&mut self, core: &mut Core, id: ClientId) {
        self.state = State::Unknown;
        self.report_last(core, id);
    }

    fn report_last(&mut self, core: &mut Core, id: ClientId) {
        if let (Some(last), Some(client)) = (self.last.take(), core.clients.get_mut(id)) {
            client.last_command = Some(last);
            client.commands += std::mem::take(&mut self.ran);
        }
    }

    fn is_open(&mut self, core: &mut Core, id: ClientId) -> bool {
        if self.state == State::Unknown {
            self.state = State::Closed;
            idle::note_use(core);
            core.bound_tracking_table();
            let Some(client) = core.clients.get(id) else { return false };
            if checks::are_idle(core, client) && needs_no_extras(core, client) {
                self.state = State::Open;
                self.db = client.db;
                self.restricted = (!client.user.is_unrestricted()).then_some(id);
                self.unread = !is_log_read(core);
                self.clock = Some(Instant::now());
            }
        }
        self.state == State::Open
    }

    /// Runs a request of so many bytes if it is a plain command and passes all checks.
    pub(super) fn pass(
        &mut self,
        core: &mut Core,
        id: ClientId,
        (args, bytes): (&[&[u8]], usize),
        reply: &mut ReplyBuf,
    ) -> Passed {
        let Some(command) = args.first().and_then(|name| core.commands.find(name)) else {
            self.leave(core, id);
            return Passed::No;
        };
        if !command.is_plain {
            self.leave(core, id);
            return Passed::No;
        }
        if !command.arity_fits(args.len()) || !self.is_open(core, id) {
            self.report_last(core, id);
            return Passed::No;
        }
        let Self { db, restricted, .. } = *self;
        let mut request = PlainRequest { command, args, bytes, db, restricted, slot: None, reply };
        if !checks::pass_plain(core, &mut request) {
            self.report_last(core, id);
            return Passed::No;
        }
        self.last = Some(command);
        self.ran += 1;
        core.current_slot = request.slot;
        self.run(core, id, command, args, reply)
    }

    fn run(
        &mut self,
        core: &mut Core,
        id: ClientId,
        command: &'static Command,
        args: &[&[u8]],
        reply: &mut ReplyBuf,
    ) -> Passed {
        let before = (reply.mark(), reply.len());
        let (db, now_ms, origin) = (self.db, core.now_ms, Origin::Client);
        core.effects_unread = self.unread;
        let work_began = core.latency.work_time();
        let result = (command.handler)(
            &mut Ctx {
                core,
                reply,
                client: id,
                db,
                now_ms,
                command,
                args,
                origin,
                in_exec: false,
                woken: false,
            },
            args,
        );
        core.collect_expired();
        core.effects_unread = false;
        let over = Instant::now();
        let began = self.clock.replace(over).unwrap_or(over);
        let took = Latency::took(work_began, over.duration_since(began));
        let call = Call { id, db, command, origin, in_exec: false, woken: false };
        let outcome = settle(core, call, args, result, took, before, reply);
        let is_done = outcome == Outcome::Done;
        if finish(core, id, db, command, args, outcome, reply) || !is_done {
            self.leave(core, id);
            return Passed::CheckClient;
        }
        Passed::Yes
    }
}

/// A plain command, as the per-request checks see it.
pub(super) struct PlainRequest<'a> {
    pub(super) command: &'static Command,
    pub(super) args: &'a [&'a [u8]],
    /// Its size in the input.
    pub(super) bytes: usize,
    pub(super) db: usize,
    /// The client, if its user lacks some permission.
    pub(super) restricted: Option<ClientId>,
    /// The slot of its keys, set by [`PlainRequest::find_slot`].
    pub(super) slot: Option<Slot>,
    pub(super) reply: &'a mut ReplyBuf,
}

impl PlainRequest<'_> {
    /// Finds the slot of the keys. False unless this node serves it and is not migrating it.
    #[inline]
    pub(super) fn find_slot(&mut self, core: &mut Core) -> bool {
        let Some(first) = self.command.first_key().and_then(|at| self.args.get(at)) else {
            return false;
        };
        self.slot = core.store.attend(first);
        let Some(slot) = self.slot else { return true };
        core.routing.serves(slot)
            && (self.command.has_one_key()
                || core.standalone.is_on()
                || are_in(core, self.db, slot, self.command, self.args))
    }

    /// Evicts keys if necessary. False if the command needs memory and there is none. Pushes that
    /// the eviction caused go before the reply.
    #[inline]
    pub(super) fn make_room(&mut self, core: &mut Core) -> bool {
        let is_short = eviction::is_short(core);
        if !core.executing.pushed.is_empty() {
            self.reply.raw(&std::mem::take(&mut core.executing.pushed));
        }
        !is_short || !exhaustion::needs_memory(core, self.db, self.command, self.args)
    }
}

/// Whether all keys of a request are in this slot. If there are few, also prefetches them.
fn are_in(core: &mut Core, db: usize, slot: Slot, command: &Command, args: &[&[u8]]) -> bool {
    let mut few: [&[u8]; LOOK_AHEAD_MAX] = [&[]; LOOK_AHEAD_MAX];
    let mut count = 0;
    let whole = keys::visit(command, args, |at, _| {
        if let (Some(cell), Some(key)) = (few.get_mut(count), args.get(at)) {
            *cell = key;
        }
        count += 1;
    });
    // The slot is that of the first key.
    if count == 1 {
        return whole;
    }
    if let Some(few) = few.get(..count) {
        return whole && core.store.look_ahead_in(db, slot, few);
    }
    let mut is_here = whole;
    keys::visit(command, args, |at, _| {
        is_here &= args.get(at).is_some_and(|key| key_slot(key) == slot);
    });
    is_here
}

/// Whether the effect log has a reader, or one may later ask for the part written now: the AOF,
/// replicas, recent replicas (or nodes that recently shared this node's primary), or anything
/// waiting for the first write. A new reader starts at the end of the log, so without a reader
/// effects only need to be counted, not written.
pub(super) fn is_log_read(core: &Core) -> bool {
    core.persistence.reads_log()
        || core.durability.applies()
        || core.config.yes(crate::config::Name::HoldfastLogMarks)
        || core.replication.keeps_backlog(core.now_ms, &core.config)
        || core.migrations.exports.is_any()
}

/// True if the request needs none of the work that only the slow path does around a command, such
/// as MONITOR output, client tracking, suppressed replies and renamed commands. Conditions that
/// refuse or delay a request do not belong here, but in `checks/list.rs`.
fn needs_no_extras(core: &Core, client: &Client) -> bool {
    client.kind == ClientKind::Normal
        && client.is_connected()
        && client.tracking.is_none()
        && !client.asking
        && client.reply_mode == ReplyMode::On
        && core.executing.id == Some(client.id)
        && core.monitors.is_empty()
        && !core.config.renamed.concerns_plain()
        && !core.tracking.is_too_large()
}
