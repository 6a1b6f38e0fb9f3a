//! Checks `spec.config` against the node's own table of directives.
//!
//! All pods share one file, and a node does not start with a bad line in it. So each value goes
//! through the node's parser here. `api::directives` says which directives the operator owns.

use std::collections::BTreeMap;

use holdfast_directives::{Directive, Kind, Name, When, kinds, table};

use super::Faults;
use crate::api::directives::{kind_of, why_owned};
use crate::api::quantity::{self, Amount, text_of};

/// Engine options by their canonical names in redis.conf.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EngineOptions {
    /// The options that a running node applies.
    pub live: BTreeMap<String, String>,
    /// The options that take effect only at startup.
    pub at_start: BTreeMap<String, String>,
}

impl EngineOptions {
    /// `repl-backlog-size`, where the spec sets it.
    pub(crate) fn backlog_bytes(&self) -> Option<u64> {
        quantity::size(self.live.get("repl-backlog-size")?)
    }
}

/// The longest value. It keeps the ConfigMap and the pods' annotations within their size limits.
const VALUE_BYTES_MAX: usize = 1024;

/// A smaller send buffer could drop every packet of the cluster bus.
const BUS_BUFFER_BYTES_MIN: u64 = 1 << 20;

pub(super) fn check(config: &BTreeMap<String, Amount>, faults: &mut Faults) -> EngineOptions {
    let mut options = EngineOptions::default();
    let mut spellings = BTreeMap::new();
    for (name, value) in config {
        let path = format!("spec.config.{name}");
        if let Some(why) = why_owned(name) {
            faults.add(path, format!("is not allowed: {why}"));
            continue;
        }
        if let Some(foreign) = holdfast_directives::foreign::find(name) {
            faults.add(path, format!("has no effect, so remove it: {}", foreign.why));
            continue;
        }
        let Some(directive) = table::find(name) else {
            faults.add(path, "is not a directive; `kubectl explain rdc.spec.config` lists them");
            continue;
        };
        if let Some(other) = spellings.insert(directive.name, name) {
            faults.add(path, format!("is the same directive as {other}; remove one of them"));
            continue;
        }
        let class = match directive.when {
            // A running node keeps the channels that it gave the mounted users.
            _ if directive.name == "acl-pubsub-default" => &mut options.at_start,
            When::Live => &mut options.live,
            When::Asked | When::Start | When::Protected => &mut options.at_start,
        };
        match checked(directive, text_of(value)) {
            Ok(value) => drop(class.insert(directive.name.to_owned(), value)),
            Err(why) => faults.add(path, why),
        }
    }
    check_links(&options, faults);
    options
}

/// The value as the node must read it, if the node's parser accepts it.
fn checked(directive: &Directive, value: String) -> Result<String, String> {
    if value.len() > VALUE_BYTES_MAX {
        return Err(format!("must be at most {VALUE_BYTES_MAX} bytes long"));
    }
    let kind = kind_of(directive);
    let value = match kind {
        Kind::Bytes { .. } | Kind::BytesOrPercent => size_for_node(&value),
        Kind::YesNo => keyword_for_node(value, &["yes", "no"]),
        Kind::Word(keywords) => keyword_for_node(value, keywords),
        _ if directive.id == Name::ClientOutputBufferLimit => {
            value.split_whitespace().map(size_for_node).collect::<Vec<_>>().join(" ")
        }
        _ => value,
    };
    kind.parse(&[&value], &kind.default_value(directive.default))?;
    Ok(value)
}

/// A node reads only the units of redis.conf, so any other size becomes a number of bytes.
fn size_for_node(size: &str) -> String {
    let other = quantity::size(size).filter(|_| kinds::bytes(size).is_err());
    other.map_or_else(|| size.to_owned(), |bytes| bytes.to_string())
}

/// Translates a boolean to the directive's own keyword. Other values stay as they are written,
/// because the pod revision depends on their spelling.
fn keyword_for_node(value: String, keywords: &[&str]) -> String {
    match value.to_ascii_lowercase().as_str() {
        "false" | "no" if keywords.contains(&"off") => "off".to_owned(),
        "false" => "no".to_owned(),
        "true" => "yes".to_owned(),
        _ => value,
    }
}

/// Refuses values that a node accepts, but that would keep its links to other nodes down.
fn check_links(options: &EngineOptions, faults: &mut Faults) {
    let number = |name: &str| {
        let value = options.live.get(name).map(String::as_str);
        quantity::size(value.or(table::find(name).map(|directive| directive.default))?)
    };
    let (timeout, period) = ("repl-timeout", "repl-ping-replica-period");
    if number(timeout) <= number(period) {
        let blamed = if options.live.contains_key(timeout) { timeout } else { period };
        let why = format!("{timeout} must exceed {period}, or idle replicas are disconnected");
        faults.add(format!("spec.config.{blamed}"), why);
    }
    let buffer = "cluster-link-sendbuf-limit";
    if number(buffer).is_some_and(|bytes| (1..BUS_BUFFER_BYTES_MIN).contains(&bytes)) {
        faults.add(format!("spec.config.{buffer}"), "must be 0 or at least 1mb");
    }
}

#[cfg(test)]
#[cfg(feature = "local")]
mod tests;
