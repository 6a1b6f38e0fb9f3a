//! Rebuilds one shard's state at a point in time, from a base and the stream after it.

use std::ops::Range;

use holdfast_search::Catalog;
use holdfast_store::rdb::Item;

use super::read_snapshot;
use crate::archive::{Chain, ChainRange, History, mark_in};
use crate::error::{Error, Reason, Result};
use crate::format::{LOG, OBJECT_BYTES_MAX, Snapshot, parse_segment_name, segment_name};
use crate::meter::{Meter, date};
use crate::mutant::Mutant;
use crate::net::Requests;
use crate::scratch::Scratch;
use crate::store::Store;
use crate::target::no_database;

/// A segment's name, and the bytes to use from it.
type Slice = (String, Range<usize>);

/// The segments from `offset` on, up to the first that is missing. Segments overlap after a restart
/// of the agent, and reach beyond a fork.
fn slices(store: &dyn Store, chain: &Chain, mut offset: u64) -> Result<Vec<Slice>> {
    let mut slices = Vec::new();
    for (stream, range) in chain.ranges() {
        let end = range.end.min(chain.end);
        if offset < range.start || offset >= end {
            continue;
        }
        let after = segment_name(stream, &(offset.saturating_sub(OBJECT_BYTES_MAX as u64)..0));
        let listed = store.list(&format!("{LOG}/{stream}"), &after, usize::MAX)?;
        let segments = listed.iter().filter_map(|one| Some(parse_segment_name(&one.name)?.1));
        for segment in segments {
            if segment.contains(&offset) && offset < end {
                let used = if Mutant::CrossesAFork.is_active() {
                    segment.end
                } else {
                    segment.end.min(end)
                };
                let bytes = (offset - segment.start) as usize..(used - segment.start) as usize;
                slices.push((segment_name(stream, &segment), bytes));
                offset = segment.end.min(end);
            }
        }
    }
    if Mutant::SkipsASegment.is_active() && slices.len() > 2 {
        slices.remove(1);
    }
    Ok(slices)
}

/// Takes an item of a base.
pub(crate) fn load(scratch: &mut Scratch, item: Item) -> Result {
    match item {
        Item::Entry { db, key, value, expires_at_ms, .. } => {
            let (keyspace, db) = (scratch.store(), db as usize);
            if db >= keyspace.config().databases {
                return Err(no_database(db));
            }
            keyspace.insert(db, &key, value, expires_at_ms.map(|at_ms| at_ms as i64), 0);
            Ok(())
        }
        Item::Library(source) => scratch.apply(&[b"FUNCTION", b"LOAD", &source]),
        Item::Aux { key, value } if key == b"repl-stream-db" => scratch.apply(&[b"SELECT", &value]),
        Item::Aux { key, value } => Catalog::from_aux(&key, &value).map_or(Ok(()), |catalog| {
            scratch.apply(&Catalog::command(&catalog.map_err(Error::of_search)?.encode(), false))
        }),
        _ => Ok(()),
    }
}

/// Loads this base, or an earlier one if it is damaged.
fn load_base<'a>(
    store: &dyn Store,
    mut base: &'a Snapshot,
    chain: &'a Chain,
    meter: &Meter,
) -> Result<(&'a Snapshot, Scratch)> {
    loop {
        let mut scratch = Scratch::new(base.mark.time_ms)?;
        let earlier = chain.bases.iter().take_while(|other| other.id != base.id).last();
        match (read_snapshot(store, base, meter, |item| load(&mut scratch, item)), earlier) {
            (Err(error), Some(earlier))
                if matches!(error.reason, Reason::CorruptObject | Reason::MissingObject) =>
            {
                tracing::warn!("Starting from an earlier snapshot: {error}.");
                base = earlier;
            }
            (result, _) => return result.map(|()| (base, scratch)),
        }
    }
}

pub(super) fn state_at(
    store: &dyn Store,
    history: &History,
    segment: &ChainRange<'_>,
    chain: &Chain,
    until_ms: i64,
    meter: &Meter,
) -> Result<Scratch> {
    let (base, mut scratch) = load_base(store, segment.base, chain, meter)?;
    let slices = slices(store, chain, base.offset)?;

    let (mut requests, mut last, mut stop) = (Requests::default(), base.mark.clone(), None);
    let share = base.bytes as f64 / (until_ms - base.mark.time_ms) as f64;
    let mut replay = |bytes: &[u8]| {
        let before_ms = last.time_ms;
        requests.feed(bytes, |args, _| {
            match mark_in(args)?.map(|written| written.mark) {
                _ if stop.is_some() => {}
                Some(mark) if mark.time_ms >= until_ms => stop = Some(mark),
                Some(mark) => last = mark,
                None => scratch.apply(args)?,
            }
            Ok(())
        })?;
        meter.add((share * (last.time_ms - before_ms) as f64) as u64, bytes.len() as u64);
        Ok(stop.is_none())
    };
    let (mut rest, mut offset, mut wants_more) = (slices.iter().cloned(), base.offset, true);
    store.read_each(slices.iter().map(|(name, _)| name.clone()), |bytes| {
        let (name, range) = rest.next().unwrap_or_default();
        let bytes =
            bytes.get(range).ok_or(Reason::CorruptObject.error(format!("{name} is too short")))?;
        offset += bytes.len() as u64;
        wants_more = replay(bytes)?;
        Ok(wants_more)
    })?;
    let (stream, range) = chain.ranges().last().unwrap_or_default();
    for one in history.tail.iter().filter(|one| one.stream == stream) {
        if wants_more && offset >= range.start && (one.start..one.end()).contains(&offset) {
            wants_more = replay(&one.bytes[(offset - one.start) as usize..])?;
            offset = one.end();
        }
    }
    let remedy = match history.catalog.plan(last.time_ms - last.time_ms.rem_euclid(1000)) {
        Some(_) => {
            format!("choose a targetTime up to {}, or after a later backup", date(last.time_ms))
        }
        None => "choose a targetTime after a later backup".to_owned(),
    };
    let Some(stop) = stop else {
        let stream =
            chain.ranges().find(|(_, range)| range.contains(&offset)).unwrap_or_default().0;
        return Reason::MissingObject.fail(format!(
            "the segment of {LOG}/{stream} with offset {offset} is missing; {remedy}"
        ));
    };
    if stop.previous_ms != last.time_ms || !segment.slots.is_subset(&last.slots.union(&stop.slots))
    {
        return Reason::OutsideWindow
            .fail(format!("the archive has no mark for that time; {remedy}"));
    }
    Ok(scratch)
}
