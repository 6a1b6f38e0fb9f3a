//! A real Prometheus scrapes the operator and the nodes, and the dashboards find their data.
//!
//! The test stands in for the Prometheus operator: it turns the chart's monitors into targets.

use std::time::Duration;

use holdfast_e2e::api::API;
use holdfast_e2e::prometheus::Prometheus;
use holdfast_e2e::redis_nodes::{connect, primary};
use holdfast_e2e::world::{OPERATORS, WAIT_MAX, helm, run};
use holdfast_e2e::{World, in_repository};
use serde_json::{Value, json};

const SPEC: &str = "shards: 1
resources: {limits: {memory: 256Mi}}
storage: {size: 1Gi}
persistence: {mode: aof}";

/// What Grafana dashboard 763 and the rules and dashboard of redis_exporter's mixin read, without
/// the prefix `redis_`.
const EXPORTER_METRICS: &str = "up uptime_in_seconds connected_clients blocked_clients \
    memory_used_bytes memory_max_bytes memory_used_rss_bytes total_system_memory_bytes \
    commands_processed_total commands_total commands_duration_seconds_total keyspace_hits_total \
    keyspace_misses_total net_input_bytes_total net_output_bytes_total db_keys db_keys_expiring \
    expired_keys_total evicted_keys_total connected_slaves master_last_io_seconds_ago \
    cluster_state cluster_slots_fail cluster_slots_pfail";

/// Queries that return data only if the values and labels are right.
const VALUES: [&str; 10] = [
    "count(redis_up == 1) == 2",
    r#"redis_db_keys{db="db0"} - redis_db_keys_expiring{db="db0"} == 2"#,
    r#"redis_commands_total{cmd="setex"} == 1"#,
    r#"irate(redis_commands_duration_seconds_total{cmd="get"}[1m])
        / irate(redis_commands_total{cmd="get"}[1m]) > 0 < 1"#,
    "redis_total_system_memory_bytes == 256 * 1024 * 1024",
    "redis_memory_used_rss_bytes / redis_memory_used_bytes > 0",
    r#"redis_master_last_io_seconds_ago{master_port="6379"} >= 0"#,
    "redis_aof_enabled * redis_aof_last_write_status * redis_aof_last_bgrewrite_status == 1",
    "redis_aof_current_size_bytes > 0",
    "redis_rdb_last_bgsave_status * redis_rdb_last_save_timestamp_seconds > 0",
];

/// The spec of the monitor that a template of the chart renders.
fn monitor(template: &str) -> Value {
    let values = "metrics.podMonitor.enabled=true,metrics.podMonitor.job=redis,\
                  metrics.serviceMonitor.enabled=true,clusterWide=true";
    let (chart, template) = (in_repository("charts/holdfast"), format!("templates/{template}"));
    let yaml = helm(&["template", "holdfast", &chart, "--set", values, "-s", &template]);
    let yaml = yaml.split("---\n").find(|object| object.contains("Monitor\nmetadata:"));
    let to_json = ["patch", "--local", "-f=-", "--type=merge", "-p={}", "-o=json"];
    run("kubectl", &to_json, yaml).parse::<Value>().unwrap()["spec"].take()
}

/// A scrape job for the pods of a namespace that have the port of the monitor's endpoint.
fn job(name: &str, namespace: &str, monitor: &Value, endpoint: &Value) -> Value {
    let pods = API.get(&format!("/api/v1/namespaces/{namespace}/pods")).unwrap();
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let target = |pod: &Value| {
        let (container, pod_labels) = (&pod["spec"]["containers"][0], &pod["metadata"]["labels"]);
        for term in list(&monitor["selector"]["matchExpressions"]) {
            assert_eq!(term["operator"], "Exists");
            pod_labels.get(term["key"].as_str()?)?;
        }
        let port = list(&container["ports"]).into_iter().find(|p| p["name"] == endpoint["port"])?;
        let address = format!("{}:{}", pod["status"]["podIP"].as_str()?, port["containerPort"]);
        let mut labels = json!({
            "namespace": namespace, "pod": pod["metadata"]["name"],
            "container": container["name"], "endpoint": endpoint["port"],
        });
        for label in list(&monitor["podTargetLabels"]).iter().filter_map(Value::as_str) {
            labels[label.replace(['.', '/'], "_")] = pod_labels[label].clone();
        }
        Some(json!({"targets": [address], "labels": labels}))
    };
    let relabel = |rule: &Value| {
        let (label, replacement) = (&rule["targetLabel"], &rule["replacement"]);
        json!({"action": rule["action"], "target_label": label, "replacement": replacement})
    };
    json!({
        "job_name": name,
        "metrics_path": endpoint["path"],
        "honor_labels": endpoint["honorLabels"] == true,
        "static_configs": list(&pods["items"]).iter().filter_map(target).collect::<Vec<_>>(),
        "relabel_configs": list(&endpoint["relabelings"]).iter().map(relabel).collect::<Vec<_>>(),
    })
}

/// The queries of the chart's dashboard, for its panels and its variables.
fn dashboard_queries() -> Vec<String> {
    let text = std::fs::read_to_string(in_repository("charts/holdfast/files/dashboard.json"));
    let text = text.unwrap();
    let dashboard: Value = text.parse().unwrap();
    let panels = dashboard["panels"].as_array().unwrap().iter();
    let targets = panels.filter_map(|panel| panel["targets"].as_array()).flatten();
    let mut queries: Vec<String> =
        targets.map(|target| target["expr"].as_str().unwrap().to_owned()).collect();
    assert_eq!(queries.len(), text.matches("\"expr\"").count());
    for variable in dashboard["templating"]["list"].as_array().unwrap() {
        let Some(query) = variable["query"]["query"].as_str() else { continue };
        let arguments = query.strip_prefix("label_values(").unwrap().trim_end_matches(')');
        let (series, label) = arguments.rsplit_once(", ").unwrap();
        queries
            .push(format!("{series} and on({label}) {{__name__=~\"holdfast_.+\",{label}!=\"\"}}"));
    }
    queries
}

#[test]
#[ignore = "needs a Kubernetes cluster (HOLDFAST_E2E_CONTEXT) and Prometheus"]
fn every_query_of_the_dashboards_returns_data() {
    let world = World::new("monitoring");
    world.create("cache", SPEC);
    let (nodes, operator) = (monitor("monitoring.yaml"), monitor("metrics.yaml"));
    let prometheus = Prometheus::start(&json!({
        "global": {"scrape_interval": "2s"},
        "rule_files": [in_repository("charts/holdfast/files/alerts.yaml")],
        "scrape_configs": [
            job("nodes", &world.namespace, &nodes, &nodes["podMetricsEndpoints"][0]),
            job("operator", OPERATORS, &operator, &operator["endpoints"][0]),
        ],
    }));
    let password = world.password("cache");
    let ip = primary(&world, "cache", &password, 0).unwrap().ip;
    let mut node = connect(&ip, &password, WAIT_MAX).unwrap();
    redis::cmd("MSET").arg(&["{k}a", "1", "{k}b", "1"]).exec(&mut node).unwrap();
    redis::cmd("SETEX").arg(&["{k}c", "3600", "1"]).exec(&mut node).unwrap();

    let with_variables = |query: &String| {
        let query = query.replace("$namespace", &world.namespace).replace("$cluster", "cache");
        query.replace("$__rate_interval", "1m")
    };
    let mut empty: Vec<String> = dashboard_queries().iter().map(with_variables).collect();
    // Only a standby has this series.
    empty.retain(|query| !query.starts_with("holdfast_source_lag_seconds{"));
    let of_dashboard = empty.len();
    let selected = |name| format!(r#"redis_{name}{{job="redis",namespace!="",instance!=""}}"#);
    empty.extend(EXPORTER_METRICS.split(' ').map(selected).chain(VALUES.map(str::to_owned)));
    let total = empty.len();
    for _ in 0..30 {
        redis::cmd("GET").arg("{k}a").exec(&mut node).unwrap();
        empty.retain(|query| !prometheus.has_data(query));
        if empty.is_empty() {
            break;
        }
        std::thread::sleep(Duration::from_secs(2));
    }
    assert!(empty.is_empty(), "these queries return no data: {empty:#?}");
    println!("{total} queries return data, {of_dashboard} of them from the chart's dashboard");
    world.end();
}
