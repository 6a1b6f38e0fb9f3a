//! A blocking RESP connection. It follows no redirects and never retries.

use std::io::{self, Write};
use std::net::TcpStream;
use std::time::Duration;

use holdfast_wire::resp::request::encode;
use holdfast_wire::resp::{Client, Value};

use crate::TIMEOUT;

/// One connection. After an I/O error, the outcome of the request is unknown.
pub struct Connection {
    client: Client<TcpStream>,
}

impl Connection {
    /// Connects to a port on loopback.
    pub fn open(port: u16) -> io::Result<Self> {
        Self::open_for(port, TIMEOUT)
    }

    /// Like [`Self::open`], with a timeout for connecting and for each read and write.
    pub fn open_for(port: u16, timeout: Duration) -> io::Result<Self> {
        Self::over(TcpStream::connect_timeout(&([127, 0, 0, 1], port).into(), timeout)?, timeout)
    }

    /// Uses a connected socket.
    pub fn over(socket: TcpStream, timeout: Duration) -> io::Result<Self> {
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(timeout))?;
        socket.set_write_timeout(Some(timeout))?;
        Ok(Self { client: Client::new(socket, 256 * 1024) })
    }

    /// The socket.
    pub fn socket(&self) -> &TcpStream {
        self.client.stream()
    }

    /// Whether bytes have been received that no call has returned yet.
    pub fn has_buffered(&self) -> bool {
        !self.client.unread().is_empty()
    }

    /// Sends bytes as they are.
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.client.send(bytes)
    }

    /// Sends a command without waiting for its reply.
    pub fn send<A: AsRef<[u8]>>(&mut self, args: &[A]) -> io::Result<()> {
        self.write(&encode(args))
    }

    /// The next reply.
    pub fn receive(&mut self) -> io::Result<Value> {
        self.client.receive()
    }

    /// Sends a command and returns its reply.
    pub fn request<A: AsRef<[u8]>>(&mut self, args: &[A]) -> io::Result<Value> {
        self.send(args)?;
        self.receive()
    }

    /// The next reply as [`text`].
    pub fn read(&mut self) -> io::Result<String> {
        self.receive().map(|value| text(&value))
    }

    /// Sends a command and returns its reply as [`text`].
    pub fn call(&mut self, args: &[&str]) -> io::Result<String> {
        self.request(args).map(|value| text(&value))
    }

    /// [`Self::call`] for arguments separated by spaces. An I/O error becomes `!` and its message.
    pub fn text(&mut self, line: &str) -> String {
        let args: Vec<&str> = line.split_whitespace().collect();
        self.call(&args).unwrap_or_else(|error| format!("!{error}"))
    }

    /// Sends encoded requests while it reads their replies, so that neither side blocks.
    pub fn pipeline(&mut self, requests: &[u8], replies: usize) -> Vec<String> {
        let mut writer = self.socket().try_clone().unwrap();
        std::thread::scope(|scope| {
            scope.spawn(move || writer.write_all(requests).unwrap());
            (0..replies).map(|_| self.read().unwrap()).collect()
        })
    }
}

/// A reply as text: `OK`, `1`, `(nil)`, `[a, b]` or `-ERR message`.
pub fn text(value: &Value) -> String {
    let lossy = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    match value {
        Value::Simple(bytes) | Value::Bulk(bytes) => lossy(bytes),
        Value::Error(bytes) => format!("-{}", lossy(bytes)),
        Value::Integer(number) => number.to_string(),
        Value::Null => "(nil)".to_owned(),
        Value::Array(all) => format!("[{}]", all.iter().map(text).collect::<Vec<_>>().join(", ")),
        other => format!("{other:?}"),
    }
}

/// The value of a `name:value` line, as in INFO. Empty if there is no such line.
pub fn field(lines: &str, name: &str) -> String {
    let value = lines.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value.unwrap_or_default().trim().to_owned()
}
