//! Commands of the family "hash": the table. The code is beside it.

mod basic;
mod expiry;
mod fields;
mod sample;
mod with_expiry;

use super::{Command, Flags, Group, KeySpec};
use crate::engine::dispatch::spec::KeyUse;

/// The commands of this file.
pub const COMMANDS: &[Command] = &[
    Command {
        name: "hdel",
        arity: -3,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Delete)],
        since: "2.0.0",
        summary: "Deletes fields.",
        group: Group::Hash,
        complexity: "O(N), N the fields named",
        handler: basic::hdel,
        ..Command::BLANK
    },
    Command {
        name: "hexists",
        arity: 3,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::ReadMeta)],
        since: "2.0.0",
        summary: "Tells whether a field exists.",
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
        summary: "Lets fields expire after some seconds.",
        group: Group::Hash,
        complexity: "O(N), N the fields named",
        handler: expiry::hexpire,
        ..Command::BLANK
    },
    Command {
        name: "hexpireat",
        arity: -6,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Update)],
        since: "9.0.0",
        summary: "Lets fields expire at a time in seconds.",
        group: Group::Hash,
        complexity: "O(N), N the fields named",
        handler: expiry::hexpireat,
        ..Command::BLANK
    },
    Command {
        name: "hexpiretime",
        arity: -5,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "9.0.0",
        summary: "Tells when fields expire, in seconds.",
        group: Group::Hash,
        complexity: "O(N), N the fields named",
        handler: expiry::hexpiretime,
        ..Command::BLANK
    },
    Command {
        name: "hget",
        arity: 3,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "2.0.0",
        summary: "Gives the value of a field.",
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
        summary: "Gives all fields with their values.",
        group: Group::Hash,
        complexity: "O(N), N the fields",
        handler: basic::hgetall,
        ..Command::BLANK
    },
    Command {
        name: "hgetdel",
        arity: -5,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Take)],
        since: "9.1.0",
        summary: "Gives the values of fields and deletes these.",
        group: Group::Hash,
        complexity: "O(N), N the fields named",
        handler: with_expiry::hgetdel,
        ..Command::BLANK
    },
    Command {
        name: "hgetex",
        arity: -5,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::ReadWrite)],
        since: "9.0.0",
        summary: "Gives the values of fields and changes when these expire.",
        group: Group::Hash,
        complexity: "O(N), N the fields named",
        handler: with_expiry::hgetex,
        ..Command::BLANK
    },
    Command {
        name: "hincrby",
        arity: 4,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::ReadWrite)],
        since: "2.0.0",
        summary: "Adds an amount to the number in a field.",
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
        summary: "Adds a number with a fraction to the one in a field.",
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
        summary: "Gives the names of all fields.",
        group: Group::Hash,
        complexity: "O(N), N the fields",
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
        summary: "Gives the values of several fields.",
        group: Group::Hash,
        complexity: "O(N), N the fields named",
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
        complexity: "O(N), N the fields named",
        handler: basic::hmset,
        ..Command::BLANK
    },
    Command {
        name: "hpersist",
        arity: -5,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Update)],
        since: "9.0.0",
        summary: "Takes the expiry off fields.",
        group: Group::Hash,
        complexity: "O(N), N the fields named",
        handler: expiry::hpersist,
        ..Command::BLANK
    },
    Command {
        name: "hpexpire",
        arity: -6,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Update)],
        since: "9.0.0",
        summary: "Lets fields expire after some milliseconds.",
        group: Group::Hash,
        complexity: "O(N), N the fields named",
        handler: expiry::hpexpire,
        ..Command::BLANK
    },
    Command {
        name: "hpexpireat",
        arity: -6,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Update)],
        since: "9.0.0",
        summary: "Lets fields expire at a time in milliseconds.",
        group: Group::Hash,
        complexity: "O(N), N the fields named",
        handler: expiry::hpexpireat,
        ..Command::BLANK
    },
    Command {
        name: "hpexpiretime",
        arity: -5,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "9.0.0",
        summary: "Tells when fields expire, in milliseconds.",
        group: Group::Hash,
        complexity: "O(N), N the fields named",
        handler: expiry::hpexpiretime,
        ..Command::BLANK
    },
    Command {
        name: "hpttl",
        arity: -5,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "9.0.0",
        summary: "Tells how many milliseconds fields have left.",
        group: Group::Hash,
        complexity: "O(N), N the fields named",
        handler: expiry::hpttl,
        ..Command::BLANK
    },
    Command {
        name: "hrandfield",
        arity: -2,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "6.2.0",
        summary: "Gives fields chosen by chance.",
        group: Group::Hash,
        complexity: "O(N), N the fields given",
        handler: sample::hrandfield,
        ..Command::BLANK
    },
    Command {
        name: "hscan",
        arity: -3,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "2.8.0",
        summary: "Walks the fields of a hash in steps.",
        group: Group::Hash,
        complexity: "O(1) a call, O(N) for a whole walk",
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
        complexity: "O(N), N the fields named",
        handler: basic::hset,
        ..Command::BLANK
    },
    Command {
        name: "hsetex",
        arity: -6,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Insert)],
        since: "9.0.0",
        summary: "Sets fields together with when they expire.",
        group: Group::Hash,
        complexity: "O(N), N the fields named",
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
        summary: "Tells the length of a field's value.",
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
        summary: "Tells how many seconds fields have left.",
        group: Group::Hash,
        complexity: "O(N), N the fields named",
        handler: expiry::httl,
        ..Command::BLANK
    },
    Command {
        name: "hvals",
        arity: 2,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "2.0.0",
        summary: "Gives the values of all fields.",
        group: Group::Hash,
        complexity: "O(N), N the fields",
        handler: basic::hvals,
        ..Command::BLANK
    },
];
