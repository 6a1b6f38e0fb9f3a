//! Starts a node as `holdfast node`, and sends it commands that are quoted as for redis-cli.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;

use holdfast_testkit::{Connection, Process, TIMEOUT, eventually, free_port, text, until};
use holdfast_wire::resp::request::split_words;
use holdfast_wire::resp::value::Value;
use tempfile::TempDir;

pub const HOLDFAST: &str = env!("CARGO_BIN_EXE_holdfast");

pub fn free_address() -> SocketAddr {
    ([127, 0, 0, 1], free_port()).into()
}

/// The status code and the body.
pub fn http_get(address: SocketAddr, path: &str) -> (String, String) {
    let (mut stream, mut text) = (TcpStream::connect(address).unwrap(), String::new());
    write!(stream, "GET {path} HTTP/1.0\r\n\r\n").unwrap();
    stream.read_to_string(&mut text).unwrap();
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().to_owned(), body.to_owned())
}

pub struct Client(Connection);

impl Client {
    pub fn connect(address: SocketAddr) -> Option<Self> {
        Connection::over(TcpStream::connect(address).ok()?, TIMEOUT).ok().map(Self)
    }

    pub fn request(&mut self, line: &str) -> Value {
        self.0.request(&split_words(line.as_bytes()).unwrap()).expect(line)
    }

    /// The reply, which must not be an error.
    pub fn call(&mut self, line: &str) -> Value {
        let reply = self.request(line);
        assert!(!matches!(reply, Value::Error(_)), "{line}: {}", text(&reply));
        reply
    }

    pub fn text(&mut self, line: &str) -> String {
        text(&self.call(line))
    }

    /// Repeats a command until its reply contains `part`.
    pub fn repeat_until(&mut self, line: &str, part: &str) {
        let what = format!("{line} answers {part}");
        eventually(&what, || text(&self.request(line)).contains(part));
    }

    /// Becomes a replica, once it has heard of the primary.
    pub fn follow(&mut self, primary: &mut Self) {
        let id = primary.text("CLUSTER MYID");
        self.repeat_until("CLUSTER NODES", &id);
        assert_eq!(self.text(&format!("CLUSTER REPLICATE {id}")), "OK");
    }
}

pub fn items(value: &Value) -> &[Value] {
    let Value::Array(items) = value else { panic!("{value:?} is not an array") };
    items
}

/// A running `holdfast`, which gets SIGKILL when this is dropped. Its log is kept apart from its
/// data, which may become a fixture.
pub struct Running {
    pub process: Process,
    _log: TempDir,
}

pub fn spawn(args: &[&str]) -> Running {
    let log = TempDir::new().unwrap();
    let mut process = Process::new(HOLDFAST, log.path());
    process.add_args(args);
    process.spawn(&[]).unwrap();
    Running { process, _log: log }
}

/// Starts a node on the data in `folder`, and waits until it has loaded them.
pub fn start(folder: &Path, address: SocketAddr, args: &[&str]) -> (Running, Client) {
    let (ip, port) = (address.ip().to_string(), address.port().to_string());
    let place = ["--bind", &ip, "--port", &port, "--dir", folder.to_str().unwrap()];
    let mut node = spawn(&[&["node"], args, &place].concat());
    let mut client = until("the node listens", || {
        assert!(node.process.is_running(), "the node has exited");
        Client::connect(address)
    });
    client.repeat_until("INFO persistence", "\nloading:0");
    (node, client)
}
