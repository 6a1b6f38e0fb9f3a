//! Clusters with replicas and files, the operator's part in a standby, and writers that check it.

use std::thread::sleep;
use std::time::Duration;

use holdfast_node::base::clock::unix_ms;
use holdfast_testkit::cluster::Builder;
use holdfast_testkit::content::{self, Content};
use holdfast_testkit::writer::Writer;
use holdfast_testkit::{Connection, Process, Server, TIMEOUT, eventually, free_port, poll, until};
use holdfast_wire::backup_agent::{ImportJob, Instructions, Job, Settings, StandbyJob, State};
use holdfast_wire::slot::key_slot;
use holdfast_wire::standby::{self, FollowerState, StandbyState};
use holdfast_wire::state::{BootState, NodeRole, NodeState};
use tempfile::TempDir;

use crate::harness::{PASSWORD, agent_with, exchange, job_at};

pub(crate) fn log_in(port: u16) -> Option<Connection> {
    let mut client = Connection::open_for(port, Duration::from_secs(10)).ok()?;
    (client.call(&["AUTH", PASSWORD]).ok()? == "OK").then_some(client)
}

pub(crate) struct Node {
    pub(crate) server: Server,
    pub(crate) id: String,
    control_port: u16,
}

impl Node {
    pub(crate) fn connect(&self) -> Connection {
        until("the node accepts a login", || log_in(self.server.port))
    }

    pub(crate) fn ask(&self, line: &str) -> String {
        self.connect().text(line)
    }

    pub(crate) fn control(&self, args: &[&str]) -> Option<String> {
        let mut control = Connection::open(self.control_port).ok()?;
        control.call(&["AUTH", "holdfast", PASSWORD]).ok()?;
        control.call(&["HOLDFAST", "FENCE", "1"]).ok()?;
        control.call(args).ok()
    }

    fn command(&self, line: &str) -> String {
        self.control(&line.split(' ').collect::<Vec<_>>()).unwrap()
    }

    pub(crate) fn state(&self) -> Option<NodeState> {
        serde_json::from_str(&self.control(&["HOLDFAST", "STATE"])?).ok()
    }

    pub(crate) fn is_primary(&self) -> bool {
        self.state().is_some_and(|state| state.role == NodeRole::Primary && !state.slots.is_empty())
    }
}

pub(crate) struct Cluster {
    pub(crate) id: String,
    /// The first primaries, and then their replicas.
    pub(crate) nodes: Vec<Node>,
    pub(crate) term: Option<String>,
    args: Vec<String>,
    pub(crate) root: TempDir,
}

impl Cluster {
    /// `digit` makes its ID. `args` are further directives for every node.
    pub(crate) fn form(digit: char, (shards, replicas): (usize, usize), args: &[&str]) -> Self {
        let (root, id) = (tempfile::tempdir().unwrap(), digit.to_string().repeat(40));
        std::fs::write(root.path().join("password"), PASSWORD).unwrap();
        let args = args.iter().map(|arg| (*arg).to_owned()).collect();
        let mut cluster = Self { id, nodes: Vec::new(), term: None, args, root };
        cluster.nodes = (0..shards * (1 + replicas)).map(|_| cluster.start_node()).collect();
        Builder::new(&cluster.nodes, Node::command).form(shards);
        cluster
    }

    /// The same as a standby from its start.
    pub(crate) fn standby(digit: char, shape: (usize, usize), args: &[&str]) -> Self {
        let term = standby::first_term(&digit.to_string().repeat(40));
        let args = [args, &["--holdfast-standby", &term]].concat();
        Self { term: Some(term.clone()), ..Self::form(digit, shape, &args) }
    }

    fn start_node(&self) -> Node {
        let control_port = free_port();
        let first = ["--cluster-enabled", "yes", "--holdfast-cluster-id", &self.id];
        let mut server = Server::ours_at((free_port(), free_port()), self.root.path(), &first);
        server.add_args(&["--control-port", &control_port.to_string()]);
        server.add_args(&["--cluster-require-full-coverage", "no", "--repl-backlog-size", "16mb"]);
        server.add_args(&["--cluster-allow-replica-migration", "no"]);
        for file in ["--control-password-file", "--requirepass-file", "--masterauth-file"] {
            server.add_args(&[file, &self.password_file()]);
        }
        server.add_args(&self.args);
        server.restart();
        let mut node = Node { server, id: String::new(), control_port };
        node.id = until("the node has an ID", || Some(node.state()?.node_id));
        node
    }

    /// Adds an empty primary, or a replica of the node with this index. Returns its index.
    pub(crate) fn add_node(&mut self, primary: Option<usize>) -> usize {
        let node = self.start_node();
        let running = self.nodes.iter().filter(|one| one.server.pid().is_some());
        let builder = Builder::new(running, Node::command).add_node(&node);
        builder.replicate(primary.map(|primary| (&node, &self.nodes[primary])).as_slice());
        self.nodes.push(node);
        self.nodes.len() - 1
    }

    pub(crate) fn await_sync(&self, replica: usize) {
        let is_synced = || self.nodes[replica].state().is_some_and(|state| state.link_up);
        eventually("the replica is in sync", is_synced);
    }

    pub(crate) fn password_file(&self) -> String {
        self.root.path().join("password").display().to_string()
    }

    /// The job that follows this cluster.
    pub(crate) fn job(&self) -> ImportJob {
        ImportJob { password_file: Some(self.password_file()), ..job_at(self.nodes[0].server.port) }
    }

    pub(crate) fn primaries(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.is_primary())
    }

    /// One command, on whichever node it is redirected to.
    pub(crate) fn ask(&self, line: &str) -> String {
        let reply = self.primaries().next().unwrap().ask(line);
        match moved_to(&reply) {
            Some(port) => log_in(port).unwrap().text(line),
            None => reply,
        }
    }

    /// Restarts the only node without its data, and gives it the slots again.
    pub(crate) fn lose_data(&mut self) {
        let node = &mut self.nodes[0];
        node.server.restart();
        let is = |boot| node.state().is_some_and(|state| state.boot == boot);
        eventually("it misses its data", || is(BootState::Lame));
        assert_eq!(node.control(&["CLUSTER", "FLUSHSLOTS"]).unwrap(), "OK");
        eventually("it has given up its slots", || is(BootState::Ready));
        assert_eq!(node.control(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]).unwrap(), "OK");
        eventually("it serves", || node.state().is_some_and(|state| state.cluster_ok));
    }

    pub(crate) fn content(&self) -> Content {
        let unreplicated = ["seen-time", "active-time"];
        self.primaries().flat_map(|node| content::through(node.connect(), &unreplicated)).collect()
    }

    pub(crate) fn migrate(&self, (first, last): (u16, u16), from: usize, to: usize) {
        let id = &self.nodes[to].id;
        let reply = self.nodes[from]
            .ask(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE {first} {last} NODE {id}"));
        assert_eq!(reply, "OK");
        let has = |(start, end): &(u16, u16)| *start <= first && last <= *end;
        eventually("the slots move", || {
            self.nodes[to].state().is_some_and(|one| one.slots.iter().any(has))
        });
        let lacks = |state: NodeState| !state.slots.iter().any(has);
        eventually("the old owner knows", || self.nodes[from].state().is_some_and(lacks));
    }

    /// Makes this replica the primary. `how` is empty for a switchover, or `TAKEOVER`.
    pub(crate) fn fail_over(&self, replica: usize, how: &[&str]) {
        let node = &self.nodes[replica];
        assert_eq!(node.control(&[&["CLUSTER", "FAILOVER"], how].concat()).unwrap(), "OK");
        // An elected node calls itself a primary while it still saves its claim, before it serves.
        let serves = || node.ask("INFO replication").contains("role:master") && node.is_primary();
        eventually("the replica is promoted", serves);
    }

    fn set_term(&mut self, term: Option<String>) {
        let value = term.clone().unwrap_or_default();
        self.args.extend(["--holdfast-standby".to_owned(), value.clone()]);
        for node in &mut self.nodes {
            node.server.add_args(&["--holdfast-standby", &value]);
            let reply = node.connect().call(&["CONFIG", "SET", "holdfast-standby", &value]);
            assert_eq!(reply.unwrap(), "OK");
        }
        self.term = term;
    }

    fn send_to_primaries(&self, command: &str) {
        let args = ["HOLDFAST", command, self.term.as_deref().unwrap()];
        for node in self.primaries() {
            eventually(command, || node.control(&args).is_some_and(|reply| reply == "OK"));
        }
    }

    /// Stops the writes as the operator does, and returns the token.
    pub(crate) fn demote(&mut self) -> String {
        let token = standby::token(&self.id, unix_ms() as i64);
        self.set_term(Some(token.clone()));
        self.send_to_primaries("SEAL");
        token
    }

    /// With a token, it first waits until every primary has reached that.
    pub(crate) fn promote(&mut self, token: Option<&str>) {
        if token.is_some() {
            self.until("the token is reached", |state| state.source_token.as_deref() == token);
        }
        self.send_to_primaries("PROMOTE");
        self.set_term(None);
    }

    pub(crate) fn states(&self) -> Vec<StandbyState> {
        self.primaries().filter_map(|node| Some(node.state()?.standby)).collect()
    }

    #[track_caller]
    pub(crate) fn until(&self, what: &str, holds: impl Fn(&StandbyState) -> bool) {
        let is_done =
            || Some(self.states()).filter(|all| !all.is_empty() && all.iter().all(&holds));
        assert!(poll(TIMEOUT, is_done).is_some(), "{what}: not in time: {:?}", self.states());
    }

    /// Waits until it has every write that its source has acknowledged so far.
    #[track_caller]
    pub(crate) fn catch_up(&self) {
        let now_ms = Some(unix_ms() as i64 + 1);
        self.until("it catches up", |state| {
            state.complete_ms >= now_ms && state.incomplete_slots == 0
        });
    }
}

fn moved_to(reply: &str) -> Option<u16> {
    reply.strip_prefix("-MOVED ")?.rsplit_once(':')?.1.parse().ok()
}

pub(crate) struct Agent {
    pub(crate) process: Process,
    pub(crate) instructions: Instructions,
    control_port: u16,
    _root: TempDir,
}

impl Agent {
    pub(crate) fn following(cluster: &Cluster, source: ImportJob) -> Self {
        let job = StandbyJob { source: Some(source), ..StandbyJob::default() };
        Self::start(cluster, None, Some(job))
    }

    pub(crate) fn start(cluster: &Cluster, job: Option<Job>, standby: Option<StandbyJob>) -> Self {
        let (root, control_port) = (tempfile::tempdir().unwrap(), free_port());
        let address = |node: &Node| format!("127.0.0.1:{}", node.server.port);
        let seeds: Vec<_> = cluster.nodes.iter().map(address).collect();
        let (password_file, cluster_id) = (cluster.password_file(), cluster.id.clone());
        let seed = seeds[0].clone();
        let settings =
            Settings { control_port, password_file, cluster_id, seed, tls_dir: None, job, standby };
        let process = agent_with(&settings, root.path());
        let instructions = Instructions { seeds, load: true, ..Instructions::default() };
        let mut agent = Self { process, instructions, control_port, _root: root };
        agent.restart();
        agent
    }

    pub(crate) fn restart(&mut self) {
        self.process.spawn(&[]).unwrap();
        self.until("the agent answers", |_| true);
    }

    #[track_caller]
    pub(crate) fn until(&self, what: &str, holds: impl Fn(&State) -> bool) -> State {
        let state = || exchange(self.control_port, &self.instructions);
        let Some(found) = poll(TIMEOUT, || state().filter(&holds)) else {
            panic!("{what}: not in time: {:?}", state())
        };
        found
    }

    /// Waits for a failure with this reason, and returns its message.
    #[track_caller]
    pub(crate) fn until_failure(&self, reason: &str) -> String {
        let has = |state: &State| state.load.failure.iter().any(|one| one.reason == reason);
        self.until(reason, has).load.failure.unwrap().message
    }

    /// As of a step that has ended after this call began.
    pub(crate) fn figures(&self) -> FollowerState {
        sleep(Duration::from_millis(200));
        self.until("the agent reports", |state| state.standby.is_some()).standby.unwrap()
    }

    /// The consent that the agent asks for.
    pub(crate) fn required_consent(&self) -> String {
        let consent = |state: &State| state.standby.as_ref()?.consent.clone();
        consent(&self.until("it asks for consent", |state| consent(state).is_some())).unwrap()
    }

    pub(crate) fn consent(&mut self) {
        self.instructions.recopy = Some(self.required_consent());
        self.until("the agent has the consent", |_| true);
    }
}

pub(crate) const LISTS: u64 = 200;

/// Sends a transaction to the first of these ports that runs it.
fn transact(clients: &mut [(u16, Option<Connection>)], lines: &[String]) -> Option<String> {
    clients.iter_mut().find_map(|(port, slot)| {
        let mut client = slot.take().or_else(|| log_in(*port))?;
        client.write(format!("MULTI\r\n{}\r\nEXEC\r\n", lines.join("\r\n")).as_bytes()).ok()?;
        let replies: Option<Vec<_>> = (0..lines.len() + 2).map(|_| client.read().ok()).collect();
        let reply = replies?.pop()?;
        *slot = Some(client);
        reply.starts_with('[').then_some(reply)
    })
}

fn clients_of(clusters: &[&Cluster]) -> Vec<(u16, Option<Connection>)> {
    clusters.iter().flat_map(|one| &one.nodes).map(|node| (node.server.port, None)).collect()
}

/// Appends to lists in transactions, each together with its counter, in whichever of these clusters
/// accepts that. It has a result for each acknowledged transaction.
pub(crate) fn write_to(clusters: &[&Cluster]) -> Writer {
    let mut clients = clients_of(clusters);
    repeat(move |number| {
        let tag = number % LISTS;
        let lines = [format!("RPUSH {{{tag}}}list {number}"), format!("INCR {{{tag}}}count")];
        transact(&mut clients, &lines).map(drop)
    })
}

/// Panics if a list and its counter ever disagree, or a list is ever shorter than before.
pub(crate) fn read_from(cluster: &Cluster) -> Writer {
    let (mut clients, mut seen) = (clients_of(&[cluster]), [0; LISTS as usize]);
    repeat(move |number| {
        let tag = number % LISTS;
        let lines = [format!("LLEN {{{tag}}}list"), format!("GET {{{tag}}}count")];
        let reply = transact(&mut clients, &lines)?;
        let numbers = reply.split(|it: char| !it.is_ascii_digit()).filter_map(|it| it.parse().ok());
        let numbers: Vec<u64> = numbers.collect();
        assert_eq!(numbers[0], numbers.get(1).copied().unwrap_or(0), "a part of a transaction");
        let before = std::mem::replace(&mut seen[tag as usize], numbers[0]);
        assert!(
            before == 0 || numbers[0] > 0,
            "slot {} was emptied",
            key_slot(lines[0].as_bytes())
        );
        Some(())
    })
}

/// In a round, every list has its turn.
fn repeat(step: impl FnMut(u64) -> Option<()> + Send + 'static) -> Writer {
    Writer::start(Duration::from_millis(2), step).in_rounds_of(LISTS)
}
