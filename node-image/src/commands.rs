//! What a command is, and what it is given when it runs.
//!
//! Each file below `commands/` exports `pub const COMMANDS: &[Command]`; [`table`] joins these
//! slices into the one table that routing, COMMAND, ACL categories and the docs read.
//!
//! A handler gets a [`crate::engine::dispatch::context::Ctx`] and the whole request (`args[0]` is
//! the command's name, for a subcommand `args[1]` is the subcommand's). It reads and writes
//! `ctx.core.store`, writes its reply into `ctx.reply`, and gives `Ok(Outcome::Done)`. A client's
//! mistake is an `Err(CommandError)`: whatever was written to the reply is then cut off and the
//! error is sent.
//!
//! **A handler that changed something says so twice**: what a replica must run
//! ([`crate::engine::dispatch::context::Ctx::effect_verbatim`] or
//! [`crate::engine::dispatch::context::Ctx::effect`]), and which key it touched
//! ([`crate::engine::dispatch::context::Ctx::touched`], for WATCH and for clients that block on the
//! key). A handler that changed nothing says nothing. Whoever listens to keyspace notifications
//! hears of it by [`crate::engine::dispatch::context::Ctx::notify`] (and, where the last element of
//! a collection may have gone, [`crate::engine::dispatch::context::Ctx::notify_if_gone`]).
//!
//! Checked before a handler runs: arity, authentication, transaction state, keys in one slot,
//! slot served here, write on a replica, memory, disk errors. Not known here: sockets.

pub mod acl;
pub mod bitmap;
mod blocking_list;
pub mod client;
pub mod cluster;
pub mod command;
pub mod commandlog;
pub mod config;
pub mod connection;
pub mod debug;
pub mod digest;
pub mod expire;
pub mod function;
pub mod generic;
pub mod geo;
pub mod hash;
pub mod holdfast;
pub mod hyperloglog;
pub mod info;
pub mod latency;
pub mod list;
pub mod manual;
mod memory;
pub mod migrate;
mod parse;
pub mod persistence;
pub mod pubsub;
pub mod replication;
mod sample;
pub mod scripting;
pub mod server;
pub mod set;
pub mod sorted_set;
pub mod stream;
pub mod string;
pub mod table;
pub mod transaction;
mod wait;

pub use crate::engine::dispatch::spec::{Categories, Command, Flags, Group, KeySpec, KeyUse};

pub use crate::engine::dispatch::context::{Block, Ctx, Execute, Origin, Outcome, TimeoutReply};
pub use crate::messages::reply::{AnswerToken, CommandError};

#[doc(hidden)]
pub use crate::compat::commands::*;
