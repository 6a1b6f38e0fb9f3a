//! Generates valid and invalid edits of a `RedisCluster` from the CRD's schema.
//!
//! Each field is tried absent, null, with wrong types, with its default, at and just beyond its
//! bounds, and with plausible changes. A new field is covered automatically.

use serde_json::{Map, Value, json};

/// One field of `spec`, and what to try in it.
pub struct Field {
    /// The field's path. `0` stands for the first item of a list.
    pub path: Vec<String>,
    /// Distinct values to try. `None` removes the field.
    pub values: Vec<Option<Value>>,
    /// For each path segment but the last, the minimal valid value.
    parents: Vec<Value>,
}

impl Field {
    /// Returns `spec` with the field set to `value`, creating missing parents.
    pub fn set(&self, spec: &Value, value: Option<&Value>) -> Value {
        let mut spec = spec.clone();
        let mut at = &mut spec;
        for (step, least) in self.path.iter().zip(&self.parents) {
            at = if step == "0" { &mut at[0] } else { &mut at[step] };
            if at.is_null() || *at == json!([]) {
                at.clone_from(least);
            }
        }
        if let (Some(fields), Some(name)) = (at.as_object_mut(), self.path.last()) {
            match value {
                Some(value) => fields.insert(name.clone(), value.clone()),
                None => fields.remove(name),
            };
        }
        spec
    }
}

/// Initial specs, which differ in all immutable fields.
pub fn beginnings() -> [Value; 2] {
    let much = json!({
        "shards": 2,
        "storage": {"size": "1Gi"},
        "persistence": {"mode": "aof"},
        "resources": {"limits": {"memory": "4Gi"}},
        "tls": {"issuerRef": {"name": "a"}},
        "auth": {"defaultUser": {"secretRef": {"name": "a"}}},
        "networking": {"ipFamilies": ["IPv4"], "external": {"type": "NodePort"}},
        "monitoring": {"podMonitor": {"enabled": true}},
        "gateway": {},
    });
    [json!({"shards": 3, "scaleIn": {"maxStep": 1}}), much]
}

/// Every field of `spec`, at every depth.
///
/// # Errors
/// When the definition in the repository cannot be read.
pub fn fields() -> Result<Vec<Field>, serde_saphyr::Error> {
    let crd: Value = serde_saphyr::from_str(include_str!("../../../../crds/redisclusters.yaml"))?;
    let spec = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
    let mut fields = Vec::new();
    descend(spec, &[], &[], &mut fields);
    Ok(fields)
}

fn descend(schema: &Value, path: &[String], parents: &[Value], into: &mut Vec<Field>) {
    let named = schema["properties"].as_object().into_iter().flatten();
    let item = schema.get("items").map(|item| ("0", item));
    for (name, inner) in named.map(|(name, inner)| (name.as_str(), inner)).chain(item) {
        let path = [path, &[name.to_owned()]].concat();
        if name != "0" {
            let values = values(name, inner);
            into.push(Field { path: path.clone(), values, parents: parents.to_vec() });
        }
        // Its properties are the node's directives, which `validate::options` tests one by one.
        if path != ["config"] {
            descend(inner, &path, &[parents, &[least(inner, "a")]].concat(), into);
        }
    }
}

/// The minimal value that the schema accepts, with `keyword` for any string.
fn least(schema: &Value, keyword: &str) -> Value {
    match schema["type"].as_str() {
        _ if schema["enum"].is_array() => schema["enum"][0].clone(),
        Some("object") => {
            let required = schema["required"].as_array().into_iter().flatten();
            let field = |name: &str| (name.to_owned(), least(&schema["properties"][name], keyword));
            // A rule requires a user to have a password.
            let needed =
                schema["properties"].get("passwordSecretRefs").and(Some("passwordSecretRefs"));
            required
                .filter_map(Value::as_str)
                .chain(needed)
                .map(field)
                .collect::<Map<_, _>>()
                .into()
        }
        Some("array") => json!([least(&schema["items"], keyword)]),
        Some("string") => json!(keyword),
        Some("integer") => json!(1),
        Some("boolean") => json!(true),
        _ => json!("1Gi"),
    }
}

fn values(name: &str, schema: &Value) -> Vec<Option<Value>> {
    let of_any_type = json!([null, false, 2, "Not good!", [], {}, least(schema, "a")]);
    let lists = [of_any_type, json!([schema["default"]]), schema["enum"].clone(), meant(name)];
    let listed = lists.iter().filter_map(Value::as_array).flatten().cloned();
    let mut values = vec![None];
    for value in listed.chain(around_bounds(schema)).map(Some) {
        if !values.contains(&value) {
            values.push(value);
        }
    }
    values
}

fn around_bounds(schema: &Value) -> Vec<Value> {
    let around = |low: &str, high: &str| {
        let bound = |name: &str| schema[name].as_f64().map(|bound| bound as i64);
        let low = bound(low).into_iter().flat_map(|low| [low - 1, low]);
        low.chain(bound(high).into_iter().flat_map(|high| [high, high + 1]))
    };
    let keywords = |count: i64| (0..count).map(|number| format!("a{number}"));
    let list = |count| keywords(count).map(|keyword| least(&schema["items"], &keyword)).collect();
    let map = |count| keywords(count).map(|keyword| (keyword, json!("1"))).collect();
    let mut values: Vec<Value> = around("minimum", "maximum").map(Value::from).collect();
    values.extend(around("minLength", "maxLength").map(|n| json!("a".repeat(n as usize))));
    values.extend(around("minItems", "maxItems").map(list).map(Value::Array));
    values.extend(around("minProperties", "maxProperties").map(map).map(Value::Object));
    values
}

/// Meaningful or nearly valid values for a field that the schema does not suggest.
fn meant(name: &str) -> Value {
    match name {
        "shards" => json!([3, 4]),
        "tag" => json!(["2", "missing"]),
        "digest" => json!([format!("sha256:{}", "0".repeat(64))]),
        "size" | "bandwidthPerSecond" => json!(["2Gi", "512Mi", 0, -1, 1_u64 << 32]),
        "maxLagBytes" => json!(["1Mi", "2Gi", 0, -1]),
        "maxMemory" => json!(["auto", "60%", "101%", 0, 1_u64 << 31]),
        "requests" | "limits" => {
            json!([{"cpu": 1}, {"cpu": 0.5}, {"memory": "8Gi"}, {"memory": "plenty"}])
        }
        "config" => json!([
            {"maxmemory-policy": "allkeys-lru"}, {"tcp-backlog": 1024}, {"maxclients": 0},
            {"port": 1}, {"appendonly": true}, {"activedefrag": true}, {"HZ": 20}, {"hz": 1.5},
            {"hz": 20, "Hz": 20}, {"latency-tracking-info-percentiles": 99.9}, {"a": [1]},
        ]),
        "tls" => {
            json!([{"secretName": "a"}, {"secretName": "a", "bus": false, "plaintextPort": true}])
        }
        "duration" | "renewBefore" => json!(["720h", "30d"]),
        "passwordFile" => json!(["/vault/secrets/a", "/a/", "/$(A)"]),
        "passwordFiles" => json!([["/a"], ["/a", "/b"], ["/a/"]]),
        "rules" => json!(["+@read ~*", ">secret"]),
        _ => json!([]),
    }
}
