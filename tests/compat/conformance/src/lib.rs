//! Speaks the same commands to two servers and compares what they say, byte for byte.
//!
//! A dialogue is a file of commands, one a line, quoted as in redis-cli. A line may start with a
//! mark: `~` the elements may come in any order, `?` only the kind of the reply counts (for clocks
//! and random choices), `=` doubles count by their value (Redis sometimes prints a needless digit).
//! Where the peers differ, a line before the mark names the dialect that we follow, or that alone
//! knows the command: `[redis7]`, `[redis8]`, `[valkey8]`, `[valkey9]`, several with a comma.
//! To others the line is not said at all; with `!` behind the names it is said to them, and
//! their answer does not count. A first line `peers: valkey9` does so for a whole file.
//!
//! Everything is spoken in RESP2 and in RESP3. No expectation is written down: the peer is the
//! expectation. Not known here: what any command means.

pub mod peers;

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use holdfast_wire::resp::request;

/// How a reply is compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compare {
    /// Byte for byte.
    Bytes,
    /// As a bag of elements.
    AnyOrder,
    /// The first byte only.
    Kind,
    /// Byte for byte, except for how a double is written.
    Doubles,
}

use peers::Dialect;

/// One command of a dialogue.
#[derive(Debug, Clone)]
pub struct Line {
    /// With whom the reply is compared; everybody when it names none.
    pub dialects: Vec<Dialect>,
    /// Whether the others are asked, too.
    pub for_all: bool,
    /// The words of the command.
    pub args: Vec<Vec<u8>>,
    /// How its reply is compared.
    pub compare: Compare,
    /// The line as it stands in the file.
    pub text: String,
}

/// The commands of a dialogue file; the error names the line that cannot be read.
pub fn read_dialogue(text: &str) -> Result<Vec<Line>, String> {
    let lines = text.lines().map(str::trim);
    lines
        .filter(|line| !line.is_empty() && !line.starts_with('#') && !line.starts_with("peers:"))
        .map(|line| {
            let (dialects, for_all, rest) = read_dialects(line)?;
            let (compare, command) = match rest.split_at_checked(2) {
                Some(("~ ", rest)) => (Compare::AnyOrder, rest),
                Some(("? ", rest)) => (Compare::Kind, rest),
                Some(("= ", rest)) => (Compare::Doubles, rest),
                _ => (Compare::Bytes, rest),
            };
            let args = request::split_words(command.as_bytes());
            let args = args.ok_or_else(|| format!("unbalanced quotes: {line}"))?;
            Ok(Line { dialects, for_all, args, compare, text: line.to_owned() })
        })
        .collect()
}

/// Whom a file is for; everybody unless it says so.
pub fn dialects_of_file(text: &str) -> Result<Vec<Dialect>, String> {
    match text.lines().find_map(|line| line.strip_prefix("peers:")) {
        Some(names) => names.split(',').map(|name| Dialect::named(name.trim())).collect(),
        None => Ok(Dialect::ALL.to_vec()),
    }
}

/// The dialects that a line names, whether it is for all, and the rest of it.
fn read_dialects(line: &str) -> Result<(Vec<Dialect>, bool, &str), String> {
    let Some((names, rest)) = line.strip_prefix('[').and_then(|rest| rest.split_once("] ")) else {
        return Ok((Vec::new(), true, line));
    };
    let (names, for_all) = match names.strip_suffix('!') {
        Some(names) => (names, true),
        None => (names, false),
    };
    let names = names.split(',').map(|name| Dialect::named(name.trim()));
    Ok((names.collect::<Result<_, _>>()?, for_all, rest))
}

impl Line {
    /// Whether this peer is asked.
    pub fn is_said_to(&self, peer: Dialect) -> bool {
        self.for_all || self.dialects.contains(&peer)
    }

    /// Whether its answer must be ours.
    pub fn counts_for(&self, peer: Dialect) -> bool {
        self.dialects.is_empty() || self.dialects.contains(&peer)
    }
}

/// Speaks a dialogue to both and gives each difference as a sentence.
pub fn differences(
    ours: &mut Speaker,
    peer: (Dialect, &mut Speaker),
    protocol: &str,
    lines: &[Line],
) -> std::io::Result<Vec<String>> {
    let (dialect, peer) = peer;
    for speaker in [&mut *ours, &mut *peer] {
        speaker.say(&["HELLO", protocol])?;
        speaker.say(&["FLUSHALL"])?;
    }
    let mut found = Vec::new();
    for line in lines.iter().filter(|line| line.is_said_to(dialect)) {
        let said = ours.say(&line.args);
        let expected = peer.say(&line.args)?;
        let agrees = said.as_ref().is_ok_and(|said: &Reply| said.agrees(&expected, line.compare));
        if !agrees && line.counts_for(dialect) {
            let said = said.map_or_else(|error| error.to_string(), |said| said.to_string());
            let text = &line.text;
            found
                .push(format!("{dialect} RESP{protocol} {text}\n  ours {said}\n  peer {expected}"));
        }
    }
    Ok(found)
}

/// A reply as its bytes, with its elements where it has some.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reply {
    /// The line that opens it, and the payload of a bulk.
    pub head: Vec<u8>,
    /// Elements of an array, set, push or map (keys and values in turn).
    pub elements: Vec<Reply>,
}

impl Reply {
    /// True when both say the same, compared in this way.
    pub fn agrees(&self, other: &Self, compare: Compare) -> bool {
        match compare {
            Compare::Bytes => self == other,
            Compare::Kind => self.head.first() == other.head.first(),
            Compare::AnyOrder => self.head == other.head && self.sorted() == other.sorted(),
            Compare::Doubles => {
                let mut pairs = self.elements.iter().zip(&other.elements);
                (self.head == other.head
                    || self.double().is_some_and(|it| other.double() == Some(it)))
                    && pairs.all(|(own, other)| own.agrees(other, compare))
            }
        }
    }

    /// The kind of the reply, and the double that it holds.
    fn double(&self) -> Option<(u8, f64)> {
        let (kind, rest) = self.head.split_first().filter(|(kind, _)| b"$,".contains(kind))?;
        Some((*kind, std::str::from_utf8(rest).ok()?.lines().next_back()?.parse().ok()?))
    }

    fn sorted(&self) -> Vec<Vec<Reply>> {
        let width = if self.head.first() == Some(&b'%') { 2 } else { 1 };
        let mut groups: Vec<Vec<Reply>> =
            self.elements.chunks(width).map(|chunk| chunk.to_vec()).collect();
        groups.sort();
        groups
    }
}

impl std::fmt::Display for Reply {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "{}", self.head.escape_ascii())?;
        if !self.elements.is_empty() {
            let shown: Vec<String> = self.elements.iter().map(ToString::to_string).collect();
            write!(out, "[{}]", shown.join(", "))?;
        }
        Ok(())
    }
}

/// A connection that speaks raw commands.
pub struct Speaker {
    stream: BufReader<TcpStream>,
}

impl Speaker {
    /// Connects to a server on loopback.
    pub fn connect(port: u16) -> std::io::Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.set_read_timeout(Some(Duration::from_secs(60)))?;
        Ok(Self { stream: BufReader::new(stream) })
    }

    /// Says one command and reads its one reply.
    pub fn say<A: AsRef<[u8]>>(&mut self, args: &[A]) -> std::io::Result<Reply> {
        self.stream.get_mut().write_all(&request::encode(args))?;
        self.reply()
    }

    /// Says several commands at once and reads a reply to each.
    pub fn say_all(&mut self, lines: &[Line]) -> std::io::Result<Vec<Reply>> {
        let bytes: Vec<u8> = lines.iter().flat_map(|line| request::encode(&line.args)).collect();
        self.stream.get_mut().write_all(&bytes)?;
        lines.iter().map(|_| self.reply()).collect()
    }

    fn reply(&mut self) -> std::io::Result<Reply> {
        let mut head = Vec::new();
        self.stream.read_until(b'\n', &mut head)?;
        let kind = *head.first().ok_or(std::io::ErrorKind::UnexpectedEof)?;
        let digits = head.get(1..).unwrap_or_default().trim_ascii();
        let count = std::str::from_utf8(digits).ok().and_then(|text| text.parse::<i64>().ok());
        let mut elements = Vec::new();
        match (kind, count) {
            (b'$' | b'=' | b'!', Some(length)) if length >= 0 => {
                let mut payload = vec![0; length as usize + 2];
                self.stream.read_exact(&mut payload)?;
                head.extend_from_slice(&payload);
            }
            (b'*' | b'~' | b'>' | b'%', Some(length)) if length >= 0 => {
                let factor = if kind == b'%' { 2 } else { 1 };
                for _ in 0..length * factor {
                    elements.push(self.reply()?);
                }
            }
            _ => {}
        }
        Ok(Reply { head, elements })
    }
}
