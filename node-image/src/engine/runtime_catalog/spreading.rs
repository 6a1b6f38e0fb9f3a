//! Decides when the runtime catalog is saved, exchanged and announced to the replicas.
//!
//! A save and a round each run on a temporary thread, so that neither a slow disk nor a silent node
//! holds up clients. A primary cannot call its replicas, because in standalone mode they relay
//! every connection. It puts a notice into its stream instead, and they call it.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use holdfast_search::Catalog;
use holdfast_search::Exchanged;
use holdfast_wire::id::NodeId;
use holdfast_wire::resp::request::encode;

use super::{RuntimeCatalog, file, is_on, merge};
use crate::base::error_reply::ReplyKind;
use crate::config::Name;
use crate::engine::clients::ClientId;
use crate::engine::core::Core;
use crate::engine::idle;
use crate::engine::replication;
use crate::messages::shared::{Shared, runtime_catalog};
use crate::net::peer::PeerError;

/// An option after `REPLCONF GETACK`, where Redis and Valkey ignore it.
pub(crate) const NOTICE: &str = "holdfast-catalog";

/// Clients send each step of a user's change to every node. If one node published an early step, it
/// could undo a later one elsewhere. So a node waits for a pause, though not for ever.
const QUIET_MS: u64 = 50;
const HELD_MS_MAX: u64 = 1000;
/// The least time from one run of a task to the next, and that after a failure.
const INTERVAL_MS: u64 = 50;
const RETRY_MS: u64 = 500;
/// A restart of another node causes fewer failures than this.
const REPORTED_FAILURES: u32 = 20;
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);
const EXIT_PARTNERS_MAX: usize = 3;

#[derive(Default)]
pub(super) struct Spreading {
    /// When clients made the first and the last unpublished change of users.
    held_ms: Option<(u64, u64)>,
    save: Task,
    round: Task,
    /// The catalog and the partners of the last round.
    former: Catalog,
    partners: Vec<NodeId>,
    /// The replicas that have a notice of the published catalog.
    notified: Vec<ClientId>,
}

/// What a task has learned, and why it must run again.
type Outcome = (Catalog, Result<(), String>);

#[derive(Default)]
struct Task {
    is_due: bool,
    next_ms: u64,
    failures: u32,
    /// An exit resets it, so that the next run does not wait.
    has_started: bool,
    thread: Option<JoinHandle<Outcome>>,
}

impl Task {
    fn may_start(&self, now_ms: u64) -> bool {
        self.is_due && self.thread.is_none() && (now_ms >= self.next_ms || !self.has_started)
    }

    fn start(&mut self, now_ms: u64, work: impl FnOnce() -> Outcome + Send + 'static) {
        (self.is_due, self.has_started, self.next_ms) = (false, true, now_ms + INTERVAL_MS);
        match std::thread::Builder::new().name("catalog".into()).spawn(work) {
            Ok(thread) => self.thread = Some(thread),
            Err(error) => self.fail(now_ms, &error.to_string()),
        }
    }

    fn collect(&mut self, now_ms: u64) -> Option<Catalog> {
        let (learned, result) = self.thread.take_if(|thread| thread.is_finished())?.join().ok()?;
        match result {
            Ok(()) => self.failures = 0,
            Err(why) => self.fail(now_ms, &why),
        }
        Some(learned)
    }

    fn fail(&mut self, now_ms: u64, why: &str) {
        (self.is_due, self.next_ms) = (true, now_ms + RETRY_MS);
        self.failures = self.failures.saturating_add(1);
        if self.failures == REPORTED_FAILURES {
            tracing::warn!("Users, scripts and settings made by command may be outdated: {why}.");
        }
    }
}

pub(super) fn on_load(core: &mut Core, saved: Catalog) {
    core.runtime.spreading.former = saved.clone();
    core.shared.runtime_catalog.store(Arc::new(saved));
}

pub(super) fn on_user_change(core: &mut Core) {
    let now_ms = core.shared.clock.now_ms();
    core.runtime.spreading.held_ms.get_or_insert((now_ms, now_ms)).1 = now_ms;
}

impl RuntimeCatalog {
    pub(crate) fn request_round(&mut self) {
        self.spreading.round.is_due = true;
    }
}

/// Publishes the catalog, and starts what is due.
pub(crate) fn advance(core: &mut Core) {
    if !is_on(core) {
        return;
    }
    let now_ms = core.shared.clock.now_ms();
    if let Some(learned) = core.runtime.spreading.round.collect(now_ms) {
        merge(core, &learned);
    }
    if core.shared.runtime_catalog.load().digest() != core.runtime.entries.digest() {
        idle::note_use(core);
        super::fit_memory_limit(core);
    }
    core.runtime.trim();
    let partners = partners(core);
    let (state, published) = (&mut core.runtime.spreading, &core.shared.runtime_catalog);
    state.save.collect(now_ms);
    state.held_ms.take_if(|(first, last)| now_ms >= (*last + QUIET_MS).min(*first + HELD_MS_MAX));
    if state.held_ms.is_none() && published.load().digest() != core.runtime.entries.digest() {
        published.store(Arc::new(core.runtime.entries.clone()));
        (state.save.is_due, state.round.is_due, state.notified) = (true, true, Vec::new());
    }
    if state.save.may_start(now_ms) {
        let (dir, catalog) = (PathBuf::from(core.config.text(Name::Dir)), published.load_full());
        state.save.start(now_ms, move || (Catalog::default(), file::save(&dir, &catalog)));
    }
    state.round.is_due |= state.partners != partners;
    if state.round.may_start(now_ms) {
        let (shared, catalog) = (Arc::clone(&core.shared), Catalog::clone(&published.load()));
        let former = std::mem::replace(&mut state.former, catalog.clone());
        state.partners.clone_from(&partners);
        let own = core.routing.my_id;
        state.round.start(now_ms, move || round(&shared, catalog, &former, (own, &partners)));
    }
}

/// The routing table is sorted by ID, and has no arbiters.
fn partners(core: &Core) -> Vec<NodeId> {
    let nodes = core.routing.nodes.iter().filter(|node| {
        !node.failed && core.routing.my_primary.map_or(node.primary.is_none(), |id| id == node.id)
    });
    nodes.map(|node| node.id).collect()
}

fn round(
    shared: &Shared,
    mut own: Catalog,
    former: &Catalog,
    nodes: (NodeId, &[NodeId]),
) -> Outcome {
    let mut failure = String::new();
    let is_complete = own.exchange(former, nodes, |node, digest, entries| {
        match runtime_catalog::send(shared, node, digest, entries) {
            Ok(theirs) => theirs.map_or(Exchanged::Equal, Exchanged::Differs),
            Err(PeerError::Refused(ReplyKind::UnknownCommand, _)) => Exchanged::Unsupported,
            Err(error) => {
                failure = format!("the exchange with node {node} fails: {error}");
                Exchanged::Failed
            }
        }
    });
    (own, if is_complete { Ok(()) } else { Err(failure) })
}

/// Appends a notice if a replica lacks one. The log must not grow during a switchover.
pub(crate) fn on_turn(core: &mut Core) {
    let online = || core.replication.feed.online().map(|replica| replica.client);
    if core.runtime.entries.is_empty()
        || core.replication.is_replica()
        || online().all(|id| core.runtime.spreading.notified.contains(&id))
        || core.pauses.writes_paused(core.now_ms)
    {
        return;
    }
    core.runtime.spreading.notified = online().collect();
    replication::append_filler(core, &encode(&["REPLCONF", "GETACK", "*", NOTICE, "1"]));
}

/// Gives the last changes a moment to reach the file and another node, before the process exits.
pub(crate) fn finish(core: &mut Core) {
    if !is_on(core) {
        return;
    }
    let began = Instant::now();
    let state = &mut core.runtime.spreading;
    (state.held_ms, state.save.has_started) = (None, false);
    advance(core);
    let delivery = send_last(core);
    // A run that began earlier may lack the last changes, so its failure does not count.
    let is_over = |task: &Task| {
        task.thread.is_none() && (!task.is_due || task.has_started && task.failures > 0)
    };
    while !is_over(&core.runtime.spreading.save) && began.elapsed() < EXIT_TIMEOUT {
        std::thread::sleep(Duration::from_millis(2));
        advance(core);
    }
    let _ = delivery.recv_timeout(EXIT_TIMEOUT.saturating_sub(began.elapsed()));
}

/// Calls several partners at once, because a round waits for each silent one. Any that answers
/// passes the changes on. The channel closes when none is left.
fn send_last(core: &Core) -> Receiver<()> {
    let ((delivered, delivery), round) = (mpsc::channel(), &core.runtime.spreading.round);
    let is_needed = (round.is_due || round.thread.is_some()) && !core.runtime.entries.is_empty();
    let others = partners(core).into_iter().filter(|node| is_needed && *node != core.routing.my_id);
    for node in others.take(EXIT_PARTNERS_MAX) {
        let (shared, delivered) = (Arc::clone(&core.shared), delivered.clone());
        let _ = std::thread::Builder::new().name("catalog".into()).spawn(move || {
            let catalog = shared.runtime_catalog.load_full();
            if runtime_catalog::send(&shared, node, catalog.digest(), &catalog).is_ok() {
                let _ = delivered.send(());
            }
        });
    }
    delivery
}
