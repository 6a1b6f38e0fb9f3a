//! The status of a RedisUser. `docs/users.md` lists the reasons.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use super::UserStep;
use super::rotation::PREVIOUS_MAX;
use crate::api::{Binding, RedisUser, RedisUserStatus};
use crate::facts::UserFacts;
use crate::resources::accounts::Account;
use crate::validate::RuleFault;

/// The message of the condition `Ready`.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Cause {
    #[error("the nodes accept the password in the Secret")]
    Ready,
    #[error("the password in the Secret is valid; waiting for {0} to load a change")]
    Updating(String),
    #[error("waiting for {0} to load the users")]
    NodesPending(String),
    #[error("the Secret is not written yet; if this lasts, see the RedisCluster's events")]
    SecretPending,
    #[cfg(feature = "client")]
    #[error("spec.cluster: this namespace has no such RedisCluster")]
    NoCluster,
    #[error("the RedisCluster {0}")]
    Cluster(&'static str),
    #[error("the RedisCluster's owner has not set spec.auth.redisUsers.enabled")]
    NotEnabled,
    #[error("the cluster has {} other RedisUsers; delete one", UserFacts::MAX)]
    TooMany,
    #[error("a user name has at most 64 characters, and the object's 242; use a shorter one")]
    InvalidName,
    #[error("the user name belongs to {0}; recreate this object with another spec.username")]
    NameConflict(String),
    #[error("its Secret exists, and is immutable or not its own; delete that, or use another name")]
    SecretConflict,
    #[error(transparent)]
    Rules(RuleFault),
    #[error(
        "spec.rules: a node of version {0} rejects them or the cluster's deniedCommands; \
         change those, or update its image"
    )]
    Rejected(String),
    #[error("spec.rotation.{0}: {1}")]
    InvalidSchedule(&'static str, &'static str),
}

impl Cause {
    fn reason(&self) -> &'static str {
        match self {
            Self::Ready => "NodesAgree",
            Self::Updating(_) => "Updating",
            Self::NodesPending(_) => "NodesPending",
            Self::SecretPending => "SecretPending",
            #[cfg(feature = "client")]
            Self::NoCluster => "ClusterNotFound",
            Self::Cluster(_) => "ClusterUnavailable",
            Self::NotEnabled => "NotEnabled",
            Self::TooMany => "TooManyUsers",
            Self::InvalidName => "InvalidName",
            Self::NameConflict(_) => "NameConflict",
            Self::SecretConflict => "SecretConflict",
            Self::Rules(RuleFault::Invalid(_)) => "InvalidRules",
            Self::Rules(RuleFault::NotAllowed(..)) => "RulesNotAllowed",
            Self::Rejected(_) => "RuleRefused",
            Self::InvalidSchedule(..) => "InvalidSchedule",
        }
    }
}

/// The step that updates the status of a user without an account, if it differs.
pub(crate) fn unserved(user: &RedisUser, cause: &Cause, now_ms: i64) -> Option<UserStep> {
    served(user, &Account::default(), None, cause, now_ms)
}

pub(super) fn served(
    user: &RedisUser,
    account: &Account,
    rules: Option<String>,
    cause: &Cause,
    now_ms: i64,
) -> Option<UserStep> {
    let old = user.status.clone().unwrap_or_default();
    let is_ready =
        if matches!(cause, Cause::Ready | Cause::Updating(_)) { "True" } else { "False" };
    let addition = match cause {
        Cause::Rules(_) | Cause::Rejected(_) if rules.is_some() => ". Earlier rules stay in force",
        Cause::Ready if account.previous.len() >= PREVIOUS_MAX => {
            "; another rotation must wait until an overlap ends"
        }
        _ => "",
    };
    let unchanged = old.conditions.first().filter(|it| it.status == is_ready);
    let now = Time(Timestamp::from_second(now_ms / 1000).unwrap_or_default());
    let current = account.current.as_ref();
    let mut status = RedisUserStatus {
        observed_generation: user.metadata.generation.unwrap_or_default(),
        conditions: vec![Condition {
            type_: "Ready".to_owned(),
            status: is_ready.to_owned(),
            reason: cause.reason().to_owned(),
            message: format!("{cause}{addition}"),
            observed_generation: user.metadata.generation,
            last_transition_time: unchanged.map_or(now, |it| it.last_transition_time.clone()),
        }],
        binding: (current.is_some() && !matches!(cause, Cause::SecretConflict))
            .then(|| Binding { name: user.secret_name() }),
        rules,
        password_version: current.map(|one| one.version).or(old.password_version),
        rotation_request: current.map(|one| one.request).or(old.rotation_request),
    };
    if matches!(cause, Cause::Cluster(_)) && current.is_none() {
        // What the user was given stays in force.
        (status.binding, status.rules) = (old.binding.clone(), old.rules.clone());
    }
    let (name, uid) = (user.name_any(), user.id().to_owned());
    (status != old).then_some(UserStep::Status { name, uid, status })
}
