//! `spec.backup` and `spec.bootstrap`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Resources, SecretKey};

/// Where and when to back up.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Backup {
    /// Where backups are stored. Each cluster has its own directory there, so it can be shared.
    pub destination: StoreLocation,
    /// When to create a RedisBackup, in the syntax of a CronJob: `0 3 * * *` or `@daily`. The first
    /// one is created at once, and a failed one is retried. By default, backups are taken only on
    /// demand.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<String>,
    /// The time zone of `schedule`, as an IANA name such as `Europe/Berlin`. A time that the clocks
    /// skip is due when they change, and one that they repeat is due once. Defaults to UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
    /// How long backups and the archive are kept, in hours, days or weeks: `12h`, `30d` or `4w`.
    /// The newest backup is always kept. By default, nothing expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<String>,
    /// Archives every write, for point-in-time restore. Defaults to false.
    #[serde(default)]
    pub continuous: bool,
    /// Settings of the pod `NAME-backup-0`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod: Option<AgentPod>,
}

/// An object store or a volume.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct StoreLocation {
    /// `s3://BUCKET/PATH`, `gs://BUCKET/PATH` or `az://CONTAINER/PATH`. With `holdfast local`, also
    /// `file:///DIRECTORY`. Set either this or `claimName`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// A PersistentVolumeClaim in the cluster's namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub claim_name: Option<String>,
    /// The URL of an S3-compatible or Azure service. Defaults to the provider's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    /// The S3 region. Defaults to `us-east-1`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// A Secret with the provider's variables, such as `AWS_ACCESS_KEY_ID` and
    /// `AWS_SECRET_ACCESS_KEY`, and optionally `ca.crt`, `HTTPS_PROXY` and `NO_PROXY`. Defaults to
    /// the pod's workload identity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials_secret: Option<String>,
    /// A Secret whose entry `age.key` is an age identity file. Its first key encrypts, and each key
    /// decrypts. Without the key, nothing can be restored. By default nothing is encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption_secret: Option<String>,
}

impl StoreLocation {
    /// Identifies the store, whatever the credentials are.
    pub(crate) fn store_id(&self) -> String {
        [&self.url, &self.claim_name, &self.endpoint]
            .map(|part| part.as_deref().unwrap_or_default())
            .join(" ")
    }
}

/// The pod that moves the data.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct AgentPod {
    /// A ServiceAccount with a workload identity. Defaults to that of the nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service_account_name: Option<String>,
    /// Labels in addition to those of `podTemplate`. The operator's own labels take precedence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub labels: Option<BTreeMap<String, String>>,
    /// Annotations in addition to those of `podTemplate`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub annotations: Option<BTreeMap<String, String>>,
    /// CPU and memory. Defaults to small requests and the nodes' limits, with at least 512Mi. A
    /// point-in-time restore requests the memory of a full shard.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,
}

/// The initial data of a cluster.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Bootstrap {
    /// Restores a backup or a point in time, into any number of shards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<Recovery>,
    /// Copies a live Redis or Valkey, or RDB files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub import: Option<Import>,
    /// Settings of the pod `NAME-bootstrap-0`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod: Option<AgentPod>,
}

/// What to restore.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Recovery {
    /// The name of a backup in `source`, or without `source` of a RedisBackup in this namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<String>,
    /// The `backup.destination` of the original cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<StoreLocation>,
    /// The original cluster, if `source` has several: `NAME`, `NAME.NAMESPACE` or its directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// Restores every write before this second, given in RFC 3339. Without this and `backup`, the
    /// newest state is restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target_time: Option<String>,
}

/// What to import.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Import {
    /// The `HOST:PORT` of a primary, of any cluster node, or of a Sentinel. The import follows the
    /// source until `kubectl holdfast cutover`. Set either this or `files`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// Required if `address` is a Sentinel.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sentinel: Option<Sentinel>,
    /// The ACL user. Defaults to `default`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub username: Option<String>,
    /// The user's password. By default none is sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_secret_ref: Option<SecretKey>,
    /// Connects with TLS. `{}` trusts the public CAs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<SourceTls>,
    /// Uses SCAN and DUMP even if the source allows PSYNC. Defaults to false.
    #[serde(default)]
    pub scan_only: bool,
    /// Copies the source once and opens the cluster, without a cutover. Stop the writers first. It
    /// needs neither PSYNC nor keyspace notifications. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub once: bool,
    /// RDB files. The cluster opens once they are loaded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<RdbFiles>,
}

/// How to ask Sentinel for the primary.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Sentinel {
    /// The name under which Sentinel monitors the primary, such as `mymaster`.
    pub name: String,
    /// Sentinel's own password. By default none is sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_secret_ref: Option<SecretKey>,
}

/// TLS to the source of an import.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct SourceTls {
    /// A Secret with `ca.crt`, or a client certificate in `tls.crt` and `tls.key`, or both.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_name: Option<String>,
    /// The name that the servers' certificates must have. Defaults to the host in `address`, or to
    /// the host name that a server is announced with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_name: Option<String>,
}

/// RDB files in a store.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RdbFiles {
    /// The store.
    pub source: StoreLocation,
    /// The paths within the store, one for each primary.
    #[schemars(length(min = 1, max = 500))]
    pub paths: Vec<String>,
}
