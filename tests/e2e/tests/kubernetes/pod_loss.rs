//! Promise: all pods deleted at once come back as the same cluster, with new addresses and with
//! every key that their volumes hold; also where DNS tells the old addresses, and where these are
//! another cluster's now.

use std::net::ToSocketAddrs;
use std::time::Instant;

use holdfast_e2e::redis_nodes::keys_on_primaries;
use holdfast_e2e::world::{DURABLE, PATIENCE, on_machines};
use holdfast_e2e::{Load, Pod, World, rounds, summary};
use serde_json::json;

#[test]
fn all_pods_deleted_at_once_form_the_same_cluster_again() {
    let Some(world) = World::new("all-pods") else { return };
    world.create("cache", DURABLE);
    let cluster_id = || world.object("cache").unwrap()["status"]["clusterId"].clone();
    let (password, first_id) = (world.password("cache"), cluster_id());
    let load = Load::start(&world, "cache", 3);
    let once = |_| {
        world.replace_all_pods(&["cache"]);
        let all_run = Instant::now();
        world.wait_whole("cache", &password);
        all_run.elapsed()
    };
    let times: Vec<_> = (0..rounds(1, 20)).map(once).collect();
    println!("Ready after the last pod ran: {}", summary(&times));
    assert_eq!(cluster_id(), first_id);
    // Nobody introduces them now: they look each other up by their names.
    world.edit("cache", json!({"paused": true}));
    world.kubectl(&["wait", "rediscluster/cache", "--for=condition=Paused"]);
    world.replace_all_pods(&["cache"]);
    let all_run = Instant::now();
    world.wait("the nodes serve by themselves", PATIENCE, || {
        let are_ready = world.pods("cache").iter().all(|pod| pod.ready);
        (are_ready && load.has_written_since(all_run)).then_some(())
    });
    println!("without the operator: {:.1?}", all_run.elapsed());
    load.finish(&world, "cache", &[]).assert_kept();
    world.end();
}

/// What DNS is made from cannot be changed, so its answers grow older than any cache's.
#[test]
fn the_cluster_forms_again_while_dns_tells_the_old_addresses() {
    let Some(world) = World::new("old-dns") else { return };
    world.create("cache", DURABLE);
    let (name, password) = (&world.namespace, world.password("cache"));
    let is_told = |pod: &Pod| {
        let host = format!("{}.cache-nodes.{name}.svc.cluster.local:6379", pod.name);
        host.to_socket_addrs().is_ok_and(|mut all| all.any(|at| at.ip().to_string() == pod.ip))
    };
    let before = world.pods("cache");
    world.wait("DNS knows all pods", PATIENCE, || before.iter().all(is_told).then_some(()));
    let policy = json!({
        "matchConstraints": {"resourceRules": [{"apiGroups": ["discovery.k8s.io"],
            "apiVersions": ["*"], "operations": ["*"], "resources": ["endpointslices"]}]},
        "validations": [{"expression": format!("request.namespace != '{name}'")}],
    });
    let binding = json!({"policyName": name, "validationActions": ["Deny"]});
    let kinds = ["ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding"];
    for (kind, spec) in kinds.into_iter().zip([policy, binding]) {
        let object = json!({"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind,
            "metadata": {"name": name}, "spec": spec});
        world.apply(&object.to_string()).unwrap();
    }
    let load = Load::start(&world, "cache", 3);
    world.wait("DNS stands still", PATIENCE, || {
        let edit = ["label", "endpointslices", "--all", "--dry-run=server", "a=b"];
        (!world.try_kubectl(&edit).status.success()).then_some(())
    });
    let began = Instant::now();
    world.replace_all_pods(&["cache"]);
    world.wait_whole("cache", &password);
    println!("whole after {:.1?} with old answers", began.elapsed());
    world.change("cache", json!({"shards": 4}));
    assert!(before.iter().all(is_told) && !world.pods("cache").iter().any(is_told));
    world.kubectl(&["delete", &kinds.join(","), name]);
    load.finish(&world, "cache", &[]).assert_kept();
    world.end();
}

#[test]
fn two_clusters_that_get_each_other_s_addresses_stay_apart() {
    let Some(world) = World::new("neighbours") else { return };
    // Addresses are given out from the first free one again.
    let reuse = || {
        let marks = on_machines("lib/cni/networks/*/last_reserved_ip.0");
        marks.iter().for_each(|mark| std::fs::remove_file(mark).unwrap());
    };
    reuse();
    let names = ["left", "right"];
    let loads = names.map(|name| {
        world.create(name, DURABLE);
        (name, world.password(name), Load::start(&world, name, 3))
    });
    let mut swapped = 0;
    for _ in 0..10 {
        let before = world.pods("left");
        reuse();
        world.kubectl(&["delete", "pods", "--all"]);
        loads.iter().for_each(|(name, password, _)| world.wait_whole(name, password));
        let was_left = |pod: &&Pod| before.iter().any(|old| old.ip == pod.ip);
        swapped = world.pods("right").iter().filter(was_left).count();
        if swapped > 0 {
            break;
        }
    }
    assert!(swapped > 0, "no address has changed sides");
    println!("{swapped} pods have an address of the other cluster's");
    for (name, password, load) in loads {
        load.finish(&world, name, &[]).assert_kept();
        assert_eq!(keys_on_primaries(&world, name, &password).len(), 3);
    }
    world.end();
}
