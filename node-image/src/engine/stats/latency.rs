//! The slow log, LATENCY events, and the duration of event loop turns.

pub(crate) mod events;
pub(crate) mod histogram;

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use crate::base::buffer_budget::logged;
use crate::base::clock::thread_time;
use crate::base::latency_event::Event;
use crate::base::stats::Stats;
use crate::config::{Config, Name, table};
use crate::engine::dispatch::spec::{Command, Flags};
use events::Events;

/// At log level `debug`, a turn that takes this long is logged with a breakdown.
const LONG_TURN: Duration = Duration::from_millis(20);
const ARGS_MAX: usize = 32;
const ARG_BYTES_MAX: usize = 128;

/// One slow command.
#[derive(Debug, Clone)]
pub(crate) struct SlowCommand {
    /// An increasing ID.
    pub id: u64,
    /// Unix time in seconds.
    pub at_s: i64,
    /// How long it took.
    pub micros: u64,
    /// The request, truncated.
    pub args: Vec<Vec<u8>>,
    /// The client's address.
    pub address: String,
    /// The client's name.
    pub name: Vec<u8>,
}

/// The slow log.
#[derive(Debug, Default)]
pub struct Latency {
    entries: VecDeque<SlowCommand>,
    next_id: u64,
    threshold: Option<Duration>,
    entries_max: usize,
    /// The events of LATENCY.
    pub events: Events,
    /// Whether command latencies are recorded in histograms (`latency-tracking`).
    pub tracks: bool,
    /// Commands are timed in thread CPU time (HOLDFAST COMMAND-CLOCK).
    pub counts_work: bool,
    /// The same for turns.
    pub counts_turns: bool,
}

impl Latency {
    /// Takes thresholds and lengths from the configuration.
    pub(crate) fn configure(&mut self, config: &Config) {
        self.tracks = config.yes(Name::LatencyTracking);
        self.events.set_threshold_ms(config.size(Name::LatencyMonitorThreshold) as u64);
        let micros = u64::try_from(config.int(Name::SlowlogLogSlowerThan)).ok();
        self.threshold = micros.map(Duration::from_micros);
        self.entries_max = config.size(Name::SlowlogMaxLen);
        self.entries.truncate(self.entries_max);
    }

    /// Returns the thread's CPU time, if commands are timed by it.
    #[inline]
    pub(crate) fn work_time(&self) -> Option<Duration> {
        self.counts_work.then(thread_time)
    }

    /// Returns the CPU time since `began`, a [`Latency::work_time`]. Without one, returns the
    /// wall-clock time `by_wall`.
    #[inline]
    pub(crate) fn took(began: Option<Duration>, by_wall: Duration) -> Duration {
        began.map_or(by_wall, |began| thread_time().saturating_sub(began))
    }

    /// True if a command that took this long qualifies for the slow log.
    pub(crate) fn is_slow(&self, took: Duration) -> bool {
        self.entries_max > 0 && self.threshold.is_some_and(|least| took >= least)
    }

    /// Records a LATENCY event if it reaches the threshold.
    pub(crate) fn note(&mut self, event: Event, now_ms: i64, took: Duration) {
        self.events.note(event, now_ms, took);
    }

    /// Records a client command's duration as a LATENCY event, if it reaches the threshold.
    pub(crate) fn note_command(&mut self, command: &Command, now_ms: i64, took: Duration) {
        if self.events.threshold().is_some() {
            let is_fast = command.flags.has(Flags::FAST);
            let event = if is_fast { Event::FastCommand } else { Event::Command };
            self.events.note(event, now_ms, took);
        }
    }

    /// Returns the memory used by the slow log and the events, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        let args = |entry: &SlowCommand| entry.args.iter().map(Vec::capacity).sum::<usize>();
        let of_entry = |entry: &SlowCommand| {
            size_of::<SlowCommand>()
                + entry.args.capacity() * size_of::<Vec<u8>>()
                + args(entry)
                + entry.address.capacity()
                + entry.name.capacity()
        };
        self.entries.iter().map(of_entry).sum::<usize>() + self.events.bytes()
    }

    /// Adds a command.
    pub(crate) fn add(
        &mut self,
        at_s: i64,
        took: Duration,
        args: &[&[u8]],
        address: &str,
        name: &[u8],
    ) {
        let id = self.next_id;
        self.next_id += 1;
        let entry = SlowCommand {
            id,
            at_s,
            micros: u64::try_from(took.as_micros()).unwrap_or(u64::MAX),
            args: shortened(args),
            address: address.to_owned(),
            name: logged(name),
        };
        self.entries.push_front(entry);
        self.entries.truncate(self.entries_max);
    }

    /// The newest first.
    pub(crate) fn entries(&self) -> &VecDeque<SlowCommand> {
        &self.entries
    }

    /// Clears the slow log.
    pub(crate) fn clear(&mut self) {
        self.entries.clear();
    }
}

/// Times one event loop turn, and at log level `debug` also its parts.
#[derive(Debug)]
pub(crate) struct Stopwatch {
    began: Instant,
    work_began: Option<Duration>,
    /// The name and end time of each part, in thread CPU time, which excludes waiting for a CPU.
    /// Kept only for the debug log.
    parts: Option<Vec<(&'static str, Duration)>>,
}

impl Stopwatch {
    /// Starts timing a turn, in thread CPU time if `counts_work` is set.
    pub(crate) fn start(counts_work: bool) -> Self {
        let is_wanted = tracing::enabled!(tracing::Level::DEBUG);
        let parts = is_wanted.then(|| vec![("", thread_time())]);
        Stopwatch { began: Instant::now(), work_began: counts_work.then(thread_time), parts }
    }

    /// A part of the turn is over.
    pub(crate) fn passed(&mut self, part: &'static str) {
        if let Some(parts) = &mut self.parts {
            parts.push((part, thread_time()));
        }
    }

    /// How long the turn has taken so far.
    pub(crate) fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    /// The turn is over.
    pub(crate) fn stop(mut self, stats: &Stats) {
        self.passed("replies");
        let worked = self.work_began.map(|began| thread_time().saturating_sub(began));
        let took = worked.unwrap_or_else(|| self.began.elapsed());
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        stats.turns.add(1);
        stats.turns_us.add(micros);
        stats.longest_turn_us.max(i64::try_from(micros).unwrap_or(i64::MAX));
        if took >= LONG_TURN
            && let Some(parts) = self.parts
        {
            tracing::debug!(
                "An event loop iteration took {micros} microseconds{}",
                describe_parts(&parts)
            );
        }
    }
}

/// `, including <n> of CPU time: <part> <n> ...`, in microseconds.
fn describe_parts(parts: &[(&'static str, Duration)]) -> String {
    let between = |from: Option<&(&str, Duration)>, to: Option<&(&str, Duration)>| {
        to.zip(from).map_or(0, |(to, from)| to.1.saturating_sub(from.1).as_micros())
    };
    let mut text = format!(", including {} of CPU time:", between(parts.first(), parts.last()));
    for pair in parts.windows(2) {
        let name = pair.last().map_or("", |(name, _)| name);
        text.push_str(&format!(" {name} {}", between(pair.first(), pair.last())));
    }
    text
}

/// The request without its passwords.
pub(crate) fn redacted<'a>(command: &Command, args: &[&'a [u8]]) -> Vec<&'a [u8]> {
    let mut all = args.to_vec();
    let mut hide = |at: usize| {
        if let Some(arg) = all.get_mut(at) {
            *arg = b"(redacted)";
        }
    };
    let indexes = |token: &'static [u8]| {
        let is_keyword = move |arg: &&[u8]| arg.eq_ignore_ascii_case(token);
        args.iter().enumerate().filter(move |(_, arg)| is_keyword(arg)).map(|(at, _)| at)
    };
    match (command.container, command.name) {
        ("", "auth") => (1..args.len()).for_each(hide),
        ("acl", "setuser" | "deluser" | "getuser") => (2..args.len()).for_each(hide),
        ("", "hello") => indexes(b"auth").for_each(|at| {
            hide(at + 1);
            hide(at + 2);
        }),
        ("", "migrate") => {
            indexes(b"auth").for_each(|at| hide(at + 1));
            indexes(b"auth2").for_each(|at| {
                hide(at + 1);
                hide(at + 2);
            });
        }
        ("config", "set") => {
            for at in (2..args.len()).step_by(2) {
                let name = String::from_utf8_lossy(args.get(at).copied().unwrap_or_default());
                if table::find(&name).is_some_and(|directive| directive.is_secret()) {
                    hide(at + 1);
                }
            }
        }
        _ => {}
    }
    all
}

pub(crate) fn shortened(args: &[&[u8]]) -> Vec<Vec<u8>> {
    let kept = if args.len() > ARGS_MAX { ARGS_MAX - 1 } else { args.len() };
    let mut all: Vec<Vec<u8>> = Vec::with_capacity(kept + 1);
    for arg in args.iter().take(kept) {
        let mut text = arg.get(..ARG_BYTES_MAX).unwrap_or(arg).to_vec();
        if arg.len() > ARG_BYTES_MAX {
            let more = format!("... ({} more bytes)", arg.len() - ARG_BYTES_MAX);
            text.extend_from_slice(more.as_bytes());
        }
        all.push(text);
    }
    if args.len() > kept {
        all.push(format!("... ({} more arguments)", args.len() - kept).into_bytes());
    }
    all
}
