//! `docs/reference/directives.md`, generated from the table of directives.

use holdfast::api::directives::why_owned;
use holdfast_directives::foreign::{FOREIGN, FOREIGN_EVENTS, Foreign, SUBSTITUTES};
use holdfast_directives::{Directive, Kind, TABLE, When};

use crate::files::{assert_fresh, page, read};

const INTRODUCTION: &str = "\
The node reads the `redis.conf` format. Set a directive in the file, on the command line
(`--name value`), or with `CONFIG SET`. Under the operator, use
[`spec.config`](../operations.md#set-redis-options). Its column says whether it takes a directive.
The defaults below are the node's own; the operator overrides some.

A size is a number of bytes, optionally with a unit: `kb`, `mb` and `gb` are powers of 1024, and
`k`, `m` and `g` are powers of 1000.

| Run time | Meaning |
|---|---|
| yes | `CONFIG SET` changes it. So does the file with `follow-config-file`, except for secrets. |
| `CONFIG SET` only | `CONFIG SET` changes it. A change in the file needs a restart. |
| protected | Only `CONFIG SET` changes it, if `enable-protected-configs` allows. |
| no | It is read only at startup. |

The configuration file also accepts these lines:

| Line | Meaning |
|---|---|
| `include PATH` | Reads another file. The path may contain wildcards. |
| `#holdfast-if-known NAME VALUE` | Sets a directive, unless this node version lacks it. |
| `user NAME RULE ...` | Defines an ACL user, with the rules of `ACL SETUSER`. |
| `rename-command NAME NEW` | Renames a command. An empty new name disables it. |

`spec.config` takes none of these.";

const COLUMNS: &str = "| Name | Alias | Type | Default | Run time | `spec.config` | Description |\n\
                       |---|---|---|---|---|---|---|\n";

fn code(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!("`{text}`") }
}

fn bounds(min: i64, max: i64) -> String {
    match (min <= -i64::from(i32::MAX), max >= i64::from(i32::MAX)) {
        (true, true) => String::new(),
        (false, true) => format!(" ≥ {min}"),
        (_, false) => format!(", {min} to {max}"),
    }
}

fn type_of(kind: Kind) -> String {
    match kind {
        Kind::YesNo => "`yes`, `no`".to_owned(),
        Kind::Number { min, max } => format!("integer{}", bounds(min, max)),
        Kind::Bytes { min: 0, max: i64::MAX } => "size".to_owned(),
        Kind::Bytes { min, max } => format!("size{}", bounds(min, max)),
        Kind::BytesOrPercent => "size or percentage".to_owned(),
        Kind::Octal => "octal".to_owned(),
        Kind::Word(keywords) => keywords
            .iter()
            .flat_map(|keyword| keyword.split('|'))
            .map(code)
            .collect::<Vec<_>>()
            .join(", "),
        Kind::Text | Kind::Checked(_) => "string".to_owned(),
    }
}

fn row(directive: &Directive) -> String {
    let Directive { name, alias, kind, default, when, doc, .. } = directive;
    let when = match when {
        When::Live => "yes",
        When::Asked => "`CONFIG SET` only",
        When::Protected => "protected",
        When::Start => "no",
    };
    let (alias, kind, default) = (code(alias), type_of(*kind), code(default));
    let in_spec = why_owned(name).map_or("yes".to_owned(), |why| format!("no: {why}"));
    format!("| `{name}` | {alias} | {kind} | {default} | {when} | {in_spec} | {doc} |\n")
}

fn foreign_sections() -> String {
    let directives = FOREIGN.iter().enumerate().map(|(index, Foreign { names, only, why })| {
        let why = if index > 0 && FOREIGN[index - 1].why == *why { "as above" } else { *why };
        let only = only.map_or("any".to_owned(), |value| format!("only `{value:?}`"));
        format!("| `{}` | {only} | {why} |\n", names.replace(' ', "`, `"))
    });
    let values = SUBSTITUTES.iter().map(|(name, value, used)| {
        format!("| `{}` | `{value}` | `{used}` |\n", TABLE[*name as usize].name)
    });
    format!(
        "## Other directives of Redis and Valkey\n\n\
         These have no effect either, and `CONFIG GET` and `spec.config` lack them. A value\n\
         that would be unsafe to ignore is refused.\n\n\
         | Names | Accepted values | Reason |\n|---|---|---|\n{}\n\
         ## Substituted values\n\n\
         The node logs a warning and uses the nearest value. `spec.config` does not take these.\n\n\
         | Name | Value | Used instead |\n|---|---|---|\n{}\
         | `list-max-listpack-size` | below `-5` | `-5` |\n\
         | `notify-keyspace-events` | the classes `{FOREIGN_EVENTS}` | the remaining classes |\n",
        directives.collect::<String>(),
        values.collect::<String>()
    )
}

fn document() -> String {
    let mut directives: Vec<&Directive> = TABLE.iter().collect();
    directives.sort_by_key(|directive| directive.name);
    let rows = |ignored: bool| -> String {
        let is_wanted = |directive: &&Directive| directive.why_ignored().is_some() == ignored;
        directives.iter().copied().filter(is_wanted).map(row).collect()
    };
    format!(
        "{}\n## Directives\n\n{COLUMNS}{}\n## Ignored directives\n\n\
         These are accepted so that an existing configuration loads. They have no effect, and\n\
         the node logs one line for each that is set.\n\n{COLUMNS}{}\n{}",
        page("Node directives", "the table of directives", INTRODUCTION),
        rows(false),
        rows(true),
        foreign_sections()
    )
}

#[test]
fn the_page_of_directives_is_fresh() {
    assert_fresh("docs/reference/directives.md", &document());
}

/// A node that does not know a line of the shared file would not start again.
#[test]
fn every_directive_is_owned_or_known_to_the_previous_release() {
    let released = read("tests/compat/release/0.4.0/directives.txt");
    let is_known = |name: &str| released.lines().any(|line| line.split(' ').next() == Some(name));
    let names = TABLE.iter().map(|directive| directive.name);
    let new: Vec<_> = names.filter(|name| why_owned(name).is_none() && !is_known(name)).collect();
    assert!(new.is_empty(), "own {new:?}, or write them behind IF_KNOWN and exempt them here");
}
