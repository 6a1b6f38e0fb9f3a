//! The table of set commands.

pub(super) mod algebra;
mod cardinality;
mod members;
mod random;

use super::{Command, Flags, Group, KeySpec};
use crate::engine::dispatch::spec::KeyUse;

/// The commands of this file.
pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "sadd",
        arity: -3,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Insert)],
        since: "1.0.0",
        summary: "Adds members.",
        group: Group::Set,
        complexity: "O(N) where N is the number of members specified",
        handler: members::sadd,
        ..Command::BLANK
    },
    Command {
        name: "scard",
        arity: 2,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::ReadMeta)],
        since: "1.0.0",
        summary: "Counts the members.",
        group: Group::Set,
        handler: members::scard,
        ..Command::BLANK
    },
    Command {
        name: "sdiff",
        arity: -2,
        flags: Flags::READONLY,
        keys: &[KeySpec::rest(1, 1, KeyUse::Read)],
        since: "1.0.0",
        summary: "Returns the difference of sets.",
        group: Group::Set,
        complexity: "O(N) where N is the number of members of all sets",
        handler: algebra::sdiff,
        ..Command::BLANK
    },
    Command {
        name: "sdiffcard",
        arity: -3,
        flags: Flags::READONLY.and(Flags::MOVABLEKEYS),
        keys: &[KeySpec::counted(1, KeyUse::Read)],
        since: "8.10.0",
        summary: "Counts the members of the difference of sets.",
        group: Group::Set,
        complexity: "O(N) where N is the number of members of all sets",
        handler: cardinality::sdiffcard,
        ..Command::BLANK
    },
    Command {
        name: "sdiffstore",
        arity: -3,
        flags: Flags::WRITE.and(Flags::DENYOOM),
        keys: &[KeySpec::one(1, KeyUse::Overwrite), KeySpec::rest(2, 1, KeyUse::Read)],
        since: "1.0.0",
        summary: "Stores the difference of sets.",
        group: Group::Set,
        complexity: "O(N) where N is the number of members of all sets",
        handler: algebra::sdiffstore,
        ..Command::BLANK
    },
    Command {
        name: "sinter",
        arity: -2,
        flags: Flags::READONLY,
        keys: &[KeySpec::rest(1, 1, KeyUse::Read)],
        since: "1.0.0",
        summary: "Returns the intersection of sets.",
        group: Group::Set,
        complexity: "O(N*M) where N is the number of members of the smallest set, M is the number of sets",
        handler: algebra::sinter,
        ..Command::BLANK
    },
    Command {
        name: "sintercard",
        arity: -3,
        flags: Flags::READONLY.and(Flags::MOVABLEKEYS),
        keys: &[KeySpec::counted(1, KeyUse::Read)],
        since: "7.0.0",
        summary: "Counts the members of the intersection of sets.",
        group: Group::Set,
        complexity: "O(N*M) where N is the number of members of the smallest set, M is the number of sets",
        handler: algebra::sintercard,
        ..Command::BLANK
    },
    Command {
        name: "sinterstore",
        arity: -3,
        flags: Flags::WRITE.and(Flags::DENYOOM),
        keys: &[KeySpec::one(1, KeyUse::Update), KeySpec::rest(2, 1, KeyUse::Read)],
        since: "1.0.0",
        summary: "Stores the intersection of sets.",
        group: Group::Set,
        complexity: "O(N*M) where N is the number of members of the smallest set, M is the number of sets",
        handler: algebra::sinterstore,
        ..Command::BLANK
    },
    Command {
        name: "sismember",
        arity: 3,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::ReadMeta)],
        since: "1.0.0",
        summary: "Checks whether a member is in a set.",
        group: Group::Set,
        handler: members::sismember,
        ..Command::BLANK
    },
    Command {
        name: "smembers",
        arity: 2,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "1.0.0",
        summary: "Returns all members.",
        group: Group::Set,
        complexity: "O(N) where N is the number of members",
        handler: members::smembers,
        ..Command::BLANK
    },
    Command {
        name: "smismember",
        arity: -3,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "6.2.0",
        summary: "Checks whether each of several members is in a set.",
        group: Group::Set,
        complexity: "O(N) where N is the number of members specified",
        handler: members::smismember,
        ..Command::BLANK
    },
    Command {
        name: "smove",
        arity: 4,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Take), KeySpec::one(2, KeyUse::Insert)],
        since: "1.0.0",
        summary: "Moves a member to another set.",
        group: Group::Set,
        handler: members::smove,
        ..Command::BLANK
    },
    Command {
        name: "spop",
        arity: -2,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Take)],
        since: "1.0.0",
        summary: "Removes and returns random members.",
        group: Group::Set,
        complexity: "O(N) where N is the number of members popped",
        handler: random::spop,
        ..Command::BLANK
    },
    Command {
        name: "srandmember",
        arity: -2,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "1.0.0",
        summary: "Returns random members.",
        group: Group::Set,
        complexity: "O(N) where N is the number of members returned",
        handler: random::srandmember,
        ..Command::BLANK
    },
    Command {
        name: "srem",
        arity: -3,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Delete)],
        since: "1.0.0",
        summary: "Removes members.",
        group: Group::Set,
        complexity: "O(N) where N is the number of members specified",
        handler: members::srem,
        ..Command::BLANK
    },
    Command {
        name: "sscan",
        arity: -3,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "2.8.0",
        summary: "Iterates over the members of a set.",
        group: Group::Set,
        complexity: "O(1) per call, O(N) for a complete iteration",
        handler: members::sscan,
        ..Command::BLANK
    },
    Command {
        name: "sunion",
        arity: -2,
        flags: Flags::READONLY,
        keys: &[KeySpec::rest(1, 1, KeyUse::Read)],
        since: "1.0.0",
        summary: "Returns the union of sets.",
        group: Group::Set,
        complexity: "O(N) where N is the number of members of all sets",
        handler: algebra::sunion,
        ..Command::BLANK
    },
    Command {
        name: "sunioncard",
        arity: -3,
        flags: Flags::READONLY.and(Flags::MOVABLEKEYS),
        keys: &[KeySpec::counted(1, KeyUse::Read)],
        since: "8.10.0",
        summary: "Counts or estimates the members of the union of sets.",
        group: Group::Set,
        complexity: "O(N) where N is the number of members of all sets",
        handler: cardinality::sunioncard,
        ..Command::BLANK
    },
    Command {
        name: "sunionstore",
        arity: -3,
        flags: Flags::WRITE.and(Flags::DENYOOM),
        keys: &[KeySpec::one(1, KeyUse::Overwrite), KeySpec::rest(2, 1, KeyUse::Read)],
        since: "1.0.0",
        summary: "Stores the union of sets.",
        group: Group::Set,
        complexity: "O(N) where N is the number of members of all sets",
        handler: algebra::sunionstore,
        ..Command::BLANK
    },
];
