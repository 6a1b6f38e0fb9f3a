//! The users, engine options and certificate that the nodes report as applied.

use std::collections::BTreeSet;

use holdfast_wire::state::CertificateState;

use super::conditions::Facts;
use crate::api::{CertificateStatus, ConfigStatus, User, UserStatus};
use crate::facts::CertificateFact;
use crate::plan::resize;
use crate::resources::accounts::spec_revision;
use crate::resources::users_text;
use crate::validate::InvalidSpec;

/// The limit in the CRD schema.
const REJECTED_MAX: usize = 64;

impl Facts<'_, '_> {
    pub(super) fn users(&self) -> Vec<UserStatus> {
        let members = &self.topology.members;
        let desired = users_text(self.cluster, &self.observed.passwords).ok();
        let applied = desired.map(|(_, revision)| revision).filter(|revision| {
            let mut states = members.values().map(|member| member.state);
            !members.is_empty()
                && states.all(|state| {
                    spec_revision(&state.users_revision) == revision
                        && self.spec_users_fault(state).is_empty()
                })
        });
        let reported = |user: &User| UserStatus {
            name: user.name.clone(),
            applied_revision: applied.clone().unwrap_or_default(),
        };
        self.cluster.users.iter().map(reported).collect()
    }

    pub(super) fn config(&self) -> Option<ConfigStatus> {
        let faults = self.topology.members.values().map(|member| &member.state.config_fault);
        let faults: BTreeSet<&String> = faults.filter(|fault| !fault.is_empty()).collect();
        config_status(self.pending_restart(), faults.into_iter().cloned())
    }

    /// The options that wait for a restart of at least one pod.
    pub(super) fn pending_restart(&self) -> Vec<String> {
        let desired = &self.cluster.config.at_start;
        let mut names = BTreeSet::new();
        for has in self.observed.pods.iter().map(|pod| &pod.options) {
            let named = desired.keys().chain(has.keys());
            names.extend(named.filter(|name| desired.get(*name) != has.get(*name)));
        }
        let waits =
            self.memory.awaits_pods && !resize::is_enough(&self.memory.cluster, self.observed);
        let waits = waits.then(|| "maxmemory".to_owned());
        names.into_iter().cloned().chain(waits).collect()
    }

    /// The nodes' certificate that expires first, or the Secret's if no node reports one.
    pub(super) fn certificate(&self) -> Option<CertificateState> {
        let shown = self.topology.members.values().filter_map(|one| one.state.certificate.as_ref());
        match (shown.min_by_key(|shown| shown.not_after_ms), &self.observed.certificate) {
            (Some(reported), _) | (None, Some(CertificateFact::Readable(reported))) => {
                Some(reported.clone())
            }
            (None, _) => None,
        }
    }

    pub(super) fn certificate_status(&self) -> Option<CertificateStatus> {
        let secret = self.cluster.tls.as_ref()?.secret(&self.cluster.name);
        let CertificateState { serial, not_after_ms } = self.certificate()?;
        Some(CertificateStatus { secret, serial, not_after: super::date(not_after_ms) })
    }
}

/// The `standing` status, with the directives that validation has rejected.
pub(super) fn config_of_invalid_spec(
    standing: Option<ConfigStatus>,
    errors: &[InvalidSpec],
) -> Option<ConfigStatus> {
    let options = errors.iter().filter_map(|InvalidSpec { path, message }| {
        Some(format!("{}: {message}", path.strip_prefix("spec.config.")?))
    });
    config_status(standing.unwrap_or_default().pending_restart, options)
}

/// `None` if there is nothing to report.
fn config_status(
    pending_restart: Vec<String>,
    rejected: impl Iterator<Item = String>,
) -> Option<ConfigStatus> {
    let status = ConfigStatus { pending_restart, rejected: rejected.take(REJECTED_MAX).collect() };
    (status != ConfigStatus::default()).then_some(status)
}
