//! The modelled nodes' TLS stage. One node a tick follows the ConfigMap, so that they differ.

use holdfast::resources::Kind;
use holdfast_wire::tls_stage::TlsStage;

use super::World;

impl World {
    pub(super) fn has_directive(&self, start: &str) -> Option<bool> {
        let config_map = self.objects.get(&(Kind::ConfigMap, "cache-config".to_owned()))?;
        let text = config_map["data"]["holdfast.conf"].as_str()?.replace('"', "");
        Some(text.lines().any(|line| line.starts_with(start)))
    }

    /// The stage in the ConfigMap.
    pub(crate) fn written_tls_stage(&self) -> Option<TlsStage> {
        let is_on = |name| self.has_directive(&format!("{name} yes"));
        Some(TlsStage::of(is_on("tls-cluster")?, is_on("tls-transition")?))
    }

    /// Lets one node follow the ConfigMap, and checks that all can communicate and restart.
    pub(super) fn tls_tick(&mut self) {
        let Some(written) = self.written_tls_stage() else { return };
        let mut running = self.nodes.values_mut().filter(|node| node.alive);
        let follows = |stage: TlsStage| stage.accepts_both() || written.accepts_both();
        if let Some(node) = running.find(|n| n.tls_stage != written && follows(n.tls_stage)) {
            node.tls_stage = written;
        }
        let running = self.nodes.values().filter(|node| node.alive);
        let stages: Vec<TlsStage> = running.map(|node| node.tls_stage).collect();
        let all = || stages.iter().copied().chain([written]);
        let mut faults = Vec::new();
        if all().min().zip(all().max()).is_some_and(|(low, high)| !low.is_compatible_with(high)) {
            faults.push(format!("the bus is partitioned: {stages:?}, and {written:?} is written"));
        }
        if all().any(|stage| !stage.opens_tls()) && self.has_directive("port 0") == Some(true) {
            faults.push("the plaintext port is closed while nodes use it".to_owned());
        }
        let mut templates = self.pods.values().map(|pod| &pod.template);
        let lacks_volume = |template: &std::rc::Rc<serde_json::Value>| {
            let mut volumes = template["spec"]["volumes"].as_array().into_iter().flatten();
            !volumes.any(|volume| volume["name"] == "tls")
        };
        if written != TlsStage::Plaintext && templates.any(lacks_volume) {
            faults.push(format!("a pod without the certificate cannot restart in {written:?}"));
        }
        self.violations.extend(faults);
    }
}
