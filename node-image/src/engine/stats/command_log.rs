//! The logs of large requests and large replies, with truncated arguments.
//!
//! COMMANDLOG shows these two and the slow log (`latency.rs`).

use std::collections::VecDeque;

use super::latency::{SlowCommand, shortened};
use crate::base::buffer_budget::logged;
use crate::config::{Config, Name};

/// Which size a log records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Large {
    /// The size of the request in RESP encoding.
    Request,
    /// The bytes of the reply.
    Reply,
}

#[derive(Debug, Default)]
struct Log {
    entries: VecDeque<SlowCommand>,
    next_id: u64,
    from_bytes: Option<u64>,
    entries_max: usize,
}

/// Both logs.
#[derive(Debug, Default)]
pub struct CommandLog {
    requests: Log,
    replies: Log,
}

impl CommandLog {
    /// Takes thresholds and lengths from the configuration.
    pub(crate) fn configure(&mut self, config: &Config) {
        let set = |log: &mut Log, from: Name, max: Name| {
            log.from_bytes = u64::try_from(config.int(from)).ok();
            log.entries_max = config.size(max);
            log.entries.truncate(log.entries_max);
        };
        set(
            &mut self.requests,
            Name::CommandlogRequestLargerThan,
            Name::CommandlogLargeRequestMaxLen,
        );
        set(&mut self.replies, Name::CommandlogReplyLargerThan, Name::CommandlogLargeReplyMaxLen);
    }

    fn log(&self, kind: Large) -> &Log {
        match kind {
            Large::Request => &self.requests,
            Large::Reply => &self.replies,
        }
    }

    fn log_mut(&mut self, kind: Large) -> &mut Log {
        match kind {
            Large::Request => &mut self.requests,
            Large::Reply => &mut self.replies,
        }
    }

    /// True if this size qualifies for the log.
    pub(crate) fn wants(&self, kind: Large, bytes: usize) -> bool {
        let log = self.log(kind);
        log.entries_max > 0 && log.from_bytes.is_some_and(|least| bytes as u64 >= least)
    }

    /// Adds a command.
    pub(crate) fn add(
        &mut self,
        kind: Large,
        at_s: i64,
        bytes: usize,
        args: &[&[u8]],
        client: (&str, &[u8]),
    ) {
        let (address, name) = client;
        let log = self.log_mut(kind);
        log.entries.push_front(SlowCommand {
            id: log.next_id,
            at_s,
            micros: bytes as u64,
            args: shortened(args),
            address: address.to_owned(),
            name: logged(name),
        });
        log.next_id += 1;
        log.entries.truncate(log.entries_max);
    }

    /// Returns the entries, newest first. Their `micros` field holds bytes.
    pub(crate) fn entries(&self, kind: Large) -> &VecDeque<SlowCommand> {
        &self.log(kind).entries
    }

    /// Removes all entries of one log.
    pub(crate) fn clear(&mut self, kind: Large) {
        self.log_mut(kind).entries.clear();
    }
}

/// Returns the size of a request in RESP encoding.
pub(crate) fn request_bytes(args: &[&[u8]]) -> usize {
    let digits = |number: usize| number.checked_ilog10().unwrap_or(0) as usize + 1;
    let one = |arg: &&[u8]| digits(arg.len()) + arg.len() + 5;
    digits(args.len()) + 3 + args.iter().map(one).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_a_request_are_those_of_its_encoding() {
        let many = [&b"x"[..]; 12];
        for args in [&[&b"PING"[..]][..], &[b"SET", b"aaaaaaaaaaaaaaaaaa", b""], &many] {
            let encoded = holdfast_wire::resp::request::encode(args);
            assert_eq!(request_bytes(args), encoded.len());
        }
    }
}
