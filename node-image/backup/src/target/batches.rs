//! Writes to the target in batches that carry positions, so that a load can be continued.
//!
//! Whatever flushes the queue also stores the position that was queued last. A flush within a
//! source's request must therefore come before the first write for that request.

use std::time::Duration;

use holdfast_wire::ledger::{Advance, Lineage, Positions, SourcePosition};
use holdfast_wire::resp::Value;
use holdfast_wire::slot::SlotSet;

use super::{BATCH_BYTES, Primary, Target};
use crate::error::{Reason, Result};
use crate::follower::{Destination, Identity, ShardView};
use crate::net::{Nodes, sum_of, text};

const STANDBY_TIMEOUT: Duration = Duration::from_secs(10);

/// What a target with positions knows.
#[derive(Default)]
pub(super) struct Batches {
    identity: Identity,
    /// As the nodes have them.
    stored: Positions,
    queued: Positions,
    /// It stays after a commit, because more writes may follow.
    last: Option<(SlotSet, SourcePosition)>,
}

impl Primary {
    fn queued_bytes(&self) -> usize {
        self.staged_bytes + self.batch.len()
    }

    /// Sends the batch. False if it would change nothing.
    fn send_batch(&mut self, stored: &Positions, queued: &Positions) -> Result<bool> {
        let to = queued.of(&self.shard.slots);
        let from = stored.of(&to.slots());
        if self.queued_bytes() == 0 && from == to {
            return Ok(false);
        }
        let advance =
            serde_json::json!(Advance { bytes: self.queued_bytes(), from, to }).to_string();
        let (batch, _) = (std::mem::take(&mut self.batch), std::mem::take(&mut self.db));
        let (first, last) = batch.split_at(batch.len().saturating_sub(8 * BATCH_BYTES));
        self.send_chunks(first)?;
        self.wait(0)?;
        self.staged_bytes = 0;
        self.node.send(&[&b"HOLDFAST"[..], b"APPLY", advance.as_bytes(), last]).map(|()| true)
    }
}

impl Target {
    /// Connects to a cluster whose primaries all are standbys of one term.
    pub(crate) fn connect_standby(nodes: &Nodes) -> Result<Self> {
        let mut target = Self::connect_where(nodes, |_| true)?;
        target.read_positions()?;
        // A dead primary must not hold up the other shards for long.
        target
            .primaries
            .iter()
            .try_for_each(|primary| primary.node.set_timeout(STANDBY_TIMEOUT))?;
        match target.batches.identity.term {
            Some(_) => target.align_catalogs().map(|()| target),
            None => Reason::ClusterUnavailable.fail("the nodes are not a standby"),
        }
    }

    /// From now on, every write must belong to a position.
    pub(crate) fn read_positions(&mut self) -> Result {
        self.flush()?;
        let mut batches = Batches::default();
        for (index, primary) in self.primaries.iter_mut().enumerate() {
            let lineage = primary.node.lineage()?;
            // A node forgets the positions of slots that it has given away.
            primary.confirm()?;
            if index > 0 && lineage.term != batches.identity.term {
                return Reason::ClusterUnavailable.fail("the nodes are being demoted or promoted");
            }
            batches.stored.set_all(&lineage.ledger.positions.of(&primary.shard.slots));
            let identity = &mut batches.identity;
            (identity.cluster_id, identity.term) =
                (lineage.cluster_id.clone(), lineage.term.clone());
            identity.is_standalone = lineage.is_standalone;
            let lineage = Lineage { slots: primary.shard.slots.clone(), ..lineage };
            identity.history.shards.push(ShardView::of(primary.node.address.clone(), lineage));
            (primary.has_positions, primary.db) = (true, 0);
        }
        batches.identity.room_bytes = self.room_bytes();
        self.batches = batches;
        Ok(())
    }

    pub(super) fn commit_batches(&mut self) -> Result {
        let Batches { stored, queued, last, .. } = &mut self.batches;
        last.iter().for_each(|(slots, position)| queued.set(slots, position.clone()));
        let mut sent = Vec::new();
        for primary in &mut self.primaries {
            if primary.send_batch(stored, queued)? {
                sent.push(primary);
            }
        }
        for Primary { node, .. } in sent {
            if let failure @ Value::Bulk(_) = node.success()? {
                let why = format!("{}: {}; copying that slot again", node.address, text(&failure));
                return Reason::ContentMismatch.fail(why);
            }
        }
        stored.set_all(&std::mem::take(queued));
        Ok(())
    }
}

impl Destination for Target {
    fn identity(&self) -> &Identity {
        &self.batches.identity
    }

    fn positions(&self) -> Positions {
        let Batches { stored, queued, last, .. } = &self.batches;
        let mut all = stored.clone();
        all.set_all(queued);
        last.iter().for_each(|(slots, position)| all.set(slots, position.clone()));
        all
    }

    fn advance(&mut self, slots: &SlotSet, position: SourcePosition) {
        if let Some((slots, position)) = self.batches.last.replace((slots.clone(), position)) {
            self.batches.queued.set(&slots, position);
        }
    }

    fn position_mut(&mut self) -> Option<&mut SourcePosition> {
        self.batches.last.as_mut().map(|(_, position)| position)
    }

    fn write(&mut self, db: usize, key: &[u8], args: &[&[u8]]) -> Result {
        Target::write(self, db, key, args)
    }

    fn write_to(&mut self, slots: &SlotSet, db: usize, args: &[&[u8]]) -> Result {
        let mut owners = self.primaries.iter_mut().filter(|one| one.shard.slots.intersects(slots));
        owners.try_for_each(|primary| primary.write(db, args))
    }

    fn write_function(&mut self, slots: &SlotSet, args: &[&[u8]]) -> Result {
        self.change_libraries(slots, args)
    }

    fn flush_slots(&mut self, slots: &SlotSet, db: Option<usize>) -> Result {
        match db {
            Some(db) if db >= self.databases() => Ok(()),
            Some(db) => self.write_to(slots, db, &[b"FLUSHSLOTS", &slots.to_bytes()]),
            None => self.write_to(slots, 0, &[b"FLUSHSLOTS", &slots.to_bytes(), b"ALL"]),
        }
    }

    fn queued_bytes(&self) -> usize {
        self.primaries.iter().map(Primary::queued_bytes).max().unwrap_or(0)
    }

    fn commit(&mut self) -> Result {
        self.flush()
    }

    fn keys_in(&mut self, slots: &SlotSet) -> Result<u64> {
        self.flush()?;
        let owners = self.primaries.iter_mut().filter(|one| one.shard.slots.intersects(slots));
        let keys = |one: &mut Primary| {
            Ok(sum_of(&one.node.slot_sizes()?, &slots.intersection(&one.shard.slots)).keys)
        };
        owners.map(keys).sum()
    }
}
