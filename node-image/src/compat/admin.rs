//! The released input of the metrics, which lacks search and the standby.

use std::fmt;
use std::sync::Arc;

use holdfast_wire::state::VolumeState;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use crate::admin::{Health, NodeFacts, render_metrics};
use crate::base::stats::Durations;
use crate::messages::shared::report::Report;

macro_rules! released {
    ($($field:ident: $type:ty,)*) => {
        #[derive(Debug, Clone, Default)]
        #[deprecated]
        pub struct Facts { $(pub $field: $type),* }

        impl Collector for Facts {
            fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
                let mut facts = NodeFacts::default();
                $(facts.$field.clone_from(&self.$field);)*
                facts.encode(encoder)
            }
        }
    };
}
released! {
    health: Health, uptime_s: u64, used_bytes: u64, max_bytes: u64, clients: u64,
    clients_blocked: u64, clients_relayed: u64, connections_accepted: u64, connections_refused: u64,
    commands: u64, net_in_bytes: u64, net_out_bytes: u64, keys: u64, hits: u64, misses: u64,
    expired: u64, evicted: u64, offset: u64, replicas: u64, slots_assigned: u64, slots_pfail: u64,
    slots_fail: u64, known_nodes: u64, cluster_size: u64, current_epoch: u64, config_epoch: u64,
    packets_sent: u64, packets_read: u64, packets_refused: u64, messages_lost: u64,
    migrations_running: u64, copies: Option<(u32, u32)>, commit_seconds: Durations,
    volume: Option<VolumeState>, max_clients: u64, resident_bytes: u64, system_bytes: u64,
    report: Arc<Report>,
}

#[deprecated]
pub fn metrics_text(facts: Facts) -> Result<String, fmt::Error> {
    render_metrics(facts)
}
