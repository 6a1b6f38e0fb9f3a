//! Copies the source's function libraries to the target before the target serves the slots.
//!
//! Libraries belong to a shard, not to a slot, and the target may have its own. It gets those that
//! it lacks and keeps all that it has, even if the source has another version. Only a library that
//! this job loaded there follows later changes on the source.
//!
//! The copy is made once the keys are sent, and again with the slots closed if a library has
//! changed. It uses plain FUNCTION commands on a separate connection. So it works with a target of
//! any version, is replicated and persisted like any write, and is not part of the resumable
//! stream.

use std::sync::Arc;

use holdfast_wire::resp::Value;
use holdfast_wire::resp::request::encode_into;

use super::job::{Channels, JobError, connect};
use super::stream::TIMEOUT;
use crate::base::error_reply::ReplyKind;
use crate::messages::migration::progress::Job;
use crate::messages::migration::{LIBRARY_COPY, Libraries};
use crate::net::peer::{Peer, PeerError};

/// The state of one job's copy. It outlives the job's attempts.
#[derive(Debug, Default)]
pub(super) struct LibraryCopy {
    /// What the source has.
    source: Libraries,
    /// What this job has loaded at the target.
    loaded: Libraries,
    /// True if the target has not been compared with `source` yet.
    is_due: bool,
}

impl LibraryCopy {
    /// Sets the source's current libraries.
    pub(super) fn set_source(&mut self, source: Libraries) {
        self.is_due = !source.0.is_empty() || !self.loaded.0.is_empty();
        self.source = source;
    }

    /// Brings the target up to date, unless it is. After [`JobError::Peer`] it can be tried again.
    pub(super) fn update_target(&mut self, job: &Job, road: &Channels) -> Result<(), JobError> {
        if !self.is_due {
            return Ok(());
        }
        match connect(road, job.target, TIMEOUT).and_then(|mut peer| self.send(job, &mut peer)) {
            Ok(()) => {}
            // A retry would not help, and this must not block the migration.
            Err(PeerError::Refused(kind, reason)) if kind.is_disabled() => tracing::warn!(
                "Slot migration {}: node {} does not let this node copy its function libraries \
                 ({reason}). Load them there with FUNCTION LOAD.",
                job.name,
                job.target
            ),
            Err(PeerError::Refused(_, reason)) => {
                return Err(JobError::Refused { what: "copy the function libraries", reason });
            }
            Err(error) => return Err(error.into()),
        }
        self.is_due = false;
        Ok(())
    }

    fn send(&mut self, job: &Job, peer: &mut Peer) -> Result<(), PeerError> {
        match peer.call(&[&b"CLIENT"[..], b"SETNAME", LIBRARY_COPY]) {
            Ok(_) | Err(PeerError::Refused(..)) => {}
            Err(error) => return Err(error),
        }
        let target = Libraries::parse(&peer.call(&["FUNCTION", "LIST", "WITHCODE"])?);
        let mut target = target.ok_or_else(|| unexpected("FUNCTION LIST"))?.0;
        // A library that a client has since replaced or deleted is no longer this job's.
        self.loaded.0.retain(|name, code| target.get(name) == Some(code));
        let mut requests: Vec<[&[u8]; 3]> = Vec::new();
        let before = self.loaded.0.clone();
        for (name, code) in &before {
            if self.source.0.get(name) != Some(code) {
                requests.push([b"FUNCTION", b"DELETE", name.as_bytes()]);
                target.remove(name);
            }
        }
        let deletions = requests.len();
        let mut missing = Vec::new();
        for (name, code) in &self.source.0 {
            match target.get(name) {
                Some(theirs) if theirs == code => {}
                Some(_) => report_conflict(job, name, "the target has a different version"),
                None => {
                    requests.push([b"FUNCTION", b"LOAD", code]);
                    missing.push((name, code));
                    // Before it is sent, since the reply may be lost.
                    self.loaded.0.entry(name.clone()).or_insert_with(|| Arc::clone(code));
                }
            }
        }
        let replies = transact(peer, &requests)?.split_off(deletions);
        self.loaded.0.retain(|name, code| self.source.0.get(name) == Some(code));
        let mut result = Ok(());
        for ((name, code), reply) in missing.into_iter().zip(replies) {
            let Value::Error(text) = reply else {
                self.loaded.0.insert(name.clone(), Arc::clone(code));
                continue;
            };
            self.loaded.0.remove(name);
            let text = String::from_utf8_lossy(&text);
            if ReplyKind::of(text.as_bytes()) == ReplyKind::NameTaken {
                report_conflict(job, name, &text);
            } else {
                result = Err(PeerError::refused(format!("library '{name}': {text}")));
            }
        }
        result
    }
}

/// Runs requests in one transaction, so that no client finds a library missing while it is
/// replaced. Gives one reply for each.
fn transact(peer: &mut Peer, requests: &[[&[u8]; 3]]) -> Result<Vec<Value>, PeerError> {
    if requests.is_empty() {
        return Ok(Vec::new());
    }
    peer.call(&["MULTI"])?;
    let mut bytes = Vec::new();
    requests.iter().for_each(|args| encode_into(&mut bytes, args));
    peer.send(&bytes)?;
    for _ in requests {
        if let Value::Error(text) = peer.answer()? {
            return Err(PeerError::refused(text));
        }
    }
    match peer.call(&["EXEC"])? {
        Value::Array(replies) if replies.len() == requests.len() => Ok(replies),
        _ => Err(unexpected("EXEC")),
    }
}

fn unexpected(command: &str) -> PeerError {
    PeerError::refused(format!("unexpected reply to {command}"))
}

fn report_conflict(job: &Job, library: &str, reason: &str) {
    tracing::warn!(
        "Slot migration {}: function library '{library}' is not copied to node {} ({reason}). The \
         slots will be served with that node's functions; use FUNCTION LOAD REPLACE there to \
         change them.",
        job.name,
        job.target
    );
}
