//! The released `holdfast::observe`.

use std::sync::Arc;

use super::facts::{Observed, TakenName};
use super::plan::Plan;
use crate::api::RedisCluster;
use crate::internal::{facts, observe as now};
use crate::runtime::OperatorContext;
use crate::runtime::cache::ClusterKey;
pub use Observation as Seen;
pub use now::{ClusterHistory, ClusterHistory as Memory, ObserveError, endpoint};

/// Now `runtime::cache`.
pub mod watch {
    pub use crate::runtime::cache::{Cache as Shelf, Caches as Shelves, *};
}

mirror_struct! {
    #[derive()]
    Observation { key: ClusterKey, object: Arc<RedisCluster>, control_password: Option<String>, }
    except |new| { observed: Observed = Observed::of(new.observed), }
    current |old| { observed: old.observed.current() }
}

impl Observation {
    pub fn highest_token(&self) -> u64 {
        self.current().highest_token()
    }

    pub fn silent_nodes(&self) -> i64 {
        self.current().silent_nodes()
    }
}

#[deprecated]
pub async fn observe(
    ctx: &OperatorContext,
    key: &ClusterKey,
    history: &mut ClusterHistory,
) -> Result<Option<Observation>, ObserveError> {
    Ok(now::observe(ctx, key, history).await?.map(|mut all| {
        list_peers(&mut all.observed);
        Observation::of(all)
    }))
}

/// Replaces the roster by a list in each node's state.
fn list_peers(observed: &mut facts::Observed) {
    let facts::Roster(all) = std::mem::take(&mut observed.roster);
    for pod in &mut observed.pods {
        if let facts::NodeView::Answered { state, .. } = &mut pod.view {
            state.peers.extend(all.values().filter(|peer| peer.node_id != state.node_id).cloned());
        }
    }
}

/// True if the plan needs a name that is taken. The caller must then plan again.
#[deprecated]
pub async fn check_names(ctx: &OperatorContext, seen: &mut Observation, plan: &Plan) -> bool {
    let taken = now::taken_names(ctx, &seen.current(), &plan.current()).await;
    seen.observed.taken_names = taken.into_iter().map(TakenName::of).collect();
    !seen.observed.taken_names.is_empty()
}
