//! Keeps a standby from replacing its data with that of the wrong source, or of a damaged one.
//!
//! A consent names one case: this cluster, its term, the source and the kind of loss. So one that
//! stays in a manifest allows nothing later. An import has its own checks, in `import/loss.rs`.

use holdfast_wire::ledger::SourcePosition;
use holdfast_wire::slot::SlotSet;
use holdfast_wire::standby::parse_token;
use xxhash_rust::xxh3::xxh3_64;

use super::checkpoints::Checkpoints;
use super::route::{self, Gap, Next};
use super::{Destination, Round};
use crate::error::{Error, Reason, Result};
use crate::meter::date;

/// A failover loses less. A source that goes back further has started from old files.
const LOST_MS_MAX: i64 = 30_000;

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
    if let Some(error) = cycle(round).or_else(|| mode_conflict(round)) {
        return Ok(Some(error.into()));
    }
    if positions.iter().any(|(_, position)| position.cluster == view.cluster) {
        return Ok(None);
    }
    let keys = round.target.keys_in(&SlotSet::full())?;
    if !view.is_complete() {
        if keys == 0 && positions.is_empty() && view.shards.iter().any(|one| one.term.is_some()) {
            // This shows the other cluster that the two follow each other.
            let (cluster, is_partial) = (view.cluster.clone(), true);
            round.target.advance(
                &SlotSet::full(),
                SourcePosition { cluster, is_partial, ..Default::default() },
            );
        }
        let why = "not every slot of the source has a serving primary with complete data";
        return Ok(Some(
            view.failure.clone().unwrap_or(Reason::SourceUnavailable.error(why)).into(),
        ));
    }
    let legs = route::plan(view, &positions, round.target.identity());
    if legs.iter().all(|leg| matches!(leg.next, Next::Move(_))) {
        return Ok(None);
    }
    if let Some(error) = lacks_room(round)? {
        return Ok(Some(error.into()));
    }
    Ok((keys > 0).then(|| ask_to_replace(round, keys)).flatten())
}

fn cycle<T: Destination>(round: &Round<'_, T>) -> Option<Error> {
    let (view, identity) = (round.view, round.target.identity());
    if view.cluster == identity.cluster_id {
        return Some(
            Reason::FollowsItself.error("spec.standby names this cluster itself; correct it"),
        );
    }
    let mut theirs = view.shards.iter().flat_map(|shard| shard.ledger.positions.iter());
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
    let promotions = view.shards.iter().flat_map(|shard| shard.ledger.promotions.iter());
    let from_here =
        promotions.map(|(_, one)| &one.from).filter(|from| from.cluster == identity.cluster_id);
    let demoted = identity.term.as_deref().and_then(parse_token);
    let former = round.target.positions().iter().map(|(_, one)| one.cluster.clone()).next();
    if let (Some(had_ms), Some((_, until_ms)), None) =
        (from_here.map(|from| from.time_ms).min(), demoted, &former)
    {
        let since =
            if had_ms > 0 { format!("from {}", date(had_ms)) } else { "from its start".into() };
        let loss = format!(
            "the source was promoted without this cluster's last writes. Following it replaces \
             the {keys} keys here, and loses what this cluster accepted {since} until its demotion \
             at {}; take a backup first to keep that",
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

/// Why the slots of a doubtful gap must not be copied from their owner.
pub(super) fn check_loss<T: Destination>(
    round: &mut Round<'_, T>,
    owner: usize,
    gap: &Gap,
    checkpoints: &Checkpoints,
) -> Result<Option<Hold>> {
    let shard = &round.view.shards[owner];
    if round.target.identity().term.is_none() {
        return Ok(None);
    }
    let since_ms = match gap {
        Gap::Fork { lost, time_ms, .. } => {
            checkpoints.time_beyond(lost).filter(|since_ms| time_ms - since_ms > LOST_MS_MAX)
        }
        _ => None,
    };
    let (held, found) = (round.target.keys_in(&shard.slots)?, round.source.size(shard)?);
    let loss = match (found, since_ms) {
        (Some(found), _) if found.keys < held.div_ceil(2) => {
            format!("has {} keys, and this cluster {held} in those slots", found.keys)
        }
        (_, Some(since_ms)) => format!("has lost its writes since {}", date(since_ms)),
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
