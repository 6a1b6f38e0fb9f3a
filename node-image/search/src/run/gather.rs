//! Collects the candidates for a query: a superset of the documents that match.
//!
//! A union needs the candidates of all its parts, and an intersection those of any one. How many a
//! range or a pattern has is unknown until they are collected. So the parts of an intersection take
//! turns, and the first to finish wins. That costs the smallest part times the number of parts.
//!
//! Each function returns true when it is done, and otherwise has made some progress.

use std::ops::Bound;

use holdfast_store::geo::Shape;
use holdfast_vectors::{Handle, Reader};
use roaring::RoaringBitmap;

use super::Work;
use super::matcher::{LOOKUP_WORK, Probe, distance_work};
use crate::index::{Dictionary, Id, IdList, Index, Vectors, sortable_bits};
use crate::query::{Clause, Node, Reach, STEM_MARK};
use crate::text::Pattern;

/// What a part of an intersection may do in its turn.
const TURN_WORK: usize = 64;

const NUMBER_WORK: usize = 2;

/// Up to this many vectors are scanned even if they are in a graph.
pub(super) const SCANNED_VECTORS_MAX: usize = if cfg!(test) { 100 } else { 1000 };

/// The distances that a walk of the graph may take, and how many more for each node of its beam.
const GRAPH_VISITS: usize = 3000;
const VISITS_PER_BEAM_NODE: usize = 48;

/// A walk cannot pause, so long vectors get fewer distances, and a narrower beam.
const WALK_WORK_MAX: usize = 1 << 20;
const BEAM_MAX: usize = 2048;
const USUAL_VISITS_PER_BEAM_NODE: usize = 32;

/// How long a vector range lets the other parts of an intersection try, before it walks the graph.
const GRAPH_DELAY_TURNS: usize = 8;

/// Where the gathering for a clause goes on.
#[derive(Debug, Default)]
pub(super) struct Cursor {
    /// The child, tag, pattern or range.
    part: usize,
    walk: Walk,
    /// In a range, the number that goes with `walk.id`.
    bits: u64,
    scan: Option<Scan>,
    /// For the current child of a union, or each bounded child of an intersection by its position.
    children: Vec<(usize, Cursor, RoaringBitmap)>,
}

/// A position in a dictionary.
#[derive(Debug, Default)]
pub(super) struct Walk {
    term: Vec<u8>,
    /// The next document of that term.
    id: Id,
}

/// The handles of vectors that are still to be measured.
#[derive(Debug, Clone, Copy)]
pub(super) struct Scan {
    pub(super) next: Handle,
    pub(super) end: Handle,
    /// The graph has been walked, so its vectors may be left out.
    pub(super) follows_walk: bool,
}

/// The widest beam in the graph. A larger `k` or EF_RUNTIME gets an exact answer.
pub(super) fn beam_max(vectors: &Vectors) -> usize {
    BEAM_MAX.min(WALK_WORK_MAX / distance_work(vectors) / USUAL_VISITS_PER_BEAM_NODE)
}

/// The distances after which a walk gives up.
pub(super) fn visits_max(vectors: &Vectors, beam: usize) -> usize {
    (GRAPH_VISITS + beam * VISITS_PER_BEAM_NODE).min(WALK_WORK_MAX / distance_work(vectors))
}

/// Whether a clause can have fewer candidates than all documents.
pub(super) fn is_bounded(node: &Node) -> bool {
    match &node.clause {
        Clause::All | Clause::Not(_) | Clause::Optional(_) | Clause::Shape(..) => false,
        Clause::And(children, _) => children.iter().any(is_bounded),
        Clause::Or(children) => children.iter().all(is_bounded),
        _ => true,
    }
}

impl Cursor {
    /// For INKEYS.
    pub(super) fn keys(
        &mut self,
        keys: &[Vec<u8>],
        index: &Index,
        out: &mut RoaringBitmap,
        work: &mut Work,
    ) -> bool {
        self.each(keys, work, |_, key, work| {
            work.spend(LOOKUP_WORK);
            out.extend(index.id(key));
            true
        })
    }

    /// The clause must be bounded.
    pub(super) fn advance(
        &mut self,
        node: &Node,
        probe: &Probe<'_>,
        out: &mut RoaringBitmap,
        work: &mut Work,
    ) -> bool {
        let index = probe.index;
        work.spend(1);
        match &node.clause {
            Clause::Term { text, .. } => self.walk.term(index.terms(), text, out, work),
            Clause::Pattern(pattern) => self.walk.pattern(index.terms(), true, pattern, out, work),
            Clause::And(children, _) => self.race(children, probe, out, work),
            Clause::Or(children) => self.each(children, work, |cursor, child, work| {
                cursor.children.resize_with(1, Default::default);
                let inner = cursor.children.first_mut();
                inner.is_none_or(|(_, inner, _)| inner.advance(child, probe, out, work))
            }),
            Clause::Tags { field, tags, patterns } => {
                let Some(all) = index.column(*field).and_then(|it| it.tags()) else { return true };
                self.each_of(tags.len() + patterns.len(), work, |cursor, part, work| {
                    if let Some(tag) = tags.get(part) {
                        return cursor.walk.term(all, tag, out, work);
                    }
                    let pattern = patterns.get(part - tags.len());
                    pattern.is_none_or(|it| cursor.walk.pattern(all, false, it, out, work))
                })
            }
            Clause::Range(field, range) => self.range(index, *field, *range, out, work),
            Clause::Circle { field, centre, radius, unit: (_, metres) } => {
                let ranges = Shape::Circle(radius * metres).score_ranges(*centre);
                work.spend(LOOKUP_WORK);
                self.each(&ranges, work, |cursor, (min, max), work| {
                    let range = (Bound::Included(*min), Bound::Excluded(*max));
                    cursor.range(index, *field, range, out, work)
                })
            }
            Clause::Missing(field) => {
                let next =
                    index.column(*field).and_then(|it| copy(&it.missing, self.walk.id, out, work));
                next.map(|next| self.walk.id = next).is_none()
            }
            Clause::Near(position) => self.near(*position, probe, out, work),
            _ => true,
        }
    }

    fn each<T>(
        &mut self,
        parts: &[T],
        work: &mut Work,
        mut advance: impl FnMut(&mut Self, &T, &mut Work) -> bool,
    ) -> bool {
        self.each_of(parts.len(), work, |cursor, part, work| {
            parts.get(part).is_none_or(|part| advance(cursor, part, work))
        })
    }

    fn each_of(
        &mut self,
        count: usize,
        work: &mut Work,
        mut advance: impl FnMut(&mut Self, usize, &mut Work) -> bool,
    ) -> bool {
        while self.part < count && advance(self, self.part, work) {
            *self = Self { part: self.part + 1, ..Self::default() };
            if work.is_spent() {
                break;
            }
        }
        self.part == count
    }

    fn race(
        &mut self,
        nodes: &[Node],
        probe: &Probe<'_>,
        out: &mut RoaringBitmap,
        work: &mut Work,
    ) -> bool {
        if self.children.is_empty() {
            let bounded = nodes.iter().enumerate().filter(|(_, node)| is_bounded(node));
            self.children
                .extend(bounded.map(|(at, _)| (at, Self::default(), RoaringBitmap::new())));
            work.spend(nodes.len());
        }
        loop {
            let count = self.children.len();
            let Some((at, cursor, ids)) = self.children.get_mut(self.part) else { return true };
            let mut turn = Work::new(TURN_WORK.min(work.left()));
            let node = nodes.get(*at);
            let is_done = node.is_none_or(|node| cursor.advance(node, probe, ids, &mut turn));
            work.spend(turn.spent);
            if is_done {
                *out |= std::mem::take(ids);
                return true;
            }
            self.part = (self.part + 1) % count;
            if work.is_spent() {
                return false;
            }
        }
    }

    fn range(
        &mut self,
        index: &Index,
        field: usize,
        (min, max): (Bound<f64>, Bound<f64>),
        out: &mut RoaringBitmap,
        work: &mut Work,
    ) -> bool {
        let Some(numbers) = index.column(field).and_then(|it| it.numbers()) else { return true };
        let bits = |bound, unbounded, inwards: i64| match bound {
            Bound::Included(number) => sortable_bits(number),
            Bound::Excluded(number) => sortable_bits(number).saturating_add_signed(inwards),
            Bound::Unbounded => unbounded,
        };
        let (first, last) =
            ((bits(min, 0, 1), 0).max((self.bits, self.walk.id)), bits(max, !0, -1));
        work.spend(LOOKUP_WORK);
        let mut rest = numbers.range(first..).take_while(|(bits, _)| *bits <= last);
        for (_, id) in rest.by_ref().take(work.left() / NUMBER_WORK + 1) {
            out.insert(*id);
            work.spend(NUMBER_WORK);
        }
        rest.next().map(|next| (self.bits, self.walk.id) = *next).is_none()
    }

    fn near(
        &mut self,
        position: usize,
        probe: &Probe<'_>,
        out: &mut RoaringBitmap,
        work: &mut Work,
    ) -> bool {
        let Some((clause, vectors, reader)) = probe.vector(position) else { return true };
        let Reach::Radius(radius) = clause.reach else { return true };
        let mut scan =
            self.scan.unwrap_or(Scan { next: Handle(0), end: vectors.end, follows_walk: false });
        let walks = vectors.has_graph && clause.ef <= beam_max(vectors);
        if self.scan.is_none() && walks && vectors.index.len() > SCANNED_VECTORS_MAX {
            while self.part < GRAPH_DELAY_TURNS {
                self.part += 1;
                work.spend(TURN_WORK);
                if work.is_spent() {
                    return false;
                }
            }
            let visits_max = visits_max(vectors, clause.ef);
            match reader.within(radius, clause.epsilon, clause.ef, visits_max, &mut |_| true) {
                Some(found) => {
                    work.spend(found.len() * LOOKUP_WORK);
                    out.extend(found.into_iter().filter_map(|(handle, _)| vectors.owner(handle)));
                    scan.next = reader.unlinked_from();
                    scan.follows_walk = scan.next > Handle(0);
                }
                None => work.spend(visits_max * distance_work(vectors)),
            }
        }
        let count = work.left() / (distance_work(vectors) + LOOKUP_WORK) + 1;
        loop {
            let is_done = scan.advance(vectors, reader, count, |it| it <= radius, out, work);
            if is_done || work.is_spent() {
                self.scan = Some(scan);
                return is_done;
            }
        }
    }
}

impl Scan {
    /// Measures up to `count` vectors, and collects the documents of those that `accepts`.
    pub(super) fn advance(
        &mut self,
        vectors: &Vectors,
        reader: &Reader<'_>,
        count: usize,
        accepts: impl Fn(f64) -> bool,
        out: &mut RoaringBitmap,
        work: &mut Work,
    ) -> bool {
        let cost = distance_work(vectors);
        let scan = if self.follows_walk { Reader::scan_unlinked } else { Reader::scan };
        let next = scan(reader, self.next, count, &mut |handle, distance| {
            work.spend(cost);
            if accepts(distance) {
                work.spend(LOOKUP_WORK);
                out.extend(vectors.owner(handle));
            }
        });
        self.next = next.unwrap_or(self.end);
        self.next >= self.end
    }
}

impl Walk {
    /// Visits the terms with a prefix. `visit` gets the first document to look at, which is 0 for
    /// a new term, and returns the next one unless it is done with the term.
    pub(super) fn advance(
        &mut self,
        dictionary: &Dictionary<impl IdList>,
        has_stems: bool,
        prefix: &[u8],
        work: &mut Work,
        mut visit: impl FnMut(&[u8], u32, Id, &mut Work) -> Option<Id>,
    ) -> bool {
        work.spend(LOOKUP_WORK);
        let is_listed = |(text, _): &(&[u8], u32)| {
            text.starts_with(prefix) && !(has_stems && text.starts_with(&[STEM_MARK]))
        };
        let terms = dictionary.from(prefix.max(&self.term)).take_while(is_listed);
        for (count, (text, term)) in terms.enumerate() {
            let first = if count == 0 && text == self.term { self.id } else { 0 };
            let is_paused = count > 0 && work.is_spent();
            work.spend(NUMBER_WORK);
            if let Some(id) = if is_paused { Some(0) } else { visit(text, term, first, work) } {
                *self = Self { term: text.into(), id };
                return false;
            }
        }
        true
    }

    fn term(
        &mut self,
        all: &Dictionary<impl IdList>,
        text: &[u8],
        out: &mut RoaringBitmap,
        work: &mut Work,
    ) -> bool {
        work.spend(LOOKUP_WORK);
        let next = all.id(text).and_then(|term| copy(all.postings(term)?, self.id, out, work));
        next.map(|next| self.id = next).is_none()
    }

    fn pattern(
        &mut self,
        all: &Dictionary<impl IdList>,
        has_stems: bool,
        pattern: &Pattern,
        out: &mut RoaringBitmap,
        work: &mut Work,
    ) -> bool {
        self.advance(all, has_stems, pattern.prefix(), work, |text, term, first, work| {
            work.spend(pattern.cost(text));
            pattern.matches(text).then(|| copy(all.postings(term)?, first, out, work))?
        })
    }
}

/// Copies ids from `first` on, and returns the next one if some are left.
fn copy(postings: &impl IdList, first: Id, out: &mut RoaringBitmap, work: &mut Work) -> Option<Id> {
    let (mut rest, count) = (postings.ids_from(first), work.left().max(1));
    out.extend(rest.by_ref().take(count).inspect(|_| work.spend(1)));
    rest.next()
}
