//! Keeps coined words out of declarations. docs/development/style.md has the terms to use.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use proc_macro2::{Delimiter, Spacing, TokenStream, TokenTree};

use crate::sources::tracked;

const COINED: &str = "\
    anew bag bags buried bury condemn condemned condemning door doors fate gentle gently \
    graveyard handover heir heirs keeper lame life machine machines mend mended mends patience \
    piece pieces pulse ration reign reigns shelf shelves stranger strangers tell tells told wish \
    wished wishes word words";

/// Also coined, but ordinary English in a sentence, such as a test's name.
const AMBIGUOUS: &str = "cut cuts lead leads leave look looks order orders place places";

/// Both lists, and whether a word is ambiguous.
static TERMS: LazyLock<BTreeMap<&str, bool>> = LazyLock::new(|| {
    let ambiguous = AMBIGUOUS.split(' ').map(|term| (term, true));
    COINED.split(' ').map(|term| (term, false)).chain(ambiguous).collect()
});

/// A name with this many parts is a sentence.
const SENTENCE_PARTS: usize = 5;

/// Compounds in which those words have their ordinary meaning.
const ORDINARY: &str = "\
    any_order cut_off cut_over cut_torn in_order in_place is_cut leave_ms leave_numbers leave_out \
    leave_set let_leave look_ahead look_up may_leave order_ports own_order sort_order \
    state_machine stop_words to_leave";

/// Words that are ordinary in the files whose path contains one of these texts.
const ORDINARY_IN: [(&str, &str); 4] = [
    // To sever a link, or to truncate bytes.
    (
        "cut cuts",
        "tests/ /tests.rs cluster/src/ wire/ /server/ /links.rs /check.rs clients/memory/ \
         /receive.rs /bits.rs /crc64.rs /listpack.rs /tree.rs api_store/",
    ),
    // To depart.
    ("leave", "/manual_failover.rs /pubsub.rs /tracking.rs /fast_path.rs"),
    // A sequence.
    (
        "order",
        "store/ wire/ /kinds.rs commands/cluster /cursor.rs /sort.rs /geo/ /rolling_restart.rs",
    ),
    // A fixed-width integer.
    (
        "word words",
        "/bits.rs /crc64.rs store/src/access.rs /entry.rs /lzf.rs /murmur.rs /slot.rs /rng.rs \
         acl/commands.rs windows/bounds.rs",
    ),
];

/// Names from before this check that other modules use. Rename them as you go, and add none.
const PUBLIC: &str = "\
    AskLeave BothPlaces Condemn Condemned HandOver HearsEveryLife LOOK_EVERY Lame Leave LogPiece \
    Look MachineFact MachineGone MachineOutOfService NeverLame PATIENCE_MS PIECE_BYTES Place \
    SnapshotPiece TellExternal Told Word begin_anew begin_cut buried buried_bytes buried_objects \
    bury cancel_cut condemn copy_is_of_this_life door expire_cycles_cut hand_over has_buried \
    is_handing_over lame leave listen_anew look machine machine_ip machines on_piece \
    on_snapshot_piece patience piece pieces place place_count place_in_last place_promise \
    primary_lame reign running_cuts scan_cut set_handing_over shelves split_words \
    stranger_since_ms tells_names wished_primary words";

/// What a group of tokens contains.
#[derive(Clone, Copy, PartialEq)]
enum Within {
    Code,
    Pattern,
    Parameters,
    Fields,
    Variants { is_public: bool },
}

/// Finds the names of items, fields, variants, parameters and bindings, and whether each is `pub`.
/// The bindings of match arms are not found.
fn declarations(tokens: TokenStream, within: Within, found: &mut Vec<(String, bool)>) {
    let tokens: Vec<_> = tokens.into_iter().collect();
    let texts = tokens.iter().map(|token| match token {
        TokenTree::Punct(it) if it.spacing() == Spacing::Joint => format!("{it}+"),
        TokenTree::Group(_) => "()".to_owned(),
        other => other.to_string(),
    });
    let texts: Vec<_> = texts.collect();
    let text = |at: usize| texts.get(at).map_or("", String::as_str);
    let (mut is_public, mut is_pattern, mut body) = (false, false, None);
    for (at, token) in tokens.iter().enumerate() {
        let (before, name, after) = (text(at.wrapping_sub(1)), text(at), text(at + 1));
        match name {
            "pub" => is_public = true,
            "let" | "for" => is_pattern = true,
            "|" | "|+" => is_pattern = !is_pattern && matches!(before, "" | "," | "=" | "move"),
            "=" | "in" | ";" => (is_public, is_pattern, body) = (false, false, None),
            "," => is_public = false,
            "fn" => body = Some(Within::Parameters),
            "struct" => body = Some(Within::Fields),
            "enum" => body = Some(Within::Variants { is_public }),
            _ => {}
        }
        let binds = is_pattern || within == Within::Pattern;
        if let TokenTree::Group(group) = token {
            let is_block = group.delimiter() == Delimiter::Brace;
            // The `for` of an impl has no `in`.
            let is_impl = is_block && !matches!(after, "" | "=" | "in" | "|" | "," | ":");
            is_pattern &= !is_impl && !after.is_empty();
            let inner = match within {
                Within::Variants { .. } if is_block => within,
                _ if is_pattern || within == Within::Pattern => Within::Pattern,
                _ => body.take().unwrap_or(Within::Code),
            };
            declarations(group.stream(), inner, found);
            is_public &= before == "pub";
            continue;
        }
        let is_item = matches!(
            before,
            "const" | "enum" | "fn" | "mod" | "static" | "struct" | "trait" | "type"
        );
        match within {
            _ if !matches!(token, TokenTree::Ident(_)) => {}
            Within::Variants { is_public } if matches!(before, "" | "," | "()") => {
                found.push((name.to_owned(), is_public));
            }
            Within::Fields | Within::Parameters if after == ":" => {
                found.push((name.to_owned(), is_public));
            }
            // In `Type { field: binding }`, the field is declared elsewhere.
            Within::Pattern if after == ":" => {}
            _ if is_item || binds && name.starts_with(char::is_lowercase) => {
                found.push((name.to_owned(), is_public));
            }
            _ => {}
        }
    }
}

fn is_coined(name: &str, path: &str) -> bool {
    let mut snake = String::new();
    for letter in name.chars() {
        if letter.is_uppercase() && snake.ends_with(char::is_lowercase) {
            snake.push('_');
        }
        snake.push(letter);
    }
    let is_sentence = snake.split('_').count() >= SENTENCE_PARTS;
    let snake = format!("_{}_", snake.to_lowercase());
    let has = |term: &&str| snake.contains(&format!("_{term}_"));
    let is_ordinary = |term: &str| {
        let here =
            ORDINARY_IN.iter().filter(|(_, paths)| paths.split(' ').any(|it| path.contains(it)));
        here.flat_map(|(terms, _)| terms.split(' ')).any(|it| it == term)
            || ORDINARY.split(' ').filter(has).any(|it| it.contains(term))
    };
    let parts: Vec<_> = snake.split('_').collect();
    let is_listed =
        |term| TERMS.get(term).is_some_and(|is_ambiguous| !(is_sentence && *is_ambiguous));
    parts.iter().any(|term| is_listed(*term) && !is_ordinary(term))
        || parts.windows(2).any(|pair| pair[0].starts_with("hand") && pair[1] == "over")
}

fn coined_in(code: &str, path: &str) -> Vec<(String, bool)> {
    let mut found = Vec::new();
    declarations(code.parse().expect(path), Within::Code, &mut found);
    found.sort();
    found.dedup();
    found.retain(|(name, _)| is_coined(name, path));
    found
}

#[test]
fn identifiers_use_the_terms_of_the_field() {
    let (mut public, mut private) = (BTreeSet::new(), Vec::new());
    for file in tracked(".rs").iter().filter(|it| !it.path.starts_with("tests/compat/release/")) {
        for (name, is_public) in coined_in(&file.lines.join("\n"), &file.path) {
            // `Told` is a command-line value of `holdfast-faults`.
            if is_public || name == "Told" && file.path.starts_with("tests/bench/") {
                public.insert(name);
            } else {
                private.push(format!("{}: {name}", file.path));
            }
        }
    }
    let allowed = PUBLIC.split(' ').map(str::to_owned).collect();
    let others: Vec<_> = public.symmetric_difference(&allowed).collect();
    assert!(
        private.is_empty() && others.is_empty(),
        "rename {private:#?}\nrename these, or drop them from PUBLIC if they are gone: {others:?}"
    );
}

#[test]
fn declarations_are_checked_and_uses_are_not() {
    let code = "
        pub struct A { pub door: u8, pub(crate) lame: Place }
        enum B { Look { life: u8 } }
        impl C for A {
            pub fn look_up(words: u8) {
                let D { machine: host, piece } = a.order(|place| a.reign);
            }
        }";
    let found = coined_in(code, "a.rs");
    let names: Vec<_> = found.iter().map(|(name, _)| name).collect();
    assert_eq!(names, ["Look", "door", "lame", "life", "piece", "place", "words"]);
    assert!(
        found
            .iter()
            .all(|(name, is_public)| *is_public == ["door", "lame"].contains(&name.as_str()))
    );
}
