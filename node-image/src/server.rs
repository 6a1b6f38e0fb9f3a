//! The event loop of the command thread. It owns the poll, and accepts, reads and writes clients.
//!
//! One turn of the loop:
//!
//! ```text
//!   wait -> mailbox -> sockets -> resumed clients -> timers -> end of turn -> replies
//! ```
//!
//! At the end of a turn, the append-only file, the replicas and slot migrations read the effect
//! log. Only then do the turn's replies leave, so one write and one fsync serve all clients of the
//! turn. After a short write, a turn without sockets sends those replies (`await_write`).
//!
//! Sockets are edge-triggered. A client that was not read to the end is put on a list, and is read
//! again in the next turn. [`crate::net::tokens`] assigns the poll tokens.

pub(crate) mod accept;
pub(crate) mod busy_script;
mod cron;
mod gateway_links;
mod output;
mod postponed;
mod send_budget;
pub(crate) mod socket;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use mio::{Events, Poll};

use crate::base::clock::unix_ms;
use crate::engine::acl::mounted;
use crate::engine::clients::{ClientId, turns};
use crate::engine::core::Core;
use crate::engine::dispatch::{self, write_lease};
use crate::engine::keyspace::{defrag, eviction};
use crate::engine::persistence::{self, disk_events, snapshot};
use crate::engine::stats::hot_keys;
use crate::engine::stats::latency::Stopwatch;
use crate::engine::{
    cluster, durability, gateway, idle, migration, replication, search, shutdown, time_budget,
};
use crate::messages::ToCore;
use crate::net::io_threads::{Connection, Ready};
use crate::net::tokens::{CLIENT_TOKENS, GATEWAY_TOKENS, LISTENERS, REPLICATION_TOKENS};

/// Bytes that one read asks for.
const READ_BYTES: usize = 64 * 1024;

/// Bytes of large strings that one turn copies for commands waiting to modify them.
const COPY_BYTES: usize = 2 * 1024 * 1024;

/// How long the sockets may go unserved while the disk thread writes.
const WRITE_WAIT_MS: u64 = 1;

/// The command thread's event loop.
pub struct EventLoop {
    poll: Poll,
    events: Events,
    /// Connections for which an I/O thread has an event.
    reported: Vec<Arc<Connection>>,
    /// The events of this turn, from both sources.
    ready: Vec<Ready>,
    mailbox: Receiver<ToCore>,
    scratch: Box<[u8]>,
    /// Clients that were read in this turn, and whose requests have yet to run.
    group: Vec<ClientId>,
    /// Clients for which an earlier turn was too full.
    postponed: VecDeque<ClientId>,
    /// A listener may have more connections than the last turn accepted.
    to_accept: bool,
    next_tick_ms: i64,
    next_second_ms: i64,
    /// When memory and slots were last measured.
    measured_ms: i64,
    next_check_ms: i64,
    /// Index of the client whose buffers are checked next.
    next_tidied: usize,
}

impl EventLoop {
    /// A loop without listeners.
    pub fn new(poll: Poll, mailbox: Receiver<ToCore>) -> Self {
        EventLoop {
            poll,
            events: Events::with_capacity(1024),
            reported: Vec::new(),
            ready: Vec::new(),
            mailbox,
            scratch: vec![0; READ_BYTES].into_boxed_slice(),
            group: Vec::new(),
            postponed: VecDeque::new(),
            to_accept: false,
            next_tick_ms: 0,
            next_second_ms: 0,
            measured_ms: 0,
            next_check_ms: 0,
            next_tidied: 0,
        }
    }

    /// Runs until the node shuts down. Returns the exit code.
    pub(crate) fn run(&mut self, core: &mut Core) -> u8 {
        loop {
            self.turn(core, None);
            if let Some(message) = self.await_write(core) {
                self.work(core, Some(message), false);
            }
            if let Some(code) = core.exit_code {
                // Do not accept connections that would never be served.
                core.listeners.clear();
                self.flush_before_exit(core);
                gateway_links::finish(core);
                core.standalone.finish();
                return code;
            }
        }
    }

    /// Runs one turn. Waits for events until the next deadline, and at most `wait_ms`.
    pub fn turn(&mut self, core: &mut Core, wait_ms: Option<u64>) {
        core.serve_while_busy = busy_script::serve_others;
        let (mut wait, mut first) = (self.may_wait(core, wait_ms), None);
        if !wait.is_zero() {
            core.to_core.set_awake(false);
            first = self.mailbox.try_recv().ok();
            wait = if first.is_some() { Duration::ZERO } else { wait };
        }
        if let Err(error) = self.poll.poll(&mut self.events, Some(wait))
            && error.kind() != std::io::ErrorKind::Interrupted
        {
            tracing::warn!("failed to wait for events: {error}");
        }
        core.to_core.set_awake(true);
        self.work(core, first, true);
    }

    /// After a turn with a short AOF write, waits for the disk thread instead of the sockets. New
    /// requests could not be answered before that write anyway. So they share the next write, and
    /// the next send to each replica (group commit).
    fn await_write(&mut self, core: &Core) -> Option<ToCore> {
        if core.exit_code.is_some() || !persistence::held_output::awaits_short_write(core) {
            return None;
        }
        let deadline = Instant::now() + self.may_wait(core, Some(WRITE_WAIT_MS));
        loop {
            let left = deadline.checked_duration_since(Instant::now())?;
            match core.to_core.await_own(&self.mailbox, left) {
                Some(ToCore::Io(ready)) => self.reported.extend(ready),
                Some(message) => return Some(message),
                None => {}
            }
        }
    }

    /// The part of a turn that follows the wait. If a message ended the wait, it is `first`.
    /// Without a poll, the replies that it releases leave before more requests are read.
    fn work(&mut self, core: &mut Core, first: Option<ToCore>, has_polled: bool) {
        let mut watch = Stopwatch::start(core.latency.counts_turns);
        core.begin_turn(unix_ms() as i64);
        self.read_mailbox(core, first);
        cluster::deliver_published(core);
        hot_keys::on_turn(core);
        write_lease::on_turn(core);
        watch.passed("mailbox");
        if has_polled {
            self.serve_sockets(core);
        }
        accept::route_held(core);
        watch.passed("sockets");
        if dispatch::unblock::has_room_for_deferred(core) {
            dispatch::unblock::serve_deferred(core);
        }
        self.resume_clients(core);
        dispatch::expire_blocked(core);
        watch.passed("resumed");
        if core.now_ms >= self.tick_due_ms(core) {
            self.tick(core);
            watch.passed("tick");
        }
        Self::end_turn(core, &mut watch);
        watch.stop(&core.shared.stats);
    }

    fn may_wait(&self, core: &Core, wait_ms: Option<u64>) -> Duration {
        let busy = core.has_queued_clients()
            || !self.reported.is_empty()
            || !self.postponed.is_empty() && !core.awaits_release()
            || dispatch::unblock::has_room_for_deferred(core)
            || self.to_accept
            || persistence::wants_turn(core)
            || snapshot::wants_turn(core)
            || replication::wants_turn(core)
            || migration::wants_turn(core)
            || eviction::wants_turn(core)
            || search::wants_turn(core)
            || core.pubsub.batches.has_more()
            || core.store.has_buried()
            || core.store.is_copying();
        if busy {
            return Duration::ZERO;
        }
        let now_ms = unix_ms() as i64;
        let due_ms =
            core.blocked.next_deadline_ms().unwrap_or(i64::MAX).min(self.tick_due_ms(core));
        let due_ms = due_ms.min(migration::recheck_ms(core)).min(core.memory.defrag.due_ms());
        let due_ms = due_ms.min(search::recheck_ms(core));
        let retry_ms =
            if snapshot::waits_for_time(core) { now_ms + time_budget::RETRY_MS } else { i64::MAX };
        let due_ms = due_ms.min(retry_ms);
        let left = u64::try_from(due_ms.saturating_sub(now_ms)).unwrap_or(0);
        let left = left.min(gateway::link::wait_ms(core)).min(core.hot_keys.wait_ms());
        Duration::from_millis(left.min(wait_ms.unwrap_or(u64::MAX)).min(1000))
    }

    fn read_mailbox(&mut self, core: &mut Core, first: Option<ToCore>) {
        for message in first.into_iter().chain(self.mailbox.try_iter()) {
            idle::on_message(core, &message);
            match message {
                ToCore::Bus(message) => cluster::on_message(core, message),
                ToCore::Disk(message) => disk_events::on_message(core, message),
                ToCore::Answer { token, reply } => core.answer(token, |out| match reply {
                    Ok(write) => write(out),
                    Err(error) => out.error(error.as_str()),
                }),
                ToCore::Mounted(change) => mounted::on_change(core, change),
                ToCore::Io(ready) => self.reported.extend(ready),
                ToCore::Signal { is_interrupt } => shutdown::on_signal(core, is_interrupt),
            }
            core.end_unit();
        }
    }

    fn serve_sockets(&mut self, core: &mut Core) {
        let mut ready = std::mem::take(&mut self.ready);
        // First, so that no request overtakes the EOF of the link to the primary.
        ready.extend(self.events.iter().map(Ready::of));
        ready.extend(self.reported.drain(..).filter_map(|one| one.take_event()));
        self.events.clear();
        self.serve_postponed(core);
        for id in core.take_unread() {
            if gateway::input::take_deferred(core, id) {
                gateway_links::run(core, id);
            } else {
                self.read_client(core, id, true);
            }
        }
        self.run_group(core);
        gateway_links::read_unread(core);
        if std::mem::take(&mut self.to_accept) {
            self.accept_all(core);
        }
        for Ready { token, readable, writable, ends } in ready.drain(..) {
            match token.0 {
                0 => {}
                at if LISTENERS.contains(&at) => self.accept_all(core),
                at if REPLICATION_TOKENS.contains(&at) => {
                    self.run_group(core);
                    replication::on_ready(core, token, readable, writable);
                    if ends {
                        // A request that follows the link's EOF must not see the link as up.
                        replication::read_some(core);
                    }
                    core.end_unit();
                }
                at if GATEWAY_TOKENS.contains(&at) => {
                    if readable {
                        self.run_group(core);
                        gateway_links::read(core, at - GATEWAY_TOKENS.start, ends);
                    }
                }
                at => {
                    let index = at - CLIENT_TOKENS.min(at);
                    let Some(id) = core.clients.at(index) else { continue };
                    // Beside a long script, a queued flush holds back even a BUSY reply.
                    if writable && core.clients.get(id).is_some_and(output::is_pending) {
                        core.want_flush(id);
                    }
                    if readable {
                        self.read_client(core, id, ends);
                    }
                }
            }
        }
        self.ready = ready;
        self.run_group(core);
        replication::read_some(core);
    }

    /// Resumes clients whose wait has ended.
    fn resume_clients(&mut self, core: &mut Core) {
        for id in core.take_resumable() {
            if !self.postpone(core, id) {
                socket::resume(core, id);
            }
        }
    }

    fn end_turn(core: &mut Core, watch: &mut Stopwatch) {
        dispatch::serve_touched(core);
        core.end_unit();
        eviction::on_turn(core);
        cron::give_back_memory(core, watch);
        core.store.copy_on(COPY_BYTES, core.now_ms);
        defrag::on_turn(core);
        shutdown::on_turn(core);
        migration::on_turn(core, watch);
        core.end_unit();
        search::on_turn(core, watch);
        persistence::on_turn(core);
        snapshot::on_turn(core, watch);
        watch.passed("files");
        replication::on_turn(core);
        watch.passed("replication");
        migration::on_effects(core, watch);
        cluster::pass_on_published(core);
        durability::end_turn(core);
        core.log.end_turn();
        core.broadcast_changes();
        persistence::held_output::end_turn(core);
        search::jobs::release(core);
        gateway::view::announce(core);
        // Close connections before sending a reply that says they are closed.
        Self::drop_closed(core);
        Self::send_replies(core);
        core.evict_clients();
        Self::drop_closed(core);
        gateway::output::send(core);
        turns::pass(core);
        idle::end_turn(core);
        core.io_threads.wake();
    }

    fn drop_closed(core: &mut Core) {
        for id in core.take_closed() {
            Self::drop_client(core, id);
        }
    }

    /// Flushes replicas first, so that an acknowledged write has been sent to them even if this
    /// process exits or stalls partway.
    fn send_replies(core: &mut Core) {
        let replicas: Vec<ClientId> =
            core.replication.feed.online().map(|replica| replica.client).collect();
        for id in replicas {
            if core.clients.get(id).is_some_and(|client| client.flush_queued) {
                output::flush(core, id);
            }
        }
        for id in core.take_unflushed() {
            let waits = core.clients.get(id).is_some_and(|client| client.flush_queued);
            if waits && write_lease::lets_out(core, id) {
                output::flush(core, id);
            }
        }
    }

    /// Sends the replies that may be sent, before the process exits.
    fn flush_before_exit(&mut self, core: &mut Core) {
        // The disk thread's last answers release replies.
        self.read_mailbox(core, None);
        write_lease::give_up(core);
        gateway::view::announce(core);
        let waiting: Vec<ClientId> = core.clients.iter().map(|client| client.id).collect();
        for id in waiting {
            if write_lease::lets_out(core, id) {
                output::flush(core, id);
            }
        }
    }
}
