//! A blocking RESP client over any stream.
//!
//! The caller opens the stream, and owns its timeouts and the limit on a reply's size. A failed
//! read loses no bytes, so a call that timed out can be repeated.

use std::io::{self, Read, Write};

use super::request::ProtocolError;
use super::value::{Parser, Value};

/// A stream, and the bytes that were read from it but not yet consumed.
pub struct Client<S> {
    stream: S,
    parser: Parser,
    read_bytes: usize,
    /// `buffer[start..end]` is unread.
    buffer: Vec<u8>,
    start: usize,
    end: usize,
}

impl<S: Read> Client<S> {
    /// A client that reads up to `read_bytes` at a time.
    pub fn new(stream: S, read_bytes: usize) -> Self {
        Self { stream, parser: Parser::default(), read_bytes, buffer: Vec::new(), start: 0, end: 0 }
    }

    /// The stream.
    pub fn stream(&self) -> &S {
        &self.stream
    }

    /// The stream. Bytes that are read from it directly bypass the client.
    pub fn stream_mut(&mut self) -> &mut S {
        &mut self.stream
    }

    /// Writes encoded requests, and flushes the stream.
    pub fn send(&mut self, requests: &[u8]) -> io::Result<()>
    where
        S: Write,
    {
        self.stream.write_all(requests)?;
        self.stream.flush()
    }

    /// Waits for the next reply. The end of the stream is [`io::ErrorKind::UnexpectedEof`].
    pub fn receive(&mut self) -> io::Result<Value> {
        loop {
            if let Some(reply) = self.buffered_reply().map_err(io::Error::other)? {
                return Ok(reply);
            }
            if self.fill()? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }

    /// The next reply, if all of it has been read.
    pub fn buffered_reply(&mut self) -> Result<Option<Value>, ProtocolError> {
        let unread = self.buffer.get(self.start..self.end).unwrap_or_default();
        let Some((reply, used)) = self.parser.next(unread)? else { return Ok(None) };
        self.consume(used);
        // A large reply must not stay in memory twice.
        if used > self.read_bytes.saturating_mul(8) {
            self.buffer = self.unread().to_vec();
            (self.start, self.end) = (0, self.buffer.len());
        }
        Ok(Some(reply))
    }

    /// Reads once. Returns the number of new bytes, which is 0 at the end of the stream.
    pub fn fill(&mut self) -> io::Result<usize> {
        if self.start > 0 {
            self.buffer.copy_within(self.start..self.end, 0);
            (self.start, self.end) = (0, self.end - self.start);
        }
        // Unlike `resize`, this is fast in unoptimised builds too.
        let limit = self.end + self.read_bytes;
        self.buffer.append(&mut vec![0; limit.saturating_sub(self.buffer.len())]);
        let bytes = self.stream.read(self.buffer.get_mut(self.end..limit).unwrap_or_default())?;
        self.end += bytes;
        Ok(bytes)
    }

    /// Makes room for a bulk string. A buffer that doubles would leave a block of each size.
    pub fn reserve(&mut self, bytes: usize) {
        // The length comes from the network.
        let _ = self.buffer.try_reserve_exact(bytes.saturating_add(self.read_bytes));
    }

    /// The bytes that were read but not consumed.
    pub fn unread(&self) -> &[u8] {
        self.buffer.get(self.start..self.end).unwrap_or_default()
    }

    /// Consumes and returns up to this many unread bytes. Call it only between replies.
    pub fn consume(&mut self, bytes: usize) -> &[u8] {
        let start = self.start;
        self.start += bytes.min(self.end - start);
        self.buffer.get(start..self.start).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    #[test]
    fn replies_and_raw_bytes_survive_any_split() {
        for read_bytes in 1..24 {
            let mut client = Client::new(VecDeque::new(), read_bytes);
            client.send(b":1\r\n$5\r\nhe").unwrap();
            assert_eq!(client.receive().unwrap(), Value::Integer(1));
            assert_eq!(client.receive().unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
            client.send(b"llo\r\nraw").unwrap();
            assert_eq!(client.receive().unwrap().as_bytes().unwrap(), b"hello");
            while client.fill().unwrap() > 0 {}
            assert_eq!(client.consume(usize::MAX), b"raw");
            assert!(client.unread().is_empty());
        }
    }
}
