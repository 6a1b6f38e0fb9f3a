//! What each step of a pipeline does to its rows.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use holdfast_types::Error;

use super::reducers::Reducer;
use crate::command::Joining;
use crate::command::arguments::Reader;
use crate::expression::Expression;
use crate::rows::{Name, Row, Rows, Value, compare_keys};

const SORT_KEYS_MAX: usize = 8;

#[derive(Debug)]
pub(super) enum Step {
    Apply(Expression, Name),
    Filter(Expression),
    Window(Window),
    Group(Vec<Name>, Vec<Reducer>),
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
#[derive(Debug, Clone, Copy)]
pub(super) struct Ordered<'a>(pub(super) &'a Value);

impl Step {
    /// The properties that it reads.
    pub(super) fn inputs(&self) -> Vec<Name> {
        match self {
            Self::Apply(expression, _) | Self::Filter(expression) => expression.properties(),
            Self::Window(window) => window.keys.iter().map(|key| key.name.clone()).collect(),
            Self::Group(keys, reducers) => {
                keys.iter().chain(reducers.iter().flat_map(Reducer::inputs)).cloned().collect()
            }
        }
    }

    pub(super) fn run(&self, input: &mut Rows, joining: &Joining<'_>) -> Result<(), Error> {
        let Rows { total, rows } = input;
        match self {
            Self::Apply(expression, name) => {
                for row in rows {
                    let value = expression.evaluate(&|name| row.get(name).cloned())?;
                    joining.spend(value.bytes())?;
                    match row.fields.iter_mut().find(|(known, _)| known == name) {
                        Some((_, former)) => *former = value,
                        None => row.fields.push((name.clone(), value)),
                    }
                }
            }
            Self::Filter(expression) => {
                for row in std::mem::take(rows) {
                    joining.spend(0)?;
                    if expression.evaluate(&|name| row.get(name).cloned())?.is_true() {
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
            Self::Group(keys, reducers) => {
                *rows = group(rows, keys, reducers, joining)?;
                *total = rows.len() as u64;
            }
        }
        Ok(())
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

    /// Ties go as in [`crate::rows::compare`], so a shard can sort in its place.
    pub(super) fn compare(keys: &[Self], left: &Row, right: &Row) -> Ordering {
        let mut relations = keys
            .iter()
            .map(|it| value(left, &it.name).sort(value(right, &it.name), it.is_descending));
        relations.find(|relation| relation.is_ne()).unwrap_or_else(|| match keys.last() {
            Some(last) if last.is_descending => compare_keys(&right.key, &left.key),
            _ => compare_keys(&left.key, &right.key),
        })
    }
}

fn value<'a>(row: &'a Row, name: &str) -> &'a Value {
    row.get(name).unwrap_or(&Value::Null)
}

/// A row for each group, in the order of their keys. A list puts a row into a group for each item.
fn group(
    rows: &[Row],
    keys: &[Name],
    reducers: &[Reducer],
    joining: &Joining<'_>,
) -> Result<Vec<Row>, Error> {
    let mut groups = BTreeMap::<Vec<Ordered<'_>>, Vec<&Row>>::new();
    for row in rows {
        let choices: Vec<_> = keys.iter().map(|name| distinct_items(value(row, name))).collect();
        let count = choices.iter().fold(1_usize, |count, it| count.saturating_mul(it.len()));
        joining.spend(count.saturating_mul(size_of::<&Row>()))?;
        for mut combination in 0..count {
            let key = choices.iter().filter_map(|items| {
                let item = items.get(combination % items.len());
                combination /= items.len();
                item.copied()
            });
            let key: Vec<_> = key.collect();
            let bytes = size_of::<Row>() + key.iter().map(|it| it.0.bytes()).sum::<usize>();
            let members = groups.entry(key).or_default();
            joining.spend(if members.is_empty() { bytes } else { 0 })?;
            members.push(row);
        }
    }
    let rows = groups.into_iter().map(|(key, members)| {
        let mut fields: Vec<_> =
            keys.iter().cloned().zip(key.iter().map(|it| it.0.clone())).collect();
        for reducer in reducers {
            let value = reducer.reduce(&members);
            joining.spend(value.bytes())?;
            fields.push((reducer.name.clone(), value));
        }
        Ok(Row { fields, ..Row::default() })
    });
    rows.collect()
}

/// Repeated items would multiply the combinations, and let a reducer build more than the rows have.
fn distinct_items(value: &Value) -> Vec<Ordered<'_>> {
    let mut items: Vec<_> = match value {
        Value::List(items) if items.is_empty() => vec![Ordered(&Value::Null)],
        Value::List(items) => items.iter().map(Ordered).collect(),
        other => vec![Ordered(other)],
    };
    items.sort();
    items.dedup();
    items
}

impl Ord for Ordered<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.compare(other.0)
    }
}

impl PartialOrd for Ordered<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Ordered<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Ordered<'_> {}
