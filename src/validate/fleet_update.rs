//! Checks the operator's settings for fleet updates.

use super::backup::Schedule;
use crate::api::Backup;

// The flags `--fleet-*`.
#[allow(missing_docs, reason = "it would replace the help of the commands that have them")]
#[derive(Clone, Debug)]
#[cfg_attr(feature = "client", derive(clap::Args))]
pub struct FleetSettings {
    /// Move clusters without their own spec.image to the default node image.
    #[cfg_attr(feature = "client", arg(long))]
    pub fleet_updates: bool,
    /// Most clusters that are updated at the same time.
    #[cfg_attr(feature = "client", arg(long, value_name = "COUNT", default_value_t = 1))]
    pub fleet_max_concurrent: u16,
    /// Cron expression for the start of each maintenance window. Without it, updates start at any
    /// time.
    #[cfg_attr(feature = "client", arg(long, value_name = "CRON"))]
    pub fleet_window: Option<String>,
    /// Length of each window.
    #[cfg_attr(feature = "client", arg(long, value_name = "MINUTES", default_value_t = 240))]
    pub fleet_window_minutes: u32,
    /// IANA time zone of the window. Defaults to UTC.
    #[cfg_attr(feature = "client", arg(long, value_name = "ZONE"))]
    pub fleet_time_zone: Option<String>,
    /// How long an updated cluster must stay healthy before the next ones start.
    #[cfg_attr(feature = "client", arg(long, value_name = "SECONDS", default_value_t = 60))]
    pub fleet_min_ready_seconds: u32,
    /// Time after which the update of a cluster that is not healthy has failed.
    #[cfg_attr(feature = "client", arg(long, value_name = "SECONDS", default_value_t = 1800))]
    pub fleet_timeout_seconds: u32,
    /// Changes of the tag that are made although they are no upgrade by at most one minor version,
    /// separated by commas.
    #[cfg_attr(feature = "client", arg(long, value_name = "FROM:TO", value_delimiter = ','))]
    pub fleet_accept_changes: Vec<String>,
}

impl Default for FleetSettings {
    fn default() -> Self {
        Self {
            fleet_updates: false,
            fleet_max_concurrent: 1,
            fleet_window: None,
            fleet_window_minutes: 240,
            fleet_time_zone: None,
            fleet_min_ready_seconds: 60,
            fleet_timeout_seconds: 1800,
            fleet_accept_changes: Vec::new(),
        }
    }
}

impl FleetSettings {
    /// An error names the flag and the remedy.
    pub fn check(&self) -> Result<(), String> {
        for (flag, value) in [
            ("max-concurrent", self.fleet_max_concurrent.into()),
            ("window-minutes", self.fleet_window_minutes),
            ("timeout-seconds", self.fleet_timeout_seconds),
        ] {
            if value == 0 {
                return Err(format!("--fleet-{flag} must be at least 1"));
            }
        }
        if self.fleet_accept_changes.iter().any(|change| change.split(':').count() != 2) {
            return Err("--fleet-accept-changes needs pairs of tags, such as 0.5.0:0.4.0".into());
        }
        self.schedule().map(drop).map_err(|(field, why)| {
            format!("--fleet-{} {why}", if field == "schedule" { "window" } else { "time-zone" })
        })
    }

    /// An invalid window never opens.
    pub(crate) fn is_in_window(&self, now_ms: i64) -> bool {
        let is_recent = |due_ms| now_ms - due_ms < i64::from(self.fleet_window_minutes) * 60_000;
        let is_open = |schedule: Schedule| schedule.due_ms(now_ms).is_some_and(is_recent);
        self.schedule().is_ok_and(|schedule| schedule.is_none_or(is_open))
    }

    /// The consent that a change between two images lacks. It names both tags, because a rollback
    /// of the chart brings earlier consents back.
    pub(crate) fn missing_consent(&self, from: &str, to: &str) -> Option<String> {
        let [from, to] = [from, to].map(|image| image.rsplit(':').next().unwrap_or_default());
        let is_next = |(old, new): ([u64; 3], [u64; 3])| {
            let is_minor = old[0] == new[0] && new[1].abs_diff(old[1]) <= 1;
            old < new && (is_minor || new[0] - old[0] == 1 && new[1] == 0)
        };
        let is_upgrade = parse_version(from).zip(parse_version(to)).is_some_and(is_next);
        Some(format!("{from}:{to}"))
            .filter(|it| !is_upgrade && !self.fleet_accept_changes.contains(it))
    }

    fn schedule(&self) -> Result<Option<Schedule>, (&'static str, &'static str)> {
        let (schedule, time_zone) = (self.fleet_window.clone(), self.fleet_time_zone.clone());
        Schedule::of(&Backup { schedule, time_zone, ..Backup::default() })
    }
}

/// The numbers of a tag such as `v1.2.3-rc1`. A suffix can mean earlier or later, and is ignored.
pub(crate) fn parse_version(tag: &str) -> Option<[u64; 3]> {
    let numbers = tag.trim_start_matches('v').split('-').next()?.split('.');
    numbers.map(|number| number.parse().ok()).collect::<Option<Vec<_>>>()?.try_into().ok()
}
