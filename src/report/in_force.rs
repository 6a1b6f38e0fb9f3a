//! The users, engine options and certificate that the nodes report as applied.

use std::collections::BTreeSet;

use holdfast_wire::state::{CertificateState, ClientMode};

use super::conditions::Facts;
use crate::api::directives::{NEWER, is_of_search};
use crate::api::{CertificateStatus, ConfigStatus, User, UserStatus};
use crate::facts::CertificateFact;
use crate::plan::resize;
use crate::resources::accounts::spec_revision;
use crate::resources::users_text;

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
        let has_old_node = self.topology.members.values().any(|member| member.state.zone.is_none());
        let lacks_search = self.topology.members.values().any(|one| one.state.search.is_none());
        let skipped = self.cluster.config.live.keys().filter(|name| {
            has_old_node && NEWER.contains(&name.as_str()) || lacks_search && is_of_search(name)
        });
        let skipped =
            skipped.map(|name| format!("{name}: needs a newer node version; update the image"));
        let lacks_databases = self.cluster.mode == ClientMode::Cluster
            && self.cluster.databases > Some(1)
            && self.topology.members.values().any(|one| one.state.cluster_databases.is_none());
        let databases = "spec.databases: cluster mode needs a newer node version; update the image";
        let skipped = skipped.chain(lacks_databases.then(|| databases.to_owned()));
        config_status(self.pending_restart(), faults.into_iter().cloned().chain(skipped))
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

    pub(super) fn version(&self) -> String {
        let versions = self.topology.members.values().map(|member| member.state.version.as_str());
        Vec::from_iter(versions.collect::<BTreeSet<_>>()).join(",")
    }
}

/// `None` if there is nothing to report.
pub(super) fn config_status(
    pending_restart: Vec<String>,
    rejected: impl Iterator<Item = String>,
) -> Option<ConfigStatus> {
    let status = ConfigStatus { pending_restart, rejected: rejected.take(REJECTED_MAX).collect() };
    (status != ConfigStatus::default()).then_some(status)
}
