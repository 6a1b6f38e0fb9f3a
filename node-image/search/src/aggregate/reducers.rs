//! The functions of REDUCE. Each sees all rows of its group, so none is an estimate.

use std::collections::BTreeSet;

use holdfast_types::Error;
use holdfast_types::random::Random;
use xxhash_rust::xxh3::xxh3_64;

use super::read_limit;
use super::steps::{Ordered, SortKey, Window};
use crate::command::arguments::Reader;
use crate::command::columns::COLUMNS_MAX;
use crate::rows::{Name, Row, Value, compare_numbers};
use crate::schema::shown;

const SAMPLE_MAX: usize = 1000;

#[derive(Debug)]
pub(super) struct Reducer {
    pub(super) name: Name,
    function: Function,
    /// One property, except for COUNT, and for COLLECT, where none means all.
    properties: Vec<Name>,
    /// The order and the part of the group that FIRST_VALUE and COLLECT see.
    window: Window,
}

#[derive(Debug, Clone, Copy)]
enum Function {
    Count,
    CountDistinct,
    /// Of the values that are numbers.
    Numeric(fn(&[f64]) -> f64),
    Quantile(f64),
    ToList,
    FirstValue,
    RandomSample(usize),
    Collect,
}

impl Reducer {
    pub(super) fn read(outer: &mut Reader<'_>) -> Result<Self, Error> {
        let function_name = outer.keyword().ok_or_else(|| outer.invalid("Expected a function"))?;
        let args = &mut outer.counted()?;
        let name = outer.alias()?.unwrap_or_else(|| generated_name(&function_name, args.rest()));
        let mut window = Window { count: usize::MAX, ..Window::default() };
        let properties = match function_name.as_str() {
            "COUNT" => Vec::new(),
            "COLLECT" => read_collect(args, &mut window)?,
            _ => {
                (!args.is_empty()).then(|| args.property()).into_iter().collect::<Result<_, _>>()?
            }
        };
        let function = match function_name.as_str() {
            "COUNT" => Function::Count,
            "COLLECT" => Function::Collect,
            "COUNT_DISTINCT" | "COUNT_DISTINCTISH" => Function::CountDistinct,
            "SUM" => Function::Numeric(sum),
            "AVG" => Function::Numeric(mean),
            "STDDEV" => Function::Numeric(deviation),
            "MIN" => Function::Numeric(|it| it.iter().copied().fold(f64::INFINITY, f64::min)),
            "MAX" => Function::Numeric(|it| it.iter().copied().fold(f64::NEG_INFINITY, f64::max)),
            "TOLIST" => Function::ToList,
            "QUANTILE" => {
                let share = args.parse("a number from 0 to 1", |it| (0.0..=1.0).contains(it))?;
                // The resolution of Redis' estimate.
                (!args.is_empty()).then(|| args.size()).transpose()?;
                Function::Quantile(share)
            }
            "RANDOM_SAMPLE" => {
                Function::RandomSample(args.parse("0 to 1000", |it| *it <= SAMPLE_MAX)?)
            }
            "FIRST_VALUE" => {
                window.keys.extend(args.take("BY").then(|| SortKey::read(args)).transpose()?);
                Function::FirstValue
            }
            _ => {
                let error = format!("SEARCH_REDUCER_NOT_FOUND No such reducer: {function_name}");
                return Err(Error::text(error));
            }
        };
        if properties.is_empty() && !matches!(function, Function::Count | Function::Collect) {
            return Err(args.invalid("Expected a property"));
        }
        args.end()?;
        Ok(Self { name, function, properties, window })
    }

    pub(super) fn inputs(&self) -> impl Iterator<Item = &Name> {
        self.properties.iter().chain(self.window.keys.iter().map(|key| &key.name))
    }

    pub(super) fn takes_first_row(&self) -> bool {
        matches!(self.function, Function::FirstValue) && self.window.keys.is_empty()
    }

    pub(super) fn reduce(&self, rows: &[&Row]) -> Value {
        let Window { keys, offset, count } = &self.window;
        let property = self.properties.first().map_or("", |name| name);
        let values = rows.iter().filter_map(|it| it.get(property)).filter(|it| **it != Value::Null);
        let numbers = || values.clone().filter_map(Value::to_number).collect::<Vec<_>>();
        let distinct = || values.clone().map(Ordered).collect::<BTreeSet<_>>();
        match self.function {
            Function::Count => Value::Number(rows.len() as f64),
            Function::CountDistinct => Value::Number(distinct().len() as f64),
            Function::Numeric(function) => Value::Number(function(&numbers())),
            Function::Quantile(share) => {
                let mut numbers = numbers();
                numbers.sort_unstable_by(|left, right| compare_numbers(*left, *right));
                let rank = (share * numbers.len() as f64).ceil() as usize;
                Value::Number(numbers.get(rank.saturating_sub(1)).copied().unwrap_or(f64::NAN))
            }
            Function::ToList => Value::List(distinct().iter().map(|it| it.0.clone()).collect()),
            Function::FirstValue if keys.is_empty() => {
                values.clone().next().cloned().unwrap_or_default()
            }
            Function::FirstValue => {
                let first = rows.iter().min_by(|left, right| SortKey::compare(keys, left, right));
                first.and_then(|row| row.get(property)).cloned().unwrap_or_default()
            }
            Function::RandomSample(size) => {
                let mut values: Vec<_> = values.collect();
                let mut random = Random::new(rows.first().map_or(0, |row| xxh3_64(&row.key)));
                let sample = (0..size.min(values.len())).map(|_| {
                    values.swap_remove(random.below(values.len() as u64) as usize).clone()
                });
                Value::List(sample.collect())
            }
            Function::Collect => {
                let mut rows = rows.to_vec();
                rows.sort_by(|left, right| SortKey::compare(keys, left, right));
                Value::List(
                    rows.iter().skip(*offset).take(*count).map(|it| self.project(it)).collect(),
                )
            }
        }
    }

    fn project(&self, row: &Row) -> Value {
        let is_wanted = |name| self.properties.is_empty() || self.properties.contains(name);
        Value::Map(row.fields.iter().filter(|(name, _)| is_wanted(name)).cloned().collect())
    }
}

fn read_collect(args: &mut Reader<'_>, window: &mut Window) -> Result<Vec<Name>, Error> {
    args.expect("FIELDS")?;
    let has_all = args.take("*");
    let properties = if has_all { Vec::new() } else { args.list(COLUMNS_MAX, Reader::property)? };
    if properties.is_empty() && !has_all {
        return Err(args.invalid("Expected a property"));
    }
    while let Some(keyword) = args.keyword() {
        match keyword.as_str() {
            "SORTBY" => window.keys = SortKey::read_list(args)?,
            "LIMIT" => (window.offset, window.count) = read_limit(args)?,
            _ => return Err(args.unknown()),
        }
    }
    Ok(properties)
}

/// The name that Redis gives to a result without AS.
fn generated_name(function: &str, args: &[&[u8]]) -> Name {
    let args =
        args.iter().take(COLUMNS_MAX).map(|arg| shown(arg.strip_prefix(b"@").unwrap_or(arg)));
    let args = args.collect::<Vec<_>>().join(",");
    format!("__generated_alias{function}{args}").to_ascii_lowercase().into()
}

fn sum(numbers: &[f64]) -> f64 {
    numbers.iter().copied().reduce(|sum, number| sum + number).unwrap_or(f64::NAN)
}

fn mean(numbers: &[f64]) -> f64 {
    sum(numbers) / numbers.len() as f64
}

/// The standard deviation of a sample.
fn deviation(numbers: &[f64]) -> f64 {
    if numbers.len() < 2 {
        return 0.0;
    }
    let mean = mean(numbers);
    let squares = numbers.iter().map(|number| (number - mean) * (number - mean));
    (squares.sum::<f64>() / (numbers.len() - 1) as f64).sqrt()
}
