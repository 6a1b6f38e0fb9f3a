//! The manifests of every release stay valid. Those of the last one give the same pods, so an
//! operator upgrade restarts none.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::LazyLock;

use holdfast::api::RedisCluster;
use holdfast::resources::{arbiter_revision, configuration, gateway_deployment, stateful_set};
use holdfast::validate::{Defaults, ValidatedCluster, validate};
use holdfast_api_store::schema;
use serde_json::{Value, json};

use crate::content::assert_same;
use crate::crd::{KINDS, spec_of};
use crate::fixtures::{
    Surface, assert_no_breaks, entries, in_last_release, in_repository, name, read, read_yaml,
    recording, releases, write, write_lines,
};

/// Fields whose content is a Kubernetes type or, for `config`, is in directives.txt.
const EMBEDDED: &str = "affinity clients config containerSecurityContext env envFrom \
    initContainers livenessProbe readinessProbe securityContext startupProbe tolerations \
    topologySpreadConstraints volumeMounts volumes";

fn crd_schema(kind: &str) -> &'static Value {
    static SPECS: LazyLock<BTreeMap<&str, Value>> =
        LazyLock::new(|| KINDS.map(|(kind, _)| (kind, spec_of(kind))).into());
    &SPECS[kind]["versions"][0]["schema"]["openAPIV3Schema"]
}

/// Checks a manifest as the API server does, and returns it with its defaults.
fn admit(file: &Path) -> Value {
    let (mut object, file) = (read_yaml(file), file.display());
    let crd = crd_schema(object["kind"].as_str().unwrap());
    object["metadata"]["namespace"] = json!("shop");
    object["metadata"]["uid"] = json!("6f1e0c52-7d3b-4a89-9c41-2b5e8d7a0f13");
    let unknown = schema::unknown_fields(crd, &mut object, false);
    assert!(unknown.is_empty(), "{file} has unknown fields: {unknown:?}");
    schema::set_defaults(crd, &mut object);
    let errors = schema::validate(crd, &object, "");
    assert!(errors.is_empty(), "{file}: {errors:?}");
    object
}

/// Admits every manifest in a folder, and validates the clusters as the operator does. The keys
/// are the names of their files.
fn clusters(folder: &Path) -> BTreeMap<String, ValidatedCluster> {
    let defaults = Defaults {
        node_repository: "holdfast/node".into(),
        node_tag: "recorded".into(),
        operator_namespace: Some("holdfast-system".into()),
        has_dns: true,
        for_new_clusters: holdfast::api::CreationDefaults::current("1Gi"),
    };
    let mut found = BTreeMap::new();
    for file in entries(folder) {
        let object = admit(&file);
        if object["kind"] == "RedisCluster" {
            let mut object: RedisCluster = serde_json::from_value(object).unwrap();
            // It exists already, so the defaults of new clusters do not apply.
            object.status.get_or_insert_default().cluster_id = "recorded".into();
            let cluster = validate(&object, &defaults)
                .unwrap_or_else(|errors| panic!("{}: {errors:?}", file.display()));
            found.insert(name(&file).to_owned(), cluster);
        }
    }
    found
}

fn find_unused(schema: &Value, values: &[&Value], path: &str, unused: &mut Vec<String>) {
    let items: Vec<&Value> = values.iter().filter_map(|value| value.as_array()).flatten().collect();
    if !items.is_empty() {
        find_unused(&schema["items"], &items, path, unused);
    }
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let given: Vec<&Value> = values.iter().filter_map(|value| value.get(name)).collect();
        if given.is_empty() {
            unused.push(format!("{path}.{name}"));
        } else if !EMBEDDED.split(' ').any(|embedded| embedded == name) {
            find_unused(field, &given, &format!("{path}.{name}"), unused);
        }
    }
}

/// Copies the samples and the inputs, with one object in each file.
fn record_manifests(folder: &Path) {
    let sources = ["crds/samples", "tests/compat/release/inputs/manifests"];
    for source in sources.iter().flat_map(|source| entries(&in_repository(source))) {
        for (index, document) in read(&source).split("\n---\n").enumerate() {
            let extension = if index == 0 { "yaml".to_owned() } else { format!("{index}.yaml") };
            let file = folder.join(name(&source)).with_extension(extension);
            assert!(!file.exists(), "a sample has the name of {}", source.display());
            write(&file, &format!("{}\n", document.trim_end()));
        }
    }
    let objects: Vec<Value> = entries(folder).iter().map(|file| read_yaml(file)).collect();
    let mut unused = Vec::new();
    for (kind, _) in KINDS {
        let of_kind = objects.iter().filter(|object| object["kind"] == kind);
        let specs: Vec<&Value> = of_kind.map(|object| &object["spec"]).collect();
        find_unused(&crd_schema(kind)["properties"]["spec"], &specs, kind, &mut unused);
    }
    // A rule refuses it.
    unused.retain(|path| path != "RedisCluster.standby.source.files");
    assert!(unused.is_empty(), "add these fields to inputs/manifests: {unused:?}");
}

/// Asserts that `render` gives each cluster the spec that the last release has in `folder`.
fn assert_same_specs(
    folder: &str,
    clusters: &BTreeMap<String, ValidatedCluster>,
    render: impl Fn(&ValidatedCluster) -> Option<Value>,
) {
    for (name, cluster) in clusters {
        // YAML libraries disagree on whether the arguments `yes` and `no` are booleans.
        let fixture = in_last_release(folder).join(name).with_extension("json");
        let today = render(cluster);
        if let (Some(_), Some(spec)) = (recording(), &today) {
            write(&fixture, &format!("{spec:#}\n"));
        }
        let recorded = fixture.exists().then(|| read(&fixture).parse::<Value>().unwrap());
        assert!(today == recorded, "{} is now:\n{:#}", fixture.display(), json!(today));
    }
}

#[test]
fn the_manifests_of_the_last_release_give_the_same_pods() {
    if let Some(folder) = recording() {
        record_manifests(&folder.join("manifests"));
    }
    let clusters = clusters(&in_last_release("manifests"));
    // The pod template with its revision hash, and the immutable fields.
    assert_same_specs("statefulsets", &clusters, |cluster| {
        let set = stateful_set(cluster, cluster.new_cluster_id, 0, cluster.replicas_per_shard + 1);
        Some(set.manifest["spec"].clone())
    });
    // A changed template would close every connection to the gateway.
    assert_same_specs("gateways", &clusters, |cluster| {
        Some(gateway_deployment(cluster)?.manifest["spec"].clone())
    });
    let revision = |(name, cluster): (&String, &ValidatedCluster)| {
        format!("{name} {}", arbiter_revision(cluster, cluster.new_cluster_id))
    };
    let revisions: Surface = clusters.iter().map(revision).collect();
    if let Some(folder) = recording() {
        write_lines(&folder.join("arbiters.txt"), &revisions);
    }
    assert_same(&in_last_release("arbiters.txt"), &revisions);
}

/// After an operator upgrade the old nodes keep running, and they read the new configuration.
#[test]
fn manifests_stay_valid_and_need_no_directive_that_the_last_release_lacks() {
    // It reads what other tests record.
    if recording().is_some() {
        return;
    }
    let known = read(&in_last_release("directives.txt"));
    let known: Vec<&str> = known.lines().filter_map(|line| line.split(' ').next()).collect();
    for folder in releases().iter().map(|release| release.join("manifests")) {
        for (name, cluster) in clusters(&folder) {
            let text = configuration(&cluster, cluster.new_cluster_id);
            let used = text.lines().filter_map(|line| line.split(' ').next());
            let unknown = used.filter(|name| !name.starts_with('#') && !known.contains(name));
            let breaks: Vec<String> = unknown.map(|name| format!("new: {name}")).collect();
            assert_no_breaks(&folder.join(name), &breaks);
        }
    }
}
