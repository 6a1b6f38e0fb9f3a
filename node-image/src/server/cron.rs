//! Periodic tasks, run a few times a second: active expiry, lazy freeing, idle timeouts, published
//! counters and the timers of other modules. An idle node runs them once a second, and measures
//! its memory and slots less often.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::EventLoop;
use crate::base::latency_event::Event;
use crate::config::Name;
use crate::engine::acl::mounted;
use crate::engine::clients::memory::tidy_some;
use crate::engine::clients::output_limit::check_output_size;
use crate::engine::clients::{self, ClientId};
use crate::engine::core::Core;
use crate::engine::keyspace::{defrag, eviction};
use crate::engine::persistence::{self, snapshot};
use crate::engine::stats::command_stats::{Totals, full_name};
use crate::engine::stats::latency::Stopwatch;
use crate::engine::{config_reload, dispatch, migration, replication, runtime_catalog, standalone};
use crate::engine::{idle, search};
use crate::messages::shared::idle::MEASURE_EVERY_MS;
use crate::messages::shared::report::{CommandTotals, Report};
use crate::net::transport;

/// Steps of the expiry cycle between two clock checks.
const EXPIRE_STEPS: usize = 1000;
/// Steps of lazy freeing between two clock checks.
const RECLAIM_STEPS: usize = 200;
/// The minimum and maximum time per turn for lazy freeing.
const RECLAIM_MIN: Duration = Duration::from_micros(100);
const RECLAIM_MAX: Duration = Duration::from_millis(1);
/// Milliseconds between size measurements, regardless of `hz`.
const CHECK_MS: i64 = 100;
/// How long a client may take to authenticate.
const UNAUTHENTICATED_MS_MAX: i64 = 10_000;

impl EventLoop {
    /// When the next tick is due. That is at once if the clock was set back.
    pub(super) fn tick_due_ms(&self, core: &Core) -> i64 {
        let due_ms = if core.idle.is_idle() { self.next_second_ms } else { self.next_tick_ms };
        if due_ms > core.now_ms + 1000 { 0 } else { due_ms }
    }

    pub(super) fn tick(&mut self, core: &mut Core) {
        let hz = core.config.int(Name::Hz).clamp(1, 500);
        self.next_tick_ms = core.now_ms + 1000 / hz;
        let second_due_ms = self.next_second_ms.min(core.now_ms);
        let is_second = is_due(&mut self.next_second_ms, core.now_ms, 1000);
        idle::cron(core, is_second);
        if is_second && core.idle.is_idle() && core.config.yes(Name::HoldfastLogMarks) {
            // The busy shards' last second cannot be restored before this one's mark.
            self.next_second_ms -= self.next_second_ms.rem_euclid(1000);
        }
        if core.cron_paused {
            return;
        }
        core.choose_expiry_rule();
        if !core.idle.is_idle() {
            expire_keys(core, hz);
        }
        let measures =
            !core.idle.is_idle() || core.now_ms.abs_diff(self.measured_ms) >= MEASURE_EVERY_MS;
        if is_second {
            cut_silent_clients(core, second_due_ms);
            clients::peers::reject_silent(core, second_due_ms);
            standalone::dismiss_stranded(core);
            standalone::dismiss_misdirected(core);
            standalone::relayed::close_orphans(core);
            standalone::traffic::publish(core);
        }
        if is_second && measures {
            publish_report(core);
            self.to_accept = true;
        }
        core.tracking.sweep();
        core.bound_tracking_table();
        if is_due(&mut self.next_check_ms, core.now_ms, CHECK_MS) {
            publish(core);
            tidy_some(core, &mut self.next_tidied);
        }
        if measures {
            self.measured_ms = core.now_ms;
            eviction::cron(core);
            defrag::cron(core);
        }
        mounted::cron(core);
        config_reload::cron(core);
        runtime_catalog::advance(core);
        persistence::cron(core);
        replication::cron(core);
        if measures {
            migration::cron(core);
        }
        search::cron(core);
        core.end_unit();
        dispatch::unblock::retry_claimers(core);
        dispatch::unblock::serve_deferred(core);
    }
}

/// Whether a periodic task is due. If so, schedules its next run.
fn is_due(next_ms: &mut i64, now_ms: i64, interval_ms: i64) -> bool {
    let is_due = !(*next_ms - interval_ms..*next_ms).contains(&now_ms);
    if is_due {
        *next_ms = now_ms + interval_ms;
    }
    is_due
}

/// Removes expired keys, for at most a fraction of the time until the next tick.
fn expire_keys(core: &mut Core, hz: i64) {
    // Expiring a key may add its old value to a snapshot's buffer.
    if !core.expires_by_itself || snapshot::is_crowded(core) || core.durability.is_blocked() {
        return;
    }
    let effort = core.config.int(Name::ActiveExpireEffort);
    let share = Duration::from_micros(
        u64::try_from(1_000_000 / hz * (8 + 2 * effort) / 100).unwrap_or(10_000),
    );
    let began = Instant::now();
    let mut more = true;
    while more && began.elapsed() < share {
        more = core.store.expire_cycle(core.now_ms, EXPIRE_STEPS).more;
        search::follow(core);
    }
    let took = began.elapsed();
    core.shared.stats.expire_cycles_us.add(u64::try_from(took.as_micros()).unwrap_or(0));
    core.shared.stats.expire_cycles_cut.add(u64::from(more));
    core.latency.note(Event::ExpireCycle, core.now_ms, took);
    core.end_unit();
}

/// Does one slice of lazy freeing. A busy turn may spend proportionally more on it. An idle turn
/// spends little, because the next one follows immediately.
pub(super) fn give_back_memory(core: &mut Core, watch: &Stopwatch) {
    if !core.store.has_buried() {
        return;
    }
    let began = Instant::now();
    let share = (watch.elapsed() / 4).clamp(RECLAIM_MIN, RECLAIM_MAX);
    while core.store.reclaim(RECLAIM_STEPS) && began.elapsed() < share {}
    core.latency.note(Event::LazyFree, core.now_ms, began.elapsed());
}

/// Silence counts until this check was due. Since then it is the node that has not listened.
fn cut_silent_clients(core: &mut Core, due_ms: i64) {
    let timeout_ms = core.config.int(Name::Timeout) * 1000;
    let silent = |c: &clients::Client| {
        // Only a gateway knows whether its client is idle, or has authenticated on another node.
        let normal = c.kind == clients::ClientKind::Normal && !c.is_stream();
        let idle = timeout_ms > 0
            && !c.is_peer()
            && !c.is_waiting()
            && !core.monitors.contains(&c.id)
            && c.subscriptions.is_empty()
            && due_ms - c.active_ms > timeout_ms;
        // An unfinished TLS handshake counts as unauthenticated, even if no password is required.
        let opening = c.socket.as_ref().is_some_and(transport::Socket::is_opening);
        let unauthenticated = (opening || !dispatch::is_admitted(core, c))
            && due_ms - c.stranger_since_ms > UNAUTHENTICATED_MS_MAX;
        normal && (idle || unauthenticated)
    };
    let gone: Vec<ClientId> = core.clients.iter().filter(|c| silent(c)).map(|c| c.id).collect();
    for id in gone {
        core.close(id);
    }
    let waiting: Vec<ClientId> =
        core.clients.iter().filter(|c| !c.output.is_empty()).map(|c| c.id).collect();
    for id in waiting {
        check_output_size(core, id);
        if timeout_ms > 0 {
            // The kernel reports room only after megabytes have left, so a slow reader seems idle.
            core.want_flush(id);
        }
    }
}

/// Publishes the counters that other threads read.
fn publish(core: &mut Core) {
    let stats = &core.shared.stats;
    replication::publish_key_counts(core);
    stats.clients.set((core.clients.len() + core.gateways.client_count()) as i64);
    stats.blocked_clients.set(dispatch::count_waiting(core) as i64);
    stats.offset.set(core.log.end() as i64);
    let totals = Totals {
        commands: stats.commands.get(),
        input_bytes: stats.net_input_bytes.get() + stats.repl_input_bytes.get(),
        output_bytes: stats.net_output_bytes.get(),
        repl_input_bytes: stats.repl_input_bytes.get(),
        repl_output_bytes: stats.repl_output_bytes.get(),
    };
    core.observed.rates.look(core.now_ms, totals);
    core.log.trim();
    core.unit.trim();
    core.measure_memory();
}

/// Publishes what `/metrics` needs besides the counters, so that a scrape never waits for commands.
fn publish_report(core: &Core) {
    let mut info = String::new();
    persistence::append_info(core, &mut info);
    replication::append_info(core, &mut info);
    let commands = core.observed.commands().into_iter().map(|(command, count)| CommandTotals {
        name: full_name(command),
        calls: count.calls,
        nanos: count.nanos,
        rejected: count.rejected,
        failed: count.failed,
    });
    let others = (1..core.store.config().databases).filter(|db| core.store.len(*db) > 0);
    let counts = |db| [core.store.len(db), core.store.expiring(db)].map(|count| count as u64);
    core.shared.report.store(Arc::new(Report {
        commands: commands.collect(),
        info,
        expiring_keys: core.store.expiring(0) as u64,
        other_databases: others.map(|db| (db, counts(db))).collect(),
        memory_limit_bytes: core.memory.resident.limit().map(|bytes| bytes as u64),
    }));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::core::tests::{connect, core, say, set};

    /// Whether the client is disconnected after this much more time.
    fn is_cut_after(core: &mut Core, id: ClientId, ms: i64) -> bool {
        core.now_ms += ms;
        cut_silent_clients(core, core.now_ms);
        core.clients.get(id).is_none_or(|client| client.close_now)
    }

    /// If the timeout counted from the connect, a later RESET would disconnect the client at once.
    #[test]
    fn who_says_reset_has_the_time_of_a_new_connection_to_say_who_it_is() {
        let mut core = core();
        set(&mut core, "requirepass", "pw");
        let (id, _other) = connect(&mut core);
        say(&mut core, id, &["AUTH", "pw"]);
        assert!(!is_cut_after(&mut core, id, 60_000));
        say(&mut core, id, &["RESET"]);
        assert!(!is_cut_after(&mut core, id, 9_000));
        say(&mut core, id, &["AUTH", "pw"]);
        assert!(!is_cut_after(&mut core, id, 60_000));
        say(&mut core, id, &["RESET"]);
        assert!(is_cut_after(&mut core, id, 11_000));
    }

    #[test]
    fn nobody_is_cut_for_a_password_that_is_not_asked_for_any_more_or_only_since_now() {
        let mut core = core();
        set(&mut core, "requirepass", "pw");
        let (id, _other) = connect(&mut core);
        set(&mut core, "requirepass", "");
        assert!(!is_cut_after(&mut core, id, 60_000));
        set(&mut core, "requirepass", "new");
        assert!(!is_cut_after(&mut core, id, 9_000));
        assert!(is_cut_after(&mut core, id, 2_000));
    }
}
