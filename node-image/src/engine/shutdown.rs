//! Graceful shutdown on SIGTERM, SIGINT and SHUTDOWN.
//!
//! ```text
//!   request ──> switchover (a primary with a replica in sync; 5 s) ──> redirect (clients get
//!           │   MOVED; 2 s, less without clients) ───────────────────────────┐
//!           └─> wait for replicas (outside cluster mode; `shutdown-timeout`) ┴─> flush (log,
//!               data files and nodes.conf reach the disk) ──> wait for the backup agent
//!               ──> deliver the output of gateways' clients ──> exit code 0
//! ```
//!
//! A replica, a node without slots and a primary without a suitable replica go straight to the
//! flush. From then on a replica applies no more of the stream, and begins no election. But first,
//! SIGTERM can wait for another copy of the shard (`shutdown/last_copy.rs`).
//!
//! Before the flush, SHUTDOWN ABORT cancels the shutdown, except during a switchover. A failed
//! snapshot cancels it too, unless the slots have already moved. On a second signal, the signal
//! thread exits the process at once.

mod last_copy;
mod options;

use std::sync::mpsc::{Receiver, TryRecvError, channel};

use holdfast_cluster::SwitchoverResult;
use holdfast_wire::state::BootState;

use crate::config::Name;
use crate::disk::ToDisk;
use crate::engine::clients::ClientKind;
use crate::engine::core::Core;
use crate::engine::durability::saved_copy;
use crate::engine::replication::{marks, observers};
use crate::engine::search::graph_cache;
use crate::engine::{gateway, migration, persistence, replication};
use crate::messages::bus::ToBus;
use crate::messages::reply::{AnswerToken, CommandError};
pub(crate) use options::{ShutdownOptions, Snapshot};

/// Timeout for the switchover.
pub(crate) const SWITCHOVER_MS: u64 = 5000;

/// The bus thread times out a switchover itself. After this extra time it is assumed to be stuck.
const GRACE_MS: i64 = 500;

/// How long clients are redirected to the new primary before the node exits.
const REDIRECT_MS: i64 = 2000;

/// Timeout for the final flush to disk.
const FLUSH_MS: i64 = 10_000;

#[derive(Debug, Default)]
enum Phase {
    #[default]
    Serving,
    SwitchingOver {
        until_ms: i64,
    },
    Redirecting {
        until_ms: i64,
    },
    /// Writes have stopped, and lagging replicas are catching up.
    AwaitingReplicas {
        until_ms: i64,
        offset: u64,
    },
    /// Writes have stopped; the first base of the append-only file is being written.
    AwaitingBase,
    /// Writes have stopped. The backup agent gets the final mark before a save blocks this thread.
    SendingMark {
        until_ms: i64,
    },
    /// Writes have stopped; the last turn's effects have yet to be sent to the disk thread.
    Draining {
        turns: u8,
    },
    Flushing {
        until_ms: i64,
        answer: Receiver<Result<(), String>>,
    },
    /// The disk is done; the backup agent has yet to acknowledge the end of the stream.
    AwaitingObservers {
        until_ms: i64,
        exit_code: u8,
    },
}

/// The progress of a shutdown.
#[derive(Debug, Default)]
pub struct Shutdown {
    phase: Phase,
    how: ShutdownOptions,
    /// A signal that was received but not yet handled.
    signalled: Option<ShutdownOptions>,
    /// When to handle it.
    signal_due_ms: i64,
    /// Until when it may wait for another copy of the shard.
    waits_until_ms: i64,
    /// Clients have had their time to follow a switchover. Two stopping nodes would otherwise pass
    /// the slots back and forth.
    has_redirected: bool,
    /// A SHUTDOWN received in this turn.
    requested: Option<ShutdownOptions>,
    /// Clients that sent SHUTDOWN. They get a reply only if the shutdown is cancelled.
    asked: Vec<AnswerToken>,
    /// The previous boot state, restored if the shutdown is cancelled.
    was: Option<BootState>,
    /// The shutdown can no longer be cancelled: memory holds writes that were not logged.
    is_final: bool,
}

impl Shutdown {
    /// True from the moment a shutdown is requested.
    pub(crate) fn is_under_way(&self) -> bool {
        // A running script must see the request before the end of the turn, which handles it.
        self.requested.is_some() || !matches!(self.phase, Phase::Serving)
    }

    /// True once the data files get no more writes, so anything accepted now would be lost.
    pub(crate) fn has_closed(&self) -> bool {
        use Phase::{AwaitingObservers, Draining, Flushing};
        matches!(self.phase, Draining { .. } | Flushing { .. } | AwaitingObservers { .. })
    }

    /// True while writes are paused, and the shutdown can still be cancelled.
    pub(crate) fn has_paused(&self) -> bool {
        use Phase::{AwaitingBase, AwaitingReplicas, SendingMark};
        matches!(self.phase, AwaitingReplicas { .. } | AwaitingBase | SendingMark { .. })
    }

    pub(crate) fn is_immediate(&self) -> bool {
        self.how.now
    }

    /// Returns the number of clients waiting in SHUTDOWN.
    pub(crate) fn asked(&self) -> usize {
        self.asked.len()
    }

    /// Returns the time left for replicas to catch up, if the node is waiting for them.
    pub(crate) fn remaining_ms(&self, now_ms: i64) -> Option<i64> {
        match self.phase {
            Phase::AwaitingReplicas { until_ms, .. } => Some((until_ms - now_ms).max(0)),
            _ => None,
        }
    }
}

/// Records SIGTERM or SIGINT. It is handled at the end of the turn, or when a paused cron resumes.
pub(crate) fn on_signal(core: &mut Core, is_interrupt: bool) {
    let name = if is_interrupt { Name::ShutdownOnSigint } else { Name::ShutdownOnSigterm };
    let how = ShutdownOptions::by_signal(core, name);
    // Relayed clients reconnect at once. The Service must have dropped this pod by then.
    let lingers = core.standalone.relayed() > 0 && !how.now;
    core.shutdown.signal_due_ms = if lingers { core.now_ms + REDIRECT_MS } else { 0 };
    core.shutdown.signalled = Some(how);
    last_copy::start(core, how, is_interrupt);
}

/// Handles SHUTDOWN. On exit the connection closes without a reply. If the shutdown is cancelled,
/// the token is answered with an error.
pub(crate) fn request(core: &mut Core, how: ShutdownOptions, token: AnswerToken) {
    // Deferred, because the token can be answered only once its client is waiting for it.
    core.shutdown.asked.push(token);
    core.shutdown.requested = Some(how);
}

/// Handles the SHUTDOWN or signal received during the turn.
fn obey(core: &mut Core) {
    if let Some(how) = core.shutdown.requested.take() {
        if matches!(core.shutdown.phase, Phase::AwaitingReplicas { .. }) && how.now {
            core.shutdown.how = how;
            flush(core);
        } else if !core.shutdown.is_under_way() {
            begin(core, how);
        }
    }
    if !core.cron_paused
        && core.shutdown.signalled.is_some()
        && core.now_ms >= core.shutdown.signal_due_ms
        && !observers::is_taking_over(core)
        && (core.shutdown.is_under_way() || !last_copy::delays_signal(core))
        && let Some(how) = core.shutdown.signalled.take()
        && !core.shutdown.is_under_way()
    {
        begin(core, how);
    }
}

/// SHUTDOWN ABORT.
pub(crate) fn abort(core: &mut Core) -> Result<(), CommandError> {
    if core.shutdown.is_final {
        return Err(CommandError::new(
            "ERR The shutdown cannot be aborted, because it has already killed a script.",
        ));
    }
    let pending = core.shutdown.signalled.take().is_some();
    match core.shutdown.phase {
        Phase::Serving if pending => core.shared.stats.shutdown_asked.set(0),
        _ if core.shutdown.has_paused() => call_off(core),
        Phase::SwitchingOver { .. } | Phase::Redirecting { .. } => {
            return Err(CommandError::new(
                "ERR The shutdown cannot be aborted, because the switchover has already started.",
            ));
        }
        _ => return Err(CommandError::new("ERR No shutdown in progress.")),
    }
    core.shared.stats.awaits_successor.set(0);
    tracing::warn!("Shutdown manually aborted.");
    Ok(())
}

/// Cancels the shutdown and resumes normal service.
fn call_off(core: &mut Core) {
    core.shutdown.phase = Phase::Serving;
    // A switchover that is still running ends the pause itself.
    if !core.pauses.is_handing_over() {
        core.pauses.set_cluster(None);
    }
    if let Some(was) = core.shutdown.was.take() {
        core.shared.set_boot(was);
    }
    core.shared.stats.shutdown_asked.set(0);
    for token in std::mem::take(&mut core.shutdown.asked) {
        core.answer(token, |reply| reply.error("ERR Errors trying to SHUTDOWN. Check logs."));
    }
}

fn begin(core: &mut Core, how: ShutdownOptions) {
    tracing::info!("User requested shutdown...");
    core.shutdown.how = how;
    if persistence::boot::is_loading(core) {
        // Partly loaded data must not overwrite the complete snapshot.
        core.shutdown.how.snapshot = Snapshot::Skip;
    }
    core.shared.stats.awaits_successor.set(0);
    let has_successor = core.shared.stats.synced_replicas.get() > 0;
    let was = core.shared.boot();
    core.shutdown.was = Some(was);
    core.shared.set_boot(BootState::Leaving);
    // After a disk failure, switch over despite `now`: replicas have the writes that the disk lost.
    let is_switchover = !how.now || core.persistence.has_failed();
    if owns_slots(core) && has_successor && is_switchover && was == BootState::Ready {
        core.to_bus.send(ToBus::Leave { deadline_ms: SWITCHOVER_MS });
        let until_ms = core.now_ms + SWITCHOVER_MS as i64 + GRACE_MS;
        core.shutdown.phase = Phase::SwitchingOver { until_ms };
        return;
    }
    let timeout_ms = core.config.int(Name::ShutdownTimeout).saturating_mul(1000);
    let offset = core.log.end();
    if how.now || timeout_ms == 0 || !replication::has_lagging(core, offset) {
        return flush(core);
    }
    core.pauses.set_cluster(Some(i64::MAX));
    replication::ask_for_acks(core);
    let until_ms = core.now_ms.saturating_add(timeout_ms);
    core.shutdown.phase = Phase::AwaitingReplicas { until_ms, offset };
}

fn owns_slots(core: &Core) -> bool {
    core.is_cluster() && !core.routing.slots_of(core.routing.my_id).is_empty()
}

/// Makes the current shutdown irrevocable and stops all writes on top of the unlogged changes.
/// Returns false if a file must still be written: that can cancel the shutdown, and the file would
/// contain everything in memory.
pub(crate) fn make_final(core: &mut Core) -> bool {
    let Shutdown { phase, requested, how, .. } = &core.shutdown;
    // A second SHUTDOWN can change only when the node exits, so the first one's options apply.
    let how = requested.filter(|_| matches!(phase, Phase::Serving)).unwrap_or(*how);
    if wants_snapshot(core, how) || (!how.force && persistence::lacks_first_base(core)) {
        return false;
    }
    core.shutdown.is_final = true;
    core.pauses.stop_for_good();
    true
}

/// Handles the switchover result from the bus thread.
pub(crate) fn on_switchover(core: &mut Core, end: SwitchoverResult) {
    if !matches!(core.shutdown.phase, Phase::SwitchingOver { .. }) {
        return;
    }
    match end {
        // Replies are held after a disk failure, so clients cannot be redirected.
        SwitchoverResult::Done if core.persistence.has_failed() => flush(core),
        SwitchoverResult::Done => {
            tracing::info!("Switchover complete; redirecting clients to the new primary.");
            let is_again = std::mem::replace(&mut core.shutdown.has_redirected, true);
            let until_ms = core.now_ms + if is_again { 0 } else { REDIRECT_MS };
            core.shutdown.phase = Phase::Redirecting { until_ms };
        }
        SwitchoverResult::Failed => {
            if !last_copy::resumes(core, last_copy::RETRY_MS) {
                tracing::warn!("No replica took over in time; shutting down anyway.");
                flush(core);
            }
        }
    }
}

/// Shuts down a node that must not continue: its disk has failed permanently, or its data has
/// diverged from its primary's. An in-sync replica takes over, if there is one.
pub(crate) fn give_way(core: &mut Core) {
    if !core.shutdown.is_under_way() {
        begin(core, ShutdownOptions { snapshot: Snapshot::Skip, now: true, force: true });
    }
}

/// At the end of a turn: advances the shutdown to its next phase when that is due.
pub(crate) fn on_turn(core: &mut Core) {
    obey(core);
    if core.shutdown.has_closed() || core.shutdown.has_paused() {
        // An election can still promote this node, and a pause can outlast the backup agent.
        marks::append_final(core);
    }
    match &core.shutdown.phase {
        Phase::Serving => {}
        Phase::AwaitingReplicas { until_ms, offset } => {
            if core.now_ms >= *until_ms || !replication::has_lagging(core, *offset) {
                replication::log_lagging(core, *offset);
                flush(core);
            }
        }
        Phase::AwaitingBase => {
            if !awaits_base(core) {
                flush(core);
            }
        }
        Phase::SendingMark { until_ms } => {
            if core.now_ms >= *until_ms || !observers::lack_final_mark(core) {
                flush(core);
            }
        }
        Phase::SwitchingOver { until_ms } => {
            if core.now_ms >= *until_ms {
                on_switchover(core, SwitchoverResult::Failed);
            }
        }
        Phase::Redirecting { until_ms } => {
            let nobody = !core.clients.iter().any(|client| client.kind == ClientKind::Normal);
            // In standalone mode the clients were disconnected, and are about to come back.
            let is_over = nobody && !core.standalone.is_on() || core.now_ms >= *until_ms;
            if is_over && !last_copy::resumes(core, 0) {
                flush(core);
            }
        }
        Phase::Draining { .. } if !core.shutdown.how.now && observers::may_inherit(core) => {}
        Phase::Draining { turns: 0 } => stop_disk(core),
        Phase::Draining { turns } => {
            core.shutdown.phase = Phase::Draining { turns: turns - 1 };
        }
        Phase::Flushing { until_ms, answer } => match answer.try_recv() {
            Ok(Ok(())) => await_observers(core, 0),
            Ok(Err(error)) => {
                tracing::error!("Failed to write all data before exiting: {error}");
                await_observers(core, 1);
            }
            Err(TryRecvError::Empty) if core.now_ms < *until_ms => {}
            Err(_) => {
                tracing::error!("Timed out waiting for the disk before exiting.");
                await_observers(core, 1);
            }
        },
        Phase::AwaitingObservers { until_ms, exit_code } => end(core, *until_ms, *exit_code),
    }
}

/// Saves if required and stops writes. One turn later, the disk thread has all their effects.
fn flush(core: &mut Core) {
    migration::lost_slots::finish(core);
    core.shutdown.how.force |= core.shutdown.is_final;
    let (how, by_command) = (core.shutdown.how, !core.shutdown.asked.is_empty());
    if by_command && !how.force && persistence::lacks_first_base(core) {
        tracing::warn!("Writing initial AOF, can't exit.");
        return give_up(core);
    }
    if !how.force && awaits_base(core) {
        tracing::info!(
            "The initial append only file is being written; the node will exit when it is \
             complete."
        );
        core.pauses.set_cluster(Some(i64::MAX));
        core.shutdown.phase = Phase::AwaitingBase;
        return;
    }
    // Before the snapshot, so that a restart from it continues the stream after the mark.
    marks::append_final(core);
    let is_sent = matches!(core.shutdown.phase, Phase::SendingMark { .. });
    if !is_sent && !how.now && wants_snapshot(core, how) && observers::lack_final_mark(core) {
        core.pauses.set_cluster(Some(i64::MAX));
        core.shutdown.phase = Phase::SendingMark { until_ms: observers::begin_wait(core) };
        return;
    }
    if wants_snapshot(core, how)
        && let Err(error) = save(core).map(|()| saved_copy::on_final_snapshot(core))
    {
        let switched_over = matches!(core.shutdown.phase, Phase::Redirecting { .. });
        if !how.force && !switched_over {
            tracing::error!("Error trying to save the DB, can't exit: {error}");
            return give_up(core);
        }
        tracing::error!("Error trying to save the DB: {error}");
    }
    core.pauses.stop_for_good();
    // Otherwise it could catch up, win a switchover, and restart as primary with a shorter file.
    replication::link::drop_link(core);
    graph_cache::on_shutdown(core);
    core.shutdown.phase = Phase::Draining { turns: 1 };
}

fn save(core: &mut Core) -> Result<(), impl std::fmt::Display + use<>> {
    gateway::link::before_last_save(core);
    persistence::save::save_now(core)
}

fn wants_snapshot(core: &Core, how: ShutdownOptions) -> bool {
    match how.snapshot {
        _ if core.memory.has_discarded => false,
        Snapshot::Write => true,
        Snapshot::Skip => false,
        Snapshot::AsConfigured => {
            !core.config.yes(Name::Appendonly)
                && !core.config.save_points().is_empty()
                // The next start would take an empty snapshot for the complete dataset.
                && !core.persistence.mark.is_bereft()
        }
    }
}

/// True while exiting would leave an AOF without the data. A replica does not wait, because its
/// primary has the data. Nor does it help to wait if the base cannot be written.
fn awaits_base(core: &Core) -> bool {
    persistence::lacks_first_base(core)
        && core.persistence.is_rewriting()
        && !core.replication.is_replica()
}

fn give_up(core: &mut Core) {
    tracing::warn!("Errors trying to shut down the server. Check the logs for more information.");
    call_off(core);
}

/// Stops the disk thread. All appends are already queued ahead of this request.
fn stop_disk(core: &mut Core) {
    // After a discard the files hold data that memory does not: they stay as they are.
    if !core.memory.has_discarded {
        if core.is_empty() && core.persistence.mark.may_be_cleared() {
            core.to_disk.send(ToDisk::Mark { has_data: false });
        }
        replication::resume::close_log(core);
    }
    let (sender, answer) = channel();
    core.to_disk.send(ToDisk::Stop { answer: sender });
    core.shutdown.phase = Phase::Flushing { until_ms: core.now_ms + FLUSH_MS, answer };
}

fn await_observers(core: &mut Core, exit_code: u8) {
    let until_ms = if core.shutdown.how.now { core.now_ms } else { observers::begin_wait(core) };
    core.shutdown.phase = Phase::AwaitingObservers { until_ms, exit_code };
    end(core, until_ms, exit_code);
}

/// Exits once the backup agent has the whole stream, or at `until_ms`.
fn end(core: &mut Core, until_ms: i64, code: u8) {
    if !core.shutdown.how.now && graph_cache::delays_exit(core) {
        return;
    } else if observers::lack_the_end(core) {
        if core.now_ms < until_ms {
            return;
        }
        tracing::warn!("The backup agent has not acknowledged the end of the replication stream.");
    }
    if code == 0 {
        saved_copy::leave(core);
    }
    tracing::info!("Holdfast is now ready to exit, bye bye...");
    core.exit_code = Some(code);
}
