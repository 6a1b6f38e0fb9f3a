//! Translates `spec.backup`, `spec.bootstrap` or `spec.standby` into a job and its volumes.

use holdfast_wire::backup_agent::{BackupJob, ImportJob, Job, Location, RecoveryJob, StandbyJob};
use serde_json::{Value, json};

use super::backup_directory;
use crate::api::{
    AgentPod, BackupPhase, BootstrapStage, Import, Recovery, RedisBackup, SecretKey, Standby,
    StoreLocation, ms_of,
};
use crate::validate::ValidatedCluster;

/// The entry of `encryptionSecret`.
const KEY_ENTRY: &str = "age.key";

/// A pod's volumes and mounts. Each method adds one, and returns its path.
#[derive(Default)]
pub(super) struct Mounts {
    pub(super) volumes: Vec<Value>,
    pub(super) mounts: Vec<Value>,
}

impl Mounts {
    fn add(&mut self, name: &str, kind: &str, source: Value, is_read_only: bool) -> String {
        let path = format!("/holdfast-mounts/{name}");
        self.volumes.push(json!({"name": name, kind: source}));
        self.mounts.push(json!({"name": name, "mountPath": path, "readOnly": is_read_only}));
        path
    }

    pub(super) fn secret(&mut self, name: &str, secret: &str) -> String {
        self.add(name, "secret", json!({"secretName": secret, "defaultMode": 0o440}), true)
    }

    pub(super) fn key(&mut self, name: &str, secret: &str, key: &str) -> String {
        self.file(name, secret, key, "password")
    }

    fn file(&mut self, name: &str, secret: &str, key: &str, file: &str) -> String {
        let items = json!([{"key": key, "path": file}]);
        let source = json!({"secretName": secret, "defaultMode": 0o440, "items": items});
        format!("{}/{file}", self.add(name, "secret", source, true))
    }

    fn password(&mut self, name: &str, reference: Option<&SecretKey>) -> Option<String> {
        reference.map(|secret| self.key(name, &secret.name, &secret.key))
    }

    fn store(&mut self, store: &StoreLocation, is_read_only: bool) -> Location {
        let claim = store.claim_name.as_ref().map(|name| json!({"claimName": name}));
        let path =
            claim.map(|claim| self.add("store", "persistentVolumeClaim", claim, is_read_only));
        Location {
            url: path.or(store.url.clone()).unwrap_or_default(),
            endpoint: store.endpoint.clone(),
            region: store.region.clone(),
            credentials_dir: store
                .credentials_secret
                .as_ref()
                .map(|name| self.secret("credentials", name)),
            key_file: (store.encryption_secret.as_ref())
                .map(|name| self.file("encryption", name, KEY_ENTRY, KEY_ENTRY)),
        }
    }
}

pub(super) fn job(
    cluster: &ValidatedCluster,
    cluster_id: &str,
    origin: Option<&RedisBackup>,
    mounts: &mut Mounts,
) -> Option<(Job, AgentPod)> {
    let settings = &cluster.backups;
    if settings.stage == BootstrapStage::Completed {
        let backup = settings.backup.as_ref()?;
        let job = BackupJob {
            location: mounts.store(&backup.destination, false),
            directory: backup_directory(cluster, cluster_id),
            continuous: backup.continuous,
            retention_ms: settings.retention_ms(),
        };
        return Some((Job::Backup(job), backup.pod.clone().unwrap_or_default()));
    }
    let bootstrap = settings.bootstrap.as_ref()?;
    let job = match &bootstrap.recovery {
        Some(desired) => Job::Recovery(recovery(desired, origin, mounts)?),
        None => import(bootstrap.import.as_ref()?, mounts),
    };
    Some((job, bootstrap.pod.clone().unwrap_or_default()))
}

pub(super) fn standby(spec: &Standby, delay_ms: i64, mounts: &mut Mounts) -> StandbyJob {
    let source = spec.source.as_ref().map(|source| server(source, mounts));
    let archive = spec.archive.as_ref().map(|archive| RecoveryJob {
        location: mounts.store(&archive.source, true),
        cluster: archive.cluster.clone(),
        ..RecoveryJob::default()
    });
    StandbyJob { source, archive, delay_ms }
}

/// Whether the job has a setting of revision 1 of the protocol. Every supported agent has that, but
/// the argument which asks for it is part of the pod template.
pub(super) fn needs_revision_1(job: &Job) -> bool {
    match job {
        Job::Backup(BackupJob { location, .. })
        | Job::Recovery(RecoveryJob { location, .. })
        | Job::Files(location, _) => location.key_file.is_some(),
        Job::Import(import) => import.once,
    }
}

fn recovery(
    desired: &Recovery,
    origin: Option<&RedisBackup>,
    mounts: &mut Mounts,
) -> Option<RecoveryJob> {
    let (source, cluster, backup) = match &desired.source {
        Some(source) => (source, desired.cluster.clone(), desired.backup.clone()),
        None => {
            let status =
                origin?.status.as_ref().filter(|status| status.phase == BackupPhase::Completed)?;
            (status.destination.as_ref()?, status.directory.clone(), origin.map(RedisBackup::id))
        }
    };
    let target_ms = desired.target_time.as_deref().and_then(ms_of);
    Some(RecoveryJob { location: mounts.store(source, true), cluster, backup, target_ms })
}

fn import(desired: &Import, mounts: &mut Mounts) -> Job {
    if let Some(files) = &desired.files {
        return Job::Files(mounts.store(&files.source, true), files.paths.clone());
    }
    Job::Import(server(desired, mounts))
}

fn server(desired: &Import, mounts: &mut Mounts) -> ImportJob {
    let (sentinel, tls) = (desired.sentinel.as_ref(), desired.tls.clone().unwrap_or_default());
    let sentinel_password = sentinel.and_then(|sentinel| sentinel.password_secret_ref.as_ref());
    ImportJob {
        address: desired.address.clone().unwrap_or_default(),
        sentinel_name: sentinel.map(|sentinel| sentinel.name.clone()),
        sentinel_password_file: mounts.password("sentinel", sentinel_password),
        username: desired.username.clone(),
        password_file: mounts.password("source", desired.password_secret_ref.as_ref()),
        tls: desired.tls.is_some(),
        tls_dir: tls.secret_name.map(|name| mounts.secret("source-tls", &name)),
        server_name: tls.server_name,
        scan_only: desired.scan_only,
        once: desired.once,
    }
}
