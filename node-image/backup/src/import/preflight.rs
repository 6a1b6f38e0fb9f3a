//! Refuses a source that the cluster cannot hold, before anything is copied. A search index that
//! it cannot create is no reason for that: `search.rs` names it, and the keys are copied.

use std::collections::BTreeMap;

use super::loss::Census;
use super::{Import, series};
use crate::error::{Reason, Result};
use crate::net::text;
use crate::scratch::shown;
use crate::target::no_database;

const TYPES: [&str; 7] = ["string", "list", "set", "zset", "hash", "stream", "none"];

fn is_supported(kind: &str) -> bool {
    TYPES.contains(&kind) || holdfast_types::TYPES.iter().any(|data_type| data_type.name == kind)
}

impl Import<'_> {
    /// Also takes the census.
    pub(super) fn preflight(&mut self) -> Result {
        let (mut bytes, target) = (0_u64, &*self.target);
        for primary in &mut self.foreign.primaries {
            let info = primary.info()?;
            if let Some(db) = info.databases().into_keys().find(|db| *db >= target.databases()) {
                return Err(no_database(db));
            }
            bytes = bytes.saturating_add(info.number("used_memory_dataset"));
        }
        if let Some(room) = target.room_bytes().filter(|room| bytes > *room) {
            return Reason::TargetTooSmall.fail(format!(
            "the source has {} MiB of data, and the shards have a maxmemory of {} MiB together; \
             raise spec.maxMemory, the memory limit or spec.shards",
            bytes >> 20,
            room >> 20
        ));
        }
        self.census = Census::new();
        (0..self.foreign.primaries.len()).try_for_each(|index| self.check_keys(index))?;
        let databases = self.target.databases();
        let mut unasked = self.foreign.primaries.iter_mut().filter(|_| !self.streams.is_active);
        unasked.try_for_each(|one| one.ask_definitions(databases))
    }

    fn check_keys(&mut self, index: usize) -> Result {
        let mut cursor = self.foreign.primaries[index].start_scan()?;
        let (mut unsupported, mut sample) = (BTreeMap::new(), None);
        while let Some((db, keys)) = self.foreign.primaries[index].scan(&mut cursor)? {
            let (primary, target) = (&mut self.foreign.primaries[index], &*self.target);
            if db >= target.databases() && !keys.is_empty() {
                return Err(no_database(db));
            }
            primary.request_all(db, &["TYPE"], &keys)?;
            let mut all_series = Vec::new();
            for key in keys {
                let kind = text(&primary.server.success()?);
                if kind == series::TYPE {
                    all_series.push(key.clone());
                } else if !is_supported(&kind) {
                    unsupported.entry(kind).or_insert_with(|| (0, shown(&[&key]))).0 += 1_u64;
                }
                self.census.add(db, &key);
                sample = Some((db, key));
            }
            for (key, links) in all_series.iter().zip(primary.links(db, &all_series)?) {
                links
                    .rules
                    .iter()
                    .try_for_each(|rule| target.check_rule(key, &rule.destination))?;
            }
            // The streams of the other slots must not overflow meanwhile.
            self.follow()?;
        }
        let primary = &mut self.foreign.primaries[index];
        if unsupported.is_empty() {
            // The cutover needs DUMP, so a missing permission must show now.
            return sample.map_or(Ok(()), |(db, key)| primary.dump(db, &[key], |_, _, _| Ok(())));
        }
        let kinds = unsupported
            .iter()
            .map(|(kind, (count, key))| format!("{count} of type {kind}, such as {key}"));
        Reason::UnsupportedData.fail(format!(
            "{} has unsupported keys: {}; delete or convert them",
            primary.server.address,
            kinds.collect::<Vec<_>>().join("; ")
        ))
    }
}
