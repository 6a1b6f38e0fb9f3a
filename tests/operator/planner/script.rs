//! Runs golden scenarios: files of commands, each followed by the planner's response.
//!
//! A line that begins with `> ` is a command. Every other line, except comments, is expected
//! output. `UPDATE_EXPECT=1` rewrites the output. Node ids are shortened to `node-<n>`.

use std::fmt::Write as _;

use holdfast::api::{RebalancePolicy, RedisClusterStatus};
use holdfast::plan::{Plan, WaitingFor, plan};
use holdfast::report::{Outcome, report};
use holdfast::resources::{Kind, max_memory_in};
use holdfast_wire::id::NodeId;
use holdfast_wire::slot::SlotSet;

use crate::model::{Resizing, World};

/// Runs a script and returns it with its outputs.
pub(crate) fn run(text: &str) -> String {
    let mut world = World::new(serde_json::Value::Null);
    world.resizes.kubernetes = Resizing::Unsupported;
    let mut output = String::new();
    for line in text.lines() {
        if line.starts_with('#') {
            let _ = writeln!(output, "{line}");
        } else if let Some(command) = line.strip_prefix("> ") {
            let _ = writeln!(output, "\n> {command}");
            let said = perform(&mut world, command);
            output.push_str(&shorten(&world, &said));
        }
    }
    assert!(world.violations.is_empty(), "{:?}\n{output}", world.violations);
    output
}

#[allow(clippy::too_many_lines, reason = "one arm per command of the scenario files")]
fn perform(world: &mut World, command: &str) -> String {
    let (verb, rest) = command.split_once(' ').unwrap_or((command, ""));
    match verb {
        "spec" => world.spec = serde_saphyr::from_str(rest).unwrap(),
        "plan" => return say(&plan_of(world)),
        "rescue" => {
            return say(&holdfast::plan::plan_for_invalid_spec(
                &world.sifted().0,
                &world.observe(),
            ));
        }
        "step" => step(world),
        "steps" => (0..rest.parse().unwrap()).for_each(|_| step(world)),
        "tick" => world.tick(),
        "ticks" => (0..rest.parse().unwrap()).for_each(|_| world.tick()),
        "converge" => return converge(world),
        "write" => world.write(),
        "by-hand" => world.by_hand(rest).unwrap(),
        "kill" => world.kill(rest, true),
        "restart" => world.kill(rest, false),
        "lose-identity" => world.lose_identity(rest),
        "repair" => world.pods.get_mut(rest).unwrap().broken = false,
        "silence" => world.pods.get_mut(rest).unwrap().silenced = true,
        "heal" => world.pods.get_mut(rest).unwrap().silenced = false,
        // The kubelet has not started the pod yet.
        "stall" => {
            world.kill(rest, true);
            let pod = world.pods.get_mut(rest).unwrap();
            (pod.ip, pod.role_label, pod.created_at_ms) =
                (String::new(), String::new(), world.now_ms);
        }
        "initializing" => {
            world.kill(rest, true);
            world.pods.get_mut(rest).unwrap().container.waiting_reason = "PodInitializing".into();
        }
        "sidecar-fails" => world.pods.get_mut(rest).unwrap().is_held_up = true,
        "delete-pod" => world.pods.get_mut(rest).unwrap().deleting = true,
        "force-delete-pod" => world.force_delete(rest),
        "kill-lingering" => world.kill_lingering(),
        "delete-all-pods" => world.pods.values_mut().for_each(|pod| pod.deleting = true),
        "lose-kube-node" => world.lose_kube_node(rest),
        "recreate" => {
            world.recreate();
            world.spec = serde_saphyr::from_str(rest).unwrap();
        }
        // Recreates the object before Kubernetes has garbage collected the Secrets.
        "recreate-at-once" => {
            let mut secrets = world.objects.clone();
            secrets.retain(|(kind, _), _| *kind == Kind::Secret);
            secrets.values_mut().for_each(|live| live["is_left_behind"] = true.into());
            world.recreate();
            world.objects = secrets;
        }
        "collect-garbage" => world.objects.retain(|_, live| live["is_left_behind"] != true),
        "orphan" => {
            world.replace_object();
            world.spec = serde_saphyr::from_str(rest).unwrap();
        }
        "restore" => world.restore(rest == "with-statefulsets"),
        "edit-statefulset" => world.edit_set(rest),
        "delete-claim-of" => world.delete_claim(rest),
        "delete-only-claim" => _ = world.claims.terminating.insert(rest.to_owned()),
        // The volume's nodes.conf claims these slots with this epoch.
        "claim" => {
            let args: Vec<&str> = rest.split(' ').collect();
            let [volume, epoch, first, last] = args[..] else { panic!("{rest}") };
            let node = world.volumes[volume].1.unwrap();
            let node = world.nodes.get_mut(&node).unwrap();
            node.config_epoch = epoch.parse().unwrap();
            node.slots = SlotSet::from_ranges(&[(first.parse().unwrap(), last.parse().unwrap())]);
        }
        // The operator dies after this many steps of its plan.
        "die-after" => {
            let plan = plan_of(world);
            for step in plan.steps.iter().take(rest.parse().unwrap()) {
                world.carry_out(step).unwrap();
            }
            world.restart_operator();
            world.tick();
        }
        "lose-volume" => {
            world.volumes.get_mut(rest).unwrap().1 = None;
        }
        "boot" => {
            let (pod, state) = rest.split_once(' ').unwrap();
            world.pretend_boot(pod, Some(state).filter(|s| *s != "ready"));
        }
        "offset" => {
            let (pod, offset) = rest.split_once(' ').unwrap();
            world.node_in(pod).unwrap().offset = offset.parse().unwrap();
        }
        "owes-file" => world.node_in(rest).unwrap().owes_file = true,
        "has-file" => world.node_in(rest).unwrap().owes_file = false,
        "create-index" => world.create_index(),
        "slow-indexes" => world.node_in(rest).unwrap().indexes.is_slow = true,
        "fast-indexes" => world.node_in(rest).unwrap().indexes.is_slow = false,
        "bad-image" => {
            let pod = world.pods.get_mut(rest).unwrap();
            pod.broken = true;
            pod.container.waiting_reason = "ImagePullBackOff".into();
        }
        // `annotate approve-update target` stands for the target revision.
        "annotate" => {
            let (name, value) = rest.split_once(' ').unwrap();
            let target = || {
                let cluster = world.cluster();
                let recorded = world.carried.cluster_id.as_deref().unwrap();
                holdfast::resources::revision(&cluster, recorded.parse().unwrap())
            };
            let value = if value == "target" { target() } else { value.to_owned() };
            world.annotations.insert(format!("holdfast.dev/{name}"), value);
        }
        "password" => {
            let (name, digest) = rest.split_once(' ').unwrap();
            world.passwords.insert(name.to_owned(), digest.to_owned());
        }
        "certificate" => world.lacks_certificate = rest == "missing",
        "limit-range" => world.default_limit = Some(rest.to_owned()),
        "former-defaults" => world.new_defaults = holdfast::api::CreationDefaults::default(),
        "can-resize" => world.resizes.kubernetes = Resizing::Works,
        "pod-quota" => world.pod_quota = rest.parse().unwrap(),
        "keep-apart" => world.keeps_apart = true,
        "elections" => world.elections = rest == "on",
        "kube-nodes" => world.kube_nodes = rest.parse().unwrap(),
        "zones" => {
            let zones = rest.split(' ').enumerate();
            world.zones = zones.map(|(at, zone)| (format!("machine-{at}"), zone.into())).collect();
        }
        "restart-operator" => world.restart_operator(),
        // An operator of another version, with the node image of that tag.
        "new-operator" => {
            rest.clone_into(&mut world.operators_tag);
            world.restart_operator();
        }
        "delete" => world.deleting = true,
        "delete-in-the-foreground" => world.delete_in_the_foreground(),
        "maxmemory" => return format!("{:?}\n", world.objects.values().find_map(max_memory_in)),
        "memory" => return memory(world),
        "pods" => return format!("{:?}\n", world.pods.keys()),
        "budgets" => return budgets(world),
        "show" => return show(world),
        "conditions" => return conditions(world),
        other => panic!("no such command: {other}"),
    }
    String::new()
}

pub(crate) fn plan_of(world: &mut World) -> Plan {
    let (observed, cluster) = (world.observe(), world.cluster());
    let plan = plan(&cluster, &observed);
    // Only the Manual policy may ask the user to rebalance. In particular, a shard whose last slots
    // are migrating away does not need any.
    let asks = plan.waiting_on.iter().any(|waiting| waiting.reason == WaitingFor::Rebalance);
    assert!(!asks || cluster.rebalance.policy == RebalancePolicy::Manual, "{plan:?}");
    plan
}

fn step(world: &mut World) {
    for step in plan_of(world).steps {
        let _ = world.carry_out(&step);
    }
    world.tick();
}

fn converge(world: &mut World) -> String {
    for round in 0..400 {
        let plan = plan_of(world);
        if plan.steps.is_empty() && plan.waiting_on.is_empty() {
            return format!("converged after {} s\n", f64::from(round) / 2.0);
        }
        step(world);
    }
    let plan = plan_of(world);
    format!("did not converge\n{}", say(&plan))
}

pub(crate) fn say(plan: &Plan) -> String {
    let mut text = String::new();
    for step in &plan.steps {
        let _ = writeln!(text, "step     {step}");
    }
    for waiting in &plan.waiting_on {
        let _ = writeln!(text, "waiting  {:?} {waiting}", waiting.reason);
    }
    if text.is_empty() { "nothing to do, nothing to wait for\n".to_owned() } else { text }
}

/// `maxmemory`, the limits of templates and pods, and what the status says of them.
fn memory(world: &mut World) -> String {
    let observed = world.observe();
    let mebibytes = |bytes: Option<u64>| bytes.map_or("none".into(), |b| format!("{}Mi", b >> 20));
    let max = mebibytes(world.objects.values().find_map(max_memory_in));
    let templates = observed.stateful_sets.iter().map(|set| set.memory.limit.as_deref());
    let templates: Vec<_> = templates.map(|limit| limit.unwrap_or("none")).collect();
    let pods: Vec<_> = observed.pods.iter().map(|pod| mebibytes(pod.memory_limit_bytes)).collect();
    let said = conditions(world);
    let said = said.lines().filter(|l| l.starts_with("phase") || l.starts_with("MemorySafe"));
    let said = said.collect::<Vec<_>>().join("\n");
    format!("maxmemory {max}, templates {}, pods {}\n{said}\n", templates.join(" "), pods.join(" "))
}

fn budgets(world: &World) -> String {
    let allowed = world.objects.iter().filter_map(|((_, name), live)| {
        Some(format!("{name}: {} may be evicted\n", live["spec"]["maxUnavailable"].as_u64()?))
    });
    allowed.collect()
}

/// One line for each pod, describing its node.
pub(crate) fn show(world: &mut World) -> String {
    let observed = world.observe();
    let mut text = String::new();
    for pod in &observed.pods {
        let Some(state) = pod.view.state() else {
            let _ = writeln!(text, "{}  no answer", pod.name);
            continue;
        };
        let slots: Vec<String> = state.slots.iter().map(|(a, b)| format!("{a}-{b}")).collect();
        let role = match state.primary_id.as_str() {
            "" => format!("primary of {:?}", slots.join(",")),
            id => format!("replica of {id}"),
        };
        let _ = writeln!(text, "{}  {}  {role}, {} keys", pod.name, state.node_id, state.keys);
    }
    text
}

fn conditions(world: &mut World) -> String {
    let observed = world.observe();
    let cluster = world.cluster();
    let plan = plan(&cluster, &observed);
    let mut object = world.object();
    // Scenarios assume that the cluster has been Ready before.
    object.status = Some(RedisClusterStatus { phase: "Ready".into(), ..Default::default() });
    let report = report(&object, &cluster, &observed, &plan, &Outcome::default());
    let mut text = format!("phase {}\n", report.status.phase);
    // The first two summarize the others. `integrations.rs` and `version_gate.rs` test these.
    let omitted = ["Reconciling", "Stalled", "Blocked"];
    let conditions = report.status.conditions.iter();
    for condition in conditions.filter(|one| !omitted.contains(&&*one.type_)) {
        let (kind, status, reason) = (&condition.type_, &condition.status, &condition.reason);
        let _ = writeln!(text, "{kind}={status} {reason}: {}", condition.message);
    }
    text
}

fn shorten(world: &World, text: &str) -> String {
    let numbered = |id: &NodeId| u64::from_str_radix(id.to_string().trim_start_matches('0'), 16);
    let short = world.nodes.keys().fold(text.to_owned(), |text, id| {
        text.replace(&id.to_string(), &format!("node-{}", numbered(id).unwrap()))
    });
    short.replace("boot 000000000000000000000000000000", "boot ")
}
