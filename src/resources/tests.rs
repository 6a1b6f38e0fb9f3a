//! Tests of the properties of rendered objects.

use super::*;
use crate::api::{RedisCluster, SecretKey};
use crate::validate::{Defaults, validate};

pub(crate) fn cluster(spec: Value) -> ValidatedCluster {
    let object: RedisCluster = serde_json::from_value(json!({
        "apiVersion": "holdfast.dev/v1alpha1",
        "kind": "RedisCluster",
        "metadata": {"name": "cache", "namespace": "shop", "uid": "1f6e7a1c-8f0e-4a63-9d2f-2f4a3c5b6d7e"},
        "spec": spec,
    }))
    .unwrap();
    let defaults = Defaults {
        node_repository: "holdfast/node".into(),
        node_tag: "0.1.0".into(),
        operator_namespace: Some("ops".into()),
        has_dns: true,
        for_new_clusters: crate::api::CreationDefaults::default(),
    };
    validate(&object, &defaults).unwrap()
}

fn stateful_set_of(spec: Value) -> Value {
    let cluster = cluster(spec);
    stateful_set(&cluster, cluster.new_cluster_id, 0, 2).manifest
}

#[test]
fn the_same_spec_renders_the_same_bytes() {
    let spec = json!({"shards": 3, "storage": {"size": "1Gi"}});
    let (one, two) = (cluster(spec.clone()), cluster(spec));
    let shards = BTreeMap::from([(0, 2), (1, 2), (2, 2)]);
    let render = |cluster| foundations(cluster, one.new_cluster_id, &shards);
    assert_eq!(render(&one), render(&two));
    assert_eq!(revision(&one, one.new_cluster_id), revision(&two, two.new_cluster_id));
}

/// Existing clusters have pods of this revision, and any change to the rendering restarts them all.
/// Put changes behind a new `TEMPLATE_VERSION`. Each cluster's is in `status.templateVersion`.
#[test]
fn the_templates_of_the_first_version_stay_as_they_are() {
    let sidecar = json!({
        "name": "beside", "image": "other:1", "command": ["a"], "args": ["b"], "env": {"C": "d"},
        "resources": {"limits": {"memory": "16Mi"}}, "readsData": true,
    });
    let near = json!({"topologyKey": "rack", "labelSelector": {"matchLabels": {"app": "shop"}}});
    let everything = json!({
        "shards": 3,
        "image": {"repository": "own/node", "tag": "2",
            "pullPolicy": "Always", "pullSecrets": ["a"]},
        "resources": {"requests": {"cpu": "100m"}, "limits": {"cpu": 2, "memory": "1Gi"}},
        "maxMemory": "auto",
        "storage": {"size": "1Gi", "storageClassName": "fast"},
        "persistence": {"mode": "snapshot"},
        "config": {"tcp-backlog": 1024},
        "auth": {"defaultUser": {"secretRef": {"name": "own", "key": "word"}}},
        "tls": {"secretName": "own-tls", "plaintextPort": true},
        "networking": {"clusterDomain": "own.local", "external": {"type": "NodePort"}},
        "scheduling": {
            "nodeSelector": {"a": "b"},
            "tolerations": [{"operator": "Exists"}],
            "priorityClassName": "high",
            "affinity": {"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [near]}},
            "topologySpreadConstraints":
                [{"maxSkew": 2, "topologyKey": "rack", "whenUnsatisfiable": "ScheduleAnyway"}],
        },
        "podTemplate": {"labels": {"a": "b"}, "annotations": {"c": "d"}, "sidecars": [sidecar]},
    });
    let issued = json!({
        "shards": 3, "tls": {"issuerRef": {"name": "ca"}},
        "auth": {"defaultUser": {"disabled": true}},
    });
    let durable = json!({"shards": 3, "storage": {"size": "1Gi"}});
    let revisions = [json!({"shards": 3}), durable, issued, everything]
        .map(cluster)
        .map(|cluster| revision(&cluster, cluster.new_cluster_id));
    assert_eq!(TEMPLATE_VERSION, 1);
    assert_eq!(
        revisions,
        ["6c5beade572ffcc0", "0f65f63814e8fa57", "c756a4cd5c6e6e08", "2ab1dbcf8288a4ff"]
    );
}

#[test]
fn what_a_process_reads_at_its_start_changes_the_revision_and_nothing_else_does() {
    let revision_of = |spec: Value| {
        let cluster = cluster(spec);
        revision(&cluster, cluster.new_cluster_id)
    };
    let base = revision_of(json!({"shards": 3}));
    for same in [
        json!({"shards": 9}),
        json!({"shards": 3, "replicasPerShard": 3}),
        json!({"shards": 3, "rebalance": {"maxConcurrent": 4, "bandwidthPerSecond": "50Mi"}}),
        json!({"shards": 3, "paused": true}),
        // A running node applies these without a restart.
        json!({"shards": 3, "config": {"maxmemory-policy": "allkeys-lru"}}),
        json!({"shards": 3, "failover": {"nodeTimeoutMs": 3000}}),
        json!({"shards": 3, "maxMemory": "3Gi"}),
        json!({"shards": 3, "networking": {"endpointType": "hostname"}}),
    ] {
        assert_eq!(revision_of(same.clone()), base, "{same}");
    }
    for other in [
        json!({"shards": 3, "image": {"tag": "0.2.0"}}),
        json!({"shards": 3, "tls": {"secretName": "cert"}}),
        json!({"shards": 3, "resources": {"requests": {"cpu": 1}}}),
        json!({"shards": 3, "podTemplate": {"labels": {"team": "shop"}}}),
    ] {
        assert_ne!(revision_of(other.clone()), base, "{other}");
    }
}

#[test]
fn pods_are_restricted_and_carry_no_secret_in_arguments_or_environment() {
    let manifest = stateful_set_of(json!({"shards": 1}));
    let pod = &manifest["spec"]["template"]["spec"];
    let container = &pod["containers"][0];
    assert_eq!(pod["securityContext"]["runAsNonRoot"], true);
    assert_eq!(pod["securityContext"]["seccompProfile"]["type"], "RuntimeDefault");
    assert_eq!(pod["automountServiceAccountToken"], false);
    assert_eq!(container["securityContext"]["readOnlyRootFilesystem"], true);
    assert_eq!(container["securityContext"]["allowPrivilegeEscalation"], false);
    assert_eq!(container["securityContext"]["capabilities"]["drop"], json!(["ALL"]));
    assert!(!container["args"].to_string().contains("pass"));
    assert!(!container["env"].to_string().contains("secret"));
}

#[test]
fn what_runs_beside_the_node_has_no_more_rights_than_it() {
    let manifest = stateful_set_of(json!({"shards": 1, "podTemplate": {
        "labels": {"team": "shop"},
        "annotations": {"sidecar.istio.io/inject": "false"},
        "sidecars": [{"name": "backup", "image": "backup:1", "readsData": true, "env": {"TO": "x"},
            "resources": {"limits": {"memory": "64Mi"}}}],
    }}));
    let template = &manifest["spec"]["template"];
    assert_eq!(template["metadata"]["labels"]["team"], "shop");
    assert_eq!(template["metadata"]["annotations"]["sidecar.istio.io/inject"], "false");
    let [node, beside] = template["spec"]["containers"].as_array().unwrap().as_slice() else {
        unreachable!("{template}")
    };
    assert_eq!(node["securityContext"], beside["securityContext"]);
    assert_eq!(beside["volumeMounts"][0]["readOnly"], true);
    assert_eq!(beside["resources"]["limits"]["memory"], "64Mi");
}

#[test]
fn a_shard_that_is_down_takes_no_other_with_it_unless_that_is_desired() {
    let last_arg = |spec: Value| {
        let cluster = cluster(spec);
        let text = configuration(&cluster, cluster.new_cluster_id);
        let mut said =
            text.lines().filter(|line| line.starts_with("cluster-require-full-coverage"));
        said.next_back().unwrap().to_owned()
    };
    let desired = json!({"shards": 1, "config": {"cluster-require-full-coverage": "yes"}});
    assert_eq!(last_arg(json!({"shards": 1})), "cluster-require-full-coverage no");
    assert_eq!(last_arg(desired), "cluster-require-full-coverage \"yes\"");
}

/// Certificates name no IP addresses, so a redirect to one fails in clients that verify names.
#[test]
fn with_tls_clients_are_sent_to_names_of_the_certificate_unless_they_cannot_look_them_up() {
    let announces_names = |spec: Value| {
        let cluster = cluster(spec);
        let text = configuration(&cluster, cluster.new_cluster_id);
        text.contains("\ncluster-preferred-endpoint-type hostname\n")
    };
    let tls = json!({"secretName": "cert"});
    assert!(!announces_names(json!({"shards": 1})));
    assert!(announces_names(json!({"shards": 1, "tls": tls})));
    for (desired, expected) in [("hostname", true), ("ip", false)] {
        let networking = json!({"endpointType": desired});
        assert_eq!(announces_names(json!({"shards": 1, "networking": networking})), expected);
        let secured = json!({"shards": 1, "networking": networking, "tls": tls});
        assert_eq!(announces_names(secured), expected, "{desired}");
    }
    let pod = &stateful_set_of(json!({"shards": 1}))["spec"]["template"]["spec"];
    let name = "$(POD_NAME).cache-nodes.$(POD_NAMESPACE).svc.cluster.local";
    assert!(pod["containers"][0]["args"].as_array().unwrap().contains(&json!(name)));
}

/// Without its annotation, a load balancer that is meant to be internal would be public.
#[test]
fn annotations_for_outer_services_reach_them_with_the_name_of_their_pod() {
    let cluster = cluster(json!({"shards": 1, "networking": {"external": {
        "type": "LoadBalancer", "annotations": {"dns": "{pod}.example.com", "internal": "true"},
    }}}));
    let objects = foundations(&cluster, cluster.new_cluster_id, &BTreeMap::from([(0, 2)]));
    let service = objects.iter().find(|object| object.name == "cache-0-1-external").unwrap();
    let annotations = &service.manifest["metadata"]["annotations"];
    assert_eq!(annotations["dns"], "cache-0-1.example.com");
    assert_eq!(
        (&annotations["internal"], annotations["holdfast.dev/applied"].is_string()),
        (&json!("true"), true)
    );
}

#[test]
fn nodes_never_change_whom_they_follow_behind_the_operator_s_back() {
    let cluster = cluster(json!({"shards": 1}));
    let text = configuration(&cluster, cluster.new_cluster_id);
    assert!(text.contains("\ncluster-allow-replica-migration no\n"));
}

#[test]
fn a_stateful_set_never_rolls_and_never_deletes_volumes_by_itself() {
    let manifest = stateful_set_of(json!({"shards": 1, "storage": {"size": "1Gi"}}));
    let spec = &manifest["spec"];
    assert_eq!(spec["updateStrategy"]["type"], "OnDelete");
    assert_eq!(spec["podManagementPolicy"], "Parallel");
    let retention = &spec["persistentVolumeClaimRetentionPolicy"];
    assert_eq!(retention, &json!({"whenDeleted": "Retain", "whenScaled": "Retain"}));
    assert_eq!(spec["volumeClaimTemplates"][0]["spec"]["resources"]["requests"]["storage"], "1Gi");
}

#[test]
fn selectors_match_their_pods() {
    let manifest = stateful_set_of(json!({"shards": 1}));
    let selector = &manifest["spec"]["selector"]["matchLabels"];
    assert!(is_within(selector, &manifest["spec"]["template"]["metadata"]["labels"]));
}

#[test]
fn everything_is_owned_by_the_object_so_that_it_goes_with_it() {
    let cluster = cluster(json!({"shards": 2}));
    let mut objects =
        foundations(&cluster, cluster.new_cluster_id, &BTreeMap::from([(0, 2), (1, 2)]));
    objects.push(stateful_set(&cluster, cluster.new_cluster_id, 0, 2));
    objects.push(secret(&cluster, SecretPurpose::Internal, "hidden"));
    for object in objects {
        let owner = &object.manifest["metadata"]["ownerReferences"][0];
        assert_eq!(owner["uid"], cluster.uid.as_str(), "{}", object.name);
        assert_eq!(owner["controller"], true, "{}", object.name);
    }
}

#[test]
fn a_secret_s_hash_does_not_depend_on_the_password() {
    let cluster = cluster(json!({"shards": 1}));
    let one = secret(&cluster, SecretPurpose::DefaultUser, "one");
    assert_eq!(one.hash, secret(&cluster, SecretPurpose::DefaultUser, "two").hash);
    assert_eq!(one.manifest["stringData"]["password"], "one");
}

#[test]
fn tls_alone_leaves_no_port_for_plain_text() {
    let ports = |tls: Value| {
        let cluster = cluster(json!({"shards": 1, "tls": tls}));
        let text = configuration(&cluster, cluster.new_cluster_id);
        let manifest = service::clients(&cluster).manifest;
        let ports: Vec<u64> = manifest["spec"]["ports"]
            .as_array()
            .unwrap()
            .iter()
            .map(|port| port["port"].as_u64().unwrap())
            .collect();
        (text.contains("\nport 0\n"), ports)
    };
    assert_eq!(ports(json!({"secretName": "cert"})), (true, vec![6380]));
    let both = json!({"secretName": "cert", "plaintextPort": true});
    assert_eq!(ports(both), (false, vec![6379, 6380]));
}

#[test]
fn users_are_rendered_with_digests_and_not_without_them() {
    let reference = |name: &str| json!({"name": name, "key": "password"});
    let user = json!({
        "name": "app", "rules": "+@read ~a:*",
        "passwordSecretRefs": [reference("new"), reference("old")],
    });
    let cluster = cluster(json!({"shards": 1, "auth": {"users": [user]}}));
    let key = |name: &str| SecretKey { name: name.into(), key: "password".into() };
    let mut passwords = BTreeMap::from([(key("new"), "1f".repeat(32))]);
    assert_eq!(users_text(&cluster, &passwords), Err(key("old")));
    passwords.insert(key("old"), "2e".repeat(32));
    let (text, revision) = users_text(&cluster, &passwords).unwrap();
    let line = format!("user app on #{} #{} +@read ~a:*", "1f".repeat(32), "2e".repeat(32));
    assert_eq!(text, format!("# revision {revision}\n{line}\n"));
}

#[test]
fn without_replicas_no_eviction_is_allowed() {
    let of = |spec: Value| {
        let cluster = cluster(spec);
        pod_disruption_budget::of_shard(&cluster, 0, 2).manifest["spec"]["maxUnavailable"].clone()
    };
    assert_eq!(of(json!({"shards": 1, "replicasPerShard": 0})), 0);
    assert_eq!(of(json!({"shards": 1, "replicasPerShard": 2})), 1);
}

#[test]
fn pod_names_are_read_back() {
    assert_eq!(parse_pod_name("cache", &pod_name("cache", 12, 3)), Some((12, 3)));
    for other in ["cache-1", "cache-1-x", "cache-01-0", "cachet-1-0", "cache-a-1-0", "x-1-0"] {
        assert_eq!(parse_pod_name("cache", other), None, "{other}");
    }
}

#[test]
fn foreign_additions_do_not_matter_but_changes_do() {
    let desired = json!({"spec": {"ports": [{"port": 6379}]}});
    assert!(is_within(
        &desired,
        &json!({"spec": {"ports": [{"port": 6379, "nodePort": 1}], "x": 1}})
    ));
    assert!(!is_within(&desired, &json!({"spec": {"ports": [{"port": 6380}]}})));
    assert!(is_within(&json!({"a": 1, "labels": {}, "list": []}), &json!({"a": 1})));
    assert!(!is_within(&desired, &json!({"spec": {"ports": [{"port": 6379}, {"port": 1}]}})));
}

/// The allowed peers of each port. No peers means any source.
fn who_may(spec: Value) -> BTreeMap<u64, Value> {
    let Some(policy) = network_policy::network_policy(&cluster(spec)) else {
        return BTreeMap::new();
    };
    let mut peers: BTreeMap<u64, Value> = BTreeMap::new();
    for rule in policy.manifest["spec"]["ingress"].as_array().unwrap() {
        for port in rule["ports"].as_array().unwrap() {
            let allowed = peers.entry(port["port"].as_u64().unwrap()).or_insert(json!([]));
            match (rule["from"].as_array(), allowed.as_array_mut()) {
                (Some(from), Some(allowed)) => allowed.extend(from.iter().cloned()),
                _ => *allowed = Value::Null,
            }
        }
    }
    peers
}

#[test]
fn the_bus_is_for_nodes_and_the_control_port_for_the_operator() {
    let nodes = json!({"podSelector": {"matchLabels": {
        "app.kubernetes.io/name": "holdfast", "holdfast.dev/cluster": "cache",
    }}});
    let operator = json!({
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "ops"}},
        "podSelector": {"matchLabels": {"app.kubernetes.io/component": "operator"}},
    });
    let peers = who_may(json!({"shards": 1}));
    assert_eq!(peers[&16379], json!([nodes]));
    assert_eq!(peers[&16380], json!([operator]));
    assert_eq!((&peers[&6379], &peers[&9121]), (&Value::Null, &Value::Null));

    let shop = json!({"podSelector": {"matchLabels": {"app": "shop"}}});
    let named = json!({"shards": 1, "networking": {"networkPolicy": {"clients": [shop]}}});
    assert_eq!(who_may(named)[&6379], json!([shop, nodes]));

    let none = json!({"shards": 1, "networking": {"networkPolicy": {"enabled": false}}});
    assert!(who_may(none).is_empty());
}

#[test]
fn copies_of_a_shard_are_kept_apart_as_much_as_is_desired() {
    let domains = |spec: Value, when: &str| -> Vec<String> {
        let manifest = stateful_set_of(spec);
        let apart = &manifest["spec"]["template"]["spec"]["affinity"]["podAntiAffinity"];
        let terms = &apart[format!("{when}DuringSchedulingIgnoredDuringExecution")];
        let term = |term: &Value| term.get("podAffinityTerm").unwrap_or(term).clone();
        let key = |of: &Value| term(of)["topologyKey"].as_str().unwrap().to_owned();
        terms.as_array().into_iter().flatten().map(key).collect()
    };
    let (kube_node, zone) = ("kubernetes.io/hostname", "topology.kubernetes.io/zone");
    assert_eq!(domains(json!({"shards": 1}), "preferred"), [kube_node, zone]);
    assert!(domains(json!({"shards": 1}), "required").is_empty());
    let strict = json!({"shards": 1, "scheduling": {"spread": {"node": "Required"}}});
    assert_eq!(domains(strict.clone(), "required"), [kube_node]);
    assert_eq!(domains(strict, "preferred"), [zone]);
}

#[test]
fn a_desired_affinity_counts_beside_the_one_that_keeps_a_shard_apart() {
    let when = "requiredDuringSchedulingIgnoredDuringExecution";
    let set = stateful_set_of(json!({"shards": 1, "scheduling": {
        "spread": {"node": "Required"},
        "affinity": {"podAntiAffinity": {when: [{"topologyKey": "rack"}]}},
        "topologySpreadConstraints": [
            {"maxSkew": 1, "topologyKey": "rack", "whenUnsatisfiable": "DoNotSchedule"},
        ],
    }}));
    let pod = &set["spec"]["template"]["spec"];
    let terms = &pod["affinity"]["podAntiAffinity"][when];
    assert_eq!([0, 1].map(|at| &terms[at]["topologyKey"]), ["kubernetes.io/hostname", "rack"]);
    let counted = &pod["topologySpreadConstraints"][0]["labelSelector"]["matchLabels"];
    assert_eq!(counted[LABEL_CLUSTER], "cache");
}

#[test]
fn the_certificate_is_for_the_names_that_the_nodes_announce() {
    let spec = json!({"shards": 1, "tls": {"issuerRef": {"name": "ca"}},
        "networking": {"clusterDomain": "k8s.example"}});
    let asked = certificate::certificate(&cluster(spec.clone())).unwrap().manifest;
    assert_eq!(asked["spec"]["dnsNames"][0], "*.cache-nodes.shop.svc.k8s.example");
    let set = stateful_set_of(spec).to_string();
    assert!(set.contains("$(POD_NAME).cache-nodes.$(POD_NAMESPACE).svc.k8s.example"));
    assert!(set.contains(&format!("\"secretName\":{}", asked["spec"]["secretName"])));
}

#[test]
fn io_threads_follow_the_cpu_request_without_changing_the_pod_revision() {
    for (resources, config, expected) in [
        (json!({"requests": {"cpu": "2900m"}, "limits": {"cpu": 8}}), json!({}), ""),
        (json!({"requests": {"cpu": 3}}), json!({}), "2"),
        (json!({"limits": {"cpu": 64}}), json!({}), "8"),
        (json!({"requests": {"cpu": 4}}), json!({"io-threads": 1}), "1"),
    ] {
        let cluster = cluster(json!({"shards": 3, "resources": resources, "config": config}));
        let text = configuration(&cluster, cluster.new_cluster_id);
        let counts = text.lines().filter_map(|line| line.strip_prefix("io-threads "));
        assert_eq!(counts.collect::<String>(), expected);
        let revised = config_map::at_start(&cluster, cluster.new_cluster_id);
        assert_eq!(revised.contains("io-threads"), expected == "1");
    }
}
