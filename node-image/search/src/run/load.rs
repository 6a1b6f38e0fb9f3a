//! Reads the fields and the sort key of a row from the store.

use std::ops::Range;

use holdfast_types::Error;
use holdfast_types::json_path::Node;

use super::Work;
use super::markup::Marker;
use super::matcher::Probe;
use crate::command::columns::DIGITS;
use crate::index::{Document, Record, Source};
use crate::query::Query;
use crate::rows::{Name, Ranking, Row, Value, format_number};
use crate::schema::{FieldKind, Schema};
use crate::task::{Load, Markup, Selection};

const ROW_WORK: usize = 32;
const KEY_WORK: usize = 24;
const FIELD_WORK: usize = 6;
const COPIED_BYTES_PER_WORK: usize = 64;

/// A small value takes a unit for this many bytes, since its fields are allocated one by one.
const SMALL_BYTES_PER_WORK: usize = 2;
const SMALL_BYTES_MAX: usize = 256;

/// What a row's loads and marks may take beyond twice its document. A query can ask for the same
/// large value many times.
const SPARE_ROW_BYTES: usize = 16 << 20;
pub(super) const ROW_TOO_LARGE: Error = Error::new(
    "SEARCH_LIMIT_OVER A row exceeds twice the size of its document plus 16 MiB. Return each \
     field once, or use shorter TAGS",
);

/// A double lacks some of their digits.
const LONG_INTEGERS: Range<f64> = (1u64 << f64::MANTISSA_DIGITS) as f64..f64::INFINITY;

#[derive(Debug)]
pub(super) struct Loader {
    sort: Option<Origin>,
    /// For each load.
    origins: Vec<Origin>,
    reads_key: bool,
    /// How often a row may have the same value.
    copies: usize,
    marker: Option<Marker>,
}

/// What a name stands for.
#[derive(Debug)]
enum Origin {
    /// The position of a vector clause.
    Distance(usize),
    Field(usize),
    /// A hash field or a JSON path.
    Other(Name),
}

impl Origin {
    fn of(name: &Name, query: &Query, schema: &Schema) -> Self {
        let distance = query.vectors.iter().position(|clause| clause.name.as_ref() == Some(name));
        let known =
            distance.map(Self::Distance).or_else(|| schema.position(&**name).map(Self::Field));
        let payload = schema.payload_field.as_ref().filter(|_| &**name == "__payload");
        known.unwrap_or_else(|| Self::Other(payload.unwrap_or(name).clone()))
    }
}

impl Loader {
    pub(super) fn new(selection: &Selection, schema: &Schema) -> Result<Self, Error> {
        let origin = |name| Origin::of(name, &selection.query, schema);
        let origins: Vec<_> = selection.loads.iter().map(|load| origin(&load.source)).collect();
        let has_markup = selection.markup != Markup::default();
        if has_markup && schema.flags.iter().any(|flag| ["NOOFFSETS", "NOHL"].contains(flag)) {
            return Err(Error::new(
                "Cannot use highlight/summarize because NOOFSETS was specified at index level",
            ));
        }
        let is_stored = |origin: &Origin| !matches!(origin, Origin::Distance(_));
        Ok(Self {
            sort: match &selection.ranking {
                Ranking::Field { name, .. } => Some(origin(name)),
                _ => None,
            },
            reads_key: selection.loads_all || origins.iter().any(is_stored),
            copies: copies(&origins, schema),
            origins,
            marker: has_markup.then(|| Marker::new(&selection.query)),
        })
    }

    /// About the work of [`Loader::load`].
    pub(super) fn work(&self, document: &Document) -> usize {
        let bytes = document.value_bytes as usize;
        let copied = bytes.min(SMALL_BYTES_MAX) / SMALL_BYTES_PER_WORK
            + bytes * self.copies / COPIED_BYTES_PER_WORK;
        let read = if self.reads_key { KEY_WORK + copied } else { 0 };
        let marked = self.marker.as_ref().map_or(0, |marker| marker.work(bytes * self.copies));
        ROW_WORK + self.origins.len() * FIELD_WORK + read + marked
    }

    pub(super) fn sort_key(
        &self,
        document: &Document,
        probe: &Probe<'_>,
        source: &Source<'_>,
        work: &mut Work,
    ) -> Value {
        let schema = probe.index.schema();
        let field = |position: &usize| schema.fields.get(*position);
        let value = match &self.sort {
            None => None,
            Some(Origin::Distance(at)) => probe.distance(*at, document, work).map(Value::Number),
            Some(Origin::Field(at)) if self.sorted_numbers(schema).is_some() => {
                document.numbers(*at).next().map(Value::Number)
            }
            Some(origin) => {
                let value = with_record(document, schema, source, |record| match origin {
                    Origin::Other(name) => record.get(name, true),
                    Origin::Field(at) | Origin::Distance(at) => record.sort_key(field(at)?),
                });
                let value = value.flatten();
                work.spend(
                    KEY_WORK + value.as_ref().map_or(0, Value::bytes) / COPIED_BYTES_PER_WORK,
                );
                value
            }
        };
        value.unwrap_or_default()
    }

    /// The field whose first indexed number is the sort key.
    pub(super) fn sorted_numbers(&self, schema: &Schema) -> Option<usize> {
        let Some(Origin::Field(at)) = self.sort else { return None };
        let field = schema.fields.get(at)?;
        (field.is_indexed && field.kind == FieldKind::Numeric).then_some(at)
    }

    /// Completes a row.
    pub(super) fn load(
        &self,
        row: &mut Row,
        document: &Document,
        selection: &Selection,
        probe: &Probe<'_>,
        source: &Source<'_>,
    ) -> Result<(), Error> {
        let (schema, work) = (probe.index.schema(), &mut Work::new(0));
        // A KNN query has ranked by its distance so far.
        let known = row.distance.map(|distance| (probe.query.vectors.len() - 1, distance));
        match known {
            Some(_) => row.sort_key = self.sort_key(document, probe, source, work),
            None => row.distance = probe.distance(0, document, work),
        }
        let mut distance = |position| match known {
            Some((knn, distance)) if knn == position => Some(distance),
            _ => probe.distance(position, document, work),
        };
        let value_bytes = document.value_bytes as usize;
        let mut room = 2 * value_bytes + SPARE_ROW_BYTES;
        let mut fill = |record: Option<Record<'_>>| {
            let mut fields =
                record.filter(|_| selection.loads_all).map(|it| all(it, selection, schema));
            let fields = fields.get_or_insert_default();
            let whole = fields.len();
            fields.reserve_exact(self.origins.len());
            for (load, origin) in selection.loads.iter().zip(&self.origins) {
                let value = match origin {
                    Origin::Distance(position) => distance(*position).map(|it| number(it, load)),
                    origin => record
                        .map_or(Ok(None), |it| read(it, origin, load, selection, schema, room))?,
                };
                let Some(value) = value else { continue };
                // A number that a double cannot hold also comes as text, in a hidden field.
                if matches!(value, Value::Number(it) if LONG_INTEGERS.contains(&it.abs()))
                    && let Some(record) = record.filter(|_| !matches!(origin, Origin::Distance(_)))
                    && let untyped = (Load { is_typed: false, ..load.clone() })
                    && let Some(text) = read(record, origin, &untyped, selection, schema, room)?
                {
                    room = room.checked_sub(text.bytes()).ok_or(ROW_TOO_LARGE)?;
                    fields.push((format!("{DIGITS}{}", load.name).into(), text));
                }
                room = room.checked_sub(value.bytes()).ok_or(ROW_TOO_LARGE)?;
                match fields.iter_mut().take(whole).find(|(name, _)| *name == load.name) {
                    Some((_, former)) => *former = value,
                    None => fields.push((load.name.clone(), value)),
                }
            }
            Ok::<_, Error>(std::mem::take(fields))
        };
        let filled =
            self.reads_key.then(|| with_record(document, schema, source, |it| fill(Some(it))));
        row.fields = filled.flatten().unwrap_or_else(|| fill(None))?;
        if let Some(marker) = &self.marker {
            marker.apply(&mut row.fields, selection, probe.index, value_bytes, room)?;
        }
        Ok(())
    }
}

/// Any two JSON paths that are not in the schema may overlap.
fn copies(origins: &[Origin], schema: &Schema) -> usize {
    let identifiers = origins.iter().filter_map(|origin| match origin {
        Origin::Distance(_) => None,
        Origin::Field(at) => schema.fields.get(*at).map(|field| &*field.identifier),
        Origin::Other(_) if schema.is_json => Some("$"),
        Origin::Other(name) => Some(&**name),
    });
    let mut identifiers: Vec<&str> = identifiers.collect();
    identifiers.sort_unstable();
    identifiers.chunk_by(|left, right| left == right).map(<[_]>::len).max().unwrap_or(1)
}

fn with_record<T>(
    document: &Document,
    schema: &Schema,
    source: &Source<'_>,
    read: impl FnOnce(Record<'_>) -> T,
) -> Option<T> {
    let value = source.store.stored_key(source.db, &document.key)?.value();
    Record::of(&value, schema, source.now_ms).map(read)
}

fn number(number: f64, load: &Load) -> Value {
    if load.is_typed { Value::Number(number) } else { Value::text(format_number(number)) }
}

/// As in Redis, a hash's fields for the language, the score and the payload are left out.
fn all(record: Record<'_>, selection: &Selection, schema: &Schema) -> Vec<(Name, Value)> {
    let hash = match record {
        Record::Hash(hash, _) => hash,
        Record::Json(root) if selection.loads_all_matches => {
            return vec![("$".into(), array(vec![root]))];
        }
        Record::Json(root) => return vec![("$".into(), Value::Text(root.text().into()))],
    };
    let special = [&schema.language_field, &schema.score_field, &schema.payload_field];
    let fields =
        hash.iter().map(|(name, value)| (Name::from(String::from_utf8_lossy(&name)), value));
    let fields = fields.filter(|(name, _)| !special.iter().any(|it| it.as_ref() == Some(name)));
    fields.map(|(name, value)| (name, Value::text(value))).collect()
}

fn read(
    record: Record<'_>,
    origin: &Origin,
    load: &Load,
    selection: &Selection,
    schema: &Schema,
    room: usize,
) -> Result<Option<Value>, Error> {
    let (field, identifier) = match origin {
        Origin::Other(name) => (None, name),
        Origin::Field(at) | Origin::Distance(at) => match schema.fields.get(*at) {
            Some(field) => (Some(field), &field.identifier),
            None => return Ok(None),
        },
    };
    Ok(match (record, field) {
        (Record::Json(_), None) if !identifier.starts_with('$') => None,
        (Record::Json(root), _) if selection.loads_all_matches && !load.is_input => {
            let nodes = root.select(identifier.as_bytes()).unwrap_or_default();
            if nodes.iter().map(|node| node.text_len()).sum::<usize>() > room {
                return Err(ROW_TOO_LARGE);
            }
            (!nodes.is_empty()).then(|| array(nodes))
        }
        (_, Some(field)) => record.field(field, load.is_typed),
        (_, None) => record.get(identifier, load.is_typed),
    })
}

/// The text of a JSON array of these values.
fn array(nodes: Vec<Node<'_>>) -> Value {
    let texts: Vec<_> = nodes.into_iter().map(Node::text).collect();
    Value::Text([b"[", texts.join(&b',').as_slice(), b"]"].concat().into())
}
