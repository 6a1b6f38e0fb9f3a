//! What a command asks of each shard's index.

use std::sync::Arc;

use crate::aggregate::Fold;
use crate::corpus::{Corpus, Counted};
use crate::query::Query;
use crate::rows::Name;
pub(crate) use crate::rows::Ranking;

/// One question to an index. Its answer is [`crate::rows::Rows`].
#[derive(Debug, Clone)]
pub(crate) enum Task {
    /// A row for each selected document.
    Select(Box<Selection>),
    /// The rows of [`Corpus::row`].
    Count(Arc<Counted>),
    /// One row with the numbers of FT.INFO under their names there.
    Statistics,
    /// A row with the index's last key, unless it has none.
    LastKey,
    /// A row for each distinct value of the tag field at this position, with the value as its key.
    TagValues(usize),
    /// A row for each indexed term within an edit distance of `term`, itself included. The key is
    /// the term, and the score the number of documents that have it.
    SimilarTerms { term: String, distance: usize },
}

/// The documents that match a query.
///
/// With a KNN clause, a shard returns all of its `k` nearest, whatever `ranking` and `limit` are.
/// Whoever joins the shards takes the `k` nearest of those, and then ranks them.
#[derive(Debug, Clone)]
pub(crate) struct Selection {
    pub(crate) query: Query,
    /// `None` if nothing reads the scores.
    pub(crate) scorer: Option<Scorer>,
    /// Without it, scores use the statistics of this shard.
    pub(crate) corpus: Option<Arc<Corpus>>,
    pub(crate) ranking: Ranking,
    /// Only the first rows of the ranking are returned, in order.
    pub(crate) limit: usize,
    /// The command skips this many of the first rows. An answer for all slots can tell which they
    /// are, and may leave out their fields.
    pub(crate) skipped: usize,
    /// Every field of a hash, or a JSON document as `$`, before the `loads`.
    pub(crate) loads_all: bool,
    pub(crate) loads: Vec<Load>,
    /// A JSON path gives the JSON array of all its matches, as in dialect 3, instead of the first.
    pub(crate) loads_all_matches: bool,
    pub(crate) markup: Markup,
    /// Runs on each row before it is counted and ranked. With groups, it makes the rows.
    pub(crate) fold: Option<Arc<Fold>>,
    /// Only these keys are visited, until there are `limit` rows or too many keys gave none. Then
    /// the last row is a [`crate::rows::Row::stop_at`].
    pub(crate) batch: Option<Batch>,
    /// Replaces `limit` once there are more rows than that, or they are large.
    pub(crate) lower_limit: Option<usize>,
}

/// The keys that a cursor has yet to visit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Batch {
    pub(crate) after: Box<[u8]>,
    pub(crate) last: Box<[u8]>,
    /// The size of the cursor's pages.
    pub(crate) page_rows: usize,
}

/// A scoring function.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scorer {
    Bm25Std,
    Bm25StdTanh,
    Bm25,
    TfIdf,
    TfIdfDocNorm,
    DisMax,
    DocScore,
}

/// A value to return with each row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Load {
    /// A distance that the query names, a field of the schema, or else a hash field or JSON path.
    pub(crate) source: Name,
    pub(crate) name: Name,
    /// A numeric field of the schema and a distance give a number. Otherwise all values are text.
    pub(crate) is_typed: bool,
    /// A step computes with it, so it is one value despite [`Selection::loads_all_matches`].
    pub(crate) is_input: bool,
}

/// HIGHLIGHT and SUMMARIZE. An empty list of fields means all text fields that are returned.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Markup {
    pub(crate) highlight: Option<Highlight>,
    pub(crate) summary: Option<Summary>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Highlight {
    pub(crate) fields: Vec<Name>,
    pub(crate) open: Vec<u8>,
    pub(crate) close: Vec<u8>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Summary {
    pub(crate) fields: Vec<Name>,
    pub(crate) fragments: usize,
    /// The length of a fragment, in tokens.
    pub(crate) length: usize,
    pub(crate) separator: Vec<u8>,
}
