//! A closed cluster, its agent, and the operator's side of the control protocol.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::Path;

use holdfast_node::config::secrets::hex;
use holdfast_node::engine::keyspace::memory::resident::LIMIT_FILE_VARIABLE;
use holdfast_testkit::cluster::Builder;
use holdfast_testkit::content::{self, Content};
use holdfast_testkit::{Process, Server, TIMEOUT, eventually, free_port, poll, programs};
use holdfast_wire::backup_agent::{Cutover, ImportJob, Instructions, Job, Settings, State};
use holdfast_wire::resp::request::encode_into;
use ring::hmac;
use tempfile::TempDir;

pub(crate) const PASSWORD: &str = "control-secret";
const CLUSTER_ID: &str = "0123456789abcdef0123456789abcdef01234567";

/// A server to import from.
pub(crate) struct Source {
    pub(crate) server: Server,
    _root: TempDir,
}

impl Source {
    /// A Holdfast node without cluster mode.
    pub(crate) fn ours(args: &[&str]) -> Self {
        Self::of(&programs::node(), args)
    }

    /// A release that `tests/compat/suites/fetch` knows, such as `redis-8.8.0`.
    pub(crate) fn release(release: &str, args: &[&str]) -> Self {
        let name = format!("{}-server", release.split('-').next().unwrap());
        let args = [&["--repl-diskless-sync-delay", "0"], args].concat();
        Self::of(&programs::of_release(release, &name), &args)
    }

    pub(crate) fn of(program: &Path, args: &[&str]) -> Self {
        let root = tempfile::tempdir().unwrap();
        let mut server = Server::new(program, &["--save", ""], free_port(), root.path());
        server.add_args(args);
        server.restart();
        Self { server, _root: root }
    }

    /// Starts a server in cluster mode. `start` gets the arguments for that.
    pub(crate) fn member(start: impl Fn(&[&str]) -> Self) -> Self {
        start(&["--cluster-enabled", "yes", "--cluster-port", &free_port().to_string()])
    }

    pub(crate) fn job(&self) -> ImportJob {
        job_at(self.port)
    }

    /// Writes a snapshot. Redis refuses that until it has reaped the child of a full sync.
    pub(crate) fn save(&self) {
        eventually("the source saves", || self.ask("SAVE") == "OK");
    }

    /// Sets `count` keys, whose names are `prefix` and a number.
    pub(crate) fn fill(&self, prefix: &str, count: usize) {
        let mut requests = Vec::new();
        (0..count)
            .for_each(|key| encode_into(&mut requests, &["SET", &format!("{prefix}{key}"), "v"]));
        self.connect().pipeline(&requests, count);
    }
}

impl std::ops::Deref for Source {
    type Target = Server;

    fn deref(&self) -> &Server {
        &self.server
    }
}

pub(crate) fn job_at(port: u16) -> ImportJob {
    ImportJob { address: format!("127.0.0.1:{port}"), ..ImportJob::default() }
}

pub(crate) fn exchange(control_port: u16, instructions: &Instructions) -> Option<State> {
    let mut socket = TcpStream::connect(("127.0.0.1", control_port)).ok()?;
    let mut lines = BufReader::new(socket.try_clone().ok()?).lines();
    let (nonce, json) = (lines.next()?.ok()?, serde_json::to_string(instructions).ok()?);
    let key = hmac::Key::new(hmac::HMAC_SHA256, PASSWORD.as_bytes());
    let signature = hex(hmac::sign(&key, format!("{nonce}{json}").as_bytes()).as_ref());
    socket.write_all(format!("{signature} {json}\n").as_bytes()).ok()?;
    serde_json::from_str(&lines.next()?.ok()?).ok()
}

/// A new cluster without replicas, and the agent that loads it.
pub(crate) struct Import {
    pub(crate) nodes: Vec<Server>,
    pub(crate) agent: Process,
    /// Sent with each request for the state, as the operator does after a restart of the agent.
    pub(crate) instructions: Instructions,
    control_port: u16,
    requests: u32,
    settings: Settings,
    root: TempDir,
}

fn form_cluster(root: &Path, shards: usize, args: &[&str]) -> Vec<Server> {
    let password = root.join("password");
    let start = |_| {
        let ports = (free_port(), free_port());
        let mut node = Server::ours_at(ports, root, &["--cluster-enabled", "yes"]);
        node.add_args(&["--holdfast-cluster-id", CLUSTER_ID]);
        // With all three, the node knows the agent as a peer.
        for file in ["--control-password-file", "--requirepass-file", "--masterauth-file"] {
            node.add_args(&[file, password.to_str().unwrap()]);
        }
        // Only with a name can the nodes log in to each other once the user has no password.
        node.add_args(&["--masteruser", "default"]);
        node.restart();
        let no_password = format!("AUTH {PASSWORD}\r\nACL SETUSER default nopass\r\n");
        assert_eq!(node.connect().pipeline(no_password.as_bytes(), 2), ["OK"; 2]);
        node
    };
    let nodes: Vec<_> = (0..shards).map(start).collect();
    Builder::new(&nodes, Server::ask).form(shards);
    for node in &nodes {
        let settings = [&["CONFIG", "SET", "holdfast-bootstrap", "yes"], args].concat();
        assert_eq!(node.connect().call(&settings).unwrap(), "OK");
    }
    nodes
}

pub(crate) fn agent_with(settings: &Settings, root: &Path) -> Process {
    let mut agent = Process::new(env!("CARGO_BIN_EXE_holdfast-backup"), root);
    agent.add_args(&["agent", &serde_json::to_string(settings).unwrap()]);
    agent.add_args(&["--bind", "127.0.0.1"]);
    agent.set_variable(LIMIT_FILE_VARIABLE, root.join("memory.max"));
    agent
}

/// Gives the agent a memory limit, which nothing enforces.
pub(crate) fn set_limit(agent: &Process, limit_mib: u64) {
    std::fs::write(agent.dir().join("memory.max"), (limit_mib << 20).to_string()).unwrap();
}

impl Import {
    pub(crate) fn start(shards: usize, job: ImportJob) -> Self {
        Self::start_with(shards, &[], Job::Import(job))
    }

    /// `config` has names and values for the nodes' CONFIG SET.
    pub(crate) fn start_with(shards: usize, config: &[&str], job: Job) -> Self {
        Self::start_within(None, shards, config, job)
    }

    /// The same with a memory limit for the agent.
    pub(crate) fn start_within(mib: Option<u64>, shards: usize, config: &[&str], job: Job) -> Self {
        let (root, control_port) = (tempfile::tempdir().unwrap(), free_port());
        let password = root.path().join("password");
        std::fs::write(&password, PASSWORD).unwrap();
        let nodes = form_cluster(root.path(), shards, config);
        let seeds: Vec<_> = nodes.iter().map(|node| format!("127.0.0.1:{}", node.port)).collect();
        let settings = Settings {
            control_port,
            password_file: password.display().to_string(),
            cluster_id: CLUSTER_ID.to_owned(),
            seed: seeds[0].clone(),
            tls_dir: None,
            job: Some(job),
            standby: None,
        };
        let agent = agent_with(&settings, root.path());
        mib.iter().for_each(|mib| set_limit(&agent, *mib));
        let instructions = Instructions { seeds, load: true, ..Instructions::default() };
        let mut import =
            Self { nodes, agent, instructions, control_port, requests: 0, settings, root };
        import.restart_agent();
        import
    }

    /// Starts the agent again with another job, as the operator does after an edit.
    pub(crate) fn change_job(&mut self, job: ImportJob) {
        self.settings.job = Some(Job::Import(job));
        self.agent = agent_with(&self.settings, self.root.path());
        self.restart_agent();
    }

    pub(crate) fn restart_agent(&mut self) {
        self.agent.spawn(&[]).unwrap();
        self.until("the agent answers", |_| true);
    }

    /// Starts a node again from its files.
    pub(crate) fn restart_node(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        node.add_args(&["--holdfast-bootstrap", "yes"]);
        node.restart();
        let no_password = format!("AUTH {PASSWORD}\r\nACL SETUSER default nopass\r\n");
        assert_eq!(node.connect().pipeline(no_password.as_bytes(), 2), ["OK"; 2]);
    }

    /// Sends the instructions, and returns the agent's state.
    pub(crate) fn state(&self) -> Option<State> {
        exchange(self.control_port, &self.instructions)
    }

    #[track_caller]
    pub(crate) fn until(&self, what: &str, holds: impl Fn(&State) -> bool) -> State {
        let found = poll(TIMEOUT, || self.state().filter(&holds));
        let Some(state) = found else { panic!("{what}: not in time: {:?}", self.state()) };
        state
    }

    #[track_caller]
    pub(crate) fn until_following(&self) {
        self.until("the import follows", |state| state.lag.is_some());
    }

    /// Waits for a failure with this reason, and returns its message.
    #[track_caller]
    pub(crate) fn until_failure(&self, reason: &str) -> String {
        let has = |state: &State| state.load.failure.iter().any(|one| one.reason == reason);
        self.until(reason, has).load.failure.unwrap().message
    }

    /// Requests a cutover. Returns the summary once the cluster is open, or the refusal.
    #[track_caller]
    pub(crate) fn cut_over(&mut self, request: Cutover) -> Result<String, String> {
        self.requests += 1;
        let id = self.requests.to_string();
        self.instructions.cutover = Some(Cutover { id: id.clone(), ..request });
        let refusal = |state: &State| state.refused_cutover.clone().filter(|(own, _)| *own == id);
        let state = self
            .until("the cutover ends", |state| state.load.is_finished || refusal(state).is_some());
        refusal(&state).map_or_else(|| Ok(self.open()), |(_, why)| Err(why))
    }

    /// Waits for the end of the load, opens the cluster, and returns the summary.
    pub(crate) fn open(&mut self) -> String {
        let state = self.until("the load ends", |state| state.load.is_finished);
        let seeds = self.instructions.seeds.clone();
        self.instructions =
            Instructions { seeds, open: true, keys: state.loaded_keys, ..Instructions::default() };
        self.until("the cluster opens", |state| state.is_open);
        state.load.step
    }

    /// How many copies the agent has begun, over all its restarts.
    pub(crate) fn copies(&self) -> usize {
        self.agent.log().matches("Started: copying").count()
    }

    /// The number of keys, even while the cluster is closed.
    pub(crate) fn keys(&self) -> u64 {
        let keys = |node: &Server| {
            node.info("db0").split(['=', ',']).nth(1).map_or(0, |keys| keys.parse().unwrap())
        };
        self.nodes.iter().map(keys).sum()
    }

    /// The keys and functions of the open cluster. See [`content::of`].
    pub(crate) fn content(&self, left_out: &[&str]) -> Content {
        self.nodes.iter().flat_map(|node| content::of(node, left_out)).collect()
    }
}
