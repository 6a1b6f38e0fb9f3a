//! Compares what the nodes have run with what the gateway's clients asked for and were answered.

use holdfast_wire::resp::value::Value;

use super::Verdict;
use super::workload::{GROUPS, Key, is_write};

/// A client's request. A transaction is one. A later request has a higher index.
#[derive(Debug, Default)]
pub(super) struct Request {
    pub(super) client: usize,
    pub(super) name: &'static str,
    pub(super) keys: Vec<Key>,
    /// The timeout of BLPOP, or the database of SELECT.
    pub(super) number: u64,
    pub(super) db: u8,
    pub(super) sent_ms: u64,
    /// The WATCH before this transaction, if that has succeeded.
    pub(super) watch: Option<usize>,
    /// The last run for each key.
    pub(super) runs: Vec<Option<Run>>,
    /// The client knows that it has had no effect, so it must never have one.
    pub(super) is_void: bool,
    pub(super) got_unknown: bool,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Run {
    stream: u64,
    /// A later write of the same client to the same slot had run.
    is_overtaken: bool,
}

/// A PUBLISH that has run.
pub(super) struct Message {
    pub(super) key: Key,
    pub(super) node: usize,
    /// That node's latest gain of slots.
    pub(super) epoch: u64,
    /// False if another shard took it, while the first was down.
    pub(super) is_ordered: bool,
}

/// What is known of a client.
#[derive(Default)]
struct Progress {
    /// The last request that has run in each group, and the last write.
    latest: [(usize, usize); GROUPS],
    has_ended: bool,
}

#[derive(Default)]
pub(super) struct Ledger {
    pub(super) requests: Vec<Request>,
    clients: Vec<Progress>,
    pub(super) messages: Vec<Message>,
    /// The addresses of the clients that were closed for their memory.
    pub(super) evicted: Vec<String>,
    /// A link was cut off outside durable mode. The gateway then continues blocked pops.
    pub(super) may_lose_pops: bool,
    /// No request has waited for the request timeout before this time.
    pub(super) refusals_from_ms: u64,
}

impl Ledger {
    pub(super) fn add_client(&mut self) -> usize {
        self.clients.push(Progress::default());
        self.clients.len() - 1
    }

    /// The gateway has learnt that the client will send nothing more.
    pub(super) fn on_end(&mut self, client: usize) {
        self.clients[client].has_ended = true;
    }

    pub(super) fn has_ended(&self, client: usize) -> bool {
        self.clients[client].has_ended
    }

    /// A node has run a request for one of its keys.
    pub(super) fn on_run(&mut self, key: Key, stream: u64, db: u8, is_imported: bool) -> Verdict {
        let (id, request) = (key.request, &mut self.requests[key.request]);
        let (name, writes) = (request.name, is_write(request.name));
        let (latest, latest_write) = &mut self.clients[request.client].latest[key.group];
        let run = Run { stream, is_overtaken: *latest_write > id };
        let has_run = request.runs[key.position].replace(run).is_some();
        if name == "blpop" && self.may_lose_pops {
            return Ok(());
        } else if writes && has_run {
            return Err(format!("G2: {name} {key} has run twice"));
        } else if writes && request.is_void {
            return Err(format!("G2: {name} {key} has run after the client heard that it had not"));
        } else if request.db != db {
            return Err(format!("G1: {name} {key} has run in the database {db}"));
        } else if name == "publish" || is_imported && request.got_unknown {
            return Ok(());
        } else if writes && *latest > id {
            return Err(format!("G1: {name} {key} has run after the later request {latest}"));
        }
        *latest = id.max(*latest);
        *latest_write = if writes { id } else { *latest_write };
        Ok(())
    }

    /// The client has heard that a request has had no effect.
    pub(super) fn on_void(&mut self, id: usize) -> Verdict {
        let request = &mut self.requests[id];
        request.is_void = true;
        let is_excused = !is_write(request.name) || request.name == "blpop" && self.may_lose_pops;
        if !is_excused && request.runs.iter().any(Option::is_some) {
            return Err(format!(
                "G2: {} {id} has run, but the client heard otherwise",
                request.name
            ));
        }
        Ok(())
    }

    /// The client has got a reply that says that the request has run.
    pub(super) fn on_success(&self, id: usize, reply: &Value) -> Verdict {
        let request = &self.requests[id];
        let name = request.name;
        if *reply != expected_reply(name, &request.keys) {
            return Err(format!("G1: {name} {id} got the reply {:.200}", format!("{reply:?}")));
        }
        let watched = request.watch.and_then(|watch| self.requests[watch].runs[0]);
        for run in &request.runs {
            let run = run.ok_or(format!("G2: {name} {id} was acknowledged, but has not run"))?;
            if watched.is_some_and(|watched| watched.stream != run.stream) {
                return Err(format!("G1: the transaction {id} has run without its WATCH"));
            } else if run.is_overtaken && !is_write(name) {
                return Err(format!("G1: {name} {id} has seen a later write of its client"));
            }
        }
        Ok(())
    }
}

/// The reply of a server that has all the keys. Where it can, it names the request.
pub(super) fn expected_reply(name: &str, keys: &[Key]) -> Value {
    let number = |key: &Key| Value::Integer((key.request * 10 + key.position) as i64);
    let value = |key: &Key| Value::Bulk(key.value());
    match (name, keys) {
        ("incr" | "rpush" | "publish", [key]) => number(key),
        ("get", [key]) => value(key),
        ("blpop", [key]) => Value::Array(vec![Value::Bulk(key.to_string().into()), value(key)]),
        ("mget", _) => Value::Array(keys.iter().map(value).collect()),
        ("exec", _) => Value::Array(keys.iter().map(number).collect()),
        ("del", _) => Value::Integer(keys.len() as i64),
        ("dbsize", _) => Value::Integer((0..GROUPS).map(size_of_group).sum()),
        ("subscribe", _) => {
            let text = |text: &str| Value::Bulk(text.into());
            Value::Array(vec![text("subscribe"), text("news"), Value::Integer(1)])
        }
        _ => Value::Simple("OK".into()),
    }
}

/// What a group adds to DBSIZE. A sum shows how often each was counted.
pub(super) fn size_of_group(group: usize) -> i64 {
    10i64.pow(group as u32)
}
