//! The simulated world: the hosts, the network and the event queue.
//!
//! It runs in one thread, in virtual milliseconds, and executes each node's `Ready` as the real
//! server does. `delivery.rs` handles frames, and `process.rs` handles disks and restarts.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::sync::Arc;

use holdfast_cluster::command::{ClusterCommand, Reply};
use holdfast_cluster::{
    CommandFacts, Config, Event, Node, Pause, Persist, Ready, RoleChange, Token,
};

use crate::acked_writes::Acknowledged;
use crate::checks::Checks;
use crate::coverage::Coverage;
use crate::durable::{self, Durable};
use crate::event_queue::EventQueue;
use crate::faults::Fault;
use crate::host::{Held, Host, TransitRecord};
use crate::network::{ConnId, End, HostId, Network};
use crate::quiet::IdleHosts;
use crate::replication;
use crate::rng::SimRng;
use crate::voter_checks::{self, VoterChecks};

/// The start of virtual time, as a plausible Unix timestamp.
pub(crate) const START_MS: u64 = 1_700_000_000_000;

/// A scheduled event.
#[derive(Debug, Clone)]
pub(crate) enum Due {
    /// A node's wake-up.
    Wake(HostId, u32),
    /// A stopped process resumes.
    GoOn(HostId, u32),
    /// The first frame in flight to this side of a connection arrives.
    Arrive(ConnId, usize),
    /// A requested connection is established or fails.
    Connect(HostId, u32, Box<holdfast_cluster::Connect>),
    /// One end learns that its connection has closed.
    Hangup(End),
    /// The text that is being written is durable, or it failed.
    Disk(HostId, u32, Box<Persist>),
    /// A name was looked up.
    Resolve(HostId, u32, Box<holdfast_cluster::Resolve>),
    /// A round of client writes and replication.
    Replicate,
    /// A planned fault.
    Fault(Fault),
    /// A dead process starts again.
    Start(HostId),
    /// All partitions end, and latency and loss return to normal.
    Heal,
}

/// The whole state of a simulation.
#[derive(Debug)]
pub(crate) struct World {
    /// Virtual time, milliseconds.
    pub now: u64,
    /// The hosts.
    pub hosts: Vec<Host>,
    /// The network between them.
    pub network: Network,
    /// The seed of this run.
    pub seed: u64,
    /// The random number generator for that seed.
    pub dice: SimRng,
    /// What happened so far.
    pub coverage: Coverage,
    /// The invariants.
    pub checks: Checks,
    /// The invariant of the voter sets.
    pub voter_checks: VoterChecks,
    /// Until when a manual failover that was requested may still take place.
    pub failover_until: u64,
    /// This is the scenario with arbiters.
    pub is_small: bool,
    /// The writes that were acknowledged to clients.
    pub truth: Acknowledged,
    /// The configuration that all nodes share.
    pub config: Config,
    /// The maximum latency of a frame.
    pub latency_ms_max: u64,
    /// The interval between rounds of writes and replication.
    pub replicate_ms: u64,
    /// How many frames in 10,000 break their connection.
    pub loss: u64,
    /// The maximum clock offset that a host gets when it starts.
    pub clock_steps_ms: u64,
    /// Answers to commands that arrived, by token.
    pub answers: BTreeMap<u64, Result<Reply, String>>,
    /// Print every step.
    pub verbose: bool,
    pub(crate) durable: Durable,
    pub(crate) idle: IdleHosts,
    queue: EventQueue<Due>,
    number: u64,
}

impl World {
    /// `hosts` hosts that never ran, at the start of time.
    pub(crate) fn new(seed: u64, dice: SimRng, hosts: usize, mut config: Config) -> Self {
        // The rules for large clusters must pass the same checks.
        if seed.is_multiple_of(5) {
            config.large_shards = 1;
        }
        let mut world = Self {
            now: START_MS,
            hosts: (0..hosts).map(Host::new).collect(),
            network: Network::default(),
            seed,
            dice,
            coverage: Coverage::default(),
            checks: Checks::default(),
            voter_checks: VoterChecks::default(),
            failover_until: 0,
            is_small: false,
            truth: Acknowledged::default(),
            config,
            latency_ms_max: 3,
            replicate_ms: 100,
            loss: 0,
            clock_steps_ms: 0,
            answers: BTreeMap::new(),
            verbose: false,
            durable: Durable::default(),
            idle: IdleHosts::default(),
            queue: EventQueue::new(),
            number: 0,
        };
        world.after(0, Due::Replicate);
        world
    }

    /// Schedules an event `ms` milliseconds from now.
    pub(crate) fn after(&mut self, ms: u64, due: Due) {
        self.queue.put(self.now, ms, due);
    }

    /// Runs until this moment.
    ///
    /// # Errors
    /// A description of the violated invariant.
    pub(crate) fn run_until(&mut self, until: u64) -> Result<(), String> {
        while let Some((at, due)) = self.queue.take(self.now, until) {
            self.now = at;
            self.happen(due)?;
        }
        self.now = until;
        Ok(())
    }

    fn happen(&mut self, due: Due) -> Result<(), String> {
        match due {
            Due::Wake(host, incarnation) => self.wake(host, incarnation),
            Due::GoOn(host, incarnation) => self.go_on(host, incarnation),
            Due::Arrive(conn, side) => self.arrive(conn, side),
            Due::Connect(host, incarnation, requested) => {
                self.connect(host, incarnation, &requested)
            }
            Due::Hangup(end) => {
                if self.hosts[end.host].links.remove(&end.link).is_none() {
                    return Ok(());
                }
                self.give(end.host, end.incarnation, Event::Closed { link: end.link, reset: true })
            }
            Due::Disk(host, incarnation, persist) => self.disk(host, incarnation, *persist),
            Due::Resolve(host, incarnation, requested) => {
                let found = self.hosts.iter().find(|other| other.id == requested.node);
                let ip = found.filter(|other| other.node.is_some()).map(|other| other.ip);
                self.give(host, incarnation, Event::Resolved { node: requested.node, ip })
            }
            Due::Replicate => {
                self.after(self.replicate_ms, Due::Replicate);
                if self.durable.is_simulated {
                    durable::server::round(self)
                } else {
                    replication::flow(self)
                }
            }
            Due::Fault(fault) => fault.strike(self),
            Due::Start(host) => self.start(host),
            Due::Heal => {
                self.heal();
                Ok(())
            }
        }
    }

    /// Wakes a node. Only its latest wake-up request counts.
    fn wake(&mut self, host: HostId, incarnation: u32) -> Result<(), String> {
        let host_state = &mut self.hosts[host];
        if host_state.incarnation != incarnation || host_state.wake_at != self.now {
            return Ok(());
        }
        host_state.wake_at = 0;
        self.give(host, incarnation, Event::Tick)
    }

    /// Stops a process for a while. Its events are queued meanwhile.
    pub(crate) fn stop(&mut self, host: HostId, ms: u64) {
        let incarnation = self.hosts[host].incarnation;
        // Otherwise a dead host's next process would start stopped, and count as up before it has
        // checked its data.
        if self.hosts[host].node.is_none() {
            return;
        }
        self.hosts[host].stopped_until = self.now + ms;
        self.after(ms, Due::GoOn(host, incarnation));
    }

    /// Resumes a stopped process, unless it was stopped again, and delivers its queued events.
    ///
    /// # Errors
    /// An invariant was violated.
    pub(crate) fn go_on(&mut self, host: HostId, incarnation: u32) -> Result<(), String> {
        let host_state = &mut self.hosts[host];
        if host_state.incarnation != incarnation || host_state.stopped_until > self.now {
            return Ok(());
        }
        let mut backlog = std::mem::take(&mut host_state.backlog).into_iter().peekable();
        while let Some(event) = backlog.next() {
            let node = self.hosts[host].node.as_ref();
            let more = node.map_or_else(Vec::new, |node| batch_after(node, &event, &mut backlog));
            self.give_batch(host, incarnation, event, more)?;
        }
        Ok(())
    }

    /// Delivers an event to a host's node, if it is still that incarnation.
    pub(crate) fn give(
        &mut self,
        host: HostId,
        incarnation: u32,
        event: Event,
    ) -> Result<(), String> {
        if self.idle.omits(host, incarnation, &event) {
            return Ok(());
        }
        self.give_batch(host, incarnation, event, Vec::new())
    }

    fn give_batch(
        &mut self,
        host: HostId,
        incarnation: u32,
        event: Event,
        more: Vec<Event>,
    ) -> Result<(), String> {
        let host_state = &mut self.hosts[host];
        if host_state.incarnation != incarnation {
            return Ok(());
        }
        if host_state.stopped_until > self.now {
            host_state.backlog.extend([event].into_iter().chain(more));
            return Ok(());
        }
        let now = host_state.local(self.now);
        let Some(node) = host_state.node.as_mut() else { return Ok(()) };
        self.coverage.steps += 1;
        if self.verbose && !matches!(event, Event::Tick | Event::Replication(_)) {
            println!("{:>8} host {host} {}", self.now - START_MS, shorten(&event));
        }
        let before = self.is_small.then(|| node.voters().clone());
        node.set_idle(self.idle.contains(host));
        let ready = node.handle_batch(now, event, more);
        if self.durable.is_simulated {
            durable::on_ready(self, host, &ready)?;
        }
        self.carry_out(host, ready)?;
        before.map_or(Ok(()), |before| voter_checks::turn(self, host, &before))
    }

    fn carry_out(&mut self, host: HostId, ready: Ready) -> Result<(), String> {
        let incarnation = self.hosts[host].incarnation;
        if self.verbose {
            for line in &ready.log {
                println!("{:>8} host {host} says: {}", self.now - START_MS, line.text);
            }
        }
        let wait = ready.wake_at.since(self.hosts[host].local(self.now)).max(1);
        if let Some(persist) = ready.persist {
            self.write(host, incarnation, persist);
        }
        for requested in ready.connect {
            let ms = self.dice.between(1, self.latency_ms_max);
            self.after(ms, Due::Connect(host, incarnation, Box::new(requested)));
        }
        let durable = self.hosts[host].durable_ticket;
        for send in ready.send {
            match send.after.filter(|after| *after > durable) {
                Some(after) => {
                    let held = Held { after, link: send.link, frame: send.frame };
                    self.hosts[host].held.push(held);
                }
                None => self.send(host, send.link, send.frame)?,
            }
        }
        for link in ready.close {
            self.hang_up(host, link);
        }
        for requested in ready.resolve {
            let ms = self.dice.between(2, 300);
            self.after(ms, Due::Resolve(host, incarnation, Box::new(requested)));
        }
        if !ready.answers.is_empty() {
            self.hosts[host].held_answers.extend(ready.answers);
            self.answer(host);
        }
        let host_state = &mut self.hosts[host];
        if host_state.node.is_none() || host_state.incarnation != incarnation {
            return Ok(());
        }
        host_state.lease = ready.lease.unwrap_or(host_state.lease);
        host_state.watch_offset = ready.watch_offset.or(host_state.watch_offset);
        if let Some(slots) = ready.drop_slots {
            host_state.lists.delete(replication::samples_in(&slots));
        }
        if ready.flush_all {
            host_state.flush();
        }
        if host_state.wake_at != self.now + wait {
            host_state.wake_at = self.now + wait;
            self.after(wait, Due::Wake(host, incarnation));
        }
        if let Some(role) = ready.role {
            self.change_role(host, role);
        }
        if let Some(routing) = ready.routing {
            self.hosts[host].routing = Some(routing);
            replication::observe_routing(self, host)?;
        }
        if let Some(pause) = ready.pause {
            self.pause(host, incarnation, pause)?;
        }
        replication::check_owners(self)
    }

    /// Releases the replies whose tickets are durable.
    pub(crate) fn answer(&mut self, host: HostId) {
        let host_state = &mut self.hosts[host];
        let durable = Some(host_state.durable_ticket);
        for answer in host_state.held_answers.extract_if(.., |answer| answer.after <= durable) {
            self.answers.insert(answer.token.0, answer.result);
        }
    }

    fn change_role(&mut self, host: HostId, role: RoleChange) {
        use RoleChange::{Primary, ReplicaOf};
        let host_state = &mut self.hosts[host];
        if matches!((&host_state.role, &role), (ReplicaOf { .. }, Primary { .. })) {
            self.coverage.failovers += 1;
        }
        if let (ReplicaOf { id: old, .. }, ReplicaOf { id: new, .. }) = (&host_state.role, &role)
            && old != new
        {
            host_state.sync_ends = None;
            host_state.link_up = false;
        }
        if host_state.data.take_role(&role, host_state.keys > 0) {
            host_state.heard = TransitRecord::default();
        }
        host_state.role = role;
    }

    fn pause(&mut self, host: HostId, incarnation: u32, pause: Pause) -> Result<(), String> {
        match pause {
            Pause::Writes { until } => {
                let host_state = &mut self.hosts[host];
                host_state.paused_until = self.now + until.since(host_state.local(self.now));
                let offset = host_state.offset;
                self.give(host, incarnation, Event::WritesPaused { offset })
            }
            Pause::Resume => {
                self.hosts[host].paused_until = 0;
                Ok(())
            }
        }
    }

    /// Sends a command to a node and returns its reply, which must come within 100 ms.
    ///
    /// # Errors
    /// The reply is an error, or none came.
    pub(crate) fn command(
        &mut self,
        host: HostId,
        command: ClusterCommand,
    ) -> Result<Reply, String> {
        let text = format!("{command:?}");
        let token = self.submit(host, command)?;
        self.run_until(self.now + 100)?;
        if !self.answers.contains_key(&token) {
            // The reply also waits for a failed write of nodes.conf, retried after a second.
            self.run_until(self.now.max(self.hosts[host].disk_fails_until) + 1200)?;
        }
        let answer = self.answers.remove(&token);
        let answer = answer.ok_or_else(|| format!("host {host} did not answer {text}"))?;
        answer.map_err(|error| format!("host {host} refused {text}: {error}"))
    }

    /// Sends a command to a node, if it is running, without waiting. Returns the reply's token.
    ///
    /// # Errors
    /// An invariant was violated.
    pub(crate) fn submit(&mut self, host: HostId, command: ClusterCommand) -> Result<u64, String> {
        self.number += 1;
        let token = Token(self.number);
        let facts = CommandFacts { keys: self.hosts[host].keys, ..CommandFacts::default() };
        let incarnation = self.hosts[host].incarnation;
        self.give(host, incarnation, Event::Command { token, command, facts })?;
        Ok(token.0)
    }

    /// The routing of a host, while it runs.
    pub(crate) fn routing(&self, host: HostId) -> Option<Arc<holdfast_cluster::SlotMap>> {
        let host_state = &self.hosts[host];
        host_state.node.as_ref()?;
        host_state.routing.clone()
    }
}

/// Takes the events that the server would handle in one turn with `first`.
pub(crate) fn batch_after(
    node: &Node,
    first: &Event,
    rest: &mut Peekable<impl Iterator<Item = Event>>,
) -> Vec<Event> {
    let joins = |next: &Event| node.can_batch(first) && node.can_batch(next);
    std::iter::from_fn(|| rest.next_if(joins)).collect()
}

fn shorten(event: &Event) -> String {
    let Event::Packet { link, frame } = event else { return format!("{event:?}") };
    match crate::checks::see(frame) {
        Some(seen) => format!(
            "Packet {link:?} type {} from {} epochs {}/{} {}",
            seen.kind,
            seen.sender.get(..8).unwrap_or_default().escape_ascii(),
            seen.current_epoch,
            seen.config_epoch,
            if seen.claims_slots { "claims" } else { "" }
        ),
        None => format!("Packet {link:?} of {} bytes", frame.len()),
    }
}
