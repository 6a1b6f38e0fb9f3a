//! Resolves a configuration line or a pair of CONFIG SET, and reports what differs from Redis.

use std::collections::BTreeMap;

use holdfast_directives::foreign;

use super::{Directive, table};

/// What a name and its value mean.
pub(crate) enum Resolved {
    /// A directive, and the value to use if the given one is foreign.
    Known(&'static Directive, Option<String>),
    /// A foreign directive, with the reason if its value is refused.
    Foreign(Result<(), String>),
    Unknown,
}

/// One log line for each directive that has no effect or got another value.
#[derive(Debug, Clone, Default)]
pub(crate) struct Notices(BTreeMap<String, Notice>);

#[derive(Debug, Clone)]
struct Notice {
    text: String,
    /// The value is the default, so nobody relies on it.
    is_harmless: bool,
}

impl Notices {
    pub(crate) fn resolve(&mut self, name: &str, value: &str) -> Resolved {
        let name = name.to_ascii_lowercase();
        // Only the last value counts.
        self.0.remove(&name);
        let mut note =
            |text, is_harmless| self.0.insert(name.clone(), Notice { text, is_harmless });
        let Some(directive) = table::find(&name) else {
            let Some(row) = foreign::find(&name) else { return Resolved::Unknown };
            note(format!("has no effect: {}", row.why), row.only.is_some());
            return Resolved::Foreign(row.check(value));
        };
        let substitute = foreign::substitute(directive.id, value);
        if let Some(why) = directive.why_ignored() {
            note(format!("has no effect: {why}"), value == directive.default);
        } else if let Some(substitute) = &substitute {
            note(format!("does not support `{value}`; using `{substitute}` instead"), false);
        }
        Resolved::Known(directive, substitute)
    }

    pub(crate) fn log(&self) {
        for (name, Notice { text, is_harmless }) in &self.0 {
            if *is_harmless {
                tracing::info!("The directive {name} {text}.");
            } else {
                tracing::warn!("The directive {name} {text}.");
            }
        }
    }
}
