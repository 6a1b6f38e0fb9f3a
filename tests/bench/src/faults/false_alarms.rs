//! A healthy primary that looks dead must not be failed over.
//!
//! The cases are a ten-second script, a primary throttled to 20 % of a CPU, a save with a full sync
//! of 2 GB, and a flapping link. Elections won meanwhile are counted. Only a link that is down for
//! longer than the failure timeout justifies one.

use std::net::Ipv4Addr;
use std::rc::Rc;
use std::time::{Duration, Instant};

use clap::ValueEnum;
use holdfast_wire::resp::{Value, request};
use holdfast_wire::slot::key_slot;
use rustix::process::Signal;

use crate::Failure;
use crate::client::{connect, text};
use crate::episodes::{self, Load};
use crate::log_times::Marks;
use crate::network::{self, Way};
use crate::nodes::{BORDERS, Cluster, Program, SHARDS, Server};
use crate::verify::Verdict;

/// How long a script keeps its primary from everything else.
const SCRIPT: Duration = Duration::from_secs(10);
/// A primary runs and stands still by turns: what a container with a limit of a fifth of a
/// processor goes through.
const RUNNING: Duration = Duration::from_millis(20);
const STANDING: Duration = Duration::from_millis(80);
const THROTTLED: Duration = Duration::from_mins(1);
/// The data of a full copy.
const VALUES: usize = 200_000;
const VALUE_BYTES: usize = 10_000;
/// A link is gone for so long, and back in between.
const GONE_MS: [u64; 8] = [100, 250, 50, 400, 250, 2000, 150, 300];
const BACK: Duration = Duration::from_millis(300);
/// Who was gone for so long may be replaced.
const LOSS_MS: u64 = 500;
/// Who asks for a long time is patient.
const TIMEOUT: Duration = Duration::from_mins(5);
/// Where the questions of this file come from.
const WATCHER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 10);

/// What a healthy primary goes through.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Alarm {
    /// A ten-second script on each primary in turn.
    Script,
    /// 20 % of a CPU for one minute.
    Throttle,
    /// BGSAVE and a full sync of 2 GB at the same time.
    Copy,
    /// A link that flaps for `--flap-minutes`.
    Flap,
}

/// What came of it.
#[derive(Debug)]
pub struct Outcome {
    /// How long it took.
    pub took: Duration,
    /// Elections that were won.
    pub won: u64,
    /// Epochs that were used up: by elections, won or lost, and by collisions.
    pub epochs: u64,
    /// Losses that allow an election each.
    pub losses: u64,
    /// The longest silence of each shard.
    pub silences: Vec<Duration>,
    /// All writes.
    pub verdict: Verdict,
}

/// Runs one on a whole cluster.
pub fn run(
    cluster: &mut Cluster,
    program: &Rc<Program>,
    alarm: Alarm,
    flapping: Duration,
) -> Result<Outcome, Failure> {
    if alarm == Alarm::Copy {
        fill(cluster)?;
    }
    let epoch = highest_epoch(cluster)?;
    let marks = Marks::set(cluster.servers.iter().map(Server::log))?;
    let load = Load::start(cluster, alarm as usize);
    let begin = Instant::now();
    let mut losses = 0;
    match alarm {
        Alarm::Script => {
            for shard in 0..SHARDS {
                compute(server(cluster, cluster.roles(shard)?.0)?)?;
            }
        }
        Alarm::Throttle => throttle(server(cluster, cluster.roles(0)?.0)?)?,
        Alarm::Copy => copy(cluster, program)?,
        Alarm::Flap => {
            while begin.elapsed() < flapping {
                losses += flap(cluster)?;
            }
        }
    }
    let end = Instant::now();
    cluster.wait_whole()?;
    let epochs = highest_epoch(cluster)?.saturating_sub(epoch);
    let won = marks.read()?.won;
    let seen = load.end();
    let silence = |shard| episodes::silence(&seen, shard, begin, end, None);
    let silences = (0..SHARDS).map(silence).collect();
    let verdict = episodes::settle(cluster, alarm as usize, seen)?;
    Ok(Outcome { took: end - begin, won, epochs, losses, silences, verdict })
}

fn server(cluster: &Cluster, n: usize) -> Result<&Server, Failure> {
    Ok(cluster.servers.get(n).ok_or("no such server")?)
}

fn highest_epoch(cluster: &Cluster) -> Result<u64, Failure> {
    let living =
        (0..cluster.servers.len()).filter(|n| server(cluster, *n).is_ok_and(Server::is_alive));
    let epochs: Result<Vec<u64>, Failure> = living.map(|n| cluster.epoch(n)).collect();
    Ok(epochs?.into_iter().max().unwrap_or(0))
}

/// A script that does nothing but count, for the wanted time at least: the pace of the machine is
/// known only afterwards.
fn compute(server: &Server) -> Result<(), Failure> {
    let mut client = connect(WATCHER, server.address(), TIMEOUT)?;
    let mut count = |steps: u64| -> Result<Duration, Failure> {
        let script = format!("local n = 0 for i = 1, {steps} do n = n + i % 7 end return n");
        let began = Instant::now();
        match client.request(&["EVAL", &script, "0"])? {
            Value::Error(error) => Err(String::from_utf8_lossy(&error).into_owned().into()),
            _ => Ok(began.elapsed()),
        }
    };
    let mut steps = 100_000_000;
    loop {
        let took = count(steps)?;
        if took >= SCRIPT {
            return Ok(());
        }
        steps = (steps as f64 * 1.2 * SCRIPT.as_secs_f64() / took.as_secs_f64()) as u64;
    }
}

fn throttle(server: &Server) -> Result<(), Failure> {
    let began = Instant::now();
    while began.elapsed() < THROTTLED {
        std::thread::sleep(RUNNING);
        server.signal(Signal::STOP)?;
        std::thread::sleep(STANDING);
        server.signal(Signal::CONT)?;
    }
    Ok(())
}

/// Two gigabytes for the first shard.
fn fill(cluster: &Cluster) -> Result<(), Failure> {
    let primary = server(cluster, cluster.roles(0)?.0)?;
    let mut client = connect(WATCHER, primary.address(), TIMEOUT)?;
    let value = "v".repeat(VALUE_BYTES);
    let names = (0u64..).map(|n| format!("copied:{n}"));
    let ours = names.filter(|name| (BORDERS[0]..BORDERS[1]).contains(&key_slot(name.as_bytes()).0));
    let ours: Vec<String> = ours.take(VALUES).collect();
    for part in ours.chunks(100) {
        let sets = part.iter().flat_map(|key| request::encode(&["SET", key, &value]));
        client.write(&sets.collect::<Vec<u8>>())?;
        for _ in part {
            if let said @ Value::Error(_) = client.receive()? {
                return Err(text(&said).into());
            }
        }
    }
    Ok(())
}

/// One more replica comes while the primary saves; it leaves when it has everything.
fn copy(cluster: &mut Cluster, program: &Rc<Program>) -> Result<(), Failure> {
    let (primary, _) = cluster.roles(0)?;
    let new = cluster.add(program)?;
    let primary = server(cluster, primary)?;
    primary.meet(server(cluster, new)?)?;
    primary.run_command("BGSAVE")?;
    server(cluster, new)?.follow(primary)?;
    let began = Instant::now();
    while server(cluster, new)?.role()?.0 != "connected" {
        if began.elapsed() > TIMEOUT {
            return Err("the full copy does not end".into());
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    let id = text(&server(cluster, new)?.ask("CLUSTER MYID")?);
    if let Some(new) = cluster.servers.get_mut(new) {
        new.signal(Signal::TERM)?;
        new.reap(Duration::from_secs(20));
    }
    for other in cluster.servers.iter().filter(|server| server.is_alive()) {
        other.run_command(&format!("CLUSTER FORGET {id}"))?;
    }
    Ok(())
}

/// The link of the first shard's primary comes and goes; gives the real losses.
fn flap(cluster: &Cluster) -> Result<u64, Failure> {
    let ip = server(cluster, cluster.roles(0)?.0)?.ip;
    for gone_ms in GONE_MS {
        network::cut(&[ip], Way::Both)?;
        std::thread::sleep(Duration::from_millis(gone_ms));
        network::repair()?;
        std::thread::sleep(BACK);
    }
    cluster.wait_whole()?;
    Ok(GONE_MS.iter().filter(|ms| **ms >= LOSS_MS).count() as u64)
}

/// A line; true when nobody took over without need.
pub fn show(name: &str, alarm: Alarm, outcome: &Outcome) -> bool {
    let Outcome { took, won, epochs, losses, silences, verdict } = outcome;
    println!(
        "{name:<10} {:<9} {:>6.1} s, {won} took over for {losses} losses in {epochs} epochs, {} acknowledged, \
         {} lost, {} wrong, longest silences {silences:.0?}",
        format!("{alarm:?}").to_lowercase(),
        took.as_secs_f64(),
        verdict.acknowledged,
        verdict.lost,
        verdict.wrong,
    );
    won <= losses
}
