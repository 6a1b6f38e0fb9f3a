//! Counters that any thread may read, for INFO, `HOLDFAST STATE` and `/metrics`.
//!
//! They use relaxed ordering: each is correct by itself, but two may be from different moments. The
//! command thread is the only writer, so an increment needs no locked instruction.

pub(crate) mod disk_status;

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};

use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};

/// A number that only grows, until CONFIG RESETSTAT.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Adds. Only for the command thread, because concurrent additions may be lost.
    pub(crate) fn add(&self, n: u64) {
        self.0.store(self.0.load(Relaxed).wrapping_add(n), Relaxed);
    }

    /// Reads.
    pub(crate) fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }

    /// Back to zero.
    pub(crate) fn reset(&self) {
        self.0.store(0, Relaxed);
    }
}

/// A histogram of durations from 250 µs to 8 s. Clones share their counts.
#[derive(Debug, Clone)]
pub struct Durations(pub(crate) Histogram);

impl Default for Durations {
    fn default() -> Self {
        Self(Histogram::new(exponential_buckets(0.000_25, 2.0, 16)))
    }
}

impl Durations {
    pub(crate) fn observe(&self, duration: std::time::Duration) {
        self.0.observe(duration.as_secs_f64());
    }
}

/// A number that goes up and down.
#[derive(Debug, Default)]
pub struct Gauge(AtomicI64);

impl Gauge {
    /// Sets.
    pub(crate) fn set(&self, n: i64) {
        self.0.store(n, Relaxed);
    }

    /// Reads.
    pub(crate) fn get(&self) -> i64 {
        self.0.load(Relaxed)
    }

    /// Adds, or takes away.
    pub(crate) fn add(&self, n: i64) {
        self.0.fetch_add(n, Relaxed);
    }

    /// Sets when larger.
    pub(crate) fn max(&self, n: i64) {
        self.0.fetch_max(n, Relaxed);
    }
}

/// All counters and gauges.
#[derive(Debug, Default)]
pub struct Stats {
    /// Connections accepted.
    pub connections: Counter,
    /// Connections refused because of `maxclients`.
    pub rejected_connections: Counter,
    /// Commands run.
    pub commands: Counter,
    /// Error replies.
    pub error_replies: Counter,
    /// Commands of the primary that failed here.
    pub stream_errors: Counter,
    /// Bytes read from clients.
    pub net_input_bytes: Counter,
    /// Bytes written to clients.
    pub net_output_bytes: Counter,
    /// Bytes read from the primary, which does not count as a client.
    pub repl_input_bytes: Counter,
    /// Of the bytes written to clients, those that replicas got.
    pub repl_output_bytes: Counter,
    /// Times that writers started waiting because the disk was too slow.
    pub aof_delays: Counter,
    /// How long commits take in durable mode.
    pub commit_seconds: Durations,
    /// Times that something was read from clients.
    pub reads: Counter,
    /// Times that something was written to clients.
    pub writes: Counter,
    /// Reads that found their key.
    pub keyspace_hits: Counter,
    /// Reads that did not.
    pub keyspace_misses: Counter,
    /// Keys removed because they expired.
    pub expired_keys: Counter,
    /// Fields of hashes that expired.
    pub expired_fields: Counter,
    /// Active expiry cycles that hit their time limit.
    pub expire_cycles_cut: Counter,
    /// Total microseconds spent in active expiry cycles.
    pub expire_cycles_us: Counter,
    /// Keys evicted.
    pub evicted_keys: Counter,
    /// Milliseconds during which memory use exceeded `maxmemory`.
    pub eviction_exceeded_ms: Counter,
    /// Full synchronisations served.
    pub sync_full: Counter,
    /// Partial synchronisations served.
    pub sync_partial_ok: Counter,
    /// Partial synchronisations refused.
    pub sync_partial_err: Counter,
    /// Clients disconnected for exceeding the output buffer limit.
    pub output_buffer_disconnections: Counter,
    /// Clients disconnected for exceeding the query buffer limit.
    pub query_buffer_disconnections: Counter,
    /// Clients evicted because all clients together used too much memory.
    pub evicted_clients: Counter,
    /// AUTH failures.
    pub auth_failures: Counter,
    /// Certificates of clients that named no user.
    pub certificate_failures: Counter,
    /// Iterations of the command thread's event loop.
    pub turns: Counter,
    /// Their total duration in microseconds, excluding the wait for events.
    pub turns_us: Counter,
    /// Microseconds of the longest one.
    pub longest_turn_us: Gauge,
    /// Microseconds of the longest snapshot slice, by the same clock.
    pub longest_slice_us: Gauge,
    /// Bytes queued for the append-only file. The disk thread subtracts what it writes.
    pub aof_waiting_bytes: Arc<Gauge>,
    /// Free space and disk faults.
    pub disk: Arc<disk_status::DiskStatus>,
    /// Connected clients.
    pub clients: Gauge,
    /// Connections that this replica relays to its primary.
    pub relayed_clients: Gauge,
    /// Keys in databases other than 0.
    pub keys_in_other_databases: Gauge,
    /// Clients that wait in a blocking command.
    pub blocked_clients: Gauge,
    /// Keys in all databases.
    pub keys: Gauge,
    /// Bytes in use, see [`crate::engine::keyspace::memory`].
    pub used_bytes: Gauge,
    /// The peak of `used_bytes`.
    pub used_bytes_peak: Gauge,
    /// `maxmemory`.
    pub maxmemory_bytes: Gauge,
    /// End of the effect log.
    pub offset: Gauge,
    /// Connected replicas.
    pub replicas: Gauge,
    /// Replicas that are in sync.
    pub synced_replicas: Gauge,
    /// 1 from a shutdown signal until the shutdown is cancelled.
    pub shutdown_asked: Gauge,
    /// 1 while SIGTERM waits for another copy of the shard.
    pub awaits_successor: Gauge,
    /// Until when it does not, by the steady clock.
    pub released_until_ms: Gauge,
    /// 1 when this replica's link to its primary is up.
    pub link_up: Gauge,
    /// Bytes behind the primary.
    pub lag_bytes: Gauge,
    /// 1 while the AOF is required to hold the data, but still lacks its first base file.
    pub owes_file: Gauge,
    /// 1 while snapshots are the only persistence, and there is none of this data set.
    pub owes_snapshot: Gauge,
    /// 1 while data is read at start.
    pub loading: Gauge,
    /// Unix time in milliseconds of the command thread's last turn, or of a tick during long work.
    /// /livez checks it.
    pub core_tick_ms: Gauge,
    /// The percentage of the data files loaded at startup. /startupz reports it.
    pub loaded_percent: Gauge,
}

impl Stats {
    /// Counts bytes that were written to a client's socket.
    pub(crate) fn count_output(&self, bytes: usize, is_replica: bool) {
        self.net_output_bytes.add(bytes as u64);
        self.repl_output_bytes.add(if is_replica { bytes as u64 } else { 0 });
        self.writes.add(u64::from(bytes > 0));
    }

    /// CONFIG RESETSTAT.
    pub(crate) fn reset(&self) {
        let counters = [
            &self.connections,
            &self.rejected_connections,
            &self.commands,
            &self.error_replies,
            &self.stream_errors,
            &self.net_input_bytes,
            &self.net_output_bytes,
            &self.repl_input_bytes,
            &self.repl_output_bytes,
            &self.aof_delays,
            &self.reads,
            &self.writes,
            &self.keyspace_hits,
            &self.keyspace_misses,
            &self.expired_keys,
            &self.expired_fields,
            &self.expire_cycles_cut,
            &self.expire_cycles_us,
            &self.evicted_keys,
            &self.eviction_exceeded_ms,
            &self.sync_full,
            &self.sync_partial_ok,
            &self.sync_partial_err,
            &self.output_buffer_disconnections,
            &self.query_buffer_disconnections,
            &self.evicted_clients,
            &self.auth_failures,
            &self.certificate_failures,
            &self.turns,
            &self.turns_us,
        ];
        for counter in counters {
            counter.reset();
        }
        self.longest_turn_us.set(0);
        self.longest_slice_us.set(0);
    }
}
