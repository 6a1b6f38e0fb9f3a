//! Standby clusters: `promote`, the consent to a data loss, and their lines in `status`.
//!
//! A switchover is two edits: the demotion of the old primary, and its token in the standby's spec.
//! The plugin keeps no state, so a second run goes on where the first has stopped.

mod checks;

use std::time::Duration;

use k8s_openapi::api::core::v1::Secret;
use kube::api::{Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::operations::BLOCKED_FOR;
use super::operations::{edit, follow};
use super::{GlobalOptions, PluginError, Session, Wait, api_error};
use crate::api::{PromotionStatus, RedisCluster, RedisClusterSpec, StandbyStage, StandbyStatus};
use crate::runtime::terminal::Printer;
use crate::validate::StandbySettings;
use checks::{is_current, standby_of};

/// Short, because writers are waiting.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(clap::Args)]
pub(super) struct Promote {
    /// Name of the standby.
    name: String,
    /// Name of the primary, which is demoted first. Defaults to the standby's name.
    #[arg(long, value_name = "NAME")]
    from: Option<String>,
    /// Kubeconfig context of the primary. Defaults to the standby's.
    #[arg(long, value_name = "CONTEXT")]
    from_context: Option<String>,
    /// Namespace of the primary. Defaults to `--namespace`, or to that of its context.
    #[arg(long, value_name = "NAMESPACE")]
    from_namespace: Option<String>,
    /// Promote at once, without the primary. It is not fenced, and writes that the standby lacks
    /// are lost. This also undoes a demotion.
    #[arg(long, conflicts_with_all = ["from", "from_context", "from_namespace"])]
    force: bool,
    #[command(flatten)]
    wait: Wait,
}

impl Promote {
    pub(super) async fn run(
        &self,
        session: &Session,
        global: &GlobalOptions,
    ) -> Result<(), PluginError> {
        let (name, deadline) = (&self.name, Deadline(Instant::now(), self.wait.duration()));
        let cluster = session.cluster(name).await?;
        let is_enabled = cluster.spec.standby.as_ref().is_some_and(|spec| spec.enabled);
        let stage = standby_of(&cluster).stage;
        match stage {
            StandbyStage::Primary if !is_enabled && is_current(&cluster) => {
                session.say(format!("{name} is already a primary."));
                return Ok(());
            }
            StandbyStage::Primary | StandbyStage::Promoting if !is_enabled => {}
            _ if self.force => {
                checks::can_force(&cluster).map_err(PluginError::Refused)?;
                let status = standby_of(&cluster);
                eprintln!("Warning: {}.", risk_of_force(name, &status));
                status.promotion_risk.iter().for_each(|risk| eprintln!("Warning: {risk}."));
                let fields = json!({
                    "enabled": false, "forcePromotion": true, "forcePromotionTerm": status.term,
                    "promotionToken": null,
                });
                edit(session, name, of_spec(fields)).await?;
            }
            _ => return Box::pin(self.switch_over(session, global, &cluster, deadline)).await,
        }
        if self.wait.timeout == 0 {
            session
                .say(format!("Requested. Run kubectl holdfast status {name} to see the progress."));
        } else {
            session.say(promoted(name, until_primary(session, name, deadline).await?));
        }
        Ok(())
    }

    async fn switch_over(
        &self,
        session: &Session,
        global: &GlobalOptions,
        standby: &RedisCluster,
        deadline: Deadline,
    ) -> Result<(), PluginError> {
        let (name, from) = (&self.name, self.from.as_ref().unwrap_or(&self.name));
        if self.wait.timeout == 0 {
            let why = "a switchover has to wait for the token; set --timeout above 0";
            return Err(PluginError::Refused(why.to_owned()));
        }
        let options = GlobalOptions {
            namespace: self.from_namespace.clone().or(global.namespace.clone()),
            context: self.from_context.clone().or(global.context.clone()),
            kubeconfig: global.kubeconfig.clone(),
            output: global.output,
        };
        let other = Session::open(&options).await?;
        let primary = other.cluster(from).await?;
        checks::can_switch_over(standby, &primary, crate::runtime::now_ms())
            .map_err(|why| PluginError::Refused(format!("{why}. Nothing was changed")))?;
        check_source_secret(&other, &primary).await?;
        // A missing permission must show before the writers are stopped.
        let (trial, patch) = (PatchParams::default().dry_run(), of_spec(json!({"enabled": false})));
        let tried = session.clusters().patch(name, &trial, &Patch::Merge(&patch)).await;
        tried.map_err(api_error(format!("edit the RedisCluster {name}")))?;

        let flags = other.kubectl_flags.iter().map(|flag| format!(" {}", flag.to_string_lossy()));
        let flags: String = flags.collect();
        let advice = format!(
            "Run this command again to go on. To undo the demotion instead, make sure that {name} \
             is still a standby and has no spec.standby.promotionToken, and run: kubectl holdfast \
             promote {from} --force -n {}{flags}",
            other.namespace
        );
        eprintln!("Demoting {from}. If this is interrupted, it stays read-only. {advice}");
        let steps = async {
            let (mut patch, id) =
                (without_force(None), standby.status.as_ref().map(|it| &it.cluster_id));
            patch["metadata"] = json!({"annotations": {checks::ANNOTATION_SUCCESSOR: id}});
            edit(&other, from, patch).await?;
            let token = until(&other, from, deadline, |status| status.demotion_token).await?;
            edit(session, name, without_force(Some(token))).await?;
            until_primary(session, name, deadline).await
        };
        let promotion = Box::pin(steps).await;
        let promotion =
            promotion.map_err(|why| PluginError::Refused(format!("{why}. {advice}")))?;
        let follows = primary.spec.standby.as_ref().is_some_and(|spec| spec.has_source());
        let rest = if follows {
            "Check with kubectl holdfast status that it follows."
        } else {
            "It follows nothing until you set spec.standby.source."
        };
        session.say(format!("{} {from} is a standby. {rest}", promoted(name, promotion)));
        Ok(())
    }
}

/// Without it, the demoted cluster could not follow. A user who may not read Secrets is let pass.
async fn check_source_secret(session: &Session, primary: &RedisCluster) -> Result<(), PluginError> {
    let source = primary.spec.standby.as_ref().and_then(|spec| spec.source.as_ref());
    let Some(key) = source.and_then(|it| it.password_secret_ref.as_ref()) else { return Ok(()) };
    let secrets: Api<Secret> = Api::namespaced(session.client.clone(), &session.namespace);
    if standby_of(primary).is_read_only() || !matches!(secrets.get_opt(&key.name).await, Ok(None)) {
        return Ok(());
    }
    Err(PluginError::Refused(format!(
        "{} could not follow afterwards: create the Secret {} that its \
         spec.standby.source.passwordSecretRef names. Nothing was changed",
        primary.name_any(),
        key.name
    )))
}

/// The edit that promotes with this token, or demotes without one.
fn without_force(token: Option<String>) -> Value {
    of_spec(json!({
        "enabled": token.is_none(), "promotionToken": token, "forcePromotion": null,
        "forcePromotionTerm": null,
    }))
}

fn risk_of_force(name: &str, status: &StandbyStatus) -> String {
    if status.has_first_term() || status.source_cluster.is_some() {
        format!(
            "the former primary is not fenced. If it still runs, it accepts writes that {name} \
             never gets. Demote it, or keep its clients away"
        )
    } else {
        format!("this undoes the demotion of {name}. No standby may have or get its token")
    }
}

/// The start of the command, and its timeout.
#[derive(Clone, Copy)]
struct Deadline(Instant, Duration);

fn of_spec(fields: Value) -> Value {
    json!({"spec": {"standby": fields}})
}

async fn until_primary(
    session: &Session,
    name: &str,
    deadline: Deadline,
) -> Result<Option<PromotionStatus>, PluginError> {
    let read = |it: StandbyStatus| (it.stage == StandbyStage::Primary).then_some(it.promotion);
    until(session, name, deadline, read).await
}

/// Waits until `read` finds its value in the status of the latest spec. Failed reads are retried.
async fn until<T>(
    session: &Session,
    name: &str,
    Deadline(began, timeout): Deadline,
    read: impl Fn(StandbyStatus) -> Option<T>,
) -> Result<T, PluginError> {
    let (mut printer, mut moved_at) = (Printer::default(), Instant::now());
    let result = loop {
        let left = timeout.saturating_sub(began.elapsed()).max(Duration::from_secs(1));
        let (is_blocked, line) = match tokio::time::timeout(left, session.cluster(name)).await {
            Ok(Ok(cluster)) if is_current(&cluster) => match read(standby_of(&cluster)) {
                Some(value) => break Ok(value),
                None => checks::progress(&cluster),
            },
            Ok(Ok(_)) => (false, "waiting for the operator to see the edit".to_owned()),
            Ok(Err(error)) => (false, error.to_string()),
            Err(_) => (false, "the API server does not answer".to_owned()),
        };
        if !is_blocked {
            moved_at = Instant::now();
        }
        if moved_at.elapsed() >= BLOCKED_FOR {
            break Err(format!("{name} is blocked: {line}"));
        } else if began.elapsed() >= timeout {
            break Err(format!("timed out waiting for {name}: {line}"));
        }
        printer.show(&format!("{name}: {line}"));
        let is_hurried = began.elapsed() < Duration::from_secs(30);
        sleep(POLL_INTERVAL * if is_hurried { 1 } else { 10 }).await;
    };
    printer.finish();
    result.map_err(PluginError::Refused)
}

fn promoted(name: &str, promotion: Option<PromotionStatus>) -> String {
    let data = promotion.map(|promotion| format!(" It was {promotion}."));
    format!("{name} accepts writes.{}", data.unwrap_or_default())
}

/// Lets a standby give up the data that its status names.
pub(super) async fn accept_loss(
    session: &Session,
    name: &str,
    timeout: Duration,
) -> Result<(), PluginError> {
    let status = standby_of(&session.cluster(name).await?);
    let Some(id) = status.data_loss_id else {
        return Err(PluginError::Refused(format!(
            "{name} is no standby that waits for your consent; for a Sync shard, add --shard. See \
             kubectl holdfast status {name}"
        )));
    };
    let loss = status.message.split(". To accept").next().unwrap_or_default();
    eprintln!("{name} gives up data: {loss}.");
    edit(session, name, of_spec(json!({"acceptDataLoss": id}))).await?;
    follow(session, name, timeout, &format!("{name} follows its source again"), |cluster, _| {
        is_current(cluster) && checks::is_following(cluster)
    })
    .await
}

/// The note of `plan` for a spec that changes the role, or seems to.
pub(super) fn forecast(cluster: &RedisCluster, next: &RedisClusterSpec) -> Option<String> {
    let settings = StandbySettings::of(&RedisCluster { spec: next.clone(), ..cluster.clone() });
    let note = match (standby_of(cluster).is_read_only(), &next.standby) {
        (false, Some(next)) if next.enabled => "The cluster is demoted, and refuses all writes.",
        (false, _) => return None,
        (true, Some(next)) if next.enabled => return None,
        _ if settings.is_forced() => "The standby is promoted by force. Its source is not fenced.",
        _ if settings.token().is_some() && !settings.is_token_used => {
            "The standby is promoted once it has reached the token."
        }
        _ if settings.token().is_some() || settings.requests_force() => {
            "The standby stays read-only, because this promotion was requested before."
        }
        (true, _) => "The standby stays read-only without promotionToken or forcePromotion.",
    };
    Some(note.to_owned())
}

/// The role, the source, the lag, the token and the needed consent. Empty without the feature.
pub(super) fn summary(cluster: &RedisCluster) -> String {
    let Some(status) = cluster.status.as_ref().and_then(|status| status.standby.as_ref()) else {
        return String::new();
    };
    let mut text = format!("Role: {:?}; {}\n", status.stage, status.message);
    let spec = cluster.spec.standby.as_ref().filter(|_| status.is_read_only());
    let live = spec.and_then(|spec| spec.source.as_ref()?.address.clone());
    let archive = spec.and_then(|spec| spec.archive.as_ref()).map(|archive| {
        let store = archive.source.url.as_ref().or(archive.source.claim_name.as_ref());
        let delay = archive.delay.as_ref().map(|delay| format!(", delayed by {delay}"));
        format!("the archive in {}{}", store.map_or("", |it| it), delay.unwrap_or_default())
    });
    let id = status.source_cluster.as_ref().map(|id| format!(" (cluster ID {id})"));
    let sources = live.into_iter().chain(archive).reduce(|a, b| format!("{a} and {b}"));
    let lag = status.lag_seconds.zip(status.complete_until.as_ref());
    let consent = status.data_loss_id.as_ref().map(|id| {
        format!("{id}; give it with kubectl holdfast accept-data-loss {}", cluster.name_any())
    });
    let incomplete = Some(status.incomplete_slots).filter(|slots| *slots > 0);
    for (label, line) in [
        ("Source", sources.map(|sources| sources + &id.unwrap_or_default())),
        ("Lag", lag.map(|(seconds, until)| format!("{seconds} s, complete until {until}"))),
        ("Incomplete slots", incomplete.map(|slots| slots.to_string())),
        ("After a promotion", status.promotion_risk.clone()),
        ("Demotion token", status.demotion_token.clone()),
        ("Consent needed", consent),
    ] {
        text.extend(line.map(|line| format!("{label}: {line}\n")));
    }
    text
}

#[cfg(test)]
mod tests;
