//! Sends a command to a node, with the fencing token and after checking which process answers.

use super::ActError;
use super::effect::NodeCommand;
use crate::observe::{Observation, endpoint};
use crate::runtime::OperatorContext;
use crate::runtime::link::LinkError;

pub(super) async fn send(
    ctx: &OperatorContext,
    observation: &Observation,
    command: &NodeCommand,
) -> Result<(), ActError> {
    let what = || command.describe();
    // The plan names a pod and a node id; the address must still be that of the pod observed.
    let pod = observation
        .observed
        .pods
        .iter()
        .find(|p| p.name == command.at.pod && p.ip == command.at.ip);
    let at = pod.and_then(|pod| endpoint(&observation.key, pod));
    let (Some(at), Some(password)) = (at, &observation.control_password) else {
        return Err(ActError::Unreachable { what: what() });
    };
    let Some((name, arguments)) = command.words.split_first() else { return Ok(()) };
    let mut cmd = redis::cmd(name);
    for part in arguments {
        cmd.arg(part);
    }
    let node_id = command.at.node_id.to_string();
    let raised = ctx.leadership.raise_above(observation.highest_token()).await;
    raised.map_err(|source| ActError::Token { what: what(), source })?;
    let token = ctx.leadership.show_token();
    let boot_id = pod.and_then(|pod| pod.view.state()).map(|state| state.boot_id.as_str());
    match ctx.links.send_to_process(&at, password, token, (&node_id, boot_id), &cmd).await {
        Ok(redis::Value::SimpleString(part)) if part.starts_with("IGNORED") => {
            let pod = &command.at.pod;
            tracing::info!(pod, answer = part, "A node ignored a command.");
            Ok(())
        }
        Ok(_) => Ok(()),
        Err(LinkError::Refused { reason, .. })
            if command.already.iter().any(|already| reason.starts_with(already)) =>
        {
            Ok(())
        }
        Err(source) => Err(ActError::Node { what: what(), source }),
    }
}
