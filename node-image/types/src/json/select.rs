//! Finds the values that a path matches, within a limit on the work.
//!
//! Descents, unions and nested filters multiply, so a short path can have more matches than memory
//! holds. A [`Budget`] allows work in proportion to the documents that a command reads. It counts
//! values and bytes of text, never nodes or time, so a replica decides as its primary did.

use std::cell::{Cell, RefCell};
use std::cmp::Ordering;
use std::collections::BTreeMap;

use super::number::Number;
use super::packed::Kind;
use super::path::{Condition, Operator, Path, Selector, Term};
use super::pattern::Pattern;
use super::value::{Entry, Json};
use crate::command::Error;
use crate::keyspace::{Keyspace, SMALL_NEED_BYTES, may_compile_large, out_of_memory};

/// What every command may use. A step is about one visit to a value.
const STEPS_MIN: usize = 1 << 21;
const MATCHES_MIN: usize = 1 << 18;

/// What each byte of a document's text adds.
const STEPS_PER_BYTE: usize = 8;

/// The cost of finding one child, which scans some packed bytes.
const LOOKUP_STEPS: usize = 4;
const COMPARED_BYTES_PER_STEP: usize = 32;

/// Bounds the stack. Each path inside a filter continues at the depth of that filter.
const TRAIL_DEPTH_MAX: u32 = 384;

const PATTERNS_MAX: usize = 64;

/// What a regular expression may take with its caches.
const PATTERN_BYTES: usize = 3 << 20;

/// The matches that a read keeps. It searches for any more of them again.
const KEPT_MATCHES_MAX: usize = 1 << 15;

const TOO_COMPLEX: Error = Error::new(
    "ERR path is too complex: the limit is 2097152 steps, and 8 more per byte of the document",
);
const TOO_MANY_MATCHES: Error = Error::new(
    "ERR path has too many matches: the limit is 262144, and 1 more per 2 bytes of the document",
);
const TOO_DEEP: Error =
    Error::new("ERR path is too complex: with its filters it descends more than 384 levels");
const TOO_MANY_PATTERNS: Error = Error::new("ERR path uses more than 64 regular expressions");

/// The work that one command may still do, and the regular expressions that it has compiled.
#[derive(Debug)]
pub(crate) struct Budget {
    steps: Cell<usize>,
    matches: Cell<usize>,
    held_bytes: Cell<usize>,
    held_bytes_max: Cell<usize>,
    kept_matches: Cell<usize>,
    /// The memory for the regular expressions after the first.
    spare_bytes: usize,
    patterns: RefCell<BTreeMap<Vec<u8>, Pattern>>,
}

impl Budget {
    pub(crate) fn new() -> Self {
        let (steps, matches, spare_bytes) = (STEPS_MIN.into(), MATCHES_MIN.into(), usize::MAX);
        let (held_bytes, held_bytes_max, kept_matches, patterns) = Default::default();
        Self { steps, matches, held_bytes, held_bytes_max, kept_matches, spare_bytes, patterns }
    }

    /// The budget of a command. An argument may be a path with `=~`, unless it starts as a value.
    pub(super) fn of(keys: &dyn Keyspace, args: &[&[u8]]) -> Self {
        let may_match = |arg: &&[u8]| !matches!(arg, [b'{' | b'"', ..]) && arg.contains(&b'~');
        let has_patterns = args.iter().skip(2).any(may_match);
        Self {
            spare_bytes: if has_patterns { keys.spare_bytes() } else { usize::MAX },
            ..Self::new()
        }
    }

    /// Adds the allowance for a document.
    pub(crate) fn allow(&self, root: Json<'_>) {
        self.steps.update(|steps| steps + STEPS_PER_BYTE * root.text_len());
        self.matches.update(|matches| matches + root.text_len().div_ceil(2));
    }

    #[inline]
    pub(super) fn spend(&self, steps: usize) -> Result<(), Error> {
        let Some(left) = self.steps.get().checked_sub(steps) else { return Err(TOO_COMPLEX) };
        self.steps.set(left);
        Ok(())
    }

    /// Counts memory that a write keeps until it ends.
    pub(super) fn hold(&self, keys: &dyn Keyspace, bytes: usize) -> Result<(), Error> {
        let (old, new) = (self.held_bytes.get(), self.held_bytes.get().saturating_add(bytes));
        self.held_bytes.set(new);
        if old < SMALL_NEED_BYTES {
            // Later, what is held would be missing from the spare bytes too.
            self.held_bytes_max.set(keys.spare_for(new));
        }
        match self.held_bytes_max.get() {
            spare if new <= spare => Ok(()),
            spare => Err(out_of_memory("writing these values to the matches of the path", spare)),
        }
    }

    /// Whether two values are equal. The order of members does not matter. If `is_strict`, an
    /// integer does not equal a float.
    pub(super) fn equals(&self, a: Json<'_>, b: Json<'_>, is_strict: bool) -> Result<bool, Error> {
        if a.kind() != b.kind() && (is_strict || a.kind().is_container()) {
            return self.spend(1).map(|()| false);
        }
        if !a.kind().is_container() {
            let is_exact = a.kind() == Kind::Integer && b.kind() == Kind::Integer;
            let ordering = self.compare(a, b)?;
            return Ok(ordering == Some(Ordering::Equal) && (!is_exact || a.scalar() == b.scalar()));
        }
        self.spend(2 * LOOKUP_STEPS)?;
        if a.len() != b.len() {
            return Ok(false);
        }
        for (own, next) in a.entries().zip(b.entries()) {
            let other =
                if a.kind() == Kind::Array { Some(next) } else { self.member(b, own.name())? };
            if !other.map_or(Ok(false), |other| self.equals(own.value, other.value, is_strict))? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn compare(&self, a: Json<'_>, b: Json<'_>) -> Result<Option<Ordering>, Error> {
        if a.kind() == b.kind() && matches!(a.kind(), Kind::String | Kind::Boolean | Kind::Null) {
            self.spend(1 + a.scalar().len().min(b.scalar().len()) / COMPARED_BYTES_PER_STEP)?;
            return Ok(Some(a.scalar().cmp(b.scalar())));
        }
        self.spend(1)?;
        Ok(Number::of(a).and_then(|a| a.compare(Number::of(b)?)))
    }

    #[inline]
    fn member<'a>(&self, json: Json<'a>, name: &[u8]) -> Result<Option<Entry<'a>>, Error> {
        if json.kind() != Kind::Object {
            return Ok(None);
        }
        self.spend(LOOKUP_STEPS + name.len() / COMPARED_BYTES_PER_STEP)?;
        Ok(json.member(name))
    }

    fn is_match(&self, text: Json<'_>, pattern: Json<'_>) -> Result<bool, Error> {
        if text.kind() != Kind::String || pattern.kind() != Kind::String {
            return Ok(false);
        }
        let (text, pattern) = (text.scalar(), pattern.scalar());
        let mut patterns = self.patterns.borrow_mut();
        if !patterns.contains_key(pattern) {
            if patterns.len() == PATTERNS_MAX {
                return Err(TOO_MANY_PATTERNS);
            }
            let large = patterns.keys().filter(|text| may_compile_large(text)).count();
            if large * PATTERN_BYTES > self.spare_bytes {
                return Err(out_of_memory("compiling the regular expressions", self.spare_bytes));
            }
            let compiled = Pattern::new(pattern, |steps| self.spend(steps))?;
            patterns.insert(pattern.to_vec(), compiled);
        }
        let Some(compiled) = patterns.get(pattern) else { return Ok(false) };
        self.spend(LOOKUP_STEPS + compiled.steps(text))?;
        Ok(compiled.is_match(text))
    }
}

/// The way from the root to a value. It lives on the stack, so a read allocates nothing for it.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Trail<'a> {
    parent: Option<&'a Trail<'a>>,
    position: u32,
    depth: u32,
}

impl Trail<'_> {
    /// The number of containers around the value.
    pub(super) fn depth(&self) -> usize {
        self.depth as usize
    }

    /// Its position in each of them, the root first.
    pub(super) fn positions(&self) -> Vec<u32> {
        let mut positions = vec![0; self.depth()];
        let upwards = std::iter::successors(Some(self), |trail| trail.parent);
        positions.iter_mut().rev().zip(upwards).for_each(|(at, trail)| *at = trail.position);
        positions
    }
}

/// Receives a match, and returns true to stop the search.
pub(crate) type Visit<'v, 'a> = dyn FnMut(Json<'a>, &Trail<'_>) -> Result<bool, Error> + 'v;

/// The matches of a read. A list of them all could take eight times the text of the document.
pub(super) struct Matches<'a> {
    root: Json<'a>,
    path: &'a [u8],
    budget: &'a Budget,
    kept: Vec<Json<'a>>,
    pub(super) len: usize,
}

impl<'a> Matches<'a> {
    pub(super) fn find(root: Json<'a>, path: &Path<'a>, budget: &'a Budget) -> Result<Self, Error> {
        let (mut kept, mut len) = (Vec::new(), 0);
        path.each(root, budget, &mut |json, _| {
            len += 1;
            kept.extend((budget.kept_matches.get() + len <= KEPT_MATCHES_MAX).then_some(json));
            Ok(false)
        })?;
        budget.kept_matches.update(|count| count + kept.len());
        Ok(Self { root, path: path.text, budget, kept, len })
    }

    /// Visits them in order, until `visit` returns true.
    pub(super) fn each(
        &self,
        mut visit: impl FnMut(Json<'a>) -> Result<bool, Error>,
    ) -> Result<(), Error> {
        if self.kept.len() == self.len {
            return any(self.kept.iter().copied(), visit).map(drop);
        }
        // The search has been paid for, but not what `visit` does.
        let (root, budget, path) = (self.root, self.budget, Path::parse(self.path)?);
        let own_steps = Cell::new(budget.steps.replace(usize::MAX));
        let mut paying = |json, _: &Trail<'_>| {
            budget.steps.swap(&own_steps);
            let is_stopped = visit(json);
            budget.steps.swap(&own_steps);
            is_stopped
        };
        let done = Search { root, budget }.walk(&path.steps, root, &Trail::default(), &mut paying);
        budget.steps.swap(&own_steps);
        done.map(drop)
    }
}

impl Path<'_> {
    /// Visits the matches in order. A value that matches in several ways is visited for each.
    pub(crate) fn each<'a>(
        &self,
        root: Json<'a>,
        budget: &Budget,
        visit: &mut Visit<'_, 'a>,
    ) -> Result<(), Error> {
        let mut counted = |json, trail: &Trail<'_>| {
            let Some(left) = budget.matches.get().checked_sub(1) else {
                return Err(TOO_MANY_MATCHES);
            };
            budget.matches.set(left);
            visit(json, trail)
        };
        Search { root, budget }.walk(&self.steps, root, &Trail::default(), &mut counted).map(drop)
    }

    pub(crate) fn first<'a>(
        &self,
        root: Json<'a>,
        budget: &Budget,
    ) -> Result<Option<Json<'a>>, Error> {
        let mut first = None;
        self.each(root, budget, &mut |json, _| Ok(first.replace(json).is_none()))?;
        Ok(first)
    }

    pub(crate) fn all<'a>(&self, root: Json<'a>, budget: &Budget) -> Result<Vec<Json<'a>>, Error> {
        let mut all = Vec::new();
        self.each(root, budget, &mut |json, _| {
            all.push(json);
            Ok(false)
        })?;
        Ok(all)
    }
}

/// Its methods return true once a visit has stopped the search.
struct Search<'b, 'a> {
    root: Json<'a>,
    budget: &'b Budget,
}

impl<'a> Search<'_, 'a> {
    fn walk(
        &self,
        steps: &[Selector<'_>],
        json: Json<'a>,
        trail: &Trail<'_>,
        visit: &mut Visit<'_, 'a>,
    ) -> Result<bool, Error> {
        self.budget.spend(1)?;
        let Some((step, rest)) = steps.split_first() else { return visit(json, trail) };
        if !json.kind().is_container() {
            return Ok(false);
        }
        if trail.depth == TRAIL_DEPTH_MAX {
            return Err(TOO_DEEP);
        }
        let below = |entry: &Entry<'_>| Trail {
            parent: Some(trail),
            position: entry.position as u32,
            depth: trail.depth + 1,
        };
        let mut enter = |entry: Entry<'a>| self.walk(rest, entry.value, &below(&entry), visit);
        match step {
            Selector::Name(_) | Selector::Index(_) => {
                self.child(step, json)?.map_or(Ok(false), enter)
            }
            Selector::Union(all) => any(all.iter(), |one| {
                self.budget.spend(1)?;
                self.child(one, json)?.map_or(Ok(false), &mut enter)
            }),
            Selector::Slice { .. } if json.kind() != Kind::Array => Ok(false),
            Selector::Slice { start, end, stride } => {
                self.budget.spend(2 * LOOKUP_STEPS)?;
                let len = json.len();
                let range = clamp(*start, len)..clamp(*end, len);
                if *stride == 1 {
                    return any(json.entries_from(range.start).take(range.len()), enter);
                }
                any(range.step_by(*stride).filter_map(|at| json.entry(at)), |entry| {
                    self.budget.spend(LOOKUP_STEPS)?;
                    enter(entry)
                })
            }
            Selector::Wildcard => any(json.entries(), enter),
            Selector::Filter(condition) => any(json.entries(), |entry| {
                Ok(self.holds(condition, entry.value, &below(&entry))? && enter(entry)?)
            }),
            Selector::Descent => Ok(self.walk(rest, json, trail, visit)?
                || any(json.entries(), |one| self.walk(steps, one.value, &below(&one), visit))?),
        }
    }

    #[inline]
    fn child(&self, step: &Selector<'_>, json: Json<'a>) -> Result<Option<Entry<'a>>, Error> {
        match *step {
            Selector::Name(ref name) => self.budget.member(json, name),
            Selector::Index(index) if json.kind() == Kind::Array => {
                self.budget.spend(LOOKUP_STEPS)?;
                Ok(json.entry(if index < 0 { clamp(index, json.len()) } else { index as usize }))
            }
            _ => Ok(None),
        }
    }

    /// A comparison holds if it does for any pair of the values that its terms match.
    fn holds(
        &self,
        condition: &Condition<'_>,
        current: Json<'a>,
        trail: &Trail<'_>,
    ) -> Result<bool, Error> {
        match condition {
            Condition::Any(parts) => any(parts.iter(), |part| self.holds(part, current, trail)),
            Condition::All(parts) => {
                Ok(!any(parts.iter(), |part| Ok(!self.holds(part, current, trail)?))?)
            }
            Condition::Exists(term) => self.values(term, current, trail, &mut |json, _| {
                Ok(!matches!(term, Term::Literal(_))
                    || (json.kind(), json.scalar()) != (Kind::Boolean, b"false"))
            }),
            Condition::Compare(left, operator, right) => {
                let is_found = self.values(left, current, trail, &mut |a, trail| {
                    self.values(right, current, trail, &mut |b, _| self.relates(a, *operator, b))
                })?;
                Ok(is_found != (*operator == Operator::NotEqual))
            }
        }
    }

    fn values(
        &self,
        term: &Term<'_>,
        current: Json<'a>,
        trail: &Trail<'_>,
        visit: &mut dyn FnMut(Json<'_>, &Trail<'_>) -> Result<bool, Error>,
    ) -> Result<bool, Error> {
        let (steps, start) = match term {
            Term::Literal(value) => {
                return self.budget.spend(1).and_then(|()| visit(value.json(), trail));
            }
            Term::Current(steps) => (steps, current),
            Term::Root(steps) => (steps, self.root),
        };
        self.walk(steps, start, trail, &mut |json, trail| visit(json, trail))
    }

    /// The caller negates `!=`, which therefore holds for a term without a value.
    fn relates(&self, a: Json<'_>, operator: Operator, b: Json<'_>) -> Result<bool, Error> {
        let accepts = match operator {
            Operator::Equal | Operator::NotEqual => return self.budget.equals(a, b, false),
            Operator::Matches => return self.budget.is_match(a, b),
            Operator::Less => Ordering::is_lt,
            Operator::LessOrEqual => Ordering::is_le,
            Operator::Greater => Ordering::is_gt,
            Operator::GreaterOrEqual => Ordering::is_ge,
        };
        Ok(self.budget.compare(a, b)?.is_some_and(accepts))
    }
}

#[inline]
fn any<T>(
    items: impl Iterator<Item = T>,
    mut test: impl FnMut(T) -> Result<bool, Error>,
) -> Result<bool, Error> {
    for item in items {
        if test(item)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// A position from 0 to `len`. A negative index counts from the end.
pub(super) fn clamp(index: i64, len: usize) -> usize {
    let distance = index.unsigned_abs() as usize;
    if index < 0 { len.saturating_sub(distance) } else { distance.min(len) }
}
