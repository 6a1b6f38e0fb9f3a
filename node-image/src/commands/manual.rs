//! Command documentation beyond the command table: arguments, history and tips.
//!
//! `manual.txt` has one page per command, and each type of `holdfast-types` has such a file. A page
//! starts with the name (`container|name` for a subcommand) and the arguments in the notation of
//! [`syntax`], continued on lines indented by four spaces. Facts follow on lines indented by two:
//!
//! ```text
//!   tip WORD                  a tip in COMMAND INFO
//!   history VERSION TEXT      what changed in that version
//!   deprecated VERSION TEXT   since when it is deprecated, and its replacement
//!   internal                  used only between servers
//!   differs TEXT              how this node differs from Redis 8.8 or Valkey 9.1
//!   missing VERSION TEXT      a Redis command (since VERSION) that is not supported, and why
//! ```
//!
//! Anything that affects the node's behaviour belongs in the table ([`super::table`]), never here.

pub(crate) mod syntax;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::Command;
use syntax::Argument;

/// What the manual says about one command.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Page {
    /// Its arguments.
    pub arguments: Vec<Argument>,
    /// Hints for clients and proxies.
    pub tips: Vec<&'static str>,
    /// Versions and what they changed, oldest first.
    pub history: Vec<(&'static str, &'static str)>,
    /// The version that deprecated it, and its replacement.
    pub deprecated: Option<(&'static str, &'static str)>,
    /// Used only between servers.
    pub internal: bool,
    /// How this node's behaviour differs from Redis 7.0.
    pub differs: Option<&'static str>,
    /// The Redis version that has the command, and why this node lacks it.
    pub missing: Option<(&'static str, &'static str)>,
}

const TEXT: &str = include_str!("manual.txt");

static NO_PAGE: Page = Page {
    arguments: Vec::new(),
    tips: Vec::new(),
    history: Vec::new(),
    deprecated: None,
    internal: false,
    differs: None,
    missing: None,
};

type Pages = BTreeMap<&'static str, Page>;

static PAGES: LazyLock<Pages> = LazyLock::new(|| read(|_| ()));

/// The page of a command; an empty one where there is none.
pub(crate) fn page(command: &Command) -> &'static Page {
    PAGES.get(crate::engine::acl::commands::full_name(command).as_str()).unwrap_or(&NO_PAGE)
}

/// The name of a command's group or type.
pub(super) fn family(command: &Command) -> &'static str {
    command.own_category().map_or(command.group.name(), |name| name.trim_start_matches('@'))
}

/// Parses the pages. Anything invalid is skipped and reported to `complain`.
fn read(mut complain: impl FnMut(String)) -> Pages {
    let mut pages = Pages::new();
    let mut name = "";
    let texts = [TEXT, holdfast_search::MANUAL]
        .into_iter()
        .chain(holdfast_types::TYPES.iter().map(|one| one.manual));
    let lines: Vec<&str> =
        texts.flat_map(str::lines).filter(|line| !line.starts_with('#')).collect();
    let mut at = 0;
    while let Some(line) = lines.get(at) {
        at += 1;
        if line.trim().is_empty() {
            continue;
        }
        if let Some(fact) = line.strip_prefix("  ") {
            let known = pages.get_mut(name).is_some_and(|page| add_fact(page, fact));
            if !known {
                complain(format!("{name}: {fact}"));
            }
            continue;
        }
        let mut whole = (*line).to_owned();
        while let Some(more) = lines.get(at).and_then(|line| line.strip_prefix("    ")) {
            whole.push(' ');
            whole.push_str(more);
            at += 1;
        }
        // Read once and kept for the life of the process, like the table.
        let whole: &'static str = String::leak(whole);
        let arguments;
        (name, arguments) = whole.split_once(' ').unwrap_or((whole, ""));
        let arguments = syntax::parse(arguments).unwrap_or_else(|error| {
            complain(format!("{name}: {error}"));
            Vec::new()
        });
        if pages.insert(name, Page { arguments, ..Page::default() }).is_some() {
            complain(format!("{name} has two pages"));
        }
    }
    pages
}

fn add_fact(page: &mut Page, fact: &'static str) -> bool {
    let (keyword, rest) = fact.split_once(' ').unwrap_or((fact, ""));
    let versioned = rest.split_once(' ');
    match (keyword, versioned) {
        ("tip", None) => page.tips.push(rest),
        ("internal", None) => page.internal = true,
        ("history", Some(change)) => page.history.push(change),
        ("deprecated", Some(advice)) => page.deprecated = Some(advice),
        ("missing", Some(reason)) => page.missing = Some(reason),
        ("differs", Some(_)) => page.differs = Some(rest),
        _ => return false,
    }
    true
}

#[cfg(test)]
mod tests;
