//! The table of stream commands.

mod access;
mod add;
mod budget;
mod claim;
mod delete;
mod deliver;
mod groups;
mod idempotence;
mod ids;
mod inspect;
mod pending;
mod propagate;
mod range;
mod read;
mod release;

use super::{Command, Flags, Group, KeySpec};
use crate::engine::dispatch::spec::{Begin, Find, KeyUse};

/// The keys after STREAMS: the first half of the remaining arguments.
const fn streams(from: i32) -> KeySpec {
    KeySpec {
        begin: Begin::Keyword("STREAMS", from),
        find: Find::Range { last: -1, step: 1, limit: 2 },
        usage: KeyUse::Read,
    }
}

const STREAM: Command = Command { group: Group::Stream, since: "5.0.0", ..Command::BLANK };

const XGROUP: Command =
    Command { container: "xgroup", flags: Flags::WRITE.and(Flags::DENYOOM), ..STREAM };

const XINFO: Command = Command {
    container: "xinfo",
    flags: Flags::READONLY,
    keys: &[KeySpec::one(2, KeyUse::Read)],
    ..STREAM
};

const HELP: Command = Command {
    name: "help",
    arity: 2,
    flags: Flags::LOADING.and(Flags::STALE),
    keys: &[],
    summary: "Lists the subcommands.",
    ..STREAM
};

/// The commands of this file.
pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "xack",
        arity: -4,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Update)],
        summary: "Acknowledges pending entries.",
        complexity: "O(1) for each entry",
        handler: groups::xack,
        ..STREAM
    },
    Command {
        name: "xackdel",
        arity: -6,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Delete)],
        since: "8.2.0",
        summary: "Acknowledges pending entries and deletes them.",
        handler: delete::xackdel,
        complexity: "O(1) for each entry and group",
        ..STREAM
    },
    Command {
        name: "xadd",
        arity: -5,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Update)],
        summary: "Appends an entry to a stream, and may trim it.",
        complexity: "O(1), and O(N) with trimming where N is the number of entries removed",
        handler: add::xadd,
        ..STREAM
    },
    Command {
        name: "xautoclaim",
        arity: -6,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Delete)],
        since: "6.2.0",
        summary: "Transfers idle pending entries to another consumer.",
        complexity: "O(1) for a small count",
        handler: claim::xautoclaim,
        ..STREAM
    },
    Command {
        name: "xcfgset",
        arity: -2,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Update)],
        since: "8.6.0",
        summary: "Sets how long and how many idempotent messages a stream remembers.",
        handler: idempotence::xcfgset,
        ..STREAM
    },
    Command {
        name: "xclaim",
        arity: -6,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Update)],
        summary: "Transfers pending entries to another consumer.",
        complexity: "O(log N) for each entry where N is the number of pending entries",
        handler: claim::xclaim,
        ..STREAM
    },
    Command {
        name: "xdel",
        arity: -3,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Delete)],
        summary: "Deletes entries.",
        complexity: "O(1) for each entry",
        handler: range::xdel,
        ..STREAM
    },
    Command {
        name: "xdelex",
        arity: -5,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Delete)],
        since: "8.2.0",
        summary: "Deletes entries, with regard to the consumer groups.",
        handler: delete::xdelex,
        complexity: "O(1) for each entry and group",
        ..STREAM
    },
    Command {
        name: "xgroup",
        arity: -2,
        summary: "A container for consumer group commands.",
        subcommands: &[
            Command {
                name: "create",
                arity: -5,
                keys: &[KeySpec::one(2, KeyUse::Insert)],
                summary: "Creates a group.",
                handler: groups::create,
                ..XGROUP
            },
            Command {
                name: "createconsumer",
                arity: 5,
                keys: &[KeySpec::one(2, KeyUse::Insert)],
                since: "6.2.0",
                summary: "Creates a consumer.",
                handler: groups::create_consumer,
                ..XGROUP
            },
            Command {
                name: "delconsumer",
                arity: 5,
                flags: Flags::WRITE,
                keys: &[KeySpec::one(2, KeyUse::Delete)],
                summary: "Removes a consumer with its pending entries.",
                handler: groups::delete_consumer,
                ..XGROUP
            },
            Command {
                name: "destroy",
                arity: 4,
                flags: Flags::WRITE,
                keys: &[KeySpec::one(2, KeyUse::Delete)],
                summary: "Removes a group.",
                complexity: "O(N) where N is the number of pending entries",
                handler: groups::destroy,
                ..XGROUP
            },
            Command { container: "xgroup", handler: groups::help, ..HELP },
            Command {
                name: "setid",
                arity: -5,
                flags: Flags::WRITE,
                keys: &[KeySpec::one(2, KeyUse::Update)],
                summary: "Sets the last delivered ID of a group.",
                handler: groups::set_id,
                ..XGROUP
            },
        ],
        ..STREAM
    },
    Command {
        name: "xidmprecord",
        arity: 5,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Update)],
        since: "8.6.2",
        summary: "Records an existing entry as the message of an idempotent producer.",
        handler: idempotence::xidmprecord,
        ..STREAM
    },
    Command {
        name: "xinfo",
        arity: -2,
        summary: "A container for stream introspection commands.",
        subcommands: &[
            Command {
                name: "consumers",
                arity: 4,
                summary: "Lists the consumers of a group.",
                handler: inspect::consumers,
                ..XINFO
            },
            Command {
                name: "groups",
                arity: 3,
                summary: "Lists the groups of a stream.",
                handler: inspect::groups,
                ..XINFO
            },
            Command { container: "xinfo", handler: inspect::help, ..HELP },
            Command {
                name: "stream",
                arity: -3,
                summary: "Returns information about a stream.",
                handler: inspect::stream,
                ..XINFO
            },
        ],
        ..STREAM
    },
    Command {
        name: "xlen",
        arity: 2,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::ReadMeta)],
        summary: "Counts the entries of a stream.",
        handler: range::xlen,
        ..STREAM
    },
    Command {
        name: "xnack",
        arity: -7,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Update)],
        since: "8.8.0",
        summary: "Releases pending entries, so that any consumer can claim them.",
        handler: release::xnack,
        complexity: "O(log N) for each entry where N is the number of pending entries",
        ..STREAM
    },
    Command {
        name: "xpending",
        arity: -3,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        summary: "Lists entries that were delivered but not acknowledged.",
        complexity: "O(N) where N is the number of entries listed",
        handler: pending::xpending,
        ..STREAM
    },
    Command {
        name: "xrange",
        arity: -4,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        summary: "Lists the entries between two ids.",
        complexity: "O(N) where N is the number of entries listed",
        handler: range::xrange,
        ..STREAM
    },
    Command {
        name: "xread",
        arity: -4,
        flags: Flags::READONLY.and(Flags::BLOCKING).and(Flags::MOVABLEKEYS),
        keys: &[streams(1)],
        summary: "Reads the entries after an ID from each stream, optionally blocking.",
        handler: read::xread,
        ..STREAM
    },
    Command {
        name: "xreadgroup",
        arity: -7,
        flags: Flags::WRITE.and(Flags::BLOCKING).and(Flags::MOVABLEKEYS),
        keys: &[streams(4)],
        summary: "Reads entries as a consumer of a group, optionally blocking.",
        complexity: "O(M) where M is the number of entries returned, for each stream",
        handler: read::xreadgroup,
        ..STREAM
    },
    Command {
        name: "xrevrange",
        arity: -4,
        flags: Flags::READONLY,
        keys: &[KeySpec::one(1, KeyUse::Read)],
        summary: "Lists the entries between two ids, the last one first.",
        complexity: "O(N) where N is the number of entries listed",
        handler: range::xrevrange,
        ..STREAM
    },
    Command {
        name: "xsetid",
        arity: -3,
        flags: Flags::WRITE.and(Flags::DENYOOM).and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Update)],
        summary: "Sets the last id of a stream.",
        handler: range::xsetid,
        ..STREAM
    },
    Command {
        name: "xtrim",
        arity: -4,
        flags: Flags::WRITE,
        keys: &[KeySpec::one(1, KeyUse::Delete)],
        summary: "Removes the oldest entries.",
        complexity: "O(N) where N is the number of entries removed",
        handler: add::xtrim,
        ..STREAM
    },
];
