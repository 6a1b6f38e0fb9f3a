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
    let mut fewest: Option<Vec<Vec<u8>>> = None;
    for filter in &filters {
        let Filter { name, values: Some(values), is_negated: false } = filter else { continue };
        let mut found = Vec::new();
        for value in values {
            found.append(&mut keys.find(&term(name, value))?);
        }
        let best = fewest.take().filter(|best| best.len() <= found.len()).unwrap_or(found);
        if fewest.insert(best).len() <= FEW_KEYS {
            break;
        }
    }
    let mut found = fewest.ok_or(Error::new("ERR TSDB: please provide at least one matcher"))?;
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
