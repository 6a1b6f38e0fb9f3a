//! [`Node`]: the state machine that takes events and returns [`Ready`].
//!
//! One event is one turn. The event's handler runs first, then whatever follows from the new state
//! (cluster state, elections, switchover). Last, the requests to the caller are assembled.
//!
//! ```text
//!   event -> dispatch -> follow_up -> seal (persist, routing, role) -> Ready
//! ```

use std::net::IpAddr;
use std::sync::Arc;

use holdfast_wire::bus::lease;
use holdfast_wire::id::{ClusterId, NodeId, ShardId};

use crate::config::{ClientListener, Config};
use crate::counters::Counters;
use crate::durability_gate::ConfWrites;
use crate::election::Election;
use crate::electorate::Electorate;
use crate::epochs::Epochs;
use crate::event::{Event, LinkId, Millis, Ticket};
use crate::failure::Suspicions;
use crate::failure_detector::FailureDetector;
use crate::forget::Forgotten;
use crate::handshake::Handshakes;
use crate::health::Health;
use crate::heartbeat::News;
use crate::in_sync::InSync;
use crate::incarnations::Incarnations;
use crate::lease::Leases;
use crate::links::LinksOpened;
use crate::manual_failover::{ManualFailover, Shutdown};
use crate::migration_outcome::Outcomes;
use crate::mutant::Mutant;
use crate::nodes_conf::{self, Saved};
use crate::open_slots::OpenSlots;
use crate::ownership::Ownership;
use crate::peer::{Link, Peer};
use crate::quiet::Quiet;
use crate::ready::{LogLevel, LogLine, Ready, RoleChange};
use crate::replica_data::{Replication, Terms};
use crate::retention::Retained;
use crate::rng::Rng;
use crate::role::Role;
use crate::route::SlotMap;
use crate::sorted_map::SortedMap;
use crate::transit::Transit;
use crate::votes::Ballot;

/// How often periodic work runs.
pub(crate) const CRON_MS: u64 = 100;

/// One member of a cluster.
///
/// The protocol's modules all implement `Node`, and share its peers, links, counters and output.
/// Other state is private to this module, or has a type of the module that owns it.
#[derive(Debug)]
pub struct Node {
    config: Config,
    id: NodeId,
    cluster: Option<ClusterId>,
    pub(crate) rng: Rng,
    now: Millis,
    pub(crate) detector: FailureDetector,
    started: Option<Millis>,
    next_cron: Millis,
    cron_runs: u64,
    pub(crate) out: Ready,

    ip: Option<IpAddr>,
    pub(crate) peers: SortedMap<NodeId, Peer>,
    pub(crate) handshakes: Handshakes,
    pub(crate) links: SortedMap<LinkId, Link>,
    pub(crate) links_opened: LinksOpened,
    pub(crate) news: News,
    pub(crate) incarnations: Incarnations,
    pub(crate) suspicions: Suspicions,
    pub(crate) forgotten: Forgotten,

    pub(crate) slots: Ownership,
    pub(crate) open_slots: OpenSlots,
    pub(crate) retained: Retained,
    pub(crate) transit: Transit,
    pub(crate) outcomes: Outcomes,
    pub(crate) role: Role,
    pub(crate) epochs: Epochs,
    pub(crate) ballot: Ballot,

    pub(crate) replication: Replication,
    pub(crate) terms: Terms,
    pub(crate) health: Health,
    pub(crate) leases: Leases,
    pub(crate) quiet: Quiet,
    pub(crate) electorate: Electorate,
    pub(crate) in_sync: InSync,
    pub(crate) election: Election,
    pub(crate) manual: ManualFailover,
    pub(crate) leaving: Shutdown,
    pub(crate) counters: Counters,

    save: bool,
    reroute: bool,
    pub(crate) conf: ConfWrites,
    routing: Arc<SlotMap>,
    published_role: Option<RoleChange>,
    /// No timer is due before this time, so lease packets can skip the follow-up work.
    due: Millis,
}

impl Node {
    /// Creates a node from a saved nodes.conf, or with a new identity if there is none. The seed
    /// determines all randomness, including a new node's id, so take it from the OS.
    ///
    /// # Errors
    /// The text is not a valid nodes.conf. The error names the line.
    pub fn new(
        config: Config,
        nodes_conf: Option<&str>,
        seed: [u8; 32],
    ) -> Result<Self, nodes_conf::Error> {
        let mut rng = Rng::new(seed);
        let saved = match nodes_conf {
            Some(text) if !text.trim().is_empty() => nodes_conf::read(text)?,
            _ => Saved { id: NodeId(rng.bytes()), ..Saved::default() },
        };
        Ok(Self {
            health: Health::new(saved.slots.has_slots(saved.id)),
            ip: config.announce_ip,
            cluster: saved.cluster.or(config.cluster_id),
            config,
            id: saved.id,
            role: Role::of(saved.shard.unwrap_or_else(|| ShardId(rng.bytes())), saved.primary),
            rng,
            now: Millis::default(),
            detector: FailureDetector::default(),
            started: None,
            next_cron: Millis::default(),
            cron_runs: 0,
            out: Ready::default(),
            peers: saved.peers,
            handshakes: Handshakes::default(),
            links: SortedMap::default(),
            links_opened: LinksOpened::default(),
            news: News::default(),
            incarnations: Incarnations::default(),
            suspicions: Suspicions::default(),
            forgotten: Forgotten::default(),
            slots: saved.slots,
            open_slots: OpenSlots::of(saved.migrating, saved.importing),
            retained: Retained::default(),
            transit: saved.transit,
            outcomes: Outcomes::default(),
            epochs: Epochs::of(saved.current_epoch, saved.config_epoch),
            ballot: Ballot::after(saved.last_vote_epoch),
            replication: Replication::default(),
            terms: Terms::of(saved.has_foreign_data, saved.has_orphaned_data),
            leases: Leases::of(saved.entering, saved.predecessor),
            quiet: Quiet::default(),
            electorate: Electorate::of(saved.voters),
            in_sync: saved.in_sync,
            election: Election::default(),
            manual: ManualFailover::default(),
            leaving: Shutdown::default(),
            counters: Counters::default(),
            save: true,
            reroute: true,
            conf: ConfWrites::after(Ticket(saved.edition)),
            routing: Arc::new(SlotMap::empty(saved.id)),
            published_role: None,
            due: Millis::default(),
        })
    }

    /// This node's id.
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// Its configuration.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Its counters.
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// The routing that was published last.
    pub fn routing(&self) -> &Arc<SlotMap> {
        &self.routing
    }

    /// Processes an event and returns what the caller must do.
    pub fn handle(&mut self, now: Millis, event: Event) -> Ready {
        self.handle_batch(now, event, [])
    }

    /// Processes several events in one turn, which saves nodes.conf and routing only once. Unless
    /// `more` is empty, [`Node::can_batch`] must hold for all of them.
    pub fn handle_batch(
        &mut self,
        now: Millis,
        event: Event,
        more: impl IntoIterator<Item = Event>,
    ) -> Ready {
        let gap_ms = now.since(self.now);
        self.now = self.now.max(now);
        self.begin_turn(now, gap_ms);
        if let Some(ready) = self.stay_out(&event) {
            if let Event::Reconfigured(config) = event {
                self.config = *config;
            }
            return ready;
        }
        if self.started.is_none() {
            self.started = Some(self.now);
            self.start_clocks();
        }
        let is_sign = matches!(&event, Event::Packet { frame, .. } if lease::is_lease(frame));
        self.dispatch(event);
        more.into_iter().for_each(|event| self.dispatch(event));
        let is_light = !self.step_quiet(gap_ms) && is_sign && self.now < self.due;
        if self.now >= self.next_cron {
            self.next_cron = self.now.plus(CRON_MS);
            self.cron_runs += 1;
            self.cron();
        }
        // Hundreds of lease packets arrive per second, and most change nothing but the lease.
        if std::mem::take(&mut self.leases.news) && is_light && self.needs_lease() {
            self.step_lease();
        }
        self.out.is_sign_only = is_light && !self.save && !self.reroute;
        if !self.out.is_sign_only {
            self.follow_up();
            self.seal();
        }
        let wake_at = self.wake_at();
        let questions = [self.leases.next_ask, self.detector.next_beat].into_iter();
        self.due = questions.filter(|at| *at > self.now).fold(wake_at, Millis::min);
        self.out.wake_at = wake_at;
        std::mem::take(&mut self.out)
    }

    /// Sets the timestamps that nodes.conf lacks, so that our downtime makes no peer look silent.
    fn start_clocks(&mut self) {
        for peer in self.peers.values_mut() {
            peer.pong_received = self.now;
            peer.heard = self.now;
            if peer.fail_since.is_some() {
                peer.fail_since = Some(self.now);
            }
        }
    }

    fn dispatch(&mut self, event: Event) {
        match event {
            Event::Tick => {}
            Event::Accepted { link, peer_ip, local_ip } => self.accepted(link, peer_ip, local_ip),
            Event::Connected { link, local_ip } => self.connected(link, local_ip),
            Event::ConnectFailed { link, refused } => self.connect_failed(link, refused),
            Event::Closed { link, reset } => self.closed(link, reset),
            Event::Overflowed { link } => self.overflowed(link),
            Event::Packet { link, frame } => self.packet(link, &frame),
            Event::Resolved { node, ip } => self.resolved(node, ip),
            Event::Persisted { ticket } => self.persisted(ticket),
            Event::PersistFailed { ticket } => self.persist_failed(ticket),
            Event::Booted { has_data_mark, keys } => self.booted(has_data_mark, keys),
            Event::Replication(facts) => self.replication_reported(facts),
            Event::WritesPaused { offset } => self.writes_paused(offset),
            Event::Dead { token, node, boot_id, config_epoch } => {
                self.reported_dead(token, node, boot_id, config_epoch);
            }
            Event::Command { token, command, facts } => self.command(token, command, facts),
            Event::Publish { channel, message, sharded } => {
                self.publish(channel, message, sharded);
            }
            Event::Leave { deadline_ms } => self.leave(deadline_ms),
            Event::Reconfigured(config) => self.reconfigure(*config),
        }
    }

    fn cron(&mut self) {
        self.hear_next_incarnations();
        self.connect_members();
        self.expire_handshakes();
        self.expire_questions();
        self.announce_news();
        self.send_periodic_pings();
        self.ask_witnesses();
        self.suspect_the_silent();
        self.suspect_unresponsive();
        self.migrate_replica();
        self.forgotten.expire(self.now);
        self.retry_persist();
    }

    /// True during every `n`th run of the periodic work.
    pub(crate) fn is_nth_cron(&self, n: u64) -> bool {
        self.cron_runs.is_multiple_of(n)
    }

    /// The time of this turn.
    pub(crate) fn now(&self) -> Millis {
        self.now
    }

    /// Our own address, if configured or learned from a connection.
    pub(crate) fn ip(&self) -> Option<IpAddr> {
        self.ip
    }

    /// Takes the local address of a connection as our own.
    pub(crate) fn learn_ip(&mut self, ip: IpAddr) {
        if self.ip.replace(ip) != Some(ip) {
            self.changed();
        }
    }

    /// The cluster that its volume belongs to; see `foreign_volume.rs`.
    pub(crate) fn cluster(&self) -> Option<ClusterId> {
        self.cluster
    }

    /// Assigns the volume to a cluster. Returns false if it already belonged to it.
    pub(crate) fn join_cluster(&mut self, cluster: ClusterId) -> bool {
        self.cluster.replace(cluster) != Some(cluster)
    }

    /// Draws a new id, for a hard reset.
    pub(crate) fn renew_id(&mut self) {
        self.id = NodeId(self.rng.bytes());
    }

    /// The time of the first event.
    pub(crate) fn started(&self) -> Option<Millis> {
        self.started
    }

    /// The work that depends only on the state, not on the event.
    fn follow_up(&mut self) {
        self.follow_successor();
        if self.lost_data() && !(self.is_primary() && self.slots.has_slots(self.id)) {
            // An operator took the slots away, so the missing data no longer matters.
            self.role.end_data_loss();
            self.reroute = true;
        }
        self.step_orphaned_data();
        self.step_manual_failover();
        self.step_in_sync();
        self.step_election();
        self.step_leaving();
        self.step_voters();
        self.step_lease();
        self.step_beats();
        self.report_suspicions();
        self.judge_health();
    }

    fn seal(&mut self) {
        if self.save {
            self.save = false;
            self.persist();
        }
        if self.reported().is_none() {
            self.publish_role();
            if std::mem::take(&mut self.reroute) {
                self.publish_routing();
            }
            self.out.inherited_handoffs = self.take_inherited_handoffs();
        } else if self.reroute
            && let Some(map) = self.routing_without_lost_slots()
        {
            self.routing = Arc::new(map);
            self.out.routing = Some(Arc::clone(&self.routing));
        }
        self.publish_commit_rules();
        if self.out.persist.is_some() || self.out.routing.is_some() {
            self.disturb();
        }
    }

    fn publish_role(&mut self) {
        let term = self.terms.present;
        let role = match self.primary() {
            None => RoleChange::Primary { reign: term },
            Some(id) => {
                let peer = self.peers.get(&id);
                let listener =
                    ClientListener { secured: self.config.tls_replication, external: false };
                RoleChange::ReplicaOf {
                    id,
                    ip: peer.and_then(|peer| peer.ip),
                    port: peer.map_or(0, |peer| self.ports_of(peer).like(listener)),
                    hostname: peer.map_or_else(String::new, |peer| peer.hostname.clone()),
                    reign: term,
                }
            }
        };
        if self.published_role.as_ref() != Some(&role) {
            self.published_role = Some(role.clone());
            self.out.role = Some(role);
        }
    }

    fn publish_routing(&mut self) {
        let map = self.build_routing();
        if map != *self.routing {
            self.routing = Arc::new(map);
            self.out.routing = Some(Arc::clone(&self.routing));
        }
    }

    fn wake_at(&self) -> Millis {
        let leaving = self.leaving.deadline();
        let proposal = Some(self.in_sync.wake_at());
        [self.election.wake_at(), self.manual.ends, leaving, proposal, self.next_ask()]
            .into_iter()
            .flatten()
            .filter(|moment| *moment > self.now)
            .fold(self.sleeps_until().unwrap_or(self.next_cron), Millis::min)
    }

    /// Records a change that affects nodes.conf or routing.
    pub(crate) fn changed(&mut self) {
        self.save = true;
        self.reroute = true;
    }

    /// Records a change that affects only nodes.conf.
    pub(crate) fn request_save(&mut self) {
        self.save = true;
    }

    /// Records a change that affects only routing.
    pub(crate) fn request_reroute(&mut self) {
        self.reroute = true;
    }

    /// Runs `work`, and also returns whether it requested a save.
    pub(crate) fn watch_save<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> (T, bool) {
        let before = std::mem::take(&mut self.save);
        let result = work(self);
        let saves = self.save;
        self.save |= before;
        (result, saves)
    }

    /// Emits a log line.
    pub(crate) fn log(&mut self, level: LogLevel, text: String) {
        self.out.log.push(LogLine { level, text });
    }

    /// A peer's name for the log: its id, and its human-readable name if it announced one.
    pub(crate) fn called(&self, id: NodeId) -> String {
        match self.peers.get(&id).filter(|peer| !peer.human_name.is_empty()) {
            Some(peer) => format!("{id} ({})", peer.human_name.escape_debug()),
            None => id.to_string(),
        }
    }

    fn booted(&mut self, has_data_mark: bool, keys: u64) {
        self.on_data_loaded(has_data_mark || self.facts().commit.is_damaged);
        if keys == 0 && std::mem::take(&mut self.terms.has_orphaned_data) {
            self.save = true;
        }
        let owns = self.is_primary() && self.slots.has_slots(self.id);
        if owns && has_data_mark && keys == 0 && !self.config.is(Mutant::NeverLame) {
            self.role.lose_data();
            self.reroute = true;
            self.log(
                LogLevel::Warning,
                "This primary restarted without its data. It will not serve its slots, and asks a \
                 replica to take over."
                    .to_owned(),
            );
            self.broadcast_pong();
        }
    }

    fn reconfigure(&mut self, config: Config) {
        let renamed = config.hostname != self.config.hostname
            || config.human_name != self.config.human_name
            || config.external != self.config.external
            || config.ports != self.config.ports
            || config.announce_ip != self.config.announce_ip;
        if config.announce_ip.is_some() {
            self.ip = config.announce_ip;
        }
        if config.tls_cluster != self.config.tls_cluster {
            self.reorder_ports();
        }
        self.config = config;
        self.changed();
        if renamed {
            self.broadcast_pong();
        }
    }
}
