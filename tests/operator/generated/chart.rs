//! The chart matches the program: its CRD is fresh, and every value is documented and validated.
//!
//! The comments in `values.yaml` are the source of the schema's descriptions and of the reference
//! page. Rendering the templates needs Helm, so `.ci/run` does that.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::files::{self, assert_fresh, page, table};

const INTRODUCTION: &str = "\
These values configure the operator. Clusters are configured in their [RedisCluster](crd.md). The
chart rejects unknown values. See [Installation](../installation.md) for how to install it.

```sh
helm upgrade --install holdfast charts/holdfast --namespace holdfast-system --create-namespace \\
  --set logging.level=debug
```";

fn read(file: &str) -> String {
    files::read(&format!("charts/holdfast/{file}"))
}

#[test]
fn the_chart_s_copy_of_the_crd_is_the_one_that_the_program_prints() {
    assert_fresh("charts/holdfast/files/redisclusters.yaml", &holdfast::api::crd_yaml().unwrap());
}

/// The path of each key in `values.yaml` that has a comment directly above it, with the comment.
fn comments() -> Vec<(Vec<String>, String)> {
    let (mut found, mut path, mut comment) = (Vec::new(), Vec::new(), Vec::new());
    let text = read("values.yaml");
    for line in text.lines() {
        let content = line.trim_start();
        if let Some(text) = content.strip_prefix("# ") {
            comment.push(text);
        } else if let Some((key, _)) = content.split_once(':') {
            path.truncate((line.len() - content.len()) / 2);
            path.push(key.to_owned());
            if !comment.is_empty() {
                found.push((path.clone(), std::mem::take(&mut comment).join(" ")));
            }
        }
    }
    found
}

#[test]
fn the_values_reference_is_fresh() {
    let values: Value = serde_saphyr::from_str(&read("values.yaml")).unwrap();
    let rows = comments().into_iter().map(|(path, comment)| {
        let default = path.iter().fold(&values, |value, key| &value[key]);
        let default = default.to_string().replace("\":", "\": ").replace(",\"", ", \"");
        [format!("`{}`", path.join(".")), format!("`{default}`"), comment]
    });
    let text = page("Helm chart values", "charts/holdfast/values.yaml", INTRODUCTION)
        + &table(["Value", "Default", "Description"], rows);
    assert_fresh("docs/reference/chart-values.md", &text);
}

#[test]
fn the_schema_s_descriptions_are_the_comments_of_the_values() {
    let mut schema: Value = serde_json::from_str(&read("values.schema.json")).unwrap();
    for (path, comment) in comments() {
        let property = path.iter().fold(&mut schema, |schema, key| &mut schema["properties"][key]);
        assert!(property.is_object(), "values.schema.json lacks {path:?}");
        property["description"] = comment.into();
    }
    assert_fresh("charts/holdfast/values.schema.json", &format!("{schema:#}\n"));
}

/// Every key of a tree of values, as a path; free-form maps end where the schema says no more.
fn paths(value: &Value, schema: &Value, at: &str, into: &mut BTreeSet<String>) {
    let (Some(values), Some(known)) = (value.as_object(), schema["properties"].as_object()) else {
        return;
    };
    for (key, inner) in values {
        let path = format!("{at}.{key}");
        into.insert(path.clone());
        if let Some(inner_schema) = known.get(key) {
            paths(inner, inner_schema, &path, into);
        }
    }
}

fn schema_paths(schema: &Value, at: &str, into: &mut BTreeSet<String>) {
    for (key, inner) in schema["properties"].as_object().into_iter().flatten() {
        let path = format!("{at}.{key}");
        into.insert(path.clone());
        schema_paths(inner, &path, into);
    }
}

#[test]
fn every_value_has_a_default_and_a_schema() {
    let values: Value = serde_saphyr::from_str(&read("values.yaml")).unwrap();
    let schema: Value = serde_json::from_str(&read("values.schema.json")).unwrap();
    let (mut reported, mut checked) = (BTreeSet::new(), BTreeSet::new());
    paths(&values, &schema, "", &mut reported);
    schema_paths(&schema, "", &mut checked);
    // Helm itself adds this one to the values of every chart.
    checked.remove(".global");
    // Items of lists have fields of their own, which values.yaml cannot show while it is empty.
    assert_eq!(reported, checked);
}

#[test]
fn every_value_is_commented() {
    let schema: Value = serde_json::from_str(&read("values.schema.json")).unwrap();
    let mut all = BTreeSet::new();
    schema_paths(&schema, "", &mut all);
    let commented = comments().into_iter().map(|(path, _)| format!(".{}", path.join(".")));
    let commented: BTreeSet<String> = commented.chain([".global".to_owned()]).collect();
    // A group is documented by its members.
    let is_group = |path: &String| all.iter().any(|other| other.starts_with(&format!("{path}.")));
    let bare: Vec<_> = all.difference(&commented).filter(|path| !is_group(path)).collect();
    assert!(bare.is_empty(), "without a comment: {bare:?}");
}

/// OwnerReferencesPermissionEnforcement refuses a change of owner without that permission.
#[test]
fn the_operator_may_delete_every_kind_whose_owner_it_changes() {
    let rules = read("templates/_names.tpl");
    let kinds = "statefulsets deployments services configmaps secrets serviceaccounts \
                 networkpolicies poddisruptionbudgets certificates podmonitors";
    for kind in kinds.split(' ') {
        let allows = |rule: &str| {
            let has =
                |key: &str, keyword| rule.lines().any(|l| l.contains(key) && l.contains(keyword));
            has("resources: [", kind) && has("verbs: [", "delete")
        };
        assert!(rules.split("- apiGroups:").any(allows), "{kind}");
    }
}

#[test]
fn the_operator_may_not_do_what_it_must_not() {
    let rules = read("templates/_names.tpl") + &read("templates/rbac.yaml");
    for forbidden in ["pods/exec", "pods/eviction", "deletecollection", "verbs: [\"*\"]", "\"*\"]"]
    {
        assert!(!rules.contains(forbidden), "{forbidden}");
    }
    let secrets = rules.split("resources: [secrets]").nth(1).unwrap().lines().nth(1).unwrap();
    assert_eq!(secrets.trim(), "verbs: [get, create, patch, delete]");
    let grants: usize = rules
        .split("- apiGroups:")
        .skip(1)
        .map(|rule| {
            let count = |key: &str| {
                let list = rule.split(key).nth(1).and_then(|r| r.split(']').next());
                list.map_or(1, |l| l.split(',').count())
            };
            count("resources: [") * count("verbs: [")
        })
        .sum();
    assert!((1..=80).contains(&grants), "{grants} grants");
}
