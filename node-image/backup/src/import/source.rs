//! Reads the state and the keys of one primary of the source.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use holdfast_wire::resp::Value;
use holdfast_wire::resp::request::encode_into;
use holdfast_wire::slot::{SlotSet, key_slot};

use super::search::Search;
use super::series;
use crate::error::{Error, Result};
use crate::net::{Connection, text};
use crate::target::{Entry, Target, decode};

/// Databases are probed in groups of this size, up to a limit for proxies that accept any number.
const PROBED_AT_ONCE: usize = 16;
const PROBED_MAX: usize = 1024;
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

/// The reply to INFO.
pub(super) struct Info(String);

impl Info {
    pub(super) fn of(server: &mut Connection) -> Result<Self> {
        Ok(Self(text(&server.call(&["INFO"])?)))
    }

    pub(super) fn of_section(server: &mut Connection, name: &str) -> Result<Self> {
        Ok(Self(text(&server.call(&["INFO", name])?)))
    }

    pub(super) fn text(&self, name: &str) -> &str {
        self.0
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
            .unwrap_or_default()
    }

    pub(super) fn number(&self, name: &str) -> u64 {
        self.text(name)
            .split('.')
            .next()
            .and_then(|digits| digits.parse::<i64>().ok()?.try_into().ok())
            .unwrap_or(0)
    }

    pub(super) fn keys(&self) -> u64 {
        self.databases().into_values().fold(0, u64::saturating_add)
    }

    fn overflows(&self) -> Option<u64> {
        self.text("client_output_buffer_limit_disconnections").parse().ok()
    }

    /// The number of keys in each database that has any.
    pub(super) fn databases(&self) -> BTreeMap<usize, u64> {
        let parse = |line: &str| {
            let (db, rest) = line.strip_prefix("db")?.split_once(":keys=")?;
            Some((db.parse().ok()?, rest.split(',').next()?.parse().ok().filter(|keys| *keys > 0)?))
        };
        self.0.lines().filter_map(parse).collect()
    }
}

/// A primary of the source, with a connection for ordinary commands.
pub(super) struct Primary {
    pub(super) server: Connection,
    pub(super) id: String,
    pub(super) slots: SlotSet,
    db: usize,
    /// It has PEXPIRETIME and functions.
    pub(super) is_redis_7: bool,
    /// It dumps, replicates and notifies the types of Redis' modules completely.
    pub(super) is_holdfast: bool,
    /// It has not refused HOLDFAST LINEAGE yet.
    pub(super) has_lineage: bool,
    /// When it was last asked whether it is shutting down, and its answer.
    pub(super) shutdown: (Instant, bool),
    /// How many clients it had dropped for their output buffers, if it reports that.
    overflows: Option<u64>,
    pub(super) search: Search,
}

impl Primary {
    pub(super) fn new(mut server: Connection, id: String, slots: SlotSet) -> Result<Self> {
        let info = Info::of(&mut server)?;
        if info.text("role") == "slave" {
            return Err(
                server.error("it is a replica, and may lack writes; set address to its primary")
            );
        }
        if info.number("loading") == 1 {
            return Err(server.error("the server is loading its data"));
        }
        // The documented ACL rules do not allow PING.
        server.keep_alive(&["INFO", "cluster"])?;
        let (is_redis_7, overflows) = (info.number("redis_version") >= 7, info.overflows());
        let is_holdfast = !info.text("holdfast_version").is_empty();
        Ok(Self {
            server,
            has_lineage: is_holdfast && !id.is_empty(),
            shutdown: (Instant::now(), false),
            id,
            slots,
            db: 0,
            is_redis_7,
            is_holdfast,
            overflows,
            search: Search::default(),
        })
    }

    /// Adds the likely cause to the error of a stream. `class` is `replica` or `pubsub`.
    pub(super) fn explain_drop(&mut self, error: Error, class: &str) -> Error {
        let Some(info) = self.info().ok().filter(|info| info.text("role") != "slave") else {
            return error;
        };
        let verdict = match info.overflows() {
            None => "a likely cause is that its output buffer for the import has overflowed",
            now if now > self.overflows => "its output buffer for the import has overflowed",
            Some(_) => return error,
        };
        error.reason.error(format!(
            "{error}; {verdict}. Raise client-output-buffer-limit for the class {class} at the \
             source, or import while it gets fewer writes"
        ))
    }

    pub(super) fn info(&mut self) -> Result<Info> {
        Info::of(&mut self.server)
    }

    /// Deletes what is left of an older copy of its keys.
    pub(super) fn end_copy(&mut self, target: &mut Target) -> Result {
        // This connection has seen the keys, so the copy is not that of a restarted server.
        self.info()?;
        target.sweep(&self.slots)
    }

    pub(super) fn owns(&self, key: &[u8]) -> bool {
        self.slots.contains(key_slot(key))
    }

    fn select(&mut self, db: usize) -> Result {
        if self.db != db {
            self.server.call(&["SELECT", &db.to_string()])?;
        }
        self.db = db;
        Ok(())
    }

    /// A request in a database. The reply may be the refusal of either.
    pub(super) fn try_in(&mut self, db: usize, args: &[&[u8]]) -> Result<Value> {
        if self.db != db
            && let refusal @ Value::Error(_) = self.server.try_call(&["SELECT", &db.to_string()])?
        {
            return Ok(refusal);
        }
        self.db = db;
        self.server.try_call(args)
    }

    /// INFO may leave out databases, so each one that can be selected is probed.
    pub(super) fn start_scan(&mut self) -> Result<Cursor> {
        let mut databases: BTreeSet<usize> = self.info()?.databases().into_keys().collect();
        databases.insert(0);
        for first in (1..PROBED_MAX).step_by(PROBED_AT_ONCE) {
            let (group, mut requests) = (first..first + PROBED_AT_ONCE, Vec::new());
            for db in group.clone() {
                encode_into(&mut requests, &["SELECT", &db.to_string()]);
                encode_into(&mut requests, &["SCAN", "0", "COUNT", "1"]);
            }
            self.server.write(&requests)?;
            for db in group.clone() {
                let (selected, page) = (self.server.reply()?, self.server.success()?);
                if text(&selected) == "OK" {
                    let is_empty = matches!(page.as_array(),
                        Some([at, Value::Array(keys)]) if text(at) == "0" && keys.is_empty());
                    databases.extend((!is_empty).then_some(db));
                    self.db = db;
                }
            }
            if self.db != group.end - 1 {
                break;
            }
        }
        Ok(Cursor {
            databases: databases.into_iter().rev().collect(),
            at: "0".to_owned(),
            kind: None,
        })
    }

    /// The next keys and their database, or `None` at the end.
    pub(super) fn scan(&mut self, cursor: &mut Cursor) -> Result<Option<(usize, Vec<Vec<u8>>)>> {
        let Some(&db) = cursor.databases.last() else { return Ok(None) };
        self.select(db)?;
        let mut args = vec!["SCAN", &cursor.at, "COUNT", "100"];
        args.extend(cursor.kind.into_iter().flat_map(|kind| ["TYPE", kind]));
        let reply = self.server.call(&args)?;
        let Some([at, Value::Array(keys)]) = reply.as_array() else {
            return Err(self.server.error("invalid reply to SCAN"));
        };
        cursor.at = text(at);
        cursor.databases.pop_if(|_| cursor.at == "0");
        let keys = keys.iter().filter_map(Value::as_bytes).filter(|key| self.owns(key));
        Ok(Some((db, keys.map(<[u8]>::to_vec).collect())))
    }

    /// Sends each command for each key. The caller reads the replies.
    pub(super) fn request_all(&mut self, db: usize, commands: &[&str], keys: &[Vec<u8>]) -> Result {
        self.select(db)?;
        let mut requests = Vec::new();
        for key in keys {
            commands
                .iter()
                .for_each(|command| encode_into(&mut requests, &[command.as_bytes(), key]));
        }
        self.server.write(&requests)
    }

    /// Visits each key with its entry and the size of its payload, in any order.
    pub(super) fn dump(
        &mut self,
        db: usize,
        keys: &[Vec<u8>],
        mut visit: impl FnMut(&[u8], Option<Entry>, usize) -> Result,
    ) -> Result {
        // A TTL that is read between large payloads would arrive late.
        let mut times = if self.is_redis_7 { Vec::new() } else { self.expiries(db, keys)? };
        times.reverse();
        self.request_all(db, &["DUMP", "PEXPIRETIME"][..=usize::from(self.is_redis_7)], keys)?;
        let (mut incomplete, mut entries) = (Vec::new(), Vec::new());
        for key in keys {
            let payload = self.server.success()?;
            let expiry_ms =
                if self.is_redis_7 { self.server.success()?.as_integer() } else { times.pop() };
            let bytes = payload.as_bytes().map_or(0, <[u8]>::len);
            let entry = decode(key, payload.as_bytes(), expiry_ms)?;
            drop(payload);
            match entry {
                Some(entry) if self.may_lack_links(&entry.0) => {
                    incomplete.push(key.clone());
                    entries.push((entry, bytes));
                }
                entry => visit(key, entry, bytes)?,
            }
        }
        let links = self.links(db, &incomplete)?;
        for ((key, links), (mut entry, bytes)) in incomplete.iter().zip(links).zip(entries) {
            series::attach(&links, key, &mut entry.0)?;
            visit(key, Some(entry), bytes)?;
        }
        Ok(())
    }
}

/// The position of a scan over all databases.
pub(super) struct Cursor {
    databases: Vec<usize>,
    at: String,
    /// The only type that is wanted.
    pub(super) kind: Option<&'static str>,
}
