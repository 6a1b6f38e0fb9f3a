//! The cluster behind the gateway: who serves what, and the changes and failures of that.
//!
//! Replication loses nothing, and a node that runs knows its role at once, as a lease ensures. The
//! gateway learns of it late, and by each link at another time.

use holdfast_wire::gateway::{End, Peer, View};
use holdfast_wire::id::NodeId;
use holdfast_wire::slot::SLOTS;

use super::Context;
use super::workload::{GROUPS, KEYS_PER_GROUP, Key};

const SHARDS: usize = 3;
/// The nodes `2 * shard` and `2 * shard + 1` form a shard.
pub(super) const NODES: usize = 2 * SHARDS;

/// After its start, a node is promoted only when the gateway has had the time to find it.
const START_MS: u64 = 700;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Health {
    #[default]
    Up,
    Frozen,
    Crashed,
    /// It ends its streams and links, and then exits.
    Exiting,
}

#[derive(Default)]
pub(super) struct Node {
    pub(super) health: Health,
    /// When it is up again, or when it last was.
    up_ms: u64,
    /// When it is replaced, if it is a primary and not up by then.
    failover_ms: u64,
    /// Until then it refuses requests at random, with an unchanged view.
    pub(super) refuses_until_ms: u64,
    /// Until then it refuses PUBLISH, because the first slot has left it.
    pub(super) publishes_from_ms: u64,
    /// Each time that it has ended all its command streams.
    pub(super) dismissals: Vec<End>,
    /// Its epoch when it last gained slots.
    pub(super) gained_epoch: u64,
    /// Since its start.
    pub(super) has_published: bool,
}

impl Node {
    /// An exiting node waits for its links.
    pub(super) fn delay_exit(&mut self, now_ms: u64) {
        self.up_ms = self.up_ms.max(now_ms + 200);
    }
}

struct Shard {
    primary: usize,
    epoch: u64,
    serves_from_ms: u64,
}

/// A group that moves key by key.
struct Migration {
    group: usize,
    target: usize,
    /// The keys with a lower number have moved.
    moved: usize,
    next_ms: u64,
}

#[derive(Default, Clone, Copy)]
pub(super) struct Entry {
    /// The number of writes, for WATCH.
    pub(super) version: u64,
    pub(super) elements: u64,
}

pub(super) struct Cluster {
    pub(super) nodes: [Node; NODES],
    shards: [Shard; SHARDS],
    owners: [usize; GROUPS],
    migration: Option<Migration>,
    is_sharded: bool,
    pub(super) is_durable: bool,
    pub(super) entries: [[Entry; KEYS_PER_GROUP]; GROUPS],
}

impl Cluster {
    pub(super) fn new(is_sharded: bool, is_durable: bool) -> Self {
        let shard = |shard| Shard { primary: 2 * shard, epoch: shard as u64, serves_from_ms: 0 };
        Self {
            nodes: Default::default(),
            shards: std::array::from_fn(shard),
            owners: std::array::from_fn(|group| if is_sharded { group % SHARDS } else { 0 }),
            migration: None,
            is_sharded,
            is_durable,
            entries: Default::default(),
        }
    }

    pub(super) fn owner(&self, group: usize) -> usize {
        self.owners[group]
    }

    pub(super) fn is_quiet(&self, now_ms: u64) -> bool {
        let is_quiet = |node: &Node| node.health == Health::Up && node.refuses_until_ms < now_ms;
        self.nodes.iter().all(is_quiet) && self.migration.is_none()
    }

    fn is_serving(&self, node: usize, now_ms: u64) -> bool {
        let shard = &self.shards[node / 2];
        shard.primary == node && shard.serves_from_ms <= now_ms
    }

    pub(super) fn groups_of(&self, node: usize, now_ms: u64) -> impl Iterator<Item = usize> {
        let is_serving = self.is_serving(node, now_ms);
        (0..GROUPS).filter(move |group| is_serving && self.owners[*group] == node / 2)
    }

    /// Changes whenever the node's view does.
    pub(super) fn view_version(&self, node: usize, now_ms: u64) -> (u64, usize, [bool; 2]) {
        let groups = self.groups_of(node, now_ms).map(|group| 1 << group).sum();
        (self.shards[node / 2].epoch, groups, [self.is_sharded, self.nodes[node].has_published])
    }

    pub(super) fn view(&self, node: usize, now_ms: u64) -> View {
        let size = SLOTS / GROUPS as u16;
        let range = |group| (group as u16 * size, group as u16 * size + size - 1);
        View {
            node_id: id_of(node).to_string(),
            config_epoch: self.shards[node / 2].epoch,
            slots: self.groups_of(node, now_ms).map(range).collect(),
            is_sharded: self.is_sharded,
            is_durable: self.is_durable,
            has_published: self.nodes[node].has_published,
            pipelined_bytes_max: node.is_multiple_of(3).then_some(20_000),
        }
    }

    /// How a node ends the stream instead of running a request with these keys, if it does.
    pub(super) fn refusal(
        &self,
        (node, now_ms): (usize, u64),
        keys: &[Key],
        is_asking: bool,
    ) -> Option<End> {
        let group = keys.first()?.group;
        let is_across = self.is_sharded && keys.iter().any(|key| key.group != group);
        if is_across || !self.is_serving(node, now_ms) {
            return Some(End::Retry);
        }
        let is_owner = self.owners[group] == node / 2;
        let Some(migration) = self.migration.as_ref().filter(|one| one.group == group) else {
            return (!is_owner).then_some(End::Retry);
        };
        let moved = keys.iter().filter(|key| key.number < migration.moved).count();
        match (is_owner, moved == keys.len()) {
            (true, _) if moved == 0 => None,
            (true, true) => Some(End::Ask(id_of(self.shards[migration.target].primary))),
            (false, true) if is_asking && migration.target == node / 2 => None,
            _ => Some(End::Retry),
        }
    }

    fn raise_epoch(&mut self, shard: usize) {
        self.shards[shard].epoch = self.shards.iter().map(|one| one.epoch).max().unwrap_or(0) + 1;
        self.nodes[self.shards[shard].primary].gained_epoch = self.shards[shard].epoch;
    }

    fn promote(&mut self, node: usize, serves_from_ms: u64, end: End) {
        self.nodes[node ^ 1].dismissals.push(end);
        (self.shards[node / 2].primary, self.shards[node / 2].serves_from_ms) =
            (node, serves_from_ms);
        self.raise_epoch(node / 2);
    }

    fn is_ready(&self, node: usize, now_ms: u64) -> bool {
        let Node { health, up_ms, .. } = self.nodes[node];
        health == Health::Up && (up_ms == 0 || now_ms > up_ms + START_MS)
    }

    /// Whether both primaries can take part in a move of the group.
    fn can_move(&self, group: usize, target: usize, now_ms: u64) -> bool {
        let is_ready = |shard: usize| self.is_ready(self.shards[shard].primary, now_ms);
        self.owners[group] != target && is_ready(self.owners[group]) && is_ready(target)
    }

    fn assign(&mut self, group: usize, target: usize, now_ms: u64) {
        if group == 0 {
            self.nodes[self.shards[self.owners[0]].primary].publishes_from_ms = now_ms + 3000;
        }
        (self.owners[group], self.migration) = (target, None);
        self.raise_epoch(target);
    }
}

pub(super) fn peers() -> Vec<Peer> {
    let mut all = vec![Peer::default(); NODES];
    all.iter_mut().enumerate().for_each(|(node, peer)| peer.node_id = id_of(node).to_string());
    all
}

fn id_of(node: usize) -> NodeId {
    NodeId([node as u8 + 1; 20])
}

/// Lets restarts, failovers and a migration go on, and another producer push to a list.
pub(super) fn step(cx: &mut Context) {
    let now_ms = cx.now_ms;
    for index in 0..NODES {
        let node = &mut cx.cluster.nodes[index];
        if node.up_ms <= now_ms {
            node.has_published &= matches!(node.health, Health::Up | Health::Frozen);
            node.health = Health::Up;
        } else if node.failover_ms <= now_ms
            && cx.cluster.shards[index / 2].primary == index
            && cx.cluster.is_ready(index ^ 1, now_ms)
        {
            cx.cluster.promote(index ^ 1, now_ms, End::Lost);
            cx.coverage.failovers += 1;
            cx.trace(format_args!("node {index} is replaced"));
        }
    }
    if let Some(&Migration { group, target, moved, next_ms }) = cx.cluster.migration.as_ref()
        && next_ms <= now_ms
        && cx.cluster.can_move(group, target, now_ms)
    {
        cx.trace(format_args!("group {group} had moved {moved} keys to shard {target}"));
        let next_ms = now_ms + cx.rng.between(1, 300);
        cx.cluster.migration = Some(Migration { group, target, moved: moved + 1, next_ms });
        if moved == KEYS_PER_GROUP {
            cx.cluster.assign(group, target, now_ms);
        }
    }
    if cx.is_settling || cx.rng.percent(15) {
        let entry = &mut cx.cluster.entries[cx.rng.index(GROUPS)][cx.rng.index(KEYS_PER_GROUP)];
        entry.elements = if cx.is_settling { u64::from(u32::MAX) } else { entry.elements.max(1) };
    }
}

/// Makes a change that clients must not notice.
pub(super) fn change(cx: &mut Context) {
    let (now_ms, group, shard) = (cx.now_ms, cx.rng.index(GROUPS), cx.rng.index(SHARDS));
    let (cluster, short_ms) = (&mut cx.cluster, cx.rng.between(0, 150));
    let primary = cluster.shards[shard].primary;
    let is_whole = cluster.is_ready(primary, now_ms) && cluster.is_ready(primary ^ 1, now_ms);
    let can_move = cluster.migration.is_none() && cluster.can_move(group, shard, now_ms);
    match cx.rng.index(8) {
        0..3 if is_whole => {
            cluster.promote(primary ^ 1, now_ms + short_ms / 3, End::Retry);
            cx.fault("switchover", primary);
        }
        3 if is_whole => {
            let node = &mut cluster.nodes[primary ^ 1];
            (node.health, node.up_ms) = (Health::Exiting, now_ms + 300 + short_ms);
            cx.fault("exit of a replica", primary ^ 1);
        }
        4 => {
            cluster.nodes[primary].refuses_until_ms = now_ms + 2 * short_ms;
            cx.fault("refusals", primary);
        }
        5.. if !cluster.is_sharded => {
            cluster.is_sharded = true;
            cluster.nodes.iter_mut().for_each(|node| node.dismissals.push(End::Retry));
            cx.fault("change to sharded mode", 0);
        }
        5 | 6 if can_move => {
            cluster.assign(group, shard, now_ms);
            cx.fault("atomic move", group * 10 + shard);
        }
        7 if can_move => {
            cluster.migration = Some(Migration { group, target: shard, moved: 0, next_ms: now_ms });
            cx.fault("move key by key", group * 10 + shard);
        }
        _ => {}
    }
}

/// Crashes or freezes a node for a while.
pub(super) fn fail(cx: &mut Context) {
    let index = cx.rng.index(NODES);
    if cx.cluster.nodes[index].health == Health::Up {
        let (down_ms, failover_ms) = (cx.rng.between(50, 4500), cx.rng.between(100, 3000));
        stop(cx, index, cx.now_ms + down_ms, cx.now_ms + failover_ms);
    }
}

pub(super) fn lose_shard(cx: &mut Context, shard: usize) {
    cx.fault("outage of a shard", shard);
    (2 * shard..2 * shard + 2).for_each(|index| stop(cx, index, u64::MAX, u64::MAX));
}

fn stop(cx: &mut Context, index: usize, up_ms: u64, failover_ms: u64) {
    let (health, kind) = [(Health::Crashed, "crash"), (Health::Frozen, "freeze")][cx.rng.index(2)];
    let node = &mut cx.cluster.nodes[index];
    (node.health, node.up_ms, node.failover_ms) = (health, up_ms, failover_ms);
    cx.fault(kind, index);
}
