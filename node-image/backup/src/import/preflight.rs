//! Refuses a source that the cluster cannot hold, before anything is copied.

use std::collections::BTreeMap;

use super::source::Primary;
use crate::error::{Reason, Result};
use crate::net::text;
use crate::scratch::shown;
use crate::target::{Target, no_database};

const TYPES: [&str; 7] = ["string", "list", "set", "zset", "hash", "stream", "none"];

/// Returns the number of keys.
pub(super) fn check(primaries: &mut [Primary], target: &Target) -> Result<u64> {
    let (mut keys, mut bytes) = (0_u64, 0_u64);
    for primary in primaries.iter_mut() {
        let info = primary.info()?;
        for (db, count) in info.databases() {
            if db >= target.databases() {
                return Err(no_database(db));
            }
            keys = keys.saturating_add(count);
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
    primaries.iter_mut().try_for_each(check_types)?;
    Ok(keys)
}

fn check_types(primary: &mut Primary) -> Result {
    let (mut cursor, mut unsupported, mut sample) = (primary.start_scan()?, BTreeMap::new(), None);
    while let Some((db, keys)) = primary.scan(&mut cursor)? {
        primary.request_all(db, &["TYPE"], &keys)?;
        for key in keys {
            let kind = text(&primary.server.success()?);
            if !TYPES.contains(&kind.as_str()) {
                unsupported.entry(kind).or_insert_with(|| (0, shown(&[&key]))).0 += 1_u64;
            }
            sample = Some((db, key));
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
