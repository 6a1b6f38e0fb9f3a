//! Reads the gateway's Deployment, which is among the observed objects.

use serde_json::Value;

use super::{ObjectFact, Observed};
use crate::api::GatewayStatus;
use crate::resources::Kind;

/// What the Deployment's status does not show.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GatewayPods {
    /// The number of terminating pods that may still have clients.
    pub draining: usize,
    /// Kubernetes' reason why a pod does not run.
    pub obstacle: Option<String>,
}

/// The gateway's Deployment.
#[derive(Clone, Copy)]
pub(crate) struct GatewayFact<'a>(pub(crate) &'a ObjectFact, &'a GatewayPods);

impl Observed {
    pub(crate) fn gateway(&self) -> Option<GatewayFact<'_>> {
        let deployment = self.objects.iter().find(|fact| fact.kind == Kind::Deployment)?;
        Some(GatewayFact(deployment, &self.gateway_pods))
    }
}

impl<'a> GatewayFact<'a> {
    pub(crate) fn counts(self) -> GatewayStatus {
        let count = |field: &str| self.0.live["status"][field].as_i64().unwrap_or(0) as i32;
        GatewayStatus {
            replicas: count("replicas"),
            ready_replicas: count("readyReplicas"),
            updated_replicas: count("updatedReplicas"),
        }
    }

    /// Whether a pod of an earlier template may exist, apart from those that are draining.
    pub(crate) fn is_rolling_out(self) -> bool {
        let (live, counts) = (&self.0.live, self.counts());
        let generation = live["metadata"]["generation"].as_i64().unwrap_or(1);
        live["status"]["observedGeneration"].as_i64().unwrap_or(1) < generation
            || counts.updated_replicas < counts.replicas
    }

    /// Whether every process that may have clients is of the present template.
    pub(crate) fn is_uniform(self) -> bool {
        !self.is_rolling_out() && self.1.draining == 0
    }

    /// Kubernetes' reason why a pod is not created or does not run.
    pub(crate) fn obstacle(self) -> Option<&'a str> {
        let mut conditions = self.0.live["status"]["conditions"].as_array().into_iter().flatten();
        let refusal =
            conditions.find(|it| it["type"] == "ReplicaFailure" && it["status"] == "True");
        let refusal = refusal.and_then(|condition| condition["message"].as_str());
        refusal.or(self.1.obstacle.as_deref())
    }

    /// The spec of its pod template.
    pub(crate) fn pod_spec(self) -> &'a Value {
        &self.0.live["spec"]["template"]["spec"]
    }

    /// The value of a directive in its pod template.
    pub(crate) fn directive(self, name: &str) -> Option<&'a str> {
        let (args, flag) =
            (self.pod_spec()["containers"][0]["args"].as_array()?, format!("--{name}"));
        args.iter().skip_while(|arg| **arg != *flag).nth(1)?.as_str()
    }
}
