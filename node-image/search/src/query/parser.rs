//! The grammar of queries: operators, and the clauses on text.
//!
//! ```text
//!   dialect 2   a b | c d   is (a b) | (c d)       -a b  is (-a) b      @f:a b  is (@f:a) b
//!   dialect 1   (a) (b) | (c)  is a (b | c)        -a b  is -(a b)      @f:a b  is @f:(a b)
//! ```
//!
//! In dialect 1, a run of plain terms is one operand. A stop word is no operand at all, so the
//! functions return `None` for it, and for whatever consists only of stop words.

use holdfast_types::Error;

use super::scanner::{Scanner, unescape};
use super::{Clause, Node, Proximity, Query, QueryOptions, STEM_MARK, Scope, VectorClause};
use crate::schema::{FieldKind, Schema, shown};
use crate::text::{self, Pattern};

const QUERY_BYTES_MAX: usize = 4 << 20;
const DEPTH_MAX: usize = 64;

/// One document is compared with all clauses within one step. A list of tags is one clause.
const CLAUSES_MAX: usize = 32_768;
const TAGS_MAX: usize = 1 << 17;
const PATTERNS_MAX: usize = 256;
const PATTERN_BYTES_MAX: usize = 1024;

/// The bytes that parameters may add to a query, counted at each use.
const SUBSTITUTED_BYTES_MAX: usize = 16 << 20;

/// Looking for the synonyms of a term among this many counts as a clause.
const SYNONYMS_PER_CLAUSE: usize = 1024;

pub(super) const NOT_INDEXED_EMPTY: Error =
    Error::new("Use `INDEXEMPTY` in field creation in order to index and query for empty strings");

pub(super) type Parsed = Result<Option<Node>, Error>;

pub(super) struct Parser<'a> {
    pub(super) input: Scanner<'a>,
    pub(super) schema: &'a Schema,
    pub(super) options: &'a QueryOptions,
    /// Whether the dialect is 1.
    pub(super) is_legacy: bool,
    pub(super) vectors: Vec<VectorClause>,
    pub(super) scope: Scope,
    /// Whether the input is inside `@field:(...)`.
    pub(super) is_in_field: bool,
    /// Sorted by name.
    params: Vec<&'a (Vec<u8>, Vec<u8>)>,
    stemmed: Scope,
    unstemmed: Scope,
    depth: usize,
    outer_operands: usize,
    clauses: usize,
    tags: usize,
    patterns: usize,
    terms: usize,
    substituted_bytes: usize,
}

pub(super) fn parse(text: &[u8], schema: &Schema, options: &QueryOptions) -> Result<Query, Error> {
    if text.len() > QUERY_BYTES_MAX {
        return Err(too_complex(QUERY_BYTES_MAX, "bytes"));
    }
    let is_legacy = options.dialect < 2;
    let mut params: Vec<_> = options.params.iter().collect();
    params.sort_by_key(|(name, _)| name);
    let bits = |accepts: &dyn Fn(&str, bool) -> bool| {
        schema.fields.iter().fold(0, |scope, field| match field.kind {
            FieldKind::Text { bit, is_stemmed, .. } if accepts(&field.name, is_stemmed) => {
                scope | bit
            }
            _ => scope,
        })
    };
    let listed = bits(&|name, _| options.in_fields.iter().any(|it| **it == *name));
    let mut parser = Parser {
        input: Scanner::new(text, !is_legacy && !options.is_valkey),
        schema,
        options,
        is_legacy,
        vectors: Vec::new(),
        scope: if options.in_fields.is_empty() { Scope::MAX } else { listed },
        is_in_field: false,
        params,
        stemmed: bits(&|_, is_stemmed| is_stemmed),
        unstemmed: bits(&|_, is_stemmed| !is_stemmed),
        depth: 0,
        outer_operands: 0,
        clauses: 0,
        tags: 0,
        patterns: 0,
        terms: 0,
        substituted_bytes: 0,
    };
    let root = parser.root()?.into();
    let mut in_keys = options.in_keys.clone();
    in_keys.sort();
    let (vectors, in_keys) = (parser.vectors.into(), in_keys.into());
    Ok(Query { root, vectors, term_count: parser.terms, in_keys })
}

pub(super) fn too_complex(limit: usize, what: &str) -> Error {
    Error::text(format!("The query is too complex: the limit is {limit} {what}"))
}

impl<'a> Parser<'a> {
    pub(super) fn node(&mut self, clause: Clause) -> Result<Node, Error> {
        self.count_clause()?;
        Ok(Node { clause, weight: 1.0, scope: self.scope })
    }

    pub(super) fn count_clause(&mut self) -> Result<(), Error> {
        self.clauses += 1;
        if self.clauses > CLAUSES_MAX {
            return Err(too_complex(CLAUSES_MAX, "clauses, with stems, synonyms and stop words"));
        }
        Ok(())
    }

    pub(super) fn count_tag(&mut self) -> Result<(), Error> {
        self.tags += 1;
        if self.tags > TAGS_MAX {
            return Err(too_complex(TAGS_MAX, "tags, or unquoted words in tags"));
        }
        Ok(())
    }

    /// The value of the adjacent `$name`, if there is one.
    pub(super) fn parameter(&mut self) -> Result<Option<&'a [u8]>, Error> {
        let before = self.input;
        if !self.input.eat_adjacent("$") {
            return Ok(None);
        }
        let name = self.input.name().filter(|_| !self.is_legacy);
        let name = unescape(name.ok_or_else(|| before.syntax_error())?);
        let found = self.params.binary_search_by_key(&&name, |(name, _)| name).ok();
        let (_, value) = found
            .and_then(|at| self.params.get(at))
            .ok_or_else(|| Error::text(format!("No such parameter `{}`", shown(&name))))?;
        self.substituted_bytes += value.len();
        if self.substituted_bytes > SUBSTITUTED_BYTES_MAX {
            return Err(too_complex(SUBSTITUTED_BYTES_MAX, "bytes of parameters"));
        }
        Ok(Some(value))
    }

    /// The adjacent parameter, term or number.
    pub(super) fn adjacent_value(&mut self) -> Result<Vec<u8>, Error> {
        match self.parameter()? {
            Some(value) => Ok(value.to_vec()),
            None => self.input.term().map(unescape).ok_or_else(|| self.input.syntax_error()),
        }
    }

    pub(super) fn value(&mut self) -> Result<Vec<u8>, Error> {
        self.input.peek();
        self.adjacent_value()
    }

    /// A value that may be quoted, have stars at its ends or be a wildcard. Returns it folded, as
    /// an error if it is no pattern.
    pub(super) fn pattern(
        &mut self,
        fold: fn(&[u8]) -> Vec<u8>,
    ) -> Result<Result<Pattern, Vec<u8>>, Error> {
        let mut wildcard = None;
        if !self.is_legacy && self.input.rest.starts_with(b"w'") {
            self.input.attempt(|input| {
                wildcard = input.name().and(input.quoted());
                wildcard.is_some()
            });
        }
        let pattern = match wildcard {
            Some(text) if text.starts_with(b"$") => {
                let outer = std::mem::replace(&mut self.input, Scanner::new(text, false));
                let value = self.adjacent_value()?;
                self.input = outer;
                Pattern::Wildcard(fold(&value))
            }
            Some(text) => Pattern::Wildcard(fold(text)),
            None => {
                let before = self.input;
                let has_start = !self.input.eat_adjacent("*");
                if !has_start && self.input.rest.first().is_none_or(|it| b" |)}".contains(it)) {
                    return Err(before.syntax_error());
                }
                let text = match self.input.quoted() {
                    Some(text) => fold(&unescape(text)),
                    None => fold(&self.adjacent_value()?),
                };
                match (has_start, !self.input.eat_adjacent("*")) {
                    (true, true) => return Ok(Err(text)),
                    (true, false) => Pattern::Prefix(text),
                    (false, true) => Pattern::Suffix(text),
                    (false, false) => Pattern::Infix(text),
                }
            }
        };
        self.counted(pattern).map(Ok)
    }

    /// What follows `@field:` for text fields.
    pub(super) fn scoped(&mut self, scope: Scope) -> Parsed {
        let outer = (self.scope, self.is_in_field);
        (self.scope, self.is_in_field) = (self.scope & scope, true);
        let mut operands = Vec::from_iter(self.operand()?);
        while self.is_legacy && self.input.attempt(|it| it.eat("|") && it.peek() != Some(b'@')) {
            operands.extend(self.operand()?);
        }
        let node = self.union(operands);
        (self.scope, self.is_in_field) = outer;
        node
    }

    pub(super) fn counted(&mut self, pattern: Pattern) -> Result<Pattern, Error> {
        self.patterns += 1;
        let len = match &pattern {
            Pattern::Prefix(_) | Pattern::Suffix(_) => 0,
            Pattern::Infix(text) | Pattern::Wildcard(text) => text.len(),
            Pattern::Fuzzy(text, _) => text.len(),
        };
        if len > PATTERN_BYTES_MAX {
            return Err(too_complex(PATTERN_BYTES_MAX, "bytes in a pattern"));
        }
        if self.patterns > PATTERNS_MAX {
            return Err(too_complex(PATTERNS_MAX, "prefixes, suffixes, wildcards and fuzzy terms"));
        }
        Ok(pattern)
    }

    fn root(&mut self) -> Result<Node, Error> {
        let is_all = |it: &mut Scanner<'_>| it.eat("*") && matches!(it.peek(), None | Some(b'='));
        let mut operands = if self.input.attempt(is_all) {
            vec![self.node(Clause::All)?]
        } else if self.input.peek().is_none() {
            Vec::new()
        } else {
            Vec::from_iter(self.expression(b"")?)
        };
        let is_knn = |it: &mut Scanner<'_>| it.eat("=>") && it.eat("[");
        let is_filter = self.outer_operands <= 1 || self.options.is_valkey;
        if !self.is_legacy && is_filter && self.input.attempt(is_knn) {
            self.knn()?;
        }
        if self.input.peek().is_some() {
            return Err(self.input.syntax_error());
        }
        let filters = self.legacy_filters()?;
        if !operands.is_empty() && !filters.is_empty() {
            operands.retain(|node| node.clause != Clause::All);
            operands.extend(filters);
        }
        match self.intersection(operands)? {
            Some(node) => Ok(node),
            None => self.node(Clause::Nothing),
        }
    }

    /// Operands and operators, up to the end, a closing parenthesis, an arrow or one of `stops`.
    fn expression(&mut self, stops: &[u8]) -> Parsed {
        let (mut outer, mut inner) = (Vec::new(), Vec::new());
        loop {
            self.outer_operands += usize::from(self.depth == 0);
            inner.extend(self.operand()?);
            let is_union = self.input.eat("|");
            let is_end = |byte| b")=".contains(&byte) || stops.contains(&byte);
            let is_last = !is_union && self.input.peek().is_none_or(is_end);
            if is_last || is_union != self.is_legacy {
                let inner = std::mem::take(&mut inner);
                let node =
                    if self.is_legacy { self.union(inner) } else { self.intersection(inner) };
                outer.extend(node?);
            }
            if is_last {
                return if self.is_legacy { self.intersection(outer) } else { self.union(outer) };
            }
        }
    }

    fn union(&mut self, mut operands: Vec<Node>) -> Parsed {
        if operands.len() < 2 {
            Ok(operands.pop())
        } else {
            self.node(Clause::Or(operands)).map(Some)
        }
    }

    fn intersection(&mut self, mut operands: Vec<Node>) -> Parsed {
        if operands.len() < 2 {
            return Ok(operands.pop());
        }
        let proximity =
            Proximity { slop: self.options.slop, is_in_order: self.options.is_in_order };
        self.node(Clause::And(operands, proximity)).map(Some)
    }

    /// An operand with its attributes.
    fn operand(&mut self) -> Parsed {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(too_complex(DEPTH_MAX, "levels of nesting"));
        }
        let mut node = self.bare_operand()?;
        while self.input.attempt(|it| it.eat("=>") && it.eat("{")) {
            let mut unused = self.node(Clause::Nothing)?;
            self.attributes(node.as_mut().unwrap_or(&mut unused))?;
        }
        self.depth -= 1;
        Ok(node)
    }

    fn bare_operand(&mut self) -> Parsed {
        match self.input.peek() {
            Some(b'(') => {
                self.input.expect("(")?;
                let may_be_all = !self.is_legacy && !self.is_in_field;
                if may_be_all && self.input.attempt(|it| it.eat("*") && it.eat(")")) {
                    return self.node(Clause::All).map(Some);
                }
                let node = self.expression(b"")?;
                self.input.expect(")").map(|()| node)
            }
            Some(b'-') if self.input.number_len() == 0 => self.unary("-", b"-~\"", Clause::Not),
            Some(b'~') => self.unary("~", b"~", Clause::Optional),
            Some(b'@') => self.field_clause(),
            Some(b'%') => self.fuzzy().map(Some),
            Some(b'"' | b'\'') => self.phrase().map(Some),
            _ if !self.is_legacy
                && self.input.attempt(|it| it.eat_keyword("ismissing") && it.eat("(")) =>
            {
                self.missing().map(Some)
            }
            _ => self.terms(),
        }
    }

    fn unary(&mut self, sign: &str, stops: &[u8], clause: fn(Box<Node>) -> Clause) -> Parsed {
        self.input.expect(sign)?;
        let operand = if self.is_legacy { self.expression(stops)? } else { self.operand()? };
        operand.map(|operand| self.node(clause(operand.into()))).transpose()
    }

    fn fuzzy(&mut self) -> Result<Node, Error> {
        let distance = (0..3).take_while(|_| self.input.eat("%")).count();
        let term = text::fold(&self.value()?);
        (0..distance).try_for_each(|_| self.input.expect("%"))?;
        let pattern = self.counted(Pattern::Fuzzy(term, distance))?;
        self.node(Clause::Pattern(pattern))
    }

    fn phrase(&mut self) -> Result<Node, Error> {
        let before = self.input;
        let text = self.input.quoted().ok_or_else(|| before.syntax_error())?;
        if self.input.rest.starts_with(b"*") {
            self.input = before;
            return self.terms()?.ok_or_else(|| before.syntax_error());
        }
        if text.is_empty() {
            return self.empty();
        }
        let mut terms = Vec::new();
        for (_, term) in text::tokens(text) {
            if self.is_stopped(&term) {
                self.count_clause()?;
            } else {
                terms.push(self.term(term.as_bytes().into(), false)?);
            }
        }
        self.node(if terms.is_empty() {
            Clause::Nothing
        } else {
            Clause::And(terms, Proximity::PHRASE)
        })
    }

    fn empty(&mut self) -> Result<Node, Error> {
        let allows = self.schema.fields.iter().any(|field| match field.kind {
            FieldKind::Text { bit, .. } => self.scope & bit != 0 && field.indexes_empty,
            _ => false,
        });
        if allows || !self.is_in_field {
            self.term(Vec::new(), false)
        } else {
            Err(NOT_INDEXED_EMPTY)
        }
    }

    /// A pattern or a term. In dialect 1, also the terms that follow a term.
    fn terms(&mut self) -> Parsed {
        let mut operands = Vec::new();
        loop {
            let is_parameter = self.input.rest.starts_with(b"$");
            let term = match self.pattern(|text| text::fold(text).into_bytes())? {
                Ok(pattern) => return self.node(Clause::Pattern(pattern)).map(Some),
                Err(term) => text::fold(&term),
            };
            if term.is_empty() {
                operands.push(self.empty()?);
            } else if is_parameter || !self.is_stopped(&term) {
                operands.push(self.expanded(term)?);
            } else {
                self.count_clause()?;
            }
            self.input.peek();
            let mut ahead = self.input;
            if !self.is_legacy || ahead.term().is_none() || ahead.eat_adjacent("*") {
                return self.intersection(operands);
            }
        }
    }

    fn is_stopped(&self, term: &str) -> bool {
        !self.options.keeps_stop_words && self.schema.is_stopped(term)
    }

    fn term(&mut self, text: Vec<u8>, is_expanded: bool) -> Result<Node, Error> {
        self.terms += 1;
        self.node(Clause::Term { text, number: self.terms - 1, is_expanded })
    }

    /// A term, the terms that share its stem, and its synonyms.
    fn expanded(&mut self, term: String) -> Result<Node, Error> {
        let mut forms = vec![self.term(term.clone().into_bytes(), false)?];
        if !self.options.is_verbatim && self.scope & self.stemmed != 0 {
            let stem = self.options.language.unwrap_or(self.schema.language).stem(&term);
            let marked = [&[STEM_MARK], stem.as_ref().unwrap_or(&term).as_bytes()].concat();
            forms.push(self.term(marked, true)?);
            if let Some(stem) = stem {
                let node = self.term(stem.into_bytes(), true)?;
                forms.push(Node { scope: self.scope & !self.unstemmed, ..node });
            }
        }
        for synonym in self.synonyms(&term) {
            forms.push(self.term(synonym.into_bytes(), true)?);
        }
        self.union(forms)?.ok_or_else(|| self.input.syntax_error())
    }

    fn synonyms(&mut self, term: &str) -> Vec<String> {
        let pairs = self.options.synonyms.as_deref().filter(|_| !self.options.is_verbatim);
        let pairs = pairs.unwrap_or_default().as_chunks::<2>().0;
        self.clauses += pairs.len() / SYNONYMS_PER_CLAUSE;
        let is_own = |other: &[u8]| {
            if other.is_ascii() {
                other.eq_ignore_ascii_case(term.as_bytes())
            } else {
                !term.is_ascii() && text::fold(other) == term
            }
        };
        let mut groups: Vec<_> =
            pairs.iter().filter(|[_, it]| is_own(it)).map(|[it, _]| it).collect();
        groups.sort();
        let others =
            pairs.iter().filter(|[group, it]| groups.binary_search(&group).is_ok() && !is_own(it));
        let mut others: Vec<_> = others.map(|[_, term]| text::fold(term)).collect();
        others.sort();
        others.dedup();
        others
    }
}
