//! FAILOVER: outside cluster mode, a primary swaps roles with a replica without losing a write.
//!
//! ```text
//!   FAILOVER ─> writes pause ─> a replica has caught up ─> this node follows it: PSYNC FAILOVER
//!                   │                  ^                        │             │
//!                   │ timeout          │ timeout          +CONTINUE:     any other reply:
//!                   ├──────────────────┘ with FORCE       it is now      this node remains the
//!                   └─> aborted                           the primary    primary, writes resume
//! ```
//!
//! Writes are paused throughout, so two nodes never accept them at once.

use super::{PrimaryAddress, become_primary, feed, follow, link, wait};
use crate::base::error_reply::{IS_PRIMARY, ReplyKind};
use crate::engine::core::Core;
use crate::messages::reply::CommandError;

/// What FAILOVER asks for.
#[derive(Debug)]
pub(crate) struct FailoverRequest {
    /// Host and port of the replica to promote. By default, the first one that catches up.
    pub target: Option<(String, u16)>,
    /// How long the replica may take to catch up.
    pub timeout_ms: Option<i64>,
    /// After the timeout, promote the target even if it has not caught up.
    pub force: bool,
}

/// A failover under way.
#[derive(Debug)]
pub(crate) struct Failover {
    request: FailoverRequest,
    until_ms: Option<i64>,
    /// The target is being asked to take over.
    asks: bool,
}

/// Starts a failover, or returns the reason why it cannot start.
pub(crate) fn begin(core: &mut Core, request: FailoverRequest) -> Result<(), CommandError> {
    if core.replication.failover.is_some() {
        return Err(CommandError::new("ERR FAILOVER already in progress."));
    }
    if core.replication.is_replica() {
        return Err(CommandError::new("ERR FAILOVER is not valid when server is a replica."));
    }
    if core.replication.feed.is_empty() {
        return Err(CommandError::new("ERR FAILOVER requires connected replicas."));
    }
    if request.force && (request.timeout_ms.is_none() || request.target.is_none()) {
        return Err(CommandError::new(
            "ERR FAILOVER with force option requires both a timeout and target HOST and IP.",
        ));
    }
    if let Some(target) = &request.target {
        let found = core.replication.feed.asked().find(|replica| is_at(core, replica, target));
        match found.map(|replica| replica.stage) {
            Some(feed::Stage::Online) => {}
            Some(_) => {
                return Err(CommandError::new("ERR FAILOVER target replica is not online."));
            }
            None => {
                return Err(CommandError::new(
                    "ERR FAILOVER target HOST and PORT is not a replica.",
                ));
            }
        }
    }
    tracing::info!("FAILOVER requested: writes are paused until a replica has caught up.");
    let until_ms = request.timeout_ms.map(|timeout_ms| core.now_ms.saturating_add(timeout_ms));
    core.replication.failover = Some(Failover { request, until_ms, asks: false });
    core.pauses.set_failover(true);
    core.choose_expiry_rule();
    wait::ask_for_acks(core);
    Ok(())
}

/// FAILOVER ABORT.
pub(crate) fn abort(core: &mut Core) -> Result<(), CommandError> {
    if core.replication.failover.is_none() {
        return Err(CommandError::new("ERR No failover in progress."));
    }
    call_off(core, "Failover manually aborted");
    Ok(())
}

/// Returns the value of `master_failover_state` in INFO.
pub(crate) fn state_name(core: &Core) -> &'static str {
    match &core.replication.failover {
        None => "no-failover",
        Some(Failover { asks: false, .. }) => "waiting-for-sync",
        Some(Failover { asks: true, .. }) => "failover-in-progress",
    }
}

/// True while this node is asking the target to become the primary.
pub(crate) fn asks(core: &Core) -> bool {
    core.replication.failover.as_ref().is_some_and(|failover| failover.asks)
}

fn is_at(core: &Core, replica: &feed::Replica, (host, port): &(String, u16)) -> bool {
    replica.port == *port && feed::ip(core, replica.client) == *host
}

/// At the end of a turn: checks whether a replica has caught up or the timeout has expired.
pub(super) fn on_turn(core: &mut Core) {
    let Some(failover) = core.replication.failover.as_ref().filter(|f| !f.asks) else { return };
    let end = core.log.end();
    let target = failover.request.target.as_ref();
    let ready = core.replication.feed.online().find(|replica| {
        replica.acked >= end && target.is_none_or(|target| is_at(core, replica, target))
    });
    if let Some(replica) = ready {
        let address = (feed::ip(core, replica.client), replica.port);
        return switch_over(core, address);
    }
    if failover.until_ms.is_none_or(|until_ms| core.now_ms < until_ms) {
        return;
    }
    match target.filter(|_| failover.request.force).cloned() {
        Some(address) => {
            let (host, port) = &address;
            tracing::warn!("Failover to {host}:{port} time out exceeded, failing over.");
            switch_over(core, address);
        }
        None => call_off(core, "Replica never caught up before timeout"),
    }
}

fn switch_over(core: &mut Core, (host, port): (String, u16)) {
    tracing::info!("Failover target is {host}:{port}: asking it to take over.");
    if let Some(failover) = &mut core.replication.failover {
        failover.asks = true;
    }
    follow(core, PrimaryAddress { host, port, hostname: String::new() });
    // Clients are waiting, so connect now instead of at the next cron tick.
    link::cron(core);
}

/// The target is the primary now.
pub(super) fn done(core: &mut Core) {
    if core.replication.failover.take().is_some() {
        tracing::info!("Failover complete: this node is now a replica.");
        end_pause(core);
    }
}

/// Aborts the failover because the target refused to take over.
pub(super) fn rejected(core: &mut Core) {
    if asks(core) {
        call_off(core, "Failover target rejected psync request");
    }
}

fn call_off(core: &mut Core, why: &str) {
    tracing::warn!("Aborting failover: {why}.");
    if core.replication.failover.take().is_some_and(|failover| failover.asks) {
        become_primary(core);
    }
    end_pause(core);
}

fn end_pause(core: &mut Core) {
    core.pauses.set_failover(false);
    core.choose_expiry_rule();
}

/// True if the target has already taken over and only its reply was lost. Treating this error as a
/// rejection would leave two primaries.
pub(super) fn says_that_it_is_primary(line: &[u8]) -> bool {
    ReplyKind::of_encoded(line) == Some(ReplyKind::AlreadyPrimary)
}

/// Handles PSYNC FAILOVER from this node's primary. `id` must match this node's replication ID.
pub(crate) fn take_over(core: &mut Core, id: &[u8]) -> Result<(), CommandError> {
    if core.is_cluster() {
        return Err(CommandError::new("ERR PSYNC FAILOVER is not allowed in cluster mode."));
    }
    if !core.replication.is_replica() {
        return Err(CommandError::new(IS_PRIMARY));
    }
    if id != core.replication.stream_id().as_bytes() {
        return Err(CommandError::new("ERR PSYNC FAILOVER replid must match my replid."));
    }
    tracing::info!("Failover request received from the primary: taking over.");
    become_primary(core);
    Ok(())
}
