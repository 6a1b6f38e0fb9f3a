//! Turns TLS between nodes on and off in a running cluster (ADR 37).
//!
//! ```text
//!   on    roll the pods, which mount the certificate; then, without restarts:
//!         Plaintext ──> AcceptsTls ──> OpensTls ──> Tls;  then close the plaintext port
//!   off   the same stages backwards;  then roll the pods, which drop the certificate
//! ```
//!
//! The ConfigMap holds the current stage. It moves on by one stage when every node reports that
//! stage, so no two nodes are ever more than one apart. Beyond `Plaintext`, every pod has the
//! certificate, so a container can restart at any moment.

use std::borrow::Cow;

use holdfast_wire::state::NodeState;
use holdfast_wire::tls_stage::TlsStage;

use super::{Context, Plan, WaitingFor, gateway};
use crate::api::{ClientAuth, Tls};
use crate::facts::{CertificateFact, Observed, PodFact};
use crate::resources::{Kind, Object, directive_in};
use crate::validate::ValidatedCluster;

/// What a transition asks of the other parts of the plan.
#[derive(Default)]
pub(super) struct Transition {
    /// The spec to render the network objects from, with both client ports, and the ConfigMap's.
    /// `None` outside a transition.
    specs: Option<(ValidatedCluster, ValidatedCluster)>,
    /// New pods still need the certificate, so the StatefulSets must stay as they are.
    pub(super) holds_templates: bool,
    /// The nodes open the kind of links that the spec asks for.
    has_switched: bool,
}

impl Transition {
    /// The nodes' spec, while they still open the former kind of links.
    pub(super) fn before_switch(&self) -> Option<&ValidatedCluster> {
        self.specs.as_ref().filter(|_| !self.has_switched).map(|(_, config)| config)
    }

    /// The objects other than Secrets and StatefulSets, as `render` gives them for this stage.
    pub(super) fn objects(
        &self,
        cluster: &ValidatedCluster,
        render: impl Fn(&ValidatedCluster) -> Vec<Object>,
    ) -> Vec<Object> {
        let Some((network, config)) = &self.specs else { return render(cluster) };
        let mut objects = render(network);
        objects.retain(|object| object.kind != Kind::ConfigMap);
        objects.extend(render(config).into_iter().filter(|object| object.kind == Kind::ConfigMap));
        objects
    }
}

/// The spec for the pods. The plaintext port stays open until no node replicates through it.
pub(crate) fn for_pods<'a>(
    cluster: &'a ValidatedCluster,
    observed: &Observed,
) -> Cow<'a, ValidatedCluster> {
    let target = target_stage(cluster);
    if target == TlsStage::Tls && current_stage(observed, target) != target {
        return Cow::Owned(with_plaintext_port(cluster));
    }
    Cow::Borrowed(cluster)
}

/// Whether the ConfigMap or a node is not in the stage that the spec asks for.
pub(crate) fn is_in_transition(cluster: &ValidatedCluster, observed: &Observed) -> bool {
    let target = target_stage(cluster);
    current_stage(observed, target) != target || first_behind(observed, target).is_some()
}

/// The same spec with `tls.plaintextPort: true`.
pub(crate) fn with_plaintext_port(cluster: &ValidatedCluster) -> ValidatedCluster {
    let tls = cluster.tls.clone().map(|tls| Tls { plaintext_port: true, ..tls });
    ValidatedCluster { tls, ..cluster.clone() }
}

/// Decides the stage for this reconcile, and reports what the next one waits for.
pub(super) fn transition(context: &Context<'_>, plan: &mut Plan) -> Transition {
    let (cluster, observed) = (context.cluster, context.observed);
    let target = target_stage(cluster);
    let current = current_stage(observed, target);
    let direction = if target == TlsStage::Tls { "on" } else { "off" };
    let mut wait = |why: &str| {
        let message = format!("turning {direction} TLS between nodes: {why}");
        plan.wait(WaitingFor::TlsTransition, &cluster.name, message);
    };
    if current == target {
        if let Some(pod) = first_behind(observed, target) {
            wait(&has_not_reached(pod, target));
        }
        return Transition::default();
    }
    let obstacle = if current < target {
        what_delays_turning_on(context, current)
    } else {
        what_delays_turning_off(observed, current)
    };
    let obstacle = obstacle.or_else(|| gateway::what_delays_tls(observed, current.towards(target)));
    let stage = if obstacle.is_some() { current } else { current.towards(target) };
    let why = obstacle.unwrap_or_else(|| format!("the nodes will {}", describe(stage)));
    wait(&why);
    Transition {
        specs: Some(specs(cluster, observed, stage)),
        holds_templates: target == TlsStage::Plaintext,
        has_switched: stage.opens_tls() == target.opens_tls(),
    }
}

fn target_stage(cluster: &ValidatedCluster) -> TlsStage {
    TlsStage::of(cluster.tls.as_ref().is_some_and(|tls| tls.bus), false)
}

/// The ConfigMap's stage. The nodes' own counts instead if the ConfigMap was deleted, or edited to
/// a stage that most could not follow. Without nodes, there is nothing to keep compatible.
fn current_stage(observed: &Observed, target: TlsStage) -> TlsStage {
    let is_empty =
        observed.pods.is_empty() && observed.stateful_sets.iter().all(|set| set.replicas == 0);
    if is_empty || target == TlsStage::Plaintext && !observed.pods.iter().any(may_run) {
        return target;
    }
    let states = observed.pods.iter().filter_map(|pod| pod.view.state());
    let mut reported: Vec<TlsStage> = states.map(|state| state.tls_stage).collect();
    reported.sort();
    let is_on = |name| directive(observed, name).as_deref() == Some("yes");
    let written = directive(observed, "cluster-enabled")
        .map(|_| TlsStage::of(is_on("tls-cluster"), is_on("tls-transition")));
    // One node that started from a stale file must not drag the others to its stage.
    let followers = |stage| reported.iter().filter(|its| its.is_compatible_with(stage)).count();
    let written = written.filter(|stage| followers(*stage) * 2 >= reported.len());
    let median = reported.get(reported.len() / 2).copied();
    written.or(median).unwrap_or(target)
}

/// The value of a directive in the cluster's ConfigMap.
pub(super) fn directive(observed: &Observed, name: &str) -> Option<String> {
    let config_map = observed.config_map()?;
    directive_in(&config_map.live, name)
}

/// False for a pod without a process, whose next one will read the current ConfigMap.
fn may_run(pod: &PodFact) -> bool {
    pod.view.state().is_some() || !pod.container.running_id.is_empty()
}

fn first_pod(observed: &Observed, test: impl Fn(&NodeState) -> bool) -> Option<&PodFact> {
    observed.all_pods().find(|pod| pod.view.state().is_some_and(&test))
}

fn first_behind(observed: &Observed, target: TlsStage) -> Option<&PodFact> {
    first_pod(observed, |state| state.tls_stage != target)
}

fn what_delays_turning_on(context: &Context<'_>, current: TlsStage) -> Option<String> {
    let observed = context.observed;
    if let Some(CertificateFact::Unusable { why }) = &observed.certificate {
        return Some(format!("waiting until the certificate is usable: {why}"));
    }
    let templates = observed.stateful_sets.iter().map(|set| &set.revision);
    let mut revisions = templates.chain(observed.pods.iter().map(|pod| &pod.revision));
    let is_rolling = revisions.any(|revision| *revision != context.revision);
    if current == TlsStage::Plaintext && (is_rolling || !super::arbiters::are_current(context)) {
        return Some("waiting until the rolling update gives every pod the certificate".to_owned());
    }
    let is_silent = |pod: &PodFact| may_run(pod) && pod.view.state().is_none();
    if !context.every_pod_answers() || observed.arbiters.iter().any(is_silent) {
        return Some("waiting until every node responds".to_owned());
    }
    if let Some(pod) = first_pod(observed, |state| state.tls_stage != current) {
        return Some(has_not_reached(pod, current));
    }
    if let Some(pod) = first_pod(observed, |state| !state.certificate_fault.is_empty()) {
        return Some(format!("waiting until {} accepts its certificate", pod.name));
    }
    // A migration keeps the connection that it began with.
    let migrates = |state: &NodeState| state.migrations.iter().any(|job| job.state == "running");
    (current == TlsStage::OpensTls && first_pod(observed, migrates).is_some())
        .then(|| "waiting for slot migrations to finish".to_owned())
}

/// A pod that cannot start does not count, because a missing certificate may be its problem.
fn what_delays_turning_off(observed: &Observed, current: TlsStage) -> Option<String> {
    let is_ready = |pod: &&PodFact| {
        let stage = pod.view.state().map(|state| state.tls_stage);
        // A node that has failed to load the certificate is already where the next stage leads.
        let is_ahead = current == TlsStage::AcceptsTls && stage == Some(TlsStage::Plaintext);
        !may_run(pod) || stage == Some(current) || is_ahead
    };
    observed.all_pods().find(|pod| !is_ready(pod)).map(|pod| has_not_reached(pod, current))
}

fn has_not_reached(pod: &PodFact, stage: TlsStage) -> String {
    match pod.view.state().map(|state| state.config_fault.as_str()) {
        None => format!("waiting until {} responds", pod.name),
        Some("") => format!("waiting for {} to {}", pod.name, describe(stage)),
        Some(fault) => format!("{} failed to {}: {fault}", pod.name, describe(stage)),
    }
}

fn describe(stage: TlsStage) -> &'static str {
    match stage {
        TlsStage::Plaintext => "use only plaintext",
        TlsStage::AcceptsTls => "connect in plaintext and accept both",
        TlsStage::OpensTls => "connect with TLS and accept both",
        TlsStage::Tls => "use only TLS",
    }
}

/// The specs for the network objects and for the ConfigMap in this stage.
fn specs(
    cluster: &ValidatedCluster,
    observed: &Observed,
    stage: TlsStage,
) -> (ValidatedCluster, ValidatedCluster) {
    // Once `spec.tls` is removed, only the ConfigMap knows what it asked of clients.
    let former = || Tls {
        client_auth: match directive(observed, "tls-auth-clients").as_deref() {
            Some("optional") => ClientAuth::Optional,
            Some("no") => ClientAuth::None,
            _ => ClientAuth::Required,
        },
        ..Tls::default()
    };
    let tls = cluster.tls.clone().unwrap_or_else(former);
    let tls = Tls { bus: stage.opens_tls(), plaintext_port: true, ..tls };
    let network = ValidatedCluster { tls: Some(tls), ..cluster.clone() };
    let mut config = network.clone();
    if stage.accepts_both() {
        config.config.live.insert("tls-transition".to_owned(), "yes".to_owned());
    }
    // TLS for clients stays if the nodes have it already and the spec keeps it.
    let serves_clients = cluster.tls.is_some() && directive(observed, "tls-port").is_some();
    if stage == TlsStage::Plaintext && !serves_clients {
        config.tls = None;
    }
    (network, config)
}
