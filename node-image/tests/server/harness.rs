//! A standalone node in a temporary directory, and a client that panics on I/O errors.

use std::io::ErrorKind;
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;

pub(crate) use holdfast_testkit::eventually;
use holdfast_testkit::{Connection, Server, TIMEOUT, field, free_port, programs};
use holdfast_wire::resp::Value;

/// Runs the node's program until it exits.
pub(crate) fn run_to_end(args: &[&str]) -> Output {
    Command::new(programs::node()).args(args).output().unwrap()
}

/// A node that is killed when the test ends.
pub(crate) struct Node {
    server: Server,
    pub(crate) port: u16,
    pub(crate) dir: tempfile::TempDir,
}

impl Node {
    pub(crate) fn start(args: &[&str]) -> Self {
        Self::start_in(tempfile::tempdir().unwrap(), args)
    }

    /// Starts a node in a directory that may hold files. No command is sent to it, so that its
    /// statistics start at zero.
    pub(crate) fn start_in(dir: tempfile::TempDir, args: &[&str]) -> Self {
        for _ in 0..20 {
            let port = free_port();
            let mut server = Server::new(&programs::node(), args, port, dir.path());
            server.launch();
            eventually("the node listens or exits", || {
                !server.is_running() || TcpStream::connect(("127.0.0.1", port)).is_ok()
            });
            // If another test has taken the port first, this node exits.
            std::thread::sleep(Duration::from_millis(50));
            // It listens while it loads. Some tests send the log elsewhere.
            eventually("the node has loaded its data or exits", || {
                let log = server.log();
                let last_run = log.rsplit_once("Redis version=");
                !server.is_running()
                    || last_run.is_none_or(|(_, it)| it.contains("Ready to accept"))
            });
            if server.is_running() {
                return Self { server, port, dir };
            }
        }
        panic!("the node does not start: {:?}", std::fs::read_to_string(dir.path().join("log")));
    }

    pub(crate) fn client(&self) -> Client {
        Client::connect(self.port)
    }

    pub(crate) fn path(&self) -> &Path {
        self.dir.path()
    }

    pub(crate) fn wait_for_log(&self, text: &str) {
        eventually(text, || self.server.log().contains(text));
    }

    /// Waits until this many clients are blocked or postponed.
    pub(crate) fn wait_for_blocked(&self, count: usize) {
        let mut client = self.client();
        eventually("they wait", || info(&mut client, "blocked_clients") == count.to_string());
    }

    pub(crate) fn rss_bytes(&self) -> u64 {
        self.status("VmRSS") * 1024
    }

    /// A number from `/proc/PID/status`.
    pub(crate) fn status(&self, name: &str) -> u64 {
        self.server.status(name).unwrap()
    }

    /// Sends SIGTERM.
    pub(crate) fn signal(&self) {
        self.server.signal("TERM");
    }

    /// Sends SIGTERM and returns the exit code.
    pub(crate) fn terminate(&mut self) -> Option<i32> {
        self.signal();
        self.wait()
    }

    pub(crate) fn wait(&mut self) -> Option<i32> {
        self.server.exit_code()
    }

    pub(crate) fn freeze(&self, is_frozen: bool) {
        self.server.signal(if is_frozen { "STOP" } else { "CONT" });
    }

    pub(crate) fn is_running(&mut self) -> bool {
        self.server.is_running()
    }
}

pub(crate) struct Client {
    pub(crate) socket: TcpStream,
    connection: Connection,
}

impl Client {
    pub(crate) fn connect(port: u16) -> Self {
        Self::over(TcpStream::connect(("127.0.0.1", port)).unwrap())
    }

    pub(crate) fn over(socket: TcpStream) -> Self {
        let connection = Connection::over(socket.try_clone().unwrap(), TIMEOUT).unwrap();
        Self { socket, connection }
    }

    pub(crate) fn send(&mut self, args: &[&str]) {
        self.connection.send(args).unwrap();
    }

    pub(crate) fn send_raw(&mut self, bytes: &[u8]) {
        self.connection.write(bytes).unwrap();
    }

    /// The next reply, or `None` if the node has closed the connection.
    pub(crate) fn try_receive(&mut self) -> Option<Value> {
        let closed = [ErrorKind::UnexpectedEof, ErrorKind::ConnectionReset];
        match self.connection.receive() {
            Err(error) if closed.contains(&error.kind()) => None,
            reply => Some(reply.expect("the node replies")),
        }
    }

    pub(crate) fn receive(&mut self) -> Value {
        self.try_receive().expect("the node has closed the connection")
    }

    pub(crate) fn call(&mut self, args: &[&str]) -> Value {
        self.send(args);
        self.receive()
    }

    /// The reply, as [`text`], to a command whose arguments are separated by spaces.
    pub(crate) fn ask(&mut self, line: &str) -> String {
        self.try_ask(line).expect("the node has closed the connection")
    }

    /// Like [`Client::ask`], but `None` if the node has closed the connection.
    pub(crate) fn try_ask(&mut self, line: &str) -> Option<String> {
        self.connection.send(&line.split_whitespace().collect::<Vec<_>>()).ok()?;
        self.try_receive().map(|value| text(&value))
    }

    /// Whether nothing has arrived and nothing arrives for this long.
    pub(crate) fn is_silent_for(&mut self, time: Duration) -> bool {
        self.socket.set_read_timeout(Some(time)).unwrap();
        let peeked = self.socket.peek(&mut [0]).map_err(|error| error.kind());
        self.socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        matches!(peeked, Err(ErrorKind::WouldBlock | ErrorKind::TimedOut))
            && !self.connection.has_buffered()
    }
}

/// A reply in the compact form that these tests compare with: `nil`, `[a b]`.
pub(crate) fn text(value: &Value) -> String {
    match value {
        Value::Null => "nil".to_owned(),
        Value::Array(all) => format!("[{}]", all.iter().map(text).collect::<Vec<_>>().join(" ")),
        other => holdfast_testkit::text(other),
    }
}

/// A field of INFO.
pub(crate) fn info(client: &mut Client, name: &str) -> String {
    field(&client.ask("INFO everything"), name)
}
