//! Decides when the gateway's Deployment changes, and what the gateway waits for.
//!
//! Kubernetes replaces the pods, and only while their successors are ready. The Deployment is
//! created once the cluster can serve, and gets a new image after the nodes.
//!
//! A gateway keeps the kind of links that it started with. While TLS between nodes is turned on or
//! off, it is replaced in the last stage in which the bus accepts both kinds (ADR 37):
//!
//! ```text
//!   on    Plaintext ──> AcceptsTls ──> OpensTls, replace the gateway ──> Tls
//!   off   Tls ──> OpensTls ──> AcceptsTls, replace the gateway ──> Plaintext
//! ```

use holdfast_wire::tls_stage::TlsStage;
use serde_json::Value;

use super::{Context, Plan, Step, WaitingFor, objects};
use crate::api::BootstrapStage;
use crate::facts::{GatewayFact, Observed};
use crate::resources::{Object, gateway_deployment, gateway_name};
use crate::validate::ValidatedCluster;

/// Creates, updates or deletes the Deployment.
pub(super) fn apply(context: &Context<'_>, plan: &mut Plan) {
    if context.cluster.gateway().is_none() {
        return remove(context, plan);
    }
    let object = match context.observed.gateway() {
        None if !can_start(context) => None,
        None => gateway_deployment(context.tls.before_switch().unwrap_or(context.cluster)),
        Some(_) if context.tls.before_switch().is_some() => None,
        Some(live) => updated(context, live).filter(|object| objects::differs(object, live.0)),
    };
    plan.steps.extend(object.map(|object| Step::Apply(Box::new(object))));
}

/// Deletes the Deployment, if there is one.
pub(super) fn remove(context: &Context<'_>, plan: &mut Plan) {
    if let Some(fact) = context.observed.gateway().map(|live| live.0) {
        let (name, uid) = (fact.name.clone(), fact.uid.clone());
        plan.steps.push(Step::DeleteObject { kind: fact.kind, name, uid });
    }
}

/// Why the bus must still accept both kinds of links, if `next` is a stage in which it would not.
pub(super) fn what_delays_tls(observed: &Observed, next: TlsStage) -> Option<String> {
    let live = observed.gateway().filter(|_| !next.accepts_both())?;
    let uses_tls = live.directive("tls-cluster") == Some("yes");
    let cause = live.obstacle().map_or_default(|obstacle| format!(": {obstacle}"));
    (uses_tls != next.opens_tls() || !live.is_uniform())
        .then(|| format!("waiting until the gateway's pods are replaced{cause}"))
}

/// Whether a gateway pod may lack the TLS port that the spec asks for. Once the nodes have closed
/// their plaintext port, that no longer counts: direct clients need the new one.
pub(super) fn may_lack_tls(context: &Context<'_>) -> bool {
    let lacks =
        |live: GatewayFact<'_>| live.directive("tls-port").is_none() || live.is_rolling_out();
    context.cluster.tls.as_ref().is_some_and(|tls| tls.plaintext_port)
        && context.observed.gateway().is_some_and(lacks)
}

/// Whether the step applies one of the gateway's objects, which may be refused indefinitely.
pub(super) fn is_its_step(context: &Context<'_>, step: &Step) -> bool {
    matches!(step, Step::Apply(object) if object.name == gateway_name(&context.cluster.name))
}

/// Adds what the gateway waits for.
pub(super) fn wait(context: &Context<'_>, plan: &mut Plan) {
    let (cluster, observed) = (context.cluster, context.observed);
    let Some(live) = observed.gateway() else { return };
    if let Some(message) = what_is_missing(cluster, observed) {
        let reason = if live.is_rolling_out() { WaitingFor::Update } else { WaitingFor::PodReady };
        plan.wait(reason, &gateway_name(&cluster.name), message);
    }
}

/// Why the gateway that the spec asks for is not complete.
pub(crate) fn what_is_missing(cluster: &ValidatedCluster, observed: &Observed) -> Option<String> {
    let desired = i32::from(cluster.gateway()?.replicas);
    let Some(live) = observed.gateway() else {
        return Some("the gateway's Deployment does not exist yet".to_owned());
    };
    let ready = live.counts().ready_replicas;
    let state = if live.is_rolling_out() {
        "the gateway's pods are being replaced".to_owned()
    } else if ready < desired {
        format!("{ready} of {desired} gateway pods are ready")
    } else {
        return None;
    };
    Some(match live.obstacle() {
        Some(obstacle) => format!("{state}: {obstacle}"),
        None if live.is_rolling_out() => state,
        None => format!("{state}; a pod is ready once it reaches a serving node on port 16379"),
    })
}

fn can_start(context: &Context<'_>) -> bool {
    context.observed.carried.formed
        && context.cluster.backups.stage == BootstrapStage::Completed
        && !context.topology.members.is_empty()
}

/// The desired Deployment. It keeps its image until every node has shown that the new one works.
fn updated(context: &Context<'_>, live: GatewayFact<'_>) -> Option<Object> {
    let (pod, observed) = (live.pod_spec(), context.observed);
    let container = &pod["containers"][0];
    let image = container["image"].as_str().unwrap_or_default();
    let is_proven = observed.pods.iter().all(|pod| pod.revision == context.revision)
        && context.every_pod_answers();
    if is_proven || image == context.cluster.image {
        return gateway_deployment(context.cluster);
    }
    let name = |secret: &Value| Some(secret["name"].as_str()?.to_owned());
    let secrets = pod["imagePullSecrets"].as_array().into_iter().flatten();
    gateway_deployment(&ValidatedCluster {
        image: image.to_owned(),
        pull_secrets: secrets.filter_map(name).collect(),
        pull_policy: serde_json::from_value(container["imagePullPolicy"].clone()).ok()?,
        ..context.cluster.clone()
    })
}
