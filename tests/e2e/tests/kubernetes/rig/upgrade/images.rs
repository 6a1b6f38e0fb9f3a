//! The images that the pods of a cluster run: its nodes, arbiters, gateways and agents.

use holdfast_e2e::World;
use holdfast_e2e::api::API;
use holdfast_e2e::world::WAIT_MAX;
use serde_json::Value;

pub(super) fn of(world: &World, cluster: &str) -> Vec<String> {
    let selector = format!("labelSelector=holdfast.dev/cluster%3D{cluster}");
    let pods = API.get(&format!("/api/v1/namespaces/{}/pods?{selector}", world.namespace));
    let image = |pod: &Value| pod["spec"]["containers"][0]["image"].as_str().unwrap().to_owned();
    pods.unwrap()["items"].as_array().unwrap().iter().map(image).collect()
}

pub(super) fn assert_all(world: &World, cluster: &str, tag: &str) {
    let images = of(world, cluster);
    assert!(images.iter().all(|image| image.ends_with(&format!(":{tag}"))), "{images:?}");
}

/// Waits until the cluster is Ready with so many pods, which all have the tag.
pub(super) fn wait_for(world: &World, cluster: &str, pods: usize, tag: &str) {
    world.wait(&format!("all pods of {cluster} run {tag}"), WAIT_MAX, || {
        let images = of(world, cluster);
        let is_updated = images.iter().all(|image| image.ends_with(&format!(":{tag}")));
        (is_updated && images.len() == pods && world.is_ready(cluster)).then_some(())
    });
}
