//! The servers that we are compared with, and ours.
//!
//! Redis 7.0 is looked for in PATH, the Valkeys where `HOLDFAST_VALKEY8` and `HOLDFAST_VALKEY9`
//! say, or in the cache that `tests/compat/suites/fetch` fills. A peer that is missing is said aloud,
//! and is a failure when `HOLDFAST_PEERS` is `required`, as in CI. Not known here: dialogues.

#![allow(clippy::panic, reason = "a test ends by it")]

use std::fmt;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::Speaker;

/// Which server a peer is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    /// Redis 7.0.
    Redis7,
    /// Valkey 8.1.
    Valkey8,
    /// Valkey 9.1.
    Valkey9,
}

impl Dialect {
    /// All of them.
    pub const ALL: [Dialect; 3] = [Dialect::Redis7, Dialect::Valkey8, Dialect::Valkey9];

    /// The dialect of that name in a dialogue.
    pub fn named(name: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|dialect| dialect.to_string() == name);
        found.ok_or_else(|| format!("no such peer: {name}"))
    }

    /// Its program, as far as it is here.
    fn program(self) -> PathBuf {
        let (variable, folder) = match self {
            Dialect::Redis7 => return PathBuf::from("redis-server"),
            Dialect::Valkey8 => ("HOLDFAST_VALKEY8", "valkey-8-bin"),
            Dialect::Valkey9 => ("HOLDFAST_VALKEY9", "valkey-9-bin"),
        };
        if let Some(path) = std::env::var_os(variable) {
            return PathBuf::from(path);
        }
        let cache = std::env::var_os("HOLDFAST_CACHE").map(PathBuf::from).or_else(|| {
            std::env::var_os("HOME").map(|home| Path::new(&home).join(".cache/holdfast"))
        });
        cache.unwrap_or_default().join("suites").join(folder).join("valkey-server")
    }

    /// What our node is told in order to be compared with it: 7.0 knows no small sets.
    pub fn our_arguments(self) -> &'static [&'static str] {
        match self {
            Dialect::Redis7 => &["--set-max-listpack-entries", "0"],
            Dialect::Valkey8 | Dialect::Valkey9 => &[],
        }
    }

    /// Starts it on what a folder holds.
    pub fn start_in(self, dir: tempfile::TempDir, arguments: &[&str]) -> std::io::Result<Server> {
        Server::start_in(dir, &self.program(), arguments)
    }

    /// Starts it; `None`, said aloud, when it is not here.
    pub fn start(self, arguments: &[&str]) -> Option<Server> {
        match Server::start(&self.program(), arguments) {
            Ok(server) => Some(server),
            Err(error) => {
                let required = std::env::var("HOLDFAST_PEERS").is_ok_and(|v| v == "required");
                assert!(!required, "no {self} to compare with: {error}");
                println!("SKIPPED: {self} does not start: {error}");
                None
            }
        }
    }
}

/// Our node and Redis 7.0, or `None`, said aloud, where that is not installed.
///
/// # Errors
/// When our node does not start.
pub fn ours_and_peer(our_program: &str) -> std::io::Result<Option<(Server, Server)>> {
    let Some(peer) = Dialect::Redis7.start(&[]) else { return Ok(None) };
    let ours = Server::start(Path::new(our_program), Dialect::Redis7.our_arguments())?;
    Ok(Some((ours, peer)))
}

impl fmt::Display for Dialect {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Dialect::Redis7 => "redis7",
            Dialect::Valkey8 => "valkey8",
            Dialect::Valkey9 => "valkey9",
        })
    }
}

/// A server of one test, which ends with it.
pub struct Server {
    child: Child,
    /// Where it listens on loopback.
    pub port: u16,
    dir: tempfile::TempDir,
}

impl Server {
    /// Starts a program in a folder of its own.
    pub fn start(program: &Path, arguments: &[&str]) -> std::io::Result<Self> {
        Self::start_in(tempfile::tempdir()?, program, arguments)
    }

    /// Starts a program in this folder, which may have a snapshot.
    pub fn start_in(
        dir: tempfile::TempDir,
        program: &Path,
        arguments: &[&str],
    ) -> std::io::Result<Self> {
        let port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
        let child = Command::new(program)
            .args(["--port", &port.to_string(), "--bind", "127.0.0.1", "--save", ""])
            .args(["--dir", &dir.path().to_string_lossy(), "--enable-debug-command", "yes"])
            .args(arguments)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        let mut server = Self { child, port, dir };
        let start = Instant::now();
        while Speaker::connect(port).and_then(|mut speaker| speaker.say(&["PING"])).is_err() {
            if let Some(status) = server.child.try_wait()? {
                return Err(std::io::Error::other(format!("it ended with {status}")));
            }
            assert!(
                start.elapsed() < Duration::from_secs(20),
                "{} does not answer",
                program.display()
            );
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(server)
    }

    /// A connection to it.
    pub fn speaker(&self) -> std::io::Result<Speaker> {
        Speaker::connect(self.port)
    }

    /// Its folder.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
