//! What the status remembers for the version gate.

use crate::api::RedisClusterStatus;
use crate::conditions::ConditionType;

/// The nodes' versions in the last status.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VersionRecord {
    /// `status.version`.
    pub reported: String,
    /// The cluster was new, or had only supported nodes, at some time under this operator.
    pub has_passed: bool,
}

impl VersionRecord {
    /// The conditions are the record. An operator without the gate removes `Blocked`, so a cluster
    /// has to pass again after a rollback. A new field would need a newer CRD.
    pub fn of(status: Option<&RedisClusterStatus>) -> Self {
        let Some(status) = status else { return Self::default() };
        let reason = |kind: ConditionType| kind.find(&status.conditions).map(|it| &*it.reason);
        let has_passed = match reason(ConditionType::Blocked) {
            Some("SupportedNodeVersion" | "ImageCorrected") => true,
            closed @ Some("UnsupportedNodeVersion") => {
                reason(ConditionType::UpdateBlocked) == closed
            }
            _ => false,
        };
        Self { reported: status.version.clone(), has_passed }
    }
}
