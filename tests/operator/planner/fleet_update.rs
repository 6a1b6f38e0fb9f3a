//! The decisions of fleet updates, on clusters whose health the test sets.

use holdfast::api::FleetUpdateState::{
    self, Failed, Skipped, Starting, Updated, Updating, Waiting,
};
use holdfast::api::{ANNOTATION_SKIP_FLEET_UPDATES as SKIP, RedisCluster, RedisClusterStatus};
use holdfast::facts::Observed;
use holdfast::report::{Fleet, Report};
use holdfast::validate::{Defaults, FleetSettings, validate_partially};
use kube::ResourceExt;
use serde_json::{Value, json};

use crate::random::Dice;

struct Clusters {
    all: Vec<RedisCluster>,
    settings: FleetSettings,
    fleet: Fleet,
    tag: &'static str,
    seconds: i64,
}

fn cluster(name: usize, spec: &Value) -> RedisCluster {
    let mut object = json!({"metadata": {"name": format!("c{name}")}, "spec": spec});
    (object["spec"]["shards"], object["status"]) = (json!(1), json!({"nodeImage": "n:0.9.0"}));
    serde_json::from_value(object).unwrap()
}

impl Clusters {
    fn new(edit: impl Fn(&mut FleetSettings)) -> Self {
        let mut settings = FleetSettings { fleet_updates: true, ..FleetSettings::default() };
        edit(&mut settings);
        let all = (0..4).map(|name| cluster(name, &json!({}))).collect();
        let mut new = Self { all, settings, fleet: Fleet::default(), tag: "0.10.0", seconds: 0 };
        new.change_leader();
        new
    }

    fn change_leader(&mut self) {
        self.fleet = Fleet::new(self.settings.clone());
        self.fleet.list(&self.all);
    }

    fn decide(&mut self, object: &RedisCluster, phase: &str) -> RedisClusterStatus {
        let (node_repository, node_tag) = ("n".to_owned(), self.tag.to_owned());
        let defaults = Defaults {
            node_repository,
            node_tag,
            operator_namespace: None,
            has_dns: true,
            for_new_clusters: holdfast::api::CreationDefaults::default(),
        };
        let status = RedisClusterStatus { phase: phase.into(), ..object.status.clone().unwrap() };
        let mut report = Report { status, events: Vec::new() };
        let observed = Observed { at_ms: self.seconds * 1000, ..Observed::default() };
        let cluster = validate_partially(object, &defaults).0;
        self.fleet.advance(object, &cluster, &observed, &mut report);
        report.status
    }

    /// Two reconciles at this time.
    fn at(&mut self, seconds: i64, index: usize, phase: &str) -> Option<FleetUpdateState> {
        self.seconds = seconds;
        for _ in 0..2 {
            self.all[index].status = Some(self.decide(&self.all[index].clone(), phase));
        }
        self.status(index).fleet_update.as_ref().map(|update| update.state)
    }

    fn status(&mut self, index: usize) -> &mut RedisClusterStatus {
        self.all[index].status.as_mut().unwrap()
    }
}

#[test]
fn only_a_healthy_cluster_that_needs_no_person_is_started() {
    assert_eq!(Clusters::new(|it| it.fleet_updates = false).at(0, 0, "Ready"), None);
    let mut fleet = Clusters::new(|_| ());
    for (spec, phase, state) in [
        (json!({"image": {"tag": "0.9.0"}}), "Ready", None),
        (json!({"image": {"repository": "mine"}}), "Ready", None),
        (json!({"replicasPerShard": 0}), "Ready", Some(Skipped)),
        (json!({"update": {"primary": "Supervised"}}), "Ready", Some(Skipped)),
        (json!({"durability": {"mode": "Sync", "minCopies": 2}}), "Ready", Some(Skipped)),
        (json!({}), "Paused", Some(Skipped)),
        (json!({}), "Healing", Some(Skipped)),
    ] {
        fleet.all[0] = cluster(0, &spec);
        assert_eq!(fleet.at(0, 0, phase), state, "{spec} {phase}");
        assert_eq!(fleet.status(0).node_image, "n:0.9.0");
    }
    fleet.all[0].annotations_mut().insert(SKIP.into(), "yes".into());
    assert_eq!(fleet.at(0, 0, "Ready"), Some(Skipped));
    fleet.fleet = Fleet::new(fleet.settings.clone());
    assert_eq!(fleet.at(0, 1, "Ready"), Some(Waiting));
}

#[test]
fn a_tag_that_is_not_the_next_version_must_be_accepted() {
    for (tags, state) in [
        (&["v1.0.0-rc1", "0.9.1", "0.7.0"][..], Updating),
        (&["0.8.9", "0.11.0", "2.0.0", "0.9.0-rc1", "latest", "1234567"], Skipped),
    ] {
        for tag in tags {
            let fleet = Clusters::new(|it| {
                it.fleet_accept_changes = vec!["0.9.0:0.7.0".into(), "0.8.0:0.8.9".into()];
            });
            assert_eq!(Clusters { tag, ..fleet }.at(0, 0, "Ready"), Some(state), "{tag}");
        }
    }
}

#[test]
fn updates_start_only_within_the_window_and_a_bad_one_names_its_flag() {
    let in_tokyo = |window: &str| {
        Clusters::new(|it| {
            (it.fleet_window, it.fleet_time_zone) =
                (Some(window.into()), Some("Asia/Tokyo".into()));
        })
    };
    for (after, state) in [(-1, Waiting), (0, Updating), (14_399, Updating), (14_400, Waiting)] {
        let opens = 20_000 * 86_400 + 14 * 3600;
        assert_eq!(in_tokyo("0 23 * * *").at(opens + after, 0, "Ready"), Some(state));
    }
    assert!(in_tokyo("nightly").settings.check().unwrap_err().starts_with("--fleet-window must"));
}

#[test]
fn the_next_batch_waits_until_every_cluster_has_stayed_healthy() {
    let mut fleet = Clusters::new(|it| it.fleet_max_concurrent = 2);
    for (seconds, index, phase, state) in [
        (0, 0, "Ready", Updating),
        (10, 1, "Ready", Updating),
        (10, 2, "Ready", Waiting),
        (100, 0, "Ready", Updating),
        (150, 0, "Healing", Updating),
        (160, 0, "Ready", Updating),
        (220, 0, "Ready", Updated),
        (220, 2, "Ready", Waiting),
        (1809, 1, "Degraded", Updating),
        (1810, 1, "Degraded", Failed),
        (1900, 1, "Ready", Failed),
        (1900, 2, "Ready", Waiting),
        (1960, 1, "Ready", Updated),
        (1960, 2, "Ready", Updating),
    ] {
        assert_eq!(fleet.at(seconds, index, phase), Some(state), "{index} at {seconds}");
    }
    let lost = json!({"type": "DataLost", "status": "True", "reason": "", "message": "",
        "lastTransitionTime": "2030-01-01T00:00:00Z"});
    fleet.status(2).conditions.push(serde_json::from_value(lost).unwrap());
    assert_eq!([2, 3].map(|index| fleet.at(1961, index, "Ready")), [Some(Failed), Some(Waiting)]);
}

#[test]
fn rolling_one_cluster_back_does_not_pass_the_image_on_to_the_next() {
    let ways_on: [fn(&mut Clusters); 2] = [
        |fleet| fleet.tag = "0.10.1",
        |fleet| _ = fleet.all[0].annotations_mut().insert(SKIP.into(), "true".into()),
    ];
    for go_on in ways_on {
        let mut fleet = Clusters::new(|it| it.fleet_min_ready_seconds = 0);
        fleet.at(0, 0, "Ready");
        fleet.all[0].spec.image.tag = Some("0.9.0".into());
        for is_enabled in [false, true] {
            fleet.settings.fleet_updates = is_enabled;
            fleet.change_leader();
            assert_eq!(fleet.at(1, 1, "Ready"), is_enabled.then_some(Waiting));
            assert_eq!(fleet.at(1, 0, "Ready"), Some(Failed));
        }
        go_on(&mut fleet);
        assert_eq!([0, 1].map(|index| fleet.at(2, index, "Ready")), [None, Some(Updating)]);
    }
}

/// No update ever ends here, so at most two clusters may ever get the image.
#[test]
fn the_limit_holds_with_late_writes_lagging_watches_and_new_leaders() {
    let mut late_starts = 0;
    for seed in 1..300 {
        let (mut fleet, mut dice) = (Clusters::new(|it| it.fleet_max_concurrent = 2), Dice(seed));
        let (mut cache, mut sent, mut leader) = (fleet.all.clone(), Vec::new(), 0);
        let mut started = std::collections::BTreeSet::new();
        for version in 0..80 {
            let index = dice.roll(4);
            match dice.roll(8) {
                0 => {
                    fleet.change_leader();
                    (cache, leader) = (fleet.all.clone(), leader + 1);
                }
                1 | 2 => cache[index] = fleet.all[index].clone(),
                3 | 4 if !sent.is_empty() => {
                    let (index, seen, status, sender): (
                        usize,
                        RedisCluster,
                        RedisClusterStatus,
                        _,
                    ) = sent.swap_remove(dice.roll(sent.len()));
                    let is_current = seen.resource_version() == fleet.all[index].resource_version();
                    if is_current || !Fleet::needs_version(&seen, &status) {
                        let state = status.fleet_update.as_ref().unwrap().state;
                        late_starts += usize::from(state == Starting && sender != leader);
                        started.extend((status.node_image == "n:0.10.0").then_some(index));
                        fleet.all[index].status = Some(status);
                        fleet.all[index].metadata.resource_version = Some(version.to_string());
                    }
                }
                _ => {
                    let status = fleet.decide(&cache[index], ["Ready", "Ready", ""][dice.roll(3)]);
                    sent.push((index, cache[index].clone(), status, leader));
                }
            }
            assert!(started.len() <= 2, "seed {seed}");
        }
    }
    assert!(late_starts > 50, "{late_starts}");
}
