//! Applies every edit that `tests/operator/edits` derives from the schema.
//!
//! An edit goes through the embedded API, and if it is admitted, through the planner and the model.
//! Four oracles check the result:
//!
//! 1. The pods and nodes match the spec.
//! 2. The same spec gives the same state, whatever came before it.
//! 3. A valid spec after invalid ones converges without manual steps.
//! 4. An admitted spec converges, or the status names the field or the user action that it waits
//!    for.

use holdfast::local::bootstrap::{empty_store, seed_objects};
use holdfast::plan::{Plan, WaitingFor};
use holdfast::resources::{Kind, is_within};
use holdfast::validate::PasswordSource;
use holdfast_api_store::{ApiStore, Context, DeleteOptions, Target, TypeId};
use holdfast_edits::{Field, beginnings, fields};
use holdfast_wire::slot::SLOTS;
use serde_json::{Value, json};

use crate::is_all_asked_for;
use crate::model::World;
use crate::random::Dice;
use crate::script::{plan_of, say};

const RECONCILES_MAX: usize = 400;

/// The model's gossip is cubic. Larger specs are planned once here, and run in
/// `tests/operator/embedded`.
const SHARDS_MAX: u16 = 8;

/// A field of the spec, and its path in a pod.
const IN_PODS: &[(&str, &str)] = &[
    ("/image/pullPolicy", "/spec/containers/0/imagePullPolicy"),
    ("/resources/limits/memory", "/spec/containers/0/resources/limits/memory"),
    ("/scheduling/nodeSelector", "/spec/nodeSelector"),
    ("/scheduling/tolerations", "/spec/tolerations"),
    ("/scheduling/affinity/nodeAffinity", "/spec/affinity/nodeAffinity"),
    ("/podTemplate/labels", "/metadata/labels"),
    ("/podTemplate/annotations", "/metadata/annotations"),
    ("/podTemplate/initContainers", "/spec/initContainers"),
    ("/podTemplate/securityContext", "/spec/securityContext"),
    ("/podTemplate/containerSecurityContext", "/spec/containers/0/securityContext"),
    ("/podTemplate/terminationGracePeriodSeconds", "/spec/terminationGracePeriodSeconds"),
    ("/podTemplate/readinessProbe", "/spec/containers/0/readinessProbe"),
];

/// Parts of the spec whose strings must all appear in each pod or its related objects.
const REPEATED: &[&str] = &[
    "/image/repository",
    "/image/digest",
    "/image/pullSecrets",
    "/resources",
    "/gateway",
    "/config",
    "/auth/defaultUser",
    "/tls/secretName",
    "/tls/issuerRef",
    "/tls/commonName",
    "/tls/dnsNames",
    "/tls/duration",
    "/tls/renewBefore",
    "/networking/clusterDomain",
    "/networking/ipFamilies",
    "/networking/service",
    "/networking/headlessService",
    "/scheduling/affinity",
    "/scheduling/topologySpreadConstraints",
    "/scheduling/priorityClassName",
    "/podTemplate",
];

#[derive(Debug, Default)]
struct Counts {
    refused: usize,
    invalid: usize,
    /// Edits that were admitted, were valid and changed the spec.
    transitions: usize,
    waiting_for_a_person: usize,
    not_lived: usize,
}

/// An object in the embedded API, and its cluster.
struct Walk {
    store: ApiStore,
    world: World,
    /// The edits since the beginning, for a failure's message.
    story: String,
    counts: Counts,
}

impl Walk {
    fn new() -> Self {
        let mut store = empty_store(1);
        seed_objects(&mut store, 0).unwrap();
        Self {
            store,
            world: World::new(Value::Null),
            story: String::new(),
            counts: Counts::default(),
        }
    }

    fn target(name: &str) -> Target {
        Target::new(&TypeId::new("holdfast.dev", "redisclusters"), "default", name)
    }

    /// Replaces the object with a new one, and returns its spec with defaults applied.
    fn create(&mut self, spec: &Value) -> Value {
        let context = Context::new(0, "test");
        let _ = self.store.delete(&Self::target("cache"), &DeleteOptions::default(), &context);
        let object = json!({"metadata": {"name": "cache"}, "spec": spec});
        self.store.create(&Self::target(""), object, &context).unwrap().object["spec"].clone()
    }

    fn begin(&mut self, world: &World) {
        self.create(&world.spec);
        (self.world, self.story) = (world.clone(), format!("{} shards", world.spec["shards"]));
    }

    fn edit(&mut self, field: &Field, value: Option<&Value>, reconciles: usize) {
        self.story += &format!("\n{} = {}, {reconciles} looks", field.path.join("."), json!(value));
        self.set_spec(field.set(&self.world.spec, value), reconciles);
    }

    fn set_spec(&mut self, spec: Value, reconciles: usize) {
        let mut object = (*self.store.get(&Self::target("cache")).unwrap()).clone();
        object["spec"] = spec;
        let spec = match self.store.update(&Self::target("cache"), object, &Context::new(0, "t")) {
            Ok(written) => written.object["spec"].clone(),
            Err(refusal) => {
                assert!(refusal.to_string().contains("spec"), "{}: {refusal}", self.story);
                self.counts.refused += 1;
                return;
            }
        };
        let is_new = std::mem::replace(&mut self.world.spec, spec) != self.world.spec;
        match self.world.validated() {
            Err(faults) => {
                assert!(faults.iter().all(|fault| fault.path.starts_with("spec.")), "{faults:?}");
                self.counts.invalid += 1;
            }
            Ok(cluster) if cluster.shards > SHARDS_MAX || is_not_lived(&self.world.spec) => {
                plan_of(&mut self.world);
                self.counts.not_lived += 1;
            }
            Ok(_) => {
                self.counts.transitions += usize::from(is_new);
                let plan = live(&mut self.world, reconciles);
                assert_eq!(self.world.violations, [""; 0], "{}", self.story);
                if reconciles == RECONCILES_MAX && is_new {
                    self.judge(&plan);
                }
            }
        }
    }

    fn judge(&mut self, plan: &Plan) {
        let (world, story) = (&self.world, &self.story);
        if world.spec["paused"] == true || is_blocked(world, plan) {
            self.counts.waiting_for_a_person += 1;
            return;
        }
        assert!(*plan == Plan::default(), "{story}\ndoes not converge:\n{}", say(plan));
        if world.spec["hibernate"] == true {
            return assert!(world.pods.is_empty() && !world.volumes.is_empty(), "{story}");
        }
        assert_eq!(world.slots_with_their_key().len(), SLOTS, "{story}");
        assert_as_desired(world, story);
        assert_eq!(state(world), state(&made(&world.spec)), "{story}");
    }

    /// Reverts to a good spec, as far as the validation rules allow.
    fn heal(&mut self, good: &Value) {
        let mut good = good.clone();
        good["scaleIn"] = json!({});
        // Storage that was added cannot be removed.
        if good["storage"].is_null() && self.world.has_storage() {
            good["storage"] = json!({"size": "1Gi"});
        }
        self.story += "\nand back";
        let others = |c: &Counts| (c.refused, c.invalid, c.waiting_for_a_person, c.not_lived);
        let before = others(&self.counts);
        self.set_spec(good, RECONCILES_MAX);
        assert_eq!(others(&self.counts), before, "{}", self.story);
    }
}

/// Whether the spec allows restarting a primary that has the only copy of its keys, or asks for a
/// standby, whose stages need the status (`standby.rs`).
fn is_not_lived(spec: &Value) -> bool {
    spec["replicasPerShard"] == 0 && spec["update"]["noReplica"] == "Proceed"
        || spec["standby"]["enabled"] == true
}

/// Whether the plan is blocked for a reason that follows from the spec itself.
fn is_blocked(world: &World, plan: &Plan) -> bool {
    let spec = &world.spec;
    let is_desired = |reason| match reason {
        WaitingFor::NoReplica => spec["replicasPerShard"] == 0,
        WaitingFor::Approval => spec["update"]["primary"] == "Supervised",
        WaitingFor::Rebalance => spec["rebalance"]["policy"] == "Manual",
        WaitingFor::NoRoom => !spec["maxMemory"].is_null(),
        WaitingFor::VolumeTooSmall => spec["storage"]["size"] == 2,
        WaitingFor::Secret => {
            let secret = &spec["auth"]["defaultUser"]["secretRef"];
            let is_missing = secret["name"] != "a" || secret["key"] != "password";
            !spec["auth"]["users"].is_null() || !secret.is_null() && is_missing
        }
        WaitingFor::ExternalAddress => spec["networking"]["external"]["type"] == "LoadBalancer",
        WaitingFor::PodRunning => spec["image"]["tag"] == "missing",
        _ => false,
    };
    plan.steps.is_empty() && plan.waiting_on.iter().any(|waiting| is_desired(waiting.reason))
}

/// Reconciles until done or blocked, at most `reconciles` times. Returns the remaining plan.
fn live(world: &mut World, reconciles: usize) -> Plan {
    for _ in 0..reconciles {
        let plan = plan_of(world);
        if plan == Plan::default() || is_blocked(world, &plan) {
            return plan;
        }
        plan.steps.iter().for_each(|step| drop(world.carry_out(step)));
        world.tick();
    }
    plan_of(world)
}

/// A cluster created directly with this spec.
fn made(spec: &Value) -> World {
    let mut world = World::new(spec.clone());
    // Otherwise the model's nodes would gain and lose that ability with edits of the spec.
    world.arbiters.has_default = true;
    world.passwords.insert("a".to_owned(), "digest".to_owned());
    live(&mut world, RECONCILES_MAX);
    world.write();
    world
}

/// Omits the Secrets that remain after the last user is removed, or after a switch of the password.
fn state(world: &World) -> Vec<String> {
    let is_generated = world.cluster().password_sources.desired == PasswordSource::Generated;
    let remains =
        |name: &str| name == "cache-users" || name == "cache-default-user" && !is_generated;
    let objects = world.objects.iter().filter(|((_, name), _)| !remains(name));
    let objects = objects.map(|(key, live)| format!("{key:?} {}", live["metadata"]["annotations"]));
    let pods = world.pods.iter().map(|(name, pod)| {
        format!("{name} {} {:?}", pod.revision, world.volume_sizes.get(&format!("data-{name}")))
    });
    objects.chain(pods).chain([world.has_finalizer.to_string()]).collect()
}

fn assert_as_desired(world: &World, story: &str) {
    let spec = &world.spec;
    let count = |field: &str| spec[field].as_u64().unwrap() as usize;
    let alive = || world.nodes.values().filter(|node| node.alive);
    let owners = alive().filter(|node| !node.slots.is_empty()).count();
    let replicas = alive().filter(|node| node.link_up).count();
    let in_spec = (count("shards"), count("shards") * count("replicasPerShard"));
    assert_eq!((owners, replicas), in_spec, "{story}");
    assert_eq!(world.pods.len(), owners + replicas, "{story}");
    for (switch, kind) in [
        ("/podDisruptionBudget/enabled", Kind::PodDisruptionBudget),
        ("/networking/networkPolicy/enabled", Kind::NetworkPolicy),
        ("/monitoring/podMonitor/enabled", Kind::PodMonitor),
    ] {
        let exists = world.objects.keys().any(|key| key.0 == kind);
        assert_eq!(spec.pointer(switch), Some(&json!(exists)), "{story}");
    }
    assert_eq!(world.gateway.pods.len() as u64, spec["gateway"]["replicas"].as_u64().unwrap_or(0));
    let objects = json!(world.objects.values().collect::<Vec<_>>()).to_string();
    for pod in world.pods.values() {
        for &(field, location) in IN_PODS {
            let [requested, has] = [spec.pointer(field), pod.template.pointer(location)];
            let has = has.map_or(json!({}), |has| json!({ field: has }));
            let is_met =
                requested.is_none_or(|requested| is_within(&json!({ field: requested }), &has));
            assert!(is_met, "{story}\na pod has {has}");
        }
        let all = format!("{}{objects}", pod.template);
        for text in REPEATED.iter().filter_map(|part| spec.pointer(part)).flat_map(texts) {
            let is_choice = spec["podTemplate"]["userIds"] == text;
            assert!(is_choice || all.contains(text), "{story}\n{text} stands nowhere");
        }
    }
}

fn texts(value: &Value) -> Vec<&str> {
    match value {
        Value::Object(fields) => fields.values().flat_map(texts).collect(),
        Value::Array(items) => items.iter().flat_map(texts).collect(),
        leaf => leaf.as_str().into_iter().collect(),
    }
}

#[test]
#[ignore = "slow"]
fn every_value_of_every_field_is_refused_by_name_or_comes_true() {
    let (fields, mut walk) = (fields().unwrap(), Walk::new());
    let values_min = fields.iter().map(|field| field.values.len()).min().unwrap();
    assert!(values_min >= 7);
    for spec in beginnings() {
        let world = made(&walk.create(&spec));
        let edits = fields.iter().flat_map(|field| field.values.iter().map(move |v| (field, v)));
        for (field, value) in edits.step_by(if is_all_asked_for() { 1 } else { 61 }) {
            walk.begin(&world);
            walk.edit(field, value.as_ref(), RECONCILES_MAX);
        }
    }
    let (fields, counts) = (fields.len(), walk.counts);
    println!("mutation: {fields} fields with at least {values_min} values each, {counts:?}");
}

#[test]
fn edits_in_any_order_and_in_the_middle_of_others_end_where_the_last_one_says() {
    let (walks, each) = if is_all_asked_for() { (20, 500) } else { (1, 40) };
    let start = |seed| std::thread::spawn(move || wander(Dice(seed), each));
    let threads: Vec<_> = (1..=walks).map(start).collect();
    // Join every thread first, so that one run shows all failures.
    let ended: Vec<_> = threads.into_iter().map(std::thread::JoinHandle::join).collect();
    let transitions: usize = ended.into_iter().map(Result::unwrap).sum();
    println!("mutation in sequences: {transitions} transitions");
}

/// Runs at least `transitions` spec transitions, and returns their number.
fn wander(mut dice: Dice, transitions: usize) -> usize {
    let (fields, mut walk) = (fields().unwrap(), Walk::new());
    let worlds = beginnings().map(|spec| made(&walk.create(&spec)));
    // Group by top-level field, so that `shards` is edited as often as all of `scheduling`.
    let parts: Vec<&[Field]> = fields.chunk_by(|a, b| a.path[0] == b.path[0]).collect();
    while walk.counts.transitions < transitions {
        let world = dice.one_of(&worlds);
        walk.begin(world);
        for _ in 0..30 {
            let part = dice.one_of(&parts);
            let field = dice.one_of(part);
            let value = dice.one_of(&field.values).as_ref();
            walk.edit(field, value, *dice.one_of(&[1, 2, 5, RECONCILES_MAX]));
        }
        walk.heal(&world.spec);
    }
    walk.counts.transitions
}

/// The replica's new pod is not yet assigned to its primary. The primary must not be treated as
/// having no replica, or it would be restarted with the only copy of its keys.
#[test]
fn permission_to_restart_primaries_without_replicas_is_none_for_one_whose_replica_is_new() {
    let mut walk = Walk::new();
    let world = made(&walk.create(&json!({"shards": 3, "update": {"noReplica": "Proceed"}})));
    walk.begin(&world);
    let mut spec = world.spec.clone();
    spec["podTemplate"] = json!({"labels": {"team": "a"}});
    walk.set_spec(spec, RECONCILES_MAX);
    assert_eq!(walk.counts.transitions, 1);
}

/// A replica must not be told endlessly to take over from a primary without slots.
#[test]
fn a_shard_that_has_no_slots_yet_is_updated_and_shrinks() {
    for beginning in beginnings() {
        let mut walk = Walk::new();
        let world = made(&walk.create(&beginning));
        walk.begin(&world);
        for (field, value) in [
            ("rebalance", json!({"policy": "Manual"})),
            ("shards", json!(4)),
            ("podTemplate", json!({"labels": {"team": "a"}})),
            ("replicasPerShard", json!(0)),
        ] {
            let mut spec = walk.world.spec.clone();
            spec[field] = value;
            walk.set_spec(spec, RECONCILES_MAX);
            // The plan always waits for the user, so `live` returns early.
            for _ in 0..50 {
                walk.world.tick();
                live(&mut walk.world, RECONCILES_MAX);
            }
        }
        let labels = walk.world.pods.values().map(|pod| &pod.template["metadata"]["labels"]);
        assert_eq!(labels.map(|labels| labels["team"] == "a").collect::<Vec<_>>(), [true; 4]);
        walk.heal(&world.spec);
    }
}
