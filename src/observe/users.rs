//! Observes a cluster's RedisUsers and their Secrets, and derives their passwords.
//!
//! The operator may not watch Secrets. It reads each after writing it, and otherwise once a minute.

use std::time::Instant;

use ::kube::{Api, ResourceExt};
use futures::stream::{self, StreamExt};
use k8s_openapi::api::core::v1::Secret;
use ring::hmac;
use serde_json::json;

use super::Observation;
use super::connection::digested;
use super::kube::BRIEF_DEADLINE;
use super::references::{AGE_MAX, sha256};
use crate::facts::{UserFacts, UserSecret};
use crate::plan::passwords::users_secret;
use crate::resources::accounts::{ANNOTATION_VERSION, Account};
use crate::runtime::OperatorContext;

const READS_AT_ONCE: usize = 8;

/// Must never change, or deleted Secrets could not be restored.
pub(crate) fn password(control_password: &str, uid: &str, version: i64) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, control_password.as_bytes());
    sha256(hmac::sign(&key, format!("RedisUser {uid} {version}").as_bytes()).as_ref())
}

pub(super) async fn observe(ctx: &OperatorContext, all: &Observation, has_time: bool) -> UserFacts {
    let (key, cache) = (&all.key, &ctx.shelves.users);
    let Some(objects) = cache.of(key) else { return UserFacts::default() };
    let stored = users_secret(&key.name, &all.observed);
    let accounts = stored.map_or_default(|fact| Account::in_secret(&fact.live));
    let mut facts = UserFacts::listed(objects, &accounts);
    let mut known = cache.secrets().remove(key).unwrap_or_default();
    let is_enabled = all.object.spec.auth.redis_users.as_ref().is_some_and(|it| it.enabled);
    if !is_enabled || facts.admitted().next().is_none() {
        return facts;
    }
    known.retain(|uid, _| facts.admitted().any(|user| user.id() == uid));
    let api = &Api::<Secret>::namespaced(ctx.client.clone(), &key.namespace);
    let mut due: Vec<_> =
        facts.admitted().map(|it| (it.id().to_owned(), it.secret_name())).collect();
    due.retain(|(uid, _)| has_time && known.get(uid).is_none_or(|it| it.1.elapsed() >= AGE_MAX));
    let reads = stream::iter(due).map(|(uid, name)| async move {
        let found = api.get_opt(&name).await.ok()?;
        let secret = found.map_or(UserSecret::Missing, |secret| fact(secret, &uid));
        Some((uid, (secret, Instant::now())))
    });
    // The next reconcile reads the rest.
    let reads =
        reads.buffer_unordered(READS_AT_ONCE).take_until(tokio::time::sleep(BRIEF_DEADLINE));
    known.extend(reads.collect::<Vec<_>>().await.into_iter().flatten());
    facts.secrets = known.iter().map(|(uid, (secret, _))| (uid.clone(), secret.clone())).collect();
    cache.secrets().insert(key.clone(), known);
    if let Some(control) = all.control_password.as_ref().filter(|it| !it.is_empty()) {
        facts.derive(&accounts, |uid, version| sha256(password(control, uid, version).as_bytes()));
    }
    facts
}

fn fact(mut secret: Secret, uid: &str) -> UserSecret {
    // A restore, as by Velero, gives the RedisUser a new uid and leaves its Secret without owner.
    let is_orphan = secret.owner_references().is_empty()
        && secret.annotations().contains_key(ANNOTATION_VERSION);
    let is_own = is_orphan || secret.owner_references().iter().any(|it| it.uid == uid);
    if secret.immutable == Some(true) || !is_own {
        return UserSecret::Foreign;
    }
    // kubectl's own annotation can have the password.
    secret.annotations_mut().retain(|name, _| name.starts_with("holdfast.dev/"));
    let (version, annotations) = (secret.metadata.resource_version, secret.metadata.annotations);
    UserSecret::Own(json!({
        "metadata": {"resourceVersion": version, "annotations": annotations},
        "isOrphan": is_orphan,
        "stringData": digested(&secret.data.unwrap_or_default()),
    }))
}
