//! The gateway's Deployment and pods. One pod a tick is replaced, and then drains for a while.

use holdfast::facts::GatewayPods;
use holdfast::resources::Kind;
use holdfast_wire::tls_stage::TlsStage;
use serde_json::{Value, json};

use super::World;

const DRAIN_TICKS: u8 = 6;

#[derive(Clone, Debug, Default)]
pub(crate) struct Gateway {
    /// The template of each running pod.
    pub(crate) pods: Vec<Value>,
    /// The same for terminating pods, with the ticks until they exit.
    draining: Vec<(Value, u8)>,
    /// The number of pods that were ever stopped.
    pub(crate) stopped: usize,
    /// New pods cannot be scheduled.
    pub(crate) has_no_room: bool,
    pub(super) seen: GatewayPods,
}

fn key() -> (Kind, String) {
    (Kind::Deployment, "cache-gateway".to_owned())
}

fn uses_tls(template: &Value) -> bool {
    template["spec"]["containers"][0]["args"].to_string().contains(r#""--tls-cluster","yes""#)
}

impl World {
    /// Gives an applied Deployment the next generation, and the status of the last one.
    pub(super) fn keep_deployment_status(&self, live: &mut Value) {
        let former = self.objects.get(&key()).unwrap_or(&Value::Null);
        let generation = former["metadata"]["generation"].as_u64().unwrap_or(0);
        live["metadata"]["generation"] = json!(generation + 1);
        live["status"] = former["status"].clone();
    }

    pub(super) fn gateway_tick(&mut self) {
        let Gateway { pods, draining, stopped, has_no_room, seen } = &mut self.gateway;
        let Some(live) = self.objects.get_mut(&key()) else {
            *stopped += std::mem::take(pods).len();
            *seen = GatewayPods::default();
            return draining.clear();
        };
        draining.retain_mut(|(_, ticks)| std::mem::replace(ticks, ticks.saturating_sub(1)) > 1);
        let template = live["spec"]["template"].clone();
        let desired = live["spec"]["replicas"].as_u64().unwrap() as usize;
        let outdated = pods.iter().position(|pod| *pod != template).filter(|_| !*has_no_room);
        let mut gone = pods.split_off(desired.min(pods.len()));
        gone.extend(outdated.filter(|at| *at < pods.len()).map(|at| pods.remove(at)));
        *stopped += gone.len();
        draining.extend(gone.into_iter().map(|pod| (pod, DRAIN_TICKS)));
        if !*has_no_room {
            pods.resize(desired, template.clone());
        }
        let updated = pods.iter().filter(|pod| **pod == template).count();
        let pending = usize::from(*has_no_room && updated < desired);
        live["status"] = json!({
            "observedGeneration": live["metadata"]["generation"],
            "replicas": pods.len() + pending,
            "updatedReplicas": updated + pending,
            "readyReplicas": pods.len(),
        });
        let obstacle = (pending > 0).then_some("Pod cache-gateway-a: Unschedulable");
        *seen = GatewayPods { draining: draining.len(), obstacle: obstacle.map(str::to_owned) };
        self.check_gateway_links();
    }

    /// Every gateway must be able to connect to every node, including one that starts now.
    fn check_gateway_links(&mut self) {
        let running = self.nodes.values().filter(|node| node.alive).map(|node| node.tls_stage);
        let stages: Vec<TlsStage> = running.chain(self.written_tls_stage()).collect();
        let draining = self.gateway.draining.iter().map(|(pod, _)| pod);
        for pod in self.gateway.pods.iter().chain(draining) {
            if stages.iter().any(|it| !it.accepts_both() && it.opens_tls() != uses_tls(pod)) {
                self.violations.push(format!("a gateway cannot reach nodes in {stages:?}"));
            }
        }
    }
}
