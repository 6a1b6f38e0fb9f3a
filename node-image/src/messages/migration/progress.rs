//! The state and progress of one slot migration job, shared by the threads that work on it.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Mutex, PoisonError};

use holdfast_cluster::SlotMap;
use holdfast_wire::id::NodeId;
use holdfast_wire::resp::ReplyBuf;
use holdfast_wire::slot::SlotSet;
use holdfast_wire::state::MigrationState;

use crate::base::clock::unix_ms;

/// The state of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum JobState {
    Running,
    Success,
    Failed,
    Cancelled,
}

impl JobState {
    fn name(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Success => "success",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        }
    }
}

/// One job, shared by the job list and the job's thread or, on the target, the command thread.
#[derive(Debug)]
pub struct Job {
    /// Identifies the job to this node's command thread. 0 on the target.
    pub(crate) number: u64,
    /// True on the target.
    pub(crate) is_import: bool,
    pub(crate) name: String,
    pub(crate) slots: SlotSet,
    pub(crate) source: NodeId,
    pub(crate) target: NodeId,
    pub(crate) created_ms: u64,
    pub(crate) keys_moved: AtomicU64,
    pub(crate) keys_total: AtomicU64,
    pub(crate) bytes_moved: AtomicU64,
    pub(crate) updated_ms: AtomicU64,
    /// When the target last acknowledged data.
    pub(crate) acked_ms: AtomicU64,
    pub(crate) cancelled: AtomicBool,
    remaining: Mutex<SlotSet>,
    end: Mutex<(JobState, String)>,
}

impl Job {
    pub(crate) fn new(
        number: u64,
        slots: SlotSet,
        (source, target): (NodeId, NodeId),
        now_ms: u64,
    ) -> std::io::Result<Self> {
        let mut name = [0; 20];
        getrandom::fill(&mut name).map_err(std::io::Error::other)?;
        Ok(Self {
            number,
            is_import: false,
            name: NodeId(name).to_string(),
            remaining: Mutex::new(slots.clone()),
            slots,
            source,
            target,
            created_ms: now_ms,
            keys_moved: AtomicU64::new(0),
            keys_total: AtomicU64::new(0),
            bytes_moved: AtomicU64::new(0),
            updated_ms: AtomicU64::new(now_ms),
            acked_ms: AtomicU64::new(now_ms),
            cancelled: AtomicBool::new(false),
            end: Mutex::new((JobState::Running, String::new())),
        })
    }

    /// Creates an import job with the name that the source gave it, if any.
    pub(crate) fn import(
        name: Option<NodeId>,
        slots: SlotSet,
        sides: (NodeId, NodeId),
    ) -> std::io::Result<Self> {
        let mut job = Self::new(0, slots, sides, unix_ms())?;
        job.is_import = true;
        job.name = name.map_or(job.name, |name| name.to_string());
        Ok(job)
    }

    /// Records more bytes received by an import.
    pub(crate) fn received(&self, bytes: usize) {
        let now_ms = unix_ms();
        self.bytes_moved.fetch_add(bytes as u64, Relaxed);
        self.updated_ms.store(now_ms, Relaxed);
        self.acked_ms.store(now_ms, Relaxed);
    }

    /// Call it for each slot map, but only once that is on its way to the command thread. A job
    /// that ended before that would reopen slots that the target already serves.
    pub(crate) fn on_routing_sent(&self, routing: &SlotMap) {
        if routing.own_number().is_some() {
            let mut remaining = self.remaining.lock().unwrap_or_else(PoisonError::into_inner);
            *remaining = remaining.intersection(&routing.slots_of(self.source));
        }
    }

    /// The slots that the source has owned throughout. The others are not moved again if they
    /// come back.
    pub(crate) fn remaining_slots(&self) -> SlotSet {
        self.remaining.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// True if the job should stop at the next safe point.
    pub(crate) fn is_cancelled(&self) -> bool {
        self.cancelled.load(Relaxed)
    }

    /// State, and the reason of a failure.
    pub(crate) fn state(&self) -> (JobState, String) {
        self.end.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Records the job's final state.
    pub(crate) fn ended(&self, state: JobState, reason: String) {
        self.updated_ms.store(unix_ms(), Relaxed);
        *self.end.lock().unwrap_or_else(PoisonError::into_inner) = (state, reason);
    }

    pub(crate) fn is_running(&self) -> bool {
        self.state().0 == JobState::Running
    }

    /// Estimates the bytes left to send from the average size of the keys so far.
    fn left_bytes(&self) -> u64 {
        let moved = self.keys_moved.load(Relaxed);
        let left = self.keys_total.load(Relaxed).saturating_sub(moved);
        self.bytes_moved.load(Relaxed) / moved.max(1) * left
    }

    pub(crate) fn describe(&self) -> MigrationState {
        let (state, error) = self.state();
        let until_ms =
            if state == JobState::Running { unix_ms() } else { self.updated_ms.load(Relaxed) };
        MigrationState {
            job: self.name.clone(),
            outgoing: !self.is_import,
            peer_id: if self.is_import { self.source } else { self.target }.to_string(),
            slots: self.slots.ranges(),
            state: state.name().to_owned(),
            keys_moved: self.keys_moved.load(Relaxed),
            keys_total: self.keys_total.load(Relaxed),
            bytes_moved: self.bytes_moved.load(Relaxed),
            running_ms: until_ms.saturating_sub(self.created_ms),
            error,
        }
    }

    /// One entry of GETSLOTMIGRATIONS: a map with the fields of Valkey 9.
    pub(crate) fn write(&self, out: &mut ReplyBuf) {
        let (state, message) = self.state();
        let ranges: Vec<String> =
            self.slots.ranges().iter().map(|(start, end)| format!("{start}-{end}")).collect();
        let seconds = |ms: &AtomicU64| ms.load(Relaxed) / 1000;
        let left_bytes = if state == JobState::Running { self.left_bytes() } else { 0 };
        out.map(12);
        let mut text = |name: &str, value: &str| {
            out.bulk_str(name);
            out.bulk_str(value);
        };
        text("name", &self.name);
        text("operation", if self.is_import { "IMPORT" } else { "EXPORT" });
        text("slot_ranges", &ranges.join(" "));
        text("source_node", &self.source.to_string());
        text("target_node", &self.target.to_string());
        text("state", state.name());
        text("message", &message);
        let numbers = [
            ("create_time", self.created_ms / 1000),
            ("last_update_time", seconds(&self.updated_ms)),
            ("last_ack_time", seconds(&self.acked_ms)),
            // Nothing is forked here, so nothing is copied on write.
            ("cow_size", 0),
            ("remaining_repl_size", left_bytes),
        ];
        for (name, number) in numbers {
            out.bulk_str(name);
            out.integer(i64::try_from(number).unwrap_or(i64::MAX));
        }
    }
}
