//! Starts AOF rewrites and handles their completion.
//!
//! A rewrite also creates the first base file after the AOF is enabled, or after a full sync has
//! replaced the data. Until that base is complete, a restart finds the previous files or none:
//!
//! ```text
//!   enabled ──> first base ──> complete ──full sync, file deleted──> first base ──> complete
//!   no guarantee yet           durable                               guarantee owed
//! ```
//!
//! While the guarantee is owed, a primary under `appendfsync always` makes writers wait. What it
//! acknowledged would be lost in a crash, however often the incremental file was synced. Refusing
//! would cause needless errors, because the base is usually written soon. If it cannot be written
//! (a full disk), writes are refused under every policy, and the rewrite is retried with backoff.
//!
//! Enabling the AOF does not block writes, because there was no guarantee before.
//! `aof_rewrite_in_progress` and `aof_last_bgrewrite_status` in INFO show when it starts to hold.

use std::path::PathBuf;

use holdfast_store::SnapshotFilter;

use super::snapshot::{self, Parts, Purpose};
use super::{Aof, close, is_inside_transaction, names};
use crate::base::durable;
use crate::config::{Config, Name};
use crate::disk::encoder::Target;
use crate::disk::{Fsync, ToDisk};
use crate::engine::core::Core;
use crate::engine::replication;

/// Delay before retrying a failed rewrite.
const RETRY_REWRITE_MS: i64 = 60_000;
/// The same for a first base, without which there is no AOF. Doubles after each failure.
const RETRY_FIRST_MS: i64 = 1000;

#[derive(Debug)]
pub(super) struct Rewrite {
    /// Identifies this attempt, because the disk thread may still answer a cancelled one.
    attempt: u64,
    pub(super) began_ms: i64,
    /// Writes the first base of a set, which is not valid until then.
    pub(super) is_first: bool,
    /// The AOF is enabled, so this is not a one-off file.
    pub(super) is_kept: bool,
}

/// True if the next turn should start immediately. Snapshots do not need this: their encoders'
/// replies and the sockets of slow replicas wake the event loop.
pub(crate) fn wants_turn(core: &Core) -> bool {
    // Fillers enter the log after the turn's effects were handed over, and replies wait for them.
    let has_more = core.log.holds_replies() && core.persistence.aof.given != core.log.end();
    (has_more && !super::boot::is_loading(core))
        || (may_rewrite(core) && !is_inside_transaction(core) && !core.persistence.is_rewriting())
}

pub(super) fn outgrown(aof: &Aof, config: &Config) -> bool {
    let percentage = config.size(Name::AutoAofRewritePercentage) as u64;
    let grown = aof.bytes.saturating_sub(aof.base_bytes);
    percentage > 0
        && aof.bytes >= config.size(Name::AutoAofRewriteMinSize) as u64
        && grown.saturating_mul(100) / aof.base_bytes.max(1) >= percentage
}

/// BGREWRITEAOF: schedules a rewrite for the end of this turn, or after the running BGSAVE.
pub(crate) fn want_rewrite(core: &mut Core) {
    core.persistence.aof.wanted = true;
    core.persistence.aof.retry_at_ms = 0;
}

/// True if a scheduled rewrite can start. One that only compacts the AOF waits for a running
/// BGSAVE. One that creates the AOF does not.
pub(super) fn may_rewrite(core: &Core) -> bool {
    let aof = &core.persistence.aof;
    let begins = core.config.yes(Name::Appendonly) && !aof.open;
    // A node that restarted without its data must not create an AOF: the next start would take the
    // empty file for the complete dataset.
    aof.wanted
        && !core.persistence.mark.is_bereft()
        && !core.memory.has_discarded
        && (begins || !core.persistence.save.is_running())
}

pub(super) fn start_rewrite(core: &mut Core) {
    if core.persistence.aof.rewrite.is_some() || is_inside_transaction(core) {
        return;
    }
    let names = names(&core.config);
    let aof = &mut core.persistence.aof;
    aof.wanted = false;
    aof.attempts += 1;
    let form = if names.plain_base { "aof" } else { "rdb" };
    let name = format!("rewriteaof-{}.{form}", aof.attempts);
    let temporary = durable::temporary_beside(&names.path(&name));
    let attempt = aof.attempts;
    core.persistence.aof.rewrite = Some(Rewrite {
        attempt,
        began_ms: core.now_ms,
        is_first: !aof.open,
        is_kept: core.config.yes(Name::Appendonly),
    });
    if core.persistence.aof.open {
        super::append_gap(core);
        core.to_disk.send(ToDisk::NextIncrement { attempt });
    } else {
        if let Err(error) = std::fs::create_dir_all(names.path("")) {
            return end(core, Err(error.to_string()));
        }
        core.persistence.aof.begins += 1;
        core.to_disk.send(ToDisk::Begin { attempt, names, offset: core.log.end() });
        core.to_disk.send(ToDisk::Fsync(core.persistence.aof.policy));
        core.persistence.set_open(core.log.end());
    }
    core.persistence.aof.scribe.begin(core.log.end());
    tracing::info!("Background append only file rewriting started");
    let purpose = Purpose::Rewrite { temporary: temporary.clone() };
    let aux = vec![("aof-base", "1".to_owned())];
    if let Err(error) = snapshot::begin(
        core,
        SnapshotFilter::All,
        purpose,
        Parts::ALL,
        Target::File(temporary),
        aux,
    ) {
        end(core, Err(error));
    }
}

/// Cancels the running rewrite.
pub(super) fn give_up(core: &mut Core) {
    snapshot::cancel_where(core, |purpose| matches!(purpose, Purpose::Rewrite { .. }));
    let rewrite = core.persistence.aof.rewrite.take();
    if rewrite.is_some_and(|rewrite| rewrite.is_first) {
        // The set is not valid without its base, which will now never be written.
        close(core);
    }
}

/// True while the AOF is enabled but its first base is incomplete: an exit would leave no AOF.
pub(crate) fn lacks_first_base(core: &Core) -> bool {
    let aof = &core.persistence.aof;
    let writing = aof.rewrite.as_ref().is_some_and(|rewrite| rewrite.is_first);
    let has_data = !core.persistence.mark.is_bereft();
    core.config.yes(Name::Appendonly) && has_data && (!aof.open || writing)
}

/// Returns the log offset up to which a restart from the AOF would restore everything. `None`
/// without an AOF, or while its first base is being written.
pub(crate) fn durable_offset(core: &Core) -> Option<u64> {
    let aof = &core.persistence.aof;
    (core.config.yes(Name::Appendonly) && !lacks_first_base(core)).then_some(aof.synced)
}

/// True while no AOF holds the data, although writers rely on one.
pub(crate) fn owes_file(core: &Core) -> bool {
    core.persistence.aof.is_promised && lacks_first_base(core)
}

/// True while `appendfsync always` applies but writes cannot be durable for lack of a base.
pub(crate) fn owes_base(core: &Core) -> bool {
    core.persistence.aof.policy == Fsync::Always && owes_file(core)
}

/// True if writers must wait for the first base. A replica's only writer is its primary, which is
/// told how much is durable ([`durable_offset`]).
pub(super) fn holds_writers(core: &Core) -> bool {
    owes_base(core) && core.persistence.aof.lost.is_none() && !core.replication.is_replica()
}

pub(crate) fn on_base(core: &mut Core, temporary: PathBuf, result: Result<u64, String>) {
    let Some(rewrite) = &core.persistence.aof.rewrite else { return };
    match result {
        Ok(_) => core.to_disk.send(ToDisk::AdoptBase { attempt: rewrite.attempt, temporary }),
        Err(error) => end(core, Err(error)),
    }
}

/// Handles the disk thread's result. The result of a cancelled attempt is ignored: applied to the
/// next attempt, it would make a set without a base count as valid.
pub(crate) fn on_rewrite_ended(core: &mut Core, attempt: u64, result: Result<(), String>) {
    if core.persistence.aof.rewrite.as_ref().is_some_and(|rewrite| rewrite.attempt == attempt) {
        end(core, result);
    }
}

fn end(core: &mut Core, result: Result<(), String>) {
    snapshot::cancel_where(core, |purpose| matches!(purpose, Purpose::Rewrite { .. }));
    let now_ms = core.now_ms;
    let is_desired = core.config.yes(Name::Appendonly);
    let aof = &mut core.persistence.aof;
    let Some(rewrite) = aof.rewrite.take() else { return };
    aof.last_rewrite_s = (now_ms - rewrite.began_ms) / 1000;
    aof.rewrite_error = result.clone().err();
    let is_whole = result.is_ok() || !rewrite.is_first;
    match result {
        Ok(()) => {
            aof.rewrites += 1;
            aof.failures = 0;
            aof.lost = None;
            aof.misses_changes = false;
            aof.is_promised = is_desired;
            tracing::info!("Background AOF rewrite finished successfully");
            replication::on_durable(core);
        }
        Err(error) => {
            tracing::error!("failed to rewrite the append only file: {error}");
            aof.retry_at_ms = now_ms + rest_ms(rewrite.is_first, aof.failures);
            aof.failures += u32::from(rewrite.is_first);
            if !is_whole && aof.is_promised {
                aof.lost =
                    Some(format!("the data is not persisted in any append only file: {error}"));
            }
        }
    }
    // A set without a base must be started again. A one-off set (AOF disabled) is now complete, and
    // later writes do not belong in it.
    if !is_whole || (!rewrite.is_kept && !is_desired) {
        close(core);
    }
}

fn rest_ms(is_first: bool, failures: u32) -> i64 {
    if !is_first {
        return RETRY_REWRITE_MS;
    }
    RETRY_FIRST_MS.saturating_mul(1 << failures.min(16)).min(RETRY_REWRITE_MS)
}

#[cfg(test)]
mod tests;
