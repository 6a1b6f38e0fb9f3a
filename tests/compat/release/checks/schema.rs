//! Compares two JSON schemas: the newer one must accept all that the older one did.

use serde_json::Value;

const UPPER_BOUNDS: [&str; 4] = ["maximum", "maxLength", "maxItems", "maxProperties"];
const LOWER_BOUNDS: [&str; 4] = ["minimum", "minLength", "minItems", "minProperties"];
/// Keywords that hold text for people.
const PROSE: [&str; 6] =
    ["$comment", "description", "title", "examples", "message", "messageExpression"];

/// Removes the text for people, which may change.
pub fn strip_prose(schema: &mut Value) {
    match schema {
        Value::Object(keywords) => {
            keywords.retain(|keyword, _| !PROSE.contains(&keyword.as_str()));
            for (keyword, inner) in keywords {
                match (keyword.as_str(), inner) {
                    // A field may have the name of a keyword.
                    ("properties", Value::Object(all)) => all.values_mut().for_each(strip_prose),
                    ("default", _) => {}
                    (_, inner) => strip_prose(inner),
                }
            }
        }
        Value::Array(all) => all.iter_mut().for_each(strip_prose),
        _ => {}
    }
}

/// What `new` lacks or constrains more tightly than `old`.
pub fn breaks(old: &Value, new: &Value, root: &str) -> Vec<String> {
    let mut new = new.clone();
    strip_prose(&mut new);
    let mut found = Vec::new();
    compare(old, &new, root, &mut found);
    found
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn compare(old: &Value, new: &Value, path: &str, found: &mut Vec<String>) {
    let Some(keywords) = new.as_object() else {
        return found.push(format!("{path} is gone"));
    };
    for (name, field) in old["properties"].as_object().into_iter().flatten() {
        compare(field, &new["properties"][name], &format!("{path}.{name}"), found);
    }
    // Dropping one of these changes what is stored or accepted. Dropping any other keyword relaxes.
    for keyword in ["default", "nullable", "x-kubernetes-int-or-string", "x-kubernetes-list-type"] {
        if !old[keyword].is_null() && new[keyword].is_null() {
            found.push(format!("{path} has no {keyword}"));
        }
    }
    for (keyword, now) in keywords {
        let before = &old[keyword];
        let (bound_before, bound_now) = (before.as_f64(), now.as_f64());
        let is_compatible = match keyword.as_str() {
            "properties" | "nullable" => true,
            "items" | "additionalProperties" if before.is_object() && now.is_object() => {
                compare(before, now, &format!("{path}[]"), found);
                true
            }
            "x-kubernetes-validations" => {
                let is_old = |rule: &Value| list(before).iter().any(|old| old["rule"] == *rule);
                let rules = list(now).iter().map(|entry| &entry["rule"]);
                let added = rules.filter(|rule| !is_old(rule));
                found.extend(added.map(|rule| format!("{path} rule {rule}")));
                true
            }
            "enum" => before.is_array() && list(before).iter().all(|old| list(now).contains(old)),
            "required" => list(now).iter().all(|name| list(before).contains(name)),
            "default" => !before.is_null() && is_within(before, now),
            name if UPPER_BOUNDS.contains(&name) => before.is_number() && bound_now >= bound_before,
            name if LOWER_BOUNDS.contains(&name) => before.is_number() && bound_now <= bound_before,
            _ => before == now,
        };
        if !is_compatible {
            found.push(format!("{path} {keyword} {now}"));
        }
    }
}

/// True if `new` equals `old`, apart from added fields and added list items.
pub fn is_within(old: &Value, new: &Value) -> bool {
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => {
            old.iter().all(|(name, old)| new.get(name).is_some_and(|new| is_within(old, new)))
        }
        (Value::Array(old), Value::Array(new)) => {
            old.iter().all(|old| new.iter().any(|new| is_within(old, new)))
        }
        _ => old == new,
    }
}
