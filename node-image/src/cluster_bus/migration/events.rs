//! Turns the source's keyspace events on at the target, before the target serves the slots.
//!
//! A session store sets `notify-keyspace-events` once, when it starts. Behind a gateway it cannot
//! know of a new shard, and would silently miss the events of the keys that move there. This is
//! for nodes that no operator manages, which have no runtime catalog.

use holdfast_wire::resp::Value;

use super::job::{Channels, JobError, connect};
use super::stream::TIMEOUT;
use crate::config::table;
use crate::messages::migration::progress::Job;
use crate::net::peer::{Peer, PeerError};

const DIRECTIVE: &str = "notify-keyspace-events";

/// A refusal is only logged. After [`JobError::Peer`] it can be tried again.
pub(super) fn add_to_target(job: &Job, road: &Channels) -> Result<(), JobError> {
    let directive = table::find(DIRECTIVE);
    let classes = directive.map_or_default(|row| road.shared.config.load().shown(row));
    if classes.is_empty() {
        return Ok(());
    }
    match connect(road, job.target, TIMEOUT).and_then(|mut peer| add(&mut peer, &classes)) {
        Err(PeerError::Refused(_, reason)) => {
            let (name, target) = (&job.name, job.target);
            tracing::warn!(
                "Slot migration {name}: failed to set {DIRECTIVE} on {target}: {reason}"
            );
            Ok(())
        }
        result => Ok(result?),
    }
}

fn add(peer: &mut Peer, classes: &str) -> Result<(), PeerError> {
    let reply = peer.call(&["CONFIG", "GET", DIRECTIVE])?;
    let theirs = reply.as_array().and_then(<[Value]>::last).and_then(Value::as_bytes);
    let theirs = String::from_utf8_lossy(theirs.unwrap_or_default());
    if classes.chars().any(|class| !theirs.contains(class)) {
        peer.call(&["CONFIG", "SET", DIRECTIVE, &format!("{theirs}{classes}")])?;
    }
    Ok(())
}
