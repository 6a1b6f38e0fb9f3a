//! Plans the links of a new node, and which links make room for them.

use super::edit::{Change, Edit};
use super::search::{Near, Walk};
use super::{Graph, Node};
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
        let mut edit = Edit::inserting(self, Node { vector: vector.clone(), key }, level);
        let top = self.entry().and_then(|entry| self.level(entry).zip(self.key(entry)));
        let mut walk = Walk::new(self, &vector);
        let mut candidates = walk.descend(level);
        for layer in (0..top.map_or(0, |(top, _)| top.min(level) + 1)).rev() {
            candidates = walk.layer(&candidates, layer, ef.max(self.m), &mut |_| true);
            edit.connect(&candidates, layer);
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

    /// Puts the new node into the middle of one of the links of `full`.
    fn splice(&mut self, full: u32, layer: usize) {
        if let Some(other) = self.sorted(self.id, self.neighbors(full, layer)).first() {
            self.unlink(full, other.id, layer);
            self.link(self.id, other.id, layer);
        }
        self.link(self.id, full, layer);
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
