//! Advances the stage of a standby, and collects its figures from the nodes.
//!
//! ```text
//!   Primary ── enabled ──> Demoting ── every pod has the term ──> Standby
//!      ^                      │ forced                               │ token reached, or forced
//!      └─ every node is open ─┴──────────> Promoting <───────────────┘
//! ```
//!
//! `standby.rs` acts on a stage only after it is stored in the status. A promotion cannot be taken
//! back, because some shard may have accepted writes: a later demotion waits for its end, and has
//! a new term. A demotion is undone only by force, because its token may have been used.

mod promotion_risk;

use holdfast_wire::slot::SLOTS;
use holdfast_wire::standby::{StandbyState, first_term, parse_token, token};

use super::hibernation::{Stage, stage};
use super::standby::{self, state_of, term_of, unrecorded_term, written_term};
use super::topology::{Member, Topology};
use crate::api::{PromotionStatus, StandbyStage, StandbyStatus, date, ms_of};
use crate::facts::Observed;
use crate::validate::ValidatedCluster;

/// The agent renews the time of an idle source's positions more often than this.
const HEARTBEAT_MS: i64 = 1000;

/// What the stage depends on.
pub(crate) struct Role<'f, 'a> {
    pub(crate) cluster: &'f ValidatedCluster,
    pub(crate) observed: &'f Observed,
    pub(crate) topology: &'f Topology<'a>,
    pub(crate) cluster_id: &'f str,
}

/// The next status, if more than its figures change.
pub(super) fn next(
    cluster: &ValidatedCluster,
    observed: &Observed,
    cluster_id: &str,
) -> Option<StandbyStatus> {
    let unrecorded = unrecorded_term(cluster, cluster_id, observed);
    if unrecorded.is_none() && cluster.standby.spec.is_none() && cluster.standby.recorded.is_none()
    {
        return None;
    }
    let topology = &Topology::new(&cluster.name, cluster_id, observed);
    let role = Role { cluster, observed, topology, cluster_id };
    if let Some(term) = unrecorded {
        return Some(role.recovered(term));
    }
    if cluster.paused || matches!(stage(cluster, observed), Stage::Stopping | Stage::Down) {
        return None;
    }
    let present = role.measured().unwrap_or_default();
    let mut next = present.clone();
    role.advance(&mut next);
    (next != present).then_some(next)
}

impl Role<'_, '_> {
    /// The recorded stage, with the present figures.
    pub(crate) fn measured(&self) -> Option<StandbyStatus> {
        let mut status = self.cluster.standby.recorded.clone()?;
        (status.message, status.data_loss_id, status.promotion_risk) = (String::new(), None, None);
        if status.is_read_only() {
            self.measure(&mut status);
            status.promotion_risk = self.promotion_risk(&status);
        }
        Some(status)
    }

    /// The status was lost during a promotion if one is requested, and a primary that has loaded
    /// its source's data is open in spite of the ConfigMap.
    fn recovered(&self, term: String) -> StandbyStatus {
        let incomplete_slots = if parse_token(&term).is_none() { SLOTS.into() } else { 0 };
        let (stage, term) = (StandbyStage::Demoting, Some(term));
        let mut status = StandbyStatus { stage, term, incomplete_slots, ..Default::default() };
        let was_promoted = |it: &StandbyState| it.term.is_none() && it.complete_ms.is_some();
        let requested = self.cluster.standby.token();
        let is_reached = |it: &StandbyState| it.source_token.as_deref() == requested;
        if requested.is_some()
            && self.primaries().any(was_promoted)
            && self.primaries().all(|it| was_promoted(it) || is_reached(it))
        {
            status.incomplete_slots = 0;
            self.promote(&mut status, requested);
        }
        status
    }

    fn advance(&self, status: &mut StandbyStatus) {
        let settings = &self.cluster.standby;
        match status.stage {
            StandbyStage::Primary if settings.is_enabled() => self.demote(status),
            StandbyStage::Primary => {}
            StandbyStage::Promoting => self.finish_promotion(status),
            _ if settings.is_forced() => self.promote(status, None),
            StandbyStage::Demoting if self.what_delays_demotion(status).is_none() => {
                let is_own = |term: &String| {
                    parse_token(term).is_some_and(|(cluster, _)| cluster == self.cluster_id)
                };
                status.demotion_token = status.term.clone().filter(is_own);
                status.stage = StandbyStage::Standby;
            }
            StandbyStage::Demoting => {}
            // As after an edit of the ConfigMap. The token no longer stands for the final data.
            StandbyStage::Standby if self.open_primary().is_some() => {
                if status.has_first_term() {
                    // The nodes may have ended the old term.
                    let term = format!("{}.{}", first_term(self.cluster_id), self.observed.at_ms);
                    (status.stage, status.term) = (StandbyStage::Demoting, Some(term));
                } else {
                    self.demote(status);
                }
            }
            StandbyStage::Standby => self.await_token(status),
        }
    }

    fn demote(&self, status: &mut StandbyStatus) {
        *status = StandbyStatus {
            stage: StandbyStage::Demoting,
            term: Some(token(self.cluster_id, self.observed.at_ms)),
            switching_since: Some(date(self.observed.at_ms)),
            promotion: status.promotion.take(),
            ..StandbyStatus::default()
        };
    }

    pub(crate) fn what_delays_demotion(&self, status: &StandbyStatus) -> Option<String> {
        let term = status.term.as_deref().unwrap_or_default();
        standby::what_delays_demotion(term, self.observed, self.topology)
    }

    fn open_primary(&self) -> Option<&Member<'_>> {
        self.topology.owners().find(|it| it.is_serving_primary() && term_of(it.pod).is_none())
    }

    fn await_token(&self, status: &mut StandbyStatus) {
        let settings = &self.cluster.standby;
        let requested = settings.token();
        let is_due = |token| self.has_reached(token) && !settings.is_token_used;
        if requested.is_some_and(is_due) && self.is_confirmed(status) {
            self.promote(status, requested);
        } else if status.awaited_token.as_deref() != requested {
            status.awaited_token = requested.map(str::to_owned);
            status.switching_since = requested.map(|_| date(self.observed.at_ms));
        } else if requested.is_none() && status.complete_until.is_some() {
            // A demoted cluster follows only once its standby is promoted.
            status.switching_since = None;
        }
    }

    /// Whether a live source was still demoted when its token was given. A cluster that is cut off
    /// from it would not know that the demotion was undone. An idle archive is too slow for this.
    fn is_confirmed(&self, status: &StandbyStatus) -> bool {
        let settings = &self.cluster.standby;
        let is_awaited = status.awaited_token.as_deref() == settings.token();
        let asked_ms = status.switching_since.as_deref().filter(|_| is_awaited).and_then(ms_of);
        let since_ms = asked_ms.unwrap_or(self.observed.at_ms) - HEARTBEAT_MS;
        settings.spec.as_ref().is_none_or(|spec| spec.source.is_none())
            || status.complete_until.as_deref().and_then(ms_of) >= Some(since_ms)
    }

    /// A replica that is in sync must have the token too, because it may be elected next.
    fn has_reached(&self, token: &str) -> bool {
        let has_all = |member: &Member<'_>| {
            state_of(member.pod).is_some_and(|state| {
                state.source_token.as_deref() == Some(token) && state.incomplete_slots == 0
            })
        };
        self.topology.is_covered()
            && self.topology.owners().all(|primary| {
                let mut in_sync = self.topology.replicas_of(primary.id).filter(|it| it.is_synced());
                has_all(primary) && in_sync.all(has_all)
            })
    }

    fn promote(&self, status: &mut StandbyStatus, token: Option<&str>) {
        let time = date(self.observed.at_ms);
        status.promotion = Some(PromotionStatus {
            time: time.clone(),
            forced: token.is_none(),
            token: token.map(str::to_owned),
            complete_until: status.complete_until.clone(),
            incomplete_slots: status.incomplete_slots,
        });
        (status.stage, status.switching_since) = (StandbyStage::Promoting, Some(time));
        (status.demotion_token, status.awaited_token, status.lag_seconds) = (None, None, None);
    }

    /// Why a write may still be refused.
    pub(crate) fn what_delays_promotion(&self) -> Option<String> {
        if let Some(pod) = self.observed.pods.iter().find(|pod| term_of(pod).is_some()) {
            return Some(format!("waiting for {} to accept writes", pod.name));
        }
        if written_term(self.observed).is_some() {
            return Some("waiting until the ConfigMap is updated".to_owned());
        }
        (!self.topology.is_covered()).then(|| "waiting until every slot has a primary".to_owned())
    }

    fn finish_promotion(&self, status: &mut StandbyStatus) {
        if self.what_delays_promotion().is_some() {
            return;
        }
        // The agent may have applied more, or a lagging replica may have taken over.
        let last_ms = self.primaries().map(|state| state.complete_ms).min().flatten();
        let mut promotion = status.promotion.take();
        if let Some(promotion) = &mut promotion
            && let Some(decided_ms) = promotion.complete_until.as_deref().and_then(ms_of)
        {
            let is_true = |last_ms: &i64| promotion.forced || *last_ms >= decided_ms;
            promotion.complete_until = last_ms.filter(is_true).map(date);
        }
        *status = StandbyStatus { promotion, ..StandbyStatus::default() };
    }

    fn primaries(&self) -> impl Iterator<Item = &StandbyState> {
        let serving = self.topology.owners().filter(|member| member.is_serving_primary());
        serving.filter_map(|member| state_of(member.pod))
    }

    fn incomplete_slots(&self, old: &StandbyStatus) -> i32 {
        let serving = self.topology.owners().filter(|member| member.is_serving_primary());
        serving.map(|member| incomplete_slots_of(member, old)).sum::<i32>().min(SLOTS.into())
    }

    /// While a shard has no primary, the figures stay, and so the lag grows.
    fn measure(&self, status: &mut StandbyStatus) {
        let term = status.term.as_deref();
        let has_term = |member: &Member<'_>| term_of(member.pod) == term;
        if self.topology.is_covered() && self.topology.owners().all(has_term) {
            let common = |of: fn(&StandbyState) -> &Option<String>| {
                let first = of(self.primaries().next()?);
                first.clone().filter(|_| self.primaries().all(|state| of(state) == first))
            };
            status.source_cluster = common(|state| &state.source_cluster);
            status.source_token = common(|state| &state.source_token);
            status.incomplete_slots = self.incomplete_slots(status);
            // A demoted node may still report the time of its last promotion.
            let times =
                self.primaries().map(|it| it.complete_ms.filter(|_| it.following_slots > 0));
            status.complete_until = times.min().flatten().map(date);
        }
        let (now_ms, until) = (self.observed.at_ms, status.complete_until.as_deref());
        status.lag_seconds = until.and_then(ms_of).map(|ms| (now_ms - ms).max(0) / 1000);
        if status.has_first_term() && status.incomplete_slots == 0 && until.is_some() {
            status.first_copy_time.get_or_insert_with(|| date(now_ms));
        }
        let facts = &self.observed.standby_agent;
        if let Some(agent) = facts.state().and_then(|state| state.standby.as_ref()) {
            [status.streamed_bytes, status.copied_bytes, status.recopied_bytes] =
                [agent.streamed_bytes, agent.copied_bytes, agent.recopied_bytes]
                    .map(|bytes| i64::try_from(bytes).unwrap_or(i64::MAX));
            status.data_loss_id.clone_from(&agent.consent);
        }
    }
}

/// A demoted node takes slots without a position for its own final data. Once the cluster has
/// followed, they are those of a lost shard instead.
fn incomplete_slots_of(primary: &Member<'_>, status: &StandbyStatus) -> i32 {
    let Some(state) = state_of(primary.pod) else { return 0 };
    let has_followed = !status.has_first_term()
        && (status.complete_until.is_some() || status.incomplete_slots > 0);
    let is_lost = has_followed && state.complete_ms.is_none();
    let lost = primary.slots.len().saturating_sub(state.following_slots);
    i32::from(state.incomplete_slots) + if is_lost { lost.into() } else { 0 }
}
