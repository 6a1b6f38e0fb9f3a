//! What a HorizontalPodAutoscaler, kstatus and the Argo CD health check make of the status.

use holdfast::api::{RedisCluster, RedisClusterStatus, crd};
use holdfast::plan::{Plan, plan};
use holdfast::report::{Outcome, report, report_invalid};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ManagedFieldsEntry;
use mlua::{Lua, LuaOptions, StdLib};
use serde_json::{Value, json};

use crate::model::World;
use crate::status::at_rest;

const PRIMARIES: &str = "holdfast.dev/cluster=cache,holdfast.dev/role=primary";

/// A world, and the object with the status that the operator last wrote.
struct Watched {
    world: World,
    object: RedisCluster,
}

impl Watched {
    fn new(spec: Value) -> Self {
        let world = at_rest(spec);
        let mut watched = Self { object: world.object(), world };
        watched.reconcile();
        watched
    }

    fn reconcile(&mut self) -> RedisClusterStatus {
        self.object.spec = self.world.object().spec;
        let ((cluster, faults), observed) = (self.world.sifted(), self.world.observe());
        let plan = if faults.is_empty() { plan(&cluster, &observed) } else { Plan::default() };
        let steps = plan.steps.iter().filter(|step| self.world.carry_out(step).is_ok());
        let outcome = Outcome { done: steps.cloned().collect(), failed: Vec::new() };
        let written = if faults.is_empty() {
            report(&self.object, &cluster, &observed, &plan, &outcome)
        } else {
            report_invalid(&self.object, &cluster, &observed, &plan, &faults, &outcome)
        };
        self.world.tick();
        self.object.status.insert(written.status).clone()
    }

    /// The distinct verdicts of kstatus and Argo CD in the reconciles after an edit.
    fn verdicts_after(&mut self, field: &str, value: Value) -> Vec<String> {
        self.world.spec[field] = value;
        let verdict = |_| {
            self.reconcile();
            verdicts(&json!(self.object))
        };
        let mut all: Vec<String> = (0..40).map(verdict).collect();
        all.dedup();
        all
    }
}

fn verdicts(object: &Value) -> String {
    format!("{} {}", kstatus(object), argo_cd(object))
}

/// kstatus's rules for a custom resource.
fn kstatus(object: &Value) -> &'static str {
    let (status, observed) = (&object["status"], &object["status"]["observedGeneration"]);
    let has = |kind: &str, value: &str| {
        let mut all = status["conditions"].as_array().into_iter().flatten();
        all.any(|one| one["type"] == kind && one["status"] == value)
    };
    assert!(!(has("Reconciling", "True") && has("Stalled", "True")), "{status}");
    let is_behind = !observed.is_null() && *observed != object["metadata"]["generation"];
    match () {
        () if is_behind || has("Reconciling", "True") => "InProgress",
        () if has("Stalled", "True") => "Failed",
        () if has("Ready", "False") => "InProgress",
        () => "Current",
    }
}

fn to_lua(lua: &Lua, value: &Value) -> mlua::Value {
    let table = lua.create_table().unwrap();
    match value {
        Value::Null => return mlua::Value::Nil,
        Value::Bool(flag) => return mlua::Value::Boolean(*flag),
        Value::Number(number) => return mlua::Value::Number(number.as_f64().unwrap()),
        Value::String(text) => return mlua::Value::String(lua.create_string(text).unwrap()),
        Value::Array(all) => all.iter().for_each(|one| table.push(to_lua(lua, one)).unwrap()),
        Value::Object(all) => {
            all.iter().for_each(|(key, one)| table.set(key.as_str(), to_lua(lua, one)).unwrap());
        }
    }
    mlua::Value::Table(table)
}

/// Runs the shipped script, without the libraries that Argo CD withholds.
fn argo_cd(object: &Value) -> String {
    let lua = Lua::new_with(StdLib::NONE, LuaOptions::default()).unwrap();
    lua.globals().set("obj", to_lua(&lua, object)).unwrap();
    let script = include_str!("../../../crds/integrations/argocd-health.lua");
    let health: mlua::Table = lua.load(script).eval().unwrap();
    assert!(!health.get::<String>("message").unwrap().is_empty());
    health.get("status").unwrap()
}

#[test]
fn an_object_that_the_operator_has_not_seen_is_in_progress() {
    let definition = json!(crd());
    let fields = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"];
    let new = json!({"metadata": {"generation": 1}, "status": fields["status"]["default"]});
    assert_eq!(verdicts(&new), "InProgress Progressing");
    assert_eq!(argo_cd(&json!({"metadata": {"generation": 1}})), "Progressing");
    let mut edited = json!(Watched::new(json!({"shards": 1})).object);
    assert_eq!(verdicts(&edited), "Current Healthy");
    edited["metadata"]["generation"] = json!(2);
    assert_eq!(verdicts(&edited), "InProgress Progressing");
}

#[test]
fn gitops_tools_follow_changes_and_their_obstacles() {
    let (busy, done, failed) = ("InProgress Progressing", "Current Healthy", "Failed Degraded");
    let mut cluster = Watched::new(json!({"shards": 1}));
    assert_eq!(cluster.verdicts_after("replicasPerShard", json!(2)), [busy, done]);
    assert_eq!(cluster.verdicts_after("maxMemory", json!("auto")), [failed], "invalid");
    assert_eq!(cluster.verdicts_after("maxMemory", json!("1Mi")).last().unwrap(), failed);
    assert_eq!(cluster.verdicts_after("maxMemory", Value::Null).last().unwrap(), done);
    assert_eq!(cluster.verdicts_after("paused", json!(true)), ["Current Suspended"]);
    cluster.world.spec["paused"] = json!(false);
    cluster.world.spec["update"] = json!({"primary": "Supervised"});
    assert_eq!(cluster.verdicts_after("image", json!({"tag": "2"})), [busy, "Failed Suspended"]);
}

#[test]
fn a_configuration_that_the_nodes_lack_is_still_in_progress() {
    let Watched { mut world, mut object } = Watched::new(json!({"shards": 1}));
    let (cluster, mut observed) = (world.cluster(), world.observe());
    for (fault, expected) in [("", "InProgress Progressing"), ("no", "Failed Degraded")] {
        let holdfast::facts::NodeView::Answered { state, .. } = &mut observed.pods[0].view else {
            panic!()
        };
        (state.config_revision, state.config_fault) = ("old".into(), fault.into());
        let written = report(&object, &cluster, &observed, &Plan::default(), &Outcome::default());
        object.status = Some(written.status);
        assert_eq!(verdicts(&json!(object)), expected);
    }
}

#[test]
fn autoscaling_is_paused_from_the_first_migration_until_the_metrics_have_settled() {
    for (manager, settle_ticks) in [("kubectl", 0..=0), ("kube-controller-manager", 118..=121)] {
        let mut cluster = Watched::new(json!({"shards": 1, "replicasPerShard": 0}));
        let (manager, subresource) = (Some(manager.to_owned()), Some("scale".to_owned()));
        let entry = ManagedFieldsEntry { manager, subresource, ..ManagedFieldsEntry::default() };
        cluster.object.metadata.managed_fields = Some(vec![entry]);
        cluster.world.spec["shards"] = json!(2);
        let all: Vec<RedisClusterStatus> = (0..180).map(|_| cluster.reconcile()).collect();
        let mut is_paused: Vec<bool> = all.iter().map(|one| one.selector != PRIMARIES).collect();
        assert!(all.iter().all(|one| one.slots.migrating == 0 || one.selector != PRIMARIES));
        let settling = all.iter().filter_map(|one| one.autoscaling_pause.as_ref());
        let ticks = settling.filter(|pause| !pause.until.is_empty()).count();
        assert!(settle_ticks.contains(&ticks), "{ticks}");
        is_paused.dedup();
        assert_eq!(is_paused, [false, true, false]);
        let primaries = cluster.world.pods.values().filter(|pod| pod.role_label == "primary");
        assert_eq!(primaries.count() as i32, all[179].shards, "one selected pod for each shard");
    }
}

#[test]
fn a_count_that_cannot_be_reached_does_not_pause_autoscaling() {
    let mut cluster = Watched::new(json!({"shards": 2, "maxMemory": "10Mi"}));
    cluster.world.pod_quota = 4;
    for shards in [1, 3, 2] {
        cluster.world.spec["shards"] = json!(shards);
        let all: Vec<RedisClusterStatus> = (0..10).map(|_| cluster.reconcile()).collect();
        assert!(all.iter().all(|status| status.selector == PRIMARIES), "{shards}");
        let phase = &all[9].phase;
        assert_eq!((phase == "Blocked", phase == "Ready"), (shards == 1, shards == 2), "{phase}");
    }
}
