//! Terminal output that the binaries share: a progress line and the final error.

use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;

/// Prints the program's error, if any, and returns its exit code.
pub fn exit_code(program: &str, done: Result<(), String>) -> ExitCode {
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("{program}: {why}");
            ExitCode::FAILURE
        }
    }
}

/// Prints progress lines: in place on a terminal, one below the other elsewhere.
#[derive(Debug, Default)]
pub(crate) struct Printer {
    last: String,
}

impl Printer {
    /// Shows a line unless it is the last one again.
    pub(crate) fn show(&mut self, line: &str) {
        if self.last == line {
            return;
        }
        line.clone_into(&mut self.last);
        let mut out = io::stderr();
        // A closed terminal must not stop a cluster.
        let _ = if out.is_terminal() {
            write!(out, "\r\x1b[K{line}").and_then(|()| out.flush())
        } else {
            writeln!(out, "{line}")
        };
    }

    /// Ends the line on a terminal.
    pub(crate) fn finish(&mut self) {
        if io::stderr().is_terminal() && !self.last.is_empty() {
            eprintln!();
        }
        self.last.clear();
    }
}
