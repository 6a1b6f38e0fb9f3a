//! The checks.

pub(crate) mod access;
pub(crate) mod content;
pub(crate) mod fleet_update;
pub(crate) mod levels;
pub(crate) mod plugin;
pub(crate) mod recovery;
pub(crate) mod resources;
pub(crate) mod restore;
pub(crate) mod roles;
pub(crate) mod search;
pub(crate) mod slow_clients;
pub(crate) mod standby;
pub(crate) mod state;
pub(crate) mod status;
pub(crate) mod users;
mod writers;
pub(crate) mod writes;

use std::time::{Duration, Instant};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Check {
    /// No acknowledged write or job is lost or repeated beyond what the manual allows.
    Writes,
    /// Status claims no more than is true.
    Status,
    /// The cluster becomes Ready by itself, or names an action that the faults justify.
    Recovery,
    /// A restore equals the history.
    Restore,
    /// No process exceeds its memory limit, and no key is evicted.
    Memory,
    /// Nothing grows without bound.
    Growth,
    /// A standby becomes equal to its source, and keeps its data meanwhile.
    Standby,
    /// Only a new request promotes a cluster, and only force makes two accept writes.
    Roles,
    /// Every node has the users, scripts and settings that any primary was given.
    State,
    /// The plugin reaches every node, and its support bundle has no secret.
    Plugin,
}

#[derive(Debug)]
pub(crate) struct Violation {
    pub(crate) check: Check,
    pub(crate) message: String,
}

pub(crate) type Verdict<T = ()> = Result<T, Violation>;

impl Check {
    pub(crate) fn violation(self, message: impl Into<String>) -> Violation {
        Violation { check: self, message: message.into() }
    }

    pub(crate) fn require(self, holds: bool, message: impl FnOnce() -> String) -> Verdict {
        if holds { Ok(()) } else { Err(self.violation(message())) }
    }
}

/// For how long status, replicas and idle connections may lag. It exceeds `repl-timeout`.
const LAG_MAX: Duration = Duration::from_secs(90);

/// For what must become true in a cluster without faults.
pub(crate) fn eventually<T>(mut check: impl FnMut() -> Verdict<T>) -> Verdict<T> {
    let began = Instant::now();
    loop {
        let verdict = check();
        if verdict.is_ok() || began.elapsed() > LAG_MAX {
            return verdict;
        }
        std::thread::sleep(began.elapsed().min(Duration::from_secs(1)));
    }
}
