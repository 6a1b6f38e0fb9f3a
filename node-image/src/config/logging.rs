//! Log output: one line per event, in the Redis format or as JSON.
//!
//! ```text
//!   2107:M 23 Nov 2026 09:15:00.123 * Ready to accept connections
//! ```
//!
//! The fields are process ID, role, time (UTC), level (`.` debug, `-` verbose, `*` notice, `#`
//! warning) and text. Tests and tools wait for some of these lines.

use std::fs::{File, metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use jiff::Timestamp;
use tracing::{Event, Level, Subscriber, level_filters::LevelFilter};
use tracing_subscriber::fmt::FmtContext;
use tracing_subscriber::fmt::format::{FormatEvent, FormatFields, Writer};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{Registry, reload};

use crate::base::clock::unix_ms;
use crate::config::{Config, Name};

/// What can be changed about the log while it is written.
#[derive(Default)]
pub struct Log {
    level: Option<reload::Handle<LevelFilter, Registry>>,
    /// `hide-user-data-from-log`.
    pub(crate) redacts: Arc<AtomicBool>,
    /// True on a replica: shown in each line.
    pub is_replica: Arc<AtomicBool>,
}

impl Log {
    /// `loglevel`.
    pub(crate) fn set_level(&self, level: &str) {
        if let Some(handle) = &self.level
            && let Err(error) = handle.reload(filter(level))
        {
            tracing::warn!("failed to change the log level: {error}");
        }
    }
}

fn filter(level: &str) -> LevelFilter {
    match level {
        "debug" => LevelFilter::TRACE,
        "verbose" => LevelFilter::DEBUG,
        "warning" => LevelFilter::WARN,
        "nothing" => LevelFilter::OFF,
        _ => LevelFilter::INFO,
    }
}

/// Begins to log as the configuration says. A second call in one process changes nothing.
pub fn start(config: &Config) -> io::Result<Log> {
    let (level, handle) = reload::Layer::new(filter(config.text(Name::Loglevel)));
    let is_replica = Arc::new(AtomicBool::new(false));
    let redacts = Arc::new(AtomicBool::new(config.yes(Name::HideUserDataFromLog)));
    let sink: Box<dyn io::Write + Send> = match config.text(Name::Logfile) {
        "" => Box::new(io::stdout()),
        // Like every configured file, it is relative to `dir`.
        path => {
            let path = Path::new(config.text(Name::Dir)).join(path);
            Box::new(LogFile::open(path)?)
        }
    };
    let sink = Mutex::new(Redacting { sink, is_on: Arc::clone(&redacts) });
    let registry = tracing_subscriber::registry().with(level);
    let started = match config.text(Name::LogFormat) {
        "json" => {
            let layer = tracing_subscriber::fmt::layer().json().with_writer(sink);
            registry.with(layer).try_init()
        }
        _ => {
            let lines =
                RedisFormat { pid: std::process::id(), is_replica: Arc::clone(&is_replica) };
            let layer = tracing_subscriber::fmt::layer().event_format(lines).with_writer(sink);
            registry.with(layer.with_ansi(false)).try_init()
        }
    };
    let level = started.is_ok().then_some(handle);
    Ok(Log { level, redacts, is_replica })
}

/// Hides user data, which log messages always put in single quotes. The data may contain quotes
/// itself, so everything from the first to the last is hidden.
struct Redacting {
    sink: Box<dyn io::Write + Send>,
    is_on: Arc<AtomicBool>,
}

impl io::Write for Redacting {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(line);
        let quoted = text.split_once(" '").filter(|_| self.is_on.load(Relaxed));
        match quoted.and_then(|(head, rest)| Some((head, rest.rsplit_once('\'')?.1))) {
            Some((head, tail)) => {
                self.sink.write_all(format!("{head} *redacted*{tail}").as_bytes())?;
            }
            None => self.sink.write_all(line)?,
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.sink.flush()
    }
}

/// A log file that is reopened at its path after `logrotate` has renamed it.
struct LogFile {
    path: PathBuf,
    file: File,
}

impl LogFile {
    fn open(path: PathBuf) -> io::Result<Self> {
        let file = File::options().append(true).create(true).open(&path)?;
        Ok(LogFile { path, file })
    }

    /// Whether the path still refers to the open file.
    fn is_in_place(&self) -> bool {
        let (Ok(there), Ok(open)) = (metadata(&self.path), self.file.metadata()) else {
            return false;
        };
        (there.dev(), there.ino()) == (open.dev(), open.ino())
    }
}

impl io::Write for LogFile {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        // If the new file cannot be opened, keep using the old one.
        if !self.is_in_place()
            && let Ok(other) = LogFile::open(self.path.clone())
        {
            *self = other;
        }
        io::Write::write(&mut self.file, line)
    }

    fn flush(&mut self) -> io::Result<()> {
        io::Write::flush(&mut self.file)
    }
}

struct RedisFormat {
    pid: u32,
    is_replica: Arc<AtomicBool>,
}

impl<S, N> FormatEvent<S, N> for RedisFormat
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> std::fmt::Result {
        let role = if self.is_replica.load(Relaxed) { 'S' } else { 'M' };
        let level = match *event.metadata().level() {
            Level::ERROR | Level::WARN => '#',
            Level::INFO => '*',
            Level::DEBUG => '-',
            Level::TRACE => '.',
        };
        write!(writer, "{}:{role} {} {level} ", self.pid, timestamp(unix_ms()))?;
        context.field_format().format_fields(writer.by_ref(), event)?;
        writeln!(writer)
    }
}

/// `23 Nov 2026 09:15:00.123`, UTC.
fn timestamp(unix_ms: u64) -> String {
    let time = i64::try_from(unix_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    time.unwrap_or(Timestamp::MAX).strftime("%d %b %Y %H:%M:%S.%3f").to_string()
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn days_have_the_dates_of_the_calendar() {
        const DAY_MS: u64 = 86_400_000;
        assert_eq!(timestamp(0), "01 Jan 1970 00:00:00.000");
        assert_eq!(timestamp(11_016 * DAY_MS), "29 Feb 2000 00:00:00.000");
        assert_eq!(timestamp(11_017 * DAY_MS), "01 Mar 2000 00:00:00.000");
        assert_eq!(timestamp(1_795_424_461_007), "23 Nov 2026 09:01:01.007");
    }

    /// After `logrotate` renames or deletes the file, lines must not keep going to the old one.
    #[test]
    fn lines_go_to_the_file_that_has_the_name_now() {
        let folder = tempfile::tempdir().unwrap();
        let (path, old) = (folder.path().join("log"), folder.path().join("log.1"));
        let mut log = LogFile::open(path.clone()).unwrap();
        log.write_all(b"one\n").unwrap();
        std::fs::rename(&path, &old).unwrap();
        log.write_all(b"two\n").unwrap();
        log.write_all(b"three\n").unwrap();
        assert_eq!(std::fs::read(old).unwrap(), b"one\n");
        assert_eq!(std::fs::read(path).unwrap(), b"two\nthree\n");
    }
}
