//! Tests that need tests/rig: its fault tools, its DNS server or its expandable volumes.
//!
//! On any other cluster, leave them out with `--skip rig::`.

mod addresses;
mod applications;
mod arbiters;
mod assigned_ids;
mod autoscaling;
mod backup;
mod cert_manager;
mod comparison;
mod credentials;
mod durability;
mod empty_restart;
mod failover;
mod fleet_update;
mod gateway;
mod healing;
mod idle_fleet;
mod instance_chart;
mod maintenance;
mod mission;
mod namespaced;
mod operator_crash;
mod outages;
mod relayed_workers;
mod resize;
mod search;
mod standby;
mod sync;
mod too_old;
mod upgrade;
