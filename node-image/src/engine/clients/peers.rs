//! Exempts the cluster's own connections from the limits that are meant for applications.
//!
//! A peer is the backup agent or another node, and has authenticated with the peer password. That
//! is not known yet when `maxclients` applies. So a few surplus connections are accepted, and each
//! is rejected with its first request unless that makes it a peer.

use std::sync::Arc;

use super::{Client, ClientId, ClientKind, User, connection_memory};
use crate::config::Name;
use crate::engine::core::Core;
use crate::messages::reply::CommandError;

/// How many connections may exceed `maxclients`. `config/open_files.rs` reserves their descriptors.
const SURPLUS_MAX: usize = 32;
/// How long a surplus connection may take to authenticate.
const SURPLUS_MS_MAX: i64 = 1000;

const TOO_MANY: &str = "ERR max number of clients reached";

impl Client {
    /// Marks a connection that was accepted beyond `maxclients`.
    pub(crate) fn admit_as_surplus(&mut self) {
        self.is_surplus = true;
    }

    /// Records a successful login, which ends the limits of a surplus connection.
    pub(crate) fn log_in(&mut self, user: Arc<User>, is_peer: bool) {
        (self.user, self.authenticated) = (user, true);
        (self.is_peer, self.is_surplus) = (is_peer, false);
    }

    /// Whether it has authenticated with the peer password.
    pub(crate) fn is_peer(&self) -> bool {
        self.is_peer
    }

    /// True if no limit for clients applies. A replica keeps the output limit of its class.
    pub(crate) fn is_unlimited(&self) -> bool {
        self.is_peer && (self.kind == ClientKind::Normal || self.is_observer)
    }
}

/// Whether a new connection would exceed `maxclients`, or the memory for connections.
pub(crate) fn is_full(core: &Core) -> bool {
    connections(core) >= core.config.size(Name::Maxclients) || connection_memory::is_full(core, 0)
}

/// The error for a connection that was too many.
pub(crate) fn refusal(core: &Core) -> &'static str {
    if connection_memory::is_full(core, 0) { connection_memory::FULL } else { TOO_MANY }
}

/// Whether a connection beyond `maxclients` gets the chance to authenticate as a peer.
pub(crate) fn has_surplus_room(core: &Core) -> bool {
    core.config.peer_secret.is_some()
        && connections(core) < core.config.size(Name::Maxclients).saturating_add(SURPLUS_MAX)
        && !connection_memory::is_full(core, SURPLUS_MAX)
}

fn connections(core: &Core) -> usize {
    core.clients.len() + core.standalone.sockets()
}

/// Ends a surplus connection after the error that this returns. Any other passes.
pub(crate) fn reject_surplus(core: &mut Core, id: ClientId) -> Result<(), CommandError> {
    if !core.clients.get(id).is_some_and(|client| client.is_surplus) {
        return Ok(());
    }
    core.shared.stats.rejected_connections.add(1);
    core.close_after_reply(id);
    Err(CommandError::new(refusal(core)))
}

/// Rejects the surplus connections that should have authenticated by `due_ms`.
pub(crate) fn reject_silent(core: &mut Core, due_ms: i64) {
    let is_late = |client: &&Client| {
        client.is_surplus && !client.close_now && due_ms - client.created_ms > SURPLUS_MS_MAX
    };
    let late = core.clients.iter().filter(is_late);
    for (id, is_reported) in late.map(|one| (one.id, one.close_after_reply)).collect::<Vec<_>>() {
        if is_reported {
            // The error cannot be sent, as during a TLS handshake.
            core.close(id);
        } else {
            core.push(id, format!("-{}\r\n", refusal(core)).as_bytes());
            let _ = reject_surplus(core, id);
        }
    }
}
