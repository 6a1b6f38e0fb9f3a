//! HIGHLIGHT and SUMMARIZE: marks the terms of a query in a text, and extracts their surroundings.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use holdfast_types::Error;

use super::Work;
use super::load::ROW_TOO_LARGE;
use super::matcher::MATCH_WORK_MAX;
use crate::index::Index;
use crate::query::{Clause, Query, STEM_MARK};
use crate::rows::{Name, Value};
use crate::schema::FieldKind;
use crate::task::{Highlight, Selection, Summary};
use crate::text::{self, Language, Pattern, is_separator};

/// Redis measures the context of a fragment in bytes, with this many for a token.
const TOKEN_BYTES: usize = 6;

/// A match that is further than this many tokens from the former one starts a fragment.
const GAP_MAX: usize = 8;

const WORK_PER_BYTE: usize = 4;

/// A guess at the bytes of a text for each distinct term.
const BYTES_PER_TERM: usize = 16;

/// Terms that do not match are remembered only among so many, because a log has few repeats.
const KNOWN_TERMS_MAX: usize = 8192;

/// The free memory is checked for so many matches at a time.
const CHECKED_MATCHES: usize = 16 * 1024;

const NO_MEMORY: Error = Error::new(
    "OOM HIGHLIGHT or SUMMARIZE finds too many matches in a document. Split it, or add memory.",
);

const TOO_COMPLEX: Error = Error::new(
    "HIGHLIGHT or SUMMARIZE is too complex for one of the documents: use fewer patterns or fields",
);

/// The terms that a query asks for.
#[derive(Debug, Default)]
pub(super) struct Marker {
    terms: BTreeSet<Vec<u8>>,
    patterns: Vec<Pattern>,
}

struct Match {
    bytes: Range<usize>,
    /// The number of tokens before it.
    position: usize,
    /// The same for equal terms.
    term: usize,
}

impl Marker {
    pub(super) fn new(query: &Query) -> Self {
        let mut marker = Self::default();
        query.root.visit(&mut |node| {
            match &node.clause {
                Clause::Term { text, .. } => _ = marker.terms.insert(text.clone()),
                Clause::Pattern(pattern) => marker.patterns.push(pattern.clone()),
                _ => {}
            }
            !matches!(node.clause, Clause::Not(_))
        });
        marker
    }

    /// About the work for a text of this size.
    pub(super) fn work(&self, bytes: usize) -> usize {
        bytes * WORK_PER_BYTE + bytes / BYTES_PER_TERM * self.pattern_work(b"")
    }

    /// The fields are from a document of `value_bytes`, and may grow by `room` bytes.
    pub(super) fn apply(
        &self,
        fields: &mut [(Name, Value)],
        selection: &Selection,
        index: &Index,
        value_bytes: usize,
        mut room: usize,
    ) -> Result<(), Error> {
        let schema = index.schema();
        let work = &mut Work::new(MATCH_WORK_MAX + value_bytes * WORK_PER_BYTE);
        for (name, value) in fields {
            let load = selection.loads.iter().find(|load| load.name == *name);
            let source = load.map_or(&*name, |load| &load.source);
            let field = schema.fields.iter().find_map(|field| match field.kind {
                FieldKind::Text { is_stemmed, .. }
                    if [&field.name, &field.identifier].contains(&source) =>
                {
                    Some((&field.name, is_stemmed))
                }
                _ => None,
            });
            let (Some((field, is_stemmed)), Value::Text(text)) = (field, value) else { continue };
            let covers =
                |names: &[Name]| names.is_empty() || names.contains(field) || names.contains(name);
            let highlight = selection.markup.highlight.as_ref().filter(|it| covers(&it.fields));
            let summary = selection.markup.summary.as_ref().filter(|it| covers(&it.fields));
            if highlight.is_none() && summary.is_none() {
                continue;
            }
            let matches = self.matches(text, index, is_stemmed.then_some(schema.language), work)?;
            let added = highlight.map_or(0, |it| it.open.len() + it.close.len())
                + summary.map_or(0, |it| it.separator.len());
            room = room.checked_sub(added.saturating_mul(matches.len())).ok_or(ROW_TOO_LARGE)?;
            let mut out = Vec::new();
            match summary {
                Some(summary) => {
                    summarize(text, &matches, summary, highlight, &mut out);
                    out.dedup_by(|a, b| a.is_ascii_whitespace() && b.is_ascii_whitespace());
                }
                None => mark(text, 0..text.len(), &matches, highlight, &mut out),
            }
            *text = out.into();
        }
        Ok(())
    }

    fn pattern_work(&self, term: &[u8]) -> usize {
        self.patterns.iter().map(|pattern| pattern.cost(term)).sum()
    }

    fn matches(
        &self,
        text: &[u8],
        index: &Index,
        language: Option<Language>,
        work: &mut Work,
    ) -> Result<Vec<Match>, Error> {
        let is_wanted = |term: &str| {
            let stem = || language.and_then(|language| language.indexed_stem(term));
            self.terms.contains(term.as_bytes())
                || self.patterns.iter().any(|pattern| pattern.matches(term.as_bytes()))
                || stem()
                    .is_some_and(|it| self.terms.contains(&[&[STEM_MARK], it.as_bytes()].concat()))
        };
        let tokens =
            text::tokens(text).filter(|(_, term)| !index.schema().is_stopped(term)).enumerate();
        let (mut known, mut matches) = (BTreeMap::<_, Option<usize>>::new(), Vec::new());
        work.spend(text.len());
        for (position, (bytes, term)) in tokens {
            if work.is_spent() {
                return Err(TOO_COMPLEX);
            }
            let found = known.get(&term).copied().unwrap_or_else(|| {
                work.spend(self.pattern_work(term.as_bytes()));
                let found = is_wanted(&term).then_some(position);
                if found.is_some() || known.len() < KNOWN_TERMS_MAX {
                    known.insert(term, found);
                }
                found
            });
            let Some(term) = found else { continue };
            matches.push(Match { bytes, position, term });
            // For the fragments or the marks, and for the result and its copies.
            let needed = 3 * text.len() + size_of_val(matches.as_slice());
            if matches.len().is_multiple_of(CHECKED_MATCHES) && !index.has_room(needed) {
                return Err(NO_MEMORY);
            }
        }
        Ok(matches)
    }
}

/// Copies a part of the text, which contains the matches.
fn mark(
    text: &[u8],
    part: Range<usize>,
    matches: &[Match],
    highlight: Option<&Highlight>,
    out: &mut Vec<u8>,
) {
    let slice = |range: Range<usize>| text.get(range).unwrap_or_default();
    let mut start = part.start;
    if let Some(Highlight { open, close, .. }) = highlight {
        for Match { bytes, .. } in matches {
            out.extend([slice(start..bytes.start), open, slice(bytes.clone()), close].concat());
            start = bytes.end;
        }
    }
    out.extend(slice(start..part.end));
}

/// The fragments with the most distinct terms, in the order of the text. Without a match, the start
/// of the text.
fn summarize(
    text: &[u8],
    matches: &[Match],
    summary: &Summary,
    highlight: Option<&Highlight>,
    out: &mut Vec<u8>,
) {
    let separates = |at: &usize| text.get(*at).is_some_and(|byte| is_separator(*byte));
    if matches.is_empty() {
        let tokens = summary.length.saturating_mul(summary.fragments);
        let len = tokens.saturating_mul(TOKEN_BYTES).saturating_add(summary.separator.len());
        let end =
            if len < text.len() { (0..=len).rfind(separates).unwrap_or(0) } else { text.len() };
        return mark(text, 0..end, &[], None, out);
    }
    let fragments = matches.chunk_by(|left, right| right.position - left.position <= GAP_MAX);
    let mut fragments: Vec<_> =
        fragments.filter_map(|it| Some((it.first()?, it.last()?, it))).collect();
    fragments.sort_by_cached_key(|(.., matches)| {
        std::cmp::Reverse(matches.iter().map(|it| it.term).collect::<BTreeSet<_>>().len())
    });
    fragments.truncate(summary.fragments);
    fragments.sort_by_key(|(first, ..)| first.position);
    let mut floor = 0;
    for (at, (first, last, matches)) in fragments.iter().enumerate() {
        let ceiling = fragments.get(at + 1).map_or(text.len(), |(next, ..)| next.bytes.start);
        let between = last.position - first.position + 1 - matches.len();
        let context = (summary.length.saturating_sub(between) / 2).saturating_mul(TOKEN_BYTES);
        let (start, end) = (first.bytes.start, last.bytes.end);
        // Redis drops the token at each end of the context, even a whole one.
        let before =
            (start.saturating_sub(context).max(floor)..start).skip_while(|it| !separates(it));
        let start = before.into_iter().find(|it| !separates(it)).unwrap_or(start);
        let reach = end.saturating_add(context).min(ceiling.saturating_sub(1));
        let after = (end..=reach).rev().skip_while(|it| !separates(it));
        let end = match after.into_iter().find(|it| !separates(it)) {
            Some(at) => at + 1,
            None => end + usize::from(context > 0 && end < reach),
        };
        mark(text, start..end, matches, highlight, out);
        out.extend(&summary.separator);
        floor = end;
    }
}
