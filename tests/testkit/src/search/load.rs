//! A writer and a reader for real servers. Replies are checked afterwards, when the history has
//! every write that overlapped them.

use std::io;
use std::ops::Range;
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, UNIX_EPOCH};

use holdfast_types::random::Random;
use holdfast_wire::resp::Value;

use super::{History, Query, SCHEMA, key};
use crate::{Connection, eventually, text};

const TTL_MS: u64 = 400;

/// The codes with which a request may fail during a fault. `!` is a broken connection.
const FAILURES: [&str; 7] =
    ["!", "-CLUSTERDOWN", "-SEARCH_TIMEOUT", "-LOADING", "-MASTERDOWN", "-NOREPLICAS", "-UNKNOWN"];

/// Changes a hash in place, and returns whether it existed.
const WRITE: &str = "\
    local key, exists = KEYS[1], redis.call('TYPE', KEYS[1]).ok == 'hash' \
    if not exists then redis.call('DEL', key) end \
    redis.call('HSET', key, unpack(ARGV, 3)) \
    redis.call('PERSIST', key) \
    if ARGV[2] ~= '0' then redis.call('HPEXPIREAT', key, ARGV[2], 'FIELDS', 1, 'tags') end \
    if ARGV[1] ~= '0' then redis.call('PEXPIREAT', key, ARGV[1]) end \
    return exists and 1 or 0";

/// Sends a request to the owner of its key.
type Call<'a> = dyn FnMut(&[Vec<u8>]) -> io::Result<Value> + Send + 'a;

/// A client of one port, which connects again after an error.
pub fn client(port: u16) -> impl FnMut(&[Vec<u8>]) -> io::Result<Value> + Send {
    let mut kept = None;
    move |args| {
        let mut connection = kept.take().map_or_else(|| Connection::open(port), Ok)?;
        connection.request(args).inspect(|_| kept = Some(connection))
    }
}

/// The index `docs`, and what clients have done with it.
pub struct Load {
    /// The server may evict keys.
    evicts: bool,
    keys: usize,
    /// The history, and the writer's choices.
    writes: Mutex<(History, Random)>,
    queries: Mutex<Random>,
    unchecked: Mutex<Vec<(Query, Range<i64>, Value)>>,
}

impl Load {
    /// For a server that has the index, and none of the keys. `HOLDFAST_SEED` selects other
    /// documents and queries.
    pub fn new(keys: usize, evicts: bool) -> Self {
        let seed = std::env::var("HOLDFAST_SEED").map_or(1, |seed| seed.parse().unwrap());
        let writes = Mutex::new((History::new(keys), Random::new(seed)));
        let (queries, unchecked) = (Mutex::new(Random::new(!seed)), Mutex::default());
        Self { evicts, keys, writes, queries, unchecked }
    }

    /// Writes the keys, and creates the index at `port` when half of them exist.
    pub fn create(port: u16, keys: usize, call: &mut Call<'_>) -> Self {
        let load = Self::new(keys, false);
        for key in 0..keys {
            if key == keys / 2 {
                let create = format!("FT.CREATE docs {SCHEMA}");
                assert_eq!(Connection::open(port).unwrap().text(&create), "OK");
            }
            load.write_key(Some(key), call).unwrap();
        }
        load
    }

    /// Changes this many random keys.
    pub fn write(&self, count: usize, call: &mut Call<'_>) {
        (0..count).for_each(|_| self.write_key(None, call).unwrap());
    }

    /// Checks some queries at a port, all of which must succeed.
    #[track_caller]
    pub fn compare(&self, port: u16) {
        let mut call = client(port);
        (0..25).for_each(|_| self.query(&mut call).unwrap());
        self.check();
    }

    /// Runs `action` while one client writes and one for each port queries. Returns the failures,
    /// each of which is of a kind that a client must expect.
    pub fn during(
        &self,
        writer: &mut Call<'_>,
        ports: &[u16],
        action: impl FnOnce(),
    ) -> Vec<String> {
        let failures = Mutex::new(Vec::new());
        let is_running = |stop: &Receiver<()>, pause_ms| {
            stop.recv_timeout(Duration::from_millis(pause_ms)) == Err(RecvTimeoutError::Timeout)
        };
        let await_replies = || {
            let count = || self.unchecked.lock().unwrap().len();
            let enough = count() + 20;
            eventually("queries are answered", || count() >= enough);
        };
        std::thread::scope(|scope| {
            // The clients end when these are dropped, also by a panic.
            let ((stop, stopped), failures) = (channel(), &failures);
            let mut stops = vec![stop];
            scope.spawn(move || {
                while is_running(&stopped, 1) {
                    let failure = self.write_key(None, writer).err();
                    failures.lock().unwrap().extend(failure);
                }
            });
            for port in ports {
                let ((stop, stopped), mut call) = (channel(), client(*port));
                stops.push(stop);
                scope.spawn(move || {
                    while is_running(&stopped, 5 * ports.len() as u64) {
                        let failure = self.query(&mut call).err();
                        failures.lock().unwrap().extend(failure);
                    }
                });
            }
            await_replies();
            action();
            await_replies();
        });
        let failures = failures.into_inner().unwrap();
        for failure in &failures {
            assert!(FAILURES.iter().any(|code| failure.starts_with(code)), "{failure}");
        }
        if !self.evicts {
            self.check();
        }
        failures
    }

    /// Reads every key, which must agree with the history. That shows which keys were evicted, so
    /// that the queries so far can be checked.
    #[track_caller]
    pub fn scan(&self, call: &mut Call<'_>) {
        for number in 0..self.keys {
            let sent_us = now_us();
            let rank = call(&["HGET", &key(number), "rank"].map(Vec::from)).unwrap();
            let (rank, time_us) = (text(&rank).parse::<u64>().ok(), sent_us..now_us());
            let history = &mut self.writes.lock().unwrap().0;
            let states = history.states(number, &time_us);
            let is_known = states.iter().any(|it| it.map(|it| it.rank) == rank);
            assert!(is_known, "doc:{number} has the rank {rank:?}, and not one of {states:?}");
            match rank {
                Some(_) => history.keys[number].last_mut().unwrap().may_be_evicted = false,
                None => history.record(number, None, time_us),
            }
        }
        self.check();
    }

    #[track_caller]
    fn check(&self) {
        let history = &self.writes.lock().unwrap().0;
        for (query, time_us, reply) in self.unchecked.lock().unwrap().drain(..) {
            if let Err(why) = history.check(&query, &time_us, &reply) {
                panic!("{why}");
            }
        }
    }

    fn query(&self, call: &mut Call<'_>) -> Result<(), String> {
        let (query, sent_us) = (Query::random(&mut self.queries.lock().unwrap()), now_us());
        let reply = succeeded(call(&query.args()))?;
        let time_us = sent_us..now_us();
        self.unchecked.lock().unwrap().push((query, time_us, reply));
        Ok(())
    }

    fn write_key(&self, number: Option<usize>, call: &mut Call<'_>) -> Result<(), String> {
        let (history, random) = &mut *self.writes.lock().unwrap();
        let number = number.unwrap_or_else(|| random.below(self.keys as u64) as usize);
        let (key, sent_us) = (key(number), now_us());
        let document = history.choose(random, number, (sent_us / 1000, TTL_MS));
        let args: Vec<Vec<u8>> = match document {
            None if random.below(2) == 0 => ["DEL", &key].map(Vec::from).into(),
            None => ["SET", &key, "no hash"].map(Vec::from).into(),
            Some(it) => {
                let [of_key, of_tags] =
                    [it.expiry_ms, it.tags_expiry_ms].map(|it| it.unwrap_or(0).to_string());
                let head = ["EVAL", WRITE, "1", &key, &of_key, &of_tags].map(Vec::from);
                let fields = it.fields().into_iter().flat_map(|(name, it)| [name.into(), it]);
                head.into_iter().chain(fields).collect()
            }
        };
        let reply = succeeded(call(&args));
        if reply == Ok(Value::Integer(1)) {
            history.keys[number].last_mut().unwrap().may_be_evicted = false;
        }
        history.record(number, document, sent_us..if reply.is_ok() { now_us() } else { i64::MAX });
        history.keys[number].last_mut().unwrap().may_be_evicted = self.evicts;
        reply.map(drop)
    }
}

fn succeeded(reply: io::Result<Value>) -> Result<Value, String> {
    match reply {
        Ok(error @ Value::Error(_)) => Err(text(&error)),
        other => other.map_err(|error| format!("!{error}")),
    }
}

fn now_us() -> i64 {
    UNIX_EPOCH.elapsed().unwrap().as_micros() as i64
}
