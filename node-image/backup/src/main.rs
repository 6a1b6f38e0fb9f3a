//! The `holdfast-backup` binary.

use std::process::ExitCode;

/// The account of memory relies on this allocator to return free pages on request.
#[global_allocator]
static ALLOCATOR: holdfast_node::Allocator = holdfast_node::Allocator;

fn main() -> ExitCode {
    holdfast_backup::main_with_args(std::env::args().skip(1).collect())
}
