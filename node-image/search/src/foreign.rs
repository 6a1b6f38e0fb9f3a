//! Collects the definitions of the servers that data comes from, and combines them into a catalog.
//!
//! ```text
//!   one shard:  its snapshot ────────── read_aux ─┐
//!               its replication stream ─ replay ──┼─> Definitions ─┐
//!               FT._LIST and FT.INFO ─── ask ─────┘                ├─ combine ─> Catalog, notices
//!   the other shards ──────────────────────────────────────────────┘
//! ```
//!
//! Holdfast's catalogs merge by their versions. Other servers have none, and a shard that lacks an
//! index may never have had it, so of theirs the union is taken. Neither way of reading them is
//! enough alone: a snapshot's layout changes between releases, and FT.INFO leaves things out.
//!
//! Invariants:
//!
//! - A foreign definition is kept as the arguments of FT.CREATE, whether or not they are supported.
//!   Only [`Definitions::combine`] leaves one out, and it names each.
//! - FT.INFO replaces a definition from a snapshot or a stream only if it contradicts that.

mod description;
mod redis;
#[cfg(test)]
mod tests;
mod union;
mod valkey;

use std::collections::{BTreeMap, BTreeSet};

use holdfast_store::rdb::{AUX_MODULE, ModuleAux};
use holdfast_types::Error;
use holdfast_wire::resp::Protocol;

use crate::catalog::{Arguments, Catalog, Key, Kind};
use crate::codec::MALFORMED;
use crate::command::{Action, Settings, plan};
use crate::schema::shown;

/// What is known about the search definitions of one shard of Redis, Valkey or Holdfast.
#[derive(Debug, Clone, Default)]
pub struct Definitions {
    /// That of a Holdfast node. Unless it is empty, the other fields do not count.
    own: Catalog,
    foreign: BTreeMap<Key, Arguments>,
    /// The indexes about which FT.INFO knows at least as much as `foreign`.
    described: BTreeSet<Key>,
    /// What could not be read, for the user.
    unread: Vec<String>,
    /// The server has aliases, but no command that lists them.
    hides_aliases: bool,
    /// How many indexes it has, if it refuses to list them.
    unlisted: usize,
    /// The server has valkey-search.
    is_valkey: bool,
}

/// What a request of a replication stream has done to the definitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Replayed {
    /// It is about something else.
    Unrelated,
    /// It has been applied.
    Applied,
    /// Only [`Definitions::ask`] can show its effect.
    Uncertain,
    /// It also deletes the documents of an index, and the stream does not name them.
    DeletesKeys,
}

impl Definitions {
    /// Those of a server other than Holdfast, from a catalog that was combined from them.
    pub fn recalled(catalog: &Catalog) -> Self {
        let entries = catalog.definitions().map(|(key, it)| (key.clone(), it.clone()));
        Self { foreign: entries.collect(), ..Self::default() }
    }

    /// Adds those in an auxiliary field of a snapshot. False if it is about something else. Only
    /// Holdfast's own field can fail.
    pub fn read_aux(&mut self, key: &[u8], value: &[u8]) -> Result<bool, Error> {
        if key != AUX_MODULE {
            let catalog = Catalog::from_aux(key, value).transpose()?;
            return Ok(catalog.map(|catalog| self.own.merge(&catalog)).is_some());
        }
        let Some(record) = ModuleAux::decode(value) else { return Ok(false) };
        let mut found = Found::default();
        let (what, is_whole) = match &record.name {
            b"ft_index0" => ("search indexes", redis::indexes(&record, &mut found)),
            b"scdtype00" => ("spelling dictionaries", redis::dictionaries(&record, &mut found)),
            b"Vk-Search" => ("search indexes", valkey::indexes(&record, &mut found)),
            _ => return Ok(false),
        };
        self.is_valkey |= &record.name == b"Vk-Search";
        if is_whole.is_none() {
            let first = found.reading.map(|name| format!(" from `{}` on", shown(&name)));
            self.unread.push(format!(
                "skipped the {what} of the module type '{}'{}, because their encoding (version \
                 {}) cannot be read; create them again",
                record.name.escape_ascii(),
                first.unwrap_or_default(),
                record.version
            ));
        }
        for (key, arguments) in found.entries {
            self.described.remove(&key);
            self.foreign.insert(key, arguments);
        }
        Ok(true)
    }

    /// Applies a request of the shard's replication stream.
    pub fn replay(&mut self, db: usize, args: &[&[u8]]) -> Result<Replayed, Error> {
        let Some((name, rest)) = args.split_first() else { return Ok(Replayed::Unrelated) };
        if let [command, mode, encoded] = rest
            && name.eq_ignore_ascii_case(b"holdfast")
            && command.eq_ignore_ascii_case(b"search-define")
        {
            let catalog = Catalog::decode(encoded)?;
            match mode.to_ascii_lowercase().as_slice() {
                b"merge" => _ = self.own.merge(&catalog),
                b"replace" => self.own = catalog,
                _ => return Err(MALFORMED),
            }
            return Ok(Replayed::Applied);
        }
        // Redis 8 replicates the names that its nodes use among each other.
        let name = name.strip_prefix(b"_").unwrap_or(name);
        if !name.get(..3).is_some_and(|start| start.eq_ignore_ascii_case(b"ft.")) {
            return Ok(Replayed::Unrelated);
        }
        self.unlisted = 0;
        Ok(self.replay_foreign(db, &name.to_ascii_lowercase(), rest))
    }

    /// Removes the indexes of one database or of all. Servers differ in what a flush removes, so
    /// [`Definitions::ask`] should follow.
    pub fn flush(&mut self, db: Option<usize>) {
        let is_kept = |key: &Key| key.kind == Kind::DICTIONARY || db.is_some_and(|db| db != key.db);
        self.foreign.retain(|key, _| is_kept(key));
        self.described.retain(is_kept);
        self.unlisted = 0;
    }

    fn replay_foreign(&mut self, db: usize, name: &[u8], rest: &[&[u8]]) -> Replayed {
        let owned = |args: &[&[u8]]| args.iter().map(|arg| arg.to_vec()).collect::<Vec<_>>();
        match (name, rest) {
            // These have keys.
            (b"ft.sugadd" | b"ft.sugdel" | b"ft.add" | b"ft.safeadd" | b"ft.del", _) => {
                return Replayed::Unrelated;
            }
            // It has succeeded there, so an index of this name is one that FT.INFO showed early.
            (b"ft._createifnx", [index, arguments @ ..]) => {
                let key = Key::new(db, Kind::INDEX, index);
                self.described.remove(&key);
                self.foreign.insert(key, owned(arguments).into());
                return Replayed::Applied;
            }
            // Valkey, whose defaults differ.
            (b"ft.create", [index, arguments @ ..]) => {
                let key = Key::new(db, Kind::INDEX, index);
                self.foreign.insert(key.clone(), owned(arguments).into());
                self.described.insert(key);
                return Replayed::Uncertain;
            }
            // Any change in a cluster of Valkey.
            (b"ft.internal_update", _) => {
                self.described = self.indexes().cloned().collect();
                return Replayed::Uncertain;
            }
            _ => {}
        }
        let protocol = Protocol::Resp2;
        let settings = Settings { default_dialect: 1, protocol, ..Settings::default() };
        let planned = plan(&catalog_of(&self.foreign), db, &[&[name], rest].concat(), &settings);
        match planned.map(|plan| plan.action) {
            Ok(Action::Change { deletes: Some(_), .. }) => Replayed::DeletesKeys,
            Ok(Action::Change { edits, .. }) => {
                for (key, arguments) in edits {
                    match arguments {
                        Some(arguments) => _ = self.foreign.insert(key, arguments),
                        None => _ = (self.foreign.remove(&key), self.described.remove(&key)),
                    }
                }
                Replayed::Applied
            }
            Ok(_) => Replayed::Applied,
            Err(_) => {
                // An unsupported field makes the whole index unsupported.
                if let (b"ft._alterifnx" | b"ft.alter", [index, options @ ..]) = (name, rest)
                    && let Some(known) = self.foreign.get_mut(&Key::new(db, Kind::INDEX, index))
                    && let Some(at) = options.iter().position(|it| it.eq_ignore_ascii_case(b"add"))
                {
                    let added = owned(options.get(at + 1..).unwrap_or_default());
                    *known = known.iter().cloned().chain(added).collect();
                }
                Replayed::Uncertain
            }
        }
    }

    fn indexes(&self) -> impl Iterator<Item = &Key> {
        self.foreign.keys().filter(|key| key.kind == Kind::INDEX)
    }
}

impl From<Catalog> for Definitions {
    fn from(own: Catalog) -> Self {
        Self { own, ..Self::default() }
    }
}

/// The catalog in another server's record, and what is left out of it.
pub(crate) fn translate(key: &[u8], value: &[u8]) -> Option<(Catalog, Vec<String>)> {
    let mut definitions = Definitions::default();
    (key == AUX_MODULE && definitions.read_aux(key, value).ok()?)
        .then(|| Definitions::combine([&definitions], &Catalog::default(), usize::MAX))
}

/// Every entry has the version 0, so all nodes that read the same get the same.
fn catalog_of(entries: &BTreeMap<Key, Arguments>) -> Catalog {
    let edits = entries.iter().map(|(key, arguments)| (key.clone(), Some(arguments.clone())));
    Catalog::default().change(edits.collect(), 0, 0)
}

/// The entries that a reader has completed.
#[derive(Default)]
struct Found {
    entries: Vec<(Key, Arguments)>,
    /// The name of the index that it is in.
    reading: Option<Vec<u8>>,
}

impl Found {
    fn add(&mut self, db: usize, kind: Kind, name: &[u8], arguments: Vec<Vec<u8>>) {
        if !arguments.is_empty() {
            self.entries.push((Key::new(db, kind, name), arguments.into()));
        }
    }
}

/// Arguments of FT.CREATE that are being assembled.
#[derive(Default)]
struct Draft(Vec<Vec<u8>>);

impl Draft {
    fn add(&mut self, argument: impl AsRef<[u8]>) {
        self.0.push(argument.as_ref().to_vec());
    }

    fn pair(&mut self, name: &str, value: impl AsRef<[u8]>) {
        self.add(name);
        self.add(value);
    }

    /// Leaves out 0, which stands for the default.
    fn number<N: Default + PartialEq + ToString>(&mut self, name: &str, number: N) {
        if number != N::default() {
            self.pair(name, number.to_string());
        }
    }

    fn list(&mut self, name: impl AsRef<[u8]>, values: &[impl AsRef<[u8]>]) {
        self.add(name);
        self.add(values.len().to_string());
        values.iter().for_each(|value| self.add(value));
    }

    /// Begins a field.
    fn field(&mut self, identifier: &[u8], name: &[u8]) {
        self.add(identifier);
        if !name.is_empty() && name != identifier {
            self.pair("AS", name);
        }
    }

    /// A JSON field may have none.
    fn separator(&mut self, separator: &[u8]) {
        if !matches!(separator, [] | [0]) {
            self.pair("SEPARATOR", separator);
        }
    }
}

/// The name of a number. An unknown one stays a number, which FT.CREATE then refuses.
fn name_of(names: &str, number: u64) -> String {
    let name = usize::try_from(number).ok().and_then(|at| names.split(' ').nth(at));
    name.map_or_else(|| format!("number {number}"), str::to_owned)
}
