//! A RedisUser whose password changes in every episode is never refused.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::json;

use super::{Check, Verdict, eventually};
use crate::client::Connection;
use crate::cluster::{Cluster, NAME, Pod, condition, manifest};

pub(crate) fn create(cluster: &Cluster<'_>) {
    cluster.patch(&json!({"spec": {"auth": {"redisUsers": {"enabled": true}}}}));
    let spec = json!({"cluster": NAME, "rules": "+ping", "rotation": {"overlapSeconds": 30}});
    cluster.platform.create("redisusers", &manifest("RedisUser", "team", &spec));
}

pub(crate) fn rotate(cluster: &Cluster<'_>, request: usize) {
    let patch = json!({"spec": {"rotation": {"request": request}}});
    cluster.platform.patch("redisusers", "team", &patch);
}

/// The reply to the password in the Secret, if the pod answers.
fn log_in(cluster: &Cluster<'_>, pod: &Pod) -> Option<String> {
    let mut connection = Connection::as_application(cluster.platform, pod)?;
    let secret = cluster.platform.get("secrets", "team-redis-user");
    let password = BASE64_STANDARD.decode(secret["data"]["password"].as_str()?).unwrap();
    Some(connection.text(&format!("AUTH team {}", password.escape_ascii())))
}

pub(crate) fn watch(cluster: &Cluster<'_>, is_over: &AtomicBool) -> Verdict {
    while !is_over.load(Relaxed) {
        for pod in cluster.pods().iter().filter(|pod| pod.has_data()) {
            let is_refused = log_in(cluster, pod).is_some_and(|reply| reply.contains("WRONGPASS"));
            Check::State.require(!is_refused, || format!("{} refuses the RedisUser", pod.name))?;
        }
        std::thread::sleep(Duration::from_secs(1));
    }
    Ok(())
}

pub(crate) fn has_rotated(cluster: &Cluster<'_>, request: usize) -> Verdict {
    eventually(|| {
        let user = cluster.platform.get("redisusers", "team");
        let accepts = |pod| log_in(cluster, pod).is_some_and(|reply| reply == "OK");
        let pods = cluster.refresh();
        let is_done = condition(&user, "Ready")["status"] == "True"
            && user["status"]["rotationRequest"] == request
            && pods.iter().filter(|pod| pod.has_data()).all(accepts);
        Check::State.require(is_done, || format!("the RedisUser has {}", user["status"]))
    })
}
