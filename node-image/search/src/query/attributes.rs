//! Vector clauses with their options, and the attributes in `=>{$name: value}`.

use holdfast_types::Error;

use super::fields::Mention;
use super::parser::{Parser, too_complex};
use super::scanner::is;
use super::{Clause, Node, Reach, VectorClause};
use crate::rows::Name;
use crate::schema::{Algorithm, FieldKind, shown};
use crate::text;

const VECTOR_CLAUSES_MAX: usize = 64;

impl<'a> Parser<'a> {
    /// What follows `=>[`.
    pub(super) fn knn(&mut self) -> Result<(), Error> {
        if !self.input.eat_keyword("KNN") {
            return Err(self.input.syntax_error());
        }
        let before = self.input;
        let k = text::count(&self.value()?).ok_or_else(|| before.syntax_error())?;
        let mention = self.mention()?;
        let position = self.vector(&mention, Reach::Nearest(k))?;
        while !self.input.eat("]") {
            let name = self.input.name().ok_or_else(|| self.input.syntax_error())?;
            let value = self.value()?;
            self.set_option(position, name, &value)?;
        }
        if self.input.attempt(|it| it.eat("=>") && it.eat("{")) {
            let mut node = self.node(Clause::Near(position))?;
            self.attributes(&mut node)?;
        }
        if self.vectors.get(position).is_some_and(|clause| clause.name.is_none()) {
            let name = format!("__{}_score", mention.of("VECTOR")?.1.name);
            self.set_option(position, b"AS", name.as_bytes())?;
        }
        Ok(())
    }

    /// What follows `@field:[VECTOR_RANGE`.
    pub(super) fn vector_range(&mut self, mention: &Mention<'a>) -> Result<Clause, Error> {
        let given = self.limit()?;
        let radius = text::number(&given).filter(|radius| *radius >= 0.0).ok_or_else(|| {
            Error::text(format!(
                "Error parsing vector similarity query: negative radius ({}) given in a range \
                 query",
                shown(&given)
            ))
        })?;
        self.vector(mention, Reach::Radius(radius)).map(Clause::Near)
    }

    /// What follows `=>{`.
    pub(super) fn attributes(&mut self, node: &mut Node) -> Result<(), Error> {
        while !self.input.eat("}") {
            self.input.expect("$")?;
            let name = self.input.name().ok_or_else(|| self.input.syntax_error())?;
            self.input.expect(":")?;
            self.input.rest = self.input.rest.trim_ascii_start();
            let value = self.adjacent_value()?;
            self.set_attribute(node, name, &value)?;
            if !self.input.eat(";") {
                return self.input.expect("}");
            }
        }
        Ok(())
    }

    fn set_attribute(&mut self, node: &mut Node, name: &[u8], value: &[u8]) -> Result<(), Error> {
        let invalid = || invalid_value(name, value);
        let flag = || match value.to_ascii_lowercase().as_slice() {
            b"true" | b"1" => Ok(true),
            b"false" | b"0" => Ok(false),
            _ => Err(invalid()),
        };
        let mut unused = super::Proximity::default();
        let proximity = if let Clause::And(_, it) = &mut node.clause { it } else { &mut unused };
        match name.to_ascii_lowercase().as_slice() {
            b"weight" => {
                let weight = text::number(value).filter(|it| it.is_finite() && *it >= 0.0);
                node.weight = weight.ok_or_else(invalid)?;
            }
            b"slop" if value == b"-1" => proximity.slop = None,
            b"slop" => {
                let slop = text::count(value).ok_or_else(invalid)?;
                proximity.slop = Some(slop.try_into().unwrap_or(u32::MAX));
            }
            b"inorder" => proximity.is_in_order = flag()?,
            b"phonetic" if flag()? => return Err(Error::new("$phonetic is not supported")),
            b"phonetic" => {}
            _ => match node.clause {
                Clause::Near(position) => self.set_option(position, name, value)?,
                _ => return Err(Error::text(format!("Invalid attribute {}", shown(name)))),
            },
        }
        Ok(())
    }

    /// Reads the parameter with the blob, and returns the position of the new clause.
    fn vector(&mut self, mention: &Mention<'a>, reach: Reach) -> Result<usize, Error> {
        let (field, definition) = mention.of("VECTOR")?;
        self.input.peek();
        let mut before = self.input;
        let (Some(blob), FieldKind::Vector(options)) = (self.parameter()?, &definition.kind) else {
            return Err(before.syntax_error());
        };
        if blob.len() != options.blob_bytes() {
            return Err(Error::text(format!(
                "Error parsing vector similarity query: query vector blob size ({}) does not \
                 match index's expected size ({}).",
                blob.len(),
                options.blob_bytes()
            )));
        }
        if self.vectors.len() == VECTOR_CLAUSES_MAX {
            return Err(too_complex(VECTOR_CLAUSES_MAX, "vector clauses"));
        }
        before.eat("$");
        self.vectors.push(VectorClause {
            field,
            blob: blob.to_vec(),
            reach,
            name: None,
            ef: options.ef_runtime,
            epsilon: options.epsilon,
            is_exact: false,
            parameter: shown(before.name().unwrap_or_default()),
            options: Vec::new(),
        });
        Ok(self.vectors.len() - 1)
    }

    fn set_option(&mut self, position: usize, name: &[u8], value: &[u8]) -> Result<(), Error> {
        if is(name, "AS") || is(name, "YIELD_DISTANCE_AS") {
            return self.set_name(position, String::from_utf8_lossy(value).into());
        }
        let Some(clause) = self.vectors.get_mut(position) else { return Ok(()) };
        let algorithm = match self.schema.fields.get(clause.field).map(|field| &field.kind) {
            Some(FieldKind::Vector(options)) => options.algorithm,
            _ => Algorithm::Flat,
        };
        let refused = |reason: &str| {
            let name = shown(name);
            Error::text(format!("Error parsing vector similarity parameters: {reason} `{name}`"))
        };
        if clause.options.iter().any(|(known, _)| is(name, known)) {
            return Err(refused("Duplicate parameter"));
        }
        let invalid = || invalid_value(name, value);
        let count = || text::count(value).filter(|count| *count > 0).ok_or_else(invalid);
        let positive = || text::number(value).filter(|it| *it > 0.0).ok_or_else(invalid);
        let one_of = |all: &[&str]| all.iter().position(|it| is(value, it)).ok_or_else(invalid);
        let is_knn = matches!(clause.reach, Reach::Nearest(_));
        match (name.to_ascii_uppercase().as_slice(), algorithm) {
            (b"EF_RUNTIME", Algorithm::Hnsw) | (b"SEARCH_WINDOW_SIZE", Algorithm::Vamana) => {
                clause.ef = count()?;
            }
            (b"EPSILON", Algorithm::Hnsw | Algorithm::Vamana) if !is_knn => {
                clause.epsilon = positive()?;
            }
            (b"HYBRID_POLICY", _) if is_knn => {
                clause.is_exact = one_of(&["ADHOC_BF", "BATCHES"])? == 0;
            }
            // These tune how Redis searches, and allow it to return less than we do.
            (b"EF_RUNTIME", _) if self.options.is_valkey => _ = count()?,
            (b"BATCH_SIZE", _) if is_knn => _ = count()?,
            (b"SHARD_K_RATIO", _) if is_knn && positive()? > 1.0 => return Err(invalid()),
            (b"SHARD_K_RATIO", _) if is_knn => {}
            (b"SEARCH_BUFFER_CAPACITY", Algorithm::Vamana) => _ = count()?,
            (b"USE_SEARCH_HISTORY", Algorithm::Vamana) => _ = one_of(&["ON", "OFF", "AUTO"])?,
            _ => return Err(refused("Invalid option")),
        }
        clause.options.push((shown(name), shown(value)));
        Ok(())
    }

    fn set_name(&mut self, position: usize, name: Name) -> Result<(), Error> {
        let shown = shown(name.as_bytes());
        if self.schema.position(&*name).is_some() {
            return Err(Error::text(format!("Property `{shown}` already exists in schema")));
        }
        if self.vectors.iter().any(|clause| clause.name.as_ref() == Some(&name)) {
            return Err(Error::text(format!("Property `{shown}` specified more than once")));
        }
        match self.vectors.get_mut(position).and_then(|clause| clause.name.replace(name)) {
            Some(_) => Err(Error::text(format!("Distance field was specified twice: {shown}"))),
            None => Ok(()),
        }
    }
}

fn invalid_value(name: &[u8], value: &[u8]) -> Error {
    Error::text(format!("Invalid value ({}) for `{}`", shown(value), shown(name)))
}
