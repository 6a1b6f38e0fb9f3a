//! Sends entries of the runtime catalog to another node, for a round or for a slot migration.

use std::time::Duration;

use holdfast_search::Catalog;
use holdfast_wire::id::NodeId;

use super::{Shared, peers};
use crate::net::peer::PeerError;

const TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the node's catalog, unless that now has this digest.
pub(crate) fn send(
    shared: &Shared,
    node: NodeId,
    digest: u64,
    entries: &Catalog,
) -> Result<Option<Catalog>, PeerError> {
    let (digest, entries) = (digest.to_be_bytes(), entries.encode());
    let args: [&[u8]; 5] = [b"HOLDFAST", b"CATALOG", node.as_bytes(), &digest, &entries];
    let reply = peers::connect(shared, node, TIMEOUT)?.call(&args)?;
    let theirs = reply.as_bytes().map(Catalog::decode).transpose();
    theirs.map_err(|error| PeerError::refused(error.0.into_owned()))
}
