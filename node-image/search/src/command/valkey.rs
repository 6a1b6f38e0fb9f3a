//! The options and replies that only valkey-search has.

use super::Progress;
use super::reply::Item::{self, Integer, List, Status};
use crate::rows::{Row, Value};
use crate::schema::{Algorithm, Field, FieldKind, Schema};

/// These allow or forbid a partial result. Ours is always complete.
pub(super) const COMPLETENESS: [&str; 4] =
    ["ALLSHARDS", "SOMESHARDS", "CONSISTENT", "INCONSISTENT"];

/// Which reply of FT.INFO is wanted.
#[derive(Clone, Copy)]
pub(super) enum Report {
    Local,
    Primary,
    Cluster,
}

/// Makes a reply of RESP2 valid in RESP3, which differs only in the null.
pub(crate) fn replace_nulls(reply: &mut Vec<u8>) {
    let (mut read, mut written) = (0, 0);
    while let Some(line) =
        reply.get(read..).and_then(|it| it.split_inclusive(|b| *b == b'\n').next())
    {
        let bulk = line.strip_prefix(b"$").and_then(|it| crate::text::count(it.trim_ascii_end()));
        let end = bulk.map_or(0, |len| len.saturating_add(2)).saturating_add(read + line.len());
        let end = end.min(reply.len());
        if line == b"$-1\r\n" {
            read += 2;
            reply.get_mut(read).into_iter().for_each(|byte| *byte = b'_');
        }
        reply.copy_within(read..end, written);
        (written, read) = (written + end - read, end);
    }
    reply.truncate(written);
}

impl Report {
    pub(super) fn of(
        self,
        name: &[u8],
        schema: &Schema,
        numbers: &Row,
        progress: Progress,
    ) -> Item {
        let number = |name| numbers.get(name).and_then(Value::to_number).unwrap_or(0.0) as u64;
        let text = |name| (name, Item::bulk(number(name).to_string()));
        let share = |name| (name, Item::bulk(format!("{:.6}", progress.indexed)));
        let is_filling = progress.indexed < 1.0;
        let filling = flag("backfill_in_progress", is_filling);
        let state = ("state", Status(if is_filling { "backfill_in_progress" } else { "ready" }));
        let (name, failures) = (("index_name", Item::bulk(name)), text("hash_indexing_failures"));
        let definition = Item::record([
            ("key_type", Status(if schema.is_json { "JSON" } else { "HASH" })),
            ("prefixes", List(schema.prefixes.iter().map(Item::bulk).collect())),
            ("default_score", Item::bulk(schema.score.to_string())),
        ]);
        Item::record(match self {
            Self::Primary => {
                vec![
                    ("mode", Status("primary")),
                    name,
                    text("num_docs"),
                    text("num_records"),
                    failures,
                ]
            }
            Self::Cluster => vec![
                ("mode", Status("cluster")),
                name,
                filling,
                share("backfill_complete_percent_max"),
                share("backfill_complete_percent_min"),
                state,
            ],
            Self::Local => vec![
                name,
                ("index_definition", definition),
                ("attributes", List(schema.fields.iter().map(attribute).collect())),
                ("num_docs", Integer(number("num_docs"))),
                ("num_records", Integer(number("num_records"))),
                ("total_term_occurrences", Integer(number("num_offsets"))),
                ("num_terms", Integer(number("num_terms"))),
                failures,
                filling,
                share("backfill_complete_percent"),
                // Every write is visible to the next query.
                ("mutation_queue_size", Item::bulk("0")),
                ("recent_mutations_queue_delay", Item::bulk("0 sec")),
                state,
                ("language", Status(schema.language.name())),
            ],
        })
    }
}

fn flag(name: &'static str, is_set: bool) -> (&'static str, Item) {
    (name, Item::bulk(if is_set { "1" } else { "0" }))
}

fn attribute(field: &Field) -> Item {
    let count = |name, count: usize| (name, Integer(count as u64));
    let mut entries = vec![
        ("identifier", Item::bulk(&*field.identifier)),
        ("attribute", Item::bulk(&*field.name)),
        ("type", Status(field.kind.name())),
    ];
    match &field.kind {
        FieldKind::Text { weight, is_stemmed, .. } => entries.extend([
            flag("WITH_SUFFIX_TRIE", field.has_suffix_trie),
            flag("NO_STEM", !is_stemmed),
            ("WEIGHT", Item::bulk(weight.to_string())),
        ]),
        FieldKind::Tag { separator, is_case_sensitive } => entries.extend([
            ("SEPARATOR", Item::bulk(separator.as_slice())),
            flag("CASESENSITIVE", *is_case_sensitive),
        ]),
        FieldKind::Vector(options) => {
            let mut algorithm = vec![("name", Status(options.algorithm.name()))];
            if options.algorithm == Algorithm::Hnsw {
                algorithm.extend([
                    count("m", options.degree),
                    count("ef_construction", options.ef_construction),
                    count("ef_runtime", options.ef_runtime),
                ]);
            }
            let index = Item::record([
                count("dimensions", options.dimensions),
                ("distance_metric", Status(options.metric)),
                ("data_type", Status(options.element)),
                ("algorithm", Item::record(algorithm)),
            ]);
            entries.push(("index", index));
        }
        FieldKind::Numeric | FieldKind::Geo | FieldKind::Shape => {}
    }
    Item::record(entries)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_null_inside_a_string_stays() {
        let mut reply = b"*3\r\n$-1\r\n$5\r\n$-1\r\n\r\n$-1\r\n".to_vec();
        super::replace_nulls(&mut reply);
        assert_eq!(reply, b"*3\r\n_\r\n$5\r\n$-1\r\n\r\n_\r\n");
    }
}
