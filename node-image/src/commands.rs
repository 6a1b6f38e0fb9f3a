//! Command handlers and their table.
//!
//! Each family's file exports `pub const COMMANDS: &[Command]`. [`table`] joins these slices into
//! the one table that dispatch, COMMAND, ACL categories and the reference pages read.
//!
//! A handler receives a [`Ctx`] and the whole request: `args[0]` is the command's name, and
//! `args[1]` is a subcommand's. It uses `ctx.core.store`, writes its reply to `ctx.reply`, and
//! returns `Ok(Outcome::Done)`. For a client's mistake it returns a [`CommandError`], which
//! replaces whatever it has written to the reply.
//!
//! **A handler that changes data must report two things**, and one that changes nothing reports
//! neither:
//!
//! - what a replica must run, with [`Ctx::effect_verbatim`] or [`Ctx::effect`];
//! - which key it changed, with [`Ctx::touched`], for WATCH and for blocked clients.
//!
//! It sends keyspace notifications with `Ctx::notify`, and with [`Ctx::notify_if_gone`] if it may
//! have removed the last element of a collection.
//!
//! [`crate::engine::dispatch`] has already checked arity, authentication, permissions, routing, the
//! node's role, memory and disk errors when a handler runs.

pub mod acl;
pub mod bitmap;
mod blocking_list;
pub mod client;
pub mod cluster;
pub mod command;
pub mod commandlog;
pub mod config;
pub mod connection;
mod cursor;
pub mod debug;
pub mod digest;
pub mod expire;
pub mod function;
pub mod generic;
pub mod geo;
pub mod hash;
pub mod holdfast;
mod hotkeys;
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
mod search;
pub mod server;
pub mod set;
pub mod sorted_set;
pub mod stream;
pub mod string;
pub mod table;
pub mod transaction;
mod types;
mod wait;

pub use crate::engine::dispatch::spec::{Categories, Command, Flags, Group, KeySpec, KeyUse};

pub use crate::engine::dispatch::context::{Block, Ctx, Execute, Origin, Outcome, TimeoutReply};
pub use crate::messages::reply::{AnswerToken, CommandError};
