//! Reads from the servers' logs when a failure was detected and when an election was won.
//!
//! Redis, Valkey and Holdfast each log both events, with the time in UTC.

use std::io::{Read, Seek, SeekFrom};
use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use crate::Failure;

const DAY_MS: u64 = 24 * 3600 * 1000;
/// The line of whoever counted a majority that misses a node, or was told that it is dead.
const NOTICED: [&str; 2] = ["as failing (quorum reached)", "was reported dead"];
/// The line of the winner.
const WON: &str = "Failover election won";

/// A place in all logs.
pub struct Marks {
    logs: Vec<(PathBuf, u64)>,
    day_ms: u64,
}

/// Milliseconds after the mark.
#[derive(Debug, Default, Clone, Copy)]
pub struct Moments {
    /// The first who knew that a primary had failed.
    pub noticed_ms: Option<u64>,
    /// The first election that was won.
    pub won_ms: Option<u64>,
    /// So many were won.
    pub won: u64,
}

impl Marks {
    /// The ends of the logs, now.
    pub fn set(logs: impl Iterator<Item = PathBuf>) -> Result<Self, Failure> {
        let logs = logs.map(|path| {
            let len = std::fs::metadata(&path)?.len();
            Ok((path, len))
        });
        let logs = logs.collect::<Result<_, Failure>>()?;
        let day_ms = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis() as u64 % DAY_MS;
        Ok(Marks { logs, day_ms })
    }

    /// What the logs say since then.
    pub fn read(&self) -> Result<Moments, Failure> {
        let mut moments = Moments::default();
        for (path, from) in &self.logs {
            let (mut file, mut lines) = (std::fs::File::open(path)?, Vec::new());
            file.seek(SeekFrom::Start(*from))?;
            file.read_to_end(&mut lines)?;
            for line in String::from_utf8_lossy(&lines).lines() {
                let Some(time) = time_of_day(line) else { continue };
                let since = (time + DAY_MS - self.day_ms) % DAY_MS;
                let first = |known: Option<u64>| Some(known.unwrap_or(since).min(since));
                if NOTICED.iter().any(|text| line.contains(text)) {
                    moments.noticed_ms = first(moments.noticed_ms);
                } else if line.contains(WON) {
                    moments.won_ms = first(moments.won_ms);
                    moments.won += 1;
                }
            }
        }
        Ok(moments)
    }
}

/// `2107:M 23 Nov 2026 09:15:00.123 * text`, in milliseconds.
fn time_of_day(line: &str) -> Option<u64> {
    let clock = line.split(' ').nth(4)?;
    let (time, millis) = clock.split_once('.')?;
    let mut seconds = 0;
    for part in time.split(':') {
        seconds = seconds * 60 + part.parse::<u64>().ok()?;
    }
    Some(seconds * 1000 + millis.parse::<u64>().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_reports_its_time_and_other_lines_report_none() {
        let line = "2107:M 23 Nov 2026 09:15:00.123 * Ready to accept connections";
        assert_eq!(time_of_day(line), Some((9 * 3600 + 15 * 60) * 1000 + 123));
        assert_eq!(time_of_day("          _._                     9.1.2"), None);
    }
}
