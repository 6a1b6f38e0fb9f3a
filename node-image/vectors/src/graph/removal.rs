//! Plans the removal of a node, and the links among its neighbors that replace it.

use super::edit::{Change, Edit};
use super::search::Visited;
use super::{Graph, NodeId};

/// All pairs of this many neighbors are measured. More are repaired in overlapping groups.
const GROUP_MAX: usize = 64;

/// Layer 0 of a graph with more nodes is not searched for the next entry.
const SEARCHED_NODES_MAX: usize = 64;

impl Graph {
    pub(crate) fn plan_removal(&self, id: NodeId) -> Option<Change> {
        let (level, NodeId(id)) = (self.level(id)?, id);
        let mut edit = Edit::removing(self, id);
        for layer in 0..=level {
            let neighbors = edit.sorted(id, self.neighbors(id, layer));
            let neighbors: Vec<_> = neighbors.iter().map(|near| near.id).collect();
            neighbors.iter().for_each(|neighbor| edit.unlink(id, *neighbor, layer));
            if let Some(twin) = neighbors.iter().find(|it| layer == 0 && self.is_chained(**it, id))
            {
                edit.inherit(*twin, &neighbors);
                continue;
            }
            for start in (0..neighbors.len()).step_by(GROUP_MAX - 1) {
                edit.repair(&neighbors[start..neighbors.len().min(start + GROUP_MAX)], layer);
            }
        }
        let is_entry = self.entry == Some(id);
        let entry = if is_entry { self.next_entry(&mut edit, level) } else { self.entry };
        Some(edit.finish(entry))
    }

    /// Searches the highest layer in which the entry is not alone. If that is layer 0, as among
    /// twins, a neighbor rises above all other nodes instead.
    fn next_entry(&self, edit: &mut Edit<'_>, level: usize) -> Option<u32> {
        let entry = edit.id;
        let best = |ids: &mut dyn Iterator<Item = u32>| {
            ids.filter(|id| *id != entry).max_by_key(|id| self.entry_rank(*id))
        };
        let Some(layer) = (0..=level).rfind(|layer| !self.neighbors(entry, *layer).is_empty())
        else {
            // Other nodes exist only if a restored graph was not connected.
            return best(&mut self.ids().take(self.len).map(|id| id.0));
        };
        if layer == 0 && self.len > SEARCHED_NODES_MAX {
            let next = best(&mut self.neighbors(entry, 0).iter().copied())?;
            edit.raise(next);
            return Some(next);
        }
        let (mut visited, mut done) = (Visited::take(self.slot_count), 0);
        visited.add(&[entry]);
        while let Some(id) = visited.ids.get(done).copied() {
            visited.add(self.neighbors(id, layer));
            done += 1;
        }
        let next = best(&mut visited.ids.iter().copied());
        visited.give_back();
        next
    }
}

impl Edit<'_> {
    /// The next twin of a chain takes over the links.
    fn inherit(&mut self, twin: u32, neighbors: &[u32]) {
        for neighbor in neighbors {
            if *neighbor != twin && !self.graph.neighbors(twin, 0).contains(neighbor) {
                self.link(twin, *neighbor, 0);
            }
        }
    }

    /// Gives each node of the group one link for the one that it lost, the shortest first. Then
    /// adds the links without which the group might fall apart.
    fn repair(&mut self, group: &[u32], layer: usize) {
        let mut parts = Parts((0..group.len()).collect());
        let mut pairs = Vec::new();
        for (b, id) in group.iter().enumerate() {
            let linked = self.neighbors(*id, layer);
            for (a, other) in group[..b].iter().enumerate() {
                if linked.contains(other) {
                    parts.join(a, b);
                } else {
                    pairs.push((self.distance(*other, *id), a, b));
                }
            }
        }
        pairs.sort_by(|a, b| a.0.total_cmp(&b.0));
        let (mut is_replaced, mut joins) = (vec![false; group.len()], vec![0; group.len()]);
        for pass in [Pass::Replace, Pass::Join, Pass::Force] {
            for &(_, a, b) in &pairs {
                let has_room = || self.has_room(group[a], layer) && self.has_room(group[b], layer);
                let is_apart = parts.0[a] != parts.0[b];
                let is_wanted = match pass {
                    Pass::Replace => !is_replaced[a] && !is_replaced[b] && has_room(),
                    Pass::Join => is_apart && has_room(),
                    Pass::Force => is_apart && joins[a].max(joins[b]) < 2,
                };
                if is_wanted {
                    self.link(group[a], group[b], layer);
                    parts.join(a, b);
                    for end in [a, b] {
                        is_replaced[end] = true;
                        joins[end] += usize::from(is_apart);
                    }
                }
            }
        }
    }
}

#[derive(Clone, Copy)]
enum Pass {
    Replace,
    Join,
    /// Exceeds the limit of links. The joining links form a forest, so every part has a node with
    /// fewer than two of them, and one pass joins all parts.
    Force,
}

/// For each node of a group, the connected part that it is in.
struct Parts(Vec<usize>);

impl Parts {
    fn join(&mut self, a: usize, b: usize) {
        let (kept, merged) = (self.0[a], self.0[b]);
        if kept != merged {
            self.0.iter_mut().filter(|part| **part == merged).for_each(|part| *part = kept);
        }
    }
}
