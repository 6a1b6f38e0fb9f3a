//! A node's part in a standby cluster: who may write, and how it is opened again (ADR 56).
//!
//! ```text
//!   primary ── holdfast-standby TOKEN ──> demoted ── SEAL ──> its followers can reach the token
//!      ^                                     │ the agent gives the slots positions
//!      └── PROMOTE, or no directive ──── following
//! ```
//!
//! Clients cannot write while the directive is set, or while a slot has a position. A primary
//! removes the positions only by a note in its log. So no copy of the data, in a file or on a
//! replica, has both a position and a write that the position does not describe.

pub(crate) mod batch;
pub(crate) mod ledger;
pub(crate) mod lineage;

use std::sync::Arc;

use holdfast_wire::ledger::{Ledger, Note, Promotion, SourcePosition};
use holdfast_wire::slot::{Slot, SlotSet};
use holdfast_wire::standby::{StandbyState, parse_token};

use crate::config::Name;
use crate::engine::clients::ClientId;
use crate::engine::core::Core;
use crate::engine::dispatch;
use crate::engine::replication::marks;
use crate::messages::bus::StandbyRequest;
use crate::messages::reply::CommandError;

pub(crate) const READONLY: &str =
    "READONLY You can't write against a standby cluster. Write to its source, or promote it.";

/// The command thread's state.
#[derive(Default)]
pub(crate) struct Standby {
    ledger: Ledger,
    /// The slots that the ledger says anything about.
    recorded: SlotSet,
    /// Counts the changes of the ledger's handoffs.
    revision: u64,
    /// The slots of this node's shard.
    slots: SlotSet,
    is_on: bool,
    /// Slots whose keys are not a complete copy. Usually `None`, which is cheap to test.
    unreadable: Option<SlotSet>,
    /// The directive's last value that was not empty.
    last_term: String,
    sealed_term: String,
    /// The end of the log when it was sealed. No client's write follows.
    sealed_at: u64,
    /// The start of a batch that is larger than one request.
    pub(crate) staged: Option<(ClientId, Vec<u8>)>,
    /// True while a batch repeats the source's writes, as opposed to copying its keys.
    pub(crate) is_repeating: bool,
}

impl Standby {
    /// True while clients cannot write, and keys neither expire nor are evicted.
    pub(crate) fn is_on(&self) -> bool {
        self.is_on
    }

    /// True once the agent has written to this shard.
    pub(crate) fn follows_source(&self) -> bool {
        self.is_on && !self.ledger.positions.is_empty()
    }

    /// The slots that clients cannot read yet, if there are any.
    pub(crate) fn unreadable(&self) -> Option<&SlotSet> {
        self.unreadable.as_ref()
    }

    /// Whether a request for this slot, or for any, must wait for the copy.
    pub(crate) fn lacks(&self, slot: Option<Slot>) -> bool {
        self.unreadable().is_some_and(|all| slot.is_none_or(|slot| all.contains(slot)))
    }
}

/// The directive, unless a promotion has ended its term.
pub(crate) fn term(core: &Core) -> Option<&str> {
    let term = core.config.text(Name::HoldfastStandby);
    (!term.is_empty() && term != core.replication.standby.ledger.ended_term).then_some(term)
}

/// The token of a sealed primary. Its slots without a position are final.
fn token(core: &Core) -> Option<&str> {
    term(core).filter(|term| *term == core.replication.standby.sealed_term)
}

/// The token for the marks in the stream, which speak for the whole shard.
pub(crate) fn token_of_shard(core: &Core) -> Option<String> {
    token(core).filter(|_| core.replication.standby.ledger.positions.is_empty()).map(str::to_owned)
}

/// Derives everything else, after a change of the configuration, the slots or the ledger.
pub(crate) fn refresh(core: &mut Core) {
    let (term, standby) = (term(core), &core.replication.standby);
    let positions = standby.ledger.positions.of(&standby.slots);
    let is_on =
        term.is_some() || !positions.is_empty() && !core.config.yes(Name::HoldfastBootstrap);
    let mut unreadable = positions.slots_where(|position| position.is_partial);
    if term.is_some_and(|term| parse_token(term).is_none()) {
        unreadable = unreadable.union(&standby.slots.difference(&positions.slots()));
    }
    core.shared.standby.store(Arc::new(state(core, is_on, &unreadable)));
    let last_term = term.map(str::to_owned);
    let standby = &mut core.replication.standby;
    standby.last_term = last_term.unwrap_or(std::mem::take(&mut standby.last_term));
    standby.unreadable = Some(unreadable).filter(|slots| is_on && !slots.is_empty());
    if std::mem::replace(&mut standby.is_on, is_on) != is_on {
        core.choose_expiry_rule();
        if is_on {
            end_blocked_writes(core);
        }
    }
}

fn state(core: &Core, is_on: bool, unreadable: &SlotSet) -> StandbyState {
    let standby = &core.replication.standby;
    let (positions, promotions) =
        (standby.ledger.positions.of(&standby.slots), standby.ledger.promotions.of(&standby.slots));
    let mut all: Vec<&SourcePosition> = positions.iter().map(|(_, position)| position).collect();
    let mut state = StandbyState::default();
    if is_on {
        state.term = Some(core.config.text(Name::HoldfastStandby).to_owned());
        state.is_sealed = token(core).is_some();
        state.following_slots = positions.slots().len();
        state.incomplete_slots = unreadable.len();
        let token = all.first().and_then(|position| position.token.as_ref());
        let is_shared = all.iter().all(|position| position.token.as_ref() == token);
        let is_whole = state.following_slots == standby.slots.len();
        state.source_token = token.filter(|_| is_shared && is_whole).cloned();
    } else {
        all.extend(promotions.iter().map(|(_, promotion)| &promotion.from));
    }
    state.source_cluster = all.iter().map(|one| &one.cluster).find(|id| !id.is_empty()).cloned();
    let lacks_some = is_on && state.following_slots < standby.slots.len();
    state.complete_ms = all.iter().map(|one| one.time_ms).min().filter(|ms| *ms > 0 && !lacks_some);
    state
}

/// A blocked pop would take what the source pushes later.
fn end_blocked_writes(core: &mut Core) {
    let writes = core
        .clients
        .iter()
        .filter(|client| client.blocked.as_ref().is_some_and(|blocked| blocked.command.is_write()));
    for id in writes.map(|client| client.id).collect::<Vec<_>>() {
        dispatch::unblock(core, id, Some(&CommandError::new(READONLY)));
    }
}

/// Called before anything is logged under a new slot map.
pub(crate) fn on_routing(core: &mut Core) {
    let primary = core.routing.my_primary.unwrap_or(core.routing.my_id);
    core.replication.standby.slots = core.routing.slots_of(primary);
    if core.replication.is_replica() {
        core.replication.standby.sealed_term.clear();
    }
    refresh(core);
}

pub(crate) fn on_client_closed(standby: &mut Standby, id: ClientId) {
    standby.staged.take_if(|(client, _)| *client == id);
}

/// Whether this node may add a note to its log now.
fn may_log(core: &Core) -> bool {
    marks::is_serving(core)
        && !core.pauses.writes_paused(core.now_ms)
        && !core.shutdown.has_closed()
        && core.scripts.running.is_none()
}

/// Opens the slots once the directive is gone, and forgets those that have left.
pub(crate) fn cron(core: &mut Core) {
    if core.replication.standby.ledger.is_empty() || !may_log(core) {
        return;
    }
    if core.replication.standby.is_on && term(core).is_none() {
        open(core);
    }
    let standby = &core.replication.standby;
    if standby.recorded.is_subset(&standby.slots) {
        return;
    }
    let held = standby.slots.union(&crate::engine::migration::strays(core));
    ledger::forget(core, &standby.recorded.difference(&held));
}

/// Turns the positions into promotions. An old primary that is at one can follow without a copy.
fn open(core: &mut Core) {
    let (to, standby) = (lineage::end_of_log(core), &core.replication.standby);
    let mut note = Note { opens: standby.slots.clone(), ..Note::default() };
    // A replica may still have the directive.
    note.adds.ended_term.clone_from(&standby.last_term);
    let mut positions = standby.ledger.positions.of(&standby.slots);
    positions.set(&standby.slots.difference(&positions.slots()), SourcePosition::default());
    for (slots, from) in positions.iter() {
        note.adds.promotions.set(slots, Promotion { from: from.clone(), to: to.clone() });
    }
    core.log.forget_selected_db();
    ledger::record(core, &note);
    marks::on_routing(core);
    tracing::info!("The shard no longer follows a source, and accepts writes.");
}

/// Executes a command of the control port.
pub(crate) fn on_request(core: &mut Core, request: &StandbyRequest) -> Result<(), String> {
    let (StandbyRequest::Seal(asked) | StandbyRequest::Promote(asked)) = request;
    let is_current = term(core) == Some(asked);
    match request {
        StandbyRequest::Promote(_) if term(core).is_none() => cron(core),
        _ if !is_current => return Err("this node is not a standby with that term".to_owned()),
        _ if !may_log(core) => return Err("this node is not a serving primary now".to_owned()),
        StandbyRequest::Promote(_) => open(core),
        StandbyRequest::Seal(_) if parse_token(asked).is_none() => {
            return Err("only a cluster that was demoted has a token".to_owned());
        }
        StandbyRequest::Seal(_) if token(core).is_some() => {}
        StandbyRequest::Seal(_) => {
            let standby = &mut core.replication.standby;
            (standby.sealed_term, standby.sealed_at) = (asked.clone(), core.log.end());
            refresh(core);
            marks::on_routing(core);
        }
    }
    Ok(())
}
