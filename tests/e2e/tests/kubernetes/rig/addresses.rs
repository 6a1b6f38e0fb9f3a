//! A cluster forms again when DNS returns its pods' old addresses, and when another cluster has
//! taken those addresses.

use std::net::ToSocketAddrs;
use std::time::Instant;

use holdfast_e2e::redis_nodes::keys_on_primaries;
use holdfast_e2e::rig::on_nodes;
use holdfast_e2e::world::{DURABLE, WAIT_MAX};
use holdfast_e2e::{Load, Pod, World};
use serde_json::json;

/// Blocks updates to EndpointSlices, so DNS answers stay stale for longer than in any cache.
#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn the_cluster_forms_again_while_dns_returns_the_old_addresses() {
    let world = World::on_rig("old-dns");
    world.create("cache", DURABLE);
    let (name, password) = (&world.namespace, world.password("cache"));
    let is_reported = |pod: &Pod| {
        let host = format!("{}.cache-nodes.{name}.svc.cluster.local:6379", pod.name);
        host.to_socket_addrs().is_ok_and(|mut all| all.any(|at| at.ip().to_string() == pod.ip))
    };
    let before = world.pods("cache");
    world.wait("DNS knows all pods", WAIT_MAX, || before.iter().all(is_reported).then_some(()));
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
    world.wait("DNS stands still", WAIT_MAX, || {
        let edit = ["label", "endpointslices", "--all", "--dry-run=server", "a=b"];
        (!world.try_kubectl(&edit).status.success()).then_some(())
    });
    let began = Instant::now();
    world.replace_all_pods(&["cache"]);
    world.wait_whole("cache", &password);
    println!("whole after {:.1?} with old answers", began.elapsed());
    world.change("cache", json!({"shards": 4}));
    assert!(before.iter().all(is_reported) && !world.pods("cache").iter().any(is_reported));
    world.kubectl(&["delete", &kinds.join(","), name]);
    load.finish(&world, "cache", &[]).assert_kept();
    world.end();
}

#[test]
#[ignore = "needs tests/rig (HOLDFAST_E2E_CONTEXT)"]
fn two_clusters_that_get_each_other_s_addresses_stay_apart() {
    let world = World::on_rig("neighbours");
    // Makes the CNI allocate from the first free address again.
    let reuse = || {
        let marks = on_nodes("lib/cni/networks/*/last_reserved_ip.0");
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
