//! The search indexes of the modelled nodes: a backfill after each start, and then a graph.

use holdfast_wire::id::NodeId;
use holdfast_wire::state::SearchState;

use super::{Node, World};

/// The vectors that a backfill leaves for the graph.
const VECTORS: u64 = 60_000;

/// A node's progress with its indexes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Indexes {
    /// `None` once the backfill has finished.
    pub(crate) percent: Option<u8>,
    pub(crate) backlog: u64,
    /// It makes no progress until the test clears this.
    pub(crate) is_slow: bool,
    /// Its backfill has stopped above `maxmemory`.
    pub(crate) lacks_memory: bool,
    /// Its readiness probe waits for the build, because that began with its process.
    pub(crate) is_unready: bool,
}

impl Indexes {
    fn is_building(&self) -> bool {
        self.percent.is_some() || self.backlog > 0
    }
}

impl World {
    /// A client runs FT.CREATE.
    pub(crate) fn create_index(&mut self) {
        self.has_index = true;
        self.nodes.values_mut().for_each(|node| node.indexes.percent = Some(0));
    }

    pub(super) fn indexes_at_start(&self) -> Indexes {
        let percent = self.has_index.then_some(0);
        Indexes { percent, is_unready: self.has_index, ..Indexes::default() }
    }

    pub(super) fn search_tick(&mut self) {
        let has_data = |node: &&mut Node| node.link_up || !node.slots.is_empty();
        for node in self.nodes.values_mut().filter(|node| node.alive).filter(has_data) {
            let indexes = &mut node.indexes;
            match indexes.percent {
                _ if indexes.is_slow || indexes.lacks_memory => {}
                Some(75..) => (indexes.percent, indexes.backlog) = (None, VECTORS),
                Some(percent) => indexes.percent = Some(percent + 25),
                None => indexes.backlog = indexes.backlog.saturating_sub(VECTORS / 3),
            }
            indexes.is_unready &= indexes.is_building();
        }
    }

    pub(super) fn search_of(&self, node: &Node) -> SearchState {
        SearchState {
            indexes: self.has_index.into(),
            used_bytes: self.index_bytes_of(node),
            backfills: node.indexes.percent.is_some().into(),
            backfill_percent: node.indexes.percent.unwrap_or(100),
            lacks_memory: node.indexes.lacks_memory,
            vector_backlog: node.indexes.backlog,
            inherited_backlog: node.indexes.backlog,
            ..SearchState::default()
        }
    }

    /// An index is as large as the keys.
    pub(super) fn index_bytes_of(&self, node: &Node) -> u64 {
        if self.has_index { self.bytes_of(&node.keyed) } else { 0 }
    }

    pub(super) fn is_building_replica(&self, id: NodeId) -> bool {
        self.nodes[&id].primary.is_some() && self.nodes[&id].indexes.is_unready
    }

    /// A switchover must not make searches worse, unless the successor would never catch up.
    pub(super) fn check_indexes(&mut self, successor: NodeId, primary: NodeId) {
        let (new, old) = (&self.nodes[&successor].indexes, &self.nodes[&primary].indexes);
        let is_worse = new.percent.is_some() || new.backlog > old.backlog + 2048;
        if is_worse && !new.is_slow && self.spec["hibernate"] != true {
            let pod = &self.nodes[&successor].pod;
            self.violations.push(format!("{pod} was promoted before it had built its indexes"));
        }
    }
}
