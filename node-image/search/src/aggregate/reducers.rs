//! The arguments of REDUCE. No function is an estimate.

use holdfast_types::Error;

use super::read_limit;
use super::steps::{SortKey, Window};
use crate::command::arguments::Reader;
use crate::command::columns::COLUMNS_MAX;
use crate::rows::{Name, Row, Value};
use crate::schema::shown;

const SAMPLE_MAX: usize = 1000;

#[derive(Debug)]
pub(super) struct Reducer {
    pub(super) name: Name,
    pub(super) function: Function,
    /// One property, except for COUNT, and for COLLECT, where none means all.
    pub(super) properties: Vec<Name>,
    /// The order and the part of the group that FIRST_VALUE, RANDOM_SAMPLE and COLLECT keep.
    pub(super) window: Window,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Function {
    Count,
    CountDistinct,
    Sum,
    Mean,
    Deviation,
    Min,
    Max,
    Quantile(f64),
    ToList,
    FirstValue,
    RandomSample,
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
            "SUM" => Function::Sum,
            "AVG" => Function::Mean,
            "STDDEV" => Function::Deviation,
            "MIN" => Function::Min,
            "MAX" => Function::Max,
            "TOLIST" => Function::ToList,
            "QUANTILE" => {
                let share = args.parse("a number from 0 to 1", |it| (0.0..=1.0).contains(it))?;
                // The resolution of Redis' estimate.
                (!args.is_empty()).then(|| args.size()).transpose()?;
                Function::Quantile(share)
            }
            "RANDOM_SAMPLE" => {
                window.count = args.parse("0 to 1000", |it| *it <= SAMPLE_MAX)?;
                Function::RandomSample
            }
            "FIRST_VALUE" => {
                window.keys.extend(args.take("BY").then(|| SortKey::read(args)).transpose()?);
                window.count = 1;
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

    pub(super) fn ranks_rows(&self) -> bool {
        matches!(self.function, Function::FirstValue | Function::RandomSample | Function::Collect)
    }

    /// Whether a row counts although it lacks the property.
    pub(super) fn takes_every_row(&self) -> bool {
        matches!(self.function, Function::Collect) || !self.window.keys.is_empty()
    }

    pub(super) fn project(&self, row: &Row) -> Value {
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
