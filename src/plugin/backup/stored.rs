//! `keep-backup` and `delete-backup`.

use super::{Outcome, follow, refuse};
use crate::api::{ANNOTATION_DELETE_BACKUP, ANNOTATION_KEEP, BackupPhase, RedisBackup};
use crate::conditions::ConditionType;
use crate::plugin::{PluginError, Session, Wait, api_error};

pub(super) async fn keep(
    session: &Session,
    name: &str,
    keep: bool,
    wait: &Wait,
) -> Result<(), PluginError> {
    let backup = session.backup(name).await?;
    if backup.phase() > BackupPhase::Running && !session.is_served(&backup).await? {
        return refuse(format!(
            "no running cluster uses the store of RedisBackup {name}, so no retention applies to it"
        ));
    }
    session.annotate_backup(name, ANNOTATION_KEEP, Some(&keep.to_string())).await?;
    follow(session, wait, async || {
        let status = session.backup_status(name).await?;
        match status.refusal {
            _ if status.phase <= BackupPhase::Running => Ok(Outcome::Busy(status.message)),
            _ if status.kept == keep => {
                let relation = if keep { "exempt from" } else { "subject to" };
                Ok(Outcome::Done(format!("RedisBackup {name} is {relation} retention")))
            }
            _ if keep && status.phase > BackupPhase::Completed => {
                refuse(format!("RedisBackup {name}: {}", status.message))
            }
            Some(why) => refuse(format!("RedisBackup {name}: {why}")),
            None => waiting(session, &backup).await,
        }
    })
    .await
}

pub(super) async fn delete(session: &Session, name: &str, wait: &Wait) -> Result<(), PluginError> {
    let backup = session.backup(name).await?;
    let status = backup.status.clone().unwrap_or_default();
    if status.phase <= BackupPhase::Running {
        return refuse(format!(
            "RedisBackup {name} has not finished; wait, or run kubectl delete redisbackup {name}"
        ));
    }
    if !session.is_served(&backup).await? {
        return refuse(format!(
            "no running cluster uses the store of RedisBackup {name}; run {}, and then kubectl \
             delete redisbackup {name}",
            status.delete_command(&backup.id())
        ));
    }
    if status.phase == BackupPhase::Completed && backup.keep_request().unwrap_or(status.kept) {
        return refuse(format!(
            "RedisBackup {name} is kept; first run kubectl holdfast keep-backup {name} --clear"
        ));
    }
    session.annotate_backup(name, ANNOTATION_DELETE_BACKUP, Some("true")).await?;
    follow(session, wait, async || {
        let found = session.backups().get_opt(name).await;
        let Some(left) = found.map_err(api_error(format!("read RedisBackup {name}")))? else {
            return Ok(Outcome::Done(format!("deleted RedisBackup {name} and its backup")));
        };
        let Some(why) = left.status.and_then(|status| status.refusal) else {
            return waiting(session, &backup).await;
        };
        // A deletion that was reported as refused must not happen later.
        session.annotate_backup(name, ANNOTATION_DELETE_BACKUP, None).await?;
        refuse(format!("RedisBackup {name} was not deleted: {why}"))
    })
    .await
}

/// Shows what keeps the agent from serving a request.
async fn waiting(session: &Session, backup: &RedisBackup) -> Result<Outcome, PluginError> {
    let conditions =
        session.cluster(&backup.spec.cluster).await?.status.unwrap_or_default().conditions;
    let ready = conditions.iter().find(|one| one.type_ == ConditionType::BackupReady.as_str());
    let cause = ready.filter(|one| one.status != "True").map(|one| format!(": {}", one.message));
    Ok(Outcome::Busy(format!("waiting for the backup agent{}", cause.unwrap_or_default())))
}
