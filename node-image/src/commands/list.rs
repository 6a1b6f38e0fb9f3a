//! The table of list commands.

pub(super) mod batch;
pub(super) mod ends;
mod positions;

use super::{Command, Flags, Group, KeySpec, blocking_list};
use crate::engine::dispatch::spec::KeyUse;

/// The commands of this file.
pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "blmove",
        arity: 6,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::BLOCKING),
        keys: &[KeySpec::one(1, KeyUse::Take), KeySpec::one(2, KeyUse::Insert)],
        since: "6.2.0",
        summary: "Moves an element between lists. Blocks until one is available.",
        group: Group::List,
        handler: blocking_list::blmove,
        ..Command::BLANK
    },
    Command {
        name: "blmovem",
        arity: -6,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::BLOCKING),
        keys: &[KeySpec::one(1, KeyUse::Take), KeySpec::one(2, KeyUse::Insert)],
        since: "8.10.0",
        summary: "Moves several elements between lists. Blocks until enough are available.",
        group: Group::List,
        complexity: "O(N) where N is the number of elements moved",
        handler: blocking_list::blmovem,
        ..Command::BLANK
    },
    Command {
        name: "blmpop",
        arity: -5,
        flags: Flags::WRITE.and(Flags::BLOCKING).and(Flags::MOVABLEKEYS),
        keys: &[KeySpec::counted(2, KeyUse::Take)],
        since: "7.0.0",
        summary: "Pops elements from the first non-empty list. Blocks until one is available.",
        group: Group::List,
        complexity: "O(N+M) where N is the number of keys, M is the number of elements returned",
        handler: blocking_list::blmpop,
        ..Command::BLANK
    },
    Command {
        name: "blpop",
        arity: -3,
        flags: Flags::WRITE.and(Flags::BLOCKING),
        keys: &[KeySpec::range(1, -2, 1, KeyUse::Take)],
        since: "2.0.0",
        summary: "Pops the first element of a list. Blocks until one is available.",
        group: Group::List,
        complexity: "O(N) where N is the number of keys",
        handler: blocking_list::blpop,
        ..Command::BLANK
    },
    Command {
        name: "brpop",
        arity: -3,
        flags: Flags::WRITE.and(Flags::BLOCKING),
        keys: &[KeySpec::range(1, -2, 1, KeyUse::Take)],
        since: "2.0.0",
        summary: "Pops the last element of a list. Blocks until one is available.",
        group: Group::List,
        complexity: "O(N) where N is the number of keys",
        handler: blocking_list::brpop,
        ..Command::BLANK
    },
    Command {
        name: "brpoplpush",
        arity: 4,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::BLOCKING),
        keys: &[KeySpec::one(1, KeyUse::Take), KeySpec::one(2, KeyUse::Insert)],
        since: "2.2.0",
        summary: "Moves the last element to the head of another list. Blocks until one is available.",
        group: Group::List,
        handler: blocking_list::brpoplpush,
        ..Command::BLANK
    },
    Command {
        name: "lindex",
        arity: 3,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "1.0.0",
        summary: "Returns the element at an index.",
        group: Group::List,
        complexity: "O(N) where N is the distance from the nearer end",
        handler: positions::lindex,
        ..Command::BLANK
    },
    Command {
        name: "linsert",
        arity: 5,
        flags: Flags::WRITE.and(Flags::DENYOOM),
        keys: &[KeySpec::one(1, KeyUse::Insert)],
        since: "2.2.0",
        summary: "Inserts an element before or after another.",
        group: Group::List,
        complexity: "O(N) where N is the number of elements before the pivot",
        handler: positions::linsert,
        ..Command::BLANK
    },
    Command {
        name: "llen",
        arity: 2,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::ReadMeta)],
        since: "1.0.0",
        summary: "Counts the elements.",
        group: Group::List,
        handler: ends::llen,
        ..Command::BLANK
    },
    Command {
        name: "lmove",
        arity: 5,
        flags: Flags::WRITE.and(Flags::DENYOOM),
        keys: &[KeySpec::one(1, KeyUse::Take), KeySpec::one(2, KeyUse::Insert)],
        since: "6.2.0",
        summary: "Moves an element between lists.",
        group: Group::List,
        handler: ends::lmove,
        ..Command::BLANK
    },
    Command {
        name: "lmovem",
        arity: -5,
        flags: Flags::WRITE.and(Flags::DENYOOM),
        keys: &[KeySpec::one(1, KeyUse::Take), KeySpec::one(2, KeyUse::Insert)],
        since: "8.10.0",
        summary: "Moves several elements between lists.",
        group: Group::List,
        complexity: "O(N) where N is the number of elements moved",
        handler: batch::lmovem,
        ..Command::BLANK
    },
    Command {
        name: "lmpop",
        arity: -4,
        flags: Flags::WRITE.and(Flags::MOVABLEKEYS),
        keys: &[KeySpec::counted(1, KeyUse::Take)],
        since: "7.0.0",
        summary: "Pops elements from the first non-empty list.",
        group: Group::List,
        complexity: "O(N+M) where N is the number of keys, M is the number of elements returned",
        handler: ends::lmpop,
        ..Command::BLANK
    },
    Command {
        name: "lpop",
        arity: -2,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Take)],
        since: "1.0.0",
        summary: "Pops elements from the head of a list.",
        group: Group::List,
        complexity: "O(N) where N is the number of elements returned",
        handler: ends::lpop,
        ..Command::BLANK
    },
    Command {
        name: "lpos",
        arity: -3,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "6.0.6",
        summary: "Returns the indexes of matching elements.",
        group: Group::List,
        complexity: "O(N) where N is the number of elements searched",
        handler: positions::lpos,
        ..Command::BLANK
    },
    Command {
        name: "lpush",
        arity: -3,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Insert)],
        since: "1.0.0",
        summary: "Prepends elements to a list.",
        group: Group::List,
        complexity: "O(N) where N is the number of elements added",
        handler: ends::lpush,
        ..Command::BLANK
    },
    Command {
        name: "lpushx",
        arity: -3,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Insert)],
        since: "2.2.0",
        summary: "Prepends elements to a list if it exists.",
        group: Group::List,
        complexity: "O(N) where N is the number of elements added",
        handler: ends::lpushx,
        ..Command::BLANK
    },
    Command {
        name: "lrange",
        arity: 4,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "1.0.0",
        summary: "Returns the elements of a range.",
        group: Group::List,
        complexity: "O(S+N) where S is the distance to the range, N is its length",
        handler: positions::lrange,
        ..Command::BLANK
    },
    Command {
        name: "lrem",
        arity: 4,
        flags: Flags::WRITE,
        keys: &[KeySpec::one(1, KeyUse::Delete)],
        since: "1.0.0",
        summary: "Removes the elements that equal a value.",
        group: Group::List,
        complexity: "O(N) where N is the number of elements",
        handler: positions::lrem,
        ..Command::BLANK
    },
    Command {
        name: "lset",
        arity: 4,
        flags: Flags::WRITE.and(Flags::DENYOOM),
        keys: &[KeySpec::one(1, KeyUse::Update)],
        since: "1.0.0",
        summary: "Replaces the element at an index.",
        group: Group::List,
        complexity: "O(N) where N is the distance from the nearer end",
        handler: positions::lset,
        ..Command::BLANK
    },
    Command {
        name: "ltrim",
        arity: 4,
        flags: Flags::WRITE,
        keys: &[KeySpec::one(1, KeyUse::Delete)],
        since: "1.0.0",
        summary: "Keeps only the elements of a range.",
        group: Group::List,
        complexity: "O(N) where N is the number of elements removed",
        handler: positions::ltrim,
        ..Command::BLANK
    },
    Command {
        name: "rpop",
        arity: -2,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Take)],
        since: "1.0.0",
        summary: "Pops elements from the tail of a list.",
        group: Group::List,
        complexity: "O(N) where N is the number of elements returned",
        handler: ends::rpop,
        ..Command::BLANK
    },
    Command {
        name: "rpoplpush",
        arity: 3,
        flags: Flags::WRITE.and(Flags::DENYOOM),
        keys: &[KeySpec::one(1, KeyUse::Take), KeySpec::one(2, KeyUse::Insert)],
        since: "1.2.0",
        summary: "Moves the last element to the front of another list.",
        group: Group::List,
        handler: ends::rpoplpush,
        ..Command::BLANK
    },
    Command {
        name: "rpush",
        arity: -3,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Insert)],
        since: "1.0.0",
        summary: "Appends elements to a list.",
        group: Group::List,
        complexity: "O(N) where N is the number of elements added",
        handler: ends::rpush,
        ..Command::BLANK
    },
    Command {
        name: "rpushx",
        arity: -3,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Insert)],
        since: "2.2.0",
        summary: "Appends elements to a list if it exists.",
        group: Group::List,
        complexity: "O(N) where N is the number of elements added",
        handler: ends::rpushx,
        ..Command::BLANK
    },
];
