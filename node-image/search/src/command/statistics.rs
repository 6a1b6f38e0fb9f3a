//! FT.INFO: an index's definition, and its numbers over all shards.

use holdfast_types::Error;

use super::reply::Item::{self, Double, Integer, List, Status};
use super::valkey::{COMPLETENESS, Report};
use super::{Action, Progress, Request, Target};
use crate::cursor::CURSORS_MAX;
use crate::rows::{Name, Row, Value};
use crate::schema::{Algorithm, Field, FieldKind, Schema, VectorOptions};
use crate::task::Task;
use crate::text::Language;

const FAILURES: &str = "indexing failures";

type Entries = Vec<(&'static str, Item)>;

pub(super) fn plan(request: &mut Request<'_>, target: Target<'_>) -> Result<Action, Error> {
    let Target { key, schema, .. } = target;
    let mut report = request.settings.is_valkey().then_some(Report::Local);
    while let Some(keyword) = request.args.keyword() {
        match keyword.as_str() {
            "LOCAL" => report = Some(Report::Local),
            "PRIMARY" => report = Some(Report::Primary),
            "CLUSTER" => report = Some(Report::Cluster),
            other if COMPLETENESS.contains(&other) => {}
            _ => return Err(request.args.unknown()),
        }
    }
    Ok(request.read(key.clone(), vec![Task::Statistics], None, move |mut answers, joining| {
        let numbers = add_up(answers.pop().unwrap_or_default().rows);
        if let Some(report) = report {
            return Ok(joining.reply(&report.of(&key.name, &schema, &numbers, joining.progress)));
        }
        let label = |(name, item)| (Status(name), item);
        let mut entries = vec![label(("index_name", Item::bulk(&key.name)))];
        entries.extend(definition(&schema).into_iter().map(label));
        for (name, value) in numbers.fields.iter().filter(|(name, _)| **name != *FAILURES) {
            let Value::Number(number) = *value else { continue };
            let item = if name.ends_with("_mb") { Double(number) } else { Integer(number as u64) };
            entries.push((Item::bulk(&**name), item));
        }
        entries.extend(state(&numbers, joining.progress).into_iter().map(label));
        Ok(joining.reply(&Item::Map(entries)))
    }))
}

/// The sum of each number. The texts are those of the first row that has a failure.
fn add_up(rows: Vec<Row>) -> Row {
    let mut sums = Row::default();
    for (name, value) in rows.into_iter().flat_map(|row| row.fields) {
        match (sums.fields.iter_mut().find(|(known, _)| *known == name), value) {
            (Some((_, Value::Number(sum))), Value::Number(number)) => *sum += number,
            (Some(_), _) => {}
            (None, value) => sums.fields.push((name, value)),
        }
    }
    sums
}

fn definition(schema: &Schema) -> Entries {
    let field = |label, name: &Option<Name>| name.as_deref().map(|name| (label, Item::bulk(name)));
    let language = schema.language.name();
    let rule = [
        Some(("key_type", Status(if schema.is_json { "JSON" } else { "HASH" }))),
        Some(("prefixes", List(schema.prefixes.iter().map(Item::bulk).collect()))),
        schema.filter.as_ref().map(|(text, _)| ("filter", Item::bulk(text))),
        (schema.language != Language::default()).then_some(("default_language", Status(language))),
        field("language_field", &schema.language_field),
        Some(("default_score", Double(schema.score))),
        field("score_field", &schema.score_field),
        field("payload_field", &schema.payload_field),
    ];
    let mut entries = vec![
        ("index_options", List(schema.flags.iter().copied().map(Status).collect())),
        ("index_definition", Item::record(rule.into_iter().flatten())),
        ("attributes", List(schema.fields.iter().map(attribute).collect())),
    ];
    let stopped = schema.stop_words.as_ref().map(|terms| terms.iter().map(Item::bulk).collect());
    entries.extend(stopped.map(|terms| ("stopwords_list", List(terms))));
    entries
}

/// In RESP2, the flags follow the pairs without a label.
fn attribute(field: &Field) -> Item {
    let mut entries = vec![
        ("identifier", Item::bulk(&*field.identifier)),
        ("attribute", Item::bulk(&*field.name)),
        ("type", Status(field.kind.name())),
    ];
    match &field.kind {
        FieldKind::Text { weight, .. } => entries.push(("WEIGHT", Double(*weight))),
        FieldKind::Tag { separator, .. } => {
            entries.push(("SEPARATOR", Item::bulk(separator.as_slice())));
        }
        FieldKind::Shape => entries.push(("coord_system", Status("FLAT"))),
        FieldKind::Vector(options) => entries.extend(vector(options)),
        FieldKind::Numeric | FieldKind::Geo => {}
    }
    let flags = [
        ("CASESENSITIVE", matches!(field.kind, FieldKind::Tag { is_case_sensitive: true, .. })),
        ("SORTABLE", field.is_sortable),
        ("UNF", field.is_unnormalized || field.is_sortable && field.kind == FieldKind::Numeric),
        ("NOSTEM", matches!(field.kind, FieldKind::Text { is_stemmed: false, .. })),
        ("NOINDEX", !field.is_indexed),
        ("WITHSUFFIXTRIE", field.has_suffix_trie),
        ("INDEXEMPTY", field.indexes_empty),
        ("INDEXMISSING", field.indexes_missing),
    ];
    let flags = flags.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| Status(flag));
    let pairs = entries.iter().flat_map(|(name, item)| [Status(name), item.clone()]);
    let flat = List(pairs.chain(flags.clone()).collect());
    entries.push(("flags", List(flags.collect())));
    Item::either(flat, Item::record(entries))
}

fn vector(options: &VectorOptions) -> Entries {
    let count = |name, count: usize| (name, Integer(count as u64));
    let mut entries = vec![
        ("algorithm", Status(options.algorithm.name())),
        ("data_type", Status(options.element)),
        count("dim", options.dimensions),
        ("distance_metric", Status(options.metric)),
    ];
    match options.algorithm {
        Algorithm::Flat => {}
        Algorithm::Hnsw => entries.extend([
            count("M", options.degree),
            count("ef_construction", options.ef_construction),
        ]),
        Algorithm::Vamana => {
            entries.extend([
                count("graph_max_degree", options.degree),
                count("construction_window_size", options.ef_construction),
                ("compression", Status(options.compression.unwrap_or("NO_COMPRESSION"))),
            ]);
            entries.extend(options.training_threshold.map(|it| count("training_threshold", it)));
            entries.extend(options.reduce.map(|it| count("reduced_dim", it)));
            // The name under which redisvl looks for it.
            entries.extend(options.reduce.map(|it| count("reduce", it)));
        }
    }
    entries
}

fn state(numbers: &Row, progress: Progress) -> Entries {
    let number = |name| numbers.get(name).and_then(Value::to_number).unwrap_or(0.0);
    let text = |name| Item::Value(numbers.get(name).cloned().unwrap_or(Value::text("N/A")));
    let cursors = Integer(progress.cursors as u64);
    let bytes = |name| number(name) * f64::from(1 << 20);
    let (records, offsets) = (number("num_records"), number("num_offsets"));
    vec![
        ("records_per_doc_avg", average(records, number("num_docs"))),
        ("bytes_per_record_avg", average(bytes("inverted_sz_mb"), records)),
        ("offsets_per_term_avg", average(offsets, records)),
        ("offset_bits_per_record_avg", average(8.0 * bytes("offset_vectors_sz_mb"), offsets)),
        ("indexing", Integer((progress.indexed < 1.0).into())),
        ("percent_indexed", Double(progress.indexed)),
        (
            "cursor_stats",
            Item::record([
                ("global_idle", cursors.clone()),
                ("global_total", cursors.clone()),
                ("index_capacity", Integer(CURSORS_MAX as u64)),
                ("index_total", cursors),
            ]),
        ),
        (
            "Index Errors",
            Item::record([
                (FAILURES, Integer(number(FAILURES) as u64)),
                ("last indexing error", text("last indexing error")),
                ("last indexing error key", text("last indexing error key")),
            ]),
        ),
    ]
}

/// RESP2 gets the shortest digits, which is how clients print the double of RESP3.
fn average(sum: f64, count: f64) -> Item {
    let average = if count > 0.0 { sum / count } else { f64::NAN };
    Item::either(Item::bulk(average.to_string().to_ascii_lowercase()), Double(average))
}

#[cfg(test)]
mod tests {
    use holdfast_wire::resp::Protocol;

    #[test]
    fn an_average_has_its_shortest_digits_or_is_nan() {
        let text = |sum, count| super::average(sum, count).encode(Protocol::Resp2);
        assert_eq!(text(1.0, 10.0), b"$3\r\n0.1\r\n");
        assert_eq!(text(1.0, 0.0), b"$3\r\nnan\r\n");
    }
}
