//! The command line: simulates seeds and reports their coverage.

use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use clap::Parser;
use holdfast_cluster::mutant::Mutant;
use holdfast_sim::{Coverage, Failure, simulate, simulate_small};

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

/// Regression seeds, each with the invariant that it once broke.
const CORPUS: &str = include_str!("../corpus.txt");
const CORPUS_SMALL: &str = include_str!("../corpus-small.txt");

fn main() -> ExitCode {
    let args = Args::parse();
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let jobs = if args.jobs == 0 { cores } else { args.jobs };
    let passed = match (args.seed, args.mutants) {
        (Some(seed), _) => replay(seed, args.small),
        (None, Some(name)) => find_mutants(&name, args.first, args.seeds, jobs),
        (None, None) => run(args.first, args.seeds, jobs, args.small),
    };
    if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// The function that simulates one seed of a scenario.
fn scenario(is_small: bool) -> fn(u64, Option<Mutant>, bool) -> Result<Coverage, Failure> {
    if is_small { simulate_small } else { simulate }
}

fn replay(seed: u64, is_small: bool) -> bool {
    match scenario(is_small)(seed, None, true) {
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
fn corpus(is_small: bool) -> impl Iterator<Item = u64> {
    let text = if is_small { CORPUS_SMALL } else { CORPUS };
    text.lines().filter_map(|line| line.split_whitespace().next()?.parse().ok())
}

/// Simulates seeds on several threads until all are finished or `done` returns true.
fn simulate_all(
    seeds: &[u64],
    jobs: usize,
    (mutant, is_small): (Option<Mutant>, bool),
    done: impl Fn(Result<Coverage, Failure>) -> bool + Sync,
) {
    let next = AtomicU64::new(0);
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                while let Some(seed) = seeds.get(next.fetch_add(1, Relaxed) as usize) {
                    if done(scenario(is_small)(*seed, mutant, false)) {
                        next.store(seeds.len() as u64, Relaxed);
                    }
                }
            });
        }
    });
}

fn run(first: u64, count: u64, jobs: usize, is_small: bool) -> bool {
    let start = Instant::now();
    let seeds: Vec<u64> = corpus(is_small).chain(first..first + count).collect();
    let total = Mutex::new((Coverage::default(), 0));
    simulate_all(&seeds, jobs, (None, is_small), |result| {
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

fn find_mutants(name: &str, first: u64, count: u64, jobs: usize) -> bool {
    let seeds: Vec<u64> = (first..first + count).collect();
    let wanted = |mutant: &Mutant| name.is_empty() || format!("{mutant:?}") == name;
    let all = [&Mutant::ALL[..], &Mutant::OF_ARBITERS].concat();
    let mutants: Vec<Mutant> = all.iter().copied().filter(wanted).collect();
    if mutants.is_empty() {
        eprintln!("--mutants: unknown mutant {name:?}; choose one of {all:?}");
        return false;
    }
    let mut missed = 0;
    for mutant in &mutants {
        let mutant = *mutant;
        let found: Mutex<Option<Failure>> = Mutex::new(None);
        let is_small = Mutant::OF_ARBITERS.contains(&mutant);
        simulate_all(&seeds, jobs, (Some(mutant), is_small), |result| {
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
