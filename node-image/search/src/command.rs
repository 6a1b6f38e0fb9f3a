//! The FT.* commands: from their arguments to a plan, and from the shards' rows to a reply.
//!
//! Planning reads only the catalog, so each shard derives the same tasks from the same arguments.

mod aggregate;
pub(crate) mod arguments;
pub(crate) mod columns;
mod definitions;
mod hybrid;
mod options;
mod read;
pub(crate) mod reply;
mod search;
mod spelling;
mod statistics;
mod table;
#[cfg(test)]
mod tests;
pub(crate) mod valkey;

use std::sync::Arc;

use holdfast_types::Error;
use holdfast_wire::resp::Protocol;

use crate::catalog::{Arguments, Catalog, Edit, Key, Kind};
use crate::corpus::Corpus;
use crate::schema::{Schema, shown};
use crate::task::Batch;
use arguments::Reader;
pub(crate) use read::{Joined, Joining, Progress, Read};
use reply::Item;
pub use table::{COMMANDS, CommandInfo};

/// The commands' pages, in the notation of the node's manual.
pub const MANUAL: &str = include_str!("manual.txt");

/// A client's command, with what else decides its plan.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Command {
    pub(crate) db: usize,
    pub(crate) args: Vec<Vec<u8>>,
    pub(crate) settings: Settings,
}

/// What a command depends on, apart from its arguments and the catalog.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Settings {
    /// Also see [`Settings::is_valkey`].
    pub(crate) default_dialect: u32,
    /// The most documents that a search pages through, or that enter a pipeline as rows.
    pub(crate) results_max: usize,
    /// For a command without TIMEOUT. 0 means none.
    pub(crate) timeout_ms: u64,
    pub(crate) protocol: Protocol,
    /// The shards begin a pipeline, and continue a cursor. Off once one could not fold.
    pub(crate) streams: bool,
    /// Where the command's cursor goes on.
    pub(crate) batch: Option<Batch>,
    pub(crate) corpus: Option<Arc<Corpus>>,
}

#[derive(Debug)]
pub(crate) struct Plan {
    /// Those of the indexes concerned, for the ACL check.
    pub(crate) prefixes: Vec<Vec<u8>>,
    pub(crate) action: Action,
}

#[derive(Debug)]
pub(crate) enum Action {
    /// The catalog alone gives the reply.
    Reply(Vec<u8>),
    /// `deletes` is the index whose keys are to be deleted.
    Change {
        edits: Vec<Edit>,
        reply: Vec<u8>,
        deletes: Option<Key>,
    },
    Read(Read),
    /// FT.CURSOR READ or DEL.
    Cursor {
        id: u64,
        count: Option<usize>,
        deletes: bool,
    },
}

impl Settings {
    /// Whether commands and replies are those of valkey-search, where it differs from Redis.
    pub(crate) fn is_valkey(&self) -> bool {
        self.default_dialect == 0
    }
}

impl Command {
    pub(crate) fn plan(&self, catalog: &Catalog) -> Result<Plan, Error> {
        let args: Vec<_> = self.args.iter().map(Vec::as_slice).collect();
        plan(catalog, self.db, &args, &self.settings)
    }
}

impl Catalog {
    /// Whether the key has a prefix of the index with this name or alias.
    pub fn covers(&self, db: usize, index: &[u8], key: &[u8]) -> Result<bool, Error> {
        let settings = Settings { default_dialect: 1, ..Settings::default() };
        let prefixes = plan(self, db, &[b"ft.get", index, key], &settings)?.prefixes;
        Ok(prefixes.iter().any(|prefix| key.starts_with(prefix)))
    }
}

/// Plans a command of [`COMMANDS`]. `args` begins with its name.
pub(crate) fn plan(
    catalog: &Catalog,
    db: usize,
    args: &[&[u8]],
    settings: &Settings,
) -> Result<Plan, Error> {
    let name = args.first().copied().unwrap_or_default();
    let command = COMMANDS.iter().find(|it| it.name.as_bytes().eq_ignore_ascii_case(name));
    let command =
        command.ok_or_else(|| Error::text(format!("ERR unknown command '{}'", shown(name))))?;
    let least = command.arity.unsigned_abs() as usize;
    if args.len() < least || command.arity > 0 && args.len() > least {
        let name = command.name;
        return Err(Error::text(format!("ERR wrong number of arguments for '{name}' command")));
    }
    let args = Reader::new(command.name, args.get(1..).unwrap_or_default());
    let mut request = Request { catalog, db, settings, args, prefixes: Vec::new() };
    let action = (command.plan)(&mut request)?;
    request.args.end()?;
    Ok(Plan { prefixes: request.prefixes, action })
}

/// A command while it is planned.
struct Request<'a> {
    catalog: &'a Catalog,
    db: usize,
    settings: &'a Settings,
    args: Reader<'a>,
    prefixes: Vec<Vec<u8>>,
}

/// The index that a command names.
struct Target<'a> {
    key: Key,
    /// As the command has it, which may be an alias.
    name: &'a [u8],
    arguments: &'a Arguments,
    schema: Schema,
}

impl<'a> Request<'a> {
    fn key(&self, kind: Kind, name: &[u8]) -> Key {
        Key::new(self.db, kind, name)
    }

    fn entry(&self, kind: Kind, name: &[u8]) -> Option<&'a Arguments> {
        self.catalog.get(&self.key(kind, name))
    }

    fn entries(&self, kind: Kind) -> impl Iterator<Item = (&'a Key, &'a Arguments)> + use<'a> {
        let db = self.db;
        self.catalog.definitions().filter(move |(key, _)| key.db == db && key.kind == kind)
    }

    /// The index of this name, or else the one with this alias.
    fn resolve(&self, name: &[u8]) -> Option<(Key, &'a Arguments)> {
        let index = |name| Some((self.key(Kind::INDEX, name), self.entry(Kind::INDEX, name)?));
        index(name).or_else(|| index(self.entry(Kind::ALIAS, name)?.first()?))
    }

    /// Takes the name of an index.
    fn target(&mut self) -> Result<Target<'a>, Error> {
        let name = self.args.bytes()?;
        let (key, arguments) = self.resolve(name).ok_or_else(|| self.no_index(name))?;
        let schema = Schema::parse(&arguments[..])?;
        self.prefixes.extend_from_slice(&schema.prefixes);
        Ok(Target { key, name, arguments, schema })
    }

    /// Requires access to an index's keys, or to all keys if this release cannot read its schema.
    fn concern(&mut self, arguments: &Arguments) {
        let prefixes = Schema::parse(&arguments[..]).map(|schema| schema.prefixes);
        self.prefixes.extend(prefixes.unwrap_or_else(|_| vec![Vec::new()]));
    }

    fn reply(&self, item: &Item) -> Action {
        Action::Reply(item.encode(self.settings.protocol))
    }

    /// Clients look for one of several texts.
    fn no_index(&self, name: &[u8]) -> Error {
        let (name, db) = (shown(name), self.db);
        let text = if self.settings.is_valkey() {
            format!("Index with name '{name}' not found in database {db}")
        } else {
            format!("SEARCH_INDEX_NOT_FOUND Index not found: {name}")
        };
        Error::text(text + " (Unknown Index name: no such index)")
    }
}

fn cursor(request: &mut Request<'_>) -> Result<Action, Error> {
    let deletes = match request.args.keyword().as_deref() {
        Some("READ") => false,
        Some("DEL") => true,
        _ => return Err(request.args.unknown()),
    };
    request.target()?;
    let args = &mut request.args;
    let id = args.size()? as u64;
    let count = (!deletes && args.take("COUNT")).then(|| args.size()).transpose()?;
    Ok(Action::Cursor { id, count, deletes })
}
