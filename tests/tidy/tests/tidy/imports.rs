//! Finds the imports of a crate that point up its list of layers.
//!
//! A layer is a top-level module. Every path that starts with `crate` or `super` counts, in a
//! `use` or in an expression. Test code and the crate's root files are exempt.

use proc_macro2::{Delimiter, TokenStream, TokenTree};

use crate::sources::tracked;

/// Files that may name every layer: the entry points.
const ROOTS: [&str; 3] = ["lib", "main", "bin"];

/// Fails if a file under `folder` is in none of `layers`, or imports from an earlier one.
///
/// The order is total, so no cycle across layers is possible. `crates` are the sub-folders that
/// hold crates of their own.
pub fn assert_imports_point_down(folder: &str, layers: &[&str], crates: &[&str]) {
    let mut found = Vec::new();
    let mut empty = layers.to_vec();
    for source in tracked(".rs") {
        let Some(path) = source.path.strip_prefix(&format!("{folder}/")) else { continue };
        let module: Vec<&str> = path.trim_end_matches(".rs").split('/').collect();
        let is_foreign = crates.iter().any(|name| path.starts_with(&format!("{name}/")));
        if is_foreign || source.is_test() || ROOTS.contains(&module[0]) {
            continue;
        }
        empty.retain(|layer| *layer != module[0]);
        for fault in faults(&source.lines.join("\n"), &module, layers) {
            found.push(format!("{}: {fault}", source.path));
        }
    }
    assert!(empty.is_empty(), "{folder} has no file in the layers {empty:?}");
    assert!(found.is_empty(), "imports must point down {layers:?}:\n  {}", found.join("\n  "));
}

/// The violations in the source text of `module`.
fn faults(text: &str, module: &[&str], layers: &[&str]) -> Vec<String> {
    let Some(own) = layers.iter().position(|layer| *layer == module[0]) else {
        return vec!["is in no layer".to_owned()];
    };
    let mut names = Vec::new();
    collect(text.parse().expect("the file is valid Rust"), module.len(), &mut names);
    names.sort();
    names.dedup();
    names.retain(|name| !layers[own..].contains(&name.as_str()) && !is_constant(name));
    names.iter().map(|name| format!("imports crate::{name}")).collect()
}

fn is_constant(name: &str) -> bool {
    name.chars().all(|letter| letter.is_ascii_uppercase() || letter == '_')
}

/// Adds the top-level names that `stream` refers to, from a module `depth` levels below the root.
fn collect(stream: TokenStream, depth: usize, names: &mut Vec<String>) {
    let tokens: Vec<TokenTree> = stream.into_iter().collect();
    let is = |at: usize, text: &str| match tokens.get(at) {
        None | Some(TokenTree::Group(_)) => false,
        Some(token) => token.to_string() == text,
    };
    let mut at = 0;
    while at < tokens.len() {
        let start = at;
        let mut reached = depth;
        while (is(at, "crate") || is(at, "super")) && is(at + 1, ":") {
            reached = if is(at, "crate") { 0 } else { reached.saturating_sub(1) };
            at += 3;
        }
        match &tokens[at] {
            token if at > start && reached == 0 => {
                names.extend(first_segments(token));
            }
            TokenTree::Group(group) if group.to_string().replace(' ', "") == "[cfg(test)]" => {
                at += tokens[at..].iter().position(ends_item).unwrap_or(tokens.len());
            }
            TokenTree::Group(group) => {
                let is_module = at >= 2 && is(at - 2, "mod");
                collect(group.stream(), depth + usize::from(is_module), names);
            }
            _ => {}
        }
        at += 1;
    }
}

fn ends_item(token: &TokenTree) -> bool {
    match token {
        TokenTree::Punct(punct) => matches!(punct.as_char(), ';' | ','),
        TokenTree::Group(group) => group.delimiter() == Delimiter::Brace,
        _ => false,
    }
}

/// `a` for `a`, and `a` and `c` for `{a::b, c}`.
fn first_segments(token: &TokenTree) -> Vec<String> {
    let TokenTree::Group(group) = token else { return vec![token.to_string()] };
    let tokens: Vec<TokenTree> = group.stream().into_iter().collect();
    let paths = tokens.split(|token| token.to_string() == ",");
    paths.filter_map(<[TokenTree]>::first).flat_map(first_segments).collect()
}

#[test]
fn every_form_of_an_upward_import_is_found() {
    let check = |text| faults(text, &["low", "file"], &["high", "low", "base"]);
    for text in [
        "use crate::high::Thing;",
        "use crate::{base::A, high::{B, C}};",
        "use super::super::high;",
        "fn f() { crate::high::g(); }",
        "mod inner { use super::super::super::high::A; }",
        "#[cfg(test)] mod tests; use crate::high::A;",
    ] {
        assert_eq!(check(text), ["imports crate::high"], "{text}");
    }
    assert_eq!(faults("", &["stray"], &["low"]), ["is in no layer"]);
    for text in [
        "use crate::{base::A, low::B, VERSION}; pub(crate) use super::sibling;",
        "/// [`crate::high`]\nconst TEXT: &str = \"crate::high\";",
        "mod inner { use super::super::high; }",
        "#[cfg(test)] mod tests { use crate::high::A; }",
    ] {
        assert_eq!(check(text), [""; 0], "{text}");
    }
}
