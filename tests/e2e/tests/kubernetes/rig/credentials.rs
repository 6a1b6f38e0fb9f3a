//! A certificate, a password and users change under load. No pod restarts, no client is refused,
//! and replicas stay with their primaries.

use std::path::Path;
use std::time::Duration;

use holdfast_e2e::secrets::{Authority, secret};
use holdfast_e2e::world::run;
use holdfast_e2e::{Load, World, program};

/// The kubelet updates a mounted Secret within its sync period plus its cache TTL.
const SECRET_TIMEOUT: Duration = Duration::from_secs(240);

/// Sends one command over TLS. An error reply is returned like any other.
fn ask(ca: &Path, ip: &str, login: &[&str], args: &[&str]) -> String {
    let ca = ca.to_str().unwrap();
    let mut all = vec!["-c", "--tls", "--cacert", ca, "-h", ip, "-p", "6380", "--no-auth-warning"];
    all.extend_from_slice(login);
    all.extend_from_slice(args);
    run("redis-cli", &all, None).trim().to_owned()
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn certificate_password_and_users_change_without_a_restart() {
    let world = World::on_rig("secrets");
    let authority = Authority::generate();
    let names = vec![format!("*.cache-nodes.{}.svc.cluster.local", world.namespace)];
    world.apply(&authority.secret("certificate", names.clone())).unwrap();
    // This test's client runs outside Kubernetes, where pod names do not resolve.
    let spec = "shards: 3\ntls: {secretName: certificate, plaintextPort: true}\n\
                networking: {endpointType: ip}";
    world.create("cache", spec);
    let (pods, first) = (world.pods("cache"), world.password("cache"));
    let ask = |ip: &str, login: &[&str], args: &[&str]| ask(authority.file.path(), ip, login, args);
    let old = ["-a", first.as_str()];
    assert_eq!(ask(&pods[0].ip, &old, &["SET", "k", "v"]), "OK");
    let load = Load::start(&world, "cache", 3);
    let serial = || world.object("cache").unwrap()["status"]["certificate"]["serial"].clone();
    let first_serial = serial();

    world.apply(&authority.secret("certificate", names.clone())).unwrap();
    world.apply(&secret("cache-default-user", &[("password", "marked-second")])).unwrap();
    world.apply(&secret("app", &[("password", "marked-app")])).unwrap();
    let users = r#"{"spec":{"auth":{"users":[{"name":"app","rules":"+@read ~*",
        "passwordSecretRefs":[{"name":"app"}]}]}}}"#;
    world.kubectl(&["patch", "rediscluster", "cache", "--type", "merge", "-p", users]);

    let new = ["-a", "marked-second"];
    for pod in &pods {
        world.wait(&format!("{} takes the new password", pod.name), SECRET_TIMEOUT, || {
            // The old password stays valid until long after every pod has the new one.
            assert_eq!(ask(&pod.ip, &old, &["PING"]), "PONG", "{}", pod.name);
            (ask(&pod.ip, &new, &["PING"]) == "PONG").then_some(())
        });
        // Replicas must reconnect even while only some pods have the new password.
        let cut = ask(&pod.ip, &new, &["CLIENT", "KILL", "TYPE", "replica"]);
        world.wait(&format!("{} has its replica again", pod.name), SECRET_TIMEOUT, || {
            let info = ask(&pod.ip, &new, &["INFO", "replication"]);
            (cut == "0" || info.contains("state=online")).then_some(())
        });
        world.wait(&format!("{} shows the new certificate", pod.name), SECRET_TIMEOUT, || {
            let info = ask(&pod.ip, &new, &["INFO", "server"]);
            let revision = info.lines().find_map(|line| line.trim().strip_prefix("tls_revision:"));
            revision.is_some_and(|revision| revision != "1").then_some(())
        });
    }
    world.wait("every node has the users", SECRET_TIMEOUT, || {
        let object = world.object("cache")?;
        let conditions = object.pointer("/status/conditions")?.as_array()?.clone();
        let applied = conditions.iter().find(|found| found["type"] == "CredentialsApplied")?;
        (applied["status"] == "True" && applied["observedGeneration"] == 2).then_some(())
    });
    world.wait("the status names the new certificate", SECRET_TIMEOUT, || {
        (serial() != first_serial).then_some(())
    });
    let verify = format!(
        "REDISCLI_AUTH=marked-second {} verify --user default --tls --cacert {} --address {}:6380",
        program("kubectl-holdfast"),
        authority.file.path().display(),
        format_args!("cache-0-0.cache-nodes.{}.svc.cluster.local", world.namespace),
    );
    println!("{}", run("sh", &["-c", &verify], None));
    let app = ["--user", "app", "--pass", "marked-app"];
    assert_eq!(ask(&pods[0].ip, &app, &["GET", "k"]), "v");
    assert!(ask(&pods[0].ip, &app, &["SET", "k", "w"]).starts_with("NOPERM"));
    world.wait_ready("cache", Duration::from_secs(30));
    for (pod, before) in world.pods("cache").iter().zip(&pods) {
        assert_eq!(pod.uid, before.uid, "{} was replaced", pod.name);
        assert_eq!(world.restarts_of(&pod.name), 0, "{}", pod.name);
    }
    load.finish(&world, "cache", &[]).assert_unharmed();
    world.end();
}
