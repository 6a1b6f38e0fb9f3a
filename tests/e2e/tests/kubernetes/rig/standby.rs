//! A standby in another namespace: it follows through faults, takes over, and keeps up with a load.

mod clients;
mod following;
mod lag;
mod regions;
mod roles;
