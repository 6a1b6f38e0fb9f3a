//! Observes objects whose kinds come from an add-on: Certificate and PodMonitor.
//!
//! They are not watched, because most Kubernetes clusters lack these kinds. They are read by name:
//! in the first reconcile, after a write, and once a minute while one exists.

use std::time::{Duration, Instant};

use ::kube::Api;
use ::kube::api::DynamicObject;
use tokio::time::timeout;

use super::kube::{BRIEF_DEADLINE, fact};
use super::ownership::is_own;
use crate::api::RedisCluster;
use crate::facts::ObjectFact;
use crate::resources::{Kind, nodes_name};
use crate::runtime::OperatorContext;
use crate::runtime::cache::ClusterKey;

const AGE_MAX: Duration = Duration::from_mins(1);

/// What was found, and when.
#[derive(Default)]
pub(super) struct AddOns {
    pub(super) facts: Vec<ObjectFact>,
    read_at: Option<Instant>,
    /// The API server has said that there is none.
    are_absent: bool,
}

impl AddOns {
    /// Forces a new read, because the operator may have written one of them.
    pub(super) fn outdate(&mut self) {
        self.read_at = None;
    }

    /// An unreadable object is left out. Applying the desired object then reports the error.
    pub(super) async fn refresh(
        &mut self,
        ctx: &OperatorContext,
        key: &ClusterKey,
        cluster: &RedisCluster,
    ) {
        if self.read_at.is_some_and(|at| self.are_absent || at.elapsed() < AGE_MAX) {
            return;
        }
        *self = Self { facts: Vec::new(), read_at: Some(Instant::now()), are_absent: true };
        for kind in [Kind::Certificate, Kind::PodMonitor] {
            let api: Api<DynamicObject> =
                Api::namespaced_with(ctx.client.clone(), &key.namespace, &kind.resource());
            match timeout(BRIEF_DEADLINE, api.get(&nodes_name(&key.name))).await {
                Ok(Err(::kube::Error::Api(status))) if matches!(status.code, 403 | 404) => continue,
                Ok(Ok(object)) if !is_own(kind, &object, cluster) => continue,
                Ok(Ok(mut object)) => {
                    object.metadata.managed_fields = None;
                    self.facts.push(fact(kind, &object));
                }
                _ => {}
            }
            self.are_absent = false;
        }
    }
}
