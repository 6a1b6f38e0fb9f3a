//! Time series: the TS.* commands of Redis 8.8.
//!
//! ```text
//!   write, links         read, select (filter)     commands
//!        |                 |  query -> rows        range queries
//!      series -- rule -- aggregate                 the value, and its compaction rules
//!        |
//!      samples -- chunk -- coder -- bits           storage
//!        |          |
//!       rdb      gorilla                           its form on disk
//! ```

mod aggregate;
mod bits;
mod chunk;
mod coder;
mod copies;
mod filter;
mod gorilla;
mod links;
mod options;
mod query;
mod rdb;
mod read;
mod replies;
mod rows;
mod rule;
mod samples;
mod select;
mod series;
mod write;

use crate::command::{Access, Command, KeyArgs, KeyUse};
use crate::object::{DataType, Module};
pub use copies::{Links, RuleDefinition};
pub use select::{GroupMember, reduce_groups};

pub(crate) static TYPE: DataType = DataType {
    name: "TSDB-TYPE",
    encoding: "raw",
    category: "@timeseries",
    module: Some(Module::TIME_SERIES),
    formats: &[rdb::FORMAT],
    commands: COMMANDS,
    manual: include_str!("time_series/manual.txt"),
    arrived: Some(links::arrived),
};

/// May read the source or the destinations of its key.
const READ: Command = Command { arity: -2, uses_other_keys: true, ..Command::READ };

/// May write to the destinations of its key.
const ADD: Command = Command {
    uses_other_keys: true,
    complexity: "O(R) for the latest sample of a series with R rules. An earlier sample costs a \
                 chunk, and a bucket for each rule.",
    ..Command::GROW
};

const INCREMENT: Command = Command { arity: -3, handler: write::increment, ..ADD };

const RULE: Command = Command {
    access: Access::Write,
    is_fast: true,
    keys: &[KeyArgs::One(1, KeyUse::Update), KeyArgs::One(2, KeyUse::Update)],
    ..READ
};

const RANGE: Command = Command {
    arity: -4,
    complexity: "O(log(C) + N) for C chunks and N samples in the range",
    handler: read::range,
    ..READ
};

const SELECT: Command =
    Command { keys: &[], complexity: "O(S) for S series that match a filter with a value", ..READ };

const SELECT_RANGE: Command = Command {
    arity: -4,
    complexity: "O(S + N) for S series that match a filter with a value, and N samples",
    handler: select::range,
    ..SELECT
};

const COMMANDS: &[Command] = &[
    Command {
        name: "ts.create",
        arity: -2,
        is_fast: true,
        summary: "Creates an empty time series.",
        handler: write::create,
        ..Command::GROW
    },
    Command {
        name: "ts.alter",
        arity: -2,
        summary: "Changes the settings or the labels of a time series.",
        handler: write::alter,
        ..Command::GROW
    },
    Command {
        name: "ts.add",
        arity: -4,
        summary: "Adds a sample to a time series, which is created if needed.",
        handler: write::add,
        ..ADD
    },
    Command {
        name: "ts.madd",
        arity: -4,
        keys: &[KeyArgs::Range(1, -1, 3, KeyUse::Update)],
        summary: "Adds samples to existing time series.",
        complexity: "That of TS.ADD for each sample",
        handler: write::add_many,
        ..ADD
    },
    Command {
        name: "ts.incrby",
        summary: "Stores the latest value of a time series plus a number.",
        ..INCREMENT
    },
    Command {
        name: "ts.decrby",
        summary: "Stores the latest value of a time series minus a number.",
        ..INCREMENT
    },
    Command {
        name: "ts.del",
        arity: 4,
        access: Access::Write,
        keys: &[KeyArgs::One(1, KeyUse::Delete)],
        since: "1.6.0",
        summary: "Removes the samples between two times.",
        complexity: "O(C) for C chunks in the range, and up to three buckets for each rule",
        handler: write::delete,
        ..ADD
    },
    Command {
        name: "ts.createrule",
        arity: -5,
        summary: "Starts to aggregate the new samples of one time series into another.",
        // The destination shows the samples of the source.
        keys: &[KeyArgs::One(1, KeyUse::ReadWrite), KeyArgs::One(2, KeyUse::Update)],
        handler: links::create_rule,
        ..RULE
    },
    Command {
        name: "ts.deleterule",
        arity: 3,
        summary: "Stops aggregating one time series into another.",
        handler: links::delete_rule,
        ..RULE
    },
    Command {
        name: "ts.get",
        is_fast: true,
        summary: "Returns the latest sample of a time series.",
        handler: read::get,
        ..READ
    },
    Command {
        name: "ts.info",
        is_fast: true,
        summary: "Returns the settings, labels, rules and size of a time series.",
        handler: read::describe,
        ..READ
    },
    Command {
        name: "ts.range",
        summary: "Returns the samples or buckets between two times, oldest first.",
        ..RANGE
    },
    Command {
        name: "ts.revrange",
        since: "1.4.0",
        summary: "Returns the samples or buckets between two times, newest first.",
        ..RANGE
    },
    Command {
        name: "ts.queryindex",
        summary: "Returns the keys of the time series whose labels match.",
        handler: select::query_index,
        ..SELECT
    },
    Command {
        name: "ts.mget",
        arity: -3,
        summary: "Returns the latest sample of each time series whose labels match.",
        handler: select::get,
        ..SELECT
    },
    Command {
        name: "ts.mrange",
        summary: "Returns a range of each time series whose labels match, oldest first.",
        ..SELECT_RANGE
    },
    Command {
        name: "ts.mrevrange",
        since: "1.4.0",
        summary: "Returns a range of each time series whose labels match, newest first.",
        ..SELECT_RANGE
    },
];

#[cfg(test)]
mod tests;
