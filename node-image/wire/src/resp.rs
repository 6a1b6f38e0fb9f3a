//! RESP2 and RESP3, the client protocol.
//!
//! There are three independent parts: parsing requests ([`request`]), writing replies ([`reply`],
//! with [`shared`] for large values), and parsing replies ([`value`]). All work on byte buffers
//! that the caller owns. [`Client`] reads replies from a stream that the caller supplies.

mod client;
pub mod double;
pub mod reply;
pub mod request;
pub mod shared;
pub mod value;

pub use client::Client;
pub use reply::{Mark, Protocol, ReplyBuf, format_double};
pub use value::Value;
