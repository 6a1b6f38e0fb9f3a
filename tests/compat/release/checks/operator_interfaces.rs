//! The operator's metrics, HTTP routes, condition types, and reasons of conditions and events.

use std::path::Path;
use std::sync::Arc;

use holdfast::api::FleetUpdateState;
use holdfast::conditions::ConditionType;
use holdfast::runtime::metrics::{ClusterLabels, ConditionLabels, EffectLabels, Metrics, http};

use crate::fixtures::{
    Surface, assert_each, assert_kept, entries, in_repository, metrics, name, read, recording,
};
use crate::node::http_get;

/// A family is exposed only when it has a series.
fn filled_metrics() -> Metrics {
    let metrics = Metrics::default();
    let (namespace, name) = ("shop".to_owned(), "cache".to_owned());
    let cluster = ClusterLabels { namespace: namespace.clone(), name: name.clone() };
    metrics.reconciles.get_or_create(&cluster).inc();
    metrics.reconcile_errors.get_or_create(&cluster).inc();
    metrics.silent_nodes.get_or_create(&cluster).set(0);
    metrics.slots_assigned.get_or_create(&cluster).set(0);
    metrics.slots_lost.get_or_create(&cluster).inc();
    metrics.certificate_expiry.get_or_create(&cluster).set(0.0);
    metrics.last_success.get_or_create(&cluster).set(0.0);
    metrics.data_losses.get_or_create(&cluster).inc();
    metrics.oom_kills.get_or_create(&cluster).inc();
    metrics.last_backup.get_or_create(&cluster).set(0.0);
    metrics.scheduled_backup.get_or_create(&cluster).set(0.0);
    metrics.archive_lag.get_or_create(&cluster).set(0.0);
    metrics.standby.get_or_create(&cluster).set(0);
    metrics.standby_blocked.get_or_create(&cluster).set(0);
    metrics.standby_first_copy.get_or_create(&cluster).set(0);
    metrics.source_lag.get_or_create(&cluster).set(0);
    metrics.source_lag_limit.get_or_create(&cluster).set(0);
    metrics.set_fleet_update(&cluster, Some(FleetUpdateState::Updated));
    let effect = EffectLabels { effect: "Apply".into(), result: "ok".into() };
    metrics.effects.get_or_create(&effect).inc();
    let condition = ConditionLabels { namespace, name, condition: "Ready".into() };
    metrics.conditions.get_or_create(&condition).set(1);
    metrics
}

#[test]
fn metrics_and_routes_are_kept() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let listener = runtime.block_on(http::listen(([127, 0, 0, 1], 0).into())).unwrap();
    let address = listener.local_addr().unwrap();
    runtime.spawn(http::serve(listener, Arc::new(filled_metrics())));
    let mut today = metrics(&http_get(address, "/metrics").1);
    for route in ["/metrics", "/livez", "/readyz"] {
        today.insert(format!("GET {route} {}", http_get(address, route).0));
    }
    assert_kept("operator-http.txt", &today);
}

#[test]
fn condition_types_keep_their_names_and_polarity() {
    let fact = |kind: &ConditionType| match kind.healthy_status() {
        Some(status) => format!("{} is good when {status}", kind.as_str()),
        None => format!("{} is neither good nor bad", kind.as_str()),
    };
    assert_kept("conditions.txt", &ConditionType::ALL.iter().map(fact).collect());
}

/// The one-word capitalised string literals of the code below `path`, without its tests.
fn literals(path: &Path) -> Surface {
    if path.is_dir() && name(path) != "tests" {
        return entries(path).iter().flat_map(|entry| literals(entry)).collect();
    }
    if path.extension().is_none_or(|extension| extension != "rs") || name(path) == "tests.rs" {
        return Surface::new();
    }
    let is_reason = |word: &&str| {
        word.starts_with(char::is_uppercase) && word.chars().all(char::is_alphanumeric)
    };
    let text = read(path);
    let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
    code.split('"').filter(is_reason).map(str::to_owned).collect()
}

/// Reasons are string literals with no table, so this looks for those of the manual in the source.
/// The planner's scenarios test when each one is reported.
#[test]
fn reasons_of_conditions_and_events_are_kept() {
    let today = literals(&in_repository("src"));
    let mut reasons = Surface::new();
    if recording().is_some() {
        for page in ["docs/reference/conditions.md", "docs/users.md"] {
            let page = read(&in_repository(page));
            let quoted = page.split('`').filter(|text| today.contains(*text));
            reasons.extend(quoted.map(str::to_owned));
        }
        // The pages also quote commands.
        reasons.retain(|reason| reason.contains(char::is_lowercase));
    }
    assert_each("reasons.txt", &reasons, |reason| today.contains(reason));
}
