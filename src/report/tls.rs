//! The `TLSReady` condition: the certificate is valid, and TLS is in force as the spec says.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::conditions::{Facts, Verdict};
use crate::conditions::ConditionType;
use crate::facts::{CertificateFact, PodFact};
use crate::plan::{WaitingFor, tls};
use crate::resources::revision;

/// The reason while TLS is being turned on. It is no fault, and raises no warning.
pub(super) const IN_TRANSITION: &str = "TransitionInProgress";

impl Facts<'_, '_> {
    pub(super) fn tls_ready(&self) -> (bool, &'static str, String) {
        if let Some(CertificateFact::Unusable { why }) = &self.observed.certificate {
            let is_over = self.certificate().is_some_and(|c| c.not_after_ms <= self.observed.at_ms);
            let reason = if is_over { "CertificateExpired" } else { "CertificateUnusable" };
            return (false, reason, why.clone());
        }
        let mut members = self.topology.members.values();
        if let Some(member) = members.find(|member| !member.state.certificate_fault.is_empty()) {
            let (name, fault) = (&member.pod.name, &member.state.certificate_fault);
            return (false, "CertificateRefused", format!("{name} reports: {fault}"));
        }
        if tls::is_in_transition(self.cluster, self.observed) {
            // A paused cluster has no plan.
            let waiting = self.waiting(&[WaitingFor::TlsTransition]);
            let message = waiting.map_or("spec.tls.bus is not applied yet", |one| &one.message);
            return (false, IN_TRANSITION, message.to_owned());
        }
        if let Some(PodFact { name, .. }) = self.pod_with_plaintext_clients() {
            return (false, IN_TRANSITION, format!("{name} may still serve plaintext clients"));
        }
        let Some(shown) = self.certificate() else {
            let message = "the certificate has not been checked yet".to_owned();
            return (false, "CertificateUnusable", message);
        };
        let when = super::date(shown.not_after_ms);
        if shown.not_after_ms <= self.observed.at_ms {
            (false, "CertificateExpired", format!("the certificate expired at {when}; renew it"))
        } else {
            (true, "CertificateValid", format!("the certificate is valid until {when}"))
        }
    }

    /// Keeps a transition open while a node is silent, or a pod from before it remains. In a
    /// settled cluster, neither says anything about TLS.
    pub(super) fn until_tls_is_confirmed(&self, new: Verdict, standing: &[Condition]) -> Verdict {
        let was_open =
            |old: &Condition| old.type_ == new.kind.as_str() && old.reason == IN_TRANSITION;
        if new.kind != ConditionType::TLSReady || !new.holds || !standing.iter().any(was_open) {
            return new;
        }
        let is_unconfirmed = |pod: &&PodFact| {
            let mut sets = self.observed.stateful_sets.iter();
            sets.any(|set| set.shard == pod.shard && set.revision != pod.revision)
                || pod.view.state().is_none() && !pod.container.running_id.is_empty()
        };
        let Some(pod) = self.observed.pods.iter().find(is_unconfirmed) else { return new };
        let message = format!("{} may still accept plaintext", pod.name);
        Verdict { holds: false, reason: IN_TRANSITION, message, ..new }
    }

    /// A pod that contradicts `plaintextPort: false`. Connections outlive the closed port until
    /// their pod is replaced.
    fn pod_with_plaintext_clients(&self) -> Option<&PodFact> {
        self.cluster.tls.as_ref().filter(|tls| !tls.plaintext_port)?;
        let cluster_id = self.observed.carried.cluster_id.as_ref()?.parse().ok()?;
        let former = revision(&tls::with_plaintext_port(self.cluster), cluster_id);
        self.observed.pods.iter().find(|pod| {
            pod.revision == former || pod.view.state().is_some_and(|state| state.has_plaintext_port)
        })
    }
}
