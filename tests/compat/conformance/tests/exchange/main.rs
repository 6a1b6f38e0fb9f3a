//! Data and configuration move between the node and current releases of Redis and Valkey.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test ends by it")]

mod configuration;
mod data;

use holdfast_testkit::{content, writes as load};
use std::path::{Path, PathBuf};

use holdfast_testkit::{Server, free_port, programs};

fn node() -> PathBuf {
    env!("CARGO_BIN_EXE_conformance-node").into()
}

fn redis(version: &str) -> PathBuf {
    programs::of_release(&format!("redis-{version}"), "redis-server")
}

/// A server that has not been started yet. `args` are separated by spaces.
fn server(program: &Path, dir: &Path, args: &str) -> Server {
    std::fs::create_dir_all(dir).unwrap();
    let mut server =
        Server::new(program, &args.split_whitespace().collect::<Vec<_>>(), free_port(), dir);
    server.add_args(&["--save", "", "--repl-diskless-sync-delay", "0"]);
    server
}

fn start(program: &Path, dir: &Path, args: &str) -> Server {
    let mut server = server(program, dir, args);
    server.restart();
    server
}
