//! Turns verdicts into Kubernetes conditions with transition times.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;

use crate::conditions::ConditionType;

/// One condition's verdict.
pub(super) struct Verdict {
    pub(super) kind: ConditionType,
    pub(super) holds: bool,
    pub(super) reason: &'static str,
    pub(super) message: String,
}

/// Converts verdicts to conditions. One whose status is unchanged keeps its transition time.
pub(super) fn merge(
    standing: &[Condition],
    verdicts: &[Verdict],
    generation: i64,
    at_ms: i64,
) -> Vec<Condition> {
    let now = Timestamp::from_millisecond(at_ms).unwrap_or_default();
    // Kubernetes keeps whole seconds.
    let now = Timestamp::from_second(now.as_second()).unwrap_or(now);
    let convert = |Verdict { kind, holds, reason, message }: &Verdict| {
        let status = if *holds { "True" } else { "False" };
        let same = kind.find(standing).filter(|old| old.status == status);
        Condition {
            type_: kind.as_str().to_owned(),
            status: status.to_owned(),
            reason: (*reason).to_owned(),
            message: message.clone(),
            observed_generation: Some(generation),
            last_transition_time: same.map_or(Time(now), |old| old.last_transition_time.clone()),
        }
    };
    verdicts.iter().map(convert).collect()
}
