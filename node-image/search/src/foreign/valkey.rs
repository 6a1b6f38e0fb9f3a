//! Reads the record of valkey-search in a snapshot. The numbers are those of its `.proto` files.
//!
//! ```text
//!   when  minimum version  count  (section  (header  chunk*)*)*
//! ```
//!
//! Sections and headers are protocol buffers. The chunks have the saved graphs, and the store has
//! left them out.

use holdfast_store::rdb::ModuleAux;
use holdfast_types::Field;

use super::{Draft, Found, name_of};
use crate::catalog::Kind;
use crate::codec::Reader;
use crate::schema::is_default_punctuation;
use crate::text::is_stopped_by_default;

const VERSION: u16 = 1;
const SCHEMA_SECTION: u64 = 1;

const LANGUAGES: &str = "english english french german spanish italian portuguese russian swedish \
    turkish dutch indonesian arabic";

/// The defaults, with which text is split and stemmed as it is here.
const STOP_LIST_LEN: usize = 33;
const STEM_SIZE_MIN: u64 = 4;

/// `None` unless the whole record is read.
pub(super) fn indexes(record: &ModuleAux<'_>, found: &mut Found) -> Option<()> {
    let [_, _, Field::Unsigned(count), rest @ ..] = &record.fields[..] else { return None };
    let mut rest = (record.version == VERSION).then_some(rest)?;
    for _ in 0..*count {
        let Field::Text(section) = rest.split_off_first()? else { return None };
        let section = Message::parse(section)?;
        if section.number(1) == SCHEMA_SECTION {
            let schema = section.message(3)?;
            let (name, db) = (schema.bytes(1), usize::try_from(schema.number(8)).ok()?);
            found.reading = Some(name.to_vec());
            found.add(db, Kind::INDEX, name, arguments(&schema)?.0);
            found.reading = None;
        }
        rest.split_off(..usize::try_from(section.number(2)).ok()?)?;
    }
    rest.is_empty().then_some(())
}

/// Adds the options for text that are not the defaults. FT.CREATE refuses two of them by name.
pub(super) fn text_options(draft: &mut Draft, punctuation: &[u8], stopped: &[&[u8]], stem: u64) {
    if !is_default_punctuation(punctuation) {
        draft.pair("PUNCTUATION", punctuation);
    }
    let is_usual = |term: &&[u8]| str::from_utf8(term).is_ok_and(is_stopped_by_default);
    if stopped.len() != STOP_LIST_LEN || !stopped.iter().all(is_usual) {
        draft.list("STOPWORDS", stopped);
    }
    if stem != STEM_SIZE_MIN {
        draft.number("MINSTEMSIZE", stem);
    }
}

fn arguments(schema: &Message<'_>) -> Option<Draft> {
    let (mut draft, mut fields, mut has_text) = (Draft::default(), Draft::default(), false);
    for attribute in schema.all(6) {
        let attribute = Message::parse(attribute)?;
        has_text |= attribute.message(3)?.message(4).is_some();
        field(&attribute, &mut fields)?;
    }
    draft.pair("ON", name_of("HASH HASH JSON", schema.number(3)));
    draft.list("PREFIX", &schema.all(2).collect::<Vec<_>>());
    for (option, number) in [("FILTER", 15), ("SCORE_FIELD", 14)] {
        schema.all(number).filter(|it| !it.is_empty()).for_each(|it| draft.pair(option, it));
    }
    if let Ok(score) = schema.bytes(5).try_into() {
        draft.pair("SCORE", f32::from_le_bytes(score).to_string());
    }
    if has_text {
        draft.pair("LANGUAGE", name_of(LANGUAGES, schema.number(4)));
        let stopped: Vec<_> = schema.all(11).collect();
        text_options(&mut draft, schema.bytes(9), &stopped, schema.number(12));
    }
    draft.add("SCHEMA");
    draft.0.append(&mut fields.0);
    Some(draft)
}

fn field(attribute: &Message<'_>, draft: &mut Draft) -> Option<()> {
    draft.field(attribute.bytes(2), attribute.bytes(1));
    let index = attribute.message(3)?;
    let flag = |draft: &mut Draft, message: &Message<'_>, number, name| {
        if message.number(number) != 0 {
            draft.add(name);
        }
    };
    if let Some(vector) = index.message(1) {
        draft.add("VECTOR");
        vector_parameters(&vector, draft);
    } else if index.message(2).is_some() {
        draft.add("NUMERIC");
    } else if let Some(tag) = index.message(3) {
        draft.add("TAG");
        draft.separator(tag.bytes(1));
        flag(draft, &tag, 2, "CASESENSITIVE");
    } else if let Some(text) = index.message(4) {
        draft.add("TEXT");
        draft.number("WEIGHT", text.bytes(3).try_into().map_or(0.0, f64::from_le_bytes));
        flag(draft, &text, 1, "WITHSUFFIXTRIE");
        flag(draft, &text, 2, "NOSTEM");
    } else {
        draft.add("UNKNOWN");
    }
    flag(draft, attribute, 4, "SORTABLE");
    flag(draft, attribute, 5, "UNF");
    Some(())
}

fn vector_parameters(vector: &Message<'_>, draft: &mut Draft) {
    let mut given = Draft::default();
    given.pair("TYPE", name_of("FLOAT32 FLOAT32 FLOAT16 BFLOAT16", vector.number(4)));
    given.number("DIM", vector.number(1));
    given.pair("DISTANCE_METRIC", name_of("none L2 IP COSINE", vector.number(3)));
    let algorithms: [(u64, &str, &[&str]); 3] = [
        (6, "HNSW", &["M", "EF_CONSTRUCTION", "EF_RUNTIME"]),
        (7, "FLAT", &[]),
        (8, "SVS-VAMANA", &["GRAPH_MAX_DEGREE", "CONSTRUCTION_WINDOW_SIZE", "SEARCH_WINDOW_SIZE"]),
    ];
    for (number, name, parameters) in algorithms {
        if let Some(algorithm) = vector.message(number) {
            parameters.iter().zip(1..).for_each(|(it, at)| given.number(it, algorithm.number(at)));
            return draft.list(name, &given.0);
        }
    }
    draft.add("UNKNOWN");
}

/// The fields of a protocol buffer: each has a number, and an integer or bytes.
struct Message<'a>(Vec<(u64, u64, &'a [u8])>);

impl<'a> Message<'a> {
    fn parse(bytes: &'a [u8]) -> Option<Self> {
        let (mut input, mut fields) = (Reader(bytes), Vec::new());
        while !input.0.is_empty() {
            let tag = input.number().ok()?;
            let (integer, bytes) = match tag & 7 {
                0 => (input.number().ok()?, &[][..]),
                1 => (0, input.0.split_off(..8)?),
                2 => (0, input.bytes().ok()?),
                5 => (0, input.0.split_off(..4)?),
                _ => return None,
            };
            fields.push((tag >> 3, integer, bytes));
        }
        Some(Self(fields))
    }

    fn number(&self, number: u64) -> u64 {
        self.0.iter().rfind(|field| field.0 == number).map_or(0, |field| field.1)
    }

    fn all(&self, number: u64) -> impl Iterator<Item = &'a [u8]> {
        self.0.iter().filter(move |field| field.0 == number).map(|field| field.2)
    }

    fn bytes(&self, number: u64) -> &'a [u8] {
        self.all(number).last().unwrap_or_default()
    }

    fn message(&self, number: u64) -> Option<Self> {
        Self::parse(self.all(number).last()?)
    }
}
