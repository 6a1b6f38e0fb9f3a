//! The table of string commands.

mod basic;
mod bounded;
mod conditional;
mod lcs;
mod modify;

use super::{Command, Flags, Group, KeySpec};
use crate::engine::dispatch::spec::KeyUse;

/// The commands of this file.
pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "append",
        arity: 3,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Insert)],
        since: "2.0.0",
        summary: "Appends to a string.",
        group: Group::String,
        handler: modify::append,
        ..Command::BLANK
    },
    Command {
        name: "decr",
        arity: 2,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::ReadWrite)],
        since: "1.0.0",
        summary: "Decrements an integer by one.",
        group: Group::String,
        handler: modify::decr,
        ..Command::BLANK
    },
    Command {
        name: "decrby",
        arity: 3,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::ReadWrite)],
        since: "1.0.0",
        summary: "Decrements an integer by an amount.",
        group: Group::String,
        handler: modify::decrby,
        ..Command::BLANK
    },
    Command {
        name: "delex",
        arity: -2,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Delete)],
        since: "8.4.0",
        summary: "Deletes a key, optionally depending on its value or digest.",
        handler: conditional::delex,
        group: Group::String,
        ..Command::BLANK
    },
    Command {
        name: "delifeq",
        arity: 3,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Remove)],
        since: "9.0.0",
        summary: "Deletes a key if its value equals a string.",
        group: Group::String,
        handler: conditional::delifeq,
        ..Command::BLANK
    },
    Command {
        name: "digest",
        arity: 2,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "8.4.0",
        summary: "Returns the XXH3 hash of a string.",
        handler: conditional::digest,
        complexity: "O(N) where N is the length of the string",
        group: Group::String,
        ..Command::BLANK
    },
    Command {
        name: "get",
        arity: 2,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "1.0.0",
        summary: "Returns the string of a key.",
        group: Group::String,
        handler: basic::get,
        ..Command::BLANK
    },
    Command {
        name: "getdel",
        arity: 2,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Take)],
        since: "6.2.0",
        summary: "Returns the string of a key and deletes the key.",
        group: Group::String,
        handler: basic::getdel,
        ..Command::BLANK
    },
    Command {
        name: "getex",
        arity: -2,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::ReadWrite)],
        since: "6.2.0",
        summary: "Returns the string of a key and sets or clears its expiry.",
        group: Group::String,
        handler: basic::getex,
        ..Command::BLANK
    },
    Command {
        name: "getrange",
        arity: 4,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "2.4.0",
        summary: "Returns a substring.",
        group: Group::String,
        complexity: "O(N) where N is the length of the part",
        handler: modify::getrange,
        ..Command::BLANK
    },
    Command {
        name: "getset",
        arity: 3,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::ReadWrite)],
        since: "1.0.0",
        summary: "Sets a string and returns the previous value.",
        group: Group::String,
        handler: basic::getset,
        ..Command::BLANK
    },
    Command {
        name: "incr",
        arity: 2,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::ReadWrite)],
        since: "1.0.0",
        summary: "Increments an integer by one.",
        group: Group::String,
        handler: modify::incr,
        ..Command::BLANK
    },
    Command {
        name: "incrby",
        arity: 3,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::ReadWrite)],
        since: "1.0.0",
        summary: "Increments an integer by an amount.",
        group: Group::String,
        handler: modify::incrby,
        ..Command::BLANK
    },
    Command {
        name: "incrbyfloat",
        arity: 3,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::ReadWrite)],
        since: "2.6.0",
        summary: "Increments a number by a floating-point amount.",
        group: Group::String,
        handler: modify::incrbyfloat,
        ..Command::BLANK
    },
    Command {
        name: "increx",
        arity: -2,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::ReadWrite)],
        since: "8.8.0",
        summary: "Increments a number within bounds, and may set its expiry.",
        handler: bounded::increx,
        group: Group::String,
        ..Command::BLANK
    },
    Command {
        name: "lcs",
        arity: -3,
        flags: Flags::READONLY,
        keys: &[KeySpec::range(1, 1, 1, KeyUse::Read)],
        since: "7.0.0",
        summary: "Finds the longest common subsequence of two strings.",
        group: Group::String,
        complexity: "O(N*M) where N and M are the lengths of the strings",
        handler: lcs::lcs,
        ..Command::BLANK
    },
    Command {
        name: "mget",
        arity: -2,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::rest(1, 1, KeyUse::Read)],
        since: "1.0.0",
        summary: "Returns the strings of several keys.",
        group: Group::String,
        complexity: "O(N) where N is the number of keys",
        handler: basic::mget,
        ..Command::BLANK
    },
    Command {
        name: "mset",
        arity: -3,
        flags: Flags::WRITE.and(Flags::DENYOOM),
        keys: &[KeySpec::rest(1, 2, KeyUse::Overwrite)],
        since: "1.0.1",
        summary: "Sets several keys.",
        group: Group::String,
        complexity: "O(N) where N is the number of keys",
        handler: basic::mset,
        ..Command::BLANK
    },
    Command {
        name: "msetex",
        arity: -4,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::MOVABLEKEYS),
        keys: &[KeySpec::counted_pairs(1, KeyUse::Overwrite)],
        since: "9.1.0",
        summary: "Sets several strings and their expiry.",
        group: Group::String,
        complexity: "O(N) where N is the number of keys",
        handler: conditional::msetex,
        ..Command::BLANK
    },
    Command {
        name: "msetnx",
        arity: -3,
        flags: Flags::WRITE.and(Flags::DENYOOM),
        keys: &[KeySpec::rest(1, 2, KeyUse::Create)],
        since: "1.0.1",
        summary: "Sets several keys if none of them exists.",
        group: Group::String,
        complexity: "O(N) where N is the number of keys",
        handler: basic::msetnx,
        ..Command::BLANK
    },
    Command {
        name: "psetex",
        arity: 4,
        flags: Flags::WRITE.and(Flags::DENYOOM),
        keys: &[KeySpec::one(1, KeyUse::Overwrite)],
        since: "2.6.0",
        summary: "Sets a string with a time to live in milliseconds.",
        group: Group::String,
        handler: basic::psetex,
        ..Command::BLANK
    },
    Command {
        name: "set",
        arity: -3,
        flags: Flags::WRITE.and(Flags::DENYOOM),
        keys: &[KeySpec::one(1, KeyUse::AsAsked)],
        find_keys: Some(basic::set_keys),
        since: "1.0.0",
        summary: "Sets a string, optionally with a condition and an expiry.",
        group: Group::String,
        handler: basic::set,
        ..Command::BLANK
    },
    Command {
        name: "setex",
        arity: 4,
        flags: Flags::WRITE.and(Flags::DENYOOM),
        keys: &[KeySpec::one(1, KeyUse::Overwrite)],
        since: "2.0.0",
        summary: "Sets a string with a time to live in seconds.",
        group: Group::String,
        handler: basic::setex,
        ..Command::BLANK
    },
    Command {
        name: "setnx",
        arity: 3,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Create)],
        since: "1.0.0",
        summary: "Sets a string if the key does not exist.",
        group: Group::String,
        handler: basic::setnx,
        ..Command::BLANK
    },
    Command {
        name: "setrange",
        arity: 4,
        flags: Flags::WRITE.and(Flags::DENYOOM),
        keys: &[KeySpec::one(1, KeyUse::Update)],
        since: "2.2.0",
        summary: "Overwrites a part of a string.",
        group: Group::String,
        complexity: "O(N) where N is the length of the value",
        handler: modify::setrange,
        ..Command::BLANK
    },
    Command {
        name: "strlen",
        arity: 2,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::ReadMeta)],
        since: "2.2.0",
        summary: "Returns the length of a string.",
        group: Group::String,
        handler: basic::strlen,
        ..Command::BLANK
    },
    Command {
        name: "substr",
        arity: 4,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "1.0.0",
        summary: "Returns a substring; the old name of GETRANGE.",
        group: Group::String,
        complexity: "O(N) where N is the length of the part",
        handler: modify::getrange,
        ..Command::BLANK
    },
];
