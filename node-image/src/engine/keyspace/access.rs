//! Typed access to the keyspace for a command: one database at one instant.
//!
//! [`Ctx::split`] borrows the keyspace together with the reply, so a handler can write what it
//! reads without copying. Lists and hashes are modified through a closure, after which an empty
//! collection is removed. Handlers report effects and touched keys themselves.

use holdfast_store::hash::{Hash, HashView};
use holdfast_store::list::{Lent, List};
use holdfast_store::set::Set;
use holdfast_store::sorted_set::SortedSet;
use holdfast_store::string::Text;
use holdfast_store::{ExpiryRule, Limits, StringValue, Value};
use holdfast_wire::resp::ReplyBuf;

use super::notify::Class;
use crate::base::buffer_budget::least_growth;
use crate::engine::core::Core;
use crate::engine::dispatch::context::{Ctx, Outcome};
use crate::messages::reply::CommandError;

/// What a handler returns.
pub(crate) type CommandResult = Result<Outcome, CommandError>;

/// The usual result: the reply has been written.
pub(crate) const DONE: CommandResult = Ok(Outcome::Done);

/// What a modification does if the key does not exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Missing {
    /// It begins with an empty collection.
    Create,
    /// It does nothing.
    Skip,
}

/// Replies with a string from the keyspace. A large one is not copied.
pub(crate) fn answer_text(reply: &mut ReplyBuf, text: &Text<'_>) {
    match text {
        Text::Shared(value) => reply.bulk_shared(value),
        text => reply.bulk(text),
    }
}

/// The same for an element of a list.
pub(crate) fn answer_element(reply: &mut ReplyBuf, element: Lent<'_>) {
    match element {
        Lent::Large(element) => reply.bulk_lent(element),
        Lent::Text(element) => reply.bulk(&element),
    }
}

/// One database at one instant.
pub(crate) struct Keyspace<'a> {
    pub(crate) core: &'a mut Core,
    pub(crate) db: usize,
    pub(crate) now_ms: i64,
    leaves_no_trace: bool,
    /// See [`crate::engine::dispatch::spec::Command::counts_lookups`].
    counts: bool,
}

impl Ctx<'_> {
    /// Borrows the keyspace and the reply buffer together.
    pub(crate) fn split(&mut self) -> (Keyspace<'_>, &mut ReplyBuf) {
        let leaves_no_trace = self.core.clients.get(self.client).is_some_and(|c| c.no_touch);
        let keys = Keyspace {
            db: self.db,
            now_ms: self.now_ms,
            leaves_no_trace,
            counts: self.command.counts_lookups,
            core: self.core,
        };
        (keys, self.reply)
    }

    /// The keyspace alone.
    pub(crate) fn keys(&mut self) -> Keyspace<'_> {
        self.split().0
    }

    /// Marks the key as touched and replicates the command verbatim.
    pub(crate) fn changed(&mut self, key: &[u8]) {
        self.touched(key);
        self.effect_verbatim();
    }

    /// Like [`Ctx::changed`], for a change that readers of the key cannot see.
    pub(crate) fn changed_inside(&mut self, key: &[u8]) {
        self.touched_inside(key);
        self.effect_verbatim();
    }

    /// Like [`Ctx::changed_inside`], and publishes a keyspace notification.
    pub(crate) fn changed_inside_by(&mut self, class: Class, event: &str, key: &[u8]) {
        self.changed_inside(key);
        self.notify(class, event, key);
    }

    /// Like [`Ctx::changed`], and publishes a keyspace notification.
    pub(crate) fn changed_by(&mut self, class: Class, event: &str, key: &[u8]) {
        self.changed(key);
        self.notify(class, event, key);
    }
}

impl<'a> Keyspace<'a> {
    /// The encoding thresholds of collections.
    pub(crate) fn limits(&self) -> Limits {
        self.core.store.limits()
    }

    /// The value of a key, for reading.
    pub(crate) fn value(&mut self, key: &[u8]) -> Option<&Value> {
        Keyspace { core: self.core, ..*self }.into_value(key)
    }

    /// Like [`Keyspace::value`], for as long as the context is borrowed.
    pub(crate) fn into_value(mut self, key: &[u8]) -> Option<&'a Value> {
        self.report_miss(key);
        let stats = &self.core.shared.stats;
        let value = if self.leaves_no_trace {
            self.core.store.get_quietly(self.db, key, self.now_ms)
        } else {
            self.core.store.get(self.db, key, self.now_ms)
        };
        match value {
            _ if !self.counts => {}
            Some(_) => stats.keyspace_hits.add(1),
            None => stats.keyspace_misses.add(1),
        }
        value
    }

    /// The text of a key, without a copy.
    pub(crate) fn text(&mut self, key: &[u8]) -> Result<Option<Text<'_>>, CommandError> {
        self.report_miss(key);
        let stats = &self.core.shared.stats;
        let uses = !self.leaves_no_trace;
        let text = self.core.store.text(self.db, key, uses, self.now_ms);
        match text {
            _ if !self.counts => {}
            Ok(None) => stats.keyspace_misses.add(1),
            Ok(Some(_)) | Err(_) => stats.keyspace_hits.add(1),
        }
        text.map_err(|_| CommandError::WRONG_TYPE)
    }

    /// The string of a key.
    pub(crate) fn string(&mut self, key: &[u8]) -> Result<Option<&StringValue>, CommandError> {
        match self.value(key) {
            None => Ok(None),
            Some(Value::String(string)) => Ok(Some(string)),
            Some(_) => Err(CommandError::WRONG_TYPE),
        }
    }

    /// The list of a key.
    pub(crate) fn list(&mut self, key: &[u8]) -> Result<Option<&List>, CommandError> {
        match self.value(key) {
            None => Ok(None),
            Some(Value::List(list)) => Ok(Some(list)),
            Some(_) => Err(CommandError::WRONG_TYPE),
        }
    }

    /// The hash of a key, without expired fields.
    pub(crate) fn hash(&mut self, key: &[u8]) -> Result<Option<HashView<'_>>, CommandError> {
        let fields_now_ms = self.fields_now_ms();
        match self.value(key) {
            None => Ok(None),
            Some(Value::Hash(hash)) => Ok(Some(hash.view(fields_now_ms))),
            Some(_) => Err(CommandError::WRONG_TYPE),
        }
    }

    /// The time against which hash fields are checked for expiry. In the primary's stream and while
    /// loading, a field expires only through an explicit HDEL.
    pub(crate) fn fields_now_ms(&self) -> i64 {
        match self.core.store.expiry_rule() {
            ExpiryRule::Ignore => i64::MIN,
            ExpiryRule::Delete | ExpiryRule::Hide => self.now_ms,
        }
    }

    /// The set of a key.
    pub(crate) fn set_of(&mut self, key: &[u8]) -> Result<Option<&Set>, CommandError> {
        match self.value(key) {
            None => Ok(None),
            Some(Value::Set(set)) => Ok(Some(set)),
            Some(_) => Err(CommandError::WRONG_TYPE),
        }
    }

    /// The sorted set of a key.
    pub(crate) fn sorted_set(&mut self, key: &[u8]) -> Result<Option<&SortedSet>, CommandError> {
        match self.value(key) {
            None => Ok(None),
            Some(Value::SortedSet(set)) => Ok(Some(set)),
            Some(_) => Err(CommandError::WRONG_TYPE),
        }
    }

    /// Whether a key exists. Does not count as an access for LRU or LFU.
    pub(crate) fn contains(&mut self, key: &[u8]) -> bool {
        self.core.store.contains(self.db, key, self.now_ms)
    }

    /// Whether a key exists, for a reply. Counts as a hit or a miss, but not for LRU or LFU.
    pub(crate) fn shows(&mut self, key: &[u8]) -> bool {
        self.report_miss(key);
        self.counted(key)
    }

    /// Like [`Keyspace::shows`], but without the `keymiss` event.
    pub(crate) fn counted(&mut self, key: &[u8]) -> bool {
        let is_here = self.contains(key);
        let stats = &self.core.shared.stats;
        let count = if is_here { &stats.keyspace_hits } else { &stats.keyspace_misses };
        count.add(1);
        is_here
    }

    fn report_miss(&mut self, key: &[u8]) {
        if self.counts && self.core.events.wants(Class::KeyMiss) && !self.contains(key) {
            self.core.notify(self.db, Class::KeyMiss, "keymiss", key);
        }
    }

    /// Stores a result in a key, overwriting it, or deletes the key if there is no result. Returns
    /// false if there was neither a result nor a key.
    pub(crate) fn put(&mut self, key: &[u8], result: Option<impl Into<Value>>) -> bool {
        match result {
            None => self.remove(key),
            Some(result) => {
                self.set(key, result, None);
                true
            }
        }
    }

    /// Sets a key, whatever it held.
    pub(crate) fn set(&mut self, key: &[u8], value: impl Into<Value>, expiry_ms: Option<i64>) {
        let is_new = self.core.events.wants(Class::New) && !self.contains(key);
        self.core.store.insert(self.db, key, value.into(), expiry_ms, self.now_ms);
        if is_new {
            self.core.notify(self.db, Class::New, "new", key);
        }
    }

    /// Sets a key to a string, in the most compact encoding.
    #[inline]
    pub(crate) fn set_text(&mut self, key: &[u8], text: &[u8], expiry_ms: Option<i64>) {
        let is_new = self.core.events.wants(Class::New) && !self.contains(key);
        self.core.store.insert_text(self.db, key, text, expiry_ms, self.now_ms);
        if is_new {
            self.core.notify(self.db, Class::New, "new", key);
        }
    }

    /// Sets a key and leaves its expiry as it is.
    pub(crate) fn set_keeping_expiry(&mut self, key: &[u8], value: impl Into<Value>) {
        let expiry_ms = self.expiry_ms(key).flatten();
        self.set(key, value, expiry_ms);
    }

    /// Removes a key; false when there is none.
    pub(crate) fn remove(&mut self, key: &[u8]) -> bool {
        self.core.store.remove(self.db, key, self.now_ms)
    }

    /// When a key expires: `None` without the key, `Some(None)` without an expiry.
    #[allow(clippy::option_option)] // Both layers are answers of TTL.
    pub(crate) fn expiry_ms(&mut self, key: &[u8]) -> Option<Option<i64>> {
        self.core.store.expiry_ms(self.db, key, self.now_ms)
    }

    /// Sets or clears the expiry of a key; false when there is none.
    pub(crate) fn set_expiry(&mut self, key: &[u8], expiry_ms: Option<i64>) -> bool {
        self.core.store.set_expiry(self.db, key, expiry_ms, self.now_ms)
    }

    /// Modifies a list. Returns the closure's result, or `None` if a missing key was skipped.
    pub(crate) fn change_list<R>(
        &mut self,
        key: &[u8],
        missing: Missing,
        change: impl FnOnce(&mut List, &Limits) -> R,
    ) -> Result<Option<R>, CommandError> {
        self.change(key, missing, |v| if let Value::List(l) = v { Some(l) } else { None }, change)
    }

    /// Modifies a hash. Returns the closure's result, or `None` if a missing key was skipped.
    pub(crate) fn change_hash<R>(
        &mut self,
        key: &[u8],
        missing: Missing,
        change: impl FnOnce(&mut Hash, &Limits) -> R,
    ) -> Result<Option<R>, CommandError> {
        self.change(key, missing, |v| if let Value::Hash(h) = v { Some(h) } else { None }, change)
    }

    /// Modifies a set. Returns the closure's result, or `None` if a missing key was skipped.
    pub(crate) fn change_set<R>(
        &mut self,
        key: &[u8],
        missing: Missing,
        change: impl FnOnce(&mut Set, &Limits) -> R,
    ) -> Result<Option<R>, CommandError> {
        self.change(key, missing, |v| if let Value::Set(s) = v { Some(s) } else { None }, change)
    }

    /// Modifies a sorted set. Returns the closure's result, or `None` if a missing key was skipped.
    pub(crate) fn change_sorted_set<R>(
        &mut self,
        key: &[u8],
        missing: Missing,
        change: impl FnOnce(&mut SortedSet, &Limits) -> R,
    ) -> Result<Option<R>, CommandError> {
        self.change(
            key,
            missing,
            |v| if let Value::SortedSet(s) = v { Some(s) } else { None },
            change,
        )
    }

    /// Modifies a collection, whose type `pick` checks. A collection that ends up empty is removed,
    /// and a new one that stays empty is never stored.
    fn change<T, R>(
        &mut self,
        key: &[u8],
        missing: Missing,
        pick: impl FnOnce(&mut Value) -> Option<&mut Box<T>>,
        change: impl FnOnce(&mut T, &Limits) -> R,
    ) -> Result<Option<R>, CommandError>
    where
        T: Default + Into<Value>,
    {
        let limits = self.limits();
        let mut value = self.core.store.get_mut(self.db, key, self.now_ms);
        if let Some(held) = value.as_deref_mut() {
            let picked = pick(held).ok_or(CommandError::WRONG_TYPE)?;
            let result = change(picked, &limits);
            let is_empty = value.as_deref().is_some_and(Value::is_empty_collection);
            drop(value);
            if is_empty {
                self.core.store.remove_if_empty(self.db, key);
            }
            return Ok(Some(result));
        }
        drop(value);
        if missing == Missing::Skip {
            return Ok(None);
        }
        let mut made = T::default();
        let result = change(&mut made, &limits);
        let made: Value = made.into();
        if !made.is_empty_collection() {
            self.set(key, made, None);
        }
        Ok(Some(result))
    }

    /// Modifies the integer in a key and keeps its expiry. A missing key starts at 0.
    pub(crate) fn change_number(
        &mut self,
        key: &[u8],
        change: impl Fn(i64) -> Result<i64, CommandError>,
    ) -> Result<i64, CommandError> {
        let changed = self.core.store.change_number(self.db, key, self.now_ms, &change);
        if let Some(changed) = changed {
            self.core.shared.stats.keyspace_hits.add(u64::from(self.counts));
            return changed;
        }
        let old = match self.string(key)? {
            Some(string) => string.as_i64().ok_or(CommandError::NOT_AN_INTEGER)?,
            None => 0,
        };
        let new = change(old)?;
        self.set_keeping_expiry(key, StringValue::Int(new));
        Ok(new)
    }

    /// Modifies the bytes of a string; a missing key starts empty. Returns the new length.
    /// A shorter string is first padded with zeros to `needed` bytes.
    pub(crate) fn change_bytes(
        &mut self,
        key: &[u8],
        needed: usize,
        change: impl FnOnce(&mut Vec<u8>),
    ) -> Result<usize, CommandError> {
        if let Some(mut value) = self.core.store.get_mut(self.db, key, self.now_ms) {
            let Value::String(string) = &mut *value else { return Err(CommandError::WRONG_TYPE) };
            let bytes = string.bytes_mut();
            let capacity = bytes.capacity();
            if needed > capacity.max(64 << 10) {
                bytes.reserve_exact(needed.max(capacity + least_growth(capacity)) - bytes.len());
            }
            bytes.resize(needed.max(bytes.len()), 0);
            change(bytes);
            return Ok(bytes.len());
        }
        let mut bytes = Vec::new();
        bytes.extend(std::iter::repeat_n(0, needed));
        change(&mut bytes);
        let len = bytes.len();
        self.set(key, StringValue::raw(bytes), None);
        Ok(len)
    }
}

#[cfg(test)]
mod tests {
    use crate::engine::core::tests::{connect, core, say};

    #[test]
    fn a_large_value_goes_out_without_a_copy_whichever_command_asks_for_it() {
        let mut core = core();
        let (id, _other) = connect(&mut core);
        let large = "x".repeat(100_000);
        let mut ask = |args: &[&str]| {
            say(&mut core, id, args);
            let output = &mut core.clients.get_mut(id).unwrap().output;
            let segments = output.segments();
            let mut sent = Vec::new();
            output.write_to(&mut sent, u64::MAX).unwrap();
            (segments, String::from_utf8(sent).unwrap())
        };
        ask(&["SET", "s", &large]);
        ask(&["HSET", "h", "f", &large]);
        ask(&["RPUSH", "l", "small", &large, "small"]);
        let requests: [&[&str]; 11] = [
            &["GET", "s"],
            &["MGET", "s", "none"],
            &["GETRANGE", "s", "0", "-1"],
            &["GETEX", "s"],
            &["HGET", "h", "f"],
            &["HMGET", "h", "f", "none"],
            &["HGETALL", "h"],
            &["HVALS", "h"],
            &["LRANGE", "l", "0", "-1"],
            &["LRANGE", "l", "1", "1"],
            &["LINDEX", "l", "1"],
        ];
        for request in requests {
            let (segments, sent) = ask(request);
            assert!(sent.contains(&format!("$100000\r\n{large}\r\n")), "{request:?}");
            assert!(segments > 1, "{request:?} was copied");
        }
        assert_eq!(ask(&["LRANGE", "l", "2", "9"]).1, "*1\r\n$5\r\nsmall\r\n");
    }
}
