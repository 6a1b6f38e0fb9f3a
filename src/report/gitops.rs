//! The conditions `Reconciling` and `Stalled`, which kstatus reads for Flux and other tools.
//!
//! They summarize the others. Unlike `Ready`, they also cover the delivery of the configuration and
//! the passwords, so that a deployment does not count as finished before the nodes have them.

use super::conditions::{Facts, Judgement, NEEDS_A_PERSON, Verdict, no};
use crate::api::conditions::ConditionType;

const DELIVERIES: [ConditionType; 2] =
    [ConditionType::ConfigApplied, ConditionType::CredentialsApplied];

const NOT_RECONCILING: &str = "the operator has nothing to apply, or cannot proceed";

impl Facts<'_, '_> {
    pub(super) fn reconciling(&self) -> Judgement {
        let parts = std::iter::once(ConditionType::Ready).chain(DELIVERIES);
        match parts.map(|kind| self.judge(kind)).find(|verdict| !verdict.holds) {
            Some(verdict) if !self.stalled().0 => (true, "Converging", verdict.message),
            _ => no("NotReconciling", NOT_RECONCILING),
        }
    }

    pub(super) fn stalled(&self) -> Judgement {
        if self.difference.is_some() && self.waiting(NEEDS_A_PERSON).is_some()
            || self.bootstrap_blocker().is_some()
        {
            return (true, "Blocked", self.judge(ConditionType::Ready).message);
        }
        let is_refused =
            |verdict: &Verdict| matches!(verdict.reason, "OptionRefused" | "RuleRefused");
        match DELIVERIES.into_iter().map(|kind| self.judge(kind)).find(is_refused) {
            Some(verdict) => (true, "SettingRefused", verdict.message),
            None => no("NotStalled", "the operator needs nothing from you"),
        }
    }
}

/// Both conditions for an invalid spec, given its `Ready` condition.
pub(super) fn of_invalid_spec(ready: &Verdict) -> [Verdict; 2] {
    let (kind, message) = (ConditionType::Reconciling, NOT_RECONCILING.to_owned());
    let reconciling = Verdict { kind, holds: false, reason: "NotReconciling", message };
    let (kind, message) = (ConditionType::Stalled, ready.message.clone());
    [reconciling, Verdict { kind, holds: true, reason: ready.reason, message }]
}
