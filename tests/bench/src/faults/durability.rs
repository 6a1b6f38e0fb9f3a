//! Checks the promise of durable mode on real processes.
//!
//! ```sh
//! go build -C tests/bench/linearizable -o "$PWD/target/release/"
//! holdfast-faults durability --subject sync,replicated,async --episodes 200
//! ```
//!
//! All subjects run the same seeded episodes. Sync must lose no acknowledged write, and all its
//! histories must be linearizable. So must Replicated, with and without files, except that it may
//! record a loss when a fault hits every copy of a shard. The others are controls: they must lose
//! writes, which shows that the harness can see a loss. Each job reuses its cluster, so an episode
//! also meets the state that earlier ones left. SIGKILL spares the page cache, so a missing fsync
//! is not detected here.
//!
//! With `--gateways`, all clients go through gateways, which also meet faults of their own.

mod clients;
mod episode;
mod gateways;
mod history;
mod plain_clients;
mod plan;
mod shards;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

use clap::{ValueEnum, value_parser};
use holdfast_wire::durability::Mode;

use crate::nodes::Program;
use crate::{Failure, network};
use history::Tally;
use plan::{Kind, Plan};
use shards::Shards;

/// A second primary takes a rare order of events. If more migrations leave one, the cause is new.
const DEMOTED_PERCENT_MAX: usize = 15;

/// A job gives up after this many failed episodes, since each may take a long timeout.
const MAX_FAILURES: usize = 3;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The servers to test, one after the other.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "sync,replicated,fileless,async,valkey"
    )]
    subject: Vec<Subject>,
    /// Path of the Holdfast node binary.
    #[arg(long, default_value = "target/release/holdfast-node")]
    ours: PathBuf,
    /// Path of Valkey 9.
    #[arg(long, default_value = "valkey-server")]
    peer: PathBuf,
    /// The program built from tests/bench/linearizable. By default it is next to this one.
    #[arg(long)]
    checker: Option<PathBuf>,
    /// The faults to inject. The default is all that apply, but `none`.
    #[arg(long, value_enum, value_delimiter = ',')]
    kind: Vec<Kind>,
    /// Episodes per subject.
    #[arg(long, default_value_t = 200, value_parser = value_parser!(u64).range(1..))]
    episodes: u64,
    /// Seed of the first episode. Each further episode takes the next number.
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// Clusters that run at once.
    #[arg(long, default_value_t = 4, value_parser = value_parser!(u8).range(1..))]
    jobs: u8,
    /// Replicas per shard.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u8).range(1..=5))]
    replicas: u8,
    /// Clients connect to this many gateways, and not to the nodes. The second gateway shares each
    /// partition with the node that it isolates.
    #[arg(long, default_value_t = 0, value_parser = value_parser!(u8).range(0..=2))]
    gateways: u8,
    /// `holdfast-min-copies` of the subjects in durable mode.
    #[arg(long, default_value_t = 1)]
    min_copies: u8,
    /// Percentage of episodes that run during a slot migration.
    #[arg(long, default_value_t = 33)]
    migrating_percent: u64,
    /// Mean pause of a client between two requests.
    #[arg(long, default_value_t = 15)]
    pace_ms: u64,
    /// `cluster-node-timeout` of all servers.
    #[arg(long, default_value_t = 1000)]
    node_timeout_ms: u64,
    /// Failed episodes to tolerate on Valkey. In 9.1, the deposed target of a migration can still
    /// claim the slots, which leaves its shard with two primaries.
    #[arg(long, default_value_t = 0)]
    peer_failures: usize,
    /// Print a line for every episode, and not only for those that fail.
    #[arg(long)]
    verbose: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Subject {
    Sync,
    /// With `appendfsync everysec`.
    Replicated,
    /// Replicated, without persistence.
    Fileless,
    Async,
    Valkey,
}

impl Subject {
    /// Its `holdfast-durability`.
    fn mode(self) -> Mode {
        match self {
            Subject::Sync => Mode::Sync,
            Subject::Replicated | Subject::Fileless => Mode::Replicated,
            Subject::Async | Subject::Valkey => Mode::Async,
        }
    }

    fn tolerated_failures(self, args: &Args) -> usize {
        if self == Subject::Valkey { args.peer_failures } else { 0 }
    }

    fn program(self, args: &Args) -> Program {
        let files = match self {
            Subject::Fileless => "--appendonly no",
            Subject::Replicated => "--appendonly yes --appendfsync everysec",
            _ => "--appendonly yes --appendfsync always",
        };
        let mut options = format!(
            "{files} --cluster-require-full-coverage no --cluster-allow-replica-migration no \
             --cluster-node-timeout {}",
            args.node_timeout_ms
        );
        if self.mode().is_durable() {
            options += &format!(" --holdfast-durability {}", self.mode().name());
            options += &format!(" --holdfast-min-copies {}", args.min_copies);
        }
        Program {
            name: format!("{self:?}"),
            path: if self == Subject::Valkey { &args.peer } else { &args.ours }.clone(),
            options: options.split(' ').map(str::to_owned).collect(),
        }
    }
}

/// Runs all subjects and prints a table for each.
pub fn run(args: &Args) -> Result<ExitCode, Failure> {
    history::checker(args)?;
    if args.gateways > 0 && args.subject.contains(&Subject::Valkey) {
        return Err("Valkey has no gateway; give --subject sync or sync,async".into());
    }
    if args.gateways == 0 && args.kind.iter().any(|kind| kind.needs_gateway()) {
        return Err("a fault in --kind needs a gateway; give --gateways".into());
    }
    let mut all_passed = true;
    for &subject in &args.subject {
        println!("{subject:?}: {}", subject.program(args).version()?);
        let began = Instant::now();
        let results: Vec<_> = std::thread::scope(|scope| {
            let spawn = |job| scope.spawn(move || run_job(args, subject, job));
            let jobs: Vec<_> = (0..args.jobs).map(spawn).collect();
            jobs.into_iter().flat_map(|job| job.join().unwrap_or_default()).collect()
        });
        let total = show(&results);
        let is_control = !subject.mode().is_durable() && args.kind != [Kind::None];
        let problem = if total.failed > subject.tolerated_failures(args)
            || total.episodes as u64 != args.episodes
        {
            Some("FAILED: episodes failed or did not run")
        } else if total.demoted > 1 + total.migrations * DEMOTED_PERCENT_MAX / 100 {
            Some("FAILED: too many migrations left a second primary")
        } else if is_control && (total.lost == 0 || total.illegal == 0) {
            Some("FAILED: a control must show lost writes")
        } else {
            None
        };
        println!("{subject:?} {} ({:.0?})\n", problem.unwrap_or("passed"), began.elapsed());
        all_passed &= problem.is_none();
    }
    Ok(if all_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Runs one job's share of the episodes. After a failure it continues on a new cluster.
fn run_job(args: &Args, subject: Subject, job: u8) -> Vec<(Plan, Tally)> {
    let (mut results, mut cluster, mut failures) = (Vec::new(), None, 0);
    for number in (u64::from(job)..args.episodes).step_by(args.jobs.into()) {
        let mut plan = Plan::new(args.seed + number, args);
        // No copy would be left, and only the operator gives up slots.
        if subject == Subject::Fileless && plan.kind == Kind::ShardRestart {
            plan.kind = Kind::Kill;
        }
        let mut tally = Tally { episodes: 1, ..Tally::default() };
        let mut attempt = || -> Result<(), Failure> {
            if cluster.is_none() {
                network::repair_subnet(job)?;
                cluster.insert(Shards::new(args, subject, job)?).form(args)?;
            }
            let shards = cluster.as_mut().ok_or("no cluster")?;
            let losses = shards.loss_ids()?;
            episode::run(args, shards, &plan, &mut tally)?;
            let is_recorded = shards.loss_ids()? != losses;
            tally.recorded = usize::from(is_recorded);
            if is_recorded && !(subject.mode() == Mode::Replicated && plan.kind.hits_every_copy()) {
                return Err("a shard has recorded a loss, although it had an in-sync copy".into());
            }
            let may_lose = is_recorded || !subject.mode().is_durable() && plan.kind != Kind::None;
            if !may_lose && tally.lost + tally.illegal + tally.reordered > 0 {
                return Err(format!("the history is not linearizable: {tally:?}").into());
            }
            Ok(())
        };
        if let Err(error) = attempt() {
            println!("{subject:?} FAILED {plan:?}: {error}");
            if let Some(shards) = cluster.take() {
                println!("  logs and history: {}", shards.cluster.keep_files().display());
            }
            tally.failed = 1;
            failures += 1;
        } else if args.verbose {
            println!("{plan:?}: {tally:?}");
        }
        results.push((plan, tally));
        if failures == MAX_FAILURES + subject.tolerated_failures(args) {
            break;
        }
    }
    results
}

/// Prints a row per kind and returns the total.
fn show(results: &[(Plan, Tally)]) -> Tally {
    let (mut kinds, mut total) = (BTreeMap::<Kind, Tally>::new(), Tally::default());
    for (plan, tally) in results {
        kinds.entry(plan.kind).or_default().add(*tally);
        total.add(*tally);
    }
    println!("{:<18}  {}", "kind", total.columns().map(|(title, _)| title).join("  "));
    let rows = kinds.into_iter().map(|(kind, tally)| (format!("{kind:?}"), tally));
    for (name, mut tally) in rows.chain([("total".to_owned(), total)]) {
        let cells = tally.columns().map(|(title, count)| format!("{count:>0$}", title.len()));
        println!("{name:<18}  {}", cells.join("  "));
    }
    total
}
