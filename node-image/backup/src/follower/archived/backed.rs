//! A live source whose archive serves the bytes that its backlog no longer has.
//!
//! The store is asked only then, and on another thread, so one that is silent stops no other shard.

use std::collections::BTreeMap;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use holdfast_wire::backup_agent::RecoveryJob;
use holdfast_wire::slot::SlotSet;

use super::POLL_INTERVAL;
use super::streams::Streams;
use crate::error::{Result, lock};
use crate::follower::live::Live;
use crate::follower::{ShardView, Size, Source, View};
use crate::target::Target;

/// An archive that brings no progress for this long is given up, and the slots are copied.
const WAIT_MAX: Duration = Duration::from_secs(15);
/// How long one step waits for the store.
const STEP_WAIT: Duration = Duration::from_millis(100);

/// A stream that does not get past an offset.
struct Wait {
    from: u64,
    /// The time without a longer answer, apart from that in which the follower did not ask.
    stalled: Duration,
    asked: Instant,
    length: usize,
    answer: Option<Receiver<Result<Vec<u8>>>>,
}

pub(crate) struct Backed<'a> {
    live: Live<'a>,
    /// With the time of the last poll that succeeded.
    archive: Arc<Mutex<(Streams, Option<Instant>)>>,
    /// By stream.
    waits: BTreeMap<String, Wait>,
}

impl<'a> Backed<'a> {
    pub(crate) fn new(live: Live<'a>, job: &RecoveryJob) -> Self {
        let archive = Arc::new(Mutex::new((Streams::new(job), None)));
        Self { live, archive, waits: BTreeMap::new() }
    }

    fn ask(&self, shard: &ShardView, from: u64, bytes_max: usize) -> Receiver<Result<Vec<u8>>> {
        let ((sender, answer), asked) = (mpsc::channel(), Instant::now());
        let (archive, shard) = (Arc::clone(&self.archive), shard.clone());
        // If no thread can be started, the sender is dropped.
        let _ = std::thread::Builder::new().spawn(move || {
            let (streams, polled) = &mut *lock(&archive);
            let mut read = || {
                if polled.is_none_or(|at| at.elapsed() >= POLL_INTERVAL) {
                    streams.poll(0)?;
                    *polled = Some(Instant::now());
                }
                streams.read(&shard, from, bytes_max)
            };
            if asked.elapsed() < WAIT_MAX {
                let _ = sender.send(read());
            }
        });
        answer
    }

    fn fill(&mut self, shard: &ShardView, from: u64, bytes_max: usize) -> Option<Vec<u8>> {
        let wait = self.waits.remove(&shard.end.stream).filter(|wait| wait.from == from);
        let mut wait = wait.unwrap_or(Wait {
            from,
            stalled: Duration::ZERO,
            asked: Instant::now(),
            length: 0,
            answer: None,
        });
        wait.stalled +=
            std::mem::replace(&mut wait.asked, Instant::now()).elapsed().min(POLL_INTERVAL);
        let answer = wait.answer.take().unwrap_or_else(|| self.ask(shard, from, bytes_max));
        let mut bytes = match answer.recv_timeout(STEP_WAIT) {
            Ok(Ok(bytes)) => bytes,
            Ok(Err(error)) if !error.reason.is_transient() => {
                tracing::warn!("The archive cannot fill a gap of {}: {error}.", shard.name);
                return None;
            }
            Ok(Err(_)) | Err(RecvTimeoutError::Disconnected) => Vec::new(),
            Err(RecvTimeoutError::Timeout) => {
                wait.answer = Some(answer);
                Vec::new()
            }
        };
        // The same bytes again may end within a transaction.
        if bytes.len() > wait.length || bytes.len() >= bytes_max {
            (wait.stalled, wait.length) = (Duration::ZERO, bytes.len());
        } else if wait.stalled >= WAIT_MAX {
            tracing::warn!("The archive has not filled a gap of {} in time.", shard.name);
            return None;
        }
        self.waits.insert(shard.end.stream.clone(), wait);
        bytes.truncate(bytes_max);
        Some(bytes)
    }
}

impl Source<Target> for Backed<'_> {
    fn view(&mut self) -> Result<View> {
        self.waits.retain(|_, wait| wait.asked.elapsed() < 20 * WAIT_MAX);
        // Gaps are rare, so what one has loaded would stay for days.
        if self.waits.values().all(|wait| wait.asked.elapsed() > WAIT_MAX)
            && let Ok((streams, polled)) = self.archive.try_lock().as_deref_mut()
            && polled.take().is_some()
        {
            streams.unload();
        }
        self.live.view()
    }

    fn read(&mut self, shard: &ShardView, from: u64, bytes_max: usize) -> Result<Option<Vec<u8>>> {
        Ok(self.live.read(shard, from, bytes_max)?.or_else(|| self.fill(shard, from, bytes_max)))
    }

    fn copy(&mut self, shard: &ShardView, slots: &SlotSet, target: &mut Target) -> Result<u64> {
        self.live.copy(shard, slots, target)
    }

    fn size(&mut self, shard: &ShardView) -> Result<Option<Size>> {
        self.live.size(shard)
    }
}
