//! Turns a query into operations on postings, with its terms and patterns looked up.
//!
//! A plan stays valid for the documents that do not change: their terms keep their ids.

use std::ops::{Bound, RangeInclusive};

use crate::corpus::{Corpus, TagField};
use crate::index::block::field_bits;
use crate::index::{Dictionary, Id, IdList, Index, Location};
use crate::query::{Clause, Node, Proximity, Scope};
use crate::run::Work;
use crate::run::gather::Walk;
use crate::run::matcher::{DocumentCounts, LOOKUP_WORK, Probe};
use crate::run::scoring::Scoring;
use crate::schema::FieldKind;
use crate::text::Pattern;

/// The clauses that remain after this work are left to the documents.
const PLAN_WORK_MAX: usize = 8000;

/// With these weights, single precision neither overflows nor underflows.
const WEIGHTS: RangeInclusive<f64> = 1e-9..=1e9;

#[derive(Debug)]
pub(super) enum Part {
    /// With its weight.
    All(f32),
    Term(Leaf),
    /// The terms of a pattern, of which only the best is scored.
    Pattern(Vec<Leaf>),
    /// Each term with its ordinal in the phrase, the rarest first.
    Phrase(Vec<(Leaf, u32)>),
    /// With the field.
    Tags(usize, Vec<Leaf>),
    Range(usize, (Bound<f64>, Bound<f64>)),
    /// The rarest first.
    And(Vec<Part>),
    Or(Vec<Part>),
    Not(Box<Part>),
    Optional(Box<Part>),
    /// Only a document can tell whether it matches.
    Unknown,
}

/// A term or a tag.
#[derive(Debug, Clone, Copy)]
pub(super) struct Leaf {
    pub(super) term: u32,
    pub(super) len: usize,
    /// It has no id between the last window and this one.
    pub(super) next: Id,
    /// Where that posting of a term was.
    pub(super) location: Location,
    /// Its rarity times the weights above it.
    pub(super) weight: f32,
    /// The [`field_bits`] of its scope, and of the other fields. One bit may be in both.
    pub(super) inside: u8,
    pub(super) outside: u8,
}

pub(super) struct Planner<'a> {
    index: &'a Index,
    corpus: Option<&'a Corpus>,
    text_fields: Scope,
    /// Becomes `None` if the plan cannot bound the scores.
    pub(super) scoring: Option<Scoring>,
    pub(super) work: Work,
    /// Some clause is left to the documents.
    pub(super) has_unknown: bool,
}

impl Part {
    const NOTHING: Self = Self::Or(Vec::new());

    /// At least the number of its matches. `usize::MAX` if no postings limit them.
    pub(super) fn len_max(&self) -> usize {
        match self {
            Self::Term(leaf) => leaf.len,
            Self::Pattern(leaves) | Self::Tags(_, leaves) => leaves.iter().map(|it| it.len).sum(),
            Self::Phrase(leaves) => leaves.first().map_or(0, |(leaf, _)| leaf.len),
            Self::And(parts) => parts.first().map_or(0, Self::len_max),
            Self::Or(parts) => parts.iter().map(Self::len_max).fold(0, usize::saturating_add),
            _ => usize::MAX,
        }
    }

    /// The leaf of a term, or those of the terms in a union.
    pub(super) fn terms_mut(&mut self) -> impl Iterator<Item = &mut Leaf> {
        let parts = if let Self::Or(parts) = self { parts } else { std::slice::from_mut(self) };
        parts
            .iter_mut()
            .filter_map(|part| if let Self::Term(leaf) = part { Some(leaf) } else { None })
    }

    pub(super) fn add_counts(&self, counts: &mut DocumentCounts) {
        let count = |field, leaf: &Leaf| ((field, leaf.term), leaf.len);
        match self {
            Self::Term(leaf) => counts.extend([count(None, leaf)]),
            Self::Pattern(leaves) => counts.extend(leaves.iter().map(|leaf| count(None, leaf))),
            Self::Phrase(leaves) => counts.extend(leaves.iter().map(|it| count(None, &it.0))),
            Self::Tags(field, tags) => counts.extend(tags.iter().map(|it| count(Some(*field), it))),
            Self::And(parts) | Self::Or(parts) => parts.iter().for_each(|it| it.add_counts(counts)),
            Self::Optional(part) => part.add_counts(counts),
            Self::All(_) | Self::Range(..) | Self::Not(_) | Self::Unknown => {}
        }
    }

    /// It has no match between the last window and this id.
    pub(super) fn next(&self) -> Id {
        let next = match self {
            Self::Term(leaf) => Some(leaf.next),
            Self::Pattern(leaves) | Self::Tags(_, leaves) => leaves.iter().map(|it| it.next).min(),
            Self::Phrase(leaves) => leaves.iter().map(|(leaf, _)| leaf.next).max(),
            Self::And(parts) => parts.iter().map(Self::next).max(),
            Self::Or(parts) => parts.iter().map(Self::next).min(),
            _ => Some(0),
        };
        next.unwrap_or(Id::MAX)
    }
}

impl<'a> Planner<'a> {
    pub(super) fn new(&Probe { index, corpus, .. }: &Probe<'a>, scoring: Option<Scoring>) -> Self {
        let text_fields = index.schema().fields.iter().fold(0, |all, field| match field.kind {
            FieldKind::Text { bit, .. } => all | bit,
            _ => all,
        });
        Self {
            index,
            corpus,
            text_fields,
            scoring,
            work: Work::new(PLAN_WORK_MAX),
            has_unknown: false,
        }
    }

    pub(super) fn plan(&mut self, node: &Node, outer_weight: f64) -> Part {
        let weight = outer_weight * node.weight;
        let is_usual = [weight, node.weight].iter().all(|it| *it == 0.0 || WEIGHTS.contains(it));
        self.work.spend(1);
        let part = if self.work.is_spent() { None } else { self.try_plan(node, weight) };
        self.scoring.take_if(|_| !is_usual || part.is_none() && weight > 0.0);
        self.has_unknown |= matches!(part, None | Some(Part::Unknown));
        part.unwrap_or(Part::Unknown)
    }

    /// `None` if that takes too much work.
    fn try_plan(&mut self, node: &Node, weight: f64) -> Option<Part> {
        let (terms, leaves) = (self.index.terms(), (weight, node.scope, None));
        Some(match &node.clause {
            Clause::Nothing => Part::NOTHING,
            Clause::All => Part::All(weight as f32),
            Clause::Term { text, .. } => {
                self.find(terms, text, leaves).map_or(Part::NOTHING, Part::Term)
            }
            Clause::Pattern(pattern) => Part::Pattern(self.expand(terms, pattern, leaves)?),
            Clause::Tags { field, tags, patterns } => {
                let (all, mut found) = (self.index.column(*field)?.tags()?, Vec::new());
                let leaves = (weight, node.scope, Some(*field));
                (tags.len() * LOOKUP_WORK < self.work.left()).then_some(())?;
                found.extend(tags.iter().filter_map(|tag| self.find(all, tag, leaves)));
                for pattern in patterns {
                    found.extend(self.expand(all, pattern, leaves)?);
                }
                Part::Tags(*field, found)
            }
            Clause::Range(field, range) => Part::Range(*field, *range),
            Clause::And(children, proximity) => {
                intersection(self.plan_each(children, weight)?, *proximity)
            }
            Clause::Or(children) => {
                let mut parts = self.plan_each(children, weight)?;
                parts.retain(|part| part.len_max() > 0);
                Part::Or(parts)
            }
            Clause::Not(child) => Part::Not(self.plan(child, 0.0).into()),
            Clause::Optional(_) if self.scoring.is_none() => Part::All(0.0),
            Clause::Optional(child) => Part::Optional(self.plan(child, weight).into()),
            Clause::Circle { .. } | Clause::Shape(..) | Clause::Missing(_) | Clause::Near(_) => {
                Part::Unknown
            }
        })
    }

    fn plan_each(&mut self, nodes: &[Node], weight: f64) -> Option<Vec<Part>> {
        let fits = nodes.len() < self.work.left();
        fits.then(|| nodes.iter().map(|node| self.plan(node, weight)).collect())
    }

    fn find(
        &mut self,
        all: &Dictionary<impl IdList>,
        text: &[u8],
        of: (f64, Scope, TagField),
    ) -> Option<Leaf> {
        self.work.spend(LOOKUP_WORK);
        self.leaf(all, all.id(text)?, of)
    }

    fn expand(
        &mut self,
        all: &Dictionary<impl IdList>,
        pattern: &Pattern,
        of: (f64, Scope, TagField),
    ) -> Option<Vec<Leaf>> {
        let has_stems = of.2.is_none();
        // Half is kept for the other clauses.
        let (mut leaves, mut work) = (Vec::new(), Work::new(self.work.left() / 2));
        let visit = |text: &[u8], term, _, work: &mut Work| {
            work.spend(pattern.cost(text));
            let is_match = !(has_stems && text.is_empty()) && pattern.matches(text);
            leaves.extend(is_match.then(|| self.leaf(all, term, of)).flatten());
            None
        };
        let is_whole = Walk::default().advance(all, has_stems, pattern.prefix(), &mut work, visit);
        self.work.spend(work.spent);
        (is_whole && !self.work.is_spent()).then_some(leaves)
    }

    fn leaf(
        &self,
        all: &Dictionary<impl IdList>,
        term: u32,
        (weight, scope, field): (f64, Scope, TagField),
    ) -> Option<Leaf> {
        let len = all.postings(term)?.len();
        let count = self.corpus.and_then(|it| it.count(field, all.text(term))).unwrap_or(len);
        let weight = self.scoring.map_or(0.0, |scoring| weight * scoring.rarity(count)) as f32;
        let [inside, outside] = [scope, !scope].map(|it| field_bits(it & self.text_fields));
        Some(Leaf { term, len, next: 0, location: Location::default(), weight, inside, outside })
    }
}

fn intersection(mut parts: Vec<Part>, proximity: Proximity) -> Part {
    let placed = |(part, at): (&Part, u32)| match part {
        Part::Term(leaf) if proximity == Proximity::PHRASE => Some((*leaf, at)),
        _ => None,
    };
    match parts.iter().zip(0..).map(placed).collect::<Option<Vec<_>>>() {
        Some(leaves) if leaves.is_empty() => Part::NOTHING,
        Some(mut leaves) => {
            leaves.sort_by_key(|(leaf, _)| leaf.len);
            Part::Phrase(leaves)
        }
        None => {
            parts.extend((proximity != Proximity::default()).then_some(Part::Unknown));
            parts.sort_by_cached_key(Part::len_max);
            Part::And(parts)
        }
    }
}
