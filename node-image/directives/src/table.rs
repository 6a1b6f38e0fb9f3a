//! The table of directives.
//!
//! Each row defines a [`Name`] for code and a [`Directive`] for the file, CONFIG and the reference
//! page: name, alias, type, default, when a change takes effect, and a description. A Redis
//! directive without effect here is accepted only if ignoring it breaks no guarantee. Its
//! description starts with "Ignored". The previous release does not know a new directive: see the
//! operator's `api/directives.rs`.

use super::Kind as K;
use super::When::{Asked, Live, Protected, Start};
pub use super::directive::Directive;
use super::directive::directives;
use super::kinds::{self, ANY, I32, I64, PORT, SIZE};

/// A directive by its name or alias, in any case.
pub fn find(name: &str) -> Option<&'static Directive> {
    let lower = name.to_ascii_lowercase();
    TABLE.iter().find(|d| d.name == lower || (!d.alias.is_empty() && d.alias == lower))
}

directives! {
    // The network.
    Port "port" "" PORT, "6379", Live,
        "Client port; 0 disables it. In cluster mode, changing it at run time does not move the bus port.";
    Bind "bind" "" K::Checked(kinds::addresses), "* -::*", Live,
        "Addresses to listen on. A leading `-` makes an address optional.";
    ProtectedMode "protected-mode" "" K::YesNo, "yes", Live,
        "Accept only loopback connections while no password is set.";
    TcpBacklog "tcp-backlog" "" K::Number { min: 0, max: I32 }, "511", Start,
        "Length of the kernel's queue of connections waiting to be accepted.";
    Unixsocket "unixsocket" "" K::Text, "", Start,
        "Path of a Unix socket for local clients; empty disables it.";
    Unixsocketperm "unixsocketperm" "" K::Octal, "0", Start,
        "File mode of the Unix socket; 0 uses the umask.";
    Timeout "timeout" "" ANY, "0", Live,
        "Seconds after which an idle client is disconnected; 0 means never.";
    TcpKeepalive "tcp-keepalive" "" ANY, "300", Live, "Seconds between TCP keepalive probes.";
    Maxclients "maxclients" "" K::Number { min: 1, max: I32 }, "10000", Live,
        "Maximum number of concurrent client connections.";
    ClientQueryBufferLimit "client-query-buffer-limit" "" K::Bytes { min: 1024 * 1024, max: I64 },
        "1gb", Live, "Maximum size of a client's unprocessed input.";
    ProtoMaxBulkLen "proto-max-bulk-len" "" K::Bytes { min: 1024 * 1024, max: I64 }, "512mb", Live,
        "Maximum size of one argument.";
    ClientOutputBufferLimit "client-output-buffer-limit" "" K::Checked(kinds::output_limits),
        "normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60", Live,
        "Limits on pending replies for each client class: class, hard limit, soft limit, and seconds allowed above the soft limit.";
    BindSourceAddr "bind-source-addr" "" K::Text, "", Live,
        "Source address for connections to the primary.";
    SocketMarkId "socket-mark-id" "" K::Checked(kinds::no_socket_mark), "0", Start,
        "Must be 0: socket marks are not supported.";
    // Holdfast's own directives.
    ControlPort "control-port" "" PORT, "0", Start,
        "Port for the operator's commands; 0 disables it.";
    AdminPort "admin-port" "" PORT, "0", Start, "HTTP port for metrics and probes; 0 disables it.";
    ControlPasswordFile "control-password-file" "" K::Text, "", Start,
        "File that contains the password of the control port.";
    RequirepassFile "requirepass-file" "" K::Text, "", Start,
        "File that contains the value of `requirepass`.";
    MasterauthFile "masterauth-file" "" K::Text, "", Start,
        "File that contains the value of `masterauth`.";
    PasswordFileGrace "password-file-grace" "" K::Number { min: 0, max: 86_400 }, "300", Live,
        "Seconds for which the previous password stays valid after `requirepass-file` changes. Connections to other nodes use the new one after half this time.";
    FollowConfigFile "follow-config-file" "" K::YesNo, "no", Start,
        "Watch the configuration file, and apply changes to directives that can change at run time.";
    UsersFile "users-file" "" K::Text, "", Start,
        "File of `user` lines for all users except `default`. It is reloaded when it changes.";
    HoldfastLeaseMs "holdfast-lease-ms" "" K::Number { min: 0, max: 60_000 }, "400", Start,
        "Duration of a primary's write lease in milliseconds; 0 disables leases. Capped at two thirds of `holdfast-silence-ms` and of `cluster-node-timeout`.";
    HoldfastSilenceMs "holdfast-silence-ms" "" K::Number { min: 0, max: 60_000 }, "600", Start,
        "Milliseconds of silence after which Holdfast nodes suspect a primary; 0 uses only `cluster-node-timeout`.";
    HoldfastDurability "holdfast-durability" "" K::Word(&["async", "replicated", "sync"]), "async", Live,
        "With `replicated`, a primary acknowledges a write only when every in-sync copy has it in memory, and with `sync` on disk. Both need cluster mode and write leases, and `sync` also `appendonly yes` and `appendfsync always`.";
    HoldfastMinCopies "holdfast-min-copies" "" K::Number { min: 1, max: 255 }, "1", Live,
        "Unless `holdfast-durability` is `async`, the in-sync copies that a shard needs to accept writes, including the primary.";
    HoldfastMigrationRate "holdfast-migration-rate" "" SIZE, "0", Live,
        "Bytes per second for slot migration, not counting concurrent writes to the slots; 0 means no limit.";
    HoldfastClusterId "holdfast-cluster-id" "" K::Checked(kinds::cluster_id), "", Start,
        "Cluster id, 40 hexadecimal digits. Nodes with different ids never join each other.";
    HoldfastArbiter "holdfast-arbiter" "" K::YesNo, "no", Start,
        "In cluster mode, only vote in elections and grant write leases. An arbiter holds no data and serves no clients.";
    HoldfastMode "holdfast-mode" "" K::Word(&["cluster", "transition", "standalone"]), "cluster", Live,
        "How a cluster of one shard appears to clients. With `standalone` it is one plain server, and replicas relay connections to the primary. `transition` is the same, but clients can use only the databases of cluster mode.";
    ReadPort "read-port" "" PORT, "0", Live,
        "With `holdfast-mode standalone`, a port that is never relayed: a replica serves reads there, and refuses writes. It is open only while `port` is; 0 disables it.";
    TlsReadPort "tls-read-port" "" PORT, "0", Live,
        "The same as `read-port` with TLS. It is open only while `tls-port` is; 0 disables it.";
    HoldfastLogMarks "holdfast-log-marks" "" K::YesNo, "no", Live,
        "In cluster mode, add the time and the shard's slots to the replication stream once a second. Backups need this.";
    HoldfastBootstrap "holdfast-bootstrap" "" K::YesNo, "no", Live,
        "Accept a restore or an import. Meanwhile clients get LOADING, and keys neither expire nor are evicted.";
    HoldfastPodUid "holdfast-pod-uid" "" K::Text, "", Start, "UID of the node's pod.";
    ClusterAllowForeignNodes "cluster-allow-foreign-nodes" "" K::YesNo, "no", Live,
        "Allow nodes without a cluster id, such as Redis and Valkey servers, to join.";
    LogFormat "log-format" "" K::Word(&["redis|legacy", "json"]), "redis", Start, "Format of log lines.";
    // TLS.
    TlsPort "tls-port" "" PORT, "0", Asked, "Client port with TLS; 0 disables it.";
    ExternalPort "external-port" "" PORT, "0", Live,
        "Port for clients that cannot reach the nodes' own addresses; they are redirected to the `external-address` of other nodes. It uses TLS if `tls-port` is set; 0 disables it.";
    TlsCertFile "tls-cert-file" "" K::Text, "", Live,
        "PEM file with this node's certificate chain.";
    TlsKeyFile "tls-key-file" "" K::Text, "", Live,
        "PEM file with the private key of `tls-cert-file`.";
    TlsKeyFilePass "tls-key-file-pass" "" K::Checked(kinds::unset_key_password), "", Start,
        "Must be empty: encrypted private keys are not supported.";
    TlsClientCertFile "tls-client-cert-file" "" K::Text, "", Live,
        "Certificate for connections to other nodes; empty uses `tls-cert-file`.";
    TlsClientKeyFile "tls-client-key-file" "" K::Text, "", Live,
        "Private key of `tls-client-cert-file`; empty uses `tls-key-file`.";
    TlsClientKeyFilePass "tls-client-key-file-pass" "" K::Checked(kinds::unset_key_password), "",
        Start, "Must be empty: encrypted private keys are not supported.";
    TlsCaCertFile "tls-ca-cert-file" "" K::Text, "", Live,
        "PEM file with the trusted CA certificates.";
    TlsCaCertDir "tls-ca-cert-dir" "" K::Text, "", Live,
        "Directory of PEM files with trusted CA certificates.";
    TlsAuthClients "tls-auth-clients" "" K::Word(&["yes", "no", "optional"]), "yes", Live,
        "Whether clients must present a certificate signed by a trusted CA.";
    TlsAuthClientsUser "tls-auth-clients-user" "" K::Word(&["off", "cn", "uri"]), "off", Live,
        "Field of the client certificate that names the ACL user.";
    TlsReplication "tls-replication" "" K::YesNo, "no", Asked,
        "Use TLS for connections to the primary and to migration targets.";
    TlsCluster "tls-cluster" "" K::YesNo, "no", Asked, "Use TLS on the cluster bus.";
    TlsTransition "tls-transition" "" K::YesNo, "no", Live,
        "Accept both TLS and plaintext on the cluster bus, while TLS between nodes is turned on or off. Meanwhile `tls-port`, `tls-cluster` and `tls-replication` follow the watched file too.";
    TlsPeerNameCheck "tls-peer-name-check" "" K::YesNo, "yes", Live,
        "Verify other nodes' certificates against the host names that they announce.";
    TlsProtocols "tls-protocols" "" K::Checked(kinds::tls_protocols), "", Live,
        "Allowed TLS versions: `TLSv1.2`, `TLSv1.3` or both; empty means both.";
    TlsCiphers "tls-ciphers" "" K::Checked(kinds::unset_ciphers), "", Start,
        "Must be empty: the cipher suites are fixed.";
    TlsCiphersuites "tls-ciphersuites" "" K::Checked(kinds::unset_ciphers), "", Start,
        "Must be empty: the cipher suites are fixed.";
    TlsPreferServerCiphers "tls-prefer-server-ciphers" "" K::YesNo, "no", Live,
        "Prefer this node's order of cipher suites to the client's.";
    TlsDhParamsFile "tls-dh-params-file" "" K::Checked(kinds::unset_dh_params), "", Start,
        "Must be empty: key exchange always uses elliptic curves.";
    TlsSessionCaching "tls-session-caching" "" K::YesNo, "yes", Live,
        "Allow clients to resume TLS sessions.";
    TlsSessionCacheSize "tls-session-cache-size" "" ANY, "20480", Live,
        "Maximum number of cached TLS sessions; 0 means no limit.";
    TlsSessionCacheTimeout "tls-session-cache-timeout" "" ANY, "300", Live,
        "Seconds for which a TLS session is cached.";
    // The process.
    Daemonize "daemonize" "" K::YesNo, "no", Start,
        "Ignored: the node always runs in the foreground.";
    Supervised "supervised" "" K::Word(&["no", "auto", "upstart", "systemd"]), "no", Start,
        "Supervisor to notify of readiness. `systemd` sends `READY=1`, `auto` detects systemd, and `upstart` only logs a warning.";
    Pidfile "pidfile" "" K::Text, "", Start, "File to write the process ID to.";
    Dir "dir" "" K::Text, "./", Protected, "Directory for the data files and nodes.conf.";
    Loglevel "loglevel" "" K::Word(&["debug", "verbose", "notice", "warning", "nothing"]),
        "notice", Live, "Log verbosity.";
    Logfile "logfile" "" K::Text, "", Start, "Log file; empty means standard output.";
    HideUserDataFromLog "hide-user-data-from-log" "" K::YesNo, "no", Live,
        "Replace key names, command arguments and other quoted text in log lines with `*redacted*`.";
    SyslogEnabled "syslog-enabled" "" K::YesNo, "no", Start,
        "Must be `no`: syslog is not supported.";
    SyslogIdent "syslog-ident" "" K::Text, "redis", Start, "Ignored: syslog is not supported.";
    SyslogFacility "syslog-facility" "" K::Text, "local0", Start,
        "Ignored: syslog is not supported.";
    IgnoreWarnings "ignore-warnings" "" K::Text, "", Start, "Ignored: no warning prevents startup.";
    AlwaysShowLogo "always-show-logo" "" K::YesNo, "no", Start, "Ignored: there is no logo.";
    SetProcTitle "set-proc-title" "" K::YesNo, "yes", Start,
        "Ignored: the process title never changes.";
    ProcTitleTemplate "proc-title-template" "" K::Text, "{title} {listen-addr} {server-mode}",
        Live, "Ignored: the process title never changes.";
    CrashLogEnabled "crash-log-enabled" "" K::YesNo, "yes", Live,
        "Ignored: a panic is always logged.";
    CrashMemcheckEnabled "crash-memcheck-enabled" "" K::YesNo, "yes", Live,
        "Ignored: no memory test runs after a crash.";
    UseExitOnPanic "use-exit-on-panic" "" K::YesNo, "no", Start,
        "Ignored: a panic always ends the process.";
    OomScoreAdj "oom-score-adj" "" K::Word(&["no", "yes|relative", "absolute"]), "no", Live,
        "Whether and how to set the process's `oom_score_adj`.";
    OomScoreAdjValues "oom-score-adj-values" "" K::Checked(kinds::oom_scores), "0 200 800", Live,
        "OOM scores for a primary, a replica and a child process. The third is unused.";
    DisableThp "disable-thp" "" K::YesNo, "yes", Start,
        "Disable transparent huge pages, which cause latency spikes when first touched.";
    IoThreads "io-threads" "" K::Number { min: 1, max: 128 }, "1", Start,
        "Threads for clients: one runs commands, and the others read, write and run TLS.";
    IoThreadsDoReads "io-threads-do-reads" "" K::YesNo, "no", Start,
        "Ignored: I/O threads always read.";
    ServerCpulist "server_cpulist" "server-cpulist" K::Checked(kinds::processors), "", Start,
        "CPUs for the command and I/O threads, such as `0-7:2,9`; empty means any.";
    BioCpulist "bio_cpulist" "bio-cpulist" K::Checked(kinds::processors), "", Start,
        "CPUs for the thread that writes the append-only file.";
    AofRewriteCpulist "aof_rewrite_cpulist" "aof-rewrite-cpulist" K::Checked(kinds::processors),
        "", Start, "CPUs for the AOF rewrite thread; empty uses `server_cpulist`.";
    BgsaveCpulist "bgsave_cpulist" "bgsave-cpulist" K::Checked(kinds::processors), "", Start,
        "CPUs for the snapshot thread; empty uses `server_cpulist`.";
    Hz "hz" "" K::Number { min: 0, max: I32 }, "10", Live,
        "How many times a second periodic tasks run.";
    DynamicHz "dynamic-hz" "" K::YesNo, "yes", Live,
        "Let a node without work become idle: it then ticks once a second, and renews its write lease on demand.";
    Activerehashing "activerehashing" "" K::YesNo, "yes", Live,
        "Ignored: hash tables grow one bucket at a time and never rehash.";
    ShutdownTimeout "shutdown-timeout" "" ANY, "10", Live,
        "Seconds that a shutdown waits for replicas to catch up.";
    HoldfastLastCopyTimeout "holdfast-last-copy-timeout" "" ANY, "0", Live,
        "In cluster mode, seconds for which SIGTERM is delayed while no other node has the shard's data. A node that saves a snapshot at its exit does not wait.";
    ShutdownOnSigterm "shutdown-on-sigterm" "" K::Checked(kinds::shutdown_options), "default", Live,
        "SHUTDOWN options to use on SIGTERM.";
    ShutdownOnSigint "shutdown-on-sigint" "" K::Checked(kinds::shutdown_options), "default", Live,
        "SHUTDOWN options to use on SIGINT.";
    AvailabilityZone "availability-zone" "" K::Checked(kinds::one_line), "", Live,
        "Zone that INFO and HELLO report, so that clients can read from a replica in their own zone.";
    HashSeed "hash-seed" "" K::Text, "", Start,
        "Secret text that fixes the order of SCAN, so that nodes can continue each other's cursors. Empty uses `holdfast-cluster-id`, or else a random order.";
    Databases "databases" "" K::Number { min: 1, max: I32 }, "16", Start,
        "Number of databases, except in cluster mode.";
    EnableProtectedConfigs "enable-protected-configs" "" K::Word(&["no", "yes", "local"]), "no",
        Start, "Which connections may change protected directives with CONFIG SET.";
    EnableDebugCommand "enable-debug-command" "" K::Word(&["no", "yes", "local"]), "no", Start,
        "Which connections may use DEBUG.";
    EnableModuleCommand "enable-module-command" "" K::Word(&["no", "yes", "local"]), "no", Start,
        "Ignored: modules are not supported.";
    // Authentication and ACLs.
    Requirepass "requirepass" "" K::Text, "", Live, "Password of the `default` user.";
    Masterauth "masterauth" "primaryauth" K::Text, "", Live,
        "Password with which a replica authenticates to its primary.";
    Masteruser "masteruser" "primaryuser" K::Text, "", Live,
        "User as which a replica authenticates to its primary.";
    AclPubsubDefault "acl-pubsub-default" "" K::Word(&["allchannels", "resetchannels"]),
        "resetchannels", Live, "Default Pub/Sub channel permissions of new users.";
    AcllogMaxLen "acllog-max-len" "" K::Number { min: 0, max: I64 }, "128", Live,
        "Maximum number of entries in ACL LOG.";
    Aclfile "aclfile" "" K::Text, "", Start, "File of ACL users, for ACL LOAD and ACL SAVE.";
    // Memory.
    Maxmemory "maxmemory" "" SIZE, "0", Live,
        "Memory limit for data and buffers; 0 means no limit.";
    MaxmemoryPolicy "maxmemory-policy" "" K::Word(&[
        "volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl", "allkeys-lru",
        "allkeys-lfu", "allkeys-random", "noeviction",
    ]), "noeviction", Live, "Eviction policy when `maxmemory` is reached.";
    MaxmemorySamples "maxmemory-samples" "" K::Number { min: 1, max: 64 }, "5", Live,
        "Number of keys sampled for each eviction.";
    MaxmemoryEvictionTenacity "maxmemory-eviction-tenacity" "" K::Number { min: 0, max: 100 },
        "10", Live, "Time budget of one eviction cycle; 10 is 0.5 ms.";
    MaxmemoryClients "maxmemory-clients" "" K::BytesOrPercent, "0", Live,
        "Memory limit for all normal clients together, in bytes or as a percentage of `maxmemory`; 0 means no limit.";
    HoldfastMemoryLimit "holdfast-memory-limit" "" SIZE, "0", Live,
        "Limit on the resident memory of the process; 0 uses the cgroup's limit.";
    ReplicaIgnoreMaxmemory "replica-ignore-maxmemory" "slave-ignore-maxmemory" K::YesNo, "yes",
        Live, "A replica evicts nothing itself, and applies only its primary's evictions.";
    LfuLogFactor "lfu-log-factor" "" ANY, "10", Live, "How slowly the LFU counter grows.";
    LfuDecayTime "lfu-decay-time" "" ANY, "1", Live,
        "Minutes without access after which the LFU counter is decremented.";
    ActiveExpireEffort "active-expire-effort" "" K::Number { min: 1, max: 10 }, "1", Live,
        "How much CPU time is spent on removing expired keys.";
    LazyfreeLazyEviction "lazyfree-lazy-eviction" "" K::YesNo, "no", Live,
        "Propagate evictions as UNLINK instead of DEL. Large values are always freed lazily.";
    LazyfreeLazyExpire "lazyfree-lazy-expire" "" K::YesNo, "no", Live,
        "Propagate expirations as UNLINK instead of DEL. Large values are always freed lazily.";
    LazyfreeLazyServerDel "lazyfree-lazy-server-del" "" K::YesNo, "no", Live,
        "Propagate the deletions of RESTORE and SPOP as UNLINK instead of DEL. Large values are always freed lazily.";
    LazyfreeLazyUserDel "lazyfree-lazy-user-del" "" K::YesNo, "no", Live,
        "Ignored: large values are always freed lazily.";
    LazyfreeLazyUserFlush "lazyfree-lazy-user-flush" "" K::YesNo, "no", Live,
        "A flush without SYNC or ASYNC frees all memory lazily. With `no`, it starts freeing before it replies.";
    ReplicaLazyFlush "replica-lazy-flush" "slave-lazy-flush" K::YesNo, "no", Live,
        "Ignored: large values are always freed lazily.";
    Activedefrag "activedefrag" "" K::YesNo, "no", Live,
        "Move keys out of sparsely used pages, so that the pages can be returned to the kernel.";
    ActiveDefragIgnoreBytes "active-defrag-ignore-bytes" "" K::Bytes { min: 1, max: I64 }, "100mb", Live,
        "Minimum wasted memory for defragmentation to start.";
    ActiveDefragThresholdLower "active-defrag-threshold-lower" "" K::Number { min: 0, max: 1000 }, "10", Live,
        "Wasted memory, as a percentage of used memory, at which defragmentation starts.";
    ActiveDefragThresholdUpper "active-defrag-threshold-upper" "" K::Number { min: 0, max: 1000 }, "100", Live,
        "Wasted memory, as a percentage of used memory, at which defragmentation uses maximum effort.";
    ActiveDefragCycleMin "active-defrag-cycle-min" "" K::Number { min: 1, max: 99 }, "1", Live,
        "Percentage of time spent on defragmentation at the lower threshold.";
    ActiveDefragCycleMax "active-defrag-cycle-max" "" K::Number { min: 1, max: 99 }, "25", Live,
        "Percentage of time spent on defragmentation at the upper threshold.";
    ActiveDefragMaxScanFields "active-defrag-max-scan-fields" ""
        K::Number { min: 1, max: I64 }, "1000", Live,
        "Ignored: large collections are not defragmented.";
    JemallocBgThread "jemalloc-bg-thread" "" K::YesNo, "yes", Live,
        "Ignored: the allocator is mimalloc.";
    // Encodings.
    HashMaxListpackEntries "hash-max-listpack-entries" "hash-max-ziplist-entries"
        K::Number { min: 0, max: I64 }, "512", Live,
        "Maximum number of fields in a listpack-encoded hash.";
    HashMaxListpackValue "hash-max-listpack-value" "hash-max-ziplist-value" SIZE, "64", Live,
        "Maximum size of a field or value in a listpack-encoded hash.";
    ListMaxListpackSize "list-max-listpack-size" "list-max-ziplist-size"
        K::Number { min: -5, max: I32 }, "-2", Live,
        "Maximum number of elements in a list node, or -1 to -5 for a size of 4 to 64 KiB.";
    ListCompressDepth "list-compress-depth" "" ANY, "0", Live,
        "Number of uncompressed nodes at each end of a list; 0 disables compression.";
    SetMaxIntsetEntries "set-max-intset-entries" "" K::Number { min: 0, max: I64 }, "512", Live,
        "Maximum number of members in an intset-encoded set.";
    SetMaxListpackEntries "set-max-listpack-entries" "" K::Number { min: 0, max: I64 }, "128",
        Live, "Maximum number of members in a listpack-encoded set; 0 behaves like Redis 7.0.";
    SetMaxListpackValue "set-max-listpack-value" "" K::Number { min: 0, max: I64 }, "64", Live,
        "Maximum bytes of a member in a listpack-encoded set.";
    ZsetMaxListpackEntries "zset-max-listpack-entries" "zset-max-ziplist-entries"
        K::Number { min: 0, max: I64 }, "128", Live,
        "Maximum number of members in a listpack-encoded sorted set.";
    ZsetMaxListpackValue "zset-max-listpack-value" "zset-max-ziplist-value" SIZE, "64", Live,
        "Maximum size of a member in a listpack-encoded sorted set.";
    HllSparseMaxBytes "hll-sparse-max-bytes" "" SIZE, "3000", Live,
        "Maximum size of a sparse HyperLogLog.";
    StreamNodeMaxBytes "stream-node-max-bytes" "" SIZE, "4096", Live,
        "Maximum size of a stream node; 0 means no limit.";
    StreamNodeMaxEntries "stream-node-max-entries" "" K::Number { min: 0, max: I64 }, "100", Live,
        "Maximum number of entries in a stream node; 0 means no limit.";
    StreamIdmpDuration "stream-idmp-duration" "" K::Number { min: 1, max: 86_400 }, "100", Live,
        "Seconds for which a stream remembers a message of XADD IDMP, unless XCFGSET says otherwise.";
    StreamIdmpMaxsize "stream-idmp-maxsize" "" K::Number { min: 1, max: 10_000 }, "100", Live,
        "Messages that a stream remembers for each producer, unless XCFGSET says otherwise.";
    // Snapshots.
    Save "save" "" K::Checked(kinds::save), "3600 1 300 100 60 10000", Live,
        "Snapshot schedule, as pairs of seconds and changes; empty disables automatic snapshots.";
    Dbfilename "dbfilename" "" K::Checked(kinds::file_name), "dump.rdb", Protected,
        "Name of the RDB snapshot file.";
    Rdbcompression "rdbcompression" "" K::YesNo, "yes", Live, "Compress strings in snapshots.";
    HoldfastRdbDialect "holdfast-rdb-dialect" "" K::Word(&["valkey", "redis"]), "valkey", Live,
        "Format of expiring hash fields in snapshots and DUMP: that of Valkey 9, or that of Redis 7.4 and later.";
    Rdbchecksum "rdbchecksum" "" K::YesNo, "yes", Start,
        "Write a checksum at the end of snapshots.";
    RdbDelSyncFiles "rdb-del-sync-files" "" K::YesNo, "no", Live,
        "Ignored: a full synchronization leaves no file behind.";
    RdbSaveIncrementalFsync "rdb-save-incremental-fsync" "" K::YesNo, "yes", Live,
        "Ignored: snapshots are always synced incrementally.";
    RdbKeySaveDelay "rdb-key-save-delay" "" K::Number { min: -I32, max: I32 }, "0", Live,
        "Microseconds to sleep after saving each key; for tests.";
    KeyLoadDelay "key-load-delay" "" K::Number { min: -I32, max: I32 }, "0", Live,
        "Microseconds to sleep after loading each key; for tests.";
    StopWritesOnBgsaveError "stop-writes-on-bgsave-error" "" K::YesNo, "yes", Live,
        "Refuse writes after a snapshot has failed.";
    SanitizeDumpPayload "sanitize-dump-payload" "" K::Word(&["no", "yes", "clients"]), "no", Live,
        "Ignored: payloads are always validated.";
    LoadingProcessEventsIntervalBytes "loading-process-events-interval-bytes" ""
        K::Bytes { min: 1024, max: I64 }, "2mb", Live,
        "Ignored: clients are served after every 64 loaded keys.";
    // Append-only file.
    Appendonly "appendonly" "" K::YesNo, "no", Live, "Enable the append-only file (AOF).";
    Appendfilename "appendfilename" "" K::Checked(kinds::file_name), "appendonly.aof", Start,
        "Prefix of the AOF file names.";
    Appenddirname "appenddirname" "" K::Checked(kinds::file_name), "appendonlydir", Start,
        "Directory for the AOF files, inside `dir`.";
    Appendfsync "appendfsync" "" K::Word(&["everysec", "always", "no"]), "everysec", Live,
        "When the AOF is synced to disk.";
    NoAppendfsyncOnRewrite "no-appendfsync-on-rewrite" "" K::YesNo, "no", Live,
        "Ignored: a rewrite is written incrementally, so that syncs can proceed.";
    AutoAofRewritePercentage "auto-aof-rewrite-percentage" "" ANY, "100", Live,
        "Growth of the AOF, in percent, that triggers a rewrite; 0 disables automatic rewrites.";
    AutoAofRewriteMinSize "auto-aof-rewrite-min-size" "" SIZE, "64mb", Live,
        "Minimum AOF size for an automatic rewrite.";
    AofLoadTruncated "aof-load-truncated" "" K::YesNo, "yes", Live,
        "Truncate an incomplete AOF tail at startup instead of refusing to start.";
    AofUseRdbPreamble "aof-use-rdb-preamble" "" K::YesNo, "yes", Live,
        "Write the AOF base file in RDB format instead of as commands.";
    AofRewriteIncrementalFsync "aof-rewrite-incremental-fsync" "" K::YesNo, "yes", Live,
        "Ignored: the base file is always synced incrementally.";
    AofTimestampEnabled "aof-timestamp-enabled" "" K::YesNo, "no", Live,
        "Write a timestamp annotation to the AOF for each second that has writes.";
    // Replication.
    Replicaof "replicaof" "slaveof" K::Checked(kinds::replica_of), "", Start,
        "Host and port of the primary.";
    ReplicaServeStaleData "replica-serve-stale-data" "slave-serve-stale-data" K::YesNo, "yes",
        Live, "Serve reads while the link to the primary is down.";
    ReplicaReadOnly "replica-read-only" "slave-read-only" K::YesNo, "yes", Live,
        "Refuse client writes on a replica.";
    ReplicaPriority "replica-priority" "slave-priority" ANY, "100", Live,
        "Reported in INFO, for tools that choose a replica by priority.";
    ReplicaAnnounced "replica-announced" "" K::YesNo, "yes", Live,
        "Reported in INFO, to tell Sentinel whether it may show this replica to clients.";
    ReplicaAnnounceIp "replica-announce-ip" "slave-announce-ip" K::Text, "", Live,
        "Address that the primary reports for this replica.";
    ReplicaAnnouncePort "replica-announce-port" "slave-announce-port" PORT, "0", Live,
        "Port that the primary reports for this replica.";
    ReplDisklessSync "repl-diskless-sync" "" K::YesNo, "yes", Live,
        "Ignored: a full synchronization is always diskless.";
    ReplDisklessSyncDelay "repl-diskless-sync-delay" "" ANY, "0", Live,
        "Seconds that a full synchronization waits for more replicas to share its snapshot.";
    ReplDisklessSyncMaxReplicas "repl-diskless-sync-max-replicas" "" ANY, "0", Live,
        "Number of waiting replicas at which a full synchronization starts early; 0 always waits for the delay.";
    ReplDisklessLoad "repl-diskless-load" "" K::Word(&["disabled", "on-empty-db", "swapdb"]),
        "disabled", Live,
        "Ignored: the old data is kept until the new data is complete, if memory allows.";
    ReplPingReplicaPeriod "repl-ping-replica-period" "repl-ping-slave-period"
        K::Number { min: 1, max: I32 }, "10", Live, "Seconds between pings to replicas.";
    ReplTimeout "repl-timeout" "" K::Number { min: 1, max: I32 }, "60", Live,
        "Seconds of silence after which a replication link is closed.";
    ReplDisableTcpNodelay "repl-disable-tcp-nodelay" "" K::YesNo, "no", Live,
        "Ignored: the replication stream is always sent without delay.";
    ReplBacklogSize "repl-backlog-size" "" K::Bytes { min: 1, max: I64 }, "1mb", Live,
        "Size of the replication backlog for partial resynchronization.";
    ReplBacklogTtl "repl-backlog-ttl" "" ANY, "3600", Live,
        "Seconds without replicas after which the backlog is released; 0 means never.";
    MinReplicasToWrite "min-replicas-to-write" "min-slaves-to-write" ANY, "0", Live,
        "Refuse writes while fewer replicas than this are in sync.";
    MinReplicasMaxLag "min-replicas-max-lag" "min-slaves-max-lag" ANY, "10", Live,
        "Seconds of silence after which a replica no longer counts for `min-replicas-to-write`.";
    PropagationErrorBehavior "propagation-error-behavior" ""
        K::Word(&["ignore", "panic", "panic-on-replicas"]), "ignore", Live,
        "Whether a replica exits when a replicated command fails. With `ignore`, it drops the link and requests a full synchronization.";
    ReplicaIgnoreDiskWriteErrors "replica-ignore-disk-write-errors" "" K::YesNo, "no", Live,
        "Ignored: a full disk never stops replication, and a failed fsync always ends the process.";
    // The cluster.
    ClusterEnabled "cluster-enabled" "" K::YesNo, "no", Start, "Run in cluster mode.";
    ClusterConfigFile "cluster-config-file" "" K::Text, "nodes.conf", Start,
        "File for the cluster state, inside `dir`.";
    ClusterPort "cluster-port" "" PORT, "0", Start,
        "Cluster bus port; 0 uses the client port plus 10000.";
    ClusterNodeTimeout "cluster-node-timeout" "" K::Number { min: 0, max: I64 }, "15000", Live,
        "Milliseconds of silence after which a node is suspected to have failed.";
    ClusterAnnounceIp "cluster-announce-ip" "" K::Text, "", Live,
        "IP address announced to other nodes and clients.";
    ClusterAnnouncePort "cluster-announce-port" "" PORT, "0", Live,
        "Client port announced to other nodes and clients.";
    ClusterAnnounceBusPort "cluster-announce-bus-port" "" PORT, "0", Live,
        "Cluster bus port announced to other nodes.";
    ClusterAnnounceTlsPort "cluster-announce-tls-port" "" PORT, "0", Live,
        "TLS client port announced to other nodes and clients.";
    ClusterAnnounceHumanNodename "cluster-announce-human-nodename" ""
        K::Checked(kinds::human_name), "", Live,
        "Human-readable node name, shown in the logs of other nodes.";
    ClusterAnnounceHostname "cluster-announce-hostname" "" K::Checked(kinds::host_name), "", Live,
        "Host name announced to other nodes and clients.";
    ExternalAddress "external-address" "" K::Checked(kinds::external_address), "", Live,
        "The `host:port` at which external clients reach this node's `external-port`. Other nodes redirect their external clients to it.";
    ClusterPreferredEndpointType "cluster-preferred-endpoint-type" ""
        K::Word(&["ip", "hostname", "unknown-endpoint"]), "ip", Live,
        "Whether redirects name a node by IP address, by host name, or by port only.";
    ClusterReplicaValidityFactor "cluster-replica-validity-factor"
        "cluster-slave-validity-factor" ANY, "10", Live,
        "A replica that was disconnected for more than about this many node timeouts does not run for election; 0 disables the check.";
    ClusterReplicaNoFailover "cluster-replica-no-failover" "cluster-slave-no-failover" K::YesNo,
        "no", Live, "Never start an automatic failover.";
    ClusterMigrationBarrier "cluster-migration-barrier" "" ANY, "1", Live,
        "Number of replicas that a primary keeps when one migrates to a primary without replicas.";
    ClusterAllowReplicaMigration "cluster-allow-replica-migration" "" K::YesNo, "yes", Live,
        "Allow replicas to migrate to primaries that have none.";
    ClusterRequireFullCoverage "cluster-require-full-coverage" "" K::YesNo, "yes", Live,
        "Stop serving all slots while any slot has no owner.";
    ClusterAllowReadsWhenDown "cluster-allow-reads-when-down" "" K::YesNo, "no", Live,
        "Serve reads of this node's slots while the cluster is down.";
    ClusterAllowPubsubshardWhenDown "cluster-allow-pubsubshard-when-down" "" K::YesNo, "yes",
        Live, "Serve shard channels while the cluster is down.";
    ClusterSlotStatsEnabled "cluster-slot-stats-enabled" "" K::YesNo, "no", Live,
        "Collect CPU time and network bytes per slot, for CLUSTER SLOT-STATS.";
    ClusterLinkSendbufLimit "cluster-link-sendbuf-limit" "" SIZE, "0", Live,
        "Maximum size of a cluster bus link's send buffer; 0 uses the built-in limit.";
    // Monitoring.
    SlowlogLogSlowerThan "slowlog-log-slower-than"
        "commandlog-execution-slower-than" K::Number { min: -1, max: I64 }, "10000",
        Live, "Microseconds from which a command is logged as slow; -1 disables the log.";
    SlowlogMaxLen "slowlog-max-len" "commandlog-slow-execution-max-len"
        K::Number { min: 0, max: I64 }, "128", Live, "Maximum number of entries in the slow log.";
    CommandlogRequestLargerThan "commandlog-request-larger-than" ""
        K::Number { min: -1, max: I64 }, "1048576", Live,
        "Bytes from which a request is logged as large; -1 disables the log.";
    CommandlogLargeRequestMaxLen "commandlog-large-request-max-len" ""
        K::Number { min: 0, max: I64 }, "128", Live,
        "Maximum number of entries in the log of large requests.";
    CommandlogReplyLargerThan "commandlog-reply-larger-than" ""
        K::Number { min: -1, max: I64 }, "1048576", Live,
        "Bytes from which a reply is logged as large; -1 disables the log.";
    CommandlogLargeReplyMaxLen "commandlog-large-reply-max-len" ""
        K::Number { min: 0, max: I64 }, "128", Live,
        "Maximum number of entries in the log of large replies.";
    LatencyMonitorThreshold "latency-monitor-threshold" "" K::Number { min: 0, max: I64 }, "0",
        Live, "Milliseconds from which LATENCY records an event; 0 disables the monitor.";
    LatencyTracking "latency-tracking" "" K::YesNo, "yes", Live,
        "Keep a latency histogram for each command.";
    LatencyTrackingInfoPercentiles "latency-tracking-info-percentiles" ""
        K::Checked(kinds::percentiles), "50 99 99.9", Live,
        "Latency percentiles that INFO reports.";
    NotifyKeyspaceEvents "notify-keyspace-events" "" K::Checked(kinds::notify_classes), "", Live,
        "Classes of keyspace notifications to publish, one letter each.";
    TrackingTableMaxKeys "tracking-table-max-keys" "" K::Number { min: 0, max: I64 }, "1000000",
        Live, "Maximum number of keys remembered for CLIENT TRACKING; 0 means no limit.";
    WatchdogPeriod "watchdog-period" "" ANY, "0", Live, "Ignored: `/livez` monitors the command thread.";
    // Scripts.
    LuaTimeLimit "lua-time-limit" "busy-reply-threshold" K::Number { min: 0, max: I64 }, "5000",
        Live, "Milliseconds after which a running script makes the node reply BUSY; 0 means never.";
    HoldfastScriptInstructionsMax "holdfast-script-instructions-max" ""
        K::Number { min: 0, max: I64 }, "0", Live,
        "Number of Lua instructions after which a script fails; 0 means no limit.";
    HoldfastLuaMemoryLimit "holdfast-lua-memory-limit" "" K::Bytes { min: 16 << 20, max: I64 }, "256mb", Live,
        "Memory that Lua may use for scripts, and again for functions.";
    LuaEnableDeprecatedApi "lua-enable-deprecated-api" "lua-enable-insecure-api" K::YesNo, "no", Start,
        "Expose `getfenv`, `setfenv` and `newproxy` to scripts.";
    // Later releases add their rows here, so that each `Name` keeps its number.
    ClusterDatabases "cluster-databases" "" K::Number { min: 1, max: 256 }, "1", Live,
        "Number of databases in cluster mode. It cannot be lowered while a database that it would remove has keys.";
    SentinelPort "sentinel-port" "" PORT, "0", Live,
        "With `holdfast-mode standalone`, a port that serves the Sentinel protocol, in plaintext while `port` is open and with TLS while `tls-port` is; 0 disables it.";
    SentinelMasterName "sentinel-master-name" "" K::Checked(kinds::master_name), "mymaster", Live,
        "The name under which `sentinel-port` reports the primary.";
    SearchTimeout "search-timeout" "" K::Number { min: 0, max: I64 }, "10000", Live,
        "Milliseconds after which a search command without `TIMEOUT` fails; 0 means no limit.";
    SearchOnTimeout "search-on-timeout" "" K::Word(&["fail"]), "fail", Live, "What a search does at its timeout. Holdfast never returns a partial result.";
    SearchDefaultDialect "search-default-dialect" "search-dialect" K::Number { min: 0, max: 4 }, "1", Live, "The syntax of a query without `DIALECT`; 0 selects the syntax and the replies of valkey-search.";
    SearchMaxSearchResults "search-max-search-results" "" K::Number { min: 1, max: I64 }, "1000000", Live, "Maximum of the offset plus the count of a search's `LIMIT`.";
    HoldfastStandby "holdfast-standby" "" K::Text, "", Live,
        "Unless empty, clients get READONLY for writes, keys neither expire nor are evicted, and the node accepts a standby's agent. The value identifies this period as a standby.";
    HoldfastShrink "holdfast-shrink" "" K::YesNo, "no", Live,
        "Prepare for a lower memory limit: compact the keys as with `activedefrag`, and drop the files in `dir` from the page cache once a second.";
}
