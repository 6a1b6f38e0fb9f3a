//! Tests of the manual, and the generator of `docs/reference/commands.md`.

use super::*;
use crate::commands::table;
use crate::engine::acl::commands::full_name;

/// Containers and their subcommands, in the order of the table.
fn everything() -> impl Iterator<Item = &'static Command> {
    table::all().iter().flat_map(|c| std::iter::once(*c).chain(c.subcommands))
}

#[test]
fn every_page_can_be_read() {
    let mut wrong = Vec::new();
    let pages = read(|complaint| wrong.push(complaint));
    assert!(wrong.is_empty(), "{wrong:#?}");
    assert!(pages.len() > 350);
}

#[test]
fn every_command_has_a_page_and_every_page_a_command_or_a_reason() {
    let commands: Vec<String> = everything().map(full_name).collect();
    let lacking: Vec<_> =
        commands.iter().filter(|name| !PAGES.contains_key(name.as_str())).collect();
    assert!(lacking.is_empty(), "commands without a page in manual.txt: {lacking:?}");
    for (name, page) in PAGES.iter() {
        let is_here = commands.iter().any(|command| command == name);
        assert!(is_here != page.missing.is_some(), "{name}: here {is_here}, {:?}", page.missing);
    }
}

#[test]
fn the_fewest_arguments_of_a_page_are_those_of_the_arity() {
    fn fewest(arguments: &[Argument]) -> i32 {
        arguments
            .iter()
            .filter(|argument| !argument.optional)
            .map(|argument| {
                let token = i32::from(argument.token.is_some());
                let core = match argument.kind {
                    syntax::Kind::Token => 0,
                    syntax::Kind::Block => fewest(&argument.parts),
                    syntax::Kind::OneOf => argument
                        .parts
                        .iter()
                        .map(|part| fewest(std::slice::from_ref(part)))
                        .min()
                        .unwrap_or(0),
                    _ => 1,
                };
                token + core
            })
            .sum()
    }
    // An arity cannot express their syntax. Redis' own manual and arity differ there too.
    const LOOSE: &[&str] = &["client|kill", "command|getkeys", "command|getkeysandflags"];
    for command in everything() {
        let name = full_name(command);
        if LOOSE.contains(&name.as_str()) || !command.subcommands.is_empty() {
            continue;
        }
        let name_args = 1 + i32::from(!command.container.is_empty());
        let reported = name_args + fewest(&page(command).arguments);
        // A request with fewer arguments than documented may pass the arity check and fail later.
        let fits =
            if command.arity > 0 { reported == command.arity } else { reported >= -command.arity };
        assert!(fits, "{name}: {reported} words, arity {}", command.arity);
    }
}

#[test]
fn the_table_of_commands_in_the_docs_is_fresh() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/commands.md");
    let fresh = document();
    if std::env::var_os("UPDATE_EXPECT").is_some() {
        std::fs::write(path, &fresh).unwrap();
    }
    let kept = std::fs::read_to_string(path).unwrap_or_default();
    let hint = "run: UPDATE_EXPECT=1 cargo test -p holdfast-node --lib manual";
    assert!(kept == fresh, "docs/reference/commands.md is stale; {hint}");
}

const INTRODUCTION: &str = "\
They are the union of the commands and options of Redis 8.8 and Valkey 9.1, except for the
[unsupported](#unsupported) ones, and a few of Redis 8.10. *Since* is the version of the
server or module that introduced a command.

**Differs** marks a known difference from either server. In addition:

- Where the servers word an error differently, the node uses one of their texts or Redis 7.0's.
- `XGROUP` stores `ENTRIESREAD` as given, like Valkey. Redis 8.8 caps it at `entries-added`.
- `RESTORE` refuses a payload with a checksum of zero, like Valkey.
- Coordinates may be printed with more digits. They parse to the same numbers.
- Keyspace notifications lack some [classes that Redis 8 added](directives.md#substituted-values).

**Internal** marks a command that only Holdfast's own programs use. It is not covered by the
compatibility promise, and can change or disappear in any release.
";

/// One line of the table.
fn row(name: &str, since: &str, page: &Page, sentence: &str) -> String {
    let since = if name.starts_with("holdfast") { "–" } else { since };
    let arguments = syntax::shown(&page.arguments);
    let asked = format!("{} {arguments}", name.to_uppercase().replace('|', " "));
    let note = page.differs.map_or_default(|how| format!(" **Differs:** {how}"));
    let asked = asked.trim_end().replace('|', "\\|");
    let mark = if name.starts_with("holdfast|") { "**Internal.** " } else { "" };
    format!("| `{asked}` | {since} | {mark}{sentence}{note} |\n")
}

fn document() -> String {
    let mut groups: Vec<(&str, Vec<(String, String)>)> = Vec::new();
    let mut add = |group: &'static str, name: String, row: String| match groups
        .iter_mut()
        .find(|(known, _)| *known == group)
    {
        Some((_, rows)) => rows.push((name, row)),
        None => groups.push((group, vec![(name, row)])),
    };
    for command in everything() {
        let name = full_name(command);
        let line = row(&name, command.since, page(command), command.summary);
        add(family(command), name, line);
    }
    let subcommands = everything().filter(|c| !c.container.is_empty()).count();
    let mut text = format!(
        "<!-- Generated from the command table and manual.txt. Do not edit; run\n     \
         UPDATE_EXPECT=1 cargo test -p holdfast-node --lib manual -->\n\n\
         # Commands\n\n\
         The node implements {} commands and {subcommands} subcommands.\n{INTRODUCTION}",
        table::all().len()
    );
    groups.sort_by_key(|(group, _)| *group);
    for (group, mut rows) in groups {
        rows.sort();
        text.push_str(&heading(group));
        text.extend(rows.into_iter().map(|(_, row)| row));
    }
    text.push_str("\n## Unsupported\n\n| Commands | Reason or alternative |\n|---|---|\n");
    for (names, why) in crate::engine::acl::absent::COMMANDS {
        let names = names.to_uppercase().replace(' ', "`, `").replace('|', " ");
        text.push_str(&format!("| `{names}` | {why} |\n"));
    }
    text
}

fn heading(name: &str) -> String {
    let columns = "| Command | Since | Description |\n|---|---|---|";
    format!("\n## {name}\n\n{columns}\n")
}
