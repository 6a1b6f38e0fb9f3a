//! The upgrade of docs/upgrade.md under writes, with a cluster of every shape that the release has.
//!
//! `HOLDFAST_E2E_OTHER_TAG` names the release, and `HOLDFAST_E2E_OTHER_CHART` its chart. Without
//! them, the upgrade starts from today's chart with the other images.

mod gateway;
mod images;
mod indexes;
mod samples;
mod standby;
mod subject;

use std::collections::BTreeSet;
use std::thread::scope;

use holdfast_e2e::s3::{S3, location};
use holdfast_e2e::world::{OPERATORS, WAIT_MAX, helm, run};
use holdfast_e2e::{World, context, in_repository, other_tag};
use serde_json::{Value, json};

use super::backup::plugin;
use subject::{Shape, Subject};

const SHAPES: [Shape; 4] = [
    Shape { name: "cluster", spec: "shards: 3", restarts: true },
    Shape {
        name: "persistent",
        spec: "shards: 1\nstorage: {size: 1Gi}\npersistence: {mode: aof}",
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

/// The chart to start from, and the fields of `spec` in its CRD. A release's programs can report
/// another version, so only its recorded CRD says what it offers.
fn former_release() -> (String, BTreeSet<String>) {
    let (chart, crd) = match std::env::var("HOLDFAST_E2E_OTHER_CHART") {
        Ok(chart) => (chart, format!("tests/compat/release/{}/crd.yaml", other_tag())),
        Err(_) => (in_repository("charts/holdfast"), "crds/redisclusters.yaml".to_owned()),
    };
    let crd = std::fs::read_to_string(in_repository(&crd)).expect("the release is recorded");
    let crd: Value = serde_saphyr::from_str(&crd).unwrap();
    let schema = &crd.get("spec").unwrap_or(&crd)["versions"][0]["schema"]["openAPIV3Schema"];
    let fields = schema["properties"]["spec"]["properties"].as_object().unwrap();
    (chart, fields.keys().cloned().collect())
}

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
fn incarnations(world: &World) -> String {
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
fn the_shapes_that_a_release_has_roll_to_this_one_with_all_their_data() {
    let world = World::on_rig("release");
    let ((chart, fields), former, present) = (former_release(), other_tag(), present_tag());
    let (shapes, lacking): (Vec<_>, Vec<_>) =
        SHAPES.iter().partition(|shape| shape.fields().all(|field| fields.contains(field)));
    let (has_archive, s3) = (fields.contains("backup"), S3::start(&world));
    let (has_gateway, store) = (fields.contains("gateway"), location(s3.port));
    upgrade_chart(&chart, &former, &["--install", "--create-namespace", "--set=clusterWide=true"]);
    let mut subjects = each(shapes, |shape| {
        let more = match shape.name {
            // A small cluster gets arbiters by default. This one stays as it was without them.
            "persistent" if fields.contains("arbiters") => "arbiters: {enabled: false}".to_owned(),
            "cluster" if has_gateway => format!("gateway: {{}}\n{}", standby::BACKLOG),
            _ => String::new(),
        };
        let mut subject = Subject::create(&world, shape, &more);
        if has_archive {
            subject.start_archive(&store);
            subject.note_moment("before");
        }
        subject.clusters().for_each(|name| images::assert_all(&world, name, &former));
        subject
    });

    println!("{}", plugin(&world, "status -A").unwrap());
    let before = incarnations(&world);
    upgrade_chart(&in_repository("charts/holdfast"), &present, &["--reset-then-reuse-values"]);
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
        if !has_archive {
            subject.start_archive(&store);
        }
        subject.note_moment("after");
    });
    let reports = each(subjects, |subject| subject.verify(&store));
    let gaps = world.kubectl(&["get", "events", "--field-selector=reason=ArchiveGap", "-o=json"]);
    assert_eq!(gaps.parse::<Value>().unwrap()["items"], json!([]));
    world.end();

    for report in reports {
        println!("from {former}, {report}");
    }
    for shape in lacking {
        println!("NOT RUN: the shape {}, which {former} lacks", shape.name);
    }
    if !has_gateway {
        println!("NOT RUN: a gateway, indexes and a standby, which {former} lacks");
    }
    if !has_archive {
        println!("NOT RUN: a restore to a time before the upgrade, since {former} has no archive");
    }
}
