//! The startup, liveness and readiness checks, as pure functions that return a reason.
//!
//! A false negative costs differently for each. Failing liveness kills a process that holds data,
//! while failing readiness only removes the node from a Service briefly. So liveness fails only for
//! a thread that is truly stuck: a script that runs for 30 seconds must not get a primary killed.

use holdfast_wire::state::{BootState, NodeRole};

use crate::base::stats::disk_status::DiskFault;

/// A bus thread without a loop iteration for this long is stuck.
const BUS_STUCK_MS: u64 = 20_000;

/// A command thread without a loop iteration or a tick from long work for this long is stuck.
const CORE_STUCK_MS: u64 = 60_000;

/// The inputs of the three checks.
#[derive(Debug, Clone, Default)]
pub struct Health {
    /// The boot state.
    pub boot: BootState,
    /// The percentage of the data files loaded.
    pub loaded_percent: i64,
    /// Role of the node.
    pub role: NodeRole,
    /// False when the node runs without the cluster protocol.
    pub cluster_enabled: bool,
    /// The cluster is `ok` in this node's view.
    pub cluster_ok: bool,
    /// Slots that this node owns.
    pub slots_owned: u16,
    /// The node is managed by the operator.
    pub is_managed: bool,
    /// Some node is its replica.
    pub is_followed: bool,
    /// For an arbiter: whether it is one of the voters.
    pub arbiter_votes: Option<bool>,
    /// A replica's link is up and its first full sync is complete.
    pub replica_in_sync: bool,
    /// Milliseconds since the bus thread's last loop iteration.
    pub bus_idle_ms: u64,
    /// Milliseconds since the command thread's last loop iteration or tick.
    pub core_idle_ms: u64,
    /// The current disk fault.
    pub disk_fault: Option<DiskFault>,
}

/// Fine, or the reason why not.
pub(crate) type Verdict = Result<(), String>;

impl Health {
    /// Startup: the data is loaded. A node that restarted without data passes, but cannot serve.
    pub(crate) fn started(&self) -> Verdict {
        match self.boot {
            BootState::Loading => {
                Err(format!("loading the dataset from disk: {} %", self.loaded_percent))
            }
            BootState::Ready | BootState::Lame | BootState::Leaving => Ok(()),
        }
    }

    /// Liveness: the bus and command threads are making progress.
    pub(crate) fn alive(&self) -> Verdict {
        if self.bus_idle_ms > BUS_STUCK_MS {
            return Err(format!(
                "the cluster bus thread has been unresponsive for {} ms",
                self.bus_idle_ms
            ));
        }
        if self.core_idle_ms > CORE_STUCK_MS {
            return Err(format!(
                "the command thread has been unresponsive for {} ms",
                self.core_idle_ms
            ));
        }
        Ok(())
    }

    /// Readiness: the node can serve clients.
    ///
    /// A new node is ready as soon as it serves, for tools that wait for that before joining it.
    /// Under the operator it is not: a PodDisruptionBudget would count it as a copy of its shard,
    /// and allow the eviction of the only real one.
    pub(crate) fn ready(&self) -> Verdict {
        self.started()?;
        match self.boot {
            BootState::Lame => {
                return Err(
                    "the node restarted without its data; a replica must take over".to_owned()
                );
            }
            BootState::Leaving => return Err("the node is shutting down".to_owned()),
            BootState::Loading | BootState::Ready => {}
        }
        if !self.cluster_enabled {
            return Ok(());
        }
        if let Some(votes) = self.arbiter_votes {
            // Its PodDisruptionBudget must count only voters.
            return if votes { Ok(()) } else { Err("the arbiter is not a voter yet".to_owned()) };
        }
        match self.role {
            NodeRole::Replica if !self.replica_in_sync => {
                Err("the replica is not in sync with its primary".to_owned())
            }
            NodeRole::Primary if self.slots_owned > 0 && !self.cluster_ok => {
                Err("the cluster is down in this node's view".to_owned())
            }
            NodeRole::Primary if self.slots_owned == 0 && self.is_managed && !self.is_followed => {
                Err("the node has no role in the cluster yet: it owns no slots and is not a \
                     replica"
                    .to_owned())
            }
            NodeRole::Replica | NodeRole::Primary => Ok(()),
        }
    }

    /// What is wrong with the disk. It does not fail [`Health::ready`]: the volumes of a cluster
    /// fill up at about the same time, so its Service would lose every endpoint while the nodes can
    /// still serve reads.
    pub(crate) fn degraded(&self) -> Option<String> {
        let fault = self.disk_fault.as_ref()?;
        let effect = if fault.refuses_writes { "writes are refused; " } else { "" };
        Some(format!("{effect}{}", fault.message))
    }

    /// True while write commands fail because of the disk.
    pub(crate) fn refuses_writes(&self) -> bool {
        self.disk_fault.as_ref().is_some_and(|fault| fault.refuses_writes)
    }

    /// The node is ready, and its disk accepts writes.
    pub(crate) fn ready_for_writes(&self) -> Verdict {
        self.ready()?;
        self.degraded().filter(|_| self.refuses_writes()).map_or(Ok(()), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn serving() -> Health {
        Health {
            boot: BootState::Ready,
            cluster_enabled: true,
            cluster_ok: true,
            slots_owned: 5461,
            ..Health::default()
        }
    }

    #[test]
    fn a_node_that_loads_reports_how_far_it_has_come() {
        let node = Health { boot: BootState::Loading, loaded_percent: 42, ..serving() };
        assert!(node.started().unwrap_err().ends_with("42 %"));
    }

    #[test]
    fn a_long_script_is_no_reason_to_kill_a_primary() {
        assert_eq!(Health { core_idle_ms: 59_000, ..serving() }.alive(), Ok(()));
        assert!(Health { core_idle_ms: 61_000, ..serving() }.alive().is_err());
        assert!(Health { bus_idle_ms: 21_000, ..serving() }.alive().is_err());
    }

    #[test]
    fn a_fresh_node_is_ready_before_it_belongs_to_a_cluster() {
        let fresh = Health { cluster_ok: false, slots_owned: 0, ..serving() };
        assert_eq!(fresh.ready(), Ok(()));
        assert!(Health { boot: BootState::Loading, ..fresh.clone() }.ready().is_err());
        assert!(Health { slots_owned: 1, ..fresh }.ready().is_err());
    }

    /// Otherwise a drain could evict a shard's replica, and then its primary as soon as the
    /// replica's empty replacement is running.
    #[test]
    fn a_fresh_node_of_an_operator_counts_for_no_budget() {
        let fresh = Health { is_managed: true, slots_owned: 0, ..serving() };
        assert!(fresh.ready().is_err());
        assert_eq!(Health { is_followed: true, ..fresh }.ready(), Ok(()));
    }

    #[test]
    fn a_dataless_or_leaving_or_unsynced_node_is_not_ready_but_has_started() {
        for boot in [BootState::Lame, BootState::Leaving] {
            let node = Health { boot, ..serving() };
            assert_eq!(node.started(), Ok(()));
            assert!(node.ready().is_err());
        }
        let replica = Health { role: NodeRole::Replica, slots_owned: 0, ..serving() };
        assert!(replica.ready().is_err());
        assert_eq!(Health { replica_in_sync: true, ..replica }.ready(), Ok(()));
    }
}
