//! The condition `CredentialsApplied`: whether every node has the current users and passwords.

use holdfast_wire::state::NodeState;

use super::conditions::{Facts, Judgement};
use crate::api::SecretKey;
use crate::plan::{Step, passwords};
use crate::resources::accounts::{spec_revision, spec_users};
use crate::resources::{Kind, users_in, users_text};
use crate::validate::PasswordSource;

impl<'f> Facts<'f, '_> {
    pub(super) fn credentials_applied(&self) -> Judgement {
        let (cluster, observed) = (self.cluster, self.observed);
        let sources = &cluster.password_sources;
        let missing = match sources.desired.secret(&cluster.name) {
            Some(key) if !observed.passwords.contains_key(&key) => Err(key),
            _ => users_text(cluster, &observed.passwords),
        };
        let is_own = |key: &SecretKey| {
            !matches!(sources.desired, PasswordSource::Secret(_))
                && sources.desired.secret(&cluster.name).as_ref() == Some(key)
        };
        let desired = match missing {
            Ok((_, revision)) => revision,
            Err(missing) if !self.formed && is_own(&missing) => {
                let message = format!(
                    "the operator has not created Secret {} yet; if this lasts, see the StepFailed \
                     events",
                    missing.name
                );
                return (false, "NodesPending", message);
            }
            Err(missing) => {
                let message =
                    format!("Secret {} has no key {:?}, or it is empty", missing.name, missing.key);
                return (false, "SecretMissing", message);
            }
        };
        if let Some(judgement) = self.passwords_not_applied() {
            return judgement;
        }
        let report = |state: &'f NodeState| {
            (spec_revision(&state.users_revision), self.spec_users_fault(state))
        };
        let users =
            self.taken_over(&desired, report, "RuleRefused", "the users in spec.auth.users");
        // Without any user there may be no file, and so no revision.
        let mut members = self.topology.members.values();
        let has_no_file = members.any(|member| member.state.users_revision.is_empty());
        if cluster.users.is_empty() && (users.0 || has_no_file) {
            return (true, "NodesAgree", "spec.auth.users is empty".to_owned());
        }
        users
    }

    /// A node's errors in the users file, unless they begin after the lines of `spec.auth.users`.
    pub(super) fn spec_users_fault<'s>(&self, state: &'s NodeState) -> &'s String {
        static NONE: String = String::new();
        let is_of_account = || {
            let first: usize = state.users_fault.split(':').nth(1)?.parse().ok()?;
            let secret = passwords::users_secret(&self.cluster.name, self.observed)?;
            Some(first > spec_users(users_in(&secret.live)).lines().count())
        };
        if is_of_account() == Some(true) { &NONE } else { &state.users_fault }
    }

    fn passwords_not_applied(&self) -> Option<Judgement> {
        let (cluster, observed) = (self.cluster, self.observed);
        let record = passwords::stored(&cluster.name, observed);
        let is_switching = record.as_ref().is_some_and(|record| record.list.is_switching);
        // During a switch, old pods have the new password from the list.
        let own = cluster.password_sources.in_pods.secret(&cluster.name).filter(|_| !is_switching);
        let own = own.and_then(|key| observed.passwords.get(&key)?.split(' ').next());
        let is_file = matches!(cluster.password_sources.in_pods, PasswordSource::File(_));
        let in_file = record.as_ref().filter(|_| is_file && !is_switching).map(|r| &r.current);
        let is_writing =
            |step: &Step| matches!(step, Step::Apply(object) if object.kind == Kind::Secret);
        let is_outdated = self.plan.steps.iter().any(is_writing)
            || cluster.password_sources.desired != cluster.password_sources.in_pods
            || is_switching && record.as_ref().is_some_and(|record| record.current.is_empty());
        self.topology.members.values().find_map(|member| {
            let (pod, state) = (&member.pod.name, member.state);
            let loaded = &state.passwords_revision;
            let digest = &state.password_digest;
            if record.as_ref().is_some_and(|record| is_outdated || record.list.revision != *loaded)
                || own.is_some_and(|own| !digest.is_empty() && own != digest)
            {
                let message = format!("{pod} has not loaded the current passwords yet");
                return Some((false, "NodesPending", message));
            }
            if in_file.is_some_and(|current| !digest.is_empty() && current != digest) {
                let message = format!(
                    "{pod} has another password in spec.auth.defaultUser.passwordFile than other \
                     pods; if this persists, check that its volume is refreshed"
                );
                return Some((false, "NodesPending", message));
            }
            let fault = Some(&state.passwords_fault).filter(|fault| !fault.is_empty())?;
            Some((false, "PasswordFileUnreadable", format!("{pod} cannot read the {fault}")))
        })
    }
}
