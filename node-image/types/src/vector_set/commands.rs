//! The table of the vector set commands. In a complexity, N is the number of elements in the set.

use super::{read, similar, write};
use crate::command::{Access, Command, KeyArgs, KeyUse};

const READ: Command = Command { since: "8.0.0", ..Command::READ };
const GROW: Command = Command { since: "8.0.0", ..Command::GROW };
const DELETE: Command =
    Command { access: Access::Write, keys: &[KeyArgs::One(1, KeyUse::Delete)], ..GROW };

pub(super) const COMMANDS: &[Command] = &[
    Command {
        name: "vadd",
        arity: -5,
        summary: "Adds an element to a vector set, or replaces its vector.",
        complexity: "O(log N)",
        handler: write::add,
        ..GROW
    },
    Command {
        name: "vcard",
        arity: 2,
        is_fast: true,
        summary: "Returns the number of elements in a vector set.",
        handler: read::count,
        ..READ
    },
    Command {
        name: "vdim",
        arity: 2,
        is_fast: true,
        summary: "Returns the number of dimensions of a vector set.",
        handler: read::dimensions,
        ..READ
    },
    Command {
        name: "vemb",
        arity: -3,
        is_fast: true,
        summary: "Returns the vector of an element, as precisely as it is stored.",
        complexity: "O(log N)",
        handler: read::embedding,
        ..READ
    },
    Command {
        name: "vgetattr",
        arity: 3,
        is_fast: true,
        summary: "Returns the attributes of an element of a vector set.",
        complexity: "O(log N)",
        handler: read::attributes,
        ..READ
    },
    Command {
        name: "vinfo",
        arity: 2,
        is_fast: true,
        summary: "Describes a vector set.",
        handler: read::describe,
        ..READ
    },
    Command {
        name: "vismember",
        arity: 3,
        since: "8.2.0",
        summary: "Returns whether a vector set has an element.",
        complexity: "O(log N)",
        handler: read::is_member,
        ..READ
    },
    Command {
        name: "vlinks",
        arity: -3,
        is_fast: true,
        summary: "Returns the neighbors of an element in each layer of the graph.",
        complexity: "O(log N)",
        handler: read::links,
        ..READ
    },
    Command {
        name: "vrandmember",
        arity: -2,
        summary: "Returns random elements of a vector set.",
        complexity: "O(M log M) for M elements",
        handler: read::sample,
        ..READ
    },
    Command {
        name: "vrange",
        arity: -4,
        since: "8.4.0",
        summary: "Returns the elements of a vector set in a range of names.",
        complexity: "O(log N + M) for M elements",
        handler: read::range,
        ..READ
    },
    Command {
        name: "vrem",
        arity: 3,
        summary: "Removes an element from a vector set.",
        complexity: "O(log N)",
        handler: write::remove,
        ..DELETE
    },
    Command {
        name: "vsetattr",
        arity: 4,
        is_fast: true,
        summary: "Sets or removes the attributes of an element of a vector set.",
        complexity: "O(log N)",
        handler: write::set_attributes,
        ..GROW
    },
    Command {
        name: "vsim",
        arity: -4,
        summary: "Returns the elements that are most similar to a vector or to an element.",
        complexity: "O(log N), or O(N) with TRUTH",
        handler: similar::similar,
        ..READ
    },
];
