//! The clauses that name a field: tags, ranges, circles, shapes and `ismissing`.

use std::ops::Bound::{self, Excluded, Included};

use holdfast_store::geo::Point;
use holdfast_types::Error;

use super::parser::{NOT_INDEXED_EMPTY, Parsed, Parser};
use super::scanner::{Scanner, is, unescape};
use super::{Clause, Node};
use crate::schema::{Field, FieldKind, shown};
use crate::shape::{self, Relation};
use crate::text::{self, Pattern};

const UNITS: [(&str, f64); 4] = [("m", 1.0), ("km", 1000.0), ("mi", 1609.34), ("ft", 0.3048)];

/// A field that a query names, if the schema has it.
pub(super) struct Mention<'a> {
    found: Option<(usize, &'a Field)>,
    /// The input before the name.
    before: Scanner<'a>,
}

impl<'a> Mention<'a> {
    /// The field, which must be of this kind.
    pub(super) fn of(&self, kind: &str) -> Result<(usize, &'a Field), Error> {
        let (position, field) = self.found.ok_or_else(|| self.before.error("Unknown field"))?;
        if field.kind.name() != kind {
            return Err(self.before.error(&format!("Expected a {kind} field")));
        }
        Ok((position, field))
    }
}

impl<'a> Parser<'a> {
    /// Reads `@name`.
    pub(super) fn mention(&mut self) -> Result<Mention<'a>, Error> {
        self.input.peek();
        let before = self.input;
        self.input.expect("@")?;
        self.named(before)
    }

    /// What starts with `@`.
    pub(super) fn field_clause(&mut self) -> Parsed {
        if self.is_in_field && !self.is_legacy {
            return Err(self.input.syntax_error());
        }
        let mut mention = self.mention()?;
        let operators = ["==", "!=", "<=", ">=", "<", ">"];
        if let Some(operator) = operators.into_iter().find(|it| self.input.eat_after_spaces(it)) {
            return self.comparison(&mention, operator).map(Some);
        }
        if self.input.attempt(|it| it.eat(":") && it.eat("{")) {
            return self.tags(&mention).map(Some);
        }
        if self.input.attempt(|it| it.eat(":") && it.eat("[")) {
            let clause = self.bracketed(&mention)?;
            self.input.expect("]")?;
            return self.node(clause).map(Some);
        }
        let (mut scope, mut mistake) = (0, None);
        loop {
            match self.field_of(&mention, "TEXT") {
                Ok(Some((_, Field { kind: FieldKind::Text { bit, .. }, .. }))) => scope |= bit,
                Ok(_) => {}
                Err(error) => mistake = mistake.or(Some(error)),
            }
            if !self.input.eat("|") {
                self.input.expect(":").map_err(|error| mistake.take().unwrap_or(error))?;
                // A syntax error in the operand comes first, as in Redis.
                let node = self.scoped(scope);
                return match (mistake, node) {
                    (Some(error), Ok(_)) => Err(error),
                    (Some(error), Err(other)) if other == NOT_INDEXED_EMPTY => Err(error),
                    (_, node) => node,
                };
            }
            self.count_clause()?;
            self.input.eat("@");
            mention = self.named(self.input)?;
        }
    }

    /// What follows `ismissing(`.
    pub(super) fn missing(&mut self) -> Result<Node, Error> {
        let Mention { found, before } = self.mention()?;
        let (position, field) = found.ok_or_else(|| before.error("Unknown field"))?;
        self.input.expect(")")?;
        if !field.indexes_missing {
            return Err(Error::text(format!(
                "'ismissing' requires field '{}' to be defined with 'INDEXMISSING'",
                field.name
            )));
        }
        self.node(Clause::Missing(position))
    }

    /// The arguments FILTER and GEOFILTER.
    pub(super) fn legacy_filters(&mut self) -> Result<Vec<Node>, Error> {
        let (schema, is_legacy) = (self.schema, self.is_legacy);
        let position = |name: &[u8], kind: &str| match schema.field(name) {
            Some(field) if field.kind.name() == kind => Ok(schema.position(name)),
            _ if is_legacy => Ok(None),
            _ => Err(Error::text(format!("Unknown {kind} field '{}'", shown(name)))),
        };
        let mut nodes = Vec::new();
        for [name, min, max] in &self.options.numeric_filters {
            let range = (bound(min, "lower")?, bound(max, "upper")?);
            let field = position(name, "NUMERIC")?;
            nodes.push(self.node(field.map_or(Clause::Nothing, |it| Clause::Range(it, range)))?);
        }
        for [name, rest @ ..] in &self.options.geo_filters {
            nodes.push(self.node(circle(position(name, "GEO")?, rest)?)?);
        }
        Ok(nodes)
    }

    fn named(&mut self, before: Scanner<'a>) -> Result<Mention<'a>, Error> {
        let name = self.input.name().ok_or_else(|| before.syntax_error())?;
        let position = self.schema.position(unescape(name));
        let found = position.and_then(|at| Some((at, self.schema.fields.get(at)?)));
        Ok(Mention { found, before })
    }

    /// In dialect 1, an unknown field matches nothing.
    fn field_of(
        &self,
        mention: &Mention<'a>,
        kind: &str,
    ) -> Result<Option<(usize, &'a Field)>, Error> {
        if self.is_legacy { Ok(mention.of(kind).ok()) } else { mention.of(kind).map(Some) }
    }

    /// What follows `@field:{`.
    fn tags(&mut self, mention: &Mention<'a>) -> Result<Node, Error> {
        let found = self.field_of(mention, "TAG")?;
        let fold = match found.map(|(_, field)| &field.kind) {
            Some(FieldKind::Tag { is_case_sensitive: true, .. }) => <[u8]>::to_vec,
            _ => text::fold_bytes,
        };
        let (mut tags, mut patterns) = (Vec::new(), Vec::new());
        loop {
            self.count_tag()?;
            match self.tag(fold)? {
                Err(tag) if tag.is_empty() && self.options.is_valkey => {}
                Ok(pattern) => patterns.push(pattern),
                Err(mut tag) => {
                    while let Some(term) = self.input.peek().and_then(|_| self.input.term()) {
                        self.count_tag()?;
                        tag.push(b' ');
                        tag.extend(fold(&unescape(term)));
                    }
                    if tag.is_empty() && found.is_some_and(|(_, field)| !field.indexes_empty) {
                        return Err(NOT_INDEXED_EMPTY);
                    }
                    tags.push(tag);
                }
            }
            if !self.input.eat("|") {
                break;
            }
        }
        self.input.expect("}")?;
        tags.sort();
        tags.dedup();
        let clause =
            found.map_or(Clause::Nothing, |(field, _)| Clause::Tags { field, tags, patterns });
        let weight = if self.options.has_unscored_tags { 0.0 } else { 1.0 };
        Ok(Node { weight, ..self.node(clause)? })
    }

    /// See [`Parser::pattern`]. In valkey-search, only a final star is special.
    fn tag(&mut self, fold: fn(&[u8]) -> Vec<u8>) -> Result<Result<Pattern, Vec<u8>>, Error> {
        if !self.options.is_valkey {
            self.input.peek();
            return self.pattern(fold);
        }
        let text = self.input.literal_tag();
        let backslashes = |text: &[u8]| text.iter().rev().take_while(|it| **it == b'\\').count();
        match text.strip_suffix(b"*").filter(|start| backslashes(start).is_multiple_of(2)) {
            Some(start) => self.counted(Pattern::Prefix(fold(&unescape(start)))).map(Ok),
            None => Ok(Err(fold(&unescape(text)))),
        }
    }

    fn comparison(&mut self, mention: &Mention<'a>, operator: &str) -> Result<Node, Error> {
        let (field, _) = mention.of("NUMERIC")?;
        let before = self.input;
        let Included(number) = bound(&self.limit()?, "lower")? else {
            return Err(before.syntax_error());
        };
        let (lowest, highest) = (Included(f64::NEG_INFINITY), Included(f64::INFINITY));
        let range = match operator {
            "<" => (lowest, Excluded(number)),
            "<=" => (lowest, Included(number)),
            ">" => (Excluded(number), highest),
            ">=" => (Included(number), highest),
            _ => (Included(number), Included(number)),
        };
        let node = self.node(Clause::Range(field, range))?;
        if operator == "!=" { self.node(Clause::Not(node.into())) } else { Ok(node) }
    }

    /// What is between `@field:[` and `]`.
    fn bracketed(&mut self, mention: &Mention<'a>) -> Result<Clause, Error> {
        if !self.is_legacy && self.input.eat_keyword("VECTOR_RANGE") {
            return self.vector_range(mention);
        }
        self.input.peek();
        let mut ahead = self.input;
        if let Some(relation) = ahead.name().and_then(Relation::parse) {
            self.input = ahead;
            let (field, _) = mention.of("GEOSHAPE")?;
            let shape = shape::parse(&self.value()?).map_err(Error::text)?;
            return Ok(Clause::Shape(field, relation, shape));
        }
        let mut values = vec![self.limit()?];
        while values.len() < 3 && self.input.peek() != Some(b']') {
            values.push(self.limit()?);
        }
        if values.len() == 3 {
            values.push(self.value()?);
        }
        let (min, max) = match values.as_slice() {
            [only] if !only.starts_with(b"(") => (only, only),
            [min, max] => (min, max),
            values => {
                let values = values.try_into().map_err(|_| self.input.syntax_error())?;
                return circle(self.field_of(mention, "GEO")?.map(|(field, _)| field), values);
            }
        };
        let range = (bound(min, "lower")?, bound(max, "upper")?);
        let found = self.field_of(mention, "NUMERIC")?;
        Ok(found.map_or(Clause::Nothing, |(field, _)| Clause::Range(field, range)))
    }

    /// The text of a number, which may be a parameter, with its sign and its parenthesis.
    pub(super) fn limit(&mut self) -> Result<Vec<u8>, Error> {
        self.input.rest = self.input.rest.trim_ascii_start();
        let mut text = Vec::new();
        self.input.eat_adjacent(",");
        if self.input.eat_after_spaces("(") {
            text.push(b'(');
        }
        let is_negated = self.input.eat_after_spaces("-");
        self.input.eat_adjacent("+");
        let before = self.input;
        let value = self.adjacent_value()?;
        if !before.rest.starts_with(b"$") && text::number(&value).is_none() {
            return Err(before.syntax_error());
        }
        match value.as_slice() {
            [b'-', digits @ ..] if is_negated => text.extend(digits),
            [b'+', digits @ ..] | digits if is_negated => text.extend([b"-", digits].concat()),
            _ => text.extend(value),
        }
        Ok(text)
    }
}

fn bound(text: &[u8], end: &str) -> Result<Bound<f64>, Error> {
    let bound = match text {
        [b'(', number @ ..] => text::number(number).map(Excluded),
        number => text::number(number).map(Included),
    };
    bound.ok_or_else(|| Error::text(format!("Bad {end} range: {}", shown(text))))
}

fn circle(field: Option<usize>, [x, y, radius, unit]: &[Vec<u8>; 4]) -> Result<Clause, Error> {
    let centre = text::number(x).zip(text::number(y)).and_then(|(x, y)| Point::new(x, y));
    let centre = centre.ok_or(Error::new("Invalid GeoFilter lat/lon"))?;
    let radius = text::number(radius).filter(|radius| *radius > 0.0);
    let radius = radius.ok_or(Error::new("Invalid GeoFilter radius"))?;
    let unit = UNITS.into_iter().find(|(name, _)| is(unit, name));
    let unit = unit.ok_or(Error::new("Invalid GeoFilter unit"))?;
    Ok(field.map_or(Clause::Nothing, |field| Clause::Circle { field, centre, radius, unit }))
}
