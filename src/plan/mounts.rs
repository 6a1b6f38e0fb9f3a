//! Makes the kubelet refresh a pod's mounted files at once (ADR 9).
//!
//! A kubelet updates mounted ConfigMaps and Secrets about once a minute, and whenever the pod
//! object changes. So a pod whose node reports outdated files gets an annotation:
//!
//! ```text
//!   holdfast.dev/refresh: VERSION/ATTEMPT/UNIX_MS
//! ```
//!
//! The kubelet may see the pod change before the Secret does, so there are several attempts. They
//! are limited for each version of the files, because a node may be unable to load them. Anyone who
//! can read pods can read the annotation, so the version uses nothing derived from a password.

use holdfast_wire::state::{BootState, CertificateState, NodeState, revision_of};

use super::{Context, Plan, Step, WaitingFor, passwords};
use crate::api::StandbyStage;
use crate::facts::{CertificateFact, NodeView};
use crate::resources::{PasswordRecord, revision_in, users_in};
use crate::validate::fnv64;

const ATTEMPTS_MAX: u32 = 5;

/// The time that an attempt gets. A node checks its files once a second.
const ATTEMPT_MS: u64 = 3000;

/// While writers wait for a demotion, this many attempts come first, and get less time.
const QUICK_ATTEMPTS: u32 = 6;
const QUICK_ATTEMPT_MS: u64 = 500;

/// What the objects in the API server contain.
struct Files<'a> {
    config_revision: &'a str,
    users_revision: &'a str,
    users_resource_version: &'a str,
    record: Option<PasswordRecord>,
    /// The current password's digest, if every pod mounts it from a Secret.
    password: String,
    certificate: Option<&'a CertificateState>,
    ca_digest: &'a str,
}

impl<'a> Files<'a> {
    fn of(context: &Context<'a>) -> Self {
        let (name, observed) = (&context.cluster.name, context.observed);
        let config = observed.config_map();
        let users = passwords::users_secret(name, observed).map(|fact| &fact.live);
        let version = users.and_then(|live| live["metadata"]["resourceVersion"].as_str());
        let record = passwords::stored(name, observed);
        let mounted = record.as_ref().filter(|record| !record.list.is_switching);
        let mounted = mounted.filter(|record| record.source.secret(name).is_some());
        Self {
            config_revision: config.map_or("", |fact| revision_in(&fact.live)),
            users_revision: users.map_or("", |live| revision_of(users_in(live))),
            users_resource_version: version.unwrap_or_default(),
            password: mounted.map_or_default(|record| record.current.clone()),
            record,
            certificate: match &observed.certificate {
                Some(CertificateFact::Readable(certificate)) => Some(certificate),
                _ => None,
            },
            ca_digest: &observed.ca_digest,
        }
    }

    /// A new password changes the list, and so the users Secret's resource version.
    fn version(&self) -> String {
        let all =
            (self.config_revision, self.users_resource_version, self.certificate, self.ca_digest);
        format!("{:016x}", fnv64(format!("{all:?}").as_bytes()))
    }

    fn differ_from(&self, state: &NodeState, answering_ms: u64) -> bool {
        let differs = |desired: &str, loaded: &str| !desired.is_empty() && desired != loaded;
        let differs_if_reported =
            |desired, loaded: &str| !loaded.is_empty() && differs(desired, loaded);
        // A node first reports its configuration's revision a second after it starts.
        let is_starting = state.config_revision.is_empty() && answering_ms < ATTEMPT_MS;
        let has_other_users = differs(self.users_revision, &state.users_revision)
            || self.record.as_ref().is_some_and(|it| it.list.revision != state.passwords_revision)
            || differs_if_reported(&self.password, &state.password_digest);
        !is_starting && differs(self.config_revision, &state.config_revision)
            || has_other_users && !state.voting.is_arbiter
            || self.certificate.zip(state.certificate.as_ref()).is_some_and(|(a, b)| a != b)
            || differs_if_reported(self.ca_digest, &state.ca_digest)
    }
}

pub(super) fn refresh(context: &Context<'_>, plan: &mut Plan) {
    let files = Files::of(context);
    let version = files.version();
    let is_demoting = context.cluster.standby.stage() == StandbyStage::Demoting;
    let quick = if is_demoting { QUICK_ATTEMPTS } else { 0 };
    for pod in context.observed.all_pods().filter(|pod| !pod.deleting) {
        let NodeView::Answered { state, for_ms } = &pod.view else { continue };
        // A node that loads its data applies changes afterwards.
        if state.boot == BootState::Loading || !files.differ_from(state, *for_ms) {
            continue;
        }
        let (attempts, at_ms) = last_attempt(&pod.refresh, &version).unwrap_or_default();
        let attempt_ms = if attempts < quick { QUICK_ATTEMPT_MS } else { ATTEMPT_MS };
        let is_due = context.observed.at_ms.abs_diff(at_ms) >= attempt_ms;
        if is_due && attempts >= ATTEMPTS_MAX + quick {
            continue;
        }
        if is_due {
            let (pod, uid) = (pod.name.clone(), pod.uid.clone());
            let attempt = format!("{version}/{}", attempts + 1);
            plan.steps.push(Step::RefreshMounts { pod, uid, attempt });
        }
        let message = "the node has not loaded its changed files yet".to_owned();
        plan.wait(WaitingFor::MountedFiles, &pod.name, message);
    }
}

/// The number and the time of the last attempt for this version.
fn last_attempt(annotation: &str, version: &str) -> Option<(u32, i64)> {
    let (number, at_ms) = annotation.strip_prefix(version)?.strip_prefix('/')?.split_once('/')?;
    Some((number.parse().ok()?, at_ms.parse().ok()?))
}
