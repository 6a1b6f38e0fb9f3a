//! Every complete manifest in the manual is valid.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use holdfast::api::{RedisCluster, RedisUser, RedisUserPolicy, crd};
use holdfast::validate::{Cap, Defaults, validate};
use holdfast_api_store::schema;
use serde_json::Value;

const FIRST_LINE: &str = "apiVersion: holdfast.dev/";

fn pages(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(pages(&path));
        } else if path.extension().is_some_and(|extension| extension == "md") {
            found.push(path);
        }
    }
    found
}

/// A manifest ends with its code block, its YAML document or its here-document.
fn ends_manifest(line: &str) -> bool {
    matches!(line.trim(), "```" | "---" | "EOF" | "YAML")
}

fn manifests(page: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut lines = page.lines();
    while let Some(first) = lines.find(|line| line.trim_start().starts_with(FIRST_LINE)) {
        let mut manifest = vec![first];
        manifest.extend(lines.by_ref().take_while(|line| !ends_manifest(line)));
        found.push(manifest.join("\n"));
    }
    found
}

/// Applies the checks of the API server, and then those of the operator.
pub fn check(manifest: &str) -> Result<(), String> {
    static CRD: LazyLock<Value> = LazyLock::new(|| serde_json::to_value(crd()).unwrap());
    let mut value: Value = serde_saphyr::from_str(manifest).map_err(|error| error.to_string())?;
    let of_user =
        (value["kind"] == "RedisUser").then(|| serde_json::json!(RedisUser::definition()));
    let root =
        &of_user.as_ref().unwrap_or(&CRD)["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
    let unknown = schema::unknown_fields(root, &mut value, false);
    schema::set_defaults(root, &mut value);
    let errors = schema::validate(root, &value, "");
    if !unknown.is_empty() || !errors.is_empty() {
        return Err(format!("unknown fields: {unknown:?}, schema errors: {errors:?}"));
    }
    if let Some(rules) = value["spec"]["rules"].as_str() {
        return Cap::of(&RedisUserPolicy::default())
            .grant(rules)
            .map(drop)
            .map_err(|it| it.to_string());
    }
    let object: RedisCluster = serde_json::from_value(value).map_err(|error| error.to_string())?;
    let defaults = Defaults {
        node_repository: "node".into(),
        node_tag: "1".into(),
        operator_namespace: None,
        has_dns: true,
        for_new_clusters: holdfast::api::CreationDefaults::current("1Gi"),
    };
    validate(&object, &defaults).map(drop).map_err(|faults| format!("{faults:?}"))
}

#[test]
fn every_manifest_in_the_manual_is_valid() {
    let mut count = 0;
    for page in pages(&crate::files::path("docs")) {
        for manifest in manifests(&std::fs::read_to_string(&page).unwrap()) {
            assert_eq!(check(&manifest), Ok(()), "in {}:\n{manifest}", page.display());
            count += 1;
        }
    }
    assert!(count >= 10, "found only {count} manifests");
}

#[test]
fn a_faulty_manifest_in_a_page_is_rejected() {
    for (spec, field) in [
        ("{shards: 3, auth: {users: [{name: a, passwordSecretRefs: [{nome: a}]}]}}", "nome"),
        ("{shards: 3, rebalance: {maxConcurrent: 17}}", "maxConcurrent"),
        ("{shards: 3, persistence: {mode: aof}}", "spec.persistence.mode"),
    ] {
        let page = format!(
            "```yaml\n{FIRST_LINE}v1alpha1\nkind: RedisCluster\nmetadata: {{name: a}}\n\
             spec: {spec}\n```\nText.\n"
        );
        let error = check(&manifests(&page)[0]).unwrap_err();
        assert!(error.contains(field), "{error}");
    }
}
