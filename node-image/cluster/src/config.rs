//! The protocol's configuration. Fields are named after their directives.

use std::net::IpAddr;

use holdfast_wire::durability::Mode;
use holdfast_wire::id::{BootId, ClusterId};

/// Which of a node's names a redirection shows to clients (`cluster-preferred-endpoint-type`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum EndpointType {
    /// The IP address.
    #[default]
    Ip,
    /// The announced hostname, `?` when there is none.
    Hostname,
    /// Nothing: the client keeps the host that it used.
    UnknownEndpoint,
}

/// A node's client ports; 0 means none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Ports {
    /// The plaintext port.
    pub plain: u16,
    /// The TLS port.
    pub tls: u16,
}

impl Ports {
    /// Converts from the order in bus packets. `first` is the TLS port if the bus uses TLS, and
    /// `second` is the other port.
    pub(crate) fn from_bus(first: u16, second: u16, tls_cluster: bool) -> Self {
        let (plain, tls) = if tls_cluster { (second, first) } else { (first, second) };
        Self { plain, tls }
    }

    /// Both ports, in the order used in bus packets.
    pub(crate) fn for_bus(self, tls_cluster: bool) -> (u16, u16) {
        if tls_cluster { (self.tls, self.plain) } else { (self.plain, self.tls) }
    }

    /// The port that matches the client's listener (TLS or plaintext), or the other port if that
    /// one is not set.
    pub(crate) fn like(self, listener: ClientListener) -> u16 {
        let Self { plain, tls } = self;
        let (desired, other) = if listener.secured { (tls, plain) } else { (plain, tls) };
        if desired == 0 { other } else { desired }
    }
}

/// The listener that a client connected to. Redirects name the same kind on other nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ClientListener {
    /// The listener uses TLS.
    pub secured: bool,
    /// It is `external-port`, for clients that cannot reach the nodes' own addresses.
    pub external: bool,
}

impl ClientListener {
    /// The host and port to give this listener's clients for a node with this `external-address`.
    /// `None` means that the node's own address is used.
    pub(crate) fn outer(self, external: &str) -> Option<(&str, u16)> {
        host_and_port(external).filter(|_| self.external)
    }
}

/// Host and port of an `external-address`; none when it has no port.
pub fn host_and_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    Some((host, port.parse().ok()?)).filter(|(host, port)| !host.is_empty() && *port > 0)
}

/// Configuration of a [`crate::Node`]; replaced whole by [`crate::Event::Reconfigured`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// Random id of this incarnation of the process.
    pub boot_id: BootId,
    /// `holdfast-cluster-id`.
    pub cluster_id: Option<ClusterId>,
    /// `holdfast-arbiter`: this node only votes. It holds no data and clients never see it.
    pub arbiter: bool,
    /// `cluster-allow-foreign-nodes`: nodes without our cluster id may join.
    pub allow_foreign_nodes: bool,
    /// `cluster-node-timeout`, milliseconds.
    pub node_timeout_ms: u64,
    /// `holdfast-lease-ms`: how long one majority of grants lets a primary acknowledge writes. 0
    /// disables leases.
    pub lease_ms: u64,
    /// `holdfast-silence-ms`: the silence after which Holdfast voters suspect each other. With 0,
    /// only the node timeout applies.
    pub silence_ms: u64,
    /// `holdfast-durability`.
    pub durability: Mode,
    /// `holdfast-min-copies`.
    pub min_copies: usize,
    /// Client ports as announced.
    pub ports: Ports,
    /// `tls-cluster`: the bus uses TLS, and packets list the TLS port first.
    pub tls_cluster: bool,
    /// `tls-replication`: a primary is reached at its TLS port.
    pub tls_replication: bool,
    /// Bus port as announced.
    pub bus_port: u16,
    /// `cluster-announce-ip`; without it peers take the address that they see.
    pub announce_ip: Option<IpAddr>,
    /// `cluster-announce-hostname`; empty for none.
    pub hostname: String,
    /// `cluster-announce-human-nodename`; empty for none.
    pub human_name: String,
    /// `external-address`, as `host:port`; empty for none.
    pub external: String,
    /// `cluster-preferred-endpoint-type`.
    pub endpoint_type: EndpointType,
    /// `cluster-require-full-coverage`.
    pub require_full_coverage: bool,
    /// `cluster-allow-reads-when-down`.
    pub allow_reads_when_down: bool,
    /// `cluster-allow-pubsubshard-when-down`.
    pub allow_pubsubshard_when_down: bool,
    /// `cluster-replica-validity-factor`; 0 means that no copy is too old.
    pub replica_validity_factor: u64,
    /// `cluster-replica-no-failover`.
    pub replica_no_failover: bool,
    /// `cluster-migration-barrier`.
    pub migration_barrier: u64,
    /// `cluster-allow-replica-migration`.
    pub allow_replica_migration: bool,
    /// An operator manages this node and reunites misplaced keys with their slot, so the keys of a
    /// slot that is taken away by hand are not deleted.
    pub retains_unmoved_keys: bool,
    /// `repl-ping-replica-period`, milliseconds.
    pub repl_ping_period_ms: u64,
    /// From this many shards, the rules of `large.rs` apply. Only the simulator changes it.
    pub large_shards: usize,
    /// A deliberate bug, used to validate the simulator's checkers.
    pub mutant: Option<crate::mutant::Mutant>,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            boot_id: BootId::default(),
            cluster_id: None,
            arbiter: false,
            allow_foreign_nodes: false,
            node_timeout_ms: 15_000,
            lease_ms: 400,
            silence_ms: 600,
            durability: Mode::Async,
            min_copies: 1,
            ports: Ports { plain: 6379, tls: 0 },
            tls_cluster: false,
            tls_replication: false,
            bus_port: 16379,
            announce_ip: None,
            hostname: String::new(),
            human_name: String::new(),
            external: String::new(),
            endpoint_type: EndpointType::Ip,
            require_full_coverage: true,
            allow_reads_when_down: false,
            allow_pubsubshard_when_down: true,
            replica_validity_factor: 10,
            replica_no_failover: false,
            migration_barrier: 1,
            allow_replica_migration: true,
            retains_unmoved_keys: false,
            repl_ping_period_ms: 10_000,
            large_shards: holdfast_wire::voters::LARGE_SHARDS.into(),
            mutant: None,
        }
    }
}
