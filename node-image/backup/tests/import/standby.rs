//! Two clusters of node processes, and an agent that makes one follow the other.

mod following;
pub(crate) mod pair;
mod roles;
