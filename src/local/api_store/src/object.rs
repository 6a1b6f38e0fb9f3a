//! Accessors for objects as JSON, and Kubernetes' timestamp formats.
//!
//! No accessor fails: a missing or mistyped field reads as empty.

use jiff::Timestamp;
use serde_json::{Map, Value};

/// The value at a path of map keys.
pub fn at<'a>(object: &'a Value, path: &[&str]) -> Option<&'a Value> {
    path.iter().try_fold(object, |here, key| here.get(key))
}

/// The string at a path; empty when absent.
pub fn text<'a>(object: &'a Value, path: &[&str]) -> &'a str {
    at(object, path).and_then(Value::as_str).unwrap_or("")
}

/// The integer at a path.
pub fn integer(object: &Value, path: &[&str]) -> Option<i64> {
    at(object, path).and_then(Value::as_i64)
}

/// The elements of the list at a path; none when absent.
pub fn items<'a>(object: &'a Value, path: &[&str]) -> &'a [Value] {
    at(object, path).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

/// Sets the value at a path, creating missing maps.
pub fn set(object: &mut Value, path: &[&str], value: Value) {
    let Some((last, parents)) = path.split_last() else {
        *object = value;
        return;
    };
    let mut here = object;
    for key in parents {
        here = child(here, key);
    }
    as_map(here).insert((*last).to_owned(), value);
}

fn child<'a>(here: &'a mut Value, key: &str) -> &'a mut Value {
    as_map(here).entry(key.to_owned()).or_insert(Value::Null)
}

/// The value as a map; anything else is replaced by an empty one.
pub(crate) fn as_map(value: &mut Value) -> &mut Map<String, Value> {
    if !value.is_object() {
        *value = Value::Object(Map::new());
    }
    match value {
        Value::Object(map) => map,
        _ => unreachable!("the value was just made a map"),
    }
}

/// Removes the value at a path and returns it.
pub(crate) fn remove(object: &mut Value, path: &[&str]) -> Option<Value> {
    let (last, parents) = path.split_last()?;
    let mut here = object;
    for key in parents {
        here = here.get_mut(key)?;
    }
    here.as_object_mut()?.remove(*last)
}

/// Copies the value at a path to `to`, or removes it there if `from` has none.
pub(crate) fn copy(from: &Value, to: &mut Value, path: &[&str]) {
    match at(from, path) {
        Some(value) => set(to, path, value.clone()),
        None => {
            remove(to, path);
        }
    }
}

/// `metadata.name`.
pub fn name(object: &Value) -> &str {
    text(object, &["metadata", "name"])
}

/// `metadata.namespace`; empty for cluster-scoped objects.
pub fn namespace(object: &Value) -> &str {
    text(object, &["metadata", "namespace"])
}

/// `metadata.uid`.
pub fn uid(object: &Value) -> &str {
    text(object, &["metadata", "uid"])
}

/// `metadata.resourceVersion` as a number; zero when absent.
#[cfg(test)]
pub(crate) fn revision(object: &Value) -> u64 {
    text(object, &["metadata", "resourceVersion"]).parse().unwrap_or(0)
}

/// True if deletion was requested and the object still exists.
pub fn is_terminating(object: &Value) -> bool {
    at(object, &["metadata", "deletionTimestamp"]).is_some_and(Value::is_string)
}

/// Milliseconds since 1970 as `2026-11-23T08:56:12Z`.
pub fn rfc3339(ms: i64) -> String {
    format!("{:.0}", timestamp(ms))
}

/// Milliseconds since 1970 with six fractional digits, as Leases and Events require.
pub fn rfc3339_micros(ms: i64) -> String {
    format!("{:.6}", timestamp(ms))
}

/// Parses an RFC 3339 time into milliseconds since 1970.
pub(crate) fn parse_rfc3339(text: &str) -> Option<i64> {
    text.parse().ok().map(Timestamp::as_millisecond)
}

/// Saturates at the years -9999 and 9999.
fn timestamp(ms: i64) -> Timestamp {
    Timestamp::from_millisecond(ms).unwrap_or(if ms < 0 { Timestamp::MIN } else { Timestamp::MAX })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn times_are_written_and_read_back() {
        assert_eq!(rfc3339(0), "1970-01-01T00:00:00Z");
        assert_eq!(rfc3339(1_795_424_172_000), "2026-11-23T08:56:12Z");
        assert_eq!(rfc3339_micros(1_795_424_172_345), "2026-11-23T08:56:12.345000Z");
        for ms in [0, 951_782_400_000, 1_709_164_800_000, 1_795_424_172_345] {
            assert_eq!(parse_rfc3339(&rfc3339_micros(ms)), Some(ms));
        }
        assert_eq!(rfc3339(1_795_424_172_999), "2026-11-23T08:56:12Z");
        assert_eq!(parse_rfc3339("1970-01-01T01:00:01+01:00"), Some(1000));
        assert_eq!(parse_rfc3339("yesterday"), None);
    }

    #[test]
    fn set_makes_the_maps_on_the_way_and_remove_undoes_it() {
        let mut object = json!({});
        set(&mut object, &["metadata", "name"], json!("a"));
        assert_eq!(name(&object), "a");
        assert_eq!(remove(&mut object, &["metadata", "name"]), Some(json!("a")));
        assert_eq!(name(&object), "");
    }
}
