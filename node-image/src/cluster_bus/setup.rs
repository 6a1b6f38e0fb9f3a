//! Starts the bus thread from the configuration.
//!
//! Sockets are opened first, so that a port conflict aborts startup before anything is written. The
//! thread starts before the data is loaded, so that a node that loads for minutes does not appear
//! dead.

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::Receiver;

use holdfast_cluster::{Config as ClusterConfig, EndpointType, Millis, Node, Ports, nodes_conf};
use mio::net::TcpListener;
use mio::{Interest, Poll, Token};

use super::control::ControlConnections;
use super::event_loop::{Bus, LISTENERS, WAKE};
use super::links::Links;
use super::migration::jobs::Jobs;
use super::persist::PersistState;
use crate::config::{Config, Name};
use crate::disk::nodes_conf::ToNodesConf;
use crate::disk::{ToDisk, fence_path, mark_path};
use crate::messages::bus::ToBus;
use crate::messages::shared::Shared;
use crate::messages::{Outbox, ToCore, mailbox, pubsub};
use crate::net::listen::{ListenError, listen_at};
use crate::net::resolver::{Answer, Resolver};

/// Why the bus thread cannot start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StartError {
    /// A port is taken.
    #[error("{0}")]
    Listen(#[from] ListenError),
    /// A system call failed.
    #[error("failed to {what} for the cluster bus: {source}")]
    System {
        /// The operation that failed.
        what: &'static str,
        /// The cause.
        source: std::io::Error,
    },
    /// nodes.conf cannot be parsed.
    #[error("Unrecoverable error: corrupted cluster config file {path}: {source}")]
    Damaged {
        /// Which file.
        path: String,
        /// What is wrong with it.
        source: nodes_conf::Error,
    },
    /// The fencing token cannot be parsed.
    #[error("Unrecoverable error: corrupted file {path}: it holds no fencing token; delete it")]
    DamagedFence {
        /// Which file.
        path: String,
    },
    /// `control-port` without a password would accept commands from anyone.
    #[error("control-port requires control-password-file")]
    NoPassword,
}

fn system(what: &'static str) -> impl Fn(std::io::Error) -> StartError {
    move |source| StartError::System { what, source }
}

/// Sockets and mailbox of a bus thread that does not run yet.
pub(crate) struct Parts {
    poll: Poll,
    outbox: Outbox<ToBus>,
    inbox: Receiver<ToBus>,
    bus_listeners: Vec<TcpListener>,
    control_listeners: Vec<TcpListener>,
}

impl Parts {
    /// The sending end of the thread's mailbox.
    pub(crate) fn outbox(&self) -> Outbox<ToBus> {
        self.outbox.clone()
    }
}

/// Opens the sockets. Outside a cluster there are none, and nobody reads the mailbox.
pub(crate) fn open(config: &Config) -> Result<Parts, StartError> {
    let poll = Poll::new().map_err(system("create the poller"))?;
    let waker = mio::Waker::new(poll.registry(), WAKE).map_err(system("create a waker"))?;
    let (outbox, inbox) = mailbox(Some(Arc::new(waker)));
    let (mut bus_listeners, mut control_listeners) = (Vec::new(), Vec::new());
    if config.cluster_enabled() {
        bus_listeners = listen_at(config, config.bus_port())?;
        control_listeners = listen_at(config, config.int(Name::ControlPort) as u16)?;
        if !control_listeners.is_empty() && config.text(Name::ControlPasswordFile).is_empty() {
            return Err(StartError::NoPassword);
        }
    }
    for (n, listener) in bus_listeners.iter_mut().chain(&mut control_listeners).enumerate() {
        let token = Token(LISTENERS + n);
        let registered = poll.registry().register(listener, token, Interest::READABLE);
        registered.map_err(system("register a listener"))?;
    }
    Ok(Parts { poll, outbox, inbox, bus_listeners, control_listeners })
}

/// Starts the thread in cluster mode. The first routing is in the command thread's mailbox when
/// this returns.
pub(crate) fn start(
    parts: Parts,
    shared: &Arc<Shared>,
    to_core: Outbox<ToCore>,
    to_disk: Outbox<ToDisk>,
    to_nodes_conf: Outbox<ToNodesConf>,
) -> Result<(), StartError> {
    if !shared.config.load().cluster_enabled() {
        return Ok(());
    }
    let mut bus = build(parts, shared, to_core, to_disk, to_nodes_conf)?;
    bus.work_off();
    bus.show();
    let thread = std::thread::Builder::new().name("bus".to_owned()).spawn(move || bus.run());
    thread.map(drop).map_err(system("start the thread"))
}

fn build(
    parts: Parts,
    shared: &Arc<Shared>,
    to_core: Outbox<ToCore>,
    to_disk: Outbox<ToDisk>,
    to_nodes_conf: Outbox<ToNodesConf>,
) -> Result<Bus, StartError> {
    let config = shared.config.load_full();
    let node = restore_node(shared, &config)?;
    tracing::info!("Node id is {}.", node.id());
    if let Some(volume) = node.foreign_volume() {
        tracing::warn!(
            "This volume belongs to cluster {volume}, which differs from holdfast-cluster-id. The \
             node will not serve clients or touch the data until it receives HOLDFAST ADOPT \
             {volume}."
        );
    }
    let registry = parts.poll.registry().try_clone().map_err(system("clone the poller"))?;
    let password_file = config.text(Name::ControlPasswordFile).into();
    let controls = ControlConnections::new(password_file, read_fence(&config)?)
        .map_err(system("read control-password-file"))?;
    let resolved = parts.outbox.clone();
    let prefer_ipv6 = announce_ip(&config).is_some_and(|ip| ip.is_ipv6());
    let resolver = Resolver::start(prefer_ipv6, move |Answer { node, ip }| {
        resolved.send(ToBus::Resolved { node, ip });
    });
    let now_ms = shared.clock.now_ms();
    let jobs = Jobs::new(node.id(), Arc::clone(shared), to_core.clone(), parts.outbox);
    Ok(Bus {
        node,
        links: Links::new(registry, source_address(&config), Arc::clone(shared)),
        controls,
        jobs,
        record: PersistState::default(),
        resolver: resolver.map_err(system("start a thread"))?,
        shared: Arc::clone(shared),
        to_core,
        to_disk,
        to_nodes_conf,
        events: [holdfast_cluster::Event::Tick].into(),
        published: pubsub::Batches::default(),
        askers: std::collections::BTreeMap::new(),
        questions: std::collections::BTreeMap::new(),
        to_read: Vec::new(),
        held_answers: Vec::new(),
        next_token: 0,
        wake_at: Millis(now_ms),
        view_is_old: true,
        now_ms,
        poll: parts.poll,
        inbox: parts.inbox,
        bus_listeners: parts.bus_listeners,
        control_listeners: parts.control_listeners,
        next_sweep_ms: 0,
        next_view_ms: 0,
    })
}

fn restore_node(shared: &Shared, config: &Config) -> Result<Node, StartError> {
    let path = Path::new(config.text(Name::Dir)).join(config.text(Name::ClusterConfigFile));
    let is_managed = config.is_managed();
    if is_managed {
        crate::disk::nodes_conf::repair(&path).map_err(system("repair nodes.conf"))?;
    }
    let text =
        crate::disk::nodes_conf::read(&path).map_err(system("read nodes.conf or its journal"))?;
    let mut seed = [0; 32];
    getrandom::fill(&mut seed)
        .map_err(|error| system("get random bytes")(std::io::Error::other(error)))?;
    let mut node = Node::new(cluster_config(shared), text.as_deref(), seed)
        .map_err(|source| StartError::Damaged { path: path.display().to_string(), source })?;
    if is_managed && text.is_none() && mark_path(config).exists() {
        tracing::warn!("nodes.conf and its journal are lost. The node starts with a new id.");
        node.note_orphaned_data();
    }
    Ok(node)
}

/// The highest fencing token that a previous incarnation of this node saw.
fn read_fence(config: &Config) -> Result<u64, StartError> {
    let path = fence_path(config);
    match std::fs::read_to_string(&path) {
        // The operator's next request restores it.
        Ok(text) if text.is_empty() => Ok(0),
        Ok(text) => text
            .trim()
            .parse()
            .map_err(|_| StartError::DamagedFence { path: path.display().to_string() }),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(0),
        Err(source) => Err(StartError::System { what: "read the fencing token", source }),
    }
}

fn announce_ip(config: &Config) -> Option<IpAddr> {
    config.text(Name::ClusterAnnounceIp).parse().ok()
}

/// The address that links come from, so that peers see the one that this node listens on.
fn source_address(config: &Config) -> Option<IpAddr> {
    let named = config.text(Name::BindSourceAddr).parse().ok();
    let listened = || {
        let first = config.text(Name::Bind).split_whitespace().next()?;
        first.trim_start_matches('-').parse().ok()
    };
    named.or_else(listened).filter(|ip: &IpAddr| !ip.is_unspecified())
}

/// The part of the configuration that the cluster state machine uses.
#[allow(clippy::needless_update, reason = "builds of the simulator have a field more")]
pub(super) fn cluster_config(shared: &Shared) -> ClusterConfig {
    let config = shared.config.load_full();
    let number = |name| u64::try_from(config.int(name)).unwrap_or(0);
    let port = |name, otherwise: u16| match config.int(name) {
        0 => otherwise,
        port => u16::try_from(port).unwrap_or(otherwise),
    };
    let (client_port, tls_port) = (config.int(Name::Port) as u16, config.int(Name::TlsPort) as u16);
    ClusterConfig {
        boot_id: shared.boot_id,
        cluster_id: config.text(Name::HoldfastClusterId).parse().ok(),
        arbiter: config.yes(Name::HoldfastArbiter),
        allow_foreign_nodes: config.yes(Name::ClusterAllowForeignNodes),
        node_timeout_ms: number(Name::ClusterNodeTimeout),
        lease_ms: number(Name::HoldfastLeaseMs),
        silence_ms: number(Name::HoldfastSilenceMs),
        durability: config.durability(),
        min_copies: config.size(Name::HoldfastMinCopies),
        ports: Ports {
            plain: port(Name::ClusterAnnouncePort, client_port),
            tls: port(Name::ClusterAnnounceTlsPort, tls_port),
        },
        tls_cluster: config.yes(Name::TlsCluster),
        tls_replication: config.yes(Name::TlsReplication),
        bus_port: port(Name::ClusterAnnounceBusPort, config.bus_port()),
        announce_ip: announce_ip(&config),
        hostname: config.text(Name::ClusterAnnounceHostname).to_owned(),
        external: config.text(Name::ExternalAddress).to_owned(),
        endpoint_type: match config.text(Name::ClusterPreferredEndpointType) {
            "hostname" => EndpointType::Hostname,
            "unknown-endpoint" => EndpointType::UnknownEndpoint,
            _ => EndpointType::Ip,
        },
        require_full_coverage: config.yes(Name::ClusterRequireFullCoverage),
        human_name: config.text(Name::ClusterAnnounceHumanNodename).to_owned(),
        allow_pubsubshard_when_down: config.yes(Name::ClusterAllowPubsubshardWhenDown),
        allow_reads_when_down: config.yes(Name::ClusterAllowReadsWhenDown),
        replica_validity_factor: number(Name::ClusterReplicaValidityFactor),
        replica_no_failover: config.yes(Name::ClusterReplicaNoFailover),
        migration_barrier: number(Name::ClusterMigrationBarrier),
        allow_replica_migration: config.yes(Name::ClusterAllowReplicaMigration)
            // As a replica, a primary that has lost its last slot would lose the retained keys.
            && config.size(Name::ClusterDatabases) == 1,
        retains_unmoved_keys: config.retains_unmoved_keys(),
        repl_ping_period_ms: number(Name::ReplPingReplicaPeriod) * 1000,
        ..ClusterConfig::default()
    }
}

#[cfg(test)]
mod tests {
    use holdfast_cluster::command::ClusterCommand;
    use holdfast_cluster::{CommandFacts, Published};
    use holdfast_wire::id::BootId;

    use super::*;
    use crate::messages::bus::Asker;

    /// A bus for the node in this directory, with its event loop not started.
    fn bus(dir: &Path) -> (Bus, Outbox<ToBus>) {
        let mut config = Config::default();
        let directive = crate::config::table::find("dir").unwrap();
        config.set(directive, &[dir.to_str().unwrap()]).unwrap();
        let parts = open(&config).unwrap();
        let log = crate::config::logging::start(&config).unwrap();
        let shared = Shared::new(Arc::new(config), BootId([0; 16]), String::new(), 0, log);
        let (to_bus, shared) = (parts.outbox(), Arc::new(shared));
        let (to_core, to_disk) = (mailbox(None).0, mailbox(None).0);
        (build(parts, &shared, to_core, to_disk, mailbox(None).0).unwrap(), to_bus)
    }

    /// A voter's thread can stall between reading the clock and reading the sockets. A lease
    /// granted from the earlier time would expire for the voter before it expires for the primary
    /// that requested it meanwhile.
    #[test]
    fn what_came_while_the_thread_stood_still_is_not_dated_back() {
        let dir = tempfile::tempdir().unwrap();
        let (mut bus, to_bus) = bus(dir.path());
        to_bus.send(ToBus::Sleep(std::time::Duration::from_millis(100)));
        let began_ms = bus.shared.clock.now_ms();
        bus.turn(&mut mio::Events::with_capacity(8));
        assert!(bus.now_ms >= began_ms + 100);
    }

    /// If they shared one queue, continuous publishing would delay votes and switchovers by
    /// seconds.
    #[test]
    fn nothing_waits_behind_published_messages() {
        let dir = tempfile::tempdir().unwrap();
        let (mut bus, to_bus) = bus(dir.path());
        let text = || b"news".to_vec();
        let message = || Published { channel: text(), message: text(), sharded: false };
        to_bus.send(ToBus::Published((0..100_000).map(|_| message()).collect()));
        let (asker, answer) = std::sync::mpsc::channel();
        let (asker, command) = (Asker::Thread(asker), ClusterCommand::MyId);
        to_bus.send(ToBus::Command { asker, command, facts: CommandFacts::default() });
        bus.turn(&mut mio::Events::with_capacity(8));
        assert!(answer.try_recv().unwrap().is_ok());
        assert!(bus.published.has_more());
    }
}
