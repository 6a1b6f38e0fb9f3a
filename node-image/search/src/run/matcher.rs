//! Decides whether one document matches a query, and with which score.

use std::collections::BTreeMap;
use std::ops::RangeBounds;

use holdfast_store::geo::Point;
use holdfast_vectors::{Handle, Reader, Vector};

use super::Work;
use super::scoring::Scoring;
use crate::corpus::{Corpus, TagField};
use crate::index::{Dictionary, Document, IdList, Index, Occurrences, Terms, Vectors};
use crate::query::{Clause, Node, Proximity, Query, Reach, STEM_MARK, Scope, VectorClause};
use crate::rows::compare_numbers;
use crate::task::Selection;
use crate::text::Pattern;

pub(super) const LOOKUP_WORK: usize = 8;

/// Matching one document cannot pause. Beyond this work it gives up, and the run must fail.
pub(super) const MATCH_WORK_MAX: usize = 1 << 21;

/// One step's access to an index for a query. It keeps the graphs from changing.
pub(super) struct Probe<'a> {
    pub(super) index: &'a Index,
    pub(super) query: &'a Query,
    pub(super) corpus: Option<&'a Corpus>,
    /// For each vector clause.
    readers: Vec<Option<(&'a Vectors, Reader<'a>)>>,
}

/// What a run has looked up about a term of its query.
#[derive(Debug, Clone, Default)]
pub(super) struct Resolved {
    /// That of the dictionary, when it had this id for the term.
    generation: Option<u64>,
    id: Option<u32>,
    /// Kept from the first match, so that equal documents get equal scores.
    rarity: Option<f64>,
}

/// How many documents had a term, or a field's tag, when a run bounded its scores.
pub(super) type DocumentCounts = BTreeMap<(TagField, u32), usize>;

pub(super) struct Matcher<'a, 'b> {
    pub(super) probe: &'a Probe<'b>,
    pub(super) document: &'a Document,
    /// Without it, the score is meaningless.
    pub(super) scoring: Option<Scoring>,
    /// For each term of the query.
    pub(super) terms: &'a mut [Resolved],
    pub(super) counts: &'a DocumentCounts,
    pub(super) work: &'a mut Work,
}

/// Where a clause's terms are, if the caller needs that.
type Positions<'a> = Option<&'a mut Vec<u32>>;

pub(super) fn distance_work(vectors: &Vectors) -> usize {
    4 + vectors.index.space().vector_bytes() / 256
}

impl<'a> Probe<'a> {
    /// `targets` has the vector of each vector clause.
    pub(super) fn new(index: &'a Index, selection: &'a Selection, targets: &[Vector]) -> Self {
        let (query, corpus) = (&selection.query, selection.corpus.as_deref());
        let readers = query.vectors.iter().zip(targets).map(|(clause, target)| {
            let vectors = index.column(clause.field)?.vectors()?;
            Some((vectors, vectors.index.reader(target)))
        });
        Self { index, query, corpus, readers: readers.collect() }
    }

    pub(super) fn vector(&self, position: usize) -> Option<(&VectorClause, &Vectors, &Reader<'a>)> {
        let (vectors, reader) = self.readers.get(position)?.as_ref()?;
        Some((self.query.vectors.get(position)?, vectors, reader))
    }

    /// The distance of a document's nearest vector for a clause, if it is within the radius.
    pub(super) fn distance(
        &self,
        position: usize,
        document: &Document,
        work: &mut Work,
    ) -> Option<f64> {
        let (clause, vectors, reader) = self.vector(position)?;
        let distances = document.values(clause.field).filter_map(|handle| {
            work.spend(LOOKUP_WORK + distance_work(vectors));
            reader.distance(Handle(handle))
        });
        let distance = distances.min_by(|left, right| compare_numbers(*left, *right))?;
        match clause.reach {
            Reach::Radius(radius) => (distance <= radius).then_some(distance),
            Reach::Nearest(_) => Some(distance),
        }
    }
}

impl Matcher<'_, '_> {
    /// The score, if the document matches everything but a KNN clause.
    pub(super) fn score(&mut self) -> Option<f64> {
        let Query { root, in_keys, .. } = self.probe.query;
        if !in_keys.is_empty() {
            self.work.spend(LOOKUP_WORK);
            in_keys.binary_search_by(|key| key.as_slice().cmp(&self.document.key)).ok()?;
        }
        let mut parts = Vec::new();
        let score = match &root.clause {
            Clause::And(..) | Clause::Or(_) if self.scoring.is_some_and(Scoring::uses_spread) => {
                root.weight * self.compound(root, Some(&mut parts))?
            }
            _ => self.node(root, None)?,
        };
        Some(self.scoring.map_or(0.0, |scoring| scoring.total(self.document, score, &parts)))
    }

    fn node(&mut self, node: &Node, positions: Positions<'_>) -> Option<f64> {
        self.spend(1)?;
        let document = self.document;
        let score = match &node.clause {
            Clause::All => self.scoring.map_or(0.0, |scoring| scoring.term(document, 1.0, 1.0)),
            Clause::Term { text, number, .. } => self.term(text, *number, node.scope, positions)?,
            Clause::Pattern(pattern) => self.pattern(pattern, node.scope, positions)?,
            Clause::And(..) | Clause::Or(_) => {
                let mut parts = Vec::new();
                let score = self.compound(node, positions.is_some().then_some(&mut parts))?;
                positions.into_iter().for_each(|all| all.extend(parts.iter().flatten()));
                score
            }
            Clause::Not(child) => self.node(child, None).is_none().then_some(0.0)?,
            Clause::Optional(_) if self.scoring.is_none() => 0.0,
            Clause::Optional(child) => self.node(child, positions).unwrap_or(0.0),
            Clause::Tags { field, tags, patterns } => self.tags(*field, tags, patterns)?,
            clause => {
                self.passes(clause).then(|| self.scoring.map_or(0.0, |it| it.filter(document)))?
            }
        };
        Some(node.weight * score)
    }

    fn spend(&mut self, units: usize) -> Option<()> {
        self.work.spend(units);
        (self.work.spent <= MATCH_WORK_MAX).then_some(())
    }

    /// For the clauses without terms.
    fn passes(&mut self, clause: &Clause) -> bool {
        let (document, work) = (self.document, &mut *self.work);
        match clause {
            Clause::Range(field, range) => {
                document.numbers(*field).inspect(|_| work.spend(1)).any(|it| range.contains(&it))
            }
            Clause::Circle { field, centre, radius, unit: (_, metres) } => {
                let points = document.numbers(*field).inspect(|_| work.spend(LOOKUP_WORK));
                points.map(Point::from_score).any(|it| centre.distance(it) <= radius * metres)
            }
            Clause::Shape(field, relation, shape) => {
                let own: Vec<_> = document.numbers(*field).collect();
                work.spend(own.len() * shape.len() / 8);
                !own.is_empty() && relation.holds(&own, shape)
            }
            Clause::Missing(field) => document.lacks(*field),
            Clause::Near(position) => self.probe.distance(*position, document, work).is_some(),
            _ => false,
        }
    }

    /// An intersection or a union. `parts` gets the sorted positions of each child that matches.
    fn compound(&mut self, node: &Node, parts: Option<&mut Vec<Vec<u32>>>) -> Option<f64> {
        let proximity = if let Clause::And(_, it) = node.clause { Some(it) } else { None };
        let is_close = proximity.is_some_and(|it| it != Proximity::default());
        let mut own = Vec::new();
        let mut parts = parts.or(is_close.then_some(&mut own));
        let mut total = None;
        for child in node.children() {
            let mut positions = Vec::new();
            let is_optional = matches!(child.clause, Clause::Optional(_));
            let is_located = parts.is_some() && !(is_close && is_optional);
            let Some(score) = self.node(child, is_located.then_some(&mut positions)) else {
                if proximity.is_some() {
                    return None;
                }
                continue;
            };
            total = Some(match (total, self.scoring) {
                (Some(total), Some(scoring)) if proximity.is_none() => scoring.either(total, score),
                (total, _) => total.unwrap_or(0.0) + score,
            });
            match &mut parts {
                Some(parts) => {
                    positions.sort_unstable();
                    self.work.spend(2 + positions.len());
                    parts.push(positions);
                }
                None if proximity.is_none() && self.scoring.is_none() => break,
                None => {}
            }
        }
        match (proximity, parts) {
            (Some(proximity), Some(parts)) if is_close => {
                self.spend(parts.iter().map(Vec::len).sum::<usize>() * parts.len() / 8)?;
                total.filter(|_| are_close(parts, proximity))
            }
            _ => total,
        }
    }

    fn term(&mut self, text: &[u8], number: usize, scope: Scope, at: Positions<'_>) -> Option<f64> {
        let (dictionary, terms) = (self.probe.index.terms(), self.document.terms.as_deref()?);
        let resolved = self.terms.get_mut(number)?;
        if resolved.generation.replace(dictionary.generation()) != Some(dictionary.generation()) {
            self.work.spend(LOOKUP_WORK);
            resolved.id = dictionary.id(text);
        }
        let id = resolved.id?;
        let (occurrences, is_stem) =
            (terms.occurrences().of_term(id), text.starts_with(&[STEM_MARK]));
        self.work.spend(2 + occurrences.len() / 4);
        let frequency = frequency(terms, occurrences, is_stem, scope, at)?;
        let Some(scoring) = self.scoring else { return Some(0.0) };
        let rarity = resolved.rarity.or_else(|| {
            Some(scoring.rarity(count(self.probe.corpus, self.counts, dictionary, (None, id))?))
        });
        resolved.rarity = rarity;
        Some(scoring.term(self.document, frequency, rarity?))
    }

    /// The score is that of the best term.
    fn pattern(&mut self, pattern: &Pattern, scope: Scope, mut at: Positions<'_>) -> Option<f64> {
        let (dictionary, terms) = (self.probe.index.terms(), self.document.terms.as_deref()?);
        let scores = terms.occurrences().by_term().filter_map(|(id, occurrences)| {
            let text = dictionary.text(id);
            self.work.spend(pattern.cost(text) + occurrences.len() / 32);
            (text.first().is_some_and(|it| *it != STEM_MARK) && pattern.matches(text))
                .then_some(())?;
            self.work.spend(occurrences.len() / 4);
            let frequency = frequency(terms, occurrences, false, scope, at.as_deref_mut())?;
            let Some(scoring) = self.scoring else { return Some(0.0) };
            let rarity =
                scoring.rarity(count(self.probe.corpus, self.counts, dictionary, (None, id))?);
            Some(scoring.term(self.document, frequency, rarity))
        });
        scores.reduce(f64::max)
    }

    fn tags(&mut self, field: usize, tags: &[Vec<u8>], patterns: &[Pattern]) -> Option<f64> {
        let dictionary = self.probe.index.column(field)?.tags()?;
        let mut total = None;
        for id in self.document.values(field) {
            let text = dictionary.text(id as u32);
            let compared: usize = patterns.iter().map(|pattern| pattern.cost(text)).sum();
            self.work.spend(2 + (tags.len() | 1).ilog2() as usize + compared);
            if tags.binary_search_by(|tag| tag.as_slice().cmp(text)).is_ok()
                || patterns.iter().any(|pattern| pattern.matches(text))
            {
                let Some(scoring) = self.scoring else { return Some(0.0) };
                let rarity = scoring.rarity(count(
                    self.probe.corpus,
                    self.counts,
                    dictionary,
                    (Some(field), id as u32),
                )?);
                let score = scoring.term(self.document, 1.0, rarity);
                total = Some(total.map_or(score, |total| scoring.either(total, score)));
            }
        }
        total
    }
}

fn count(
    corpus: Option<&Corpus>,
    counts: &DocumentCounts,
    all: &Dictionary<impl IdList>,
    term: (TagField, u32),
) -> Option<usize> {
    let global = corpus.and_then(|corpus| corpus.count(term.0, all.text(term.1)));
    global.or_else(|| counts.get(&term).copied()).or_else(|| Some(all.postings(term.1)?.len()))
}

/// How often a term occurs, if it does in the scope. As in Redis, all fields count then.
fn frequency(
    terms: &Terms,
    occurrences: Occurrences<'_>,
    is_stem: bool,
    scope: Scope,
    mut positions: Positions<'_>,
) -> Option<f64> {
    let (mut total, mut is_in_scope) = (0.0, false);
    for position in occurrences.positions() {
        let (bit, frequency) = terms.field_at(position, is_stem);
        total += f64::from(frequency);
        if scope & bit != 0 {
            is_in_scope = true;
            positions.iter_mut().for_each(|positions| positions.push(position));
        }
    }
    is_in_scope.then_some(total)
}

/// Whether one position of each part that has some can be chosen, with few others between them.
fn are_close(parts: &[Vec<u32>], proximity: Proximity) -> bool {
    let parts: Vec<_> = parts.iter().filter(|positions| !positions.is_empty()).collect();
    let Some((first, rest)) = parts.split_first() else { return true };
    let width = proximity.slop.unwrap_or(u32::MAX).saturating_add(rest.len() as u32);
    let next = |positions: &[u32], from: u32| {
        positions.get(positions.partition_point(|position| *position < from)).copied()
    };
    if proximity.is_in_order {
        return first.iter().any(|&start| {
            let end = rest.iter().try_fold(start, |last, positions| {
                next(positions, last.checked_add(1)?).filter(|it| it - start <= width)
            });
            end.is_some()
        });
    }
    // No window that starts earlier than `width` before some part's next position can do.
    let mut start = 0;
    loop {
        let end =
            parts.iter().try_fold(start, |end, positions| Some(next(positions, start)?.max(end)));
        match end {
            Some(end) if end - start > width => start = end - width,
            end => return end.is_some(),
        }
    }
}
