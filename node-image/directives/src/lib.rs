//! The node's configuration directives, and the parsers of their values. No I/O.
//!
//! The node reads its configuration with them, and the operator checks `spec.config` with them. So
//! the operator cannot accept a value that the node would refuse.
//!
//! This crate is for Holdfast's own programs, and can change in any release. Only the CRDs' types
//! in `holdfast::api` are meant for other programs.

#![warn(unreachable_pub)]

mod directive;
pub mod foreign;
#[deny(clippy::indexing_slicing)]
pub mod kinds;
mod owned;
pub mod table;

pub use kinds::Kind;
pub use owned::why_owned;
pub use table::{Directive, Name, TABLE};

/// Starts a line whose directive is skipped by nodes that do not know it.
pub const IF_KNOWN: &str = "#holdfast-if-known ";

/// When a change of a directive takes effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum When {
    /// CONFIG SET changes it at once.
    Live,
    /// CONFIG SET changes it at once, but a change in the watched file needs a restart, because all
    /// nodes must change together or other files must exist first.
    Asked,
    /// It is read only at startup.
    Start,
    /// CONFIG SET changes it at once, under `enable-protected-configs`.
    Protected,
}

/// The value of one directive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    /// A number, a number of bytes, a yes or a no (1 or 0).
    Number(i64),
    /// Text in its canonical form.
    Text(String),
}
