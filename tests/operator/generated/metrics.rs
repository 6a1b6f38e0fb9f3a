//! Metrics are promises: docs/metrics.md tells all of them, and whatever watches uses no others.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::PathBuf;

use holdfast::runtime::metrics::{ClusterLabels, ConditionLabels, EffectLabels, Metrics};
use holdfast_node::admin::{Facts, metrics_text};
use holdfast_wire::state::{NodeRole, VolumeState};

const INTRODUCTION: &str = "\
# Metrics

Written by `UPDATE_EXPECT=1 cargo test -p holdfast --test generated`. The operator serves its
own at port 8080, each node at port 9121, both at `/metrics`. With the Prometheus operator the chart
connects them:

```sh
helm upgrade holdfast charts/holdfast --namespace holdfast-system --reset-then-reuse-values \\
  --set metrics.serviceMonitor.enabled=true --set metrics.podMonitor.enabled=true \\
  --set metrics.alerts.enabled=true --set metrics.dashboard.enabled=true
```

Without it, `charts/holdfast/files` has the alerts and the dashboard as files. Nodes call what
redis_exporter has, too, by its names, so that dashboards for Redis work; each target carries
`holdfast_dev_cluster` and `holdfast_dev_shard` from its pod's labels.

![The dashboard's panels while a cluster scales out and loses a pod](dashboard.png)

The dashboard's own queries and layout, drawn from a Prometheus by `tests/operator/alerts/picture.py`;
Grafana's style differs.
";

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

/// A family of the text format: its type and its help.
type Families = BTreeMap<String, (String, String)>;

fn families(text: &str) -> Families {
    let mut found = Families::new();
    for line in text.lines() {
        let words: Vec<&str> = line.splitn(4, ' ').collect();
        match words.as_slice() {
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
    // A family without a member is not told.
    metrics.reconciles.get_or_create(&cluster).inc();
    metrics.reconcile_errors.get_or_create(&cluster).inc();
    metrics.silent_nodes.get_or_create(&cluster).set(0);
    metrics.slots_assigned.get_or_create(&cluster).set(0);
    metrics.slots_lost.get_or_create(&cluster).inc();
    metrics.data_losses.get_or_create(&cluster).inc();
    metrics.oom_kills.get_or_create(&cluster).inc();
    metrics.certificate_expiry.get_or_create(&cluster).set(0.0);
    metrics.last_success.get_or_create(&cluster).set(0.0);
    let effect = EffectLabels { effect: "Apply".into(), result: "ok".into() };
    metrics.effects.get_or_create(&effect).inc();
    let condition = ConditionLabels { namespace, name, condition: "Ready".into() };
    metrics.conditions.get_or_create(&condition).set(1);
    families(&metrics.text().unwrap())
}

/// Those of a replica in a cluster: it tells all that a primary does, and more.
fn of_node() -> Families {
    let mut facts = Facts { volume: Some(VolumeState::default()), ..Facts::default() };
    facts.health.cluster_enabled = true;
    facts.health.role = NodeRole::Replica;
    families(&metrics_text(facts).unwrap())
}

fn table(families: &Families) -> String {
    let mut text = "\n| Name | Type | What |\n|---|---|---|\n".to_owned();
    for (name, (kind, help)) in families {
        // The text format adds this to the name of what only grows.
        let suffix = if kind == "counter" { "_total" } else { "" };
        writeln!(text, "| `{name}{suffix}` | {kind} | {} |", help.trim_end_matches('.')).unwrap();
    }
    text
}

#[test]
fn every_metric_stands_in_the_docs() {
    let mut text = INTRODUCTION.to_owned();
    text += "\n## The operator's\n";
    text += &table(&of_operator());
    text += "\n## A node's\n";
    text += &table(&of_node());
    expect_test::expect_file![root().join("docs/metrics.md")].assert_eq(&text);
}

/// Words of a text that are names of metrics by their beginning.
fn names_in(text: &str) -> BTreeSet<String> {
    let is_part = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let words = text.split(|c| !is_part(c));
    let is_name = |word: &&str| word.starts_with("holdfast_") || word.starts_with("redis_");
    // A label that Prometheus makes of a pod's.
    words
        .filter(is_name)
        .filter(|word| !word.starts_with("holdfast_dev_"))
        .map(str::to_owned)
        .collect()
}

#[test]
fn alerts_and_dashboards_use_only_what_is_told() {
    let mut told = BTreeSet::new();
    for (name, (kind, _)) in of_operator().into_iter().chain(of_node()) {
        match kind.as_str() {
            "counter" => told.insert(format!("{name}_total")),
            "histogram" => told.insert(format!("{name}_bucket")),
            _ => told.insert(name),
        };
    }
    for file in ["alerts.yaml", "dashboard.json"] {
        let text =
            std::fs::read_to_string(root().join("charts/holdfast/files").join(file)).unwrap();
        let used = names_in(&text);
        assert!(used.len() >= 5, "{file} uses hardly any metric: {used:?}");
        let unknown: Vec<_> = used.difference(&told).collect();
        assert!(unknown.is_empty(), "{file} uses {unknown:?}, which nobody tells");
    }
}

#[test]
fn every_alert_has_a_test() {
    let alerts = std::fs::read_to_string(root().join("charts/holdfast/files/alerts.yaml")).unwrap();
    let tests = std::fs::read_to_string(root().join("tests/operator/alerts/alerts.yaml")).unwrap();
    for line in alerts.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")) {
        let fires = format!("alertname=\"{line}\",alertstate=\"firing\"}})'\n        exp_samples");
        assert!(tests.contains(&fires), "tests/operator/alerts/alerts.yaml never sees {line} fire");
    }
}
