//! The types of a cluster's conditions, which people and scripts match on.
//!
//! The report stage decides their values, and `docs/reference/conditions.md` explains each one.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

macro_rules! condition_types {
    ($($name:ident: $healthy:expr,)*) => {
        /// A condition's type.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[allow(missing_docs, reason = "the manual explains each one")]
        pub enum ConditionType {
            $($name,)*
        }

        impl ConditionType {
            /// All of them, in the order of the status.
            pub const ALL: [Self; [$(Self::$name),*].len()] = [$(Self::$name),*];

            /// The name in the status.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)*
                }
            }

            /// Its status in a healthy cluster. `None` if that can be either.
            pub fn healthy_status(self) -> Option<bool> {
                match self {
                    $(Self::$name => $healthy,)*
                }
            }
        }
    };
}

condition_types! {
    Ready: Some(true),
    Available: Some(true),
    Progressing: Some(false),
    Degraded: Some(false),
    Reconciling: Some(false),
    Stalled: Some(false),
    Blocked: Some(false),
    SlotsCovered: Some(true),
    TopologyConverged: Some(true),
    Rebalancing: Some(false),
    Draining: Some(false),
    UpdateBlocked: Some(false),
    NoRedundancy: Some(false),
    DataLossRisk: Some(false),
    QuorumSize: Some(true),
    MajorityAtRisk: Some(false),
    Paused: Some(false),
    Fenced: Some(false),
    ConfigApplied: Some(true),
    CredentialsApplied: Some(true),
    TLSReady: Some(true),
    StorageResizing: Some(false),
    MemorySafe: Some(true),
    DiskPressure: Some(false),
    PodsBlocked: Some(false),
    PodsStranded: Some(false),
    DataLost: Some(false),
    OOMKilled: Some(false),
    Hibernated: Some(false),
    BackupReady: Some(true),
    ContinuousArchiving: Some(true),
    Bootstrapped: Some(true),
    Durable: Some(true),
    Standby: None,
}

impl ConditionType {
    pub(crate) fn find(self, conditions: &[Condition]) -> Option<&Condition> {
        conditions.iter().find(|condition| condition.type_ == self.as_str())
    }

    pub(crate) fn is_true(self, conditions: &[Condition]) -> bool {
        self.find(conditions).is_some_and(|condition| condition.status == "True")
    }
}
