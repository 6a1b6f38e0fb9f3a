//! Renders `/metrics`.
//!
//! A metric that redis_exporter also has uses the same name, so existing dashboards work. The
//! others start with `holdfast_`. Values are read at scrape time, except those in [`report`].

mod report;

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;

use crate::admin::NodeFacts;

/// Renders all metrics as OpenMetrics text.
pub fn render_metrics(collector: impl Collector) -> Result<String, fmt::Error> {
    let mut registry = Registry::default();
    registry.register_collector(Box::new(collector));
    let mut text = String::with_capacity(8 * 1024);
    prometheus_client::encoding::text::encode(&mut text, &registry)?;
    Ok(text)
}

/// Encodes one metric at a time.
pub(crate) struct MetricsText<'a>(pub(crate) DescriptorEncoder<'a>);

impl MetricsText<'_> {
    /// A number that only grows; `_total` is added to the name by the encoder.
    pub(crate) fn counter(&mut self, name: &str, help: &str, value: u64) -> fmt::Result {
        let metric = ConstCounter::new(value);
        let encoder = self.0.encode_descriptor(name, help, None, metric_type(&metric))?;
        metric.encode(encoder)
    }

    /// A number that goes up and down.
    pub(crate) fn gauge(&mut self, name: &str, help: &str, value: u64) -> fmt::Result {
        let metric = ConstGauge::new(value);
        let encoder = self.0.encode_descriptor(name, help, None, metric_type(&metric))?;
        metric.encode(encoder)
    }

    /// A gauge with a fraction.
    pub(super) fn ratio(&mut self, name: &str, help: &str, value: f64) -> fmt::Result {
        let metric = ConstGauge::new(value);
        metric.encode(self.0.encode_descriptor(name, help, None, metric_type(&metric))?)
    }

    /// A family of gauges that differ by their labels.
    fn labelled<const N: usize>(
        &mut self,
        name: &str,
        help: &str,
        rows: impl IntoIterator<Item = ([(&'static str, String); N], u64)>,
    ) -> fmt::Result {
        let kind = prometheus_client::metrics::MetricType::Gauge;
        let mut encoder = self.0.encode_descriptor(name, help, None, kind)?;
        for (labels, value) in rows {
            let metric = ConstGauge::new(value);
            metric.encode(encoder.encode_family(&labels)?)?;
        }
        Ok(())
    }
}

fn metric_type(metric: &impl EncodeMetric) -> prometheus_client::metrics::MetricType {
    metric.metric_type()
}

impl Collector for NodeFacts {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let sheet = &mut MetricsText(encoder);
        self.server(sheet)?;
        self.memory(sheet)?;
        self.traffic(sheet)?;
        self.keyspace(sheet)?;
        self.disk(sheet)?;
        self.replication(sheet)?;
        self.search.encode(sheet)?;
        report::encode(&self.report, sheet)?;
        if self.health.cluster_enabled {
            self.cluster(sheet)?;
        }
        self.standby.encode(sheet)
    }
}

impl NodeFacts {
    fn server(&self, sheet: &mut MetricsText<'_>) -> fmt::Result {
        let is_up = u64::from(self.health.alive().is_ok());
        sheet.gauge("redis_up", "1 if the node responds, 0 if /livez finds it stuck", is_up)?;
        let version = env!("CARGO_PKG_VERSION").to_owned();
        let role = if self.is_replica() { "slave" } else { "master" }.to_owned();
        sheet.labelled(
            "redis_instance_info",
            "Version and role of the node, as labels",
            [([("holdfast_version", version), ("role", role)], 1)],
        )?;
        sheet.gauge(
            "redis_uptime_in_seconds",
            "Seconds since the process started",
            self.uptime_s,
        )?;
        sheet.gauge("redis_process_id", "Process ID", u64::from(std::process::id()))?;
        sheet.gauge("redis_memory_used_bytes", "Bytes of memory in use", self.used_bytes)?;
        sheet.gauge(
            "redis_memory_max_bytes",
            "The maxmemory setting in bytes; 0 means no limit",
            self.max_bytes,
        )?;
        let loading = self.health.started().is_err();
        sheet.gauge(
            "redis_loading_dump_file",
            "1 while the dataset is being loaded from disk",
            u64::from(loading),
        )?;
        let ready = self.health.ready().is_ok() && !self.search.is_awaited;
        sheet.gauge("holdfast_ready", "1 if /readyz reports the node as ready", u64::from(ready))
    }

    fn memory(&self, sheet: &mut MetricsText<'_>) -> fmt::Result {
        let resident = self.resident_bytes;
        sheet.gauge("redis_memory_used_rss_bytes", "Resident memory of the process", resident)?;
        // Alerts compare the used memory with this, and a container is killed at its own limit.
        sheet.gauge(
            "redis_total_system_memory_bytes",
            "Memory limit of the container, or else the memory of the host",
            self.report.memory_limit_bytes.unwrap_or(self.system_bytes),
        )
    }

    fn traffic(&self, sheet: &mut MetricsText<'_>) -> fmt::Result {
        sheet.gauge("redis_max_clients", "The maxclients setting", self.max_clients)?;
        sheet.gauge("redis_connected_clients", "Connected clients", self.clients)?;
        sheet.gauge(
            "redis_blocked_clients",
            "Clients waiting in a blocking command",
            self.clients_blocked,
        )?;
        sheet.gauge(
            "holdfast_relayed_clients",
            "Connections that this replica relays to its primary, in standalone mode",
            self.clients_relayed,
        )?;
        sheet.counter(
            "redis_connections_received",
            "Connections accepted",
            self.connections_accepted,
        )?;
        sheet.counter(
            "redis_rejected_connections",
            "Connections rejected because of maxclients or for lack of memory",
            self.connections_refused,
        )?;
        sheet.counter("redis_commands_processed", "Commands executed", self.commands)?;
        sheet.counter("redis_net_input_bytes", "Bytes read from clients", self.net_in_bytes)?;
        sheet.counter("redis_net_output_bytes", "Bytes written to clients", self.net_out_bytes)
    }

    fn keyspace(&self, sheet: &mut MetricsText<'_>) -> fmt::Result {
        // The report is up to a second older, and dashboards subtract one count from the other.
        let others = self.report.other_databases.iter().copied();
        let keys = self.keys.saturating_sub(others.clone().map(|(_, [keys, _])| keys).sum());
        let all = [(0, [keys, self.report.expiring_keys.min(keys)])].into_iter().chain(others);
        let label = |db| [("db", format!("db{db}"))];
        let keys = all.clone().map(|(db, [keys, _])| (label(db), keys));
        sheet.labelled("redis_db_keys", "Keys in the database", keys)?;
        let expiring = all.map(|(db, [_, expiring])| (label(db), expiring));
        sheet.labelled("redis_db_keys_expiring", "Keys with an expiry time", expiring)?;
        sheet.counter("redis_keyspace_hits", "Key lookups that found the key", self.hits)?;
        sheet.counter(
            "redis_keyspace_misses",
            "Key lookups that did not find the key",
            self.misses,
        )?;
        sheet.counter("redis_expired_keys", "Keys that expired", self.expired)?;
        sheet.counter("redis_evicted_keys", "Keys evicted because memory was full", self.evicted)
    }

    fn disk(&self, sheet: &mut MetricsText<'_>) -> fmt::Result {
        sheet.gauge(
            "holdfast_disk_fault",
            "1 while the append-only file, a snapshot or nodes.conf cannot be written",
            u64::from(self.health.disk_fault.is_some()),
        )?;
        sheet.gauge(
            "holdfast_disk_writes_refused",
            "1 while write commands get MISCONF because of the disk",
            u64::from(self.health.refuses_writes()),
        )?;
        let Some(volume) = self.volume else { return Ok(()) };
        sheet.gauge(
            "holdfast_volume_capacity_bytes",
            "Size of the file system that holds the data directory",
            volume.capacity_bytes,
        )?;
        sheet.gauge(
            "holdfast_volume_available_bytes",
            "Bytes that the node can still write to the data directory",
            volume.available_bytes,
        )?;
        sheet.gauge(
            "holdfast_volume_rewrite_bytes",
            "Estimated space that the next snapshot or rewrite needs; 0 without persistence",
            volume.rewrite_bytes,
        )
    }

    fn replication(&self, sheet: &mut MetricsText<'_>) -> fmt::Result {
        sheet.gauge("redis_master_repl_offset", "Replication offset", self.offset)?;
        sheet.gauge("redis_connected_slaves", "Connected replicas", self.replicas)?;
        if self.is_replica() {
            let up = u64::from(self.health.replica_in_sync);
            sheet.gauge("redis_master_link_up", "1 if the link to the primary is up", up)?;
        }
        let Some((copies, needed)) = self.copies else { return Ok(()) };
        let help = "Copies of the shard that keep up in durable mode, including this primary";
        sheet.gauge("holdfast_in_sync_copies", help, copies.into())?;
        sheet.gauge("holdfast_min_copies", "In-sync copies that a write needs", needed.into())?;
        let help = "Time until every in-sync copy has a group of writes on disk";
        let (name, histogram) = ("holdfast_commit_duration_seconds", &self.commit_seconds.0);
        histogram.encode(sheet.0.encode_descriptor(name, help, None, metric_type(histogram))?)
    }

    fn cluster(&self, sheet: &mut MetricsText<'_>) -> fmt::Result {
        let ok = u64::from(self.health.cluster_ok);
        sheet.gauge("redis_cluster_state", "1 if cluster_state is ok, 0 if it is fail", ok)?;
        let own = u64::from(self.health.slots_owned);
        sheet.gauge("holdfast_cluster_slots_owned", "Slots that this node owns", own)?;
        let assigned = self.slots_assigned;
        sheet.gauge("redis_cluster_slots_assigned", "Slots that have an owner", assigned)?;
        sheet.gauge(
            "redis_cluster_slots_pfail",
            "Slots whose owner is suspected to have failed (PFAIL)",
            self.slots_pfail,
        )?;
        sheet.gauge(
            "redis_cluster_slots_fail",
            "Slots whose owner has failed (FAIL)",
            self.slots_fail,
        )?;
        let fine = assigned.saturating_sub(self.slots_pfail + self.slots_fail);
        sheet.gauge("redis_cluster_slots_ok", "Slots whose owner is healthy", fine)?;
        sheet.gauge(
            "redis_cluster_known_nodes",
            "Nodes in this node's view of the cluster",
            self.known_nodes,
        )?;
        sheet.gauge("redis_cluster_size", "Primaries that own slots", self.cluster_size)?;
        sheet.gauge(
            "redis_cluster_current_epoch",
            "Current epoch of the cluster",
            self.current_epoch,
        )?;
        sheet.gauge("redis_cluster_my_epoch", "Config epoch of this node", self.config_epoch)?;
        sheet.counter(
            "redis_cluster_messages_sent",
            "Cluster bus packets sent",
            self.packets_sent,
        )?;
        sheet.counter(
            "redis_cluster_messages_received",
            "Cluster bus packets received",
            self.packets_read,
        )?;
        sheet.counter(
            "holdfast_bus_packets_refused",
            "Cluster bus packets dropped because they were malformed or from another cluster",
            self.packets_refused,
        )?;
        sheet.counter(
            "holdfast_bus_messages_lost",
            "Pub/Sub messages to or from other nodes that were dropped because a buffer was full",
            self.messages_lost,
        )?;
        sheet.gauge(
            "holdfast_migrations_running",
            "Slot migrations in progress",
            self.migrations_running,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_dashboards_find_their_names() {
        let mut facts = NodeFacts { keys: 12, commands: 34, ..NodeFacts::default() };
        facts.health.cluster_enabled = true;
        facts.health.cluster_ok = true;
        let text = render_metrics(facts).unwrap();
        for line in [
            "redis_up 1",
            "redis_db_keys{db=\"db0\"} 12",
            "redis_commands_processed_total 34",
            "redis_cluster_state 1",
            "# TYPE redis_connected_clients gauge",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is missing in\n{text}");
        }
        assert!(text.ends_with("# EOF\n"));
    }

    #[test]
    fn a_stuck_node_is_not_up() {
        let mut facts = NodeFacts::default();
        facts.health.core_idle_ms = 3_600_000;
        assert!(render_metrics(facts).unwrap().contains("\nredis_up 0\n"));
    }

    #[test]
    fn a_node_without_a_cluster_reports_nothing_about_one() {
        assert!(!render_metrics(NodeFacts::default()).unwrap().contains("redis_cluster_"));
    }
}
