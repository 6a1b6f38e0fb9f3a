//! The error texts for requests that an ACL denies.

use super::Denied;
use super::commands::full_name;
use crate::engine::clients::ClientId;
use crate::engine::core::Core;
use crate::engine::dispatch::spec::Command;
use crate::messages::reply::CommandError;

/// Says what `subject` may not do. A key or channel is named only if `args` is not empty.
pub(crate) fn explain(subject: &str, denied: Denied, command: &Command, args: &[&[u8]]) -> String {
    let (kind, at) = match denied {
        Denied::Command => {
            return format!(
                "{subject} has no permissions to run the '{}' command",
                full_name(command)
            );
        }
        Denied::Database => return "No permissions to access database".to_owned(),
        Denied::Key(at) => ("key", at),
        Denied::Channel(at) => ("channel", at),
    };
    match args.get(at).copied().map(String::from_utf8_lossy) {
        Some(name) => format!("{subject} has no permissions to access the '{name}' {kind}"),
        None => format!("No permissions to access a {kind}"),
    }
}

/// The error for a client's denied request. It begins with `code`.
pub(crate) fn refusal_for(
    core: &Core,
    id: ClientId,
    denied: Denied,
    command: &Command,
    code: &str,
) -> CommandError {
    let name = core.clients.get(id).map(|client| String::from_utf8_lossy(&client.user.name));
    let subject = format!("User {}", name.unwrap_or_default());
    CommandError::text(format!("{code} {}", explain(&subject, denied, command, &[])))
}

/// The error for a request that was allowed when queued, but is denied at EXEC.
pub(crate) fn refusal_at_exec(denied: Denied) -> CommandError {
    let reason = match denied {
        Denied::Database => "no permission to access the database",
        Denied::Command => "no permission to execute the command or subcommand",
        Denied::Key(_) => "no permission to touch the specified keys",
        Denied::Channel(_) => {
            "no permission to access one of the channels used as argument to the command"
        }
    };
    CommandError::text(format!(
        "NOPERM ACLs rules changed between the moment the transaction was accumulated and the \
         EXEC call. This command is no longer allowed for the following reason: {reason}"
    ))
}
