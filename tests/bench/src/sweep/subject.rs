//! One server under measurement: loads a case's data, runs its steps, and reads their cost.

use std::borrow::Cow;

use super::script::{Action, KEPT};
use super::table::Case;
use super::verdict::Cost;
use crate::Failure;
use crate::client::Client;
use crate::servers::{Program, SLOTS_END, Server};

/// Connections that are opened before the server must have accepted them: less than its backlog.
const CONNECT_BATCH: usize = 256;

/// A case at one size.
pub struct Plan<'a> {
    data_name: &'a str,
    data: &'a [Action],
    before: Vec<Action>,
    measured: Vec<Action>,
    after: Vec<Action>,
    /// Whether the measured steps need a script that was loaded before them.
    needs_scripts: bool,
}

impl<'a> Plan<'a> {
    /// Expands the steps, once for both servers.
    pub fn new(case: &'a Case, data: &'a [Action], size: usize) -> Self {
        let [before, measured, after] =
            [&case.before, &case.measured, &case.after].map(|script| script.expand(size));
        let needs_scripts = case.before.runs("SCRIPT LOAD");
        Self { data_name: &case.data, data, before, measured, after, needs_scripts }
    }
}

/// A server, and what it holds.
pub struct Subject {
    server: Server,
    name: String,
    admin: Client,
    /// Its data set, and its count of changes when that was complete.
    holds: (String, u64),
    /// Where its ACL file is.
    _dir: tempfile::TempDir,
}

impl Subject {
    /// Starts a server. In cluster mode it serves all slots.
    pub fn start(program: &Program, options: &[String]) -> Result<Self, Failure> {
        let dir = tempfile::tempdir()?;
        let users = dir.path().join("users.acl");
        std::fs::write(&users, "")?;
        let users = users.to_string_lossy();
        let mut all = vec!["--enable-debug-command", "yes", "--aclfile", &users];
        all.extend(options.iter().map(String::as_str));
        let server = program.start_with(&all)?;
        let mut admin = server.client()?;
        if program.cluster {
            admin.say(&["CLUSTER", "ADDSLOTSRANGE", &(SLOTS_END + 1).to_string(), "16383"])?;
            admin.settle()?;
        }
        let name = program.path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        Ok(Self { server, name, admin, holds: (String::new(), 0), _dir: dir })
    }

    /// Runs a case. Any error reply fails it: a refusal is cheap, and not what the case is about.
    pub fn measure(&mut self, plan: &Plan<'_>) -> Result<Cost, Failure> {
        self.try_measure(plan).map_err(|error| format!("{}: {error}", self.name).into())
    }

    fn try_measure(&mut self, plan: &Plan<'_>) -> Result<Cost, Failure> {
        let Self { server, admin, holds, .. } = self;
        let errors = admin.info("stats", "total_error_replies")?;
        let changes = |admin: &mut Client| admin.info("persistence", "rdb_changes_since_last_save");
        if holds.0 != plan.data_name || holds.1 != changes(admin)? {
            admin.ask(&["FLUSHALL", "SYNC"])?;
            Session::open(server)?.run(plan.data)?;
            *holds = (plan.data_name.to_owned(), changes(admin)?);
        }
        let mut session = Session::open(server)?;
        session.run(&plan.before)?;
        server.wait_until_idle()?;
        // Free pages that are still resident would hide what the case allocates. A Valkey that uses
        // glibc's allocator ignores MEMORY PURGE, but trims its heap when it resets its scripts.
        if !plan.needs_scripts {
            admin.ask(&["SCRIPT", "FLUSH", "SYNC"])?;
        }
        admin.ask(&["MEMORY", "PURGE"])?;
        server.wait_until_idle()?;
        server.reset_peak()?;
        let cpu_ns = server.cpu_ns()? + server.children_cpu_ns();
        let bytes = server.rss_bytes()? + server.children_bytes();
        session.run(&plan.measured)?;
        server.wait_until_idle()?;
        let cpu_ns = (server.cpu_ns()? + server.children_cpu_ns()).saturating_sub(cpu_ns);
        let bytes = (server.peak_bytes()? + server.children_bytes()).saturating_sub(bytes);
        let cost =
            Cost { cpu_ms: cpu_ns as f64 / 1e6, peak_mib: bytes as f64 / f64::from(1 << 20) };
        session.run(&plan.after)?;
        if admin.info("stats", "total_error_replies")? > errors {
            let kinds = String::from_utf8(admin.ask(&["INFO", "errorstats"])?)?;
            let kinds: Vec<&str> = kinds.lines().filter(|line| line.contains(':')).collect();
            return Err(format!("error replies: {}", kinds.join(" ")).into());
        }
        Ok(cost)
    }
}

/// The connections of one case.
struct Session<'a> {
    server: &'a Server,
    client: Client,
    crowd: Vec<Client>,
    /// What replaces `$kept`, encoded.
    kept: Option<Vec<u8>>,
}

impl<'a> Session<'a> {
    fn open(server: &'a Server) -> Result<Self, Failure> {
        let mut client = server.client()?;
        client.exchange(&[])?;
        Ok(Self { server, client, crowd: Vec::new(), kept: None })
    }

    fn run(&mut self, actions: &[Action]) -> Result<(), Failure> {
        actions.iter().try_for_each(|action| self.act(action))
    }

    fn act(&mut self, action: &Action) -> Result<(), Failure> {
        match action {
            Action::Send(bytes) => self.client.exchange(&with_kept(bytes, self.kept.as_deref()))?,
            Action::Trickle(bytes, chunk) => {
                for chunk in bytes.chunks(*chunk) {
                    self.client.send(chunk)?;
                    self.server.wait_until_idle()?;
                }
                self.client.exchange(&[])?;
            }
            Action::Keep(args) => {
                let reply = self.client.ask(args)?;
                self.kept = Some(match reply.split_first() {
                    Some((b':', line)) => {
                        [format!("${}\r\n", line.len() - 2).as_bytes(), line].concat()
                    }
                    Some((b'$', _)) => reply,
                    _ => return Err(String::from_utf8_lossy(&reply).trim().into()),
                });
            }
            Action::Connect(count) => {
                for opened in 1..=*count {
                    self.crowd.push(self.server.client()?.without_linger()?);
                    if opened % CONNECT_BATCH == 0 || opened == *count {
                        self.server.wait_until_idle()?;
                    }
                }
            }
            Action::Crowd(_) if self.crowd.is_empty() => return Err("crowd needs connect".into()),
            Action::Crowd(requests) => {
                for (client, bytes) in self.crowd.iter_mut().zip(requests) {
                    client.send(bytes)?;
                }
                self.server.wait_until_idle()?;
            }
            Action::Disconnect => self.crowd.clear(),
        }
        Ok(())
    }
}

fn with_kept<'a>(mut bytes: &'a [u8], kept: Option<&[u8]>) -> Cow<'a, [u8]> {
    let Some(kept) = kept else { return bytes.into() };
    let mut out = Vec::new();
    while let Some(at) = bytes.windows(KEPT.len()).position(|window| window == KEPT) {
        out.extend_from_slice(&bytes[..at]);
        out.extend_from_slice(kept);
        bytes = &bytes[at + KEPT.len()..];
    }
    out.extend_from_slice(bytes);
    out.into()
}
