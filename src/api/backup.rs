//! The `RedisBackup` object, and the parts of a cluster's status about backups and its bootstrap.

#![expect(clippy::duplicated_attributes, reason = "each printer column has a name and a type")]

use kube::{CustomResource, ResourceExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::StoreLocation;

/// Annotation of a RedisBackup: whenever its value changes, the backup is verified.
pub const ANNOTATION_VERIFY: &str = "holdfast.dev/verify";
/// Annotation of a cluster: whenever its value changes, its import tries a cutover. The words
/// `full`, `force` and `pause=SECONDS` in it are options.
pub const ANNOTATION_CUTOVER: &str = "holdfast.dev/cutover";
/// Annotation of a cluster: whenever its value changes, its import may give up its copy once.
pub const ANNOTATION_REIMPORT: &str = "holdfast.dev/reimport";
/// Annotation of a RedisBackup: `true` exempts the backup from retention, and `false` ends that.
pub const ANNOTATION_KEEP: &str = "holdfast.dev/keep";
/// Annotation of a RedisBackup: `true` deletes the backup from the store, and then the object.
pub const ANNOTATION_DELETE_BACKUP: &str = "holdfast.dev/delete-backup";
/// Label of a RedisBackup that the operator has created, and deletes when it expires.
pub const LABEL_SCHEDULED: &str = "holdfast.dev/scheduled";

/// The backup to take. It cannot be changed.
#[derive(CustomResource, Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq)]
#[kube(
    group = "holdfast.dev",
    version = "v1alpha1",
    kind = "RedisBackup",
    namespaced,
    status = "RedisBackupStatus",
    derive = "PartialEq",
    doc = "One backup of a RedisCluster. Deleting the object does not delete the backup.",
    printcolumn(
        name = "Cluster",
        type_ = "string",
        json_path = ".spec.cluster",
        description = "The RedisCluster"
    ),
    printcolumn(
        name = "Status",
        type_ = "string",
        json_path = ".status.phase",
        description = "The phase"
    ),
    printcolumn(
        name = "Percent",
        type_ = "integer",
        json_path = ".status.progress.percent",
        description = "Progress while it runs"
    ),
    printcolumn(
        name = "Bytes",
        type_ = "integer",
        json_path = ".status.sizeBytes",
        description = "Size in the store"
    ),
    printcolumn(
        name = "Kept",
        type_ = "boolean",
        json_path = ".status.kept",
        priority = 1,
        description = "Exempt from retention"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp",
        description = "Time since creation"
    ),
    printcolumn(
        name = "Message",
        type_ = "string",
        priority = 1,
        json_path = ".status.message",
        description = "Details"
    )
)]
pub struct RedisBackupSpec {
    /// The name of a RedisCluster in this namespace that has `spec.backup`.
    #[schemars(length(min = 1, max = 40))]
    pub cluster: String,
}

impl RedisBackup {
    /// Its ID in the store. An object that is created again takes a new backup.
    pub fn id(&self) -> String {
        format!("{:.200}.{:.8}", self.name_any(), self.uid().unwrap_or_default())
    }

    /// The phase in its status.
    pub fn phase(&self) -> BackupPhase {
        self.status.as_ref().map_or_default(|status| status.phase)
    }

    /// The value of [`ANNOTATION_KEEP`]. A mistyped one keeps the backup.
    pub(crate) fn keep_request(&self) -> Option<bool> {
        self.annotations().get(ANNOTATION_KEEP).map(|value| value != "false")
    }

    pub(crate) fn has_delete_request(&self) -> bool {
        self.annotations().get(ANNOTATION_DELETE_BACKUP).is_some_and(|value| value == "true")
    }
}

impl RedisBackupStatus {
    /// The command that deletes the backup with this ID without its cluster.
    pub(crate) fn delete_command(&self, id: &str) -> String {
        let store = self.destination.clone().unwrap_or_default();
        let options = [("endpoint", store.endpoint), ("region", store.region)]
            .map(|(flag, value)| value.map_or_default(|text| format!(" --{flag} {text}")));
        format!(
            "holdfast backup delete {}{} --cluster {} --backup {id}",
            store.url.as_deref().unwrap_or("DIRECTORY"),
            options.concat(),
            self.directory.as_deref().unwrap_or_default()
        )
    }
}

/// The phase of a backup.
#[derive(
    Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord,
)]
pub enum BackupPhase {
    /// It has not started.
    #[default]
    Pending,
    /// It is being taken.
    Running,
    /// It can be restored.
    Completed,
    /// It is not tried again. The schedule creates another RedisBackup instead.
    Failed,
    /// It is no longer in the store.
    Expired,
}

/// The observed state of the backup.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct RedisBackupStatus {
    /// `Pending`, `Running`, `Completed`, `Failed` or `Expired`.
    pub phase: BackupPhase,
    /// Why it has failed, in one word.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// What it is doing or waiting for, or why it has failed.
    pub message: String,
    /// Present while it is taken or verified.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<TransferProgress>,
    /// It has every write that was acknowledged before this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<String>,
    /// When it was completed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completed_at: Option<String>,
    /// When it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_at: Option<String>,
    /// The store exempts it from retention. Set the annotation `holdfast.dev/keep` to `true` or
    /// `false` to change that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub kept: bool,
    /// Why the annotation `holdfast.dev/keep` or `holdfast.dev/delete-backup` cannot be carried
    /// out, and what to do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<String>,
    /// Its compressed size.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size_bytes: Option<i64>,
    /// The store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub destination: Option<StoreLocation>,
    /// The cluster's directory in the store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub directory: Option<String>,
    /// The result of the last `kubectl holdfast verify-backup`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verification: Option<RequestResult>,
}

/// The answer to a request that was made with an annotation.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct RequestResult {
    /// The annotation's value.
    pub request: String,
    /// Whether it has succeeded.
    pub succeeded: bool,
    /// A summary, or the error.
    pub message: String,
}

/// The progress of a transfer.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct TransferProgress {
    /// An estimate from 0 to 99.
    pub percent: i32,
    /// The mean rate of uncompressed data.
    pub bytes_per_second: i64,
    /// The estimated time remaining.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub eta_seconds: Option<i64>,
}

impl TransferProgress {
    /// `None` unless the transfer is running.
    pub(crate) fn of(progress: &holdfast_wire::backup_agent::Progress) -> Option<Self> {
        let share = (progress.done as f64 / progress.total.max(1) as f64).min(0.99);
        let seconds = progress.elapsed_ms.max(1) as f64 / 1000.0;
        (progress.started_ms > 0 && !progress.is_finished).then(|| Self {
            percent: (share * 100.0) as i32,
            bytes_per_second: (progress.bytes as f64 / seconds) as i64,
            eta_seconds: (share > 0.0).then(|| (seconds / share - seconds).ceil() as i64),
        })
    }
}

/// The backups of a cluster.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct BackupStatus {
    /// The cluster's directory in the store.
    pub directory: String,
    /// When the newest complete backup began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_backup_time: Option<String>,
    /// The last time of `schedule` for which a RedisBackup was created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_schedule_time: Option<String>,
    /// The name of that RedisBackup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_scheduled: Option<String>,
    /// The newest 16 periods in which every second can be restored, oldest first.
    pub windows: Vec<RecoveryWindow>,
    /// Every write before this time is archived. While nothing is written, it is later than the
    /// end of the last window.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archived_until: Option<String>,
    /// For how long writes may not have been archived. Absent unless `continuous` is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive_lag_seconds: Option<i64>,
}

/// A period that can be restored.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct RecoveryWindow {
    /// The first valid `targetTime`.
    pub from: String,
    /// The last valid `targetTime`.
    pub to: String,
}

/// The stage of a restore or an import.
#[derive(
    Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord,
)]
pub enum BootstrapStage {
    /// Nothing has been written.
    #[default]
    Pending,
    /// The cluster was empty, and its data may be replaced.
    Loading,
    /// The data is complete.
    Opening,
    /// Clients are admitted.
    Completed,
}

/// A restore or an import.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct BootstrapStatus {
    /// `Pending`, `Loading`, `Opening` or `Completed`.
    pub stage: BootstrapStage,
    /// The current step, the last error, or a summary of the result.
    pub message: String,
    /// Present while the data is copied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<TransferProgress>,
    /// How far an import is behind its source, in bytes or keys. Present after the first copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag: Option<String>,
    /// The number of keys that were loaded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<u64>,
    /// The last cutover that was refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cutover: Option<RequestResult>,
    /// Whether the agent has taken the last `kubectl holdfast reimport`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reimport: Option<RequestResult>,
    /// A hash of the `spec.bootstrap` that was loaded, to recognize later edits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spec_hash: Option<String>,
}

/// A Unix time as RFC 3339.
pub(crate) fn date(at_ms: i64) -> String {
    let time = k8s_openapi::jiff::Timestamp::from_millisecond(at_ms);
    time.map_or_default(|at| at.to_string())
}

/// A Unix time as RFC 3339, in whole seconds.
pub(crate) fn second_of(at_ms: i64) -> String {
    k8s_openapi::jiff::Timestamp::from_second(at_ms / 1000).unwrap_or_default().to_string()
}

/// The Unix milliseconds of an RFC 3339 time.
pub(crate) fn ms_of(time: &str) -> Option<i64> {
    time.trim().parse().ok().map(k8s_openapi::jiff::Timestamp::as_millisecond)
}
