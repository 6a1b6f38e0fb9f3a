//! The sequence of a list's nodes.
//!
//! ```text
//!   short   a single node, stored inline: only its block is behind a pointer
//!   long    reference-counted nodes, which a clone shares
//! ```
//!
//! Most lists are short. A large node is never stored inline, so a clone copies at most
//! [`COPIED_BYTES_MAX`].

use std::collections::VecDeque;
use std::sync::Arc;

use holdfast_wire::resp::shared::Shared;

use super::End;
use super::node::Node;
use crate::{heap, unshared};

/// The overhead of a node that is not stored inline, excluding its block.
const NODE_BYTES: usize = heap::shared(size_of::<Node>());

/// The largest node that is stored inline.
const COPIED_BYTES_MAX: usize = 16 << 10;

/// See the module documentation.
#[derive(Clone, Debug)]
pub(super) enum Chain {
    Short(Node),
    Long(VecDeque<Arc<Node>>),
}

fn unshare(node: &Arc<Node>) {
    unshared::add_if_shared(node, |node| NODE_BYTES + node.heap_bytes());
}

impl Default for Chain {
    fn default() -> Self {
        Self::Long(VecDeque::new())
    }
}

impl Chain {
    pub(super) fn len(&self) -> usize {
        match self {
            Self::Short(_) => 1,
            Self::Long(nodes) => nodes.len(),
        }
    }

    /// The heap size, excluding the nodes' blocks.
    pub(super) fn heap_bytes(&self) -> usize {
        match self {
            Self::Short(_) => 0,
            Self::Long(nodes) => {
                nodes.len() * NODE_BYTES + heap::array::<Arc<Node>>(nodes.capacity())
            }
        }
    }

    pub(super) fn get(&self, at: usize) -> Option<&Node> {
        match self {
            Self::Short(node) => (at == 0).then_some(node),
            Self::Long(nodes) => nodes.get(at).map(|node| &**node),
        }
    }

    /// The only element of a node, if that is large; see [`Node::lent`].
    pub(super) fn lent(&self, at: usize) -> Option<Shared> {
        match self {
            Self::Short(_) => None,
            Self::Long(nodes) => nodes.get(at)?.lent(),
        }
    }

    /// Mutable access to a node, which is copied first if a clone shares it.
    pub(super) fn get_mut(&mut self, at: usize) -> Option<&mut Node> {
        match self {
            Self::Short(node) => (at == 0).then_some(node),
            Self::Long(nodes) => nodes.get_mut(at).inspect(|node| unshare(node)).map(Arc::make_mut),
        }
    }

    /// Mutable access to a node; `None` if a clone shares it.
    pub(super) fn get_own_mut(&mut self, at: usize) -> Option<&mut Node> {
        match self {
            Self::Short(node) => (at == 0).then_some(node),
            Self::Long(nodes) => nodes.get_mut(at).and_then(Arc::get_mut),
        }
    }

    /// The index of the node at an end.
    pub(super) fn index_of(&self, end: End) -> usize {
        match end {
            End::Left => 0,
            End::Right => self.len().saturating_sub(1),
        }
    }

    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &Node> {
        let (only, all) = match self {
            Self::Short(node) => (Some(node), None),
            Self::Long(nodes) => (None, Some(nodes)),
        };
        only.into_iter().chain(all.into_iter().flatten().map(|node| &**node))
    }

    pub(super) fn insert(&mut self, at: usize, node: Node) {
        if self.len() == 0 {
            *self = Self::Short(node);
        } else {
            self.lengthen().insert(at, Arc::new(node));
        }
    }

    pub(super) fn drop_end(&mut self, end: End) {
        match (&mut *self, end) {
            (Self::Short(_), _) => *self = Self::default(),
            (Self::Long(nodes), End::Left) => drop(nodes.pop_front().inspect(unshare)),
            (Self::Long(nodes), End::Right) => drop(nodes.pop_back().inspect(unshare)),
        }
        self.settle();
    }

    pub(super) fn drop_empty(&mut self) {
        match self {
            Self::Short(node) if node.is_empty() => *self = Self::default(),
            Self::Short(_) => {}
            Self::Long(nodes) => nodes.retain(|node| !node.is_empty()),
        }
        self.settle();
    }

    /// Moves a sole node inline or out of line according to its size. Call after a change.
    pub(super) fn settle(&mut self) {
        match self {
            Self::Short(node) if node.heap_bytes() > COPIED_BYTES_MAX => drop(self.lengthen()),
            Self::Long(nodes) if nodes.len() == 1 => {
                let is_small = |node: &Node| node.heap_bytes() <= COPIED_BYTES_MAX;
                let only = nodes.front_mut().and_then(Arc::get_mut).filter(|node| is_small(node));
                if let Some(node) = only.map(std::mem::take) {
                    *self = Self::Short(node);
                }
            }
            _ => {}
        }
    }

    fn lengthen(&mut self) -> &mut VecDeque<Arc<Node>> {
        if let Self::Short(node) = self {
            *self = Self::Long(VecDeque::from([Arc::new(std::mem::take(node))]));
        }
        match self {
            Self::Long(nodes) => nodes,
            Self::Short(_) => unreachable!("it was made long above"),
        }
    }
}
