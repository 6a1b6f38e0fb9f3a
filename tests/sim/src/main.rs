//! The command line: simulates seeds and reports their coverage.

use std::fmt::Debug;
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use clap::Parser;
use holdfast_cluster::mutant::Mutant;
use holdfast_sim::{
    Coverage, Failure, GATEWAY_MUTANTS, simulate, simulate_durable, simulate_gateway,
    simulate_replicated, simulate_rollback, simulate_small,
};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Simulate whole clusters in virtual time, with seeded faults.
#[derive(Debug, Parser)]
struct Args {
    /// Number of seeds to simulate, in addition to those in corpus.txt.
    #[arg(long, default_value_t = 200)]
    seeds: u64,
    /// First seed to simulate.
    #[arg(long, default_value_t = 1)]
    first: u64,
    /// Simulate clusters of one to three shards with arbiters.
    #[arg(long)]
    small: bool,
    /// Simulate durable mode with copies on disk.
    #[arg(long, conflicts_with = "small")]
    durable: bool,
    /// Simulate durable mode with copies in memory.
    #[arg(long, conflicts_with_all = ["small", "durable", "gateway"])]
    replicated: bool,
    /// In durable mode, roll volumes back.
    #[arg(long, requires = "durable")]
    rollback: bool,
    /// Simulate the gateway between modelled clients and nodes.
    #[arg(long, conflicts_with_all = ["small", "durable", "nodes"])]
    gateway: bool,
    /// Form clusters of these sizes, and measure their bus traffic and a failover.
    #[arg(long, num_args = 1.., value_parser = clap::value_parser!(u16).range(6..=2000))]
    nodes: Vec<u16>,
    /// Replay one seed and print every step.
    #[arg(long)]
    seed: Option<u64>,
    /// Inject each known protocol bug, or only the named one. Fails unless all are detected.
    #[arg(long, value_name = "NAME", num_args = 0..=1, default_missing_value = "")]
    mutants: Option<String>,
    /// Number of threads; 0 means one per CPU core.
    #[arg(long, default_value_t = 0)]
    jobs: usize,
}

/// How to simulate one seed, and the regression seeds, each with the invariant that it once broke.
struct Scenario<M: 'static = Mutant> {
    simulate: fn(u64, Option<M>, bool) -> Result<Coverage, Failure>,
    corpus: &'static str,
    mutants: &'static [M],
}

const SCENARIOS: [Scenario; 4] = [
    Scenario { simulate, corpus: include_str!("../corpus.txt"), mutants: &Mutant::ALL },
    Scenario {
        simulate: simulate_small,
        corpus: include_str!("../corpus-small.txt"),
        mutants: &Mutant::OF_ARBITERS,
    },
    Scenario {
        simulate: simulate_durable,
        corpus: include_str!("../corpus-durable.txt"),
        mutants: &Mutant::OF_DURABLE_MODE,
    },
    Scenario {
        simulate: simulate_replicated,
        corpus: include_str!("../corpus-replicated.txt"),
        mutants: &Mutant::OF_REPLICATED_MODE,
    },
];

const ROLLBACK: Scenario = Scenario {
    simulate: simulate_rollback,
    corpus: "",
    mutants: &[Mutant::StaysMemberWithoutData],
};

const GATEWAY: Scenario<holdfast_gateway::Mutant> = Scenario {
    simulate: simulate_gateway,
    corpus: include_str!("../corpus-gateway.txt"),
    mutants: &GATEWAY_MUTANTS,
};

fn main() -> ExitCode {
    let args = Args::parse();
    let passed = match args {
        _ if !args.nodes.is_empty() => args.nodes.iter().all(|nodes| measure(*nodes)),
        Args { gateway: true, .. } => start(&args, &[GATEWAY]),
        Args { rollback: true, .. } => start(&args, &[ROLLBACK]),
        Args { durable: true, .. } => start(&args, &SCENARIOS[2..3]),
        Args { replicated: true, .. } => start(&args, &SCENARIOS[3..]),
        Args { small: true, .. } => start(&args, &SCENARIOS[1..2]),
        _ => start(&args, &SCENARIOS),
    };
    if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Runs the first scenario, or the mutants of all.
fn start<M: Copy + Debug + Eq + Sync>(args: &Args, scenarios: &[Scenario<M>]) -> bool {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let jobs = if args.jobs == 0 { cores } else { args.jobs };
    match (args.seed, &args.mutants) {
        (Some(seed), _) => replay(seed, &scenarios[0]),
        (None, Some(name)) => find_mutants(scenarios, name, args.first, args.seeds, jobs),
        (None, None) => run(args.first, args.seeds, jobs, &scenarios[0]),
    }
}

fn measure(nodes: u16) -> bool {
    let result = holdfast_sim::scale::measure(nodes / 2);
    let (Ok(text) | Err(text)) = &result;
    println!("{nodes} nodes: {text}");
    result.is_ok()
}

fn replay<M>(seed: u64, scenario: &Scenario<M>) -> bool {
    match (scenario.simulate)(seed, None, true) {
        Ok(coverage) => {
            println!("{coverage}");
            true
        }
        Err(failure) => {
            println!("{failure}");
            false
        }
    }
}

/// The seeds of the corpus: the first word of each line that is not a comment.
fn corpus<M>(scenario: &Scenario<M>) -> impl Iterator<Item = u64> {
    scenario.corpus.lines().filter_map(|line| line.split_whitespace().next()?.parse().ok())
}

/// Simulates seeds on several threads until all are finished or `done` returns true.
fn simulate_all<M: Copy + Sync>(
    seeds: &[u64],
    jobs: usize,
    (mutant, scenario): (Option<M>, &Scenario<M>),
    done: impl Fn(Result<Coverage, Failure>) -> bool + Sync,
) {
    let next = AtomicU64::new(0);
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                while let Some(seed) = seeds.get(next.fetch_add(1, Relaxed) as usize) {
                    if done((scenario.simulate)(*seed, mutant, false)) {
                        next.store(seeds.len() as u64, Relaxed);
                    }
                }
            });
        }
    });
}

fn run<M: Copy + Sync>(first: u64, count: u64, jobs: usize, scenario: &Scenario<M>) -> bool {
    let start = Instant::now();
    let seeds: Vec<u64> = corpus(scenario).chain(first..first + count).collect();
    let total = Mutex::new((Coverage::default(), 0));
    simulate_all(&seeds, jobs, (None, scenario), |result| {
        let Ok(mut total) = total.lock() else { return true };
        match result {
            Ok(result) => total.0.add(&result),
            Err(failure) => {
                total.1 += 1;
                println!("{failure}");
            }
        }
        false
    });
    let Ok((coverage, failed)) = total.into_inner() else { return false };
    println!("{coverage}");
    let took_s = start.elapsed().as_secs_f64();
    println!(
        "{} seeds in {took_s:.1} s on {jobs} threads: {:.0} times real time",
        seeds.len(),
        coverage.virtual_ms as f64 / 1000.0 / took_s
    );
    println!("{} passed, {failed} failed", seeds.len() - failed);
    failed == 0
}

fn find_mutants<M: Copy + Debug + Eq + Sync>(
    scenarios: &[Scenario<M>],
    name: &str,
    first: u64,
    count: u64,
    jobs: usize,
) -> bool {
    let seeds: Vec<u64> = (first..first + count).collect();
    if !Mutant::ARE_COMPILED {
        eprintln!("--mutants: this build has none; build it with `--features mutants`");
        return false;
    }
    let wanted = |mutant: &M| name.is_empty() || format!("{mutant:?}") == name;
    let all: Vec<M> = scenarios.iter().flat_map(|one| one.mutants).copied().collect();
    let mutants: Vec<M> = all.iter().copied().filter(wanted).collect();
    if mutants.is_empty() {
        eprintln!("--mutants: unknown mutant {name:?}; choose one of {all:?}");
        return false;
    }
    let mut missed = 0;
    for mutant in &mutants {
        let mutant = *mutant;
        let found: Mutex<Option<Failure>> = Mutex::new(None);
        let Some(scenario) = scenarios.iter().find(|one| one.mutants.contains(&mutant)) else {
            continue;
        };
        simulate_all(&seeds, jobs, (Some(mutant), scenario), |result| {
            let (Err(failure), Ok(mut found)) = (result, found.lock()) else { return false };
            if found.as_ref().is_none_or(|first| failure.seed < first.seed) {
                *found = Some(failure);
            }
            true
        });
        match found.into_inner().ok().flatten() {
            Some(failure) => println!("{mutant:?}: seed {}, {}", failure.seed, failure.what),
            None => {
                missed += 1;
                println!("{mutant:?} was NOT detected in {count} seeds");
            }
        }
    }
    println!("{} passed, {missed} failed", mutants.len() - missed);
    missed == 0
}
