//! The chart keeps its values and their defaults, and renders with an earlier release's values.

use std::path::PathBuf;
use std::process::Command;

use crate::fixtures::{
    assert_no_breaks, copy, in_repository, read_yaml, recording, releases, write,
};
use crate::schema::{self, is_within, strip_prose};

fn in_chart(file: &str) -> PathBuf {
    in_repository("charts/holdfast").join(file)
}

#[test]
fn every_value_keeps_its_default_and_accepts_what_it_did() {
    let values = read_yaml(&in_chart("values.yaml"));
    let mut schema = read_yaml(&in_chart("values.schema.json"));
    strip_prose(&mut schema);
    if let Some(folder) = recording() {
        write(&folder.join("chart/values.yaml"), &serde_saphyr::to_string(&values).unwrap());
        write(&folder.join("chart/schema.yaml"), &serde_saphyr::to_string(&schema).unwrap());
    }
    for release in releases() {
        let fixture = release.join("chart");
        let mut breaks = schema::breaks(&read_yaml(&fixture.join("schema.yaml")), &schema, "chart");
        for (name, old) in read_yaml(&fixture.join("values.yaml")).as_object().unwrap() {
            if !is_within(old, &values[name]) {
                breaks.push(format!("chart.{name} was {old} and is {}", values[name]));
            }
        }
        assert_no_breaks(&fixture, &breaks);
    }
}

/// `helm upgrade --reuse-values` puts the old chart's values.yaml in the place of the new one. So a
/// template must not depend on the default of a value that was added later.
#[test]
#[ignore = "needs helm"]
fn the_chart_renders_with_reused_values() {
    let monitoring = "metrics.serviceMonitor.enabled=true,metrics.podMonitor.enabled=true,\
                      metrics.alerts.enabled=true,metrics.dashboard.enabled=true";
    for release in releases() {
        let chart = tempfile::tempdir().unwrap();
        copy(&in_chart(""), chart.path());
        copy(&release.join("chart/values.yaml"), &chart.path().join("values.yaml"));
        for values in ["clusterWide=false", "clusterWide=true", "watchNamespaces={a}", monitoring] {
            let output = Command::new("helm")
                .args(["template", "holdfast", "--kube-version=1.31.0", "--set", values])
                .arg(chart.path())
                .output()
                .expect("this test needs helm on PATH");
            assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            assert!(String::from_utf8_lossy(&output.stdout).contains("kind: Deployment"));
        }
    }
}
