//! Servers in cluster mode, and clusters formed from them.

use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use holdfast_testkit::cluster::Builder;
pub(crate) use holdfast_testkit::{TIMEOUT, free_port, until};
use holdfast_testkit::{eventually, field, programs};
use holdfast_wire::state::{NodeRole, NodeState};

use super::client::{Connection, connect};

pub(crate) const PASSWORD: &str = "control-secret";

/// A server in cluster mode, running or not.
pub(crate) struct Server {
    pub(crate) bus_port: u16,
    pub(crate) control_port: u16,
    server: holdfast_testkit::Server,
}

impl Server {
    /// A Holdfast node with a control port.
    pub(crate) fn node(root: &Path, extra: &[&str]) -> Self {
        let control_port = free_port();
        let password = root.join("control-password");
        std::fs::write(&password, PASSWORD).unwrap();
        let (port, password) = (control_port.to_string(), password.display().to_string());
        let control = ["--control-port", &port, "--control-password-file", &password];
        Self::start(&programs::node(), root, &[&control, extra].concat(), control_port)
    }

    /// A Holdfast node with a control port that follows the configuration file `file`.
    pub(crate) fn following(root: &Path, file: &Path, (port, bus_port): (u16, u16)) -> Self {
        let (dir, password) = (root.join(port.to_string()), root.join("control-password"));
        std::fs::create_dir_all(&dir).unwrap();
        std::fs::write(&password, PASSWORD).unwrap();
        let control_port = free_port();
        let file = [file.to_str().unwrap()];
        let mut server = holdfast_testkit::Server::new(&programs::node(), &file, port, &dir);
        server.add_args(&["--cluster-enabled", "yes", "--follow-config-file", "yes"]);
        server.add_args(&["--cluster-port", &bus_port.to_string()]);
        server.add_args(&["--control-port", &control_port.to_string()]);
        server.add_args(&["--control-password-file", password.to_str().unwrap()]);
        server.restart();
        Self { bus_port, control_port, server }
    }

    /// Redis 7.0.
    pub(crate) fn stock(root: &Path, extra: &[&str]) -> Self {
        Self::start(&programs::redis("redis-server"), root, extra, 0)
    }

    /// Valkey 9.1.
    pub(crate) fn valkey(root: &Path, extra: &[&str]) -> Self {
        Self::start(&programs::valkey(9), root, extra, 0)
    }

    fn start(program: &Path, root: &Path, extra: &[&str], control_port: u16) -> Self {
        let (port, bus_port) = (free_port(), free_port());
        let args =
            [&["--cluster-enabled", "yes", "--cluster-node-timeout", "2000"], extra].concat();
        let mut server = holdfast_testkit::Server::below(program, (port, bus_port), root, &args);
        server.restart();
        Self { bus_port, control_port, server }
    }

    /// Sends SIGTERM. Returns the exit code and how long the exit took.
    pub(crate) fn terminate(&mut self) -> (Option<i32>, Duration) {
        let start = Instant::now();
        self.signal("TERM");
        (self.exit_code(), start.elapsed())
    }

    pub(crate) fn open(&self) -> Connection {
        connect(self.port).unwrap()
    }

    /// The reply to one command on a new connection. An I/O error becomes `!` and its message.
    pub(crate) fn ask(&self, line: &str) -> String {
        connect(self.port).map_or_else(|error| format!("!{error}"), |mut open| open.text(line))
    }

    /// An authenticated connection to the control port.
    pub(crate) fn control(&self) -> Connection {
        let mut connection = connect(self.control_port).unwrap();
        assert_eq!(connection.text(&format!("AUTH holdfast {PASSWORD}")), "OK");
        connection
    }

    /// The reply to one command on the control port.
    pub(crate) fn command(&self, line: &str) -> String {
        self.control().text(line)
    }

    /// `HOLDFAST STATE`, parsed.
    pub(crate) fn state(&self) -> NodeState {
        serde_json::from_str(&self.control().text("HOLDFAST STATE")).unwrap()
    }

    /// Asserts a condition while this node's timers run for at least `duration`. Only steps that
    /// end with an answer from its bus thread count, so a stalled host cannot pass the time.
    #[track_caller]
    pub(crate) fn assert_for(
        &self,
        duration: Duration,
        what: &str,
        mut holds: impl FnMut() -> bool,
    ) {
        const STEP: Duration = Duration::from_millis(100);
        for _ in 0..duration.as_millis() / STEP.as_millis() {
            std::thread::sleep(STEP);
            self.state();
            assert!(holds(), "{what}");
        }
    }

    pub(crate) fn id(&self) -> String {
        self.ask("CLUSTER MYID")
    }

    /// A field of CLUSTER INFO.
    pub(crate) fn info(&self, name: &str) -> String {
        field(&self.ask("CLUSTER INFO"), name)
    }
}

impl Deref for Server {
    type Target = holdfast_testkit::Server;

    fn deref(&self) -> &Self::Target {
        &self.server
    }
}

impl DerefMut for Server {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.server
    }
}

/// Nodes that form a cluster. The primaries come first, in the order of their slots.
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Server>,
    _root: tempfile::TempDir,
}

impl Cluster {
    /// A cluster of `primaries * (1 + replicas)` nodes.
    pub(crate) fn create(primaries: usize, replicas: usize, extra: &[&str]) -> Self {
        let count = primaries * (1 + replicas);
        Self::create_of(|root| (0..count).map(|_| Server::node(root, extra)).collect(), replicas)
    }

    /// A cluster of the nodes that `start` returns.
    pub(crate) fn create_of(start: impl FnOnce(&Path) -> Vec<Server>, replicas: usize) -> Self {
        let cluster = Self::unjoined(start);
        Builder::new(&cluster.nodes, Server::ask).form(cluster.nodes.len() / (1 + replicas));
        cluster
    }

    /// The nodes that `start` returns for a temporary directory. They do not know each other yet.
    pub(crate) fn unjoined(start: impl FnOnce(&Path) -> Vec<Server>) -> Self {
        let root = tempfile::tempdir().unwrap();
        Self { nodes: start(root.path()), _root: root }
    }

    #[track_caller]
    pub(crate) fn until_it_can_take_over(&self, replica: usize) {
        let node = &self.nodes[replica];
        eventually("the replica can take over", || {
            let running = self.nodes.iter().filter(|node| node.pid().is_some());
            can_take_over(&node.state(), &running.map(Server::state).collect::<Vec<_>>())
        });
    }

    /// Makes a replica the primary of its shard, with one request.
    #[track_caller]
    pub(crate) fn switch_over(&self, replica: usize) {
        let node = &self.nodes[replica];
        self.until_it_can_take_over(replica);
        assert_eq!(node.command("CLUSTER FAILOVER"), "OK");
        // An elected node calls itself a primary while it still saves its claim, before it serves.
        let serves = || !node.ask("INFO replication").contains("role:slave");
        eventually("it is the primary", || serves() && node.state().role == NodeRole::Primary);
    }

    /// Waits until every running node sees a healthy cluster and every replica is in sync.
    pub(crate) fn wait_ok(&self) {
        for node in &self.nodes {
            until(&format!("{} sees the cluster ok", node.port), || {
                (node.info("cluster_state") == "ok").then_some(())
            });
            until(&format!("{} is in sync", node.port), || {
                let state = node.state();
                let replica = state.role == NodeRole::Replica;
                (!replica || state.link_up).then_some(())
            });
        }
    }

    pub(crate) fn ports(&self) -> Vec<u16> {
        self.nodes.iter().map(|node| node.port).collect()
    }
}

/// Whether the replica is in sync, and it and each primary have a current view of the other.
/// Otherwise its request or the votes are dropped, and the switchover times out.
fn can_take_over(replica: &NodeState, nodes: &[NodeState]) -> bool {
    // A node briefly ignores the new boot ID of a restarted peer, as a possible duplicate.
    let knows = |node: &NodeState, other: &NodeState| {
        let peer = node.peers.iter().find(|peer| peer.node_id == other.node_id);
        peer.is_some_and(|peer| {
            (peer.connected && !peer.pfail && !peer.fail)
                && (&peer.boot_id, &peer.primary_id) == (&other.boot_id, &other.primary_id)
                && peer.slots == other.slots
        })
    };
    let mut primaries = nodes.iter().filter(|node| node.role == NodeRole::Primary);
    replica.link_up
        && nodes.iter().any(|node| node.synced_replicas.contains(&replica.node_id))
        && (replica.durability.is_member || !replica.durability.is_active)
        && primaries.all(|primary| knows(primary, replica) && knows(replica, primary))
}

/// Runs redis-cli until it exits.
pub(crate) fn redis_cli(args: &[String]) -> Output {
    Command::new(programs::redis("redis-cli")).args(args).stdin(Stdio::null()).output().unwrap()
}
