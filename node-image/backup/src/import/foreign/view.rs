//! Asks each primary for its offset, and then for its slots.
//!
//! In that order, the stream up to the offset has no deletion of a slot that has left by then. A
//! slot that is moved key by key has no owner, so it waits at its position.

use std::time::{Duration, Instant};

use holdfast_wire::ledger::{Lineage, Point};
use holdfast_wire::resp::request::encode;
use holdfast_wire::slot::{Slot, SlotSet};

use super::{Foreign, lost};
use crate::error::{Reason, Result};
use crate::follower::{ShardView, Size, View};
use crate::import::source::{Info, Primary};
use crate::meter::now_ms;
use crate::net::text;
use crate::net::topology::{members, parse};

const DISCOVERY_INTERVAL: Duration = Duration::from_millis(500);
/// A copy makes the source fork, so it waits until no slot has moved for this long.
const CALM: Duration = Duration::from_secs(3);

/// The epoch and the settled slots of the node that has sent this reply to CLUSTER NODES.
fn own_slots(lines: &str, id: &str) -> Option<(u64, SlotSet)> {
    let is_own = |line: &&str| members(line, "").iter().any(|one| one.is_own && one.id == id);
    let line = lines.lines().filter(|line| line.starts_with(id)).find(is_own)?;
    let mut shard = parse(line, "")?.pop()?;
    let open = line.split(" [").skip(1).filter_map(|field| field.split('-').next()?.parse().ok());
    open.filter_map(Slot::new).for_each(|slot| _ = shard.slots.remove(slot));
    Some((shard.epoch, shard.slots))
}

impl Primary {
    /// `None` if it cannot count only some of its slots. The bytes are always those of all.
    pub(super) fn size(&mut self, slots: &SlotSet) -> Result<Option<Size>> {
        let info = self.info()?;
        let bytes = info.number("used_memory_dataset");
        if self.slots.is_subset(slots) {
            return Ok(Some(Size { keys: info.keys(), bytes }));
        }
        let mut keys = (!self.id.is_empty()).then_some(0_u64);
        for db in info.databases().into_keys() {
            self.request_all(db, &[], &[])?;
            let count = |slot: Slot| encode(&["CLUSTER", "COUNTKEYSINSLOT", &slot.0.to_string()]);
            self.server.write(&slots.iter().flat_map(count).collect::<Vec<_>>())?;
            for _ in slots.iter() {
                let count = self.server.reply()?.as_integer();
                keys = keys.zip(count).map(|(sum, count)| sum.saturating_add_signed(count));
            }
        }
        Ok(keys.map(|keys| Size { keys, bytes }))
    }

    /// Asks only now and then, because that section of INFO is long.
    fn is_shutting_down(&mut self) -> Result<bool> {
        if self.shutdown.0.elapsed() > DISCOVERY_INTERVAL {
            let info = Info::of_section(&mut self.server, "server")?;
            self.shutdown = (Instant::now(), !info.text("shutdown_in_milliseconds").is_empty());
        }
        Ok(self.shutdown.1)
    }

    /// Fails unless it still is a primary.
    pub(super) fn view(&mut self) -> Result<ShardView> {
        let (name, time_ms) = (self.server.address.clone(), now_ms());
        if self.has_lineage {
            let reply = self.server.try_call(&["HOLDFAST", "LINEAGE"])?;
            match serde_json::from_str::<Lineage>(&text(&reply)) {
                Ok(lineage) if lineage.slots.is_empty() && self.info()?.text("role") == "slave" => {
                    return Err(self.server.error("the server has become a replica"));
                }
                Ok(lineage) => return Ok(ShardView::of(name, Lineage { time_ms, ..lineage })),
                Err(_) => self.has_lineage = false,
            }
        }
        let info = Info::of_section(&mut self.server, "replication")?;
        let owned = if self.id.is_empty() {
            Some((0, SlotSet::full()))
        } else {
            own_slots(&text(&self.server.call(&["CLUSTER", "NODES"])?), &self.id)
        };
        let owned = owned.filter(|_| info.text("role") == "master");
        let (epoch, slots) = owned.ok_or_else(|| self.server.error("it is no longer a primary"))?;
        let point = |name, offset| Point { stream: info.text(name).to_owned(), offset };
        let end = point("master_replid", info.number("master_repl_offset"));
        let fork = info.number("second_repl_offset").checked_sub(1);
        let forks = Vec::from_iter(fork.map(|offset| point("master_replid2", offset)));
        Ok(ShardView { name, epoch, slots, end, time_ms, forks, ..ShardView::default() })
    }
}

impl Foreign<'_> {
    pub(super) fn is_resharding(&self) -> bool {
        self.resharded.is_some_and(|at| at.elapsed() < CALM)
    }

    fn drop_broken(&mut self) {
        for address in std::mem::take(&mut self.broken) {
            self.primaries.retain(|one| one.server.address != address);
            self.streams.remove(&address);
            // What answers there next may have lost its data.
            self.approved = SlotSet::new();
        }
    }

    pub(super) fn observe(&mut self) -> Result<View> {
        if let Some(address) = self.broken.first().filter(|_| self.is_pinned) {
            return Err(lost(address));
        }
        self.drop_broken();
        if !self.is_pinned && self.discovered.is_none_or(|at| at.elapsed() > DISCOVERY_INTERVAL) {
            self.failure = self.source.discover(&mut self.primaries, &mut self.broken).err();
            self.discovered = Some(Instant::now());
            self.drop_broken();
        }
        let mut shards = Vec::new();
        for primary in &mut self.primaries {
            let stream = self.streams.get_mut(&primary.server.address);
            match primary.view().and_then(|shard| Ok((shard, primary.is_shutting_down()?))) {
                Ok((shard, is_shutting_down)) => {
                    stream.into_iter().for_each(|it| it.links.is_shutting_down = is_shutting_down);
                    shards.push(shard);
                }
                Err(error) => {
                    self.broken.insert(primary.server.address.clone());
                    if self.is_pinned {
                        return Err(error);
                    }
                    self.failure = Some(error);
                }
            }
        }
        self.drop_broken();
        let cluster = self.source.job.address.clone();
        // An import's router applies a request to any part of the slots.
        let is_standalone = !self.source.is_cluster && !self.is_import;
        let mut view = View { cluster, is_standalone, shards, failure: None };
        let owners = view.owners();
        for (index, primary) in self.primaries.iter_mut().enumerate() {
            let own = owners.iter().find(|(owner, _)| *owner == index);
            let slots = own.map_or_else(SlotSet::new, |(_, slots)| slots.clone());
            if std::mem::replace(&mut primary.slots, slots) != primary.slots {
                self.resharded = Some(Instant::now());
            }
        }
        if let count @ 1.. = view.unserved().len() {
            let why = format!("{count} slots of the source are moving, or have no serving primary");
            view.failure = self.failure.clone().or(Some(Reason::SourceUnavailable.error(why)));
        }
        view.failure.clone().filter(|_| view.shards.is_empty()).map_or(Ok(view), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_has_only_its_own_settled_slots() {
        let lines = "a h:1@2 myself,master - 0 0 7 connected 0-9 [3->-b] [20-<-b]\n\
                     b h:3@4 master - 0 0 8 connected 10-99\n";
        let (epoch, slots) = own_slots(lines, "a").unwrap();
        assert_eq!((epoch, slots.ranges()), (7, vec![(0, 2), (4, 9)]));
        assert_eq!(own_slots(lines, "b"), None);
    }
}
