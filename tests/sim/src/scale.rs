//! Forms a cluster of any size, and measures its idle bus traffic and a failover.
//!
//! [`crate::world::World`] checks every host after each event, which is too slow for a thousand.
//! Here time advances in steps, and each frame, connection and disk write takes one of them.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::Range;

use holdfast_cluster::{
    ClusterCommand, CommandFacts, Config, Event, Lease, LinkId, Millis, Node, Ready,
    ReplicationFacts, SyncRecord, Token,
};
use holdfast_wire::id::BootId;
use holdfast_wire::slot::{SLOTS, Slot};
use holdfast_wire::voters::{self, ARBITERS, LARGE_SHARDS};

use crate::world::START_MS;

const STEP_MS: u64 = 20;
const FAILOVER_MS_MAX: u64 = 2000;
const IDLE_S: u64 = 15;
const FIRST_IP: u32 = 0x0a00_0001;

struct Host {
    node: Node,
    inbox: Vec<Event>,
    /// The other end of each link.
    links: HashMap<LinkId, (usize, LinkId)>,
    /// Frames that wait for the disk.
    held: Vec<holdfast_cluster::Send>,
    data: SyncRecord,
    wake_at: Millis,
    lease: Lease,
    /// Packets and bytes.
    sent: (usize, usize),
}

/// The primaries come first, then their replicas, then any arbiters.
struct Cluster {
    hosts: Vec<Host>,
    now: Millis,
    accepted: u64,
    /// The hosts below this number keep running, but nothing reaches or leaves them.
    isolated: usize,
}

fn ip(host: usize) -> IpAddr {
    Ipv4Addr::from(FIRST_IP + host as u32).into()
}

fn first_slot(shard: usize, shards: usize) -> u16 {
    (usize::from(SLOTS) * shard / shards) as u16
}

impl Host {
    fn new(number: usize, arbiter: bool) -> Result<Self, String> {
        let seed = std::array::from_fn(|at| (number >> (at % 2 * 8)) as u8 ^ at as u8);
        let config = Config { boot_id: BootId([1; 16]), arbiter, ..Config::default() };
        Ok(Self {
            node: Node::new(config, None, seed).map_err(|error| error.to_string())?,
            inbox: vec![Event::Booted { has_data_mark: false, keys: 0 }],
            links: HashMap::new(),
            held: Vec::new(),
            data: SyncRecord::default(),
            wake_at: Millis(0),
            lease: Lease::Off,
            sent: (0, 0),
        })
    }

    fn has_lease(&self, now: Millis) -> bool {
        self.lease != Lease::Off && self.lease.allows(now)
    }
}

impl Cluster {
    fn command(&mut self, host: usize, command: ClusterCommand) {
        let facts = CommandFacts::default();
        self.hosts[host].inbox.push(Event::Command { token: Token(0), command, facts });
    }

    fn deliver(&mut self, from: usize, to: usize, event: Event) {
        if from.min(to) >= self.isolated {
            self.hosts[to].inbox.push(event);
        }
    }

    fn send(&mut self, from: usize, send: &holdfast_cluster::Send) {
        let host = &mut self.hosts[from];
        host.sent = (host.sent.0 + 1, host.sent.1 + send.frame.len());
        if let Some(&(to, link)) = host.links.get(&send.link) {
            self.deliver(from, to, Event::Packet { link, frame: send.frame.to_vec() });
        }
    }

    fn carry_out(&mut self, from: usize, ready: Ready) -> Result<(), String> {
        let host = &mut self.hosts[from];
        (host.wake_at, host.lease) = (ready.wake_at, ready.lease.unwrap_or(host.lease));
        host.inbox.extend(ready.persist.map(|it| Event::Persisted { ticket: it.ticket }));
        if let Some(role) = ready.role {
            host.data.take_role(&role, false);
        }
        for connect in ready.connect {
            let IpAddr::V4(address) = connect.address.ip() else { continue };
            self.accepted += 1;
            let (to, link) =
                ((address.to_bits() - FIRST_IP) as usize, LinkId::inbound(self.accepted));
            self.hosts[from].links.insert(connect.link, (to, link));
            self.hosts[to].links.insert(link, (from, connect.link));
            self.deliver(from, to, Event::Accepted { link, peer_ip: ip(from), local_ip: ip(to) });
            self.deliver(to, from, Event::Connected { link: connect.link, local_ip: ip(from) });
        }
        for send in ready.send {
            if send.after.is_some() {
                self.hosts[from].held.push(send);
            } else {
                self.send(from, &send);
            }
        }
        for link in ready.close {
            if let Some((to, link)) = self.hosts[from].links.remove(&link) {
                self.deliver(from, to, Event::Closed { link, reset: true });
            }
        }
        ready.answers.into_iter().try_for_each(|answer| answer.result.map(drop))
    }

    fn step(&mut self) -> Result<(), String> {
        self.now = self.now.plus(STEP_MS);
        let inboxes: Vec<_> =
            self.hosts.iter_mut().map(|it| std::mem::take(&mut it.inbox)).collect();
        for (host, mut inbox) in inboxes.into_iter().enumerate() {
            std::mem::take(&mut self.hosts[host].held).iter().for_each(|it| self.send(host, it));
            if inbox.is_empty() && self.hosts[host].wake_at <= self.now {
                inbox.push(Event::Tick);
            }
            let mut events = inbox.into_iter().peekable();
            while let Some(event) = events.next() {
                let node = &mut self.hosts[host].node;
                let more = crate::world::batch_after(node, &event, &mut events);
                let ready = node.handle_batch(self.now, event, more);
                self.carry_out(host, ready)?;
            }
        }
        Ok(())
    }

    /// Runs until a condition holds, and returns the milliseconds.
    fn until(&mut self, what: &str, mut holds: impl FnMut(&Self) -> bool) -> Result<u64, String> {
        let began = self.now;
        while !holds(self) {
            if self.now.since(began) > 30_000 {
                return Err(format!("timed out waiting for {what}"));
            }
            self.step()?;
        }
        Ok(self.now.since(began))
    }

    fn form(&mut self, shards: usize) -> Result<(), String> {
        let (count, Config { ports, bus_port, .. }) = (self.hosts.len(), Config::default());
        (0..count)
            .for_each(|host| self.command(host, ClusterCommand::SetConfigEpoch(host as u64 + 1)));
        for host in 1..count {
            self.command(0, ClusterCommand::Meet { ip: ip(host), port: ports.plain, bus_port });
            // Pods start over some seconds.
            if host % 10 == 0 {
                self.step()?;
            }
        }
        self.until("all links", |it| {
            it.hosts.iter().all(|one| one.links.len() >= 2 * (count - 1))
        })?;
        (0..10).try_for_each(|_| self.step())?;
        for shard in 0..shards {
            let first = |shard| first_slot(shard, shards);
            self.command(
                shard,
                ClusterCommand::AddSlots((first(shard)..first(shard + 1)).map(Slot).collect()),
            );
            self.command(shards + shard, ClusterCommand::Replicate(self.hosts[shard].node.id()));
            if shard % 100 == 99 {
                self.step()?;
            }
        }
        self.until("the slots", |it| it.hosts.iter().all(|one| one.node.routing().ok))?;
        let arbiters = voters::arbiters(self.hosts[2 * shards..].iter().map(|it| it.node.id()));
        self.command(0, ClusterCommand::Voters(arbiters));
        self.until("the voters", |it| {
            it.hosts.iter().all(|one| one.node.voters().oldest().arbiters == arbiters)
        })?;
        self.until("the leases", |it| it.hosts[..shards].iter().all(|one| one.has_lease(it.now)))
            .map(drop)
    }

    /// Counts the traffic of some seconds, in which no primary may be without a lease.
    fn idle(&mut self, shards: usize) -> Result<(), String> {
        self.hosts.iter_mut().for_each(|host| host.sent = (0, 0));
        (0..IDLE_S * 1000 / STEP_MS).try_for_each(|_| {
            self.step()?;
            let without = self.hosts[..shards].iter().position(|host| !host.has_lease(self.now));
            without.map_or(Ok(()), |host| Err(format!("idle host {host} lost its lease")))
        })
    }

    fn traffic(&self, hosts: Range<usize>) -> String {
        let node_seconds = (hosts.len() * IDLE_S as usize) as f64;
        let add = |sum: (usize, usize), it: &Host| (sum.0 + it.sent.0, sum.1 + it.sent.1);
        let (packets, bytes) = self.hosts[hosts].iter().fold((0, 0), add);
        let [packets, bytes] = [packets, bytes].map(|sum| sum as f64 / node_seconds);
        format!("{packets:.0} packets and {:.1} kB a second", bytes / 1000.0)
    }

    /// Isolates more primaries, until their replicas have leases and all others route to them.
    fn fail_over(&mut self, shards: usize, count: usize) -> Result<u64, String> {
        let (failed, mut overlaps) = (self.isolated..self.isolated + count, false);
        self.isolated = failed.end;
        for host in &mut self.hosts[shards..][failed.clone()] {
            host.data.streamed(self.now);
            let facts = ReplicationFacts { copy: host.data.copy(), ..ReplicationFacts::default() };
            host.inbox.push(Event::Replication(facts));
        }
        let took_ms = self.until("the failover", |it| {
            let serves = |host: usize| it.hosts[host].has_lease(it.now);
            overlaps |= failed.clone().any(|shard| serves(shard) && serves(shards + shard));
            failed.clone().all(|shard| {
                let (slot, id) = (first_slot(shard, shards), it.hosts[shards + shard].node.id());
                let routes = |host: &Host| {
                    host.node.routing().owner(Slot(slot)).is_some_and(|one| one.id == id)
                };
                serves(shards + shard) && it.hosts[failed.end..].iter().all(routes)
            })
        })?;
        if overlaps { Err("two primaries had a lease at once".to_owned()) } else { Ok(took_ms) }
    }
}

/// Returns the figures of a cluster with one replica for each shard, and with arbiters where the
/// operator would add them.
///
/// # Errors
/// The cluster did not form, lost a lease while idle, or failed over too slowly.
pub fn measure(shards: u16) -> Result<String, String> {
    let arbiters = if shards >= LARGE_SHARDS { ARBITERS } else { 0 };
    let (shards, nodes) = (usize::from(shards), 2 * usize::from(shards));
    let hosts =
        (0..nodes + arbiters).map(|at| Host::new(at, at >= nodes)).collect::<Result<_, _>>()?;
    let mut cluster = Cluster { hosts, now: Millis(START_MS), accepted: 0, isolated: 0 };
    cluster.form(shards)?;
    let mut figures = vec![format!("formed in {} ms", cluster.now.since(Millis(START_MS)))];
    // The first period is still affected by the formation.
    (0..2).try_for_each(|_| cluster.idle(shards))?;
    figures.push(format!("a data node sends {}", cluster.traffic(0..nodes)));
    if arbiters > 0 {
        figures.push(format!("an arbiter sends {}", cluster.traffic(nodes..nodes + arbiters)));
    }
    let took_ms = cluster.fail_over(shards, 1)?;
    figures.push(format!("failover in {took_ms} ms"));
    // The new primary does not vote at once.
    (0..100).try_for_each(|_| cluster.step())?;
    let third_ms = cluster.fail_over(shards, shards / 3)?;
    let text = format!("{}, and of a third of the shards in {third_ms} ms", figures.join("; "));
    if took_ms <= FAILOVER_MS_MAX { Ok(text) } else { Err(text) }
}
