//! The table of the FT.* commands.

use holdfast_types::Error;

use super::definitions::Mode::{Idempotent, Strict};
use super::definitions::{
    add_alias, alter, create, delete_alias, drop_index, dump_dictionary, dump_synonyms,
    edit_dictionary, list, update_alias, update_synonyms,
};
use super::search::{Planner, explain, get, profile, search, tag_values};
use super::{Action, Request, aggregate, cursor, hybrid, spelling, statistics};

/// What the node's command table needs to know of a command.
#[derive(Debug, Clone, Copy)]
pub struct CommandInfo {
    /// In lower case.
    pub name: &'static str,
    /// The number of arguments, including the name. A negative value is a minimum.
    pub arity: i32,
    /// It changes the definitions.
    pub is_write: bool,
    /// It is refused above `maxmemory`.
    pub grows: bool,
    /// The version of RediSearch or Redis that introduced it.
    pub since: &'static str,
    /// One sentence.
    pub summary: &'static str,
    /// Time complexity.
    pub complexity: &'static str,
    pub(super) plan: Plan,
}

type Plan = fn(&mut Request<'_>) -> Result<Action, Error>;

const MATCHES: &str = "O(N) where N is the number of documents that match";
const SCAN: &str = "O(N) in the background, where N is the number of keys";
const DELETION: &str = "O(1), or O(N) where N is the number of documents that are deleted";
const ENTRY: &str = "O(N) where N is the number of terms";
const LOGGED: &str = "The name that Redis 8 logs for the command without the first underscore.";

/// Every FT.* command except FT.CONFIG and FT.DEL, which are the node's.
#[rustfmt::skip]
pub static COMMANDS: &[CommandInfo] = &[
    read("ft.search", -3, "1.0.0", MATCHES, |it| on_index(it, search))
        .about("Returns the documents that match a query."),
    read("ft.aggregate", -3, "1.1.0", MATCHES, |it| on_index(it, aggregate::plan))
        .about("Groups, computes, sorts and filters the documents that match a query."),
    read("ft.hybrid", -7, "8.4.0", MATCHES, |it| on_index(it, hybrid::plan))
        .about("Combines the rankings of a text query and a vector query."),
    read("ft.cursor", -4, "1.1.0", "O(N) where N is the number of rows", cursor)
        .about("Reads the next rows of a cursor, or deletes it."),
    read("ft.profile", -5, "2.2.0", MATCHES, |it| on_index(it, profile))
        .about("Runs a query, and reports its time and each shard's rows."),
    read("ft.explain", -3, "1.0.0", "O(1)", |it| explain(it, false))
        .about("Returns how a query is parsed."),
    read("ft.explaincli", -3, "1.0.0", "O(1)", |it| explain(it, true))
        .about("Returns how a query is parsed, as a list of lines."),
    read("ft.info", -2, "1.0.0", "O(1)", |it| on_index(it, statistics::plan))
        .about("Returns the definition and the statistics of an index."),
    read("ft._list", 1, "2.0.0", "O(N) where N is the number of indexes", list)
        .about("Returns the names of the indexes."),
    read("ft.tagvals", 3, "1.0.0", ENTRY, |it| on_index(it, tag_values))
        .about("Returns the distinct values of a tag field."),
    read("ft.spellcheck", -3, "1.4.0", ENTRY, |it| on_index(it, spelling::plan))
        .about("Suggests corrections for the terms of a query."),
    read("ft.get", 3, "1.0.0", "O(1)", |it| get(it, false))
        .about("Returns the fields of an indexed document."),
    read("ft.mget", -3, "1.0.0", MATCHES, |it| get(it, true))
        .about("Returns the fields of indexed documents."),
    read("ft.syndump", 2, "1.2.0", ENTRY, dump_synonyms)
        .about("Returns the synonym groups of each term."),
    read("ft.dictdump", 2, "1.4.0", ENTRY, dump_dictionary)
        .about("Returns the terms of a dictionary."),
    grow("ft.create", -5, "1.0.0", SCAN, |it| create(it, Strict))
        .about("Creates an index."),
    grow("ft._createifnx", -5, "2.0.0", SCAN, |it| create(it, Idempotent))
        .about("Creates an index unless it exists."),
    grow("ft.alter", -6, "1.0.0", SCAN, |it| alter(it, Strict))
        .about("Adds fields to an index."),
    grow("ft._alterifnx", -6, "2.0.0", SCAN, |it| alter(it, Idempotent))
        .about("Adds fields to an index unless it has them."),
    write("ft.dropindex", -2, "2.0.0", DELETION, |it| drop_index(it, Strict, false))
        .about("Drops an index, and optionally deletes its documents."),
    write("ft._dropindexifx", -2, "2.0.0", DELETION, |it| drop_index(it, Idempotent, false))
        .about("Drops an index if it exists."),
    write("ft.drop", -2, "1.0.0", DELETION, |it| drop_index(it, Strict, true))
        .about("Drops an index and deletes its documents."),
    write("ft._dropifx", -2, "2.0.0", DELETION, |it| drop_index(it, Idempotent, true))
        .about("Drops an index and deletes its documents, if it exists."),
    grow("ft.aliasadd", 3, "1.0.0", "O(1)", |it| add_alias(it, Strict))
        .about("Adds an alias for an index."),
    grow("ft._aliasaddifnx", 3, "2.0.0", "O(1)", |it| add_alias(it, Idempotent))
        .about("Adds an alias unless it exists."),
    grow("ft.aliasupdate", 3, "1.0.0", "O(1)", update_alias)
        .about("Adds an alias, or moves it to another index."),
    write("ft.aliasdel", 2, "1.0.0", "O(1)", |it| delete_alias(it, Strict))
        .about("Removes an alias."),
    write("ft._aliasdelifx", 2, "2.0.0", "O(1)", |it| delete_alias(it, Idempotent))
        .about("Removes an alias if it exists."),
    grow("ft.synupdate", -4, "1.2.0", ENTRY, update_synonyms)
        .about("Adds terms to a synonym group."),
    grow("ft.dictadd", -3, "1.4.0", ENTRY, |it| edit_dictionary(it, true))
        .about("Adds terms to a dictionary."),
    write("ft.dictdel", -3, "1.4.0", ENTRY, |it| edit_dictionary(it, false))
        .about("Removes terms from a dictionary."),
    grow("_ft._aliasaddifnx", 3, "2.0.0", "O(1)", |it| add_alias(it, Idempotent))
        .about(LOGGED),
    write("_ft._aliasdelifx", 2, "2.0.0", "O(1)", |it| delete_alias(it, Idempotent))
        .about(LOGGED),
    grow("_ft._alterifnx", -6, "2.0.0", SCAN, |it| alter(it, Idempotent))
        .about(LOGGED),
    grow("_ft._createifnx", -5, "2.0.0", SCAN, |it| create(it, Idempotent))
        .about(LOGGED),
    write("_ft._dropifx", -2, "2.0.0", DELETION, |it| drop_index(it, Idempotent, true))
        .about(LOGGED),
    write("_ft._dropindexifx", -2, "2.0.0", DELETION, |it| drop_index(it, Idempotent, false))
        .about(LOGGED),
    grow("_ft.aliasupdate", 3, "1.0.0", "O(1)", update_alias)
        .about(LOGGED),
    grow("_ft.dictadd", -3, "1.4.0", ENTRY, |it| edit_dictionary(it, true))
        .about(LOGGED),
    write("_ft.dictdel", -3, "1.4.0", ENTRY, |it| edit_dictionary(it, false))
        .about(LOGGED),
    grow("_ft.synupdate", -4, "1.2.0", ENTRY, update_synonyms)
        .about(LOGGED),
];

type Text = &'static str;

impl CommandInfo {
    const fn about(self, summary: Text) -> Self {
        Self { summary, ..self }
    }
}

const fn read(name: Text, arity: i32, since: Text, complexity: Text, plan: Plan) -> CommandInfo {
    CommandInfo { name, arity, is_write: false, grows: false, since, summary: "", complexity, plan }
}

const fn write(name: Text, arity: i32, since: Text, complexity: Text, plan: Plan) -> CommandInfo {
    CommandInfo { is_write: true, ..read(name, arity, since, complexity, plan) }
}

const fn grow(name: Text, arity: i32, since: Text, complexity: Text, plan: Plan) -> CommandInfo {
    CommandInfo { grows: true, ..write(name, arity, since, complexity, plan) }
}

fn on_index(request: &mut Request<'_>, plan: Planner) -> Result<Action, Error> {
    let target = request.target()?;
    plan(request, target)
}
