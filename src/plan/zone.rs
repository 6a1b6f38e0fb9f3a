//! Gives each node the zone of its Kubernetes node, for clients that prefer a replica nearby.
//!
//! The pods of a StatefulSet share one template and one configuration file, so the zone goes over
//! the control port, again after each restart.

use super::step::Step;
use super::{Context, Plan};

pub(super) fn announce_zones(context: &Context<'_>, plan: &mut Plan) {
    for member in context.topology.members.values().filter(|member| !member.pod.deleting) {
        // An empty zone may only mean that the Kubernetes node could not be read.
        let zone = &member.pod.zone;
        if !zone.is_empty() && member.state.zone != *zone {
            plan.steps.push(Step::SetZone { on: member.address(), zone: zone.clone() });
        }
    }
}
