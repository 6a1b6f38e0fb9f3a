//! Decodes request bodies in Kubernetes' protobuf encoding into JSON.
//!
//! The typed `kubectl create` subcommands send protobuf and do not fall back to JSON. A body is the
//! prefix `k8s\0` and an envelope, which holds the kind and the encoded object.
//!
//! The messages are tables (`messages.rs`) instead of derived structs, because a derived decoder
//! skips the fields that it does not know. Here a field that is set but not listed is refused, so
//! no part of an object is lost silently. The tables are not recursive, which bounds the depth.

mod messages;

use base64::prelude::*;
use prost::encoding::{WireType, decode_key, decode_varint};
use serde_json::{Map, Value};

use crate::{Failure, object};
use messages::{ENVELOPE_RAW, ENVELOPE_TYPE, KINDS, Message, TYPE_META, Type};

/// The `Content-Type` of such a body.
pub const MEDIA_TYPE: &str = "application/vnd.kubernetes.protobuf";

const PREFIX: &[u8] = b"k8s\0";

/// The JSON form of a protobuf body, with `apiVersion` and `kind`.
///
/// # Errors
/// 415 for a kind or a field that has no table, and 400 for a malformed body.
pub fn decode(body: &[u8]) -> Result<Value, Failure> {
    let envelope = body.strip_prefix(PREFIX);
    let mut envelope = envelope.ok_or_else(|| unsupported("a body without the k8s prefix"))?;
    let (mut type_meta, mut raw) = (Map::new(), &[][..]);
    while !envelope.is_empty() {
        match next_field(&mut envelope)? {
            (ENVELOPE_TYPE, field) => type_meta = message(TYPE_META, field.bytes()?, "typeMeta")?,
            (ENVELOPE_RAW, field) => raw = field.bytes()?,
            (_, field) if field.is_zero() => {}
            (number, _) => return Err(unsupported(&format!("field {number} of the envelope"))),
        }
    }
    let kind = type_meta.get("kind").and_then(Value::as_str).unwrap_or_default();
    let known = KINDS.iter().find(|(name, _)| *name == kind);
    let (kind, fields) = known.ok_or_else(|| unsupported(&format!("the kind {kind:?}")))?;
    type_meta.extend(message(fields, raw, kind)?);
    Ok(type_meta.into())
}

/// A field's value before its type is known.
#[derive(Clone, Copy)]
enum Raw<'a> {
    Varint(i64),
    Bytes(&'a [u8]),
}

impl<'a> Raw<'a> {
    fn number(self) -> Result<i64, Failure> {
        match self {
            Self::Varint(number) => Ok(number),
            Self::Bytes(_) => Err(malformed("expected a number, found bytes")),
        }
    }

    fn bytes(self) -> Result<&'a [u8], Failure> {
        match self {
            Self::Bytes(bytes) => Ok(bytes),
            Self::Varint(_) => Err(malformed("expected bytes, found a number")),
        }
    }

    fn text(self) -> Result<&'a str, Failure> {
        str::from_utf8(self.bytes()?).map_err(malformed)
    }

    fn is_zero(self) -> bool {
        matches!(self, Self::Varint(0) | Self::Bytes([]))
    }
}

fn next_field<'a>(rest: &mut &'a [u8]) -> Result<(u32, Raw<'a>), Failure> {
    let (number, wire_type) = decode_key(rest).map_err(malformed)?;
    let varint = decode_varint(rest).map_err(malformed)?;
    match wire_type {
        WireType::Varint => Ok((number, Raw::Varint(varint.cast_signed()))),
        WireType::LengthDelimited => {
            let bytes = usize::try_from(varint).ok().and_then(|length| rest.split_off(..length));
            Ok((number, Raw::Bytes(bytes.ok_or_else(|| malformed("a field is truncated"))?)))
        }
        other => Err(malformed(format!("unexpected wire type {other:?}"))),
    }
}

/// Decodes one message. `path` names it in errors.
fn message(fields: Message, mut rest: &[u8], path: &str) -> Result<Map<String, Value>, Failure> {
    let mut decoded = Map::new();
    while !rest.is_empty() {
        let (number, raw) = next_field(&mut rest)?;
        let Some((_, name, kind)) = fields.iter().find(|field| field.0 == number) else {
            // Go encodes every field that is not a pointer, set or not.
            if raw.is_zero() {
                continue;
            }
            return Err(unsupported(&format!("field {number} of {path}")));
        };
        let value = value(kind, raw, &format!("{path}.{name}"))?;
        let is_unset = matches!(kind, Type::OmitZero(_)) && is_zero(&value);
        if is_unset || value.is_null() {
            continue;
        }
        match (decoded.get_mut(*name), value) {
            (Some(Value::Array(items)), Value::Array(more)) => items.extend(more),
            (Some(Value::Object(entries)), Value::Object(more)) => entries.extend(more),
            (_, value) => drop(decoded.insert((*name).to_owned(), value)),
        }
    }
    Ok(decoded)
}

/// Decodes one occurrence of a field. A list or a map comes one element at a time.
fn value(kind: &Type, raw: Raw<'_>, path: &str) -> Result<Value, Failure> {
    Ok(match kind {
        Type::Text => raw.text()?.into(),
        Type::Bytes => BASE64_STANDARD.encode(raw.bytes()?).into(),
        Type::Number => raw.number()?.into(),
        Type::Bool => (raw.number()? != 0).into(),
        Type::Ignored => Value::Null,
        Type::OmitZero(kind) => value(kind, raw, path)?,
        Type::List(kind) => vec![value(kind, raw, path)?].into(),
        Type::Message(fields) => message(fields, raw.bytes()?, path)?.into(),
        Type::Map(entry) => {
            let entry = Value::from(message(entry, raw.bytes()?, path)?);
            let [key, value] = ["key", "value"].map(|name| object::text(&entry, &[name]));
            Value::from_iter([(key, value)])
        }
        Type::IntOrString => {
            let mut both = message(messages::INT_OR_STRING, raw.bytes()?, path)?;
            match both.remove("isString") {
                Some(Value::Bool(true)) => both.remove("string").unwrap_or_else(|| "".into()),
                _ => both.remove("int").unwrap_or_else(|| 0.into()),
            }
        }
        Type::Time => {
            let time = message(messages::TIME, raw.bytes()?, path)?;
            let seconds = time.get("seconds").and_then(Value::as_i64);
            seconds.map(|seconds| object::rfc3339(seconds.saturating_mul(1000))).into()
        }
    })
}

fn is_zero(value: &Value) -> bool {
    *value == "" || *value == 0 || *value == false
}

fn malformed(why: impl std::fmt::Display) -> Failure {
    Failure::BadRequest(format!("error decoding the protobuf body: {why}"))
}

fn unsupported(what: &str) -> Failure {
    Failure::UnsupportedMediaType(format!(
        "holdfast local cannot read {what} in protobuf. Send JSON or YAML instead. With kubectl, \
         add `--dry-run=client -o yaml | kubectl apply -f -` to the command."
    ))
}

#[cfg(test)]
mod tests;
