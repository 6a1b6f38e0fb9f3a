//! Reads one primary's replication stream into the archive.

use std::time::{Duration, Instant};

use holdfast_wire::ledger::Point;

use super::{Archive, Chunk};
use crate::error::Result;
use crate::net::topology::Shard;
use crate::net::{Connection, NOT_SERVING, Nodes, Requests};
use crate::psync::{self, Answer};

/// Reading stops while more than this waits for the store. The node keeps only its backlog.
const PENDING_BYTES_MAX: usize = 24 << 20;
/// A primary writes a mark every second, but none during a switchover. That fails after 5.5 seconds
/// if the voters have shut down.
pub(crate) const SILENCE: Duration = Duration::from_secs(8);
/// Reading less often takes the writes of many turns at once.
const READ_INTERVAL: Duration = Duration::from_millis(5);

pub(crate) struct Follower {
    node: Connection,
    pub(crate) stream: String,
    offset: u64,
}

impl Follower {
    /// Without `may_start`, it only continues a chain.
    pub(crate) fn connect(
        nodes: &Nodes,
        shard: &Shard,
        archive: &Archive,
        may_start: bool,
    ) -> Result<Self> {
        let (mut node, _) = nodes.connect(&shard.primary)?;
        let position = node.position()?;
        // While all shards shut down, the last ones have the end of a stream but do not serve.
        let is_serving = position.is_serving;
        if !is_serving && !position.expects_observer {
            return Err(node.error(NOT_SERVING));
        }
        node.set_timeout(SILENCE)?;
        psync::observe(&mut node, &["capa", "psync2"])?;
        let lineage = node.lineage()?;
        if lineage.end.stream != position.stream {
            return Err(node.error("the node has another stream by now"));
        }
        let resumed =
            archive.with_catalog(|all| all.resume(&position, &shard.slots, &lineage.forks));
        if resumed.is_none() && !(is_serving && may_start) {
            return Err(node.error(NOT_SERVING));
        }
        let offset = archive.attach(&position, &shard.slots, Some(&lineage));
        let offset = offset.ok_or_else(|| node.error("the archive is not open for writing"))?;
        let stream = position.stream;
        let from = Point { stream: stream.clone(), offset };
        let (answer, line) = psync::request(&mut node, Some(&from))?;
        if matches!(answer, Answer::NoHistory) {
            archive.with_catalog(|all| all.open_chain(&stream).map(|chain| chain.is_closed = true));
            return Err(
                node.error("the archive has fallen behind the backlog, and needs a new base")
            );
        }
        if !matches!(answer, Answer::Continue(own) if own == stream) {
            return Err(node.error(line));
        }
        tracing::info!("Archiving {} from offset {offset}.", node.address);
        Ok(Self { node, stream, offset })
    }

    /// Returns once another stream has replaced this one.
    pub(crate) fn run(mut self, archive: &Archive) -> Result {
        let (mut requests, mut acked) = (Requests::default(), Instant::now());
        loop {
            let chunk = Chunk::read(&mut requests, self.node.take())?;
            if !archive.append(&self.stream, self.offset, &chunk) {
                return Ok(());
            }
            self.offset += chunk.bytes.len() as u64;
            if acked.elapsed() > Duration::from_millis(500) {
                acked = psync::acknowledge(&mut self.node, self.offset)?;
            }
            while archive.pending_bytes() > PENDING_BYTES_MAX {
                std::thread::sleep(READ_INTERVAL);
            }
            if !self.node.poll()? {
                std::thread::sleep(READ_INTERVAL);
                if !self.node.poll()? {
                    // A primary that shuts down or steps down waits for this.
                    acked = psync::acknowledge(&mut self.node, self.offset)?;
                    self.node.fill()?;
                }
            }
        }
    }
}
