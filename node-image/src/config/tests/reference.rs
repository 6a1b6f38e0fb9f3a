//! Generates `docs/reference/directives.md` from the table, and checks that it is up to date.

use crate::config::{Directive, Kind, TABLE, When};

const PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/directives.md");

const UPDATE: &str = "UPDATE_EXPECT=1 cargo test -p holdfast-node --lib reference";

const INTRODUCTION: &str = "\
# Node directives

The node reads the `redis.conf` format. Set a directive in the file, on the command line
(`--name value`), or with `CONFIG SET`. Under the operator, use `spec.config`, which accepts
[a subset](../operations.md#set-redis-options).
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
| `user NAME RULE ...` | Defines an ACL user, with the rules of `ACL SETUSER`. |
| `rename-command NAME NEW` | Renames a command. An empty new name disables it. |
";

const COLUMNS: &str =
    "| Name | Alias | Type | Default | Run time | Description |\n|---|---|---|---|---|---|\n";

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
        Kind::Word(words) => {
            words.iter().flat_map(|word| word.split('|')).map(code).collect::<Vec<_>>().join(", ")
        }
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
    format!("| `{name}` | {alias} | {kind} | {default} | {when} | {doc} |\n")
}

fn document() -> String {
    let mut directives: Vec<&Directive> = TABLE.iter().collect();
    directives.sort_by_key(|directive| directive.name);
    let rows = |ignored: bool| -> String {
        let is_wanted = |directive: &&Directive| directive.doc.starts_with("Ignored") == ignored;
        directives.iter().copied().filter(is_wanted).map(row).collect()
    };
    format!(
        "<!-- Generated from the table of directives. Do not edit; run\n     {UPDATE} -->\n\n\
         {INTRODUCTION}\n## Directives\n\n{COLUMNS}{}\n## Ignored directives\n\n\
         These are accepted so that an existing Redis configuration loads. They have no effect.\n\n\
         {COLUMNS}{}",
        rows(false),
        rows(true)
    )
}

#[test]
fn the_page_of_directives_is_fresh() {
    let fresh = document();
    if std::env::var_os("UPDATE_EXPECT").is_some() {
        std::fs::write(PATH, &fresh).unwrap();
    }
    let kept = std::fs::read_to_string(PATH).unwrap_or_default();
    assert!(kept == fresh, "docs/reference/directives.md is stale; run: {UPDATE}");
}
