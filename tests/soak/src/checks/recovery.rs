//! Waits for Ready after the faults have ended, and does what status asks of a user.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::{Check, LAG_MAX, Verdict, status};
use crate::cluster::{Cluster, condition, items, text};
use crate::guarantee::Guarantee;
use crate::{edits, log};

/// For a status that does not change, and three times as long in all.
const TIMEOUT: Duration = Duration::from_secs(150);
/// A request that the operator withdraws within this time needed no person.
const REACTION_TIME: Duration = Duration::from_secs(15);

/// The remedies of docs/troubleshooting.md.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Action {
    AcceptLoss(String),
    ReassignEmpty,
    ReplaceVolume(String),
}

/// Returns the actions that it took.
pub(crate) fn wait(cluster: &Cluster<'_>, spec: &Value, rules: Guarantee) -> Verdict<Vec<Action>> {
    let (began, mut taken) = (Instant::now(), Vec::new());
    let (mut state, mut request) = ((None, began), (None, began));
    loop {
        let object = cluster.object();
        let missing = missing_condition(&object, spec);
        if missing != state.0 {
            log(format!("  {}", missing.as_deref().unwrap_or("Ready")));
            state = (missing, Instant::now());
        }
        let is_late = began.elapsed() > 3 * TIMEOUT;
        if let Some(missing) = &state.0 {
            Check::Recovery.require(state.1.elapsed() < TIMEOUT && !is_late, || missing.clone())?;
        } else if let Err(violation) = status::matches_spec(cluster, spec) {
            if state.1.elapsed() > LAG_MAX || is_late {
                return Err(violation);
            }
        } else if object["spec"]["dataLossPolicy"].is_string() {
            cluster.patch(&json!({"spec": {"dataLossPolicy": null}}));
        } else {
            return Ok(taken);
        }
        let asked = requested_action(cluster, &object);
        if asked != request.0 {
            request = (asked, Instant::now());
        } else if let Some(action) = request.0.take_if(|_| request.1.elapsed() > REACTION_TIME) {
            let is_justified = match action {
                Action::ReplaceVolume(_) => rules.may_ask_for_volume,
                Action::AcceptLoss(_) | Action::ReassignEmpty => rules.may_ask_for_loss,
            };
            Check::Recovery
                .require(is_justified, || format!("needless {action:?}: {:?}", state.0))?;
            perform(cluster, &action);
            taken.push(action);
        }
        std::thread::sleep(Duration::from_millis(500));
    }
}

fn missing_condition(object: &Value, spec: &Value) -> Option<String> {
    let mut needed = vec!["Ready", "Available", "ConfigApplied", "CredentialsApplied"];
    let has_promise = edits::is_sync(spec) || edits::is_durable(spec) && edits::replicas(spec) > 0;
    // The scheduler of the rig only prefers to keep the copies apart.
    let is_placed = condition(object, "Durable")["reason"] != "SharedNode";
    needed.extend((has_promise && is_placed).then_some("Durable"));
    needed.extend(spec["tls"].is_object().then_some("TLSReady"));
    needed.extend((spec["backup"]["continuous"] == true).then_some("ContinuousArchiving"));
    let kind = needed.into_iter().find(|kind| condition(object, kind)["status"] != "True")?;
    let (found, step) = (condition(object, kind), text(&object["status"]["operation"]["step"]));
    Some(format!("not {kind}, {}: {} [{step}]", text(&found["reason"]), text(&found["message"])))
}

fn requested_action(cluster: &Cluster<'_>, object: &Value) -> Option<Action> {
    let (stalled, pods) = (condition(object, "Stalled"), cluster.pods());
    // A user first waits for the pods that can return.
    if let Some(pod) = pods.iter().find(|pod| pod.pid.is_none() && pod.has_data()) {
        let is_named = stalled["status"] == "True" && text(&stalled["message"]).contains(&pod.name);
        let refuses_to_start = pod.last_exit["exitCode"] == 1;
        return (is_named && refuses_to_start).then(|| Action::ReplaceVolume(pod.name.clone()));
    }
    // In `Replicated` mode, the cluster must recover without a user.
    let durability = &object["status"]["durability"];
    if let Some(outage) = items(&durability["outages"]).first()
        && durability["mode"] != "Replicated"
    {
        return Some(Action::AcceptLoss(text(&outage["id"]).to_owned()));
    }
    let is_lost = condition(object, "DataLossRisk")["reason"] == "CopiesLost";
    (is_lost && object["spec"]["dataLossPolicy"].is_null()).then_some(Action::ReassignEmpty)
}

fn perform(cluster: &Cluster<'_>, action: &Action) {
    log(format!("the user acts: {action:?}"));
    match action {
        Action::AcceptLoss(id) => {
            let annotations = json!({"holdfast.dev/accept-data-loss": id});
            cluster.patch(&json!({"metadata": {"annotations": annotations}}));
        }
        Action::ReassignEmpty => {
            cluster.patch(&json!({"spec": {"dataLossPolicy": "ReassignEmpty"}}));
        }
        Action::ReplaceVolume(pod) => {
            cluster.platform.delete("persistentvolumeclaims", &format!("data-{pod}"));
            cluster.platform.delete("pods", pod);
        }
    }
}
