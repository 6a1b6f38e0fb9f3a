//! A parsed query: a tree of clauses, with its parameters, stems and synonyms resolved.

mod attributes;
mod explain;
mod fields;
mod parser;
mod scanner;
#[cfg(test)]
mod tests;

use std::ops::Bound;
use std::sync::Arc;

use holdfast_store::geo::Point;
use holdfast_types::Error;

use crate::catalog::Arguments;
use crate::rows::Name;
use crate::schema::Schema;
use crate::shape::Relation;
use crate::text::{self, Language, Pattern};

/// The text fields that a clause applies to, one bit each.
pub(crate) type Scope = u128;

/// Precedes a stem in the dictionary. It is in no UTF-8 text, and sorts after all of them.
pub(crate) const STEM_MARK: u8 = 0xff;

/// What a command adds to the text of its query.
#[derive(Debug, Clone, Default)]
pub(crate) struct QueryOptions {
    /// 0 means 1.
    pub(crate) dialect: u32,
    /// Where valkey-search reads a query differently, that applies.
    pub(crate) is_valkey: bool,
    pub(crate) params: Vec<(Vec<u8>, Vec<u8>)>,
    pub(crate) is_verbatim: bool,
    pub(crate) keeps_stop_words: bool,
    /// Instead of the index's.
    pub(crate) language: Option<Language>,
    pub(crate) slop: Option<u32>,
    pub(crate) is_in_order: bool,
    /// Empty for all.
    pub(crate) in_fields: Vec<Name>,
    /// Empty for all.
    pub(crate) in_keys: Vec<Vec<u8>>,
    /// The arguments of each FILTER: field, minimum and maximum.
    pub(crate) numeric_filters: Vec<[Vec<u8>; 3]>,
    /// The arguments of each GEOFILTER: field, longitude, latitude, radius and unit.
    pub(crate) geo_filters: Vec<[Vec<u8>; 5]>,
    /// Pairs of a group and a term.
    pub(crate) synonyms: Option<Arguments>,
    /// A tag without a `$weight` adds nothing to the score, as in FT.HYBRID.
    pub(crate) has_unscored_tags: bool,
}

/// A query for one schema. A clone is cheap.
#[derive(Debug, Clone)]
pub(crate) struct Query {
    /// With a KNN clause, its filter.
    pub(crate) root: Arc<Node>,
    /// The vector ranges, and then the KNN clause.
    pub(crate) vectors: Arc<[VectorClause]>,
    /// The number of [`Clause::Term`]s.
    pub(crate) term_count: usize,
    /// Sorted. Empty for all.
    pub(crate) in_keys: Arc<[Vec<u8>]>,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Node {
    pub(crate) clause: Clause,
    pub(crate) weight: f64,
    pub(crate) scope: Scope,
}

/// A field is given by its position in the schema.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Clause {
    Nothing,
    All,
    Term {
        /// Folded, or [`STEM_MARK`] and a stem.
        text: Vec<u8>,
        /// Counts the query's terms from 0.
        number: usize,
        is_expanded: bool,
    },
    Pattern(Pattern),
    And(Vec<Node>, Proximity),
    Or(Vec<Node>),
    Not(Box<Node>),
    /// Matches every document, and adds to the score of some.
    Optional(Box<Node>),
    Tags {
        field: usize,
        /// Sorted.
        tags: Vec<Vec<u8>>,
        patterns: Vec<Pattern>,
    },
    Range(usize, (Bound<f64>, Bound<f64>)),
    Circle {
        field: usize,
        centre: Point,
        radius: f64,
        /// Its name, and its length in metres.
        unit: (&'static str, f64),
    },
    Shape(usize, Relation, Vec<f64>),
    Missing(usize),
    /// A position in [`Query::vectors`].
    Near(usize),
}

/// How close the terms of an intersection must be.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Proximity {
    /// The most other terms between them, in total.
    pub(crate) slop: Option<u32>,
    pub(crate) is_in_order: bool,
}

impl Proximity {
    pub(crate) const PHRASE: Self = Self { slop: Some(0), is_in_order: true };
}

/// KNN or VECTOR_RANGE.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct VectorClause {
    pub(crate) field: usize,
    pub(crate) blob: Vec<u8>,
    pub(crate) reach: Reach,
    /// What its distance is called in a row.
    pub(crate) name: Option<Name>,
    pub(crate) ef: usize,
    pub(crate) epsilon: f64,
    /// HYBRID_POLICY ADHOC_BF.
    pub(crate) is_exact: bool,
    /// For FT.EXPLAIN: the name of the blob's parameter, and the options as they were given.
    parameter: String,
    options: Vec<(String, String)>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Reach {
    Nearest(usize),
    Radius(f64),
}

impl Query {
    pub(crate) fn parse(
        text: &[u8],
        schema: &Schema,
        options: &QueryOptions,
    ) -> Result<Self, Error> {
        parser::parse(text, schema, options)
    }

    /// The `k` of its KNN clause, and the name of that distance.
    pub(crate) fn knn(&self) -> Option<(usize, Name)> {
        let clause = self.vectors.last()?;
        let Reach::Nearest(k) = clause.reach else { return None };
        Some((k, clause.name.clone()?))
    }

    pub(crate) fn distance_names(&self) -> Vec<Name> {
        self.vectors.iter().filter_map(|clause| clause.name.clone()).collect()
    }

    /// The reply of FT.EXPLAIN.
    pub(crate) fn explain(&self, schema: &Schema) -> String {
        explain::explain(self, schema)
    }

    /// The folded terms that its text has, in order.
    pub(crate) fn terms(&self) -> Vec<String> {
        let mut terms = Vec::new();
        self.root.visit(&mut |node| {
            if let Clause::Term { text, is_expanded: false, .. } = &node.clause {
                terms.push(text::fold(text));
            }
            true
        });
        terms
    }
}

impl Node {
    /// Visits it, and its descendants for as long as `visit` returns true.
    pub(crate) fn visit<'a>(&'a self, visit: &mut dyn FnMut(&'a Self) -> bool) {
        if visit(self) {
            self.children().iter().for_each(|child| child.visit(visit));
        }
    }

    pub(crate) fn children(&self) -> &[Self] {
        match &self.clause {
            Clause::And(children, _) | Clause::Or(children) => children,
            Clause::Not(child) | Clause::Optional(child) => std::slice::from_ref(child),
            _ => &[],
        }
    }
}
