//! `docs/reference/conditions.md` lists exactly the types, reasons and phases that the code has.
//!
//! The page is written by hand, because the remedies are prose. Reasons are string literals in
//! `src/report`, so they are read from the source.

use std::collections::BTreeSet;

use holdfast::conditions::ConditionType;

use crate::files::{path, read};

const PAGE: &str = "docs/reference/conditions.md";

/// Every string literal of the report stage that is one CamelCase word.
fn reported_names() -> BTreeSet<String> {
    let files = std::fs::read_dir(path("src/report")).unwrap().map(|entry| entry.unwrap().path());
    let files = files.filter(|file| file.is_file() && !file.ends_with("tests.rs"));
    let sources = files.map(|file| std::fs::read_to_string(file).unwrap());
    let source: String = sources.chain([read("src/report.rs")]).collect();
    let is_name = |text: &&str| {
        text.starts_with(char::is_uppercase)
            && text.chars().all(char::is_alphabetic)
            && !["True", "False", "Unknown"].contains(text)
    };
    source.split('"').filter(is_name).map(str::to_owned).collect()
}

#[test]
fn every_condition_type_has_a_section() {
    let page = read(PAGE);
    let sections: Vec<_> = page.lines().filter_map(|line| line.strip_prefix("### ")).collect();
    assert_eq!(sections, ConditionType::ALL.map(ConditionType::as_str));
}

#[test]
fn the_documented_reasons_are_those_that_the_operator_reports() {
    let page = read(PAGE);
    let first_cells = page.lines().filter_map(|line| line.strip_prefix("| `")?.split_once('`'));
    let documented: BTreeSet<_> = first_cells.map(|(name, _)| name.to_owned()).collect();
    let reported = reported_names();
    let missing = reported.difference(&documented).collect::<Vec<_>>();
    assert!(missing.is_empty(), "{PAGE} lacks {missing:?}");
    let unused = documented.difference(&reported).collect::<Vec<_>>();
    assert!(unused.is_empty(), "{PAGE} lists {unused:?}, which src/report never reports");
}
