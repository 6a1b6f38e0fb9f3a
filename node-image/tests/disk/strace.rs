//! Servers under strace, for faults at a system call of one kind.

use std::path::PathBuf;
use std::process::Command;

use holdfast_testkit::programs::on_path;
use holdfast_testkit::{eventually, is_port_free};

use super::servers::Server;

/// System calls by which files change. `write` is also how threads wake each other and log, so some
/// of its points lie between two operations.
pub const CALLS: &[&str] = &["write", "fdatasync", "fsync", "rename", "unlink"];

/// A server under strace, which ends it or lets a call fail at the n-th of a thread's calls.
pub struct Faulty {
    notes: PathBuf,
}

impl Faulty {
    pub fn launch(server: &mut Server, call: &str, what: &str, nth: usize, only: &[&str]) -> Self {
        let inject = format!("inject={call}:{what}:when={nth}");
        let trace = format!("trace={call}");
        let notes = server.dir.join("strace");
        let path = notes.display().to_string();
        let strace = ["strace", "-f", "-q", "-o", &path, "-e", &trace, "-e", &inject];
        let end = ["setpriv", "--pdeathsig", "KILL"];
        server.spawn(&[&strace[..], only, &end].concat()).unwrap();
        Self { notes }
    }

    /// Ends it; true when the fault was met.
    pub fn end(&mut self, server: &mut Server) -> bool {
        let notes = std::fs::read_to_string(&self.notes).unwrap();
        server.kill();
        // That ended strace; the node under it dies a moment later, and has the port until then.
        eventually("the port is free", || is_port_free(server.port));
        notes.contains("INJECTED") || notes.contains("killed by SIGKILL")
    }
}

/// Panics unless strace is installed and may trace.
pub fn require_strace() {
    on_path("setpriv", "util-linux");
    let mut strace = Command::new(on_path("strace", "strace"));
    let output = strace.args(["-o", "/dev/null", "true"]).output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "this test needs permission to use ptrace: {said}");
}
