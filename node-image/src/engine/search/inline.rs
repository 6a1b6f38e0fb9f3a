//! Runs a client's search command: at once if this node has every slot and the work is short, and
//! otherwise on a coordinator's thread. A transaction, a script and a replayed command cannot wait,
//! so they run at once or not at all.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_search::{Call, Cluster, Job, MayAccess, Request, Response, coordinate};
use holdfast_types::Error;
use holdfast_wire::id::NodeId;
use holdfast_wire::resp::ReplyBuf;
use holdfast_wire::slot::{SLOTS, SlotSet};

use super::jobs::{self, FEW_ROWS, SMALL_JOB_BYTES};
use super::remote::Remote;
use super::threads::COORDINATORS_MAX;
use super::{definitions, query_size};
use crate::config::allocator::stays_below;
use crate::engine::core::Core;
use crate::engine::dispatch::context::{Ctx, Origin, Outcome};
use crate::engine::dispatch::write_lease;
use crate::engine::keyspace::memory::account;
use crate::engine::replication::refusal;
use crate::messages::reply::CommandError;
use crate::messages::{ToCore, WriteReply};

/// How long a command may hold up the other clients.
const TIME_MAX: Duration = Duration::from_millis(1);

/// How long a transaction or a script holds them up for a backfill.
const BACKFILL_TIME_MAX: Duration = Duration::from_millis(100);

const NEEDS_OTHER_SHARDS: CommandError = CommandError::new(
    "CROSSSLOT A search command in a transaction or a script needs every slot on this node; send \
     it by itself, or use standalone mode",
);

const NO_LEASE: CommandError =
    CommandError::new("TRYAGAIN This primary cannot confirm that it has every acknowledged write");

/// A job that took too long for the command thread. The coordinator asks for it again.
pub(super) type Unfinished = (Request, Job);

/// The handler of the commands of `holdfast-search`.
pub(crate) fn run(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    // No index is started for this, which during a load would slow it down.
    if ctx.is_replay()
        && let Some(change) = ctx.core.search_catalog().replay(ctx.db, args).transpose()
    {
        match change {
            Ok(change) => definitions::merge(ctx.core, ctx.origin, &change),
            // Only another server logs these. What it supports beyond us must not cost its keys.
            Err(error) => tracing::warn!("Skipped '{}': {}.", refusal::summary(args), error.0),
        }
        ctx.reply.ok();
        return Ok(Outcome::Done);
    }
    let core = &*ctx.core;
    let can_wait = !ctx.in_exec && !ctx.is_replay() && core.scripts.running.is_none();
    let has_every_slot =
        !core.is_sharded() || jobs::served(core, false).is_ok_and(|slots| slots.len() == SLOTS);
    let is_alone = ctx.is_replay() || has_every_slot && write_lease::has_lease(core);
    if !is_alone && !can_wait {
        return Err(if has_every_slot { NO_LEASE } else { NEEDS_OTHER_SHARDS });
    }
    let is_large = !ctx.command.is_write() && reserve_query(ctx, args)?;
    let (mut call, mut unfinished) = (call(ctx, args), None);
    // A pipeline can take long for few rows, and another thread may hold the cursors.
    let may_take_long =
        matches!(ctx.command.name, "ft.aggregate" | "ft.hybrid" | "ft.profile" | "ft.cursor");
    if is_alone && !(can_wait && (may_take_long || is_large)) {
        let (core, origin, began) = (&mut *ctx.core, ctx.origin, Instant::now());
        let mut node =
            Alone { core, origin, began, can_wait, is_cut_short: false, unfinished: None };
        let reply = coordinate(&mut call, &mut node);
        if !node.is_cut_short {
            ctx.reply.raw(&reply.map_err(|error| CommandError(error.0))?);
            return Ok(Outcome::Done);
        }
        unfinished = node.unfinished;
    }
    let reads_copy = ctx.core.clients.get(ctx.client).is_some_and(|client| client.is_reader);
    let (token, is_read, core) = (ctx.promise(), !ctx.command.is_write(), &mut *ctx.core);
    // A job would keep its rows while it waits for a thread, or for the jobs of others.
    let threads = &core.search.threads;
    let may_wait = |job: &Job| {
        !threads.has_backlog() && (job.heap_bytes() <= SMALL_JOB_BYTES || !threads.is_busy())
    };
    let unfinished = unfinished.filter(|(_, job)| !is_read || may_wait(job));
    core.search.threads.free_bytes = account::steady_bytes(core);
    let (mut cluster, to_core) = (Remote::new(core, unfinished, reads_copy), core.to_core.clone());
    if is_read {
        core.search.coordinated.push((token, cluster.make_cancellable()));
    }
    core.search.threads.coordinate(is_large, move || {
        let reply = catch_unwind(AssertUnwindSafe(|| coordinate(&mut call, &mut cluster)));
        let reply = match reply.unwrap_or(Err(Error::new("ERR Internal error; see the log"))) {
            // The next query has this one's share of the memory by now, so the reply is not copied.
            Ok(mut reply) => {
                reply.shrink_to_fit();
                let write = |out: &mut ReplyBuf| *out = ReplyBuf::from_bytes(reply, out.protocol());
                Ok(Box::new(write) as WriteReply)
            }
            Err(error) => Err(CommandError(error.0)),
        };
        to_core.send(ToCore::Answer { token, reply });
    });
    Ok(Outcome::Promised(token))
}

/// Refuses a query that can never fit, or has no room to wait. Returns whether it is too large for
/// every coordinator to have one.
fn reserve_query(ctx: &Ctx<'_>, args: &[&[u8]]) -> Result<bool, CommandError> {
    let (bytes, left) = (query_size::estimate(args), account::steady_bytes(ctx.core));
    let is_large = bytes > (left / 2 / COORDINATORS_MAX).max(account::UNCHECKED_BYTES);
    let waiting = args.iter().map(|arg| arg.len()).sum();
    if is_large && (bytes > left || !stays_below(account::hard_bytes(ctx.core), waiting)) {
        return Err(ctx.reservation().refusal(bytes));
    }
    Ok(is_large)
}

fn call(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Call {
    let (db, command, core) = (ctx.db, ctx.command, &mut *ctx.core);
    let user = core.clients.get(ctx.client).map(|client| Arc::clone(&client.user));
    let may_access: MayAccess = match user.filter(|user| !user.is_unrestricted()) {
        Some(user) if ctx.origin == Origin::Client => {
            let args: Vec<Vec<u8>> = args.iter().take(2).map(|arg| arg.to_vec()).collect();
            Box::new(move |prefix, writes| {
                let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
                user.covers_prefix(db, (command, &args), prefix, writes)
            })
        }
        _ => Box::new(|_, _| true),
    };
    // Every replica of another server must make the same entries of its commands.
    let nonce = if ctx.origin == Origin::Client { core.store.random().next_u64() } else { 0 };
    let state = (core.search_catalog().clone(), core.search.cursors.clone());
    let mut limits = super::limits(core);
    limits.timeout_ms *= u64::from(ctx.origin == Origin::Client);
    if ctx.is_replay() {
        limits.default_dialect = limits.default_dialect.max(1);
    }
    let mut call = Call::new((db, ctx.reply.protocol(), may_access), args, limits, state, nonce);
    if ctx.core.is_stream(ctx.client) {
        call.hide_shards();
    }
    call
}

/// A cluster of this node alone, which answers on the command thread.
struct Alone<'a> {
    core: &'a mut Core,
    origin: Origin,
    began: Instant,
    can_wait: bool,
    is_cut_short: bool,
    unfinished: Option<Unfinished>,
}

impl Alone<'_> {
    fn time_for(&self, job: &Job, wait: Duration) -> Duration {
        let waits = job.backfill_percent(&self.core.search.indexes).is_some();
        if waits && self.origin == Origin::Client { wait.min(BACKFILL_TIME_MAX) } else { wait }
    }

    fn answer(&mut self, request: Request) -> Response {
        let (began, wait) = (Instant::now(), Duration::from_millis(request.wait_ms()));
        let (mut job, served) = (Job::new(request.clone()), SlotSet::full());
        if self.origin != Origin::Client {
            // A replayed command must not time out, and nothing else runs that would end a pause.
            self.core.search.indexes.set_paused(false);
        }
        loop {
            match jobs::run_step(self.core, &mut job, &served, self.origin) {
                Some(response) if self.can_wait && response.needs_room() => break,
                Some(response) if !self.can_wait || response.row_count() <= FEW_ROWS => {
                    return response;
                }
                Some(_) => break,
                None if self.can_wait && job.is_long() && began.elapsed() >= TIME_MAX => {
                    self.unfinished = Some((request, job));
                    break;
                }
                None if job.is_long() && began.elapsed() >= self.time_for(&job, wait) => {
                    return Response::failed(job.timeout(&self.core.search.indexes));
                }
                None => {}
            }
            let bytes_max = super::limits(self.core).bytes_max;
            if job.heap_bytes() > bytes_max {
                return Response::failed(holdfast_search::too_large(bytes_max));
            }
        }
        self.is_cut_short = true;
        Response::failed(Error::new("TRYAGAIN"))
    }
}

impl Cluster for Alone<'_> {
    fn own_id(&self) -> NodeId {
        self.core.routing.my_id
    }

    fn nodes(&self) -> Vec<(NodeId, SlotSet)> {
        vec![(self.own_id(), SlotSet::full())]
    }

    fn exchange(&mut self, requests: Vec<(NodeId, Request)>) -> Vec<Response> {
        requests.into_iter().map(|(_, request)| self.answer(request)).collect()
    }

    fn pause(&mut self, _: u64) -> bool {
        false
    }

    fn elapsed_ms(&self) -> f64 {
        self.began.elapsed().as_secs_f64() * 1000.0
    }

    fn now_ms(&self) -> i64 {
        if self.origin == Origin::Client { self.core.now_ms } else { 0 }
    }
}
