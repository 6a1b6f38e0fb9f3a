//! Observes the connection Secret, and converts between its values and their digests.
//!
//! `resources/connection.rs` describes the form in which a plan sees it.

use std::collections::BTreeMap;
use std::time::Instant;

use ::kube::Api;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use serde_json::{Value, json};

use super::kube::{SECRET_DEADLINE, secret_fact, within};
use super::references::{AGE_MAX, bare, sha256};
use super::{ClusterHistory, ObserveError};
use crate::api::RedisCluster;
use crate::facts::{ObjectFact, Observed};
use crate::resources::connection_name;
use crate::runtime::OperatorContext;
use crate::runtime::cache::ClusterKey;

/// The entries of a Secret.
pub(crate) type Data = BTreeMap<String, ByteString>;

/// The entries that a plan knows only by their digests.
const DIGESTED: [&str; 3] = ["password", "certificates", "ca.crt"];

/// What a URI must escape: everything but its unreserved characters.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Reads the Secret: in every reconcile while it is missing, so that a write never replaces a
/// foreign one, and otherwise once a minute.
pub(super) async fn observe(
    ctx: &OperatorContext,
    key: &ClusterKey,
    object: &RedisCluster,
    history: &mut ClusterHistory,
    observed: &mut Observed,
) -> Result<(), ObserveError> {
    let is_fresh =
        |(fact, at): &(ObjectFact, Instant)| !fact.is_left_behind && at.elapsed() < AGE_MAX;
    if !history.connection.as_ref().is_some_and(is_fresh) {
        let api: Api<Secret> = Api::namespaced(ctx.client.clone(), &key.namespace);
        let name = connection_name(&key.name);
        let secret = within(SECRET_DEADLINE, &format!("Secret {name}"), api.get_opt(&name)).await?;
        history.connection = secret.map(|secret| {
            let fact = secret_fact(&secret, object.metadata.uid.as_deref().unwrap_or_default());
            let live = json!({"stringData": digested(&secret.data.unwrap_or_default())});
            (ObjectFact { live, ..fact }, Instant::now())
        });
    }
    let Some((fact, _)) = &history.connection else { return Ok(()) };
    if fact.applied_hash.is_empty() {
        observed.has_foreign_connection_secret = true;
    } else {
        observed.objects.push(fact.clone());
    }
    Ok(())
}

/// The part of a URI that follows its scheme, up to the host.
fn credentials(username: Option<&str>, data: &Data) -> String {
    let Some(password) = data.get("password") else { return "://".to_owned() };
    format!("://{}:{}@", username.unwrap_or("default"), percent_encode(&password.0, ESCAPED))
}

/// The entries as a plan sees them. A URI that does not have the password is left out.
pub(super) fn digested(data: &Data) -> BTreeMap<&str, String> {
    let credentials =
        credentials(data.get("username").and_then(|it| str::from_utf8(&it.0).ok()), data);
    let entry = |key: &str, value: &[u8]| match (key, String::from_utf8_lossy(value)) {
        _ if DIGESTED.contains(&key) => Some(sha256(bare(value))),
        ("uri" | "gateway-uri", uri) => {
            uri.contains(&credentials).then(|| uri.replacen(&credentials, "://", 1))
        }
        (_, text) => Some(text.into_owned()),
    };
    data.iter().filter_map(|(key, value)| Some((key.as_str(), entry(key, &value.0)?))).collect()
}

/// The Secret's data: the rendered entries, with `values` in place of their digests. `None` if a
/// value has changed since it was observed, because the nodes may not have the new one yet.
pub(crate) fn filled(entries: &Value, mut values: Data) -> Option<Data> {
    if let Some(password) = values.get_mut("password") {
        password.0.truncate(bare(&password.0).len());
    }
    let credentials = credentials(entries["username"].as_str(), &values);
    let mut data = Data::new();
    for (key, entry) in entries.as_object()? {
        let text = entry.as_str()?;
        let value = match key.as_str() {
            "uri" | "gateway-uri" => ByteString(text.replacen("://", &credentials, 1).into_bytes()),
            key if DIGESTED.contains(&key) => {
                values.remove(key).filter(|value| sha256(bare(&value.0)) == text)?
            }
            _ => ByteString(text.into()),
        };
        data.insert(key.clone(), value);
    }
    Some(data)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_password_is_escaped_in_the_uri_and_reads_back_as_its_digest() {
        let entries = json!({"uri": "redis://h:6379", "password": sha256(b"p@ss/w:rd%\xff")});
        let values =
            |password: &[u8]| Data::from([("password".into(), ByteString(password.into()))]);
        let mut data = filled(&entries, values(b"p@ss/w:rd%\xff\n")).unwrap();
        assert_eq!(data["uri"].0, b"redis://default:p%40ss%2Fw%3Ard%25%FF@h:6379");
        assert_eq!(data["password"].0, b"p@ss/w:rd%\xff");
        assert_eq!(json!(digested(&data)), entries);
        data.insert("uri".into(), ByteString(b"redis://default:edited@h:6379".into()));
        assert_eq!(digested(&data).get("uri"), None);
        assert_eq!(filled(&entries, values(b"newer")), None);
    }
}
