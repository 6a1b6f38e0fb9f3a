//! Writes the users Secret, and changes the default user's password without a gap (ADR 9).
//!
//! The Secret's password list has the digests of the current and the previous passwords, which
//! every pod accepts. It also records the source that the pods read. A switch to another source
//! goes through three states, each of which is stored before the next begins:
//!
//! ```text
//!   held back   the new Secret is missing, or no node responds; nothing changes
//!   switching   the list has both passwords; the template has the new source, and pods roll
//!   done        no pod has the old source; the old password expires after the grace period
//! ```
//!
//! The operator cannot read a password file. It lists the digests that the nodes report.

use std::borrow::Cow;
use std::collections::BTreeSet;

use holdfast_wire::passwords::{EMPTY_DIGEST, ListedPassword};
use holdfast_wire::state::NodeState;

use super::{Context, Plan, Step, WaitingFor};
use crate::api::SecretKey;
use crate::facts::{ObjectFact, Observed, PodFact};
use crate::resources::accounts::spec_users;
use crate::resources::{
    Kind, PasswordRecord, users_in, users_name, users_text, users_with, with_former_digests,
};
use crate::validate::{PasswordSource, ValidatedCluster};

/// The node's default `password-file-grace`.
const GRACE_SECONDS: i64 = 300;

/// Expiry times are rounded up to this, so that a failing write is retried with the same content.
pub(super) const EXPIRY_STEP_MS: i64 = 10_000;

/// The cluster's users Secret, if it exists.
pub(crate) fn users_secret<'a>(cluster: &str, observed: &'a Observed) -> Option<&'a ObjectFact> {
    let name = users_name(cluster);
    let mut secrets = observed.objects.iter().filter(|fact| fact.kind == Kind::Secret);
    secrets.find(|fact| fact.name == name && !fact.is_left_behind)
}

/// The record in the cluster's users Secret.
pub(crate) fn stored(cluster: &str, observed: &Observed) -> Option<PasswordRecord> {
    PasswordRecord::in_secret(&users_secret(cluster, observed)?.live)
}

/// The spec with the password source that pods may have now, which is the recorded one.
pub(crate) fn with_recorded_source<'a>(
    cluster: &'a ValidatedCluster,
    observed: &Observed,
) -> Cow<'a, ValidatedCluster> {
    let source = stored(&cluster.name, observed).map(|record| record.source);
    let source = source.or_else(|| source_in_templates(cluster, observed));
    match source.filter(|source| is_switch(source, &cluster.password_sources.desired)) {
        Some(source) => Cow::Owned(cluster.with_password_source(source)),
        None => Cow::Borrowed(cluster),
    }
}

/// The source of a cluster that has no record, because its users Secret is missing.
fn source_in_templates(cluster: &ValidatedCluster, observed: &Observed) -> Option<PasswordSource> {
    let mut sets = observed.stateful_sets.iter().filter(|_| !observed.has_foreign_users_secret);
    let mounted = sets.find_map(|set| set.state.password_secret.clone())?;
    let desired = cluster.password_sources.desired.clone();
    let known = [desired, PasswordSource::Generated, PasswordSource::Internal];
    let found = known.into_iter().find(|one| one.secret(&cluster.name).as_ref() == Some(&mounted));
    Some(found.unwrap_or(PasswordSource::Secret(mounted)))
}

/// Whether the StatefulSets must stay as they are. The edit that gives up a password file may also
/// remove its volume, which pods need until the switch begins.
pub(super) fn holds_templates(context: &Context<'_>) -> bool {
    let sources = &context.cluster.password_sources;
    matches!(sources.in_pods, PasswordSource::File(_)) && sources.in_pods != sources.desired
}

/// `noPassword` is immutable, so a record that disagrees about it is from an earlier object.
fn is_switch(from: &PasswordSource, to: &PasswordSource) -> bool {
    from != to && ![from, to].contains(&&PasswordSource::None)
}

/// The Secret is never deleted, so that nodes notice when the last user is removed. While a user's
/// password is missing, the users are left unchanged.
pub(super) fn apply_users(context: &Context<'_>, plan: &mut Plan) {
    let (cluster, observed) = (context.cluster, context.observed);
    let fact = users_secret(&cluster.name, observed);
    // Someone else may have had this name since before the operator needed it.
    if observed.has_foreign_users_secret && cluster.users.is_empty() {
        return;
    }
    // `users.rs` adds the RedisUsers to this step.
    let standing = &*spec_users(fact.map_or("", |fact| users_in(&fact.live)));
    let text = users_text(cluster, &observed.passwords).map_or_else(
        |missing| {
            wait_for_secret(&missing, "spec.auth.users", plan);
            standing.to_owned()
        },
        |(text, _)| text,
    );
    let stored = stored(&cluster.name, observed);
    let mut record = next_record(context, stored.as_ref(), plan);
    let text = match &stored {
        Some(old) if old.list.files == record.list.files && have_read_files(observed, old) => text,
        _ => with_former_digests(cluster, &text, standing),
    };
    let has_users = !cluster.users.is_empty() || cluster.redis_users.is_some();
    if fact.is_none() && !has_users && record.list.default_user.is_empty() {
        return;
    }
    // An expiry alone needs no write, because the nodes check the time.
    if stored.as_ref() != Some(&record) {
        let in_use = reported(&observed.pods);
        record.list.default_user.retain(|password| {
            password.until_ms.is_none_or(|until_ms| until_ms > observed.at_ms)
                || in_use.contains(password.digest())
        });
        record.revise();
    }
    let object = users_with(cluster, &text, &record);
    let is_intact = standing == text && stored == Some(record);
    if !is_intact || fact.is_none_or(|fact| fact.applied_hash != object.hash) {
        plan.steps.push(Step::Apply(Box::new(object)));
    }
}

/// Whether every running node has loaded this list and the password files that it names.
fn have_read_files(observed: &Observed, record: &PasswordRecord) -> bool {
    let has_read = |state: &NodeState| {
        state.passwords_revision == record.list.revision && state.passwords_fault.is_empty()
    };
    let mut running = observed.pods.iter().filter(|pod| !pod.container.running_id.is_empty());
    running.all(|pod| pod.view.state().is_some_and(has_read))
}

fn next_record(
    context: &Context<'_>,
    stored: Option<&PasswordRecord>,
    plan: &mut Plan,
) -> PasswordRecord {
    let (cluster, observed) = (context.cluster, context.observed);
    let desired = &cluster.password_sources.desired;
    let stored = stored.filter(|old| old.source == *desired || is_switch(&old.source, desired));
    let source = cluster.password_sources.in_pods.clone();
    let fresh = || PasswordRecord { source, ..PasswordRecord::default() };
    let mut record = stored.cloned().unwrap_or_else(fresh);
    let begins = record.source != *desired && may_switch(context, plan);
    if begins {
        let message = "the update waits until the change of the password is recorded".to_owned();
        plan.wait(WaitingFor::Update, &cluster.name, message);
        (record.source, record.current) = (desired.clone(), String::new());
    }
    let is_rolling = observed.pods.iter().any(|pod| pod.revision != context.revision)
        || observed.stateful_sets.iter().any(|set| set.revision != context.revision);
    record.list.is_switching = begins || record.list.is_switching && is_rolling;
    // A node may have a password that the operator has never read.
    for digest in reported(&observed.pods).into_iter().filter(|_| begins || stored.is_none()) {
        if !record.lists(digest) {
            let password = ListedPassword { digests: digest.to_owned(), until_ms: None };
            record.list.default_user.push(password);
        }
    }
    let current = match record.source.secret(&cluster.name) {
        Some(key) => observed.passwords.get(&key).cloned(),
        None if begins || record.source == PasswordSource::None => None,
        None => in_password_file(context, &record),
    };
    rotate(&mut record, current, expiry_ms(cluster, observed.at_ms));
    let with_files = cluster.users.iter().filter(|user| !user.password_files.is_empty());
    record.list.files =
        with_files.map(|user| (user.name.clone(), user.password_files.clone())).collect();
    record
}

/// Makes `current` the current password, and starts the grace period of those no longer in use.
fn rotate(record: &mut PasswordRecord, current: Option<String>, expiry_ms: i64) {
    let replaced = record.current.clone();
    let passwords = &mut record.list.default_user;
    if let Some(digests) = current {
        let current = ListedPassword { digests, until_ms: None };
        current.digest().clone_into(&mut record.current);
        passwords.retain(|password| password.digest() != current.digest());
        passwords.insert(0, current);
    }
    for password in passwords.iter_mut().filter(|password| password.digest() != record.current) {
        // Without a grace period, a leaked password is revoked even during a switch.
        let is_held = record.list.is_switching && password.digest() != replaced && expiry_ms > 0;
        password.until_ms = match password.until_ms {
            Some(until_ms) => Some(until_ms.min(expiry_ms)),
            None => (!is_held).then_some(expiry_ms),
        };
    }
}

/// When a grace period that begins now ends.
fn expiry_ms(cluster: &ValidatedCluster, now_ms: i64) -> i64 {
    match cluster.password_sources.grace_seconds.map_or(GRACE_SECONDS, i64::from) {
        0 => 0,
        seconds => (now_ms / EXPIRY_STEP_MS + 1) * EXPIRY_STEP_MS + seconds * 1000,
    }
}

/// The digests of the passwords that these pods' nodes have read themselves.
fn reported<'a>(pods: impl IntoIterator<Item = &'a PodFact>) -> BTreeSet<&'a str> {
    let digests = pods.into_iter().filter_map(|pod| Some(&*pod.view.state()?.password_digest));
    digests.filter(|digest| !["", EMPTY_DIGEST].contains(digest)).collect()
}

/// The newest password in the pods' files: one that is not listed yet, or the one that all have.
fn in_password_file(context: &Context<'_>, record: &PasswordRecord) -> Option<String> {
    let has_file = |pod: &&PodFact| !record.list.is_switching || pod.revision == context.revision;
    let digests = reported(context.observed.pods.iter().filter(has_file));
    let unlisted = digests.iter().find(|digest| !record.lists(digest));
    unlisted.or(digests.first().filter(|_| digests.len() == 1)).map(|digest| (*digest).to_owned())
}

fn may_switch(context: &Context<'_>, plan: &mut Plan) -> bool {
    let cluster = context.cluster;
    let secret = cluster.password_sources.desired.secret(&cluster.name);
    if let Some(missing) = secret.filter(|key| !context.observed.passwords.contains_key(key)) {
        wait_for_secret(&missing, "spec.auth.defaultUser", plan);
        return false;
    }
    let pods = &context.observed.pods;
    if context.observed.carried.formed && pods.iter().all(|pod| pod.view.state().is_none()) {
        // Only a node can say which password it has. Pods that cannot start accept nothing.
        let is_running = |pod: &PodFact| !pod.container.running_id.is_empty();
        if pods.iter().any(is_running) {
            let message = "the change of spec.auth.defaultUser waits until a node responds";
            plan.wait(WaitingFor::SilentNode, &cluster.name, message.to_owned());
            return false;
        }
    }
    true
}

pub(super) fn wait_for_secret(SecretKey { name, key }: &SecretKey, field: &str, plan: &mut Plan) {
    let message = format!("the Secret or its key {key:?} is missing; {field} refers to it");
    plan.wait(WaitingFor::Secret, &format!("Secret {name}"), message);
}
