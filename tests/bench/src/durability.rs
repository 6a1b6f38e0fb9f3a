//! The cost of durable mode, compared with asynchronous replication and with a Valkey whose clients
//! wait for the replica.
//!
//! Each subject is a cluster of three primaries. The load goes to the first primary, which has one
//! replica. Nothing is pinned, and AOF rewrites are off.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use holdfast_testkit::cluster::Builder;
use holdfast_testkit::{TIMEOUT, field, free_port, poll};

use crate::load::{self, Connection, Run, Seen, Shape};
use crate::report::median;
use crate::servers::{Program, Server};
use crate::workloads::{self, Keys, Random, Workload};
use crate::{Args, Failure};

const ASYNC: &str = "async";
const VALKEY: &str = "valkey";
/// Valkey with clients that do not wait.
const PLAIN_VALKEY: &str = "plain-valkey";
const OPTIONS: &str = "--cluster-enabled yes --repl-diskless-sync-delay 0";
/// The time between two writes of the paced writer.
const PACE: Duration = Duration::from_millis(1);

/// A case, and for each subject to compare the mode with, the lowest ratio of their throughputs.
type Target = (Case, &'static [(&'static str, f64)]);

/// A mode, and what it is compared with.
#[derive(Debug)]
pub struct Comparison {
    mode: &'static str,
    others: &'static [&'static str],
    /// The persistence of all subjects.
    files: &'static str,
    /// What Valkey's clients send after each batch.
    wait: &'static [&'static str],
    cases: &'static [Target],
}

pub const SYNC: Comparison = Comparison {
    mode: "sync",
    others: &[ASYNC, VALKEY],
    files: "--appendonly yes --appendfsync always --auto-aof-rewrite-percentage 0",
    wait: &["WAITAOF", "1", "1", "0"],
    cases: &[
        (Case::Writes, &[(VALKEY, 1.0)]),
        (Case::Reads, &[(ASYNC, 0.9)]),
        (Case::ReadsWithWriter, &[(ASYNC, 0.9)]),
        (Case::SingleWriter, &[]),
    ],
};

pub const REPLICATED: Comparison = Comparison {
    mode: "replicated",
    others: &[ASYNC, VALKEY, PLAIN_VALKEY],
    files: "--appendonly no",
    wait: &["WAIT", "1", "0"],
    cases: &[
        (Case::Writes, &[(ASYNC, 0.85), (VALKEY, 2.0)]),
        (Case::UnpipedWrites, &[(ASYNC, 0.85), (VALKEY, 2.0)]),
        (Case::Reads, &[(ASYNC, 0.97)]),
        (Case::UnpipedReads, &[(ASYNC, 0.97)]),
        (Case::SingleWriter, &[]),
    ],
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Case {
    Writes,
    UnpipedWrites,
    Reads,
    UnpipedReads,
    ReadsWithWriter,
    SingleWriter,
}

impl Case {
    fn is_read(self) -> bool {
        matches!(self, Case::Reads | Case::UnpipedReads | Case::ReadsWithWriter)
    }
}

/// Two disjoint sets of keys over the same slots.
struct Data {
    read: Keys,
    written: Keys,
}

struct Subject {
    comparison: &'static Comparison,
    name: &'static str,
    /// Three primaries, and the replica of the first.
    servers: [Server; 4],
}

fn ask(server: &Server, line: &str) -> Result<String, Failure> {
    let reply = server.client()?.ask(&line.split(' ').collect::<Vec<_>>())?;
    Ok(String::from_utf8(reply)?)
}

/// Repeats a command until its reply contains `expected`.
fn until(server: &Server, line: &str, expected: &str) -> Result<(), Failure> {
    poll(TIMEOUT, || ask(server, line).ok()?.contains(expected).then_some(()))
        .ok_or_else(|| format!("{line}: no {expected} in {:?}", ask(server, line)).into())
}

fn workload(name: &str) -> Result<Workload, Failure> {
    Ok(workloads::all().into_iter().find(|one| one.name == name).ok_or("no such workload")?)
}

impl Subject {
    fn start(
        args: &Args,
        comparison: &'static Comparison,
        name: &'static str,
        data: &Data,
    ) -> Result<Self, Failure> {
        let mut options: Vec<&str> =
            OPTIONS.split(' ').chain(comparison.files.split(' ')).collect();
        if name == comparison.mode {
            options.extend(["--holdfast-durability", name]);
        }
        let start = || {
            let path = if name.ends_with(VALKEY) { &args.peer } else { &args.ours }.clone();
            Program { path, port: free_port(), core: None, cluster: false }.start_with(&options)
        };
        let subject =
            Subject { comparison, name, servers: [start()?, start()?, start()?, start()?] };
        let ask = |server: &Server, line: &str| {
            holdfast_testkit::Connection::open(server.port())
                .map_or_else(|it| it.to_string(), |mut it| it.text(line))
        };
        Builder::new(&subject.servers, ask).form(3);
        let primary = &subject.servers[0];
        subject.settle()?;
        let set = workload("set 128 p16")?;
        for keys in [&data.read, &data.written] {
            (set.prepare)(&mut primary.client()?, keys, &set)?;
        }
        subject.settle()?;
        Ok(subject)
    }

    /// Waits until the replica has caught up. Returns the primary's config epoch, which changes
    /// with the in-sync set.
    fn settle(&self) -> Result<String, Failure> {
        let [primary, .., replica] = &self.servers;
        until(replica, "INFO replication", "master_link_status:up")?;
        if self.name == self.comparison.mode {
            until(primary, "CLUSTER INFO", "holdfast_in_sync_copies:2")?;
        }
        let offset = |server: &Server| server.client()?.info("replication", "master_repl_offset");
        let end = offset(primary)?;
        poll(TIMEOUT, || offset(replica).ok().filter(|at| *at >= end)).ok_or("the replica lags")?;
        Ok(field(&ask(primary, "CLUSTER INFO")?, "cluster_my_epoch"))
    }

    fn run(&self, args: &Args, case: Case, data: &Data, seed: u64) -> Result<Run, Failure> {
        let (name, keys, connections) = match case {
            Case::Writes => ("set 128 p16", &data.written, args.clients),
            Case::Reads | Case::ReadsWithWriter => ("get 128 p16", &data.read, args.clients),
            Case::UnpipedWrites => ("set 128 p1", &data.written, args.clients),
            Case::UnpipedReads => ("get 128 p1", &data.read, args.clients),
            Case::SingleWriter => ("set 128 p1", &data.written, 1),
        };
        let after_batch = (self.name == VALKEY).then_some(self.comparison.wait);
        let workload = Workload { after_batch, ..workload(name)? };
        // A lone WAITAOF can take a second, and the run must see one complete.
        let is_slow = self.name == VALKEY && case == Case::SingleWriter;
        let seconds = if is_slow { args.seconds.max(2.5) } else { args.seconds };
        let shape = Shape { connections, seconds, seed };
        let (primary, epoch) = (&self.servers[0], self.settle()?);
        let is_over = AtomicBool::new(case != Case::ReadsWithWriter);
        let run = std::thread::scope(|scope| {
            let writer = scope.spawn(|| write_paced(primary, &data.written, &is_over));
            let run = load::run(primary, &workload, keys, shape);
            is_over.store(true, Relaxed);
            writer.join().map_err(|_| "the paced writer panicked")??;
            run
        })?;
        if self.settle()? != epoch {
            return Err(format!("{}: the in-sync set changed during {case:?}", self.name).into());
        }
        run.filter(|run| run.per_second > 0.0)
            .ok_or_else(|| format!("{} refused or stalled during {case:?}", self.name).into())
    }
}

/// Writes on a schedule without waiting for replies, so that every subject gets the same rate.
fn write_paced(server: &Server, keys: &Keys, is_over: &AtomicBool) -> Result<(), Failure> {
    let (set, mut connection) = (workload("set 128 p1")?, Connection::new(server.port())?);
    let (mut due, mut random) = (Instant::now(), Random(0));
    while !is_over.load(Relaxed) {
        connection.add(&set, keys, &mut random)?;
        due += PACE;
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
        if connection.receive(&mut [0; 4096])? == Seen::Refused {
            return Err("a paced write was refused".into());
        }
    }
    Ok(())
}

/// Prints all cases. Fails if the mode misses a target.
pub fn measure(args: &Args, comparison: &'static Comparison) -> Result<(), Failure> {
    let (read, written) = Keys::new(args.keys, true).halves();
    let data = Data { read, written };
    let names = [comparison.mode].into_iter().chain(comparison.others.iter().copied());
    let names = names.filter(|name| args.only.is_empty() || args.only.iter().any(|o| o == name));
    let subjects: Vec<_> = names
        .map(|name| Subject::start(args, comparison, name, &data))
        .collect::<Result<_, _>>()?;
    let mut missed = Vec::new();
    for &(case, targets) in comparison.cases {
        let entrants =
            subjects.iter().filter(|one| !(case.is_read() && one.name.ends_with(VALKEY)));
        let mut results: Vec<_> = entrants.map(|subject| (subject, Vec::new())).collect();
        for round in 0..args.runs {
            for (subject, runs) in &mut results {
                runs.push(subject.run(args, case, &data, round as u64)?);
            }
        }
        if !show(comparison.mode, (case, targets), &results) {
            missed.push(case);
        }
    }
    if missed.is_empty() { Ok(()) } else { Err(format!("below the target: {missed:?}").into()) }
}

/// Prints the medians of a case. Returns false if a target was missed.
fn show(mode: &str, (case, targets): Target, results: &[(&Subject, Vec<Run>)]) -> bool {
    println!("{:<16} requests/s  primary CPU us/request   p50 us   p99 us", format!("{case:?}"));
    for (subject, runs) in results {
        let of = |figure| median(runs, figure).unwrap_or(f64::NAN);
        let (rate, cpu) = (of(|run| run.per_second), of(|run| run.cpu_us));
        let (p50, p99) = (of(|run| run.p50_us), of(|run| run.p99_us));
        println!("  {:<14} {rate:>10.0} {cpu:>23.2} {p50:>8.0} {p99:>8.0}", subject.name);
    }
    let rate = |name| {
        let (_, runs) = results.iter().find(|(subject, _)| subject.name == name)?;
        median(runs, |run| run.per_second)
    };
    let mut is_met = true;
    for &(baseline, target) in targets {
        let ratio = rate(mode).zip(rate(baseline)).map(|(own, baseline)| own / baseline);
        let shown = ratio.map_or("NOT RUN".to_owned(), |ratio| format!("{ratio:.2}"));
        println!("  {mode} / {baseline}: {shown} (target: at least {target:.2})");
        is_met &= ratio.is_none_or(|ratio| ratio >= target);
    }
    is_met
}
