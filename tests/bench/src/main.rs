//! Starts our node and a peer on loopback, gives both the same load by turns, and prints what each
//! request cost, side by side.
//!
//!   cargo build --profile node -p holdfast-node
//!   cargo run --release -p holdfast-bench -- --peer valkey-server [--only get] [--json out.json]
//!   cargo run --release -p holdfast-bench -- --standalone --crowd
//!   cargo run --release -p holdfast-bench -- --peer valkey-server --rate 20000 --only "16 p1"
//!   cargo run --release -p holdfast-bench -- --growth 20000000
//!   cargo run --release -p holdfast-bench -- --peer valkey-server --saving 2.5 --runs 10
//!   cargo run --release -p holdfast-bench -- --peer valkey-server --sweep [--only zadd]
//!
//! The server runs on one core and the load on another, both servers are primaries of the same
//! 5,461 slots, and a run of ours is followed by one of the peer's: a noisy neighbour hits both.
//! Figures are medians over the runs. A command that a server does not know is shown as missing.
//! Not known here: what a good figure is; docs/development/benchmarks.md keeps them.

mod cgroup;
mod churn;
mod client;
mod crowd;
mod fixed_rate;
mod growth;
mod latency;
mod load;
mod memory;
mod peak_memory;
mod persistence;
mod report;
mod servers;
mod sweep;
mod workloads;

use std::path::PathBuf;

use clap::Parser;

use report::Report;
use servers::{Program, Server};

/// Whatever went wrong ends the program; the text says what it was about.
type Failure = Box<dyn std::error::Error + Send + Sync>;

#[derive(Debug, Parser)]
#[command(about = "Our node and a peer under the same load, side by side")]
struct Args {
    /// Our node's binary.
    #[arg(long, default_value = "target/node/holdfast-node")]
    ours: PathBuf,
    /// The peer's binary: redis-server or valkey-server.
    #[arg(long, default_value = "redis-server")]
    peer: PathBuf,
    /// The first of two ports; the sweep takes four.
    #[arg(long, default_value_t = 21600)]
    port: u16,
    /// Only workloads and memory cases whose name contains this; in the sweep, only this command
    /// or family.
    #[arg(long)]
    only: Vec<String>,
    /// Seconds of one run.
    #[arg(long, default_value_t = 2.0)]
    seconds: f64,
    /// Runs of each server; medians are shown.
    #[arg(long, default_value_t = 5)]
    runs: usize,
    /// Connections of the load.
    #[arg(long, default_value_t = 50)]
    clients: usize,
    /// Keys that the load reads and writes.
    #[arg(long, default_value_t = 1_000_000)]
    keys: usize,
    /// The server's core.
    #[arg(long, default_value_t = 0)]
    server_core: usize,
    /// The load's core.
    #[arg(long, default_value_t = 1)]
    client_core: usize,
    /// Leaves the memory cases out.
    #[arg(long)]
    no_memory: bool,
    /// Leaves the speed workloads out.
    #[arg(long)]
    no_speed: bool,
    /// Instead of all this: a crowd of silent connections and of some that do not read.
    #[arg(long)]
    crowd: bool,
    /// Instead of all this: latencies while so many requests a second come.
    #[arg(long)]
    rate: Option<f64>,
    /// Instead of all this: what commands cost our node while so many keys come.
    #[arg(long)]
    growth: Option<usize>,
    /// Instead of all this: saves, full syncs and starts with so many gigabytes of data.
    #[arg(long)]
    saving: Option<f64>,
    /// Instead: our node's memory during a save, a full sync and a migration of so many gigabytes.
    #[arg(long)]
    together: Option<f64>,
    /// Saves and full syncs of the peer; 0 leaves it out.
    #[arg(long, default_value_t = 1)]
    peer_runs: usize,
    /// Instead of all this: fragmentation while the sizes of values change.
    #[arg(long)]
    churn: bool,
    /// Instead of all this: CPU time and peak memory of every command, at two sizes.
    #[arg(long)]
    sweep: bool,
    /// How often the sweep measures a case before it counts as over a limit.
    #[arg(long, default_value_t = 3)]
    attempts: usize,
    /// Standalone servers instead of primaries of 5,461 slots.
    #[arg(long)]
    standalone: bool,
    /// Where the figures go as JSON.
    #[arg(long)]
    json: Option<PathBuf>,
}

impl Args {
    fn wants(&self, name: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|part| name.contains(part.as_str()))
    }

    fn programs(&self) -> [Program; 2] {
        let program = |path: &PathBuf, port| Program {
            path: path.clone(),
            port,
            core: Some(self.server_core),
            cluster: !self.standalone,
        };
        [program(&self.ours, self.port), program(&self.peer, self.port + 1)]
    }
}

fn main() -> Result<(), Failure> {
    let args = Args::parse();
    if args.sweep {
        return run_sweep(&args);
    }
    if let Some(gigabytes) = args.together {
        let [ours, _] = args.programs();
        return peak_memory::measure(
            &Program { core: None, cluster: true, ..ours },
            gigabytes * 1e9,
        );
    }
    if args.crowd {
        for program in args.programs() {
            let crowd = crowd::measure(&program, args.runs, args.seconds)?;
            crowd::show(&program.path.display().to_string(), &crowd);
        }
        return Ok(());
    }
    if let Some(gigabytes) = args.saving {
        let both = args.programs().into_iter().zip([args.runs, args.peer_runs]);
        return both.filter(|(_, runs)| *runs > 0).try_for_each(|(program, runs)| {
            let program = Program { core: None, cluster: false, ..program };
            persistence::measure(
                &program,
                gigabytes * 1e9,
                runs,
                args.clients,
                (args.server_core, args.client_core),
            )
        });
    }
    servers::pin_this_process(args.client_core)?;
    if let Some(keys) = args.growth {
        let [ours, _] = args.programs();
        return growth::measure(&ours, keys);
    }
    let keys = workloads::Keys::new(args.keys, !args.standalone);
    if args.churn {
        return args.programs().iter().try_for_each(|program| churn::measure(program, &keys));
    }
    let mut report = Report::default();
    if !args.no_speed {
        for workload in workloads::all().iter().filter(|workload| args.wants(&workload.name)) {
            match args.rate {
                Some(rate) if workload.pipeline == 1 => {
                    measure_pace(&args, workload, &keys, rate, &mut report)?;
                }
                Some(_) => {}
                None => measure_speed(&args, workload, &keys, &mut report)?,
            }
        }
    }
    if !args.no_memory && args.rate.is_none() {
        for case in memory::CASES.iter().filter(|case| args.wants(case.name)) {
            let mut both = Vec::new();
            for program in args.programs() {
                both.push(memory::measure(&program, case, &keys)?);
            }
            report.memory(case.name, &both);
        }
    }
    if let Some(path) = &args.json {
        std::fs::write(path, report.json())?;
    }
    Ok(())
}

fn run_sweep(args: &Args) -> Result<(), Failure> {
    servers::allow_many_files()?;
    let mut report = Report::default();
    let programs = args.programs().map(|program| Program { core: None, ..program });
    let failures = sweep::run(&programs, &args.only, args.attempts, &mut report)?;
    if let Some(path) = &args.json {
        std::fs::write(path, report.json())?;
    }
    failures.iter().for_each(|failure| eprintln!("{failure}"));
    if failures.is_empty() { Ok(()) } else { Err("the sweep failed".into()) }
}

/// Runs of ours and of the peer, by turns.
fn by_turns<R>(
    args: &Args,
    workload: &workloads::Workload,
    keys: &workloads::Keys,
    run: impl Fn(&Server, load::Shape) -> Result<Option<R>, Failure>,
) -> Result<[Vec<R>; 2], Failure> {
    let servers: Vec<Server> =
        args.programs().iter().map(Program::start).collect::<Result<_, _>>()?;
    let mut runs = [Vec::new(), Vec::new()];
    for server in &servers {
        (workload.prepare)(&mut server.client()?, keys, workload)?;
    }
    for round in 0..args.runs {
        for (server, runs) in servers.iter().zip(&mut runs) {
            let shape = load::Shape {
                connections: args.clients,
                seconds: args.seconds,
                seed: round as u64,
            };
            runs.extend(run(server, shape)?);
        }
    }
    Ok(runs)
}

fn measure_speed(
    args: &Args,
    workload: &workloads::Workload,
    keys: &workloads::Keys,
    report: &mut Report,
) -> Result<(), Failure> {
    let run = |server: &Server, shape| load::run(server, workload, keys, shape);
    report.speed(&workload.name, &by_turns(args, workload, keys, run)?);
    Ok(())
}

fn measure_pace(
    args: &Args,
    workload: &workloads::Workload,
    keys: &workloads::Keys,
    rate: f64,
    report: &mut Report,
) -> Result<(), Failure> {
    let run = |server: &Server, shape| fixed_rate::run(server, workload, keys, shape, rate);
    report.pace(&workload.name, rate, &by_turns(args, workload, keys, run)?);
    Ok(())
}
