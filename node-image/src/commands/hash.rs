//! The table of hash commands.

mod basic;
mod expiry;
mod fields;
mod sample;
mod with_expiry;

use super::{Command, Flags, Group, KeySpec};
use crate::engine::dispatch::spec::KeyUse;

/// The commands of this file.
pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "hdel",
        arity: -3,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Delete)],
        since: "2.0.0",
        summary: "Deletes fields.",
        group: Group::Hash,
        complexity: "O(N) where N is the number of fields specified",
        handler: basic::hdel,
        ..Command::BLANK
    },
    Command {
        name: "hexists",
        arity: 3,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::ReadMeta)],
        since: "2.0.0",
        summary: "Checks whether a field exists.",
        group: Group::Hash,
        handler: basic::hexists,
        ..Command::BLANK
    },
    Command {
        name: "hexpire",
        arity: -6,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Update)],
        since: "9.0.0",
        summary: "Sets the time to live of fields in seconds.",
        group: Group::Hash,
        complexity: "O(N) where N is the number of fields specified",
        handler: expiry::hexpire,
        ..Command::BLANK
    },
    Command {
        name: "hexpireat",
        arity: -6,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Update)],
        since: "9.0.0",
        summary: "Sets the expiry of fields as a Unix time in seconds.",
        group: Group::Hash,
        complexity: "O(N) where N is the number of fields specified",
        handler: expiry::hexpireat,
        ..Command::BLANK
    },
    Command {
        name: "hexpiretime",
        arity: -5,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "9.0.0",
        summary: "Returns the expiry of fields as a Unix time in seconds.",
        group: Group::Hash,
        complexity: "O(N) where N is the number of fields specified",
        handler: expiry::hexpiretime,
        ..Command::BLANK
    },
    Command {
        name: "hget",
        arity: 3,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "2.0.0",
        summary: "Returns the value of a field.",
        group: Group::Hash,
        handler: basic::hget,
        ..Command::BLANK
    },
    Command {
        name: "hgetall",
        arity: 2,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "2.0.0",
        summary: "Returns all fields with their values.",
        group: Group::Hash,
        complexity: "O(N) where N is the number of fields",
        handler: basic::hgetall,
        ..Command::BLANK
    },
    Command {
        name: "hgetdel",
        arity: -5,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Take)],
        since: "9.1.0",
        summary: "Returns the values of fields and deletes the fields.",
        group: Group::Hash,
        complexity: "O(N) where N is the number of fields specified",
        handler: with_expiry::hgetdel,
        ..Command::BLANK
    },
    Command {
        name: "hgetex",
        arity: -5,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::ReadWrite)],
        since: "9.0.0",
        summary: "Returns the values of fields and sets their expiry.",
        group: Group::Hash,
        complexity: "O(N) where N is the number of fields specified",
        handler: with_expiry::hgetex,
        ..Command::BLANK
    },
    Command {
        name: "hincrby",
        arity: 4,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::ReadWrite)],
        since: "2.0.0",
        summary: "Increments a field by an integer.",
        group: Group::Hash,
        handler: basic::hincrby,
        ..Command::BLANK
    },
    Command {
        name: "hincrbyfloat",
        arity: 4,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::ReadWrite)],
        since: "2.6.0",
        summary: "Increments a field by a floating-point number.",
        group: Group::Hash,
        handler: basic::hincrbyfloat,
        ..Command::BLANK
    },
    Command {
        name: "hkeys",
        arity: 2,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "2.0.0",
        summary: "Returns the names of all fields.",
        group: Group::Hash,
        complexity: "O(N) where N is the number of fields",
        handler: basic::hkeys,
        ..Command::BLANK
    },
    Command {
        name: "hlen",
        arity: 2,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::ReadMeta)],
        since: "2.0.0",
        summary: "Counts the fields.",
        group: Group::Hash,
        handler: basic::hlen,
        ..Command::BLANK
    },
    Command {
        name: "hmget",
        arity: -3,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "2.0.0",
        summary: "Returns the values of several fields.",
        group: Group::Hash,
        complexity: "O(N) where N is the number of fields specified",
        handler: basic::hmget,
        ..Command::BLANK
    },
    Command {
        name: "hmset",
        arity: -4,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Update)],
        since: "2.0.0",
        summary: "Sets several fields.",
        group: Group::Hash,
        complexity: "O(N) where N is the number of fields specified",
        handler: basic::hmset,
        ..Command::BLANK
    },
    Command {
        name: "hpersist",
        arity: -5,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Update)],
        since: "9.0.0",
        summary: "Removes the expiry of fields.",
        group: Group::Hash,
        complexity: "O(N) where N is the number of fields specified",
        handler: expiry::hpersist,
        ..Command::BLANK
    },
    Command {
        name: "hpexpire",
        arity: -6,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Update)],
        since: "9.0.0",
        summary: "Sets the time to live of fields in milliseconds.",
        group: Group::Hash,
        complexity: "O(N) where N is the number of fields specified",
        handler: expiry::hpexpire,
        ..Command::BLANK
    },
    Command {
        name: "hpexpireat",
        arity: -6,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Update)],
        since: "9.0.0",
        summary: "Sets the expiry of fields as a Unix time in milliseconds.",
        group: Group::Hash,
        complexity: "O(N) where N is the number of fields specified",
        handler: expiry::hpexpireat,
        ..Command::BLANK
    },
    Command {
        name: "hpexpiretime",
        arity: -5,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "9.0.0",
        summary: "Returns the expiry of fields as a Unix time in milliseconds.",
        group: Group::Hash,
        complexity: "O(N) where N is the number of fields specified",
        handler: expiry::hpexpiretime,
        ..Command::BLANK
    },
    Command {
        name: "hpttl",
        arity: -5,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "9.0.0",
        summary: "Returns the time to live of fields in milliseconds.",
        group: Group::Hash,
        complexity: "O(N) where N is the number of fields specified",
        handler: expiry::hpttl,
        ..Command::BLANK
    },
    Command {
        name: "hrandfield",
        arity: -2,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "6.2.0",
        summary: "Returns random fields.",
        group: Group::Hash,
        complexity: "O(N) where N is the number of fields returned",
        handler: sample::hrandfield,
        ..Command::BLANK
    },
    Command {
        name: "hscan",
        arity: -3,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "2.8.0",
        summary: "Iterates over the fields of a hash.",
        group: Group::Hash,
        complexity: "O(1) per call, O(N) for a complete iteration",
        handler: sample::hscan,
        ..Command::BLANK
    },
    Command {
        name: "hset",
        arity: -4,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Update)],
        since: "2.0.0",
        summary: "Sets fields and counts the new ones.",
        group: Group::Hash,
        complexity: "O(N) where N is the number of fields specified",
        handler: basic::hset,
        ..Command::BLANK
    },
    Command {
        name: "hsetex",
        arity: -6,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Insert)],
        since: "9.0.0",
        summary: "Sets fields and their expiry.",
        group: Group::Hash,
        complexity: "O(N) where N is the number of fields specified",
        handler: with_expiry::hsetex,
        ..Command::BLANK
    },
    Command {
        name: "hsetnx",
        arity: 4,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Insert)],
        since: "2.0.0",
        summary: "Sets a field that does not exist.",
        group: Group::Hash,
        handler: basic::hsetnx,
        ..Command::BLANK
    },
    Command {
        name: "hstrlen",
        arity: 3,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::ReadMeta)],
        since: "3.2.0",
        summary: "Returns the length of a field's value.",
        group: Group::Hash,
        handler: basic::hstrlen,
        ..Command::BLANK
    },
    Command {
        name: "httl",
        arity: -5,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "9.0.0",
        summary: "Returns the time to live of fields in seconds.",
        group: Group::Hash,
        complexity: "O(N) where N is the number of fields specified",
        handler: expiry::httl,
        ..Command::BLANK
    },
    Command {
        name: "hvals",
        arity: 2,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "2.0.0",
        summary: "Returns the values of all fields.",
        group: Group::Hash,
        complexity: "O(N) where N is the number of fields",
        handler: basic::hvals,
        ..Command::BLANK
    },
];
