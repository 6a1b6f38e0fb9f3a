//! Gives a Holdfast node and a peer the same load in turn, and prints the cost per request.
//!
//! ```sh
//! cargo build --release -p holdfast-node
//! cargo run --profile checks -p holdfast-bench -- --peer valkey-server \
//!     [--only get] [--json out.json]
//! ```
//!
//! The server and the load generator each get one core. Both servers are primaries of the same
//! 5,461 slots. Their runs alternate, so that noise on the host affects both. Figures are medians
//! over the runs. `--help` lists the other modes.

mod cgroup;
mod churn;
mod client;
mod crowd;
mod durability;
mod fixed_rate;
mod growth;
mod latency;
mod limit;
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
#[command(about = "Compare a Holdfast node with Redis or Valkey under the same load")]
struct Args {
    /// Path of the Holdfast node binary.
    #[arg(long, default_value = "target/release/holdfast-node")]
    ours: PathBuf,
    /// The server to compare with: redis-server or valkey-server.
    #[arg(long, default_value = "redis-server")]
    peer: PathBuf,
    /// Redis 8.8 or later, which the sweep compares with for the commands that Valkey lacks.
    #[arg(long, default_value = "redis-server")]
    redis: PathBuf,
    /// First of the two ports to use. The sweep uses four.
    #[arg(long, default_value_t = 21600)]
    port: u16,
    /// Run only workloads and memory cases whose name contains this. In the sweep, run only this
    /// command or family. With `--durability` or `--replicated`, run only this subject.
    #[arg(long)]
    only: Vec<String>,
    /// Duration of one run, in seconds.
    #[arg(long, default_value_t = 2.0)]
    seconds: f64,
    /// Runs per server. The report shows medians.
    #[arg(long, default_value_t = 5)]
    runs: usize,
    /// Number of client connections.
    #[arg(long, default_value_t = 50)]
    clients: usize,
    /// Number of keys that the load reads and writes.
    #[arg(long, default_value_t = 1_000_000)]
    keys: usize,
    /// CPU to pin the server to.
    #[arg(long, default_value_t = 0)]
    server_core: usize,
    /// CPU to pin the load generator to.
    #[arg(long, default_value_t = 1)]
    client_core: usize,
    /// Skip the memory cases.
    #[arg(long)]
    no_memory: bool,
    /// Skip the throughput workloads.
    #[arg(long)]
    no_speed: bool,
    /// Measure only the cost of idle connections and of clients that do not read.
    #[arg(long)]
    crowd: bool,
    /// Measure only latency, at this many requests per second.
    #[arg(long)]
    rate: Option<f64>,
    /// Measure only the node's CPU time per SET, while it grows to this many keys.
    #[arg(long)]
    growth: Option<usize>,
    /// Measure only saves, full syncs and restarts, with this many GB of data.
    #[arg(long)]
    saving: Option<f64>,
    /// Measure only the node's peak memory during a simultaneous save, full sync and migration of
    /// this many GB.
    #[arg(long)]
    together: Option<f64>,
    /// Number of saves and full syncs of the peer. 0 skips the peer.
    #[arg(long, default_value_t = 1)]
    peer_runs: usize,
    /// Measure only fragmentation, while value sizes change.
    #[arg(long)]
    churn: bool,
    /// Measure only the CPU time and peak memory of every command, at two sizes.
    #[arg(long)]
    sweep: bool,
    /// Measure only the cost of `holdfast-durability sync`. The peer must be Valkey.
    #[arg(long)]
    durability: bool,
    /// The same for `holdfast-durability replicated`.
    #[arg(long, conflicts_with = "durability")]
    replicated: bool,
    /// Measure nothing, and answer every request on `--port` with +OK.
    #[arg(long)]
    answer_ok: bool,
    /// How many times the sweep measures a case before it counts as over a limit.
    #[arg(long, default_value_t = 3)]
    attempts: usize,
    /// Use standalone servers instead of primaries of 5,461 slots.
    #[arg(long)]
    standalone: bool,
    /// Also write the results to this JSON file.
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
    if args.answer_ok {
        return Ok(limit::serve(args.port)?);
    }
    if args.durability || args.replicated {
        let comparison = if args.durability { &durability::SYNC } else { &durability::REPLICATED };
        return durability::measure(&args, comparison);
    }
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
    let failures = sweep::run(&programs, &args.redis, &args.only, args.attempts, &mut report)?;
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
