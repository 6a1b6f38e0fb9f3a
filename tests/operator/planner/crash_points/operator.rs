//! The operator's reconcile loop against the model, with a fault hook at every effect.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use holdfast::api::{BootstrapStage, Carried, RedisClusterStatus};
use holdfast::facts::{NodeView, Observed};
use holdfast::plan::{Step, plan};
use holdfast::report::{Outcome, report};
use holdfast::resources::agent_name;

use super::fleet_update;
use super::scenarios::Scenario;
use crate::model::World;
use crate::script::{plan_of, say};

/// A fault injected at an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trouble {
    /// The operator dies before it sends the request.
    DiesBefore,
    /// The operator dies, and the request is applied late: after the next operator has observed the
    /// cluster, and before it acts.
    DiesAndItLandsLate,
    /// The request is carried out and the reply is lost; the operator goes on with the rest of its
    /// plan, and dies before it reports.
    DiesAfterLostReply,
    /// It dies as soon as the request was carried out.
    DiesAfter,
    /// The request is refused (409, 422, 429, 500, 503, a time-out without effect).
    Refused,
    /// The request fails with an error that looks like "already done" (404 on delete, 409 on
    /// create, a node's "unknown node"), although it is not done.
    TakenForDone,
    /// The request is carried out, but the operator sees a timeout.
    ReplyLost,
    /// Two seconds pass between the observation and this effect.
    StaleObservation,
    /// The watches lag: the next observation shows objects and pods as before this effect.
    HiddenEvents,
    /// Another operator takes over and runs a full pass between the observation and this effect.
    SecondOperator,
}

impl Trouble {
    pub(super) const DEATHS: [Self; 4] =
        [Self::DiesBefore, Self::DiesAndItLandsLate, Self::DiesAfterLostReply, Self::DiesAfter];
    pub(super) const ALL: [Self; 10] = [
        Self::DiesBefore,
        Self::DiesAndItLandsLate,
        Self::DiesAfterLostReply,
        Self::DiesAfter,
        Self::Refused,
        Self::TakenForDone,
        Self::ReplyLost,
        Self::StaleObservation,
        Self::HiddenEvents,
        Self::SecondOperator,
    ];
}

/// One request.
#[derive(Clone, Debug)]
enum Effect {
    Step(Step),
    Status(Box<RedisClusterStatus>),
}

/// What became of an effect, as the operator sees it.
enum Seen {
    Done,
    Failed(String),
    /// The operator died.
    Dead,
}

/// An operator and its world.
#[derive(Clone)]
pub(super) struct Operator {
    pub(super) world: World,
    /// Effects so far.
    pub(super) effects: usize,
    pub(super) is_at_rest: bool,
    /// The faults to inject, by effect number.
    pub(super) troubles: Vec<(usize, Trouble)>,
    status: RedisClusterStatus,
    late: Option<Effect>,
    /// The stale state that lagging watches show at the next observation.
    shelved: Option<Observed>,
    dies_soon: bool,
    reconciles: usize,
}

impl Operator {
    pub(super) fn new(world: World) -> Self {
        Self {
            world,
            effects: 0,
            is_at_rest: false,
            troubles: Vec::new(),
            status: RedisClusterStatus::default(),
            late: None,
            shelved: None,
            dies_soon: false,
            reconciles: 0,
        }
    }

    /// Resets the counters after the setup.
    pub(super) fn begin(mut self) -> Self {
        (self.effects, self.reconciles, self.is_at_rest) = (0, 0, false);
        self
    }

    pub(super) fn has_keys(&self) -> bool {
        !self.world.deleting && self.world.nodes.values().any(|node| !node.keyed.is_empty())
    }

    /// A hash of all that decides the rest of the run. `None` while a fault is still due.
    pub(super) fn fingerprint(&self) -> Option<u64> {
        let Self {
            world,
            effects,
            is_at_rest,
            troubles,
            status,
            late,
            shelved,
            dies_soon,
            reconciles,
        } = self;
        troubles.iter().all(|(at, _)| at < effects).then(|| {
            let state = (world, is_at_rest, status, late, shelved, dies_soon, reconciles);
            BuildHasherDefault::<DefaultHasher>::new().hash_one(format!("{state:?}"))
        })
    }

    /// The current plan, as text.
    pub(super) fn say_plan(&mut self) -> String {
        say(&plan_of(&mut self.world))
    }

    /// Observes, plans, acts and reports once. Then half a second passes.
    pub(super) fn pass(&mut self, scenario: &Scenario) {
        let object = self.world.object;
        scenario.meddle(self.reconciles, &mut self.world);
        if self.world.object != object {
            // Requests name the uid of the object that they are for.
            (self.status, self.late) = (RedisClusterStatus::default(), None);
        }
        self.reconciles += 1;
        let is_gone = self.world.deleting && !self.world.has_finalizer;
        if is_gone {
            // Writes to a deleted object are rejected, and objects that it would own are garbage
            // collected.
            self.late = None;
        }
        let effects = self.effects;
        let is_idle = is_gone || self.reconcile();
        // A pass in which the operator died does not prove convergence.
        self.is_at_rest = is_idle
            && self.effects == effects
            && self.reconciles > scenario.meddles_until()
            && self.late.is_none();
        self.world.tick();
    }

    /// True when there was nothing to do and nothing to wait for.
    fn reconcile(&mut self) -> bool {
        let mut observed = self.world.observe();
        let is_stale = self.shelved.take().map(|old| hide_events(&mut observed, old)).is_some();
        let cluster = self.world.cluster();
        let plan = plan(&cluster, &observed);
        if self.troubles.is_empty() {
            crate::roster::check(&self.world, &observed);
        }
        let update = self.status.fleet_update.clone();
        if let Some(effect) = self.late.take() {
            let _ = self.carry_out(&effect);
        }
        let mut outcome = Outcome::default();
        for step in &plan.steps {
            let mut failed = None;
            for effect in effects_of(step) {
                match self.perform(&effect) {
                    Seen::Done => {}
                    Seen::Failed(why) => failed = Some(why),
                    Seen::Dead => return false,
                }
            }
            match failed {
                None => outcome.done.push(step.clone()),
                Some(why) => {
                    outcome.failed.push((step.clone(), why));
                    // Steps that depend on a record wait until it is durable.
                    if matches!(step, Step::Record(_)) {
                        break;
                    }
                }
            }
        }
        if std::mem::take(&mut self.dies_soon) {
            self.die();
            return false;
        }
        if update != self.status.fleet_update {
            // Another operator's write has landed, so this one's would name an old version.
            return false;
        }
        let mut object = self.world.object();
        object.status = Some(self.status.clone());
        let mut report = report(&object, &cluster, &observed, &plan, &outcome);
        fleet_update::fleet(&self.world, &object).advance(
            &object,
            &cluster,
            &observed,
            &mut report,
        );
        let status = report.status;
        if status != self.status
            && matches!(self.perform(&Effect::Status(Box::new(status))), Seen::Dead)
        {
            return false;
        }
        let has_agent = agent_name(&cluster).is_none() || observed.backups.agent.is_some();
        let is_loaded = has_agent && cluster.backups.stage == BootstrapStage::Completed;
        is_loaded && !is_stale && plan.steps.is_empty() && plan.waiting_on.is_empty()
    }

    /// Carries out one effect, and injects the fault scheduled for it.
    fn perform(&mut self, effect: &Effect) -> Seen {
        let number = self.effects;
        self.effects += 1;
        let due = self.troubles.iter().find(|(at, _)| *at == number).map(|(_, trouble)| *trouble);
        match due {
            None => {}
            Some(Trouble::DiesBefore) => return self.die(),
            Some(Trouble::DiesAndItLandsLate) => {
                self.late = Some(effect.clone());
                return self.die();
            }
            Some(Trouble::DiesAfter) => {
                let _ = self.carry_out(effect);
                return self.die();
            }
            Some(Trouble::DiesAfterLostReply) => {
                let _ = self.carry_out(effect);
                self.dies_soon = true;
                return Seen::Failed("no answer in time".to_owned());
            }
            Some(Trouble::Refused) => return Seen::Failed("503".to_owned()),
            Some(Trouble::TakenForDone) => return Seen::Done,
            Some(Trouble::ReplyLost) => {
                let _ = self.carry_out(effect);
                return Seen::Failed("no answer in time".to_owned());
            }
            Some(Trouble::StaleObservation) => (0..4).for_each(|_| self.world.tick()),
            Some(Trouble::HiddenEvents) => self.shelved = Some(self.world.clone().observe()),
            Some(Trouble::SecondOperator) => {
                let memory = std::mem::take(&mut self.world.memory);
                self.reconcile();
                self.world.memory = memory;
            }
        }
        match self.carry_out(effect) {
            Ok(()) => Seen::Done,
            Err(why) => Seen::Failed(why),
        }
    }

    fn carry_out(&mut self, effect: &Effect) -> Result<(), String> {
        match effect {
            Effect::Step(step) => {
                self.world.carry_out(step)?;
                if let Step::Record(carried) = step {
                    self.status.cluster_id = carried.cluster_id.clone().unwrap_or_default();
                    self.status.template_version =
                        carried.template_version.unwrap_or_default() as i32;
                    self.status.formed = carried.formed;
                }
            }
            Effect::Status(status) => {
                self.status = (**status).clone();
                self.world.agent.status = self.status.clone();
                self.world.carried = Carried::from_status(Some(status));
                fleet_update::is_done(&self.world);
            }
        }
        Ok(())
    }

    fn die(&mut self) -> Seen {
        self.dies_soon = false;
        self.world.restart_operator();
        self.world.tick();
        Seen::Dead
    }

    /// A summary of the world without what may differ between runs: which pod is primary, addresses
    /// and UIDs.
    pub(super) fn shape(&self) -> String {
        let world = &self.world;
        let mut text = format!("{} {:?}\n", self.status.phase, world.has_finalizer);
        let _ = writeln!(text, "{}", world.users_secret_without_times());
        for ((kind, name), manifest) in world.objects.iter().filter(|(k, _)| k.1 != "cache-users") {
            let hash = &manifest["metadata"]["annotations"]["holdfast.dev/applied"];
            let _ = writeln!(text, "{kind:?} {name} {hash}");
        }
        for (name, set) in &world.sets {
            let _ = writeln!(text, "{name} {} {}", set.replicas, set.hash);
        }
        for (name, pod) in &world.pods {
            let _ = writeln!(text, "{name} {}", pod.revision);
        }
        for (name, pod) in &world.arbiters.pods {
            let votes = world.arbiters.voters.oldest().has_arbiter(pod.id);
            let _ = writeln!(text, "{name} {} {votes}", pod.revision);
        }
        for (name, backup) in &world.agent.objects {
            let _ = writeln!(text, "{name} {:?} of {}", backup.phase(), world.agent.store.len());
        }
        for name in world.volumes.keys() {
            let (size, class) = (&world.volume_sizes[name], &world.claims.classes[name]);
            let _ = writeln!(text, "{name} {size} {class}");
        }
        if world.balances_memory() {
            // Which slots end up where depends on the order of the migrations.
            assert!(world.is_balanced_within(10), "{:?}", world.shard_bytes());
            return text;
        }
        let mut slots: BTreeMap<u16, u16> = BTreeMap::new();
        for pod in world.pods.values() {
            let Some(node) = pod.node.map(|id| &world.nodes[&id]) else { continue };
            *slots.entry(pod.shard).or_default() += node.slots.len();
        }
        let mut shares: Vec<u16> = slots.into_values().collect();
        shares.sort_unstable();
        let _ = writeln!(text, "{shares:?}");
        text
    }
}

/// Combines the old Kubernetes state with the current node states.
fn hide_events(observed: &mut Observed, mut old: Observed) {
    for pod in old.pods.iter_mut().chain(&mut old.arbiters) {
        let same = observed.pods.iter().chain(&observed.arbiters).find(|now| now.uid == pod.uid);
        pod.view = same.map_or(NodeView::Silent { for_ms: 0 }, |now| now.view.clone());
    }
    let Observed { pods, arbiters, departed, stateful_sets, volumes, objects, .. } = old;
    let Observed { standby_agent, gateway_pods, pod_resources, users, .. } = old;
    let now = Observed { standby_agent, gateway_pods, pod_resources, users, ..observed.clone() };
    *observed = Observed { pods, arbiters, departed, stateful_sets, volumes, objects, ..now };
}

/// `DeclareDead` is one request for each node. Every other step is a single request.
fn effects_of(step: &Step) -> Vec<Effect> {
    let Step::DeclareDead { on, node_id, boot_id, config_epoch, evidence } = step else {
        return vec![Effect::Step(step.clone())];
    };
    let reported = on.iter().map(|address| {
        Effect::Step(Step::DeclareDead {
            on: vec![address.clone()],
            node_id: *node_id,
            boot_id: boot_id.clone(),
            config_epoch: *config_epoch,
            evidence: evidence.clone(),
        })
    });
    reported.collect()
}
