//! The table of generic key commands. Expiry commands are in `expire.rs`.

mod basic;
pub(super) mod dump;
mod object;
pub(super) mod scan;
pub(super) mod shard_keys;
mod sort;

use super::{Categories, Command, Flags, Group, KeySpec};
use crate::engine::dispatch::spec::KeyUse;

pub(super) use scan::{ScanOptions, inspect_keys};

/// The commands of this file.
pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "copy",
        arity: -3,
        flags: Flags::WRITE.and(Flags::DENYOOM),
        keys: &[KeySpec::one(1, KeyUse::Read), KeySpec::one(2, KeyUse::Overwrite)],
        since: "6.2.0",
        summary: "Copies a value to another key.",
        group: Group::Generic,
        complexity: "O(N) where N is the number of elements of the value",
        handler: basic::copy,
        ..Command::BLANK
    },
    Command {
        name: "del",
        arity: -2,
        flags: Flags::WRITE,
        keys: &[KeySpec::rest(1, 1, KeyUse::Remove)],
        since: "1.0.0",
        summary: "Deletes keys.",
        group: Group::Generic,
        complexity: "O(N) where N is the number of keys",
        handler: basic::del,
        ..Command::BLANK
    },
    Command {
        name: "dump",
        arity: 2,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "2.6.0",
        summary: "Serializes a value for RESTORE.",
        group: Group::Generic,
        complexity: "O(N) where N is the size of the value",
        handler: dump::dump,
        ..Command::BLANK
    },
    Command {
        name: "exists",
        arity: -2,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::rest(1, 1, KeyUse::ReadMeta)],
        since: "1.0.0",
        summary: "Counts the keys that exist.",
        group: Group::Generic,
        complexity: "O(N) where N is the number of keys",
        handler: basic::exists,
        ..Command::BLANK
    },
    Command {
        name: "keys",
        arity: 2,
        flags: Flags::READONLY,
        extra_categories: Categories::DANGEROUS,
        since: "1.0.0",
        summary: "Lists all keys that match a pattern.",
        group: Group::Generic,
        complexity: "O(N) where N is the number of keys of the database",
        handler: scan::keys,
        ..Command::BLANK
    },
    Command {
        name: "move",
        arity: 3,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::ReadWrite)],
        since: "1.0.0",
        summary: "Moves a key into another database.",
        group: Group::Generic,
        handler: basic::move_key,
        ..Command::BLANK
    },
    Command {
        name: "object",
        arity: -2,
        since: "2.2.3",
        summary: "A container for object introspection commands.",
        group: Group::Generic,
        subcommands: object::SUBCOMMANDS,
        ..Command::BLANK
    },
    Command {
        name: "randomkey",
        arity: 1,
        flags: Flags::READONLY,
        since: "1.0.0",
        summary: "Returns a random key.",
        group: Group::Generic,
        handler: basic::randomkey,
        ..Command::BLANK
    },
    Command {
        name: "rename",
        arity: 3,
        flags: Flags::WRITE,
        keys: &[KeySpec::one(1, KeyUse::Take), KeySpec::one(2, KeyUse::Overwrite)],
        since: "1.0.0",
        summary: "Renames a key.",
        group: Group::Generic,
        handler: basic::rename,
        ..Command::BLANK
    },
    Command {
        name: "renamenx",
        arity: 3,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Take), KeySpec::one(2, KeyUse::Create)],
        since: "1.0.0",
        summary: "Renames a key if the new name does not exist.",
        group: Group::Generic,
        handler: basic::renamenx,
        ..Command::BLANK
    },
    Command {
        name: "restore",
        arity: -4,
        flags: Flags::WRITE.and(Flags::DENYOOM),
        extra_categories: Categories::DANGEROUS,
        keys: &[KeySpec::one(1, KeyUse::Overwrite)],
        since: "2.6.0",
        summary: "Creates a key from a DUMP payload.",
        group: Group::Generic,
        complexity: "O(N) where N is the size of the value",
        handler: dump::restore,
        ..Command::BLANK
    },
    Command {
        name: "restore-asking",
        arity: -4,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::ASKING),
        extra_categories: Categories::KEYSPACE.and(Categories::DANGEROUS),
        keys: &[KeySpec::one(1, KeyUse::Overwrite)],
        since: "3.0.0",
        summary: "RESTORE into a slot that is being imported.",
        group: Group::Server,
        complexity: "O(N) where N is the size of the value",
        handler: dump::restore,
        ..Command::BLANK
    },
    Command {
        name: "scan",
        arity: -2,
        flags: Flags::READONLY,
        since: "2.8.0",
        summary: "Iterates over the keys of a database.",
        group: Group::Generic,
        complexity: "O(1) per call, O(N) for a complete iteration",
        handler: scan::scan,
        ..Command::BLANK
    },
    Command {
        name: "sort",
        arity: -2,
        flags: Flags::WRITE.and(Flags::DENYOOM),
        extra_categories: Categories::COLLECTIONS.and(Categories::DANGEROUS),
        keys: &[
            KeySpec::one(1, KeyUse::Read),
            KeySpec::unknown(KeyUse::Read),
            KeySpec::unknown(KeyUse::Overwrite),
        ],
        find_keys: Some(sort::find_keys),
        since: "1.0.0",
        summary: "Sorts the elements of a collection.",
        group: Group::Generic,
        complexity: "O(N+M*log(M)) where N is the number of elements, M is the number returned",
        handler: sort::sort,
        ..Command::BLANK
    },
    Command {
        name: "sort_ro",
        arity: -2,
        flags: Flags::READONLY,
        extra_categories: Categories::COLLECTIONS.and(Categories::DANGEROUS),
        keys: &[KeySpec::one(1, KeyUse::Read), KeySpec::unknown(KeyUse::Read)],
        find_keys: Some(sort::find_keys_ro),
        since: "7.0.0",
        summary: "The read-only variant of SORT.",
        group: Group::Generic,
        complexity: "O(N+M*log(M)) where N is the number of elements, M is the number returned",
        handler: sort::sort_ro,
        ..Command::BLANK
    },
    Command {
        name: "swapdb",
        arity: 3,
        flags: Flags::WRITE.and(Flags::FAST),
        extra_categories: Categories::KEYSPACE.and(Categories::DANGEROUS),
        since: "4.0.0",
        summary: "Swaps two databases.",
        group: Group::Server,
        complexity: "O(N) where N is the number of clients that watch or wait for keys",
        handler: basic::swapdb,
        ..Command::BLANK
    },
    Command {
        name: "touch",
        arity: -2,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::rest(1, 1, KeyUse::ReadMeta)],
        since: "3.2.1",
        summary: "Updates the access time of keys and counts those that exist.",
        group: Group::Generic,
        complexity: "O(N) where N is the number of keys",
        handler: basic::touch,
        ..Command::BLANK
    },
    Command {
        name: "type",
        arity: 2,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::ReadMeta)],
        since: "1.0.0",
        summary: "Returns the type of a value.",
        group: Group::Generic,
        handler: basic::type_of,
        ..Command::BLANK
    },
    Command {
        name: "unlink",
        arity: -2,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::rest(1, 1, KeyUse::Remove)],
        since: "4.0.0",
        summary: "Deletes keys and frees their memory later.",
        group: Group::Generic,
        complexity: "O(1) for each key",
        handler: basic::del,
        ..Command::BLANK
    },
];
