//! The default user's password changes and moves without a gap, and mounted files arrive quickly.

use std::time::{Duration, Instant};

use holdfast_e2e::redis_nodes::connect;
use holdfast_e2e::secrets::{Authority, secret};
use holdfast_e2e::world::{WAIT_MAX, run};
use holdfast_e2e::{Load, World, program};
use serde_json::{Value, json};

/// The time within which a change must reach every node, once the operator has seen it.
const DELIVERY: Duration = Duration::from_secs(10);

/// Whether a node accepts a login. `None` if it does not answer.
fn accepts(ip: &str, user: &str, password: &str) -> Option<bool> {
    let mut node = connect(ip, "", Duration::from_secs(1)).ok()?;
    match redis::cmd("AUTH").arg(user).arg(password).exec(&mut node) {
        Ok(()) => Some(true),
        Err(error) => error.to_string().contains("invalid username-password").then_some(false),
    }
}

fn all_accept(world: &World, user: &str, password: &str) -> Option<()> {
    let pods = world.pods("cache");
    pods.iter().all(|pod| accepts(&pod.ip, user, password) == Some(true)).then_some(())
}

fn assert_none_rejects(world: &World, password: &str) {
    for pod in world.pods("cache").iter().filter(|pod| !pod.ip.is_empty()) {
        assert_ne!(accepts(&pod.ip, "default", password), Some(false), "{}", pod.name);
    }
}

/// Waits until the condition is True for the latest spec.
fn wait_applied(world: &World, kind: &str, at_most: Duration) {
    world.wait(kind, at_most, || {
        let object = world.object("cache")?;
        let mut conditions = object["status"]["conditions"].as_array()?.iter();
        let found = conditions.find(|one| one["type"] == kind)?;
        let is_current = found["observedGeneration"] == object["metadata"]["generation"];
        (is_current && found["status"] == "True").then_some(())
    });
}

fn switch(world: &World, default_user: &Value, old: &str, new: &str) {
    world.edit("cache", json!({"auth": {"defaultUser": default_user}}));
    wait_applied(world, "CredentialsApplied", WAIT_MAX);
    world.wait("the switch is complete", WAIT_MAX, || {
        assert_none_rejects(world, old);
        assert_none_rejects(world, new);
        world.is_ready("cache").then_some(())
    });
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn the_password_moves_to_another_secret_and_back_under_load() {
    let world = World::new("own-password");
    world.create("cache", "shards: 2");
    let (generated, pods) = (world.password("cache"), world.pods("cache"));
    let load = Load::start(&world, "cache", 2);
    world.apply(&secret("mine", &[("password", "marked-mine")])).unwrap();
    switch(&world, &json!({"secretRef": {"name": "mine"}}), &generated, "marked-mine");
    assert!(world.pods("cache").iter().zip(&pods).all(|(pod, old)| pod.uid != old.uid));
    assert_eq!(world.object("cache").unwrap()["status"]["endpoints"]["passwordSecret"], "mine");
    switch(&world, &json!({"secretRef": null}), "marked-mine", &generated);
    load.finish(&world, "cache", &[]).assert_kept();

    world.edit("cache", json!({"auth": {"passwordGraceSeconds": 0}}));
    world.wait("the previous password is revoked", DELIVERY, || {
        let rejects = |ip: &str| accepts(ip, "default", "marked-mine") == Some(false);
        world.pods("cache").iter().all(|pod| rejects(&pod.ip)).then_some(())
    });
    world.end();
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn changes_arrive_within_ten_seconds_and_a_new_pod_accepts_the_old_password() {
    let world = World::new("delivery");
    let authority = Authority::generate();
    let names = vec![format!("*.cache-nodes.{}.svc.cluster.local", world.namespace)];
    world.apply(&authority.secret("tls", names.clone())).unwrap();
    world.apply(&secret("mine", &[("password", "marked-first")])).unwrap();
    world.apply(&secret("app", &[("password", "marked-app")])).unwrap();
    let spec = "shards: 1\nauth: {defaultUser: {secretRef: {name: mine}}}\n\
                tls: {secretName: tls, bus: false, plaintextPort: true}";
    world.create("cache", spec);
    wait_applied(&world, "CredentialsApplied", DELIVERY);
    let replace_a_pod = || {
        world.kubectl(&["delete", "pod", "cache-0-1"]);
        world.wait("the new pod accepts both passwords", WAIT_MAX, || {
            assert_none_rejects(&world, "marked-first");
            let pods = world.pods("cache");
            accepts(&pods.get(1)?.ip, "default", "marked-second")?.then_some(())
        });
    };
    // The operator has probably not seen this change yet when the pod starts.
    world.apply(&secret("mine", &[("password", "marked-second")])).unwrap();
    replace_a_pod();
    world.wait_whole("cache", "marked-first");

    // An edit of the spec makes the operator read the Secrets.
    let serial = || world.object("cache").unwrap()["status"]["certificate"]["serial"].clone();
    let first_serial = serial();
    world.apply(&authority.secret("tls", names)).unwrap();
    std::thread::sleep(Duration::from_millis(1100));
    let user = json!({"name": "app", "passwordSecretRefs": [{"name": "app"}]});
    world.edit("cache", json!({"config": {"maxclients": 500}, "auth": {"users": [user]}}));
    let edited = Instant::now();
    world.wait("every node has the changes", DELIVERY, || {
        all_accept(&world, "app", "marked-app")?;
        all_accept(&world, "default", "marked-second")?;
        (serial() != first_serial).then_some(())
    });
    wait_applied(&world, "ConfigApplied", DELIVERY.saturating_sub(edited.elapsed()));
    println!("delivered after {:.1?}", edited.elapsed());
    replace_a_pod();
    world.end();
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn a_cluster_without_a_password_replicates_and_serves_other_pods() {
    let world = World::new("no-password");
    world.create("cache", "shards: 1\nauth: {defaultUser: {noPassword: true}}");
    let primary = holdfast_e2e::redis_nodes::primary(&world, "cache", "", 0).unwrap();
    let mut node = connect(&primary.ip, "", Duration::from_secs(10)).unwrap();
    redis::cmd("SET").arg("k").arg("v").exec(&mut node).unwrap();
    assert_eq!(redis::cmd("WAIT").arg(1).arg(5000).query::<u8>(&mut node).unwrap(), 1);
    let mut control =
        holdfast_e2e::redis_nodes::connect_to(&primary.ip, 16380, "", DELIVERY).unwrap();
    let refusal = redis::cmd("HOLDFAST").arg("STATE").exec(&mut control).unwrap_err();
    assert_eq!(refusal.code(), Some("NOAUTH"));
    let context = std::env::var("HOLDFAST_E2E_CONTEXT").unwrap();
    let status = ["--context", &context, "-n", &world.namespace, "status", "cache"];
    assert!(run(&program("kubectl-holdfast"), &status, None).contains("no password"));
    world.end();
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn passwords_come_from_files_that_the_operator_does_not_read() {
    let world = World::new("password-files");
    world.apply(&secret("files", &[("password", "marked-file"), ("app", "marked-app\n")])).unwrap();
    world.create("cache", "shards: 1");
    let generated = world.password("cache");
    let load = Load::start(&world, "cache", 1);
    let volumes = json!({
        "volumes": [{"name": "files", "secret": {"secretName": "files"}}],
        "volumeMounts": [{"name": "files", "mountPath": "/mnt/files"}],
    });
    let auth = json!({
        "defaultUser": {"passwordFile": "/mnt/files/password"},
        "users": [{"name": "app", "passwordFiles": ["/mnt/files/app"]}],
    });
    world.edit("cache", json!({"podTemplate": volumes, "auth": auth}));
    world.wait("the switch is complete", WAIT_MAX, || {
        assert_none_rejects(&world, &generated);
        world.is_ready("cache").then_some(())
    });
    wait_applied(&world, "CredentialsApplied", DELIVERY);
    for (user, password) in [("default", "marked-file"), ("app", "marked-app")] {
        world.wait(user, DELIVERY, || all_accept(&world, user, password));
    }
    load.finish(&world, "cache", &[]).assert_kept();
    world.end();
}
