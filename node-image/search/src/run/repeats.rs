//! Counts the documents of a step whose rows are equal, so that only one of them is loaded.
//!
//! A count by tag would otherwise spend nearly all its time on reading the same few values from the
//! store. The index cannot give a row, but it can prove that two are equal.

use std::collections::BTreeMap;

use crate::index::{Document, Id};
use crate::schema::{FieldKind, Schema};
use crate::task::Selection;

/// With more fields, rows seldom repeat.
const FIELDS_MAX: usize = 3;

/// See [`Document::identity`].
type Identity = [(u64, u32); FIELDS_MAX];

#[derive(Debug)]
pub(super) struct Repeats {
    /// The positions of the fields that a row has.
    fields: Vec<usize>,
    /// One document of each kind, and their number.
    counts: BTreeMap<Identity, (Id, u32)>,
}

impl Repeats {
    /// `None` if anything reads more of a document than a few tags and numbers.
    pub(super) fn new(selection: &Selection, schema: &Schema) -> Option<Self> {
        let is_anonymous = selection.fold.as_ref()?.reads_only_loads();
        let fits = selection.query.vectors.is_empty() && selection.loads.len() <= FIELDS_MAX;
        let fields = selection.loads.iter().map(|load| {
            let position = schema.position(&*load.source)?;
            match schema.fields.get(position)?.kind {
                FieldKind::Tag { .. } => Some(position),
                FieldKind::Numeric if load.is_typed && !schema.is_json => Some(position),
                _ => None,
            }
        });
        let fields = fields.collect::<Option<_>>().filter(|_| is_anonymous && fits)?;
        Some(Self { fields, counts: BTreeMap::new() })
    }

    /// Returns whether it is the first of its kind, or `None` if it must be loaded by itself.
    pub(super) fn count(&mut self, id: Id, document: &Document) -> Option<bool> {
        let mut identity = Identity::default();
        for (part, field) in identity.iter_mut().zip(&self.fields) {
            *part = document.identity(*field)?;
        }
        let (_, count) = self.counts.entry(identity).or_insert((id, 0));
        *count += 1;
        Some(*count == 1)
    }

    /// Must be drained in each step, because the documents may change afterwards.
    pub(super) fn pop(&mut self) -> Option<(Id, u32)> {
        self.counts.pop_first().map(|(_, counted)| counted)
    }
}
