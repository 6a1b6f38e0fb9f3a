//! Two clusters of node processes, and an agent that makes one follow the other.

pub(crate) mod archive;
mod clients;
mod following;
mod foreign;
pub(crate) mod pair;
mod roles;
