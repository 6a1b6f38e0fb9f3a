//! The first rows of a ranking, while more are offered.
//!
//! ```text
//!   offer ──> fresh (this step, no fields yet) ── settle ──> settled ── finish ──> list
//! ```
//!
//! Most rows that enter are pushed out again soon, so fields are loaded only at the end of a step.
//! B-trees keep the order as rows arrive, because one sort of a million rows would be a long step.
//!
//! Invariant: `fresh` and `settled` together have at most `limit` rows.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use holdfast_types::Error;

use super::Work;
use crate::index::Id;
use crate::rows::{self, Ranking, Row};

const MOVE_WORK: usize = 2;
const FREE_WORK: usize = 8;

#[derive(Debug)]
pub(super) struct Best {
    /// `None` puts the nearest first.
    ranking: Option<Ranking>,
    limit: usize,
    /// With the document, and the work of loading its fields.
    fresh: BTreeMap<Ranked, (Id, usize)>,
    fresh_work: usize,
    settled: BTreeSet<Ranked>,
    /// The rows after the settled ones that got their fields late, the last one first.
    page: Vec<Row>,
    list: Vec<Row>,
    heap_bytes: usize,
    pub(super) bytes_max: usize,
}

#[derive(Debug)]
struct Ranked(Row, Option<Ranking>);

impl Best {
    pub(super) fn new(ranking: Option<Ranking>, limit: usize) -> Self {
        let (fresh, settled, page, list) = Default::default();
        Self {
            ranking,
            limit,
            fresh,
            fresh_work: 0,
            settled,
            page,
            list,
            heap_bytes: 0,
            bytes_max: usize::MAX,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.fresh.len() + self.settled.len()
    }

    pub(super) fn limit(&self) -> usize {
        self.limit
    }

    /// No row may be fresh.
    pub(super) fn lower_limit(&mut self, limit: usize) {
        self.limit = self.limit.min(limit);
        while self.settled.len() > self.limit {
            self.heap_bytes -= self.settled.pop_last().map_or(0, |it| heap_bytes(&it.0));
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.heap_bytes
    }

    /// The work of [`Best::settle`].
    pub(super) fn fresh_work(&self) -> usize {
        self.fresh_work
    }

    /// The row that another must beat, once there are `limit`.
    pub(super) fn worst(&self) -> Option<&Row> {
        let worst = self.fresh.last_key_value().map(|(it, _)| it).max(self.settled.last());
        worst.filter(|_| self.len() >= self.limit).map(|ranked| &ranked.0)
    }

    /// Returns whether the row is among the best so far. The limit must not be 0.
    pub(super) fn offer(&mut self, row: Row, id: Id, load_work: usize) -> bool {
        if let Some(worst) = self.worst() {
            if compare(&row, worst, self.ranking.as_ref()).is_ge() {
                return false;
            }
            if self.fresh.last_key_value().map(|(it, _)| it) > self.settled.last() {
                self.fresh_work -= self.fresh.pop_last().map_or(0, |(_, (_, work))| work);
            } else {
                self.heap_bytes -= self.settled.pop_last().map_or(0, |it| heap_bytes(&it.0));
            }
        }
        self.fresh_work += load_work;
        self.fresh.insert(Ranked(row, self.ranking.clone()), (id, load_work));
        true
    }

    /// Completes the rows of this step. `load` also gets the memory that is left.
    pub(super) fn settle(
        &mut self,
        mut load: impl FnMut(&mut Row, Id, usize) -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.fresh_work = 0;
        for (Ranked(mut row, _), (id, _)) in std::mem::take(&mut self.fresh) {
            load(&mut row, id, self.bytes_max.saturating_sub(self.heap_bytes))?;
            self.add(row);
        }
        Ok(())
    }

    /// After the last offer, completes the last row that is left. `None` if only the first
    /// `skipped` are left.
    pub(super) fn settle_late<T>(
        &mut self,
        skipped: usize,
        load: impl FnOnce(&mut Row) -> T,
    ) -> Option<T> {
        (self.settled.len() > skipped).then_some(())?;
        let Ranked(mut row, _) = self.settled.pop_last()?;
        self.heap_bytes -= heap_bytes(&row);
        let loaded = load(&mut row);
        self.heap_bytes += heap_bytes(&row);
        self.page.push(row);
        Some(loaded)
    }

    /// Adds a complete row, regardless of the limit, unless one ranks the same.
    pub(super) fn add(&mut self, row: Row) {
        let bytes = heap_bytes(&row);
        if self.settled.insert(Ranked(row, self.ranking.clone())) {
            self.heap_bytes += bytes;
        }
    }

    /// Returns the rows in order, from its last call.
    pub(super) fn finish_some(&mut self, work: &mut Work) -> Option<Vec<Row>> {
        self.list.reserve_exact(self.settled.len() + self.page.len());
        // A page of rows is not worth a step of its own.
        let count = work.left().max(work.allowed / 8).div_ceil(MOVE_WORK);
        let next = || self.settled.pop_first().map(|it| it.0).or_else(|| self.page.pop());
        let before = self.list.len();
        self.list.extend(std::iter::from_fn(next).take(count));
        work.spend(MOVE_WORK * (self.list.len() - before));
        (self.settled.is_empty() && self.page.is_empty()).then(|| std::mem::take(&mut self.list))
    }

    /// Returns true once no row is left.
    pub(super) fn clear_some(&mut self, work: &mut Work) -> bool {
        while let Some(row) = self
            .list
            .pop()
            .or_else(|| self.page.pop())
            .or_else(|| self.settled.pop_last().map(|it| it.0))
        {
            self.heap_bytes -= heap_bytes(&row);
            work.spend(FREE_WORK);
            if work.is_spent() {
                return false;
            }
        }
        true
    }
}

fn heap_bytes(row: &Row) -> usize {
    size_of::<Ranked>() + row.key.len() + row.sort_key.bytes() + row.field_bytes()
}

fn compare(left: &Row, right: &Row, ranking: Option<&Ranking>) -> Ordering {
    if let Some(ranking) = ranking {
        return rows::compare(left, right, ranking);
    }
    let [near, far] = [left, right].map(|row| row.distance.unwrap_or(f64::NAN));
    rows::compare_numbers(near, far).then_with(|| rows::compare_keys(&left.key, &right.key))
}

impl Ord for Ranked {
    fn cmp(&self, other: &Self) -> Ordering {
        compare(&self.0, &other.0, self.1.as_ref())
    }
}

impl PartialOrd for Ranked {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Ranked {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Ranked {}
