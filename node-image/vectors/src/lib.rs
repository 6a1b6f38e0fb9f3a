//! Vector distances and the HNSW graph, for search indexes and vector sets. No I/O and no clock.
//!
//! A [`Space`] turns bytes into [`Vector`]s and measures between them. A [`Graph`] finds the
//! nearest ones, and is a plain value. A [`VectorIndex`] leaves the work on its graph to a
//! [`Worker`], which another thread can run.
//!
//! This crate is for Holdfast's own programs, and can change in any release. Only the CRDs' types
//! in `holdfast::api` are meant for other programs.

#![warn(unreachable_pub)]

mod cpu;
mod element;
mod graph;
mod heap;
mod index;
mod kernels;
mod pages;
mod space;
#[cfg(test)]
mod testing;

pub use element::Element;
pub use graph::{Graph, NodeId, Restoring, SavedNode};
pub use index::{Handle, Reader, VectorIndex, Worker};
pub use space::{Metric, Space, Storage, Vector, VectorError};

pub use cpu::prefetch;
