//! Applies the Kubernetes objects that are missing or differ from the desired state.
//!
//! Identity, network, configuration and disruption budgets come before StatefulSets. An object is
//! applied when its rendered form has changed, or when another client has changed a field that the
//! operator owns. A name that a foreign object has is left alone. Nothing is applied while a Secret
//! of an earlier cluster of the same name still exists.
//!
//! `replicas.rs` decides how far a shard may shrink, and `scale.rs` when a StatefulSet may be
//! deleted.

use std::collections::{BTreeMap, BTreeSet};

use super::passwords::{self, apply_users, wait_for_secret};
use super::replicas::desired_pods;
use super::step::Step;
use super::storage::stateful_sets::{as_it_stands, recreate};
use super::{Context, Plan, arbiters, connection, deletion, gateway};
use crate::api::{DeletionPolicy, ExternalKind, RetentionPolicy, SecretPurpose};
use crate::facts::{CertificateFact, ObjectFact};
use crate::resources::{
    Kind, Object, agent_name_with_nodes, foundations, is_optional_service, is_within, lacks_tls,
    pod_of_external, standby_agent_objects, stateful_set, stateful_set_at,
};
use crate::validate::{PasswordSource, ValidatedCluster};

/// A finalizer is needed only where a policy asks for more than owner references do.
pub(super) fn needs_finalizer(cluster: &ValidatedCluster) -> bool {
    let deletes_volumes = cluster
        .storage
        .as_ref()
        .is_some_and(|storage| storage.retention.when_deleted == RetentionPolicy::Delete);
    deletes_volumes || cluster.deletion_policy == DeletionPolicy::Protect
}

pub(super) fn objects(context: &Context<'_>, plan: &mut Plan) {
    let (observed, tls) = (context.observed, &context.tls);
    // New pods would start with the former cluster's passwords, which are gone a moment later.
    if let Some(secret) = observed.objects.iter().find(|fact| fact.is_left_behind) {
        let message =
            "it belongs to a deleted RedisCluster of the same name; waiting for its removal"
                .to_owned();
        return plan.wait(super::WaitingFor::Secret, &format!("Secret {}", secret.name), message);
    }
    if !ownership(context, plan) {
        return;
    }
    for purpose in SecretPurpose::ALL {
        let is_elsewhere = context.cluster.password_sources.desired != PasswordSource::Generated;
        if purpose == SecretPurpose::DefaultUser && is_elsewhere {
            continue;
        }
        let name = purpose.secret_name(&context.cluster.name);
        let exists = observed.objects.iter().any(|fact| {
            fact.kind == Kind::Secret
                && fact.name == name
                && fact.keys.iter().any(|key| key == purpose.key())
        });
        if !exists {
            plan.steps.push(Step::CreateSecret(purpose));
        }
    }
    if let Some(reference) = &context.cluster.default_password
        && !observed.passwords.contains_key(reference)
    {
        wait_for_secret(reference, "spec.auth.defaultUser", plan);
    }
    let new_pods = context.pods_per_shard();
    let mut shards: BTreeMap<u16, u16> =
        context.kept_shards.iter().map(|s| (*s, new_pods)).collect();
    shards.extend(observed.stateful_sets.iter().map(|set| (set.shard, set.replicas)));
    let waits_for_tls = waits_for_certificate(context, plan);
    let mut desired =
        tls.objects(context.cluster, |spec| foundations(spec, context.cluster_id, &shards));
    desired.extend(arbiters::objects(context));
    desired.extend(super::backup::objects(context));
    desired.extend(standby_agent_objects(context.cluster, context.cluster_id));
    let is_held = waits_for_tls || tls.holds_templates || passwords::holds_templates(context);
    let may_apply = |object: &&Object| match object.kind {
        Kind::ConfigMap => !waits_for_tls,
        Kind::StatefulSet => !is_held,
        _ => true,
    };
    let live: BTreeMap<_, _> =
        observed.objects.iter().map(|it| ((it.kind, &it.name), it)).collect();
    for object in desired.iter().filter(may_apply) {
        if live.get(&(object.kind, &object.name)).is_none_or(|fact| differs(object, fact)) {
            plan.steps.push(Step::Apply(Box::new(object.clone())));
        }
    }
    gateway::apply(context, plan);
    apply_users(context, plan);
    connection::apply(context, plan);
    prune(context, &desired, plan);
    for shard in context.kept_shards.iter().filter(|_| !is_held) {
        apply_stateful_set(context, *shard, plan);
    }
}

/// Recreates the deleted objects without which pods cannot start or be reached. Changes no other.
pub(super) fn recreate_missing(context: &Context<'_>, plan: &mut Plan) {
    let mut all = Plan::default();
    objects(context, &mut all);
    let is_missing = |object: &Object| {
        matches!(object.kind, Kind::ConfigMap | Kind::Secret | Kind::Service | Kind::ServiceAccount)
            && context.observed.object(object.kind, &object.name).is_none()
    };
    plan.steps.extend(all.steps.into_iter().filter(|step| match step {
        Step::Apply(object) => is_missing(object),
        step => matches!(step, Step::CreateSecret(_)),
    }));
    all.waiting_on.retain(|waiting| waiting.reason == super::WaitingFor::Secret);
    plan.waiting_on.extend(all.waiting_on);
}

/// Plans the finalizer and the owner references. Returns false if no object may be applied yet.
pub(super) fn ownership(context: &Context<'_>, plan: &mut Plan) -> bool {
    let observed = context.observed;
    let is_protected = context.cluster.deletion_policy == DeletionPolicy::Protect;
    // Owner references are removed only while the finalizer blocks the cluster's deletion.
    let changes = deletion::owner_changes(observed, !is_protected);
    let may_orphan_pods = context.storage.status.replacing;
    match (needs_finalizer(context.cluster) || may_orphan_pods, observed.has_finalizer) {
        (true, false) if is_protected => {
            plan.steps.push(Step::AddFinalizer);
            return false;
        }
        (true, false) => plan.steps.push(Step::AddFinalizer),
        (false, true) if changes.is_empty() => plan.steps.push(Step::RemoveFinalizer),
        _ => {}
    }
    plan.steps.extend(changes);
    true
}

/// True while a cluster without TLS waits for a usable certificate. With the new configuration no
/// node could restart, and with the new template no pod could start.
fn waits_for_certificate(context: &Context<'_>, plan: &mut Plan) -> bool {
    let Some(CertificateFact::Unusable { why }) = &context.observed.certificate else {
        return false;
    };
    let is_plain = context.observed.objects.iter().any(|fact| lacks_tls(&fact.live));
    if is_plain {
        let message =
            format!("pods are not added or updated until the certificate is usable: {why}");
        plan.wait(super::WaitingFor::Secret, &context.cluster.name, message);
    }
    is_plain
}

pub(super) fn differs(object: &Object, fact: &ObjectFact) -> bool {
    let is_intact = match object.kind {
        // The cache keeps only a part of a template, and the API server rewrites quantities.
        Kind::StatefulSet | Kind::Deployment => {
            object.manifest["spec"]["replicas"] == fact.live["spec"]["replicas"]
        }
        _ => is_within(&object.manifest, &fact.live),
    };
    fact.applied_hash != object.hash || !is_intact
}

/// Deletes the budgets and external Services of removed shards, and other undesired objects.
fn prune(context: &Context<'_>, desired: &[Object], plan: &mut Plan) {
    let desired: BTreeSet<_> = desired.iter().map(|object| (object.kind, &object.name)).collect();
    for fact in context.observed.objects.iter().filter(|it| !desired.contains(&(it.kind, &it.name)))
    {
        let may_go = match fact.kind {
            Kind::PodDisruptionBudget | Kind::NetworkPolicy | Kind::PodMonitor => true,
            // Those of the shards are not among the objects. A restore outlasts its RedisBackup.
            Kind::StatefulSet => {
                agent_name_with_nodes(context.cluster).as_ref() != Some(&fact.name)
            }
            Kind::Service if is_optional_service(&context.cluster.name, &fact.name) => true,
            // cert-manager can be set to delete the Secret with it.
            Kind::Certificate => !context.tls.holds_templates,
            // A primary's pod may keep running for a while although it is to be removed.
            Kind::Service => pod_of_external(&fact.name).is_some_and(|name| {
                let is_desired = context.cluster.external.kind != ExternalKind::None;
                !is_desired || context.observed.pods.iter().all(|pod| pod.name != name)
            }),
            _ => false,
        };
        if may_go {
            plan.steps.push(Step::DeleteObject {
                kind: fact.kind,
                name: fact.name.clone(),
                uid: fact.uid.clone(),
            });
        }
    }
}

fn apply_stateful_set(context: &Context<'_>, shard: u16, plan: &mut Plan) {
    if recreate(context, shard, plan) {
        return;
    }
    let pods = desired_pods(context, shard, plan);
    let set = context.stateful_set(shard);
    let object = match as_it_stands(context, shard) {
        Some(standing) => stateful_set(&standing, context.cluster_id, shard, pods),
        None => stateful_set_at(context.cluster, &context.revision, shard, pods),
    };
    if set.is_some_and(|set| !set.deleting && super::edits::undo(context, set, &object, plan)) {
        return;
    }
    if set.is_some_and(|set| set.deleting) {
        let message = "the StatefulSet is being deleted and will be recreated".to_owned();
        plan.wait(super::WaitingFor::Deletion, &object.name, message);
    } else if set.is_none_or(|set| set.applied_hash != object.hash || set.replicas != pods) {
        let makes_pods =
            set.is_none_or(|set| set.replicas < pods || set.revision != context.revision);
        match &context.observed.certificate {
            // A new pod could not join. At formation there is nothing to lose, so pods just wait.
            Some(CertificateFact::Unusable { why })
                if makes_pods && context.observed.carried.formed =>
            {
                let message =
                    format!("pods are not added or updated until the certificate is usable: {why}");
                plan.wait(super::WaitingFor::Secret, &context.cluster.name, message);
            }
            _ => plan.steps.push(Step::Apply(Box::new(object))),
        }
    }
}
