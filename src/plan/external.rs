//! Gives each node the external address that Kubernetes assigned to it. Nodes use these addresses
//! in replies to external clients.
//!
//! A process loses its address when it exits, and a pod may move to another Kubernetes node. So the
//! address that a node reports is compared with the current one. The Services are in
//! `resources/external.rs`.

use serde_json::Value;

use super::step::Step;
use super::waiting::WaitingFor;
use super::{Context, Plan};
use crate::api::{External, ExternalKind};
use crate::facts::PodFact;
use crate::resources::{EXTERNAL_PORT, Kind, external_name};

pub(super) fn announce_addresses(context: &Context<'_>, plan: &mut Plan) {
    let external = &context.cluster.external;
    for member in context.topology.members.values().filter(|member| !member.pod.deleting) {
        let name = external_name(&member.pod.name);
        let mut services = context.observed.objects.iter();
        let service = services.find(|fact| fact.kind == Kind::Service && fact.name == name);
        let address = match (external.kind, service) {
            (ExternalKind::None, _) => Some(String::new()),
            (_, Some(service)) => address(external, member.pod, &service.live),
            (_, None) => None,
        };
        match address {
            Some(address) if address != member.state.external => {
                plan.steps.push(Step::TellExternal { on: member.address(), address });
            }
            Some(_) => {}
            None => {
                let message = "its external Service has no address yet";
                plan.wait(WaitingFor::ExternalAddress, &member.pod.name, message.to_owned());
            }
        }
    }
}

/// The `host:port` that Kubernetes has assigned to a Service.
fn address(external: &External, pod: &PodFact, service: &Value) -> Option<String> {
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let (host, port) = match external.kind {
        ExternalKind::LoadBalancer => {
            let given = &service["status"]["loadBalancer"]["ingress"][0];
            let host = text(&given["hostname"]).or_else(|| text(&given["ip"]))?;
            (host, u64::from(EXTERNAL_PORT))
        }
        ExternalKind::NodePort => {
            let port = service["spec"]["ports"][0]["nodePort"].as_u64()?;
            (Some(pod.machine_ip.clone()).filter(|ip| !ip.is_empty())?, port)
        }
        ExternalKind::None => return None,
    };
    let host = external.domain.as_ref().map_or(host, |domain| format!("{}.{domain}", pod.name));
    // Nodes remove the brackets of an IPv6 address in their replies.
    Some(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") })
}
