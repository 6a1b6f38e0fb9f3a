//! One step of a query's access to an index.

use std::sync::RwLockReadGuard;

use super::worker::Linked;
use super::{Handle, VectorIndex};
use crate::cpu::prefetch;
use crate::graph::{Found, Graph};
use crate::space::Vector;

/// Measures from one query vector, and reports only live handles. A distance can be infinite or
/// NaN, so compare distances with `f64::total_cmp`, which sorts that NaN last.
#[derive(Debug)]
pub struct Reader<'a> {
    index: &'a VectorIndex,
    query: Vector,
    linked: Option<RwLockReadGuard<'a, Linked>>,
    has_removed: bool,
}

impl<'a> Reader<'a> {
    pub(super) fn new(index: &'a VectorIndex, query: Vector) -> Self {
        let (linked, has_removed) = index.shared.as_ref().map(|shared| shared.read()).unzip();
        Self { index, query, linked, has_removed: has_removed.unwrap_or(false) }
    }

    /// The graph has the live handles below this one. It never decreases.
    pub fn unlinked_from(&self) -> Handle {
        self.linked.as_ref().map_or(Handle(0), |linked| linked.unlinked_from)
    }

    /// The exact distance of a live handle.
    pub fn distance(&self, handle: Handle) -> Option<f64> {
        Some(self.index.space.distance(&self.query, self.index.vectors.get(&handle)?))
    }

    /// Visits up to `count` live handles, ascending from `from`, with their exact distances.
    /// Returns the next live handle, if there is one.
    pub fn scan(
        &self,
        from: Handle,
        count: usize,
        visit: &mut dyn FnMut(Handle, f64),
    ) -> Option<Handle> {
        let mut rest = self.index.vectors.range(from..);
        let mut headers = rest.clone().skip(4).map(|(_, vector)| vector);
        let mut blocks = rest.clone().skip(2).map(|(_, vector)| vector);
        for (handle, vector) in rest.by_ref().take(count) {
            headers.next().into_iter().for_each(Vector::prefetch_header);
            blocks.next().into_iter().flat_map(Vector::blocks).for_each(prefetch);
            visit(*handle, self.index.space.distance(&self.query, vector));
        }
        rest.next().map(|(handle, _)| *handle)
    }

    /// Like [`Self::scan`], but it may leave out what the graph has had from its start.
    pub fn scan_unlinked(
        &self,
        from: Handle,
        count: usize,
        visit: &mut dyn FnMut(Handle, f64),
    ) -> Option<Handle> {
        let linked = self.linked.as_deref().filter(|linked| from < linked.gaps_end);
        let Some(Linked { gaps, gaps_end, .. }) = linked else {
            return self.scan(from, count, visit);
        };
        let mut rest = gaps[gaps.partition_point(|gap| *gap < from)..].iter();
        for gap in rest.by_ref().take(count) {
            self.distance(*gap).into_iter().for_each(|distance| visit(*gap, distance));
        }
        Some(*rest.next().unwrap_or(gaps_end))
    }

    /// The `count` nearest handles in the graph that `accepts`, the nearest first, from a beam of
    /// `ef`. `None` if that needs more than `visits_max` distances.
    pub fn nearest(
        &self,
        count: usize,
        ef: usize,
        visits_max: usize,
        accepts: &mut dyn FnMut(Handle) -> bool,
    ) -> Option<Vec<(Handle, f64)>> {
        let Some(Linked { graph, .. }) = self.linked.as_deref() else { return Some(Vec::new()) };
        let mut accepts =
            |id| graph.key(id).is_some_and(|key| self.is_live(Handle(key)) && accepts(Handle(key)));
        handles(graph, graph.nearest(&self.query, count, ef, visits_max, &mut accepts))
    }

    /// The handles in the graph up to the distance `radius` that `accepts`, the nearest first. The
    /// walk goes on for `epsilon` times as far beyond. `ef` and `None` as for [`Self::nearest`].
    pub fn within(
        &self,
        radius: f64,
        epsilon: f64,
        ef: usize,
        visits_max: usize,
        accepts: &mut dyn FnMut(Handle) -> bool,
    ) -> Option<Vec<(Handle, f64)>> {
        let Some(Linked { graph, .. }) = self.linked.as_deref() else { return Some(Vec::new()) };
        let mut found = handles(graph, graph.within(&self.query, radius, epsilon, ef, visits_max))?;
        found.retain(|(handle, _)| self.is_live(*handle) && accepts(*handle));
        Some(found)
    }

    fn is_live(&self, handle: Handle) -> bool {
        !self.has_removed || self.index.vectors.contains_key(&handle)
    }
}

fn handles(graph: &Graph, found: Found) -> Option<Vec<(Handle, f64)>> {
    let nodes = found.is_complete.then_some(found.nodes)?;
    nodes.into_iter().map(|(id, distance)| Some((Handle(graph.key(id)?), distance))).collect()
}
