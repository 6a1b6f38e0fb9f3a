//! The clients, and the history of what they saw. A new data type or command family gets a kind.
//!
//! A workload has one writer, which numbers its writes and never repeats one. Each write appends
//! its number to a log, atomically with its other effects. So the log says which writes a server
//! has, and what the workload's other keys must hold.

use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{Scope, sleep};
use std::time::Duration;

use holdfast_testkit::text;
use holdfast_wire::resp::Value;

use crate::access::Access;
use crate::checks::search;
use crate::client::{Client, Command, Failure, command};
use crate::cluster::{Cluster, Pod};
use crate::now_ms;

/// The errors that a client must expect. Each guarantees that the request did not run.
const REFUSALS: &str = "MOVED ASK TRYAGAIN CLUSTERDOWN LOADING NOREPLICAS MISCONF READONLY \
                        UNBLOCKED MASTERDOWN EXECABORT SEARCH_TIMEOUT";

/// The longest pause between two requests of most clients.
const PAUSE_MS: usize = 200;

/// The large hash has this many fields, of which each write replaces one.
pub(crate) const LARGE_FIELDS: usize = 256;
const LARGE_FIELD_BYTES: usize = 32 << 10;

/// Now and then it rewrites a value so often that the node compacts its effects.
const SCRIPT: &str = "\
    redis.call('RPUSH', KEYS[1], ARGV[1]) \
    if ARGV[1] % 300 == 99 then \
      for i = 1, 80 do redis.call('SET', KEYS[3], string.rep('x', 32768) .. i) end \
    end \
    return redis.call('INCRBY', KEYS[2], ARGV[1])";

/// The keys of [`Kind::Types`], as the arguments of a script.
pub(crate) const TYPES_KEYS: &str =
    "11 @log @json @bloom @cuckoo @cms @topk @tdigest @series @compacted @array @vectors";

/// The filters grow by layers, and the Top-K is so narrow that its counters decay by chance.
const TYPES_SCRIPT: &str = "\
    local id, log, json, bloom, cuckoo, cms, topk, tdigest, series, compacted, array, vectors = \
      ARGV[1], unpack(KEYS) \
    if redis.call('RPUSH', log, id) == 1 then \
      redis.call('JSON.SET', json, '$', '{\"ids\":[]}') \
      redis.call('BF.RESERVE', bloom, 0.001, 20) \
      redis.call('CF.RESERVE', cuckoo, 64, 'EXPANSION', 2) \
      redis.call('CMS.INITBYDIM', cms, 20000, 2) \
      redis.call('TOPK.RESERVE', topk, 3, 4, 2, 0.9) \
      redis.call('TDIGEST.CREATE', tdigest, 'COMPRESSION', 10) \
      redis.call('TS.CREATE', series, 'CHUNK_SIZE', 128, 'LABELS', 'test', 'soak') \
      redis.call('TS.CREATE', compacted) \
      redis.call('TS.CREATERULE', series, compacted, 'AGGREGATION', 'sum', 1) \
    end \
    redis.call('JSON.ARRAPPEND', json, '$.ids', id) \
    redis.call('BF.ADD', bloom, id) \
    redis.call('CF.ADD', cuckoo, id) \
    redis.call('CMS.INCRBY', cms, 'all', 1, id, 1) \
    redis.call('TOPK.ADD', topk, id % 11) \
    redis.call('TDIGEST.ADD', tdigest, id) \
    redis.call('TS.ADD', series, id + 1, id) \
    redis.call('VADD', vectors, 'VALUES', 3, id % 17, id % 29, 9, id, 'EF', 9, 'SETATTR', id) \
    return redis.call('ARINSERT', array, id)";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// With readers of the last element.
    Append,
    /// With subscribers to a message in each transaction.
    Transaction,
    Script,
    Function,
    /// Jobs for workers that use BLPOP.
    PopQueue,
    /// Jobs for workers that use BLMOVE.
    MoveQueue,
    StreamGroup,
    /// With readers that do not take their replies.
    LargeHash,
    /// Keys and fields, of which the odd ones expire at once.
    Expiring,
    /// A key of each type of `holdfast-types`, and a compaction rule.
    Types,
    /// The documents of an index, with readers that search them.
    Search,
}

impl Kind {
    /// Those that a seed chooses from. It always has [`Kind::Types`] and [`Kind::Search`].
    pub(crate) const OPTIONAL: [Self; 9] = [
        Self::Append,
        Self::Transaction,
        Self::Script,
        Self::Function,
        Self::PopQueue,
        Self::MoveQueue,
        Self::StreamGroup,
        Self::LargeHash,
        Self::Expiring,
    ];
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    Acknowledged,
    Refused,
    Unknown,
    /// Acknowledged, and later found to be lost where that is allowed.
    Lost,
}

pub(crate) struct Write {
    pub(crate) time_ms: Range<i64>,
    pub(crate) outcome: Outcome,
}

/// A read, a message or a job that showed a write.
pub(crate) struct Read {
    pub(crate) time_ms: Range<i64>,
    pub(crate) id: usize,
}

#[derive(Default)]
pub(crate) struct History {
    /// A write's ID is its index.
    pub(crate) writes: Vec<Write>,
    pub(crate) reads: Vec<Read>,
    /// Since the last check. Each may have taken a job.
    pub(crate) reads_without_reply: usize,
    pub(crate) unexpected_errors: Vec<String>,
    /// Search results that no loss excuses.
    pub(crate) wrong_results: Vec<String>,
    /// The gateways that have closed a connection since the last check, and when.
    pub(crate) closes: Vec<(Pod, i64)>,
}

pub(crate) struct Workload {
    pub(crate) kind: Kind,
    pub(crate) access: Access,
    /// The hash tag of its keys.
    pub(crate) tag: String,
    pub(crate) history: Mutex<History>,
    /// The longest pause between two writes.
    pause_ms: usize,
}

/// The command that defines the function of [`Kind::Function`].
pub(crate) fn load_function() -> Command {
    let code = format!(
        "#!lua name=soak\nredis.register_function('append', function(KEYS, ARGV) {SCRIPT} end)"
    );
    [command("FUNCTION LOAD REPLACE"), vec![code]].concat()
}

impl Workload {
    pub(crate) fn new(kind: Kind, access: Access, seed: u64, is_fast: bool) -> Self {
        let pause_ms = match kind {
            _ if !is_fast => PAUSE_MS,
            Kind::LargeHash => 40,
            _ => 12,
        };
        let route = match access {
            Access { uses_gateway: true, .. } => "Gateway",
            Access { database: 1.., .. } => "Database",
            _ => "",
        };
        let tag = format!("{{{route}{kind:?}{seed}}}");
        Self { kind, access, tag, history: Mutex::default(), pause_ms }
    }

    /// A client of the nodes, in the workload's database.
    pub(crate) fn client<'a>(&self, cluster: &'a Cluster<'a>) -> Client<'a> {
        Client::with(cluster, 0, Access { uses_gateway: false, ..self.access })
    }

    /// A command in which `@` stands for the hash tag.
    pub(crate) fn command(&self, line: &str) -> Command {
        command(line.replace('@', &self.tag))
    }

    /// Starts the writer and two readers.
    pub(crate) fn start<'s>(
        &'s self,
        scope: &'s Scope<'s, '_>,
        cluster: &'s Cluster<'s>,
        is_over: &'s AtomicBool,
    ) {
        let has_readers =
            !matches!(self.kind, Kind::Script | Kind::Function | Kind::Expiring | Kind::Types);
        for number in 0..if has_readers { 3 } else { 1 } {
            scope.spawn(move || {
                let client = &mut Client::with(cluster, self.kind as u64 * 3 + number, self.access);
                while !is_over.load(Relaxed) {
                    let mut pause_ms = PAUSE_MS;
                    if number > 0 {
                        self.read(client, is_over);
                    } else if self.write(client) == Outcome::Acknowledged {
                        pause_ms = self.pause_ms;
                    }
                    // New connections reach other relays, and reveal what a connection leaks.
                    if client.random.percent(2) && client.gateway.is_none() {
                        client.connection = None;
                    }
                    sleep(Duration::from_millis(client.random.below(pause_ms) as u64));
                }
            });
        }
    }

    pub(crate) fn write(&self, client: &mut Client<'_>) -> Outcome {
        let (id, sent_ms) = (self.history.lock().unwrap().writes.len(), now_ms());
        let outcome = match self.call(client, &self.commands(id)) {
            Ok(_) => Outcome::Acknowledged,
            Err(Failure::NotSent | Failure::Refused(_)) => Outcome::Refused,
            Err(Failure::NoReply) => Outcome::Unknown,
        };
        self.history.lock().unwrap().writes.push(Write { time_ms: sent_ms..now_ms(), outcome });
        outcome
    }

    fn commands(&self, id: usize) -> Vec<Command> {
        let one = |line: &str| self.command(&line.replace('#', &id.to_string()));
        let (log, keys) = (one("RPUSH @log #"), one("3 @log @sum @scratch #"));
        match self.kind {
            Kind::Append | Kind::PopQueue | Kind::MoveQueue => vec![log],
            Kind::Transaction => vec![log, one("SPUBLISH @channel #"), one("INCRBY @sum #")],
            Kind::Script => vec![[vec!["EVAL".into(), SCRIPT.into()], keys].concat()],
            Kind::Function => vec![[one("FCALL append"), keys].concat()],
            Kind::Types => {
                vec![[vec!["EVAL".into(), TYPES_SCRIPT.into()], one(TYPES_KEYS), one("#")].concat()]
            }
            Kind::Search => {
                let rest = one(&format!("1 @log # @ {}", search::DOCUMENTS));
                vec![[vec!["EVAL".into(), search::WRITE.into()], rest].concat()]
            }
            Kind::StreamGroup => vec![one("XADD @log * id #")],
            Kind::LargeHash => {
                let value = format!("{id:08}").repeat(LARGE_FIELD_BYTES / 8);
                let pair = vec![(id % LARGE_FIELDS).to_string(), value];
                vec![log, [one("HSET @hash"), pair].concat()]
            }
            Kind::Expiring => {
                let ttl_ms = if id % 2 == 1 { 200 } else { 86_400_000 };
                let expire = one(&format!("HPEXPIRE @hash {ttl_ms} FIELDS 1 #"));
                vec![log, one(&format!("SET @# 1 PX {ttl_ms}")), one("HSET @hash # 1"), expire]
            }
        }
    }

    fn read(&self, client: &mut Client<'_>, is_over: &AtomicBool) -> Option<()> {
        let line = match self.kind {
            Kind::Append => "LINDEX @log -1",
            Kind::Transaction => "SSUBSCRIBE @channel",
            Kind::PopQueue => "BLPOP @log 0.5",
            Kind::MoveQueue => "BLMOVE @log @done LEFT RIGHT 0.5",
            Kind::StreamGroup => "XREADGROUP GROUP workers one COUNT 1 BLOCK 500 STREAMS @log >",
            Kind::Search => return self.search(client),
            _ => "HLEN @hash",
        };
        let sent_ms = now_ms();
        let reply = self.call(client, &[self.command(line)]);
        if matches!(reply, Err(Failure::NoReply)) {
            self.history.lock().unwrap().reads_without_reply += 1;
        }
        let reply = leaves(&reply.ok()?);
        let record = |reply: &[String]| {
            let read = Read { time_ms: sent_ms..now_ms(), id: reply.last()?.parse().ok()? };
            self.history.lock().unwrap().reads.push(read);
            Some(())
        };
        match self.kind {
            Kind::Transaction => {
                let mut connection = client.connection.take()?;
                while !is_over.load(Relaxed) {
                    let message = leaves(&connection.receive().ok()?);
                    record(&Some(message).filter(|it| it[0] == "smessage")?);
                }
            }
            Kind::LargeHash => {
                let requests = vec![self.command("HRANDFIELD @hash 8 WITHVALUES"); 32];
                let mut connection = client.connection.take()?;
                connection.send(&requests[client.random.below(32)..]).ok()?;
                holdfast_testkit::poll(Duration::from_secs(5), || {
                    is_over.load(Relaxed).then_some(())
                });
            }
            Kind::StreamGroup => {
                record(&reply)?;
                let done = self.command(&format!("XACK @log workers {}", reply[1]));
                self.call(client, &[done]).ok()?;
            }
            _ => record(&reply)?,
        }
        Some(())
    }

    fn search(&self, client: &mut Client<'_>) -> Option<()> {
        let (query, sent_ms) = (search::query(self, client.random.percent(50)), now_ms());
        let reply = self.call(client, &[query]).ok()?;
        let (history, at) = (&mut *self.history.lock().unwrap(), crate::time(sent_ms));
        match search::parse(&reply).map(|ids| ids.last().copied()) {
            Ok(Some(id)) => history.reads.push(Read { time_ms: sent_ms..now_ms(), id }),
            Ok(None) => history.unexpected_errors.push(format!("no documents at {at}")),
            Err(why) => history.wrong_results.push(format!("at {at}, {why}")),
        }
        Some(())
    }

    fn call(&self, client: &mut Client<'_>, commands: &[Command]) -> Result<Value, Failure> {
        let reply = client.call(commands);
        self.history.lock().unwrap().closes.extend(client.closed_by.take().zip(Some(now_ms())));
        if let Err(Failure::Refused(error)) = &reply
            && !REFUSALS.split(' ').any(|code| error.starts_with(code))
        {
            let error = format!("{error} at {}", crate::time(now_ms()));
            self.history.lock().unwrap().unexpected_errors.push(error);
        }
        reply
    }
}

/// The strings and numbers of a reply, without its nesting.
pub(crate) fn leaves(reply: &Value) -> Vec<String> {
    match reply {
        Value::Array(all) => all.iter().flat_map(leaves).collect(),
        Value::Null => Vec::new(),
        other => vec![text(other)],
    }
}
