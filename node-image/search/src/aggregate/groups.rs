//! The groups of a GROUPBY, each with an accumulator for each reducer.
//!
//! A shard sends its groups as partial rows: the group's key, and a part of each accumulator. A
//! large group takes several.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_types::Error;

use super::accumulator::{Accumulator, Arrival};
use super::reducers::Reducer;
use super::steps::Ordered;
use crate::codec::MALFORMED;
use crate::rows::{Name, Row, Value};

/// Accounts for work that builds this many bytes, or refuses it.
pub(super) type Spend<'a> = &'a dyn Fn(usize) -> Result<(), Error>;

/// A B-tree's nodes are about half full.
const GROUP_BYTES: usize = 2 * size_of::<(Vec<Ordered>, Box<[Accumulator]>)>();

/// The arguments of a GROUPBY.
#[derive(Debug)]
pub(super) struct Grouping {
    pub(super) keys: Vec<Name>,
    pub(super) reducers: Vec<Reducer>,
}

#[derive(Debug)]
pub(super) struct Groups {
    grouping: Arc<Grouping>,
    all: BTreeMap<Vec<Ordered>, Box<[Accumulator]>>,
    /// Taking partial rows does not reduce it.
    bytes: usize,
}

impl Groups {
    pub(super) fn new(grouping: &Arc<Grouping>) -> Self {
        Self { grouping: Arc::clone(grouping), all: BTreeMap::new(), bytes: 0 }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.bytes
    }

    /// A list puts the row into a group for each item.
    pub(super) fn add(
        &mut self,
        row: &Row,
        arrival: Arrival,
        spend: Spend<'_>,
    ) -> Result<(), Error> {
        let Grouping { keys, reducers } = &*self.grouping;
        let choices: Vec<_> = keys.iter().map(|name| distinct_items(row.get(name))).collect();
        let count = choices.iter().fold(1_usize, |count, it| count.saturating_mul(it.len()));
        let row_bytes = if count > 1 { row.field_bytes() } else { 0 };
        spend(
            (count - 1).saturating_mul(size_of::<usize>() * reducers.len() + row_bytes / 64 + 8),
        )?;
        for mut combination in 0..count {
            let mut key = Vec::with_capacity(choices.len());
            for items in &choices {
                key.extend(items.get(combination % items.len()).map(|it| Ordered((*it).clone())));
                combination /= items.len();
            }
            self.update(key, spend, |accumulator, reducer, bytes| {
                accumulator.add(reducer, row, arrival, bytes);
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Removes a partial row.
    pub(super) fn take_part(&mut self) -> Option<Row> {
        let mut first = self.all.first_entry()?;
        let key: Vec<_> = first.key().iter().map(|it| it.0.clone()).collect();
        let parts = first.get_mut().iter_mut().map(Accumulator::take_part);
        let row = self.grouping.row(key.into_iter().chain(parts));
        if !first.get().iter().any(Accumulator::has_more) {
            first.remove();
        }
        Some(row)
    }

    /// Adds a partial row.
    pub(super) fn merge(&mut self, row: Row, spend: Spend<'_>) -> Result<(), Error> {
        let mut values = row.fields.into_iter().map(|(_, value)| value);
        let key = values.by_ref().take(self.grouping.keys.len()).map(Ordered).collect();
        self.update(key, spend, |accumulator, reducer, bytes| {
            accumulator.merge(reducer, values.next().ok_or(MALFORMED)?, bytes)
        })
    }

    /// A row for each group, in the order of their keys.
    pub(super) fn finish(self) -> Vec<Row> {
        let grouping = self.grouping;
        let rows = self.all.into_iter().map(|(key, accumulators)| {
            let results = accumulators.into_iter().zip(&grouping.reducers);
            let results = results.map(|(accumulator, reducer)| accumulator.finish(reducer));
            grouping.row(key.into_iter().map(|it| it.0).chain(results))
        });
        rows.collect()
    }

    fn update(
        &mut self,
        key: Vec<Ordered>,
        spend: Spend<'_>,
        mut update: impl FnMut(&mut Accumulator, &Reducer, &mut usize) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let (reducers, bytes) = (&self.grouping.reducers, &mut self.bytes);
        let mut spent = *bytes;
        let accumulators = self.all.entry(key).or_insert_with_key(|key| {
            let new: Box<[_]> = reducers.iter().map(Accumulator::new).collect();
            *bytes += GROUP_BYTES
                + key.iter().map(|it| it.0.bytes()).sum::<usize>()
                + new.iter().map(Accumulator::fixed_bytes).sum::<usize>();
            new
        });
        for (accumulator, reducer) in accumulators.iter_mut().zip(reducers) {
            update(accumulator, reducer, bytes)?;
            if *bytes > spent {
                spend(*bytes - std::mem::replace(&mut spent, *bytes))?;
            }
        }
        spend(bytes.saturating_sub(spent))
    }
}

impl Grouping {
    fn row(&self, values: impl Iterator<Item = Value>) -> Row {
        let names = self.keys.iter().chain(self.reducers.iter().map(|it| &it.name));
        let mut fields = Vec::with_capacity(self.keys.len() + self.reducers.len());
        fields.extend(names.cloned().zip(values));
        Row { fields, ..Row::default() }
    }
}

/// Repeated items would multiply the combinations, and let a reducer build more than the rows have.
fn distinct_items(value: Option<&Value>) -> Vec<&Value> {
    let mut items = match value {
        Some(Value::List(items)) => items.iter().collect(),
        other => Vec::from_iter(other),
    };
    items.sort_by(|left, right| left.compare(right));
    items.dedup_by(|left, right| left.compare(right).is_eq());
    if items.is_empty() { vec![&Value::Null] } else { items }
}
