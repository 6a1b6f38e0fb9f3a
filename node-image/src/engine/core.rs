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

mod answers;
mod replay;
mod replies;
mod turn;

use std::sync::Arc;

use holdfast_cluster::SlotMap;
use holdfast_store::Tracking;
use holdfast_store::store::{ExpiryRule, Store};
use holdfast_wire::id::NodeId;
use holdfast_wire::resp::request;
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
use crate::engine::durability::Durability;
use crate::engine::durability::dependencies::note_effect;
use crate::engine::idle::Idle;
use crate::engine::keyspace::{memory, notify};
use crate::engine::persistence::{self, boot};
use crate::engine::replication::{self, local_writes};
use crate::engine::runtime_catalog::RuntimeCatalog;
use crate::engine::scripting::{self, functions};
use crate::engine::stats::command_log::CommandLog;
use crate::engine::stats::command_stats::CommandStats;
use crate::engine::stats::hot_keys::{self, HotKeys};
use crate::engine::stats::latency::Latency;
use crate::engine::stats::slot_stats::SlotStats;
use crate::engine::{
    acl, config_reload, gateway, migration, oom_score, search, shutdown, standalone, standby,
};
use crate::messages::bus::ToBus;
use crate::messages::shared::Shared;
use crate::messages::{Outbox, ToCore};
use crate::net::io_threads::IoThreads;
use crate::net::resolver;

/// The command thread's state. Fields are shared across modules; "owner" names the one in charge.
pub struct Core {
    /// State shared by all threads.
    pub shared: Arc<Shared>,
    /// The newest configuration, the same as in `shared`.
    pub config: Arc<Config>,
    /// All commands.
    pub commands: &'static CommandTable,
    /// The keyspace.
    pub store: Store,
    /// The effect log.
    pub log: EffectLog,
    /// Effects of the current unit of work.
    pub unit: Unit,
    /// Users and their permissions.
    pub acl: acl::Acl,
    /// All connected clients.
    pub clients: Clients,
    /// Clients that wait for keys.
    pub blocked: BlockedClients,
    /// Keys that transactions watch.
    pub watched: Watched,
    /// Pub/Sub subscriptions.
    pub pubsub: pubsub::PubSub,
    /// The CLIENT TRACKING invalidation table.
    pub tracking: tracking::TrackingTable,
    /// Clients in MONITOR mode.
    pub monitors: Vec<ClientId>,
    /// The enabled classes of keyspace notifications.
    pub events: notify::Events,
    /// CLIENT PAUSE and the cluster's write pause.
    pub pauses: Pauses,
    /// The slot map.
    pub routing: Arc<SlotMap>,
    /// The replication role, and the links to the primary and replicas (owner: replication).
    pub replication: replication::Replication,
    /// The append-only file and snapshot files (owner: disk).
    pub persistence: persistence::Persistence,
    /// Slot migrations (owner: migration).
    pub migrations: migration::Migrations,
    /// The progress of a shutdown (owner: shutdown).
    pub shutdown: shutdown::Shutdown,
    /// The mode that clients see, and relayed connections (owner: standalone).
    pub(crate) standalone: standalone::Standalone,
    pub(crate) gateways: gateway::Gateways,
    pub(crate) search: search::Search,
    pub(crate) runtime: RuntimeCatalog,
    pub(crate) io_threads: IoThreads,
    /// The Lua interpreter and its cached scripts (owner: scripts).
    pub scripts: scripting::Scripts,
    /// Libraries of functions (owner: functions).
    pub functions: functions::Functions,
    /// The TCP listeners for clients, each with whether it uses TLS (owner: the event loop).
    pub(crate) listeners: Vec<(mio::net::TcpListener, bool)>,
    /// The Unix socket listener for clients (owner: the event loop).
    pub(crate) unix_socket: Option<unix_socket::UnixSocket>,
    /// Host names that are being looked up (owner: resolver).
    pub(super) lookups: resolver::Lookups,
    /// To the bus thread; nobody listens unless in cluster mode or with a control port.
    pub to_bus: Outbox<ToBus>,
    /// To the disk thread.
    pub to_disk: Outbox<ToDisk>,
    /// To this core itself, for threads that it starts.
    pub to_core: Outbox<ToCore>,
    /// Where sockets are registered; see [`crate::server`] for how tokens are assigned.
    pub registry: mio::Registry,
    /// Unix time in milliseconds, read once a turn and before each unit of work.
    pub now_ms: i64,
    /// Number of changes since the last snapshot was complete; INFO's
    /// `rdb_changes_since_last_save` (owner of the reset: disk).
    pub changes_since_save: u64,
    /// Total number of effects recorded. A command that does not increase it changed nothing.
    pub changes: u64,
    /// Slow commands and slow events.
    pub latency: Latency,
    /// Large requests and replies.
    pub command_log: CommandLog,
    /// Usage statistics per slot.
    pub slot_stats: SlotStats,
    pub(crate) hot_keys: HotKeys,
    /// The state of reloading the configuration file, if it is watched (owner: config_reload).
    pub followed: config_reload::ConfigReload,
    /// The memory limit and the state of eviction (owner: memory, eviction).
    pub memory: memory::Memory,
    /// What INFO shows about commands and errors.
    pub observed: CommandStats,
    /// The process's score for the kernel's OOM killer (owner: oom_score).
    pub(super) oom_score: oom_score::OomScore,
    /// The node must exit with this code. The event loop checks it at the end of each turn.
    pub exit_code: Option<u8>,
    /// Periodic tasks are suspended (DEBUG PAUSE-CRON).
    pub cron_paused: bool,
    /// The active expiry cycle runs (DEBUG SET-ACTIVE-EXPIRE).
    pub expires_by_itself: bool,
    /// RESTORE does not verify payload checksums (DEBUG).
    pub skips_checksums: bool,
    /// CONFIG REWRITE writes defaults, too (DEBUG CONFIG-REWRITE-FORCE-ALL).
    pub rewrites_whole_config: bool,
    /// Answers other clients while this one's script runs too long. The event loop sets it.
    pub(crate) serve_while_busy: fn(&mut Core, ClientId),
    pub(super) current_slot: Option<Slot>,
    pub(super) effects_unread: bool,
    pub(super) read_ahead: request::Ahead,
    pub(super) executing: Executing,
    pub(super) to_flush: Vec<ClientId>,
    /// The state of the write lease, including withheld replies (owner: write_lease).
    pub(super) lease: write_lease::LeaseState,
    /// Whether the node has had work lately (owner: idle).
    pub(crate) idle: Idle,
    pub(crate) durability: Durability,
    /// End of the effect log when this turn began.
    pub(super) turn_began_at: u64,
    pub(super) to_close: Vec<ClientId>,
    pub(super) to_resume: Vec<ClientId>,
    pub(super) paused: Vec<ClientId>,
    /// The pseudo-client that runs the primary's stream; see [`ClientKind::Primary`].
    pub primary_client: ClientId,
    /// The pseudo-client that runs the commands of the file being loaded.
    pub loader_client: ClientId,
    answers: answers::Answers,
}

/// The client whose command is running, and the pushes that will follow its reply.
#[derive(Default)]
pub(super) struct Executing {
    pub(super) id: Option<ClientId>,
    pub(super) pushed: Vec<u8>,
}

/// The inputs for building a core. It creates the rest of its state itself.
pub struct Parts {
    /// State shared by all threads.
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
    pub fn new(parts: Parts, commands: &'static CommandTable) -> Self {
        let mut core = Self::unconfigured(parts, commands, Clients::default());
        core.apply_config();
        core
    }

    fn unconfigured(parts: Parts, commands: &'static CommandTable, mut clients: Clients) -> Self {
        Core {
            commands,
            store: parts.store,
            log: EffectLog::new(parts.shared.config.load().size(Name::ReplBacklogSize)),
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
            replication: replication::Replication::new(&parts.shared.config.load()),
            persistence: persistence::Persistence::new(&parts.shared.config.load()),
            migrations: migration::Migrations::default(),
            shutdown: shutdown::Shutdown::default(),
            standalone: standalone::Standalone::default(),
            gateways: gateway::Gateways::default(),
            search: search::Search::new(),
            runtime: RuntimeCatalog::default(),
            io_threads: IoThreads::default(),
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
            hot_keys: HotKeys::default(),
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
            executing: Executing::default(),
            to_flush: Vec::new(),
            lease: write_lease::LeaseState::default(),
            idle: Idle::default(),
            durability: Durability::default(),
            followed: config_reload::ConfigReload::new(&parts.shared.config.load()),
            turn_began_at: 0,
            to_close: Vec::new(),
            to_resume: Vec::new(),
            paused: Vec::new(),
            answers: answers::Answers::default(),
            config: parts.shared.config.load_full(),
            shared: parts.shared,
        }
    }

    /// True if this node runs the cluster protocol. See also [`Core::is_sharded`].
    pub(crate) fn is_cluster(&self) -> bool {
        self.config.cluster_enabled()
    }

    /// Publishes a new configuration and applies it to everything that caches a part of it.
    pub(crate) fn set_config(&mut self, config: Config) {
        self.config = Arc::new(config);
        self.shared.config.store(Arc::clone(&self.config));
        self.apply_config();
        persistence::on_config(self);
        self.to_bus.send(ToBus::Reconfigured);
    }

    fn apply_config(&mut self) {
        acl::follow_requirepass(self);
        standalone::on_config(self);
        standby::refresh(self);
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
        limits.redis_dialect = self.config.text(Name::HoldfastRdbDialect) == "redis";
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
        hot_keys::refresh(self);
        self.memory.configure(&self.config);
        self.measure_memory();
        self.count_clients();
        self.events = notify::Events::parse(self.config.text(Name::NotifyKeyspaceEvents));
    }

    // ---- what commands change -------------------------------------------------------------

    /// See [`crate::engine::dispatch::context::Ctx::effect`].
    pub(crate) fn record_effect<A: AsRef<[u8]>>(&mut self, origin: Origin, db: usize, args: &[A]) {
        // What expired before this change must be gone on replicas before they run it.
        self.collect_expired();
        self.note_change();
        let slot =
            if self.durability.applies() { note_effect(self, args) } else { self.current_slot };
        if origin == Origin::Client {
            if self.effects_unread {
                self.log.pass(request::encoded_len(args));
                return;
            }
            self.unit.push(db, slot, args);
        }
    }

    fn note_change(&mut self) {
        self.changes += 1;
        self.changes_since_save += 1;
    }

    /// Records a published message, so that replicas outside cluster mode publish it too. It
    /// changes no data and is not persisted.
    pub(crate) fn record_message<A: AsRef<[u8]>>(&mut self, origin: Origin, db: usize, args: &[A]) {
        let follows = self.replication.is_replica();
        if origin == Origin::Client && !follows && !self.replication.feed.is_empty() {
            self.unit.push_message(db, args);
        }
    }

    /// Records an effect that no command caused: an expired key, a lost slot or an eviction.
    /// Outside a command, the caller must end the unit itself.
    pub(crate) fn record_own_effect<A: AsRef<[u8]>>(&mut self, db: usize, key: &[u8], args: &[A]) {
        self.note_change();
        if self.effects_unread {
            return self.log.pass(request::encoded_len(args));
        }
        let slot = self.is_cluster().then(|| key_slot(key));
        self.unit.push_loose(db, slot, args);
    }

    /// Records a flush of all keys that no command requested.
    pub(crate) fn record_own_flush(&mut self) {
        self.note_change();
        self.unit.push_loose(0, None, &["FLUSHALL"]);
    }

    /// See [`crate::engine::dispatch::context::Ctx::touched`].
    pub(crate) fn touched(&mut self, db: usize, key: &[u8]) {
        self.invalidate(key, self.executing.id);
        self.watched.touched(db, key, &mut self.clients);
        self.touched_inside(db, key);
    }

    /// See [`crate::engine::dispatch::context::Ctx::touched_inside`].
    pub(crate) fn touched_inside(&mut self, db: usize, key: &[u8]) {
        self.blocked.touched(db, key);
        self.migrations.locks.touched(db, key);
    }

    /// Removes all keys of a database, or of all databases, and signals the change.
    pub(crate) fn flush_keys(&mut self, db: Option<usize>) {
        self.touched_all(db);
        standby::ledger::on_flush(self);
        match db {
            Some(db) => self.store.flush_db(db),
            None => self.store.flush_all(),
        };
    }

    /// All keys of a database are about to be removed or replaced (FLUSHDB, a new snapshot), or
    /// have just arrived (SWAPDB). `None` means all databases. A missing key has not changed. An
    /// expired key counts as present: WATCH removes expired keys, so it expired after the WATCH.
    pub(crate) fn touched_all(&mut self, db: Option<usize>) {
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

    /// Removes watched keys that arrived in a database already expired (SWAPDB). They did not exist
    /// before and do not exist now, so their watchers are not notified.
    pub(crate) fn drop_stale_watched(&mut self, db: usize) {
        for (db, key) in self.watched.keys(Some(db)) {
            self.store.contains(db, &key, self.now_ms);
        }
        self.record_all_expired();
    }

    /// Ends the unit of work: its effects enter the log.
    pub(crate) fn end_unit(&mut self) {
        self.collect_expired();
        if !self.unit.is_empty() {
            replication::marks::before_effects(self);
            self.log.append_unit(&mut self.unit);
        }
        self.unit.reset();
        self.current_slot = None;
    }

    /// Chooses how the store treats expired keys. A replica hides them until its primary sends DEL.
    /// They are also only hidden while writes are paused, while the node is unsure of its role, and
    /// while data is being loaded or follows another cluster.
    pub(crate) fn choose_expiry_rule(&mut self) {
        let hides = self.replication.is_replica()
            || self.pauses.writes_paused(self.now_ms)
            || boot::is_loading(self)
            || self.config.yes(Name::HoldfastBootstrap)
            || self.replication.standby.is_on()
            || replication::may_have_to_follow(self)
            || (self.is_cluster() && !self.routing.ok);
        let rule = if hides { ExpiryRule::Hide } else { ExpiryRule::Delete };
        self.store.set_expiry_rule(rule);
    }
}

#[cfg(test)]
pub(crate) mod tests;
