//! `docs/reference/crd.md`, generated from the CRD's schema and validation rules.

use holdfast::api::{self, RULES, crd};
use serde_json::Value;

use crate::files::{assert_fresh, page, prose, table};

const INTRODUCTION: &str = "\
A `RedisCluster` (short name `rdc`) describes one cluster. Only `spec.shards` is required:

```yaml
apiVersion: holdfast.dev/v1alpha1
kind: RedisCluster
metadata:
  name: cache
spec:
  shards: 3
```

`kubectl explain rediscluster.spec` shows the same descriptions as this page, and `crds/samples` has
more examples. `kubectl scale` changes `spec.shards`. In the descriptions, `<name>` is the name of
the RedisCluster. Objects with the same fields share one section.

Contents: [spec](#spec), [validation rules](#validation-rules), [annotations](#annotations),
[status](#status).";

/// Fields whose types Kubernetes defines and documents.
const KUBERNETES_TYPES: &[(&str, &str)] = &[
    ("affinity", "Affinity"),
    ("clients", "NetworkPolicyPeer"),
    ("conditions", "Condition"),
    ("containerSecurityContext", "SecurityContext"),
    ("envFrom", "EnvFromSource"),
    ("initContainers", "Container"),
    ("securityContext", "SecurityContext"),
    ("tolerations", "Toleration"),
    ("topologySpreadConstraints", "TopologySpreadConstraint"),
    ("volumeMounts", "VolumeMount"),
    ("volumes", "Volume"),
];

/// The annotations that the operator reads from a RedisCluster.
const ANNOTATIONS: [(&str, &str); 13] = [
    (
        api::ANNOTATION_CUTOVER,
        "Any text. Each change makes an import try its cutover once. The words `full` and \
         `pause=SECONDS` in it are options.",
    ),
    (api::ANNOTATION_RESTART, "Any text. Each change triggers a rolling restart."),
    (
        api::ANNOTATION_APPROVED,
        "The value of `status.targetRevision`. Approves the switchovers of a supervised update.",
    ),
    (
        api::ANNOTATION_FAILOVER,
        "A pod name. Makes that pod the primary of its shard. The operator removes it when done.",
    ),
    (
        api::ANNOTATION_CHOSEN,
        "Written by the operator: a comma-separated list of the primaries that you chose. \
         `spec.failover.failback` does not move them.",
    ),
    (
        api::ANNOTATION_SPREAD_ATTEMPT,
        "Written by the operator: its latest attempt to move a replica so that the primaries can \
         be spread. Remove it to allow further attempts.",
    ),
    (
        "holdfast.dev/unreported-losses",
        "Written by the operator: the data losses, while it cannot write them to the status.",
    ),
    (
        api::ANNOTATION_FENCED,
        "A JSON list of pod names. These pods are not replaced or removed, and a fenced primary \
         switches over to a replica.",
    ),
    (
        api::ANNOTATION_REBALANCE,
        "Any text. Distributes the slots evenly, regardless of `spec.rebalance.policy` and \
         `tolerancePercent`. The operator removes it when done.",
    ),
    (
        api::ANNOTATION_ACCEPT_LOSS,
        "An `id` from `status.durability.outages`. That shard goes on with its best remaining \
         copy, and loses the writes that this copy lacks. The operator removes it when done, or if \
         the outage is over.",
    ),
    (
        api::ANNOTATION_SKIP_FLEET_UPDATES,
        "Any value but `false` keeps the cluster out of [fleet updates](../fleet-updates.md).",
    ),
    (
        api::ANNOTATION_EVICT,
        "A size such as `256Mi`. Lets `maxmemory` be lowered to that size even if the nodes must \
         then evict keys or reject writes. It holds for one `metadata.generation`: the one in \
         `256Mi@7`, or else the first that needs it.",
    ),
    (
        api::ANNOTATION_ACKNOWLEDGED,
        "An RFC 3339 time. Incidents up to then no longer keep the DataLost and OOMKilled \
         conditions True.",
    ),
];

fn kubernetes_type(field: &str, schema: &Value) -> Option<&'static str> {
    let has = |name: &str| schema["properties"][name].is_object();
    match field {
        // A sidecar's `env` is a map of strings.
        "env" if has("valueFrom") => Some("EnvVar"),
        "securityContext" if has("fsGroup") => Some("PodSecurityContext"),
        _ => KUBERNETES_TYPES.iter().find(|(name, _)| *name == field).map(|(_, kind)| *kind),
    }
}

/// False for `spec.config`, whose properties have a page of their own.
fn field_has_section(schema: &Value) -> bool {
    schema["properties"]["maxmemory-policy"].is_null()
}

/// The object inside a field that gets a section of its own, and the suffix of its path.
fn nested<'a>(field: &str, schema: &'a Value) -> Option<(&'a Value, &'static str)> {
    let (object, suffix) = schema.get("items").map_or((schema, ""), |items| (items, "[]"));
    (kubernetes_type(field, object).is_none()
        && field_has_section(schema)
        && object["properties"].is_object())
    .then_some((object, suffix))
}

/// Each object that has a section, with its path.
type Sections<'a> = [(String, &'a Value)];

/// The path of the section that lists the fields of `object`.
fn section_of<'a>(sections: &'a Sections<'_>, object: &Value) -> Option<&'a str> {
    let is_same =
        |other: &Value| ["properties", "required"].into_iter().all(|key| other[key] == object[key]);
    sections.iter().find(|(_, other)| is_same(other)).map(|(path, _)| path.as_str())
}

/// Adds `object` and those inside it. A type that occurs again gets no second section.
fn add_sections<'a>(sections: &mut Vec<(String, &'a Value)>, path: &str, object: &'a Value) {
    if section_of(sections, object).is_some() {
        return;
    }
    sections.push((path.to_owned(), object));
    for (field, schema) in object["properties"].as_object().unwrap() {
        if let Some((inner, suffix)) = nested(field, schema) {
            add_sections(sections, &format!("{path}.{field}{suffix}"), inner);
        }
    }
}

fn type_name(sections: &Sections<'_>, field: &str, schema: &Value) -> String {
    if let Some(items) = schema.get("items") {
        format!("list of {}", type_name(sections, field, items))
    } else if let Some(values) = schema.get("additionalProperties") {
        format!("map of {}", type_name(sections, field, values))
    } else if let Some(kind) = kubernetes_type(field, schema) {
        format!("Kubernetes `{kind}`")
    } else if !field_has_section(schema) {
        "map of [directives](directives.md)".to_owned()
    } else if let Some(path) = section_of(sections, schema) {
        let anchor = path.to_lowercase().replace(|c: char| !c.is_alphanumeric(), "");
        format!("[object](#{anchor})")
    } else if schema["not"]["minimum"].is_number() {
        "number or string".to_owned()
    } else {
        schema["type"].as_str().unwrap_or("integer or string").to_owned()
    }
}

fn code(value: &Value) -> String {
    match value.as_str() {
        Some(text) if !text.is_empty() => format!("`{text}`"),
        _ => format!("`{value}`"),
    }
}

fn constraints(schema: &Value) -> Vec<String> {
    let bounds = [
        ("minimum", "maximum", ""),
        ("minLength", "maxLength", " characters"),
        ("minItems", "maxItems", " items"),
        ("minProperties", "maxProperties", " entries"),
    ];
    let range = |(min, max, unit): (&str, &str, &str)| {
        Some(match (schema[min].as_f64(), schema[max].as_f64()) {
            (Some(min), Some(max)) if max <= min => format!("exactly {min}"),
            (Some(min), Some(max)) => format!("{min} to {max}{unit}"),
            (Some(min), None) => format!("at least {min}{unit}"),
            (None, max) => format!("at most {}{unit}", max?),
        })
    };
    let mut all: Vec<String> = bounds.into_iter().filter_map(range).collect();
    if let Some(values) = schema["enum"].as_array() {
        let values = values.iter().filter(|value| !value.is_null()).map(code);
        all.push(format!("one of {}", values.collect::<Vec<_>>().join(", ")));
    }
    all.extend(schema.get("pattern").map(|pattern| format!("matches {}", code(pattern))));
    let of_items = schema.get("items").map_or_default(constraints);
    all.extend(of_items.iter().map(|constraint| format!("each {constraint}")));
    all
}

fn row(sections: &Sections<'_>, parent: &Value, field: &str) -> [String; 4] {
    let schema = &parent["properties"][field];
    let is_required = parent["required"].as_array().is_some_and(|all| all.contains(&field.into()));
    let default = match schema.get("default").filter(|value| !value.is_object()) {
        _ if is_required => "required".to_owned(),
        value => value.map_or_default(code),
    };
    let mut description = schema["description"].as_str().expect(field).to_owned();
    // The default has a column of its own.
    for value in [default.as_str(), default.trim_matches('`')] {
        if let Some(rest) =
            description.replace('\n', " ").strip_suffix(&format!(" Defaults to {value}."))
        {
            rest.clone_into(&mut description);
        }
    }
    let constraints = constraints(schema);
    if !constraints.is_empty() {
        description += &format!(" _Validation:_ {}.", constraints.join("; "));
    }
    let kind = type_name(sections, field, schema);
    [format!("`{field}`"), kind, default, description]
}

/// The table of one object's fields.
fn section(sections: &Sections<'_>, path: &str, object: &Value) -> String {
    let fields = object["properties"].as_object().unwrap();
    let level = if path.contains('.') { "###" } else { "##" };
    let mut text = format!("\n{level} `{path}`\n");
    // Any other object is described in its parent's table.
    if !path.contains('.') {
        text += &format!("\n{}\n", prose(object["description"].as_str().expect(path)));
    }
    let rows = fields.keys().map(|field| row(sections, object, field));
    text += &if path.starts_with("status") {
        // The operator writes the status, so its defaults say nothing.
        let rows = rows.map(|[field, kind, _, description]| [field, kind, description]);
        table(["Field", "Type", "Description"], rows)
    } else {
        table(["Field", "Type", "Default", "Description"], rows)
    };
    text
}

/// All sections of `spec` or of `status`.
fn part(root: &Value, name: &str) -> String {
    let mut sections = Vec::new();
    add_sections(&mut sections, name, &root[name]);
    sections.iter().map(|(path, object)| section(&sections, path, object)).collect()
}

#[test]
fn the_crd_reference_is_fresh() {
    let crd = serde_json::to_value(crd()).unwrap();
    let root = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"];
    let mut text = page("RedisCluster API", "src/api", INTRODUCTION) + &part(root, "spec");
    text += "\n## Validation rules\n\n\
             The API server rejects an object or an edit that breaks one of these rules. The \
             operator checks\nsizes, directives and ACL rules itself, and reports errors in the \
             [Ready condition](conditions.md#ready)\nwith the reason `InvalidSpec`.\n";
    let rules = RULES.iter().map(|rule| [format!("`{}`", rule.path), rule.message.to_owned()]);
    text += &table(["Field", "Message"], rules);
    text += "\n## Annotations\n\n\
             These annotations on a RedisCluster request operations. The \
             [kubectl plugin](plugin.md) sets most\nof them for you.\n";
    let annotations = ANNOTATIONS.map(|(name, effect)| [format!("`{name}`"), effect.to_owned()]);
    text += &table(["Annotation", "Value and effect"], annotations);
    assert_fresh("docs/reference/crd.md", &(text + &part(root, "status")));
}

#[test]
fn the_backup_reference_is_fresh() {
    let crd = serde_json::to_value(api::backup_crd()).unwrap();
    let root = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"];
    let parts = ["spec", "status"].map(|name| part(root, name));
    let introduction = "A `RedisBackup` is one [backup](../backup.md) of a cluster. Each change of its \
                        annotation\n`holdfast.dev/verify` verifies it.";
    let text = page("RedisBackup API", "src/api", introduction) + &parts.concat();
    assert_fresh("docs/reference/redisbackup.md", &text);
}

#[test]
fn the_user_reference_is_fresh() {
    let crd = serde_json::to_value(api::RedisUser::definition()).unwrap();
    let root = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"];
    let text =
        page("RedisUser API", "src/api", "A `RedisUser` is a [self-service user](../users.md).");
    assert_fresh(
        "docs/reference/redisuser.md",
        &(text + &part(root, "spec") + &part(root, "status")),
    );
}
