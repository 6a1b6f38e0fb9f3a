//! The statistics behind INFO's `commandstats`, `latencystats` and `errorstats`.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::latency::histogram::Histogram;
use crate::base::buffer_budget::LOGGED_BYTES_MAX;
use crate::engine::dispatch::command_table::CommandTable;
use crate::engine::dispatch::spec::Command;

/// Maximum number of distinct error codes. Clients can invent codes, so memory must be bounded.
const ERROR_KINDS_MAX: usize = 128;

/// One command's statistics.
#[derive(Debug, Clone, Default)]
pub(crate) struct CommandCount {
    /// Times it ran.
    pub calls: u64,
    /// Total time in nanoseconds.
    pub nanos: u64,
    /// Times it was refused before it ran.
    pub rejected: u64,
    /// Times it ran and gave an error.
    pub failed: u64,
    /// How long its calls took, while `latency-tracking` is on.
    pub histogram: Option<Box<Histogram>>,
}

impl CommandCount {
    /// Records a call. `tracked` also adds it to the histogram.
    pub(crate) fn ran(&mut self, took: Duration, tracked: bool) {
        self.calls += 1;
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        self.nanos = self.nanos.saturating_add(nanos);
        if tracked {
            if self.histogram.is_none() {
                self.histogram = Histogram::new().map(Box::new);
            }
            if let Some(histogram) = &mut self.histogram {
                histogram.record(nanos);
            }
        }
    }
}

/// Statistics of all commands and errors.
#[derive(Debug, Default)]
pub struct CommandStats {
    /// Indexed by position in the command table. Grows only as far as the commands seen.
    commands: Vec<Option<(&'static Command, CommandCount)>>,
    errors: BTreeMap<String, u64>,
    debug: Option<&'static Command>,
    /// The per-second rates.
    pub rates: Rates,
    /// Fallback for an index out of range, which cannot happen.
    stray: Option<(&'static Command, CommandCount)>,
}

/// Command and traffic counters over a period.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Totals {
    /// Commands run.
    pub commands: u64,
    /// Bytes read.
    pub input_bytes: u64,
    /// Bytes written.
    pub output_bytes: u64,
    /// Bytes read from the primary, included in `input_bytes`.
    pub repl_input_bytes: u64,
    /// Bytes written to replicas, included in `output_bytes`.
    pub repl_output_bytes: u64,
}

/// Recent samples of the totals, from which INFO's instantaneous rates are computed.
#[derive(Debug, Default)]
pub struct Rates {
    samples: VecDeque<(i64, Totals)>,
}

/// Number of samples kept.
const SAMPLES_MAX: usize = 16;

impl Rates {
    /// Samples the totals. Called a few times a second.
    pub(crate) fn look(&mut self, now_ms: i64, totals: Totals) {
        if self.samples.len() == SAMPLES_MAX {
            self.samples.pop_front();
        }
        // CONFIG RESETSTAT has reset the counters.
        if self.samples.back().is_some_and(|(_, last)| last.commands > totals.commands) {
            self.samples.clear();
        }
        self.samples.push_back((now_ms, totals));
    }

    /// Returns the mean rates per second over the kept samples.
    pub(crate) fn per_second(&self) -> Totals {
        let (Some((from_ms, first)), Some((to_ms, last))) =
            (self.samples.front(), self.samples.back())
        else {
            return Totals::default();
        };
        let took_ms = (to_ms - from_ms).max(1) as u64;
        let rate = |from: u64, to: u64| to.saturating_sub(from) * 1000 / took_ms;
        Totals {
            commands: rate(first.commands, last.commands),
            input_bytes: rate(first.input_bytes, last.input_bytes),
            output_bytes: rate(first.output_bytes, last.output_bytes),
            repl_input_bytes: rate(first.repl_input_bytes, last.repl_input_bytes),
            repl_output_bytes: rate(first.repl_output_bytes, last.repl_output_bytes),
        }
    }
}

pub(crate) use crate::engine::acl::commands::full_name;

impl CommandStats {
    /// Empty statistics for these commands.
    pub(crate) fn new(commands: &CommandTable) -> Self {
        CommandStats { debug: commands.find(b"debug"), ..CommandStats::default() }
    }

    /// All subcommands of DEBUG count as one command, as in Redis.
    fn shown_as(&self, command: &'static Command) -> &'static Command {
        match command.container {
            "debug" => self.debug.unwrap_or(command),
            _ => command,
        }
    }

    /// Returns a command's statistics, creating them if needed.
    pub(crate) fn of(&mut self, command: &'static Command) -> &mut CommandCount {
        let command = self.shown_as(command);
        if self.commands.len() <= command.place {
            self.commands.resize(command.place + 1, None);
        }
        let known = self.commands.get_mut(command.place);
        &mut known.unwrap_or(&mut self.stray).get_or_insert((command, CommandCount::default())).1
    }

    /// The distribution of a command's calls, if there is one.
    pub(crate) fn histogram(&self, command: &'static Command) -> Option<&Histogram> {
        let command = self.shown_as(command);
        let (_, count) = self.commands.get(command.place)?.as_ref()?;
        count.histogram.as_deref()
    }

    /// Counts an error reply under its error code.
    pub(crate) fn error(&mut self, text: &str) {
        let code = text.split([' ', '\r', '\n']).next().unwrap_or("ERR");
        if let Some(count) = self.errors.get_mut(code) {
            *count += 1;
        } else if self.errors.len() < ERROR_KINDS_MAX && code.len() <= LOGGED_BYTES_MAX {
            self.errors.insert(code.to_owned(), 1);
        }
    }

    /// All commands that were seen, by container and name.
    pub(crate) fn commands(&self) -> Vec<(&'static Command, &CommandCount)> {
        let mut seen: Vec<_> =
            self.commands.iter().flatten().map(|(c, count)| (*c, count)).collect();
        seen.sort_unstable_by_key(|(command, _)| (command.container, command.name));
        seen
    }

    /// All error codes that were seen.
    pub(crate) fn errors(&self) -> impl Iterator<Item = (&str, u64)> {
        self.errors.iter().map(|(code, count)| (code.as_str(), *count))
    }

    /// Returns the memory used by the statistics, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        let histograms = self.commands.iter().flatten().filter_map(|(_, c)| c.histogram.as_ref());
        let entry_bytes = size_of::<Option<(&'static Command, CommandCount)>>();
        histograms.map(|histogram| histogram.bytes()).sum::<usize>()
            + self.commands.capacity() * entry_bytes
            + self.errors.len() * 64
    }

    /// CONFIG RESETSTAT.
    pub(crate) fn reset(&mut self) {
        *self = CommandStats { debug: self.debug, ..CommandStats::default() };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_what_the_last_samples_saw_in_a_second() {
        let mut rates = Rates::default();
        assert_eq!(rates.per_second(), Totals::default());
        let totals = |commands, input_bytes, output_bytes| Totals {
            commands,
            input_bytes,
            output_bytes,
            repl_input_bytes: input_bytes / 2,
            repl_output_bytes: 0,
        };
        for sample in 0..40 {
            rates.look(sample as i64 * 100, totals(sample * 50, sample * 1000, sample));
        }
        assert_eq!(rates.per_second(), totals(500, 10_000, 10));
        rates.look(4_000, Totals::default());
        assert_eq!(rates.per_second(), Totals::default(), "counted anew");
    }
}
