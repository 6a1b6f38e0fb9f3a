//! Objects whose kinds come with an add-on: a Certificate, a PodMonitor.
//!
//! They are not watched, since most Kubernetes do not know the kinds. They are read by name: at the
//! first look, after a write, and once a minute as long as there is one.
//! Not known here: whether one is wished for.

use std::time::{Duration, Instant};

use ::kube::Api;
use ::kube::api::DynamicObject;

use super::kube::{BRIEF_DEADLINE, fact, within};
use super::watch::ClusterKey;
use crate::observed::ObjectFact;
use crate::resources::{Kind, nodes_name};
use crate::world::World;

const AGE_MAX: Duration = Duration::from_mins(1);

/// What was found, and when.
#[derive(Default)]
pub(super) struct AddOns {
    facts: Vec<ObjectFact>,
    read_at: Option<Instant>,
}

impl AddOns {
    /// What cannot be read counts as absent: no failover waits for an add-on, and the apply of what
    /// is wished for tells the reason.
    pub(super) async fn look(
        &mut self,
        world: &World,
        key: &ClusterKey,
        was_written: bool,
    ) -> &[ObjectFact] {
        let is_old = |at: Instant| !self.facts.is_empty() && at.elapsed() > AGE_MAX;
        if was_written || self.read_at.is_none_or(is_old) {
            *self = Self { facts: Vec::new(), read_at: Some(Instant::now()) };
            let name = nodes_name(&key.name);
            for kind in [Kind::Certificate, Kind::PodMonitor] {
                let api: Api<DynamicObject> =
                    Api::namespaced_with(world.client.clone(), &key.namespace, &kind.resource());
                if let Ok(mut object) = within(BRIEF_DEADLINE, &name, api.get(&name)).await {
                    object.metadata.managed_fields = None;
                    self.facts.push(fact(kind, &object));
                }
            }
        }
        &self.facts
    }
}
