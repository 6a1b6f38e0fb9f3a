//! Keeps a thread that reads each primary's stream into the archive.
//!
//! When a stream ends, every node of its shard is asked directly for a while. A successor that is
//! shutting down too waits only briefly, and the topology takes longer while pods disappear.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::thread::{Scope, sleep};
use std::time::{Duration, Instant};

use super::Agent;
use crate::archive::Archive;
use crate::archive::follow::Follower;
use crate::error::lock;
use crate::net::topology::Shard;

const PROBE_INTERVAL: Duration = Duration::from_millis(200);
/// As long as a node expects the agent.
const PROBE_DURATION: Duration = Duration::from_secs(10);

pub(super) struct Followers<'a> {
    agent: &'a Agent,
    archive: &'a Archive,
    /// By the address of each node that has a thread.
    nodes: Mutex<BTreeMap<String, Watched>>,
}

#[derive(Default)]
struct Watched {
    /// Its shard in the topology, until the thread tries to follow it.
    listed: Option<Shard>,
    /// The stream that is being read.
    stream: Option<String>,
    /// Its replicas when it was last seen as a primary.
    replicas: Vec<String>,
    /// Until when it is asked whether it is a primary.
    until: Option<Instant>,
}

impl<'a> Followers<'a> {
    pub(super) fn new(agent: &'a Agent, archive: &'a Archive) -> Self {
        Self { agent, archive, nodes: Mutex::default() }
    }

    pub(super) fn stream_of(&self, shard: &Shard) -> Option<String> {
        lock(&self.nodes).get(&shard.primary)?.stream.clone()
    }

    /// Follows a shard of the topology, unless that is being done.
    pub(super) fn ensure<'s>(&'s self, scope: &'s Scope<'s, '_>, shard: &Shard) {
        self.update(scope, &shard.primary, |node| {
            node.replicas.clone_from(&shard.replicas);
            node.listed = node.stream.is_none().then(|| shard.clone());
        });
    }

    /// Also starts the node's thread, if it has none.
    fn update<'s>(
        &'s self,
        scope: &'s Scope<'s, '_>,
        address: &str,
        change: impl FnOnce(&mut Watched),
    ) {
        change(lock(&self.nodes).entry(address.to_owned()).or_insert_with(|| {
            let address = address.to_owned();
            scope.spawn(move || self.watch(scope, &address));
            Watched::default()
        }));
    }

    fn with<T>(&self, address: &str, change: impl FnOnce(&mut Watched) -> T) -> T {
        change(lock(&self.nodes).entry(address.to_owned()).or_default())
    }

    fn watch<'s>(&'s self, scope: &'s Scope<'s, '_>, address: &str) {
        loop {
            if let Some(follower) = self.connect(address) {
                self.follow(address, follower);
                let until = Some(Instant::now() + PROBE_DURATION);
                let replicas = self.with(address, |node| node.replicas.clone());
                for member in replicas.iter().map(String::as_str).chain([address]) {
                    self.update(scope, member, |node| node.until = until);
                }
            }
            let mut nodes = lock(&self.nodes);
            if nodes.get(address).and_then(|node| node.until) < Some(Instant::now()) {
                nodes.remove(address);
                return;
            }
            drop(nodes);
            sleep(PROBE_INTERVAL);
        }
    }

    /// Only the topology can start a chain: a node may have been replaced without knowing it.
    fn connect(&self, address: &str) -> Option<Follower> {
        let Self { agent, archive, .. } = *self;
        let Some(shard) = self.with(address, |node| node.listed.take()) else {
            return self.probe(address);
        };
        // A view from the middle of a failover lacks the slots by which the chain is found.
        let probed = shard.slots.is_empty().then(|| self.probe(address)).flatten();
        let start = || agent.note("stream", Follower::connect(&agent.nodes, &shard, archive, true));
        probed.or_else(start)
    }

    /// Continues the chain of the slots that the node itself reports.
    fn probe(&self, address: &str) -> Option<Follower> {
        let Self { agent, archive, .. } = *self;
        // An agent that was replaced leaves the nodes alone.
        let (mut node, _) = archive.is_owner().then(|| agent.nodes.connect(address))?.ok()?;
        // In standalone mode, a replica relays this request to its primary.
        let is_own = |shard: &Shard| shard.primary == address && !shard.slots.is_empty();
        let shard = node.shards("HOLDFAST").ok()?.into_iter().find(is_own)?;
        self.with(address, |node| node.replicas.clone_from(&shard.replicas));
        let follower = Follower::connect(&agent.nodes, &shard, archive, false).ok()?;
        agent.note("stream", Ok(follower))
    }

    /// Reads the stream until it ends.
    fn follow(&self, address: &str, follower: Follower) {
        self.with(address, |node| {
            (node.stream, node.listed) = (Some(follower.stream.clone()), None);
        });
        self.agent.note("stream", follower.run(self.archive));
        self.with(address, |node| node.stream = None);
    }
}
