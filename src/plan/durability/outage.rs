//! Durable shards that cannot elect a primary, and the user's decision to accept a data loss.
//!
//! ```text
//!   the status names the outage ──> a user copies its ID into the annotation
//!     ──> the status drops `since` ──> HOLDFAST ACCEPT-LOSS ──> the annotation is removed
//! ```
//!
//! In `Replicated` mode, `recovery.rs` needs no user once nothing better can return.
//!
//! An ID has the time at which the outage was first reported, and a fingerprint of the shard. The
//! time keeps a restored annotation from matching a later outage. The fingerprint does so when the
//! shard recovered and failed again while no operator ran.

use std::collections::BTreeSet;

use holdfast_wire::id::NodeId;
use holdfast_wire::state::DiskFaultKind;
use holdfast_wire::voters::ARBITERS;

use crate::api::{ANNOTATION_ACCEPT_LOSS, DurabilityMode};
use crate::plan::arbiters::Voting;
use crate::plan::topology::{Member, Topology, newest_set};
use crate::plan::{Context, Plan, Step, WaitingFor};
use crate::resources::{pod_name, shard_name};
use crate::validate::{ValidatedCluster, fnv64};

/// A durable shard that stays without a primary unless a node returns or a user intervenes.
pub(crate) struct Outage<'t, 'a> {
    pub(crate) shard: u16,
    /// An in-sync copy responds, but too few voters do. A voter or a member may still return.
    pub(crate) lacks_voters: bool,
    may_regain_voters: bool,
    /// The best remaining copy.
    pub(crate) candidate: Option<&'t Member<'a>>,
    /// The start of the outage's ID.
    pub(crate) fingerprint: String,
    /// The pods in which the in-sync copies were, if they do not respond.
    missing: Vec<String>,
    /// The pod of an in-sync copy that responds, but cannot write to its disk.
    pub(super) faulty: Option<&'t str>,
    /// A node that has data but has lost nodes.conf, and so cannot be the candidate. `None` while
    /// an in-sync or a newer copy may exist, which the advice to keep this data would destroy.
    pub(super) orphan: Option<&'t Member<'a>>,
    /// The present voters could elect a node, whether or not they are the set's witnesses.
    pub(super) has_voters: bool,
}

impl Outage<'_, '_> {
    /// Whether the best remaining copy has anything of the shard's data.
    pub(super) fn has_data(&self) -> bool {
        self.candidate.is_some_and(|one| {
            if one.primary_id.is_some() { one.has_copy() } else { !one.has_lost_data() }
        })
    }

    /// What has happened, and what to do.
    pub(crate) fn message(&self, cluster: &ValidatedCluster) -> String {
        let Self { shard, missing, .. } = self;
        let back = if cluster.storage.is_some() { "back with its volume" } else { "back" };
        let cause = if self.lacks_voters && self.may_regain_voters {
            "too few voters respond to confirm an in-sync copy as primary. Bring the other \
             primaries or the arbiters back"
                .to_owned()
        } else if self.lacks_voters {
            format!(
                "the voters that knew the in-sync set are gone, so all of its members must \
                 respond. Bring {} {back}",
                missing.join(" and ")
            )
        } else if let Some(pod) = self.faulty {
            format!("the in-sync copy in {pod} has a disk error. Repair or expand its volume")
        } else if missing.is_empty() {
            "no remaining copy is known to have every acknowledged write".to_owned()
        } else {
            format!("no in-sync copy responds. Bring {} {back}", missing.join(" or "))
        };
        let Some(candidate) = self.candidate else { return cause };
        let cause = self.orphan.map_or(cause.clone(), |orphan| {
            format!(
                "{cause}. {} (keys: {}) has lost nodes.conf but may have the newest data; to keep \
                 that, delete the claims and the pods of the shard's other nodes",
                orphan.pod.name, orphan.state.keys
            )
        });
        format!(
            "{cause}. To go on with {} (keys: {}) and lose the writes that it lacks, run \
             kubectl holdfast accept-data-loss -n {} {} --shard {shard}",
            candidate.pod.name, candidate.state.keys, cluster.namespace, cluster.name
        )
    }
}

/// Whether only a member of the in-sync set may become this shard's primary. While the mode is in
/// force there is a set, even if the remaining copies do not know it. While it is being switched,
/// a copy with the mode on assumes that it has missed the first set, and refuses a failover.
pub(in crate::plan) fn is_guarded(cluster: &ValidatedCluster, members: &[&Member<'_>]) -> bool {
    let has_copy = |one: &&Member<'_>| {
        !one.state.has_orphaned_data() && (one.state.keys > 0 || one.state.has_copy == Some(true))
    };
    let is_in_force = cluster.durability.reported.mode != DurabilityMode::Async;
    newest_set(members).is_some()
        || members.iter().any(|one| has_copy(one) && (is_in_force || one.has_durable_mode()))
}

pub(crate) fn outages<'t, 'a>(
    cluster: &ValidatedCluster,
    topology: &'t Topology<'a>,
    voting: &Voting<'_>,
) -> Vec<Outage<'t, 'a>> {
    let idle = topology.owners().filter(|one| one.has_lost_data() || one.copies() == Some(0));
    let silent = topology.heard.values().filter(|node| !node.slots.is_empty());
    // The operator alone may be unable to reach a primary.
    let silent = silent.filter(|node| {
        !node.connected || node.fail || topology.replicas_of(node.id).all(|one| !one.state.link_up)
    });
    let shards: BTreeSet<u16> =
        idle.map(|one| one.pod.shard).chain(silent.filter_map(|node| node.shard)).collect();
    let has_majority = voting.has_majority()
        && (!voting.voters.has_primaries() || topology.owners().count() * 2 > topology.voters());
    shards
        .into_iter()
        .filter_map(|shard| outage(cluster, (topology, voting), shard, has_majority))
        .collect()
}

/// Whether its disk lets a node be elected. A failed snapshot or rewrite leaves its file intact.
fn is_sound(member: &Member<'_>) -> bool {
    match member.state.disk_fault_kind() {
        None => true,
        Some(DiskFaultKind::Snapshot | DiskFaultKind::Rewrite) => !member.state.owes_file,
        Some(_) => false,
    }
}

/// Whether a voter outside the shard may still return. One whose pod runs another node cannot.
fn may_regain_voters(topology: &Topology<'_>, voting: &Voting<'_>, shard: u16) -> bool {
    let is_taken =
        |position| topology.members.values().any(|m| (m.pod.shard, m.pod.ordinal) == position);
    let mut silent = topology.heard.values().filter(|node| node.shard != Some(shard));
    silent.any(|node| !node.position.is_some_and(is_taken))
        || voting.voters.has_arbiters() && voting.arbiters.len() < ARBITERS
}

fn outage<'t, 'a>(
    cluster: &ValidatedCluster,
    (topology, voting): (&'t Topology<'a>, &Voting<'_>),
    shard: u16,
    has_voters: bool,
) -> Option<Outage<'t, 'a>> {
    let members = topology.shard_members(shard);
    let set = newest_set(&members).cloned().unwrap_or_default();
    let in_sync = members.iter().filter(|one| one.is_in(&set) && is_sound(one)).count();
    let faulty = members.iter().copied().find(|one| one.is_in(&set) && !is_sound(one));
    // The voters may have been replaced while the shard could not change its witnesses.
    let responds =
        |id: &NodeId| topology.members.contains_key(id) || voting.arbiters.contains_key(id);
    let witnesses = set.witnesses.iter().filter_map(|id| id.parse().ok()).filter(responds).count();
    let has_majority = has_voters && witnesses * 2 > set.witnesses.len();
    let can_elect = in_sync > 0 && (has_majority || in_sync == set.members.len());
    let is_changing = members.iter().any(|member| member.is_loading() || member.is_leaving());
    if !is_guarded(cluster, &members) || can_elect || is_changing {
        return None;
    }
    // A new node that has not joined the shard could not claim its slots.
    let joined = members.iter().copied().filter(|one| one.primary_id.is_some() || !one.is_empty());
    let candidate =
        joined.filter(|one| is_sound(one) && !one.state.has_orphaned_data()).max_by_key(|one| {
            let is_complete = !one.has_lost_data() && one.state.has_copy != Some(false);
            (one.is_in(&set), is_complete, one.state.offset, one.state.keys)
        });
    let may_regain_voters = may_regain_voters(topology, voting, shard);
    let silent = || topology.heard.values().filter(|node| node.shard == Some(shard));
    let in_set = silent().filter(|node| set.members.contains(&node.id.to_string()));
    let ordinals = in_set.filter_map(|node| Some(node.position?.1));
    let missing = ordinals.filter(|ordinal| members.iter().all(|one| one.pod.ordinal != *ordinal));
    let last_seen: Vec<_> = silent().map(|node| (&node.boot_id, node.offset)).collect();
    let state = (set.version, candidate.map(|one| &one.state.boot_id), last_seen);
    let missing: Vec<_> = missing.map(|ordinal| pod_name(&cluster.name, shard, ordinal)).collect();
    let is_replaced = |(_, ordinal)| members.iter().any(|one| one.pod.ordinal == ordinal);
    let has_no_member = members.iter().all(|one| !one.is_in(&set))
        && silent().all(|node| node.position.is_some_and(is_replaced));
    let copies = members.iter().copied().filter(|one| one.state.keys > 0);
    let newest = copies.max_by_key(|one| (one.state.offset, one.state.has_orphaned_data()));
    Some(Outage {
        shard,
        lacks_voters: in_sync > 0 && (may_regain_voters || !missing.is_empty()),
        may_regain_voters,
        has_voters,
        candidate,
        faulty: faulty.map(|one| one.pod.name.as_str()),
        orphan: newest.filter(|one| one.state.has_orphaned_data() && has_no_member),
        fingerprint: format!("{shard}-{:016x}", fnv64(format!("{state:?}").as_bytes())),
        missing,
    })
}

/// Reports the outages, and ends the one whose loss a user has accepted.
pub(in crate::plan) fn resolve(context: &Context<'_>, plan: &mut Plan) {
    let (cluster, settings) = (context.cluster, &context.cluster.durability);
    let outages = outages(cluster, &context.topology, &context.voting);
    let recovering = super::recovery::recover(context, &outages, plan);
    for outage in outages.iter().filter(|outage| Some(outage.shard) != recovering) {
        let is_lost = !outage.lacks_voters
            && outage.faulty.is_none()
            && !(settings.recovers_with_loss() && outage.has_data())
            && context.whole_shard_answers(outage.shard);
        let reason = if is_lost { WaitingFor::LostSlots } else { WaitingFor::InSyncCopy };
        plan.wait(reason, &shard_name(&cluster.name, outage.shard), outage.message(cluster));
    }
    if recovering.is_some() {
        return;
    }
    let named = outages.iter().find(|one| settings.accepted_loss.starts_with(&one.fingerprint));
    match named.filter(|_| settings.is_loss_accepted()).and_then(|outage| outage.candidate) {
        // Otherwise a crash of the operator could leave `since` from before the loss.
        Some(candidate) if settings.reported.since.is_empty() => {
            plan.steps.push(Step::AcceptLoss { on: candidate.address() });
        }
        None if !settings.accepted_loss.is_empty() => {
            plan.steps.push(Step::Annotate { name: ANNOTATION_ACCEPT_LOSS, value: None });
        }
        _ => {}
    }
}
