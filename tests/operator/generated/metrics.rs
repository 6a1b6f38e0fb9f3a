//! `docs/reference/metrics.md` lists every metric, and the alerts and dashboard use no others.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use holdfast::runtime::metrics::{ClusterLabels, ConditionLabels, EffectLabels, Metrics};
use holdfast_testkit::{TIMEOUT, free_port, poll};
use holdfast_wire::state::{NodeRole, VolumeState};
use serde_json::Value;

use crate::files::{assert_fresh, page, read, table};

const INTRODUCTION: &str = "\
The operator serves `/metrics` on port 8080, and each node on port 9121. Metric names are stable. To
set up scraping, alerts and the dashboard, see [Monitoring](../monitoring.md).";

const OPERATOR: &str = "
## Operator metrics

Metrics about one cluster have the labels `namespace` and `name`. `holdfast_condition` also has
`condition`, one of the [condition types](conditions.md). `holdfast_effects_total` has `effect` and
`result`.
";

const NODE: &str = "
## Node metrics

Metrics that start with `redis_` have the same names as in redis_exporter, so existing Redis
dashboards work. The chart's PodMonitor adds the labels `holdfast_dev_cluster` and
`holdfast_dev_shard`.

The metrics of each command have the label `cmd`. `redis_master_last_io_seconds_ago` and
`redis_master_sync_in_progress` have `master_host` and `master_port`. These and the persistence
metrics are up to 1 s old.

The nodes of a [standby](../disaster-recovery.md) also have the gauges
`holdfast_standby_incomplete_slots` and `holdfast_standby_lag_seconds`.
";

const GATEWAY: &str = "
## Gateway metrics

Each gateway pod serves these on port 9121. `holdfast_gateway_errors_total` has the label `reason`:
`cross_slot`, `unavailable`, `unknown_outcome` or `unsupported`.
";

const ALERTS: &str = "
## Alerts

The rules are in `charts/holdfast/files/alerts.yaml`. An alert fires when its condition has held for
the time in the For column.
";

const STATUS_COMMAND: &str =
    "kubectl holdfast status {{ $labels.name }} -n {{ $labels.namespace }}";

/// A family of the text format: its type and its help.
type Families = BTreeMap<String, (String, String)>;

fn families(text: &str) -> Families {
    let mut found = Families::new();
    for line in text.lines() {
        let tokens: Vec<&str> = line.splitn(4, ' ').collect();
        match tokens.as_slice() {
            ["#", "HELP", name, help] => {
                (*help).clone_into(&mut found.entry((*name).to_owned()).or_default().1);
            }
            ["#", "TYPE", name, kind] => {
                (*kind).clone_into(&mut found.entry((*name).to_owned()).or_default().0);
            }
            _ => {}
        }
    }
    found
}

fn of_operator() -> Families {
    let metrics = Metrics::default();
    let (namespace, name) = ("shop".to_owned(), "cache".to_owned());
    let cluster = ClusterLabels { namespace: namespace.clone(), name: name.clone() };
    // A family without a member is not exported.
    metrics.reconciles.get_or_create(&cluster).inc();
    metrics.reconcile_errors.get_or_create(&cluster).inc();
    metrics.silent_nodes.get_or_create(&cluster).set(0);
    metrics.slots_assigned.get_or_create(&cluster).set(0);
    metrics.slots_lost.get_or_create(&cluster).inc();
    metrics.data_losses.get_or_create(&cluster).inc();
    metrics.oom_kills.get_or_create(&cluster).inc();
    metrics.certificate_expiry.get_or_create(&cluster).set(0.0);
    metrics.last_backup.get_or_create(&cluster).set(0.0);
    metrics.scheduled_backup.get_or_create(&cluster).set(0.0);
    metrics.archive_lag.get_or_create(&cluster).set(0.0);
    for family in [&metrics.standby, &metrics.standby_blocked, &metrics.standby_first_copy] {
        family.get_or_create(&cluster).set(0);
    }
    metrics.source_lag.get_or_create(&cluster).set(0);
    metrics.source_lag_limit.get_or_create(&cluster).set(0);
    metrics.last_success.get_or_create(&cluster).set(0.0);
    metrics.set_fleet_update(&cluster, Some(holdfast::api::FleetUpdateState::Failed));
    let effect = EffectLabels { effect: "Apply".into(), result: "ok".into() };
    metrics.effects.get_or_create(&effect).inc();
    let condition = ConditionLabels { namespace, name, condition: "Ready".into() };
    metrics.conditions.get_or_create(&condition).set(1);
    families(&metrics.text().unwrap())
}

/// The metrics of a replica in a cluster, plus those that only a durable primary has.
fn of_node() -> Families {
    use holdfast_node::admin::{NodeFacts, render_metrics};
    let mut facts = NodeFacts::default();
    facts.volume = Some(VolumeState::default());
    facts.health.cluster_enabled = true;
    facts.health.role = NodeRole::Replica;
    facts.copies = Some((2, 1));
    families(&render_metrics(facts).unwrap())
}

/// The metrics of a gateway process that has no nodes.
fn of_gateway() -> Families {
    let mut password = tempfile::NamedTempFile::new().unwrap();
    password.write_all(b"secret").unwrap();
    let [nodes, port, admin] = [(); 3].map(|()| free_port());
    let args = format!(
        "node gateway --nodes 127.0.0.1:{nodes} --bind 127.0.0.1 --port {port} \
         --admin-port {admin} --control-password-file"
    );
    let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
    command.args(args.split(' ')).arg(password.path()).stdout(Stdio::null());
    let mut gateway = command.spawn().unwrap();
    let response = poll(TIMEOUT, || {
        let (mut socket, mut text) =
            (TcpStream::connect(("127.0.0.1", admin)).ok()?, String::new());
        socket.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").ok()?;
        socket.read_to_string(&mut text).ok().map(|_| text)
    });
    gateway.kill().unwrap();
    gateway.wait().unwrap();
    families(&response.unwrap())
}

fn metrics_table(families: &Families) -> String {
    let rows = families.iter().map(|(name, (kind, help))| {
        // The exposition format appends this to a counter's name.
        let suffix = if kind == "counter" { "_total" } else { "" };
        [format!("`{name}{suffix}`"), kind.clone(), help.trim_end_matches('.').to_owned()]
    });
    table(["Name", "Type", "Description"], rows)
}

fn alerts_table() -> String {
    let file: Value = serde_saphyr::from_str(&read("charts/holdfast/files/alerts.yaml")).unwrap();
    let groups = file["groups"].as_array().unwrap();
    let rules = groups.iter().flat_map(|group| group["rules"].as_array().unwrap());
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let rows = rules.filter(|rule| rule["alert"].is_string()).map(|rule| {
        let notes = &rule["annotations"];
        let meaning = format!("{} {}", text(&notes["summary"]), text(&notes["description"]))
            .replace("{{ $labels.namespace }}/{{ $labels.name }}", "CLUSTER")
            .replace("{{ $labels.namespace }}/{{ $labels.holdfast_dev_cluster }}", "CLUSTER")
            .replace(STATUS_COMMAND, "`kubectl holdfast status`")
            .replace("{{ $labels.pod }}", "POD")
            .replace("{{ $value | humanize1024 }}B", "N bytes")
            .replace("docs/troubleshooting.md", "[Troubleshooting](../troubleshooting.md)");
        assert!(!meaning.contains("{{"), "an unknown template in {meaning:?}");
        let name = format!("`{}`", text(&rule["alert"]));
        [name, text(&rule["labels"]["severity"]), text(&rule["for"]), meaning]
    });
    table(["Alert", "Severity", "For", "Meaning and remedy"], rows)
}

#[test]
fn every_metric_stands_in_the_docs() {
    let text = page("Metrics and alerts", "the metric registries and the alerts", INTRODUCTION)
        + OPERATOR
        + &metrics_table(&of_operator())
        + NODE
        + &metrics_table(&of_node())
        + GATEWAY
        + &metrics_table(&of_gateway())
        + ALERTS
        + &alerts_table();
    assert_fresh("docs/reference/metrics.md", &text);
}

/// The words in `text` that have the prefix of a metric name.
fn names_in(text: &str) -> BTreeSet<String> {
    let is_part = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let tokens = text.split(|c| !is_part(c));
    let is_name = |token: &&str| token.starts_with("holdfast_") || token.starts_with("redis_");
    // `holdfast_dev_*` are labels that Prometheus derives from pod labels.
    tokens
        .filter(is_name)
        .filter(|token| !token.starts_with("holdfast_dev_"))
        .map(str::to_owned)
        .collect()
}

#[test]
fn alerts_and_dashboards_use_only_exported_metrics() {
    let mut exported = BTreeSet::new();
    for (name, (kind, _)) in of_operator().into_iter().chain(of_node()).chain(of_gateway()) {
        match kind.as_str() {
            "counter" => exported.insert(format!("{name}_total")),
            "histogram" => exported.insert(format!("{name}_bucket")),
            _ => exported.insert(name),
        };
    }
    for file in ["alerts.yaml", "dashboard.json"] {
        let text = read(&format!("charts/holdfast/files/{file}"));
        let used = names_in(&text);
        assert!(used.len() >= 5, "{file} uses hardly any metric: {used:?}");
        let unknown: Vec<_> = used.difference(&exported).collect();
        assert!(unknown.is_empty(), "{file} uses {unknown:?}, which nothing exports");
    }
}

#[test]
fn every_alert_has_a_test() {
    let alerts = read("charts/holdfast/files/alerts.yaml");
    let tests = read("tests/operator/alerts/alerts.yaml");
    for line in alerts.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")) {
        let fires = format!("alertname=\"{line}\",alertstate=\"firing\"}})'\n        exp_samples");
        assert!(tests.contains(&fires), "tests/operator/alerts/alerts.yaml never sees {line} fire");
    }
}
