//! The statistics of a whole index that a query's scores depend on (ADR 66).
//!
//! ```text
//!   each shard: its documents, their length, how many have each term ──> sums ──> each shard
//! ```

use std::collections::{BTreeMap, BTreeSet};

use holdfast_types::Error;

use crate::codec::{MALFORMED, Reader, Writer};
use crate::query::Clause;
use crate::rows::{Row, Rows};
use crate::task::{Scorer, Task};
use crate::text::Pattern;

/// Each shard then scores with its own statistics. No client gets this.
pub(crate) const UNCOUNTABLE: Error = Error::new("SEARCH_LIMIT_OVER A pattern has too many terms");

/// The matches of all patterns on all shards. Each shard decodes their counts in one step.
const MATCHES_MAX: usize = if cfg!(test) { 200 } else { 10_000 };

/// The position of a tag field, or `None` for the terms of all text fields.
pub(crate) type TagField = Option<usize>;

/// What a shard counts the documents of.
#[derive(Debug, Clone, Default)]
pub(crate) struct Counted {
    pub(crate) terms: Vec<(TagField, Vec<u8>)>,
    pub(crate) patterns: Vec<(TagField, Pattern)>,
}

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Corpus {
    pub(crate) documents: u64,
    /// The sum of the documents' lengths.
    pub(crate) length: u64,
    counts: BTreeMap<TagField, BTreeMap<Box<[u8]>, u64>>,
}

impl Counted {
    /// `None` if no score of these tasks depends on other documents.
    pub(crate) fn of(tasks: &[Task]) -> Option<Self> {
        let (mut terms, mut patterns, mut needs_length) = (BTreeSet::new(), Vec::new(), false);
        for task in tasks {
            let Task::Select(selection) = task else { continue };
            let root = &selection.query.root;
            let is_bare = selection.query.knn().is_some() && root.clause == Clause::All;
            if is_bare || matches!(selection.scorer, None | Some(Scorer::DisMax | Scorer::DocScore))
            {
                continue;
            }
            needs_length |= selection.scorer == Some(Scorer::Bm25);
            root.visit(&mut |node| {
                match &node.clause {
                    Clause::Not(_) => return false,
                    _ if node.weight == 0.0 => return false,
                    Clause::All => needs_length = true,
                    Clause::Term { text, .. } => _ = terms.insert((None, text)),
                    Clause::Pattern(pattern) => patterns.push((None, pattern.clone())),
                    Clause::Tags { field, tags, patterns: own } => {
                        terms.extend(tags.iter().map(|tag| (Some(*field), tag)));
                        patterns.extend(own.iter().map(|it| (Some(*field), it.clone())));
                    }
                    _ => {}
                }
                true
            });
        }
        let terms: Vec<_> = terms.into_iter().map(|(field, text)| (field, text.clone())).collect();
        (needs_length || terms.len() + patterns.len() > 0).then_some(Self { terms, patterns })
    }

    /// Beyond so many terms, the query is [`UNCOUNTABLE`].
    pub(crate) fn terms_max(&self) -> usize {
        self.terms.len() + MATCHES_MAX
    }
}

impl Corpus {
    /// A shard's count of a term. Its answer also has a row without a key for the length, and its
    /// number of documents as the total.
    pub(crate) fn row(field: TagField, text: &[u8], count: usize) -> Row {
        let mut key = Writer::default();
        write_field(&mut key, field);
        Row { key: [&key.0, text].concat().into(), score: count as f64, ..Row::default() }
    }

    pub(crate) fn sum(answers: impl Iterator<Item = Rows>) -> Self {
        let mut all = Self::default();
        for Rows { total, rows } in answers {
            all.documents = all.documents.saturating_add(total);
            for row in rows {
                let mut key = Reader(&row.key);
                let sum = match read_field(&mut key) {
                    Ok(field) => {
                        all.counts.entry(field).or_default().entry(key.0.into()).or_default()
                    }
                    Err(_) => &mut all.length,
                };
                *sum = sum.saturating_add(row.score as u64);
            }
        }
        all
    }

    pub(crate) fn term_count(&self) -> usize {
        self.counts.values().map(BTreeMap::len).sum()
    }

    /// `None` for a term that has entered the index since.
    pub(crate) fn count(&self, field: TagField, text: &[u8]) -> Option<usize> {
        self.counts.get(&field)?.get(text).map(|count| *count as usize)
    }

    pub(crate) fn write(&self, out: &mut Writer) {
        out.number(self.documents);
        out.number(self.length);
        out.list(self.counts.iter(), |out, (field, counts)| {
            write_field(out, *field);
            out.list(counts.iter(), |out, (text, count)| {
                out.bytes(text);
                out.number(*count);
            });
        });
    }

    pub(crate) fn read(input: &mut Reader<'_>) -> Result<Self, Error> {
        let mut all =
            Self { documents: input.number()?, length: input.number()?, ..Self::default() };
        input.list(|input| {
            let counts = all.counts.entry(read_field(input)?).or_default();
            for _ in 0..input.number()? {
                counts.insert(input.bytes()?.into(), input.number()?);
            }
            Ok(())
        })?;
        Ok(all)
    }
}

fn write_field(out: &mut Writer, field: TagField) {
    out.number(field.map_or(0, |field| field as u64 + 1));
}

fn read_field(input: &mut Reader<'_>) -> Result<TagField, Error> {
    let number = u16::try_from(input.number()?).map_err(|_| MALFORMED)?;
    Ok(usize::from(number).checked_sub(1))
}
