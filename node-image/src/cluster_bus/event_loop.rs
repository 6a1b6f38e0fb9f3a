//! The bus thread's event loop.
//!
//! Everything that happens becomes an event in one queue, which is drained before the sockets are
//! polled again. `actions.rs` executes the results.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use holdfast_cluster::{Answer, ClusterCommand, Event, Millis, Node, Published, Ticket};
use mio::net::TcpListener;
use mio::{Poll, Token};

use super::control::ControlConnections;
use super::links::{FIRST_TOKEN, Links};
use super::migration::jobs::Jobs;
use super::persist::PersistState;
use crate::disk::ToDisk;
use crate::disk::nodes_conf::ToNodesConf;
use crate::messages::bus::{Asker, FromBus, ToBus};
use crate::messages::pubsub::Batches;
use crate::messages::reply::CommandError;
use crate::messages::shared::Shared;
use crate::messages::shared::idle::MEASURE_EVERY_MS;
use crate::messages::{Outbox, ToCore, cluster_reply};
use crate::net::resolver::Resolver;

/// The mailbox's waker.
pub(super) const WAKE: Token = Token(0);

/// First poll token of the bus listeners. Those of the control port follow.
pub(super) const LISTENERS: usize = 1;

/// Maximum mailbox messages per turn, so that sockets are not starved.
const MESSAGES_A_TURN: usize = 512;

/// Maximum events per turn of the state machine.
const BATCH_MAX: usize = 256;

/// How often the view for STATE and /metrics is rebuilt.
pub(super) const VIEW_EVERY_MS: u64 = 50;

/// How often unauthenticated connections are checked for timeout.
const SWEEP_EVERY_MS: u64 = 1000;

/// All that the bus thread owns.
pub(super) struct Bus {
    pub(super) node: Node,
    pub(super) links: Links,
    pub(super) controls: ControlConnections,
    pub(super) jobs: Jobs,
    pub(super) record: PersistState,
    pub(super) resolver: Resolver,
    pub(super) shared: Arc<Shared>,
    pub(super) to_core: Outbox<ToCore>,
    pub(super) to_disk: Outbox<ToDisk>,
    pub(super) to_nodes_conf: Outbox<ToNodesConf>,
    pub(super) events: VecDeque<Event>,
    pub(super) published: Batches,
    /// The requester of each pending query, by query number.
    pub(super) askers: BTreeMap<u64, Asker>,
    /// The unanswered commands for which the command thread counts keys, by query number.
    pub(super) questions: BTreeMap<u64, ClusterCommand>,
    /// Control connections that may have another request.
    pub(super) to_read: Vec<u64>,
    /// Answers that wait for the disk.
    pub(super) held_answers: Vec<Answer>,
    pub(super) next_token: u64,
    pub(super) wake_at: Millis,
    /// The published view is out of date.
    pub(super) view_is_old: bool,
    pub(super) now_ms: u64,
    pub(super) poll: Poll,
    pub(super) inbox: Receiver<ToBus>,
    pub(super) bus_listeners: Vec<TcpListener>,
    pub(super) control_listeners: Vec<TcpListener>,
    pub(super) next_sweep_ms: u64,
    pub(super) next_view_ms: u64,
}

impl Bus {
    /// Runs the event loop until the process exits.
    pub(super) fn run(mut self) {
        let mut ready = mio::Events::with_capacity(1024);
        loop {
            self.turn(&mut ready);
        }
    }

    /// Runs one iteration: waits for events and handles them.
    pub(super) fn turn(&mut self, ready: &mut mio::Events) {
        let timeout = self.timeout();
        if let Err(error) = self.poll.poll(ready, Some(timeout))
            && error.kind() != std::io::ErrorKind::Interrupted
        {
            tracing::error!("The cluster bus failed to poll its sockets: {error}.");
            std::thread::sleep(Duration::from_millis(10));
        }
        self.now_ms = self.shared.clock.now_ms();
        let has_more = self.take_messages();
        if self.node.set_idle(self.shared.idle.get() && !self.jobs.any_running()) {
            self.events.push_back(Event::Tick);
        }
        for event in ready.iter() {
            self.on_socket(event.token(), event.is_readable(), event.is_writable());
        }
        self.links.read_unfinished(&mut self.events);
        self.admit_gateways();
        self.answer_samples();
        self.links.follow_tls_stage(self.now_ms, &mut self.events);
        self.on_time();
        self.work_off();
        self.pass_on_published();
        self.serve_sentinel();
        self.show();
        let confirmed_at = self.node.confirmed_at().unwrap_or_default();
        self.shared.idle.confirmed_at_ms.store(confirmed_at.0, Relaxed);
        self.shared.idle.settled_until_ms.store(self.node.settled_until().0, Relaxed);
        self.shared.idle.is_quiet.store(self.node.is_quiet(), Relaxed);
        if has_more {
            // Their wake-up is consumed, so do not sleep.
            self.wake_at = Millis(self.now_ms);
        }
    }

    /// Handles all queued events and those that they cause. Control connections that got a reply
    /// may already have sent their next request.
    pub(super) fn work_off(&mut self) {
        loop {
            if let Some(event) = self.events.pop_front() {
                let batch = std::iter::once(&event).chain(&self.events).take(BATCH_MAX);
                let count =
                    batch.clone().take_while(|event| self.node.can_batch(event)).count().max(1);
                let link_of = |event: &Event| match event {
                    Event::Packet { link, .. } => Some(*link),
                    _ => None,
                };
                let spoke: Vec<_> = batch.take(count).filter_map(link_of).collect();
                // Never backdate an event. This thread may have stalled since the turn began, and a
                // lease that it grants must not start before it was requested.
                self.now_ms = self.shared.clock.now_ms();
                let ready = self.node.handle_batch(
                    Millis(self.now_ms),
                    event,
                    self.events.drain(..count - 1),
                );
                for link in spoke {
                    self.links.note_member(link, &self.node);
                }
                self.carry(ready);
            } else if let Some(connection) = self.to_read.pop() {
                self.read_on(connection);
            } else {
                return;
            }
        }
    }

    /// Pub/Sub messages are handled last, and only within the turn's time budget.
    fn pass_on_published(&mut self) {
        let began = Instant::now();
        while let Some(message) = self.published.next(&self.shared.bus.outgoing, began) {
            let Published { channel, message, sharded } = message;
            self.events.push_back(Event::Publish { channel, message, sharded });
            self.work_off();
        }
        self.links.flush_messages(&mut self.events);
        if let Some(message_batch) = self.published.close() {
            self.notify_core(FromBus::Published(message_batch));
        }
    }

    fn timeout(&self) -> Duration {
        if self.links.has_unfinished() || !self.events.is_empty() || self.published.has_more() {
            return Duration::ZERO;
        }
        let now = self.shared.clock.now_ms();
        let view = self.view_is_old.then_some(self.next_view_ms);
        let due = [view, self.resolver.next_due_ms(), self.record.due_ms()]
            .into_iter()
            .flatten()
            .fold(self.wake_at.0, u64::min);
        Duration::from_millis(due.saturating_sub(now).min(1000))
    }

    /// Returns true if more may be queued.
    fn take_messages(&mut self) -> bool {
        for _ in 0..MESSAGES_A_TURN {
            let Ok(message) = self.inbox.try_recv() else { return false };
            self.on_message(message);
        }
        true
    }

    fn on_message(&mut self, message: ToBus) {
        match message {
            ToBus::Command { asker, command, facts } => self.command(asker, command, facts),
            ToBus::Migration(asker, request) => self.request_migration(asker, request),
            ToBus::Import(job) => {
                self.jobs.note_import(job);
                self.view_is_old = true;
            }
            ToBus::CloseLinks { node, to, from } => {
                let mut links = Vec::new();
                if to {
                    links.extend(self.node.links_with(node, false));
                }
                if from {
                    links.extend(self.node.links_with(node, true));
                }
                for link in links {
                    self.links.close(link);
                    self.events.push_back(Event::Closed { link, reset: false });
                }
            }
            ToBus::Sleep(duration) => std::thread::sleep(duration),
            ToBus::RestDisk(duration) => self.to_nodes_conf.send(ToNodesConf::Rest(duration)),
            ToBus::DropPackets(kind) => self.links.drop_packets(kind),
            ToBus::KeysCounted { question, facts } => self.keys_counted(question, facts),
            ToBus::ExternalSet { connection, result } => {
                let ok = cluster_reply::writer(holdfast_cluster::Reply::Ok);
                let result =
                    result.map(|()| ok).map_err(|why| CommandError::text(format!("ERR {why}")));
                self.reply(Asker::Control(connection), result);
            }
            ToBus::Replication(facts) => self.events.push_back(Event::Replication(facts)),
            ToBus::WritesPaused { offset } => {
                self.events.push_back(Event::WritesPaused { offset });
            }
            ToBus::Booted { has_data_mark, keys } => {
                self.events.push_back(Event::Booted { has_data_mark, keys });
            }
            ToBus::Persisted { ticket } => self.persisted(ticket),
            ToBus::PersistFailed { ticket } => self.persist_failed(ticket),
            ToBus::Fenced { token, durable } => {
                self.to_read.extend(self.controls.fenced_up_to(token, durable));
            }
            ToBus::Resolved { node, ip } => {
                self.resolver.answered(&node);
                self.events.push_back(Event::Resolved { node, ip });
            }
            ToBus::Reconfigured => {
                let config = super::setup::cluster_config(&self.shared);
                self.events.push_back(Event::Reconfigured(Box::new(config)));
            }
            ToBus::Published(message_batch) => self.published.take(message_batch),
            ToBus::Leave { deadline_ms } => self.events.push_back(Event::Leave { deadline_ms }),
        }
    }

    fn on_socket(&mut self, token: Token, readable: bool, writable: bool) {
        if token == WAKE {
            return;
        }
        if token.0 >= FIRST_TOKEN {
            if ControlConnections::owns(token) {
                self.on_control(token, readable, writable);
            } else {
                self.links.on_socket(token, readable, writable, &mut self.events);
            }
            return;
        }
        let index = token.0 - LISTENERS;
        if let Some(listener) = self.bus_listeners.get(index) {
            self.links.accept(listener, self.now_ms, &mut self.events);
        } else if let Some(listener) = self.control_listeners.get(index - self.bus_listeners.len())
        {
            self.controls.accept(listener, self.poll.registry(), self.now_ms);
        }
    }

    fn on_time(&mut self) {
        for node in self.resolver.overdue(self.now_ms) {
            self.events.push_back(Event::Resolved { node, ip: None });
        }
        if self.now_ms >= self.next_sweep_ms {
            self.next_sweep_ms = self.now_ms + SWEEP_EVERY_MS;
            self.view_is_old |=
                !self.node.is_quiet() || self.now_ms >= self.next_view_ms + MEASURE_EVERY_MS;
            self.links.drop_unauthenticated(self.now_ms, &self.node, &mut self.events);
            self.controls.drop_unauthenticated(self.now_ms);
        }
        if let Some(again) = self.record.due(self.now_ms) {
            self.write_down(again);
        }
        if self.now_ms >= self.wake_at.0 {
            // The `Ready` of this tick sets the next wake-up time.
            self.wake_at = Millis(u64::MAX);
            self.events.push_back(Event::Tick);
        }
    }

    fn persisted(&mut self, ticket: Ticket) {
        let next = self.record.written(ticket);
        self.events.push_back(Event::Persisted { ticket });
        self.links.release(self.record.durable(), &mut self.events);
        self.release_answers(|asker| matches!(asker, Asker::Import(_) | Asker::Thread(_)));
        if let Some(next) = next {
            self.write_down(next);
        }
        // A client may rely on its reply at once, so the new routing must precede it.
        self.work_off();
        self.release_answers(|_| true);
    }

    fn persist_failed(&mut self, ticket: Ticket) {
        tracing::error!("The cluster configuration could not be written; retrying.");
        self.events.push_back(Event::PersistFailed { ticket });
        self.refuse_answers(ticket);
        if let Some(next) = self.record.failed(ticket, self.now_ms) {
            self.write_down(next);
        }
    }
}
