//! What a reducer keeps of a group's rows, and how the parts of several shards combine.
//!
//! ```text
//!   rows ── add ──> accumulator ── take_part ──> value ── merge ──> accumulator ── finish
//! ```
//!
//! Invariant: a result depends neither on the order of the rows, nor on how they were divided.

use std::cmp::Ordering;
use std::collections::{BTreeSet, BinaryHeap};

use holdfast_types::{Error, heap};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::reducers::{Function, Reducer};
use super::steps::{Ordered, SortKey};
use super::sum::ExactSum;
use crate::codec::MALFORMED;
use crate::rows::{Row, Value, compare_numbers, compare_tuples};

/// The most values in one part, so that taking it is a short step.
const PART_VALUES: usize = 128;

#[derive(Debug)]
pub(super) enum Accumulator {
    Count(u64),
    Moments(Box<Moments>),
    Extreme(f64),
    Distinct(BTreeSet<Ordered>),
    Numbers(Vec<f64>),
    /// As many as the reducer's window reaches, with the last one on top.
    First(BinaryHeap<Entry>),
}

/// How a row comes to its group.
#[derive(Debug, Clone, Copy)]
pub(super) struct Arrival {
    /// Among all rows, if they are in order. Otherwise they rank by their scores.
    pub(super) position: Option<usize>,
    /// The equal rows that it stands for. It is 1 if a reducer ranks rows.
    pub(super) times: u32,
}

#[derive(Debug, Default)]
pub(super) struct Moments {
    count: u64,
    sum: ExactSum,
    /// Only for a deviation.
    squares: ExactSum,
}

/// What a reducer wants of a row, and the row's rank. No two rows have the same rank.
#[derive(Debug)]
pub(super) struct Entry {
    rank: Vec<Value>,
    /// A bit for each part of the rank.
    descending: u16,
    value: Value,
}

impl Accumulator {
    pub(super) fn new(reducer: &Reducer) -> Self {
        match reducer.function {
            Function::Count => Self::Count(0),
            Function::Sum | Function::Mean | Function::Deviation => Self::Moments(Box::default()),
            Function::Min => Self::Extreme(f64::INFINITY),
            Function::Max => Self::Extreme(f64::NEG_INFINITY),
            Function::CountDistinct | Function::ToList => Self::Distinct(BTreeSet::new()),
            Function::Quantile(_) => Self::Numbers(Vec::new()),
            Function::FirstValue | Function::RandomSample | Function::Collect => {
                Self::First(BinaryHeap::with_capacity(1))
            }
        }
    }

    /// Its memory after the first row, without the values that it keeps.
    pub(super) fn fixed_bytes(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Count(_) | Self::Extreme(_) | Self::First(_) => 0,
                Self::Numbers(_) => heap::array::<f64>(4),
                Self::Moments(_) => heap::boxed::<Moments>() + 2 * heap::array::<f64>(4),
                Self::Distinct(_) => heap::tree::<Ordered, ()>(1),
            }
    }

    /// `bytes` follows the memory of the values that are kept.
    pub(super) fn add(
        &mut self,
        reducer: &Reducer,
        row: &Row,
        Arrival { position, times }: Arrival,
        bytes: &mut usize,
    ) {
        let property = reducer.properties.first().and_then(|name| row.get(name));
        let value = property.filter(|value| **value != Value::Null);
        match (&mut *self, value) {
            (Self::Count(count), _) => *count += u64::from(times),
            (Self::Distinct(_), Some(value)) => self.insert(value.clone(), bytes),
            (Self::First(_), _) if value.is_some() || reducer.takes_every_row() => {
                let value = match reducer.function {
                    Function::Collect => reducer.project(row),
                    _ => value.cloned().unwrap_or_default(),
                };
                self.offer(reducer, rank(reducer, row, position), value, bytes);
            }
            _ => {
                if let Some(number) = value.and_then(Value::to_number) {
                    (0..times).for_each(|_| self.add_number(reducer, number, bytes));
                }
            }
        }
    }

    /// Removes some of what it has, in the form that [`Accumulator::merge`] takes.
    pub(super) fn take_part(&mut self) -> Value {
        match self {
            Self::Count(count) => Value::Number(std::mem::take(count) as f64),
            Self::Extreme(number) => Value::Number(*number),
            Self::Moments(moments) => {
                let Moments { count, sum, squares } = std::mem::take(&mut **moments);
                let count = Value::Number(count as f64);
                Value::List(vec![count, packed(sum.terms()), packed(squares.terms())])
            }
            Self::Numbers(all) => packed(&all.split_off(all.len().saturating_sub(PART_VALUES))),
            Self::Distinct(all) => {
                let values = std::iter::from_fn(|| all.pop_first()).take(PART_VALUES);
                Value::List(values.map(|it| it.0).collect())
            }
            Self::First(all) => {
                let entries = std::iter::from_fn(|| all.pop()).take(PART_VALUES);
                let pair = |it: Entry| Value::List(vec![Value::List(it.rank), it.value]);
                Value::List(entries.map(pair).collect())
            }
        }
    }

    /// Whether [`Accumulator::take_part`] has left something.
    pub(super) fn has_more(&self) -> bool {
        match self {
            Self::Count(_) | Self::Extreme(_) | Self::Moments(_) => false,
            Self::Numbers(all) => !all.is_empty(),
            Self::Distinct(all) => !all.is_empty(),
            Self::First(all) => !all.is_empty(),
        }
    }

    pub(super) fn merge(
        &mut self,
        reducer: &Reducer,
        part: Value,
        bytes: &mut usize,
    ) -> Result<(), Error> {
        match (&mut *self, part) {
            (Self::Count(count), Value::Number(more)) => *count = count.saturating_add(more as u64),
            (Self::Extreme(_), Value::Number(number)) => self.add_number(reducer, number, bytes),
            (Self::Moments(moments), Value::List(parts)) => {
                let [Value::Number(count), Value::Text(sum), Value::Text(squares)] = &*parts else {
                    return Err(MALFORMED);
                };
                moments.count = moments.count.saturating_add(*count as u64);
                unpacked(sum).for_each(|term| moments.sum.add(term));
                unpacked(squares).for_each(|term| moments.squares.add(term));
            }
            (Self::Numbers(_), Value::Text(numbers)) => {
                unpacked(&numbers).for_each(|number| self.add_number(reducer, number, bytes));
            }
            (Self::Distinct(_), Value::List(values)) => {
                values.into_iter().for_each(|value| self.insert(value, bytes));
            }
            (Self::First(_), Value::List(entries)) => {
                for entry in entries {
                    let Value::List(pair) = entry else { return Err(MALFORMED) };
                    let Ok([Value::List(rank), value]) = <[Value; 2]>::try_from(pair) else {
                        return Err(MALFORMED);
                    };
                    self.offer(reducer, rank, value, bytes);
                }
            }
            _ => return Err(MALFORMED),
        }
        Ok(())
    }

    pub(super) fn finish(self, reducer: &Reducer) -> Value {
        match (self, reducer.function) {
            (Self::Count(count), _) => Value::Number(count as f64),
            (Self::Extreme(number), _) => Value::Number(number),
            (Self::Moments(moments), function) => Value::Number(moments.finish(function)),
            (Self::Distinct(all), Function::CountDistinct) => Value::Number(all.len() as f64),
            (Self::Distinct(all), _) => Value::List(all.into_iter().map(|it| it.0).collect()),
            (Self::Numbers(mut all), function) => {
                let share = if let Function::Quantile(share) = function { share } else { 0.0 };
                all.sort_unstable_by(|left, right| compare_numbers(*left, *right));
                let rank = (share * all.len() as f64).ceil() as usize;
                Value::Number(all.get(rank.saturating_sub(1)).copied().unwrap_or(f64::NAN))
            }
            (Self::First(all), function) => {
                let mut values = all
                    .into_sorted_vec()
                    .into_iter()
                    .skip(reducer.window.offset)
                    .map(|it| it.value);
                match function {
                    Function::FirstValue => values.next().unwrap_or_default(),
                    _ => Value::List(values.collect()),
                }
            }
        }
    }

    fn add_number(&mut self, reducer: &Reducer, number: f64, bytes: &mut usize) {
        match (self, reducer.function) {
            (Self::Extreme(least), Function::Min) => *least = least.min(number),
            (Self::Extreme(most), _) => *most = most.max(number),
            (Self::Moments(moments), function) => {
                moments.count += 1;
                moments.sum.add(number);
                if matches!(function, Function::Deviation) {
                    moments.squares.add_product(number, number);
                }
            }
            (Self::Numbers(all), _) => {
                if all.len() == all.capacity() {
                    all.reserve_exact(all.len() / 4 + 4);
                }
                all.push(number);
                *bytes += size_of::<f64>() * 5 / 4;
            }
            _ => {}
        }
    }

    fn insert(&mut self, value: Value, bytes: &mut usize) {
        let added = value.bytes() + size_of::<Value>();
        if let Self::Distinct(all) = self
            && all.insert(Ordered(value))
        {
            *bytes += added;
        }
    }

    fn offer(&mut self, reducer: &Reducer, rank: Vec<Value>, value: Value, bytes: &mut usize) {
        let Self::First(all) = self else { return };
        let entry = Entry { rank, descending: descending(reducer), value };
        if all.len() < reducer.window.end() {
            *bytes += entry.bytes();
            all.push(entry);
        } else if let Some(mut last) = all.peek_mut().filter(|last| entry < **last) {
            *bytes = *bytes + entry.bytes() - last.bytes();
            *last = entry;
        }
    }
}

impl Moments {
    fn finish(&self, function: Function) -> f64 {
        let count = self.count as f64;
        match function {
            Function::Deviation if self.count < 2 => 0.0,
            // That of a sample. The difference is exact, so a large mean costs no precision.
            Function::Deviation => {
                let (mut difference, sum) = (ExactSum::default(), self.sum.terms());
                self.squares.terms().iter().for_each(|term| difference.add_product(*term, count));
                for left in sum {
                    sum.iter().for_each(|right| difference.add_product(-left, *right));
                }
                (difference.value().abs() / (count * (count - 1.0))).sqrt()
            }
            Function::Sum if self.count > 0 => self.sum.value(),
            _ => self.sum.value() / count,
        }
    }
}

/// The reducer's sort keys or else one number, then the row's key, and then its position.
fn rank(reducer: &Reducer, row: &Row, position: Option<usize>) -> Vec<Value> {
    let (keys, at) = (&reducer.window.keys, position.unwrap_or_default());
    let mut rank = Vec::with_capacity(keys.len().max(1) + 3);
    rank.extend(SortKey::values(keys, row));
    if keys.is_empty() {
        rank.push(Value::Number(match reducer.function {
            Function::RandomSample => xxh3_64_with_seed(&row.key, at as u64) as f64,
            Function::FirstValue => position.map_or(-row.score, |at| at as f64),
            _ => 0.0,
        }));
    }
    let [len, at] = [row.key.len(), at].map(|it| Value::Number(it as f64));
    rank.extend([len, Value::Text(row.key.clone()), at]);
    rank
}

/// As in SORTBY, the direction of the last sort key also applies to the row's key.
fn descending(reducer: &Reducer) -> u16 {
    let keys = &reducer.window.keys;
    let reverses_ties = keys.last().is_some_and(|key| key.is_descending);
    SortKey::descending(keys) | if reverses_ties { 0b11 << keys.len() } else { 0 }
}

fn packed(numbers: &[f64]) -> Value {
    Value::Text(numbers.iter().flat_map(|number| number.to_le_bytes()).collect())
}

fn unpacked(bytes: &[u8]) -> impl Iterator<Item = f64> {
    bytes.as_chunks().0.iter().copied().map(f64::from_le_bytes)
}

impl Entry {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.rank.iter().chain([&self.value]).map(Value::bytes).sum::<usize>()
    }
}

impl Ord for Entry {
    fn cmp(&self, other: &Self) -> Ordering {
        compare_tuples(self.rank.iter(), other.rank.iter(), self.descending)
    }
}

impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Entry {}
