//! The definitions of indexes, aliases, synonyms and dictionaries. They belong to the cluster.
//!
//! ```text
//!   (database, kind, name) ──> version, and the arguments or the mark of a removal
//! ```
//!
//! Every shard has a copy. Two copies merge by taking the greater entry of each name, so they agree
//! in whatever order they meet, and a shard that has missed a change cannot undo it. A consensus
//! log would need a second kind of election for data that rarely changes.
//!
//! Invariants:
//!
//! - A change has a higher version than the entry that it replaces. A version is a Unix time in
//!   milliseconds, unless the former one is not below that.
//! - A removal is kept until another entry is [`REMOVALS_KEPT_MS`] newer.
//! - An entry is kept whether or not this release can use it.

mod exchange;
mod runtime;

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_types::Error;
use xxhash_rust::xxh3::xxh3_64;

use crate::codec::{MALFORMED, Reader, Writer};
use crate::command::{Action, Settings, plan};

pub use exchange::Exchanged;
pub use runtime::Section;

/// The first number of an encoded catalog.
const FORMAT: u64 = 1;

/// The auxiliary field of a snapshot that has the encoded catalog, in hexadecimal.
const AUX_KEY: &str = "holdfast-search";

const REMOVALS_KEPT_MS: u64 = 7 * 24 * 3600 * 1000;

/// What an entry defines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Kind(u64);

impl Kind {
    /// The arguments of FT.CREATE after the name.
    pub(crate) const INDEX: Self = Self(0);
    /// The name of an index.
    pub(crate) const ALIAS: Self = Self(1);
    /// Pairs of a group and a term. The entry has the name of its index.
    pub(crate) const SYNONYMS: Self = Self(2);
    /// Terms for FT.SPELLCHECK.
    pub(crate) const DICTIONARY: Self = Self(3);
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    pub(crate) db: usize,
    pub(crate) kind: Kind,
    pub(crate) name: Box<[u8]>,
}

impl Key {
    pub(crate) fn new(db: usize, kind: Kind, name: &[u8]) -> Self {
        Self { db, kind, name: name.into() }
    }
}

/// What an entry holds.
pub(crate) type Arguments = Arc<[Vec<u8>]>;

/// New arguments for an entry, or its removal.
pub(crate) type Edit = (Key, Option<Arguments>);

/// The order of the fields decides a merge.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    version: u64,
    /// Identifies the request that made it, so that its sender recognises it after a lost reply.
    nonce: u64,
    arguments: Option<Arguments>,
}

/// Some entries: all that a node knows, or those of a change. A clone is cheap.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Catalog {
    entries: Arc<BTreeMap<Key, Entry>>,
    digest: u64,
}

impl Catalog {
    /// Whether it has no entry, not even a removal.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Whether it defines anything.
    pub fn has_definitions(&self) -> bool {
        self.entries.values().any(|entry| entry.arguments.is_some())
    }

    /// Differs between catalogs that differ.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// The form in snapshots, logs and messages.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::default();
        out.number(FORMAT);
        out.list(self.entries.iter(), write_entry);
        out.0
    }

    /// Reads [`Catalog::encode`]'s bytes.
    pub fn decode(bytes: &[u8]) -> Result<Self, Error> {
        let mut input = Reader(bytes);
        if input.number()? != FORMAT {
            return Err(Error::new("ERR The search definitions are from a newer release"));
        }
        let entries = input.list(|input| {
            let key = Key::new(input.size()?, Kind(input.number()?), input.bytes()?);
            let (version, nonce, is_defined) = (input.number()?, input.number()?, input.number()?);
            let arguments = input.list(|input| input.bytes().map(Vec::from))?;
            let arguments = (is_defined != 0).then(|| arguments.into());
            Ok((key, Entry { version, nonce, arguments }))
        })?;
        input.end()?;
        Ok(Self::of(entries))
    }

    /// Its auxiliary field in a snapshot, unless it is empty. Other servers ignore that field.
    pub fn to_aux(&self) -> Option<(&'static str, String)> {
        let digit = |value: u8| char::from_digit(value.into(), 16);
        let digits = |byte: u8| [digit(byte >> 4), digit(byte & 15)].into_iter().flatten();
        (!self.is_empty()).then(|| (AUX_KEY, self.encode().into_iter().flat_map(digits).collect()))
    }

    /// The definitions in an auxiliary field, or `None` if it is about something else. Those
    /// of another server never fail: [`Catalog::aux_notices`] names the ones that are left out.
    pub fn from_aux(key: &[u8], value: &[u8]) -> Option<Result<Self, Error>> {
        if let Some((catalog, _)) = crate::foreign::translate(key, value) {
            return Some(Ok(catalog));
        }
        let byte = |pair| u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok();
        (key == AUX_KEY.as_bytes()).then(|| {
            let bytes: Option<Vec<u8>> = value.chunks(2).map(byte).collect();
            Self::decode(&bytes.ok_or(MALFORMED)?)
        })
    }

    /// What the user must know about [`Catalog::from_aux`]'s result.
    pub fn aux_notices(key: &[u8], value: &[u8]) -> Vec<String> {
        crate::foreign::translate(key, value).map_or_else(Vec::new, |(_, notices)| notices)
    }

    /// The command that merges an encoded catalog into a node's, or that replaces the node's.
    pub fn command(encoded: &[u8], replaces: bool) -> [&[u8]; 4] {
        [b"HOLDFAST", b"SEARCH-DEFINE", if replaces { b"REPLACE" } else { b"MERGE" }, encoded]
    }

    /// The change that a command in another server's log makes. It depends on no clock, so every
    /// replica gets the same. `None` if the command does more or less than change definitions.
    pub fn replay(&self, db: usize, args: &[&[u8]]) -> Result<Option<Self>, Error> {
        let settings = Settings { default_dialect: 1, ..Settings::default() };
        Ok(match plan(self, db, args, &settings)?.action {
            Action::Change { edits, deletes: None, .. } => Some(self.change(edits, 0, 0)),
            _ => None,
        })
    }

    /// Takes the entries of `other` that are greater than its own, and returns those.
    pub fn merge(&mut self, other: &Self) -> Self {
        let news = other.newer_than(self);
        if !news.is_empty() {
            let horizon = self.horizon().max(news.horizon());
            let entries = Arc::make_mut(&mut self.entries);
            for (key, entry) in news.entries.iter() {
                let former = entries.insert(key.clone(), entry.clone());
                self.digest ^= hash(key, entry) ^ former.map_or(0, |former| hash(key, &former));
            }
            for (key, entry) in entries.extract_if(.., |_, entry| entry.is_forgotten(horizon)) {
                self.digest ^= hash(&key, &entry);
            }
        }
        news
    }

    /// The change that removes the indexes of one database, or of all, as a flush does.
    pub fn flush(&self, db: Option<usize>, now_ms: i64) -> Self {
        let is_flushed =
            |key: &Key| key.kind != Kind::DICTIONARY && db.is_none_or(|db| db == key.db);
        let keys = self.definitions().map(|(key, _)| key).filter(|key| is_flushed(key));
        self.change(keys.map(|key| (key.clone(), None)).collect(), now_ms, 0)
    }

    /// The entries that make these edits when they are merged.
    pub(crate) fn change(&self, edits: Vec<Edit>, now_ms: i64, nonce: u64) -> Self {
        // Not below the horizon, where a removal that some other copy still has may be.
        let earliest = now_ms.unsigned_abs().max(self.horizon());
        Self::of(edits.into_iter().map(|(key, arguments)| {
            let next = self.entries.get(&key).map_or(0, |entry| entry.version.saturating_add(1));
            (key, Entry { version: next.max(earliest), nonce, arguments })
        }))
    }

    /// The entries that a merge into `other` would take.
    pub(crate) fn newer_than(&self, other: &Self) -> Self {
        let horizon = other.horizon();
        let is_newer = |(key, entry): &(&Key, &Entry)| match other.entries.get(*key) {
            Some(known) => *entry > known,
            None => !entry.is_forgotten(horizon),
        };
        Self::of(self.entries.iter().filter(is_newer).map(|(key, it)| (key.clone(), it.clone())))
    }

    /// Whether it has exactly these entries, among others.
    pub(crate) fn contains(&self, change: &Self) -> bool {
        change.entries.iter().all(|(key, entry)| self.entries.get(key) == Some(entry))
    }

    /// Whether the two have no name in common.
    pub(crate) fn is_apart_from(&self, other: &Self) -> bool {
        other.entries.keys().all(|key| !self.entries.contains_key(key))
    }

    pub(crate) fn get(&self, key: &Key) -> Option<&Arguments> {
        self.entries.get(key)?.arguments.as_ref()
    }

    /// Every entry that is no removal.
    pub(crate) fn definitions(&self) -> impl Iterator<Item = (&Key, &Arguments)> {
        self.entries.iter().filter_map(|(key, entry)| Some((key, entry.arguments.as_ref()?)))
    }

    fn of(entries: impl IntoIterator<Item = (Key, Entry)>) -> Self {
        let entries: BTreeMap<_, _> = entries.into_iter().collect();
        let digest = entries.iter().fold(0, |digest, (key, entry)| digest ^ hash(key, entry));
        Self { entries: Arc::new(entries), digest }
    }

    fn horizon(&self) -> u64 {
        let newest = self.entries.values().map(|entry| entry.version).max();
        newest.unwrap_or(0).saturating_sub(REMOVALS_KEPT_MS)
    }
}

impl Entry {
    fn is_forgotten(&self, horizon: u64) -> bool {
        self.arguments.is_none() && self.version < horizon
    }
}

fn write_entry(out: &mut Writer, (key, entry): (&Key, &Entry)) {
    out.number(key.db as u64);
    out.number(key.kind.0);
    out.bytes(&key.name);
    [entry.version, entry.nonce, entry.arguments.is_some().into()]
        .into_iter()
        .for_each(|number| out.number(number));
    let arguments = entry.arguments.as_deref().unwrap_or_default();
    out.list(arguments.iter(), |out, argument| out.bytes(argument));
}

fn hash(key: &Key, entry: &Entry) -> u64 {
    let mut out = Writer::default();
    write_entry(&mut out, (key, entry));
    xxh3_64(&out.0)
}

#[cfg(test)]
mod tests;
