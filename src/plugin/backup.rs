//! The commands for backups and imports.

mod import;
mod stored;

use std::time::{Duration, Instant};

use clap::Subcommand;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ListParams, Patch, PatchParams, PostParams};
use kube::{Api, ResourceExt};
use serde_json::json;

use super::table::{bar, bytes, plain, table};
use super::{PluginError, Session, Wait, api_error};
use crate::api::{
    ANNOTATION_KEEP, ANNOTATION_VERIFY, BackupPhase, RedisBackup, RedisBackupSpec,
    RedisBackupStatus, RedisClusterStatus, TransferProgress,
};
use crate::runtime::terminal::Printer;

#[derive(Subcommand)]
pub(super) enum BackupCommand {
    /// Back up a cluster now.
    Backup {
        /// Name of the RedisCluster.
        name: String,
        /// Name of the RedisBackup. Defaults to the cluster's name and the time.
        #[arg(long)]
        backup_name: Option<String>,
        /// Exempt the backup from retention.
        #[arg(long)]
        keep: bool,
        #[command(flatten)]
        wait: Wait,
    },
    /// List the backups, and the times that can be restored.
    Backups {
        /// Name of a RedisCluster. Defaults to all in the namespace.
        name: Option<String>,
    },
    /// Read and check a whole backup without restoring it.
    VerifyBackup {
        /// Name of the RedisBackup.
        backup: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Exempt a backup from retention.
    KeepBackup {
        /// Name of the RedisBackup.
        backup: String,
        /// Let retention delete the backup again.
        #[arg(long)]
        clear: bool,
        #[command(flatten)]
        wait: Wait,
    },
    /// Delete a backup from the store, and then its RedisBackup.
    DeleteBackup {
        /// Name of the RedisBackup.
        backup: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Finish an import: drain the source, compare contents, and admit clients.
    Cutover {
        /// Name of the RedisCluster.
        name: String,
        /// Compare every key, and not only the key count and a sample.
        #[arg(long)]
        full: bool,
        /// Block the source's writers for this long with CLIENT PAUSE. Otherwise stop them first.
        #[arg(long, value_name = "SECONDS")]
        pause_source: Option<u32>,
        /// Open with the copy as it is, if the source is gone or has lost its data. Writes that the
        /// copy lacks are lost.
        #[arg(long, conflicts_with_all = ["full", "pause_source"])]
        force: bool,
        #[command(flatten)]
        wait: Wait,
    },
    /// Let an import delete its copy and start again, after the source has lost data.
    Reimport {
        /// Name of the RedisCluster.
        name: String,
        #[command(flatten)]
        wait: Wait,
    },
}

pub(super) async fn run(session: &Session, command: BackupCommand) -> Result<(), PluginError> {
    match command {
        BackupCommand::Backup { name, backup_name, keep, wait } => {
            take(session, name, backup_name, keep, &wait).await
        }
        BackupCommand::Backups { name } => list(session, name.as_deref()).await,
        BackupCommand::VerifyBackup { backup, wait } => verify(session, &backup, &wait).await,
        BackupCommand::KeepBackup { backup, clear, wait } => {
            stored::keep(session, &backup, !clear, &wait).await
        }
        BackupCommand::DeleteBackup { backup, wait } => {
            stored::delete(session, &backup, &wait).await
        }
        BackupCommand::Cutover { name, full, pause_source, force, wait } => {
            import::cut_over(session, &name, full, pause_source.unwrap_or(0), force, &wait).await
        }
        BackupCommand::Reimport { name, wait } => import::reimport(session, &name, &wait).await,
    }
}

impl Session {
    pub(super) fn backups(&self) -> Api<RedisBackup> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    async fn backup(&self, name: &str) -> Result<RedisBackup, PluginError> {
        let found = self.backups().get_opt(name).await;
        match found.map_err(api_error(format!("read RedisBackup {name}")))? {
            Some(backup) => Ok(backup),
            None => refuse(format!(
                "namespace {} has no RedisBackup {name}; kubectl holdfast backups lists them, and \
                 holdfast backup list those in a store",
                self.namespace
            )),
        }
    }

    async fn backup_status(&self, name: &str) -> Result<RedisBackupStatus, PluginError> {
        Ok(self.backup(name).await?.status.unwrap_or_default())
    }

    /// `None` removes the annotation.
    async fn annotate_backup(
        &self,
        name: &str,
        key: &str,
        value: Option<&str>,
    ) -> Result<(), PluginError> {
        let patch = Patch::Merge(json!({"metadata": {"annotations": {key: value}}}));
        let patched = self.backups().patch(name, &PatchParams::default(), &patch).await;
        patched.map(drop).map_err(api_error(format!("annotate RedisBackup {name}")))
    }

    /// Whether a cluster's agent uses the directory that has this backup.
    async fn is_served(&self, backup: &RedisBackup) -> Result<bool, PluginError> {
        let (name, status) = (&backup.spec.cluster, backup.status.clone().unwrap_or_default());
        let cluster = self.clusters().get_opt(name).await;
        let current =
            cluster.map_err(api_error(format!("read RedisCluster {name}")))?.and_then(|one| {
                Some((one.status?.backup?.directory, one.spec.backup?.destination.store_id()))
            });
        let own = status.directory.zip(status.destination.map(|store| store.store_id()));
        Ok(current.is_some() && current == own)
    }
}

enum Outcome {
    Busy(String),
    Done(String),
}

fn refuse<T>(why: String) -> Result<T, PluginError> {
    Err(PluginError::Refused(why))
}

async fn follow(
    session: &Session,
    wait: &Wait,
    poll: impl AsyncFn() -> Result<Outcome, PluginError>,
) -> Result<(), PluginError> {
    let (mut printer, started) = (Printer::default(), Instant::now());
    let result = loop {
        match poll().await {
            Ok(Outcome::Busy(_)) if wait.timeout == 0 => break Ok("requested".to_owned()),
            Ok(Outcome::Busy(line)) if started.elapsed() < wait.duration() => printer.show(&line),
            Ok(Outcome::Busy(line)) => {
                break refuse(format!("timed out, but the operator continues: {line}"));
            }
            Ok(Outcome::Done(message)) => break Ok(message),
            Err(error) => break Err(error),
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    };
    printer.finish();
    result.map(|message| session.say(message))
}

fn progress_line(message: &str, progress: Option<&TransferProgress>) -> String {
    let Some(TransferProgress { percent, bytes_per_second, eta_seconds }) = progress else {
        return message.to_owned();
    };
    let eta = eta_seconds.map_or_default(|seconds| format!(", {seconds} s left"));
    format!(
        "{} {percent}%, {}/s{eta}: {message}",
        bar(*percent as u64),
        bytes(*bytes_per_second as u64)
    )
}

/// The labelled lines of `status` about backups and the bootstrap.
pub(super) fn summary(status: &RedisClusterStatus) -> Vec<(&'static str, String)> {
    let mut lines = Vec::new();
    if let Some(load) = &status.bootstrap {
        let lag = load.lag.as_ref().map_or_default(|lag| format!(" (lag: {lag})"));
        lines.push(("Bootstrap", progress_line(&load.message, load.progress.as_ref()) + &lag));
    }
    let ignored = status.conditions.iter().find(|condition| condition.reason == "EditIgnored");
    lines.extend(ignored.map(|condition| ("Warning", condition.message.clone())));
    if let Some(backup) = &status.backup {
        lines.push((
            "Last backup",
            backup.last_backup_time.clone().unwrap_or("none yet".to_owned()),
        ));
        lines.extend(
            backup.windows.last().map(|one| ("Restorable", format!("{} to {}", one.from, one.to))),
        );
    }
    lines
}

async fn take(
    session: &Session,
    cluster: String,
    name: Option<String>,
    keep: bool,
    wait: &Wait,
) -> Result<(), PluginError> {
    if session.cluster(&cluster).await?.spec.backup.is_none() {
        return refuse(format!("RedisCluster {cluster} has no store; set spec.backup.destination"));
    }
    let name =
        name.unwrap_or_else(|| format!("{cluster}-{}", Timestamp::now().strftime("%Y%m%d-%H%M%S")));
    let mut backup = RedisBackup::new(&name, RedisBackupSpec { cluster });
    if keep {
        backup.annotations_mut().insert(ANNOTATION_KEEP.to_owned(), "true".to_owned());
    }
    let created = session.backups().create(&PostParams::default(), &backup).await;
    created.map_err(api_error(format!("create RedisBackup {name}")))?;
    follow(session, wait, async || {
        let status = session.backup_status(&name).await?;
        match status.phase {
            BackupPhase::Completed if keep && !status.kept => match status.refusal {
                Some(why) => refuse(format!("RedisBackup {name} is complete, but not kept: {why}")),
                None => Ok(Outcome::Busy("exempting the backup from retention".to_owned())),
            },
            BackupPhase::Completed => {
                Ok(Outcome::Done(format!("RedisBackup {name} is complete ({})", size(&status))))
            }
            BackupPhase::Failed | BackupPhase::Expired => {
                refuse(format!("RedisBackup {name}: {}", status.message))
            }
            _ => Ok(Outcome::Busy(progress_line(&status.message, status.progress.as_ref()))),
        }
    })
    .await
}

fn size(status: &RedisBackupStatus) -> String {
    status.size_bytes.map_or_default(|size| bytes(size as u64))
}

async fn list(session: &Session, only: Option<&str>) -> Result<(), PluginError> {
    let (all, is_meant) =
        (ListParams::default(), |name: &str| only.is_none_or(|only| only == name));
    let mut backups = session
        .backups()
        .list(&all)
        .await
        .map_err(api_error("list the RedisBackups".into()))?
        .items;
    backups.retain(|backup| is_meant(&backup.spec.cluster));
    backups.sort_by_key(|backup| backup.metadata.creation_timestamp.clone());
    let clusters =
        session.clusters().list(&all).await.map_err(api_error("list the RedisClusters".into()))?;
    let clusters = clusters.into_iter().filter(|cluster| is_meant(&cluster.name_any()));
    let windows: std::collections::BTreeMap<_, _> =
        clusters.filter_map(|one| Some((one.name_any(), one.status?.backup?.windows))).collect();
    let row = |backup: &RedisBackup| {
        let status = backup.status.clone().unwrap_or_default();
        let is_verified = status.verification.as_ref().is_some_and(|result| result.succeeded);
        let marks = [status.kept.then_some("kept"), is_verified.then_some("verified")];
        let note = match (&status.refusal, status.phase) {
            (Some(why), _) => why.clone(),
            (_, BackupPhase::Completed) => {
                marks.into_iter().flatten().collect::<Vec<_>>().join(", ")
            }
            _ => progress_line(&status.message, status.progress.as_ref()),
        };
        let (phase, started) =
            (format!("{:?}", status.phase), status.started_at.clone().unwrap_or_default());
        [backup.name_any(), backup.spec.cluster.clone(), phase, started, size(&status), note]
            .map(plain)
            .into()
    };
    session.print(&json!({"backups": backups, "windows": windows}), || {
        let rows: Vec<_> = backups.iter().map(row).collect();
        let mut text = table(
            &["NAME", "CLUSTER", "STATUS", "STARTED", "SIZE", "NOTE"],
            &rows,
            session.colours,
        );
        for (name, windows) in &windows {
            text.extend(
                windows
                    .iter()
                    .map(|one| format!("{name} can be restored from {} to {}\n", one.from, one.to)),
            );
        }
        text
    });
    Ok(())
}

async fn verify(session: &Session, name: &str, wait: &Wait) -> Result<(), PluginError> {
    let backup = session.backup(name).await?;
    if backup.phase() == BackupPhase::Completed && !session.is_served(&backup).await? {
        return refuse(format!(
            "no running cluster uses the store of RedisBackup {name}; use holdfast backup verify"
        ));
    }
    let cluster = &backup.spec.cluster;
    if session.cluster(cluster).await.is_ok_and(|cluster| cluster.spec.hibernate) {
        return refuse(format!("{cluster} is hibernated; wake it, or use holdfast backup verify"));
    }
    let request = Timestamp::now().to_string();
    session.annotate_backup(name, ANNOTATION_VERIFY, Some(&request)).await?;
    follow(session, wait, async || {
        let status = session.backup_status(name).await?;
        match status.verification.filter(|result| result.request == request) {
            Some(result) if result.succeeded => Ok(Outcome::Done(result.message)),
            Some(result) => refuse(result.message),
            None if status.phase > BackupPhase::Completed => {
                refuse(format!("RedisBackup {name}: {}", status.message))
            }
            None => Ok(Outcome::Busy(progress_line("verifying", status.progress.as_ref()))),
        }
    })
    .await
}
