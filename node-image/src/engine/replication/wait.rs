//! Tracks clients in WAIT and WAITAOF until their writes are replicated or durable.

use holdfast_wire::resp::ReplyBuf;

use super::members;
use crate::engine::clients::ClientId;
use crate::engine::core::Core;
use crate::engine::dispatch::context::Outcome;
use crate::engine::dispatch::write_lease;
use crate::engine::gateway::ending;
use crate::engine::persistence;
use crate::messages::reply::{AnswerToken, CommandError};

/// What a client waits for.
#[derive(Debug, Clone, Copy)]
pub(crate) enum WaitTarget {
    /// Enough replicas have received its writes (WAIT).
    Received {
        /// The required number of replicas.
        replicas: usize,
    },
    /// A replica that belongs to this shard has received them (HOLDFAST WAIT-REPLICA).
    Member,
    /// Its writes are in append-only files, and these are synced (WAITAOF).
    Durable {
        /// Whether this node's AOF must have them.
        local: bool,
        /// The number of replicas whose AOF must have them.
        replicas: usize,
    },
}

/// The progress towards a wait target.
#[derive(Debug)]
pub(crate) struct Reached {
    /// Nothing is left to wait for.
    pub is_enough: bool,
    replicas: usize,
    /// Whether the local AOF is synced. Only WAITAOF reports this.
    local: Option<bool>,
}

impl WaitTarget {
    /// Returns how far the writes up to `offset` have been replicated or synced.
    pub(crate) fn reached(self, core: &Core, offset: u64) -> Reached {
        let feed = &core.replication.feed;
        match self {
            WaitTarget::Received { replicas: wanted } => {
                let replicas = feed.count_acked(offset);
                Reached { is_enough: replicas >= wanted, replicas, local: None }
            }
            WaitTarget::Member => {
                let caught_up = feed.online().filter(|replica| replica.acked >= offset);
                let replicas = caught_up.filter_map(|one| members::node_of(core, one)).count();
                Reached { is_enough: replicas > 0, replicas, local: None }
            }
            WaitTarget::Durable { local: wanted_here, replicas: wanted } => {
                let replicas = feed.online().filter(|replica| replica.synced >= offset).count();
                let here = persistence::durable_offset(core).is_some_and(|synced| synced >= offset);
                let is_enough = replicas >= wanted && (here || !wanted_here);
                Reached { is_enough, replicas, local: Some(here) }
            }
        }
    }
}

impl Reached {
    /// True if the reply says that the writes are on a replica or on the local disk.
    pub(crate) fn speaks_of_writes(&self) -> bool {
        self.replicas > 0 || self.local == Some(true)
    }

    /// The reply of WAIT or WAITAOF.
    pub(crate) fn write(&self, reply: &mut ReplyBuf) {
        if let Some(local) = self.local {
            reply.array(2);
            reply.integer(i64::from(local));
        }
        reply.integer(self.replicas as i64);
    }
}

#[derive(Debug)]
struct Waiting {
    client: ClientId,
    token: AnswerToken,
    offset: u64,
    wanted: WaitTarget,
    deadline_ms: Option<i64>,
}

/// The clients that wait.
#[derive(Debug, Default)]
pub(crate) struct Waits {
    waiting: Vec<Waiting>,
    ask: bool,
}

impl Waits {
    /// Number of clients that wait.
    pub(crate) fn count(&self) -> usize {
        self.waiting.len()
    }

    /// Removes a disconnected client.
    pub(super) fn forget(&mut self, client: ClientId) {
        self.waiting.retain(|waiting| waiting.client != client);
    }

    /// True if the client is waiting here without a timeout.
    pub(crate) fn holds_for_ever(&self, client: ClientId) -> bool {
        let is_endless = |one: &Waiting| one.client == client && one.deadline_ms.is_none();
        self.waiting.iter().any(is_endless)
    }

    /// True when a client waits here.
    pub(crate) fn holds(&self, client: ClientId) -> bool {
        self.waiting.iter().any(|waiting| waiting.client == client)
    }

    /// True once after a client starts waiting, so that replicas are asked for their offsets.
    pub(super) fn ask_for_acks(&mut self) -> bool {
        std::mem::take(&mut self.ask)
    }
}

/// Makes a client wait for everything that is in the log now.
pub(crate) fn begin(
    core: &mut Core,
    client: ClientId,
    wanted: WaitTarget,
    deadline_ms: Option<i64>,
) -> Outcome {
    let (offset, token) = (core.log.end(), core.new_answer_token(client));
    let waits = &mut core.replication.waits;
    waits.ask = true;
    waits.waiting.push(Waiting { client, token, offset, wanted, deadline_ms });
    Outcome::Promised(token)
}

/// Ends a client's wait with an error, or as if it had timed out. Returns false if the client was
/// not waiting here.
pub(crate) fn unblock(core: &mut Core, client: ClientId, error: Option<&CommandError>) -> bool {
    let waits = &mut core.replication.waits.waiting;
    let Some(at) = waits.iter().position(|waiting| waiting.client == client) else { return false };
    let waiting = waits.remove(at);
    match error {
        Some(error) => core.answer(waiting.token, |reply| reply.error(error.as_str())),
        None => reply_to(core, &waiting, &waiting.wanted.reached(core, waiting.offset)),
    }
    true
}

fn reply_to(core: &mut Core, waiting: &Waiting, reached: &Reached) {
    core.answer(waiting.token, |reply| reached.write(reply));
    if reached.speaks_of_writes() {
        write_lease::speaks_of_writes(core, waiting.client);
    }
}

/// Replicas are asked for their offsets at the end of this turn.
pub(crate) fn ask_for_acks(core: &mut Core) {
    core.replication.waits.ask = true;
}

/// True when a replica of this primary has not acknowledged this offset.
pub(crate) fn has_lagging(core: &Core, offset: u64) -> bool {
    let feed = &core.replication.feed;
    !core.replication.is_replica() && feed.with_copy().any(|replica| replica.acked < offset)
}

/// Logs which replicas are lagging at shutdown.
pub(crate) fn log_lagging(core: &Core, offset: u64) {
    let feed = &core.replication.feed;
    for replica in feed.with_copy().filter(|replica| replica.acked < offset) {
        let name = super::feed::name(core, replica.client);
        let behind = offset - replica.acked;
        let lag_s = (core.now_ms - replica.acked_ms).max(0) / 1000;
        tracing::warn!(
            "Lagging replica {name} reported offset {behind} behind master, lag={lag_s}, \
             state=online."
        );
    }
    let (synced, all) = (feed.count_acked(offset), feed.with_copy().count());
    tracing::info!("{synced} of {all} replicas are in sync when shutting down.");
}

/// Called when a replica's acknowledged offset or the local durable offset advances.
pub(crate) fn on_progress(core: &mut Core) {
    settle(core, |_| false);
}

pub(super) fn cron(core: &mut Core) {
    let now_ms = core.now_ms;
    settle(core, |waiting| waiting.deadline_ms.is_some_and(|deadline| now_ms >= deadline));
}

/// The error for blocked clients when this node becomes a replica.
pub(super) const ROLE_CHANGED: CommandError = CommandError::new(
    "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)",
);

/// Fails all waits because this node is now a replica and will get no more acknowledgements.
pub(super) fn fail_all(core: &mut Core) {
    for waiting in std::mem::take(&mut core.replication.waits.waiting) {
        if core.is_stream(waiting.client) && write_lease::is_switchover(core) {
            // The successor has the writes, so the gateway can repeat the wait there.
            core.answer(waiting.token, |_| {});
            ending::retry(core, waiting.client, ending::DEMOTED);
        } else {
            core.answer(waiting.token, |reply| reply.error(ROLE_CHANGED.as_str()));
        }
    }
}

fn settle(core: &mut Core, is_over: impl Fn(&Waiting) -> bool) {
    if core.replication.waits.waiting.is_empty() {
        return;
    }
    for waiting in std::mem::take(&mut core.replication.waits.waiting) {
        let reached = waiting.wanted.reached(core, waiting.offset);
        if reached.is_enough || is_over(&waiting) {
            reply_to(core, &waiting, &reached);
        } else {
            core.replication.waits.waiting.push(waiting);
        }
    }
}
