//! A keyspace in memory, for the unit tests and the fuzzers.
//!
//! [`Pair`] runs each command on a primary, and its log on a replica that is reloaded from its RDB
//! form. It panics if a rule of [`Object`] or of the handlers is broken.

#![allow(clippy::panic, clippy::unwrap_used)]

use std::collections::BTreeMap;

use holdfast_wire::resp::{Protocol, ReplyBuf, Value, request, value};

use crate::random::Random;
use crate::{Access, DecodeError, Error, Fields, Format, Keyspace, Object, TYPES};

/// A larger reservation fails, as it would under `maxmemory`.
const RESERVE_BYTES_MAX: usize = 256 << 20;

/// One database.
#[derive(Debug)]
pub struct Memory {
    /// The keys.
    pub keys: BTreeMap<Vec<u8>, Box<dyn Object>>,
    /// What the last command logged.
    pub log: Vec<Vec<Vec<u8>>>,
    /// The keys and events that the last command reported.
    pub events: Vec<(Vec<u8>, String)>,
    /// The time.
    pub now_ms: i64,
    /// The limit of [`Keyspace::reserve`], and the [`Keyspace::spare_bytes`].
    pub free_bytes: usize,
    /// See [`Keyspace::is_replay`].
    pub is_replay: bool,
    /// See [`Keyspace::is_partial`].
    pub is_partial: bool,
    pub(crate) random: Random,
}

impl Memory {
    /// An empty database, whose clock is so many milliseconds ahead.
    pub fn new(ahead_ms: i64) -> Self {
        let (keys, log, events) = Default::default();
        let now_ms = 1_700_000_000_000 + ahead_ms;
        Self {
            keys,
            log,
            events,
            now_ms,
            free_bytes: RESERVE_BYTES_MAX,
            is_replay: false,
            is_partial: false,
            random: Random::new(now_ms as u64),
        }
    }

    /// Runs a request and writes its reply. Returns `None` if no type has the command.
    pub fn run(&mut self, args: &[&[u8]], reply: &mut ReplyBuf) -> Option<Access> {
        let name = args.first()?;
        let mut commands = TYPES.iter().flat_map(|one| one.commands);
        let command = commands.find(|one| one.name.as_bytes().eq_ignore_ascii_case(name))?;
        (self.log, self.events) = Default::default();
        let (mark, count) = (reply.mark(), args.len() as i32);
        let fits = count == command.arity || (command.arity < 0 && count >= -command.arity);
        let result =
            if fits { (command.handler)(self, reply, args) } else { Err(Error::wrong_arity(args)) };
        if let Err(error) = result {
            reply.truncate(mark);
            reply.error(&error.0);
        }
        Some(command.access)
    }
}

impl Keyspace for Memory {
    fn object(&mut self, key: &[u8]) -> Result<Option<&dyn Object>, Error> {
        Ok(self.keys.get(key).map(AsRef::as_ref))
    }

    fn update(&mut self, key: &[u8], change: &mut dyn FnMut(&mut dyn Object)) -> Result<(), Error> {
        if let Some(object) = self.keys.get_mut(key) {
            let terms = object.terms();
            change(object.as_mut());
            assert_eq!(terms, object.terms(), "terms changed in place");
        }
        Ok(())
    }

    fn put(&mut self, key: &[u8], object: Box<dyn Object>) {
        self.keys.insert(key.to_vec(), object);
    }

    fn remove(&mut self, key: &[u8]) -> bool {
        self.keys.remove(key).is_some()
    }

    fn find(&mut self, term: &[u8], max: usize) -> Result<Option<Vec<Vec<u8>>>, Error> {
        let has_term = |object: &dyn Object| object.terms().iter().any(|one| one == term);
        let found = self.keys.iter().filter(|(_, object)| has_term(object.as_ref()));
        let keys: Vec<_> = found.map(|(key, _)| key.clone()).collect();
        Ok(Some(keys).filter(|keys| keys.len() <= max))
    }

    fn is_partial(&self) -> bool {
        self.is_partial
    }

    fn may_read(&self, key: &[u8]) -> bool {
        !key.starts_with(b"secret")
    }

    fn shares_slot(&self, key: &[u8], other: &[u8]) -> bool {
        key.starts_with(b"{far}") == other.starts_with(b"{far}")
    }

    fn reserve(&mut self, bytes: usize) -> Result<(), Error> {
        if bytes > self.free_bytes { Err(Error::new("OOM not enough memory")) } else { Ok(()) }
    }

    fn spare_bytes(&self) -> usize {
        self.free_bytes
    }

    fn purge_hook(&self) -> fn() {
        || {}
    }

    fn changed(&mut self, key: &[u8], event: &str) {
        self.events.push((key.to_vec(), event.to_owned()));
    }

    fn log(&mut self, args: &[&[u8]]) {
        self.log.push(args.iter().map(|arg| arg.to_vec()).collect());
    }

    fn is_replay(&self) -> bool {
        self.is_replay
    }

    fn now_ms(&self) -> i64 {
        self.now_ms
    }

    fn seed(&mut self) -> u64 {
        self.random.next_u64()
    }
}

/// Decodes a value from all of its fields.
pub(crate) fn decode(
    format: &Format,
    version: u16,
    fields: Fields,
) -> Result<Box<dyn Object>, DecodeError> {
    format.decode(version, fields)
}

/// The value that a snapshot of this one loads as.
pub(crate) fn reloaded(object: &dyn Object) -> Box<dyn Object> {
    let format = object.data_type().formats.first().unwrap();
    let version = format.module().map_or(0, |(_, version)| version);
    let mut fields = Fields::default();
    object.fields().for_each(|field| fields.push(field.into_owned()));
    decode(format, version, fields).unwrap()
}

/// The value that a slot migration leaves in the target, if the type has commands for that.
pub fn recreated(object: &dyn Object) -> Option<Box<dyn Object>> {
    let mut target = Memory { is_replay: true, ..Memory::new(99) };
    let has_commands = object.recreate(b"k", &mut |args| {
        let mut reply = ReplyBuf::default();
        target.run(args, &mut reply).unwrap();
        assert!(!reply.as_bytes().starts_with(b"-"), "the target refuses {args:?}");
    });
    has_commands.then(|| target.keys.remove(&b"k"[..]).unwrap())
}

/// A primary and its replica; see the module. Each command costs as much as all the data.
#[derive(Debug)]
pub struct Pair {
    /// Gets the commands.
    pub primary: Memory,
    /// The protocol of the replies.
    pub protocol: Protocol,
}

impl Default for Pair {
    fn default() -> Self {
        Self { primary: Memory::new(1), protocol: Protocol::Resp2 }
    }
}

impl Pair {
    /// Runs an inline request, and returns its reply on one line, such as `[1, "a", nil]`.
    pub fn say(&mut self, line: &str) -> String {
        let args = request::split_words(line.as_bytes()).unwrap();
        shown(&self.run(&args.iter().map(Vec::as_slice).collect::<Vec<_>>()).unwrap())
    }

    /// Runs a request. Returns `None` if no type has the command.
    pub fn run(&mut self, args: &[&[u8]]) -> Option<Value> {
        let reload = |keys: &BTreeMap<Vec<u8>, Box<dyn Object>>| -> BTreeMap<_, _> {
            keys.iter().map(|(key, object)| (key.clone(), reloaded(object.as_ref()))).collect()
        };
        let snapshot = self.primary.keys.clone();
        let mut replica = Memory { keys: reload(&snapshot), is_replay: true, ..Memory::new(99) };
        assert!(replica.keys == snapshot, "a value changes when it is reloaded");
        let mut reply = ReplyBuf::new(self.protocol);
        let access = self.primary.run(args, &mut reply)?;
        assert!(replica.keys == snapshot, "a write has changed a clone");
        let Memory { keys, log, events, .. } = &self.primary;
        assert!(access != Access::Read || (log.is_empty() && events.is_empty()), "a read writes");
        for key in keys.keys().chain(snapshot.keys()) {
            let is_reported = events.iter().any(|(changed, _)| changed == key);
            assert!(is_reported || keys.get(key) == snapshot.get(key), "a change is not reported");
        }
        for logged in log {
            let mut answer = ReplyBuf::default();
            replica.run(&logged.iter().map(Vec::as_slice).collect::<Vec<_>>(), &mut answer)?;
            assert!(!answer.as_bytes().starts_with(b"-"), "the replica refuses {logged:?}");
        }
        assert!(replica.keys == *keys, "the replica differs: {:?} and {keys:?}", replica.keys);
        let (value, len) = value::Parser::default().next(reply.as_bytes()).unwrap().unwrap();
        assert_eq!(len, reply.len(), "more than one reply");
        Some(value)
    }
}

/// A reply on one line. Bulk strings are quoted, and errors start with `-`.
pub fn shown(value: &Value) -> String {
    let list = |items: &[Value]| items.iter().map(shown).collect::<Vec<_>>().join(", ");
    match value {
        Value::Simple(text) | Value::BigNumber(text) => String::from_utf8_lossy(text).into_owned(),
        Value::Error(text) => format!("-{}", String::from_utf8_lossy(text)),
        Value::Integer(number) => number.to_string(),
        Value::Double(number) => format!("{number:?}"),
        Value::Boolean(value) => value.to_string(),
        Value::Bulk(bytes) => format!("\"{}\"", String::from_utf8_lossy(bytes)),
        Value::Null => "nil".to_owned(),
        Value::Array(items) | Value::Set(items) | Value::Push(items) => {
            format!("[{}]", list(items))
        }
        Value::Map(pairs) => {
            let pairs =
                pairs.iter().map(|(key, value)| format!("{}: {}", shown(key), shown(value)));
            format!("{{{}}}", pairs.collect::<Vec<_>>().join(", "))
        }
    }
}
