//! The links of one node, in one allocation of their exact size.
//!
//! ```text
//!   | count | layer 0 ... | count | layer 1 ... |
//! ```
//!
//! Most nodes use far fewer links than they may, so arrays of a fixed size would waste memory.
//! Invariant: a node has at least one layer, and a free slot has none.

use crate::cpu::prefetch;
use crate::heap;

#[derive(Debug, Clone, Default)]
pub(super) struct Links(Box<[u32]>);

impl Links {
    pub(super) fn new<'a>(layers: impl Iterator<Item = &'a [u32]> + Clone) -> Self {
        let mut all = Vec::with_capacity(layers.clone().map(|layer| 1 + layer.len()).sum());
        for layer in layers {
            all.push(layer.len() as u32);
            all.extend_from_slice(layer);
        }
        Self(all.into())
    }

    #[inline]
    pub(super) fn layers(&self) -> impl Iterator<Item = &[u32]> + Clone {
        let mut rest = &*self.0;
        std::iter::from_fn(move || {
            let count = *rest.split_off_first()?;
            rest.split_off(..count as usize)
        })
    }

    #[inline]
    pub(super) fn prefetch(&self) {
        self.0.iter().step_by(16).take(3).for_each(prefetch);
    }

    pub(super) fn heap_bytes(&self) -> usize {
        heap::block(size_of_val(&*self.0))
    }
}
