//! The table of the JSON commands, and the arguments and errors that they share.
//!
//! With a `$` path, a reply has one result per match, and nil for a match of the wrong type. With a
//! legacy path it has one result: the first match of a read, or the last match of a write.
//! Several errors have no code, as in Redis.

mod arrays;
mod delete;
mod get;
mod read;
mod scalars;
mod set;
mod targets;

use super::Document;
use super::number::Precision;
use super::parse::{self, Invalid, Parsed};
use super::path::NOT_UTF8;
use super::select::Budget;
use super::value::{Json, Value};
use crate::command::{Access, Command, Error, KeyArgs, KeyUse};
use crate::integer::parse_i64;
use crate::keyspace::{Keyspace, SMALL_NEED_BYTES, out_of_memory};

/// No text takes more memory while it is parsed.
const BYTES_PER_TEXT_BYTE_MAX: usize = 8;

const NO_KEY: Error =
    Error::new("ERR could not perform this operation on a key that doesn't exist");
const NO_PATH: Error = Error::new("ERR Path does not exist");
const TOO_LARGE: Error =
    Error::new("ERR the text of the document would be longer than the limit of 500 MB");

const UPDATE: Command =
    Command { access: Access::Write, keys: &[KeyArgs::One(1, KeyUse::ReadWrite)], ..Command::READ };
const DELETE: Command = Command { keys: &[KeyArgs::One(1, KeyUse::Delete)], ..UPDATE };

pub(super) const COMMANDS: &[Command] = &[
    Command {
        name: "json.arrappend",
        arity: -4,
        summary: "Appends values to the arrays at a path.",
        complexity: "O(M*log(N)) for M matches and values, and N elements",
        handler: arrays::append,
        ..Command::GROW
    },
    Command {
        name: "json.arrindex",
        arity: -4,
        summary: "Finds the first position of a value in the arrays at a path.",
        complexity: "O(N) for N elements",
        handler: read::index,
        ..Command::READ
    },
    Command {
        name: "json.arrinsert",
        arity: -5,
        summary: "Inserts values into the arrays at a path.",
        complexity: "O(M*log(N)) for M matches and values, and N elements",
        handler: arrays::insert,
        ..Command::GROW
    },
    Command {
        name: "json.arrlen",
        arity: -2,
        summary: "Returns the lengths of the arrays at a path.",
        complexity: "O(M) for M matches",
        handler: read::array_len,
        ..Command::READ
    },
    Command {
        name: "json.arrpop",
        arity: -2,
        summary: "Removes and returns one element of each array at a path.",
        complexity: "O(M*log(N)) for M matches and N elements",
        handler: arrays::pop,
        ..UPDATE
    },
    Command {
        name: "json.arrtrim",
        arity: 5,
        summary: "Keeps only a range of each array at a path.",
        complexity: "O(N) for N removed elements",
        handler: arrays::trim,
        ..DELETE
    },
    Command {
        name: "json.clear",
        arity: -2,
        since: "2.0.0",
        summary: "Empties the containers and zeroes the numbers at a path.",
        complexity: "O(N) for N removed values",
        handler: delete::clear,
        ..DELETE
    },
    Command {
        name: "json.debug",
        arity: -2,
        keys: &[KeyArgs::One(2, KeyUse::Read)],
        summary: "Reports the memory of the values at a path.",
        complexity: "O(M) for M matches",
        handler: read::debug,
        ..Command::READ
    },
    Command {
        name: "json.del",
        arity: -2,
        summary: "Deletes the values at a path.",
        complexity: "O(N) for N removed values",
        handler: delete::delete,
        ..DELETE
    },
    Command {
        name: "json.forget",
        arity: -2,
        summary: "Deletes the values at a path, like JSON.DEL.",
        complexity: "O(N) for N removed values",
        handler: delete::delete,
        ..DELETE
    },
    Command {
        name: "json.get",
        arity: -2,
        summary: "Returns the values at one or more paths as JSON text.",
        complexity: "O(N) for a reply of N bytes",
        handler: get::get,
        ..Command::READ
    },
    Command {
        name: "json.merge",
        arity: -4,
        since: "2.6.0",
        summary: "Applies a merge patch to the values at a path.",
        complexity: "O(M*N) for M matches and a patch of N bytes",
        handler: set::merge,
        ..Command::GROW
    },
    Command {
        name: "json.mget",
        arity: -3,
        keys: &[KeyArgs::Range(1, -2, 1, KeyUse::Read)],
        summary: "Returns the values at one path in several keys.",
        complexity: "O(N) for a reply of N bytes",
        handler: get::get_many,
        ..Command::READ
    },
    Command {
        name: "json.mset",
        arity: -4,
        keys: &[KeyArgs::Range(1, -1, 3, KeyUse::Update)],
        since: "2.6.0",
        summary: "Sets values in one or more keys atomically.",
        complexity: "O(N) for values of N bytes",
        handler: set::set_many,
        ..Command::GROW
    },
    Command {
        name: "json.numincrby",
        arity: 4,
        summary: "Adds to the numbers at a path.",
        complexity: "O(M) for M matches",
        handler: scalars::add,
        ..UPDATE
    },
    Command {
        name: "json.nummultby",
        arity: 4,
        summary: "Multiplies the numbers at a path.",
        complexity: "O(M) for M matches",
        handler: scalars::multiply,
        ..UPDATE
    },
    Command {
        name: "json.numpowby",
        arity: 4,
        summary: "Raises the numbers at a path to a power.",
        complexity: "O(M) for M matches",
        handler: scalars::raise,
        ..UPDATE
    },
    Command {
        name: "json.objkeys",
        arity: -2,
        summary: "Returns the keys of the objects at a path.",
        complexity: "O(N) for N keys",
        handler: read::object_keys,
        ..Command::READ
    },
    Command {
        name: "json.objlen",
        arity: -2,
        summary: "Returns the number of keys of each object at a path.",
        complexity: "O(M) for M matches",
        handler: read::object_len,
        ..Command::READ
    },
    Command {
        name: "json.resp",
        arity: -2,
        summary: "Returns the values at a path as nested replies.",
        complexity: "O(N) for a reply of N bytes",
        handler: get::resp,
        ..Command::READ
    },
    Command {
        name: "json.set",
        arity: -4,
        summary: "Sets the values at a path, or adds a key to an object.",
        complexity: "O(M*N) for M matches and a value of N bytes",
        handler: set::set,
        ..Command::GROW
    },
    Command {
        name: "json.strappend",
        arity: -3,
        summary: "Appends to the strings at a path.",
        complexity: "O(N) for strings of N bytes",
        handler: scalars::append,
        ..Command::GROW
    },
    Command {
        name: "json.strlen",
        arity: -2,
        summary: "Returns the lengths in bytes of the strings at a path.",
        complexity: "O(M) for M matches",
        handler: read::string_len,
        ..Command::READ
    },
    Command {
        name: "json.toggle",
        arity: 3,
        since: "2.0.0",
        summary: "Negates the booleans at a path.",
        complexity: "O(M) for M matches",
        handler: scalars::toggle,
        ..UPDATE
    },
    Command {
        name: "json.type",
        arity: -2,
        summary: "Returns the types of the values at a path.",
        complexity: "O(M) for M matches",
        handler: read::kind,
        ..Command::READ
    },
];

/// The root of a key's document, whose size adds to the budget.
fn open<'a>(
    keys: &'a mut dyn Keyspace,
    key: &[u8],
    budget: &Budget,
) -> Result<Option<Json<'a>>, Error> {
    Ok(document(keys, key, budget)?.map(Document::root))
}

/// The same as a clone, so that a search can reserve memory. Drop it before the key changes, or the
/// write copies what the two share.
fn share(keys: &mut dyn Keyspace, key: &[u8], budget: &Budget) -> Result<Option<Value>, Error> {
    Ok(document(keys, key, budget)?.map(|Document(root)| root.clone()))
}

fn document<'a>(
    keys: &'a mut dyn Keyspace,
    key: &[u8],
    budget: &Budget,
) -> Result<Option<&'a Document>, Error> {
    match keys.get::<Document>(key) {
        Ok(document) => Ok(document.inspect(|document| budget.allow(document.root()))),
        Err(error) if error == Error::WRONG_TYPE => {
            Err(Error::new("Existing key has wrong Redis type"))
        }
        Err(error) => Err(error),
    }
}

/// The argument at a position, or the legacy path of the root.
fn path_or_root<'a>(args: &[&'a [u8]], position: usize) -> &'a [u8] {
    args.get(position).copied().unwrap_or(b".")
}

fn key<'a>(args: &[&'a [u8]]) -> &'a [u8] {
    args.get(1).copied().unwrap_or_default()
}

fn integer(arg: &[u8]) -> Result<i64, Error> {
    parse_i64(arg).ok_or(Error::new("Couldn't parse as integer"))
}

/// A value to store.
fn value(keys: &dyn Keyspace, text: &[u8], precision: Option<Precision>) -> Result<Parsed, Error> {
    parsed(keys, text, precision, "")
}

/// A value to compute or compare with.
fn operand(keys: &dyn Keyspace, text: &[u8]) -> Result<Parsed, Error> {
    parsed(keys, text, None, "ERR ")
}

fn parsed(
    keys: &dyn Keyspace,
    text: &[u8],
    precision: Option<Precision>,
    code: &str,
) -> Result<Parsed, Error> {
    let is_small = text.len() < SMALL_NEED_BYTES / BYTES_PER_TEXT_BYTE_MAX;
    let spare = if is_small { usize::MAX } else { keys.spare_bytes() };
    parse::parse_within(text, precision, spare).map_err(|invalid| match invalid {
        Invalid::Syntax(text) | Invalid::Depth(text) => Error::text(format!("{code}{text}")),
        Invalid::NotUtf8 => NOT_UTF8,
        Invalid::Size => TOO_LARGE,
        Invalid::Memory => out_of_memory("parsing the JSON text", spare),
    })
}

fn no_path_or(reason: &str) -> Error {
    Error::text(format!("{} or {reason}", NO_PATH.0))
}

fn expected(kind: &str) -> Error {
    Error::text(format!("WRONGTYPE wrong type of path value - expected {kind}"))
}
