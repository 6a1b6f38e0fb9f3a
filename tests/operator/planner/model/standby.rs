//! The nodes of a standby, its agent and its source. The agent copies everything in one tick.

use std::collections::BTreeSet;

use holdfast::api::{LABEL_REVISION, StandbyStage};
use holdfast::facts::AgentFact;
use holdfast::plan::{BackupStep, Step};
use holdfast::resources::Kind;
use holdfast_wire::backup_agent::{Failure, REVISION, State};
use holdfast_wire::id::NodeId;
use holdfast_wire::standby::{FollowerState, StandbyState, parse_token};
use serde_json::Value;

use super::World;

/// The cluster ID of the source.
pub(crate) const SOURCE: &str = "5ource";

const AGENT: &str = "cache-standby";

#[derive(Clone, Debug, Default)]
pub(crate) struct Standby {
    /// The revision and the state of the running agent.
    pub(crate) process: Option<(Value, State)>,
    /// The token with which the source is demoted.
    pub(crate) source_token: Option<String>,
    /// Why the agent does not follow, and the consent that ends that.
    pub(crate) failure: Option<(&'static str, Option<String>)>,
    /// The agent's pod does not start.
    pub(crate) is_agent_down: bool,
    /// The node in this pod lacks the source's last writes.
    pub(crate) behind: Option<&'static str>,
    /// The term in which the slots have followed, their time and their token.
    pub(crate) copy: Option<(String, i64, Option<String>)>,
    /// The shards and terms that `HOLDFAST PROMOTE` has ended.
    pub(crate) ended: BTreeSet<(u16, String)>,
    /// The boot IDs and terms of `HOLDFAST SEAL`.
    sealed: BTreeSet<(String, String)>,
}

impl World {
    /// The term with which the node in this pod refuses writes.
    pub(crate) fn term_in(&self, name: &str) -> Option<String> {
        let (_, rest) =
            self.config_of(name).split_once("#holdfast-if-known holdfast-standby \"")?;
        let key = (self.pods.get(name)?.shard, rest.split_once('"')?.0.to_owned());
        (!self.standby.ended.contains(&key)).then_some(key.1)
    }

    /// The pods whose node runs and would accept writes as a primary.
    pub(crate) fn open_pods(&self) -> Vec<&String> {
        let running = self.pods.iter().filter(|(_, pod)| !pod.container.running_id.is_empty());
        running.map(|(name, _)| name).filter(|name| self.term_in(name).is_none()).collect()
    }

    pub(crate) fn is_sealed(&self) -> bool {
        let mut owners = self.nodes.iter().filter(|(_, node)| node.alive && !node.slots.is_empty());
        owners.all(|(id, _)| self.standby_of(*id).is_sealed)
    }

    pub(super) fn standby_of(&self, id: NodeId) -> StandbyState {
        let (node, mut state) = (&self.nodes[&id], StandbyState::default());
        state.term = self.term_in(&node.pod);
        state.complete_ms = self.standby.copy.as_ref().map(|copy| copy.1);
        if let Some(term) = state.term.clone() {
            let slots = self.nodes[&node.primary.unwrap_or(id)].slots.len();
            match self.standby.copy.as_ref().filter(|copy| copy.0 == term) {
                Some((.., token)) => {
                    (state.following_slots, state.source_cluster) = (slots, Some(SOURCE.into()));
                    let is_behind = self.standby.behind == Some(&node.pod);
                    state.source_token = token.clone().filter(|_| !is_behind);
                }
                None if parse_token(&term).is_none() => state.incomplete_slots = slots,
                None => {}
            }
            state.is_sealed = self.standby.sealed.contains(&(node.boot_id.clone(), term));
        }
        state
    }

    fn standby_revision(&self) -> Option<&Value> {
        let set = self.objects.get(&(Kind::StatefulSet, AGENT.to_owned()))?;
        Some(&set["spec"]["template"]["metadata"]["labels"][LABEL_REVISION])
    }

    pub(super) fn standby_tick(&mut self) {
        self.check_roles();
        let revision = self.standby_revision().cloned().filter(|_| !self.standby.is_agent_down);
        let Some(revision) = revision else {
            self.standby.process = None;
            return;
        };
        let term = self.term_in("cache-0-0").filter(|_| self.open_pods().is_empty());
        let Standby { process, source_token, failure, copy, .. } = &mut self.standby;
        let (_, state) = process.get_or_insert((revision, State::default()));
        failure.take_if(|(_, consent)| consent.is_some() && *consent == state.instructions.recopy);
        let mut follower = FollowerState::default();
        follower.source_term.clone_from(source_token);
        follower.consent = failure.clone().and_then(|(_, consent)| consent);
        follower.streamed_bytes = self.now_ms as u64;
        (state.revision, state.standby) = (REVISION, Some(follower));
        "following the source".clone_into(&mut state.load.step);
        state.load.failure = (failure.as_ref())
            .map(|(reason, _)| Failure { reason: (*reason).into(), message: "7 keys".into() });
        if let Some(term) = term.filter(|_| state.instructions.load && failure.is_none()) {
            *copy = Some((term, self.now_ms, source_token.clone()));
        }
    }

    fn check_roles(&mut self) {
        let Some(status) = &self.agent.status.standby else { return };
        let open = self.open_pods();
        if status.stage == StandbyStage::Standby && !open.is_empty() {
            self.violations.push(format!("a standby has the open pods {open:?}"));
        }
    }

    pub(super) fn change_role(&mut self, step: &Step) -> Result<(), String> {
        let (Step::Seal { on, term } | Step::Promote { on, term }) = step else { unreachable!() };
        let (id, pod, term) = (self.at(on)?, &on.pod, term.clone());
        if self.nodes[&id].primary.is_some() || self.term_in(pod).as_ref() != Some(&term) {
            return Err("it is no primary with that term".into());
        }
        let stage = self.agent.status.standby.as_ref().map(|status| status.stage);
        if matches!(step, Step::Seal { .. }) {
            if !self.open_pods().is_empty() {
                self.violations.push(format!("{pod} is sealed beside an open node"));
            }
            self.standby.sealed.insert((self.nodes[&id].boot_id.clone(), term));
        } else {
            if stage != Some(StandbyStage::Promoting) {
                self.violations.push(format!("{pod} is promoted in the stage {stage:?}"));
            }
            self.standby.ended.insert((self.pods[pod].shard, term));
        }
        Ok(())
    }

    pub(super) fn standby_agent(&self) -> Option<AgentFact> {
        let (own, state) = self.standby.process.as_ref()?;
        let is_outdated = self.standby_revision()? != own;
        let [name, uid, ip] = [AGENT; 3].map(str::to_owned);
        let state = (!is_outdated).then(|| state.clone());
        Some(AgentFact { name, uid, ip, is_outdated, state, is_fresh: !is_outdated })
    }

    /// False if the step is not for the standby's agent.
    pub(super) fn carry_out_on_standby_agent(&mut self, step: &BackupStep) -> bool {
        match (step, &mut self.standby.process) {
            (BackupStep::Instruct(ip, given), Some((_, state))) if ip == AGENT => {
                state.instructions = given.clone();
            }
            (BackupStep::Instruct(ip, _), None) if ip == AGENT => {}
            (BackupStep::ReplaceAgent(name, _), process) if name == AGENT => *process = None,
            _ => return false,
        }
        true
    }
}
