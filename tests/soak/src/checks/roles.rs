//! Changes the roles of a cluster and its standby, and applies their earlier manifests in between.
//!
//! A cluster may accept writes only from a new request for its promotion until its next demotion
//! token. Those periods overlap only after a promotion by force beside a running primary. So this
//! rules out two writers, and also an old manifest that opens a cluster while both are read-only.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{scope, sleep};
use std::time::Duration;

use serde_json::{Value, json};

use super::standby::{edit, has_same_workloads, is_equal, is_following};
use super::writers::Probe;
use super::{Check, Verdict, eventually, resources};
use crate::cluster::{Cluster, condition, text};
use crate::plan::Plan;
use crate::random::Random;
use crate::standby::{RoleChange, Route, is_standalone};
use crate::workload::{Outcome, Workload};
use crate::{log, now_ms};

/// The first cluster is the primary. Returns what it has done, with one entry for each time.
pub(crate) fn check(
    clusters: [&Cluster<'_>; 2],
    plan: &Plan,
    workloads: &[Workload],
) -> Verdict<Vec<&'static str>> {
    let (probes, is_over) = ([true, false].map(Probe::new), &AtomicBool::new(false));
    let [primary, standby] = [0, 1].map(|at| Side::new(clusters[at], &probes[at]));
    let (route, random) = (plan.route, Random::new(plan.seed));
    let mut pair = Pair { primary, standby, route, workloads, random, done: Vec::new() };
    let verdict = scope(|scope| {
        for (probe, cluster) in probes.iter().zip(clusters) {
            scope.spawn(move || probe.run(cluster, is_over));
        }
        let verdict = plan.role_changes.iter().try_for_each(|change| pair.change(*change));
        is_over.store(true, Relaxed);
        verdict
    });
    // A second writer is the cause of whatever else has failed.
    probes.iter().try_for_each(Probe::verdict).and(verdict).map(|()| pair.done)
}

struct Pair<'a> {
    primary: Side<'a>,
    standby: Side<'a>,
    route: Route,
    workloads: &'a [Workload],
    random: Random,
    done: Vec<&'static str>,
}

impl Pair<'_> {
    fn change(&mut self, change: RoleChange) -> Verdict {
        // A cluster that follows nothing cannot take over.
        let change =
            if self.standby.can_follow(&self.primary) { change } else { RoleChange::UndoDemotion };
        log(format!("{change:?}, with {} as the primary", self.primary.cluster.name));
        match change {
            RoleChange::Switchover => self.switch_over()?,
            RoleChange::Force => self.force()?,
            RoleChange::UndoDemotion => drop(self.primary.demote(&self.standby, self.route)?),
        }
        self.repeat_manifests()?;
        if !self.primary.probe.may_write() {
            self.primary.force(&mut self.random)?;
            self.done.push("demotions undone by force");
        }
        self.settle()
    }

    fn switch_over(&mut self) -> Verdict {
        let (old, is_over) = (self.primary.cluster, &AtomicBool::new(false));
        let token = scope(|scope| {
            for workload in self.workloads {
                scope.spawn(move || {
                    let client = &mut workload.client(old);
                    while !is_over.load(Relaxed) {
                        workload.write(client);
                        sleep(Duration::from_millis(100));
                    }
                });
            }
            sleep(Duration::from_secs(1));
            let token = self.primary.demote(&self.standby, self.route);
            is_over.store(true, Relaxed);
            token
        })?;
        if self.random.percent(30) {
            self.repeat_manifests()?;
        }
        self.standby.promote(json!({"promotionToken": token}))?;
        std::mem::swap(&mut self.primary, &mut self.standby);
        self.done.push("switchovers to a standby");
        has_same_workloads(self.primary.cluster, old, self.workloads)?;
        self.settle()?;
        if !self.standby.can_follow(&self.primary) {
            return Ok(());
        }
        old.outdate_status();
        let status = self.standby.until("does not follow", |_, reason| reason == "Following")?;
        let is_free = status["copiedBytes"] == 0 && status["recopiedBytes"] == 0;
        Check::Standby.require(is_free, || format!("the old primary needed a copy: {status}"))
    }

    /// The old primary goes on writing, and must not give that up without a new consent.
    fn force(&mut self) -> Verdict {
        self.standby.force(&mut self.random)?;
        std::mem::swap(&mut self.primary, &mut self.standby);
        self.done.push("forced promotions of a standby");
        let (old, new) = (&mut self.standby, &self.primary);
        has_same_workloads(new.cluster, old.cluster, self.workloads)?;
        write_once(old.cluster, self.workloads)?;
        old.demote(new, self.route)?;
        if old.can_follow(new) {
            let status = old.until("has not diverged", |status, reason| {
                reason == "Diverged" && status["dataLossId"].is_string()
            })?;
            old.edit(json!({"acceptDataLoss": status["dataLossId"]}));
        }
        self.settle()
    }

    /// Applies earlier manifests, and then the present ones. That can leave both clusters demoted.
    fn repeat_manifests(&mut self) -> Verdict {
        let (sides, random) = ([&self.primary, &self.standby], &mut self.random);
        let mut chosen = Vec::new();
        for side in sides {
            let earlier = &side.manifests[..side.manifests.len() - 1];
            // Its last one as a primary is the most likely to open it.
            let last = earlier.iter().rfind(|it| it["enabled"] != true);
            let some = earlier.iter().filter(|it| Some(*it) == last || random.percent(35));
            chosen.extend(some.map(|manifest| (side, manifest)));
        }
        random.shuffle(&mut chosen);
        for (side, manifest) in chosen {
            if random.percent(10) {
                log("the operator restarts");
                side.cluster.platform.restart_operator();
            }
            side.repeat(manifest)?;
            self.done.push("earlier manifests applied");
        }
        sides.iter().try_for_each(|side| side.repeat(side.manifests.last().unwrap()))
    }

    /// Each workload can write only to the primary, and the standby gets that.
    fn settle(&self) -> Verdict {
        let (primary, standby) = (self.primary.cluster, self.standby.cluster);
        [primary.refresh(), standby.refresh()]
            .iter()
            .flatten()
            .try_for_each(resources::check_process)?;
        write_once(primary, self.workloads)?;
        refuses_writes(standby, self.workloads)?;
        if !self.standby.can_follow(&self.primary) {
            return Ok(());
        }
        eventually(|| is_following(&standby.object()).and_then(|()| is_equal(standby, primary)))
    }
}

struct Side<'a> {
    cluster: &'a Cluster<'a>,
    probe: &'a Probe,
    /// As it was before the first change of roles.
    spec: Value,
    /// Each `spec.standby` that the user has written, or null for none, up to the present one.
    manifests: Vec<Value>,
}

impl<'a> Side<'a> {
    fn new(cluster: &'a Cluster<'a>, probe: &'a Probe) -> Self {
        let spec = cluster.object()["spec"].take();
        Self { cluster, probe, manifests: vec![spec["standby"].clone()], spec }
    }

    fn can_follow(&self, other: &Self) -> bool {
        is_standalone(&self.spec) || !is_standalone(&other.spec)
    }

    /// Returns the token.
    fn demote(&mut self, successor: &Self, route: Route) -> Verdict<Value> {
        let mut fields = json!({});
        if self.can_follow(successor) {
            fields = route.to(successor.cluster.name, &successor.spec);
        }
        fields["enabled"] = json!(true);
        for request in ["promotionToken", "forcePromotion", "forcePromotionTerm"] {
            fields[request] = Value::Null;
        }
        self.edit(fields);
        self.await_token()
    }

    fn await_token(&self) -> Verdict<Value> {
        let mut status = self.until("has no token", |it, _| it["demotionToken"].is_string())?;
        self.probe.forbid();
        Ok(status["demotionToken"].take())
    }

    /// Only the first time needs no term.
    fn force(&mut self, random: &mut Random) -> Verdict {
        let is_first = self.manifests.iter().all(|it| it["forcePromotion"] != true);
        let term = (!is_first || random.percent(30))
            .then(|| self.cluster.object()["status"]["standby"]["term"].take());
        let fields =
            json!({"promotionToken": null, "forcePromotion": true, "forcePromotionTerm": term});
        self.promote(fields)
    }

    fn promote(&mut self, mut fields: Value) -> Verdict {
        let began_ms = now_ms();
        fields["enabled"] = json!(false);
        self.probe.allow();
        self.edit(fields);
        self.until("is not promoted", |status, _| status["stage"] == "Primary")?;
        // A probe that misses this writer would miss a forbidden one too.
        self.until("refuses the probe", |_, _| self.probe.has_written_since(began_ms)).map(drop)
    }

    fn edit(&mut self, fields: Value) {
        log(format!("  {}: edit {fields}", self.cluster.name));
        edit(self.cluster, fields);
        self.manifests.push(self.cluster.object()["spec"]["standby"].take());
    }

    /// Replaces `spec.standby`, and waits until the operator has obeyed or refused it.
    fn repeat(&self, manifest: &Value) -> Verdict {
        log(format!("  {}: again {manifest}", self.cluster.name));
        let (mut patch, object) = (manifest.clone(), self.cluster.object());
        if let Some((patch, live)) =
            patch.as_object_mut().zip(object["spec"]["standby"].as_object())
        {
            live.keys().for_each(|name| _ = patch.entry(name).or_insert(Value::Null));
        }
        edit(self.cluster, patch);
        let verdict = match (self.probe.may_write(), manifest["enabled"] == true) {
            (true, true) => self.await_token(),
            (true, false) => self.until("is demoted", |status, _| status["term"].is_null()),
            (false, true) => self.until("is no standby", |status, _| status["stage"] == "Standby"),
            (false, false) => self.until("does not refuse an old manifest", |_, reason| {
                ["PromotionRefused", "InvalidToken"].contains(&reason)
            }),
        };
        verdict.map(drop)
    }

    /// Waits for a `status.standby` and a reason of `Standby` that describe the present spec.
    fn until(&self, problem: &str, holds: impl Fn(&Value, &str) -> bool) -> Verdict<Value> {
        self.probe.verdict()?;
        eventually(|| {
            let (object, name) = (self.cluster.object(), self.cluster.name);
            let (status, reason) =
                (&object["status"]["standby"], text(&condition(&object, "Standby")["reason"]));
            let is_reached = condition(&object, "Ready").is_object() && holds(status, reason);
            Check::Roles.require(is_reached, || format!("{name} {problem}, {reason}: {status}"))?;
            Ok(status.clone())
        })
    }
}

fn write_once(cluster: &Cluster<'_>, all: &[Workload]) -> Verdict {
    all.iter().try_for_each(|workload| {
        let client = &mut workload.client(cluster);
        let refused = || format!("{} cannot write to {}", workload.tag, cluster.name);
        eventually(|| {
            Check::Roles.require(workload.write(client) == Outcome::Acknowledged, refused)
        })
    })
}

fn refuses_writes(cluster: &Cluster<'_>, all: &[Workload]) -> Verdict {
    all.iter().try_for_each(|workload| {
        let client = &mut workload.client(cluster);
        // The first attempts may only find the node.
        let is_open = (0..3).any(|_| workload.write(client) == Outcome::Acknowledged);
        Check::Roles.require(!is_open, || format!("demoted, but {} writes", workload.tag))
    })
}
