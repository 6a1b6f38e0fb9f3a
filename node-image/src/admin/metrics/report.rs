//! The metrics of commands, persistence and the link to the primary, from the [`Report`].
//!
//! Names, types and labels are redis_exporter's. As there, a field that INFO lacks has no sample.

use std::fmt;

use prometheus_client::encoding::{EncodeCounterValue, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use super::MetricsText;
use crate::messages::shared::report::{CommandTotals, Report};

/// An INFO field, its metric without the prefix `redis_`, and the description.
type Field = (&'static str, &'static str, &'static str);

#[rustfmt::skip]
const PERSISTENCE: &[Field] = &[
    ("rdb_changes_since_last_save", "rdb_changes_since_last_save",
        "Changes since the last snapshot"),
    ("rdb_bgsave_in_progress", "rdb_bgsave_in_progress", "1 while a snapshot is being written"),
    ("rdb_last_save_time", "rdb_last_save_timestamp_seconds",
        "Time of the last snapshot, or else of the start, in Unix seconds"),
    ("rdb_last_bgsave_status", "rdb_last_bgsave_status", "0 if the last snapshot failed, else 1"),
    ("rdb_last_bgsave_time_sec", "rdb_last_bgsave_duration_sec",
        "Seconds that the last snapshot took; -1 if there was none"),
    ("rdb_current_bgsave_time_sec", "rdb_current_bgsave_duration_sec",
        "Seconds since the running snapshot began; -1 if there is none"),
    ("aof_enabled", "aof_enabled", "1 if the append-only file (AOF) is enabled"),
    ("aof_rewrite_in_progress", "aof_rewrite_in_progress", "1 while the AOF is being rewritten"),
    ("aof_rewrite_scheduled", "aof_rewrite_scheduled", "1 while an AOF rewrite waits to begin"),
    ("aof_last_rewrite_time_sec", "aof_last_rewrite_duration_sec",
        "Seconds that the last AOF rewrite took; -1 if there was none"),
    ("aof_current_rewrite_time_sec", "aof_current_rewrite_duration_sec",
        "Seconds since the running AOF rewrite began; -1 if there is none"),
    ("aof_last_bgrewrite_status", "aof_last_bgrewrite_status",
        "0 if the last AOF rewrite failed, else 1"),
    ("aof_last_write_status", "aof_last_write_status",
        "0 if the last write to the AOF failed, else 1"),
    ("aof_current_size", "aof_current_size_bytes", "Size of the AOF"),
    ("aof_base_size", "aof_base_size_bytes", "Size of the AOF after the last rewrite or start"),
    ("aof_delayed_fsync", "aof_delayed_fsync", "Times that writers waited for a slow disk"),
];

#[rustfmt::skip]
const PRIMARY_LINK: &[Field] = &[
    ("master_last_io_seconds_ago", "master_last_io_seconds_ago",
        "Seconds since a replica heard from its primary; -1 while the link is down"),
    ("master_sync_in_progress", "master_sync_in_progress",
        "1 while a replica receives a full synchronization"),
];

pub(super) fn encode(report: &Report, sheet: &mut MetricsText<'_>) -> fmt::Result {
    let commands = &report.commands;
    sheet.per_command("redis_commands", "Calls of each command", commands, |one| one.calls)?;
    let help = "Seconds spent in each command";
    let seconds = |one: &CommandTotals| one.nanos as f64 / 1e9;
    sheet.per_command("redis_commands_duration_seconds", help, commands, seconds)?;
    let help = "Calls of each command that were refused before it ran";
    sheet.per_command("redis_commands_rejected_calls", help, commands, |one| one.rejected)?;
    let help = "Calls of each command that ran and returned an error";
    sheet.per_command("redis_commands_failed_calls", help, commands, |one| one.failed)?;

    PERSISTENCE.iter().try_for_each(|field| sheet.info_field(report, field, &[]))?;
    // REPLICAOF takes any text as the host, and the encoder does not escape labels.
    let label = |name: &'static str| {
        let is_safe = |c: &char| c.is_ascii_alphanumeric() || ".:-_".contains(*c);
        (name, report.field(name).unwrap_or_default().chars().filter(is_safe).collect())
    };
    let primary = [label("master_host"), label("master_port")];
    PRIMARY_LINK.iter().try_for_each(|field| sheet.info_field(report, field, &primary))
}

impl MetricsText<'_> {
    /// A family of counters with the label `cmd`.
    fn per_command<N: EncodeCounterValue>(
        &mut self,
        name: &str,
        help: &str,
        commands: &[CommandTotals],
        value: impl Fn(&CommandTotals) -> N,
    ) -> fmt::Result {
        let mut family = self.0.encode_descriptor(name, help, None, MetricType::Counter)?;
        for command in commands {
            let labels = [("cmd", command.name.as_str())];
            ConstCounter::new(value(command)).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }

    /// A gauge with the value of an INFO field.
    fn info_field(
        &mut self,
        report: &Report,
        (field, name, help): &Field,
        labels: &[(&'static str, String)],
    ) -> fmt::Result {
        let name = format!("redis_{name}");
        let mut family = self.0.encode_descriptor(&name, help, None, MetricType::Gauge)?;
        let value = report.field(field).and_then(|text| match text {
            "ok" => Some(1),
            "err" => Some(0),
            number => number.parse::<i64>().ok(),
        });
        match value.map(ConstGauge::new) {
            None => Ok(()),
            Some(gauge) if labels.is_empty() => gauge.encode(family),
            Some(gauge) => gauge.encode(family.encode_family(&labels)?),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::admin::{NodeFacts, render_metrics};

    #[test]
    fn commands_and_info_fields_have_the_names_and_labels_of_redis_exporter() {
        let name = "config|get".to_owned();
        let commands = vec![CommandTotals { name, calls: 3, nanos: 1_500_000, ..<_>::default() }];
        let info = "rdb_last_bgsave_status:err\r\nrdb_last_bgsave_time_sec:-1\r\n\
                    aof_last_write_status:ok\r\nmaster_host:a\"} b\r\nmaster_port:1\r\n\
                    master_last_io_seconds_ago:4\r\n";
        let report = Arc::new(Report { commands, info: info.to_owned(), ..Report::default() });
        let text = render_metrics(NodeFacts { report, ..NodeFacts::default() }).unwrap();
        for line in [
            "redis_commands_total{cmd=\"config|get\"} 3",
            "redis_commands_duration_seconds_total{cmd=\"config|get\"} 0.0015",
            "redis_rdb_last_bgsave_status 0",
            "redis_rdb_last_bgsave_duration_sec -1",
            "redis_aof_last_write_status 1",
            "redis_master_last_io_seconds_ago{master_host=\"ab\",master_port=\"1\"} 4",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is missing in\n{text}");
        }
        assert!(!text.contains("\nredis_aof_current_size_bytes"));
    }
}
