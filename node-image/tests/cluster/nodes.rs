//! Servers in cluster mode, and clusters formed from them.

use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

pub(crate) use holdfast_testkit::{TIMEOUT, free_port, until};
use holdfast_testkit::{eventually, field, programs};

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
        Self::node_of(&programs::node(), root, extra)
    }

    /// The same with another build of the node.
    pub(crate) fn node_of(program: &Path, root: &Path, extra: &[&str]) -> Self {
        let control_port = free_port();
        let password = root.join("control-password");
        std::fs::write(&password, PASSWORD).unwrap();
        let (port, password) = (control_port.to_string(), password.display().to_string());
        let control = ["--control-port", &port, "--control-password-file", &password];
        Self::start(program, root, &[&control, extra].concat(), control_port)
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

    /// Makes this replica the primary. The primary briefly ignores a restarted replica as a
    /// possible duplicate, so the request is repeated, as the operator does.
    pub(crate) fn switch_over(&self) {
        until("it is the primary", || {
            self.control().text("CLUSTER FAILOVER");
            let is_primary = || self.state().primary_id.is_empty().then_some(());
            holdfast_testkit::poll(Duration::from_secs(6), is_primary)
        });
    }

    /// `HOLDFAST STATE`, parsed.
    pub(crate) fn state(&self) -> holdfast_wire::state::NodeState {
        serde_json::from_str(&self.control().text("HOLDFAST STATE")).unwrap()
    }

    /// Asserts a condition while this node's timers run for at least `duration`. Only steps that
    /// end with an answer from its bus thread count, so a stalled host cannot pass the time.
    #[track_caller]
    pub(crate) fn assert_for(&self, duration: Duration, what: &str, holds: impl Fn() -> bool) {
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

    /// A cluster of the nodes that `start` returns, with the slots and epochs that
    /// `redis-cli --cluster create` would assign.
    pub(crate) fn create_of(start: impl FnOnce(&Path) -> Vec<Server>, replicas: usize) -> Self {
        let cluster = Self::unjoined(start);
        let nodes = &cluster.nodes;
        let (primaries, others) = nodes.split_at(nodes.len() / (1 + replicas));
        let run =
            |node: &Server, command: String| assert_eq!(node.ask(&command), "OK", "{command}");
        let first_slot = |shard| (shard as f64 * 16384.0 / primaries.len() as f64).round();
        for (shard, primary) in primaries.iter().enumerate() {
            let (first, last) = (first_slot(shard), first_slot(shard + 1) - 1.0);
            run(primary, format!("CLUSTER ADDSLOTSRANGE {first} {last}"));
        }
        for (index, node) in nodes.iter().enumerate() {
            run(node, format!("CLUSTER SET-CONFIG-EPOCH {}", index + 1));
        }
        for node in &nodes[1..] {
            run(node, format!("CLUSTER MEET 127.0.0.1 {} {}", nodes[0].port, nodes[0].bus_port));
        }
        cluster.wait_for_roles(nodes.len(), 0);
        for (replica, primary) in others.iter().zip(primaries.iter().cycle()) {
            run(replica, format!("CLUSTER REPLICATE {}", primary.id()));
        }
        cluster.wait_for_roles(primaries.len(), others.len());
        cluster.wait_ok();
        cluster
    }

    /// The nodes that `start` returns for a temporary directory. They do not know each other yet.
    pub(crate) fn unjoined(start: impl FnOnce(&Path) -> Vec<Server>) -> Self {
        let root = tempfile::tempdir().unwrap();
        Self { nodes: start(root.path()), _root: root }
    }

    /// Waits until every node is connected to this many primaries and replicas, itself included.
    fn wait_for_roles(&self, primaries: usize, replicas: usize) {
        for node in &self.nodes {
            eventually(&format!("{} knows all nodes", node.port), || {
                let view = node.ask("CLUSTER NODES");
                let count = |token| view.matches(token).count();
                [count("master"), count("slave"), count("disconnected")] == [primaries, replicas, 0]
            });
        }
    }

    /// Waits until every running node sees a healthy cluster and every replica is in sync.
    pub(crate) fn wait_ok(&self) {
        for node in &self.nodes {
            until(&format!("{} sees the cluster ok", node.port), || {
                (node.info("cluster_state") == "ok").then_some(())
            });
            until(&format!("{} is in sync", node.port), || {
                let state = node.state();
                let replica = state.role == holdfast_wire::state::NodeRole::Replica;
                (!replica || state.link_up).then_some(())
            });
        }
    }

    pub(crate) fn ports(&self) -> Vec<u16> {
        self.nodes.iter().map(|node| node.port).collect()
    }
}

/// Runs redis-cli until it exits.
pub(crate) fn redis_cli(args: &[String]) -> Output {
    Command::new(programs::redis("redis-cli")).args(args).stdin(Stdio::null()).output().unwrap()
}
