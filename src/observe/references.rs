//! Secrets that the object refers to, and the one with its users.
//!
//! Only digests of passwords and facts about a certificate leave this file. Everything is read by
//! name: at once while something is missing, otherwise once a minute.
//! Not known here: who uses a password.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::time::Duration;

use ::kube::Api;
use futures::future::join_all;
use holdfast_wire::state::CertificateState;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use x509_parser::pem::Pem;

use super::kube::{SECRET_DEADLINE, secret_fact, within};
use super::watch::ClusterKey;
use super::{Memory, ObserveError};
use crate::api::{RedisCluster, RedisClusterSpec, SecretKey};
use crate::observed::{CertificateFact, Observed, PasswordDigest};
use crate::resources::users_name;
use crate::world::World;

/// Time after which a Secret is read again.
const AGE_MAX: Duration = Duration::from_mins(1);

/// What is remembered of a Secret.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct SecretFacts {
    digests: BTreeMap<String, PasswordDigest>,
    certificate: Option<CertificateFact>,
}

impl SecretFacts {
    fn of(secret: &Secret) -> Self {
        // An empty password is a mistake, not a password.
        let data = secret.data.iter().flatten().filter(|(_, value)| !bare(&value.0).is_empty());
        let digests = data.map(|(key, value)| (key.clone(), digest(&value.0))).collect();
        let certificate = secret.data.as_ref().map(certificate);
        Self { digests, certificate }
    }
}

/// Puts what the object refers to into the facts.
pub(super) async fn observe(
    world: &World,
    key: &ClusterKey,
    object: &RedisCluster,
    memory: &mut Memory,
    observed: &mut Observed,
) -> Result<(), ObserveError> {
    let api: Api<Secret> = Api::namespaced(world.client.clone(), &key.namespace);
    let read = async |name: String| {
        let secret = within(SECRET_DEADLINE, &format!("Secret {name}"), api.get_opt(&name)).await;
        secret.map(|secret| (name, secret))
    };
    let passwords = passwords_of(&object.spec);
    let mut names: BTreeSet<&str> = passwords.iter().map(|key| key.name.as_str()).collect();
    let tls_secret = object.spec.tls.as_ref().map(|tls| tls.secret(&key.name));
    names.extend(tls_secret.as_deref());
    // What cannot be a name names nothing, and must not keep the operator from everything else.
    names.retain(|name| is_name(name));
    let due = names.iter().filter(|name| !memory.knows_reference(name, AGE_MAX));
    for answer in join_all(due.map(|name| read((*name).to_owned()))).await {
        let (name, secret) = answer?;
        memory.keep_reference(name, secret.as_ref().map(SecretFacts::of));
    }
    for reference in passwords {
        let facts = memory.reference(&reference.name);
        if let Some(digest) = facts.and_then(|facts| facts.digests.get(&reference.key)) {
            observed.passwords.insert(reference.clone(), digest.clone());
        }
    }
    observed.certificate = tls_secret.map(|name| {
        let facts = memory.reference(&name).and_then(|facts| facts.certificate.clone());
        facts.unwrap_or_else(|| unusable(format!("there is no Secret {name}")))
    });
    let name = users_name(&key.name);
    if !memory.knows_users(AGE_MAX) {
        let (_, secret) = read(name).await?;
        let uid = object.metadata.uid.as_deref().unwrap_or_default();
        memory.keep_users(secret.map(|secret| secret_fact(&secret, uid)));
    }
    observed.objects.extend(memory.users().cloned());
    Ok(())
}

/// Every password that a wish refers to.
fn passwords_of(spec: &RedisClusterSpec) -> Vec<&SecretKey> {
    let users = spec.auth.users.iter().flat_map(|user| &user.password_secret_refs);
    spec.auth.default_user.secret_ref.iter().chain(users).collect()
}

fn is_name(text: &str) -> bool {
    let fits = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-' || c == '.';
    !text.is_empty() && text.chars().all(fits)
}

/// As a node reads a password file: one line end at its end is not part of the password.
fn bare(password: &[u8]) -> &[u8] {
    let password = password.strip_suffix(b"\n").unwrap_or(password);
    password.strip_suffix(b"\r").unwrap_or(password)
}

pub(super) fn digest(password: &[u8]) -> PasswordDigest {
    let digest = ring::digest::digest(&ring::digest::SHA256, bare(password));
    digest.as_ref().iter().fold(String::new(), |mut text, byte| {
        // Writing into a string cannot fail.
        let _ = write!(text, "{byte:02x}");
        text
    })
}

fn unusable(why: String) -> CertificateFact {
    CertificateFact::Unusable { why }
}

/// Looks at the first certificate of `tls.crt`: that of the nodes.
fn certificate(data: &BTreeMap<String, ByteString>) -> CertificateFact {
    let missing = ["tls.crt", "tls.key", "ca.crt"].into_iter().find(|key| !data.contains_key(*key));
    if let Some(key) = missing {
        return unusable(format!("the Secret has no {key}"));
    }
    let text = data.get("tls.crt").map(|value| value.0.as_slice()).unwrap_or_default();
    let Some(Ok(pem)) = Pem::iter_from_buffer(text).next() else {
        return unusable("tls.crt holds no certificate in PEM".to_owned());
    };
    match pem.parse_x509() {
        Ok(found) => CertificateFact::Readable(CertificateState {
            serial: format!("{:x}", found.tbs_certificate.serial),
            not_after_ms: found.validity().not_after.timestamp().saturating_mul(1000),
        }),
        Err(error) => unusable(format!("tls.crt cannot be read: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secret(entries: &[(&str, &str)]) -> Secret {
        let data = entries
            .iter()
            .map(|(key, value)| ((*key).to_owned(), ByteString(value.as_bytes().to_vec())));
        Secret { data: Some(data.collect()), ..Secret::default() }
    }

    #[test]
    fn a_password_leaves_as_the_digest_that_the_engine_keeps() {
        let facts = SecretFacts::of(&secret(&[("a", "geheim"), ("b", "geheim\n"), ("c", "\n")]));
        let digest = "addb0f5e7826c857d7376d1bd9bc33c0c544790a2eac96144a8af22b1298c940";
        assert_eq!(facts.digests.get("a").map(String::as_str), Some(digest));
        assert_eq!(facts.digests.get("b"), facts.digests.get("a"));
        assert_eq!(facts.digests.get("c"), None);
    }

    #[test]
    fn a_certificate_is_read_and_what_is_none_is_told() {
        let key = rcgen::generate_simple_self_signed(vec!["cache.shop.svc".to_owned()]).unwrap();
        let (pem, private) = (key.cert.pem(), key.signing_key.serialize_pem());
        let of = |entries: &[(&str, &str)]| SecretFacts::of(&secret(entries)).certificate.unwrap();
        let good = of(&[("tls.crt", &pem), ("tls.key", &private), ("ca.crt", &pem)]);
        let CertificateFact::Readable(read) = good else { panic!("{good:?}") };
        assert!(!read.serial.is_empty() && read.not_after_ms > 0);
        let without = of(&[("tls.crt", &pem), ("tls.key", &private)]);
        assert_eq!(without, unusable("the Secret has no ca.crt".to_owned()));
        let nonsense = of(&[("tls.crt", "x"), ("tls.key", &private), ("ca.crt", &pem)]);
        assert!(matches!(nonsense, CertificateFact::Unusable { .. }));
    }
}
