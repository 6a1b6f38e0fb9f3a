//! The charts keep their values and defaults, and the operator's renders with the last release's.

use std::process::Command;

use crate::fixtures::{
    assert_reviewed, copy, in_last_release, in_repository, read_yaml, recording, write_yaml,
};
use crate::schema::{self, is_within, strip_prose};

/// `generated` names the values whose schemas come from a CRD, which has its own fixture.
fn check(chart: &str, fixture: &str, generated: &[&str]) {
    let (folder, fixture) = (in_repository("charts").join(chart), in_last_release(fixture));
    let values = read_yaml(&folder.join("values.yaml"));
    let mut schema = read_yaml(&folder.join("values.schema.json"));
    strip_prose(&mut schema);
    for name in generated {
        schema["properties"][name].as_object_mut().unwrap().clear();
    }
    if recording().is_some() {
        write_yaml(&fixture.join("values.yaml"), &values);
        write_yaml(&fixture.join("schema.yaml"), &schema);
    }
    let mut breaks = schema::breaks(&read_yaml(&fixture.join("schema.yaml")), &schema, chart);
    for (name, old) in read_yaml(&fixture.join("values.yaml")).as_object().unwrap() {
        if !is_within(old, &values[name]) {
            breaks.push(format!("{chart}.{name} was {old} and is {}", values[name]));
        }
    }
    assert_reviewed(&fixture, breaks);
}

#[test]
fn every_value_keeps_its_default_and_accepts_what_it_did() {
    check("holdfast", "chart", &[]);
    check("holdfast-instance", "instance-chart", &["spec", "users"]);
}

/// `helm upgrade --reuse-values` puts the old chart's values.yaml in the place of the new one. So a
/// template must not depend on the default of a value that was added later.
#[test]
#[ignore = "needs helm"]
fn the_chart_renders_with_reused_values() {
    let monitoring = "metrics.serviceMonitor.enabled=true,metrics.podMonitor.enabled=true,\
                      metrics.alerts.enabled=true,metrics.dashboard.enabled=true";
    let chart = tempfile::tempdir().unwrap();
    copy(&in_repository("charts/holdfast"), chart.path());
    copy(&in_last_release("chart/values.yaml"), &chart.path().join("values.yaml"));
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
