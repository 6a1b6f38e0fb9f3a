//! The operator leaves clusters with unsupported nodes alone, and the remedy that it names works.
//!
//! `HOLDFAST_E2E_OTHER_TAG` names the unsupported release, and `HOLDFAST_E2E_OTHER_CHART` its chart
//! in the cache of tests/compat/release/images. The remedy's release must be in that cache too.

use std::path::Path;

use holdfast_e2e::world::WAIT_MAX;
use holdfast_e2e::{Load, World, in_repository, other_tag};
use serde_json::json;

use super::backup::plugin;
use super::upgrade::{INSTALL, incarnations, present_tag, upgrade_chart};

/// The oldest release whose nodes the operator manages.
const REMEDY: &str = "0.4.0";

const CLUSTERS: [&str; 2] = ["running", "hibernated"];
const REUSE: [&str; 1] = ["--reset-then-reuse-values"];

/// All that the operator could change of the pods, the StatefulSets and the ConfigMaps.
fn objects(world: &World) -> String {
    let item = "{.kind} {.metadata.name} {.metadata.uid} {.metadata.generation} \
                {.metadata.labels} {.metadata.annotations} {.data}";
    let format = format!("-o=jsonpath={{range .items[*]}}{item}\n{{end}}");
    incarnations(world) + &world.kubectl(&["get", "pods,statefulsets,configmaps", &format])
}

/// Creates the cluster `hibernated`. Returns the stopped load that has written its keys.
fn create_hibernated(world: &World) -> Load {
    let name = "hibernated";
    let storage = "storage: {size: 1Gi}\npersistence: {mode: aof}";
    world.create(name, &format!("shards: 1\narbiters: {{enabled: false}}\n{storage}"));
    let load = Load::start(world, name, 1);
    load.go_on(world);
    load.stop();
    world.edit(name, json!({"hibernate": true}));
    world.wait_for_condition(name, "Hibernated", "True");
    world.wait("no pod is left", WAIT_MAX, || world.pods(name).is_empty().then_some(()));
    load
}

fn assert_blocked(world: &World, name: &str) {
    let condition = world.condition(name, "Blocked");
    assert!(condition.starts_with("True UnsupportedNodeVersion"), "{name}: {condition}");
    assert!(condition.contains(&format!("operator of {REMEDY}")), "{name}: {condition}");
}

/// The steps of docs/upgrade.md, up to the second upgrade of the operator.
fn update_nodes(world: &World, chart: &str) {
    upgrade_chart(chart, REMEDY, &REUSE);
    for name in CLUSTERS {
        // The edits that have waited are applied, and one of them ends the hibernation.
        world.wait_ready(name, WAIT_MAX);
        plugin(world, &format!("restart {name}")).unwrap();
        world.wait(&format!("{name} runs {REMEDY}"), WAIT_MAX, || {
            let is_updated = world.object(name)?["status"]["version"] == REMEDY;
            (is_updated && world.is_ready(name)).then_some(())
        });
    }
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT) and HOLDFAST_E2E_OTHER_CHART"]
fn clusters_with_unsupported_nodes_are_left_alone_until_their_nodes_are_updated() {
    let chart = std::env::var("HOLDFAST_E2E_OTHER_CHART").expect("set HOLDFAST_E2E_OTHER_CHART");
    let remedy_chart = format!("{chart}/../../{REMEDY}/chart");
    assert!(Path::new(&remedy_chart).exists(), "run tests/compat/release/images {REMEDY}");
    let (world, present) = (World::on_rig("too-old"), present_tag());
    let upgrade = || upgrade_chart(&in_repository("charts/holdfast"), &present, &REUSE);
    upgrade_chart(&chart, &other_tag(), &INSTALL);
    world.create("running", "shards: 1");
    let loads = [Load::start(&world, "running", 1), create_hibernated(&world)];

    let before = objects(&world);
    upgrade();
    for name in CLUSTERS {
        world.wait_for_condition(name, "Blocked", "True");
        assert_blocked(&world, name);
        let edit = json!({"hibernate": false, "replicasPerShard": 2, "config": {"timeout": 300}});
        world.edit(name, edit);
        world.reconcile(name);
        assert_blocked(&world, name);
    }
    loads[0].go_on(&world);
    assert_eq!(objects(&world), before);

    update_nodes(&world, &remedy_chart);
    upgrade();
    for (name, load) in CLUSTERS.into_iter().zip(loads) {
        world.wait_for_condition(name, "Blocked", "False SupportedNodeVersion");
        world.wait_ready(name, WAIT_MAX);
        assert_eq!(world.pods(name).len(), 3, "the edit of {name} is applied");
        load.finish(&world, name, &[]).assert_kept();
    }
    world.end();
}
