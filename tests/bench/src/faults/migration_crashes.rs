//! Crashes during a slot migration.
//!
//! At each stage the source, the target or both are killed, with and without load:
//!
//!   stage      where DEBUG MIGRATION-HOLD pauses it        recognized by the log line
//!   flowing    at the source, before the slots are closed  "Slot migration ... begins"
//!   closed     at the source, before it says TAKE          "transferring slot ownership"
//!   told       at the target, before it claims them        the same
//!   claiming   at the target, while the disk writes        "Taking ... slots over"
//!   leaving    nowhere: the source deletes its keys        "Imported ... slots"
//!
//! Afterwards each key must exist once, and all nodes must agree on the owner. Only writes in the
//! asynchronous replication window of a killed primary may be lost.

use std::time::{Duration, Instant};

use clap::ValueEnum;
use holdfast_wire::resp::{Value, request};
use rustix::process::Signal;

use crate::Failure;
use crate::client::{connect, text};
use crate::episodes::beside;
use crate::migration_load::{MOVING, names};
use crate::nodes::{Cluster, SHARDS};
use crate::server_swap::wait;
use crate::verify::{self, Verdict};
use crate::writers::{Seen, Writer};

/// Keys in the moving slots.
const VALUES: usize = 20_000;
/// Load before the move, and how long anything else may take.
const WARM_UP: Duration = Duration::from_millis(500);
const TIMEOUT: Duration = Duration::from_secs(60);

/// The longest that a killed primary's last writes may have been on their way to its replica.
const WINDOW: Duration = Duration::from_millis(100);

/// Where a move is when somebody dies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Stage {
    Flowing,
    Closed,
    Told,
    Claiming,
    Leaving,
}

/// Who dies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Victim {
    Source,
    Target,
    Both,
}

impl Stage {
    /// What DEBUG MIGRATION-HOLD is told at the source and at the target.
    fn holds(self) -> [u8; 2] {
        match self {
            Stage::Flowing => [1, 0],
            Stage::Closed => [2, 0],
            Stage::Told => [0, 3],
            Stage::Claiming => [0, 4],
            Stage::Leaving => [0, 0],
        }
    }

    /// The line by which it is known, and whether the target writes it.
    fn line(self) -> (&'static str, bool) {
        match self {
            Stage::Flowing => ("Slot migration ", false),
            Stage::Closed | Stage::Told => ("transferring slot ownership", false),
            Stage::Claiming => ("Taking ", true),
            Stage::Leaving => ("Imported ", true),
        }
    }
}

/// All stages and victims, at rest and under load. Fails at the first key that is not there once.
pub fn run(cluster: &mut Cluster) -> Result<(), Failure> {
    let keys = names(0..MOVING, VALUES);
    fill(cluster, &keys)?;
    println!("{:<9} {:<7} {:<5} {:>8}  writes: acknowledged, lost", "stage", "dies", "load", "ms");
    let mut count = 0;
    for stage in Stage::value_variants() {
        for victim in Victim::value_variants() {
            for is_loaded in [false, true] {
                count += 1;
                let (took, verdict) = one(cluster, *stage, *victim, is_loaded, count)?;
                check(cluster, &keys)?;
                println!(
                    "{:<9} {:<7} {:<5} {:>8}  {}, {} within {:?}",
                    format!("{stage:?}").to_lowercase(),
                    format!("{victim:?}").to_lowercase(),
                    if is_loaded { "yes" } else { "no" },
                    took.as_millis(),
                    verdict.acknowledged,
                    verdict.lost,
                    verdict.lost_span,
                );
                if verdict.wrong > 0 || verdict.lost_span > WINDOW {
                    return Err(
                        format!("writes stand there wrongly or are lost: {verdict:?}").into()
                    );
                }
            }
        }
    }
    println!("{count} deaths: each of {VALUES} keys is there once, and the slots have one owner");
    Ok(())
}

fn fill(cluster: &Cluster, keys: &[String]) -> Result<(), Failure> {
    let owner = cluster.servers.get(owner(cluster)?).ok_or("no owner")?;
    let mut client = connect(beside(owner.ip), owner.address(), TIMEOUT)?;
    for part in keys.chunks(1000) {
        let sets = part.iter().flat_map(|key| request::encode(&["SET", key, key]));
        client.write(&sets.collect::<Vec<u8>>())?;
        for _ in part {
            client.receive()?;
        }
    }
    Ok(())
}

/// The primary that serves the first slot, of which all nodes must know.
fn owner(cluster: &Cluster) -> Result<usize, Failure> {
    let key = names(0..1, 1).pop().ok_or("no key")?;
    let mut owners = Vec::new();
    for shard in 0..SHARDS {
        let (primary, _) = cluster.roles(shard)?;
        let server = cluster.servers.get(primary).ok_or("no such server")?;
        if !matches!(server.ask(&format!("GET {key}"))?, Value::Error(_)) {
            owners.push(primary);
        }
    }
    match owners.as_slice() {
        [owner] => Ok(*owner),
        _ => Err(format!("slot 0 is served by {owners:?}").into()),
    }
}

/// One move, one death; gives how long it took until all was whole again.
fn one(
    cluster: &mut Cluster,
    stage: Stage,
    victim: Victim,
    is_loaded: bool,
    number: usize,
) -> Result<(Duration, Verdict), Failure> {
    let source = owner(cluster)?;
    let (target, _) = cluster.roles((source + 1) % SHARDS)?;
    let list = format!("{{{}}}:list:{number}", names(0..1, 1).concat());
    let writers = if is_loaded { write(cluster, &list) } else { Vec::new() };
    std::thread::sleep(WARM_UP);
    begin(cluster, stage, source, target)?;
    let began = Instant::now();
    let victims = match victim {
        Victim::Source => vec![source],
        Victim::Target => vec![target],
        Victim::Both => vec![source, target],
    };
    for n in &victims {
        cluster.servers.get(*n).ok_or("no such server")?.signal(Signal::KILL)?;
    }
    for n in &victims {
        cluster.servers.get_mut(*n).ok_or("no such server")?.reap(TIMEOUT);
    }
    for n in [source, target].iter().filter(|n| !victims.contains(n)) {
        cluster.servers.get(*n).ok_or("no such server")?.run_command("DEBUG MIGRATION-HOLD 0")?;
    }
    if let [dead] = victims.as_slice() {
        // Who comes back without data first may not be the primary again.
        wait("a successor", || {
            let successors = (0..cluster.servers.len()).filter(|n| n % SHARDS == dead % SHARDS);
            let mut successors =
                successors.filter_map(|n| cluster.servers.get(n)).filter(|s| s.is_alive());
            Ok(successors.any(|successor| successor.role().is_ok_and(|role| role.0 == "master")))
        })?;
    }
    for n in victims {
        cluster.start(n)?;
    }
    cluster.wait_whole()?;
    // Two owners are none.
    wait("one owner", || Ok(owner(cluster).is_ok()))?;
    let took = began.elapsed();
    let seen: Vec<Seen> = writers.into_iter().map(Writer::end).collect();
    let owner = cluster.servers.get(owner(cluster)?).ok_or("no owner")?;
    let verdict = verify::judge(&verify::read_list(owner, &list)?, &seen);
    owner.run_command(&format!("DEL {list}"))?;
    Ok((took, verdict))
}

/// A writer beside each server, all at one list.
fn write(cluster: &Cluster, list: &str) -> Vec<Writer> {
    let writer = |(n, server): (usize, &crate::nodes::Server)| {
        Writer::start(beside(server.ip), server.address(), list, (n as u64 + 1) * 1_000_000_000)
    };
    cluster.servers.iter().enumerate().map(writer).collect()
}

/// Orders the move and waits until it has come to the stage.
fn begin(cluster: &Cluster, stage: Stage, source: usize, target: usize) -> Result<(), Failure> {
    let server = |n: usize| cluster.servers.get(n).ok_or("no such server");
    let (source, target) = (server(source)?, server(target)?);
    for (server, hold) in [source, target].into_iter().zip(stage.holds()) {
        server.run_command(&format!("DEBUG MIGRATION-HOLD {hold}"))?;
    }
    let (line, is_at_target) = stage.line();
    let log = if is_at_target { target.log() } else { source.log() };
    let reported = || Ok::<_, Failure>(std::fs::read_to_string(&log)?.matches(line).count());
    let before = reported()?;
    let id = text(&target.ask("CLUSTER MYID")?);
    let last = MOVING - 1;
    wait("a move", || {
        // A target that has just come may not be known to all yet.
        let said = source.ask(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 {last} NODE {id}"))?;
        Ok(!matches!(said, Value::Error(_)))
    })?;
    wait("the stage", || Ok(reported()? > before))
}

/// Every key is at the owner and its replica, and nowhere else.
fn check(cluster: &Cluster, keys: &[String]) -> Result<(), Failure> {
    let owner = cluster.servers.get(owner(cluster)?).ok_or("no owner")?;
    let mut client = connect(beside(owner.ip), owner.address(), TIMEOUT)?;
    for part in keys.chunks(1000) {
        let gets = part.iter().flat_map(|key| request::encode(&["GET", key]));
        client.write(&gets.collect::<Vec<u8>>())?;
        for key in part {
            let said = text(&client.receive()?);
            if said != *key {
                return Err(format!("{key} is {said:?} at {}", owner.ip).into());
            }
        }
    }
    // The source deletes what it gave away in slices.
    wait("each key to be there once", || {
        let mut all = [0; 2];
        for shard in 0..SHARDS {
            for (sum, n) in all.iter_mut().zip(<[usize; 2]>::from(cluster.roles(shard)?)) {
                let server = cluster.servers.get(n).ok_or("no such server")?;
                // DBSIZE passes them by.
                if server.has_strays()? {
                    return Ok(false);
                }
                *sum += text(&server.ask("DBSIZE")?).parse::<usize>()?;
            }
        }
        Ok(all == [keys.len(); 2])
    })
}
