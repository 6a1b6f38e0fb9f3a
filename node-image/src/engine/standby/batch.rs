//! Applies a batch of the agent: a source's writes, and the positions that they lead to.
//!
//! A batch is one unit of work. So clients, replicas and the append-only file get all of it or
//! nothing, and a source's transaction within it is never seen in part. It runs only if the slots
//! are at the positions that the agent expects, so no retry and no second agent applies it twice.
//!
//! A newer Redis can give a JSON path another meaning. If such a write fails or misses, the
//! positions mark the keys of the whole batch as inexact, and the agent reads those again.
//!
//! Besides writes, a batch can have `FLUSHSLOTS bitmap [ALL]`. That deletes the keys of some slots
//! in the selected database or in all, and is logged as ordinary commands.

use holdfast_store::store::ExpiryRule;
use holdfast_wire::ledger::{Advance, Note, Positions, SourcePosition};
use holdfast_wire::resp::request::Parser;
use holdfast_wire::slot::{Slot, SlotSet};

use super::{ledger, term};
use crate::base::effect_log::Unit;
use crate::base::error_reply::ReplyKind;
use crate::config::Name;
use crate::engine::clients::{ClientId, Clients};
use crate::engine::core::Core;
use crate::engine::databases;
use crate::engine::dispatch::context::Origin;
use crate::engine::dispatch::{Stream, replay_with};
use crate::engine::keyspace::eviction;
use crate::engine::keyspace::memory::resident;
use crate::engine::migration::bootstrap;
use crate::engine::replication::{marks, refusal};
use crate::engine::search::definitions;
use crate::messages::reply::CommandError;

/// A source that evicts stays at its `maxmemory`, and an equal standby needs a little more.
const EXCESS_DIVISOR: usize = 8;
const STAGED_BYTES_MAX: usize = 4 << 30;
const KEYS_PER_DEL: usize = 64;

const INEXACT: CommandError = CommandError::new(
    "TRYAGAIN A JSON write had another effect than at the source, so its key is copied again",
);

fn check_role(core: &Core) -> Result<(), CommandError> {
    if term(core).is_none() {
        // An import can bring commands with keys of several slots. No migration could pass them on.
        bootstrap::check(core)?;
    }
    let serves = marks::is_serving(core);
    serves.then_some(()).ok_or(CommandError::new("TRYAGAIN This node is not a serving primary"))
}

/// Keeps the start of a batch.
pub(crate) fn stage(core: &mut Core, client: ClientId, bytes: &[u8]) -> Result<(), CommandError> {
    let staged = core.replication.standby.staged.take().filter(|(own, _)| *own == client);
    let mut staged = staged.unwrap_or((client, Vec::new()));
    check_role(core)?;
    let total = staged.1.len() + bytes.len();
    let missing = (bootstrap::request_copies(core) - 1) * total;
    let fits = total <= STAGED_BYTES_MAX && resident::has_room(core, missing);
    if !fits || staged.1.try_reserve(bytes.len()).is_err() {
        return Err(CommandError::OOM);
    }
    staged.1.extend_from_slice(bytes);
    core.replication.standby.staged = Some(staged);
    Ok(())
}

fn is_full(core: &mut Core) -> bool {
    let limit = core.memory.limit.saturating_sub(core.memory.resident.reduction());
    let excess = if core.config.yes(Name::HoldfastBootstrap) { 0 } else { limit / EXCESS_DIVISOR };
    eviction::is_short(core) && core.counted_bytes() > limit + excess
}

fn check(core: &mut Core, advance: &Advance, bytes: usize) -> Result<(), CommandError> {
    check_role(core)?;
    let (slots, standby) = (advance.to.slots(), &core.replication.standby);
    let held = standby.ledger.positions.of(&slots);
    let is_expected = held.iter().count() == advance.from.iter().count()
        && held.iter().all(|group| advance.from.iter().any(|expected| expected == group));
    if bytes != advance.bytes {
        Err(CommandError::new("ERR The batch has another length than announced"))
    } else if !slots.is_subset(&standby.slots) || !is_expected {
        Err(CommandError::new("TRYAGAIN The slots or their positions have changed"))
    } else if core.migrations.exports.stops_any(&slots, core.now_ms) {
        Err(CommandError::new("TRYAGAIN Some of the slots are being migrated"))
    } else if bytes > 0 && is_full(core) {
        Err(CommandError::OOM)
    } else {
        Ok(())
    }
}

/// Runs the batch that ends with `rest`. If a request fails, its slot is marked for a new copy, and
/// the first failure is returned as `Ok`. After marking keys as inexact, it fails although it has
/// run, so that the agent reads the positions again.
pub(crate) fn apply(
    core: &mut Core,
    client: ClientId,
    advance: &Advance,
    rest: &[u8],
) -> Result<Option<String>, CommandError> {
    let staged = core.replication.standby.staged.take().filter(|(own, _)| *own == client);
    let whole = staged.map(|(_, mut bytes)| {
        bytes.extend_from_slice(rest);
        bytes
    });
    let input = whole.as_deref().unwrap_or(rest);
    check(core, advance, input.len())?;
    core.migrations.bootstrap = None;
    definitions::on_moved_keys(&mut core.search);
    let mut run = Run::new(client, advance);
    run.select(&mut core.clients, 0);
    core.store.set_expiry_rule(ExpiryRule::Ignore);
    core.replication.standby.is_repeating = advance.to.iter().all(|(_, to)| !to.is_partial);
    let mut at = 0;
    let parsed = Stream { client, input, parser: &mut Parser::new(), at: &mut at }.run(
        core,
        |core, args, _| {
            run.request(core, args);
            Ok(())
        },
    );
    core.replication.standby.is_repeating = false;
    core.choose_expiry_rule();
    if parsed.is_err() || at < input.len() {
        run.fail(None, "the batch has an invalid request".to_owned());
    }
    let Run { unit, mut positions, failed, failure, is_inexact, .. } = run;
    if is_inexact {
        mark_inexact(advance, &mut positions);
    }
    for (slots, position) in advance.to.of(&failed).iter() {
        let time_ms = advance.from.of(slots).iter().map(|(_, old)| old.time_ms).min().unwrap_or(0);
        let mut position = position.clone();
        (position.point, position.token, position.time_ms) = (None, None, time_ms);
        position.is_partial = true;
        positions.set(slots, position);
    }
    let mut note = Note::default();
    (core.unit, note.adds.positions) = (unit, positions);
    ledger::record(core, &note);
    marks::on_routing(core);
    if is_inexact && failure.is_none() { Err(INEXACT) } else { Ok(failure) }
}

/// The slots whose writes in this batch the agent can find again. Only the stream of a source that
/// is named by its address is read that way.
fn recallable(advance: &Advance) -> SlotSet {
    let is_followed =
        |it: &SourcePosition| it.cluster.contains(':') && it.point.is_some() && !it.is_partial;
    advance.from.slots_where(is_followed).intersection(&advance.to.slots_where(is_followed))
}

/// A later write of the batch may have carried the difference to another key, so all are marked.
fn mark_inexact(advance: &Advance, positions: &mut Positions) {
    for (slots, from) in advance.from.of(&recallable(advance)).iter() {
        let start = from.point.as_ref().map(|point| (point.offset, from.db));
        for (slots, to) in advance.to.of(slots).iter() {
            let inexact_from = to.inexact_from.into_iter().chain(start).min();
            positions.set(slots, SourcePosition { inexact_from, ..to.clone() });
        }
    }
}

/// A batch in progress.
struct Run {
    client: ClientId,
    slots: SlotSet,
    unit: Unit,
    /// Those that the note must set.
    positions: Positions,
    failed: SlotSet,
    failure: Option<String>,
    recallable: SlotSet,
    is_inexact: bool,
}

impl Run {
    fn new(client: ClientId, advance: &Advance) -> Self {
        let (slots, positions) = (advance.to.slots(), advance.to.clone());
        let (unit, failed) = (Unit::default(), SlotSet::new());
        Self {
            client,
            slots,
            unit,
            positions,
            failed,
            failure: None,
            recallable: recallable(advance),
            is_inexact: false,
        }
    }

    fn select(&self, clients: &mut Clients, db: usize) {
        if let Some(client) = clients.get_mut(self.client) {
            client.db = db;
        }
    }

    fn fail(&mut self, slot: Option<Slot>, why: String) {
        self.failed =
            self.failed.union(&slot.map_or(self.slots.clone(), |one| [one].into_iter().collect()));
        self.failure.get_or_insert(why);
    }

    fn request(&mut self, core: &mut Core, args: &[&[u8]]) {
        let db = core.clients.get(self.client).map_or(0, |client| client.db);
        if let [b"FLUSHSLOTS", bitmap, all @ ..] = args {
            core.replication.standby.is_repeating = false;
            let slots = SlotSet::from_bytes(bitmap).unwrap_or_default().intersection(&self.slots);
            let wanted = databases::filled(core).filter(|one| *one == db || !all.is_empty());
            for one in wanted.collect::<Vec<_>>() {
                self.select(&mut core.clients, one);
                self.flush(core, one, &slots);
            }
            return self.select(&mut core.clients, db);
        }
        let (mut is_write, mut used, own) = (false, None, &core.replication.standby.slots);
        let is = |name: &[u8]| args.first().is_some_and(|first| first.eq_ignore_ascii_case(name));
        let (may_swap, is_function) =
            (is(b"swapdb") && own.is_subset(&self.slots), is(b"function"));
        let result = replay_with(core, self.client, Origin::Load, args, |command, slot| {
            // PFCOUNT caches its result in the value.
            is_write = command.is_write() && command.container != "holdfast"
                || matches!(command.name, "pfcount" | "search-define");
            used = slot;
            match slot {
                Some(slot) => is_write && self.slots.contains(slot),
                None if command.name == "select" => true,
                None => may_swap || is_write && !command.container.is_empty(),
            }
        });
        let is_json = args
            .first()
            .and_then(|name| name.get(..5))
            .is_some_and(|it| it.eq_ignore_ascii_case(b"json."));
        let may_differ = is_json && used.is_some_and(|slot| self.recallable.contains(slot));
        match result {
            Ok(slot) if is_write => {
                self.is_inexact |= may_differ && core.replication.has_missed;
                self.unit.push(db, slot, args);
            }
            Ok(_) => {}
            Err(error) if may_differ && !error.as_str().starts_with("OOM") => {
                self.is_inexact = true;
            }
            // Several shards of the source bring the same change of a library.
            Err(error) if error.kind() == ReplyKind::NoLibrary => {}
            // No new copy would help if the source's shards disagree about a library.
            Err(error) if is_function && error.kind() == ReplyKind::NameTaken => {
                tracing::warn!("A function library of the source is left out: {}", error.as_str());
            }
            Err(error) => {
                self.fail(used, format!("{} (in '{}')", error.as_str(), refusal::summary(args)));
            }
        }
    }

    /// Deletes the keys of some slots in one database. The search indexes stay.
    fn flush(&mut self, core: &mut Core, db: usize, slots: &SlotSet) {
        let is_alone = !core.migrations.exports.is_any() && !core.migrations.imports.is_any();
        if is_alone && core.replication.standby.slots.is_subset(slots) {
            return self.flush_database(core, db);
        }
        for slot in slots.iter() {
            for keys in core.keys_in_slot(db, slot, usize::MAX).chunks(KEYS_PER_DEL) {
                let mut args: Vec<&[u8]> = vec![b"UNLINK"];
                args.extend(keys.iter().map(Vec::as_slice));
                self.request(core, &args);
            }
        }
    }

    fn flush_database(&mut self, core: &mut Core, db: usize) {
        let (catalog, args) = (core.search_catalog().clone(), [&b"FLUSHDB"[..], b"ASYNC"]);
        if core.store.len(db) == 0 {
            return;
        }
        if let Err(error) = replay_with(core, self.client, Origin::Load, &args, |_, _| true) {
            return self.fail(None, error.as_str().to_owned());
        }
        self.unit.push(db, None, &args);
        if *core.search_catalog() != catalog {
            self.unit.push(0, None, &holdfast_search::Catalog::command(&catalog.encode(), true));
            definitions::replace(core, Origin::Load, catalog);
        }
    }
}
