//! Refuses a source that the cluster cannot hold, before anything is copied. A search index that
//! it cannot create is no reason for that: `search.rs` names it, and the keys are copied.

use std::collections::BTreeMap;

use super::loss::Census;
use super::series;
use super::source::Primary;
use crate::error::{Reason, Result};
use crate::net::text;
use crate::scratch::shown;
use crate::target::{Target, no_database};

const TYPES: [&str; 7] = ["string", "list", "set", "zset", "hash", "stream", "none"];

pub(super) fn check(primaries: &mut [Primary], target: &Target) -> Result<Census> {
    let mut bytes = 0_u64;
    for primary in primaries.iter_mut() {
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
    let mut census = Census::new();
    primaries.iter_mut().try_for_each(|one| check_keys(one, target, &mut census))?;
    primaries.iter_mut().try_for_each(|one| one.ask_definitions(target.databases()))?;
    Ok(census)
}

fn is_supported(kind: &str) -> bool {
    TYPES.contains(&kind) || holdfast_types::TYPES.iter().any(|data_type| data_type.name == kind)
}

fn check_keys(primary: &mut Primary, target: &Target, census: &mut Census) -> Result {
    let (mut cursor, mut unsupported, mut sample) = (primary.start_scan()?, BTreeMap::new(), None);
    while let Some((db, keys)) = primary.scan(&mut cursor)? {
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
            census.add(db, &key);
            sample = Some((db, key));
        }
        for (key, links) in all_series.iter().zip(primary.links(db, &all_series)?) {
            links.rules.iter().try_for_each(|rule| target.check_rule(key, &rule.destination))?;
        }
    }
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
