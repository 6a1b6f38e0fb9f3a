//! Directives and values of Redis and Valkey that the node does not implement.
//!
//! They are recognized, so that an existing configuration file loads, but they are not stored. One
//! whose loss would weaken safety or security is accepted only with the value that turns it off.

use super::Name;

/// Directives that are not implemented for the same reason.
#[derive(Debug)]
pub struct Foreign {
    /// Their names, separated by spaces.
    pub names: &'static str,
    /// The only value that is accepted, or `None` for any.
    pub only: Option<&'static str>,
    /// The reason, and what to use instead.
    pub why: &'static str,
}

const fn ignored(names: &'static str, why: &'static str) -> Foreign {
    Foreign { names, only: None, why }
}

const fn only(value: &'static str, names: &'static str, why: &'static str) -> Foreign {
    Foreign { names, only: Some(value), why }
}

/// Those of Redis 6.2 to 8.8 and Valkey 7.2 to 9.1.
pub static FOREIGN: &[Foreign] = &[
    ignored(
        "list-max-ziplist-entries list-max-ziplist-value lua-replicate-commands gopher-enabled",
        "Redis 7.0 removed the feature",
    ),
    ignored("locale-collate", "strings are always compared byte by byte"),
    ignored(
        "array-slice-size array-sparse-kmax array-sparse-kmin vset-force-single-threaded-execution",
        "arrays have their own layout, and vector sets use no threads",
    ),
    ignored(
        "max-new-connections-per-cycle max-new-tls-connections-per-cycle lookahead \
         prefetch-batch-max-size events-per-io-thread active-defrag-cycle-us",
        "the event loop has its own budgets",
    ),
    ignored(
        "dual-channel-replication-enabled repl-rdb-channel replica-full-sync-buffer-limit",
        "a full synchronization uses one connection, and buffers writes on the primary's disk",
    ),
    ignored("rdb-version-check", "a newer RDB version loads if all its records are known"),
    ignored(
        "aof-load-corrupt-tail-max-size",
        "a corrupt AOF is always refused; repair it with `holdfast-node check-aof`",
    ),
    ignored(
        "cluster-slot-migration-handoff-max-lag-bytes cluster-slot-migration-write-pause-timeout \
         cluster-slot-migration-log-max-len slot-migration-max-failover-repl-bytes",
        "slot migration has its own limits",
    ),
    ignored(
        "cluster-blacklist-ttl cluster-manual-failover-timeout cluster-ping-interval",
        "this interval of the cluster protocol is fixed",
    ),
    ignored("cluster-config-save-behavior", "a node that cannot save nodes.conf stops voting"),
    ignored(
        "cluster-compatibility-sample-ratio key-memory-histograms",
        "these statistics are not collected",
    ),
    ignored(
        "slowlog-entry-max-argc slowlog-entry-max-string-len",
        "the size of a slow log entry is fixed",
    ),
    ignored("log-timestamp-format", "`log-format` decides the format of timestamps"),
    ignored("extended-redis-compatibility", "the node always identifies itself as Redis"),
    ignored("tls-auto-reload-interval", "certificate files are reloaded whenever they change"),
    ignored("mptcp repl-mptcp", "connections use plain TCP"),
    ignored("rdma-bind rdma-completion-vector rdma-rx-size", "RDMA is not supported"),
    ignored("enable-debug-assert debug-context", "it serves to debug another server"),
    only("0", "rdma-port", "RDMA is not supported; use `port`"),
    only(
        "",
        "loadmodule",
        "modules cannot be loaded; JSON, Bloom filters and time series are built in",
    ),
    ignored("ts-num-threads", "queries by label run on one node"),
    only("0.01", "bf-error-rate", TYPE_DEFAULT),
    only("100", "bf-initial-size", TYPE_DEFAULT),
    only("2", "bf-expansion-factor cf-bucket-size", TYPE_DEFAULT),
    only("1024", "cf-initial-size", TYPE_DEFAULT),
    only("20", "cf-max-iterations", TYPE_DEFAULT),
    only("1", "cf-expansion-factor", TYPE_DEFAULT),
    only("32", "cf-max-expansions", TYPE_DEFAULT),
    only("0", "ts-retention-policy ts-ignore-max-time-diff ts-ignore-max-val-diff", TYPE_DEFAULT),
    only("block", "ts-duplicate-policy", TYPE_DEFAULT),
    only("compressed", "ts-encoding", TYPE_DEFAULT),
    only("4096", "ts-chunk-size-bytes", TYPE_DEFAULT),
    only("", "ts-compaction-policy", TYPE_DEFAULT),
    only("", "unixsocketgroup", "the socket gets the group of the process"),
    only("no", "import-mode", "a primary always expires and evicts keys; import by REPLICAOF"),
    only("no", "aof-disable-auto-gc", "replaced AOF files are always deleted"),
    only("2", "client-default-resp", "connections start with RESP2; use HELLO"),
    only("", "cluster-announce-client-ipv4 cluster-announce-client-ipv6", EXTERNAL),
    only("0", "cluster-announce-client-port cluster-announce-client-tls-port", EXTERNAL),
];

const TYPE_DEFAULT: &str = "the default is fixed; give other values when you create a key";
const EXTERNAL: &str = "`external-address` and `external-port` give clients another address";

/// A foreign directive by its name, in any case.
pub fn find(name: &str) -> Option<&'static Foreign> {
    FOREIGN.iter().find(|row| row.names.split(' ').any(|known| known.eq_ignore_ascii_case(name)))
}

impl Foreign {
    /// Checks that a value is safe to ignore. The error does not include the directive's name.
    pub fn check(&self, value: &str) -> Result<(), String> {
        match self.only {
            Some(only) if !value.eq_ignore_ascii_case(only) => {
                Err(format!("remove this directive: {}", self.why))
            }
            _ => Ok(()),
        }
    }
}

/// Values of newer servers, each with the nearest one that the node has.
pub static SUBSTITUTES: &[(Name, &str, &str)] = &[
    (Name::MaxmemoryPolicy, "volatile-lrm", "volatile-lru"),
    (Name::MaxmemoryPolicy, "allkeys-lrm", "allkeys-lru"),
    (Name::ReplDisklessLoad, "flushdb", "swapdb"),
    (Name::ReplDisklessLoad, "flush-before-load", "swapdb"),
    (Name::ClusterSlotStatsEnabled, "cpu", "yes"),
    (Name::ClusterSlotStatsEnabled, "net", "yes"),
    (Name::ClusterSlotStatsEnabled, "mem", "yes"),
    (Name::ShutdownOnSigterm, "failover", "default"),
    (Name::ShutdownOnSigint, "failover", "default"),
    (Name::LogFormat, "logfmt", "json"),
];

/// The classes of keyspace notifications of Redis 8 that the node lacks.
pub const FOREIGN_EVENTS: &str = "ocSTIV";

/// The value to use instead of a foreign one. `None` if the value is not foreign.
pub fn substitute(name: Name, value: &str) -> Option<String> {
    let replaced = |arg: &str| {
        SUBSTITUTES
            .iter()
            .find(|row| row.0 == name && row.1.eq_ignore_ascii_case(arg))
            .map(|row| row.2)
    };
    let is_foreign_event = |class| FOREIGN_EVENTS.contains(class);
    match name {
        Name::NotifyKeyspaceEvents => {
            value.contains(is_foreign_event).then(|| value.replace(is_foreign_event, ""))
        }
        Name::ListMaxListpackSize => {
            value.parse::<i32>().is_ok_and(|size| size < -5).then(|| "-5".into())
        }
        _ => {
            value.split(' ').find_map(replaced)?;
            let mut args: Vec<_> =
                value.split(' ').map(|arg| replaced(arg).unwrap_or(arg)).collect();
            args.dedup();
            Some(args.join(" "))
        }
    }
}
