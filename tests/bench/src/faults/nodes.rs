//! A cluster of three primaries with one replica each.
//!
//! Server n belongs to shard n % 3. Roles change, and more servers may join. The servers are killed
//! when this process exits, however it exits.

use std::fs::File;
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::rc::Rc;
use std::time::{Duration, Instant};

use holdfast_testkit::cluster::Builder;
use holdfast_testkit::{Process, poll};
use holdfast_wire::resp::Value;
use rustix::process::Signal;

use crate::Failure;
use crate::client::{connect, text};

/// Shards; each has a primary and a replica.
pub const SHARDS: usize = 3;
/// The slots of a shard begin here; the last number is the end of all.
pub const BORDERS: [u16; SHARDS + 1] = [0, 5461, 10923, 16384];

/// Makes a process die with this one.
pub const WRAPPER: [&str; 5] = ["env", "TZ=UTC", "setpriv", "--pdeathsig", "KILL"];
const PORT: u16 = 7000;
/// How long a cluster may take to become whole after a fault.
const WHOLE: Duration = Duration::from_secs(120);
/// How long a server may take to answer a question: long, on a machine that others use as well.
const ANSWER: Duration = Duration::from_secs(20);
/// Where the questions of this program come from.
const WATCHER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 9);

/// A server that can be run.
pub struct Program {
    /// What the report calls it.
    pub name: String,
    /// Its binary.
    pub path: PathBuf,
    /// Options beside those that all servers get.
    pub options: Vec<String>,
}

impl Program {
    /// The program's version, by its own words.
    pub fn version(&self) -> Result<String, Failure> {
        let output = Command::new(&self.path).arg("--version").output()?;
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }
}

/// One server; it may be dead.
pub struct Server {
    /// Its address, and the one it connects from.
    pub ip: Ipv4Addr,
    dir: PathBuf,
    process: Process,
}

/// The cluster.
pub struct Cluster {
    /// All servers, dead ones too; see the module on who belongs together.
    pub servers: Vec<Server>,
    /// Faults meet the first so many shards.
    pub victims: usize,
    /// The third byte of its addresses. Clusters that run at once differ in it.
    pub subnet: u8,
    root: tempfile::TempDir,
}

impl Server {
    /// Where clients find it.
    pub fn address(&self) -> SocketAddrV4 {
        SocketAddrV4::new(self.ip, PORT)
    }

    /// One question on a connection of its own.
    pub fn ask(&self, line: &str) -> Result<Value, Failure> {
        let mut client = connect(WATCHER, self.address(), ANSWER)?;
        let line: Vec<&str> = line.split(' ').collect();
        Ok(client.request(&line)?)
    }

    /// An order that must be obeyed.
    pub fn run_command(&self, line: &str) -> Result<(), Failure> {
        match self.ask(line)? {
            Value::Error(error) => {
                Err(format!("{line} at {}: {}", self.ip, String::from_utf8_lossy(&error)).into())
            }
            _ => Ok(()),
        }
    }

    /// Makes two servers know each other.
    pub fn meet(&self, other: &Server) -> Result<(), Failure> {
        self.run_command(&format!("CLUSTER MEET {} {PORT}", other.ip))
    }

    /// Becomes a replica, as soon as it has heard of its primary.
    pub fn follow(&self, primary: &Server) -> Result<(), Failure> {
        let id = text(&primary.ask("CLUSTER MYID")?);
        // The line of another replica may name it earlier.
        let lists_it = |nodes: String| nodes.lines().any(|line| line.starts_with(&id));
        poll(WHOLE, || lists_it(text(&self.ask("CLUSTER NODES").ok()?)).then_some(()))
            .ok_or_else(|| format!("{} does not hear of {}", self.ip, primary.ip))?;
        self.run_command(&format!("CLUSTER REPLICATE {id}"))
    }

    /// What ROLE says: `master` with the number of replicas, or the state of the link.
    pub fn role(&self) -> Result<(String, usize), Failure> {
        let role = self.ask("ROLE")?;
        let role = role.as_array().unwrap_or_default();
        let arg = |at: usize| role.get(at).map_or_default(text);
        Ok(match arg(0).as_str() {
            "master" => {
                let replicas = role.get(2).and_then(Value::as_array).map_or(0, <[_]>::len);
                ("master".to_owned(), replicas)
            }
            _ => (arg(3), 0),
        })
    }

    /// Whom it knows, in short.
    fn view(&self) -> String {
        let nodes = self.ask("CLUSTER NODES").map_or_default(|said| text(&said));
        let known = nodes.lines().filter_map(|line| {
            let mut args = line.split(' ').skip(1);
            Some(format!("{} {}", args.next()?.split(':').next()?, args.next()?))
        });
        format!("knows {}", known.collect::<Vec<_>>().join(", "))
    }

    /// True while its process should run.
    pub fn is_alive(&self) -> bool {
        self.pid().is_some()
    }

    /// Sends a signal.
    pub fn signal(&self, signal: Signal) -> Result<(), Failure> {
        Ok(self.process.send_signal(signal)?)
    }

    /// Waits for the process to exit, and kills it after `timeout`.
    pub fn reap(&mut self, timeout: Duration) {
        self.process.wait_for(timeout);
        self.process.kill();
    }

    /// Waits until it says that all slots are served and, as a replica, that it is in sync.
    pub fn wait_well(&self, timeout: Duration) -> Result<(), Failure> {
        let began = Instant::now();
        loop {
            let state = text(&self.ask("CLUSTER INFO")?);
            let role = self.role()?.0;
            if state.contains("cluster_state:ok") && (role == "master" || role == "connected") {
                return Ok(());
            }
            if began.elapsed() > timeout {
                return Err(format!("{} is not well after {timeout:?}", self.ip).into());
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    fn wait_ready(&mut self) -> Result<(), Failure> {
        let began = Instant::now();
        while self.ask("PING").map_or(true, |said| text(&said) != "PONG") {
            if began.elapsed() > WHOLE || !self.process.is_running() {
                return Err(format!("{} does not answer", self.log().display()).into());
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        Ok(())
    }

    /// Its process.
    pub fn pid(&self) -> Option<u32> {
        self.process.pid()
    }

    /// Whether its nodes.conf says that it has keys of other nodes' slots.
    pub fn has_strays(&self) -> Result<bool, Failure> {
        Ok(std::fs::read_to_string(self.dir.join("nodes.conf"))?.contains("strays"))
    }

    /// Deletes all its files but the log.
    pub fn wipe(&self) -> Result<(), Failure> {
        let log = std::fs::read(self.log())?;
        std::fs::remove_dir_all(&self.dir)?;
        std::fs::create_dir(&self.dir)?;
        Ok(std::fs::write(self.log(), log)?)
    }

    /// Its log.
    pub fn log(&self) -> PathBuf {
        self.dir.join("log")
    }
}

impl Cluster {
    /// Without any server yet.
    pub fn empty() -> Result<Self, Failure> {
        Ok(Cluster { servers: Vec::new(), victims: SHARDS, subnet: 0, root: tempfile::tempdir()? })
    }

    /// The temporary directory that holds those of the servers.
    pub fn dir(&self) -> &Path {
        self.root.path()
    }

    /// Kills the servers, but keeps [`Self::dir`].
    pub fn keep_files(self) -> PathBuf {
        self.root.keep()
    }

    /// Appends a line to every server's log.
    pub fn annotate_logs(&self, line: &str) -> Result<(), Failure> {
        let line = format!("=== {line}\n");
        for server in &self.servers {
            File::options().append(true).open(server.log())?.write_all(line.as_bytes())?;
        }
        Ok(())
    }

    /// Starts the servers and joins them.
    pub fn form(program: &Rc<Program>) -> Result<Self, Failure> {
        Self::form_among(program, program)
    }

    /// The same with others in all shards but the first: faults meet that one alone, and the others
    /// vote.
    pub fn form_among(program: &Rc<Program>, voters: &Rc<Program>) -> Result<Self, Failure> {
        let mut cluster = Self::empty()?;
        for n in 0..2 * SHARDS {
            cluster.add(if n % SHARDS == 0 { program } else { voters })?;
        }
        if !Rc::ptr_eq(program, voters) {
            cluster.victims = 1;
        }
        cluster.join()?;
        cluster.wait_whole()?;
        Ok(cluster)
    }

    /// Starts one more server, which knows nobody.
    pub fn add(&mut self, program: &Rc<Program>) -> Result<usize, Failure> {
        let n = self.spawn(program)?;
        self.servers[n].wait_ready().map(|()| n)
    }

    /// Like `add`, but does not wait until it serves clients.
    pub fn spawn(&mut self, program: &Program) -> Result<usize, Failure> {
        let n = self.servers.len();
        let dir = self.root.path().join(n.to_string());
        std::fs::create_dir(&dir)?;
        let ip = Ipv4Addr::new(127, 0, self.subnet, 11 + n as u8);
        let (host, port) = (ip.to_string(), PORT.to_string());
        let mut process = Process::new(&program.path, &dir);
        for directive in ["--bind", "--bind-source-addr", "--cluster-announce-ip"] {
            process.add_args(&[directive, &host]);
        }
        process.add_args(&["--port", &port, "--cluster-enabled", "yes", "--save", ""]);
        process.add_args(&["--appendonly", "no", "--protected-mode", "no"]);
        process.add_args(&["--repl-diskless-sync-delay", "0", "--dir", &dir.to_string_lossy()]);
        process.add_args(&program.options);
        process.spawn(&WRAPPER)?;
        self.servers.push(Server { ip, dir, process });
        Ok(n)
    }

    /// Starts a server, again with its old configuration if it had one.
    pub fn start(&mut self, n: usize) -> Result<(), Failure> {
        let Some(server) = self.servers.get_mut(n) else { return Err("no such server".into()) };
        server.process.spawn(&WRAPPER)?;
        server.wait_ready()
    }

    /// Assigns the slots to the first servers, and makes the others their replicas.
    pub fn join(&self) -> Result<(), Failure> {
        let ask = |server: &Server, line: &str| {
            server.ask(line).map_or_else(|error| error.to_string(), |reply| text(&reply))
        };
        // The builder panics. As an error, it fails one episode and keeps its logs.
        catch_unwind(AssertUnwindSafe(|| Builder::new(&self.servers, ask).form(SHARDS)))
            .map_err(|_| "the cluster did not form".into())
    }

    /// Waits until everybody takes everybody for well and each shard has a primary and a replica
    /// in sync.
    pub fn wait_whole(&self) -> Result<(), Failure> {
        let began = Instant::now();
        loop {
            let Some(missing) = self.missing() else { return Ok(()) };
            if began.elapsed() > WHOLE {
                let others: Vec<String> = self
                    .living()
                    .map(|(_, server)| format!("{} {}", server.ip, server.view()))
                    .collect();
                let others = others.join("\n");
                return Err(format!("the cluster is not whole: {missing}\n{others}").into());
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    fn living(&self) -> impl Iterator<Item = (usize, &Server)> {
        self.servers.iter().enumerate().filter(|(_, server)| server.is_alive())
    }

    /// Somebody who does not take everybody for a member and well.
    pub fn foreign_node(&self) -> Option<Ipv4Addr> {
        let count = self.living().count();
        let knows_all = |server: &Server| {
            let nodes = server.ask("CLUSTER NODES").map_or_default(|said| text(&said));
            nodes.lines().count() == count
                && !["fail", "handshake"].iter().any(|w| nodes.contains(w))
        };
        self.living().find(|(_, server)| !knows_all(server)).map(|(_, server)| server.ip)
    }

    fn missing(&self) -> Option<String> {
        if let Some(ip) = self.foreign_node() {
            return Some(format!("{ip} misses somebody"));
        }
        for (_, server) in self.living() {
            let asked = server.ask("CLUSTER INFO").and_then(|said| Ok((said, server.role()?)));
            let Ok((state, (role, replicas))) = asked else {
                return Some(format!("{} does not answer", server.ip));
            };
            if !text(&state).contains("cluster_state:ok") {
                return Some(format!("{} says that the cluster is down", server.ip));
            }
            if replicas == 0 && role != "connected" {
                return Some(format!("{} has no partner", server.ip));
            }
        }
        (0..SHARDS).find(|shard| self.roles(*shard).is_err()).map(|n| format!("shard {n}"))
    }

    /// The one primary and the one replica of a shard.
    pub fn roles(&self, shard: usize) -> Result<(usize, usize), Failure> {
        let (mut primaries, mut replicas) = (Vec::new(), Vec::new());
        for (n, server) in self.living().filter(|(n, _)| n % SHARDS == shard) {
            if server.role()?.0 == "master" { primaries.push(n) } else { replicas.push(n) }
        }
        match (primaries.as_slice(), replicas.as_slice()) {
            ([primary], [replica]) => Ok((*primary, *replica)),
            _ => Err(format!("shard {shard} has not one primary and one replica").into()),
        }
    }

    /// The highest epoch that a server has seen.
    pub fn epoch(&self, n: usize) -> Result<u64, Failure> {
        let said = text(&self.servers.get(n).ok_or("no such server")?.ask("CLUSTER INFO")?);
        let line = said.lines().find_map(|line| line.strip_prefix("cluster_current_epoch:"));
        Ok(line.unwrap_or_default().trim().parse()?)
    }
}
