//! A cluster with any number of replicas, and the steps that the operator would take on it.

use std::rc::Rc;
use std::time::{Duration, Instant};

use holdfast_testkit::field;
use holdfast_wire::resp::Value;
use holdfast_wire::slot::key_slot;

use super::gateways::{Gateway, control_password};
use super::{Args, Subject};
use crate::Failure;
use crate::client::text;
use crate::nodes::{Cluster, Program, SHARDS, Server};

/// How long a step of the recovery may take.
pub const RECOVERY: Duration = Duration::from_secs(40);

/// A deposed primary has learned of its successor after this long.
const LEARNED: Duration = Duration::from_secs(5);

pub struct Shards {
    pub gateways: Vec<Gateway>,
    pub cluster: Cluster,
    program: Rc<Program>,
    copies: usize,
    subject: Subject,
}

/// Repeats `attempt` until it succeeds. After `timeout` it returns the last error.
pub fn retry<T>(
    timeout: Duration,
    mut attempt: impl FnMut() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let began = Instant::now();
    loop {
        match attempt() {
            Ok(value) => return Ok(value),
            Err(error) if began.elapsed() > timeout => {
                return Err(format!("after {timeout:?}: {error}").into());
            }
            // The pause grows, so that short waits are timed precisely and long ones are cheap.
            Err(_) => std::thread::sleep((began.elapsed() / 8).min(Duration::from_millis(100))),
        }
    }
}

impl Shards {
    pub fn new(args: &Args, subject: Subject, subnet: u8) -> Result<Self, Failure> {
        let mut cluster = Cluster::empty()?;
        cluster.subnet = subnet;
        let copies = usize::from(args.replicas) + 1;
        let mut program = subject.program(args);
        if args.gateways > 0 {
            program.options.extend(control_password(&cluster)?);
        }
        Ok(Shards { gateways: Vec::new(), cluster, program: Rc::new(program), copies, subject })
    }

    pub fn form(&mut self, args: &Args) -> Result<(), Failure> {
        for _ in 0..SHARDS * self.copies {
            self.cluster.add(&self.program)?;
        }
        for number in 0..args.gateways {
            self.gateways.push(Gateway::new(&args.ours, &self.cluster, number)?);
        }
        self.cluster.join()
    }

    /// The nodes of a shard, in any role.
    pub fn members(&self, shard: usize) -> Vec<usize> {
        (0..self.copies).map(|copy| shard + copy * SHARDS).collect()
    }

    /// The only primary among `nodes`.
    pub fn primary_among(&self, nodes: &[usize]) -> Result<usize, Failure> {
        let is_primary =
            |n: &usize| self.cluster.servers[*n].role().is_ok_and(|role| role.0 == "master");
        match nodes.iter().copied().filter(is_primary).collect::<Vec<_>>()[..] {
            [primary] => Ok(primary),
            ref all => Err(format!("nodes {nodes:?} have {} primaries", all.len()).into()),
        }
    }

    pub fn primary(&self, shard: usize) -> Result<&Server, Failure> {
        Ok(&self.cluster.servers[self.primary_among(&self.members(shard))?])
    }

    /// Succeeds if all nodes are healthy, all copies are in sync, and no migration is running.
    pub fn check_settled(&self) -> Result<(), Failure> {
        if let Some(ip) = self.cluster.foreign_node() {
            return Err(format!("{ip} is down or does not see all nodes as healthy").into());
        }
        for server in &self.cluster.servers {
            server.wait_well(Duration::ZERO)?;
        }
        for shard in 0..SHARDS {
            let primary = self.primary(shard)?;
            let copies = if self.subject.mode().is_durable() {
                field(&text(&primary.ask("CLUSTER INFO")?), "holdfast_in_sync_copies")
            } else {
                (primary.role()?.1 + 1).to_string()
            };
            if copies != self.copies.to_string() {
                return Err(format!("{} has {copies:?} in-sync copies", primary.ip).into());
            }
            let jobs = text(&primary.ask("CLUSTER GETSLOTMIGRATIONS")?);
            let mut states = jobs.split(", state, ").skip(1).filter_map(|s| s.split(',').next());
            if let Some(state) = states.find(|s| !["success", "failed", "cancelled"].contains(s)) {
                return Err(format!("{} has a migration in state {state}", primary.ip).into());
            }
        }
        Ok(())
    }

    /// What each shard has recorded as its last possible loss of writes.
    pub fn loss_ids(&self) -> Result<Vec<String>, Failure> {
        let of = |shard| {
            Ok(field(&text(&self.primary(shard)?.ask("CLUSTER INFO")?), "holdfast_loss_id"))
        };
        (0..SHARDS).map(|shard| retry(RECOVERY, || of(shard))).collect()
    }

    /// The only shard that serves a list, and the list's elements.
    pub fn read(&self, key: &str) -> Result<(usize, Vec<String>), Failure> {
        let mut found = Vec::new();
        for shard in 0..SHARDS {
            let reply = self.primary(shard)?.ask(&format!("LRANGE {key} 0 -1"))?;
            found.extend(reply.as_array().map(|all| (shard, all.iter().map(text).collect())));
        }
        if found.len() != 1 {
            return Err(format!("{} shards serve {key}", found.len()).into());
        }
        Ok(found.remove(0))
    }

    /// The value of a counter whose key has a hash tag.
    pub fn count(&self, key: &str) -> Result<i64, Failure> {
        let (shard, _) = self.read(&format!("{key}:absent"))?;
        Ok(match self.primary(shard)?.ask(&format!("GET {key}"))? {
            Value::Null => 0,
            reply => text(&reply).parse()?,
        })
    }

    /// Succeeds if every gateway serves every key.
    pub fn check_gateways(&self, keys: &[String]) -> Result<(), Failure> {
        keys.iter()
            .try_for_each(|key| self.gateways.iter().try_for_each(|one| one.check_serves(key)))
    }

    /// Starts an atomic migration of the keys' slots. Returns when it was requested.
    pub fn migrate(&self, keys: &[String], from: usize, to: usize) -> Result<Instant, Failure> {
        retry(RECOVERY, || start_migration(keys, self.primary(from)?, self.primary(to)?))
    }

    /// Outside durable mode, the deposed source or target of a migration can stay a second primary,
    /// with no slots or with those of the keys (ADR 8). Returns whether one was made a replica.
    pub fn demote_second_primary(&self, shard: usize, keys: &[String]) -> Result<bool, Failure> {
        if self.subject != Subject::Async || retry(LEARNED, || self.primary(shard)).is_ok() {
            return Ok(false);
        }
        let slots = |n: usize| slots_as_primary(&self.cluster.servers[n]);
        let is_second = |n: &usize| slots(*n).is_some_and(|count| [0, keys.len()].contains(&count));
        let (seconds, others): (Vec<_>, _) = self.members(shard).into_iter().partition(is_second);
        let [second] = seconds[..] else { return Ok(false) };
        let primary = &self.cluster.servers[self.primary_among(&others)?];
        if slots(second) == Some(keys.len()) {
            retry(RECOVERY, || start_migration(keys, &self.cluster.servers[second], primary))?;
        }
        // This is refused until the slots have left.
        retry(RECOVERY, || self.cluster.servers[second].follow(primary))?;
        Ok(true)
    }

    /// Replaces the dead node `n` by an empty replica, once its shard has a primary.
    pub fn replace(&mut self, n: usize, old_id: &str) -> Result<(), Failure> {
        let primary = retry(RECOVERY, || self.primary_among(&self.members(n % SHARDS)))?;
        for server in self.cluster.servers.iter().filter(|server| server.is_alive()) {
            retry(RECOVERY, || match server.run_command(&format!("CLUSTER FORGET {old_id}")) {
                // FORGET spreads by gossip.
                Err(error) if error.to_string().contains("Unknown node") => Ok(()),
                result => result,
            })?;
        }
        self.cluster.servers[n].wipe()?;
        self.cluster.start(n)?;
        let servers = &self.cluster.servers;
        for other in servers.iter().filter(|other| other.ip != servers[n].ip) {
            servers[n].meet(other)?;
        }
        servers[n].follow(&servers[primary])
    }
}

fn start_migration(keys: &[String], source: &Server, target: &Server) -> Result<Instant, Failure> {
    let range = |key: &String| format!("{0} {0}", key_slot(key.as_bytes()).0);
    let ranges = keys.iter().map(range).collect::<Vec<_>>().join(" ");
    let (id, began) = (text(&target.ask("CLUSTER MYID")?), Instant::now());
    source.run_command(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE {ranges} NODE {id}"))?;
    Ok(began)
}

/// How many slots a node claims for itself. `None` for a replica.
fn slots_as_primary(server: &Server) -> Option<usize> {
    let nodes = text(&server.ask("CLUSTER NODES").ok()?);
    let count = |range: &str| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        Some(last.parse::<usize>().ok()? + 1 - first.parse::<usize>().ok()?)
    };
    nodes.lines().find(|line| line.contains("myself,master"))?.split(' ').skip(8).map(count).sum()
}
