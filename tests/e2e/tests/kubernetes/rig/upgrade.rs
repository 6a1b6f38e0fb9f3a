//! The upgrade of docs/upgrade.md from the last release, under writes, for each shape of cluster.
//!
//! `HOLDFAST_E2E_OTHER_TAG` names the release, and `HOLDFAST_E2E_OTHER_CHART` its chart. Without
//! them, the upgrade starts from today's chart with the other images.

mod gateway;
mod images;
mod indexes;
mod samples;
mod standby;
mod subject;

use std::thread::scope;

use holdfast_e2e::s3::{S3, location};
use holdfast_e2e::world::{OPERATORS, WAIT_MAX, helm, run};
use holdfast_e2e::{World, context, in_repository, other_tag};
use serde_json::{Value, json};

use super::backup::plugin;
use subject::{Shape, Subject};

const SHAPES: [Shape; 4] = [
    Shape { name: "cluster", spec: "shards: 3\ngateway: {}", restarts: true },
    Shape {
        name: "persistent",
        spec: "shards: 1\nstorage: {size: 1Gi}\npersistence: {mode: aof}\n\
               arbiters: {enabled: false}",
        restarts: false,
    },
    Shape {
        name: "standalone",
        spec: "shards: 1\nmode: Standalone\nstorage: {size: 1Gi}\npersistence: {mode: aof}",
        restarts: true,
    },
    Shape {
        name: "durable",
        spec: "shards: 1\nstorage: {size: 1Gi}\ndurability: {mode: Sync}",
        restarts: false,
    },
];

/// The flags of `helm upgrade` for a cluster that may not have the chart yet.
pub(super) const INSTALL: [&str; 3] = ["--install", "--create-namespace", "--set=clusterWide=true"];

/// The tag of today's images: that of the installed chart, or else the one that .ci/full loads.
pub(super) fn present_tag() -> String {
    let mut helm = context::command("helm");
    helm.args(["get", "values", "holdfast", "-n", OPERATORS, "-o=json"]);
    let values: Value = serde_json::from_slice(&helm.output().unwrap().stdout).unwrap_or_default();
    values["image"]["tag"].as_str().unwrap_or("ci").to_owned()
}

pub(super) fn upgrade_chart(chart: &str, tag: &str, flags: &[&str]) {
    let tags = format!("--set=image.tag={tag},nodeImage.tag={tag}");
    helm(&[&["upgrade", "holdfast", chart, &tags], flags].concat());
    run("kubectl", &["-n", OPERATORS, "rollout", "status", "deployment/holdfast"], None);
}

/// What a restart of any pod or container would change, even one that has only been prepared.
pub(super) fn incarnations(world: &World) -> String {
    let pod = "{.metadata.name} {.metadata.uid} {.metadata.deletionTimestamp} {..containerID}";
    let set = "{.metadata.name} {.spec.template}";
    let list = |kind, item| {
        world.kubectl(&["get", kind, &format!("-o=jsonpath={{range .items[*]}}{item}\n{{end}}")])
    };
    list("pods", pod) + &list("statefulsets,deployments", set)
}

/// Runs `job` on all items at the same time.
fn each<T: Send, R: Send>(
    items: impl IntoIterator<Item = T>,
    job: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    scope(|scope| {
        let threads: Vec<_> = items.into_iter().map(|item| scope.spawn(|| job(item))).collect();
        threads.into_iter().map(|thread| thread.join().expect("a shape failed")).collect()
    })
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn every_shape_rolls_from_the_last_release_with_all_its_data() {
    let world = World::on_rig("release");
    let (former, present, s3) = (other_tag(), present_tag(), S3::start(&world));
    let (store, present_chart) = (location(s3.port), in_repository("charts/holdfast"));
    let chart = std::env::var("HOLDFAST_E2E_OTHER_CHART").unwrap_or_else(|_| present_chart.clone());
    upgrade_chart(&chart, &former, &INSTALL);
    let mut subjects = each(&SHAPES, |shape| {
        let mut subject = Subject::create(&world, shape);
        subject.start_archive(&store);
        subject.note_moment("before");
        subject.clusters().for_each(|name| images::assert_all(&world, name, &former));
        subject
    });

    println!("{}", plugin(&world, "status -A").unwrap());
    let before = incarnations(&world);
    upgrade_chart(&present_chart, &present, &["--reset-then-reuse-values"]);
    for name in subjects.iter().flat_map(Subject::clusters) {
        world.wait("the new operator offers its image", WAIT_MAX, || {
            world.object(name)?["status"].get("newerNodeImage").map(drop)
        });
        world.reconcile(name);
        world.wait_ready(name, WAIT_MAX);
    }
    helm(&["test", "holdfast"]);
    assert_eq!(incarnations(&world), before);

    each(&mut subjects, |subject| {
        subject.roll_to(&present);
        subject.note_moment("after");
    });
    let reports = each(subjects, |subject| subject.verify(&store));
    let gaps = world.kubectl(&["get", "events", "--field-selector=reason=ArchiveGap", "-o=json"]);
    assert_eq!(gaps.parse::<Value>().unwrap()["items"], json!([]));
    world.end();

    for report in reports {
        println!("from {former}, {report}");
    }
}
