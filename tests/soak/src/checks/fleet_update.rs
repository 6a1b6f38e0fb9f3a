//! A fleet update, with a change of leader, while an episode's load still runs.

use serde_json::json;

use super::{Check, Verdict, eventually};
use crate::cluster::{Cluster, condition, items};
use crate::edits::{Effect, replicas};
use crate::plan::{Episode, Step};

const OLD_IMAGE: &str = "holdfast/node:0.0.1";

/// Only after an episode whose guarantee allows for replaced pods. Returns whether it ran.
pub(crate) fn run(cluster: &Cluster<'_>, episode: &Episode) -> Verdict<bool> {
    let (spec, object) = (episode.last_spec(), cluster.object());
    let is_due = matches!(episode.steps.first(), Some((_, Step::Edit(edit)))
        if matches!(edit.effect, Effect::ReplacesPods));
    let is_left_out = !object["status"]["fleetUpdate"].is_null()
        || condition(&object, "DataLost")["status"] == "True"
        || spec["image"].is_object()
        || replicas(spec) == 1 && spec["durability"]["minCopies"] == 2
        || replicas(spec) == 0;
    if !is_due || is_left_out || !cluster.platform.is_local() {
        return Ok(false);
    }
    let is_in = |states: &[&str]| {
        let update = &cluster.object()["status"]["fleetUpdate"];
        let holds = states.iter().any(|state| update["state"] == *state);
        Check::Recovery.require(holds, || format!("the fleet update is not {states:?}: {update}"))
    };
    // The operator's default is fixed, so the cluster goes back first. A reconcile can undo this.
    eventually(|| {
        let patch = json!({"status": {"nodeImage": OLD_IMAGE}});
        cluster.platform.patch("redisclusters", &format!("{}/status", cluster.name), &patch);
        std::thread::sleep(std::time::Duration::from_millis(500));
        is_in(&["Skipped"])
    })?;
    eventually(|| is_in(&["Updating", "Updated"]))?;
    cluster.platform.restart_operator();
    eventually(|| is_in(&["Updated"]))?;
    let pods = cluster.platform.get("pods", "");
    let is_old = items(&pods["items"]).iter().any(|pod| {
        pod["metadata"]["deletionTimestamp"].is_null()
            && pod["spec"]["containers"][0]["image"] == OLD_IMAGE
    });
    Check::Status.require(!is_old, || "a pod has the old image after the update".to_owned())?;
    Ok(true)
}
