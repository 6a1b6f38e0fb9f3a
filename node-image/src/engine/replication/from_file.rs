//! Serves a partial resynchronization from the AOF when the in-memory backlog is too short.
//!
//! ```text
//!   file    ─ chunk ─ chunk ─ ... ─ end of the file
//!                                        └──> the backlog has the rest: online
//!                                        └──> or new writes are buffered until the file has
//!                                             been read up to that point: online
//! ```
//!
//! A chunk is read only once the replica has consumed the previous one, so a slow replica uses no
//! memory. A full sync is needed only if the file does not reach back far enough.

use std::sync::Arc;

use super::feed::{Stage, push};
use super::resume::stream_end;
use crate::disk::log_reader::LogReader;
use crate::engine::clients::ClientId;
use crate::engine::core::Core;
use crate::engine::persistence;
use crate::messages::disk::LogChunk;

/// A replica gets the next chunk once it has fewer unread bytes than this.
const UNREAD_BYTES_MAX: usize = 1 << 20;
/// Limit on the new writes buffered while the file is read.
const GATHERED_BYTES_MAX: usize = 64 << 20;

/// A replica that is being fed from the file.
#[derive(Debug)]
pub(super) struct FromFile {
    run: u64,
    client: ClientId,
    reader: LogReader,
    /// The replica was already told that the stream continues.
    is_reported: bool,
    /// The reader is waiting for the replica to consume a chunk.
    owes: bool,
    /// The log from this offset on.
    gathered: Option<(u64, Vec<u8>)>,
}

impl FromFile {
    /// True if this feeds `client`.
    pub(crate) fn is_for(&self, client: ClientId) -> bool {
        self.client == client
    }
}

/// Starts feeding a replica from the AOF after offset `from`. Returns false if there is no AOF.
pub(super) fn begin(core: &mut Core, client: ClientId, from: u64, is_reported: bool) -> bool {
    if !core.persistence.keeps_log() {
        return false;
    }
    let (names, index) = (persistence::names(&core.config), Arc::clone(&core.shared.log_index));
    let feed = &mut core.replication.feed;
    feed.file_runs += 1;
    let run = feed.file_runs;
    let reader = match LogReader::start(run, names, index, from, core.to_core.clone()) {
        Ok(reader) => reader,
        Err(error) => {
            tracing::warn!("failed to start a thread: {error}");
            return false;
        }
    };
    let Some(replica) = feed.get_mut(client) else { return false };
    replica.stage = Stage::FromFile;
    replica.given = from;
    tracing::info!("Sending a replica the writes after offset {from} from the append only file");
    let (owes, gathered) = (false, None);
    feed.from_file.push(FromFile { run, client, reader, is_reported, owes, gathered });
    true
}

/// Handles a chunk or an error from the log reader.
pub(crate) fn on_piece(core: &mut Core, run: u64, chunk: Result<LogChunk, String>) {
    let all = &mut core.replication.feed.from_file;
    let Some(index) = all.iter().position(|fed| fed.run == run) else { return };
    let mut fed = all.swap_remove(index);
    let client = fed.client;
    let chunk = match chunk {
        Ok(chunk) => chunk,
        Err(error) => {
            tracing::info!(
                "Cannot continue the partial resynchronization from the append only file: {error}"
            );
            if fed.is_reported {
                core.close(client);
            } else {
                super::feed::take_again(core, client);
            }
            return;
        }
    };
    // Only the first bytes prove that the file reaches back far enough.
    if !chunk.bytes.is_empty() && !std::mem::replace(&mut fed.is_reported, true) {
        let line = super::feed::continues(core, client);
        push(core, client, line);
    } else if !fed.is_reported && !chunk.is_end {
        // The reader is still looking for the offset. An empty line is a keepalive.
        push(core, client, b"\n".to_vec());
    }
    let given = match core.replication.feed.get_mut(client) {
        Some(replica) => {
            replica.given += chunk.bytes.len() as u64;
            replica.given
        }
        None => return,
    };
    if !chunk.bytes.is_empty() {
        push(core, client, chunk.bytes);
    }
    if chunk.is_end && join(core, &mut fed, given) {
        return;
    }
    fed.owes = true;
    core.replication.feed.from_file.push(fed);
}

/// Puts the replica online and returns true if it can continue from memory.
fn join(core: &mut Core, fed: &mut FromFile, given: u64) -> bool {
    let client = fed.client;
    let mut online = core.log.start() <= given;
    if let Some((from, bytes)) = &mut fed.gathered {
        if let Some(known) = given.checked_sub(*from) {
            let rest = bytes.split_off((known as usize).min(bytes.len()));
            if let Some(replica) = core.replication.feed.get_mut(client) {
                replica.given += rest.len() as u64;
            }
            push(core, client, rest);
            online = true;
        }
    } else if !online {
        fed.gathered = Some((core.log.end(), Vec::new()));
    }
    if online && let Some(replica) = core.replication.feed.get_mut(client) {
        replica.stage = Stage::Online;
        replica.acked_ms = core.now_ms;
    }
    online
}

/// At the end of a turn: buffers its writes and requests chunks for replicas that have room.
pub(super) fn on_turn(core: &mut Core) {
    let end = stream_end(core);
    let mut overgrown = Vec::new();
    let gathered_max = 2 * core.memory.allowance(GATHERED_BYTES_MAX / 2);
    for fed in &mut core.replication.feed.from_file {
        if let Some((from, bytes)) = &mut fed.gathered {
            let until = *from + bytes.len() as u64;
            if !core.log.copy(until..end.max(until), bytes) || bytes.len() > gathered_max {
                overgrown.push(fed.client);
            }
        }
        let unread = core.clients.get(fed.client).map_or(0, |client| client.output.len());
        if fed.owes && unread < UNREAD_BYTES_MAX {
            fed.owes = false;
            fed.reader.go_on();
        }
    }
    overgrown.into_iter().for_each(|client| core.close(client));
}
