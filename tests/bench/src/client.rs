//! A connection for setup and queries. It finds the end of a reply without decoding it, which keeps
//! the load generator cheap.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use holdfast_wire::resp::request;

use crate::Failure;

/// Requests that a preparation sends before it reads the replies.
const BATCH: usize = 256;

/// How long [`Client::exchange`] waits for more bytes.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(120);

/// Bytes of a whole reply at the start of a buffer; `None` when some of it is still to come.
pub fn reply_bytes(buffer: &[u8]) -> Option<usize> {
    let line_end = buffer.iter().position(|byte| *byte == b'\n')? + 1;
    let digits = buffer.get(1..line_end - 2)?;
    match buffer.first()? {
        b'$' => {
            let len = number(digits);
            let end = if len < 0 { line_end } else { line_end + len as usize + 2 };
            (buffer.len() >= end).then_some(end)
        }
        b'*' => {
            let mut end = line_end;
            for _ in 0..number(digits).max(0) {
                end += reply_bytes(buffer.get(end..)?)?;
            }
            Some(end)
        }
        _ => Some(line_end),
    }
}

fn number(digits: &[u8]) -> i64 {
    let mut value = 0;
    for digit in digits {
        match digit {
            b'0'..=b'9' => value = value * 10 + i64::from(digit - b'0'),
            _ => return -1,
        }
    }
    value
}

/// The connection.
pub struct Client {
    socket: TcpStream,
    unread: Vec<u8>,
    unsent: Vec<u8>,
    waiting: usize,
    exchanges: u64,
}

impl Client {
    /// Takes a socket.
    pub fn new(socket: TcpStream) -> io::Result<Self> {
        socket.set_nodelay(true)?;
        Ok(Client { socket, unread: Vec::new(), unsent: Vec::new(), waiting: 0, exchanges: 0 })
    }

    /// Says one command: its reply.
    pub fn ask<A: AsRef<[u8]>>(&mut self, args: &[A]) -> Result<Vec<u8>, Failure> {
        self.settle()?;
        self.socket.write_all(&request::encode(args))?;
        Ok(self.reply()?)
    }

    fn reply(&mut self) -> io::Result<Vec<u8>> {
        loop {
            if let Some(end) = reply_bytes(&self.unread) {
                return Ok(self.unread.drain(..end).collect());
            }
            let mut chunk = [0; 16 * 1024];
            let count = self.socket.read(&mut chunk)?;
            if count == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            self.unread.extend_from_slice(chunk.get(..count).unwrap_or_default());
        }
    }

    /// Says one command among many; a refusal shows up at the latest in [`Client::settle`].
    pub fn say<A: AsRef<[u8]>>(&mut self, args: &[A]) -> Result<(), Failure> {
        request::encode_into(&mut self.unsent, args);
        self.waiting += 1;
        if self.waiting >= BATCH { self.settle() } else { Ok(()) }
    }

    /// Sends what waits and reads the replies.
    pub fn settle(&mut self) -> Result<(), Failure> {
        self.socket.write_all(&self.unsent)?;
        self.unsent.clear();
        for _ in 0..std::mem::take(&mut self.waiting) {
            let reply = self.reply()?;
            if reply.first() == Some(&b'-') {
                return Err(String::from_utf8_lossy(&reply).trim().to_owned().into());
            }
        }
        Ok(())
    }

    /// Makes it close with a reset, so that thousands of connections leave no port in TIME_WAIT.
    pub fn without_linger(self) -> io::Result<Self> {
        socket2::SockRef::from(&self.socket).set_linger(Some(Duration::ZERO))?;
        Ok(self)
    }

    /// Sends bytes and reads nothing.
    pub fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.socket.write_all(bytes)
    }

    /// Sends requests of any size and discards their replies, up to that of a closing PING.
    pub fn exchange(&mut self, requests: &[u8]) -> io::Result<()> {
        self.exchanges += 1;
        let marker = format!("end-of-exchange-{}", self.exchanges);
        let (ping, end) = (request::encode(&["PING", &marker]), format!("{marker}\r\n"));
        let (mut reader, mut writer) = (&self.socket, &self.socket);
        reader.set_read_timeout(Some(EXCHANGE_TIMEOUT))?;
        writer.set_write_timeout(Some(EXCHANGE_TIMEOUT))?;
        std::thread::scope(|scope| {
            // If writing fails, so does reading.
            scope.spawn(move || writer.write_all(requests).and_then(|()| writer.write_all(&ping)));
            let (mut chunk, mut tail) = (vec![0; 256 * 1024], Vec::new());
            while !tail.ends_with(end.as_bytes()) {
                let count = reader.read(&mut chunk)?;
                if count == 0 {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                tail.drain(..tail.len().saturating_sub(end.len()));
                tail.extend_from_slice(&chunk[count.saturating_sub(end.len())..count]);
            }
            Ok(())
        })
    }

    /// Whether a section of `INFO` has this text.
    pub fn reports(&mut self, section: &str, text: &str) -> Result<bool, Failure> {
        Ok(String::from_utf8_lossy(&self.ask(&["INFO", section])?).contains(text))
    }

    /// A number of `INFO`.
    pub fn info(&mut self, section: &str, field: &str) -> Result<u64, Failure> {
        let text = String::from_utf8_lossy(&self.ask(&["INFO", section])?).into_owned();
        let line = text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
        Ok(line.ok_or_else(|| format!("INFO has no {field}"))?.trim().parse()?)
    }
}
