//! `HOLDFAST STATE BRIEF`: the state with a digest in place of the peers.
//!
//! Every node lists every other, so the full replies of a cluster are quadratic in size. Usually
//! they only repeat what each node says about itself. Equal digests prove that.

use crate::state::{BootState, NodeState, PeerState};

/// How a node appears to a peer that is connected to it and up to date.
pub fn as_peer(state: &NodeState) -> PeerState {
    PeerState {
        node_id: state.node_id.clone(),
        boot_id: state.boot_id.clone(),
        address: state.address.clone(),
        port: state.port,
        hostname: state.hostname.clone(),
        role: state.role,
        primary_id: state.primary_id.clone(),
        config_epoch: state.config_epoch,
        offset: state.offset,
        pfail: false,
        fail: false,
        connected: true,
        lame: state.boot == BootState::Lame,
        slots: state.slots.clone(),
    }
}

/// FNV-1a over what the operator reads about a peer that answers. Addresses and offsets matter only
/// for one that is silent or disconnected, and an epoch only with slots.
pub fn digest<'a>(nodes: impl Iterator<Item = &'a PeerState>) -> u64 {
    let mut nodes: Vec<_> = nodes.collect();
    nodes.sort_by_key(|node| &node.node_id);
    let bytes = nodes.into_iter().flat_map(|node| {
        let PeerState { node_id, boot_id, role, primary_id, slots, .. } = node;
        let epoch = if slots.is_empty() { 0 } else { node.config_epoch };
        let health = [node.pfail, node.fail, node.connected, node.lame];
        format!("{node_id} {boot_id} {role:?} {primary_id} {epoch} {health:?} {slots:?}")
            .into_bytes()
    });
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3)
    })
}

/// The digest of a node and its peers.
pub fn digest_of_view(state: &NodeState) -> u64 {
    digest(state.peers.iter().chain([&as_peer(state)]))
}

/// Replaces the peers with their digest.
pub fn brief(state: NodeState) -> NodeState {
    NodeState { peers_digest: Some(digest_of_view(&state)), peers: Vec::new(), ..state }
}
