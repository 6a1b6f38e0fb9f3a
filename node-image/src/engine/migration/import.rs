//! The target's side of a slot migration: holds keys that belong to the source until the claim.
//!
//! ```text
//!   HOLDFAST TAKEIN source slots   empty the slots and mark them durably; the stream may start
//!   HOLDFAST FEED commands         a part of the stream, run and logged like local writes
//!   HOLDFAST TAKE epoch            the stream is complete: claim the slots
//!   HOLDFAST RESUME job            continue the stream on this connection
//!   HOLDFAST ABANDON               the stream will not continue
//! ```
//!
//! Imported keys go into the keyspace and the effect log, so replicas, the AOF and snapshots all
//! have them. A replica promoted right after the claim lacks nothing. Until the claim takes effect
//! the slots are hidden: clients are redirected to the owner, and counts and scans skip them. Their
//! keys do not expire here, because the source may still extend them.
//!
//! FEED replies GENTLY instead of OK to throttle the source while imports exceed their time.
//!
//! An attempt survives the loss of its connection for a few seconds. If it ends without a claim in
//! progress, the imported keys are deleted in steps, and *strays* in nodes.conf records that across
//! a crash. The cluster state machine answers queries for the outcome. Once it has said that the
//! slots were not claimed, it refuses this attempt's claim.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use holdfast_cluster::slot_handoff::{TargetState, Verdict};
use holdfast_cluster::{ClusterCommand, CommandFacts, SlotMap, TransitChange};
use holdfast_store::store::ExpiryRule;
use holdfast_wire::id::NodeId;
use holdfast_wire::resp::request::Parser;
use holdfast_wire::slot::SlotSet;

use super::{announcements, lost_slots};
use crate::base::error_reply::ReplyKind;
use crate::cluster_bus::migration::stream::{RESUME_FOR, StreamPosition, THROTTLED};
use crate::engine::clients::ClientId;
use crate::engine::core::Core;
use crate::engine::dispatch::Stream;
use crate::engine::persistence;
use crate::engine::stats::latency::Stopwatch;
use crate::engine::time_budget::{self, TimeBudget};
use crate::messages::bus::{Asker, ToBus};
use crate::messages::migration::progress::{Job, JobState};
use crate::messages::reply::{AnswerToken, CommandError};
use crate::messages::shared::migration_held_at;

/// A source that is silent for this long is considered gone. It sends at least once a second.
const SILENCE_MS: i64 = 10_000;

/// How long to wait for a source to reconnect. It may notice the broken link a second later.
const RESUME_MS: i64 = RESUME_FOR.as_millis() as i64 + 1000;

const NO_IMPORT: CommandError =
    CommandError::new("ERR no slot import is in progress on this connection");

/// The failure reason of an attempt whose source has gone.
const SOURCE_LEFT: &str = "the source aborted the migration; see its log for the reason";

/// How long a claim waits for the disk when a test injects that delay.
const SLOW_DISK: Duration = Duration::from_secs(5);

/// The error prefix for a request that may succeed if retried shortly.
const LATER: &str = "TRYAGAIN";

/// One slot import.
#[derive(Debug)]
struct Import {
    /// Its entry in the list of jobs.
    job: Arc<Job>,
    client: ClientId,
    source: NodeId,
    slots: SlotSet,
    arrival: TargetState,
    /// Set once TAKE has arrived: the token for its reply, the claim's highest epoch, and the
    /// offset that must be safe before the claim is made.
    wanted: Option<(AnswerToken, u64, u64)>,
    /// The connection has ended.
    is_cut_off: bool,
    /// The position reached in the stream; `None` if it cannot be resumed.
    position: Option<StreamPosition>,
    /// The database that the stream has selected there.
    db: usize,
    /// Until when it waits for another connection.
    waits_until_ms: Option<i64>,
}

/// All slot imports.
#[derive(Debug, Default)]
pub struct Imports {
    running: Vec<Import>,
    pace: TimeBudget,
    /// The time that FEEDs have taken in this turn.
    fed: Duration,
}

impl Imports {
    /// True for the connection of a migration's source.
    pub(crate) fn has(&self, client: ClientId) -> bool {
        self.running.iter().any(|import| import.client == client)
    }

    pub(crate) fn is_any(&self) -> bool {
        !self.running.is_empty()
    }

    /// The slots.
    pub(super) fn slots(&self) -> SlotSet {
        self.running.iter().fold(SlotSet::new(), |all, import| all.union(&import.slots))
    }

    fn of(&mut self, client: ClientId) -> Option<&mut Import> {
        self.running.iter_mut().find(|import| import.client == client && !import.is_cut_off)
    }

    /// True if a claim is in progress or about to be. The imported keys must not change then.
    pub(super) fn is_claiming(&self) -> bool {
        let claims =
            |import: &Import| import.wanted.is_some() || import.arrival != TargetState::Flowing;
        self.running.iter().any(claims)
    }

    /// Ends all imports on becoming a replica. The primary now decides which keys are deleted.
    pub(super) fn forget_all(&mut self) {
        for import in self.running.drain(..) {
            import.job.ended(JobState::Failed, "this node became a replica".to_owned());
        }
    }
}

fn mark(slots: &SlotSet, change: TransitChange) -> ClusterCommand {
    ClusterCommand::Transit { slots: slots.clone(), change }
}

/// TAKEIN: the token is answered once the slots are marked.
pub(crate) fn begin(
    core: &mut Core,
    client: ClientId,
    (source, name): (NodeId, Option<NodeId>),
    slots: SlotSet,
    token: impl FnOnce(&mut Core) -> AnswerToken,
) -> Result<AnswerToken, CommandError> {
    // Waiting would not help the source, so fail immediately. Whoever requested the migration can
    // then name the current primary.
    if core.replication.is_replica() || core.routing.lame || core.standalone.is_on() {
        return Err(CommandError::new("ERR this node is not a primary that can import slots"));
    }
    let foreign = |slot| core.routing.owner(slot).is_none_or(|owner| owner.id != source);
    if let Some(slot) = slots.iter().find(|slot| foreign(*slot)) {
        return Err(CommandError::text(format!("ERR slot {slot} is not owned by {source}")));
    }
    drop_where(core, SOURCE_LEFT, |old| {
        old.waits_until_ms.is_some() && old.slots.intersects(&slots)
    });
    if core.migrations.imports.slots().intersects(&slots) {
        // An earlier attempt, whose disconnect this thread has not seen yet.
        return Err(CommandError::text(format!(
            "{LATER} some of the slots are already being imported"
        )));
    }
    if slots.iter().any(|slot| core.routing.importing_from(slot).is_some()) {
        return Err(CommandError::new("ERR some of the slots are being imported by SETSLOT"));
    }
    super::open_slots::refuse_misplaced(core, &slots)?;
    if slots.iter().any(|slot| core.store.slot_len(slot) > 0) || lost_slots::any_of(core, &slots) {
        lost_slots::lose(core, &slots);
        core.migrations.lost.hurry();
        return Err(CommandError::text(format!(
            "{LATER} old keys of the slots are still being deleted"
        )));
    }
    let job = Job::import(name, slots.clone(), (source, core.routing.my_id));
    let job = Arc::new(job.map_err(|error| CommandError::text(format!("ERR {error}")))?);
    core.to_bus.send(ToBus::Import(Arc::clone(&job)));
    let token = token(core);
    let command = mark(&slots, TransitChange::Stray);
    let asker = Asker::Client(token);
    core.to_bus.send(ToBus::Command { asker, command, facts: CommandFacts::default() });
    exempt(core, client);
    let arrival = TargetState::Flowing;
    let import = Import {
        job,
        client,
        source,
        slots,
        arrival,
        wanted: None,
        is_cut_off: false,
        position: name.map(|_| StreamPosition::default()),
        db: 0,
        waits_until_ms: None,
    };
    core.migrations.imports.running.push(import);
    super::hide(core);
    announcements::announce(core);
    Ok(token)
}

/// FEED: runs a part of the stream, and returns the reply.
pub(crate) fn feed(
    core: &mut Core,
    client: ClientId,
    stream: &[u8],
) -> Result<&'static str, CommandError> {
    let import = core.migrations.imports.of(client);
    let Some(import) = import.filter(|import| import.arrival == TargetState::Flowing) else {
        return Err(NO_IMPORT);
    };
    import.job.received(stream.len());
    let began = Instant::now();
    let slots = import.slots.clone();
    core.store.set_expiry_rule(ExpiryRule::Ignore);
    let result = run_all(core, client, &slots, stream);
    core.choose_expiry_rule();
    if let Some(import) = core.migrations.imports.of(client) {
        import.db = core.clients.get(client).map_or(0, |client| client.db);
        import.position =
            import.position.filter(|_| result.is_ok()).map(|position| position.behind(stream));
    }
    core.migrations.imports.fed += began.elapsed();
    result.map(|()| if core.migrations.imports.pace.is_spent() { THROTTLED } else { "OK" })
}

/// RESUME: returns the position in the stream, and closes the previous connection.
pub(crate) fn resume(
    core: &mut Core,
    client: ClientId,
    job: &[u8],
) -> Result<StreamPosition, CommandError> {
    let imports = &mut core.migrations.imports;
    let is_free = imports.of(client).is_none();
    // `cluster-databases` may have been lowered meanwhile.
    let fits = |import: &&mut Import| is_free && import.db < core.config.databases();
    let named = imports.running.iter_mut().filter(fits).find(|one| one.job.name.as_bytes() == job);
    let Some((position, import)) = named.and_then(|import| Some((import.position?, import))) else {
        return Err(CommandError::new("ERR no such migration to resume"));
    };
    (import.is_cut_off, import.waits_until_ms) = (false, None);
    let former = std::mem::replace(&mut import.client, client);
    if let Some(client) = core.clients.get_mut(client) {
        client.db = import.db;
    }
    core.close(former);
    exempt(core, client);
    Ok(position)
}

/// One element of a key can be larger than `maxmemory-clients`.
fn exempt(core: &mut Core, client: ClientId) {
    if let Some(client) = core.clients.get_mut(client) {
        client.is_migration = true;
    }
}

/// ABANDON: the attempt ends with this connection.
pub(crate) fn abandon(core: &mut Core, client: ClientId) -> Result<(), CommandError> {
    core.migrations.imports.of(client).ok_or(NO_IMPORT)?.position = None;
    Ok(())
}

fn run_all(
    core: &mut Core,
    client: ClientId,
    slots: &SlotSet,
    stream: &[u8],
) -> Result<(), CommandError> {
    let mut at = 0;
    Stream { client, input: stream, parser: &mut Parser::new(), at: &mut at }
        .run(core, |core, args, _| core.apply_imported(client, slots, args))?;
    if at < stream.len() {
        return Err(CommandError::new("ERR invalid migration stream"));
    }
    Ok(())
}

/// TAKE: the token is answered with the outcome of the claim.
pub(crate) fn take(
    core: &mut Core,
    client: ClientId,
    epoch_max: u64,
    token: impl FnOnce(&mut Core) -> AnswerToken,
) -> Result<AnswerToken, CommandError> {
    if core.migrations.imports.of(client).is_none_or(|import| import.wanted.is_some()) {
        return Err(NO_IMPORT);
    }
    let token = token(core);
    let offset = core.log.end();
    if let Some(import) = core.migrations.imports.of(client) {
        import.wanted = Some((token, epoch_max, offset));
        import.position = None;
    }
    Ok(token)
}

/// At the end of a turn, makes the claims whose data is as safe as an acknowledged write.
pub(super) fn on_turn(core: &mut Core, watch: &Stopwatch) {
    if core.migrations.imports.running.is_empty() {
        return;
    }
    let fed = std::mem::take(&mut core.migrations.imports.fed);
    let served = time_budget::served(core, watch.elapsed().saturating_sub(fed));
    core.migrations.imports.pace.spend(fed);
    core.migrations.imports.pace.slice(Instant::now(), served);
    let released = core.safe_offset();
    if persistence::owes_base(core) || migration_held_at(&core.shared) == 3 {
        return;
    }
    for import in &mut core.migrations.imports.running {
        let Some((_, epoch_max, offset)) = import.wanted else { continue };
        if offset > released || !import.arrival.take() {
            continue;
        }
        let (slots, from) = (import.slots.clone(), import.source);
        if migration_held_at(&core.shared) == 4 {
            core.to_bus.send(ToBus::RestDisk(SLOW_DISK));
        }
        core.to_bus.send(ToBus::Command {
            asker: Asker::Import(import.client),
            command: ClusterCommand::ClaimSlots { slots, from, epoch_max },
            facts: CommandFacts::default(),
        });
    }
}

/// The cluster's answer to a claim.
pub(super) fn on_claimed(core: &mut Core, client: ClientId, result: Result<(), String>) {
    if result.is_ok() {
        // The source's snapshot no longer counts for these keys, and may be deleted with its shard.
        persistence::save_soon(core);
    }
    let imports = &mut core.migrations.imports.running;
    // The new slot map may have arrived first, and the source has then been answered.
    let Some(import) = imports.iter_mut().find(|import| import.client == client) else { return };
    let token = import.wanted.take().map(|(token, ..)| token);
    let is_open =
        result.as_ref().is_err_and(|text| ReplyKind::of(text.as_bytes()) == ReplyKind::ClaimOpen);
    if result.is_err() && !is_open {
        import.arrival.refused();
    }
    let is_over = import.is_cut_off && import.arrival.abandoned() == Verdict::Drop;
    if let Some(token) = token {
        core.answer(token, |out| match result {
            Ok(()) => out.simple("TAKEN"),
            Err(text) if is_open => out.error(&text),
            Err(text) => out.error(&format!("NOTNOW {text}")),
        });
    }
    if is_over {
        drop_where(core, SOURCE_LEFT, |import| import.client == client);
    }
}

/// A connection has ended.
pub(super) fn on_client_closed(core: &mut Core, client: ClientId) {
    let Some(import) = core.migrations.imports.of(client) else { return };
    import.is_cut_off = true;
    if import.position.is_some() {
        import.waits_until_ms = Some(core.now_ms + RESUME_MS);
    } else if import.arrival.abandoned() == Verdict::Drop {
        tracing::warn!("A slot migration from {} was interrupted.", import.source);
        drop_where(core, SOURCE_LEFT, |import| import.client == client);
    }
}

/// Called before a new slot map takes effect. Ends attempts whose slots are being imported with
/// SETSLOT: ending them later would also delete the keys that arrive that way.
pub(super) fn before_routing(core: &mut Core, map: &SlotMap) {
    let is_overtaken = |import: &Import| {
        let is_mine = |slot| map.owner(slot).is_some_and(|owner| owner.id == map.my_id);
        let comes = |slot| map.importing_from(slot).is_some() || is_mine(slot);
        import.arrival == TargetState::Flowing && import.slots.iter().any(comes)
    };
    if core.migrations.imports.running.iter().any(is_overtaken) {
        drop_where(core, "some of the slots are being imported with SETSLOT", is_overtaken);
    }
}

/// Called after the slot map has changed.
pub(super) fn on_routing(core: &mut Core) {
    if core.migrations.imports.running.is_empty() {
        return;
    }
    let mine = core.routing.slots_of(core.routing.my_id);
    let imports = std::mem::take(&mut core.migrations.imports.running);
    let (done, left): (Vec<_>, Vec<_>) =
        imports.into_iter().partition(|import| import.slots.is_subset(&mine));
    core.migrations.imports.running = left;
    for import in done {
        tracing::info!("Imported {} slots from {}.", import.slots.len(), import.source);
        count(core, &import);
        import.job.ended(JobState::Success, String::new());
        // The bus thread's answer may not have arrived yet.
        if let Some((token, ..)) = import.wanted {
            core.answer(token, |out| out.simple("TAKEN"));
        }
    }
    let routing = std::sync::Arc::clone(&core.routing);
    drop_where(core, "the slots now belong to another node", |import| {
        let moved = |slot| routing.owner(slot).is_none_or(|owner| owner.id != import.source);
        // A claim that was answered but does not own the slots has lost to a newer one.
        let is_open = import.arrival != TargetState::Flowing && import.wanted.is_some();
        !is_open && import.slots.iter().any(moved)
    });
}

fn count(core: &Core, import: &Import) {
    let keys = import.slots.iter().map(|slot| core.store.slot_len(slot) as u64).sum();
    import.job.keys_moved.store(keys, Relaxed);
}

/// Closes the connections of silent sources, and updates the counts of imported keys.
pub(super) fn cron(core: &mut Core) {
    core.migrations.imports.running.iter().for_each(|import| count(core, import));
    let silent = |id: &ClientId| {
        core.clients.get(*id).is_some_and(|client| core.now_ms - client.active_ms > SILENCE_MS)
    };
    let flowing = core.migrations.imports.running.iter().filter(|i| i.wanted.is_none());
    let gone: Vec<ClientId> = flowing.map(|import| import.client).filter(silent).collect();
    for client in gone {
        core.close(client);
    }
    let now_ms = core.now_ms;
    let is_over = |import: &Import| import.waits_until_ms.is_some_and(|until| until < now_ms);
    if core.migrations.imports.running.iter().any(is_over) {
        tracing::warn!("A slot migration was interrupted, and its source did not reconnect.");
        drop_where(core, SOURCE_LEFT, is_over);
    }
}

/// Ends all imports before a flush, which removes imported keys too. Their sources start over.
pub(super) fn before_flush(core: &mut Core) {
    drop_where(core, "this node was flushed", |_| true);
}

/// Ends the matching attempts and deletes the keys that they imported.
fn drop_where(core: &mut Core, reason: &str, ends: impl Fn(&Import) -> bool) {
    let imports = std::mem::take(&mut core.migrations.imports.running);
    let (over, left): (Vec<_>, Vec<_>) = imports.into_iter().partition(ends);
    core.migrations.imports.running = left;
    for import in over {
        import.job.ended(JobState::Failed, reason.to_owned());
        lost_slots::lose(core, &import.slots);
        core.close(import.client);
    }
    super::hide(core);
}
