//! The soak test: all features together, under random edits and faults.
//!
//! A seed determines the plan, but not the timing. Each seed runs in a child process.
//! See docs/development/soak.md.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test ends by it")]

mod access;
mod checks;
mod churn;
mod client;
mod cluster;
mod edits;
mod faults;
mod guarantee;
mod network;
mod plan;
mod platform;
mod random;
mod run;
mod standby;
mod store;
mod workload;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::{LazyLock, Mutex};
use std::time::Instant;

use clap::Parser;

/// The end of a run that hangs, in seconds for each episode.
const EPISODE_TIMEOUT_S: usize = 600;

#[derive(Parser)]
#[command(about = "Runs random manifests, workloads, edits and faults. Needs root and kubectl.")]
struct Args {
    /// Seeds to run, as numbers or ranges: `7 20-29`.
    #[arg(required = true, value_parser = parse_seeds)]
    seeds: Vec<(u64, u64)>,
    /// Seeds that run at the same time.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..))]
    jobs: u8,
    /// Episodes of each seed. A larger number continues the same plan.
    #[arg(long, default_value_t = 4)]
    episodes: usize,
    /// Instead of a seed's episodes, run a cluster with all features for this long, and check that
    /// memory, descriptors, threads, files and requests to the store level off.
    #[arg(long, conflicts_with_all = ["episodes", "plan"])]
    minutes: Option<usize>,
    /// The program for `holdfast local`.
    #[arg(long, default_value = "target/release/holdfast")]
    holdfast: PathBuf,
    /// Use the chart that is installed on tests/rig. Run this through `tests/rig/exec`.
    #[arg(long)]
    rig: bool,
    /// Directory for each seed's log, and for the files of the seeds that fail.
    #[arg(long, default_value = "target/soak")]
    out: PathBuf,
    /// Print the plans, and run nothing.
    #[arg(long)]
    plan: bool,
    #[arg(long, hide = true)]
    child: Option<u64>,
}

impl Args {
    fn directory(&self, seed: u64) -> PathBuf {
        std::path::absolute(self.out.join(format!("seed-{seed}"))).unwrap()
    }
}

type Counts = BTreeMap<String, usize>;

fn parse_seeds(text: &str) -> Result<(u64, u64), std::num::ParseIntError> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Ok((first.parse()?, last.parse()?))
}

fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

fn time(ms: i64) -> String {
    jiff::Timestamp::from_millisecond(ms).unwrap().strftime("%T%.3f").to_string()
}

fn log(line: impl std::fmt::Display) {
    println!("{} {line}", time(now_ms()));
}

fn main() -> ExitCode {
    let args = Args::parse();
    if let Some(seed) = args.child {
        return run::seed(&args, seed);
    }
    let seeds = args.seeds.iter().flat_map(|(first, last)| *first..=*last);
    if args.plan {
        seeds.for_each(|seed| println!("{}", plan::Plan::new(seed, args.episodes, args.rig)));
        return ExitCode::SUCCESS;
    }
    let (seeds, results) = (Mutex::new(seeds), Mutex::new(Vec::new()));
    let next = || seeds.lock().unwrap().next();
    std::thread::scope(|scope| {
        for _ in 0..args.jobs {
            scope.spawn(|| {
                while let Some(seed) = next() {
                    let counts = run_child(&args, seed);
                    results.lock().unwrap().push(counts);
                }
            });
        }
    });
    let (results, mut total) = (results.into_inner().unwrap(), Counts::new());
    for (name, count) in results.iter().flatten().flatten() {
        *total.entry(name.clone()).or_default() += count;
    }
    total.iter().for_each(|(name, count)| println!("{count:>10} {name}"));
    let passed = results.iter().flatten().count();
    println!("soak: {passed} passed, {} failed", results.len() - passed);
    ExitCode::from(u8::from(passed == 0 || passed < results.len()))
}

/// The counts of a seed that passes.
fn run_child(args: &Args, seed: u64) -> Option<Counts> {
    static PROGRAM: LazyLock<PathBuf> = LazyLock::new(|| std::env::current_exe().unwrap());
    let (directory, began) = (args.directory(seed), Instant::now());
    remove(&directory);
    fs::create_dir_all(&directory).unwrap();
    let path = directory.with_extension("log");
    let output = File::create(&path).unwrap();
    let mut child = Command::new("timeout");
    child.args(["--foreground", "--signal=KILL"]);
    child.arg(
        (EPISODE_TIMEOUT_S * (args.episodes + 1) + 60 * args.minutes.unwrap_or(0)).to_string(),
    );
    if !args.rig {
        // No packet leaves these namespaces, and no process or mount outlives them.
        child.args(["unshare", "--net", "--pid", "--mount-proc", "--kill-child"]);
        child.env("KUBECONFIG", directory.join("state/kubeconfig"));
    }
    child.env("HOLDFAST_E2E_CONTEXT", if args.rig { "holdfast-rig" } else { "holdfast-local" });
    child.env("KUBECACHEDIR", directory.join("cache"));
    child.arg(&*PROGRAM).args(std::env::args_os().skip(1)).arg(format!("--child={seed}"));
    let status = child.stdout(output.try_clone().unwrap()).stderr(output).status().unwrap();
    let (text, seconds) = (fs::read_to_string(&path).unwrap(), began.elapsed().as_secs());
    let last = text.lines().last().unwrap_or_default();
    text.lines().filter(|line| line.starts_with("level: ")).for_each(|line| println!("{line}"));
    if !status.success() {
        println!("seed {seed}: FAILED after {seconds} s: {last} ({})", path.display());
        return None;
    }
    println!("seed {seed}: passed in {seconds} s");
    remove(&directory);
    Some(serde_json::from_str(last).expect("the last line has the counts"))
}

fn remove(directory: &Path) {
    if directory.exists() {
        fs::remove_dir_all(directory).unwrap();
    }
}
