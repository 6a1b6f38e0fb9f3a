//! The released `holdfast::report`, which also advances the stages of a bootstrap and a standby.

use super::facts::Observed;
use super::plan::{Plan, Step};
use super::validate::{InvalidSpec, ValidatedCluster};
use crate::api::RedisCluster;
use crate::internal::plan::{Target, advance_stages};
use crate::internal::report as now;
pub use now::{EventNote, Report};

mirror_struct! {
    #[derive(Clone, Debug, Default, PartialEq)]
    Outcome {}
    except |new| {
        done: Vec<Step> = new.done.into_iter().filter_map(Step::of).collect(),
        failed: Vec<(Step, String)> =
            new.failed.into_iter().filter_map(|(step, why)| Some((Step::of(step)?, why))).collect(),
    }
    current |old| {
        done: old.done.iter().map(Step::current).collect(),
        failed: old.failed.iter().map(|(step, why)| (step.current(), why.clone())).collect(),
    }
}

#[deprecated]
pub fn report(
    object: &RedisCluster,
    cluster: &ValidatedCluster,
    observed: &Observed,
    plan: &Plan,
    outcome: &Outcome,
) -> Report {
    let (cluster, observed, mut plan) = (cluster.current(), observed.current(), plan.current());
    advance_stages(Target::of(&cluster, &observed).cluster(), &observed, &mut plan);
    now::report(object, &cluster, &observed, &plan, &outcome.current())
}

#[deprecated]
pub fn report_invalid(
    object: &RedisCluster,
    cluster: &ValidatedCluster,
    observed: &Observed,
    plan: &Plan,
    errors: &[InvalidSpec],
    outcome: &Outcome,
) -> Report {
    let (cluster, observed, plan) = (cluster.current(), observed.current(), plan.current());
    now::report_invalid(object, &cluster, &observed, &plan, errors, &outcome.current())
}
