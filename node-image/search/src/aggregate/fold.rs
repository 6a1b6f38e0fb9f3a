//! The first steps of a pipeline, as a shard runs them on each row that it has just loaded.
//!
//! They run on the command thread, so one row may copy only little. A query that needs more fails
//! with [`UNFOLDABLE`], and its coordinator runs all steps itself.

use std::cell::Cell;
use std::sync::Arc;

use holdfast_types::Error;

use super::accumulator::Arrival;
use super::groups::{Grouping, Groups};
use super::reducers::Reducer;
use super::steps::{Operation, SortKey};
use crate::command::columns::{Columns, Origin};
use crate::expression::COPIES_TOO_MUCH;
use crate::rows::{Row, Value};

pub(crate) const UNFOLDABLE: Error =
    Error::new("SEARCH_LIMIT_OVER The steps before the first GROUPBY or SORTBY copy too much");

/// What the steps may copy for one row, beyond four times its fields.
const SPARE_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(crate) struct Fold {
    pub(super) columns: Columns,
    /// APPLY and FILTER.
    pub(super) steps: Vec<Operation>,
    pub(super) end: End,
}

#[derive(Debug)]
pub(super) enum End {
    /// The rows are ranked, by these keys if there are any.
    Rows(Vec<SortKey>),
    Groups(Arc<Grouping>),
}

/// A fold, and its groups so far.
#[derive(Debug)]
pub(crate) struct Folding {
    fold: Arc<Fold>,
    groups: Option<Groups>,
}

/// What has become of a row.
pub(crate) enum Folded {
    Dropped,
    Grouped,
    ToRank(Row),
}

impl Fold {
    pub(crate) fn has_groups(&self) -> bool {
        matches!(self.end, End::Groups(_))
    }

    /// Whether rows with equal loads have the same effect, whatever their keys and scores are.
    pub(crate) fn reads_only_loads(&self) -> bool {
        let End::Groups(grouping) = &self.end else { return false };
        !(self.columns.has_all
            || [Origin::Key, Origin::Score].iter().any(|origin| self.columns.has(origin))
            || grouping.reducers.iter().any(Reducer::ranks_rows))
    }
}

impl Folding {
    pub(crate) fn new(fold: &Arc<Fold>) -> Self {
        let groups = match &fold.end {
            End::Groups(grouping) => Some(Groups::new(grouping)),
            End::Rows(_) => None,
        };
        Self { fold: Arc::clone(fold), groups }
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.groups.as_ref().map_or(0, Groups::heap_bytes)
    }

    /// Also returns the bytes that it has copied. Only groups take a row several times.
    pub(crate) fn add(&mut self, mut row: Row, times: u32) -> Result<(Folded, usize), Error> {
        self.fold.columns.fill_row(&mut row);
        let allowed = SPARE_BYTES + 4 * row.field_bytes();
        let room_bytes = Cell::new(allowed);
        let folded = self.run(row, times, &room_bytes);
        let folded = folded.map_err(|it| if it == COPIES_TOO_MUCH { UNFOLDABLE } else { it })?;
        Ok((folded, allowed - room_bytes.get()))
    }

    /// After the last row, removes a partial row of a group.
    pub(crate) fn take_part(&mut self) -> Option<Row> {
        self.groups.as_mut()?.take_part()
    }

    fn run(&mut self, mut row: Row, times: u32, room_bytes: &Cell<usize>) -> Result<Folded, Error> {
        for step in &self.fold.steps {
            if !step.pass(&mut row, room_bytes)? {
                return Ok(Folded::Dropped);
            }
        }
        if let Some(groups) = &mut self.groups {
            groups.add(&row, Arrival { position: None, times }, &|bytes| {
                room_bytes
                    .get()
                    .checked_sub(bytes)
                    .map(|left| room_bytes.set(left))
                    .ok_or(UNFOLDABLE)
            })?;
            return Ok(Folded::Grouped);
        }
        if let End::Rows(keys) = &self.fold.end
            && !keys.is_empty()
        {
            row.sort_key = Value::List(SortKey::values(keys, &row).collect());
        }
        Ok(Folded::ToRank(row))
    }
}
