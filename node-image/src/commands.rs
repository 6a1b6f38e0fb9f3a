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
pub(crate) mod bitmap;
mod blocking_list;
pub(crate) mod client;
pub(crate) mod cluster;
pub(crate) mod command;
pub(crate) mod commandlog;
pub mod config;
pub(crate) mod connection;
mod cursor;
pub mod debug;
pub(crate) mod digest;
pub(crate) mod expire;
pub(crate) mod function;
pub(crate) mod generic;
pub(crate) mod geo;
pub mod hash;
pub(crate) mod holdfast;
mod hotkeys;
pub(crate) mod hyperloglog;
pub(crate) mod info;
pub(crate) mod latency;
pub(crate) mod list;
pub(crate) mod manual;
mod memory;
pub(crate) mod migrate;
mod parse;
pub(crate) mod persistence;
pub(crate) mod pubsub;
pub(crate) mod replication;
mod sample;
pub mod scripting;
mod search;
pub mod server;
pub(crate) mod set;
pub(crate) mod sorted_set;
pub(crate) mod stream;
pub(crate) mod string;
pub mod table;
pub(crate) mod transaction;
mod types;
mod wait;

pub(crate) use crate::engine::dispatch::spec::{Categories, Flags, Group, KeySpec};
pub use crate::engine::dispatch::spec::{Command, KeyUse};

pub(crate) use crate::engine::dispatch::context::{
    Block, Ctx, Execute, Origin, Outcome, TimeoutReply,
};
pub(crate) use crate::messages::reply::CommandError;
