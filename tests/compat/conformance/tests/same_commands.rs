//! The command table and the manual against those of Debian's redis-server 7.0, and of Valkey 9.1
//! for the commands that came later and for the arguments of all.
//!
//! Every command that both have must have the same arity, flags, ACL categories, keys, hints and
//! arguments; what differs on purpose is named below with the reason. A command that a peer has and
//! we have not must be in the manual with the reason.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test ends by it")]

use std::collections::{BTreeMap, BTreeSet};

use holdfast_conformance::peers::{Dialect, Server};
use holdfast_conformance::{Reply, Speaker};

/// Facts of commands by a name such as `set flags`.
type Facts = BTreeMap<String, String>;

/// What differs, and why that is right.
const ON_PURPOSE: &[(&str, &str)] = &[
    ("debug", "its subcommands are in the table here, and not there"),
    ("migrate flags", "keys travel while other clients are served: not in MULTI, not in scripts"),
    ("wait flags", "it makes its client wait"),
    ("wait categories", "it makes its client wait, and belongs to the generic group"),
    ("zrank arity", "WITHSCORE came with 7.2"),
    ("zrevrank arity", "WITHSCORE came with 7.2"),
    ("bitcount arguments", "the end is optional since Valkey 8.0"),
    ("cluster|replicate arity", "NO ONE came with Valkey 9.0"),
    ("xread kind of history", "MAXCOUNT and MAXSIZE came with 8.10"),
    ("xreadgroup kind of history", "MAXCOUNT and MAXSIZE came with 8.10"),
];

/// The same for what came after Redis 7.0.
const LATER_ON_PURPOSE: &[(&str, &str)] = &[
    ("waitaof flags", "it makes its client wait, also in a script"),
    ("waitaof categories", "it belongs to the generic group, like WAIT"),
    ("cluster|getslotmigrations flags", "it only tells, and needs no rights of an administrator"),
    ("cluster|getslotmigrations categories", "the same"),
    ("cluster|migrateslots arity", "fewer words are no order"),
    ("cluster|myshardid flags", "like MYID"),
    ("cluster|flushslot categories", "it belongs to the cluster group"),
];

/// Options of Valkey that the node does not describe.
const TOKENS_ON_PURPOSE: &[(&str, &str)] =
    &[("shutdown arguments", "SAFE and FAILOVER: a primary switches over in any case")];

/// The words that a command knows, from its arguments as [`shown`].
fn tokens_of(arguments: &str) -> BTreeSet<&str> {
    let mut tokens = arguments.split([' ', ']']);
    let mut found = BTreeSet::new();
    while let Some(token) = tokens.next() {
        if token == "token" {
            found.extend(tokens.next());
        }
    }
    found
}

/// The commands that `docs/reference/commands.md` lists as unsupported.
fn is_listed_as_absent(command: &str) -> bool {
    let mut all = holdfast_node::engine::acl::absent::COMMANDS.iter();
    all.any(|(names, _)| names.split(' ').any(|name| name == command))
}

fn text(reply: &Reply) -> String {
    let head = String::from_utf8_lossy(&reply.head);
    match head.split_once("\r\n") {
        Some((_, payload)) if head.starts_with('$') => payload.trim_end().to_owned(),
        _ => head.get(1..).unwrap_or_default().trim_end().to_owned(),
    }
}

/// Everything that a reply says, elements of sets in an order of their own.
fn shown(reply: &Reply) -> String {
    if reply.elements.is_empty() {
        return text(reply);
    }
    let mut parts: Vec<String> = reply.elements.iter().map(shown).collect();
    if reply.head.first() == Some(&b'~') {
        parts.sort();
    }
    format!("[{}]", parts.join(" "))
}

/// The kinds of a reply: that both speak the same protocol of COMMAND.
fn kinds(reply: &Reply) -> String {
    let kind = reply.head.first().map_or(' ', |kind| char::from(*kind));
    let parts: Vec<String> = reply.elements.iter().take(1).map(kinds).collect();
    format!("{kind}{}", parts.join(""))
}

fn add_table(command: &Reply, facts: &mut Facts) {
    const FIELDS: &[(usize, &str)] = &[
        (1, "arity"),
        (2, "flags"),
        (3, "first key"),
        (4, "last key"),
        (5, "key step"),
        (6, "categories"),
        (7, "hints"),
    ];
    let name = text(&command.elements[0]);
    for (at, field) in FIELDS {
        let mut shown = shown(&command.elements[*at]);
        if *at == 7 {
            let mut hints: Vec<String> = command.elements[*at].elements.iter().map(text).collect();
            hints.sort();
            shown = hints.join(" ");
        }
        facts.insert(format!("{name} {field}"), shown);
        facts.insert(format!("{name} kind of {field}"), kinds(&command.elements[*at]));
    }
    let keys: Vec<String> = command.elements[8].elements.iter().map(key_spec).collect();
    facts.insert(format!("{name} keys"), keys.join(" "));
    for sub in &command.elements[9].elements {
        add_table(sub, facts);
    }
}

/// A key specification without its notes, which are sentences.
fn key_spec(spec: &Reply) -> String {
    let fields = spec.elements.chunks(2).filter(|pair| text(&pair[0]) != "notes");
    fields
        .map(|pair| format!("{}={}", text(&pair[0]), shown(&pair[1])))
        .collect::<Vec<_>>()
        .join(",")
}

fn field<'a>(map: &'a Reply, name: &str) -> Option<&'a Reply> {
    map.elements.chunks(2).find(|pair| text(&pair[0]) == name).map(|pair| &pair[1])
}

fn add_docs(name: &str, docs: &Reply, facts: &mut Facts) {
    for wanted in ["arguments", "since", "group", "deprecated_since", "doc_flags"] {
        let said = field(docs, wanted);
        let said = said.map_or_else(String::new, |said| format!("{} {}", kinds(said), shown(said)));
        facts.insert(format!("{name} {wanted}"), said);
    }
    let history = field(docs, "history").map_or_else(String::new, kinds);
    facts.insert(format!("{name} kind of history"), history);
    for pair in field(docs, "subcommands").map_or_default(|subs| subs.elements.as_slice()).chunks(2)
    {
        add_docs(&text(&pair[0]), &pair[1], facts);
    }
}

fn facts_of(port: u16) -> Facts {
    let mut speaker = Speaker::connect(port).expect("the server accepts");
    speaker.say(&["HELLO", "3"]).expect("HELLO is answered");
    let mut facts = Facts::new();
    for command in speaker.say(&["COMMAND"]).expect("COMMAND is answered").elements {
        add_table(&command, &mut facts);
    }
    let docs = speaker.say(&["COMMAND", "DOCS"]).expect("COMMAND DOCS is answered");
    for pair in docs.elements.chunks(2) {
        add_docs(&text(&pair[0]), &pair[1], &mut facts);
    }
    facts
}

#[test]
#[ignore = "needs Redis 7.0"]
fn commands_are_described_as_redis_describes_them() {
    let program = std::path::Path::new(env!("CARGO_BIN_EXE_conformance-node"));
    let peer = Dialect::Redis7.start(&[]);
    let ours = Server::start(program, Dialect::Redis7.our_arguments());
    let (ours, theirs) = (facts_of(ours.port()), facts_of(peer.port()));
    let mut found = Vec::new();
    let mut shared = 0;
    for (name, expected) in &theirs {
        let Some(said) = ours.get(name) else { continue };
        shared += 1;
        let on_purpose = ON_PURPOSE.iter().any(|(excused, _)| {
            name == excused || *excused == name.split(' ').next().unwrap_or_default()
        });
        // Later releases added options, and allow blocking commands in scripts.
        let (known, needed) = (tokens_of(said), tokens_of(expected));
        let is_newer = known.len() > needed.len() && known.is_superset(&needed)
            || said.starts_with("[blocking") && *said == expected.replace(" noscript", "");
        if said != expected && !on_purpose && !is_newer {
            found.push(format!("{name}\n  ours {said}\n  peer {expected}"));
        }
    }
    println!("{shared} facts compared");
    assert!(shared > 3000, "only {shared} facts are shared");
    assert!(found.is_empty(), "{} differ\n{}", found.len(), found.join("\n"));
}

/// Valkey names each argument a second time, for people; Redis 7.0 does not, and neither do we.
fn without_display_text(said: &str) -> String {
    let mut kept = Vec::new();
    let mut tokens = said.split(' ');
    while let Some(token) = tokens.next() {
        if token == "display_text" {
            // What closes the argument's list stands behind the name that goes.
            let name = tokens.next().unwrap_or_default();
            let closing = name.trim_start_matches(|letter| letter != ']');
            if let Some(last) = kept.last_mut() {
                *last = format!("{last}{closing}");
            }
        } else {
            kept.push(token.to_owned());
        }
    }
    kept.join(" ")
}

#[test]
#[ignore = "needs Redis 7.0 and Valkey 9"]
fn later_commands_are_described_as_valkey_describes_them() {
    let program = std::path::Path::new(env!("CARGO_BIN_EXE_conformance-node"));
    let (redis, valkey) = (Dialect::Redis7.start(&[]), Dialect::Valkey9.start(&[]));
    let ours = Server::start(program, &[]);
    let (ours, redis) = (facts_of(ours.port()), facts_of(redis.port()));
    let mut found = Vec::new();
    for (name, expected) in facts_of(valkey.port()) {
        let expected = without_display_text(&expected);
        let (command, fact) = name.split_once(' ').unwrap_or((&name, ""));
        let arity = format!("{command} arity");
        if !ours.contains_key(&arity) {
            assert!(is_listed_as_absent(command), "{command} is missing");
            continue;
        }
        // What older commands are is Redis' word, but for options that came later.
        let (differs, excuses) = if redis.contains_key(&arity) {
            let known = ours.get(&name).map_or_default(|said| tokens_of(said));
            let misses = fact == "arguments" && !tokens_of(&expected).is_subset(&known);
            (misses, TOKENS_ON_PURPOSE)
        } else {
            let is_compared =
                ["arity", "flags", "categories", "arguments", "since"].contains(&fact);
            (is_compared && ours.get(&name) != Some(&expected), LATER_ON_PURPOSE)
        };
        if differs && !excuses.iter().any(|(excused, _)| *excused == name) {
            found.push(format!("{name}\n  ours {:?}\n  peer {expected}", ours.get(&name)));
        }
    }
    assert!(found.is_empty(), "{} differ\n{}", found.len(), found.join("\n"));
}

#[test]
#[ignore = "needs Redis 8.8"]
fn every_command_and_option_of_redis_8_exists_or_is_listed_as_unsupported() {
    let program = std::path::Path::new(env!("CARGO_BIN_EXE_conformance-node"));
    let (ours, peer) = (Server::start(program, &[]), Dialect::Redis8.start(&[]));
    let (ours, mut missing) = (facts_of(ours.port()), Vec::new());
    for (name, expected) in facts_of(peer.port()) {
        let Some(command) = name.strip_suffix(" arguments") else { continue };
        // Redis names the commands of vector sets in upper case.
        let is_covered = match ours.get(&name.to_lowercase()) {
            Some(said) => tokens_of(&expected).is_subset(&tokens_of(said)),
            None => is_listed_as_absent(&command.to_lowercase()),
        };
        missing.extend((!is_covered).then_some(name));
    }
    assert_eq!(missing, [""; 0]);
}
