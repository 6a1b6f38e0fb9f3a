//! [`Core`]: all state of the command thread, including the keyspace and the clients.
//!
//! The event loop in `server` drives it. It uses no globals and no locks. A command has three kinds
//! of output:
//!
//! ```text
//!   handler --effect--> unit --(unit ends)--> effect log --(turn ends)--> replicas, AOF, jobs
//!           --touched-> WATCH, blocked clients
//!           --reply---> the client's output queue, released with the log
//! ```
//!
//! Persistence, replication, migration and shutdown each keep their state in one field. Their
//! modules provide hooks, such as `on_turn`, `cron` and `append_info`, that take the `Core`. The
//! primary's stream enters through [`Core::apply_replicated`].

mod replay;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use holdfast_cluster::SlotMap;
use holdfast_store::Tracking;
use holdfast_store::store::{ExpiryRule, Store};
use holdfast_wire::id::NodeId;
use holdfast_wire::resp::{ReplyBuf, request};
use holdfast_wire::slot::{Slot, key_slot};

use crate::base::effect_log::{EffectLog, Unit};
use crate::config::{Config, Name};
use crate::disk::ToDisk;
use crate::engine::clients::blocked::BlockedClients;
use crate::engine::clients::pause::Pauses;
use crate::engine::clients::watch::Watched;
use crate::engine::clients::{ClientId, ClientKind, Clients, pubsub, tracking, unix_socket};
use crate::engine::dispatch::command_table::CommandTable;
use crate::engine::dispatch::context::Origin;
use crate::engine::dispatch::write_lease;
use crate::engine::keyspace::{memory, notify};
use crate::engine::persistence::{self, boot};
use crate::engine::replication::{self, local_writes};
use crate::engine::scripting::{self, functions};
use crate::engine::stats::command_log::CommandLog;
use crate::engine::stats::command_stats::CommandStats;
use crate::engine::stats::latency::Latency;
use crate::engine::stats::slot_stats::SlotStats;
use crate::engine::{acl, config_reload, migration, oom_score, shutdown};
use crate::messages::bus::ToBus;
use crate::messages::reply::AnswerToken;
use crate::messages::shared::Shared;
use crate::messages::{Outbox, ToCore};
use crate::net::resolver;

/// The core. Fields are public to the crate's modules: each names its owner in its comment.
pub struct Core {
    /// What all threads see.
    pub shared: Arc<Shared>,
    /// The newest configuration, the same as in `shared`.
    pub config: Arc<Config>,
    /// All commands.
    pub commands: &'static CommandTable,
    /// The keyspace.
    pub store: Store,
    /// The effect log.
    pub log: EffectLog,
    /// Effects of the unit of work that runs.
    pub unit: Unit,
    /// Users and what they may do.
    pub acl: acl::Acl,
    /// Everybody who is connected.
    pub clients: Clients,
    /// Clients that wait for keys.
    pub blocked: BlockedClients,
    /// Keys that transactions watch.
    pub watched: Watched,
    /// Who listens to which channel.
    pub pubsub: pubsub::PubSub,
    /// Who is told of changed keys.
    pub tracking: tracking::TrackingTable,
    /// Who sees every command.
    pub monitors: Vec<ClientId>,
    /// Keyspace notifications that are asked for.
    pub events: notify::Events,
    /// CLIENT PAUSE and the cluster's write pause.
    pub pauses: Pauses,
    /// Who serves which slot.
    pub routing: Arc<SlotMap>,
    /// Who follows whom (owner: replication).
    pub replication: replication::Replication,
    /// Files (owner: disk).
    pub persistence: persistence::Persistence,
    /// Slot migrations (owner: migration).
    pub migrations: migration::Migrations,
    /// The way to the end (owner: shutdown).
    pub shutdown: shutdown::Shutdown,
    /// Lua and what it has loaded (owner: scripts).
    pub scripts: scripting::Scripts,
    /// Libraries of functions (owner: functions).
    pub functions: functions::Functions,
    /// Where clients come in, with whether their connections are secured by TLS (owner: the event
    /// loop).
    pub(crate) listeners: Vec<(mio::net::TcpListener, bool)>,
    /// Where clients of this machine come in by the file system (owner: the event loop).
    pub(crate) unix_socket: Option<unix_socket::UnixSocket>,
    /// Host names that are being looked up (owner: resolver).
    pub(crate) lookups: resolver::Lookups,
    /// To the bus thread; nobody listens unless in cluster mode or with a control port.
    pub to_bus: Outbox<ToBus>,
    /// To the disk thread.
    pub to_disk: Outbox<ToDisk>,
    /// To this core itself, for threads that it starts.
    pub to_core: Outbox<ToCore>,
    /// Where sockets are registered; see [`crate::server`] for whose tokens are whose.
    pub registry: mio::Registry,
    /// Unix time in milliseconds, read once a turn and before each unit of work.
    pub now_ms: i64,
    /// Number of changes since the last snapshot was complete; INFO's
    /// `rdb_changes_since_last_save` (owner of the reset: disk).
    pub changes_since_save: u64,
    /// Changes by the effect of commands, ever; a command that left it alone changed nothing.
    pub changes: u64,
    /// Slow commands and slow events.
    pub latency: Latency,
    /// Large requests and replies.
    pub command_log: CommandLog,
    /// What each slot costs.
    pub slot_stats: SlotStats,
    /// The configuration file, where it is followed (owner: follow).
    pub followed: config_reload::ConfigReload,
    /// How much may be used, and whether it is (owner: memory, eviction).
    pub memory: memory::Memory,
    /// What INFO shows about commands and errors.
    pub observed: CommandStats,
    /// What the kernel thinks of us when memory runs out (owner: oom_score).
    pub(crate) oom_score: oom_score::OomScore,
    /// The node is to end with this code; the event loop sees it at the end of its turn.
    pub exit_code: Option<u8>,
    /// What is due by time waits (DEBUG PAUSE-CRON).
    pub cron_paused: bool,
    /// The active expiry cycle runs (DEBUG SET-ACTIVE-EXPIRE).
    pub expires_by_itself: bool,
    /// RESTORE believes every payload's sum (DEBUG).
    pub skips_checksums: bool,
    /// CONFIG REWRITE writes defaults, too (DEBUG CONFIG-REWRITE-FORCE-ALL).
    pub rewrites_whole_config: bool,
    /// Answers other clients while this one's script runs too long. The event loop sets it.
    pub(crate) serve_while_busy: fn(&mut Core, ClientId),
    pub(crate) current_slot: Option<Slot>,
    pub(crate) effects_unread: bool,
    pub(crate) read_ahead: request::Ahead,
    pub(crate) executing: Option<ClientId>,
    pub(crate) pushed_to_executing: Vec<u8>,
    pub(crate) to_flush: Vec<ClientId>,
    /// What waits for the leave to acknowledge writes (owner: leave).
    pub(crate) leave: write_lease::LeaseState,
    /// End of the effect log when this turn began.
    pub(crate) turn_began_at: u64,
    pub(crate) to_close: Vec<ClientId>,
    pub(crate) to_resume: Vec<ClientId>,
    /// Clients whose sockets may hold more than one turn reads.
    pub(crate) to_read: BTreeSet<ClientId>,
    pub(crate) paused: Vec<ClientId>,
    /// Stands for the primary; see [`ClientKind::Primary`].
    pub primary_client: ClientId,
    /// Stands for the file being loaded.
    pub loader_client: ClientId,
    answers: HashMap<AnswerToken, ClientId>,
    next_answer: u64,
}

/// What a core is made of; the rest it makes itself.
pub struct Parts {
    /// What all threads see.
    pub shared: Arc<Shared>,
    /// An empty store of the configured shape.
    pub store: Store,
    /// To the bus thread.
    pub to_bus: Outbox<ToBus>,
    /// To the disk thread.
    pub to_disk: Outbox<ToDisk>,
    /// To the core itself.
    pub to_core: Outbox<ToCore>,
    /// Where sockets are registered.
    pub registry: mio::Registry,
    /// Unix time in milliseconds.
    pub now_ms: i64,
}

impl Core {
    /// A core with an empty store and no clients.
    pub fn with_commands(parts: Parts, commands: &'static CommandTable) -> Self {
        let config = parts.shared.config.load_full();
        let mut clients = Clients::default();
        let mut core = Core {
            commands,
            store: parts.store,
            log: EffectLog::new(config.size(Name::ReplBacklogSize)),
            unit: Unit::default(),
            acl: acl::Acl::default(),
            primary_client: clients.add(ClientKind::Primary, None, parts.now_ms),
            loader_client: clients.add(ClientKind::Loader, None, parts.now_ms),
            clients,
            blocked: BlockedClients::default(),
            watched: Watched::default(),
            pubsub: pubsub::PubSub::default(),
            tracking: tracking::TrackingTable::default(),
            monitors: Vec::new(),
            events: notify::Events::default(),
            pauses: Pauses::default(),
            routing: Arc::new(SlotMap::empty(NodeId([0; 20]))),
            replication: replication::Replication::new(&config),
            persistence: persistence::Persistence::new(&config),
            migrations: migration::Migrations::default(),
            shutdown: shutdown::Shutdown::default(),
            scripts: scripting::Scripts::default(),
            functions: functions::Functions::default(),
            listeners: Vec::new(),
            unix_socket: None,
            lookups: resolver::Lookups::default(),
            to_bus: parts.to_bus,
            to_disk: parts.to_disk,
            to_core: parts.to_core,
            registry: parts.registry,
            now_ms: parts.now_ms,
            changes_since_save: 0,
            changes: 0,
            latency: Latency::default(),
            command_log: CommandLog::default(),
            slot_stats: SlotStats::default(),
            memory: memory::Memory::default(),
            observed: CommandStats::new(commands),
            oom_score: oom_score::OomScore::default(),
            exit_code: None,
            cron_paused: false,
            expires_by_itself: true,
            skips_checksums: false,
            rewrites_whole_config: false,
            serve_while_busy: |_, _| {},
            current_slot: None,
            effects_unread: false,
            read_ahead: request::Ahead::default(),
            executing: None,
            pushed_to_executing: Vec::new(),
            to_flush: Vec::new(),
            leave: write_lease::LeaseState::default(),
            followed: config_reload::ConfigReload::new(&config),
            turn_began_at: 0,
            to_close: Vec::new(),
            to_resume: Vec::new(),
            to_read: BTreeSet::new(),
            paused: Vec::new(),
            answers: HashMap::new(),
            next_answer: 0,
            shared: parts.shared,
            config,
        };
        core.apply_config();
        core
    }

    /// True in cluster mode.
    pub fn is_cluster(&self) -> bool {
        self.config.cluster_enabled()
    }

    /// Publishes a new configuration and lets everything that keeps a part of it look again.
    pub fn set_config(&mut self, config: Config) {
        self.config = Arc::new(config);
        self.shared.config.store(Arc::clone(&self.config));
        self.apply_config();
        persistence::on_config(self);
        self.to_bus.send(ToBus::Reconfigured);
    }

    fn apply_config(&mut self) {
        acl::follow_requirepass(self);
        let mut limits = self.store.limits();
        limits.hash_max_listpack_entries = self.config.size(Name::HashMaxListpackEntries);
        limits.hash_max_listpack_value = self.config.size(Name::HashMaxListpackValue);
        limits.list_max_listpack_size = self.config.int(Name::ListMaxListpackSize) as i32;
        limits.list_compress_depth = self.config.size(Name::ListCompressDepth);
        limits.set_max_intset_entries = self.config.size(Name::SetMaxIntsetEntries);
        limits.set_max_listpack_entries = self.config.size(Name::SetMaxListpackEntries);
        limits.set_max_listpack_value = self.config.size(Name::SetMaxListpackValue);
        limits.zset_max_listpack_entries = self.config.size(Name::ZsetMaxListpackEntries);
        limits.zset_max_listpack_value = self.config.size(Name::ZsetMaxListpackValue);
        limits.stream_node_max_bytes = self.config.size(Name::StreamNodeMaxBytes);
        limits.stream_node_max_entries = self.config.size(Name::StreamNodeMaxEntries);
        self.store.set_limits(limits);
        self.store.set_tracking(if self.config.text(Name::MaxmemoryPolicy).ends_with("lfu") {
            Tracking::Frequency {
                log_factor: self.config.int(Name::LfuLogFactor) as u32,
                decay_min: self.config.int(Name::LfuDecayTime) as u32,
            }
        } else {
            Tracking::Recency
        });
        self.log.set_backlog_bytes_max(self.config.size(Name::ReplBacklogSize));
        self.shared.stats.maxmemory_bytes.set(self.config.int(Name::Maxmemory));
        self.latency.configure(&self.config);
        self.command_log.configure(&self.config);
        self.slot_stats
            .configure(self.is_cluster() && self.config.yes(Name::ClusterSlotStatsEnabled));
        self.memory.configure(&self.config);
        self.measure_memory();
        self.count_clients();
        self.events = notify::Events::parse(self.config.text(Name::NotifyKeyspaceEvents));
    }

    // ---- what commands change -------------------------------------------------------------

    /// See [`crate::engine::dispatch::context::Ctx::effect`].
    pub fn record_effect<A: AsRef<[u8]>>(&mut self, origin: Origin, db: usize, args: &[A]) {
        // What expired before this change must be gone on replicas before they run it.
        self.collect_expired();
        self.note_change();
        if origin == Origin::Client {
            if self.effects_unread {
                self.log.pass(request::encoded_len(args));
                return;
            }
            let slot = self.current_slot;
            self.unit.push(db, slot, args);
        }
    }

    fn note_change(&mut self) {
        self.changes += 1;
        self.changes_since_save += 1;
    }

    /// A published message: replicas of a primary without a cluster publish it too. It changes
    /// nothing, and no file keeps it.
    pub fn record_message<A: AsRef<[u8]>>(&mut self, origin: Origin, db: usize, args: &[A]) {
        let follows = self.replication.is_replica();
        if origin == Origin::Client && !follows && !self.replication.feed.is_empty() {
            self.unit.push_message(db, args);
        }
    }

    /// An effect that no command brought about: a key whose time was over, a slot that was lost,
    /// an eviction. Outside a command the caller ends the unit itself.
    pub fn record_own_effect<A: AsRef<[u8]>>(&mut self, db: usize, key: &[u8], args: &[A]) {
        self.note_change();
        let slot = self.is_cluster().then(|| key_slot(key));
        self.unit.push_loose(db, slot, args);
    }

    /// All keys were flushed, and no command said so.
    pub fn record_own_flush(&mut self) {
        self.note_change();
        self.unit.push_loose(0, None, &["FLUSHALL"]);
    }

    /// See [`crate::engine::dispatch::context::Ctx::touched`].
    pub fn touched(&mut self, db: usize, key: &[u8]) {
        self.invalidate(key, self.executing);
        self.watched.touched(db, key, &mut self.clients);
        self.touched_inside(db, key);
    }

    /// See [`crate::engine::dispatch::context::Ctx::touched_inside`].
    pub fn touched_inside(&mut self, db: usize, key: &[u8]) {
        self.blocked.touched(db, key);
        self.migrations.locks.touched(db, key);
    }

    /// All keys of a database are about to go or to change (FLUSHDB, a new snapshot), or have just
    /// come (SWAPDB); `None`: of all databases. A key that is not there has not changed. One whose
    /// time is over counts as there: WATCH removes such keys, so its time ran out since.
    pub fn touched_all(&mut self, db: Option<usize>) {
        self.migrations.locks.touched_all(db);
        if db.is_none() {
            self.replication.own_keys = local_writes::LocalWrites::default();
        }
        for (db, key) in self.watched.keys(db) {
            if self.store.entry_bytes(db, &key).is_some() {
                self.watched.touched(db, &key, &mut self.clients);
            }
        }
        let waiting: Vec<_> = self.blocked.keys().map(|(db, key)| (db, key.to_vec())).collect();
        for (of, key) in waiting {
            if db.is_none_or(|db| db == of) {
                self.blocked.touched(of, &key);
            }
        }
    }

    /// Watched keys that have come to a database with their time already over (SWAPDB) were not
    /// there before and are not there now: they are removed, and nobody who watches is told.
    pub fn drop_stale_watched(&mut self, db: usize) {
        for (db, key) in self.watched.keys(Some(db)) {
            self.store.contains(db, &key, self.now_ms);
        }
        self.record_all_expired();
    }

    /// Ends the unit of work: its effects enter the log.
    pub fn end_unit(&mut self) {
        self.collect_expired();
        if !self.unit.is_empty() {
            self.log.append_unit(&mut self.unit);
        }
        self.current_slot = None;
    }

    /// What the store does with keys whose time is over. A replica hides them until its primary
    /// says DEL; so does a primary while writes are paused, and a node that is not sure of its
    /// role or whose file is still being read.
    pub fn choose_expiry_rule(&mut self) {
        let hides = self.replication.is_replica()
            || self.pauses.writes_paused(self.now_ms)
            || boot::is_loading(self)
            || replication::may_have_to_follow(self)
            || (self.is_cluster() && !self.routing.ok);
        let rule = if hides { ExpiryRule::Hide } else { ExpiryRule::Delete };
        self.store.set_expiry_rule(rule);
    }

    // ---- replies ---------------------------------------------------------------------------

    /// Sends bytes to a client, behind what it is owed already. A client that executes a command
    /// right now gets them behind that command's reply.
    pub fn push(&mut self, id: ClientId, bytes: &[u8]) {
        if self.executing == Some(id) {
            self.pushed_to_executing.extend_from_slice(bytes);
            return;
        }
        let after = self.reply_after();
        if let Some(client) = self.clients.get_mut(id)
            && !client.close_now
        {
            client.output.push(bytes, after);
            self.on_pushed(id);
        }
    }

    /// The client has output.
    pub fn want_flush(&mut self, id: ClientId) {
        if let Some(client) = self.clients.get_mut(id)
            && !client.flush_queued
        {
            client.flush_queued = true;
            self.to_flush.push(id);
        }
    }

    /// Ends a connection: at the end of this turn, without sending what waits.
    pub fn close(&mut self, id: ClientId) {
        if let Some(client) = self.clients.get_mut(id)
            && !client.close_now
        {
            client.close_now = true;
            self.to_close.push(id);
        }
    }

    /// Ends a connection once its output has gone.
    pub fn close_after_reply(&mut self, id: ClientId) {
        if let Some(client) = self.clients.get_mut(id) {
            client.close_after_reply = true;
            self.want_flush(id);
        }
    }

    // ---- promised replies ------------------------------------------------------------------

    pub(crate) fn new_answer_token(&mut self, client: ClientId) -> AnswerToken {
        self.next_answer += 1;
        let token = AnswerToken(self.next_answer);
        self.answers.insert(token, client);
        token
    }

    /// Keeps a promise. An unknown token belongs to a client that has gone.
    pub fn answer(&mut self, token: AnswerToken, write: impl FnOnce(&mut ReplyBuf)) {
        let Some(id) = self.answers.remove(&token) else { return };
        let after = self.reply_after();
        let Some(client) = self.clients.get_mut(id) else { return };
        let mut reply = ReplyBuf::new(client.protocol);
        if !client.waits_unanswered {
            write(&mut reply);
        }
        if client.output.keep_promise(token, reply.into_bytes(), after) {
            client.promised = client.promised.saturating_sub(1);
        }
        if !client.is_waiting() {
            self.to_resume.push(id);
        }
        self.want_flush(id);
    }

    /// Forgets the promises to a client that has gone.
    pub(crate) fn forget_answers(&mut self, id: ClientId) {
        self.answers.retain(|_, client| *client != id);
    }
}

#[cfg(test)]
pub(crate) mod tests;
