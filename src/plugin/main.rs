//! The `kubectl-holdfast` binary, which kubectl finds by its name.

use std::process::ExitCode;

fn main() -> ExitCode {
    holdfast::plugin::main()
}
