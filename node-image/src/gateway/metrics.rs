//! The gateway's probes and metrics on `admin-port`.

use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwap;
use holdfast_gateway::Stats;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;

use crate::admin::{self, MetricsText};
use crate::base::clock::SteadyClock;
use crate::config::Config;

/// The event loop publishes its status at least twice a second. After this long it is stuck.
const STUCK_MS: u64 = 30_000;

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Status {
    pub(super) stats: Stats,
    /// It has had a link to a primary. A later outage of the nodes does not make it unready,
    /// because requests should then wait here and not be refused by the Service.
    pub(super) has_served: bool,
    pub(super) is_draining: bool,
    /// Increases with each publication.
    pub(super) revision: u64,
}

pub(super) fn serve(config: &Config) -> std::io::Result<Arc<ArcSwap<Status>>> {
    let published = Arc::new(ArcSwap::<Status>::default());
    let (status, clock) = (Arc::clone(&published), SteadyClock::default());
    let seen = ArcSwap::from_pointee((0, clock.now_ms()));
    admin::serve(config, move |path| {
        let (status, now_ms) = (**status.load(), clock.now_ms());
        if seen.load().0 != status.revision {
            seen.store(Arc::new((status.revision, now_ms)));
        }
        let unless =
            |is_bad: bool, reason: &str| if is_bad { Err(reason.to_owned()) } else { Ok(()) };
        Some(match path {
            "/metrics" => admin::metrics_response(admin::render_metrics(status)),
            "/startupz" => admin::verdict(Ok(())),
            "/livez" => {
                admin::verdict(unless(now_ms > seen.load().1 + STUCK_MS, "the event loop is stuck"))
            }
            "/readyz" => admin::verdict(
                unless(status.is_draining, "draining")
                    .and(unless(!status.has_served, "no link to a node that serves slots yet")),
            ),
            _ => return None,
        })
    })?;
    Ok(published)
}

impl Collector for Status {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let (stats, name) = (&self.stats, |name| format!("holdfast_gateway_{name}"));
        let help = "Errors that the gateway itself has answered";
        let mut errors = encoder.encode_descriptor(
            "holdfast_gateway_errors",
            help,
            None,
            MetricType::Counter,
        )?;
        for (reason, count) in [
            ("cross_slot", stats.cross_slot),
            ("unavailable", stats.unavailable),
            ("unknown_outcome", stats.unknown_outcome),
            ("unsupported", stats.unsupported),
        ] {
            ConstCounter::new(count).encode(errors.encode_family(&[("reason", reason)])?)?;
        }
        let mut text = MetricsText(encoder);
        for (metric, help, value) in [
            ("connections", "Connections of clients", stats.connections),
            ("requests", "Requests of clients", stats.requests),
            ("retries", "Requests that were queued again for a node", stats.retries),
            ("evicted_clients", "Clients that were closed for their memory", stats.evicted),
            ("subscription_gaps", "Subscribers that were closed after a possible gap", stats.gaps),
        ] {
            text.counter(&name(metric), help, value)?;
        }
        for (metric, help, value) in [
            ("clients", "Connected clients", stats.clients),
            ("links", "Nodes that answer", stats.links),
            ("slots_unserved", "Slots without a primary that answers", stats.slots_unserved),
            ("buffer_bytes", "Memory of the clients' buffers", stats.buffer_bytes),
            ("draining", "1 after SIGTERM", self.is_draining.into()),
        ] {
            text.gauge(&name(metric), help, value)?;
        }
        Ok(())
    }
}
