//! Every directive keeps its names, its default and the values that it accepted.

use holdfast_node::config::{Directive, Kind, TABLE, When};

use crate::fixtures::{Surface, assert_each, assert_kept, recording};

fn names(directive: &Directive) -> impl Iterator<Item = &'static str> {
    [directive.name, directive.alias].into_iter().filter(|name| !name.is_empty())
}

/// The default, the bounds and every keyword.
fn values(directive: &Directive) -> Vec<String> {
    let default = if directive.default.is_empty() { "\"\"" } else { directive.default };
    let mut all = vec![default.to_owned()];
    match directive.kind {
        Kind::YesNo => all.extend(["yes", "no"].map(str::to_owned)),
        Kind::Number { min, max } | Kind::Bytes { min, max } => {
            all.extend([min, max].map(|bound| bound.to_string()));
        }
        Kind::Word(words) => {
            all.extend(words.iter().flat_map(|word| word.split('|')).map(str::to_owned));
        }
        _ => {}
    }
    all
}

#[test]
fn directives_accept_the_values_that_they_did() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("node.conf");
    let is_accepted = |line: &str| {
        std::fs::write(&path, line).unwrap();
        let read = holdfast_node::cli::read_config(&[path.display().to_string()]);
        read.inspect_err(|error| println!("{line}: {error}")).is_ok()
    };
    let mut lines = Surface::new();
    for directive in TABLE.iter().filter(|_| recording().is_some()) {
        for name in names(directive) {
            lines.extend(values(directive).iter().map(|value| format!("{name} {value}")));
        }
    }
    // Some values are valid only together with another directive.
    lines.retain(|line| is_accepted(line));
    assert_each("directives.txt", &lines, is_accepted);
}

#[test]
fn directives_keep_their_defaults_and_stay_settable() {
    let mut today = Surface::new();
    for directive in TABLE {
        for name in names(directive) {
            today.insert(format!("{name} defaults to {:?}", directive.default));
            if matches!(directive.when, When::Live | When::Asked) {
                today.insert(format!("{name} can be set at run time"));
            }
        }
    }
    assert_kept("defaults.txt", &today);
}
