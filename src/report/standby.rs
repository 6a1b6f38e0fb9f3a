//! The condition `Standby`, its effect on `Ready`, and the events of a change of roles.
//!
//! A standby is Ready while it can serve reads of every slot and needs nothing from the user. A
//! source that is slow or unreachable shows only in the condition `Standby`.

use holdfast_wire::backup_agent::{Failure, State};
use holdfast_wire::standby::parse_token;

use super::backup::{LASTING, failed};
use super::conditions::{Facts, Judgement, no, yes};
use super::events::{EventNote, note};
use crate::api::{RedisClusterStatus, StandbyStage, StandbyStatus, ms_of};
use crate::conditions::ConditionType;
use crate::plan::Plan;
use crate::plan::hibernation::{Stage, stage};
use crate::plan::role::Role;

/// The reasons that need the user, apart from those that an import has too.
const BLOCKED: [&str; 5] =
    ["Diverged", "FollowsItself", "InvalidToken", "PromotionRefused", "SourceChanged"];

/// How long the agent may take to see the term of a source that has published its token.
const NOTICE_MS: i64 = 5000;

/// How long after a token's time its source may have accepted writes, by another clock.
const DEMOTION_MS_MAX: i64 = 60_000;

/// How far `completeUntil` or the lag may move before that alone is written.
const FIGURES_MS: u64 = 10_000;

/// The status of a cluster with the feature, and its condition.
pub(super) struct Standing {
    pub(super) status: StandbyStatus,
    pub(super) judgement: Judgement,
    /// The plan may have left work out: it is that of the previous stage, or writers are waiting.
    is_held: bool,
    /// Nothing else keeps the cluster from being Ready.
    is_only_difference: bool,
}

/// Whether this reason of the condition `Standby` needs the user.
pub(crate) fn needs_user(reason: &str, status: &StandbyStatus) -> bool {
    BLOCKED.contains(&reason)
        || LASTING.contains(&reason)
        || reason == "NoSource" && (status.incomplete_slots > 0 || status.awaited_token.is_some())
}

impl Standing {
    /// The status that the plan has decided, or else the recorded one with the present figures.
    /// `None` for a cluster without the feature.
    pub(super) fn after(plan: &Plan, role: &Role<'_, '_>) -> Option<Self> {
        let settings = &role.cluster.standby;
        if role.cluster_id.is_empty() {
            return Some(Self::new(role, settings.recorded.clone()?));
        }
        let status =
            plan.standby.as_deref().cloned().or_else(|| role.measured()).unwrap_or_default();
        (settings.spec.is_some() || status != StandbyStatus::default())
            .then(|| Self::new(role, status))
    }

    pub(super) fn new(role: &Role<'_, '_>, mut status: StandbyStatus) -> Self {
        let judgement = role.judge(&status);
        status.message.clone_from(&judgement.2);
        let is_held = status.stage != role.cluster.standby.stage()
            || status.is_switching(role.observed.at_ms);
        Self { status, judgement, is_held, is_only_difference: false }
    }

    pub(super) fn blocker(&self) -> Option<String> {
        needs_user(self.judgement.1, &self.status).then(|| self.status.message.clone())
    }

    /// Why the cluster is not Ready.
    fn difference(&self) -> Option<String> {
        let is_busy = self.status.stage == StandbyStage::Demoting
            || self.switch().is_some()
            || self.lacks_data();
        self.blocker().or_else(|| is_busy.then(|| self.status.message.clone()))
    }

    pub(super) fn lacks_data(&self) -> bool {
        self.status.is_read_only() && self.status.incomplete_slots > 0
    }

    /// The operation of a change of roles.
    fn switch(&self) -> Option<&'static str> {
        match self.judgement.1 {
            "Demoting" => Some("Demote"),
            "AwaitingToken" | "Promoting" => Some("Promote"),
            "Promoted" if self.is_held => Some("Promote"),
            _ if self.is_held && self.status.demotion_token.is_some() => Some("Demote"),
            _ => None,
        }
    }
}

impl Facts<'_, '_> {
    pub(super) fn with_standby(mut self, mut standby: Option<Standing>) -> Self {
        if let Some(standby) = standby.as_mut().filter(|_| self.difference.is_none()) {
            self.difference = standby.difference();
            standby.is_only_difference = self.difference.is_some();
        }
        Self { standby, ..self }
    }

    /// The operation of a standby, if the nodes need no other.
    pub(super) fn standby_operation(&self) -> Option<&'static str> {
        let standby = self.standby.as_ref().filter(|standby| standby.blocker().is_none())?;
        let is_copying =
            standby.is_only_difference && standby.status.stage == StandbyStage::Standby;
        standby.switch().or(is_copying.then_some("Copy"))
    }
}

impl Role<'_, '_> {
    fn judge(&self, status: &StandbyStatus) -> Judgement {
        let settings = &self.cluster.standby;
        let is_enabled = settings.is_enabled();
        let is_down = matches!(stage(self.cluster, self.observed), Stage::Stopping | Stage::Down);
        let or_next = |delay: Option<String>| delay.unwrap_or("the nodes are ready".to_owned());
        match status.stage {
            StandbyStage::Primary if !is_enabled => match &status.promotion {
                Some(promotion) => (false, "Promoted", promotion.to_string()),
                None => no("Primary", "the cluster accepts writes: spec.standby.enabled is false"),
            },
            _ if is_down => no("Hibernated", "the cluster is hibernated"),
            StandbyStage::Primary => no("Demoting", "the demotion has not begun"),
            StandbyStage::Promoting => (false, "Promoting", or_next(self.what_delays_promotion())),
            _ if settings.is_forced() => no("Promoting", "the promotion has not begun"),
            _ if settings.requests_force() && settings.token().is_none() => {
                let message = format!(
                    "spec.standby.forcePromotion is from an earlier promotion, so the cluster stays \
                     read-only; remove it and set enabled to true. Only if no other cluster \
                     accepts writes, set forcePromotionTerm to {}",
                    status.term.as_deref().unwrap_or_default()
                );
                (false, "PromotionRefused", message)
            }
            _ if !is_enabled && settings.token().is_none() => {
                let message = "the cluster stays read-only: set spec.standby.enabled to true to \
                               follow the source; a promotion needs promotionToken, or \
                               forcePromotion if the source is gone";
                no("PromotionRefused", message)
            }
            StandbyStage::Demoting => {
                let reason = if status.has_first_term() { "Starting" } else { "Demoting" };
                (false, reason, or_next(self.what_delays_demotion(status)))
            }
            StandbyStage::Standby => self.judge_standby(status),
        }
    }

    fn judge_standby(&self, status: &StandbyStatus) -> Judgement {
        let facts = &self.observed.standby_agent;
        let following = match (self.cluster.standby.spec.as_ref(), facts.state()) {
            (spec, _) if spec.is_none_or(|spec| !spec.has_source()) => no(
                "NoSource",
                "the cluster refuses writes and follows nothing; to follow a cluster, set \
                 spec.standby.source or spec.standby.archive",
            ),
            (_, None) => (false, "AgentUnavailable", facts.silence()),
            (_, Some(state)) => self.judge_agent(status, state),
        };
        let Some(token) = self.cluster.standby.token() else { return following };
        if let Some(why) = self.what_is_wrong_with(token, status, facts.state()) {
            let message = format!(
                "spec.standby.promotionToken {why}. The cluster stays a standby; use the source's \
                 present status.standby.demotionToken, or set enabled to true and remove the token"
            );
            return (false, "InvalidToken", message);
        }
        if needs_user(following.1, status) {
            return following;
        }
        let cause = if following.0 { String::new() } else { format!(": {}", following.2) };
        let what = if status.source_token.as_deref() == Some(token) {
            "the source to confirm that it is still demoted; if it is gone, run kubectl holdfast \
             promote --force"
        } else {
            "the source's last writes"
        };
        (false, "AwaitingToken", format!("waiting for {what}{cause}"))
    }

    fn judge_agent(&self, status: &StandbyStatus, state: &State) -> Judgement {
        let lag_ms_max = self.cluster.standby.lag_ms_max();
        let step =
            if state.load.step.is_empty() { "checking the source" } else { &state.load.step };
        match (&state.load.failure, status.lag_seconds) {
            (Some(failure), _) => self.judge_failure(failure, status),
            _ if !self.topology.is_covered() => no("ClusterUnavailable", "a shard has no primary"),
            _ if status.incomplete_slots > 0 => no("Copying", step),
            (None, None) => no("Starting", step),
            (None, Some(lag)) if lag * 1000 > lag_ms_max => {
                let seconds = lag_ms_max / 1000;
                (false, "Lagging", format!("more than {seconds} s behind the source: {step}"))
            }
            _ => yes("Following", step),
        }
    }

    fn judge_failure(&self, failure: &Failure, status: &StandbyStatus) -> Judgement {
        let mut own = BLOCKED.into_iter().chain(["AwaitingPromotion"]);
        let (_, other, mut message) = failed(failure);
        // The agent's message ends with the edit of the spec.
        if status.data_loss_id.is_some() {
            message += &format!(", or run kubectl holdfast accept-data-loss {}", self.cluster.name);
        }
        (false, own.find(|reason| *reason == failure.reason).unwrap_or(other), message)
    }

    /// Why the token will never be reached. This only explains: the nodes decide the promotion.
    fn what_is_wrong_with(
        &self,
        token: &str,
        status: &StandbyStatus,
        agent: Option<&State>,
    ) -> Option<String> {
        let Some((issuer, issued_ms)) = parse_token(token) else {
            return Some("is not a demotion token".to_owned());
        };
        if issuer == self.cluster_id {
            return Some("is this cluster's own; only forcePromotion undoes a demotion".to_owned());
        }
        if self.cluster.standby.is_token_used {
            return Some("is old: it has promoted this cluster before".to_owned());
        }
        if let Some(source) = status.source_cluster.as_ref().filter(|source| *source != issuer) {
            return Some(format!("is from another cluster than the source, whose ID is {source}"));
        }
        let reached = status.source_token.as_deref();
        let follower = agent.and_then(|state| state.standby.as_ref());
        let present = follower.and_then(|follower| follower.source_term.as_deref());
        if [reached, present].contains(&Some(token)) {
            return None;
        }
        let mut terms = reached.into_iter().chain(present).filter_map(parse_token);
        if terms.any(|(cluster, at_ms)| cluster == issuer && at_ms > issued_ms) {
            return Some("is old: the source was demoted again later".to_owned());
        }
        let spec = self.cluster.standby.spec.as_ref();
        let complete_ms = status.complete_until.as_deref().and_then(ms_of)?;
        let asked_ms = status.switching_since.as_deref().and_then(ms_of)?;
        let is_passed = if spec.is_some_and(|spec| spec.source.is_some()) {
            complete_ms > asked_ms + NOTICE_MS
        } else {
            complete_ms > issued_ms.saturating_add(DEMOTION_MS_MAX)
        };
        is_passed.then(|| "is old or wrong: the source is not demoted with it".to_owned())
    }
}

/// The events for a changed stage, and for a new reason that needs the user.
pub(super) fn events(standing: &RedisClusterStatus, new: &Standing) -> Vec<EventNote> {
    let old = standing.standby.as_ref();
    let old_reason = ConditionType::Standby.find(&standing.conditions).map(|it| &*it.reason);
    let (status, reason) = (&new.status, new.judgement.1);
    let is_changed = old.map_or_default(|old| old.stage) != status.stage;
    let of_stage = match (status.stage, &status.promotion) {
        _ if !is_changed => None,
        (StandbyStage::Demoting, _) if !status.has_first_term() => {
            Some(note(false, "Demoting", "the nodes stop accepting writes".to_owned()))
        }
        (StandbyStage::Standby, _) => status.demotion_token.as_ref().map(|token| {
            note(false, "Demoted", format!("no node accepts writes; the token is {token}"))
        }),
        (StandbyStage::Promoting, Some(promotion)) if promotion.forced => {
            let text = "promoting by force; the former primary is not fenced".to_owned();
            Some(note(true, "PromotionForced", text))
        }
        (StandbyStage::Primary, Some(promotion)) => {
            Some(note(false, "Promoted", promotion.to_string()))
        }
        _ => None,
    };
    // The events of the other conditions cover this reason.
    let is_new = old_reason != Some(reason) && reason != "SourceLostData";
    let blocker = new.blocker().filter(|_| is_new).map(|message| note(true, reason, message));
    of_stage.into_iter().chain(blocker).collect()
}

/// Puts the old figures back, unless they have moved far enough to be worth a write.
pub(super) fn keep_volatile_figures(old: &StandbyStatus, new: &mut StandbyStatus) {
    let until_ms = |status: &StandbyStatus| status.complete_until.as_deref().and_then(ms_of);
    let Some(((old_ms, new_ms), (old_lag, new_lag))) =
        until_ms(old).zip(until_ms(new)).zip(old.lag_seconds.zip(new.lag_seconds))
    else {
        return;
    };
    let grain = (old_lag.unsigned_abs() / 4).clamp(1, FIGURES_MS / 1000);
    // A time that went back is no longer true.
    if old_ms <= new_ms
        && old_ms.abs_diff(new_ms) < FIGURES_MS
        && old_lag.abs_diff(new_lag) <= grain
    {
        new.complete_until.clone_from(&old.complete_until);
        (new.lag_seconds, new.streamed_bytes) = (old.lag_seconds, old.streamed_bytes);
    }
}
