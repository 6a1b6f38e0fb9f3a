//! What each step of a pipeline does to its rows.

use std::cell::Cell;
use std::cmp::Ordering;
use std::sync::Arc;

use holdfast_types::Error;

use super::accumulator::Arrival;
use super::groups::{Grouping, Groups};
use super::reducers::Reducer;
use crate::command::Joining;
use crate::command::arguments::Reader;
use crate::expression::{COPIED_BYTES_MAX, Expression};
use crate::rows::{Name, Row, Rows, Value, compare_keys, compare_tuples};

const SORT_KEYS_MAX: usize = 8;

#[derive(Debug)]
pub(super) enum Operation {
    Apply(Expression, Name),
    Filter(Expression),
    Window(Window),
    Group(Arc<Grouping>),
    /// The end of a GROUPBY that the shards have begun.
    Merge(Arc<Grouping>),
}

/// SORTBY and LIMIT.
#[derive(Debug)]
pub(super) struct Window {
    pub(super) keys: Vec<SortKey>,
    pub(super) offset: usize,
    pub(super) count: usize,
}

#[derive(Debug)]
pub(super) struct SortKey {
    pub(super) name: Name,
    pub(super) is_descending: bool,
}

/// A value as the key of a map.
#[derive(Debug)]
pub(super) struct Ordered(pub(super) Value);

impl Operation {
    /// The properties that it reads.
    pub(super) fn inputs(&self) -> Vec<Name> {
        match self {
            Self::Apply(expression, _) | Self::Filter(expression) => expression.properties(),
            Self::Window(window) => window.keys.iter().map(|key| key.name.clone()).collect(),
            Self::Group(grouping) | Self::Merge(grouping) => {
                let reduced = grouping.reducers.iter().flat_map(Reducer::inputs);
                grouping.keys.iter().chain(reduced).cloned().collect()
            }
        }
    }

    /// Whether it is an APPLY or a FILTER.
    pub(super) fn is_row_by_row(&self) -> bool {
        matches!(self, Self::Apply(..) | Self::Filter(_))
    }

    /// Runs an APPLY or a FILTER on one row, and returns whether the row stays.
    pub(super) fn pass(&self, row: &mut Row, room_bytes: &Cell<usize>) -> Result<bool, Error> {
        let (Self::Apply(expression, _) | Self::Filter(expression)) = self else { return Ok(true) };
        let value = expression.evaluate_within(&|name| row.get(name).cloned(), room_bytes)?;
        let Self::Apply(_, name) = self else { return Ok(value.is_true()) };
        match row.fields.iter_mut().find(|(known, _)| known == name) {
            Some((_, former)) => *former = value,
            None => row.fields.push((name.clone(), value)),
        }
        Ok(true)
    }

    pub(super) fn run(&self, input: &mut Rows, joining: &Joining<'_>) -> Result<(), Error> {
        let Rows { total, rows } = input;
        let spend = &|bytes| joining.spend(bytes);
        match self {
            Self::Apply(_, name) => {
                for row in rows {
                    self.pass(row, &Cell::new(COPIED_BYTES_MAX))?;
                    spend(row.get(name).map_or(0, Value::bytes))?;
                }
            }
            Self::Filter(_) => {
                for mut row in std::mem::take(rows) {
                    spend(0)?;
                    if self.pass(&mut row, &Cell::new(COPIED_BYTES_MAX))? {
                        rows.push(row);
                    }
                }
                *total = rows.len() as u64;
            }
            Self::Window(window) => {
                if !window.keys.is_empty() {
                    rows.sort_by(|left, right| SortKey::compare(&window.keys, left, right));
                }
                rows.drain(..window.offset.min(rows.len()));
                rows.truncate(window.count);
            }
            Self::Group(grouping) | Self::Merge(grouping) => {
                let mut groups = Groups::new(grouping);
                for (position, row) in std::mem::take(rows).into_iter().enumerate() {
                    match self {
                        Self::Merge(_) => groups.merge(row, spend)?,
                        _ => groups.add(
                            &row,
                            Arrival { position: Some(position), times: 1 },
                            spend,
                        )?,
                    }
                }
                *rows = groups.finish();
                *total = rows.len() as u64;
            }
        }
        Ok(())
    }
}

impl Window {
    /// The number of rows that it needs.
    pub(super) fn end(&self) -> usize {
        self.offset.saturating_add(self.count)
    }
}

impl Default for Window {
    /// Redis returns ten rows after a SORTBY without MAX or LIMIT.
    fn default() -> Self {
        Self { keys: Vec::new(), offset: 0, count: 10 }
    }
}

impl SortKey {
    pub(super) fn read(args: &mut Reader<'_>) -> Result<Self, Error> {
        Ok(Self { name: args.property()?, is_descending: args.is_descending() })
    }

    pub(super) fn read_list(args: &mut Reader<'_>) -> Result<Vec<Self>, Error> {
        args.list(SORT_KEYS_MAX, Self::read)
    }

    pub(super) fn values(keys: &[Self], row: &Row) -> impl Iterator<Item = Value> {
        keys.iter().map(|key| value(row, &key.name).clone())
    }

    /// A bit for each key that is descending.
    pub(super) fn descending(keys: &[Self]) -> u16 {
        keys.iter().rev().fold(0, |bits, key| bits << 1 | u16::from(key.is_descending))
    }

    /// Ties go as in [`crate::rows::compare`], so a shard can sort in its place.
    pub(super) fn compare(keys: &[Self], left: &Row, right: &Row) -> Ordering {
        let values = |row| keys.iter().map(move |key| value(row, &key.name));
        let relation = compare_tuples(values(left), values(right), Self::descending(keys));
        relation.then_with(|| match keys.last() {
            Some(last) if last.is_descending => compare_keys(&right.key, &left.key),
            _ => compare_keys(&left.key, &right.key),
        })
    }
}

fn value<'a>(row: &'a Row, name: &str) -> &'a Value {
    row.get(name).unwrap_or(&Value::Null)
}

impl Ord for Ordered {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.compare(&other.0)
    }
}

impl PartialOrd for Ordered {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Ordered {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Ordered {}
