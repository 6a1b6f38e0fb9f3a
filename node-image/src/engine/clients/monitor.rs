//! MONITOR: streams every executed command to clients.
//!
//! Commands appear in execution order. Administrative commands are omitted, and secrets are
//! redacted. Without a monitoring client it costs nothing.

use holdfast_wire::resp::request::push_quoted;

use super::{ClientId, output_limit};
use crate::engine::core::Core;
use crate::engine::dispatch::spec::{Command, Flags};
use crate::engine::stats::latency;

/// The origin of a command, as shown in a MONITOR line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// A client, by its address.
    Client(ClientId),
    /// A script or a function.
    Script,
}

impl Core {
    /// Sends an executed command to all monitoring clients, unless its flags hide it.
    pub(crate) fn show_to_monitors(
        &mut self,
        source: Source,
        db: usize,
        command: &Command,
        args: &[&[u8]],
    ) {
        let hidden = command.flags.has(Flags::SKIP_MONITOR) || command.flags.has(Flags::ADMIN);
        if !hidden {
            self.show_in_any_case(source, db, command, args);
        }
    }

    /// Sends a command regardless of its flags, so that a script appears before its commands.
    pub(crate) fn show_in_any_case(
        &mut self,
        source: Source,
        db: usize,
        command: &Command,
        args: &[&[u8]],
    ) {
        if self.monitors.is_empty() {
            return;
        }
        let from = match source {
            Source::Script => "lua",
            Source::Client(id) => self.clients.get(id).map_or("", |c| c.address.as_str()),
        };
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        let now = now.unwrap_or_default();
        let mut line = format!("+{}.{:06} [{db} {from}]", now.as_secs(), now.subsec_micros());
        for arg in latency::redacted(command, args) {
            line.push(' ');
            push_quoted(&mut line, arg);
        }
        line.push_str("\r\n");
        // A gateway sees a replicated command on the primary.
        let is_replay = |id| self.clients.get(id).is_some_and(|client| client.kind.is_own());
        let is_replay = matches!(source, Source::Client(id) if is_replay(id));
        for id in self.monitors.clone() {
            if is_replay && self.is_listener(id) {
                continue;
            }
            self.push(id, line.as_bytes());
            output_limit::check_output_size(self, id);
        }
    }

    /// Takes the client out of MONITOR mode.
    pub(crate) fn stop_monitoring(&mut self, id: ClientId) {
        self.monitors.retain(|monitor| *monitor != id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_argument_can_break_out_of_its_line() {
        let mut line = String::new();
        push_quoted(&mut line, b"a\"b\\c\r\n\x00\xff ~");
        assert_eq!(line, r#""a\"b\\c\r\n\x00\xff ~""#);
    }
}
