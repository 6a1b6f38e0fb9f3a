//! The directives that the operator owns. Neither `spec.config` nor a client may set them.

use crate::Name;

/// Why a user cannot set this directive, or the field to use instead.
pub fn why_owned(name: Name) -> Option<&'static str> {
    OWNED.iter().find(|row| row.1.contains(&name)).map(|row| row.0)
}

/// The owned directives, by what the user is told.
#[rustfmt::skip]
const OWNED: &[(&str, &[Name])] = {
    use Name as N;
    &[
        ("set spec.maxMemory instead", &[N::Maxmemory]),
        ("set spec.resources.limits.memory instead", &[N::HoldfastMemoryLimit]),
        ("set spec.persistence.mode instead", &[N::Appendonly, N::Save]),
        ("set spec.persistence.fsync instead", &[N::Appendfsync]),
        ("set spec.failover.nodeTimeoutMs instead", &[N::ClusterNodeTimeout]),
        ("set spec.rebalance.bandwidthPerSecond instead", &[N::HoldfastMigrationRate]),
        ("set spec.networking.endpointType instead", &[N::ClusterPreferredEndpointType]),
        ("set spec.networking.external instead", &[N::ExternalPort, N::ExternalAddress]),
        ("set spec.auth.users instead", &[N::UsersFile, N::Aclfile]),
        ("set spec.auth.defaultUser instead", &[
            N::Requirepass, N::RequirepassFile, N::Masterauth, N::MasterauthFile, N::Masteruser,
            N::ProtectedMode,
        ]),
        ("set spec.tls instead", &[
            N::TlsPort, N::TlsCertFile, N::TlsKeyFile, N::TlsKeyFilePass, N::TlsClientCertFile,
            N::TlsClientKeyFile, N::TlsClientKeyFilePass, N::TlsCaCertFile, N::TlsCaCertDir,
        ]),
        ("set spec.tls.clientAuth instead", &[N::TlsAuthClients]),
        ("set spec.tls.bus instead", &[N::TlsCluster, N::TlsReplication, N::TlsTransition]),
        ("set spec.replicasPerShard instead", &[N::Replicaof, N::ClusterAllowReplicaMigration]),
        ("the port is fixed; spec.tls.plaintextPort closes it", &[N::Port]),
        ("Services and probes rely on fixed listeners", &[
            N::Bind, N::BindSourceAddr, N::ClusterPort, N::ControlPort, N::AdminPort,
            N::Unixsocket, N::Unixsocketperm,
        ]),
        ("each pod announces its own address; see spec.networking", &[
            N::ClusterAnnounceIp, N::ClusterAnnouncePort, N::ClusterAnnounceBusPort,
            N::ClusterAnnounceTlsPort, N::ClusterAnnounceHostname, N::ClusterAnnounceHumanNodename,
            N::ReplicaAnnounceIp, N::ReplicaAnnouncePort,
        ]),
        ("the operator manages the nodes through it", &[
            N::ClusterEnabled, N::ControlPasswordFile, N::FollowConfigFile, N::HoldfastClusterId,
            N::HoldfastPodUid,
        ]),
        ("only this cluster's nodes may join it", &[
            N::ClusterAllowForeignNodes, N::TlsPeerNameCheck,
        ]),
        ("set spec.auth.passwordGraceSeconds instead", &[N::PasswordFileGrace]),
        ("the data files have fixed paths; see spec.storage", &[
            N::Dir, N::Dbfilename, N::Appendfilename, N::Appenddirname, N::ClusterConfigFile,
        ]),
        ("it would let clients write files or crash the node", &[
            N::EnableProtectedConfigs, N::EnableDebugCommand,
        ]),
        ("the node logs JSON to standard output", &[N::Logfile, N::LogFormat, N::SyslogEnabled]),
        ("the kubelet manages the process", &[
            N::Daemonize, N::Supervised, N::Pidfile, N::OomScoreAdj, N::OomScoreAdjValues,
        ]),
        ("safe failovers rely on it; see spec.failover", &[
            N::HoldfastLeaseMs, N::ClusterReplicaNoFailover,
        ]),
        ("a terminating pod must hand over its writes first", &[
            N::ShutdownTimeout, N::ShutdownOnSigterm, N::ShutdownOnSigint,
        ]),
        ("set spec.podTemplate.terminationGracePeriodSeconds instead", &[
            N::HoldfastLastCopyTimeout,
        ]),
        ("a replica must keep the same keys as its primary", &[
            N::ReplicaReadOnly, N::ReplicaIgnoreMaxmemory,
        ]),
        ("a pod must be able to start after a crash", &[N::AofLoadTruncated]),
        ("the operator sets it to the zone of each pod", &[N::AvailabilityZone]),
        ("the operator sets it while it lowers a memory limit", &[N::HoldfastShrink]),
        ("the nodes of a cluster share a seed already", &[N::HashSeed]),
        ("set spec.databases instead", &[N::Databases, N::ClusterDatabases]),
        ("set spec.mode instead", &[N::HoldfastMode, N::ReadPort, N::TlsReadPort]),
        ("set spec.sentinel instead", &[N::SentinelPort, N::SentinelMasterName]),
        ("set spec.arbiters instead", &[N::HoldfastArbiter]),
        ("set spec.durability instead", &[N::HoldfastDurability, N::HoldfastMinCopies]),
        ("set spec.backup instead", &[N::HoldfastLogMarks]),
        ("set spec.bootstrap instead", &[N::HoldfastBootstrap]),
        ("set spec.standby instead", &[N::HoldfastStandby]),
        ("it stalls the node, and exists only for tests", &[N::RdbKeySaveDelay, N::KeyLoadDelay]),
    ]
};
