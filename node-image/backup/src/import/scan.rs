//! Follows a primary that forbids PSYNC: SCAN finds its keys, and notifications their changes.
//!
//! The subscription precedes the scan, and a changed key is copied whole. Some changes have no
//! notification: those of consumer groups, and all of RedisBloom and of vector sets. So such keys
//! are copied again at the cutover. Its comparison finds a flush, and the filters, sketches and
//! vector sets that were created unnoticed. A one-time copy has no subscription.

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_store::rdb::payload_libraries;
use holdfast_store::value::Value;
use holdfast_wire::resp::request::encode;

use super::locate::Source;
use super::source::{Cursor, Primary};
use crate::error::{Reason, Result};
use crate::meter::Meter;
use crate::net::{Connection, Refusal, text};
use crate::target::Target;

const BATCH_KEYS: usize = 100;
const SUBSCRIBE: [&str; 2] = ["PSUBSCRIBE", "__keyevent@*"];

type Keys = BTreeSet<(usize, Vec<u8>)>;

pub(super) struct Scan {
    events: Option<Connection>,
    cursor: Option<Cursor>,
    /// The keys that are being copied, and those that have changed since they were chosen.
    copying: Keys,
    changed: Keys,
    silent: Silent,
    unanswered_pings: u64,
    writes: u64,
    is_reliable: bool,
    /// The class `n` has been on all the time, so every new key has had a notification.
    hears_new_keys: bool,
    /// As of the last goal. Their changes have no notification.
    libraries: Vec<Arc<[u8]>>,
}

/// The keys that can change without a notification.
#[derive(Default)]
struct Silent {
    keys: Keys,
    is_holdfast: bool,
    /// A key of RedisBloom or a vector set has been seen, so clients may create others.
    has_sketches: bool,
}

impl Silent {
    fn is_sketch(&self, value: &Value) -> bool {
        let Value::Object(object) = value else { return false };
        let module = object.data_type().module.map(|module| module.name);
        module == Some("vectorset") || module == Some("bf") && !self.is_holdfast
    }

    fn note(&mut self, db: usize, key: &[u8], value: &Value) {
        self.has_sketches |= self.is_sketch(value);
        if self.is_sketch(value) || matches!(value, Value::Stream(_)) {
            self.keys.insert((db, key.to_vec()));
        }
    }
}

/// The classes of notifications, if they are known. They have `A` only if none of the types'
/// classes is missing, including those of modules and arrays.
fn notification_classes(primary: &mut Primary) -> Result<Option<String>> {
    // Managed services forbid CONFIG too.
    let reply = primary.server.try_call(&["CONFIG", "GET", "notify-keyspace-events"])?;
    let classes = reply.as_array().and_then(|pair| pair.get(1)).map(text);
    if classes.as_ref().is_some_and(|classes| !classes.contains('E') || !classes.contains('A')) {
        return Reason::InvalidSettings.fail(format!(
            "{} cannot be followed; allow PSYNC and REPLCONF, set its notify-keyspace-events \
                 to EA, or set import.once for a one-time copy",
            primary.server.address
        ));
    }
    Ok(classes)
}

pub(super) fn libraries_of(primary: &mut Primary) -> Result<Vec<Arc<[u8]>>> {
    if !primary.is_redis_7 {
        return Ok(Vec::new());
    }
    let reply = primary.server.try_call(&["FUNCTION", "DUMP"])?;
    if Refusal::of(&reply).is_unknown() {
        return Ok(Vec::new());
    }
    let sources = payload_libraries(primary.server.check(reply)?.as_bytes().unwrap_or_default());
    Ok(sources
        .map_err(|problem| primary.server.error(problem))?
        .into_iter()
        .map(Arc::from)
        .collect())
}

impl Scan {
    pub(super) fn start(source: &Source<'_>, primary: &mut Primary) -> Result<Self> {
        let (mut events, mut classes) = (None, None);
        if !source.job.once {
            classes = notification_classes(primary)?;
            let events = events.insert(source.connect(&primary.server.address)?);
            events.call(&SUBSCRIBE).map_err(|error| {
                error.reason.error(format!("{error}; or set import.once for a one-time copy"))
            })?;
            // Subscribing again changes nothing, and its reply differs from that to PING.
            events.keep_stream_alive(&encode(&SUBSCRIBE))?;
        }
        Ok(Self {
            events,
            cursor: Some(primary.start_scan()?),
            copying: Keys::new(),
            changed: Keys::new(),
            silent: Silent { is_holdfast: primary.is_holdfast, ..Silent::default() },
            unanswered_pings: 0,
            writes: 0,
            is_reliable: classes.is_some(),
            hears_new_keys: classes.is_some_and(|classes| classes.contains('n')),
            libraries: libraries_of(primary)?,
        })
    }

    fn read_events(&mut self, primary: &Primary) -> Result {
        let Some(events) = &mut self.events else { return Ok(()) };
        while let Some(reply) = events.buffered_reply()? {
            let reply = events.check(reply)?;
            if matches!(reply.as_array(), Some([_, _, _])) {
                continue;
            }
            let Some([_, _, channel, key]) = reply.as_array() else {
                // The answer to PING follows the notifications of everything before it.
                self.unanswered_pings = self.unanswered_pings.saturating_sub(1);
                self.copying.append(&mut self.changed);
                continue;
            };
            let (channel, key) = (text(channel), key.as_bytes().unwrap_or_default());
            if let Some((db, event)) = channel.trim_start_matches("__keyevent@").split_once("__:")
                && let Ok(db) = db.parse()
                && event != "keymiss"
                && primary.owns(key)
            {
                self.writes +=
                    u64::from(!matches!(event, "expired" | "evicted" | "hexpired" | "del"));
                self.changed.insert((db, key.to_vec()));
            }
        }
        Ok(())
    }

    /// Returns the size of the payloads.
    fn copy(
        &mut self,
        db: usize,
        keys: &[Vec<u8>],
        primary: &mut Primary,
        target: &mut Target,
    ) -> Result<u64> {
        let mut total = 0;
        primary.dump(db, keys, |key, entry, bytes| {
            entry.iter().for_each(|(value, _)| self.silent.note(db, key, value));
            total += bytes as u64;
            target.replace(db, key, entry)
        })?;
        Ok(total)
    }

    /// Does a bounded amount of work. False if there was none.
    pub(super) fn step(
        &mut self,
        primary: &mut Primary,
        target: &mut Target,
        meter: &Meter,
    ) -> Result<bool> {
        // The source drops a subscriber that falls behind, so notifications come first.
        for _ in 0..64 {
            self.read_events(primary)?;
            let polled = self.events.as_mut().map_or(Ok(false), Connection::poll);
            if !polled.map_err(|error| primary.explain_drop(error, "pubsub"))? {
                break;
            }
        }
        if let Some(cursor) = &mut self.cursor {
            match primary.scan(cursor)? {
                Some((db, keys)) => {
                    meter.add(keys.len() as u64, self.copy(db, &keys, primary, target)?);
                }
                None => {
                    primary.end_copy(target)?;
                    self.cursor = None;
                }
            }
        }
        let Some(&(db, _)) = self.copying.first() else { return Ok(self.cursor.is_some()) };
        let batch = self.copying.extract_if(.., |(own, _)| *own == db).take(BATCH_KEYS);
        let mut keys = batch.map(|(_, key)| key).collect();
        let note = |key: &[u8], value: &Value| self.silent.note(db, key, value);
        primary.copy_with_linked(db, &mut keys, target, note).map(|()| true)
    }

    pub(super) fn is_copied(&self) -> bool {
        self.cursor.is_none()
    }

    pub(super) fn set_goal(&mut self, primary: &mut Primary, is_final: bool) -> Result {
        self.libraries = libraries_of(primary)?;
        primary.search.on_time_passed();
        let Some(events) = &mut self.events else { return Ok(()) };
        if self.is_reliable {
            let classes = notification_classes(primary)?;
            self.is_reliable = classes.is_some();
            self.hears_new_keys &= classes.is_some_and(|classes| classes.contains('n'));
        }
        if self.unanswered_pings > 60 {
            return Err(events.error("the subscription is silent"));
        }
        if is_final {
            self.changed.append(&mut self.silent.keys);
        }
        self.unanswered_pings += 1;
        events.send(&["PING"]).map_err(|error| primary.explain_drop(error, "pubsub"))
    }

    /// The keys that are left to reach the goal.
    pub(super) fn lag(&self) -> u64 {
        let unknown = if self.unanswered_pings > 0 { self.changed.len().max(1) } else { 0 };
        (self.copying.len() + unknown) as u64
    }

    /// How many changes it has seen that cannot be expirations.
    pub(super) fn writes(&self) -> u64 {
        self.writes
    }

    /// False if it may have missed changes.
    pub(super) fn is_reliable(&self) -> bool {
        // Keys that expire during the cutover could hide a new one from its count.
        self.is_reliable && (self.hears_new_keys || !self.silent.has_sketches)
    }

    /// Whether such a key can be created unnoticed. If so, it is followed from now on.
    pub(super) fn adopt(&mut self, db: usize, key: &[u8], value: &Value) -> bool {
        self.silent.note(db, key, value);
        self.silent.is_sketch(value)
    }

    pub(super) fn libraries(&self) -> Vec<Arc<[u8]>> {
        self.libraries.clone()
    }
}
