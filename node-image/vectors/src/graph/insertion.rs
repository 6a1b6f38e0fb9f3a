//! Plans the links of a new node, and which links make room for them.

use super::edit::{Change, Edit};
use super::search::{Near, Walk};
use super::{Graph, Node, NodeId};
use crate::space::Vector;

/// How many of a full node's longest links are considered for dropping.
const DROP_TRIES: usize = 32;

impl Graph {
    pub(crate) fn plan_insertion(
        &self,
        key: u64,
        vector: Vector,
        level: usize,
        ef: usize,
    ) -> Change {
        let level = level.min(Self::LEVEL_MAX);
        let top = self.entry().and_then(|entry| self.level(entry).zip(self.key(entry)));
        let mut walk = Walk::new(self, &vector);
        // The candidates of each layer, from the highest.
        let (starts, mut layers) = (walk.descend(level), Vec::new());
        for layer in (0..top.map_or(0, |(top, _)| top.min(level) + 1)).rev() {
            let starts = layers.last().unwrap_or(&starts);
            layers.push(walk.layer(starts, layer, ef.max(self.m), &mut |_| true));
        }
        let own = self.space.estimate(&vector, &vector).to_bits();
        let ties = layers.last().into_iter().flatten().filter(|it| it.distance.to_bits() == own);
        let twin = ties.copied().find(|it| self.vector(NodeId(it.id)) == Some(&vector));
        let level = if twin.is_some() { 0 } else { level };
        let mut edit = Edit::inserting(self, Node { vector, key }, level);
        match twin {
            Some(twin) => edit.chain(twin),
            None => layers.iter().rev().zip(0..).for_each(|(near, at)| edit.connect(near, at)),
        }
        let is_entry = top.is_none_or(|(top, first)| level > top || level == top && key < first);
        let entry = if is_entry { Some(edit.id) } else { self.entry };
        edit.finish(entry)
    }
}

impl Edit<'_> {
    /// Links the new node in different directions: not to a candidate that is nearer to one of its
    /// neighbors than to itself. Of equal vectors, it takes one.
    fn connect(&mut self, candidates: &[Near], layer: usize) {
        let mut chosen: Vec<Near> = Vec::new();
        for candidate in candidates {
            let covers = |neighbor: &Near| {
                let between = self.distance(neighbor.id, candidate.id);
                between < candidate.distance
                    || between == candidate.distance && between == neighbor.distance
            };
            if !chosen.iter().any(covers) && self.make_room(*candidate, layer) {
                self.link(self.id, candidate.id, layer);
                chosen.push(*candidate);
                if chosen.len() == self.graph.m {
                    break;
                }
            }
        }
        if let (true, Some(nearest)) = (chosen.is_empty(), candidates.first()) {
            self.splice(nearest.id, layer);
        }
    }

    fn chain(&mut self, twin: Near) {
        let graph = self.graph;
        // By key, because a restored graph has its links in another order.
        let next = graph.neighbors(twin.id, 0).iter().filter(|id| graph.is_chained(**id, twin.id));
        let next = next.min_by_key(|id| graph.key(super::NodeId(**id)));
        if next.is_some() || self.make_room(twin, 0) {
            self.put_between(twin.id, next.copied(), 0);
        } else {
            self.splice(twin.id, 0);
        }
    }

    /// Puts the new node into the middle of one of the links of `full`.
    fn splice(&mut self, full: u32, layer: usize) {
        let other = self.sorted(self.id, self.neighbors(full, layer)).first().map(|it| it.id);
        self.put_between(full, other, layer);
    }

    fn put_between(&mut self, a: u32, b: Option<u32>, layer: usize) {
        if let Some(b) = b {
            self.unlink(a, b, layer);
            self.link(self.id, b, layer);
        }
        self.link(self.id, a, layer);
    }

    /// If the candidate is full, drops its longest link that has a detour of two links. A detour
    /// of shorter links is as good as the link. Any other only justifies a shorter new link.
    fn make_room(&mut self, candidate: Near, layer: usize) -> bool {
        if self.has_room(candidate.id, layer) {
            return true;
        }
        let own = self.sorted(candidate.id, self.neighbors(candidate.id, layer));
        let (mut best, mut fallback) = (None, None);
        for (at, far) in own.iter().enumerate().rev().take(DROP_TRIES) {
            let theirs = self.neighbors(far.id, layer);
            if theirs.len() <= self.graph.links_max(layer) / 4 {
                continue;
            }
            let is_longer = far.distance > candidate.distance;
            let nearer = own[..at].iter().map(|near| near.id).chain(is_longer.then_some(self.id));
            let mut detours = nearer.filter(|id| theirs.contains(id)).peekable();
            if is_longer && detours.peek().is_some() {
                fallback = fallback.or(Some(far.id));
            }
            if detours.any(|via| self.distance(via, far.id) < far.distance) {
                best = Some(far.id);
                break;
            }
        }
        best.or(fallback).map(|far| self.unlink(candidate.id, far, layer)).is_some()
    }
}
