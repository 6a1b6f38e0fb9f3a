//! Refuses a source that the cluster cannot hold, before anything is copied. A search index that
//! it cannot create is no reason for that: `search.rs` names it, and the keys are copied.

use std::collections::{BTreeMap, BTreeSet};

use super::loss::Census;
use super::source::Primary;
use super::{Import, series};
use crate::error::{Reason, Result};
use crate::net::text;
use crate::scratch::shown;
use crate::target::{Target, no_database};

const TYPES: [&str; 7] = ["string", "list", "set", "zset", "hash", "stream", "none"];

/// From Redis 8.12 on, each sketch has its own `CELL_SIZE`.
const COUNT_MIN: &str = "CMSk-TYPE";

fn is_supported(kind: &str) -> bool {
    TYPES.contains(&kind) || holdfast_types::TYPES.iter().any(|data_type| data_type.name == kind)
}

/// Refuses the keys that Redis 8.12 protects from eviction, which a node would evict.
fn check_protection(primary: &mut Primary) -> Result {
    let info = primary.info()?;
    let count @ 1.. = info.number("blessed_keys") else { return Ok(()) };
    let mut example = String::new();
    for db in info.databases().into_keys() {
        let reply =
            primary.try_in(db, &[b"BLESS", b"SCAN", b"0", b"NO-EVICT", b"COUNT", b"100"])?;
        let keys = reply.as_array().and_then(|page| page.get(1)?.as_array());
        if let Some(key) = keys.and_then(|keys| keys.first()?.as_bytes()) {
            example = format!(", such as {}", shown(&[key]));
            break;
        }
    }
    Reason::UnsupportedData.fail(format!(
        "{} has unsupported keys: {count} that are protected from eviction{example}; list them \
         with BLESS SCAN, and run BLESS CLEAR for each",
        primary.server.address
    ))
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
        for index in 0..self.foreign.primaries.len() {
            let primary = &mut self.foreign.primaries[index];
            let (mut cursor, mut check) = (primary.start_scan()?, KeyCheck::new(primary)?);
            while let Some((db, keys)) = self.foreign.primaries[index].scan(&mut cursor)? {
                keys.iter().for_each(|key| self.census.add(db, key));
                check.page(&mut self.foreign.primaries[index], self.target, db, keys)?;
                // The streams of the other slots must not overflow meanwhile.
                self.follow()?;
            }
            check.finish(&mut self.foreign.primaries[index])?;
        }
        let databases = self.target.databases();
        let mut unasked = self.foreign.primaries.iter_mut().filter(|_| !self.streams.is_active);
        unasked.try_for_each(|one| one.ask_definitions(databases))
    }
}

/// For a standby that follows nothing yet.
pub(super) fn check_keys(primary: &mut Primary, target: &Target) -> Result {
    let (mut cursor, mut check) = (primary.start_scan()?, KeyCheck::new(primary)?);
    while let Some((db, keys)) = primary.scan(&mut cursor)? {
        check.page(primary, target, db, keys)?;
    }
    check.finish(primary)
}

/// What a scan of one primary has found so far.
#[derive(Default)]
struct KeyCheck {
    /// By type, the number of keys and one of them.
    unsupported: BTreeMap<String, (u64, String)>,
    /// The types of which a value has loaded.
    decoded: BTreeSet<String>,
    has_cell_sizes: bool,
    sample: Option<(usize, Vec<u8>)>,
}

impl KeyCheck {
    fn new(primary: &mut Primary) -> Result<Self> {
        check_protection(primary)?;
        let info = primary.info()?;
        let version = info.text("redis_version").split('.').map(|it| it.parse().unwrap_or(0_u32));
        // The release candidates of 8.12 are numbered 8.11.
        Ok(Self { has_cell_sizes: version.ge([8, 11]), ..Self::default() })
    }

    fn page(
        &mut self,
        primary: &mut Primary,
        target: &Target,
        db: usize,
        keys: Vec<Vec<u8>>,
    ) -> Result {
        let Self { unsupported, decoded, has_cell_sizes, sample } = self;
        if db >= target.databases() && !keys.is_empty() {
            return Err(no_database(db));
        }
        primary.request_all(db, &["TYPE"], &keys)?;
        let (mut all_series, mut objects) = (Vec::new(), Vec::new());
        for key in keys {
            let kind = text(&primary.server.success()?);
            if kind == series::TYPE {
                all_series.push(key.clone());
            }
            if !is_supported(&kind) {
                unsupported.entry(kind).or_insert_with(|| (0, shown(&[&key]))).0 += 1_u64;
            } else if !primary.is_holdfast && !TYPES.contains(&kind.as_str()) {
                objects.push((kind, key.clone()));
            }
            *sample = Some((db, key));
        }
        // A module saves all keys of a type in one encoding, which may be too new.
        for (kind, key) in objects {
            if !decoded.contains(&kind) || *has_cell_sizes && kind == COUNT_MIN {
                primary.dump(db, &[key], |_, entry, _| {
                    decoded.extend(entry.map(|_| kind.clone()));
                    Ok(())
                })?;
            }
        }
        for (key, links) in all_series.iter().zip(primary.links(db, &all_series)?) {
            links.rules.iter().try_for_each(|rule| target.check_rule(key, &rule.destination))?;
        }
        Ok(())
    }

    fn finish(self, primary: &mut Primary) -> Result {
        let Self { unsupported, sample, .. } = self;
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
