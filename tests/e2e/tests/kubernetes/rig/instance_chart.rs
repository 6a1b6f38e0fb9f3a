//! An application's chart brings its cluster and its user in one command. Its client is never
//! refused through a rotation, a failover and a scale-out, and the data outlives the release.

use holdfast_e2e::redis_nodes::{keys_on_primaries, primary};
use holdfast_e2e::world::{WAIT_MAX, run};
use holdfast_e2e::{World, address, in_repository};

const CLUSTER: &str = "shop-cache";

/// Assembles the chart in the folder `$1`, and loads the client's image.
const PREPARE: &str = r#"cd "$0"
    cp -r tests/e2e/shop "$1"
    mkdir "$1/shop/charts"
    cp -r charts/holdfast-instance "$1/shop/charts"
    files=$(for name in bash sleep timeout redis-cli; do
      echo "$(type -P $name)=/bin/$name"
      tests/rig/libraries "$(type -P $name)"
    done | sort -u)
    tests/rig/image holdfast/shell:test "$1/shell.tar" $files
    tests/rig/load "$1/shell.tar""#;

/// Waits for 50 more writes, and checks the client's whole log.
fn assert_client_writes(world: &World, when: &str) {
    let writes = || {
        let log = world.kubectl(&["logs", "client"]);
        let is_refusal =
            |line: &&str| ["AUTH", "WRONGPASS", "NOPERM"].iter().any(|it| line.contains(it));
        assert_eq!(log.lines().find(is_refusal), None, "{when}");
        log.lines().filter(|line| *line == "OK").count()
    };
    let before = writes();
    let what = format!("the client writes {when}");
    let count = world.wait(&what, WAIT_MAX, || Some(writes()).filter(|now| *now >= before + 50));
    println!("{count} logins and writes {when}");
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn an_application_installs_in_one_command_and_no_login_is_refused() {
    let (world, folder) = (World::on_rig("instance"), tempfile::tempdir().unwrap());
    run("bash", &["-ec", PREPARE, &in_repository(""), folder.path().to_str().unwrap()], None);
    let chart = format!("{}/shop", folder.path().display());
    let helm = |program, args: &[&str]| {
        run(program, &[args, &["--wait", "--namespace", &world.namespace]].concat(), None)
    };
    let user_password = || {
        let template = "-o=go-template={{.data.password | base64decode}}";
        world.kubectl(&["get", "secret", "shop-cache-orders-redis-user", template])
    };
    helm("helm4", &["install", "shop", &chart]);
    assert!(world.is_ready(CLUSTER), "Helm 4 waits for the cluster");
    assert_client_writes(&world, "after the installation");

    let (first, admin) = (user_password(), world.password(CLUSTER));
    let upgrade = ["upgrade", "shop", &chart, "--set=cache.users.orders.rotation.request=1"];
    helm("helm4", &upgrade);
    world.wait("the password changes", WAIT_MAX, || (user_password() != first).then_some(()));

    let victim = world.wait("a primary", WAIT_MAX, || primary(&world, CLUSTER, &admin, 0));
    world.do_to_pod("cut", &victim.name);
    world.wait("a replica is promoted", WAIT_MAX, || {
        primary(&world, CLUSTER, &admin, 0).filter(|pod| pod.name != victim.name)
    });
    world.do_to_pod("heal", &victim.name);
    world.wait_whole(CLUSTER, &admin);
    assert_client_writes(&world, "after the failover");

    world.kubectl(&["scale", "rediscluster", CLUSTER, "--replicas=4"]);
    world.wait_ready(CLUSTER, WAIT_MAX);
    helm("helm4", &upgrade);
    assert_eq!(world.object(CLUSTER).unwrap()["spec"]["shards"], 4, "an upgrade keeps the count");
    assert_client_writes(&world, "after the scale-out");

    for pod in world.pods(CLUSTER) {
        let url = format!("redis://orders:{first}@{}", address(&pod.ip, 6379));
        world.wait("the first password expires", 2 * WAIT_MAX, || {
            let error = redis::Client::open(url.as_str()).unwrap().get_connection().err()?;
            (error.kind() == redis::ErrorKind::AuthenticationFailed).then_some(())
        });
    }
    assert_client_writes(&world, "after the overlap");

    let before = keys_on_primaries(&world, CLUSTER, &admin);
    helm("helm4", &["uninstall", "shop"]);
    world.wait("the pods are gone", WAIT_MAX, || world.pods(CLUSTER).is_empty().then_some(()));
    helm("helm", &["install", "shop", &chart, "--set=cache.spec.shards=4"]);
    world.wait_ready(CLUSTER, WAIT_MAX);
    let after = keys_on_primaries(&world, CLUSTER, &world.password(CLUSTER));
    assert!(before.len() >= 200 && before.keys().all(|key| after.contains_key(key)));
    assert_client_writes(&world, "after a new installation");
    world.end();
}
