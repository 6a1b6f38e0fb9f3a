//! The `holdfast-node` binary.

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: holdfast_node::Allocator = holdfast_node::Allocator;

fn main() -> ExitCode {
    holdfast_node::main_with_args(std::env::args().skip(1).collect())
}
