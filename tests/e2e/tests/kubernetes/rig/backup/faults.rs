//! A failing store, a killed agent, and bad input.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use holdfast_e2e::World;
use holdfast_e2e::redis_nodes::peer_login;
use holdfast_e2e::s3::{Fault, S3, location};
use holdfast_e2e::secrets::{Authority, secret};
use holdfast_e2e::world::{WAIT_MAX, manifest};
use serde_json::json;

use super::{fill, plugin, primaries};

const SMALL: &str = "shards: 1\nreplicasPerShard: 0";
/// With 10,000 keys, a snapshot has two parts.
const VALUE: &str = "local t = {} for j = 1, 25 do t[j] = redis.sha1hex(i .. ' ' .. j) end \
                     redis.call('set', tag .. i, table.concat(t))";

/// Backs up and restores, with a fault at the first attempt of each request.
fn at_every_step(test: &str, fault: Fault, kills: bool) {
    let world = World::on_rig(test);
    let (s3, seen) = (S3::start(&world), Arc::new(Mutex::new(BTreeSet::new())));
    let through = |pod: &'static str| {
        let (seen, world) = (Arc::clone(&seen), World { namespace: world.namespace.clone() });
        location(s3.proxy(move |request| {
            // Each attempt's snapshot has another ID.
            let step = request.split('/').filter(|part| part.len() != 32).collect::<String>();
            let is_first = seen.lock().unwrap().insert((pod, step));
            if is_first && kills {
                world.try_kubectl(&["delete", "pod", pod, "--wait=false"]);
            }
            is_first.then_some(fault)
        }))
    };
    world.create(
        "cache",
        &format!("{SMALL}\nbackup: {{destination: {}}}", through("cache-backup-0")),
    );
    fill(&world, "cache", 10_000, VALUE);
    plugin(&world, "backup cache").unwrap();
    let spec =
        format!("{SMALL}\nbootstrap: {{recovery: {{source: {}}}}}", through("copy-bootstrap-0"));
    world.apply(&manifest("copy", &spec)).unwrap();
    world.wait_ready("copy", 2 * WAIT_MAX);
    let content = |name| holdfast_testkit::content::through(primaries(&world, name).remove(0), &[]);
    assert!(content("cache") == content("copy"));
    let steps = seen.lock().unwrap().len();
    println!("{test}: {steps} steps");
    assert!(steps >= 12);
    world.end();
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn the_agent_may_be_killed_at_every_request() {
    at_every_step("killed", Fault::Stall, true);
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn the_store_may_fail_at_every_request() {
    at_every_step("failing", Fault::Refuse, false);
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn the_store_may_stall_at_every_request() {
    at_every_step("stalling", Fault::Stall, false);
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn bad_input_gets_a_condition_and_can_be_corrected() {
    let world = World::on_rig("bad-backup");
    let s3 = S3::start(&world);
    let (good, wrong) = (
        location(s3.port),
        [("AWS_ACCESS_KEY_ID", "holdfast"), ("AWS_SECRET_ACCESS_KEY", "wrong")],
    );
    world.apply(&secret("wrong", &wrong)).unwrap();
    world.create("cache", &format!("{SMALL}\nbackup: {{destination: {good}}}"));
    fill(&world, "cache", 30_000, VALUE);
    for (url, secret, reason) in [
        ("s3://backups/redis", "wrong", "False AccessDenied"),
        ("s3://absent", "s3", "False BucketNotFound"),
        ("s3://backups/redis", "s3", "True"),
    ] {
        world.edit(
            "cache",
            json!({"backup": {"destination": {"url": url, "credentialsSecret": secret}}}),
        );
        world.wait_for_condition("cache", "BackupReady", reason);
        println!("{}", world.condition("cache", "BackupReady"));
        assert!(world.is_ready("cache"));
    }
    plugin(&world, "backup cache --backup-name one").unwrap();
    let spec = |more: &str| format!("{SMALL}\nbootstrap: {{recovery: {{source: {good}, {more}}}}}");
    assert!(world.apply(&manifest("cache", &spec(""))).unwrap_err().contains("existing cluster"));
    for (spec, reason) in [
        (spec("backup: other"), "BackupNotFound"),
        (spec("targetTime: 2020-01-01T00:00:00Z"), "OutsideWindow"),
        (spec("") + "\nmaxMemory: 24Mi\nconfig: {maxmemory-policy: allkeys-lru}", "TargetTooSmall"),
    ] {
        world.apply(&manifest("copy", &spec)).unwrap();
        world.wait_for_condition("copy", "Bootstrapped", &format!("False {reason}"));
        println!("{}", world.condition("copy", "Bootstrapped"));
        assert!(primaries(&world, "copy")[0].text("GET a").starts_with("-LOADING"));
    }
    assert!(world.apply(&manifest("copy", SMALL)).unwrap_err().contains("incomplete"));
    world.create("copy", &spec(""));
    assert_eq!(primaries(&world, "copy")[0].text("DBSIZE"), "30000");
    world.end();
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn a_standalone_cluster_with_tls_is_backed_up_from_its_replica_to_a_volume() {
    let world = World::on_rig("volume-backup");
    let names = ["cache", "copy"]
        .map(|name| format!("*.{name}-nodes.{}.svc.cluster.local", world.namespace));
    world.apply(&Authority::generate().secret("tls", names.into())).unwrap();
    let size =
        json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "store"}, "spec": size});
    world.apply(&claim.to_string()).unwrap();
    let spec = "shards: 1\nmode: Standalone\narbiters: {enabled: false}\n\
                tls: {secretName: tls, plaintextPort: true, clientAuth: Required}";
    world.create("cache", spec);
    fill(&world, "cache", 100, "redis.call('select', i % 2) redis.call('set', i, i)");
    let pods = world.pods("cache");
    world.edit("cache", json!({"backup": {"destination": {"claimName": "store"}}}));
    plugin(&world, "backup cache --backup-name one").unwrap();
    assert_eq!(world.pods("cache"), pods);
    assert!(
        world.kubectl(&["logs", "cache-backup-0"]).contains(&format!("from {}:6383", pods[1].ip))
    );
    let content = |name| holdfast_testkit::content::through(primaries(&world, name).remove(0), &[]);
    let original = content("cache");
    super::delete(&world, "cache");
    world.create("copy", &format!("{spec}\nbootstrap: {{recovery: {{backup: one}}}}"));
    assert_eq!((content("copy"), 101), (original.clone(), original.len()));
    world.end();
}

/// Restores 100 keys into `copy`, and leaves it paused just before it opens.
fn load_and_pause(world: &World, s3: &S3) {
    world.create("cache", &format!("{SMALL}\nbackup: {{destination: {}}}", location(s3.port)));
    fill(world, "cache", 100, VALUE);
    plugin(world, "backup cache").unwrap();
    let (same, once) = (World { namespace: world.namespace.clone() }, std::sync::Once::new());
    let store = location(s3.proxy(move |_| {
        once.call_once(|| same.edit("copy", json!({"paused": true})));
        None
    }));
    world
        .apply(&manifest("copy", &format!("{SMALL}\nbootstrap: {{recovery: {{source: {store}}}}}")))
        .unwrap();
    world.wait_for_condition("copy", "Bootstrapped", "False Opening");
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn data_that_no_longer_fits_keeps_the_cluster_closed() {
    let world = World::on_rig("shrunk-load");
    let s3 = S3::start(&world);
    load_and_pause(&world, &s3);
    let mut node = primaries(&world, "copy").remove(0);
    let (mut peer, shrink) = (
        primaries(&world, "copy").remove(0),
        "CONFIG SET maxmemory 1 maxmemory-policy allkeys-lru",
    );
    assert!(node.text(shrink).contains("set spec.maxMemory instead"));
    assert_eq!([peer.text(&peer_login(&world, "copy")), peer.text(shrink)], ["OK"; 2]);
    world.edit("copy", json!({"paused": false}));
    world.wait_for_condition("copy", "Bootstrapped", "False TargetTooSmall");
    assert!(node.text("GET a").starts_with("-LOADING"));
    world.change("copy", json!({"maxMemory": "64Mi"}));
    assert_eq!(node.text("DBSIZE"), "100");
    world.end();
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn data_that_is_lost_before_the_cluster_opens_is_loaded_again() {
    let world = World::on_rig("lost-load");
    let s3 = S3::start(&world);
    load_and_pause(&world, &s3);
    world.kill("copy-0-0");
    world.change("copy", json!({"paused": false}));
    assert_eq!(primaries(&world, "copy")[0].text("DBSIZE"), "100");
    world.end();
}
