//! Pod settings roll out under load and stay `restricted`. Object settings restart nothing. A
//! namespace's users can see and edit clusters through the built-in roles.

use holdfast_e2e::world::{WAIT_MAX, manifest};
use holdfast_e2e::{Load, World};
use serde_json::{Value, json};

fn get(world: &World, object: &str) -> Value {
    world.kubectl(&["get", object, "-o=json"]).parse().unwrap()
}

fn pod_template(image: &Value) -> Value {
    let mounts = json!([{"name": "scratch", "mountPath": "/scratch", "readOnly": false}]);
    json!({
        "env": [{"name": "WHERE", "value": "$(POD_NAME)"}, {"name": "EMPTY", "value": ""}],
        "envFrom": [{"configMapRef": {"name": "extra"}}],
        "volumes": [{"name": "scratch", "emptyDir": {"sizeLimit": "0.5Gi"}}],
        "volumeMounts": mounts,
        "initContainers": [{"name": "first", "image": image, "args": ["--version"],
            "volumeMounts": mounts, "resources": {"requests": {"cpu": 0.01}}}],
        "securityContext": {"supplementalGroups": [7]},
        "serviceAccountName": "own",
        "terminationGracePeriodSeconds": 90,
        "readinessProbe": {"periodSeconds": 1, "initialDelaySeconds": 0},
    })
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn pod_settings_roll_out_under_load() {
    let world = World::new("pod-settings");
    let restricted = "pod-security.kubernetes.io/enforce=restricted";
    world.kubectl(&["label", "namespace", &world.namespace, restricted]);
    world.kubectl(&["create", "serviceaccount", "own"]);
    world.kubectl(&["create", "configmap", "extra", "--from-literal=A=b"]);
    let refused = world.apply(&manifest("cache", "shards: 1\nresources: {limits: {cpu: true}}"));
    assert!(refused.unwrap_err().contains("spec.resources.limits.cpu"));
    world.create("cache", "shards: 1\nresources: {requests: {cpu: 0.05}}");
    let load = Load::start(&world, "cache", 1);
    let image = &world.object("cache").unwrap()["status"]["nodeImage"];
    world.change("cache", json!({"podTemplate": pod_template(image)}));
    load.finish(&world, "cache", &[]).assert_unharmed();
    for pod in world.pods("cache") {
        let pod = get(&world, &format!("pod/{}", pod.name));
        let (spec, node) = (&pod["spec"], &pod["spec"]["containers"][0]);
        assert_eq!(node["resources"]["requests"]["cpu"], "50m");
        assert_eq!(node["envFrom"][0]["configMapRef"]["name"], "extra");
        assert!(spec["serviceAccountName"] == "own" && spec["terminationGracePeriodSeconds"] == 90);
        assert_eq!(pod["status"]["initContainerStatuses"][0]["state"]["terminated"]["exitCode"], 0);
        let evictable = "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes";
        assert_eq!(pod["metadata"]["annotations"][evictable], "data,scratch");
    }
    let over_the_data = json!([{"name": "scratch", "mountPath": "/data"}]);
    world.edit("cache", json!({"podTemplate": {"volumeMounts": over_the_data}}));
    world.wait("the status names the field", WAIT_MAX, || {
        world.condition("cache", "Ready").contains("volumeMounts[0].mountPath").then_some(())
    });
    world.end();
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn object_settings_come_and_go_without_a_restart() {
    let world = World::new("object-settings");
    world.create("cache", "shards: 1\nreplicasPerShard: 0\nstorage: {size: 1Gi}");
    let pods = world.pods("cache");
    for (value, kind) in [(json!("shop"), "NodePort"), (Value::Null, "ClusterIP")] {
        let extra = json!({"labels": {"team": value}, "annotations": {"example.org/team": value}});
        let mut service = extra.clone();
        service["type"] = json!(kind);
        let networking = json!({"service": service, "headlessService": extra});
        let spec = json!({"networking": networking, "statefulSet": extra, "storage": extra});
        world.change("cache", spec);
        for object in ["svc/cache", "svc/cache-nodes", "sts/cache-0", "pvc/data-cache-0-0"] {
            let metadata = &get(&world, object)["metadata"];
            assert_eq!(metadata["labels"]["team"], value, "{object}");
            assert_eq!(metadata["annotations"]["example.org/team"], value, "{object}");
        }
        assert_eq!(get(&world, "svc/cache")["spec"]["type"], kind);
    }
    assert_eq!(world.pods("cache"), pods);
    world.end();
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT)"]
fn the_built_in_roles_cover_clusters() {
    let world = World::new("roles");
    world.create("cache", "shards: 1\nreplicasPerShard: 0");
    for role in ["view", "edit", "admin"] {
        let (kind, user) = (format!("--clusterrole={role}"), format!("--user={role}"));
        world.kubectl(&["create", "rolebinding", role, &kind, &user]);
        let user = format!("--as={role}");
        assert!(world.kubectl(&["get", "rdc", &user]).contains("cache"));
        for edit in [["scale", "rdc/cache", "--replicas=1"], ["annotate", "rdc/cache", "a-"]] {
            world.kubectl(&["annotate", "rdc/cache", "a=b", "--overwrite"]);
            let done = world.try_kubectl(&[&edit[..], &[&*user]].concat());
            assert_eq!(done.status.success(), role != "view", "{role}: {done:?}");
        }
    }
    world.end();
}
