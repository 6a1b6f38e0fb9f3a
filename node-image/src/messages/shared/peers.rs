//! Connects a thread of this node to the client port of another node of the cluster.

use std::time::Duration;

use holdfast_wire::id::NodeId;

use super::{Shared, cluster_tls};
use crate::base::clock::unix_ms;
use crate::config::Name;
use crate::config::secrets::peer_password;
use crate::net::peer::{Credentials, Peer, PeerError};

pub(crate) fn connect(shared: &Shared, id: NodeId, timeout: Duration) -> Result<Peer, PeerError> {
    let unknown =
        |reason: &str| PeerError::Connect { address: id.to_string(), reason: reason.to_owned() };
    let state = shared.bus.state();
    let target = id.to_string();
    let known = state.peers.iter().find(|peer| peer.node_id == target);
    let known = known.ok_or_else(|| unknown("the node is no longer in the cluster"))?;
    if known.fail {
        return Err(unknown("the node is marked as failed"));
    }
    let contexts = cluster_tls(shared);
    let names = (known.address.as_str(), known.hostname.as_str());
    Peer::open(names, known.port, contexts.as_deref(), &credentials(shared), timeout)
}

/// The credentials with which this node authenticates on other nodes' client ports.
fn credentials(shared: &Shared) -> Credentials {
    let config = shared.config.load();
    let (user, password) = (config.text(Name::Masteruser), config.text(Name::Masterauth));
    let own = (!password.is_empty()).then(|| password.as_bytes().to_vec());
    let peer = peer_password(&config, unix_ms() as i64).map(String::into_bytes);
    // Only the peer password exempts a connection from the limits for clients.
    let (password, second) =
        if user.is_empty() && peer.is_some() { (peer, own) } else { (own, peer) };
    Credentials { user: user.as_bytes().to_vec(), password, second }
}
