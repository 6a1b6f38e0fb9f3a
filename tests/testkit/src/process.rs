//! A child process that writes to a log file, can be restarted, and is killed on drop.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::{field, poll};

/// A command line, and the process that runs it, if any.
pub struct Process {
    command: Vec<OsString>,
    variables: Vec<(OsString, OsString)>,
    log: PathBuf,
    child: Option<Child>,
}

impl Process {
    /// A process that is not started yet. Its output is appended to the file `log` in `dir`.
    pub fn new(program: impl AsRef<OsStr>, dir: &Path) -> Self {
        let command = vec![program.as_ref().to_owned()];
        Self { command, variables: Vec::new(), log: dir.join("log"), child: None }
    }

    /// Sets an environment variable for all later starts.
    pub fn set_variable(&mut self, name: &str, value: impl AsRef<OsStr>) {
        self.variables.push((name.into(), value.as_ref().to_owned()));
    }

    /// The directory of its log.
    pub fn dir(&self) -> &Path {
        self.log.parent().unwrap()
    }

    /// Appends arguments for all later starts. Of two directives, the later one wins.
    pub fn add_args(&mut self, args: &[impl AsRef<OsStr>]) {
        self.command.extend(args.iter().map(|arg| arg.as_ref().to_owned()));
    }

    /// Starts the process through `wrapper`, such as `["taskset", "-c", "0"]`, without waiting.
    pub fn spawn(&mut self, wrapper: &[&str]) -> io::Result<()> {
        self.kill();
        let line: Vec<OsString> =
            wrapper.iter().map(OsString::from).chain(self.command.iter().cloned()).collect();
        let log = File::options().create(true).append(true).open(&self.log)?;
        let mut command = Command::new(&line[0]);
        command.args(&line[1..]).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        command.envs(self.variables.iter().cloned());
        let named =
            |error| io::Error::other(format!("cannot start {}: {error}", line[0].display()));
        self.child = Some(command.spawn().map_err(named)?);
        Ok(())
    }

    /// The process ID, from the start until [`Self::kill`] or [`Self::wait_for`] sees the exit.
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Returns a function that tells how often a second its threads have woken since this call.
    /// Threads that have ended by then do not count.
    pub fn count_wake_ups(&self) -> impl Fn() -> u64 + use<> {
        let tasks = format!("/proc/{}/task", self.pid().unwrap());
        let of_task = |task: std::fs::DirEntry| {
            let status = std::fs::read_to_string(task.path().join("status")).ok()?;
            let count =
                status.lines().find_map(|it| it.strip_prefix("voluntary_ctxt_switches:"))?;
            Some((task.file_name(), count.trim().parse::<u64>().ok()?))
        };
        let read = move || std::fs::read_dir(&tasks).unwrap().flatten().filter_map(of_task);
        let (before, began) = (read().collect::<BTreeMap<_, _>>(), Instant::now());
        move || {
            let counts = read().map(|(task, count)| count - before.get(&task).unwrap_or(&0));
            counts.sum::<u64>() / began.elapsed().as_secs()
        }
    }

    /// Whether it has been started and has not exited.
    pub fn is_running(&mut self) -> bool {
        self.child.as_mut().is_some_and(|child| matches!(child.try_wait(), Ok(None)))
    }

    /// Sends a signal.
    pub fn send_signal(&self, signal: Signal) -> io::Result<()> {
        let child = self.child.as_ref().ok_or_else(|| io::Error::other("it is not running"))?;
        Ok(kill_process(Pid::from_child(child), signal)?)
    }

    /// Waits for the exit. `None` if it still runs after `timeout`, or was not started.
    pub fn wait_for(&mut self, timeout: Duration) -> Option<ExitStatus> {
        let child = self.child.as_mut()?;
        let status = poll(timeout, || child.try_wait().unwrap())?;
        self.child = None;
        Some(status)
    }

    /// Sends SIGKILL and waits for the exit.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            // It may have exited already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Sends `STOP`, `CONT`, `INT` or `TERM`.
    pub fn signal(&self, name: &str) {
        let signal = match name {
            "STOP" => Signal::STOP,
            "CONT" => Signal::CONT,
            "INT" => Signal::INT,
            "TERM" => Signal::TERM,
            _ => panic!("unknown signal {name}"),
        };
        self.send_signal(signal).unwrap();
    }

    /// A number from `/proc/PID/status`, such as `VmRSS` (in KiB).
    pub fn status(&self, name: &str) -> io::Result<u64> {
        let pid = self.pid().unwrap_or_default();
        let value = field(&std::fs::read_to_string(format!("/proc/{pid}/status"))?, name);
        value.trim_end_matches(" kB").parse().map_err(io::Error::other)
    }

    /// Everything it has printed, over all starts.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(&self.log).unwrap_or_default()).into_owned()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            let log = self.log();
            let lines: Vec<&str> = log.lines().collect();
            let tail = lines[lines.len().saturating_sub(25)..].join("\n");
            eprintln!("--- the end of {}\n{tail}", self.log.display());
        }
    }
}
