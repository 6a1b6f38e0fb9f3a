//! Which of the node's directives `spec.config` takes, and the schema of that field.
//!
//! `spec.config` takes every directive in the node's table unless it is listed as owned. The
//! operator owns a directive if a spec field sets it, or if changing it would expose files or break
//! a guarantee.
//!
//! All pods share one configuration file, and a node does not start with a directive that it does
//! not know. Pods may run the previous release, so a directive that it lacks must be owned, or be
//! written behind [`holdfast_directives::IF_KNOWN`].

use std::collections::BTreeMap;

use holdfast_directives::{Directive, Kind, Name, TABLE, table};
use schemars::{Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value, json};

use super::quantity::Amount;

/// The planner adds this to the live directives while a memory limit is to be lowered in place.
pub(crate) const SHRINK: &str = "holdfast-shrink";

/// Lines of a configuration file that are not in the table.
const OTHER_LINES: [(&str, &str); 3] = [
    ("include", "it would read other files"),
    ("user", "set spec.auth.users instead"),
    ("rename-command", "restrict commands with the rules of spec.auth.users instead"),
];

/// Below its default, a busy primary would be mistaken for a failed one.
const SILENCE_MS_MIN: i64 = 600;

/// Why `spec.config` does not take a directive, or the field to use instead. The name may be an
/// alias, in any letter case.
pub fn why_owned(name: &str) -> Option<&'static str> {
    let Some(directive) = table::find(name) else {
        return OTHER_LINES.iter().find(|row| row.0.eq_ignore_ascii_case(name)).map(|row| row.1);
    };
    holdfast_directives::why_owned(directive.id)
}

/// The values that `spec.config` takes for a directive.
pub(crate) fn kind_of(directive: &Directive) -> Kind {
    match (directive.id, directive.kind) {
        (Name::HoldfastSilenceMs, Kind::Number { max, .. }) => {
            Kind::Number { min: SILENCE_MS_MIN, max }
        }
        (_, kind) => kind,
    }
}

/// Reads `spec.config`. The schema admits any JSON under an unknown name, and that must not make
/// the object unreadable. So everything else becomes text, for the validate stage to judge.
pub(super) fn deserialize<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<BTreeMap<String, Amount>, D::Error> {
    let amount = |value: Value| match value {
        Value::Null => None,
        Value::String(text) => Some(Amount::Text(text)),
        // YAML reads an unquoted yes or no as a boolean.
        Value::Bool(is_on) => Some(Amount::Text(if is_on { "yes" } else { "no" }.to_owned())),
        // JSON would print 1e6 as 1000000.0, which is not an integer for the node.
        Value::Number(number) if number.is_f64() => {
            number.as_f64().map(|decimal| Amount::Text(decimal.to_string()))
        }
        other => {
            Some(other.as_i64().map_or_else(|| Amount::Text(other.to_string()), Amount::Number))
        }
    };
    let entries = BTreeMap::<String, Value>::deserialize(from)?.into_iter();
    Ok(entries.filter_map(|(name, value)| Some((name, amount(value)?))).collect())
}

/// The schema of `spec.config`: a property for each directive, and open to other spellings.
///
/// A value may be a boolean, a number or a string, so it has no schema type, and CEL cannot see it
/// (ADR 39). The API server therefore checks only these properties, and the operator the rest.
pub(super) fn schema(_: &mut SchemaGenerator) -> Schema {
    let mut properties = Map::new();
    for directive in TABLE.iter().filter(|directive| why_owned(directive.name).is_none()) {
        let property = with(values_of(kind_of(directive)), "description", directive.doc);
        properties.insert(directive.name.to_owned(), property);
    }
    let names = TABLE.iter().flat_map(|directive| [directive.name, directive.alias]);
    for name in names.chain(OTHER_LINES.map(|row| row.0)) {
        let Some(why) = why_owned(name) else { continue };
        // The API server prints the supported values, which is the only way to give a message.
        let property = json!({
            "description": "Not allowed.",
            "enum": [format!("none ({why})")],
            "x-kubernetes-preserve-unknown-fields": true,
        });
        properties.insert(name.to_owned(), property);
    }
    json_schema!({
        "type": "object",
        "maxProperties": 256,
        "properties": properties,
        "x-kubernetes-preserve-unknown-fields": true,
    })
}

fn with(mut schema: Value, keyword: &str, value: impl Into<Value>) -> Value {
    if let Some(keywords) = schema.as_object_mut() {
        keywords.insert(keyword.to_owned(), value.into());
    }
    schema
}

/// A schema that admits every valid value. Bounds apply only to numbers, and patterns to strings.
fn values_of(kind: Kind) -> Value {
    let bounded = |pattern: &str, min: i64, max: i64| {
        let schema =
            json!({"x-kubernetes-int-or-string": true, "pattern": pattern, "minimum": min});
        if max < i64::MAX { with(schema, "maximum", max) } else { schema }
    };
    // OpenAPI has no case-insensitive patterns, so upper case is left to the operator.
    let one_of = |keywords: &str| {
        let booleans = if keywords.split('|').any(is_boolean) { "|true|false" } else { "" };
        let pattern = format!("^({keywords}{booleans})$|[A-Z]");
        if booleans.is_empty() {
            json!({"type": "string", "pattern": pattern})
        } else {
            json!({"x-kubernetes-preserve-unknown-fields": true, "pattern": pattern})
        }
    };
    match kind {
        Kind::Number { min, max } => bounded("^-?[0-9]+$", min, max),
        Kind::Bytes { min, max } => bounded("^[0-9.]", min, max),
        Kind::BytesOrPercent => bounded("^[0-9.]", 0, i64::MAX),
        Kind::YesNo => one_of("yes|no"),
        Kind::Word(keywords) => one_of(&keywords.join("|")),
        Kind::Octal | Kind::Text | Kind::Checked(_) => {
            json!({"x-kubernetes-preserve-unknown-fields": true})
        }
    }
}

/// True for a keyword that YAML reads as a boolean unless it is quoted.
fn is_boolean(keyword: &str) -> bool {
    ["yes", "no", "off"].contains(&keyword)
}
