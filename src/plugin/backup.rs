//! `backup`, `backups`, `verify-backup` and `cutover`.

use std::time::{Duration, Instant};

use clap::Subcommand;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ListParams, Patch, PatchParams, PostParams};
use kube::{Api, ResourceExt};
use serde_json::json;

use super::operations::annotate;
use super::table::{bar, bytes, plain, table};
use super::{PluginError, Session, Wait, api_error};
use crate::api::{
    ANNOTATION_CUTOVER, ANNOTATION_VERIFY, BackupPhase, BootstrapStage, RedisBackup,
    RedisBackupSpec, RedisBackupStatus, RedisClusterStatus, TransferProgress,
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
        #[command(flatten)]
        wait: Wait,
    },
}

pub(super) async fn run(session: &Session, command: BackupCommand) -> Result<(), PluginError> {
    match command {
        BackupCommand::Backup { name, backup_name, wait } => {
            take(session, name, backup_name, &wait).await
        }
        BackupCommand::Backups { name } => list(session, name.as_deref()).await,
        BackupCommand::VerifyBackup { backup, wait } => verify(session, &backup, &wait).await,
        BackupCommand::Cutover { name, full, pause_source, wait } => {
            let (full, pause) = (if full { " full" } else { "" }, pause_source.unwrap_or(0));
            cut_over(session, &name, &format!("{} pause={pause}{full}", Timestamp::now()), &wait)
                .await
        }
    }
}

impl Session {
    fn backups(&self) -> Api<RedisBackup> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    async fn backup(&self, name: &str) -> Result<(String, RedisBackupStatus), PluginError> {
        let backup = self
            .backups()
            .get(name)
            .await
            .map_err(api_error(format!("read RedisBackup {name}")))?;
        Ok((backup.spec.cluster, backup.status.unwrap_or_default()))
    }
}

enum Outcome {
    Busy(String),
    Done(String),
}

fn refuse<T>(why: String) -> Result<T, PluginError> {
    Err(PluginError::Order(why))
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
    let eta = eta_seconds.map(|seconds| format!(", {seconds} s left")).unwrap_or_default();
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
        let lag = load.lag.as_ref().map(|lag| format!(" (lag: {lag})")).unwrap_or_default();
        lines.push(("Bootstrap", progress_line(&load.message, load.progress.as_ref()) + &lag));
    }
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
    wait: &Wait,
) -> Result<(), PluginError> {
    if session.cluster(&cluster).await?.spec.backup.is_none() {
        return refuse(format!("RedisCluster {cluster} has no store; set spec.backup.destination"));
    }
    let name =
        name.unwrap_or_else(|| format!("{cluster}-{}", Timestamp::now().strftime("%Y%m%d-%H%M%S")));
    let backup = RedisBackup::new(&name, RedisBackupSpec { cluster });
    let created = session.backups().create(&PostParams::default(), &backup).await;
    created.map_err(api_error(format!("create RedisBackup {name}")))?;
    follow(session, wait, async || {
        let (_, status) = session.backup(&name).await?;
        match status.phase {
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
    status.size_bytes.map(|size| bytes(size as u64)).unwrap_or_default()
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
        let note = match (status.phase, &status.verification) {
            (BackupPhase::Completed, Some(result)) if result.succeeded => "verified".to_owned(),
            (BackupPhase::Completed, _) => String::new(),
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
    let (cluster, status) = session.backup(name).await?;
    let current = session.cluster(&cluster).await.ok().and_then(|one| {
        Some((one.status?.backup?.directory, one.spec.backup?.destination.place()))
    });
    let own = status.directory.zip(status.destination.map(|store| store.place()));
    if status.phase == BackupPhase::Completed && current != own {
        return refuse(format!(
            "no running cluster uses the store of RedisBackup {name}; use holdfast backup verify"
        ));
    }
    let request = Timestamp::now().to_string();
    let patch = Patch::Merge(json!({"metadata": {"annotations": {ANNOTATION_VERIFY: request}}}));
    let patched = session.backups().patch(name, &PatchParams::default(), &patch).await;
    patched.map_err(api_error(format!("annotate RedisBackup {name}")))?;
    follow(session, wait, async || {
        let (_, status) = session.backup(name).await?;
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

async fn cut_over(
    session: &Session,
    name: &str,
    request: &str,
    wait: &Wait,
) -> Result<(), PluginError> {
    let read = async || {
        let status = session.cluster(name).await?.status.and_then(|status| status.bootstrap);
        status.ok_or(PluginError::Order(format!(
            "RedisCluster {name} is not importing; see spec.bootstrap.import"
        )))
    };
    match read().await? {
        status if status.stage >= BootstrapStage::Opening => {}
        status if status.lag.is_some() => {
            annotate(session, name, ANNOTATION_CUTOVER, request).await?;
        }
        status => {
            let line = progress_line(&status.message, status.progress.as_ref());
            return refuse(format!("{name} is not following a source yet: {line}"));
        }
    }
    follow(session, wait, async || {
        let status = read().await?;
        match status.cutover.filter(|result| result.request == request) {
            Some(result) => refuse(format!(
                "the cutover was refused, and the import continues: {}",
                result.message
            )),
            None if status.stage == BootstrapStage::Completed => {
                Ok(Outcome::Done(format!("{name} is open to clients: {}", status.message)))
            }
            None => Ok(Outcome::Busy("draining the source and comparing contents".to_owned())),
        }
    })
    .await
}
