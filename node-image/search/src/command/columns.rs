//! The named values that a command wants for each document, and where each comes from.

use std::collections::BTreeSet;

use holdfast_types::Error;

use super::Joining;
use super::arguments::over_limit;
use crate::rows::{Name, Row, Value};
use crate::task::Load;
use crate::text::fold_bytes;

pub(crate) const COLUMNS_MAX: usize = 1024;

/// The name of a document's payload in its row. It is never shown as a field.
pub(super) const PAYLOAD: &str = "\0payload";

/// Precedes the name of a column, for the text of a number that a double cannot hold. Never shown.
pub(crate) const DIGITS: &str = "\0digits ";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Origin {
    Key,
    Score,
    /// The join has put it into the row.
    Join,
    /// A field, as it is stored.
    Stored(Name),
    /// A field or a distance. It is a number if the schema says so.
    Typed(Name),
    /// A sortable field, in lower case.
    Normalized(Name),
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Columns {
    /// The document's other fields follow the columns.
    pub(crate) has_all: bool,
    /// The columns that a step reads.
    pub(crate) inputs: BTreeSet<Name>,
    columns: Vec<(Name, Origin)>,
}

impl Columns {
    /// Does nothing if the name is taken.
    pub(crate) fn add(&mut self, name: Name, origin: Origin) -> Result<(), Error> {
        if self.origin(&name).is_none() {
            if self.columns.len() == COLUMNS_MAX {
                return Err(over_limit(format!("A command may load at most {COLUMNS_MAX} fields")));
            }
            self.columns.push((name, origin));
        }
        Ok(())
    }

    /// Puts columns before the others, and in place of those with the same names.
    pub(super) fn prepend(
        &mut self,
        first: impl Iterator<Item = (Name, Origin)>,
    ) -> Result<(), Error> {
        let rest = std::mem::take(&mut self.columns);
        first.chain(rest).try_for_each(|(name, origin)| self.add(name, origin))
    }

    pub(crate) fn origin(&self, name: &str) -> Option<&Origin> {
        self.columns.iter().find(|(known, _)| **known == *name).map(|(_, origin)| origin)
    }

    pub(crate) fn has(&self, origin: &Origin) -> bool {
        self.columns.iter().any(|(_, known)| known == origin)
    }

    /// What the shards must send.
    pub(crate) fn loads(&self) -> Vec<Load> {
        let loads = self.columns.iter().filter_map(|(name, origin)| {
            let (source, is_typed) = match origin {
                Origin::Stored(source) | Origin::Normalized(source) => (source, false),
                Origin::Typed(source) => (source, true),
                Origin::Key | Origin::Score | Origin::Join => return None,
            };
            let is_input = self.inputs.contains(name);
            Some(Load { source: source.clone(), name: name.clone(), is_typed, is_input })
        });
        loads.collect()
    }

    pub(crate) fn fill(&self, rows: &mut [Row], joining: &Joining<'_>) -> Result<(), Error> {
        rows.iter_mut().try_for_each(|row| joining.spend(self.fill_row(row)))
    }

    /// Gives a row the columns in their order, and each name once. Returns the bytes that it adds.
    pub(crate) fn fill_row(&self, row: &mut Row) -> usize {
        let capacity = self.columns.len() + if self.has_all { row.fields.len() } else { 0 };
        let mut sent = std::mem::replace(&mut row.fields, Vec::with_capacity(capacity));
        let mut built_bytes = 0;
        for (name, origin) in &self.columns {
            // A load comes after the field of the same name that `has_all` gives.
            let loaded = sent.extract_if(.., |(known, _)| known == name).last();
            let value = match (origin, loaded) {
                (Origin::Key, _) => Value::Text(row.key.clone()),
                (Origin::Score, _) => Value::Number(row.score),
                (Origin::Normalized(_), Some((_, Value::Text(text)))) => {
                    Value::Text(fold_bytes(&text).into())
                }
                (_, Some((_, value))) => value,
                (_, None) => continue,
            };
            if matches!(origin, Origin::Key | Origin::Score) {
                built_bytes += value.bytes();
            }
            row.fields.push((name.clone(), value));
        }
        row.fields.extend(sent.into_iter().filter(|it| self.has_all || it.0.starts_with(DIGITS)));
        holdfast_types::heap::shrink(&mut row.fields);
        built_bytes
    }
}
