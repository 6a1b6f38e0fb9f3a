//! One RedisCluster as the API shows it.

use std::sync::Mutex;

use serde_json::{Value, json};

use crate::platform::{Platform, pid_of, runs_pod};

/// The name of the cluster under test.
pub(crate) const NAME: &str = "soak";

pub(crate) struct Cluster<'a> {
    pub(crate) platform: &'a Platform,
    pub(crate) name: &'static str,
    pods: Mutex<Vec<Pod>>,
    /// The names of the pods that no fault may end.
    spared: Mutex<Vec<String>>,
}

/// By the pod's labels, which can lag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Primary,
    Replica,
    Arbiter,
    Agent,
    Gateway,
}

#[derive(Debug, Clone)]
pub(crate) struct Pod {
    pub(crate) name: String,
    pub(crate) ip: String,
    pub(crate) role: Role,
    pub(crate) shard: String,
    pub(crate) pid: Option<u32>,
    pub(crate) claim: Option<String>,
    pub(crate) is_terminating: bool,
    pub(crate) is_ready: bool,
    /// How its previous container ended.
    pub(crate) last_exit: Value,
}

impl Pod {
    pub(crate) fn has_data(&self) -> bool {
        matches!(self.role, Role::Primary | Role::Replica)
    }

    fn new(object: &Value, known: &[Self]) -> Self {
        let (metadata, spec, status) = (&object["metadata"], &object["spec"], &object["status"]);
        let (name, uid) = (text(&metadata["name"]), text(&metadata["uid"]));
        let label = |name: &str| text(&metadata["labels"][name]);
        let pid = known.iter().find(|pod| pod.name == name).and_then(|pod| pod.pid);
        let claim = |it: &Value| Some(it["persistentVolumeClaim"]["claimName"].as_str()?.into());
        Self {
            name: name.to_owned(),
            ip: text(&status["podIP"]).to_owned(),
            role: match (label("app.kubernetes.io/name"), label("holdfast.dev/role")) {
                ("holdfast", "primary") => Role::Primary,
                ("holdfast", _) => Role::Replica,
                ("holdfast-arbiter", _) => Role::Arbiter,
                ("holdfast-gateway", _) => Role::Gateway,
                _ => Role::Agent,
            },
            shard: label("holdfast.dev/shard").to_owned(),
            pid: pid.filter(|pid| runs_pod(*pid, uid)).or_else(|| pid_of(uid)),
            claim: items(&spec["volumes"]).iter().find_map(claim),
            is_terminating: metadata["deletionTimestamp"].is_string(),
            is_ready: status["containerStatuses"][0]["ready"] == true,
            last_exit: status["containerStatuses"][0]["lastState"]["terminated"].clone(),
        }
    }
}

impl<'a> Cluster<'a> {
    pub(crate) fn create(platform: &'a Platform, name: &'static str, spec: &Value) -> Self {
        platform.create("redisclusters", &manifest("RedisCluster", name, spec));
        Self { platform, name, pods: Mutex::default(), spared: Mutex::default() }
    }

    pub(crate) fn object(&self) -> Value {
        self.platform.get("redisclusters", self.name)
    }

    pub(crate) fn patch(&self, patch: &Value) {
        self.platform.patch("redisclusters", self.name, patch);
    }

    /// Makes an edit without effect, so that [`condition`] waits for a new observation.
    pub(crate) fn outdate_status(&self) {
        let seconds = 600 + crate::now_ms() % 100_000;
        self.patch(&json!({"spec": {"failover": {"lostNode": {"gracePeriodSeconds": seconds}}}}));
    }

    pub(crate) fn spare(&self, pods: &[Pod]) {
        self.spared.lock().unwrap().extend(pods.iter().map(|pod| pod.name.clone()));
    }

    pub(crate) fn is_spared(&self, pod: &Pod) -> bool {
        self.spared.lock().unwrap().contains(&pod.name)
    }

    /// The pods as of the last refresh.
    pub(crate) fn pods(&self) -> Vec<Pod> {
        self.pods.lock().unwrap().clone()
    }

    pub(crate) fn refresh(&self) -> Vec<Pod> {
        let (list, known) = (self.platform.get("pods", ""), self.pods());
        let Some(all) = list["items"].as_array() else { return known };
        let own = all.iter().filter(|it| text(&it["metadata"]["name"]).starts_with(self.name));
        let pods: Vec<_> = own.map(|it| Pod::new(it, &known)).collect();
        self.pods.lock().unwrap().clone_from(&pods);
        pods
    }
}

pub(crate) fn manifest(kind: &str, name: &str, spec: &Value) -> Value {
    let metadata = json!({"name": name});
    json!({"apiVersion": "holdfast.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec})
}

/// A condition that describes the object's present spec, or null.
pub(crate) fn condition<'a>(object: &'a Value, kind: &str) -> &'a Value {
    let found = items(&object["status"]["conditions"]).iter().find(|it| it["type"] == kind);
    found
        .filter(|it| it["observedGeneration"] == object["metadata"]["generation"])
        .unwrap_or(&Value::Null)
}

pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(crate) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

pub(crate) fn time_ms(value: &Value) -> Option<i64> {
    Some(text(value).parse::<jiff::Timestamp>().ok()?.as_millisecond())
}
