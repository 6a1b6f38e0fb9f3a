//! The state of the search indexes, for the threads that report it.

use arc_swap::ArcSwap;
use holdfast_search::{Catalog, Summary};

use crate::base::stats::Gauge;

#[derive(Default)]
pub(crate) struct SearchState {
    pub(crate) summary: ArcSwap<Summary>,
    /// The definitions, for the jobs that export slots. They are current only while one does.
    pub(crate) exported: ArcSwap<Catalog>,
    pub(crate) cursors: Gauge,
    pub(crate) cursor_bytes: Gauge,
}
