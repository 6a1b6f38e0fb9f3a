//! Connections to the control ports of a RedisCluster's nodes.
//!
//! The control port needs no TLS, even where clients do. It is reached through
//! `kubectl port-forward`, or directly when the pod has a loopback address (`holdfast local`).

use std::net::IpAddr;
use std::process::Stdio;

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

use super::connection::{Connector, QueryError};
use super::{PluginError, Session};
use crate::api::SecretPurpose;
use crate::resources::CONTROL_PORT;
use crate::runtime::link::CONTROL_USER;

/// Logs in with the control password, which is read from the cluster's internal Secret.
pub(super) async fn connector(session: &Session, cluster: &str) -> Result<Connector, PluginError> {
    let secret = SecretPurpose::Internal;
    let password = session.password(&secret.secret_name(cluster), secret.key()).await?;
    Ok(Connector::plain(CONTROL_USER, &password))
}

/// An address of a pod's control port, valid until this is dropped.
pub(super) struct Route {
    pub(super) address: String,
    /// kubectl prints a line for each connection, and would exit if its output were closed.
    _forward: Option<(Child, Lines<BufReader<ChildStdout>>)>,
}

/// Opens a route. The caller sets the timeout.
///
/// The pod's own address is used only on loopback. Any other address may belong to a different
/// host on the user's network, which must not receive the password.
pub(super) async fn route_to(session: &Session, pod: &Pod) -> Result<Route, QueryError> {
    let ip = pod.status.as_ref().and_then(|status| status.pod_ip.as_deref());
    let ip = ip.ok_or(QueryError::NoAddress)?;
    if ip.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback()) {
        return Ok(Route { address: format!("{ip}:{CONTROL_PORT}"), _forward: None });
    }
    let mut kubectl = Command::new("kubectl")
        .args(["port-forward", "--namespace", &session.namespace])
        // Another context may have a pod of the same name, which must not receive the password.
        .args(&session.kubectl_flags)
        .arg(format!("pod/{}", pod.name_any()))
        .arg(format!(":{CONTROL_PORT}"))
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .map_err(QueryError::ForwardStart)?;
    let stdout = kubectl.stdout.take().ok_or(QueryError::ForwardSilent)?;
    let mut lines = BufReader::new(stdout).lines();
    let Ok(Some(first)) = lines.next_line().await else {
        let mut errors = String::new();
        if let Some(stderr) = &mut kubectl.stderr {
            // The error is reported with or without kubectl's reason.
            let _ = stderr.read_to_string(&mut errors).await;
        }
        let reason = errors.lines().last().unwrap_or("it gave no reason");
        return Err(QueryError::ForwardFailed(reason.to_owned()));
    };
    // `Forwarding from 127.0.0.1:40123 -> 16380`
    let address = first.strip_prefix("Forwarding from ").and_then(|rest| rest.split(' ').next());
    let address = address.ok_or_else(|| QueryError::ForwardOutput(first.clone()))?;
    Ok(Route { address: address.to_owned(), _forward: Some((kubectl, lines)) })
}
