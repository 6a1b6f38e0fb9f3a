//! Kills, stops and partitions primaries of real clusters under load, and reports the cost.
//!
//! ```sh
//! cargo build --release -p holdfast-node
//! cargo run --profile checks -p holdfast-bench --bin holdfast-faults -- --peer redis-server
//! ```
//!
//! Each server program gets three primaries with one replica each, in a private network namespace,
//! and the same faults. After each episode, every acknowledged write is looked up. The table shows
//! acknowledged and lost writes, the time from the first loss to the last, the unavailability of
//! the affected shard and of the others, and the logged times of detection and election.
//!
//! Needs root, `unshare`, `setpriv`, `ip` and `nft`.

mod client;
mod durability;
mod episodes;
mod false_alarms;
mod large_cluster;
mod log_times;
mod migration_crashes;
mod migration_load;
mod network;
mod nodes;
mod report;
mod server_swap;
mod verify;
mod writers;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::rc::Rc;
use std::time::{Duration, Instant};

use clap::{Parser, Subcommand, ValueEnum};

use episodes::{Episode, Fault};
use nodes::{Cluster, Program};
use report::Report;

/// Whatever went wrong ends the program; the text says what it was about.
type Failure = Box<dyn std::error::Error>;

#[derive(Debug, Parser)]
#[command(about = "Measure lost writes and unavailability when primaries fail")]
#[command(args_conflicts_with_subcommands = true)]
struct Args {
    #[command(subcommand)]
    mode: Option<Mode>,
    /// Path of the Holdfast node binary.
    #[arg(long, default_value = "target/release/holdfast-node")]
    ours: PathBuf,
    /// A server to compare with: redis-server or valkey-server. Repeatable.
    #[arg(long)]
    peer: Vec<PathBuf>,
    /// The faults to inject. The default is all of them.
    #[arg(long, value_enum)]
    fault: Vec<Fault>,
    /// Episodes per fault for Holdfast. 0 skips Holdfast.
    #[arg(long, default_value_t = 10)]
    episodes: usize,
    /// Episodes per fault for each peer.
    #[arg(long, default_value_t = 3)]
    peer_episodes: usize,
    /// Run this server in the other two shards, so that it votes in elections. Faults affect only
    /// the Holdfast shard.
    #[arg(long)]
    voters: Option<PathBuf>,
    /// `cluster-node-timeout` of all servers. By default each uses its own default.
    #[arg(long)]
    node_timeout_ms: Option<u64>,
    /// Instead of faults, migrate each peer's cluster to Holdfast and back, under load.
    #[arg(long)]
    journey: bool,
    /// Instead of faults, migrate half of a primary's slots under full load, once per episode. The
    /// peer must be Valkey 9.
    #[arg(long)]
    moving: bool,
    /// Include a hash with this many fields of 100 bytes in the migration.
    #[arg(long, default_value_t = 0, requires = "moving")]
    large: usize,
    /// Instead of faults, kill the source, the target or both at each stage of a slot migration.
    /// Holdfast only.
    #[arg(long)]
    deaths: bool,
    /// Instead of faults, make a healthy primary look dead. Fails if that causes a needless
    /// failover.
    #[arg(long, value_enum, value_delimiter = ',')]
    alarm: Vec<false_alarms::Alarm>,
    /// How long the link flaps with `--alarm flap`.
    #[arg(long, default_value_t = 10)]
    flap_minutes: u64,
    /// Instead of faults, form a cluster of this many nodes and measure its idle cost.
    #[arg(long)]
    nodes: Option<usize>,
    /// With `--nodes`, give Holdfast's cluster three arbiters.
    #[arg(long)]
    arbiters: bool,
    /// Time limit per server program. No episode starts after it.
    #[arg(long, default_value_t = 60)]
    minutes: u64,
    /// Also write the results to this JSON file.
    #[arg(long)]
    json: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
enum Mode {
    /// Check that durable mode loses no acknowledged write and is linearizable.
    Durability(durability::Args),
}

fn main() -> ExitCode {
    run().unwrap_or_else(|error| {
        eprintln!("failed: {error}");
        ExitCode::FAILURE
    })
}

fn run() -> Result<ExitCode, Failure> {
    let args = Args::parse();
    if let Some(code) = network::enter()? {
        return Ok(ExitCode::from(code as u8));
    }
    if let Some(Mode::Durability(args)) = &args.mode {
        return durability::run(args);
    }
    let mut options = Vec::new();
    if let Some(timeout) = args.node_timeout_ms {
        options.extend(["--cluster-node-timeout".to_owned(), timeout.to_string()]);
    }
    let program = |name: &str, path: &Path, more: &[&str]| {
        let more = more.iter().map(|arg| (*arg).to_owned());
        let options = options.iter().cloned().chain(more).collect();
        Rc::new(Program { name: name.to_owned(), path: path.to_owned(), options })
    };
    let peers: Vec<(String, &PathBuf)> =
        args.peer.iter().map(|path| (name_of(path), path)).collect();
    if args.journey {
        let debug = ["--enable-debug-command", "yes"];
        let foreign = [&debug[..], &["--cluster-allow-foreign-nodes", "yes"]].concat();
        for (name, path) in peers {
            let (peer, ours) =
                (program(&name, path, &debug), program("holdfast", &args.ours, &foreign));
            there_and_back(&peer, &ours)?;
        }
        return Ok(ExitCode::SUCCESS);
    }
    if let Some(path) = &args.voters {
        let foreign = ["--cluster-allow-foreign-nodes", "yes"];
        let (ours, voters) =
            (program("holdfast", &args.ours, &foreign), program(&name_of(path), path, &[]));
        let mut report = Report::default();
        suffer(&args, [&ours, &voters], args.episodes, &mut report)?;
        return report.end(args.json.as_deref());
    }
    if args.deaths {
        let mut cluster =
            Cluster::form(&program("holdfast", &args.ours, &["--enable-debug-command", "yes"]))?;
        migration_crashes::run(&mut cluster)?;
        return Ok(ExitCode::SUCCESS);
    }
    let mut programs = vec![(program("holdfast", &args.ours, &[]), args.episodes)];
    for (name, path) in peers {
        programs.push((program(&name, path, &[]), args.peer_episodes));
    }
    programs.retain(|(_, episodes)| *episodes > 0);
    if !args.alarm.is_empty() {
        return sound(&args, &programs);
    }
    let mut report = Report::default();
    for (program, episodes) in &programs {
        match args.nodes {
            Some(count) => {
                large_cluster::run(program, count, args.arbiters && program.path == args.ours)?;
            }
            None if args.moving => move_slots(program, *episodes, args.large)?,
            None => suffer(&args, [program, program], *episodes, &mut report)?,
        }
    }
    report.end(args.json.as_deref())
}

/// Half of a primary's slots go there and back again.
fn move_slots(program: &Rc<Program>, moves: usize, fields: usize) -> Result<(), Failure> {
    println!("{}: {}", program.name, program.version()?);
    let cluster = Cluster::form(program)?;
    migration_load::fill(&cluster, fields)?;
    let moves = (0..moves).map(|number| migration_load::run(&cluster, number));
    migration_load::show(&program.name, &moves.collect::<Result<Vec<_>, _>>()?);
    Ok(())
}

/// All wished false alarms, each with a cluster of its own.
fn sound(args: &Args, programs: &[(Rc<Program>, usize)]) -> Result<ExitCode, Failure> {
    let flapping = Duration::from_secs(60 * args.flap_minutes);
    let mut is_calm = true;
    for (program, _) in programs {
        println!("{}: {}", program.name, program.version()?);
        for alarm in &args.alarm {
            let mut cluster = Cluster::form(program)?;
            let outcome = false_alarms::run(&mut cluster, program, *alarm, flapping)?;
            is_calm &=
                false_alarms::show(&program.name, *alarm, &outcome) || program.name != "holdfast";
        }
    }
    Ok(if is_calm { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn name_of(path: &Path) -> String {
    path.file_stem().unwrap_or_default().to_string_lossy().replace("-server", "")
}

/// All wished faults for one program, beside voters of a second one.
fn suffer(
    args: &Args,
    [program, voters]: [&Rc<Program>; 2],
    episodes: usize,
    report: &mut Report,
) -> Result<(), Failure> {
    let end = Instant::now() + Duration::from_secs(60 * args.minutes);
    let faults = if args.fault.is_empty() { Fault::value_variants() } else { &args.fault };
    println!("{}: {}", program.name, program.version()?);
    let mut cluster = Cluster::form_among(program, voters)?;
    for fault in faults {
        let mut all: Vec<Episode> = Vec::new();
        while all.len() < episodes && Instant::now() < end {
            all.push(episodes::run(&mut cluster, *fault, all.len())?);
        }
        report.add(&program.name, *fault, &all);
    }
    Ok(())
}

/// A stock cluster becomes one of ours and one of theirs again.
fn there_and_back(peer: &Rc<Program>, ours: &Rc<Program>) -> Result<(), Failure> {
    println!("{}: {}", peer.name, peer.version()?);
    let mut cluster = Cluster::form(peer)?;
    for (number, to) in [ours, peer].into_iter().enumerate() {
        let arrival = server_swap::travel(&mut cluster, to, number)?;
        println!(
            "to {}: {} writes acknowledged, {} lost, {} wrong; longest silence of each shard {:.0?}",
            to.name,
            arrival.verdict.acknowledged,
            arrival.verdict.lost,
            arrival.verdict.wrong,
            arrival.silences
        );
        if !arrival.changed.is_empty() {
            return Err(format!("the data of shards {:?} has changed", arrival.changed).into());
        }
        if arrival.verdict.lost + arrival.verdict.wrong > 0 {
            return Err("acknowledged writes are not where they were said to be".into());
        }
    }
    Ok(())
}
