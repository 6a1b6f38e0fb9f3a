//! The `holdfast-backup` binary.

use std::process::ExitCode;

fn main() -> ExitCode {
    holdfast_backup::main_with_args(std::env::args().skip(1).collect())
}
