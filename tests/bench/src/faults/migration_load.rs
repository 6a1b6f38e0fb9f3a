//! Migrates half of a primary's slots to another primary and back, under full write load.
//!
//! Clients pipeline INCR on keys of the migrating slots. A control client does the same on an
//! undisturbed shard. The report has the rates of both before and during the migration, and their
//! longest waits. At the end, every counter must equal its number of acknowledged writes. Valkey 9
//! also has MIGRATESLOTS.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use holdfast_wire::resp::{Value, request};
use holdfast_wire::slot::key_slot;

use crate::Failure;
use crate::client::{connect, text};
use crate::nodes::{BORDERS, Cluster, SHARDS};

/// The first half of the first shard's slots.
pub const MOVING: u16 = BORDERS[1] / 2;
/// Counters that each client writes, and requests that it says at once.
const COUNTERS: usize = 1000;
const DEPTH: usize = 16;
/// Clients at the moving slots; each is a thread.
const CLIENTS: usize = 2;
/// Values beside the counters, so that there is something to move.
const VALUES: usize = 300_000;
const VALUE_BYTES: usize = 100;
/// How long the rates before a move are measured.
const BEFORE: Duration = Duration::from_secs(3);
/// How long a move may take.
const TIMEOUT: Duration = Duration::from_secs(300);

/// Figures of one move.
#[derive(Debug, Clone)]
pub struct Move {
    /// How long it took.
    pub took: Duration,
    /// Acknowledged writes a second to the moving slots, before and during it.
    pub rates: [f64; 2],
    /// The same of the untouched shard.
    pub control_rates: [f64; 2],
    /// The longest wait for an answer during it, and that of the untouched shard.
    pub pauses: [Duration; 2],
}

/// What a client has seen.
#[derive(Debug, Default)]
struct Seen {
    /// When a pipeline was answered, how long that took, and how many writes it acknowledged.
    answered: Vec<(Instant, Duration, usize)>,
    counts: Vec<i64>,
    /// Refusals that are no redirections, by their first word.
    errors: BTreeMap<String, u64>,
}

struct Pusher {
    over: Arc<AtomicBool>,
    thread: JoinHandle<io::Result<Seen>>,
    keys: Vec<String>,
}

/// Names in these slots, in the order of their numbers.
pub fn names(slots: std::ops::Range<u16>, count: usize) -> Vec<String> {
    let all = (0u64..).map(|n| format!("key:{n}"));
    all.filter(|name| slots.contains(&key_slot(name.as_bytes()).0)).take(count).collect()
}

fn address_in(moved: &str) -> Option<SocketAddrV4> {
    moved.rsplit(' ').next()?.parse().ok()
}

/// One pipeline after the other; who is sent away says it again where it was sent.
fn push(
    from: Ipv4Addr,
    mut owner: SocketAddrV4,
    keys: &[String],
    over: &AtomicBool,
) -> io::Result<Seen> {
    let mut seen = Seen { counts: vec![0; keys.len()], ..Seen::default() };
    let requests: Vec<Vec<u8>> = keys.iter().map(|key| request::encode(&["INCR", key])).collect();
    let mut client = connect(from, owner, TIMEOUT)?;
    let mut next = 0;
    while !over.load(Relaxed) {
        let mut waiting: Vec<usize> = (next..next + DEPTH).map(|n| n % keys.len()).collect();
        next += DEPTH;
        let began = Instant::now();
        while !waiting.is_empty() {
            let bytes: Vec<u8> =
                waiting.iter().filter_map(|n| requests.get(*n)).flatten().copied().collect();
            client.write(&bytes)?;
            let mut refused = Vec::new();
            let mut moved = None;
            for n in waiting {
                match (client.receive()?, seen.counts.get_mut(n)) {
                    (Value::Integer(_), Some(count)) => *count += 1,
                    (said, _) => {
                        let said = text(&said);
                        let kind = said.split(' ').next().unwrap_or_default();
                        if kind == "-MOVED" {
                            moved = address_in(&said);
                        } else {
                            *seen.errors.entry(kind.to_owned()).or_default() += 1;
                        }
                        refused.push(n);
                    }
                }
            }
            waiting = refused;
            if let Some(new) = moved.filter(|new| *new != owner) {
                owner = new;
                client = connect(from, owner, TIMEOUT)?;
            }
        }
        seen.answered.push((Instant::now(), began.elapsed(), DEPTH));
    }
    Ok(seen)
}

impl Pusher {
    fn start(from: u8, owner: SocketAddrV4, keys: Vec<String>) -> Self {
        let over = Arc::new(AtomicBool::new(false));
        let (theirs, reported) = (keys.clone(), Arc::clone(&over));
        let from = Ipv4Addr::new(127, 0, 0, from);
        let thread = std::thread::spawn(move || push(from, owner, &theirs, &reported));
        Self { over, thread, keys }
    }

    fn end(self) -> Result<(Vec<String>, Seen), Failure> {
        self.over.store(true, Relaxed);
        let seen = self.thread.join().map_err(|_| "a client ended early")??;
        if !seen.errors.is_empty() {
            println!("{:11}refused otherwise than by MOVED: {:?}", "", seen.errors);
        }
        Ok((self.keys, seen))
    }
}

/// Writes the values that make the move long enough to be measured, and a hash of so many fields.
pub fn fill(cluster: &Cluster, fields: usize) -> Result<(), Failure> {
    let (primary, _) = cluster.roles(0)?;
    let address = cluster.servers.get(primary).ok_or("no such server")?.address();
    let mut client = connect(Ipv4Addr::new(127, 0, 0, 9), address, TIMEOUT)?;
    let value = "v".repeat(VALUE_BYTES);
    let names = names(0..MOVING, VALUES);
    let large = format!("{{{}}}:large", names.first().ok_or("no name")?);
    let sets = names.iter().map(|key| request::encode(&["SET", key, &value]));
    let fields = (0..fields).map(|n| request::encode(&["HSET", &large, &n.to_string(), &value]));
    let mut requests = sets.chain(fields).peekable();
    while requests.peek().is_some() {
        let part: Vec<Vec<u8>> = requests.by_ref().take(1000).collect();
        client.write(&part.concat())?;
        for _ in part {
            client.receive()?;
        }
    }
    Ok(())
}

/// Moves the slots from the shard that has them to the other one of the first two.
pub fn run(cluster: &Cluster, number: usize) -> Result<Move, Failure> {
    let (from, to) = (number % 2, (number + 1) % 2);
    let server = |shard: usize| -> Result<_, Failure> {
        Ok(cluster.servers.get(cluster.roles(shard)?.0).ok_or("no such server")?)
    };
    let (source, target, control) = (server(from)?, server(to)?, server(SHARDS - 1)?);
    let moving: Vec<String> =
        names(0..MOVING, COUNTERS * CLIENTS).iter().map(|key| format!("{{{key}}}:count")).collect();
    let still: Vec<String> = names(BORDERS[2]..BORDERS[3], COUNTERS)
        .iter()
        .map(|key| format!("{{{key}}}:count"))
        .collect();
    for (server, keys) in [(source, &moving), (control, &still)] {
        for key in keys {
            server.run_command(&format!("SET {key} 0"))?;
        }
    }
    let starts = |(n, keys): (usize, &[String])| {
        Pusher::start(201 + n as u8, source.address(), keys.to_vec())
    };
    let pushers: Vec<Pusher> = moving.chunks(COUNTERS).enumerate().map(starts).collect();
    let beside = Pusher::start(200, control.address(), still);
    let before = Instant::now();
    std::thread::sleep(BEFORE);
    let begin = Instant::now();
    let id = text(&target.ask("CLUSTER MYID")?);
    source.run_command(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 {} NODE {id}", MOVING - 1))?;
    while !is_over(&source.ask("CLUSTER GETSLOTMIGRATIONS")?)? {
        if begin.elapsed() > TIMEOUT {
            return Err("the slots do not move".into());
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    let took = begin.elapsed();
    let mut all = Vec::new();
    for pusher in pushers {
        all.push(pusher.end()?);
    }
    let (still, quiet) = beside.end()?;
    for (keys, seen) in &all {
        check(target, keys, seen)?;
    }
    check(control, &still, &quiet)?;
    let all: Vec<Seen> = all.into_iter().map(|(_, seen)| seen).collect();
    let of = |seen: &[Seen]| {
        let rates = [rate(seen, before, begin - before), rate(seen, begin, took)];
        (rates, longest(seen, begin, took))
    };
    let ((rates, pause), (control_rates, quiet_pause)) = (of(&all), of(&[quiet]));
    Ok(Move { took, rates, control_rates, pauses: [pause, quiet_pause] })
}

/// Whether the newest job is over; an error when it failed.
fn is_over(jobs: &Value) -> Result<bool, Failure> {
    let newest = jobs.as_array().and_then(|jobs| jobs.first()).and_then(Value::as_array);
    let tokens: Vec<String> = newest.unwrap_or_default().iter().map(text).collect();
    let field = |name: &str| {
        tokens.chunks(2).find_map(|pair| match pair {
            [key, value] if key == name => Some(value.as_str()),
            _ => None,
        })
    };
    match field("state").ok_or("there is no job")? {
        "success" => Ok(true),
        "failed" | "cancelled" => Err(format!("the move failed: {:?}", field("message")).into()),
        _ => Ok(false),
    }
}

fn check(owner: &crate::nodes::Server, keys: &[String], seen: &Seen) -> Result<(), Failure> {
    for (key, count) in keys.iter().zip(&seen.counts) {
        let said = text(&owner.ask(&format!("GET {key}"))?);
        if said != count.to_string() {
            return Err(format!("{key} is {said}, and {count} writes were acknowledged").into());
        }
    }
    Ok(())
}

fn rate(seen: &[Seen], from: Instant, during: Duration) -> f64 {
    let answers = seen.iter().flat_map(|seen| &seen.answered);
    let within = answers.filter(|(at, _, _)| *at >= from && *at < from + during);
    within.map(|(_, _, count)| *count).sum::<usize>() as f64 / during.as_secs_f64()
}

/// The longest wait for an answer that came in this time.
fn longest(seen: &[Seen], from: Instant, during: Duration) -> Duration {
    let answers = seen.iter().flat_map(|seen| &seen.answered);
    let within = answers.filter(|(at, _, _)| *at >= from && *at < from + during);
    within.map(|(_, waited, _)| *waited).max().unwrap_or_default()
}

/// A line for each move, and the medians.
pub fn show(name: &str, moves: &[Move]) {
    let share = |[before, during]: [f64; 2]| 100.0 * during / before.max(1.0);
    println!(
        "{name}: half a primary's slots, {VALUES} keys, {CLIENTS} clients with {DEPTH} at once"
    );
    println!(
        "{:>8} {:>9} {:>9} {:>5} {:>9} {:>9}",
        "took ms", "before/s", "during/s", "%", "pause ms", "control"
    );
    for one in moves {
        println!(
            "{:>8} {:>9.0} {:>9.0} {:>5.0} {:>9.1} {:>9.1}",
            one.took.as_millis(),
            one.rates[0],
            one.rates[1],
            share(one.rates),
            one.pauses[0].as_secs_f64() * 1000.0,
            one.pauses[1].as_secs_f64() * 1000.0,
        );
    }
    let median = |of: &dyn Fn(&Move) -> f64| {
        let mut all: Vec<f64> = moves.iter().map(of).collect();
        all.sort_by(f64::total_cmp);
        all.get(all.len() / 2).copied().unwrap_or_default()
    };
    println!(
        "medians: {:.0} % of the rate before (untouched shard {:.0} %), pause {:.1} ms beyond the \
         untouched shard's",
        median(&|one| share(one.rates)),
        median(&|one| share(one.control_rates)),
        median(&|one| (one.pauses[0].as_secs_f64() - one.pauses[1].as_secs_f64()) * 1000.0),
    );
}
