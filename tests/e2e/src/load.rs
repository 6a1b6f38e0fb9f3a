//! A load whose every acknowledged write can be checked afterwards.
//!
//! One writer a list: `RPUSH key id` answers the position of `id`, so the server itself tells the
//! order, and no search is needed at the end: each acknowledged id must stand at its position.
//! A redirect or a refusal is a failed write; a lost connection leaves it unknown, and nothing
//! unknown is ever sent again. Writers are spread evenly over the slots, so that each shard has
//! at least one. Not known here: which shard is being broken.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::once;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread::sleep;
use std::time::{Duration, Instant};

use holdfast_testkit::history::{self, Outcome::AcknowledgedAt, Violation};
use holdfast_testkit::writer::Writer;
use holdfast_wire::slot::key_slot;
use redis::Connection;

use crate::redis_nodes::connect_to;
use crate::world::{Pod, WAIT_MAX, World};

/// How long a writer waits for a connection or an answer.
pub const TIME_OUT: Duration = Duration::from_millis(500);

/// The pause between a writer's writes, included in every gap. It leaves CPU time to Kubernetes,
/// which shares the host. `holdfast-faults` tests at full speed.
const PAUSE: Duration = Duration::from_millis(2);

/// The pause after a refusal or a failed connection. A redirect is followed at once.
const RETRY_PAUSE: Duration = Duration::from_millis(5);

static LOADS: AtomicU32 = AtomicU32::new(0);

/// A running load.
pub struct Load {
    /// Each list, with its writer.
    writers: Vec<(String, Writer<Reply>)>,
    /// Keeps the addresses of the pods current.
    watcher: Writer,
    started_at: Instant,
    stopped_at: OnceLock<Instant>,
    password: String,
}

/// What became of one write.
#[derive(Debug)]
enum Reply {
    Acknowledged(Acknowledged),
    /// An error reply, by its first word.
    Refused(String),
    /// The connection broke or timed out.
    Unanswered {
        has_timed_out: bool,
    },
    /// A redirect named a node that could not be reached.
    Misdirected {
        has_timed_out: bool,
    },
}

impl Reply {
    fn acknowledged(&self) -> Option<&Acknowledged> {
        if let Self::Acknowledged(write) = self { Some(write) } else { None }
    }
}

#[derive(Debug)]
struct Acknowledged {
    id: u64,
    position: usize,
    at: Instant,
}

/// The sum of all writers, checked against what the cluster holds.
#[derive(Debug, Default)]
pub struct Outcome {
    /// Writes that were answered with a position.
    pub acknowledged: u64,
    /// Acknowledged writes that are not at their position any more.
    pub lost: u64,
    /// For each lost write, how long before the fault it was acknowledged; see [`Load::finish`].
    pub lost_ages: Vec<Duration>,
    /// Writes that got no reply, from either the first node or the target of its redirect.
    pub unknown: u64,
    /// Error answers by their first word, redirects included; `(closed)` for a connection,
    /// `(unreachable)` for the target of a redirect.
    pub refused: BTreeMap<String, u64>,
    /// Longest time between two acknowledged writes, per writer.
    pub longest_gaps: Vec<Duration>,
    /// IDs that appear in a list more than once.
    pub doubled: u64,
}

/// Each pod's address, and whether the pod is Ready.
type Addresses = Arc<Mutex<Vec<(String, bool)>>>;
type Pods = fn(&World, &str) -> Vec<Pod>;

impl Load {
    /// Starts `writers` writers on the cluster.
    pub fn start(world: &World, cluster: &str, writers: u16) -> Self {
        Self::with_pause(world, cluster, writers, PAUSE)
    }

    /// The same with another pause between a writer's writes.
    pub fn with_pause(world: &World, cluster: &str, writers: u16, pause: Duration) -> Self {
        Self::on(World::pods, world, cluster, writers, pause)
    }

    /// The same with writers that connect to the cluster's gateways.
    pub fn through_gateways(world: &World, cluster: &str, writers: u16, pause: Duration) -> Self {
        Self::on(World::gateways, world, cluster, writers, pause)
    }

    fn on(pods: Pods, world: &World, cluster: &str, writers: u16, pause: Duration) -> Self {
        let password = world.password(cluster);
        let addresses: Addresses = Arc::new(Mutex::new(addresses_of(pods(world, cluster))));
        let watcher = {
            let (addresses, cluster) = (Arc::clone(&addresses), cluster.to_owned());
            let world = World { namespace: world.namespace.clone() };
            Writer::start(Duration::from_millis(700), move |_| {
                let seen =
                    Some(addresses_of(pods(&world, &cluster))).filter(|it| !it.is_empty())?;
                *addresses.lock().unwrap() = seen;
                Some(())
            })
        };
        // Each load uses new keys, because rereading the lists of earlier loads gets ever slower.
        let load = LOADS.fetch_add(1, Ordering::Relaxed);
        let slots = (0..writers).map(|number| number * (16384 / writers) + 8192 / writers);
        let keys: Vec<String> = slots.map(|slot| format!("{}{load}", key_in_slot(slot))).collect();
        let start = |key: String| {
            let (addresses, password) = (Arc::clone(&addresses), password.clone());
            let mut client = Client { key: key.clone(), password, addresses, ..Client::default() };
            (key, Writer::start(Duration::ZERO, move |id| client.write(id, pause)))
        };
        let (started_at, writers) = (Instant::now(), keys.into_iter().map(start).collect());
        Self { writers, watcher, started_at, stopped_at: OnceLock::new(), password }
    }

    /// Whether every writer has had a write acknowledged since `moment`.
    pub fn has_written_since(&self, moment: Instant) -> bool {
        let latest = |all: &[Reply]| Some(all.iter().rev().find_map(Reply::acknowledged)?.at);
        self.writers.iter().all(|(_, writer)| writer.inspect(latest) > Some(moment))
    }

    /// Waits until every writer has had another write acknowledged.
    pub fn go_on(&self, world: &World) {
        let now = Instant::now();
        world.wait("every writer writes", WAIT_MAX, || self.has_written_since(now).then_some(()));
    }

    /// Stops the writers.
    pub fn stop(&self) {
        self.stopped_at.get_or_init(Instant::now);
        self.writers.iter().for_each(|(_, writer)| writer.request_stop());
        self.watcher.request_stop();
    }

    /// Stops the load and verifies every acknowledged write. `broken` lists the fault intervals. A
    /// lost write has age 0 if it was acknowledged during a fault, and otherwise the time until the
    /// next fault. A write acknowledged after the last fault must never be lost.
    pub fn finish(self, world: &World, cluster: &str, broken: &[(Instant, Instant)]) -> Outcome {
        self.stop();
        self.watcher.stop();
        let period = (self.started_at, self.stopped_at.into_inner().expect("it has stopped"));
        let mut outcome = Outcome::default();
        for (key, writer) in self.writers {
            let replies = writer.stop();
            let stored = stored_list(world, cluster, &self.password, &key);
            outcome.count(&replies, period);
            outcome.check(&replies, &stored, broken);
        }
        println!("{outcome}");
        outcome
    }
}

/// Runs `job` while the cluster `cache` is under load. The same load runs on the undisturbed
/// cluster `control`, to measure host noise that affects all pods.
pub fn beside_control<T>(
    world: &World,
    writers: u16,
    job: impl FnOnce() -> T,
) -> (T, [Outcome; 2]) {
    let loads = ["cache", "control"].map(|name| (name, Load::start(world, name, writers)));
    let done = job();
    loads.iter().for_each(|(_, load)| load.stop());
    (done, loads.map(|(name, load)| load.finish(world, name, &[])))
}

impl Outcome {
    fn count(&mut self, replies: &[Reply], (started_at, stopped_at): (Instant, Instant)) {
        let mut refuse = |token: &str| *self.refused.entry(token.to_owned()).or_insert(0) += 1;
        for reply in replies {
            match reply {
                Reply::Acknowledged(_) => self.acknowledged += 1,
                Reply::Refused(code) => refuse(code),
                Reply::Unanswered { has_timed_out } => {
                    self.unknown += 1;
                    if !has_timed_out {
                        refuse("(closed)");
                    }
                }
                Reply::Misdirected { has_timed_out } => {
                    self.unknown += 1;
                    refuse("MOVED");
                    if !has_timed_out {
                        refuse("(unreachable)");
                    }
                }
            }
        }
        let times = || replies.iter().filter_map(Reply::acknowledged).map(|write| write.at);
        let gaps = once(started_at).chain(times()).zip(times().chain([stopped_at]));
        self.longest_gaps.extend(gaps.map(|(from, until)| until - from).max());
    }

    fn check(&mut self, replies: &[Reply], stored: &[u64], broken: &[(Instant, Instant)]) {
        let acknowledged = || replies.iter().filter_map(Reply::acknowledged);
        let writes = acknowledged().map(|it| (it.id, AcknowledgedAt(it.position)));
        let found = history::violations(writes, stored);
        self.doubled += found.iter().filter(|it| it.1 == Violation::Repeated).count() as u64;
        let lost = found.iter().filter(|it| matches!(it.1, Violation::Lost | Violation::Misplaced));
        let lost: BTreeSet<_> = lost.map(|it| it.0).collect();
        for write in acknowledged().filter(|write| lost.contains(&write.id)) {
            self.lost += 1;
            let next = broken.iter().find(|(_, until)| *until >= write.at);
            let age = next.map(|(from, _)| from.saturating_duration_since(write.at));
            self.lost_ages.push(age.unwrap_or(Duration::MAX));
        }
    }

    /// Panics unless every acknowledged write is there, once.
    pub fn assert_kept(&self) {
        assert!(self.acknowledged > 0 && self.lost == 0 && self.doubled == 0, "{self}");
    }

    /// Also panics if a writer got any error other than a redirect. A reply that merely timed out
    /// is attributed to the host, and shows as a gap.
    pub fn assert_unharmed(&self) {
        self.assert_kept();
        assert!(self.refused.keys().all(|token| token == "MOVED"), "{self}");
    }

    /// The longest gap of any writer.
    pub fn longest_gap(&self) -> Duration {
        self.longest_gaps.iter().copied().max().unwrap_or_default()
    }

    /// Counts the lost writes that were acknowledged more than `window` before a fault.
    pub fn lost_older_than(&self, window: Duration) -> usize {
        self.lost_ages.iter().filter(|age| **age > window).count()
    }
}

impl std::fmt::Display for Outcome {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let gaps: Vec<String> =
            self.longest_gaps.iter().map(|gap| format!("{}", gap.as_millis())).collect();
        write!(
            out,
            "acknowledged {}, lost {}, doubled {}, unknown {}, refused {:?}, longest gaps ms [{}]",
            self.acknowledged,
            self.lost,
            self.doubled,
            self.unknown,
            self.refused,
            gaps.join(" ")
        )
    }
}

/// A key of the load that lies in this slot.
pub fn key_in_slot(slot: u16) -> String {
    (0..u32::MAX)
        .map(|number| format!("load:{{{number}}}"))
        .find(|key| key_slot(key.as_bytes()).0 == slot)
        .expect("each slot has a key")
}

fn addresses_of(pods: Vec<Pod>) -> Vec<(String, bool)> {
    let reachable = pods.iter().filter(|pod| !pod.ip.is_empty());
    reachable.map(|pod| (format!("{}:6379", pod.ip), pod.ready)).collect()
}

/// Writes one list, and follows redirects.
#[derive(Default)]
struct Client {
    key: String,
    password: String,
    addresses: Addresses,
    turn: usize,
    connection: Option<Connection>,
    /// The errors that have been printed.
    refusals: BTreeSet<String>,
}

impl Client {
    /// `None` if no member of the cluster was reached, so that nothing was written.
    fn write(&mut self, id: u64, pause: Duration) -> Option<Reply> {
        let (mut connection, was_ready) = match self.connection.take() {
            Some(connection) => (connection, true),
            None => self.any_connection()?,
        };
        let error = match redis::cmd("RPUSH").arg(&self.key).arg(id).query(&mut connection) {
            Ok(position) => {
                self.connection = Some(connection);
                let write = Acknowledged { id, position, at: Instant::now() };
                sleep(pause);
                return Some(Reply::Acknowledged(write));
            }
            Err(error) => error,
        };
        let Some(code) = error.code() else {
            return Some(Reply::Unanswered { has_timed_out: error.is_timeout() });
        };
        // A new pod has yet to join the cluster. No Service would lead a client there.
        if !was_ready && error.detail() == Some("Hash slot not served") {
            sleep(RETRY_PAUSE);
            return None;
        }
        // ASK applies to one command only. The next round goes to the owner again.
        match error.redirect_node().filter(|_| code == "MOVED") {
            Some((address, _)) => match open_address(address, &self.password) {
                Ok(connection) => self.connection = Some(connection),
                Err(error) => {
                    return Some(Reply::Misdirected { has_timed_out: error.is_timeout() });
                }
            },
            None => {
                if self.refusals.insert(error.to_string()) {
                    println!("{} was refused: {error}", self.key);
                }
                sleep(RETRY_PAUSE);
            }
        }
        Some(Reply::Refused(code.to_owned()))
    }

    /// Also says whether the pod was Ready when the watcher last saw it.
    fn any_connection(&mut self) -> Option<(Connection, bool)> {
        let known = self.addresses.lock().unwrap().clone();
        self.turn += 1;
        let (address, is_ready) = known.get(self.turn % known.len().max(1))?;
        let connection = open_address(address, &self.password).inspect_err(|_| sleep(RETRY_PAUSE));
        Some((connection.ok()?, *is_ready))
    }
}

fn open_address(address: &str, password: &str) -> redis::RedisResult<Connection> {
    let (host, port) = address.rsplit_once(':').expect("an address has a port");
    connect_to(host, port.parse().expect("a port is a number"), password, TIME_OUT)
}

/// The whole list, read from its owner wherever it is now.
fn stored_list(world: &World, cluster: &str, password: &str, key: &str) -> Vec<u64> {
    let lookup = || {
        for (address, _) in addresses_of(world.pods(cluster)) {
            let (host, port) = address.rsplit_once(':')?;
            let connection = connect_to(host, port.parse().ok()?, password, Duration::from_secs(5));
            let Ok(mut connection) = connection else { continue };
            let list: redis::RedisResult<Vec<u64>> =
                redis::cmd("LRANGE").arg(key).arg(0).arg(-1).query(&mut connection);
            if let Ok(list) = list {
                return Some(list);
            }
        }
        None
    };
    world.wait(&format!("somebody owns {key}"), Duration::from_secs(60), lookup)
}
