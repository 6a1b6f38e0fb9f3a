//! The running agent: the state that its threads share, and its control port.

mod archiver;
mod backups;
mod followers;
mod importer;
mod load;
mod standby;

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::AtomicBool;
use std::sync::{Condvar, Mutex};
use std::time::Duration;

use holdfast_node::config::secrets::hex;
use holdfast_wire::backup_agent::{Instructions, Job, REVISION, Settings, State};
use ring::hmac;

use crate::error::{Reason, Result, lock};
use crate::mandate::Moment;
use crate::meter::{Meter, now_ms};
use crate::net::{Nodes, random_id, read_password};
use crate::store::Bucket;

const REQUEST_BYTES_MAX: u64 = 1 << 20;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const CONNECTIONS_MAX: usize = 4;

struct Agent {
    settings: Settings,
    nodes: Nodes,
    state: Mutex<State>,
    /// Signals instructions in `state`.
    instructed: Condvar,
    tasks: Mutex<BTreeMap<String, Meter>>,
    load: Meter,
    /// See [`Moment::contact_ms`].
    contact_ms: Mutex<Option<i64>>,
    /// Some primaries of an import's source forbid PSYNC, so all of them are scanned.
    must_scan: AtomicBool,
}

/// Runs until the process is killed.
pub(crate) fn run(settings: &Settings, listener: &TcpListener) -> Result {
    let backups = match &settings.job {
        Some(Job::Backup(job)) => Some((job, Bucket::new(&job.location)?.within(&job.directory))),
        None if settings.standby.is_none() => {
            return Reason::InvalidSettings.fail("the settings have no job");
        }
        _ => None,
    };
    let agent = Agent {
        settings: settings.clone(),
        nodes: Nodes::new(settings),
        state: Mutex::new(State { revision: REVISION, ..State::default() }),
        instructed: Condvar::new(),
        tasks: Mutex::default(),
        load: Meter::default(),
        contact_ms: Mutex::default(),
        must_scan: AtomicBool::default(),
    };
    std::thread::scope(|scope| {
        for _ in 0..CONNECTIONS_MAX {
            scope.spawn(|| {
                for socket in listener.incoming() {
                    if let Err(error) = socket.and_then(|socket| agent.answer(&socket)) {
                        tracing::debug!("A request to the control port failed: {error}.");
                        std::thread::sleep(Duration::from_millis(10));
                    }
                }
            });
        }
        match (&backups, &settings.job) {
            (Some((job, store)), _) => {
                if let Err(error) = backups::run(&agent, job, store) {
                    // The other threads never end.
                    tracing::error!("Failed to start: {error}.");
                    std::process::exit(1);
                }
            }
            (None, Some(job)) => load::run(&agent, job),
            (None, None) => settings.standby.iter().for_each(|job| standby::run(&agent, job)),
        }
    });
    Ok(())
}

impl Agent {
    fn answer(&self, mut socket: &TcpStream) -> io::Result<()> {
        socket.set_read_timeout(Some(REQUEST_TIMEOUT))?;
        socket.set_write_timeout(Some(REQUEST_TIMEOUT))?;
        let (nonce, mut line) = (random_id().map_err(io::Error::other)?, String::new());
        socket.write_all(format!("{nonce}\n").as_bytes())?;
        BufReader::new(socket.take(REQUEST_BYTES_MAX)).read_line(&mut line)?;
        let (signature, json) = line.trim_end().split_once(' ').unwrap_or_default();
        let password = read_password(&self.settings.password_file).map_err(io::Error::other)?;
        let key = hmac::Key::new(hmac::HMAC_SHA256, password.as_bytes());
        // A nonce is used once, so the time that this comparison takes reveals nothing.
        if signature != hex(hmac::sign(&key, format!("{nonce}{json}").as_bytes()).as_ref()) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        if let Some(instructions) = serde_json::from_str::<Option<Instructions>>(json)? {
            self.nodes.set_seeds(&instructions.seeds);
            lock(&self.tasks)
                .retain(|key, _| instructions.tasks.iter().any(|task| task.key() == *key));
            lock(&self.state).instructions = instructions;
            *lock(&self.contact_ms) = Some(now_ms());
            self.instructed.notify_all();
        }
        let needs_mandate =
            matches!(self.settings.job, Some(Job::Backup(_))) && self.now().is_renewal_due();
        // A backup is listed before its task finishes, so the tasks are read first.
        let tasks =
            lock(&self.tasks).iter().map(|(key, meter)| (key.clone(), meter.read())).collect();
        let state =
            State { tasks, needs_mandate, load: self.load.read(), ..lock(&self.state).clone() };
        socket.write_all(format!("{}\n", serde_json::to_string(&state)?).as_bytes())
    }

    fn now(&self) -> Moment {
        Moment { contact_ms: *lock(&self.contact_ms), now_ms: now_ms() }
    }

    /// Waits until `find` returns something for the instructions, or the time is over.
    fn wait<T>(&self, timeout: Duration, find: impl Fn(&Instructions) -> Option<T>) -> Option<T> {
        let mut found = None;
        drop(self.instructed.wait_timeout_while(lock(&self.state), timeout, |state| {
            found = find(&state.instructions);
            found.is_none()
        }));
        found
    }

    /// Records the latest result of an activity that is retried.
    fn note<T>(&self, activity: &str, result: Result<T>) -> Option<T> {
        let failures = &mut lock(&self.state).failures;
        let before = failures.remove(activity);
        if let Err(error) = &result {
            if before != Some(error.into()) {
                tracing::warn!(activity, "{error}.");
            }
            failures.insert(activity.to_owned(), error.into());
        }
        result.ok()
    }
}
