//! Keeps the connection Secret current.
//!
//! An application may read it at any moment. So a new password or port goes into it only once every
//! node that responds accepts it, and the gateway too. The previous password stays valid for its
//! grace period.

use holdfast_wire::state::NodeState;

use super::{Context, Plan, Step, gateway};
use crate::facts::Observed;
use crate::resources::{
    Connection, Kind, connection, connection_name, gateway_name, is_within, sentinel_name,
};
use crate::validate::{PasswordSource, ValidatedCluster};

pub(super) fn apply(context: &Context<'_>, plan: &mut Plan) {
    let (cluster, observed) = (context.cluster, context.observed);
    let desired =
        connection(&with_own_services(cluster, observed), &observed.passwords, &observed.ca_digest);
    let Some(desired) = desired.filter(|_| !observed.has_foreign_connection_secret) else { return };
    let (name, entries) = (&desired.object.name, &desired.object.manifest["stringData"]);
    let accepts = |state: &NodeState| {
        let has_password = entries["password"]
            .as_str()
            .is_none_or(|digest| ["", digest].contains(&state.password_digest.as_str()));
        has_password && state.certificate.is_some() == cluster.tls.is_some()
    };
    let live = observed.object(Kind::Secret, name);
    let is_due = live.is_none_or(|fact| {
        let is_intact = is_within(entries, &fact.live["stringData"]);
        (fact.applied_hash != desired.object.hash || !is_intact)
            && (entries["port"] == fact.live["stringData"]["port"]
                || entries["password"] != fact.live["stringData"]["password"]
                || !gateway::may_lack_tls(context))
            && !context.topology.members.is_empty()
            && context.topology.members.values().all(|member| accepts(member.state))
    });
    if is_due {
        plan.steps.push(Step::ApplyConnection(Box::new(desired)));
    }
}

/// The connection Secret without credentials. `None` while its address does not work yet.
pub(super) fn address(cluster: &ValidatedCluster, observed: &Observed) -> Option<Connection> {
    observed.object(Kind::Service, &cluster.name)?;
    let open = with_own_services(cluster, observed).with_password_source(PasswordSource::None);
    let desired = connection(&open, &observed.passwords, &observed.ca_digest)?;
    let port = &desired.object.manifest["stringData"]["port"];
    let live = observed.object(Kind::Secret, &desired.object.name);
    live.is_none_or(|fact| fact.live["stringData"]["port"] == *port).then_some(desired)
}

/// The Secret gains a Service only once that exists, or clients could send their password to a
/// foreign one. A new cluster's is complete, because `names.rs` holds it back during a conflict.
fn with_own_services(cluster: &ValidatedCluster, observed: &Observed) -> ValidatedCluster {
    let secret = observed.object(Kind::Secret, &connection_name(&cluster.name));
    let has_shards = !observed.stateful_sets.is_empty();
    let is_early = |entry: &str, service: String| {
        secret.map_or(has_shards, |secret| secret.live["stringData"][entry].is_null())
            && observed.object(Kind::Service, &service).is_none()
    };
    let (mut now, name) = (ValidatedCluster::clone(cluster), &cluster.name);
    now.objects.gateway.take_if(|_| is_early("gateway-host", gateway_name(name)));
    now.objects.sentinel_master_name.take_if(|_| is_early("sentinel-host", sentinel_name(name)));
    now
}
