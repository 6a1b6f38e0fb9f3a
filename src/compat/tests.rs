//! The adapters keep the released encodings, and lose nothing that those can express.

use serde_json::json;

use super::facts::Observed;
use super::plan::{MetadataPatch, Step, plan};
use super::report::{Outcome, report};
use super::resources::{Kind, gateway_deployment};
use super::validate::{Defaults, ValidatedCluster, validate};
use crate::api::{ANNOTATION_RESOURCES, RedisCluster, StandbyStage};
use crate::internal::{self, facts};

fn standby() -> (RedisCluster, ValidatedCluster) {
    let spec = json!({"shards": 3, "gateway": {}, "standby": {"source": {"address": "a:6379"}}});
    let object = serde_json::from_value(json!({"metadata": {"name": "c"}, "spec": spec})).unwrap();
    let (node_repository, node_tag) = ("node".into(), "1".into());
    let defaults = Defaults { node_repository, node_tag, operator_namespace: None, has_dns: true };
    let cluster = validate(&object, &defaults).unwrap();
    assert_eq!(Ok(cluster.current()), internal::validate::validate(&object, &defaults));
    (object, cluster)
}

#[test]
fn the_report_advances_a_standby() {
    let ((object, cluster), observed) = (standby(), Observed::default());
    assert!(cluster.backups.standby.spec.is_some());
    let plan = plan(&cluster, &observed);
    let outcome = Outcome { done: plan.steps.clone(), failed: Vec::new() };
    let status = report(&object, &cluster, &observed, &plan, &outcome).status;
    assert_eq!(status.standby.unwrap().stage, StandbyStage::Demoting);
}

#[test]
fn a_deployment_and_a_resize_keep_their_encodings() {
    let deployment = gateway_deployment(&standby().1).unwrap();
    assert_eq!(deployment.kind, Kind::StatefulSet);
    let patch = |resize| {
        let record = json!({"revision": "r", "resources": {}, "resize": resize}).to_string();
        let annotations = [(ANNOTATION_RESOURCES.into(), Some(record))].into();
        let (name, uid, labels) = ("p".into(), "u".into(), [("l".into(), None)].into());
        Step::PatchMetadata(
            MetadataPatch { is_claim: false, name, uid, labels, annotations }.into(),
        )
    };
    for (step, text) in [
        (Step::Apply(deployment.into()), "apply Deployment c-gateway"),
        (patch(json!({"attempts": 0})), "annotate pod p"),
        (patch(json!({"attempts": 1})), "resize pod p"),
        (patch(json!(null)), "finish the resize of pod p"),
    ] {
        assert_eq!(step.to_string(), text);
        #[cfg(feature = "client")]
        assert_eq!(super::act::effect::effects_of(&step, &standby().0.into())[0].in_prose(), text);
        assert_eq!(Step::of(step.current()), Some(step));
    }
}

#[test]
fn newer_facts_travel_in_the_live_objects() {
    use internal::resources::Kind::{ConfigMap, Deployment, StatefulSet};
    let fact = |(kind, name): (_, &str)| {
        let (uid, applied_hash, keys, live, has_owner) = Default::default();
        let (name, is_left_behind, resists_pruning) = (name.into(), false, false);
        facts::ObjectFact {
            kind,
            name,
            uid,
            applied_hash,
            has_owner,
            is_left_behind,
            resists_pruning,
            keys,
            live,
        }
    };
    let objects = [(ConfigMap, "c-config"), (Deployment, "c-gateway"), (StatefulSet, "c-standby")];
    let mut new = facts::Observed { objects: objects.map(fact).into(), ..Default::default() };
    let pod = new.pod_resources.entry("uid".into()).or_default();
    (pod.pending, pod.is_infeasible) = (Some("Infeasible: too large".into()), true);
    new.gateway_pods = facts::GatewayPods { draining: 2, obstacle: Some("no room".into()) };
    new.standby_agent.agent = Some(facts::AgentFact::default());
    let old = Observed::of(new.clone());
    assert_eq!(old.objects[1].live["pods"]["draining"], 2);
    let mut back = old.current();
    back.objects.iter_mut().for_each(|fact| fact.live = json!(null));
    assert_eq!(back, new);
}
