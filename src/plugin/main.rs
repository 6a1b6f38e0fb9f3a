//! `kubectl holdfast`: kubectl finds this program by its name.

use std::process::ExitCode;

fn main() -> ExitCode {
    holdfast::plugin::main()
}
