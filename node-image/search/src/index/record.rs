//! Reads the value of a key, a hash or a JSON document, by the fields of a schema.

use holdfast_store::geo::Point;
use holdfast_store::hash::HashView;
use holdfast_store::string::Text;
use holdfast_types::json_path::{Content, Node};
use holdfast_vectors::{Vector, VectorError};

use super::terms::digest;
use crate::rows::{Value, format_number};
use crate::schema::{Field, FieldKind, Schema, shown};
use crate::shape;
use crate::text::{self, Language};

#[derive(Debug, Clone, Copy)]
pub(crate) enum Record<'a> {
    /// With its size in bytes.
    Hash(HashView<'a>, usize),
    Json(Node<'a>),
}

/// What a record has for an index.
#[derive(Debug, Default)]
pub(super) struct Extract<'a> {
    pub(super) is_dormant: bool,
    /// It has only the values that follow those of the document.
    pub(super) is_appended: bool,
    pub(super) score: f64,
    pub(super) language: Language,
    pub(super) value_bytes: usize,
    /// Each value of a text field, after the position of the field.
    pub(super) texts: Vec<(usize, Text<'a>)>,
    /// Of the texts and their language, if there are any.
    pub(super) digest: Option<u128>,
    /// For each field.
    pub(super) items: Vec<Vec<Item>>,
}

#[derive(Debug)]
pub(super) enum Item {
    Missing,
    /// With its [`spelling`].
    Tag(Vec<u8>, u32),
    /// Also a geohash, or a coordinate of a shape.
    Number(f64),
    Vector(Vector),
}

/// Why a record cannot be indexed.
type Failure = String;

impl Extract<'_> {
    pub(super) fn dormant() -> Self {
        Self { is_dormant: true, ..Self::default() }
    }

    pub(super) fn text_bytes(&self) -> usize {
        self.texts.iter().map(|(_, text)| text.len()).sum()
    }
}

impl<'a> Record<'a> {
    /// `None` for another type, and for a hash whose fields have all expired.
    pub(crate) fn of(
        value: &'a holdfast_store::Value,
        schema: &Schema,
        now_ms: i64,
    ) -> Option<Self> {
        match value {
            holdfast_store::Value::Hash(hash) if !schema.is_json => {
                let view = hash.view(now_ms);
                let exists = hash.expiring() < hash.len() || view.iter().next().is_some();
                exists.then(|| Self::Hash(view, hash.heap_bytes()))
            }
            holdfast_store::Value::Object(object) if schema.is_json => {
                Node::root(&**object).map(Self::Json)
            }
            _ => None,
        }
    }

    /// A hash field, or the first match of a JSON path. With `is_typed`, a JSON number is a number.
    pub(crate) fn get(self, identifier: &str, is_typed: bool) -> Option<Value> {
        match self {
            Self::Hash(hash, _) => hash.get(identifier.as_bytes()).map(Value::text),
            Self::Json(root) => Some(json_value(*select(root, identifier).first()?, is_typed)),
        }
    }

    /// Like [`Record::get`], for a field. With `is_typed`, a numeric field gives a number.
    pub(crate) fn field(self, field: &Field, is_typed: bool) -> Option<Value> {
        let value = self.get(&field.identifier, is_typed)?;
        let is_number = is_typed && field.kind == FieldKind::Numeric;
        Some(is_number.then(|| value.to_number()).flatten().map_or(value, Value::Number))
    }

    /// What a field sorts by. Of several values, that is the first.
    pub(crate) fn sort_key(self, field: &Field) -> Option<Value> {
        let value = match self {
            Self::Hash(..) => self.field(field, true)?,
            Self::Json(root) => json_value(scalars(select(root, &field.identifier)).next()?, true),
        };
        Some(match value {
            Value::Text(text) if field.is_sortable && !field.is_unnormalized => {
                Value::Text(text::fold_bytes(&text).into())
            }
            value => value,
        })
    }

    /// Whether the schema's FILTER accepts it. One that fails does not.
    pub(super) fn passes(self, schema: &Schema, key: &[u8]) -> bool {
        let Some((_, filter)) = &schema.filter else { return true };
        let get = |name: &str| match schema.field(name) {
            _ if name == "__key" => Some(Value::text(key)),
            Some(field) => self.field(field, true),
            None => self.get(name, true),
        };
        filter.evaluate(&get).is_ok_and(|value| value.is_true())
    }

    /// When the first hash field expires that matters to the index.
    pub(super) fn due_ms(self, schema: &Schema) -> Option<i64> {
        let Self::Hash(hash, _) = self else { return None };
        if hash.expiring() == 0 {
            return None;
        }
        let filtered = schema.filter.as_ref().map_or_default(|(_, it)| it.properties());
        let names = schema.fields.iter().map(|field| &field.identifier).chain(&filtered);
        let names = names.chain(&schema.score_field).chain(&schema.language_field);
        let named = names.map(|name| hash.expiry_ms(name.as_bytes()));
        // The key goes with its last field, which cannot be before any other one goes.
        let any = (hash.expiring() == hash.len()).then(|| hash.iter().next()).flatten();
        named.chain(any.map(|(name, _)| hash.expiry_ms(&name))).flatten().flatten().min()
    }

    /// About the size of the value.
    pub(super) fn bytes(self) -> usize {
        match self {
            Self::Hash(_, bytes) => bytes,
            Self::Json(root) => root.text_len(),
        }
    }

    /// `value_bytes` is [`Record::bytes`].
    pub(super) fn extract(
        self,
        schema: &Schema,
        value_bytes: usize,
    ) -> Result<Extract<'a>, Failure> {
        let option = |name: &Option<_>| name.as_deref().and_then(|name| self.get(name, true));
        let score = option(&schema.score_field).and_then(|value| value.to_number());
        let language = option(&schema.language_field);
        let language = language.and_then(|value| Language::parse(&value.to_text()?).ok());
        let mut extract = Extract {
            is_dormant: false,
            is_appended: false,
            score: score.filter(|score| score.is_finite()).unwrap_or(schema.score),
            language: language.unwrap_or(schema.language),
            value_bytes,
            texts: Vec::new(),
            digest: None,
            items: Vec::with_capacity(schema.fields.len()),
        };
        for (position, field) in schema.fields.iter().enumerate() {
            let mut items = Vec::new();
            let mut add = |text: Text<'a>, items: &mut Vec<Item>| match field.kind {
                FieldKind::Text { .. } => {
                    extract.texts.push((position, text));
                    Ok(())
                }
                _ => read_text(field, &text, items),
            };
            if field.is_indexed && !self.read(field, &mut items, &mut add)? && field.indexes_missing
            {
                items.push(Item::Missing);
            }
            if matches!(field.kind, FieldKind::Tag { .. }) {
                items.sort_unstable_by(|left, right| left.tag().cmp(&right.tag()));
                items.dedup_by(|left, right| left.tag() == right.tag());
            }
            extract.items.push(items);
        }
        Ok(Extract { digest: digest(&extract), ..extract })
    }

    /// Passes each string of a field to `add`, and makes items of its other values. Returns whether
    /// the record has the field.
    fn read(
        self,
        field: &Field,
        items: &mut Vec<Item>,
        add: &mut impl FnMut(Text<'a>, &mut Vec<Item>) -> Result<(), Failure>,
    ) -> Result<bool, Failure> {
        let nodes = match self {
            Self::Hash(hash, _) => {
                let text = hash.get(field.identifier.as_bytes());
                return text.map_or(Ok(false), |text| add(text, items).map(|()| true));
            }
            Self::Json(root) => root.select(field.identifier.as_bytes()).map_err(|it| it.0)?,
        };
        let is_present = !nodes.is_empty();
        if let FieldKind::Vector(options) = &field.kind {
            for node in nodes.into_iter().filter(|node| node.content() != Content::Null) {
                let number = |node: Node<'_>| match node.content() {
                    Content::Number(number) => Ok(number),
                    _ => Err(wrong_type(field)),
                };
                if node.content() != Content::Array {
                    return Err(wrong_type(field));
                }
                let numbers = node.elements().map(number).collect::<Result<Vec<_>, _>>()?;
                items.push(Item::Vector(
                    options.space().from_numbers(&numbers).map_err(bad_vector)?,
                ));
            }
            return Ok(is_present);
        }
        let is_scalar = matches!(nodes[..], [node] if node.content() != Content::Array);
        for node in scalars(nodes) {
            match (node.content(), &field.kind) {
                (Content::Number(number), FieldKind::Numeric) => items.push(Item::Number(number)),
                (Content::String(_), FieldKind::Numeric) => return Err(wrong_type(field)),
                (Content::String(_), FieldKind::Shape) if !items.is_empty() => {
                    return Err(format!("The GEOSHAPE field `{}` has several values", field.name));
                }
                (Content::String(text), _) => add(Text::Bytes(text), items)?,
                (Content::Boolean(is_true), FieldKind::Tag { .. }) => {
                    items.push(Item::Tag(is_true.to_string().into(), 0));
                }
                _ => return Err(wrong_type(field)),
            }
        }
        for item in items.iter_mut().filter(|_| !is_scalar) {
            if let Item::Tag(_, spelling) = item {
                *spelling = 0;
            }
        }
        Ok(is_present)
    }
}

impl Item {
    fn tag(&self) -> Option<&[u8]> {
        if let Self::Tag(tag, _) = self { Some(tag) } else { None }
    }
}

/// A name that is no path matches nothing.
pub(super) fn select<'a>(root: Node<'a>, path: &str) -> Vec<Node<'a>> {
    root.select(path.as_bytes()).unwrap_or_default()
}

/// The matches, with the elements of an array in its place, and without nulls.
pub(super) fn scalars(nodes: Vec<Node<'_>>) -> impl Iterator<Item = Node<'_>> {
    let all = nodes.into_iter().flat_map(|node| {
        let is_array = node.content() == Content::Array;
        is_array.then(|| node.elements()).into_iter().flatten().chain((!is_array).then_some(node))
    });
    all.filter(|node| node.content() != Content::Null)
}

fn json_value(node: Node<'_>, is_typed: bool) -> Value {
    match node.content() {
        Content::Null => Value::Null,
        Content::String(text) => Value::text(text),
        Content::Boolean(is_true) if is_typed => Value::Number(is_true.into()),
        Content::Boolean(is_true) => Value::text(if is_true { "1" } else { "0" }),
        Content::Number(number) if is_typed => Value::Number(number),
        // Redis prints 1.0 as 1. It also rounds to 12 digits, which we do not.
        Content::Number(number) if number.fract() == 0.0 && number.abs() < 1e15 => {
            Value::text(format_number(number))
        }
        _ => Value::Text(node.text().into()),
    }
}

/// Reads a hash field or a JSON string.
fn read_text(field: &Field, text: &[u8], items: &mut Vec<Item>) -> Result<(), Failure> {
    match &field.kind {
        FieldKind::Text { .. } => {}
        FieldKind::Tag { separator, is_case_sensitive } => {
            let tags = text.split(|byte| Some(*byte) == *separator);
            let tags = tags.map(|tag| if separator.is_some() { tag.trim_ascii() } else { tag });
            let fold = if *is_case_sensitive { <[u8]>::to_vec } else { text::fold_bytes };
            let tags = tags.filter(|tag| field.indexes_empty || !tag.is_empty());
            items.extend(tags.map(fold).map(|tag| {
                let spelling = spelling(&tag, text);
                Item::Tag(tag, spelling)
            }));
        }
        FieldKind::Numeric => {
            let invalid = || format!("Invalid numeric value: '{}'", shown(text));
            items.push(Item::Number(text::number(text).ok_or_else(invalid)?));
        }
        FieldKind::Geo => {
            let mut parts = text.trim_ascii().splitn(2, |byte| b", ".contains(byte));
            let mut next = || text::number(parts.next()?.trim_ascii());
            let (x, y) = next().zip(next()).ok_or("Invalid geo string")?;
            let invalid = || format!("Invalid geo coordinates: {x:.6}, {y:.6}");
            items.push(Item::Number(Point::new(x, y).ok_or_else(invalid)?.score()));
        }
        FieldKind::Shape => items.extend(shape::parse(text)?.into_iter().map(Item::Number)),
        FieldKind::Vector(options) => {
            items.push(Item::Vector(options.space().from_bytes(text).map_err(bad_vector)?));
        }
    }
    Ok(())
}

/// What makes a tag the whole value of its field: bit 0, and a higher bit for each capital among
/// the first 31 bytes. It is 0 if the value differs in more than that.
fn spelling(tag: &[u8], value: &[u8]) -> u32 {
    let mut capitals = tag.iter().zip(value).zip(1..).filter(|((left, right), _)| left != right);
    let bits = capitals.try_fold(1, |bits, (_, at)| Some(bits | 1_u32.checked_shl(at)?));
    bits.filter(|_| tag.eq_ignore_ascii_case(value)).unwrap_or(0)
}

fn wrong_type(field: &Field) -> Failure {
    let expected = match field.kind {
        FieldKind::Tag { .. } => "strings and booleans",
        FieldKind::Numeric => "numbers",
        FieldKind::Vector(_) => "arrays of numbers",
        _ => "strings",
    };
    format!("Invalid JSON type: the {} field `{}` takes {expected}", field.kind.name(), field.name)
}

fn bad_vector(error: VectorError) -> Failure {
    match error {
        VectorError::Bytes { expected, found } => {
            format!("Could not add vector with blob size {found} (expected size {expected})")
        }
        VectorError::Dimensions { expected, found } => {
            format!("Invalid vector length. Expected {expected}, got {found}")
        }
        error @ VectorError::OutOfRange(_) => format!("Could not add vector: {error}"),
    }
}
