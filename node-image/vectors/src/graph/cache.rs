//! Saves the links of a graph, and applies them to the vectors that exist later (ADR 67).
//!
//! ```text
//!   magic | count (4) | node ... | XXH3 of all before (8)                     little-endian
//!   node:  digest of its vector (8) | layers (1) | for each: count (4), node numbers (4 each)
//! ```

use std::io::{self, Read, Write};

use xxhash_rust::xxh3::Xxh3Default;

use super::{Graph, Links, Node, NodeId, mix};
use crate::space::Vector;

const MAGIC: [u8; 8] = *b"HFGRAPH1";

/// Far above what removals add to a node.
const LINKS_MAX: u32 = 1 << 16;

/// Reads fields, and sums them up.
struct Input<'a>(&'a mut dyn Read, Xxh3Default);

fn require(holds: bool, otherwise: &str) -> io::Result<()> {
    if holds { Ok(()) } else { Err(io::Error::other(otherwise)) }
}

impl Input<'_> {
    fn fill(&mut self, bytes: &mut [u8]) -> io::Result<()> {
        match self.0.read_exact(bytes) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                require(false, "it is incomplete")
            }
            read => read.map(|()| self.1.update(bytes)),
        }
    }

    fn array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.fill(&mut bytes).map(|()| bytes)
    }

    fn links(&mut self, id: u32, count: u32) -> io::Result<Links> {
        let ([levels], mut layers) = (self.array()?, Vec::new());
        require((1..=Graph::LEVEL_MAX + 1).contains(&levels.into()), "it is damaged")?;
        for _ in 0..levels {
            let len = u32::from_le_bytes(self.array()?);
            require(len < count.min(LINKS_MAX), "it is damaged")?;
            let mut bytes = vec![[0; 4]; len as usize];
            self.fill(bytes.as_flattened_mut())?;
            let layer: Vec<_> = bytes.into_iter().map(u32::from_le_bytes).collect();
            require(layer.iter().all(|other| *other < count && *other != id), "it is damaged")?;
            layers.push(layer);
        }
        Ok(Links::new(layers.iter().map(Vec::as_slice)))
    }
}

impl Graph {
    pub(crate) fn write_cache(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut positions = vec![0u32; self.slot_count as usize];
        self.ids().zip(0..).for_each(|(id, position)| positions[id.0 as usize] = position);
        let mut bytes = [&MAGIC[..], &(self.len as u32).to_le_bytes()].concat();
        let mut sum = Xxh3Default::new();
        for id in 0..self.slot_count {
            let Some((node, links)) = self.node(id).zip(self.links.get(id as usize)) else {
                continue;
            };
            bytes.extend(node.vector.digest(&self.space).to_le_bytes());
            bytes.push(links.layers().count() as u8);
            for layer in links.layers() {
                bytes.extend((layer.len() as u32).to_le_bytes());
                bytes.extend(layer.iter().flat_map(|it| positions[*it as usize].to_le_bytes()));
            }
            sum.update(&bytes);
            out.write_all(&bytes)?;
            bytes.clear();
        }
        sum.update(&bytes);
        out.write_all(&[&bytes[..], &sum.digest().to_le_bytes()].concat())
    }

    /// Fills an empty graph with those of the keys and vectors that were saved. Returns the others.
    /// Repairing the links takes long, so an error of `check` ends that.
    pub(crate) fn read_cache(
        mut self,
        input: &mut dyn Read,
        vectors: impl Iterator<Item = (u64, Vector)>,
        check: impl Fn() -> io::Result<()>,
    ) -> io::Result<(Self, Vec<(u64, Vector)>)> {
        const STALE: &str = "most of its vectors are gone";
        let mut input = Input(input, Xxh3Default::new());
        require(input.array()? == MAGIC, "it has an unknown format")?;
        let count = u32::from_le_bytes(input.array()?);
        let mut vectors: Vec<_> = vectors.map(|it| (it.1.digest(&self.space), Some(it))).collect();
        require(count as usize <= 2 * vectors.len(), STALE)?;
        vectors.sort_unstable_by_key(|(digest, _)| *digest);
        let mut nodes = Vec::with_capacity(count as usize);
        for id in 0..count {
            let digest = u64::from_le_bytes(input.array()?);
            self.set_links(id, input.links(id, count)?);
            // Equal vectors are taken from the first on.
            let at = vectors.partition_point(|it| (it.0, it.1.is_some()) < (digest, true));
            nodes.push(vectors.get_mut(at).and_then(|it| it.1.take_if(|_| it.0 == digest)));
        }
        require(input.1.digest().to_le_bytes() == input.array()?, "it is damaged")?;
        require(self.links_cancel_out(count), "it is damaged")?;
        let others = vectors.into_iter().filter_map(|(_, vector)| vector).collect();
        let gone: Vec<_> = (0..count).filter(|id| nodes[*id as usize].is_none()).collect();
        let any = nodes.iter().flatten().next().filter(|_| 2 * gone.len() <= nodes.len());
        let any = any.ok_or_else(|| io::Error::other(STALE))?;
        for (id, node) in (0..).zip(&nodes) {
            // A node that is gone borrows a neighbor's vector, so that a usual removal repairs it.
            let (key, vector) = node.clone().unwrap_or_else(|| {
                let near = self.neighbors(id, 0).iter().find_map(|it| nodes[*it as usize].as_ref());
                (!u64::from(id), near.unwrap_or(any).1.clone())
            });
            self.occupy(id, Node { vector, key });
        }
        drop(nodes);
        self.entry = (0..count).max_by_key(|id| self.entry_rank(*id));
        for id in gone {
            check()?;
            self.remove(NodeId(id));
        }
        Ok((self, others))
    }

    /// Almost surely false unless each link goes both ways.
    fn links_cancel_out(&self, count: u32) -> bool {
        let mut sum = 0;
        for id in 0..count {
            let layers = self.links.get(id as usize).into_iter().flat_map(Links::layers);
            for (others, layer) in layers.zip(0..) {
                let ends = |other: u32| u64::from(id.min(other)) << 32 | u64::from(id.max(other));
                sum = others.iter().fold(sum, |sum, other| sum ^ mix(ends(*other) ^ mix(layer)));
            }
        }
        sum == 0
    }
}
