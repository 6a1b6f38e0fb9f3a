//! The released `holdfast::facts`, where some facts are extra fields of live objects.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::resources::Kind;
pub use super::resources::PasswordDigest;
use crate::api::{Carried, LastServed, SecretKey};
pub use now::{
    AgentFact, BackupFacts, CertificateFact, ContainerFact, EndedContainer, Host, HostHealth,
    Incarnation, IrregularSlots, MachineFact, MemoryResources, NodeView, Obstacle, ObstacleKind,
    OomKill, PodFact, SetState, StatefulSetFact, VolumeFact,
};

mod now {
    pub use crate::internal::facts::*;
    pub use crate::internal::plan::TakenName;
}

/// The kind of an object, the end of its name, and the field that is added to it.
type Extra = (Kind, &'static str, &'static str);
const POD_RESOURCES: Extra = (Kind::ConfigMap, "", "podResources");
const GATEWAY_PODS: Extra = (Kind::StatefulSet, "-gateway", "pods");
const STANDBY_AGENT: Extra = (Kind::StatefulSet, "-standby", "agent");

mirror_struct! {
    #[derive(Clone, Debug, Default, PartialEq)]
    Observed {
        at_ms: i64, created_at_ms: i64, carried: Carried, deleting: bool, deleting_for_ms: i64,
        has_finalizer: bool, is_openshift: bool, stateful_sets: Vec<StatefulSetFact>,
        pods: Vec<PodFact>, arbiters: Vec<PodFact>, departed: Vec<PodFact>,
        irregular_slots: IrregularSlots, volumes: Vec<VolumeFact>,
        passwords: BTreeMap<SecretKey, PasswordDigest>, certificate: Option<CertificateFact>,
        ca_digest: String, has_foreign_users_secret: bool, has_foreign_connection_secret: bool,
        machines: BTreeMap<String, MachineFact>, obstacles: Vec<Obstacle>,
        arbiter_obstacle: Option<Obstacle>, served: Vec<LastServed>, backups: BackupFacts,
    }
    except |new| {
        objects: Vec<ObjectFact> = with_extras(&new),
        placement: Placement = Placement {
            history: PlacementHistory(new.placement.history.clone(), new.indexing),
            ..Placement::of(new.placement)
        },
        taken_names: Vec<TakenName> = Vec::new(),
    }
    current |old| {
        objects: old.objects.iter().map(ObjectFact::current).collect(),
        placement: old.placement.current(),
        indexing: old.placement.history.1.clone(),
        ..old.extras()
    }
}

mirror_struct! {
    #[derive(Clone, Debug, PartialEq)]
    ObjectFact {
        name: String, uid: String, applied_hash: String, has_owner: bool, is_left_behind: bool,
        resists_pruning: bool, keys: Vec<String>, live: Value,
    }
    except |new| { kind: Kind = Kind::of(new.kind), }
    current |old| { kind: old.kind.named(&old.name) }
}

mirror_struct! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    TakenName { name: String, why: String, is_certain: bool, }
    except |new| { kind: Kind = Kind::of(new.kind), }
    current |old| { kind: old.kind.named(&old.name) }
}

mirror_struct! {
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    Placement {
        health: BTreeMap<String, HostHealth>, local_volumes: BTreeMap<String, String>,
        conflicting_volumes: BTreeMap<String, String>, overdue_pods: BTreeSet<String>,
        finalizing_pods: BTreeSet<String>, hosts: Option<Vec<Host>>,
    }
    except |new| { history: PlacementHistory = PlacementHistory::default(), }
    current |old| { history: old.history.0.clone(), ..Default::default() }
}

#[deprecated]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlacementHistory(now::PlacementHistory, now::IndexingHistory);

impl PlacementHistory {
    pub fn update(&mut self, observed: &Observed) {
        let observed = observed.current();
        self.0.update(&observed);
        self.1.update(&observed);
    }
}

impl IrregularSlots {
    #[deprecated]
    pub fn update(&mut self, observed: &Observed) {
        self.record(&observed.current());
    }
}

impl Observed {
    pub fn outdate_edited_pods(&mut self) {
        let mut current = self.current();
        current.outdate_edited_pods();
        self.pods = current.pods;
    }

    fn extra<T: DeserializeOwned + Default>(&self, (kind, end, field): Extra, path: &str) -> T {
        let fact = self.objects.iter().find(|it| it.kind == kind && it.name.ends_with(end));
        fact.and_then(|it| T::deserialize(it.live[field].pointer(path)?).ok()).unwrap_or_default()
    }

    fn extras(&self) -> now::Observed {
        let mut new =
            now::Observed { pod_resources: self.extra(POD_RESOURCES, ""), ..Default::default() };
        for pod in new.pod_resources.values_mut() {
            pod.is_infeasible = pod.pending.iter().any(|why| why.starts_with("Infeasible"));
        }
        new.gateway_pods.draining = self.extra(GATEWAY_PODS, "/draining");
        new.gateway_pods.obstacle = self.extra(GATEWAY_PODS, "/obstacle");
        new.standby_agent.agent = self.extra(STANDBY_AGENT, "/pod");
        let kind = ObstacleKind::ContainerNotRunning;
        let stuck: Option<_> = self.extra(STANDBY_AGENT, "/obstacle");
        new.standby_agent.obstacle = stuck.map(|(about, reason)| Obstacle { kind, about, reason });
        new
    }
}

fn with_extras(new: &now::Observed) -> Vec<ObjectFact> {
    let mut objects: Vec<_> = new.objects.iter().cloned().map(ObjectFact::of).collect();
    objects.sort_by_key(|it| (it.kind, it.name.clone()));
    let (gateway, standby) = (&new.gateway_pods, &new.standby_agent);
    let stuck = standby.obstacle.as_ref().map(|it| (&it.about, &it.reason));
    for ((kind, end, field), value) in [
        (POD_RESOURCES, json!(new.pod_resources)),
        (GATEWAY_PODS, json!({"draining": gateway.draining, "obstacle": gateway.obstacle})),
        (STANDBY_AGENT, json!({"pod": standby.agent, "obstacle": stuck})),
    ] {
        if let Some(it) = objects.iter_mut().find(|it| it.kind == kind && it.name.ends_with(end)) {
            it.live[field] = value;
        }
    }
    objects
}
