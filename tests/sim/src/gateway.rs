//! Runs the gateway's core between modelled clients and nodes.
//!
//! ```text
//!   clients ── the real Gateway ══ links, with delays ══ streams ── cluster
//!      └── what was asked and answered ──> ledger <── what has run ──┘
//! ```
//!
//! A seed has three stages: faults under load, recovery, and then either a drain or the outage of a
//! shard. In half of the seeds every change is planned, and clients must notice none.
//!
//! In a third of the seeds, nodes say that they are idle whatever their load, so that requests and
//! faults meet a quiet gateway.

mod client;
mod cluster;
mod ledger;
mod link;
mod stream;
mod workload;

use holdfast_gateway::{Command, Effect, Gateway, Mutant, Settings};

use crate::rng::SimRng;
use crate::{Coverage, Failure};
use client::Client;
use cluster::{Cluster, NODES};
use ledger::Ledger;
use link::Link;
use workload::{GROUPS, Workload};

/// The mutants of the gateway.
pub const GATEWAY_MUTANTS: [Mutant; 9] = [
    Mutant::RetriesSentWrite,
    Mutant::OvertakesRetry,
    Mutant::IgnoresWoken,
    Mutant::IgnoresLostWatch,
    Mutant::PopsAfterEnd,
    Mutant::GrantsEndlessCredit,
    Mutant::DropsUnreadOutput,
    Mutant::OvertakesBacklog,
    Mutant::AbandonsBacklog,
];

const FAULTS_MS: u64 = 4000;
const RECOVERY_MS_MAX: u64 = 20_000;
/// The gateway keeps the link of a silent primary at least this long.
const EXPIRY_MS: u64 = 3000;
/// By then it sends no more requests to a silent node: a second, a tick and a step.
const SILENCE_MS_MAX: u64 = 1110;
/// What the network and the timers may add to a stated time.
const SLACK_MS: u64 = 1000;
/// In some seeds, the gateway has so little memory that clients wait for it.
const SMALL_MEMORY_BYTES: usize = 2 << 20;

/// Simulates one seed of the gateway.
pub fn simulate_gateway(
    seed: u64,
    mutant: Option<Mutant>,
    verbose: bool,
) -> Result<Coverage, Failure> {
    let mut world = World::new(seed, mutant, verbose);
    let result = world.run_stages();
    let at_ms = world.cx.now_ms;
    world.cx.coverage.virtual_ms = at_ms;
    let failure = |what| Failure { seed, what, at_ms, options: " --gateway" };
    result.map(|()| world.cx.coverage).map_err(failure)
}

/// The violated invariant, if there is one.
type Verdict<T = ()> = Result<T, String>;

/// What the models of clients and nodes share.
struct Context {
    now_ms: u64,
    rng: SimRng,
    cluster: Cluster,
    ledger: Ledger,
    coverage: Coverage,
    /// Nothing fails in this stage, so no client may get an error or lose its connection.
    is_planned: bool,
    /// Clients start no request and read all replies, and every list has an element.
    is_settling: bool,
    is_draining: bool,
    idle_nodes: [bool; NODES],
    closes_on_failure: bool,
    /// What exiting nodes have sent. The gateway takes it even for clients that do not read.
    backlog_bytes: usize,
    latency_ms_max: u64,
    verbose: bool,
}

impl Context {
    fn trace(&self, text: std::fmt::Arguments<'_>) {
        if self.verbose {
            println!("{:>6} {text}", self.now_ms);
        }
    }

    fn fault(&mut self, kind: &'static str, subject: usize) {
        self.trace(format_args!("FAULT {kind}: {subject}"));
        self.coverage.fault(kind);
    }
}

struct World {
    cx: Context,
    gateway: Gateway,
    settings: Settings,
    clients: Vec<Client>,
    links: Vec<Link>,
}

impl World {
    fn new(seed: u64, mutant: Option<Mutant>, verbose: bool) -> Self {
        let mut rng = SimRng::new(seed);
        let (is_planned, mut settings) = (rng.percent(50), Settings::default());
        (settings.mutant, settings.splits_transactions) = (mutant, true);
        settings.may_go_quiet = seed.is_multiple_of(3);
        if !is_planned {
            settings.request_timeout_ms = rng.between(500, 4000);
            settings.closes_on_failure = rng.percent(20);
            if rng.percent(15) {
                settings.memory_bytes_max = SMALL_MEMORY_BYTES;
            }
        }
        // Small windows at 40 ms carry less than the workloads can ask for during a recovery.
        let latency_ms_max = if settings.memory_bytes_max == SMALL_MEMORY_BYTES { 10 } else { 40 };
        let cx = Context {
            now_ms: 0,
            cluster: Cluster::new(rng.percent(70), rng.percent(70)),
            ledger: Ledger::default(),
            coverage: Coverage::default(),
            is_planned,
            is_settling: false,
            is_draining: false,
            idle_nodes: [settings.may_go_quiet; NODES],
            closes_on_failure: settings.closes_on_failure,
            backlog_bytes: 0,
            latency_ms_max: [1, 10, latency_ms_max][rng.index(3)],
            rng,
            verbose,
        };
        let gateway = Gateway::new(settings, Box::new(describe), 0);
        Self { cx, gateway, settings, clients: Vec::new(), links: Vec::new() }
    }

    fn run_stages(&mut self) -> Verdict {
        self.run_for(300)?;
        self.inject_faults()?;
        if self.cx.rng.percent(30) {
            self.drain()?;
        } else {
            self.recover()?;
            self.remove_clients();
            self.lose_shard()?;
        }
        self.remove_clients();
        match self.gateway.stats().buffer_bytes {
            0 => Ok(()),
            bytes => Err(format!("G4: {bytes} bytes of buffers are left without clients")),
        }
    }

    fn inject_faults(&mut self) -> Verdict {
        let (until_ms, count) = (self.cx.now_ms + FAULTS_MS, self.cx.rng.between(2, 8) as usize);
        let draw = if self.cx.rng.percent(25) { Workload::draw_messaging } else { Workload::draw };
        let pause_ms_max = [60, 300, 900][self.cx.rng.index(3)];
        while self.cx.now_ms < until_ms {
            while self.clients.len() < count {
                let workload = draw(&mut self.cx.rng);
                self.clients.push(Client::connect(&mut self.gateway, &mut self.cx, workload));
            }
            let pause_ms = self.cx.rng.between(1, pause_ms_max);
            self.run_for(pause_ms)?;
            if self.settings.may_go_quiet {
                self.cx.idle_nodes = std::array::from_fn(|_| self.cx.rng.percent(95));
            }
            let (client, link) = (self.cx.rng.index(count), self.cx.rng.index(self.links.len()));
            match self.cx.rng.index(if self.cx.is_planned { 6 } else { 10 }) {
                0 => self.clients.get_mut(client).into_iter().for_each(|c| c.end(&mut self.cx)),
                1..6 => cluster::change(&mut self.cx),
                6..8 => cluster::fail(&mut self.cx),
                _ => self.links.get_mut(link).into_iter().for_each(|one| one.reset(&mut self.cx)),
            }
        }
        Ok(())
    }

    fn recover(&mut self) -> Verdict {
        let since_ms = self.cx.now_ms;
        self.cx.is_settling = true;
        self.run_until("L1: no recovery", |world| {
            let is_linked = |node| world.links.iter().any(|link| link.is_healthy_to(node));
            world.cx.cluster.is_quiet(world.cx.now_ms)
                && (0..NODES).all(is_linked)
                && world.clients.iter().all(|client| client.is_answered(&world.cx))
        })?;
        self.cx.coverage.heal_ms_max = self.cx.now_ms - since_ms;
        if self.settings.may_go_quiet {
            self.rest()?;
        }
        self.cx.is_settling = false;
        self.run_for(300)
    }

    /// The clients stay connected, and send nothing.
    fn rest(&mut self) -> Verdict {
        self.cx.fault("rest", 0);
        self.cx.idle_nodes = [true; NODES];
        self.run_for(1000)?;
        self.run_until("L3: it stays active", |world| world.gateway.quiet_round_ms().is_some())?;
        self.run_for(200)?;
        self.links.iter_mut().for_each(|link| link.heartbeats = 0);
        self.run_for(3000)?;
        // Six rounds and their answers. On a slow network, a late answer wakes the gateway.
        let count = self.links.iter().map(|link| link.heartbeats).max().unwrap_or(0);
        if count < 10 || count > 14 && self.cx.latency_ms_max <= 10 {
            return Err(format!("L3: a quiet link has carried {count} heartbeats in 3 s"));
        }
        Ok(())
    }

    /// Clients go on sending, and the last faults are still in effect.
    fn drain(&mut self) -> Verdict {
        self.cx.fault("drain", 0);
        self.cx.is_draining = true;
        self.gateway.drain();
        self.run_until("L1: the drain does not end", |world| world.clients.is_empty())?;
        self.run_for(300)
    }

    /// One client for each group of slots checks the time of each of its replies.
    fn lose_shard(&mut self) -> Verdict {
        let shard = self.cx.cluster.owner(self.cx.rng.index(GROUPS));
        let timeout_ms = self.settings.request_timeout_ms;
        if timeout_ms > 2 * EXPIRY_MS {
            return Ok(());
        }
        let failure_ms_max = timeout_ms.max(EXPIRY_MS) + SLACK_MS;
        for group in 0..GROUPS {
            let is_down = self.cx.cluster.owner(group) == shard;
            let reply_ms_max = if is_down { failure_ms_max } else { SLACK_MS };
            let workload = Workload::probe(group, reply_ms_max, is_down);
            self.clients.push(Client::connect(&mut self.gateway, &mut self.cx, workload));
        }
        if (0..GROUPS).any(|group| self.cx.cluster.owner(group) != shard) {
            let mut workload = Workload::probe(0, 2 * SLACK_MS, false);
            workload.commands = &["select"];
            self.clients.push(Client::connect(&mut self.gateway, &mut self.cx, workload));
        }
        self.run_for(400)?;
        self.cx.ledger.refusals_from_ms = self.cx.now_ms + timeout_ms - 400;
        cluster::lose_shard(&mut self.cx, shard);
        self.run_for(failure_ms_max + SLACK_MS)
    }

    fn remove_clients(&mut self) {
        self.clients.drain(..).for_each(|client| self.gateway.remove_client(client.index));
    }

    fn run_for(&mut self, ms: u64) -> Verdict {
        let until_ms = self.cx.now_ms + ms;
        while self.cx.now_ms < until_ms {
            self.step()?;
        }
        Ok(())
    }

    fn run_until(&mut self, failure: &str, is_done: impl Fn(&Self) -> bool) -> Verdict {
        let until_ms = self.cx.now_ms + RECOVERY_MS_MAX;
        while !is_done(self) {
            if self.cx.now_ms > until_ms {
                let waits = self.clients.iter().map(|client| client.state(&self.cx));
                return Err(format!("{failure}: {}", waits.collect::<Vec<_>>().join("; ")));
            }
            self.step()?;
        }
        Ok(())
    }

    /// One turn of the gateway's event loop, and of every node and client.
    fn step(&mut self) -> Verdict {
        let Self { cx, gateway, clients, links, .. } = self;
        let before_ms = cx.now_ms;
        cx.now_ms += cx.rng.between(1, 8);
        cx.coverage.steps += 1;
        gateway.set_time(cx.now_ms);
        cluster::step(cx);
        link::step_all(links, gateway, cx)?;
        let heard = |at_ms| links.iter().filter(|it| at_ms < it.heard_ms + SILENCE_MS_MAX).count();
        if heard(cx.now_ms) < heard(before_ms) && gateway.stats().links > heard(cx.now_ms) as u64 {
            return Err("L3: requests still go to a node that is silent".into());
        }
        for client in clients.iter_mut() {
            let had_ended = cx.ledger.has_ended(client.id);
            client.step(gateway, cx)?;
            if cx.ledger.has_ended(client.id) && !had_ended {
                links.iter_mut().for_each(|link| link.on_client_end(gateway, client.id));
            }
        }
        clients.retain(|client| !client.is_closed);
        if before_ms / 100 == cx.now_ms / 100 {
            return Ok(());
        }
        link::dial(links, gateway, cx);
        let bytes = gateway.stats().buffer_bytes as usize;
        let allowed = clients.iter().map(Client::buffer_bytes_max).sum::<usize>();
        let allowed = (allowed + 2 * cx.backlog_bytes).min(self.settings.memory_bytes_max);
        if bytes > allowed {
            return Err(format!("G4: the buffers take {bytes} bytes, of {allowed} allowed"));
        }
        Ok(())
    }
}

/// The command table, for the commands of the workloads.
fn describe(args: &[&[u8]], keys: &mut Vec<usize>) -> Result<Command, String> {
    let name = str::from_utf8(args[0]).map_err(|error| error.to_string())?;
    keys.extend(workload::key_positions(name, args.len()));
    let effect = if workload::is_write(name) { Effect::Write } else { Effect::Read };
    Ok(Command::new("", name, effect, name == "blpop"))
}
