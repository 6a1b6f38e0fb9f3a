//! Tests of `spec.config`, from the manifest through the rendered file to the node's own parser.

use holdfast_api_store::schema;
use holdfast_directives::TABLE;
use holdfast_node::config::Config;
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::{Value, json};

use super::*;
use crate::resources::configuration;
use crate::validate::{Defaults, ValidatedCluster, validate};

fn validated(config: &Value) -> Result<ValidatedCluster, String> {
    let object = json!({
        "apiVersion": "holdfast.dev/v1alpha1", "kind": "RedisCluster",
        "metadata": {"name": "cache"}, "spec": {"shards": 1, "config": config},
    });
    let defaults = Defaults {
        node_repository: "node".into(),
        node_tag: "1".into(),
        operator_namespace: None,
        has_dns: true,
        for_new_clusters: crate::api::CreationDefaults::default(),
    };
    validate(&serde_json::from_value(object).unwrap(), &defaults)
        .map_err(|faults| faults.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))
}

fn rendered(config: &Value) -> Result<String, String> {
    validated(config).map(|cluster| configuration(&cluster, cluster.new_cluster_id))
}

/// What a starting node reads from the file, without the Secrets that a pod mounts.
fn read_by_node(text: &str) -> Config {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    let path = file.path().to_str().unwrap();
    let args = [path, "--requirepass-file", "", "--masterauth-file", ""].map(str::to_owned);
    holdfast_node::cli::read_config(&args).unwrap()
}

/// What the API server objects to in `spec.config`.
fn schema_errors(config: &Value) -> Vec<String> {
    static CRD: std::sync::LazyLock<Value> = std::sync::LazyLock::new(|| json!(crate::api::crd()));
    let field = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/config";
    let errors = schema::validate(CRD.pointer(field).unwrap(), config, "spec.config");
    errors.iter().map(ToString::to_string).collect()
}

fn settable() -> Vec<&'static Directive> {
    TABLE.iter().filter(|directive| why_owned(directive.name).is_none()).collect()
}

#[test]
fn all_directives_that_are_not_owned_can_be_set_at_once() {
    let defaults = settable().into_iter().map(|row| (row.name.to_owned(), json!(row.default)));
    let config = Value::Object(defaults.collect());
    assert_eq!(schema_errors(&config), [""; 0]);
    let node = read_by_node(&rendered(&config).unwrap());
    assert!(settable().iter().all(|directive| node.is_default(directive)));
}

#[test]
fn values_reach_the_node_however_they_are_written() {
    let limits = "normal 0 0 0 slave 1073741824 67108864 90 pubsub 1024 0 0";
    for (name, value, shown) in [
        ("activedefrag", json!(true), "yes"),
        ("ActiveDefrag", json!("TRUE"), "yes"),
        ("disable-thp", json!(false), "no"),
        ("rdbcompression", json!("false"), "no"),
        ("tls-auth-clients-user", json!(false), "off"),
        ("maxmemory-policy", json!("AllKeys-LRU"), "allkeys-lru"),
        ("hash-max-ziplist-entries", json!(7), "7"),
        ("SLOWLOG-MAX-LEN", json!(1e6), "1000000"),
        ("latency-tracking-info-percentiles", json!(99.9), "99.9"),
        ("latency-tracking-info-percentiles", json!("50 99.99"), "50 99.99"),
        ("client-query-buffer-limit", json!("1.5Gi"), "1610612736"),
        ("client-output-buffer-limit", json!("replica 1Gi 64mb 90\npubsub 1kb 0 0\n"), limits),
        ("notify-keyspace-events", json!(""), ""),
        ("server-cpulist", json!("0-3:2,5"), "0-3:2,5"),
    ] {
        let config = json!({ name: value });
        assert_eq!(schema_errors(&config), [""; 0]);
        let node = read_by_node(&rendered(&config).unwrap());
        assert_eq!(node.shown(table::find(name).unwrap()), shown, "{config}");
    }
}

#[test]
fn a_mistake_is_refused_with_its_remedy_and_by_the_schema_where_it_can() {
    for (name, value, remedy, by_schema) in [
        ("maxmemory", json!("1gb"), "spec.maxMemory", true),
        ("appendonly", json!(true), "spec.persistence.mode", true),
        ("save", json!(""), "spec.persistence.mode", true),
        ("slaveof", json!("a 1"), "spec.replicasPerShard", true),
        ("include", json!("/etc/passwd"), "other files", true),
        ("hz", json!(1.5), "integer", true),
        ("holdfast-silence-ms", json!(599), "600", true),
        ("maxmemory-policy", json!("lru"), "allkeys-lru", true),
        ("activedefrag", json!("maybe"), "yes", true),
        ("MaxMemory", json!("1gb"), "spec.maxMemory", false),
        ("maxmemory-polcy", json!({"a": [1]}), "is not a directive", false),
        ("", json!(1), "is not a directive", false),
        ("client-output-buffer-limit", json!("pubsub 1"), "number of arguments", false),
        ("syslog-ident", json!("a".repeat(1025)), "1024 bytes", false),
        ("repl-timeout", json!(10), "must exceed repl-ping-replica-period", false),
        ("repl-ping-replica-period", json!(60), "repl-timeout must exceed", false),
        ("cluster-link-sendbuf-limit", json!(1), "at least 1mb", false),
    ] {
        let config = json!({ name: value });
        let names_both = |error: &String| {
            error.starts_with(&format!("spec.config.{name}: ")) && error.contains(remedy)
        };
        let (error, errors) = (validated(&config).unwrap_err(), schema_errors(&config));
        assert!(names_both(&error), "{error}");
        assert_eq!(errors.iter().any(names_both), by_schema, "{config}: {errors:?}");
    }
}

#[test]
fn two_spellings_of_one_directive_are_an_error() {
    for [first, second] in [["HZ", "hz"], ["busy-reply-threshold", "lua-time-limit"]] {
        let error = validated(&json!({ first: 5, second: 5 })).unwrap_err();
        assert!(
            error.starts_with(&format!("spec.config.{second}: is the same directive as {first}"))
        );
    }
}

/// The startup lines are part of the pod revision, and the others of the file's revision.
#[test]
fn what_the_first_release_accepted_is_rendered_as_it_was() {
    let config = json!({"disable-thp": "YES", "tcp-backlog": 1024, "repl-backlog-size": "64mb"});
    let text = rendered(&config).unwrap();
    assert!(text.contains("\ndisable-thp YES\ntcp-backlog 1024\n"), "{text}");
    assert!(text.contains("\nrepl-backlog-size \"64mb\"\n"), "{text}");
}

/// Values that are often valid, and mixed with whatever could end an argument or a line.
fn values() -> impl Strategy<Value = String> {
    const PARTS: &[&str] = &[
        "\"",
        "'",
        "\\",
        "\n",
        "\r",
        "\0",
        " ",
        "\t",
        "#",
        "\\n",
        "\\x0a",
        "\u{85}",
        "\u{2028}",
        "é",
        "port 1",
        "user a on",
        "# revision 1",
        "yes",
        "1",
        "2mb",
        "pubsub 1 1 1",
        "KEA",
    ];
    let parts = prop::collection::vec(select(PARTS), 0..6).prop_map(|parts| parts.concat());
    prop_oneof![4 => parts, 1 => any::<String>()]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn a_value_never_adds_a_directive_or_keeps_a_node_from_starting(
        directive in prop_oneof![
            select(settable()),
            select(settable().into_iter().filter(|row| takes_text(row)).collect::<Vec<_>>()),
        ],
        value in values(),
    ) {
        let is_free_text = matches!(directive.kind, Kind::Text);
        let Ok(text) = rendered(&json!({ directive.name: value })) else {
            prop_assert!(!is_free_text);
            return Ok(());
        };
        let plain = rendered(&json!({})).unwrap();
        prop_assert_eq!(text.lines().count(), plain.lines().count() + 1);
        let (node, plain) = (read_by_node(&text), read_by_node(&plain));
        for other in TABLE.iter().filter(|other| other.id != directive.id) {
            prop_assert!(!node.differs(&plain, other.id), "{} changed", other.name);
        }
        prop_assert!(node.users.is_empty());
        prop_assert!(!is_free_text || node.text(directive.id) == value);
    }
}

fn takes_text(directive: &Directive) -> bool {
    matches!(directive.kind, Kind::Text | Kind::Checked(_))
}
