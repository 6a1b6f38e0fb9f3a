//! Starts the node and the servers it is compared with.

#![allow(clippy::unwrap_used, reason = "a test ends by it")]

use std::fmt;
use std::path::{Path, PathBuf};

use holdfast_testkit::{free_port, programs};

use crate::Speaker;

/// Which server a peer is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    /// Redis 7.0.
    Redis7,
    /// Redis 8.8.
    Redis8,
    /// Valkey 8.1.
    Valkey8,
    /// Valkey 9.1.
    Valkey9,
}

impl Dialect {
    /// All of them.
    pub const ALL: [Dialect; 4] =
        [Dialect::Redis7, Dialect::Redis8, Dialect::Valkey8, Dialect::Valkey9];

    /// The dialect of that name in a dialogue.
    pub fn named(name: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|dialect| dialect.to_string() == name);
        found.ok_or_else(|| format!("no such peer: {name}"))
    }

    fn program(self) -> PathBuf {
        match self {
            Dialect::Redis7 => programs::redis("redis-server"),
            Dialect::Redis8 => programs::of_release("redis-8.8.0", "redis-server"),
            Dialect::Valkey8 => programs::valkey(8),
            Dialect::Valkey9 => programs::valkey(9),
        }
    }

    /// What our node is told in order to be compared with it: 7.0 knows no small sets.
    pub fn our_arguments(self) -> &'static [&'static str] {
        match self {
            Dialect::Redis7 => &["--set-max-listpack-entries", "0"],
            Dialect::Redis8 | Dialect::Valkey8 | Dialect::Valkey9 => &[],
        }
    }

    /// Starts it in a directory that may hold data files.
    pub fn start_in(self, dir: tempfile::TempDir, arguments: &[&str]) -> Server {
        Server::start_in(dir, &self.program(), arguments)
    }

    /// Starts it empty. Panics if it is not installed.
    pub fn start(self, arguments: &[&str]) -> Server {
        Server::start(&self.program(), arguments)
    }
}

impl fmt::Display for Dialect {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Dialect::Redis7 => "redis7",
            Dialect::Redis8 => "redis8",
            Dialect::Valkey8 => "valkey8",
            Dialect::Valkey9 => "valkey9",
        })
    }
}

/// A server in a temporary directory. It is killed on drop.
pub struct Server {
    server: holdfast_testkit::Server,
    dir: tempfile::TempDir,
}

impl Server {
    /// Starts a program in an empty directory.
    pub fn start(program: &Path, arguments: &[&str]) -> Self {
        Self::start_in(tempfile::tempdir().unwrap(), program, arguments)
    }

    /// Starts a program in a directory that may hold data files.
    pub fn start_in(dir: tempfile::TempDir, program: &Path, arguments: &[&str]) -> Self {
        let first = ["--save", "", "--enable-debug-command", "yes"];
        let mut server = holdfast_testkit::Server::new(program, &first, free_port(), dir.path());
        server.add_args(arguments);
        server.restart();
        Self { server, dir }
    }

    /// Its port on loopback.
    pub fn port(&self) -> u16 {
        self.server.port
    }

    /// A new connection.
    pub fn speaker(&self) -> std::io::Result<Speaker> {
        Speaker::connect(self.port())
    }

    /// Its directory.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }
}
