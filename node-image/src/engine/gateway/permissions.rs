//! Lets a gateway check a user's permissions for a whole request, before it divides that.

use holdfast_wire::gateway::Frame;
use holdfast_wire::gateway::take_command;

use crate::engine::clients::ClientId;
use crate::engine::core::Core;
use crate::engine::{acl, dispatch};
use crate::messages::reply::CommandError;

/// A client has another user, or its user other rules.
pub(crate) fn report(core: &mut Core, id: ClientId) {
    if let Some(client) = core.clients.get(id)
        && client.authenticated
        && client.user.depends_on_keys()
        && let Some(stream) = &client.stream
        && let Some(link) = core.gateways.link(stream.link)
    {
        link.put(&Frame::Restricted(stream.id));
    }
}

/// Answers [`holdfast_wire::gateway::CHECK_PERMISSIONS`], given its arguments.
#[cold]
pub(crate) fn check(core: &mut Core, id: ClientId, args: &[&[u8]]) -> Result<(), CommandError> {
    let mut rest = args;
    while !rest.is_empty() {
        let request = take_command(&mut rest).ok_or(CommandError::SYNTAX)?;
        acl::check_carried(core, id, dispatch::find(core.commands, request)?, request)?;
    }
    Ok(())
}
