//! Checks from a pod outside the cluster that the NetworkPolicy admits its clients, and no others.
//!
//! The probe is a node on loopback, so that it needs no other image. Its `MIGRATE` has no password,
//! and a port counts as open if that is refused. A mesh's proxy would accept a mere connection.

use std::ops::ControlFlow::{Break, Continue};

use k8s_openapi::api::core::v1::{Affinity, Container, Pod, PodSpec};
use kube::Resource;
use kube::api::{ObjectMeta, Patch, PatchParams, PostParams};
use serde_json::json;

use super::checks::error_of;
use super::scratch::{Scratch, obstacle};
use super::{Finding, Outcome, failure};
use crate::api::RedisCluster;
use crate::plugin::{PluginError, api_error};
use crate::resources::{CLIENT_PORT, CONTROL_PORT};

/// The scratch cluster admits the pods that have its name in this label.
pub(super) const LABEL_CLIENT: &str = "holdfast.dev/check-client";

const PROBE_TIMEOUT_MS: u64 = 3000;

pub(super) fn probe_name(scratch: &Scratch) -> String {
    format!("{}-probe", scratch.name)
}

pub(super) async fn check(scratch: &Scratch) -> Finding {
    let (pods, api, name) = (scratch.ready_pods().await, scratch.api::<Pod>(), probe_name(scratch));
    let cluster = scratch.session.cluster(&scratch.name).await?;
    let model = pods.first().and_then(|pod| pod.spec.clone()).unwrap_or_default();
    let made = api.create(&PostParams::default(), &probe(&name, &cluster, model)).await;
    made.map_err(api_error(format!("create the Pod {name}")))?;
    let is_running = async || {
        let pod = api.get(&name).await.map_err(api_error(format!("read the Pod {name}")))?;
        match obstacle(&pod) {
            Some(why) => Ok(Continue(why)),
            None => ask(scratch, "SET probe 1").await.map(Break),
        }
    };
    scratch.wait("the probe's pod", is_running).await;

    // Before it is a client, because a policy may spare the connections that it has admitted.
    scratch.show("connecting from a pod that is no client");
    let addresses = pods.iter().filter_map(|pod| pod.status.as_ref()?.pod_ip.as_deref());
    let addresses: Vec<_> = addresses.collect();
    let open_to_others = count_open(scratch, &addresses, CLIENT_PORT).await?;

    let patch = Patch::Merge(json!({"metadata": {"labels": {LABEL_CLIENT: scratch.name}}}));
    let labelled = api.patch(&name, &PatchParams::default(), &patch).await;
    labelled.map_err(api_error(format!("label the Pod {name}")))?;
    let service = format!("{}.{}.svc", scratch.name, scratch.session.namespace);
    for (what, hosts) in [("the pods", &addresses[..]), ("the Service's name", &[&*service])] {
        let is_admitted = async || {
            Ok(match hosts.len() - count_open(scratch, hosts, CLIENT_PORT).await? {
                0 => Break(()),
                silent => Continue(format!("{silent} of {} did not answer", hosts.len())),
            })
        };
        scratch.wait(&format!("a client to reach {what}"), is_admitted).await;
    }
    scratch.show("connecting to the control ports");
    judge(addresses.len(), open_to_others, count_open(scratch, &addresses, CONTROL_PORT).await?)
}

fn judge(pods: usize, client_ports: usize, control_ports: usize) -> Finding {
    if client_ports + control_ports == 0 {
        Ok((Outcome::Passed, "only clients reach the nodes, and not their control ports".into()))
    } else if client_ports + control_ports == 2 * pods {
        Ok((Outcome::Warning, "not enforced, or another policy admits the whole namespace".into()))
    } else if client_ports.min(control_ports) == 0 && client_ports.max(control_ports) == pods {
        let ports = if client_ports == 0 { "control" } else { "client" };
        Ok((Outcome::Warning, format!("a mesh or another policy opens the {ports} ports")))
    } else {
        Err(failure(format!(
            "enforced in part: {client_ports} client ports and {control_ports} control ports of \
             {pods} pods are open to others"
        )))
    }
}

async fn count_open(scratch: &Scratch, hosts: &[&str], port: u16) -> Result<usize, PluginError> {
    let migrate = |host| format!("MIGRATE {host} {port} probe 0 {PROBE_TIMEOUT_MS} COPY");
    let mut open = 0;
    for reply in ask(scratch, &hosts.iter().map(migrate).collect::<Vec<_>>().join("\n")).await? {
        match error_of(&reply) {
            Some(error) if error.starts_with("ERR Target instance replied") => open += 1,
            Some(error) if error.starts_with("IOERR") => {}
            _ => return Err(failure(format!("the probe got the unexpected reply {reply}"))),
        }
    }
    Ok(open)
}

async fn ask(scratch: &Scratch, lines: &str) -> Result<Vec<serde_json::Value>, PluginError> {
    scratch.run(&probe_name(scratch), &["--config", "/dev/null"], lines).await
}

/// It takes from a data pod what admission and scheduling may depend on.
fn probe(name: &str, owner: &RedisCluster, model: PodSpec) -> Pod {
    let node = model.containers.into_iter().find(|it| it.name == "node").unwrap_or_default();
    let container = Container {
        name: node.name,
        image: node.image,
        image_pull_policy: node.image_pull_policy,
        command: node.command,
        args: Some(["--bind", "127.0.0.1", "--save", "", "--dir", "/"].map(String::from).into()),
        resources: node.resources,
        security_context: node.security_context,
        ..Container::default()
    };
    let spec = PodSpec {
        containers: vec![container],
        automount_service_account_token: Some(false),
        service_account_name: model.service_account_name,
        image_pull_secrets: model.image_pull_secrets,
        security_context: model.security_context,
        affinity: model.affinity.map(|it| Affinity { pod_anti_affinity: None, ..it }),
        node_selector: model.node_selector,
        tolerations: model.tolerations,
        runtime_class_name: model.runtime_class_name,
        priority_class_name: model.priority_class_name,
        ..PodSpec::default()
    };
    let mut template = owner.spec.pod_template.clone();
    // The control port has no sidecar, so it would not understand that of the probe.
    for name in
        ["traffic.sidecar.istio.io/excludeOutboundPorts", "config.linkerd.io/skip-outbound-ports"]
    {
        template.annotations.entry(name.to_owned()).or_insert(CONTROL_PORT.to_string());
    }
    let metadata = ObjectMeta {
        name: Some(name.to_owned()),
        labels: Some(template.labels),
        annotations: Some(template.annotations),
        owner_references: Some(owner.owner_ref(&()).into_iter().collect()),
        ..ObjectMeta::default()
    };
    Pod { metadata, spec: Some(spec), status: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_open_port_is_never_a_pass() {
        let outcome = |(client, control)| judge(6, client, control).ok().map(|it| it.0);
        assert_eq!(outcome((0, 0)), Some(Outcome::Passed));
        assert_eq!([(6, 6), (6, 0), (0, 6)].map(outcome), [Some(Outcome::Warning); 3]);
        assert_eq!([(1, 0), (0, 1), (3, 3), (5, 6)].map(outcome), [None; 4]);
    }
}
