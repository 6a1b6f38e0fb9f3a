//! Everything that a seed chooses: the manifest, the workloads and the episodes.

pub(crate) mod endurance;

use std::fmt;

use serde_json::{Value, json};

use crate::access::{self, Access};
use crate::edits::{self, Edit, Effect};
use crate::faults::Fault;
use crate::random::Random;
use crate::standby::{self, RoleChange, Route};
use crate::workload::Kind;

pub(crate) struct Plan {
    pub(crate) seed: u64,
    pub(crate) spec: Value,
    pub(crate) workloads: Vec<Kind>,
    /// The one workload that writes every few milliseconds, and so meets short races.
    pub(crate) fast: Kind,
    /// Further workloads, which use a gateway or another database.
    pub(crate) others: Vec<(Kind, Access)>,
    /// The first spec of a standby that follows the cluster, without its source.
    pub(crate) standby: Option<Value>,
    pub(crate) route: Route,
    /// The run ends with these.
    pub(crate) role_changes: Vec<RoleChange>,
    pub(crate) episodes: Vec<Episode>,
}

/// Steps that may overlap. The cluster is Ready before them, and must become Ready afterwards.
pub(crate) struct Episode {
    /// Each step follows a pause, in milliseconds.
    pub(crate) steps: Vec<(u64, Step)>,
    /// They run beside the others, and do not change what may be lost.
    pub(crate) gateway_steps: Vec<(u64, Step)>,
    /// The same for the standby.
    pub(crate) standby_steps: Vec<(u64, Step)>,
    /// Every spec that is in force at some time, in order. Only the last has `gateway`.
    pub(crate) specs: Vec<Value>,
}

pub(crate) enum Step {
    Edit(Edit),
    Fault(Fault),
    Backup,
}

impl Plan {
    pub(crate) fn new(seed: u64, episodes: usize, on_rig: bool) -> Self {
        let random = &mut Random::new(seed);
        let spec = edits::first_spec(random);
        let fast =
            random.pick(&[Kind::Append, Kind::Transaction, Kind::MoveQueue, Kind::LargeHash]);
        let workloads =
            Kind::OPTIONAL.into_iter().filter(|kind| *kind == fast || random.percent(60));
        let workloads = workloads.chain([Kind::Types, Kind::Search]).collect();
        let mut plan = Self {
            seed,
            spec,
            workloads,
            fast,
            others: Vec::new(),
            standby: None,
            route: Route::Nodes,
            role_changes: Vec::new(),
            episodes: Vec::new(),
        };
        while plan.episodes.len() < episodes {
            let spec = plan.episodes.last().map_or(&plan.spec, Episode::last_spec);
            plan.episodes.extend(Episode::new(random, spec, on_rig));
        }
        access::add_to(&mut plan);
        standby::add_to(&mut plan);
        plan
    }
}

impl Episode {
    pub(crate) fn last_spec(&self) -> &Value {
        self.specs.last().unwrap()
    }

    pub(crate) fn edits(&self) -> impl Iterator<Item = &Edit> {
        self.steps.iter().filter_map(|it| if let Step::Edit(it) = &it.1 { Some(it) } else { None })
    }

    pub(crate) fn edits_users(&self) -> bool {
        self.edits().any(|edit| edit.name == "users")
    }

    /// Whether the clients of a gateway that keeps running must notice nothing.
    pub(crate) fn is_invisible(&self) -> bool {
        self.faults().next().is_none() && self.fewest_replicas() > 0 && !self.edits_users()
    }

    pub(crate) fn faults(&self) -> impl Iterator<Item = &Fault> {
        self.steps.iter().filter_map(|it| if let Step::Fault(it) = &it.1 { Some(it) } else { None })
    }

    pub(crate) fn fewest_replicas(&self) -> usize {
        self.specs.iter().map(edits::replicas).min().unwrap()
    }

    /// `None` if the manual says that the operator would block these edits.
    fn new(random: &mut Random, spec: &Value, on_rig: bool) -> Option<Self> {
        let mut episode = Self::empty(spec);
        for _ in 0..random.pick(&[1, 2, 3, 3, 4, 5]) {
            let spec = episode.last_spec();
            let step = if spec["backup"].is_object() && random.percent(10) {
                Step::Backup
            } else if random.percent(if episode.edits().count() == 0 { 35 } else { 70 }) {
                Step::Fault(Fault::new(random, spec, on_rig))
            } else {
                Step::Edit(Edit::new(random, spec))
            };
            let longest_ms = random.pick(&[100, 1000, 3000, 8000]);
            let pause_ms = if episode.steps.is_empty() { 1000 } else { random.below(longest_ms) };
            episode.push(pause_ms as u64, step);
        }
        episode.undo_edits();
        let needs_replica = episode.edits().any(|edit| edit.effect == Effect::ReplacesPods);
        (episode.fewest_replicas() > 0 || !needs_replica).then_some(episode)
    }

    fn empty(spec: &Value) -> Self {
        Self {
            steps: Vec::new(),
            gateway_steps: Vec::new(),
            standby_steps: Vec::new(),
            specs: vec![spec.clone()],
        }
    }

    fn push(&mut self, pause_ms: u64, step: Step) {
        if let Step::Edit(edit) = &step {
            self.specs.push(edits::patched(self.last_spec(), &edit.patch));
        }
        self.steps.push((pause_ms, step));
    }

    /// Adds the spec with which it ends.
    fn undo_edits(&mut self) {
        let undone = self.edits().filter_map(|edit| edit.undo.as_ref());
        let last = undone.fold(self.last_spec().clone(), |spec, it| edits::patched(&spec, it));
        self.specs.push(last);
    }
}

impl fmt::Display for Step {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Edit(edit) => write!(out, "edit {}", edit.patch),
            Self::Fault(fault) => write!(out, "{fault:?}"),
            Self::Backup => write!(out, "take a backup"),
        }
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "seed {}: {} {:?}", self.seed, json!({"spec": self.spec}), self.workloads)?;
        write!(out, ", fast: {:?}", self.fast)?;
        self.others
            .iter()
            .try_for_each(|(kind, access)| write!(out, ", {kind:?} with {access:?}"))?;
        if let Some(spec) = &self.standby {
            write!(
                out,
                "\n  standby: {spec}, route: {:?}, then {:?}",
                self.route, self.role_changes
            )?;
        }
        for (number, episode) in self.episodes.iter().enumerate() {
            for (pause_ms, step) in &episode.steps {
                write!(out, "\n  episode {number}, after {pause_ms} ms: {step}")?;
            }
            for (pause_ms, step) in &episode.gateway_steps {
                write!(out, "\n  episode {number}, meanwhile after {pause_ms} ms: {step}")?;
            }
            for (pause_ms, step) in &episode.standby_steps {
                write!(out, "\n  episode {number}, the standby after {pause_ms} ms: {step}")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn more_episodes_continue_the_same_plan() {
        let text = |episodes| Plan::new(7, episodes, false).to_string();
        assert!(text(9).starts_with(&text(4)));
    }

    #[test]
    fn twenty_seeds_change_roles_on_every_route() {
        let mut plans: Vec<_> = (1..=20).map(|seed| Plan::new(seed, 4, false)).collect();
        plans.retain(|plan| !plan.role_changes.is_empty());
        let followed = plans.iter().map(|plan| plan.route.to("a", plan.episodes[3].last_spec()));
        let routes: BTreeSet<_> =
            followed.map(|it| (it["source"].is_object(), it["archive"].is_object())).collect();
        assert_eq!(routes, [(true, false), (false, true), (true, true)].into());
    }

    #[test]
    fn two_hundred_seeds_make_every_edit() {
        let episodes: Vec<_> = (1..=200).flat_map(|it| Plan::new(it, 4, false).episodes).collect();
        let made: BTreeSet<_> =
            episodes.iter().flat_map(Episode::edits).map(|it| it.name).collect();
        assert_eq!(made, edits::TABLE.iter().map(|row| row.0).collect());
    }
}
