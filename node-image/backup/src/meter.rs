//! The progress of one job, shared between its threads and the control port.

use std::sync::{Arc, Mutex};

use holdfast_wire::backup_agent::Progress;

use crate::error::{Result, lock};

pub(crate) fn now_ms() -> i64 {
    holdfast_node::base::clock::unix_ms() as i64
}

/// A Unix time in RFC 3339.
pub(crate) fn date(at_ms: i64) -> String {
    jiff::Timestamp::from_second(at_ms / 1000).unwrap_or_default().to_string()
}

#[derive(Clone, Default)]
pub(crate) struct Meter(Arc<Mutex<Progress>>);

impl Meter {
    /// Starts an attempt that has this much to do.
    pub(crate) fn start(&self, total: u64, step: String) {
        tracing::info!("Started: {step}.");
        *lock(&self.0) = Progress { started_ms: now_ms(), total, step, ..Progress::default() };
    }

    pub(crate) fn add(&self, done: u64, bytes: u64) {
        let mut progress = lock(&self.0);
        progress.done += done;
        progress.bytes += bytes;
    }

    pub(crate) fn update(&self, change: impl FnOnce(&mut Progress)) {
        change(&mut lock(&self.0));
    }

    /// Records the summary or the final error.
    pub(crate) fn finish(&self, result: Result<String>) {
        let mut progress = Progress { is_finished: true, failure: None, ..self.read() };
        match result {
            Ok(summary) => {
                tracing::info!("Finished: {summary}.");
                (progress.step, progress.done) = (summary, progress.total);
            }
            Err(error) => {
                tracing::error!("Failed: {error}.");
                progress.failure = Some((&error).into());
            }
        }
        *lock(&self.0) = progress;
    }

    pub(crate) fn read(&self) -> Progress {
        let mut progress = lock(&self.0).clone();
        if !progress.is_finished && progress.started_ms > 0 {
            progress.elapsed_ms = now_ms() - progress.started_ms;
        }
        progress
    }
}
