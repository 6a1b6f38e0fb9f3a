//! Finds series by their labels.
//!
//! ```text
//!   name=value   name=(a,b)   has one of these values      name=    lacks the label
//!   name!=value  name!=(a,b)  has none of these values     name!=   has the label
//! ```
//!
//! Only the first two forms can use the index, so a query needs one of them.

use std::collections::BTreeSet;

use super::series::{Labels, Series, term};
use crate::command::Error;
use crate::keyspace::Keyspace;

/// Each filter is compared with each candidate.
const FILTERS_MAX: usize = 256;

/// What a value of a list takes while its set is built.
const VALUE_BYTES: usize = 64;

/// It is faster to check this many candidates than to search the index for fewer.
const FEW_KEYS: usize = 16;

#[derive(Debug)]
struct Filter<'a> {
    name: &'a [u8],
    /// `None` stands for any value.
    values: Option<BTreeSet<&'a [u8]>>,
    is_negated: bool,
}

impl<'a> Filter<'a> {
    fn parse(arg: &'a [u8]) -> Option<Self> {
        let (left, right) = arg.split_at(arg.iter().position(|byte| *byte == b'=')?);
        let name = left.strip_suffix(b"!").unwrap_or(left);
        let values: Option<BTreeSet<_>> = match right.get(1..)? {
            [] => None,
            b"()" => Some(BTreeSet::new()),
            [b'(', list @ ..] => Some(list.strip_suffix(b")")?.split(|it| *it == b',').collect()),
            value => Some([value].into()),
        };
        let is_negated = (name.len() < left.len()) == values.is_some();
        let is_valid = !name.is_empty() && !values.iter().flatten().any(|value| value.is_empty());
        is_valid.then_some(Self { name, values, is_negated })
    }

    fn matches(&self, labels: &Labels) -> bool {
        let is_listed = |value| self.values.as_ref().is_none_or(|values| values.contains(value));
        labels.values(self.name).any(is_listed) != self.is_negated
    }
}

/// The keys of the series that match all filters, sorted.
pub(super) fn matching(keys: &mut dyn Keyspace, args: &[&[u8]]) -> Result<Vec<Vec<u8>>, Error> {
    if args.len() > FILTERS_MAX {
        return Err(Error::text(format!("ERR TSDB: FILTER takes at most {FILTERS_MAX} filters")));
    }
    let values = args.iter().map(|arg| arg.split(|byte| *byte == b',').count()).sum::<usize>();
    keys.afford(values * VALUE_BYTES, "this number of values in FILTER")?;
    let filters: Option<Vec<_>> = args.iter().map(|arg| Filter::parse(arg)).collect();
    let filters = filters.ok_or(Error::new("ERR TSDB: failed parsing labels"))?;
    let mut found = candidates(&filters, |term, max| keys.find(term, max))?;
    found.sort();
    found.dedup();
    found.retain(|key| {
        Series::at(keys, key)
            .is_ok_and(|series| filters.iter().all(|it| it.matches(&series.labels)))
    });
    if !found.iter().all(|key| keys.may_read(key)) {
        return Err(Error::new(
            "NOPERM TSDB: current user doesn't have read permission to one or more keys that \
             match the specified filter",
        ));
    }
    Ok(found)
}

/// The keys of a filter that has at most four times as many as any other. The filters are tried
/// with a rising limit, so a wide one is never read to its end.
fn candidates(
    filters: &[Filter<'_>],
    mut find_at_most: impl FnMut(&[u8], usize) -> Result<Option<Vec<Vec<u8>>>, Error>,
) -> Result<Vec<Vec<u8>>, Error> {
    let positive = filters.iter().filter(|filter| !filter.is_negated);
    let indexed: Vec<_> = positive.filter_map(|it| Some((it.name, it.values.as_ref()?))).collect();
    let mut max = match indexed.len() {
        0 => return Err(Error::new("ERR TSDB: please provide at least one matcher")),
        1 => usize::MAX,
        _ => FEW_KEYS,
    };
    // A filter goes on with the value at which it stopped.
    let mut searches: Vec<_> =
        indexed.iter().map(|(name, values)| (name, values.iter().peekable(), Vec::new())).collect();
    loop {
        for (name, values, found) in &mut searches {
            while let Some(value) = values.peek()
                && let Some(keys) = find_at_most(&term(name, value), max - found.len().min(max))?
            {
                found.extend(keys);
                values.next();
            }
            if values.peek().is_none() {
                return Ok(std::mem::take(found));
            }
        }
        max = max.saturating_mul(4);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wide_filter_is_not_read_to_its_end_in_either_order() {
        for args in [["metric=cpu", "host=(a,b)"], ["host=(a,b)", "metric=cpu"]] {
            let (filters, mut read) = (args.map(|it| Filter::parse(it.as_bytes()).unwrap()), 0);
            let found = candidates(&filters, |term, max| {
                let len = if term == b"metric=cpu" { 100_000 } else { 50 };
                read += max.min(len);
                Ok((len <= max).then(|| vec![Vec::new(); len]))
            });
            assert!(found.unwrap().len() == 100 && read < 1000, "{args:?}: {read}");
        }
    }
}
