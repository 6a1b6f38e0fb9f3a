//! `cutover` and `reimport`.

use k8s_openapi::jiff::Timestamp;

use super::{Outcome, follow, progress_line, refuse};
use crate::api::{ANNOTATION_CUTOVER, ANNOTATION_REIMPORT, BootstrapStage, BootstrapStatus};
use crate::conditions::ConditionType;
use crate::plugin::operations::annotate;
use crate::plugin::{PluginError, Session, Wait};

/// The status of the load, and the reason of the condition `Bootstrapped`.
async fn read(session: &Session, name: &str) -> Result<(BootstrapStatus, String), PluginError> {
    let status = session.cluster(name).await?.status.unwrap_or_default();
    let Some(load) = status.bootstrap else {
        return refuse(format!("RedisCluster {name} is not importing; see spec.bootstrap.import"));
    };
    let condition = ConditionType::Bootstrapped.find(&status.conditions);
    Ok((load, condition.map_or_default(|one| one.reason.clone())))
}

/// Whether the cluster is loading from a server, and not from a store.
async fn is_live(session: &Session, name: &str) -> Result<bool, PluginError> {
    let cluster = session.cluster(name).await?;
    let stage = cluster.status.and_then(|status| Some(status.bootstrap?.stage));
    let address = cluster.spec.bootstrap.and_then(|bootstrap| bootstrap.import?.address);
    Ok(address.is_some() && stage == Some(BootstrapStage::Loading))
}

pub(super) async fn cut_over(
    session: &Session,
    name: &str,
    full: bool,
    pause_seconds: u32,
    force: bool,
    wait: &Wait,
) -> Result<(), PluginError> {
    let tokens =
        [(full, " full"), (force, " force")].map(|(is, token)| if is { token } else { "" });
    let request = format!("{} pause={pause_seconds}{}", Timestamp::now(), tokens.concat());
    let (status, reason) = read(session, name).await?;
    if status.stage < BootstrapStage::Opening {
        // Only the agent knows whether it has a copy of a source that has failed.
        let may_have_copy = force && reason != "AgentUnavailable" && is_live(session, name).await?;
        if status.lag.is_none() && !may_have_copy {
            let line = progress_line(&status.message, status.progress.as_ref());
            return refuse(format!("{name} is not following a source yet: {line}"));
        }
        annotate(session, name, ANNOTATION_CUTOVER, &request).await?;
    }
    follow(session, wait, async || {
        let (status, _) = read(session, name).await?;
        match status.cutover.filter(|result| result.request == request) {
            Some(result) => {
                // A new agent would take it for a new request.
                annotate(session, name, ANNOTATION_CUTOVER, "").await?;
                refuse(format!(
                    "the cutover was refused, and the import continues: {}",
                    result.message
                ))
            }
            None if status.stage == BootstrapStage::Completed => {
                Ok(Outcome::Done(format!("{name} is open to clients: {}", status.message)))
            }
            None if force => Ok(Outcome::Busy("opening with the copy as it is".to_owned())),
            None => Ok(Outcome::Busy("draining the source and comparing contents".to_owned())),
        }
    })
    .await
}

pub(super) async fn reimport(
    session: &Session,
    name: &str,
    wait: &Wait,
) -> Result<(), PluginError> {
    if !is_live(session, name).await? {
        return refuse(format!("RedisCluster {name} is not importing from a server"));
    }
    let request = Timestamp::now().to_string();
    annotate(session, name, ANNOTATION_REIMPORT, &request).await?;
    follow(session, wait, async || {
        let (status, reason) = read(session, name).await?;
        match status.reimport.filter(|result| result.request == request) {
            Some(result) if !result.succeeded => {
                annotate(session, name, ANNOTATION_REIMPORT, "").await?;
                refuse(result.message)
            }
            Some(_) if reason != "SourceLostData" => {
                Ok(Outcome::Done(format!("{name} may give up its copy: {}", status.message)))
            }
            _ if status.stage > BootstrapStage::Loading => {
                refuse(format!("{name} was opened with its copy meanwhile"))
            }
            _ => Ok(Outcome::Busy("waiting for the import to start again".to_owned())),
        }
    })
    .await
}
