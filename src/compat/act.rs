//! The released `holdfast::act`.

pub mod effect;

use super::observe::Observation;
use super::plan::{Plan, Step};
use super::report::{Outcome, Report};
use crate::internal::act as now;
use crate::runtime::OperatorContext;
pub use crate::runtime::events::Events;
pub use now::{ActError, PublishState, PublishState as Told};
pub use publish as tell;

#[deprecated]
pub async fn act(ctx: &OperatorContext, observation: &Observation, plan: &Plan) -> Outcome {
    let mut outcome = Outcome::default().current();
    now::in_sequence(ctx, &observation.current(), &plan.current().steps, &mut outcome).await;
    Outcome::of(outcome)
}

#[deprecated]
pub async fn publish(
    ctx: &OperatorContext,
    observation: &Observation,
    done: &[Step],
    report: Report,
    published: &mut PublishState,
) -> Result<(), ActError> {
    let done: Vec<_> = done.iter().map(Step::current).collect();
    Box::pin(now::publish(ctx, &observation.current(), &done, report, published)).await
}
