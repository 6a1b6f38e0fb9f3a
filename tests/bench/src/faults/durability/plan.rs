//! What happens in an episode. It follows from the seed, and is the same for every subject.

use std::time::Duration;

use clap::ValueEnum;
use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;

use super::Args;
use crate::nodes::SHARDS;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Kind {
    /// No fault. Every subject must be linearizable.
    None,
    /// SIGKILL, and later a restart.
    Kill,
    /// SIGSTOP, and later SIGCONT.
    Stop,
    /// A node and its clients are partitioned from the rest.
    Partition,
    /// Only their outgoing packets are dropped.
    DropOutgoing,
    /// Only their incoming packets are dropped.
    DropIncoming,
    /// A node is killed, and replaced by an empty one with a new ID.
    LostVolume,
    /// All nodes of a shard are killed, and restart one by one.
    ShardRestart,
    /// A replica is partitioned. Then its primary dies and the replica returns.
    CutThenKill,
    /// The same with a stopped replica.
    StopThenKill,
    /// A gateway is killed, and later restarts.
    KillGateway,
    /// A gateway gets SIGSTOP, and later SIGCONT.
    StopGateway,
    /// A node is killed and restarts while a gateway is stopped, which resumes with old routes.
    StopGatewayAndKill,
}

impl Kind {
    pub fn hits_every_copy(self) -> bool {
        matches!(self, Kind::ShardRestart | Kind::CutThenKill | Kind::StopThenKill)
    }

    pub fn needs_gateway(self) -> bool {
        matches!(self, Kind::KillGateway | Kind::StopGateway | Kind::StopGatewayAndKill)
    }
}

#[derive(Debug)]
pub struct Plan {
    pub seed: u64,
    pub kind: Kind,
    /// The shard that the fault hits.
    pub shard: usize,
    /// The node that it hits: 0 is the primary. In a shard restart, the first to return.
    pub member: usize,
    /// The gateway that it hits.
    pub gateway: usize,
    /// Whether the fault lasts until a failover, before `hold` begins.
    pub awaits_failover: bool,
    /// How long the fault lasts.
    pub hold: Duration,
    pub migration: Option<Migration>,
}

#[derive(Debug, Clone, Copy)]
pub struct Migration {
    pub source: usize,
    pub target: usize,
    /// Whether `at_percent` counts from the start of the handoff, or of the whole migration.
    pub in_handoff: bool,
    /// When the fault begins. In an undisturbed migration, the target serves the slots at 100.
    pub at_percent: u32,
}

impl Plan {
    pub fn new(seed: u64, args: &Args) -> Self {
        let mut random = Pcg64Mcg::seed_from_u64(seed);
        let mut below = |bound: usize| random.next_u32() as usize % bound;
        let mut all = Kind::value_variants()[1..].to_vec();
        all.retain(|kind| args.gateways > 0 || !kind.needs_gateway());
        let kinds = if args.kind.is_empty() { &all } else { &args.kind };
        let kind = kinds[seed as usize % kinds.len()];
        let shard = below(SHARDS);
        let hits_replica = below(3) == 0 || matches!(kind, Kind::CutThenKill | Kind::StopThenKill);
        let member = if hits_replica { 1 + below(args.replicas.into()) } else { 0 };
        let awaits_failover = member == 0
            && match kind {
                Kind::None | Kind::ShardRestart | Kind::KillGateway | Kind::StopGateway => false,
                Kind::LostVolume => true,
                _ => below(4) > 0,
            };
        // A silent replica leaves the in-sync set after 1 s. Faults end on both sides of that.
        let hold_ms = if hits_replica { 500 + below(2000) } else { below(1000) };
        let other = (shard + 1 + below(SHARDS - 1)) % SHARDS;
        let (source, target) = if below(2) == 0 { (shard, other) } else { (other, shard) };
        let migration =
            Migration { source, target, at_percent: below(150) as u32, in_handoff: below(3) > 0 };
        let migration = ((below(100) as u64) < args.migrating_percent).then_some(migration);
        // The nodes drop the link of a gateway after 10 s. A stop ends on both sides of that too.
        let hold_ms = if kind == Kind::StopGateway { below(13_000) } else { hold_ms };
        let hold = Duration::from_millis(hold_ms as u64);
        let gateway = below(args.gateways.max(1).into());
        Plan { seed, kind, shard, member, gateway, awaits_failover, hold, migration }
    }
}
