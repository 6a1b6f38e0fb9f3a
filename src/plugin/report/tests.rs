//! What the filters keep and withhold, and the size limit.

use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::bundle::{Bundle, SECTION_BYTES_MAX};
use super::fields::Filter;
use super::messages;

#[test]
fn a_message_keeps_its_diagnosis_and_loses_what_was_filled_in() {
    let names = ["cache-0-1", "10.0.0.7", "data"].map(str::to_owned).into();
    for whole in [
        "Imported 12 slots from 10.0.0.7:6379.",
        "0/3 nodes are available: 3 Insufficient memory.",
        "pod \"cache-0-1\" not found",
        "panicked at src/a.rs:1:2:",
    ] {
        assert_eq!(messages::filter(whole, &names), whole);
    }
    for (text, kept) in [
        ("CONFIG REWRITE failed: 4711", "CONFIG REWRITE failed: [?]"),
        ("correct horse in the data slot 4711", "[?]"),
        ("timed out 'a' not found 'b' on cache-0-1", "timed out [?] on cache-0-1"),
        ("timed out 'shard 4711 not found", "timed out [?]"),
        ("https://me:pw@10.0.0.7/?sig=1: Connection refused", "[?] Connection refused"),
        ("spec.auth.users[0].rules: >pw spec.config.pw", "spec.auth.users[0].rules: [?]"),
    ] {
        assert_eq!(messages::filter(text, &names), kept);
    }
}

/// An instance of a schema with credentials in every string, and in every key of a map.
fn filled(schema: &Value) -> Value {
    let fields = schema["properties"].as_object().into_iter().flatten();
    let fields = fields.map(|(name, schema)| (name.as_str(), filled(schema)));
    let is_open = ["additionalProperties", "x-kubernetes-preserve-unknown-fields"]
        .iter()
        .any(|mark| schema.get(mark).is_some());
    match schema["type"].as_str() {
        Some("object") => fields.chain(is_open.then(|| ("canary", json!("canary")))).collect(),
        Some("array") => json!([filled(&schema["items"])]),
        _ => json!("me:canary@host"),
    }
}

#[test]
fn no_field_of_a_crd_passes_credentials_or_the_keys_of_a_map() {
    for crd in [crate::api::crd(), crate::api::backup_crd(), crate::api::RedisUser::definition()] {
        let object = filled(&json!(crd)["spec"]["versions"][0]["schema"]["openAPIV3Schema"]);
        let kept = Filter::default().object(&object).to_string();
        assert!(kept.contains("\"message\"") && !kept.contains("canary"), "{kept}");
    }
}

#[test]
fn an_entry_over_the_limit_is_named_and_later_ones_still_fit() {
    let mut bundle = Bundle::default();
    let large = json!({"name": "x".repeat(SECTION_BYTES_MAX / 2)});
    for (name, object) in [("a", &large), ("b", &large), ("c", &json!({"keys": 1}))] {
        bundle.add("nodes", name, object);
    }
    assert!(bundle.missing()[0].starts_with("nodes/b: over the size limit"));
    let all = bundle.finish(Timestamp::UNIX_EPOCH);
    assert!(all["nodes"].as_object().unwrap().keys().eq(["a", "c"]));
}
