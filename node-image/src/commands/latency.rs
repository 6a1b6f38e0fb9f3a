//! The LATENCY command: latency events and command histograms.

use std::fmt::Write as _;

use super::client::write_help;
use super::{Command, CommandError, Ctx, Flags, Group, Outcome, table};
use crate::base::latency_event::Event;
use crate::config::Name;
use crate::engine::dispatch::command_table;
use crate::engine::stats::command_stats::full_name;
use crate::engine::stats::latency::events::{self, Series};
use crate::engine::stats::latency::histogram::Histogram;

/// Columns of a graph.
const COLUMNS: usize = 80;
/// Rows of a graph.
const ROWS: u64 = 6;

const SUB: Command = Command {
    container: "latency",
    flags: Flags::ADMIN.and(Flags::NOSCRIPT).and(Flags::LOADING).and(Flags::STALE),
    since: "2.8.13",
    group: Group::Server,
    ..Command::BLANK
};

/// The commands of this file.
pub(crate) const COMMANDS: &[Command] = &[Command {
    name: "latency",
    arity: -2,
    since: "2.8.13",
    summary: "A container for latency monitoring commands.",
    complexity: "Depends on subcommand.",
    group: Group::Server,
    subcommands: &[
        Command {
            name: "doctor",
            arity: 2,
            summary: "Returns a human-readable latency report.",
            complexity: "O(1)",
            handler: doctor,
            ..SUB
        },
        Command {
            name: "graph",
            arity: 3,
            summary: "Returns an ASCII graph of an event's latency.",
            complexity: "O(1)",
            handler: graph,
            ..SUB
        },
        Command {
            name: "histogram",
            arity: -2,
            since: "7.0.0",
            summary: "Returns latency histograms of commands.",
            complexity: "O(N) where N is the number of commands that have run",
            handler: histogram,
            ..SUB
        },
        Command {
            name: "history",
            arity: 3,
            summary: "Returns the latency samples of an event.",
            complexity: "O(1)",
            handler: history,
            ..SUB
        },
        Command {
            name: "latest",
            arity: 2,
            summary: "Returns the latest latency sample of each event.",
            complexity: "O(1)",
            handler: latest,
            ..SUB
        },
        Command {
            name: "reset",
            arity: -2,
            summary: "Resets the latency samples of some or all events.",
            complexity: "O(1)",
            handler: reset,
            ..SUB
        },
        Command {
            name: "help",
            arity: 2,
            flags: Flags::LOADING.and(Flags::STALE),
            summary: "Lists the subcommands.",
            complexity: "O(1)",
            handler: help,
            ..SUB
        },
    ],
    ..Command::BLANK
}];

fn history(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let name = args.get(2).copied().unwrap_or_default();
    let series = Event::find(name).and_then(|event| ctx.core.latency.events.of(event));
    let samples = series.into_iter().flat_map(Series::samples);
    ctx.reply.array(series.map_or(0, |series| series.samples().len()));
    for sample in samples {
        ctx.reply.array(2);
        ctx.reply.integer(sample.at_s);
        ctx.reply.integer(sample.took_ms as i64);
    }
    Ok(Outcome::Done)
}

fn latest(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    let events = &ctx.core.latency.events;
    ctx.reply.array(events.seen().count());
    for (event, series) in events.seen() {
        let Some(last) = series.samples().next_back() else { continue };
        ctx.reply.array(6);
        ctx.reply.bulk_str(event.name());
        ctx.reply.integer(last.at_s);
        ctx.reply.integer(last.took_ms as i64);
        for number in [series.longest_ms, series.sum_ms, series.count] {
            ctx.reply.integer(number as i64);
        }
    }
    Ok(Outcome::Done)
}

fn reset(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let named = args.get(2..).unwrap_or_default();
    let events = &mut ctx.core.latency.events;
    let count = if named.is_empty() {
        Event::ALL.into_iter().filter(|event| events.reset(*event)).count()
    } else {
        let known = named.iter().filter_map(|name| Event::find(name));
        known.filter(|event| events.reset(*event)).count()
    };
    ctx.reply.integer(count as i64);
    Ok(Outcome::Done)
}

/// `LATENCY HISTOGRAM [command ...]`. A container expands to its subcommands. Unknown names and
/// commands that never ran are skipped.
fn histogram(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let named = args.get(2..).unwrap_or_default();
    let observed = &ctx.core.observed;
    let wanted: Vec<&'static Command> = if named.is_empty() {
        observed.commands().into_iter().map(|(command, _)| command).collect()
    } else {
        named.iter().flat_map(|name| commands_of(name)).collect()
    };
    let seen: Vec<(&Command, &Histogram)> = wanted
        .into_iter()
        .filter_map(|command| Some((command, observed.histogram(command)?)))
        .collect();
    ctx.reply.map(seen.len());
    for (command, histogram) in seen {
        ctx.reply.bulk_str(&full_name(command));
        ctx.reply.map(2);
        ctx.reply.bulk_str("calls");
        ctx.reply.integer(histogram.calls() as i64);
        ctx.reply.bulk_str("histogram_usec");
        let buckets = histogram.buckets();
        ctx.reply.map(buckets.len());
        for (micros, calls) in buckets {
            ctx.reply.integer(micros as i64);
            ctx.reply.integer(calls as i64);
        }
    }
    Ok(Outcome::Done)
}

/// The command, or all subcommands of the container, that a name such as `set`, `client` or
/// `client|id` means.
fn commands_of(name: &[u8]) -> Vec<&'static Command> {
    let mut args = name.splitn(2, |byte| *byte == b'|');
    let Some(command) = args.next().and_then(table::find) else { return Vec::new() };
    match args.next() {
        Some(sub) => command_table::find_subcommand(command, sub).into_iter().collect(),
        None if command.subcommands.is_empty() => vec![command],
        None => command.subcommands.iter().collect(),
    }
}

/// `LATENCY GRAPH event`: a column for each sample, the newest on the right.
fn graph(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let name = args.get(2).copied().unwrap_or_default();
    let event = Event::find(name);
    let found = event.zip(event.and_then(|event| ctx.core.latency.events.of(event)));
    let Some((event, series)) = found else {
        let name = String::from_utf8_lossy(name);
        return Err(CommandError::text(format!("ERR No samples available for event '{name}'")));
    };
    let text = drawn(event, series, ctx.now_ms / 1000);
    ctx.reply.verbatim(*b"txt", text.as_bytes());
    Ok(Outcome::Done)
}

fn drawn(event: Event, series: &Series, now_s: i64) -> String {
    let shown: Vec<_> = series.samples().rev().take(COLUMNS).collect();
    let times = || shown.iter().map(|sample| sample.took_ms);
    let (high, low) = (times().max().unwrap_or(0), times().min().unwrap_or(0));
    let mut text = format!(
        "{} - high {high} ms, low {low} ms (all time high {} ms)\n",
        event.name(),
        series.longest_ms
    );
    text.push_str(&"-".repeat(COLUMNS));
    text.push('\n');
    for row in (0..ROWS).rev() {
        // The lowest row is never empty, so that each sample can be seen.
        let least = low + (high - low) * row / ROWS;
        let mark = |took_ms: u64| if row == 0 || took_ms > least { '#' } else { ' ' };
        text.extend(times().rev().map(mark));
        text.push('\n');
    }
    let age =
        |sample: Option<&events::Sample>| ago(now_s - sample.map_or(now_s, |sample| sample.at_s));
    let _ = write!(text, "\nfrom {} to {} ago\n", age(shown.last()), age(shown.first()));
    text
}

/// A human-readable duration.
fn ago(seconds: i64) -> String {
    match seconds {
        ..60 => format!("{seconds} s"),
        60..3600 => format!("{} min", seconds / 60),
        3600..86_400 => format!("{} h", seconds / 3600),
        _ => format!("{} d", seconds / 86_400),
    }
}

fn doctor(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    let core = &*ctx.core;
    let events = &core.latency.events;
    let text = if events.threshold().is_none() {
        "Latency monitoring is disabled. Set latency-monitor-threshold to a number of \
         milliseconds, such as the longest delay that your clients accept.\n"
            .to_owned()
    } else if events.seen().next().is_none() {
        "No event has exceeded latency-monitor-threshold.\n".to_owned()
    } else {
        let mut text = String::new();
        for (event, series) in events.seen() {
            describe(&mut text, event, series, ctx.now_ms / 1000);
        }
        text.push('\n');
        for advice in events.seen().filter_map(|(event, _)| advice(event)) {
            let _ = writeln!(text, "- {advice}");
        }
        if core.config.int(Name::SlowlogLogSlowerThan) < 0 {
            text.push_str(
                "- The slow log is disabled; set slowlog-log-slower-than to enable it.\n",
            );
        }
        text
    };
    ctx.reply.verbatim(*b"txt", text.as_bytes());
    Ok(Outcome::Done)
}

fn describe(text: &mut String, event: Event, series: &Series, now_s: i64) {
    let count = series.samples().len().max(1) as u64;
    let sum: u64 = series.samples().map(|sample| sample.took_ms).sum();
    let last = series.samples().next_back().map_or(now_s, |sample| sample.at_s);
    let _ = writeln!(
        text,
        "{}: {count} samples, {} ms on average, at most {} ms, the last {} ago.",
        event.name(),
        sum / count,
        series.longest_ms,
        ago(now_s - last)
    );
}

/// What can be done about an event.
fn advice(event: Event) -> Option<&'static str> {
    Some(match event {
        Event::Command => "Commands were slow: run SLOWLOG GET to see them and their arguments.",
        Event::FastCommand => {
            "Constant-time commands were slow, so the process was short of CPU or memory. Check \
             the container's limits and swapping."
        }
        Event::ExpireCycle => {
            "Many keys expired at once: spread their expiry times, or lower active-expire-effort."
        }
        Event::EvictionCycle | Event::EvictionDel => {
            "Eviction was slow: memory use is near maxmemory. maxmemory-eviction-tenacity limits \
             how long one eviction cycle takes."
        }
        Event::AofWrite | Event::AofFsync => {
            "The disk was slow: check its other users and the appendfsync setting."
        }
        Event::LazyFree | Event::SnapshotSlice => return None,
    })
}

fn help(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    const LINES: &[&str] = &[
        "LATENCY <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
        "DOCTOR",
        "    Return a human-readable latency report.",
        "GRAPH <event>",
        "    Return an ASCII graph of the latency of <event>.",
        "HISTORY <event>",
        "    Return pairs of time and milliseconds for <event>.",
        "LATEST",
        "    Return the latest sample of all events.",
        "RESET [<event> ...]",
        "    Reset the samples of the given events (default: all).",
        "HISTOGRAM [COMMAND ...]",
        "    Return a cumulative distribution of command latencies, for all commands that have",
        "    run, or for those that are named.",
        "HELP",
        "    Print this help.",
    ];
    write_help(ctx, LINES)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::engine::stats::latency::events::Events;

    #[test]
    fn a_graph_has_a_column_for_each_sample_and_the_highest_reaches_the_top() {
        let mut events = Events::default();
        events.set_threshold_ms(1);
        for (second, took) in [(1, 100), (2, 400), (3, 250)] {
            events.note(Event::Command, second * 1000, Duration::from_millis(took));
        }
        let text = drawn(Event::Command, events.of(Event::Command).unwrap(), 63);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines[0], "command - high 400 ms, low 100 ms (all time high 400 ms)");
        assert_eq!(lines[2], " # ");
        assert_eq!(lines[2 + ROWS as usize - 1], "###");
        assert_eq!(lines.last(), Some(&"from 1 min to 1 min ago"));
    }

    #[test]
    fn a_container_means_its_subcommands_and_an_unknown_name_nothing() {
        assert_eq!(commands_of(b"SET").len(), 1);
        assert!(commands_of(b"client").len() > 5);
        assert_eq!(commands_of(b"client|id").iter().map(|c| c.name).collect::<Vec<_>>(), ["id"]);
        assert!(commands_of(b"blabla").is_empty());
        assert!(commands_of(b"client|blabla").is_empty());
    }
}
