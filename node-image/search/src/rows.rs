//! What a shard answers to a task: rows of named values, and their order.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::sync::Arc;

/// The name of a value in a row. Rows share their names.
pub(crate) type Name = Arc<str>;

/// A value of a document, or the result of an expression.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) enum Value {
    #[default]
    Null,
    Number(f64),
    Text(Box<[u8]>),
    List(Vec<Value>),
    Map(Vec<(Name, Value)>),
}

/// One document, or one item of another task.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Row {
    pub(crate) key: Box<[u8]>,
    pub(crate) score: f64,
    /// The distance from the vector of a KNN query, or else of its first vector range.
    pub(crate) distance: Option<f64>,
    /// What [`Ranking::Field`] sorts by, normalised unless the field is `UNF`.
    pub(crate) sort_key: Value,
    /// A field that the document lacks is left out.
    pub(crate) fields: Vec<(Name, Value)>,
}

/// The answer to one task, for some slots.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Rows {
    /// The number of matches, including those beyond the limit.
    pub(crate) total: u64,
    pub(crate) rows: Vec<Row>,
}

/// The order of rows. Ties go by key, so that every node gives the same order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Ranking {
    /// The highest score first.
    Score,
    /// By a field of the schema or a distance that the query names. Rows without it come last.
    Field { name: Name, is_descending: bool },
    /// By each item of the sort key, which is a list, with a bit for each that is descending.
    Tuple { descending: u16 },
    /// By key.
    Any,
}

/// The order of rows, on every shard and in the join.
pub(crate) fn compare(left: &Row, right: &Row, ranking: &Ranking) -> Ordering {
    let keys = || compare_keys(&left.key, &right.key);
    match *ranking {
        Ranking::Score => compare_numbers(right.score, left.score).then_with(keys),
        // As in Redis, descending also reverses the ties.
        Ranking::Field { is_descending, .. } => {
            let values = left.sort_key.sort(&right.sort_key, is_descending);
            values.then_with(|| if is_descending { keys().reverse() } else { keys() })
        }
        Ranking::Tuple { descending } => match (&left.sort_key, &right.sort_key) {
            (Value::List(left), Value::List(right)) => {
                let reverses_ties = is_descending(descending, left.len().saturating_sub(1));
                let values = compare_tuples(left.iter(), right.iter(), descending);
                values.then_with(|| if reverses_ties { keys().reverse() } else { keys() })
            }
            (left, right) => left.compare(right),
        },
        Ranking::Any => keys(),
    }
}

/// The order of a SORTBY with several keys. `descending` has a bit for each.
pub(crate) fn compare_tuples<'a, T>(left: T, right: T, descending: u16) -> Ordering
where
    T: ExactSizeIterator<Item = &'a Value>,
{
    let lengths = left.len().cmp(&right.len());
    let pairs = left.zip(right).enumerate();
    let mut relations = pairs.map(|(at, (a, b))| a.sort(b, is_descending(descending, at)));
    relations.find(|relation| relation.is_ne()).unwrap_or(lengths)
}

fn is_descending(bits: u16, position: usize) -> bool {
    position < 16 && bits >> position & 1 == 1
}

/// Shorter keys first. Redis breaks ties by the time of insertion, which differs between nodes.
/// This agrees with it for keys that end in a counter.
pub(crate) fn compare_keys(left: &[u8], right: &[u8]) -> Ordering {
    left.len().cmp(&right.len()).then_with(|| left.cmp(right))
}

/// The size of the names that rows share, and that an encoding repeats. Short ones are free.
pub(crate) fn name_bytes(rows: &[Row]) -> usize {
    let names = rows.iter().flat_map(|row| &row.fields).map(|(name, _)| name.len());
    names.map(|len| len.saturating_sub(size_of::<Value>())).sum()
}

/// A total order in which the zeros are equal, and NaN is the greatest.
pub(crate) fn compare_numbers(left: f64, right: f64) -> Ordering {
    left.partial_cmp(&right).unwrap_or_else(|| left.is_nan().cmp(&right.is_nan()))
}

/// A number as Redis prints it in a row: an integer in full, and otherwise as C's `%.12g`.
pub(crate) fn format_number(number: f64) -> String {
    if !number.is_finite() {
        return number.to_string().to_lowercase();
    }
    if number.fract() == 0.0 && number.abs() < i64::MAX as f64 {
        return (number as i64).to_string();
    }
    let scientific = format!("{number:.11e}");
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or_default();
    match exponent.parse::<i32>().unwrap_or(0) {
        -4..12 => scientific.parse().unwrap_or(number).to_string(),
        exponent => {
            format!("{}e{exponent:+03}", mantissa.trim_end_matches('0').trim_end_matches('.'))
        }
    }
}

impl Row {
    /// Stands for no document, but says that a shard has not looked beyond this key.
    pub(crate) fn stop_at(key: &[u8]) -> Self {
        Self { key: key.into(), score: f64::NAN, ..Self::default() }
    }

    pub(crate) fn is_stop(&self) -> bool {
        self.score.is_nan()
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Value> {
        self.fields.iter().find(|(known, _)| **known == *name).map(|(_, value)| value)
    }

    /// The memory of its fields, with the names that it does not share, as those of a whole hash.
    pub(crate) fn field_bytes(&self) -> usize {
        let own = |name: &Name| match Arc::strong_count(name) {
            1 => holdfast_types::heap::shared(name.len()),
            _ => 0,
        };
        self.fields.iter().map(|(name, value)| own(name) + value.bytes()).sum()
    }
}

impl Value {
    pub(crate) fn text(text: impl AsRef<[u8]>) -> Self {
        Self::Text(text.as_ref().into())
    }

    pub(crate) fn is_true(&self) -> bool {
        match self {
            Self::Null => false,
            Self::Number(number) => *number != 0.0,
            Self::Text(text) => !text.is_empty(),
            Self::List(items) => !items.is_empty(),
            Self::Map(entries) => !entries.is_empty(),
        }
    }

    /// The number, or the one that the text spells.
    pub(crate) fn to_number(&self) -> Option<f64> {
        match self {
            Self::Number(number) => Some(*number),
            Self::Text(text) => str::from_utf8(text.trim_ascii_start()).ok()?.parse().ok(),
            _ => None,
        }
    }

    /// The text, or that of the number. Other values have none.
    pub(crate) fn to_text(&self) -> Option<Cow<'_, [u8]>> {
        match self {
            Self::Number(number) => Some(format_number(*number).into_bytes().into()),
            Self::Text(text) => Some(Cow::Borrowed(text)),
            _ => None,
        }
    }

    /// A total order: null, numbers, texts, lists, maps. It converts nothing.
    pub(crate) fn compare(&self, other: &Self) -> Ordering {
        let kind = |value: &Self| match value {
            Self::Null => 0,
            Self::Number(_) => 1,
            Self::Text(_) => 2,
            Self::List(_) => 3,
            Self::Map(_) => 4,
        };
        match (self, other) {
            (Self::Number(left), Self::Number(right)) => compare_numbers(*left, *right),
            (Self::Text(left), Self::Text(right)) => left.cmp(right),
            (Self::List(left), Self::List(right)) => compare_lists(left, right, Self::compare),
            (Self::Map(left), Self::Map(right)) => {
                compare_lists(left, right, |a, b| a.0.cmp(&b.0).then_with(|| a.1.compare(&b.1)))
            }
            _ => kind(self).cmp(&kind(other)),
        }
    }

    pub(crate) fn is_nan(&self) -> bool {
        matches!(self, Self::Number(number) if number.is_nan())
    }

    /// The order of SORTBY, in which null and NaN are last in both directions.
    pub(crate) fn sort(&self, other: &Self, is_descending: bool) -> Ordering {
        let is_missing = |value: &Self| matches!(value, Self::Null) || value.is_nan();
        match (is_missing(self), is_missing(other)) {
            (false, false) if is_descending => other.compare(self),
            (false, false) => self.compare(other),
            (left, right) => left.cmp(&right),
        }
    }

    /// About how much memory it takes, itself included.
    pub(crate) fn bytes(&self) -> usize {
        size_of::<(Name, Self)>()
            + match self {
                Self::Null | Self::Number(_) => 0,
                Self::Text(text) => text.len(),
                Self::List(items) => items.iter().map(Self::bytes).sum(),
                Self::Map(entries) => {
                    entries.iter().map(|(name, it)| name.len() + it.bytes()).sum()
                }
            }
    }
}

fn compare_lists<T>(left: &[T], right: &[T], compare: impl Fn(&T, &T) -> Ordering) -> Ordering {
    let difference = left.iter().zip(right).map(|(a, b)| compare(a, b)).find(|it| it.is_ne());
    difference.unwrap_or_else(|| left.len().cmp(&right.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_twelve_digits_unless_they_are_integers() {
        let texts = "0 -3 123456789012345 1e+20 0.5 0.0001 1.234e-05 1.5e-300 inf -inf nan";
        for text in texts.split(' ') {
            assert_eq!(format_number(text.parse().unwrap()), text);
        }
        assert_eq!(format_number(1.0 / 3.0), "0.333333333333");
        assert_eq!(format_number(1_234_567_890_123.5), "1.23456789012e+12");
        assert_eq!(format_number(0.999_999_999_999_9), "1");
    }

    #[test]
    fn a_row_counts_the_names_that_it_does_not_share() {
        let name = Name::from("n".repeat(1000));
        let row = Row { fields: vec![(name.clone(), Value::Null)], ..Row::default() };
        assert!(row.field_bytes() < 100);
        drop(name);
        assert!(row.field_bytes() > 1000);
    }

    #[test]
    fn rows_without_the_field_come_last_and_ties_go_by_key() {
        let row =
            |key: &str, sort_key| Row { key: key.as_bytes().into(), sort_key, ..Row::default() };
        let [one, two] = [1.0, 2.0].map(Value::Number);
        let mut rows =
            [row("k1", Value::Null), row("k10", one.clone()), row("k2", two), row("k9", one)];
        for (is_descending, expected) in [(false, "k9 k10 k2 k1"), (true, "k2 k10 k9 k1")] {
            rows.sort_by(|a, b| compare(a, b, &Ranking::Field { name: "n".into(), is_descending }));
            let keys: Vec<_> = rows.iter().map(|row| &*row.key).collect();
            assert_eq!(keys.join(&b' '), expected.as_bytes());
        }
    }
}
