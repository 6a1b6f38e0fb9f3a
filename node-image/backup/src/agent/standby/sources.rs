//! Chooses what a standby follows, from its job and from what answers at its address.

use holdfast_wire::backup_agent::StandbyJob;

use crate::error::{Reason, Result};
use crate::follower::Source;
use crate::follower::archived::{Archived, Backed};
use crate::follower::live::Live;
use crate::import::Foreign;
use crate::net::Sockets;
use crate::target::Target;

pub(super) fn open<'a>(
    job: &'a StandbyJob,
    sockets: &'a Sockets,
) -> Result<Box<dyn Source<Target> + 'a>> {
    let source = match (&job.source, &job.archive) {
        (Some(source), _) => source,
        (None, Some(archive)) => return Ok(Box::new(Archived::new(archive, job.delay_ms))),
        (None, None) => return Reason::InvalidSettings.fail("the job has no source"),
    };
    match Live::connect(source, sockets)? {
        Some(live) => Ok(match &job.archive {
            Some(archive) => Box::new(Backed::new(live, archive)),
            None => Box::new(live),
        }),
        None => Ok(Box::new(Foreign::for_standby(source, sockets))),
    }
}

pub(super) fn name(job: &StandbyJob) -> &str {
    job.source.as_ref().map_or("the archive", |source| &source.address)
}
