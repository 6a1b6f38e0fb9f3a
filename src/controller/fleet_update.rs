//! Shares the turns of a fleet update among one leader's reconciles. It sends no request.

use std::sync::{Arc, Mutex, PoisonError};

use crate::observe::Observation;
use crate::report::{Fleet, Report};
use crate::runtime::OperatorContext;
use crate::runtime::cache::{ClusterKey, FirstLists};
use crate::validate::{FleetSettings, ValidatedCluster};

#[derive(Clone, Default)]
pub(crate) struct SharedFleet(Arc<Mutex<Fleet>>);

impl SharedFleet {
    pub(super) fn new(settings: &FleetSettings) -> Self {
        Self(Arc::new(Mutex::new(Fleet::new(settings.clone()))))
    }

    /// Waits for every namespace, because any of them may have a failed update.
    pub(super) async fn list(self, ctx: Arc<OperatorContext>, lists: Vec<FirstLists>) {
        futures::future::join_all(lists.into_iter().map(FirstLists::complete)).await;
        let (mut fleet, cache) =
            (self.0.lock().unwrap_or_else(PoisonError::into_inner), &ctx.shelves.clusters);
        let all: Vec<_> = cache.clusters().iter().flat_map(|key| cache.of(key)).collect();
        fleet.list(all.iter().map(Arc::as_ref));
    }

    /// Returns whether the update has changed, so that the next reconcile must come soon.
    pub(super) fn advance(
        &self,
        ctx: &OperatorContext,
        Observation { object, observed, .. }: &Observation,
        cluster: &ValidatedCluster,
        report: &mut Report,
    ) -> bool {
        let mut fleet = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        fleet.retain(|namespace, name| {
            let key = ClusterKey { namespace: namespace.to_owned(), name: name.to_owned() };
            ctx.shelves.clusters.get(&key, name).is_some()
        });
        fleet.advance(object, cluster, observed, report);
        object.status.as_ref().is_some_and(|old| old.fleet_update != report.status.fleet_update)
    }
}
