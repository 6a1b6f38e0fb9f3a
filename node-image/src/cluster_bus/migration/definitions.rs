//! Gives the target the source's search definitions before it serves the slots.
//!
//! The source may be the only shard that has them, and be removed next. The copy is made once the
//! keys are sent, and again with the slots closed if the definitions have changed.

use holdfast_search::Catalog;

use super::job::{Channels, JobError, connect};
use super::stream::TIMEOUT;
use crate::messages::migration::progress::Job;
use crate::net::peer::{PeerError, is_disabled};

/// `sent` is the digest of what this job has sent. After [`JobError::Peer`] it can be tried again.
pub(super) fn add_to_target(job: &Job, road: &Channels, sent: &mut u64) -> Result<(), JobError> {
    let catalog = road.shared.search.exported.load_full();
    if catalog.digest() == *sent || catalog.is_empty() {
        return Ok(());
    }
    let (encoded, peer) = (catalog.encode(), connect(road, job.target, TIMEOUT));
    match peer.and_then(|mut peer| peer.call(&Catalog::command(&encoded, false))) {
        Ok(_) => {}
        // An older node can do without the marks of removed indexes.
        Err(PeerError::Refused(reason)) if is_disabled(&reason) && !catalog.has_definitions() => {}
        Err(PeerError::Refused(reason)) => {
            return Err(JobError::Refused { what: "copy the search definitions", reason });
        }
        Err(error) => return Err(error.into()),
    }
    *sent = catalog.digest();
    Ok(())
}
