//! Gives the target everything that is not a key, before it serves the slots.
//!
//! The source may be the only shard that has it, and be removed next. The copy is made once the
//! keys are sent, and again with the slots closed if definitions or libraries have changed.

use holdfast_search::Catalog;

use super::functions::LibraryCopy;
use super::job::{Channels, JobError, connect};
use super::stream::TIMEOUT;
use crate::messages::migration::progress::Job;
use crate::messages::shared::runtime_catalog;
use crate::net::peer::PeerError;

/// What the target has got. It outlives the job's attempts.
#[derive(Debug, Default)]
pub(super) struct StateCopy {
    pub(super) libraries: LibraryCopy,
    /// Later changes reach it as they reach any node.
    has_runtime_catalog: bool,
    /// The digest of the search definitions.
    definitions: u64,
}

impl StateCopy {
    /// Brings the target up to date, unless it is. After [`JobError::Peer`] it can be tried again.
    pub(super) fn update_target(&mut self, job: &Job, road: &Channels) -> Result<(), JobError> {
        if !self.has_runtime_catalog {
            send_runtime_catalog(job, road)?;
            self.has_runtime_catalog = true;
        }
        self.send_definitions(job, road)?;
        self.libraries.update_target(job, road)
    }

    fn send_definitions(&mut self, job: &Job, road: &Channels) -> Result<(), JobError> {
        let catalog = road.shared.search.exported.load_full();
        if catalog.digest() == self.definitions || catalog.is_empty() {
            return Ok(());
        }
        let (encoded, peer) = (catalog.encode(), connect(road, job.target, TIMEOUT));
        match peer.and_then(|mut peer| peer.call(&Catalog::command(&encoded, false))) {
            Ok(_) => {}
            Err(PeerError::Refused(_, reason)) => {
                return Err(JobError::Refused { what: "copy the search definitions", reason });
            }
            Err(error) => return Err(error.into()),
        }
        self.definitions = catalog.digest();
        Ok(())
    }
}

fn send_runtime_catalog(job: &Job, road: &Channels) -> Result<(), JobError> {
    if road.shared.config.load().follows_operator() {
        let catalog = road.shared.runtime_catalog.load_full();
        if catalog.is_empty() {
            return Ok(());
        }
        match runtime_catalog::send(&road.shared, job.target, catalog.digest(), &catalog) {
            // The operator does not manage the target, or its ACL forbids the exchange.
            Err(PeerError::Refused(kind, _)) if kind.is_disabled() => {}
            result => return Ok(result.map(drop)?),
        }
    }
    super::events::add_to_target(job, road)
}
