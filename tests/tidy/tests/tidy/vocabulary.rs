//! Keeps coined words out of identifiers. docs/development/style.md has the terms to use.

use std::collections::BTreeSet;

use proc_macro2::{TokenStream, TokenTree};

use crate::sources::tracked;

/// The words that have no ordinary meaning in this code, unlike "order" or "place".
const COINED: &str = "\
    anew bag bags buried bury condemn condemned door doors fate gentle gently graveyard heir \
    heirs keeper lame life mend mended mends patience pulse ration reign reigns shelf shelves \
    stranger strangers tell tells told wish wished wishes";

/// Identifiers that are public somewhere, and so cannot simply be renamed. Do not add to them.
const PUBLIC: &str = "\
    Condemn Condemned Door HearsEveryLife Lame NeverLame PATIENCE PATIENCE_MS Shelf Shelves \
    TellExternal ToKeeper Told begin_anew buried buried_bytes buried_objects bury condemn \
    copy_is_of_this_life door has_buried keeper lame life listen_anew patience primary_lame \
    reign shelves start_keeper stranger stranger_since_ms tell tells tells_names \
    wished_primary";

fn collect(tokens: TokenStream, names: &mut BTreeSet<String>) {
    for token in tokens {
        match token {
            TokenTree::Group(group) => collect(group.stream(), names),
            TokenTree::Ident(name) => drop(names.insert(name.to_string())),
            TokenTree::Punct(_) | TokenTree::Literal(_) => {}
        }
    }
}

fn is_coined(name: &str) -> bool {
    let mut snake = String::new();
    for letter in name.chars() {
        if letter.is_uppercase() && snake.ends_with(char::is_lowercase) {
            snake.push('_');
        }
        snake.push(letter);
    }
    snake.to_lowercase().split('_').any(|part| COINED.split(' ').any(|coined| coined == part))
}

#[test]
fn identifiers_use_the_terms_of_the_field() {
    let mut names = BTreeSet::new();
    for file in tracked(".rs").iter().filter(|it| !it.path.starts_with("tests/compat/release/0.")) {
        collect(file.lines.join("\n").parse().expect(&file.path), &mut names);
    }
    let found: BTreeSet<_> = names.iter().map(String::as_str).filter(|it| is_coined(it)).collect();
    let allowed = PUBLIC.split(' ').collect();
    let others: Vec<_> = found.symmetric_difference(&allowed).collect();
    assert!(
        others.is_empty(),
        "rename these, or drop them from PUBLIC if they are gone: {others:?}"
    );
}
