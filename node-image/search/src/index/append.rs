//! Indexes only the new elements after JSON.ARRAPPEND, where that equals reading the whole key.
//!
//! ```text
//!   two values for $.a:  $.a, $.a[*] ──> $.a[-2:]   $.a[*].b ──> $.a[-2:].b   $.c ──> none
//! ```

use holdfast_types::json_path::Content;

use super::record::{Record, select};
use super::{Document, Index, Source};
use crate::schema::{FieldKind, Schema};

/// A smaller document is simply read again.
const DOCUMENT_BYTES_MIN: u32 = if cfg!(test) { 0 } else { 512 };

/// A JSON.ARRAPPEND whose path has only plain names.
#[derive(Debug)]
pub struct Append<'a> {
    pub(crate) db: usize,
    pub(crate) key: &'a [u8],
    names: Vec<&'a str>,
    count: usize,
}

/// How the matches of a path depend on an array.
#[derive(PartialEq)]
enum Relation<'a> {
    Apart,
    Same,
    /// With what follows `[*]`.
    Elements(&'a str),
    Unknown,
}

fn is_plain(name: &str) -> bool {
    name.starts_with(|first: char| !first.is_ascii_digit())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

impl<'a> Append<'a> {
    /// `args` begin with the command's name.
    pub(crate) fn parse(db: usize, args: &[&'a [u8]]) -> Option<Self> {
        let [_, key, path, values @ ..] = args else { return None };
        let path = str::from_utf8(path).ok()?;
        let path = path.strip_prefix("$.").or(path.strip_prefix('.')).unwrap_or(path);
        let names: Vec<_> = path.split('.').collect();
        names.iter().all(|name| is_plain(name)).then_some(Self {
            db,
            key,
            names,
            count: values.len(),
        })
    }

    fn new_elements(&self) -> String {
        format!("$.{}[-{}:]", self.names.join("."), self.count)
    }

    fn relation<'b>(&self, path: &'b str) -> Relation<'b> {
        // A filter can refer to the root.
        let Some(mut rest) = path.strip_prefix('$').filter(|rest| !rest.contains('$')) else {
            return Relation::Unknown;
        };
        for own in &self.names {
            let step = rest.strip_prefix('.').unwrap_or_default();
            let name;
            (name, rest) = step.split_at(step.find(['.', '[']).unwrap_or(step.len()));
            if name != *own {
                return if is_plain(name) { Relation::Apart } else { Relation::Unknown };
            }
        }
        match rest.strip_prefix("[*]").or(rest.strip_prefix(".*")) {
            Some(inner) => Relation::Elements(inner),
            None if rest.is_empty() => Relation::Same,
            None => Relation::Unknown,
        }
    }
}

impl Index {
    /// Whether [`Index::append`] is likely to succeed.
    pub(crate) fn takes(&self, append: &Append<'_>) -> bool {
        let document = self.id(append.key).and_then(|id| self.document(id));
        !self.schema.is_json || document.and_then(|it| self.schema_for(append, it)).is_some()
    }

    /// The index must have reflected the key until this command. `None` if it needs a refresh.
    pub(crate) fn append(&mut self, source: &Source<'_>, append: &Append<'_>) -> Option<()> {
        let id = self.id(append.key)?;
        let (document, stored) =
            (self.document(id)?, source.store.stored_key(source.db, append.key)?);
        let (schema, value) = (self.schema_for(append, document)?, stored.value());
        let record @ Record::Json(root) = Record::of(&value, &schema, source.now_ms)? else {
            return None;
        };
        let added_bytes = record.bytes().saturating_sub(document.value_bytes as usize);
        (added_bytes > 0 && self.room.allows_append(added_bytes, document)).then_some(())?;
        // A field that names the array itself takes no nested ones.
        if self.schema.fields.iter().any(|it| append.relation(&it.identifier) == Relation::Same) {
            let elements = select(root, &append.new_elements());
            elements.iter().all(|it| it.content() != Content::Array).then_some(())?;
        }
        let mut extract = record.extract(&schema, record.bytes()).ok()?;
        (extract.texts.is_empty() || document.terms.as_ref()?.has_room_for(&extract))
            .then_some(())?;
        extract.is_appended = true;
        let before = self.heap_bytes();
        self.update(id, extract, document.due_ms);
        self.room.note_growth(self.heap_bytes().saturating_sub(before));
        Some(())
    }

    /// A schema whose fields match only what is new.
    fn schema_for(&self, append: &Append<'_>, document: &Document) -> Option<Schema> {
        let Schema { filter, score_field, language_field, .. } = &self.schema;
        let mut special = score_field.iter().chain(language_field);
        let is_simple =
            filter.is_none() && special.all(|it| append.relation(it) == Relation::Apart);
        let mut schema = (is_simple && document.value_bytes > DOCUMENT_BYTES_MIN)
            .then(|| self.schema.clone())?;
        for (at, field) in schema.fields.iter_mut().enumerate().filter(|(_, it)| it.is_indexed) {
            let inner = match (append.relation(&field.identifier), &field.kind) {
                (Relation::Apart, _) => {
                    field.is_indexed = false;
                    continue;
                }
                (Relation::Unknown, _)
                | (_, FieldKind::Shape)
                | (Relation::Same, FieldKind::Vector(_)) => return None,
                (Relation::Same, _) => "",
                (Relation::Elements(inner), _) => inner,
            };
            let is_extensible = match field.kind {
                FieldKind::Text { bit, .. } => document.terms.as_ref()?.ends_with(bit),
                _ => document.is_extensible(at, self.column(at)?),
            };
            field.identifier = is_extensible.then(|| append.new_elements() + inner)?.into();
            field.indexes_missing = false;
        }
        Some(schema)
    }
}

/// Inserts each run before a position, and moves each item at most once. The positions must ascend.
pub(super) fn insert_all<T: Copy>(items: &mut Box<[T]>, runs: &[(usize, impl AsRef<[T]>)]) {
    let (mut end, mut all) = (items.len(), std::mem::take(items).into_vec());
    let mut shift = runs.iter().map(|(_, run)| run.as_ref().len()).sum();
    all.reserve_exact(shift);
    all.extend(runs.iter().flat_map(|(_, run)| run.as_ref()));
    for (at, run) in runs.iter().rev().map(|(at, run)| (*at, run.as_ref())) {
        all.copy_within(at..end, at + shift);
        (end, shift) = (at, shift - run.len());
        all.iter_mut().skip(at + shift).zip(run).for_each(|(item, new)| *item = *new);
    }
    *items = all.into();
}
