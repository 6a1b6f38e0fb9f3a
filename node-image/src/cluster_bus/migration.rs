//! Slot migration jobs. The bus thread keeps the list, and each job runs on its own thread.

pub(crate) mod drain;
mod events;
pub(crate) mod functions;
mod job;
pub(crate) mod jobs;
mod replica_acks;
mod state;
pub(crate) mod stream;
mod successor;
mod transfer;
