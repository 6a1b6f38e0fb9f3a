//! INFO's sections "stats", "commandstats", "errorstats" and "latencystats".

use std::fmt::Write as _;

use crate::config::Name;
use crate::engine::core::Core;
use crate::engine::stats::command_stats::full_name;

fn traffic(core: &Core, out: &mut String) {
    let stats = &core.shared.stats;
    let rates = core.observed.rates.per_second();
    let lines = [
        ("total_connections_received", stats.connections.get()),
        ("total_commands_processed", stats.commands.get()),
        ("instantaneous_ops_per_sec", rates.commands),
        ("total_net_input_bytes", stats.net_input_bytes.get() + stats.repl_input_bytes.get()),
        ("total_net_output_bytes", stats.net_output_bytes.get()),
        ("total_net_repl_input_bytes", stats.repl_input_bytes.get()),
        ("total_net_repl_output_bytes", stats.repl_output_bytes.get()),
    ];
    append(out, &lines);
    for (what, bytes) in [
        ("input", rates.input_bytes),
        ("output", rates.output_bytes),
        ("input_repl", rates.repl_input_bytes),
        ("output_repl", rates.repl_output_bytes),
    ] {
        let _ = write!(out, "instantaneous_{what}_kbps:{:.2}\r\n", bytes as f64 / 1024.0);
    }
}

pub(super) fn write(core: &Core, out: &mut String) {
    traffic(core, out);
    let stats = &core.shared.stats;
    let exceeded_ms = core.memory.exceeded_since_ms.map_or(0, |since_ms| core.now_ms - since_ms);
    let exceeded_ms = u64::try_from(exceeded_ms).unwrap_or(0);
    let lines = [
        ("rejected_connections", stats.rejected_connections.get()),
        ("sync_full", stats.sync_full.get()),
        ("sync_partial_ok", stats.sync_partial_ok.get()),
        ("sync_partial_err", stats.sync_partial_err.get()),
        ("expired_keys", stats.expired_keys.get()),
        ("expired_fields", stats.expired_fields.get()),
        ("expired_subkeys", stats.expired_fields.get()),
        ("expired_time_cap_reached_count", stats.expire_cycles_cut.get()),
        ("expire_cycle_cpu_milliseconds", stats.expire_cycles_us.get() / 1000),
        ("evicted_keys", stats.evicted_keys.get()),
        ("evicted_clients", stats.evicted_clients.get()),
        ("evicted_scripts", core.scripts.evicted),
        ("total_eviction_exceeded_time", stats.eviction_exceeded_ms.get() + exceeded_ms),
        ("current_eviction_exceeded_time", exceeded_ms),
        ("slave_expires_tracked_keys", core.replication.own_keys.count()),
        ("keyspace_hits", stats.keyspace_hits.get()),
        ("keyspace_misses", stats.keyspace_misses.get()),
        ("pubsub_channels", core.pubsub.channels().count() as u64),
        ("pubsub_patterns", core.pubsub.pattern_count() as u64),
        // Counts background saves, rewrites and full syncs. Redis forks for each, and monitoring
        // expects them here. This node never forks.
        ("total_forks", core.persistence.snapshots.begun()),
        ("latest_fork_usec", 0),
        ("migrate_cached_sockets", core.migrations.movers.kept_count() as u64),
        ("pubsubshard_channels", core.pubsub.shard_channels().count() as u64),
        ("tracking_total_keys", core.tracking.key_count() as u64),
        ("tracking_total_items", core.tracking.reader_count() as u64),
        ("tracking_total_prefixes", core.tracking.prefix_count() as u64),
        // RESTORE always validates payloads fully, so there is no separate sanitization pass.
        ("dump_payload_sanitizations", 0),
        ("unexpected_error_replies", stats.stream_errors.get()),
        ("total_error_replies", stats.error_replies.get()),
        ("total_reads_processed", stats.reads.get()),
        ("total_writes_processed", stats.writes.get()),
        ("client_query_buffer_limit_disconnections", stats.query_buffer_disconnections.get()),
        ("client_output_buffer_limit_disconnections", stats.output_buffer_disconnections.get()),
        ("acl_access_denied_auth", stats.auth_failures.get()),
        ("acl_access_denied_cmd", core.acl.log.total("command")),
        ("acl_access_denied_key", core.acl.log.total("key")),
        ("acl_access_denied_channel", core.acl.log.total("channel")),
        ("acl_access_denied_db", core.acl.log.total("database")),
        ("acl_access_denied_tls_cert", stats.certificate_failures.get()),
        ("eventloop_cycles", stats.turns.get()),
        ("eventloop_duration_sum", stats.turns_us.get()),
        ("holdfast_eventloop_duration_max_usec", stats.longest_turn_us.get() as u64),
        ("holdfast_snapshot_slice_max_usec", stats.longest_slice_us.get() as u64),
    ];
    append(out, &lines);
}

fn append(out: &mut String, lines: &[(&str, u64)]) {
    for (name, value) in lines {
        let _ = write!(out, "{name}:{value}\r\n");
    }
}

pub(super) fn commands(core: &Core, out: &mut String) {
    for (command, count) in core.observed.commands() {
        let per_call = count.nanos as f64 / 1000.0 / count.calls.max(1) as f64;
        let _ = write!(
            out,
            "cmdstat_{}:calls={},usec={},usec_per_call={per_call:.2},rejected_calls={},\
             failed_calls={}\r\n",
            full_name(command),
            count.calls,
            count.nanos / 1000,
            count.rejected,
            count.failed
        );
    }
}

pub(super) fn errors(core: &Core, out: &mut String) {
    for (code, count) in core.observed.errors() {
        let _ = write!(out, "errorstat_{code}:count={count}\r\n");
    }
}

pub(super) fn latencies(core: &Core, out: &mut String) {
    let percents: Vec<f64> = core
        .config
        .text(Name::LatencyTrackingInfoPercentiles)
        .split_whitespace()
        .filter_map(|token| token.parse().ok())
        .collect();
    for (command, count) in core.observed.commands() {
        let Some(histogram) = &count.histogram else { continue };
        let shown: Vec<String> = percents
            .iter()
            .map(|percent| format!("p{percent}={:.3}", histogram.percentile_micros(*percent)))
            .collect();
        let name = full_name(command);
        let _ = write!(out, "latency_percentiles_usec_{name}:{}\r\n", shown.join(","));
    }
}
