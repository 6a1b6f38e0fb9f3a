//! One seed: creates the cluster, and alternates episodes under load with checks at rest.

mod endurance;

use std::ops::Range;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{scope, sleep};
use std::time::Duration;

use holdfast_testkit::poll;
use serde_json::{Value, json};

use crate::access::Access;
use crate::checks::recovery::{self, Action};
use crate::checks::slow_clients::SlowClients;
use crate::checks::standby::Standby;
use crate::checks::state::State;
use crate::checks::{
    Check, Verdict, access, content, eventually, plugin, resources, restore, roles, search, status,
    users, writes,
};
use crate::client::Client;
use crate::cluster::{Cluster, NAME, Pod, condition, manifest};
use crate::guarantee::{Guarantee, Loss, may_lose_every_node};
use crate::plan::endurance::KEY_SECRET;
use crate::plan::{Episode, Plan, Step};
use crate::platform::Platform;
use crate::random::Random;
use crate::workload::{Kind, LARGE_FIELDS, Outcome, Workload, load_function};
use crate::{Args, Counts, log, now_ms};

const LOST_WRITES: &str = "writes lost where allowed";
const LOST_SHARDS: &str = "losses of a shard, reported";

/// The last line of the output has the counts, or the violation.
pub(crate) fn seed(args: &Args, seed: u64) -> ExitCode {
    // A panic would otherwise wait for the clients' threads.
    std::panic::set_hook(Box::new(|panic| {
        println!("{}", panic.to_string().replace('\n', " "));
        std::process::exit(2);
    }));
    let plan = match args.minutes {
        Some(_) => Plan::endurance(seed),
        None => Plan::new(seed, args.episodes, args.rig),
    };
    println!("{plan}");
    let platform = Platform::start((!args.rig).then_some(&args.holdfast), args.directory(seed));
    if args.minutes.is_some() {
        platform.create_key(KEY_SECRET);
    }
    let cluster = Cluster::create(&platform, NAME, &plan.spec);
    let standby = plan.standby.as_ref().map(|spec| Standby::create(&cluster, spec, &plan));
    let verdict = match args.minutes.zip(standby.as_ref()) {
        Some((minutes, standby)) => {
            endurance::run(&cluster, standby, &plan, Duration::from_mins(minutes as u64))
        }
        None => Run::new(&cluster, standby.as_ref(), &workloads(&plan, seed)).all(&plan),
    };
    // A kill is the cause of whatever else has failed.
    let counts = match resources::check_kills(&cluster).and(verdict) {
        Ok(counts) => json!(counts),
        Err(violation) => {
            platform.save_evidence();
            println!("{:?}: {}", violation.check, violation.message);
            return ExitCode::FAILURE;
        }
    };
    if args.rig {
        platform.world.end();
    }
    println!("{counts}");
    ExitCode::SUCCESS
}

/// Their keys have `number` in the hash tag.
fn workloads(plan: &Plan, number: u64) -> Vec<Workload> {
    let own = plan.workloads.iter().map(|kind| (*kind, Access::default(), *kind == plan.fast));
    let all = own.chain(plan.others.iter().map(|(kind, access)| (*kind, *access, false)));
    all.map(|(kind, access, is_fast)| Workload::new(kind, access, number, is_fast)).collect()
}

struct Run<'a> {
    cluster: &'a Cluster<'a>,
    standby: Option<&'a Standby<'a>>,
    workloads: &'a [Workload],
    counts: Counts,
    steps_ms: Vec<i64>,
    /// The periods without the search index: the start, and each episode that lost it.
    unindexed_ms: Vec<Range<i64>>,
}

impl<'a> Run<'a> {
    fn new(
        cluster: &'a Cluster<'a>,
        standby: Option<&'a Standby<'a>>,
        workloads: &'a [Workload],
    ) -> Self {
        let (counts, steps_ms, unindexed_ms) = Default::default();
        Self { cluster, standby, workloads, counts, steps_ms, unindexed_ms }
    }

    fn count(&mut self, name: impl Into<String>, more: usize) {
        *self.counts.entry(name.into()).or_default() += more;
    }

    fn all(mut self, plan: &Plan) -> Verdict<Counts> {
        self.begin(plan)?;
        let began_ms = now_ms();
        let (mut state, primaries) = (State::default(), &mut Random::new(plan.seed));
        for (number, episode) in plan.episodes.iter().enumerate() {
            state.change(self.cluster, primaries)?;
            log(format!("episode {number}: {:?}", Guarantee::of(episode)));
            let losses = self.losses_found();
            // A standby's agent is a client.
            if number % 2 == 1 && self.standby.is_none() {
                resources::await_quiet_nodes(self.cluster)?;
                self.count("episodes that begin with quiet nodes", 1);
            }
            users::rotate(self.cluster, number + 1);
            self.episode(episode)?;
            self.check_after(episode, losses, &mut state, number + 1)?;
        }
        let (history_ms, random) = (began_ms..now_ms(), &mut Random::new(plan.seed));
        eventually(|| resources::check_quiet(self.cluster))?;
        let targets = restore::choose(self.cluster, history_ms, &self.steps_ms, random)?;
        for (name, target) in ["restored-a", "restored-b"].into_iter().zip(targets) {
            let history = (self.workloads, &self.unindexed_ms[..]);
            restore::check(self.cluster.platform, name, &target, history, random)?;
            self.count("restores", 1);
        }
        if let Some(standby) = self.standby {
            for done in roles::check([self.cluster, &standby.cluster], plan, self.workloads)? {
                self.count(done, 1);
            }
        }
        self.count_writes();
        Ok(self.counts)
    }

    fn begin(&mut self, plan: &Plan) -> Verdict {
        users::create(self.cluster);
        recovery::wait(self.cluster, &plan.spec, Guarantee::COMPLETE)?;
        search::create(self.cluster)?;
        // The first scheduled backup may be older.
        self.unindexed_ms.push(0..now_ms());
        self.fill()?;
        self.check_at_rest(&plan.spec)?;
        self.check_standby(&plan.spec, false)
    }

    /// `losses` were found before the episode, which has requested this rotation.
    fn check_after(
        &mut self,
        episode: &Episode,
        losses: usize,
        state: &mut State,
        rotation: usize,
    ) -> Verdict {
        self.check_at_rest(episode.last_spec())?;
        self.check_standby(episode.last_spec(), self.losses_found() > losses)?;
        if may_lose_every_node(episode) {
            state.excuse_loss();
        } else {
            self.count("episodes that must keep users, scripts and settings", 1);
        }
        state.check(self.cluster)?;
        users::has_rotated(self.cluster, rotation)?;
        plugin::at_rest(self.cluster)
    }

    fn count_writes(&mut self) {
        for workload in self.workloads {
            let history = workload.history.lock().unwrap();
            let kept = history.writes.iter().filter(|it| it.outcome == Outcome::Acknowledged);
            self.count("writes acknowledged and kept", kept.count());
        }
    }

    /// Grows whenever the cluster is found to lack an acknowledged write.
    fn losses_found(&self) -> usize {
        [LOST_WRITES, LOST_SHARDS].iter().filter_map(|name| self.counts.get(*name)).sum()
    }

    fn check_standby(&mut self, spec: &Value, has_lost: bool) -> Verdict {
        let Some(standby) = self.standby else { return Ok(()) };
        let consents = standby.check(spec, self.workloads, has_lost)?;
        self.count("comparisons with a standby", 1);
        self.count("losses that a standby had to accept", consents);
        Ok(())
    }

    /// Creates what the workloads need, at first and after a loss.
    fn fill(&self) -> Verdict {
        let (cluster, client) = (self.cluster, &mut Client::new(self.cluster, 0));
        content::write_constants(client)?;
        for workload in self.workloads {
            // The first command takes the transaction to the workload's shard.
            let route = workload.command("EXISTS @log");
            let create = match workload.kind {
                Kind::Function => load_function(),
                Kind::StreamGroup => workload.command("XGROUP CREATE @log workers 0 MKSTREAM"),
                Kind::LargeHash => {
                    (0..LARGE_FIELDS).for_each(|_| _ = workload.write(client));
                    continue;
                }
                _ => continue,
            };
            content::call(client, &[route, create])?;
        }
        // The operator detects only the loss of keys that it has seen.
        cluster.outdate_status();
        eventually(|| {
            let is_seen = condition(&cluster.object(), "Ready").is_object();
            Check::Recovery.require(is_seen, || "the operator does not react".to_owned())
        })
    }

    fn episode(&mut self, episode: &Episode) -> Verdict {
        let (cluster, mut rules) = (self.cluster, Guarantee::of(episode));
        let (began_ms, is_over, losses) = (now_ms(), AtomicBool::new(false), losses(cluster));
        let slow = SlowClients::start(cluster, episode)?;
        let (step_ms, actions, served) = scope(|scope| {
            let slow = scope.spawn(|| slow.map_or(Ok(0), |it| it.run(cluster, &is_over)));
            self.workloads.iter().for_each(|it| it.start(scope, cluster, &is_over));
            let monitor = scope.spawn(|| monitor(cluster, &is_over));
            let plugin = scope.spawn(|| plugin::during_faults(cluster));
            let logins = scope.spawn(|| users::watch(cluster, &is_over));
            if let Some(standby) = self.standby {
                scope.spawn(|| standby.watch(&is_over));
            }
            let step_ms = self.steps(episode);
            let actions = recovery::wait(cluster, episode.last_spec(), rules);
            let actions = actions.and_then(|actions| {
                let has_run = crate::checks::fleet_update::run(cluster, episode)?;
                self.count("fleet updates", has_run.into());
                Ok(actions)
            });
            is_over.store(true, Relaxed);
            logins.join().unwrap()?;
            plugin.join().unwrap()?;
            Ok((step_ms, monitor.join().unwrap().and(actions)?, slow.join().unwrap()?))
        })?;
        self.count("slow clients that got everything", served);
        self.count("actions of the user", actions.len());
        if actions.iter().any(|action| !matches!(action, Action::ReplaceVolume(_))) {
            (rules.loss, rules.is_linearizable) = (Loss::Anything, false);
        }
        if rules.reports_every_loss && actions.is_empty() && self::losses(cluster) == losses {
            (rules.loss, rules.is_linearizable) = (Loss::Nothing, true);
        }
        self.count(format!("episodes that may lose: {:?}", rules.loss), 1);
        resources::check_refusal(cluster)?;
        resources::check_evictions(cluster)?;
        self.check_writes(episode, rules, &rules.losable_ms(began_ms, step_ms))?;
        access::connections_stay(cluster, episode, self.workloads)?;
        self.check_reported_loss(rules, losses)?;
        if rules.loss != Loss::Anything {
            return Ok(());
        }
        if search::create(cluster)? {
            self.unindexed_ms.push(began_ms..now_ms());
        }
        self.fill()
    }

    /// Returns when every fault has ended, with the time of the last step.
    fn steps(&mut self, episode: &Episode) -> Range<i64> {
        let (cluster, mut step_ms) = (self.cluster, 0..0);
        scope(|scope| {
            let beside = scope.spawn(|| side_steps(cluster, &episode.gateway_steps));
            let of_standby = self
                .standby
                .map(|it| scope.spawn(|| side_steps(&it.cluster, &episode.standby_steps)));
            for (pause_ms, step) in &episode.steps {
                sleep(Duration::from_millis(*pause_ms));
                log(step);
                let began_ms = now_ms();
                self.steps_ms.push(began_ms);
                match step {
                    Step::Edit(edit) => {
                        cluster.patch(&edit.patch);
                        self.count("edits", 1);
                    }
                    Step::Backup => {
                        let (name, spec) = (format!("b{began_ms}"), json!({"cluster": NAME}));
                        let backup = manifest("RedisBackup", &name, &spec);
                        cluster.platform.create("redisbackups", &backup);
                    }
                    Step::Fault(fault) => {
                        let undo = fault.inject(cluster);
                        self.count(if undo.is_some() { "faults" } else { "faults skipped" }, 1);
                        for undo in undo.into_iter().flatten() {
                            scope.spawn(|| {
                                sleep(fault.duration);
                                undo();
                                log(format!("{:?} has ended", fault.kind));
                            });
                        }
                    }
                }
                step_ms = began_ms..now_ms();
            }
            self.count("edits and faults of a gateway", beside.join().unwrap());
            self.count(
                "edits and faults of a standby",
                of_standby.map_or(0, |it| it.join().unwrap()),
            );
        });
        if episode.edits().any(|edit| edit.name == "hibernate") {
            // A pause, a fence or a loss holds it up. Waking early must work as well.
            let stopped = poll(Duration::from_secs(25), || {
                sleep(Duration::from_millis(500));
                (condition(&cluster.object(), "Hibernated")["status"] == "True").then_some(1)
            });
            self.count("hibernations", stopped.unwrap_or(0));
        }
        sleep(Duration::from_secs(1));
        for undo in episode.edits().filter_map(|edit| edit.undo.as_ref()) {
            log(format!("edit {undo}"));
            cluster.patch(undo);
        }
        cluster.outdate_status();
        if let Some(standby) = self.standby {
            standby.point_at(episode.last_spec());
        }
        step_ms
    }

    fn check_writes(
        &mut self,
        episode: &Episode,
        rules: Guarantee,
        losable_ms: &Range<i64>,
    ) -> Verdict {
        for workload in self.workloads {
            let (kind, tag) = (workload.kind, &workload.tag);
            let content = content::read(self.cluster, workload)?;
            let history = &mut *workload.history.lock().unwrap();
            if kind == Kind::Search {
                self.count("searches during episodes", history.reads.len());
            }
            let lost = writes::check(kind, history, &content, losable_ms, rules.is_linearizable)
                .map_err(|it| it.check.violation(format!("{tag}: {}", it.message)))?;
            self.count(LOST_WRITES, lost);
            for error in history.unexpected_errors.drain(..) {
                let check = if error.starts_with("OOM") { Check::Memory } else { Check::Writes };
                // The group, the function and the documents are lost with their shard.
                let needs_filling =
                    matches!(kind, Kind::StreamGroup | Kind::Function | Kind::Search);
                // A gateway says why it disconnects a client that a new primary has refused.
                let is_removed = episode.edits_users() && error.starts_with("ERR The user 'app' ");
                let is_excused = is_removed || rules.loss == Loss::Anything && needs_filling;
                check.require(is_excused, || format!("{tag} got {error}"))?;
            }
        }
        Ok(())
    }

    fn check_reported_loss(&mut self, rules: Guarantee, before: u64) -> Verdict {
        let missing = content::missing_constants(self.cluster)?;
        if missing == 0 {
            let is_right = rules.loss != Loss::Nothing || losses(self.cluster) == before;
            return Check::Status.require(is_right, || "DataLost, but nothing is lost".to_owned());
        }
        let lost = || format!("{missing} old keys are lost");
        Check::Writes.require(rules.loss == Loss::Anything, lost)?;
        self.count(LOST_SHARDS, 1);
        eventually(|| Check::Status.require(losses(self.cluster) > before, || lost() + " silently"))
    }

    fn check_at_rest(&self, spec: &Value) -> Verdict {
        for workload in self.workloads {
            let client = &mut workload.client(self.cluster);
            let refused = || format!("Ready, but {:?} cannot write", workload.kind);
            let mut writes = || workload.write(client) == Outcome::Acknowledged;
            eventually(|| Check::Status.require(writes(), refused))?;
        }
        eventually(|| status::copies_agree(self.cluster, spec, self.workloads))?;
        self.workloads.iter().try_for_each(|it| search::check(self.cluster, it))?;
        eventually(|| resources::check_bounds(self.cluster))
    }
}

/// Returns how many of them found their target.
fn side_steps(cluster: &Cluster<'_>, steps: &[(u64, Step)]) -> usize {
    let mut count = 0;
    for (pause_ms, step) in steps {
        sleep(Duration::from_millis(*pause_ms));
        log(format!("{}: {step}", cluster.name));
        match step {
            Step::Edit(edit) => cluster.patch(&edit.patch),
            Step::Fault(fault) if fault.inject(cluster).is_some() => {}
            _ => continue,
        }
        count += 1;
    }
    count
}

fn losses(cluster: &Cluster<'_>) -> u64 {
    cluster.object()["status"]["dataLosses"]["total"].as_u64().unwrap_or(0)
}

/// Keeps the clients' list of pods current, and returns the first violation by a process.
fn monitor(cluster: &Cluster<'_>, is_over: &AtomicBool) -> Verdict {
    let mut verdict = Ok(());
    while !is_over.load(Relaxed) {
        let pods: Vec<Pod> = cluster.refresh();
        verdict = verdict.and(pods.iter().try_for_each(resources::check_process));
        sleep(Duration::from_millis(700));
    }
    verdict
}
