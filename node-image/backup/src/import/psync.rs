//! When an import asks a primary for PSYNC, and which of its links serves a read.

use holdfast_wire::ledger::Point;

use super::locate::Source;
use super::source::{Primary, TIMEOUT};
use crate::error::{Error, Result};
use crate::net::Connection;
use crate::psync::{Answer, Reader, Snapshot, replicate};

/// Kept before the last read, for slots that have missed a step.
const BEHIND_BYTES: usize = 2 << 20;

fn connect(source: &Source<'_>, primary: &Primary) -> Result<Connection> {
    let link = source.connect(&primary.server.address)?;
    // The source may be silent until it has forked.
    link.set_timeout(TIMEOUT).map(|()| link)
}

/// `None` if the source forbids PSYNC.
pub(super) fn request_snapshot(source: &Source<'_>, primary: &Primary) -> Result<Option<Snapshot>> {
    let mut link = connect(source, primary)?;
    match replicate(&mut link, None)? {
        (Answer::Full(point), _) => Ok(Some(Snapshot::new(link, point))),
        (Answer::Forbidden, line) => {
            tracing::info!("{} forbids replication ({line}).", link.address);
            Ok(None)
        }
        (_, line) => Err(link.error(line)),
    }
}

/// `None` if the source no longer has the next byte.
fn resume(source: &Source<'_>, primary: &mut Primary, from: &Point) -> Result<Option<Connection>> {
    // A request that the source cannot serve would make it fork.
    let (info, next) = (primary.info()?, from.offset.saturating_add(1));
    if info.text("master_replid") != from.stream {
        return Err(primary.server.error("the server has another stream by now"));
    }
    if !(1..=next).contains(&info.number("repl_backlog_first_byte_offset")) {
        return Ok(None);
    }
    let mut link = connect(source, primary)?;
    match replicate(&mut link, Some(from))? {
        (Answer::Continue(stream), _) if stream.is_empty() || stream == from.stream => {}
        (Answer::Forbidden | Answer::Full(_), _) => return Ok(None),
        (_, line) => return Err(link.error(line)),
    }
    tracing::info!("Resumed the stream of {} at offset {}.", link.address, from.offset);
    Ok(Some(link))
}

/// The stream of one primary.
#[derive(Default)]
pub(super) struct Links {
    /// The newest is last. An older one serves the slots that are behind the newest snapshot.
    readers: Vec<Reader>,
    /// Why a link has ended.
    pub(super) dropped: Option<Error>,
    /// The primary waits for its replicas before it shuts down.
    pub(super) is_shutting_down: bool,
}

impl Links {
    pub(super) fn continue_after(&mut self, snapshot: Snapshot) {
        self.readers.push(snapshot.into_reader());
        self.dropped = None;
    }

    pub(super) fn is_open(&self) -> bool {
        self.readers.iter().any(|reader| reader.link.is_some())
    }

    /// Reads what has arrived, so that the source need not keep it.
    pub(super) fn pump(&mut self) {
        // FAILOVER makes the first replica that has every byte the primary, and that must not be
        // this one.
        let withheld = u64::from(!self.is_shutting_down);
        for error in self.readers.iter_mut().filter_map(|one| one.pump(withheld, TIMEOUT).err()) {
            tracing::info!("The source's stream has ended: {error}.");
            self.dropped = Some(error);
        }
    }

    /// See [`crate::follower::Source::read`].
    pub(super) fn read(
        &mut self,
        (source, primary): (&Source<'_>, &mut Primary),
        from: &Point,
        bytes_max: usize,
    ) -> Result<Option<Vec<u8>>> {
        self.readers.retain(|reader| reader.end_point().stream == from.stream);
        let found = self.readers.iter().rposition(|reader| reader.has(from.offset));
        let mut new = Reader::at(from.clone());
        found.map_or(&mut new, |at| &mut self.readers[at]).want(from.offset, bytes_max)?;
        let mut reader = found.map_or(new, |at| self.readers.remove(at));
        if reader.link.is_none() {
            let Some(link) = resume(source, primary, &reader.end_point())? else { return Ok(None) };
            reader.link = Some(link);
        }
        // No slot is further behind, so this reader replaces the older ones.
        self.readers.splice(..found.unwrap_or(self.readers.len()), [reader]);
        self.pump();
        Ok(self.readers.first_mut().map(|reader| reader.read(from.offset, bytes_max, BEHIND_BYTES)))
    }
}
