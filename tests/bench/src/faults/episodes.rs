//! One episode: a fault in a healthy cluster under load, until the cluster has recovered.
//!
//! It measures the shard's unavailability ("silence"): the longest time in which no client outside
//! the fault had a write acknowledged. The same figure for the other shards shows the host's noise.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use clap::ValueEnum;
use holdfast_wire::slot::key_slot;
use rustix::process::Signal;

use crate::Failure;
use crate::log_times::{Marks, Moments};
use crate::network::{self, Way};
use crate::nodes::{BORDERS, Cluster, SHARDS, Server};
use crate::verify::{self, Verdict};
use crate::writers::{Seen, Writer};

/// Load before the fault. A primary that was elected in the last episode grants no leases for its
/// first 800 ms, so a second failure within that time stops all writes for longer; that is another
/// question.
const WARM_UP: Duration = Duration::from_millis(1500);
/// How long the replica may take to take over.
const TAKE_OVER: Duration = Duration::from_secs(90);
/// Acknowledgements of the new primary that show that it goes on.
const ENOUGH: usize = 50;
/// A cut lasts until its inner side has had no acknowledgement for so long.
const QUIET: Duration = Duration::from_millis(1000);
/// A flapping link is cut and mended by turns, so often and so long each.
const FLAPS: usize = 20;
const FLAP: Duration = Duration::from_millis(250);

/// What goes wrong with a primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Fault {
    /// SIGKILL.
    Kill,
    /// SIGSTOP, and SIGCONT after the failover.
    Stop,
    /// Partitioned together with its clients.
    Cut,
    /// Its outgoing packets are dropped.
    Mute,
    /// Its incoming packets are dropped.
    Deaf,
    /// Partitioned and reconnected several times per second.
    Flap,
    /// CLUSTER FAILOVER on its replica.
    HandOver,
    /// SIGTERM.
    Terminate,
}

/// What an episode showed.
#[derive(Debug, Clone)]
pub struct Episode {
    /// The shard's longest silence.
    pub silence: Duration,
    /// That of the other shards in the same time.
    pub control: Duration,
    /// Detection and election, by the logs.
    pub moments: Moments,
    /// Epochs that the cluster used up.
    pub epochs: u64,
    /// All writes, of all shards.
    pub verdict: Verdict,
    /// Writes without a reply.
    pub unknown: u64,
    /// Refusals other than MOVED.
    pub errors: BTreeMap<String, u64>,
}

/// The list of a shard.
fn key_of(shard: usize, number: usize) -> String {
    let slots =
        BORDERS.get(shard).copied().unwrap_or(0)..BORDERS.get(shard + 1).copied().unwrap_or(0);
    let tag =
        (0..1_000_000u32).find(|tag| slots.contains(&key_slot(format!("{{{tag}}}").as_bytes()).0));
    format!("{{{}}}:{number}", tag.unwrap_or(0))
}

/// Where the writer beside a server stands.
pub fn beside(ip: Ipv4Addr) -> Ipv4Addr {
    let [a, b, c, d] = ip.octets();
    Ipv4Addr::new(a, b, c, d + 100)
}

/// A writer beside each server.
pub struct Load(Vec<Writer>);

impl Load {
    /// `number` names the keys.
    pub fn start(cluster: &Cluster, number: usize) -> Self {
        let writer = |(n, server): (usize, &Server)| {
            let first_id = (n as u64 + 1) * 1_000_000_000;
            let key = key_of(n % SHARDS, number);
            Writer::start(beside(server.ip), server.address(), &key, first_id)
        };
        Load(cluster.servers.iter().enumerate().map(writer).collect())
    }

    /// What each of them has seen.
    pub fn end(self) -> Vec<Seen> {
        self.0.into_iter().map(Writer::end).collect()
    }
}

/// Runs one. `number` tells which shard it meets and names the keys.
pub fn run(cluster: &mut Cluster, fault: Fault, number: usize) -> Result<Episode, Failure> {
    let shard = number % cluster.victims;
    let (primary, replica) = cluster.roles(shard)?;
    let load = Load::start(cluster, number);
    let (inner, outer) = (load.0.get(primary), load.0.get(replica));
    let (Some(inner), Some(outer)) = (inner, outer) else { return Err("no writers".into()) };
    std::thread::sleep(WARM_UP);
    let epoch = cluster.epoch(replica)?;
    let marks = Marks::set(cluster.servers.iter().map(|server| server.log()))?;
    let begin = Instant::now();
    strike(cluster, fault, primary, replica)?;
    if fault != Fault::Flap {
        wait_for(outer)?;
    }
    if is_cut(fault) {
        while inner.inspect(|seen| seen.acks.last().is_some_and(|ack| ack.at.elapsed() < QUIET)) {
            std::thread::sleep(Duration::from_millis(50));
        }
    }
    let end = Instant::now();
    let moments = marks.read()?;
    relieve(cluster, fault, primary)?;
    cluster.wait_whole()?;
    let epochs = cluster.epoch(replica)?.saturating_sub(epoch);
    let seen = load.end();
    let mut episode = Episode {
        silence: silence(&seen, shard, begin, end, is_cut(fault).then_some(primary)),
        control: Duration::ZERO,
        moments,
        epochs,
        verdict: Verdict::default(),
        unknown: seen.iter().map(|seen| seen.unknown).sum(),
        errors: BTreeMap::new(),
    };
    for other in (0..SHARDS).filter(|other| *other != shard) {
        episode.control = episode.control.max(silence(&seen, other, begin, end, None));
    }
    for (kind, count) in seen.iter().flat_map(|seen| &seen.errors) {
        *episode.errors.entry(kind.clone()).or_default() += count;
    }
    episode.verdict = settle(cluster, number, seen)?;
    Ok(episode)
}

/// Compares the lists of all shards with what was acknowledged, and deletes them.
pub fn settle(cluster: &Cluster, number: usize, seen: Vec<Seen>) -> Result<Verdict, Failure> {
    let mut total = Verdict::default();
    let mut shards: Vec<Vec<Seen>> = (0..SHARDS).map(|_| Vec::new()).collect();
    for (n, seen) in seen.into_iter().enumerate() {
        if let Some(shard) = shards.get_mut(n % SHARDS) {
            shard.push(seen);
        }
    }
    for (shard, seen) in shards.iter().enumerate() {
        let (primary, _) = cluster.roles(shard)?;
        let Some(primary) = cluster.servers.get(primary) else { continue };
        let key = key_of(shard, number);
        let verdict = verify::judge(&verify::read_list(primary, &key)?, seen);
        total.acknowledged += verdict.acknowledged;
        total.lost += verdict.lost;
        total.lost_span = total.lost_span.max(verdict.lost_span);
        total.wrong += verdict.wrong;
        primary.run_command(&format!("DEL {key}"))?;
    }
    Ok(total)
}

/// The clients beside the primary are cut off with it.
fn is_cut(fault: Fault) -> bool {
    matches!(fault, Fault::Cut | Fault::Mute | Fault::Deaf)
}

fn strike(
    cluster: &mut Cluster,
    fault: Fault,
    primary: usize,
    replica: usize,
) -> Result<(), Failure> {
    let Some(server) = cluster.servers.get_mut(primary) else { return Ok(()) };
    let side = [server.ip, beside(server.ip)];
    match fault {
        Fault::Kill => {
            server.signal(Signal::KILL)?;
            server.reap(Duration::from_secs(10));
            Ok(())
        }
        Fault::Stop => server.signal(Signal::STOP),
        Fault::Terminate => server.signal(Signal::TERM),
        Fault::Cut => network::cut(&side, Way::Both),
        Fault::Mute => network::cut(&side, Way::Out),
        Fault::Deaf => network::cut(&side, Way::In),
        Fault::Flap => {
            for _ in 0..FLAPS {
                network::cut(&side, Way::Both)?;
                std::thread::sleep(FLAP);
                network::repair()?;
                std::thread::sleep(FLAP);
            }
            Ok(())
        }
        Fault::HandOver => cluster
            .servers
            .get(replica)
            .map_or(Ok(()), |successor| successor.run_command("CLUSTER FAILOVER")),
    }
}

fn relieve(cluster: &mut Cluster, fault: Fault, primary: usize) -> Result<(), Failure> {
    let Some(server) = cluster.servers.get_mut(primary) else { return Ok(()) };
    match fault {
        Fault::Stop => server.signal(Signal::CONT),
        Fault::Cut | Fault::Mute | Fault::Deaf | Fault::Flap => network::repair(),
        Fault::Kill => cluster.start(primary),
        Fault::Terminate => {
            server.reap(Duration::from_secs(15));
            cluster.start(primary)
        }
        Fault::HandOver => Ok(()),
    }
}

/// Until the former replica takes writes.
fn wait_for(successor: &Writer) -> Result<(), Failure> {
    let began = Instant::now();
    while successor.inspect(|seen| seen.acks.len()) < ENOUGH {
        if began.elapsed() > TAKE_OVER {
            return Err(format!("the replica did not take over in {TAKE_OVER:?}").into());
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(())
}

/// The longest time between `begin` and `end` in which no write to the shard was acknowledged to
/// those outside. `cut`: the server whose writer is inside from `begin` on.
pub fn silence(
    seen: &[Seen],
    shard: usize,
    begin: Instant,
    end: Instant,
    cut: Option<usize>,
) -> Duration {
    let mut times = vec![begin, end];
    for (n, seen) in seen.iter().enumerate().filter(|(n, _)| n % SHARDS == shard) {
        let heard = |at: &Instant| *at > begin && *at < end && cut != Some(n);
        times.extend(seen.acks.iter().map(|ack| ack.at).filter(heard));
    }
    times.sort();
    let gaps = times.windows(2).map(|pair| match pair {
        [before, after] => after.duration_since(*before),
        _ => Duration::ZERO,
    });
    gaps.max().unwrap_or_default()
}
