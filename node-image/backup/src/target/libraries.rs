//! Gives each shard of a standby the function libraries of all source shards whose slots it has.
//!
//! Those shards can differ, so a library is deleted only once each of them was seen without it.
//! That is known only in memory. A new agent assumes that they all have what it finds.

use std::collections::BTreeMap;

use holdfast_node::engine::scripting::functions::library_name;
use holdfast_store::rdb::payload_libraries;
use holdfast_wire::slot::SlotSet;

use super::{Primary, Target, libraries_of};
use crate::error::{Reason, Result};
use crate::scratch::is_one_of;

/// By the name of a library, the slots whose source shard was seen without it.
pub(crate) type Lacking = BTreeMap<String, SlotSet>;

fn names_of(sources: &[Vec<u8>]) -> impl Iterator<Item = String> {
    sources.iter().filter_map(|source| library_name(source))
}

impl Primary {
    /// Records which libraries the source of `slots` has lost and gained, and queues the deletions.
    fn track_libraries(
        &mut self,
        lacking: &mut Lacking,
        slots: &SlotSet,
        is_dropped: impl Fn(&str) -> bool,
        added: &[Vec<u8>],
    ) -> Result {
        let mut names = match self.libraries.take() {
            Some(names) => names,
            None => names_of(&libraries_of(&mut self.node)?).collect(),
        };
        let own = self.shard.slots.clone();
        for name in &names {
            lacking.entry(name.clone()).or_default();
        }
        for (_, without) in lacking.iter_mut().filter(|(name, _)| is_dropped(name)) {
            *without = without.union(&slots.intersection(&own));
        }
        for name in names_of(added) {
            let without = lacking.entry(name.clone()).or_default();
            // A library that the node has refused looks new again after each reconnect.
            if names.insert(name) && !without.intersects(&own) {
                *without = without.union(&own);
            }
            *without = without.difference(slots);
        }
        let is_gone = |name: &String| lacking.get(name).is_some_and(|slots| own.is_subset(slots));
        for name in names.extract_if(.., is_gone) {
            self.write(0, &[b"FUNCTION", b"DELETE", name.as_bytes()])?;
        }
        self.libraries = Some(names);
        Ok(())
    }
}

impl Target {
    /// Queues what a FUNCTION command of the source of `slots` does.
    pub(super) fn change_libraries(&mut self, slots: &SlotSet, args: &[&[u8]]) -> Result {
        let is = |name| is_one_of(args.get(1..).unwrap_or_default(), &[name]);
        let (mut drops_all, mut deleted) = (is("flush"), None);
        let (mut added, mut request) = (Vec::new(), Vec::new());
        match args {
            [_, _, .., code] if is("load") => added.push(code.to_vec()),
            [name, sub, payload, policy @ ..] if is("restore") => {
                added = payload_libraries(payload)
                    .map_err(|problem| Reason::CorruptObject.error(problem))?;
                drops_all = is_one_of(policy, &["flush"]);
                // Only this can move a function between libraries. But one conflict fails all.
                request = vec![*name, sub, payload, b"REPLACE"];
            }
            [_, _, name] if is("delete") => deleted = Some(*name),
            _ if drops_all => {}
            _ => request = args.to_vec(),
        }
        let is_dropped = |name: &str| drops_all || deleted == Some(name.as_bytes());
        for primary in self.primaries.iter_mut().filter(|one| one.shard.slots.intersects(slots)) {
            primary.track_libraries(&mut self.lacking, slots, is_dropped, &added)?;
            if !request.is_empty() {
                primary.write(0, &request)?;
            }
            // A shard can get the same library from several shards of the source.
            for code in &added {
                primary.write(0, &[b"FUNCTION", b"LOAD", b"REPLACE", code])?;
            }
        }
        Ok(())
    }
}
