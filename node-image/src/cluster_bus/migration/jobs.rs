//! The bus thread's list of CLUSTER MIGRATESLOTS jobs: exports, which run here, and imports, which
//! the command thread reports.
//!
//! Finished jobs stay listed for a while, so that their result can be read, but they do not survive
//! a restart. nodes.conf does. If it allows another node to claim slots, a job was interrupted, and
//! a new job resolves the outcome.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use holdfast_cluster::{Leaving, SlotMap};
use holdfast_wire::id::NodeId;
use holdfast_wire::resp::ReplyBuf;
use holdfast_wire::slot::SlotSet;
use holdfast_wire::state::MigrationState;

use super::{job, successor};
use crate::messages::bus::{FromBus, ToBus};
use crate::messages::migration::progress::Job;
use crate::messages::migration::{KeyRequest, MigrationCommand};
use crate::messages::reply::CommandError;
use crate::messages::shared::Shared;
use crate::messages::{Outbox, ToCore, WriteReply};

/// Finished jobs that stay listed.
const FINISHED_MAX: usize = 100;

/// Maximum number of concurrent jobs.
const RUNNING_MAX: usize = 16;

/// All jobs, the oldest first.
pub(crate) struct Jobs {
    me: NodeId,
    shared: Arc<Shared>,
    to_core: Outbox<ToCore>,
    to_bus: Outbox<ToBus>,
    jobs: VecDeque<Arc<Job>>,
    /// Migrations left open by a previous incarnation have been picked up.
    knows_past: bool,
    /// A thread is querying the outcome of the primary's migration.
    wants_outcome: bool,
    /// Number of jobs started so far.
    count: u64,
}

impl Jobs {
    pub(crate) fn new(
        me: NodeId,
        shared: Arc<Shared>,
        to_core: Outbox<ToCore>,
        to_bus: Outbox<ToBus>,
    ) -> Self {
        Self {
            me,
            shared,
            to_core,
            to_bus,
            jobs: VecDeque::new(),
            knows_past: false,
            wants_outcome: false,
            count: 0,
        }
    }

    /// The first routing after startup lists the slots that a previous incarnation let another node
    /// claim. The command thread holds them, before it gets the routing, until the job opens them.
    pub(crate) fn on_routing(&mut self, routing: &SlotMap) {
        let wants_outcome = routing.transit.wants_outcome;
        if !std::mem::replace(&mut self.wants_outcome, wants_outcome)
            && wants_outcome
            && let Err(error) = successor::start(self.road())
        {
            // Retry on the next routing update that needs the outcome.
            self.wants_outcome = false;
            tracing::error!("failed to query the outcome of the primary's slot migration: {error}");
        }
        if std::mem::replace(&mut self.knows_past, true) {
            return;
        }
        self.me = routing.my_id;
        self.resolve(&routing.transit.leaving, self.shared.started_ms);
    }

    /// See [`Job::on_routing_sent`].
    pub(crate) fn on_routing_sent(&self, routing: &SlotMap) {
        self.exports().for_each(|job| job.on_routing_sent(routing));
    }

    /// `DEBUG MIGRATION-HOLD 6`: the jobs go on while this thread stands still, as if preempted.
    pub(crate) fn stall_if_requested(&self) {
        if self.shared.migration_held_at.compare_exchange(6, 0, Relaxed, Relaxed).is_ok() {
            std::thread::sleep(std::time::Duration::from_millis(300));
        }
    }

    /// Closes slots that an earlier process or primary let these nodes claim, and asks the outcome.
    pub(crate) fn resolve(&mut self, handoffs: &BTreeMap<NodeId, Leaving>, now_ms: u64) {
        for (target, leaving) in handoffs {
            let slots = leaving.slots.clone();
            self.to_core.send(ToCore::Bus(FromBus::Keys(KeyRequest::Hold(slots.clone()))));
            if let Err(error) = self.begin(slots, *target, now_ms, true) {
                // Without a job, the slots would stay closed forever.
                tracing::error!("failed to resolve an interrupted slot migration: {error}");
                std::process::abort();
            }
        }
    }

    fn begin(
        &mut self,
        slots: SlotSet,
        target: NodeId,
        now_ms: u64,
        is_past: bool,
    ) -> std::io::Result<()> {
        self.count += 1;
        let job = Arc::new(Job::new(self.count, slots, (self.me, target), now_ms)?);
        job.on_routing_sent(&self.shared.bus.routing());
        job::start(Arc::clone(&job), self.road(), is_past)?;
        self.jobs.push_back(job);
        Ok(())
    }

    fn road(&self) -> job::Channels {
        job::Channels {
            shared: Arc::clone(&self.shared),
            to_core: self.to_core.clone(),
            to_bus: self.to_bus.clone(),
        }
    }

    /// `HOLDFAST MOVEKEYS`.
    pub(crate) fn move_keys(&self, slots: SlotSet, target: NodeId) -> Result<(), CommandError> {
        super::drain::start(self.road(), slots, target)
    }

    /// All jobs as `HOLDFAST STATE` reports them.
    pub(crate) fn states(&self) -> Vec<MigrationState> {
        self.jobs.iter().map(|job| job.describe()).collect()
    }

    /// True if a job is running. Its progress changes without an event.
    pub(crate) fn any_running(&self) -> bool {
        self.jobs.iter().any(|job| job.is_running())
    }

    /// The source nodes of running imports.
    pub(crate) fn sources(&self) -> impl Iterator<Item = NodeId> {
        self.jobs.iter().filter(|job| job.is_import && job.is_running()).map(|job| job.source)
    }

    /// Running exports.
    fn exports(&self) -> impl Iterator<Item = &Arc<Job>> {
        self.jobs.iter().filter(|job| !job.is_import && job.is_running())
    }

    /// Records a new import. Each attempt of a job is a new import, and only the last is listed.
    pub(crate) fn note_import(&mut self, job: Arc<Job>) {
        self.jobs.retain(|one| !one.is_import || one.is_running() || one.name != job.name);
        self.jobs.push_back(job);
        self.forget_old();
    }

    /// Executes a command that starts, cancels or lists jobs.
    pub(crate) fn take_command(
        &mut self,
        command: MigrationCommand,
        routing: &SlotMap,
        now_ms: u64,
    ) -> Result<WriteReply, CommandError> {
        // CLUSTER RESET HARD gives a new id.
        self.me = routing.my_id;
        match command {
            MigrationCommand::Start(parts) => self.start(parts, routing, now_ms)?,
            // An import can be cancelled only on its source.
            MigrationCommand::Cancel if self.exports().next().is_none() => {
                return Err(CommandError::new("ERR No migrations ongoing"));
            }
            MigrationCommand::Cancel => {
                for job in self.exports() {
                    job.cancelled.store(true, Relaxed);
                }
            }
            MigrationCommand::List => {
                let jobs: Vec<Arc<Job>> = self.jobs.iter().rev().cloned().collect();
                return Ok(Box::new(move |out: &mut ReplyBuf| {
                    out.array(jobs.len());
                    for job in &jobs {
                        job.write(out);
                    }
                }));
            }
        }
        Ok(Box::new(ReplyBuf::ok))
    }

    fn start(
        &mut self,
        parts: Vec<(SlotSet, NodeId)>,
        routing: &SlotMap,
        now_ms: u64,
    ) -> Result<(), CommandError> {
        for (slots, target) in &parts {
            self.check(slots, *target, routing)?;
        }
        if self.exports().count() + parts.len() > RUNNING_MAX {
            return Err(CommandError::text(format!(
                "ERR at most {RUNNING_MAX} slot migrations can run at a time"
            )));
        }
        for (slots, target) in parts {
            self.begin(slots, target, now_ms, false).map_err(|error| {
                CommandError::text(format!("ERR failed to start a slot migration: {error}"))
            })?;
        }
        self.forget_old();
        Ok(())
    }

    fn check(
        &self,
        slots: &SlotSet,
        target: NodeId,
        routing: &SlotMap,
    ) -> Result<(), CommandError> {
        if routing.my_primary.is_some() {
            return Err(CommandError::new("ERR Slot migration can only be used on primary nodes."));
        }
        let Some(node) = routing.node(target) else {
            return Err(CommandError::text(format!("ERR unknown node {target}")));
        };
        if target == self.me {
            return Err(CommandError::new("ERR the target of a slot migration is the node itself"));
        }
        if node.primary.is_some() {
            return Err(CommandError::text(format!("ERR node {target} is not a primary")));
        }
        if node.failed {
            return Err(CommandError::text(format!("ERR node {target} is marked as failed")));
        }
        // Accept slots that the target already owns: an interrupted job moved them.
        let ours = routing.slots_of(self.me).union(&routing.slots_of(target));
        if let Some(foreign) = slots.difference(&ours).iter().next() {
            return Err(CommandError::text(format!(
                "ERR slot {foreign} is not served by this node"
            )));
        }
        if let Some(job) = self.exports().find(|job| job.slots.intersects(slots)) {
            return Err(CommandError::text(format!(
                "ERR some of the slots are already being moved by migration {}",
                job.name
            )));
        }
        Ok(())
    }

    fn forget_old(&mut self) {
        let mut surplus = self.jobs.len().saturating_sub(FINISHED_MAX);
        self.jobs.retain(|job| {
            let keep = surplus == 0 || job.is_running();
            surplus -= usize::from(!keep);
            keep
        });
    }
}
