//! A checked load through redis-py, go-redis and ioredis, none of which retries or reconnects.
//!
//! Each library has a writer, a blocked worker and a subscriber. Each of those is a process of
//! tests/compat/apps/gateway with one connection.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Lines, Write};
use std::ops::Range;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{JoinHandle, sleep, spawn};
use std::time::{Duration, Instant};

use holdfast_e2e::in_repository;
use holdfast_e2e::world::WAIT_MAX;
use serde_json::{Value, json};

/// The writes of a round that go to the lists, whose number is [`LISTS`].
const APPENDS: usize = 4;
const LISTS: usize = 16;
/// The keys of MSET and MGET.
const STRINGS: usize = 8;
/// It leaves CPU time to Kubernetes, which shares the host.
const PAUSE: Duration = Duration::from_millis(30);
/// The last job and the last message.
const END: &str = "end";

/// A path below the folder that tests/compat/apps/install fills.
pub(in crate::rig) fn installed(path: &str) -> String {
    let default = || std::env::home_dir().unwrap().join(".cache/holdfast");
    let cache = std::env::var_os("HOLDFAST_CACHE").map_or_else(default, Into::into);
    let path = cache.join("apps").join(path);
    assert!(path.exists(), "{} is missing; run tests/compat/apps/install", path.display());
    path.display().to_string()
}

pub(super) fn source(name: &str) -> String {
    in_repository(&format!("tests/compat/apps/gateway/{name}"))
}

pub(super) struct PlainClients {
    stop: Arc<AtomicBool>,
    processes: Vec<Child>,
    libraries: Vec<Library>,
}

struct Library {
    /// The prefix of its keys.
    name: String,
    writer: JoinHandle<(Connection, Vec<Round>)>,
    worker: JoinHandle<Received>,
    subscriber: JoinHandle<Received>,
}

/// The jobs of a worker, or the messages of a subscriber.
struct Received {
    /// How often it got that of each round.
    counts: BTreeMap<usize, usize>,
    is_closed: bool,
}

struct Connection {
    name: String,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
}

struct Round {
    time: Range<Instant>,
    /// To the appends, the job, the message, MSET and MGET.
    replies: Vec<Value>,
}

impl PlainClients {
    /// Returns when all are connected. `run` makes their keys unique.
    pub(super) fn start(url: &str, run: &str) -> Self {
        let mut this = Self { stop: Arc::default(), processes: Vec::new(), libraries: Vec::new() };
        for (library, program) in [
            ("redis-py", vec![installed("venv/bin/python"), source("plain.py")]),
            ("go-redis", vec![installed("go/plain")]),
            ("ioredis", vec!["node".to_owned(), source("plain.js")]),
        ] {
            let name = format!("{run}:{library}");
            let [mut writer, mut worker, mut subscriber] =
                [(); 3].map(|()| this.connect(&name, &program, url));
            assert_eq!(subscriber.call(&[format!("SUBSCRIBE {name}")]), [1]);
            let (writer_id, worker_id) = (writer.id(), worker.id());
            let stop = Arc::clone(&this.stop);
            let writer = spawn(move || {
                let numbers = (0..usize::MAX).take_while(|_| !stop.load(Relaxed));
                let rounds = numbers.map(|number| writer.round(number)).collect();
                let name = writer.name.clone();
                writer.call(&[format!("RPUSH {name}:jobs {END}"), format!("PUBLISH {name} {END}")]);
                assert_eq!(writer.id(), writer_id, "the writer of {name} has reconnected");
                (writer, rounds)
            });
            let worker = spawn(move || {
                let pop = [format!("BLPOP {}:jobs 0", worker.name)];
                let jobs = until_end(|| {
                    worker.send(&pop);
                    let reply = worker.receive()?.remove(0);
                    Some(reply.get(1).unwrap_or(&reply).clone())
                });
                let is_same = jobs.is_closed || worker.id() == worker_id;
                assert!(is_same, "the worker of {} has reconnected", worker.name);
                jobs
            });
            let subscriber = spawn(move || until_end(|| subscriber.receive()?.pop()));
            this.libraries.push(Library { name, writer, worker, subscriber });
        }
        this
    }

    /// Stops the load, and checks everything that the clients saw. Only the rounds that overlap
    /// `crash` may have lost something, and only one of them may have failed. A crash closes
    /// the subscribers, and any worker whose pop has an unknown outcome.
    pub(super) fn finish(mut self, crash: Option<&Range<Instant>>) {
        // So that some rounds follow the last change.
        sleep(Duration::from_secs(1));
        self.stop.store(true, Relaxed);
        let mut has_worker = false;
        for Library { name, writer, worker, subscriber } in self.libraries.drain(..) {
            let (mut connection, rounds) = join(writer);
            let (jobs, messages) = (join(worker), join(subscriber));
            let lists = (0..LISTS).map(|list| format!("LRANGE {name}:list:{list} 0 -1"));
            let lists = connection.call(&lists.collect::<Vec<_>>());
            let stored = counts(lists.iter().flat_map(|list| list.as_array().unwrap()));
            assert!(stored.values().all(|count| *count == 1), "{name} has repeated a write");

            let errors: Vec<&str> = rounds.iter().filter_map(Round::error).collect();
            let is_in_flight = |error: &&str| error.starts_with("UNKNOWN") && crash.is_some();
            assert!(errors.len() <= 1 && errors.iter().all(is_in_flight), "{name}: {errors:?}");
            assert!(crash.is_some() || !jobs.is_closed, "the worker of {name} was closed");
            has_worker |= !jobs.is_closed;
            assert_eq!(messages.is_closed, crash.is_some(), "the subscriber of {name}");
            let is_whole = messages.counts.iter().enumerate().all(|(at, got)| got == (&at, &1));
            assert!(is_whole, "{name} has missed a message, or got one twice");
            for (number, round) in rounds.iter().enumerate() {
                if crash.is_some_and(|it| round.time.start < it.end && it.start < round.time.end) {
                    continue;
                }
                let about = format!("round {number} of {name}: {:?}", round.replies);
                assert!(round.error().is_none(), "an error in {about}");
                assert!(appends(number).all(|id| stored.contains_key(&id)), "a loss in {about}");
                let is_later = crash.is_some_and(|it| it.end <= round.time.start);
                for (what, received) in [("job", &jobs), ("message", &messages)] {
                    let count = (!(is_later && received.is_closed)).then_some(&1);
                    assert_eq!(received.counts.get(&number), count, "the {what} of {about}");
                }
                let values: Vec<_> = (0..STRINGS).map(|key| format!("{number}/{key}")).collect();
                assert_eq!(round.replies.last(), Some(&json!(values)), "MGET in {about}");
            }
            let longest = rounds.iter().map(|round| round.time.end - round.time.start).max();
            println!("{name}: {} rounds, the longest took {:.1?}", rounds.len(), longest.unwrap());
            assert!(crash.is_none_or(|it| rounds.last().unwrap().time.start > it.end), "{name}");
        }
        assert!(has_worker, "the workers of the other shards were closed too");
    }

    fn connect(&mut self, name: &str, program: &[String], url: &str) -> Connection {
        let mut command = Command::new(&program[0]);
        command.args(&program[1..]).stdin(Stdio::piped()).stdout(Stdio::piped());
        command.env("REDIS_URL", url).env("NODE_PATH", installed("node/node_modules"));
        let mut process = command.spawn().unwrap();
        let (input, output) = (process.stdin.take().unwrap(), process.stdout.take().unwrap());
        self.processes.push(process);
        Connection { name: name.to_owned(), input, output: BufReader::new(output).lines() }
    }
}

impl Drop for PlainClients {
    fn drop(&mut self) {
        for process in &mut self.processes {
            let _ = process.kill().and_then(|()| process.wait());
        }
    }
}

impl Connection {
    fn call(&mut self, commands: &[String]) -> Vec<Value> {
        self.send(commands);
        self.receive().unwrap_or_else(|| panic!("a connection of {} has closed", self.name))
    }

    fn send(&mut self, commands: &[String]) {
        let commands: Vec<Vec<&str>> = commands.iter().map(|it| it.split(' ').collect()).collect();
        // If the process has exited, `receive` says so.
        let _ = self.input.write_all(format!("{}\n", json!(commands)).as_bytes());
    }

    /// `None` if the connection has closed, which ends the process.
    fn receive(&mut self) -> Option<Vec<Value>> {
        Some(serde_json::from_str(&self.output.next()?.unwrap()).unwrap())
    }

    /// redis-py would replace a connection that was closed while it was idle.
    fn id(&mut self) -> u64 {
        self.call(&["CLIENT ID".to_owned()])[0].as_u64().unwrap()
    }

    fn round(&mut self, number: usize) -> Round {
        sleep(PAUSE);
        let (name, began) = (self.name.clone(), Instant::now());
        let append = |id| format!("RPUSH {name}:list:{} {id}", id % LISTS);
        let mut writes: Vec<_> = appends(number).map(append).collect();
        writes.extend([format!("RPUSH {name}:jobs {number}"), format!("PUBLISH {name} {number}")]);
        let (mut set, mut get) = ("MSET".to_owned(), "MGET".to_owned());
        for key in 0..STRINGS {
            set = format!("{set} {name}:string:{key} {number}/{key}");
            get = format!("{get} {name}:string:{key}");
        }
        let calls = [&writes[..1], &writes[1..], &[set], &[get]];
        let replies = calls.into_iter().flat_map(|commands| self.call(commands)).collect();
        Round { time: began..Instant::now(), replies }
    }
}

impl Round {
    /// An error, and by preference one that is not `UNKNOWN`.
    fn error(&self) -> Option<&str> {
        let errors = self.replies.iter().filter_map(|reply| reply["error"].as_str());
        errors.min_by_key(|error| error.starts_with("UNKNOWN"))
    }
}

fn appends(round: usize) -> Range<usize> {
    round * APPENDS..(round + 1) * APPENDS
}

/// How often each number occurs.
fn counts<'a>(replies: impl Iterator<Item = &'a Value>) -> BTreeMap<usize, usize> {
    let mut counts = BTreeMap::new();
    for number in replies.filter_map(Value::as_str) {
        *counts.entry(number.parse().unwrap()).or_default() += 1;
    }
    counts
}

fn until_end(mut next: impl FnMut() -> Option<Value>) -> Received {
    let mut values = Vec::new();
    let is_closed = loop {
        match next() {
            Some(value) if value != END => values.push(value),
            last => break last.is_none(),
        }
    };
    assert_eq!(values.iter().find(|value| !value.is_string()), None);
    Received { counts: counts(values.iter()), is_closed }
}

fn join<T>(client: JoinHandle<T>) -> T {
    holdfast_testkit::poll(WAIT_MAX, || client.is_finished().then_some(())).expect("a client ends");
    client.join().expect("a client keeps its connection")
}
