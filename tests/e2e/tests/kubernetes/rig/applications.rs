//! Celery, Sidekiq, RQ, BullMQ and Django use a standalone cluster's Service through a rolling
//! update and a killed primary. `tests/compat/apps` runs them.

use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

use holdfast_e2e::world::WAIT_MAX;
use holdfast_e2e::{Load, World, in_repository};
use serde_json::{Value, json};

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT) and tests/compat/apps/install"]
fn five_applications_keep_working_through_an_update_and_a_killed_primary() {
    let world = World::on_rig("applications");
    world.kubectl(&["apply", "-f", &in_repository("crds/samples/standalone.yaml")]);
    world.wait_ready("standalone", WAIT_MAX);
    // The applications run outside Kubernetes, where the Service's name does not resolve.
    let url = world.connection("standalone", "uri");
    let url = url.replace(&world.connection("standalone", "host"), &world.service_ip("standalone"));
    let mut apps = Command::new(in_repository("tests/compat/apps/run"));
    apps.env("REDIS_URL", url).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut apps = apps.spawn().unwrap();
    let mut answers = BufReader::new(apps.stdout.take().unwrap()).lines().map(Result::unwrap);
    println!("{}", answers.next().expect("the applications start; run tests/compat/apps/install"));
    let mut check = |command: &str| {
        writeln!(apps.stdin.as_ref().unwrap(), "{command}").unwrap();
        let answer: Value = answers.next().unwrap().parse().unwrap();
        println!("{command}: {answer}");
        assert_eq!(answer.as_object().unwrap().len(), 5);
        for app in answer.as_object().unwrap().values() {
            assert!(app["alive"] == true && app["progressed"] == true, "{answer}");
            assert!(app["missing"].as_array().is_none_or(Vec::is_empty), "{answer}");
        }
    };
    check("progress");

    let (before, load) = (world.pods("standalone"), Load::start(&world, "standalone", 2));
    world.change("standalone", json!({"podTemplate": {"annotations": {"round": "2"}}}));
    assert!(world.pods("standalone").iter().zip(before).all(|(new, old)| new.uid != old.uid));
    load.finish(&world, "standalone", &[]).assert_kept();
    check("progress");
    check("drain");

    let primary =
        || world.object("standalone").unwrap()["status"]["shardStatus"][0]["primary"].clone();
    let killed = primary();
    world.kill(killed.as_str().unwrap());
    check("progress");
    assert_ne!(primary(), killed);
    drop(apps.stdin.take());
    assert!(apps.wait().unwrap().success());
    world.end();
}
