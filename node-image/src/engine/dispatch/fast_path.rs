//! The quick way of plain commands: GET, SET, HSET and all others that do nothing but read or
//! write keys which their words name.
//!
//! ```text
//!   plain command, lane open  ──────────────────────────> run
//!   anything else             ──> all that checks.rs asks ──> run; the lane is looked at anew
//! ```
//! Much of what decides whether a request may run cannot change while only plain commands of one
//! client run: users, pauses, roles, limits, files, transactions. It is asked once for a pipeline,
//! and the lane is open when no answer concerns a plain command. What may differ from one to the
//! next (its words, its keys' slot) is asked each time; where the answer is not the usual one, the
//! request goes the long way and gets its error or its redirection there.
//!
//! Not known here: what commands do.

use std::time::Instant;

use holdfast_store::store::LOOK_AHEAD_MAX;
use holdfast_wire::resp::{Protocol, ReplyBuf};
use holdfast_wire::slot::{Slot, key_slot};

use super::context::{Ctx, Origin, Outcome};
use super::spec::{Command, Flags};
use super::{Call, backpressure, checks, finish, keys, settle};
use crate::config::Name;
use crate::engine::clients::{Client, ClientId, ClientKind, ReplyMode};
use crate::engine::core::Core;
use crate::engine::keyspace::eviction;
use crate::engine::persistence::{self, snapshot};

/// What is known about the way of one client's pipeline.
pub(super) struct FastPath {
    state: State,
    /// The client's database.
    db: usize,
    /// The number of this node in the table of slots.
    own: Option<u16>,
    /// Nobody reads the effect log.
    unread: bool,
    /// When the last command was over, or the lane was opened.
    clock: Option<Instant>,
    last: Option<&'static Command>,
    /// Commands that the client has not been told of.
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
    /// It is not for the lane.
    No,
    /// It ran, and all is as it was.
    Yes,
    /// It ran, and the client may have to wait.
    Look,
}

impl FastPath {
    /// Nothing is known yet.
    pub(super) fn new() -> Self {
        FastPath {
            state: State::Unknown,
            db: 0,
            own: None,
            unread: false,
            clock: None,
            last: None,
            ran: 0,
        }
    }

    /// Something else runs, or nothing more: what holds must be asked again.
    pub(super) fn leave(&mut self, core: &mut Core, id: ClientId) {
        self.state = State::Unknown;
        self.tell_last(core, id);
    }

    fn tell_last(&mut self, core: &mut Core, id: ClientId) {
        if let (Some(last), Some(client)) = (self.last.take(), core.clients.get_mut(id)) {
            client.last_command = Some(last);
            client.commands += std::mem::take(&mut self.ran);
        }
    }

    fn is_open(&mut self, core: &mut Core, id: ClientId) -> bool {
        if self.state == State::Unknown {
            self.state = State::Closed;
            core.bound_tracking_table();
            let Some(client) = core.clients.get(id) else { return false };
            if is_quiet(core, client) && is_free(core, client) {
                self.state = State::Open;
                self.db = client.db;
                self.own = if core.is_cluster() { core.routing.own_number() } else { None };
                self.unread = !is_log_read(core);
                self.clock = Some(Instant::now());
            }
        }
        self.state == State::Open
    }

    /// Runs a request if it is a plain command and nothing speaks against it.
    pub(super) fn pass(
        &mut self,
        core: &mut Core,
        id: ClientId,
        args: &[&[u8]],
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
        let is_free = command.arity_fits(args.len())
            && self.is_open(core, id)
            && (command.has_one_key() || !core.migrations.exports.is_any())
            && !snapshot::is_crowded(core)
            && has_memory(core, command, reply)
            && !backpressure::must_copy(core, self.db, command, args);
        let slot = if is_free { self.slot_of(core, command, args) } else { Err(NeedsSlowPath) };
        let Ok(slot) = slot else {
            self.tell_last(core, id);
            return Passed::No;
        };
        self.last = Some(command);
        self.ran += 1;
        core.current_slot = slot;
        self.run(core, id, command, args, reply)
    }

    /// The slot of a request's keys, which is served here.
    fn slot_of(
        &self,
        core: &mut Core,
        command: &Command,
        args: &[&[u8]],
    ) -> Result<Option<Slot>, NeedsSlowPath> {
        let first = command.first_key().and_then(|at| args.get(at)).ok_or(NeedsSlowPath)?;
        let Some(slot) = core.store.attend(first) else { return Ok(None) };
        let routing = &core.routing;
        let mut is_here = self.own.is_some()
            && routing.owner_number(slot) == self.own
            && routing.migrating_to(slot).is_none();
        if is_here && !command.has_one_key() {
            is_here = self.are_in(core, slot, command, args);
        }
        if is_here { Ok(Some(slot)) } else { Err(NeedsSlowPath) }
    }

    /// Whether all keys of a request are in a slot; if they are few, they come into the cache.
    fn are_in(&self, core: &mut Core, slot: Slot, command: &Command, args: &[&[u8]]) -> bool {
        let mut few: [&[u8]; LOOK_AHEAD_MAX] = [&[]; LOOK_AHEAD_MAX];
        let mut count = 0;
        let whole = keys::visit(command, args, |at, _| {
            if let (Some(place), Some(key)) = (few.get_mut(count), args.get(at)) {
                *place = key;
            }
            count += 1;
        });
        // The slot is that of the first key.
        if count == 1 {
            return whole;
        }
        if let Some(few) = few.get(..count) {
            return whole && core.store.look_ahead_in(self.db, slot, few);
        }
        let mut is_here = whole;
        keys::visit(command, args, |at, _| {
            is_here &= args.get(at).is_some_and(|key| key_slot(key) == slot);
        });
        is_here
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
        core.effects_unread = false;
        core.collect_expired();
        let over = Instant::now();
        let began = self.clock.replace(over).unwrap_or(over);
        let took = core.latency.took(work_began, over.duration_since(began));
        let call = Call { id, db, command, origin, in_exec: false, woken: false };
        let outcome = settle(core, call, args, result, took, before, reply);
        let is_done = outcome == Outcome::Done;
        if finish(core, id, db, command, args, outcome, reply) || !is_done {
            self.leave(core, id);
            return Passed::Look;
        }
        Passed::Yes
    }
}

/// Whether there is memory for a command; keys may have to go for it. What that has brought about
/// comes before the reply.
fn has_memory(core: &mut Core, command: &Command, reply: &mut ReplyBuf) -> bool {
    if core.memory.limit == 0 {
        return true;
    }
    let is_short = eviction::is_short(core);
    if !core.pushed_to_executing.is_empty() {
        reply.raw(&std::mem::take(&mut core.pushed_to_executing));
    }
    !is_short || !command.flags.has(Flags::DENYOOM)
}

/// The request has to be looked at with care.
struct NeedsSlowPath;

/// Whether the node is in a state in which plain commands of ordinary clients just run.
fn is_quiet(core: &Core, client: &Client) -> bool {
    core.scripts.running.is_none()
        && core.monitors.is_empty()
        && core.shared.stats.loading.get() == 0
        && core.config.int(Name::MinReplicasToWrite) == 0
        && !core.replication.is_replica()
        && !core.config.renamed.concerns_plain()
        && persistence::refuse_write(core).is_none()
        && core.pauses.stops(core.now_ms).is_none()
        && core.migrations.locks.is_empty()
        && !persistence::holds_writers(core)
        && core.migrations.exports.lets_pass(core.now_ms)
        && !core.tracking.is_too_large()
        && (!core.is_cluster() || (core.routing.ok && !core.routing.lame))
        && checks::is_admitted(core, client)
}

/// Whether somebody reads the effect log, or may come and ask for the part that is written now: a
/// file, replicas, those that this node had (or followed a primary with) not long ago, and whoever
/// waits for the first sign of data. A reader that comes later begins behind what was written
/// before, so what nobody reads need not be written, only counted.
fn is_log_read(core: &Core) -> bool {
    core.persistence.reads_log()
        || core.replication.keeps_backlog(core.now_ms, &core.config)
        || core.migrations.exports.is_any()
}

/// Whether the client is in no state that changes what a plain command means to it.
fn is_free(core: &Core, client: &Client) -> bool {
    client.kind == ClientKind::Normal
        && client.socket.is_some()
        && client.multi.is_none()
        && client.tracking.is_none()
        && !client.asking
        && client.reply_mode == ReplyMode::On
        && client.user.is_unrestricted()
        && (client.protocol != Protocol::Resp2 || client.subscriptions.is_empty())
        && core.executing == Some(client.id)
}
