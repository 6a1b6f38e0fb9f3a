//! Tests of the protobuf decoder. `.ci/local` tries it with the real kubectl.

use proptest::prelude::*;
use prost::encoding::{encode_key, encode_varint};
use serde_json::json;

use super::*;

fn bytes(number: u32, value: impl AsRef<[u8]>) -> Vec<u8> {
    let mut out = Vec::new();
    encode_key(number, WireType::LengthDelimited, &mut out);
    encode_varint(value.as_ref().len() as u64, &mut out);
    [&out, value.as_ref()].concat()
}

fn varint(number: u32, value: u64) -> Vec<u8> {
    let mut out = Vec::new();
    encode_key(number, WireType::Varint, &mut out);
    encode_varint(value, &mut out);
    out
}

fn nested(number: u32, fields: &[Vec<u8>]) -> Vec<u8> {
    bytes(number, fields.concat())
}

fn body(kind: &str, fields: &[Vec<u8>]) -> Vec<u8> {
    let type_meta = nested(1, &[bytes(1, "v1"), bytes(2, kind)]);
    [PREFIX.to_vec(), type_meta, nested(2, fields), bytes(3, ""), bytes(4, "")].concat()
}

/// With the zero values that Go encodes.
fn metadata() -> Vec<u8> {
    nested(1, &[bytes(1, "a"), bytes(2, ""), bytes(4, ""), varint(7, 0), bytes(8, "")])
}

#[test]
fn a_secret_keeps_binary_and_empty_values() {
    let entry = |key: &str, value: &[u8]| nested(2, &[bytes(1, key), bytes(2, value)]);
    let fields = [metadata(), entry("k", &[0xff, 0]), entry("e", b""), bytes(3, ""), varint(5, 0)];
    let expected = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "a"},
        "data": {"k": "/wA=", "e": ""}, "immutable": false});
    assert_eq!(decode(&body("Secret", &fields)).unwrap(), expected);
}

#[test]
fn a_zero_is_kept_only_where_it_is_a_value() {
    let int = |number| nested(number, &[varint(1, 0), varint(2, 0), bytes(3, "")]);
    let named = nested(4, &[varint(1, 1), varint(2, 0), bytes(3, "web")]);
    let ports = [nested(1, &[varint(3, 80), int(4), varint(5, 0)]), nested(1, &[named])];
    let service = decode(&body("Service", &[nested(2, &ports)])).unwrap();
    assert_eq!(service["spec"], json!({"ports": [{"port": 80}, {"targetPort": "web"}]}));
    let budget = decode(&body("PodDisruptionBudget", &[nested(2, &[int(3)])])).unwrap();
    assert_eq!(budget["spec"], json!({"maxUnavailable": 0}));
}

#[test]
fn an_unknown_kind_or_field_is_refused_with_the_remedy() {
    let unknown_field = body("Secret", &[nested(1, &[bytes(99, "set")])]);
    for (body, named) in [(body("Pod", &[]), "\"Pod\""), (unknown_field, "99 of Secret.metadata")] {
        let refusal = decode(&body).unwrap_err();
        let text = refusal.to_string();
        assert_eq!(refusal.code(), 415);
        assert!(text.contains(named) && text.contains("kubectl apply -f -"), "{text}");
    }
}

#[test]
fn a_malformed_body_is_a_bad_request() {
    let mut truncated = metadata();
    truncated.pop();
    let endless = [vec![0x0a], vec![0xff; 9], vec![1]].concat();
    for fields in [truncated, endless, varint(1, 5), bytes(3, [0xff]), vec![0x0b, 0]] {
        assert_eq!(decode(&body("Secret", &[fields])).unwrap_err().code(), 400);
    }
}

/// Well-formed fields with small numbers reach deeper than random bytes do.
fn any_field() -> impl Strategy<Value = Vec<u8>> {
    let number = || prop_oneof![1..5u32, 1..24u32];
    let junk = || prop::collection::vec(any::<u8>(), 0..12);
    let leaf = prop_oneof![
        (number(), any::<u64>()).prop_map(|(number, value)| varint(number, value)),
        (number(), junk()).prop_map(|(number, value)| bytes(number, value)),
        junk(),
    ];
    leaf.prop_recursive(5, 32, 3, move |inner| {
        (number(), prop::collection::vec(inner, 0..3)).prop_map(|(at, all)| nested(at, &all))
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4096))]

    #[test]
    fn any_body_gives_an_object_or_a_client_error(kind in 0..KINDS.len(), field in any_field()) {
        let kind = KINDS[kind].0;
        for body in [[PREFIX, &field].concat(), body(kind, &[field])] {
            match decode(&body) {
                Ok(object) => prop_assert_eq!(&object["kind"], kind),
                Err(failure) => prop_assert!([400, 415].contains(&failure.code())),
            }
        }
    }

    #[test]
    fn any_time_is_decoded(seconds: u64) {
        let metadata = nested(1, &[nested(8, &[varint(1, seconds)])]);
        let object = decode(&body("Secret", &[metadata])).unwrap();
        prop_assert!(object["metadata"]["creationTimestamp"].is_string());
    }
}
