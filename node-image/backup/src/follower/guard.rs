//! Keeps a standby from replacing its data with that of the wrong source, or of a damaged one.
//!
//! A consent names one case: this cluster, its term, the source and the kind of loss. So one that
//! stays in a manifest allows nothing later. An import has its own checks, in `import/loss.rs`.

use holdfast_wire::ledger::SourcePosition;
use holdfast_wire::slot::SlotSet;
use holdfast_wire::standby::parse_token;
use xxhash_rust::xxh3::xxh3_64;

use super::checkpoints::Checkpoints;
use super::route::{self, Gap, Leg, Next};
use super::{Destination, Round, ShardView};
use crate::error::{Error, Reason, Result};
use crate::meter::date;

/// A failover loses less. A source that goes back further has started from old files.
const LOST_MS_MAX: i64 = 30_000;
const LOST_BYTES_MAX: u64 = 64 << 20;
/// Clients may well delete most keys of a smaller part of a shard.
const MANY_KEYS: u64 = 100;
const MANY_SLOTS: u16 = 1024;

/// Why some slots do not advance.
#[derive(Debug, Clone)]
pub(crate) struct Hold {
    pub(crate) error: Error,
    /// What the user must give to go on anyway.
    pub(crate) consent: Option<String>,
}

/// `None` if the user has consented.
fn ask<T: Destination>(
    round: &Round<'_, T>,
    reason: Reason,
    case: &str,
    loss: &str,
) -> Option<Hold> {
    let identity = round.target.identity();
    let (id, term, source) = (&identity.cluster_id, &identity.term, &round.view.cluster);
    let hash = xxh3_64(format!("{id} {term:?} {source} {case}").as_bytes());
    // YAML would take digits alone for a number.
    let consent = format!("loss-{:08x}", hash as u32);
    let error =
        reason.error(format!("{loss}. To accept that, set spec.standby.acceptDataLoss: {consent}"));
    (round.consent != Some(&consent)).then_some(Hold { error, consent: Some(consent) })
}

/// Why no slot may change.
pub(super) fn admit<T: Destination>(round: &mut Round<'_, T>) -> Result<Option<Hold>> {
    let (view, positions) = (round.view, round.target.positions());
    if round.target.identity().term.is_none() {
        return Ok(None);
    }
    if positions.is_empty() && is_waiting_too(round) {
        // This shows the other cluster whether the two follow each other.
        let (cluster, is_partial) = (view.cluster.clone(), true);
        let position = SourcePosition { cluster, is_partial, ..SourcePosition::default() };
        if round.target.keys_in(&SlotSet::full())? == 0 {
            round.target.advance(&SlotSet::full(), position);
        }
    }
    if let Some(error) = cycle(round).or_else(|| mode_conflict(round)) {
        return Ok(Some(error.into()));
    }
    if positions.iter().any(|(_, position)| position.cluster == view.cluster) {
        return Ok(None);
    }
    if !view.is_complete() {
        let why = "not every slot of the source has a serving primary with complete data";
        return Ok(Some(
            view.failure.clone().unwrap_or(Reason::SourceUnavailable.error(why)).into(),
        ));
    }
    let legs = route::plan(view, &positions, round.target.identity());
    let is_continued = |leg: &Leg| {
        let promotions = &view.shards[leg.owner].ledger.promotions;
        let same = promotions.slots_where(|one| one.from.token == leg.position.token);
        leg.position.token.is_some() && leg.slots.is_subset(&same)
    };
    if legs.iter().all(is_continued) {
        return Ok(None);
    }
    if let Some(error) = lacks_room(round)? {
        return Ok(Some(error.into()));
    }
    let keys = round.target.keys_in(&SlotSet::full())?;
    Ok((keys > 0).then(|| ask_to_replace(round, keys)).flatten())
}

/// Whether this cluster and its source both are new standbys, and the source has no data yet.
fn is_waiting_too<T: Destination>(round: &Round<'_, T>) -> bool {
    let is_new =
        |term: &Option<String>| term.as_deref().is_some_and(|it| parse_token(it).is_none());
    let identity = round.target.identity();
    is_new(&identity.term)
        && round.view.cluster != identity.cluster_id
        && round.view.shards.iter().any(|shard| is_new(&shard.term) && shard.slots.is_empty())
}

fn cycle<T: Destination>(round: &Round<'_, T>) -> Option<Error> {
    let (view, identity) = (round.view, round.target.identity());
    if view.cluster == identity.cluster_id {
        return Some(
            Reason::FollowsItself.error("spec.standby names this cluster itself; correct it"),
        );
    }
    let standbys = view.shards.iter().filter(|shard| shard.term.is_some());
    let mut theirs = standbys.flat_map(|shard| shard.ledger.positions.iter());
    theirs.find(|(_, position)| position.cluster == identity.cluster_id)?;
    let is_demoted = identity.term.as_deref().and_then(parse_token).is_some();
    Some(if is_demoted && round.target.positions().is_empty() {
        Reason::AwaitingPromotion.error(
            "the two clusters follow each other, so neither accepts writes; promote the other one \
             with this cluster's status.standby.demotionToken",
        )
    } else {
        Reason::FollowsItself
            .error("the source is a standby of this cluster; promote one of the two, or correct the source")
    })
}

fn mode_conflict<T: Destination>(round: &Round<'_, T>) -> Option<Error> {
    (round.view.is_standalone && !round.target.identity().is_standalone).then(|| {
        Reason::InvalidSettings.error(
            "the source is not sharded, so its commands can have keys of several slots; set \
             spec.mode to Standalone",
        )
    })
}

fn lacks_room<T: Destination>(round: &mut Round<'_, T>) -> Result<Option<Error>> {
    let Some(room) = round.target.identity().room_bytes else { return Ok(None) };
    let mut bytes = 0_u64;
    for (owner, _) in round.view.owners() {
        let size = round.source.size(&round.view.shards[owner])?;
        bytes = bytes.saturating_add(size.map_or(0, |size| size.bytes));
    }
    Ok((bytes > room).then(|| {
        Reason::TargetTooSmall.error(format!(
            "the source has {} MiB of data, and the shards have a maxmemory of {} MiB together; \
             raise spec.maxMemory, the memory limit or spec.shards",
            bytes.div_ceil(1 << 20),
            room >> 20
        ))
    }))
}

fn ask_to_replace<T: Destination>(round: &Round<'_, T>, keys: u64) -> Option<Hold> {
    let (view, identity) = (round.view, round.target.identity());
    let is_demoted = |term: &Option<String>| term.as_deref().and_then(parse_token).is_some();
    let is_final = |shard: &ShardView| is_demoted(&shard.term) && shard.ledger.positions.is_empty();
    if is_demoted(&identity.term) && view.shards.iter().all(is_final) {
        // With a consent on both sides, each would copy a part of the other.
        let why = "the source is demoted too, and has other data; promote the cluster whose data \
                   is to stay, by force";
        return Some(Reason::AwaitingPromotion.error(why).into());
    }
    let promotions = view.shards.iter().flat_map(|shard| shard.ledger.promotions.iter());
    let from_here: Vec<_> = promotions
        .map(|(_, one)| &one.from)
        .filter(|from| from.cluster == identity.cluster_id)
        .collect();
    let demoted = identity.term.as_deref().and_then(parse_token);
    let former = round.target.positions().iter().map(|(_, one)| one.cluster.clone()).next();
    if let (Some(had_ms), Some((_, until_ms)), None) =
        (from_here.iter().map(|from| from.time_ms).min(), demoted, &former)
    {
        let (forced, since) = match had_ms {
            _ if from_here.iter().all(|from| from.token.is_some()) => {
                ("this cluster", "from that promotion".into())
            }
            1.. => ("the source", format!("from {}", date(had_ms))),
            _ => ("the source", "from its start".into()),
        };
        let loss = format!(
            "{forced} was promoted by force. Following the source replaces the {keys} keys here, \
             and loses what this cluster accepted {since} until its demotion at {}, if anything; \
             take a backup first to keep that",
            date(until_ms)
        );
        return ask(round, Reason::Diverged, "diverged", &loss);
    }
    let origin = former.map_or("its own".to_owned(), |id| format!("those of cluster {id}"));
    let loss = format!(
        "the source is cluster {}, and the {keys} keys of this cluster are {origin}. Following the \
         source replaces them all; correct spec.standby if it is the wrong one",
        view.cluster
    );
    ask(round, Reason::SourceChanged, "changed", &loss)
}

/// Says so if the source has less than half of the keys that this cluster has in these slots. The
/// inner error is the source's, which must not stop the other shards.
fn has_shrunk<T: Destination>(
    round: &mut Round<'_, T>,
    shard: &ShardView,
    keys_min: u64,
) -> Result<Result<Option<String>>> {
    let held = round.target.keys_in(&shard.slots)?;
    if held < keys_min {
        return Ok(Ok(None));
    }
    Ok(round.source.exact_size(shard).map(|found| {
        let keys = found.filter(|found| found.keys < held.div_ceil(2))?.keys;
        Some(format!("has {keys} keys, and this cluster {held} in those slots"))
    }))
}

/// Why the slots of a doubtful gap must not be copied from their owner.
pub(super) fn check_loss<T: Destination>(
    round: &mut Round<'_, T>,
    leg: &Leg,
    checkpoints: &Checkpoints,
) -> Result<Option<Hold>> {
    let (shard, position) = (&round.view.shards[leg.owner], &leg.position);
    if round.target.identity().term.is_none() {
        return Ok(None);
    }
    let (since_ms, lost_bytes) = match (&leg.next, &position.point) {
        (Next::Copy(Gap::Fork { lost, .. }), Some(point)) => {
            (checkpoints.time_beyond(lost), point.offset.saturating_sub(lost.offset))
        }
        _ => (None, 0),
    };
    let mut shrunk = has_shrunk(round, shard, 1)?;
    // The slots of a lost shard may have gone to one that has many keys of its own.
    if shrunk == Ok(None) && leg.next == Next::Copy(Gap::Unrelated) && leg.slots != shard.slots {
        let keys_min = if leg.slots.len() < MANY_SLOTS { MANY_KEYS } else { 1 };
        let part = ShardView { slots: leg.slots.clone(), ..shard.clone() };
        shrunk = has_shrunk(round, &part, keys_min)?;
    }
    let loss = match (shrunk, since_ms) {
        (Err(error), _) => return Ok(Some(error.into())),
        (Ok(Some(loss)), _) => loss,
        (_, Some(since_ms)) if position.time_ms - since_ms > LOST_MS_MAX => {
            format!("has lost its writes since {}", date(since_ms))
        }
        _ if lost_bytes > LOST_BYTES_MAX => format!("has lost {} MiB of writes", lost_bytes >> 20),
        _ if position.is_held => "has lost data".to_owned(),
        _ => return Ok(None),
    };
    let mut streams: Vec<_> = round.view.shards.iter().map(|one| one.end.stream.as_str()).collect();
    streams.sort_unstable();
    let loss = format!(
        "the source's shard {} {loss}. This cluster keeps its data, so it can be promoted by force. \
         Following on gives that data up",
        shard.name
    );
    Ok(ask(round, Reason::SourceLostData, &streams.concat(), &loss))
}
