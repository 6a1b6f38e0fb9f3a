//! The two phases of a write: find and check all targets, and then change them, which cannot fail.
//!
//! A target is a list of positions. The targets are changed from the end of the document to its
//! start, and children before their parents, so no change moves a target that is still to come.

use std::cell::Cell;

use holdfast_wire::resp::ReplyBuf;

use super::{TOO_LARGE, key, no_path_or};
use crate::command::Error;
use crate::heap;
use crate::json::packed::CONTAINER_BYTES_MAX;
use crate::json::path::Path;
use crate::json::select::Budget;
use crate::json::value::{Json, Value};
use crate::json::{DEPTH_MAX, Document, STORED_DEPTH_MAX, TEXT_BYTES_MAX};
use crate::keyspace::Keyspace;

/// The memory for the result of a match, and for its text.
const RESULT_BYTES: usize = 48;

/// So many edits rewrite at most about a megabyte of small values.
const EDITS_BETWEEN_PURGES: usize = 256;

/// A write with many targets allocates most of its document again. See [`Keyspace::purge_hook`].
pub(super) struct Purger {
    hook: fn(),
    edits: Cell<usize>,
}

impl Purger {
    pub(super) fn of(keys: &dyn Keyspace) -> Self {
        Self { hook: keys.purge_hook(), edits: Cell::new(0) }
    }

    pub(super) fn before_edit(&self) {
        self.edits.update(|edits| edits + 1);
        if self.edits.get().is_multiple_of(EDITS_BETWEEN_PURGES) {
            (self.hook)();
        }
    }
}

/// A match to change.
#[derive(Debug)]
pub(super) struct Target<T> {
    pub(super) positions: Vec<u32>,
    /// Which match it is.
    pub(super) ordinal: usize,
    /// What the first phase found out about it.
    pub(super) plan: T,
}

/// The matches to change, in the order of the changes.
#[derive(Debug)]
pub(super) struct Targets<T> {
    pub(super) list: Vec<Target<T>>,
    /// Including those that are not changed.
    matches: usize,
}

impl<T> Targets<T> {
    /// The matches for which `plan` returns something.
    pub(super) fn find(
        keys: &mut dyn Keyspace,
        root: Value,
        path: &Path<'_>,
        budget: &Budget,
        mut plan: impl FnMut(Json<'_>) -> Result<Option<T>, Error>,
    ) -> Result<Self, Error> {
        let (mut list, mut matches) = (Vec::new(), 0);
        path.each(root.json(), budget, &mut |json, trail| {
            if let Some(plan) = plan(json)? {
                budget.spend(trail.depth())?;
                // The list doubles as it grows.
                budget
                    .hold(keys, 2 * size_of::<Target<T>>() + heap::array::<u32>(trail.depth()))?;
                list.push(Target { positions: trail.positions(), ordinal: matches, plan });
            }
            matches += 1;
            budget.hold(keys, RESULT_BYTES).map(|()| false)
        })?;
        // The caller is about to change the document.
        drop(root);
        list.sort_by(|a, b| b.positions.cmp(&a.positions));
        Ok(Self { list, matches })
    }

    /// Drops the targets that repeat another or are inside another.
    pub(super) fn outermost(mut self) -> Self {
        self.list.reverse();
        self.list.dedup_by(|next, kept| next.positions.starts_with(&kept.positions));
        self.list.reverse();
        self
    }

    /// Turns each plan from the old value into the new one. A repeated target continues from its
    /// previous result.
    pub(super) fn compute(
        &mut self,
        mut next: impl FnMut(T) -> Result<T, Error>,
    ) -> Result<(), Error>
    where
        T: Copy,
    {
        for repeats in self.list.chunk_by_mut(|a, b| a.positions == b.positions) {
            let mut previous = None;
            for target in repeats {
                target.plan = next(previous.unwrap_or(target.plan))?;
                previous = Some(target.plan);
            }
        }
        Ok(())
    }

    /// Checks that each target can hold a value of this depth.
    pub(super) fn check_depth(&self, keys: &dyn Keyspace, depth: usize) -> Result<(), Error> {
        let limit = if keys.is_replay() { STORED_DEPTH_MAX } else { DEPTH_MAX };
        let fits = self.list.iter().all(|target| target.positions.len() + depth <= limit);
        if fits { Ok(()) } else { Err(Error::new("ERR recursion limit exceeded")) }
    }

    /// Checks that each target can add this much text to a document that has `text_len`.
    pub(super) fn make_room(
        &self,
        keys: &mut dyn Keyspace,
        text_len: usize,
        added: usize,
    ) -> Result<(), Error> {
        let growth = self.list.len().saturating_mul(added);
        if text_len.saturating_add(growth) > TEXT_BYTES_MAX {
            return Err(TOO_LARGE);
        }
        // One target takes about as much memory as the request.
        if self.list.len() > 1 { keys.reserve(growth) } else { Ok(()) }
    }

    /// Counts a copy of a value in each target. Only a small value is copied, but that is into runs
    /// with room to grow.
    pub(super) fn hold_copies(
        &self,
        keys: &dyn Keyspace,
        budget: &Budget,
        value: &Value,
    ) -> Result<(), Error> {
        let bytes = value.json().heap_bytes().min(CONTAINER_BYTES_MAX);
        budget.hold(keys, self.list.len().saturating_mul(2 * bytes))
    }

    /// Changes the targets, and logs the command if there are any. Returns a result per match.
    pub(super) fn apply<R>(
        self,
        keys: &mut dyn Keyspace,
        args: &[&[u8]],
        event: &str,
        mut change: impl FnMut(&mut Value, &T) -> R,
    ) -> Result<Vec<Option<R>>, Error> {
        let mut results: Vec<_> = (0..self.matches).map(|_| None).collect();
        if !self.list.is_empty() {
            let purger = Purger::of(keys);
            keys.modify(key(args), |Document(root)| {
                for Target { positions, ordinal, plan } in &self.list {
                    purger.before_edit();
                    let Some(result) = results.get_mut(*ordinal) else { continue };
                    root.edit(positions, &mut |value| *result = Some(change(value, plan)));
                }
                Ok(())
            })?;
            commit(keys, args, event);
        }
        Ok(results)
    }
}

/// Reports the change of the first argument, and logs the command as it is.
pub(super) fn commit(keys: &mut dyn Keyspace, args: &[&[u8]], event: &str) {
    keys.changed(key(args), event);
    keys.log(args);
}

/// The result of a write with a legacy path.
pub(super) fn last<R>(results: Vec<Option<R>>, reason: &str) -> Result<R, Error> {
    results.into_iter().flatten().next_back().ok_or_else(|| no_path_or(reason))
}

/// Replies with the new lengths. `reason` completes the error for a legacy path without a target.
pub(super) fn reply_lengths(
    reply: &mut ReplyBuf,
    path: &Path<'_>,
    lengths: Vec<Option<usize>>,
    reason: &str,
) -> Result<(), Error> {
    if path.is_legacy {
        reply.integer(last(lengths, reason)? as i64);
    } else {
        reply_each(reply, lengths, |reply, len| reply.integer(len as i64));
    }
    Ok(())
}

/// Replies with an array that has nil for each match without a result.
pub(super) fn reply_each<R>(
    reply: &mut ReplyBuf,
    results: Vec<Option<R>>,
    mut put: impl FnMut(&mut ReplyBuf, R),
) {
    reply.array(results.len());
    for result in results {
        match result {
            Some(result) => put(reply, result),
            None => reply.null(),
        }
    }
}
