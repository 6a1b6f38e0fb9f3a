//! Graceful shutdown on SIGTERM, SIGINT and SHUTDOWN.
//!
//! ```text
//!   request ──> switchover (a primary with a replica in sync; 5 s) ──> redirect (clients get
//!           │   MOVED; 2 s, less without clients) ───────────────────────────┐
//!           └─> wait for replicas (outside cluster mode; `shutdown-timeout`) ┴─> flush (log,
//!               data files and nodes.conf reach the disk) ──> exit code 0
//! ```
//!
//! A replica, a node without slots and a primary without a suitable replica go straight to the
//! flush. From then on a replica applies no more of the stream, and does not run for election.
//!
//! Before the flush, SHUTDOWN ABORT cancels the shutdown, except during a switchover. A failed
//! snapshot cancels it too, unless the slots have already moved. On a second signal, the signal
//! thread exits the process at once.

use std::sync::mpsc::{Receiver, TryRecvError, channel};

use holdfast_cluster::SwitchoverResult;
use holdfast_wire::state::BootState;

use crate::config::Name;
use crate::disk::ToDisk;
use crate::engine::clients::ClientKind;
use crate::engine::core::Core;
use crate::engine::{migration, persistence, replication};
use crate::messages::bus::ToBus;
use crate::messages::reply::{AnswerToken, CommandError};

/// How long a hand-over may take.
const HAND_OVER_MS: u64 = 5000;

/// The bus thread ends a hand-over itself; after so much more it must be stuck.
const GRACE_MS: i64 = 500;

/// How long clients are told where their slots went.
const REDIRECT_MS: i64 = 2000;

/// How long the disk may take for what is still to be written.
const FLUSH_MS: i64 = 10_000;

/// What SHUTDOWN says about the snapshot file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Snapshot {
    /// Write one when `save` has a rule and the append-only file is off.
    #[default]
    AsConfigured,
    /// Write one.
    Write,
    /// Write none.
    Skip,
}

/// How a node is to end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ShutdownOptions {
    /// The snapshot file.
    pub snapshot: Snapshot,
    /// Wait for no replica, and hand nothing over.
    pub now: bool,
    /// End also when the snapshot fails.
    pub force: bool,
}

impl ShutdownOptions {
    /// From the words of SHUTDOWN, or of `shutdown-on-sigterm`; none when they contradict.
    pub fn parse<A: AsRef<[u8]>>(words: &[A]) -> Option<ShutdownOptions> {
        let mut how = ShutdownOptions::default();
        for word in words {
            match (word.as_ref().to_ascii_lowercase().as_slice(), how.snapshot) {
                (b"save", Snapshot::AsConfigured | Snapshot::Write) => {
                    how.snapshot = Snapshot::Write;
                }
                (b"nosave", Snapshot::AsConfigured | Snapshot::Skip) => {
                    how.snapshot = Snapshot::Skip;
                }
                (b"now", _) => how.now = true,
                (b"force", _) => how.force = true,
                (b"default", _) => {}
                _ => return None,
            }
        }
        Some(how)
    }

    fn by_signal(core: &Core, name: Name) -> ShutdownOptions {
        let words: Vec<&str> = core.config.text(name).split_whitespace().collect();
        ShutdownOptions::parse(&words).unwrap_or_default()
    }
}

#[derive(Debug, Default)]
enum Phase {
    #[default]
    Serving,
    HandingOver {
        until_ms: i64,
    },
    Redirecting {
        until_ms: i64,
    },
    /// Writes have stopped; replicas may read what they lack.
    AwaitingReplicas {
        until_ms: i64,
        offset: u64,
    },
    /// Writes have stopped; the first base of the append-only file is being written.
    AwaitingBase,
    /// Writes have stopped; what the last turn of them appended is still to be handed on.
    Draining {
        turns: u8,
    },
    Flushing {
        until_ms: i64,
        answer: Receiver<Result<(), String>>,
    },
}

/// How far the node is on its way to the end.
#[derive(Debug, Default)]
pub struct Shutdown {
    phase: Phase,
    how: ShutdownOptions,
    /// A signal that has come and is not obeyed yet.
    signalled: Option<ShutdownOptions>,
    /// A SHUTDOWN of this turn.
    ordered: Option<ShutdownOptions>,
    /// Clients that said SHUTDOWN. They hear something only if the end does not come.
    asked: Vec<AnswerToken>,
    /// What the boot state was, for when the end is called off.
    was: Option<BootState>,
    /// It is not called off any more: memory holds what nobody else will get.
    is_final: bool,
}

impl Shutdown {
    /// True from the moment at which the node was asked to end.
    pub fn is_under_way(&self) -> bool {
        // A script that runs must hear of an order before the turn that obeys it.
        self.ordered.is_some() || !matches!(self.phase, Phase::Serving)
    }

    /// True once the files get nothing more: what the node took from now on would be lost.
    pub fn has_closed(&self) -> bool {
        matches!(self.phase, Phase::Draining { .. } | Phase::Flushing { .. })
    }

    /// Clients that wait for the end.
    pub fn asked(&self) -> usize {
        self.asked.len()
    }

    /// For how many milliseconds replicas may still read what they lack.
    pub fn remaining_ms(&self, now_ms: i64) -> Option<i64> {
        match self.phase {
            Phase::AwaitingReplicas { until_ms, .. } => Some((until_ms - now_ms).max(0)),
            _ => None,
        }
    }
}

/// SIGTERM or SIGINT. It is obeyed at the end of the turn, or when what is due by time goes on.
pub fn on_signal(core: &mut Core, is_interrupt: bool) {
    let name = if is_interrupt { Name::ShutdownOnSigint } else { Name::ShutdownOnSigterm };
    core.shutdown.signalled = Some(ShutdownOptions::by_signal(core, name));
}

/// SHUTDOWN. The connection ends without a reply when the process does; when the end is called
/// off, the token is answered with an error.
pub fn request(core: &mut Core, how: ShutdownOptions, token: AnswerToken) {
    // Not at once: the token can be answered only when its client waits for it.
    core.shutdown.asked.push(token);
    core.shutdown.ordered = Some(how);
}

/// What was asked during the turn.
fn obey(core: &mut Core) {
    if let Some(how) = core.shutdown.ordered.take() {
        if matches!(core.shutdown.phase, Phase::AwaitingReplicas { .. }) && how.now {
            core.shutdown.how = how;
            flush(core);
        } else if !core.shutdown.is_under_way() {
            begin(core, how);
        }
    }
    if !core.cron_paused
        && let Some(how) = core.shutdown.signalled.take()
        && !core.shutdown.is_under_way()
    {
        begin(core, how);
    }
}

/// SHUTDOWN ABORT.
pub fn abort(core: &mut Core) -> Result<(), CommandError> {
    if core.shutdown.is_final {
        return Err(CommandError::new(
            "ERR The shutdown cannot be aborted, because it has already killed a script.",
        ));
    }
    let pending = core.shutdown.signalled.take().is_some();
    match core.shutdown.phase {
        Phase::Serving if pending => core.shared.stats.shutdown_asked.set(0),
        Phase::AwaitingReplicas { .. } | Phase::AwaitingBase => call_off(core),
        Phase::HandingOver { .. } | Phase::Redirecting { .. } => {
            return Err(CommandError::new(
                "ERR The shutdown cannot be aborted, because the switchover has already started.",
            ));
        }
        _ => return Err(CommandError::new("ERR No shutdown in progress.")),
    }
    tracing::warn!("Shutdown manually aborted.");
    Ok(())
}

/// The node goes on as if nobody had asked.
fn call_off(core: &mut Core) {
    core.shutdown.phase = Phase::Serving;
    core.pauses.set_cluster(None);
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
        // What has been read so far must not take the place of the whole.
        core.shutdown.how.snapshot = Snapshot::Skip;
    }
    let owns_slots = core.is_cluster() && !core.routing.slots_of(core.routing.my_id).is_empty();
    let has_heir = core.shared.stats.synced_replicas.get() > 0;
    let was = core.shared.boot();
    core.shutdown.was = Some(was);
    core.shared.set_boot(BootState::Leaving);
    // A disk that has failed does not end by anybody's wish: what it could not keep others have.
    let hands_over = !how.now || core.persistence.has_failed();
    if owns_slots && has_heir && hands_over && was == BootState::Ready {
        core.to_bus.send(ToBus::Leave { deadline_ms: HAND_OVER_MS });
        let until_ms = core.now_ms + HAND_OVER_MS as i64 + GRACE_MS;
        core.shutdown.phase = Phase::HandingOver { until_ms };
        return;
    }
    let patience_ms = core.config.int(Name::ShutdownTimeout).saturating_mul(1000);
    let offset = core.log.end();
    if how.now || patience_ms == 0 || !replication::has_lagging(core, offset) {
        return flush(core);
    }
    core.pauses.set_cluster(Some(i64::MAX));
    replication::ask_for_acks(core);
    let until_ms = core.now_ms.saturating_add(patience_ms);
    core.shutdown.phase = Phase::AwaitingReplicas { until_ms, offset };
}

/// Makes the end that is under way final: nothing calls it off, and nobody writes on top of what
/// is in memory only. False where a file is still to be written: it may be the reason to stay, and
/// holds all that is in memory.
pub(crate) fn make_final(core: &mut Core) -> bool {
    let Shutdown { phase, ordered, how, .. } = &core.shutdown;
    // An order that comes on top of another one changes no more than when the node ends.
    let how = ordered.filter(|_| matches!(phase, Phase::Serving)).unwrap_or(*how);
    if wants_snapshot(core, how) || (!how.force && persistence::lacks_first_base(core)) {
        return false;
    }
    core.shutdown.is_final = true;
    core.pauses.stop_for_good();
    true
}

/// The bus thread says how the hand-over ended.
pub(crate) fn on_hand_over(core: &mut Core, end: SwitchoverResult) {
    if !matches!(core.shutdown.phase, Phase::HandingOver { .. }) {
        return;
    }
    match end {
        // Nobody can be told where the slots went: replies are withheld.
        SwitchoverResult::Done if core.persistence.has_failed() => flush(core),
        SwitchoverResult::Done => {
            tracing::info!("Switchover complete; redirecting clients to the new primary.");
            core.shutdown.phase = Phase::Redirecting { until_ms: core.now_ms + REDIRECT_MS };
        }
        SwitchoverResult::Failed => {
            tracing::warn!("No replica took over in time; shutting down anyway.");
            flush(core);
        }
    }
}

/// This node must not go on: its disk has failed for good, or its data is not its primary's any
/// more. A replica in sync takes over where there is one, and the node ends.
pub(crate) fn give_way(core: &mut Core) {
    if !core.shutdown.is_under_way() {
        begin(core, ShutdownOptions { snapshot: Snapshot::Skip, now: true, force: true });
    }
}

/// The end of a turn: is it time for the next phase?
pub fn on_turn(core: &mut Core) {
    obey(core);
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
        Phase::HandingOver { until_ms } => {
            if core.now_ms >= *until_ms {
                on_hand_over(core, SwitchoverResult::Failed);
            }
        }
        Phase::Redirecting { until_ms } => {
            let nobody = !core.clients.iter().any(|client| client.kind == ClientKind::Normal);
            if nobody || core.now_ms >= *until_ms {
                flush(core);
            }
        }
        Phase::Draining { turns: 0 } => stop_disk(core),
        Phase::Draining { turns } => {
            core.shutdown.phase = Phase::Draining { turns: turns - 1 };
        }
        Phase::Flushing { until_ms, answer } => match answer.try_recv() {
            Ok(Ok(())) => end(core, 0),
            Ok(Err(error)) => {
                tracing::error!("Failed to write all data before exiting: {error}");
                end(core, 1);
            }
            Err(TryRecvError::Empty) if core.now_ms < *until_ms => {}
            Err(_) => {
                tracing::error!("Timed out waiting for the disk before exiting.");
                end(core, 1);
            }
        },
    }
}

/// Takes no more writes; a turn later, what they appended is with the disk thread.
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
    if wants_snapshot(core, how)
        && let Err(error) = persistence::save::save_now(core)
    {
        let handed_over = matches!(core.shutdown.phase, Phase::Redirecting { .. });
        if !how.force && !handed_over {
            tracing::error!("Error trying to save the DB, can't exit: {error}");
            return give_up(core);
        }
        tracing::error!("Error trying to save the DB: {error}");
    }
    core.pauses.stop_for_good();
    // Else it could catch up, be handed over to, and come back as the primary with a shorter file.
    replication::link::drop_link(core);
    core.shutdown.phase = Phase::Draining { turns: 1 };
}

fn wants_snapshot(core: &Core, how: ShutdownOptions) -> bool {
    match how.snapshot {
        _ if core.memory.has_discarded => false,
        Snapshot::Write => true,
        Snapshot::Skip => false,
        Snapshot::AsConfigured => {
            !core.config.yes(Name::Appendonly)
                && !core.config.save_points().is_empty()
                // The next start would take an empty snapshot for all that there ever was.
                && !core.persistence.mark.is_bereft()
        }
    }
}

/// True while an end would leave a file without the data. What a replica has its primary has, too;
/// and when the base cannot be written, waiting changes nothing.
fn awaits_base(core: &Core) -> bool {
    persistence::lacks_first_base(core)
        && core.persistence.is_rewriting()
        && !core.replication.is_replica()
}

fn give_up(core: &mut Core) {
    tracing::warn!("Errors trying to shut down the server. Check the logs for more information.");
    call_off(core);
}

/// Everything that was appended is on its way to the disk thread before this order.
fn stop_disk(core: &mut Core) {
    // After a discard the files hold data that memory does not: they stay as they are.
    if !core.memory.has_discarded {
        if core.store.is_empty() && core.persistence.mark.may_be_cleared() {
            core.to_disk.send(ToDisk::Mark { has_data: false });
        }
        replication::resume::close_log(core);
    }
    let (sender, answer) = channel();
    core.to_disk.send(ToDisk::Stop { answer: sender });
    core.shutdown.phase = Phase::Flushing { until_ms: core.now_ms + FLUSH_MS, answer };
}

fn end(core: &mut Core, code: u8) {
    tracing::info!("Holdfast is now ready to exit, bye bye...");
    core.exit_code = Some(code);
}
