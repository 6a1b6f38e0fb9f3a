//! The poll tokens of the command thread's event loop, by owner.

use std::ops::Range;

use mio::Token;

/// Token of the mailbox's waker.
pub(crate) const MAILBOX: Token = Token(0);

/// Tokens of listeners.
pub(crate) const LISTENERS: Range<usize> = 1..0x100;

/// Tokens that [`crate::engine::replication`] may use; their events go to `replication::on_ready`.
pub(crate) const REPLICATION_TOKENS: Range<usize> = 0x100..0x200;

/// Tokens of the links of gateways.
pub(crate) const GATEWAY_TOKENS: Range<usize> = 0x200..0x800;

/// The first client's token.
pub(crate) const CLIENT_TOKENS: usize = 0x1000;
