//! `spec.backup.schedule` in its time zone.
//!
//! The operator asks only for the last time that was due, which must never go backwards. So the
//! expression is evaluated for one UTC offset at a time, back to each change of the clocks.

use croner::Cron;
use jiff::tz::{Offset, TimeZone, TimeZoneDatabase};
use jiff::{SignedDuration, Timestamp};

use crate::api::{Backup, PasswordRotation};

/// A schedule that matches at all has matched before this.
const SOME_TIME_MS: i64 = 2_000_000_000_000;

/// The last value of each field. A CronJob's week ends with Saturday.
const FIELD_ENDS: [u8; 5] = [59, 23, 31, 12, 6];

/// The last time that a RedisUser's schedule, which has the same form, was due.
pub(crate) fn rotation_due_ms(
    rotation: &PasswordRotation,
    now_ms: i64,
) -> Result<Option<i64>, (&'static str, &'static str)> {
    let PasswordRotation { schedule, time_zone, .. } = rotation.clone();
    let schedule = Schedule::of(&Backup { schedule, time_zone, ..Backup::default() })?;
    Ok(schedule.and_then(|schedule| schedule.due_ms(now_ms)))
}

pub(crate) enum Schedule {
    /// `@every`, in milliseconds since 1970.
    Every(i64),
    Cron {
        cron: Box<Cron>,
        zone: TimeZone,
        /// It names no hour, so it also runs in one that the clocks repeat.
        is_hourly: bool,
    },
}

impl Schedule {
    /// `None` without a schedule. An error is the field and its message.
    pub(crate) fn of(backup: &Backup) -> Result<Option<Self>, (&'static str, &'static str)> {
        let zone = match &backup.time_zone {
            None => TimeZone::UTC,
            Some(name) => TimeZoneDatabase::bundled()
                .get(name.trim())
                .ok()
                .filter(|zone| !zone.is_unknown())
                .ok_or(("timeZone", "must be an IANA time zone, such as Europe/Berlin or UTC"))?,
        };
        let Some(text) = backup.schedule.as_deref().map(str::trim) else { return Ok(None) };
        if text.contains("TZ=") {
            return Err(("schedule", "cannot have CRON_TZ or TZ; set timeZone beside it instead"));
        }
        if let Some(interval) = text.strip_prefix("@every ") {
            let interval = interval.trim().parse::<SignedDuration>().ok();
            let ms = interval.and_then(|one| i64::try_from(one.as_millis()).ok());
            let ms = ms.filter(|ms| *ms > 0 && ms % 60_000 == 0);
            let message = "@every needs whole minutes, such as @every 1h30m";
            return ms.map(|ms| Some(Self::Every(ms))).ok_or(("schedule", message));
        }
        let fields: Vec<&str> = text.split_whitespace().collect();
        let is_hourly =
            text.eq_ignore_ascii_case("@hourly") || matches!(fields.get(1), Some(&("*" | "?")));
        let cron = text.parse::<Cron>().or_else(|_| from_cron_job(&fields).parse()).ok();
        let schedule = cron.map(|cron| Self::Cron { cron: Box::new(cron), zone, is_hourly });
        let message = "must be a cron expression of five fields, such as 0 3 * * *, on a real date";
        let valid = schedule.filter(|one| fields.len() <= 5 && one.due_ms(SOME_TIME_MS).is_some());
        valid.map(Some).ok_or(("schedule", message))
    }

    /// The last time up to `now_ms` that was due.
    pub(crate) fn due_ms(&self, now_ms: i64) -> Option<i64> {
        let (cron, zone, is_hourly) = match self {
            Self::Every(interval_ms) => return Some(now_ms - now_ms % interval_ms),
            Self::Cron { cron, zone, is_hourly } => (cron, zone, *is_hourly),
        };
        let at = |second| Timestamp::from_second(second).ok();
        let offset_at = |second| Some(i64::from(zone.to_offset(at(second)?).seconds()));
        let mut end = now_ms / 1000;
        loop {
            let offset = offset_at(end)?;
            let clock = Offset::UTC.to_datetime(at(end + offset)?);
            let due = cron.find_previous_occurrence(&clock, true).ok()?;
            let due = Offset::UTC.to_timestamp(due).ok()?.as_second() - offset;
            let Some(change) = zone.preceding(at(end + 1)?).next() else { return Some(due * 1000) };
            let start = change.timestamp().as_second();
            // Positive for the seconds that the clocks skipped, negative for those they repeat.
            let shift = offset - offset_at(start - 1)?;
            if due >= start - shift || is_hourly && due >= start {
                return Some(due.max(start) * 1000);
            }
            end = start - 1;
        }
    }
}

/// Rewrites what only a CronJob accepts: `?` in any field, and `FIRST/STEP` without an end.
fn from_cron_job(fields: &[&str]) -> String {
    let field = |(field, end): (&&str, u8)| {
        let entries = field.split(',').map(|entry| match entry.split_once('/') {
            Some((first, step)) if !first.contains(['*', '?', '-']) => {
                format!("{first}-{end}/{step}")
            }
            _ => entry.replace('?', "*"),
        });
        entries.collect::<Vec<_>>().join(",")
    };
    fields.iter().zip(FIELD_ENDS).map(field).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{ms_of, second_of};

    fn parse(text: &str, zone: &str) -> Result<Option<Schedule>, (&'static str, &'static str)> {
        let (schedule, time_zone) = (Some(text.to_owned()), Some(zone.to_owned()));
        Schedule::of(&Backup { schedule, time_zone, ..Backup::default() })
    }

    /// The times that become due in the hours after midnight UTC, as `DDTHH:MM`.
    fn times(text: &str, zone: &str, day: &str, hours: i64) -> String {
        let schedule = parse(text, zone).unwrap().unwrap();
        let start_ms = ms_of(&format!("{day}T00:00:00Z")).unwrap();
        let (mut last, mut found) = (schedule.due_ms(start_ms - 1).unwrap(), Vec::new());
        for now_ms in (0..hours * 6).map(|step| start_ms + step * 600_000) {
            let due = schedule.due_ms(now_ms).unwrap();
            assert!(due == last || due == now_ms, "{text} at {}", second_of(now_ms));
            found.extend((due != last).then(|| second_of(due)[8..16].to_owned()));
            last = due;
        }
        found.join(" ")
    }

    #[test]
    fn the_syntax_of_a_cron_job_is_accepted() {
        for (text, hours, expected) in [
            ("0 0/6 * * *", 24, "01T00:00 01T06:00 01T12:00 01T18:00"),
            ("10/20 3 ? * ?", 24, "01T03:10 01T03:30 01T03:50"),
            ("0 ? * * *", 2, "01T00:00 01T01:00"),
            ("0 0 * may mon/2", 168, "01T00:00 04T00:00 06T00:00"),
            ("0 0 2 * Sun", 96, "02T00:00 03T00:00"),
            ("@midnight", 48, "01T00:00 02T00:00"),
            ("@every 1h30m", 4, "01T00:00 01T01:30 01T03:00"),
        ] {
            assert_eq!(times(text, "UTC", "2026-05-01", hours), expected, "{text}");
        }
    }

    #[test]
    fn the_extensions_that_were_accepted_keep_their_meaning() {
        assert_eq!(times("0 0 L * *", "UTC", "2026-04-29", 72), "30T00:00");
        assert_eq!(times("0 0 * * 7#1", "UTC", "2026-05-01", 240), "03T00:00");
        assert_eq!(times("0 0 1-7 * +MON", "UTC", "2026-05-01", 264), "04T00:00");
    }

    #[test]
    fn a_change_of_the_clocks_neither_skips_nor_repeats_a_backup() {
        let berlin = |text, day, hours| times(text, "Europe/Berlin", day, hours);
        assert_eq!(berlin("30 2 * * *", "2026-03-28", 72), "28T01:30 29T01:00 30T00:30");
        assert_eq!(berlin("30 2 * * *", "2026-10-24", 72), "24T00:30 25T00:30 26T01:30");
        assert_eq!(berlin("30 * * * *", "2026-10-25", 3), "25T00:30 25T01:30 25T02:30");
        assert_eq!(berlin("0 3 * * *", "2050-07-01", 24), "01T01:00");
        assert_eq!(berlin("@yearly", "2026-12-31", 24), "31T23:00");
        assert_eq!(times("@daily", "Asia/Kolkata", "2026-05-01", 24), "01T18:30");
    }

    proptest::proptest! {
        #![proptest_config(proptest::test_runner::Config::with_cases(200))]

        #[test]
        fn a_due_time_never_goes_back_or_ahead(
            text in r"(([0-5*?]|[0-2]-[3-9])(/[0-9])?(,[1-9])? ){2}([1-9*?L](/[0-3])? ){2}[0-7*?]",
            zone in "Europe/London|Australia/Lord_Howe|Pacific/Apia|America/Santiago",
            year in 2011..2040_i64,
            minutes in -1500..1500_i64,
        ) {
            let Ok(Some(schedule)) = parse(&text, &zone) else { return Ok(()) };
            let Schedule::Cron { zone, .. } = &schedule else { return Ok(()) };
            let begin = Timestamp::from_second((year - 1970) * 31_557_600).unwrap();
            let change = zone.preceding(begin).next().unwrap().timestamp().as_millisecond();
            let [early, late] = [-minutes.abs(), minutes.abs()].map(|one| change + one * 60_000);
            let due = [early, change - 1, change, late].map(|now| schedule.due_ms(now).unwrap());
            proptest::prop_assert!(minutes == 0 || due.is_sorted(), "{due:?}");
            proptest::prop_assert!(due[0] <= early && due[2] <= change && due[3] <= late);
        }
    }

    #[test]
    fn a_mistake_gets_its_remedy() {
        let error = |text| parse(text, "UTC").err().unwrap().1;
        assert!(error("CRON_TZ=Europe/Berlin 0 3 * * *").contains("set timeZone"));
        assert!(error("@every 5s").contains("whole minutes"));
        for text in ["", "0 0 30 2 *", "0 0/0 * * *", "0 0 0/6 * * *", "@reboot", "é/é * * * *"] {
            assert!(error(text).contains("five fields"), "{text}");
        }
    }
}
