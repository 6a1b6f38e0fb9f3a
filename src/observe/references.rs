//! Observes the Secrets that the spec refers to, and the generated users Secret.
//!
//! The planner gets only password digests and facts about a certificate. Secrets are read by name:
//! in every reconcile while one is missing, after each change of the spec, and otherwise once a
//! minute. The TLS Secret is read every second while pods may be added or replaced.

mod certificate;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::time::Duration;

use ::kube::Api;
use futures::future::join_all;
use k8s_openapi::api::core::v1::Secret;
use serde_json::json;

use self::certificate::{Bundle, BundleError};
use super::kube::{SECRET_DEADLINE, secret_fact, within};
use super::{ClusterHistory, ObserveError};
use crate::api::{RedisCluster, RedisClusterSpec, SecretKey};
use crate::facts::{CertificateFact, ObjectFact, Observed, PodFact};
use crate::resources::{PasswordDigest, PasswordRecord, USERS_KEYS, users_name};
use crate::runtime::OperatorContext;
use crate::runtime::cache::ClusterKey;

/// Time after which a Secret is read again.
pub(super) const AGE_MAX: Duration = Duration::from_mins(1);

/// The same for the TLS Secret while pods may be replaced or added: they mount it as it is then.
const AGE_MAX_BEFORE_NEW_PODS: Duration = Duration::from_secs(1);

/// What is remembered of a Secret.
#[derive(Clone, Debug)]
pub(super) struct SecretFacts {
    digests: BTreeMap<String, PasswordDigest>,
    certificate: Result<Bundle, BundleError>,
}

impl SecretFacts {
    fn of(secret: &Secret) -> Self {
        let data = secret.data.iter().flatten();
        let digests =
            data.filter_map(|(key, value)| Some((key.clone(), digest(&value.0)?))).collect();
        let certificate = Bundle::read(secret.data.as_ref().unwrap_or(&BTreeMap::new()));
        Self { digests, certificate }
    }
}

/// Reads the Secrets that the spec references, and adds their facts to `observed`.
pub(super) async fn observe(
    ctx: &OperatorContext,
    key: &ClusterKey,
    object: &RedisCluster,
    history: &mut ClusterHistory,
    observed: &mut Observed,
) -> Result<(), ObserveError> {
    let api: Api<Secret> = Api::namespaced(ctx.client.clone(), &key.namespace);
    let read = async |name: String| {
        let secret = within(SECRET_DEADLINE, &format!("Secret {name}"), api.get_opt(&name)).await;
        secret.map(|secret| (name, secret))
    };
    if !history.knows_users(AGE_MAX) {
        let (_, secret) = read(users_name(&key.name)).await?;
        let uid = object.metadata.uid.as_deref().unwrap_or_default();
        history.keep_users(secret.map(|secret| users_fact(&secret, uid)));
    }
    // Password Secrets may be user-created. The users Secret is written to, so it must be ours.
    let users = history.users().filter(|fact| !fact.applied_hash.is_empty());
    observed.has_foreign_users_secret = users.is_none() && history.users().is_some();
    observed.objects.extend(users.cloned());
    // While a switch is held back, pods still mount the previous source.
    let record = users.and_then(|fact| PasswordRecord::in_secret(&fact.live));
    let mounted = record.and_then(|record| record.source.secret(&key.name));
    let mut passwords = passwords_of(&object.spec);
    passwords.extend(mounted.as_ref().filter(|key| !observed.passwords.contains_key(key)));
    let mut names: BTreeSet<&str> = passwords.iter().map(|key| key.name.as_str()).collect();
    let tls_secret = object.spec.tls.as_ref().map(|tls| tls.secret(&key.name));
    names.extend(tls_secret.as_deref());
    // An invalid name matches no Secret, and must not fail the whole reconcile.
    names.retain(|name| is_name(name));
    let urgent = tls_secret.as_deref().filter(|_| may_get_new_pods(object, observed));
    let is_urgent = |name| urgent == Some(name) || is_edited(object);
    let age_max = |name| if is_urgent(name) { AGE_MAX_BEFORE_NEW_PODS } else { AGE_MAX };
    let due = names.iter().filter(|name| !history.knows_reference(name, age_max(**name)));
    for answer in join_all(due.map(|name| read((*name).to_owned()))).await {
        let (name, secret) = answer?;
        history.keep_reference(name, secret.as_ref().map(SecretFacts::of));
    }
    for reference in passwords {
        let facts = history.reference(&reference.name);
        if let Some(digest) = facts.and_then(|facts| facts.digests.get(&reference.key)) {
            observed.passwords.insert(reference.clone(), digest.clone());
        }
    }
    let ca = tls_secret.and_then(|name| history.reference(&name)?.digests.get("ca.crt"));
    ca.and_then(|forms| forms.split(' ').next()).unwrap_or("").clone_into(&mut observed.ca_digest);
    Ok(())
}

/// The users Secret with its files, which have digests but no passwords.
fn users_fact(secret: &Secret, cluster_uid: &str) -> ObjectFact {
    let data = secret.data.iter().flatten().filter(|(key, _)| USERS_KEYS.contains(&key.as_str()));
    let files: BTreeMap<_, _> =
        data.map(|(key, value)| (key, String::from_utf8_lossy(&value.0))).collect();
    let metadata = json!({"resourceVersion": secret.metadata.resource_version});
    let live = json!({"metadata": metadata, "stringData": files});
    ObjectFact { live, ..secret_fact(secret, cluster_uid) }
}

/// The status is not about the latest spec yet.
fn is_edited(object: &RedisCluster) -> bool {
    object.status.as_ref().map(|status| status.observed_generation) != object.metadata.generation
}

/// The spec has changed, or a rolling update has pods left to replace.
fn may_get_new_pods(object: &RedisCluster, observed: &Observed) -> bool {
    let is_outdated = |pod: &PodFact| {
        observed
            .stateful_sets
            .iter()
            .any(|set| set.shard == pod.shard && set.revision != pod.revision)
    };
    is_edited(object) || observed.pods.iter().any(is_outdated)
}

/// What [`observe`] has read of the TLS Secret, compared with the nodes' answers.
pub(super) fn certificate(
    key: &ClusterKey,
    spec: &RedisClusterSpec,
    history: &ClusterHistory,
    observed: &Observed,
) -> Option<CertificateFact> {
    let tls = spec.tls.as_ref()?;
    let secret = history.reference(&tls.secret(&key.name)).map(|facts| &facts.certificate);
    Some(certificate::judge(secret, key, (spec, tls), observed))
}

/// Every password that a spec refers to.
fn passwords_of(spec: &RedisClusterSpec) -> Vec<&SecretKey> {
    let users = spec.auth.users.iter().flat_map(|user| &user.password_secret_refs);
    spec.auth.default_user.secret_ref.iter().chain(users).collect()
}

fn is_name(text: &str) -> bool {
    let fits = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-' || c == '.';
    !text.is_empty() && text.chars().all(fits)
}

/// Strips one trailing line ending, as a node does when it reads a password file.
pub(super) fn bare(password: &[u8]) -> &[u8] {
    let password = password.strip_suffix(b"\n").unwrap_or(password);
    password.strip_suffix(b"\r").unwrap_or(password)
}

/// The control password as nodes read it.
pub(super) fn control_password(mut exact: String) -> String {
    exact.truncate(bare(exact.as_bytes()).len());
    exact
}

/// Digests a password with and without its trailing line break, because applications send either.
/// An empty one is a mistake, not a password.
pub(super) fn digest(exact: &[u8]) -> Option<PasswordDigest> {
    let mut forms = vec![sha256(bare(exact)), sha256(exact)];
    forms.dedup();
    (!bare(exact).is_empty()).then(|| forms.join(" "))
}

pub(super) fn sha256(password: &[u8]) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, password);
    digest.as_ref().iter().fold(String::new(), |mut text, byte| {
        // Writing into a string cannot fail.
        let _ = write!(text, "{byte:02x}");
        text
    })
}

#[cfg(test)]
mod tests {
    use k8s_openapi::ByteString;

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
        assert_eq!(facts.digests["b"], format!("{digest} {}", sha256(b"geheim\n")));
        assert_eq!(facts.digests.get("c"), None);
    }
}
