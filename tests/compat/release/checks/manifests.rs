//! Earlier manifests stay valid and give the same pods, so an operator upgrade restarts none.

use std::path::Path;
use std::sync::LazyLock;

use holdfast::api::{RedisCluster, crd};
use holdfast::resources::{arbiter_revision, configuration, gateway_deployment, stateful_set};
use holdfast::validate::{Defaults, ValidatedCluster, validate};
use holdfast_api_store::schema;
use serde_json::{Value, json};

use crate::content::assert_same;
use crate::fixtures::{
    Surface, assert_no_breaks, copy, entries, in_repository, name, read, read_yaml, recorded,
    recording, releases, write, write_lines,
};

/// Fields whose content is a Kubernetes type or, for `config`, is in directives.txt.
const EMBEDDED: &str = "affinity clients config containerSecurityContext env envFrom \
    initContainers livenessProbe readinessProbe securityContext startupProbe tolerations \
    topologySpreadConstraints volumeMounts volumes";

fn crd_schema() -> &'static Value {
    static CRD: LazyLock<Value> = LazyLock::new(|| json!(crd()));
    &CRD["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
}

/// Checks a manifest as the API server does, and then as the operator does.
fn admit(file: &Path) -> ValidatedCluster {
    let (crd, mut object, file) = (crd_schema(), read_yaml(file), file.display());
    object["metadata"]["namespace"] = json!("shop");
    object["metadata"]["uid"] = json!("6f1e0c52-7d3b-4a89-9c41-2b5e8d7a0f13");
    let unknown = schema::unknown_fields(crd, &mut object, false);
    assert!(unknown.is_empty(), "{file} has unknown fields: {unknown:?}");
    schema::set_defaults(crd, &mut object);
    let errors = schema::validate(crd, &object, "");
    assert!(errors.is_empty(), "{file}: {errors:?}");
    let defaults = Defaults {
        node_repository: "holdfast/node".into(),
        node_tag: "recorded".into(),
        operator_namespace: Some("holdfast-system".into()),
        has_dns: true,
    };
    let object: RedisCluster = serde_json::from_value(object).unwrap();
    validate(&object, &defaults).unwrap_or_else(|errors| panic!("{file}: {errors:?}"))
}

/// The StatefulSet's spec: the pod template with its revision hash, and the immutable fields.
fn rendered(cluster: &ValidatedCluster) -> String {
    let set = stateful_set(cluster, cluster.new_cluster_id, 0, cluster.replicas_per_shard + 1);
    serde_saphyr::to_string(&set.manifest["spec"]).unwrap()
}

/// The spec of the gateway's Deployment. A changed template would close every connection to it.
fn rendered_gateway(cluster: &ValidatedCluster) -> Option<String> {
    gateway_deployment(cluster).map(|it| serde_saphyr::to_string(&it.manifest["spec"]).unwrap())
}

/// The revision that the arbiters of each manifest in a folder would have.
fn arbiter_revisions(folder: &Path) -> Surface {
    let revision = |cluster: ValidatedCluster| arbiter_revision(&cluster, cluster.new_cluster_id);
    entries(folder).iter().map(|file| format!("{} {}", name(file), revision(admit(file)))).collect()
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

fn record(folder: &Path) {
    copy(&in_repository("crds/samples"), &folder.join("manifests"));
    copy(&in_repository("tests/compat/release/inputs/manifests"), &folder.join("manifests"));
    // A fixture is one cluster.
    for file in entries(&folder.join("manifests")) {
        let text = std::fs::read_to_string(&file).unwrap();
        if let Some((first, second)) = text.split_once("\n---\n") {
            write(&file, &format!("{first}\n"));
            if second.contains("kind: RedisCluster") {
                write(&file.with_extension("second.yaml"), second);
            }
        }
    }
    let files = entries(&folder.join("manifests"));
    for file in &files {
        let cluster = admit(file);
        write(&folder.join("statefulsets").join(name(file)), &rendered(&cluster));
        if let Some(gateway) = rendered_gateway(&cluster) {
            write(&folder.join("gateways").join(name(file)), &gateway);
        }
    }
    write_lines(&folder.join("arbiters.txt"), arbiter_revisions(&folder.join("manifests")));
    let objects: Vec<Value> = files.iter().map(|file| read_yaml(file)).collect();
    let specs: Vec<&Value> = objects.iter().map(|object| &object["spec"]).collect();
    let mut unused = Vec::new();
    find_unused(&crd_schema()["properties"]["spec"], &specs, "spec", &mut unused);
    // A rule refuses it.
    unused.retain(|path| path != "spec.standby.source.files");
    assert!(unused.is_empty(), "add these fields to inputs/manifests: {unused:?}");
}

#[test]
fn manifests_stay_valid_and_give_the_same_pods() {
    if let Some(folder) = recording() {
        record(&folder);
    }
    for release in releases() {
        for file in entries(&release.join("manifests")) {
            let fixture = release.join("statefulsets").join(name(&file));
            let today = rendered(&admit(&file));
            assert!(today == read(&fixture), "{} is now:\n{today}", fixture.display());
        }
    }
    for folder in recorded("gateways") {
        for fixture in entries(&folder) {
            let cluster = admit(&folder.with_file_name("manifests").join(name(&fixture)));
            let today = rendered_gateway(&cluster).unwrap_or_default();
            assert!(today == read(&fixture), "{} is now:\n{today}", fixture.display());
        }
    }
    for fixture in recorded("arbiters.txt") {
        assert_same(&fixture, &arbiter_revisions(&fixture.with_file_name("manifests")));
    }
}

/// After an operator upgrade the old nodes keep running, and they read the new configuration.
#[test]
fn the_operator_configures_nodes_only_with_directives_that_they_know() {
    for release in releases().iter().filter(|_| recording().is_none()) {
        let known = read(&release.join("directives.txt"));
        let known: Vec<&str> = known.lines().filter_map(|line| line.split(' ').next()).collect();
        for file in entries(&release.join("manifests")) {
            let cluster = admit(&file);
            let text = configuration(&cluster, cluster.new_cluster_id);
            let used = text.lines().filter_map(|line| line.split(' ').next());
            let unknown = used.filter(|name| !name.starts_with('#') && !known.contains(name));
            assert_no_breaks(
                &file,
                &unknown.map(|name| format!("new: {name}")).collect::<Vec<_>>(),
            );
        }
    }
}
