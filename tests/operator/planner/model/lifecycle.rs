//! Restores, manual edits of StatefulSets, and the patches that undo edits or hibernate a shard.

use std::rc::Rc;

use holdfast::plan::{SetChange, SetPatch};
use serde_json::{Value, json};

use super::World;

fn entry(manager: &str, operation: &str, spec: Value) -> Value {
    json!({"manager": manager, "operation": operation, "fieldsV1": {"f:spec": spec}})
}

impl World {
    pub(super) fn patch_set(&mut self, patch: &SetPatch) -> Result<(), String> {
        let set = self.sets.get_mut(&patch.name).filter(|set| set.uid == patch.uid);
        let set = set.ok_or("no such set")?;
        match &patch.change {
            SetChange::Reclaim { version, .. } if *version != set.state.version => {
                return Err("the set has changed".into());
            }
            SetChange::Reclaim { managers, replace, .. } => {
                let applied = &patch.body()["metadata"]["annotations"]["holdfast.dev/applied"];
                applied.as_str().unwrap().clone_into(&mut set.hash);
                set.state.managers.clone_from(managers);
                // The next apply owns the whole template again.
                set.state.managers[0]["fieldsV1"]["f:spec"] = json!({"f:template": {}});
                set.state.replace.clone_from(replace);
                set.state.version.push('+');
            }
            SetChange::ForgetEdits => set.state.replace.clear(),
            SetChange::Hibernated(mode) => set.state.hibernated.clone_from(mode),
            SetChange::Scale(pods) => {
                set.replicas = *pods;
                let shard = set.shard;
                self.check_stop(shard, *pods);
            }
        }
        Ok(())
    }

    /// A primary that stops may be succeeded by a replica that lacks its last writes.
    fn check_stop(&mut self, shard: u16, pods: u16) {
        let of_shard = || self.pods.values().filter(|pod| pod.shard == shard);
        for id in of_shard().filter(|pod| pod.ordinal >= pods).filter_map(|pod| pod.node) {
            let node = &self.nodes[&id];
            // After a switchover, the former primary keeps its claim until the next tick.
            let is_succeeded = self.nodes.values().any(|other| {
                other.alive
                    && other.config_epoch > node.config_epoch
                    && node.slots.is_subset(&other.slots)
            });
            let is_primary = !node.slots.is_empty() && !is_succeeded;
            if !node.jobs.is_empty() || is_primary && of_shard().count() > 1 {
                self.violations.push(format!("{} stops during a migration or too early", node.pod));
            }
        }
    }

    /// `SET restart`, `SET image TAG` or `SET scale PODS`, as kubectl would do it.
    pub(crate) fn edit_set(&mut self, command: &str) {
        let args: Vec<&str> = command.split(' ').collect();
        let set = self.sets.get_mut(args[0]).unwrap();
        let template = Rc::make_mut(&mut set.template);
        let fields = match args[1..] {
            ["scale", pods] => {
                set.replicas = pods.parse().unwrap();
                json!({"f:replicas": {}})
            }
            ["image", tag] => {
                template["spec"]["containers"][0]["image"] = json!(format!("holdfast/node:{tag}"));
                template["edit"] = json!(tag);
                json!({"f:template": {"f:spec": {}}})
            }
            ["restart"] => {
                template["edit"] = json!("restart");
                let annotations = json!({"f:kubectl.kubernetes.io/restartedAt": {}});
                json!({"f:template": {"f:metadata": {"f:annotations": annotations}}})
            }
            _ => panic!("no such edit: {command}"),
        };
        let own = entry("holdfast", "Apply", json!({"f:template": {}}));
        set.state.managers = vec![own, entry("kubectl", "Update", fields)];
        set.state.version.push('+');
    }

    /// The pods run on their old volumes for the old cluster, and the object is new.
    pub(crate) fn restore(&mut self, with_sets: bool) {
        self.replace_object();
        self.pods.values_mut().for_each(|pod| pod.created_at_ms = 0);
        for live in self.objects.values_mut() {
            live["metadata"]["ownerReferences"].take();
        }
        // The model removes pods that have no StatefulSet. One that was never applied is the same
        // to the planner as none.
        for set in self.sets.values_mut() {
            set.has_owner = false;
            if with_sets {
                let fields = json!({"f:spec": {"f:template": {}}});
                set.state.managers = vec![json!({"manager": "velero", "fieldsV1": fields})];
            } else {
                set.hash.clear();
            }
        }
    }
}
