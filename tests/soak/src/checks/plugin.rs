//! `kubectl holdfast report` and `top` work during and after faults, and a report has no secret.

use std::process::Output;

use holdfast_e2e::context;
use serde_json::Value;

use super::{Check, Verdict, eventually};
use crate::cluster::{Cluster, items, text};

/// Passwords, the store's key, the tag of the constant keys, and an ACL rule.
const SECRETS: [&str; 5] = ["soak-first", "soak-second", "soak-store-key", "{constant", "+ping"];

const TOP: [&str; 3] = ["top", "--duration", "1"];

/// Anything may be missing, because the API server can be frozen too.
pub(crate) fn during_faults(cluster: &Cluster<'_>) -> Verdict {
    // The first step of an episode comes after a second, which this takes.
    run(cluster, &TOP)?;
    report(cluster).map(drop)
}

pub(crate) fn at_rest(cluster: &Cluster<'_>) -> Verdict {
    // A secret is a violation at once.
    eventually(|| {
        let bundle = match report(cluster) {
            Ok(bundle) => bundle,
            Err(violation) => return Ok(Err(violation)),
        };
        for pod in cluster.refresh().iter().filter(|pod| pod.has_data()) {
            let has = |section: &str| !bundle[section][&pod.name].is_null();
            let lack = || format!("the report lacks {}: {}", pod.name, bundle["about"]);
            Check::Plugin.require(has("nodes") && has("logs"), lack)?;
        }
        Ok(Ok(()))
    })??;
    eventually(|| {
        let output = run(cluster, &TOP)?;
        let top: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let is_partial = items(&top["notes"]).iter().any(|note| text(note).contains("left out"));
        Check::Plugin.require(output.status.success() && !is_partial, || format!("top: {output:?}"))
    })
}

/// Null if none was written.
fn report(cluster: &Cluster<'_>) -> Verdict<Value> {
    let file = cluster.platform.directory.join(format!("report-{}.json", crate::now_ms()));
    run(cluster, &["report", "--timeout", "20", "--file", file.to_str().unwrap()])?;
    let bundle = std::fs::read_to_string(&file).unwrap_or_default();
    let found = SECRETS.iter().find(|secret| bundle.contains(**secret));
    Check::Plugin.require(found.is_none(), || format!("{} has {found:?}", file.display()))?;
    Ok(serde_json::from_str(&bundle).unwrap_or_default())
}

fn run(cluster: &Cluster<'_>, args: &[&str]) -> Verdict<Output> {
    let program = std::env::current_exe().unwrap().with_file_name("kubectl-holdfast");
    let mut plugin = context::command(program.to_str().unwrap());
    plugin.args(args).args([cluster.name, "-o", "json", "-n", &cluster.platform.world.namespace]);
    let output = plugin.output().expect("kubectl-holdfast is built beside this program");
    let has_ended = matches!(output.status.code(), Some(0 | 1));
    Check::Plugin.require(has_ended, || format!("{args:?} has crashed: {output:?}"))?;
    Ok(output)
}
