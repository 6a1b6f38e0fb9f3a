//! Replaces every server of a cluster under load, one at a time, without losing data.
//!
//! New servers join, replicate the primaries and take over with CLUSTER FAILOVER. The old ones are
//! then stopped and forgotten. This turns a Redis or Valkey cluster into a Holdfast cluster, and
//! back. DEBUG DIGEST must be the same before and after, and every acknowledged write must be at
//! its position.

use std::rc::Rc;
use std::time::{Duration, Instant};

use holdfast_wire::slot::key_slot;
use rustix::process::Signal;

use crate::Failure;
use crate::client::text;
use crate::episodes::{self, Load};
use crate::nodes::{BORDERS, Cluster, Program, SHARDS, Server};
use crate::verify::Verdict;

/// Keys of each type that are there before the journey.
const KEYS: usize = 200;
/// After so long an order to take over is certainly over.
const FAILOVER: Duration = Duration::from_secs(6);
/// How long one step may take.
const STEP: Duration = Duration::from_secs(120);

/// What the journey showed.
#[derive(Debug)]
pub struct Arrival {
    /// All writes, of all shards.
    pub verdict: Verdict,
    /// The longest time without an acknowledged write, of each shard.
    pub silences: Vec<Duration>,
    /// Shards whose data is not what it was.
    pub changed: Vec<usize>,
}

/// Replaces all servers of a whole cluster by others.
pub fn travel(cluster: &mut Cluster, to: &Rc<Program>, number: usize) -> Result<Arrival, Failure> {
    fill(cluster)?;
    let before = digests(cluster)?;
    let old: Vec<usize> = (0..cluster.servers.len()).filter(|n| is_alive(cluster, *n)).collect();
    for _ in 0..2 * SHARDS {
        let n = cluster.add(to)?;
        server(cluster, *old.first().ok_or("no servers")?)?.meet(server(cluster, n)?)?;
    }
    // Who is known only to a server that leaves would stay unknown.
    wait("everybody knows everybody", || Ok(cluster.foreign_node().is_none()))?;
    let load = Load::start(cluster, number);
    let begin = Instant::now();
    for shard in 0..SHARDS {
        replace(cluster, shard, &old)?;
    }
    cluster.wait_whole()?;
    let end = Instant::now();
    std::thread::sleep(Duration::from_millis(500));
    let seen = load.end();
    let silences =
        (0..SHARDS).map(|shard| episodes::silence(&seen, shard, begin, end, None)).collect();
    let verdict = episodes::settle(cluster, number, seen)?;
    let after = digests(cluster)?;
    let changed = (0..SHARDS).filter(|shard| before.get(*shard) != after.get(*shard)).collect();
    Ok(Arrival { verdict, silences, changed })
}

fn server(cluster: &Cluster, n: usize) -> Result<&Server, Failure> {
    Ok(cluster.servers.get(n).ok_or("no such server")?)
}

fn is_alive(cluster: &Cluster, n: usize) -> bool {
    cluster.servers.get(n).is_some_and(Server::is_alive)
}

/// Asks until it is done; fails with `what` when a step's time is over.
pub fn wait(what: &str, mut done: impl FnMut() -> Result<bool, Failure>) -> Result<(), Failure> {
    let began = Instant::now();
    while !done()? {
        if began.elapsed() > STEP {
            return Err(format!("{what}: not within {STEP:?}").into());
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}

/// Two new servers take the place of a shard's old ones.
fn replace(cluster: &mut Cluster, shard: usize, old: &[usize]) -> Result<(), Failure> {
    let of_shard = |n: &usize| n % SHARDS == shard;
    let leaving: Vec<usize> = old.iter().copied().filter(of_shard).collect();
    let coming = (0..cluster.servers.len()).filter(|n| !old.contains(n) && is_alive(cluster, *n));
    let coming: Vec<usize> = coming.filter(of_shard).collect();
    let [successor, second] = coming.as_slice() else { return Err("two servers must come".into()) };
    let mut primary = None;
    for n in &leaving {
        if server(cluster, *n)?.role()?.0 == "master" {
            primary = Some(*n);
        }
    }
    let (successor, second) = (server(cluster, *successor)?, server(cluster, *second)?);
    successor.follow(server(cluster, primary.ok_or("the shard has no primary")?)?)?;
    wait("the heir is in sync", || Ok(successor.role()?.0 == "connected"))?;
    // An order is given up after five seconds; who gave it looks and says it again.
    let mut asked: Option<Instant> = None;
    wait("the heir is the primary", || {
        if successor.role()?.0 == "master" {
            return Ok(true);
        }
        if asked.is_none_or(|at| at.elapsed() > FAILOVER) {
            successor.run_command("CLUSTER FAILOVER")?;
            asked = Some(Instant::now());
        }
        Ok(false)
    })?;
    second.follow(successor)?;
    wait("the second one is in sync", || Ok(second.role()?.0 == "connected"))?;
    for n in leaving {
        let id = text(&server(cluster, n)?.ask("CLUSTER MYID")?);
        wait("an old primary steps down", || Ok(server(cluster, n)?.role()?.0 != "master"))?;
        if let Some(server) = cluster.servers.get_mut(n) {
            server.signal(Signal::TERM)?;
            server.reap(Duration::from_secs(20));
        }
        for other in cluster.servers.iter().filter(|server| server.is_alive()) {
            other.run_command(&format!("CLUSTER FORGET {id}"))?;
        }
    }
    Ok(())
}

/// Keys of all types; what is there already is written again.
fn fill(cluster: &Cluster) -> Result<(), Failure> {
    for shard in 0..SHARDS {
        let primary = server(cluster, cluster.roles(shard)?.0)?;
        let border = |at: usize| BORDERS.get(at).copied().unwrap_or(0);
        let slots = border(shard)..border(shard + 1);
        for n in 0..KEYS * SHARDS {
            let tag = format!("{{data:{n}}}");
            if !slots.contains(&key_slot(tag.as_bytes()).0) {
                continue;
            }
            primary.run_command(&format!("DEL {tag}l {tag}x"))?;
            for args in [
                format!("SET {tag}s value:{n}"),
                format!("SET {tag}e value:{n} EX 100000"),
                format!("RPUSH {tag}l a b {n}"),
                format!("HSET {tag}h field {n} other 1.5"),
                format!("SADD {tag}t one two member:{n}"),
                format!("SADD {tag}i 1 2 {n}"),
                format!("ZADD {tag}z 1 one 2.5 two {n} three"),
                format!("XADD {tag}x 1-{n} field value"),
                format!("PFADD {tag}p a b {n}"),
            ] {
                primary.run_command(&args)?;
            }
        }
    }
    Ok(())
}

fn digests(cluster: &Cluster) -> Result<Vec<String>, Failure> {
    let digest = |shard| {
        let primary = server(cluster, cluster.roles(shard)?.0)?;
        Ok(text(&primary.ask("DEBUG DIGEST")?))
    };
    (0..SHARDS).map(digest).collect()
}
