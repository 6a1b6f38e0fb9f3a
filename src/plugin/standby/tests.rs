//! Tests of what `promote` refuses before it stops a write, and of the lines in `status`.

use super::*;
use crate::api::ms_of;

const NOW: &str = "2026-05-01T12:00:00Z";

fn object(name: &str, standby: Value, status: Value) -> Value {
    let following = json!({
        "type": "Standby", "status": "True", "reason": "Following", "message": "",
        "lastTransitionTime": NOW,
    });
    json!({
        "metadata": {"name": name, "uid": name, "generation": 1},
        "spec": {"shards": 1, "standby": standby},
        "status": {
            "observedGeneration": 1, "clusterId": format!("id-{name}"), "nodes": 2, "readyNodes": 2,
            "standby": status, "conditions": [following],
        },
    })
}

fn west() -> Value {
    let status = json!({
        "stage": "Standby", "term": "new.id-west", "sourceCluster": "id-east", "lagSeconds": 1,
        "completeUntil": NOW, "message": "following east",
    });
    object("west", json!({"source": {"address": "east:6379"}}), status)
}

/// The verdict after these changes of `[standby, primary]`.
fn verdict(changes: &[(&str, Value)]) -> Result<(), String> {
    let mut both = json!([west(), object("east", json!({"enabled": false}), json!({}))]);
    for (path, value) in changes {
        let (parent, field) = path.rsplit_once('/').unwrap();
        both.pointer_mut(parent).unwrap()[field] = value.clone();
    }
    let [standby, primary]: [RedisCluster; 2] = serde_json::from_value(both).unwrap();
    checks::can_switch_over(&standby, &primary, ms_of(NOW).unwrap())
}

#[test]
fn a_switchover_that_would_keep_writers_waiting_is_refused_with_its_remedy() {
    assert_eq!(verdict(&[]), Ok(()));
    let delayed = json!({"archive": {"source": {"url": "s3://a"}, "delay": "1h"}});
    for (path, value, expected) in [
        ("/1/metadata/uid", json!("west"), "with --from"),
        ("/1/status/clusterId", json!("other"), "has the ID other"),
        ("/0/status/standby/sourceCluster", Value::Null, "does not follow east yet"),
        ("/0/status/standby/lagSeconds", json!(6), "6 s behind"),
        ("/0/status/standby/completeUntil", json!("2026-05-01T11:00:00Z"), "its operator runs"),
        ("/0/status/conditions/0/status", json!("False"), "is not following"),
        ("/0/spec/standby", delayed, "remove spec.standby.archive.delay"),
        ("/0/spec/paused", json!(true), "resume west"),
        ("/1/spec/hibernate", json!(true), "wake east"),
        ("/1/metadata/generation", json!(2), "latest spec of east"),
        ("/1/status/readyNodes", json!(1), "hold back the token"),
        ("/1/status/standby", json!({"stage": "Standby", "term": "new.a"}), "itself a standby"),
        ("/0/status/standby/promotionRisk", json!("shard 1 would evict"), "shard 1 would evict"),
        ("/1/spec/standby/archive", json!({"source": {"url": "s3://a"}}), "no current archive"),
    ] {
        let why = verdict(&[(path, value)]).unwrap_err();
        assert!(why.contains(expected), "{path}: {why}");
    }
}

#[test]
fn a_switchover_is_refused_if_its_target_cannot_be_written_to_or_followed() {
    let (following, mut outage) = (&west()["status"]["conditions"][0], json!({}));
    outage.clone_from(following);
    (outage["type"], outage["status"]) = (json!("Available"), json!("False"));
    let why = verdict(&[("/0/status/conditions", json!([following, outage]))]).unwrap_err();
    assert!(why.contains("west could not accept writes"), "{why}");
    let mut changes = vec![("/0/spec/mode", json!("Standalone"))];
    assert_eq!(verdict(&changes), Ok(()));
    changes.push(("/1/spec/standby/source", json!({"address": "west:6379"})));
    assert!(verdict(&changes).unwrap_err().contains("only west is in standalone mode"));
}

#[test]
fn an_interrupted_switchover_goes_on_whatever_the_lag_but_only_with_its_own_source() {
    let mut changes = vec![
        ("/1/spec/standby/enabled", json!(true)),
        ("/1/status/standby", json!({"stage": "Standby", "term": "id-east.7"})),
        ("/0/status/standby/lagSeconds", json!(60)),
        ("/0/status/conditions/0/status", json!("False")),
    ];
    assert_eq!(verdict(&changes), Ok(()));
    changes.push(("/1/metadata/annotations", json!({checks::ANNOTATION_SUCCESSOR: "id-north"})));
    assert!(verdict(&changes).unwrap_err().contains("was demoted for"));
    changes.push(("/1/status/clusterId", json!("other")));
    assert!(verdict(&changes).unwrap_err().contains("has the ID other"));
}

#[test]
fn the_archive_of_an_idle_source_is_close_enough() {
    let archive = ("/0/spec/standby", json!({"archive": {"source": {"url": "s3://a"}}}));
    let mut changes = vec![archive, ("/0/status/standby/lagSeconds", json!(300))];
    assert!(verdict(&changes).unwrap_err().contains("ContinuousArchiving of east"));
    changes.push(("/1/status/conditions/0/type", json!("ContinuousArchiving")));
    assert_eq!(verdict(&changes), Ok(()));
}

#[test]
fn the_status_shows_the_role_the_source_the_lag_the_token_and_the_consent() {
    let mut object = west();
    object["status"]["standby"]["demotionToken"] = json!("id-west.7");
    object["status"]["standby"]["dataLossId"] = json!("c0ffee");
    let mut cluster: RedisCluster = serde_json::from_value(object).unwrap();
    let expected = "Role: Standby; following east\n\
                    Source: east:6379 (cluster ID id-east)\n\
                    Lag: 1 s, complete until 2026-05-01T12:00:00Z\n\
                    Demotion token: id-west.7\n\
                    Consent needed: c0ffee; give it with kubectl holdfast accept-data-loss west\n";
    assert_eq!(summary(&cluster), expected);
    cluster.status = None;
    assert_eq!(summary(&cluster), "");
}

#[test]
fn a_preview_names_a_change_of_roles() {
    let note = |object: Value, standby: Value| {
        let next = serde_json::from_value(json!({"shards": 1, "standby": standby})).unwrap();
        forecast(&serde_json::from_value(object).unwrap(), &next).unwrap_or_default()
    };
    let east = || object("east", Value::Null, Value::Null);
    assert!(note(east(), json!({})).contains("demoted"));
    assert!(note(west(), Value::Null).contains("stays read-only"));
    assert!(note(west(), json!({"enabled": false, "forcePromotion": true})).contains("not fenced"));
    let earlier = json!({"enabled": false, "forcePromotion": true, "forcePromotionTerm": "new.a"});
    assert!(note(west(), earlier).contains("requested before"));
    assert_eq!([note(west(), json!({})), note(east(), Value::Null)], ["", ""]);
}

#[test]
fn a_standby_without_its_first_copy_is_not_forced() {
    let force = |status: Value| {
        let mut cluster = west();
        let fields = cluster["status"]["standby"].as_object_mut().unwrap();
        fields.extend(status.as_object().unwrap().clone());
        checks::can_force(&serde_json::from_value(cluster).unwrap())
    };
    assert!(force(json!({"incompleteSlots": 9})).unwrap_err().contains("forcePromotion"));
    assert_eq!(force(json!({"incompleteSlots": 9, "firstCopyTime": NOW})), Ok(()));
}
