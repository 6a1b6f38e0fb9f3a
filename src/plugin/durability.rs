//! Durable mode: its line in `status`, and `accept-data-loss`.

use kube::ResourceExt;

use super::operations::{annotate, follow};
use super::{PluginError, Session, Wait};
use crate::api::{ANNOTATION_ACCEPT_LOSS, DurabilityStatus};

#[derive(clap::Args)]
pub(super) struct AcceptLoss {
    /// Name of the cluster.
    name: String,
    /// Index of the shard, as the Durable condition names it. Omit it for a standby.
    #[arg(long)]
    shard: Option<u16>,
    #[command(flatten)]
    wait: Wait,
}

impl AcceptLoss {
    pub(super) async fn run(&self, session: &Session) -> Result<(), PluginError> {
        let Self { name, shard, wait } = self;
        let Some(shard) = shard else {
            return Box::pin(super::standby::accept_loss(session, name, wait.duration())).await;
        };
        let outage_in = |status: &DurabilityStatus| {
            status.outages.iter().find(|outage| outage.shard == *shard).cloned()
        };
        let status = session.cluster(name).await?.status.unwrap_or_default();
        let Some(outage) = outage_in(&status.durability) else {
            return Err(PluginError::Refused(format!(
                "shard {shard} of {name} has no data loss to accept; see kubectl holdfast status \
                 {name}"
            )));
        };
        annotate(session, name, ANNOTATION_ACCEPT_LOSS, &outage.id).await?;
        let wanted = format!("shard {shard} has an in-sync copy again");
        follow(session, name, wait.duration(), &wanted, |cluster, status| {
            let listed = status.shard_status.get(usize::from(*shard));
            !cluster.annotations().contains_key(ANNOTATION_ACCEPT_LOSS)
                && outage_in(&status.durability).is_none()
                && listed.is_none_or(|one| !one.primary.is_empty() && one.in_sync_copies != Some(0))
        })
        .await
    }
}

/// The mode in force, as one line. Empty for `Async`.
pub(super) fn summary(status: &DurabilityStatus) -> String {
    let DurabilityStatus { mode, since, min_copies, .. } = status;
    let since = if since.is_empty() { String::new() } else { format!(" since {since}") };
    let line = |copies| format!("Durability: {mode:?}{since}, minCopies {copies}\n");
    min_copies.map_or_default(line)
}
