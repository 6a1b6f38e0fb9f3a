//! Finds the nodes that are nearest to a vector, by a walk or by a scan.

use std::cell::Cell;
use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;

use super::{Graph, NodeId};
use crate::cpu::prefetch;
use crate::space::Vector;

/// The vectors whose loads are in flight together.
const BATCH: usize = 32;

/// How many vectors the prefetch runs ahead of the arithmetic.
const AHEAD: usize = 2;

/// The least width of the beam that leads a range search into its radius.
const RANGE_EF: usize = 64;

/// The result of a walk.
#[derive(Debug, Clone, PartialEq)]
pub struct Found {
    /// With exact distances, the nearest first, and ties by key.
    pub nodes: Vec<(NodeId, f64)>,
    /// False if the walk stopped at its limit of visits.
    pub is_complete: bool,
}

/// A node and its distance from some vector.
#[derive(Debug, Clone, Copy)]
pub(super) struct Near {
    pub(super) distance: f64,
    key: u64,
    pub(super) id: u32,
}

impl Ord for Near {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        self.distance.total_cmp(&other.distance).then(self.key.cmp(&other.key))
    }
}

impl PartialOrd for Near {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Near {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Near {}

impl Graph {
    /// The `count` nearest nodes that `accepts`, from a beam of `ef` such nodes. The walk also
    /// passes through other nodes, and computes up to `visits_max` distances in layer 0.
    pub fn nearest(
        &self,
        query: &Vector,
        count: usize,
        ef: usize,
        visits_max: usize,
        accepts: &mut dyn FnMut(NodeId) -> bool,
    ) -> Found {
        let mut walk = Walk::new(self, query);
        let starts = walk.descend(0);
        walk.visits_left = visits_max;
        walk.twins_max = count.max(ef / 4);
        let mut beam = walk.layer(&starts, 0, ef.max(count).max(1), accepts);
        if self.space.has_estimates() {
            // Estimates swap only nodes whose distances are nearly equal.
            beam.truncate(count.saturating_add(count / 4 + 4));
            beam = self.exactly(query, &beam);
        }
        let nodes = beam.iter().take(count).map(|near| (NodeId(near.id), near.distance)).collect();
        Found { nodes, is_complete: walk.is_complete }
    }

    /// The nodes up to the distance `radius`. The walk goes on for `epsilon` times as far beyond,
    /// and through the `ef` nearest nodes.
    pub(crate) fn within(
        &self,
        query: &Vector,
        radius: f64,
        epsilon: f64,
        ef: usize,
        visits_max: usize,
    ) -> Found {
        let mut walk = Walk::new(self, query);
        let starts = self.exactly(query, &walk.descend(0));
        walk.twins_max = usize::MAX;
        walk.radius = Some(radius.max(radius + radius.abs() * epsilon));
        walk.visits_left = visits_max;
        let beam = walk.layer(&starts, 0, ef.max(RANGE_EF), &mut |_| true);
        let inside = beam.iter().take_while(|near| near.distance <= radius);
        let nodes = inside.map(|near| (NodeId(near.id), near.distance)).collect();
        Found { nodes, is_complete: walk.is_complete }
    }

    /// The `count` nearest nodes that `accepts`, by a scan of all nodes.
    pub fn scan(
        &self,
        query: &Vector,
        count: usize,
        accepts: &mut dyn FnMut(NodeId) -> bool,
    ) -> Vec<(NodeId, f64)> {
        let mut best = Beam { nodes: BinaryHeap::new(), width: count, radius: None };
        let ids: Vec<_> = (0..self.slot_count).collect();
        self.measure(query, &ids, true, |near| {
            if best.admits(near) && accepts(NodeId(near.id)) {
                best.push(near);
            }
        });
        best.nodes.into_sorted_vec().iter().map(|near| (NodeId(near.id), near.distance)).collect()
    }

    /// Passes the distance of each node to `visit`. A slot, a vector's header and its blocks are
    /// three dependent loads, so each is started for many nodes before any is needed.
    #[inline]
    pub(super) fn measure(
        &self,
        query: &Vector,
        ids: &[u32],
        is_exact: bool,
        mut visit: impl FnMut(Near),
    ) {
        for ids in ids.chunks(BATCH) {
            let (mut nodes, mut blocks) = ([None; BATCH], [&[][..]; BATCH + AHEAD]);
            for (node, id) in nodes.iter_mut().zip(ids) {
                *node = self.node(*id).inspect(|node| node.vector.prefetch_header());
            }
            for (blocks, node) in blocks.iter_mut().zip(&nodes[..ids.len()]) {
                let Some(node) = node else { continue };
                let vector = &node.vector;
                *blocks =
                    if is_exact { vector.blocks() } else { self.space.estimate_blocks(vector) };
                blocks.iter().take(1).for_each(prefetch);
            }
            blocks[..AHEAD].iter().copied().flatten().for_each(prefetch);
            for ((id, node), ahead) in ids.iter().zip(nodes).zip(&blocks[AHEAD..]) {
                ahead.iter().for_each(prefetch);
                let Some(node) = node else { continue };
                let distance = if is_exact {
                    self.space.distance(query, &node.vector)
                } else {
                    self.space.estimate(query, &node.vector)
                };
                visit(Near { distance, key: node.key, id: *id });
            }
        }
    }

    fn exactly(&self, query: &Vector, nodes: &[Near]) -> Vec<Near> {
        let ids: Vec<_> = nodes.iter().map(|near| near.id).collect();
        let mut exact = Vec::with_capacity(ids.len());
        self.measure(query, &ids, true, |near| exact.push(near));
        exact.sort_unstable();
        exact
    }
}

/// One search, from the entry downwards.
pub(super) struct Walk<'a> {
    graph: &'a Graph,
    query: &'a Vector,
    /// All nodes up to this distance stay in the beam. It needs exact distances.
    radius: Option<f64>,
    /// How many accepted nodes of one chain of twins it needs.
    twins_max: usize,
    visits_left: usize,
    is_complete: bool,
}

impl<'a> Walk<'a> {
    pub(super) fn new(graph: &'a Graph, query: &'a Vector) -> Self {
        Self {
            graph,
            query,
            radius: None,
            twins_max: 0,
            visits_left: usize::MAX,
            is_complete: true,
        }
    }

    /// Where to start in `layer`.
    pub(super) fn descend(&mut self, layer: usize) -> Vec<Near> {
        let (graph, mut starts) = (self.graph, Vec::new());
        graph.measure(self.query, graph.entry.as_slice(), false, |near| starts.push(near));
        let top = graph.entry().and_then(|entry| graph.level(entry)).unwrap_or(0);
        for above in (layer + 1..=top).rev() {
            starts = self.layer(&starts, above, 1, &mut |_| true);
        }
        starts
    }

    /// The `ef` nearest accepted nodes that a walk from `starts` finds, the nearest first.
    pub(super) fn layer(
        &mut self,
        starts: &[Near],
        layer: usize,
        ef: usize,
        accepts: &mut dyn FnMut(NodeId) -> bool,
    ) -> Vec<Near> {
        let (graph, mut visited) = (self.graph, Visited::take(self.graph.slot_count));
        let nodes = BinaryHeap::with_capacity(ef.min(graph.len) + 1);
        let mut beam = Beam { nodes, width: ef, radius: self.radius };
        let mut open = BinaryHeap::with_capacity(2 * ef.min(graph.len));
        let mut offer = |near: Near, beam: &mut Beam, open: &mut BinaryHeap<_>| {
            graph.links.get(near.id as usize).into_iter().for_each(prefetch);
            open.push(Reverse(near));
            accepts(NodeId(near.id)).then(|| beam.push(near)).is_some()
        };
        for start in starts {
            visited.add(&[start.id]);
            if beam.admits(*start) {
                offer(*start, &mut beam, &mut open);
            }
        }
        let (mut twins, mut twins_distance) = (0, 0);
        while let Some(Reverse(next)) = open.pop().filter(|next| beam.admits(next.0)) {
            let fresh = visited.add(graph.neighbors(next.id, layer));
            let Some(visits_left) = self.visits_left.checked_sub(fresh.len()) else {
                self.is_complete = false;
                break;
            };
            self.visits_left = visits_left;
            if let Some(links) = open.peek().and_then(|it| graph.links.get(it.0.id as usize)) {
                links.prefetch();
            }
            let distance = next.distance.to_bits();
            if std::mem::replace(&mut twins_distance, distance) != distance {
                twins = 0;
            }
            graph.measure(self.query, fresh, self.radius.is_some(), |near| {
                if !beam.admits(near) {
                    return;
                }
                if near.distance.to_bits() != distance || !graph.is_chained(near.id, next.id) {
                    offer(near, &mut beam, &mut open);
                } else if twins < self.twins_max {
                    twins += usize::from(offer(near, &mut beam, &mut open));
                }
            });
        }
        visited.give_back();
        let mut nodes = beam.nodes.into_vec();
        nodes.sort_unstable();
        nodes
    }
}

/// The nearest nodes so far: `width` of them, and all within the radius.
struct Beam {
    nodes: BinaryHeap<Near>,
    width: usize,
    radius: Option<f64>,
}

impl Beam {
    #[inline]
    fn admits(&self, near: Near) -> bool {
        self.nodes.len() < self.width
            || self.nodes.peek().is_some_and(|worst| near <= *worst)
            || self.is_inside(near)
    }

    #[inline]
    fn push(&mut self, near: Near) {
        let is_full = self.nodes.len() >= self.width
            && self.nodes.peek().is_some_and(|worst| !self.is_inside(*worst));
        if !is_full {
            self.nodes.push(near);
        } else if let Some(mut worst) = self.nodes.peek_mut() {
            *worst = near;
        }
    }

    #[inline]
    fn is_inside(&self, near: Near) -> bool {
        self.radius.is_some_and(|radius| near.distance <= radius)
    }
}

/// A bit for each slot. Each thread reuses one, and clears only the bits that were set.
#[derive(Default)]
pub(super) struct Visited {
    bits: Vec<u64>,
    pub(super) ids: Vec<u32>,
}

thread_local! {
    static SPARE: Cell<Visited> = Cell::default();
}

impl Visited {
    /// The longest list of IDs whose memory is kept for the next walk.
    const KEPT_IDS_MAX: usize = 1 << 14;

    pub(super) fn take(slot_count: u32) -> Self {
        let mut visited = SPARE.take();
        visited.bits.resize(visited.bits.len().max(slot_count.div_ceil(64) as usize), 0);
        visited
    }

    /// Returns those of `ids` that are new.
    #[inline]
    pub(super) fn add(&mut self, ids: &[u32]) -> &[u32] {
        let start = self.ids.len();
        self.ids.extend_from_slice(ids);
        let mut end = start;
        // No branch depends on the bit, because it could not be predicted.
        for id in ids {
            let Some(bits) = self.bits.get_mut(*id as usize / 64) else { continue };
            self.ids[end] = *id;
            end += usize::from(*bits & 1 << (id % 64) == 0);
            *bits |= 1 << (id % 64);
        }
        self.ids.truncate(end);
        &self.ids[start..]
    }

    pub(super) fn give_back(mut self) {
        self.ids.drain(..).for_each(|id| self.bits[id as usize / 64] = 0);
        self.ids.shrink_to(Self::KEPT_IDS_MAX);
        SPARE.set(self);
    }
}
