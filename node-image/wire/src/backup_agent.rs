//! The protocol between the operator and a backup agent (`holdfast-backup`).
//!
//! [`Settings`] are the agent's argument. A connection to its control port has three lines:
//!
//! ```text
//!   agent      a nonce
//!   operator   a signature, a space, and Instructions or null
//!   agent      State
//! ```
//!
//! The signature is the HMAC-SHA256 of the nonce and the JSON with the control password, in
//! hexadecimal. An agent can be older than the operator, so every field has a default. A new field
//! of [`Settings`] is left out at its default, because a changed argument restarts the pod.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Not;

use serde::{Deserialize, Serialize};

/// The revision of this protocol. An agent refuses to start if its argument `--needs-revision` is
/// higher, because it would ignore a setting.
pub const REVISION: u32 = 1;

/// What an agent is started with.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Settings {
    /// The port for the operator.
    pub control_port: u16,
    /// The file with the control password. The agent also derives its login to the nodes from it.
    pub password_file: String,
    /// The agent uses only nodes with this cluster ID.
    pub cluster_id: String,
    /// The nodes' `host:port`, for use until the operator sends their addresses.
    pub seed: String,
    /// The directory with `ca.crt`, `tls.crt` and `tls.key`, if the nodes use TLS.
    pub tls_dir: Option<String>,
    /// The job.
    pub job: Option<Job>,
    /// Takes the place of `job` in the agent of a standby.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub standby: Option<StandbyJob>,
}

/// What a standby follows. With both, the archive fills the gaps in the source's streams.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct StandbyJob {
    /// A live cluster.
    pub source: Option<ImportJob>,
    /// A continuous archive. Only `location` and `cluster` are set.
    pub archive: Option<RecoveryJob>,
    /// How old a write of the archive must be.
    pub delay_ms: i64,
}

/// What an agent is for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Job {
    /// Takes, verifies and expires backups.
    Backup(BackupJob),
    /// Loads a backup or a point in time.
    Recovery(RecoveryJob),
    /// Follows a live server.
    Import(ImportJob),
    /// Loads the RDB files with these paths.
    Files(Location, Vec<String>),
}

/// An object store or a directory.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Location {
    /// A URL, or the path of a directory.
    pub url: String,
    /// The URL of an S3-compatible or Azure service.
    pub endpoint: Option<String>,
    /// The S3 region.
    pub region: Option<String>,
    /// A directory with one file for each credential.
    pub credentials_dir: Option<String>,
    /// An age identity file. Its first key encrypts, and each one decrypts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_file: Option<String>,
}

/// See [`Job::Backup`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct BackupJob {
    /// The store.
    pub location: Location,
    /// The cluster's directory in it.
    pub directory: String,
    /// Whether to archive the replication streams.
    pub continuous: bool,
    /// How long backups are kept. `None` keeps them all.
    pub retention_ms: Option<i64>,
}

/// See [`Job::Recovery`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RecoveryJob {
    /// The store.
    pub location: Location,
    /// A cluster's directory in it, or its leading parts.
    pub cluster: Option<String>,
    /// The name or the ID of a backup.
    pub backup: Option<String>,
    /// The Unix time to restore.
    pub target_ms: Option<i64>,
}

/// See [`Job::Import`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ImportJob {
    /// The `host:port` of a server, a cluster node or a Sentinel.
    pub address: String,
    /// The name under which Sentinel knows the primary.
    pub sentinel_name: Option<String>,
    /// The file with Sentinel's password.
    pub sentinel_password_file: Option<String>,
    /// The ACL user.
    pub username: Option<String>,
    /// The file with the password.
    pub password_file: Option<String>,
    /// Whether the source uses TLS.
    pub tls: bool,
    /// A directory that may have `ca.crt`, `tls.crt` and `tls.key`.
    pub tls_dir: Option<String>,
    /// The name for which the source's certificates must be valid.
    pub server_name: Option<String>,
    /// Never use PSYNC.
    pub scan_only: bool,
    /// Copy the source once and open the cluster, without following it.
    #[serde(skip_serializing_if = "Not::not")]
    pub once: bool,
}

/// The desired state of a running agent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Instructions {
    /// The nodes' `host:port`.
    pub seeds: Vec<String>,
    /// The work to do, in order.
    pub tasks: Vec<Task>,
    /// The cluster's data may be replaced.
    pub load: bool,
    /// A request to finish an import.
    pub cutover: Option<Cutover>,
    /// The end of the load is recorded, so clients may be admitted.
    pub open: bool,
    /// The cluster opens only if it still has this many keys.
    pub keys: u64,
    /// By ID, whether a backup is exempt from retention. Others stay as they are.
    pub keep: BTreeMap<String, bool>,
    /// The IDs of the backups to delete from the store.
    pub delete: BTreeSet<String>,
    /// Identifies the user's consent to give up an import's copy, or a standby's data.
    pub recopy: Option<String>,
}

/// One backup to take or to verify.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Task {
    /// The backup's ID: its name, a dot and a unique suffix.
    pub backup: String,
    /// Identifies a request to verify the backup. `None` takes it.
    pub verify: Option<String>,
}

impl Task {
    /// The key of its entry in [`State::tasks`].
    pub fn key(&self) -> String {
        format!("{}/{}", self.backup, self.verify.as_deref().unwrap_or_default())
    }
}

/// A request to finish an import. Each is tried once.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Cutover {
    /// Identifies the request.
    pub id: String,
    /// Compare every key instead of a sample.
    pub full: bool,
    /// Pause the source's writers for this long, unless it is 0.
    pub pause_seconds: u32,
    /// Open with the copy as it is, although it cannot be compared with the source.
    pub force: bool,
}

/// Why something has failed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Failure {
    /// A condition reason.
    pub reason: String,
    /// What happened, and what to do.
    pub message: String,
}

/// How far a backup, a verification or a load has come.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Progress {
    /// The Unix time of the start.
    pub started_ms: i64,
    /// How long it has run.
    pub elapsed_ms: i64,
    /// The work done, in the unit of `total`.
    pub done: u64,
    /// An estimate of all work, or 0.
    pub total: u64,
    /// The bytes read, uncompressed.
    pub bytes: u64,
    /// The current step, or a summary of the result.
    pub step: String,
    /// The last error. Unless `is_finished`, the work is tried again.
    pub failure: Option<Failure>,
    /// It has succeeded, or has failed for good.
    pub is_finished: bool,
}

/// A complete backup.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct StoredBackup {
    /// The Unix time of its start.
    pub started_ms: i64,
    /// The Unix time of its end.
    pub completed_ms: i64,
    /// Its size in the store.
    pub stored_bytes: u64,
    /// Retention does not delete it.
    pub is_kept: bool,
}

/// What an agent reports.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct State {
    /// The agent's [`REVISION`].
    pub revision: u32,
    /// The instructions that it follows.
    pub instructions: Instructions,
    /// It soon stops deleting from the store, unless it gets its instructions again.
    pub needs_mandate: bool,
    /// By [`Task::key`], the tasks that have started.
    pub tasks: BTreeMap<String, Progress>,
    /// By ID, the backups in the store. `None` until it has been listed.
    pub backups: Option<BTreeMap<String, StoredBackup>>,
    /// The first and the last Unix time in milliseconds of each period that can be restored.
    pub windows: Vec<(i64, i64)>,
    /// Every write before this Unix time can be restored. While nothing is written, it is later
    /// than the end of the last window.
    pub archived_ms: Option<i64>,
    /// The agent has read writes that cannot be restored yet.
    pub is_behind: bool,
    /// The archive lacks the final mark of some shard, so that shard may have had later writes.
    pub is_unfinished: bool,
    /// The IDs in [`Instructions::delete`] that are no longer in the store.
    pub deleted: BTreeSet<String>,
    /// By activity, the errors that are being retried.
    pub failures: BTreeMap<String, Failure>,
    /// A restore or an import.
    pub load: Progress,
    /// The number of keys when the load ended.
    pub loaded_keys: u64,
    /// How far an import is behind its source. `None` until the first copy is complete.
    pub lag: Option<String>,
    /// The ID of the last cutover that was refused, and why.
    pub refused_cutover: Option<(String, String)>,
    /// All nodes admit clients.
    pub is_open: bool,
    /// What the agent of a standby adds to `load`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub standby: Option<crate::standby::FollowerState>,
}
