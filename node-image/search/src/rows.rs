//! What a shard answers to a task: rows of named values.

use std::sync::Arc;

/// The name of a value in a row. Rows share their names.
pub(crate) type Name = Arc<str>;

/// A value of a document, or the result of an expression.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) enum Value {
    #[default]
    Null,
    Number(f64),
    Text(Box<[u8]>),
    List(Vec<Value>),
    Map(Vec<(Name, Value)>),
}

/// One document, or one item of another task.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Row {
    pub(crate) key: Box<[u8]>,
    pub(crate) score: f64,
    /// The distance from the vector of a KNN query, or else of its first vector range.
    pub(crate) distance: Option<f64>,
    /// What [`crate::task::Ranking::Field`] sorts by, normalised unless the field is `UNF`.
    pub(crate) sort_key: Value,
    /// A field that the document lacks is left out.
    pub(crate) fields: Vec<(Name, Value)>,
}

/// The answer to one task, for some slots.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Rows {
    /// The number of matches, including those beyond the limit.
    pub(crate) total: u64,
    pub(crate) rows: Vec<Row>,
}
