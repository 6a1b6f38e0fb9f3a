//! A Holdfast node, Redis or Valkey server on loopback, with its own ports and directory.

use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};

use crate::{Connection, Process, TIMEOUT, field, free_port, programs, until};

/// A server, running or not. It is killed on drop.
pub struct Server {
    /// The client port.
    pub port: u16,
    /// The data directory.
    pub dir: PathBuf,
    process: Process,
}

impl Server {
    /// Starts a Holdfast node below `root`, without save points, and waits until it serves.
    pub fn ours(root: &Path, args: &[&str]) -> Self {
        Self::start(&programs::node(), root, args)
    }

    /// The same with Redis 7.0.
    pub fn stock(root: &Path, args: &[&str]) -> Self {
        Self::start(&programs::redis("redis-server"), root, args)
    }

    /// A Holdfast node with this client port and bus port that is not started yet.
    pub fn ours_at(ports: (u16, u16), root: &Path, args: &[&str]) -> Self {
        Self::below(&programs::node(), ports, root, &[&["--save", ""], args].concat())
    }

    fn start(program: &Path, root: &Path, args: &[&str]) -> Self {
        let ports = (free_port(), free_port());
        let mut server = Self::below(program, ports, root, &[&["--save", ""], args].concat());
        server.restart();
        server
    }

    /// A server with a new directory below `root` that is not started yet.
    pub fn below(program: &Path, (port, bus): (u16, u16), root: &Path, args: &[&str]) -> Self {
        let dir = root.join(port.to_string());
        std::fs::create_dir_all(&dir).unwrap();
        let mut server = Self::new(program, &["--cluster-port", &bus.to_string()], port, &dir);
        server.add_args(args);
        server
    }

    /// A server that is not started yet. `first` precedes the arguments for address and directory.
    pub fn new(program: &Path, first: &[&str], port: u16, dir: &Path) -> Self {
        let mut process = Process::new(program, dir);
        process.add_args(first);
        process.add_args(&["--port", &port.to_string(), "--bind", "127.0.0.1", "--dir"]);
        process.add_args(&[dir]);
        if let Ok(count) = std::env::var("HOLDFAST_IO_THREADS") {
            process.add_args(&["--io-threads", &count]);
        }
        Self { port, dir: dir.to_owned(), process }
    }

    /// Starts the process without waiting for it.
    pub fn launch(&mut self) {
        self.spawn(&[]).unwrap();
    }

    /// Starts the process and waits until it serves.
    pub fn restart(&mut self) {
        self.launch();
        self.wait_ready();
    }

    /// Waits until it has loaded its data. Panics if it exits instead.
    pub fn wait_ready(&mut self) {
        assert!(self.is_ready_or_gone(), "the server has exited:\n{}", self.log());
    }

    /// Waits until it has loaded its data (true) or has exited (false).
    pub fn is_ready_or_gone(&mut self) -> bool {
        until("the server answers or exits", || match self.try_ask(&["DBSIZE"]) {
            // In standalone mode, a node without a primary answers with this code too.
            Some(reply) if reply.starts_with("-LOADING No primary") => Some(true),
            Some(reply) => (!reply.starts_with("-LOADING")).then_some(true),
            None => (!self.is_running()).then_some(false),
        })
    }

    /// Waits until it exits. `None` if a signal has killed it.
    pub fn exit_code(&mut self) -> Option<i32> {
        self.wait_for(TIMEOUT).expect("the server exits").code()
    }

    /// Sends SIGTERM if it was started, and asserts a clean exit.
    pub fn terminate(&mut self) {
        if self.pid().is_some() {
            self.signal("TERM");
            assert_eq!(self.exit_code(), Some(0), "{}", self.log());
        }
    }

    /// A new connection.
    pub fn connect(&self) -> Connection {
        Connection::open(self.port).unwrap()
    }

    /// The reply to one command, whose arguments are separated by spaces, on a new connection.
    pub fn ask(&self, line: &str) -> String {
        self.connect().call(&line.split(' ').collect::<Vec<_>>()).unwrap()
    }

    /// The reply to one command, or `None` if the server is gone.
    pub fn try_ask(&self, args: &[&str]) -> Option<String> {
        Connection::open(self.port).and_then(|mut connection| connection.call(args)).ok()
    }

    /// A field of INFO.
    pub fn info(&self, name: &str) -> String {
        field(&self.ask("INFO everything"), name)
    }
}

impl Deref for Server {
    type Target = Process;

    fn deref(&self) -> &Process {
        &self.process
    }
}

impl DerefMut for Server {
    fn deref_mut(&mut self) -> &mut Process {
        &mut self.process
    }
}
