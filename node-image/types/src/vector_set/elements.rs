//! The names and attributes of a set, by node and in the order of the names.
//!
//! ```text
//!   pages    | 0 "pear" | 1 free | 2 "apple" | ...  | 51 "fig" | ...      by NodeId
//!   sorted   [2, 51, ...]  [..., 0]                                       runs of NodeIds
//! ```
//!
//! A `BTreeMap` would be copied whole for a snapshot, and has no way to a random element. Here a
//! clone shares the pages and the runs, and a write copies one of each.
//!
//! Invariants:
//! - Every page but the last is full. Each element is in one run, and names ascend through them.
//! - No run is empty. Neighbors that together fill at most half a run are merged.
//! - `bytes` is the memory of the pages, the runs and the strings.

use std::ops::{Bound, Range};
use std::sync::Arc;

use holdfast_vectors::NodeId;

use crate::random::Random;
use crate::{heap, unshared};

/// With the two reference counts, these nearly fill a size class.
const PAGE_ELEMENTS: usize = 50;
const RUN_IDS_MAX: usize = 252;

#[derive(Debug, Clone)]
pub(super) struct Element {
    pub(super) name: Arc<[u8]>,
    /// Never empty. They need not be JSON.
    pub(super) attributes: Option<Arc<[u8]>>,
    /// The length of the vector before it was scaled to 1.
    pub(super) length: f32,
}

impl Element {
    /// Empty attributes are none.
    pub(super) fn new(name: &[u8], attributes: &[u8], length: f32) -> Self {
        let attributes = (!attributes.is_empty()).then(|| attributes.into());
        Self { name: name.into(), attributes, length }
    }

    fn strings(&self) -> impl Iterator<Item = &Arc<[u8]>> {
        std::iter::once(&self.name).chain(&self.attributes)
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct Elements {
    pages: Vec<Arc<[Option<Element>]>>,
    sorted: Vec<Arc<[NodeId]>>,
    with_attributes: usize,
    bytes: usize,
}

impl Elements {
    /// How many elements have attributes.
    pub(super) fn with_attributes(&self) -> usize {
        self.with_attributes
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let lists = [self.pages.len(), self.sorted.len()].map(heap::array::<Arc<[u8]>>);
        self.bytes + lists.iter().sum::<usize>()
    }

    pub(super) fn get(&self, NodeId(id): NodeId) -> Option<&Element> {
        self.pages.get(id as usize / PAGE_ELEMENTS)?.get(id as usize % PAGE_ELEMENTS)?.as_ref()
    }

    pub(super) fn find(&self, name: &[u8]) -> Option<(NodeId, &Element)> {
        self.starting_at(Bound::Included(name)).next().filter(|(_, it)| *it.name == *name)
    }

    /// In the order of the names.
    pub(super) fn all(&self) -> impl Iterator<Item = (NodeId, &Element)> {
        self.starting_at(Bound::Unbounded)
    }

    /// In the order of the names.
    pub(super) fn starting_at<'a>(
        &'a self,
        start: Bound<&[u8]>,
    ) -> impl Iterator<Item = (NodeId, &'a Element)> + use<'a> {
        let (run, at) = self.position(start);
        let ids = self.sorted.iter().skip(run).flat_map(|run| run.iter()).skip(at);
        ids.filter_map(|id| Some((*id, self.get(*id)?)))
    }

    /// Each element is as likely. On average, at least one try in four finds one.
    pub(super) fn sample(&self, random: &mut Random) -> Option<NodeId> {
        let width = if self.sorted.len() > 1 { RUN_IDS_MAX } else { self.sorted.first()?.len() };
        loop {
            let run = self.sorted.get(random.below(self.sorted.len() as u64) as usize)?;
            if let Some(id) = run.get(random.below(width as u64) as usize) {
                return Some(*id);
            }
        }
    }

    /// The name must be new, and the ID free or the next one.
    pub(super) fn insert(&mut self, id: NodeId, element: Element) {
        let (run, at) = self.position(Bound::Included(&element.name));
        let mut ids = self.sorted.get(run).map_or_default(|run| run.to_vec());
        ids.insert(at, id);
        self.replace_runs(run..self.sorted.len().min(run + 1), &ids);
        self.set(id, Some(element));
    }

    /// The name must be the one that the ID has.
    pub(super) fn replace(&mut self, id: NodeId, element: Element) {
        self.set(id, Some(element));
    }

    pub(super) fn remove(&mut self, name: &[u8]) -> Option<NodeId> {
        let (id, _) = self.find(name)?;
        let (run, _) = self.position(Bound::Included(name));
        let fits = |runs: Range<usize>| {
            let len = self.sorted.get(runs).map(|runs| runs.iter().map(|it| it.len()).sum());
            len.is_some_and(|len: usize| len - 1 <= RUN_IDS_MAX / 2)
        };
        let end = run + 1 + usize::from(fits(run..run + 2));
        let start = run - usize::from(run > 0 && fits(run - 1..end));
        let mut ids = self.sorted.get(start..end)?.concat();
        ids.retain(|other| *other != id);
        self.replace_runs(start..end, &ids);
        self.set(id, None);
        Some(id)
    }

    /// Frees about `count` elements of a set that is then only dropped. Returns how many.
    pub(super) fn free(&mut self, count: usize) -> usize {
        let pages = count.div_ceil(PAGE_ELEMENTS).min(self.pages.len());
        self.pages.truncate(self.pages.len() - pages);
        self.sorted.truncate(self.sorted.len().saturating_sub(pages));
        pages * PAGE_ELEMENTS
    }

    /// The run and the index of the first name from `start` on, or the end of the last run.
    fn position(&self, start: Bound<&[u8]>) -> (usize, usize) {
        let is_before = |id: &NodeId| {
            self.get(*id).is_some_and(|element| match start {
                Bound::Included(start) => *element.name < *start,
                Bound::Excluded(start) => *element.name <= *start,
                Bound::Unbounded => false,
            })
        };
        let run = self.sorted.partition_point(|run| run.last().is_some_and(is_before));
        let run = run.min(self.sorted.len().saturating_sub(1));
        (run, self.sorted.get(run).map_or(0, |run| run.partition_point(is_before)))
    }

    fn replace_runs(&mut self, runs: Range<usize>, ids: &[NodeId]) {
        let len = if ids.len() > RUN_IDS_MAX { ids.len().div_ceil(2) } else { RUN_IDS_MAX };
        self.bytes += ids.chunks(len).map(bytes_of).sum::<usize>();
        for old in self.sorted.splice(runs, ids.chunks(len).map(Arc::from)) {
            self.bytes -= bytes_of(&old);
            report_if_shared(&old);
        }
    }

    fn set(&mut self, NodeId(id): NodeId, new: Option<Element>) {
        let (index, at) = (id as usize / PAGE_ELEMENTS, id as usize % PAGE_ELEMENTS);
        if index == self.pages.len() {
            self.bytes += heap::shared(0);
            self.pages.push(Arc::new([]));
        }
        let Some(page) = self.pages.get_mut(index) else { return };
        report_if_shared(page);
        if page.len() <= at {
            let len = if index == 0 { (2 * at + 1).min(PAGE_ELEMENTS) } else { PAGE_ELEMENTS };
            self.bytes -= bytes_of(page);
            *page = (0..len).map(|at| page.get(at).cloned().flatten()).collect();
            self.bytes += bytes_of(page);
        }
        let Some(slot) = Arc::make_mut(page).get_mut(at) else { return };
        let old = std::mem::replace(slot, new);
        if let Some(new) = slot {
            self.bytes += new.strings().map(|text| bytes_of(text)).sum::<usize>();
            self.with_attributes += usize::from(new.attributes.is_some());
        }
        let Some(old) = old else { return };
        self.with_attributes -= usize::from(old.attributes.is_some());
        for text in old.strings() {
            self.bytes -= bytes_of(text);
            if !slot.iter().flat_map(Element::strings).any(|kept| Arc::ptr_eq(kept, text)) {
                report_if_shared(text);
            }
        }
    }
}

fn bytes_of<T>(items: &[T]) -> usize {
    heap::shared(size_of_val(items))
}

fn report_if_shared<T>(items: &Arc<[T]>) {
    if Arc::strong_count(items) > 1 {
        unshared::add(bytes_of(items));
    }
}
