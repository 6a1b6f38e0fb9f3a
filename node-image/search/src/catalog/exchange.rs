//! How the runtime catalogs of a cluster's nodes become equal.
//!
//! ```text
//!   replica ──> its primary ──> the first primary that answers ──> all later primaries
//! ```
//!
//! Each arrow is an exchange in both directions. A node makes a round of them whenever its catalog
//! or its partners have changed, and a replica also when its primary says so. A change therefore
//! costs a few exchanges for each node, and an idle cluster none. If every node called every other,
//! that would grow with the square of their number.
//!
//! Invariant: once no node has a round left to make, all that take part have equal catalogs.

use holdfast_wire::id::NodeId;

use super::Catalog;

/// What a node has answered to a digest and some entries.
#[derive(Debug)]
pub enum Exchanged {
    /// With those entries, its catalog has that digest.
    Equal,
    /// Its whole catalog.
    Differs(Catalog),
    /// It takes no part, like a Redis or Valkey node. A successor that does makes a round itself.
    Unsupported,
    /// It must be asked again.
    Failed,
}

impl Catalog {
    /// Makes a round, and returns false if it must be repeated. `partners` is a replica's primary,
    /// or else all primaries, sorted. They probably have `former` already.
    pub fn exchange(
        &mut self,
        former: &Self,
        (own, partners): (NodeId, &[NodeId]),
        mut call: impl FnMut(NodeId, u64, &Self) -> Exchanged,
    ) -> bool {
        let (news, mut is_complete, mut is_first) = (self.missing_from(former), true, false);
        for &node in partners {
            if node == own {
                is_first = true;
                continue;
            }
            let mut answer = call(node, self.digest, &news);
            if let Exchanged::Differs(theirs) = &answer {
                self.merge_bounded(theirs);
                let missing = self.missing_from(theirs);
                if !missing.is_empty() {
                    answer = call(node, self.digest, &missing);
                }
            }
            match answer {
                Exchanged::Failed => is_complete = false,
                Exchanged::Equal | Exchanged::Differs(_) if !is_first => break,
                _ => {}
            }
        }
        is_complete
    }
}

#[cfg(test)]
mod tests {
    use holdfast_types::random::Random;

    use super::*;
    use crate::catalog::Section;

    const SHARDS: usize = 5;

    /// Node `n` is in shard `n % SHARDS`.
    #[derive(Clone, Default)]
    struct Node {
        catalog: Catalog,
        former: Catalog,
        is_due: bool,
    }

    struct Model {
        nodes: Vec<Node>,
        primaries: Vec<usize>,
        /// This shard takes no part.
        foreign: Option<usize>,
        random: Random,
        calls: usize,
    }

    impl Model {
        fn below(&mut self, end: usize) -> usize {
            self.random.below(end as u64) as usize
        }

        fn merge(&mut self, at: usize, entries: &Catalog) {
            if !self.nodes[at].catalog.merge_bounded(entries).is_empty() {
                self.nodes[at].is_due = true;
                self.nodes[(at + SHARDS) % (2 * SHARDS)].is_due |= self.primaries.contains(&at);
            }
        }

        fn change(&mut self, at: usize, now_us: u64) -> Catalog {
            let (name, value) = ([self.below(4) as u8], vec![1; self.below(3)]);
            let edit = [(&name[..], Some(&value[..]))];
            let change = self.nodes[at].catalog.edit(Section::Users, edit, now_us);
            self.merge(at, &change);
            change
        }

        fn round(&mut self, at: usize, is_lossy: bool) {
            if !std::mem::take(&mut self.nodes[at].is_due) || self.foreign == Some(at % SHARDS) {
                return;
            }
            let (id, primary) = (|at: usize| NodeId([at as u8; 20]), self.primaries[at % SHARDS]);
            let partners = self.primaries.iter().filter(|it| at == primary || **it == primary);
            let mut partners: Vec<_> = partners.map(|it| id(*it)).collect();
            partners.sort();
            let Node { mut catalog, former, .. } = self.nodes[at].clone();
            self.nodes[at].former = catalog.clone();
            let is_complete = catalog.exchange(&former, (id(at), &partners), |to, digest, news| {
                let (to, loss) = (usize::from(to.0[0]), if is_lossy { self.below(5) } else { 2 });
                self.calls += 1;
                if self.foreign == Some(to % SHARDS) {
                    return Exchanged::Unsupported;
                } else if loss > 0 {
                    self.merge(to, news);
                }
                match &self.nodes[to].catalog {
                    _ if loss < 2 => Exchanged::Failed,
                    theirs if theirs.digest == digest => Exchanged::Equal,
                    theirs => Exchanged::Differs(theirs.clone()),
                }
            });
            self.nodes[at].is_due |= !is_complete;
            self.merge(at, &catalog);
        }

        fn assert_settles_on(&mut self, expected: &Catalog, seed: u64) {
            self.calls = 0;
            while let Some(at) = self.nodes.iter().position(|node| node.is_due) {
                self.round(at, false);
                assert!(self.calls < 1000, "seed {seed}");
            }
            for (at, node) in self.nodes.iter().enumerate() {
                assert!(
                    self.foreign == Some(at % SHARDS) || node.catalog == *expected,
                    "seed {seed}"
                );
            }
        }
    }

    #[test]
    fn nodes_agree_despite_lost_messages_failovers_skewed_clocks_and_a_foreign_shard() {
        for seed in 0..500 {
            let (nodes, foreign) = (vec![Node::default(); 2 * SHARDS], seed as usize % SHARDS);
            let (primaries, random) = ((0..SHARDS).collect(), Random::new(seed));
            let mut model = Model { nodes, primaries, foreign: Some(foreign), random, calls: 0 };
            let mut expected = Catalog::default();
            for now_us in 0..200 {
                let at = model.below(2 * SHARDS);
                match model.below(40) {
                    0 => {
                        model.primaries[at % SHARDS] = at;
                        model.nodes[(at + SHARDS) % (2 * SHARDS)].is_due = true;
                        model.primaries.iter().for_each(|it| model.nodes[*it].is_due = true);
                    }
                    1..4 if at % SHARDS != foreign => {
                        expected.merge_bounded(&model.change(at, now_us + 9 * at as u64));
                    }
                    _ => model.round(at, true),
                }
            }
            model.assert_settles_on(&expected, seed);
            model.foreign = None;
            [foreign, foreign + SHARDS].into_iter().for_each(|at| model.nodes[at].is_due = true);
            model.assert_settles_on(&expected, seed);
            expected.merge_bounded(&model.change(foreign, 0));
            model.assert_settles_on(&expected, seed);
            assert!(model.calls <= 4 * SHARDS, "seed {seed}: {}", model.calls);
        }
    }
}
