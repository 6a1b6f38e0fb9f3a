//! Clients that connect, leave some state behind on the server, and vanish without reading a reply.

use std::collections::VecDeque;
use std::io::Write;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread::{scope, sleep};
use std::time::Duration;

use holdfast_testkit::text;
use holdfast_wire::resp::Value;

use crate::checks::{Check, Verdict, content};
use crate::client::{Client, Connection, command, connect};
use crate::cluster::{Cluster, Pod, Role};
use crate::network::PROBE_PORT;
use crate::random::Random;

pub(crate) const INDEX: &str = "churn";

/// A frozen pod holds one of them up for seconds.
const THREADS: usize = 4;
/// With it, all threads open about 100 connections a second.
const PAUSE: Duration = Duration::from_millis(35);
/// For each thread. So a connection stays for about a second.
const OPEN_MAX: usize = 25;

/// An episode lasts at least five seconds.
const EPISODE_CONNECTIONS_MIN: usize = 100;

/// The requests of one connection. `#` stands for a number that no other has.
const SESSIONS: &[&str] = &[
    "CLIENT SETNAME c#; CLIENT SETINFO LIB-NAME l#; SET churn# x PX 500",
    "HELLO 3; CLIENT TRACKING ON; GET churn#",
    "HELLO 3; CLIENT TRACKING ON BCAST PREFIX churn#",
    "SUBSCRIBE c#; PSUBSCRIBE p#*; SSUBSCRIBE s#",
    "PUBLISH c# x; SPUBLISH s# x",
    "BLPOP churn# 0",
    "SELECT 1; BZPOPMIN churn# 3600",
    "XREAD BLOCK 0 STREAMS churn# $",
    "SET churn# x PX 500; WAIT 5 0",
    "WATCH churn#; MULTI; SET churn# x",
    "MSET a# x b# x; DEL a# b#",
    "HSETEX churn# PX 500 FIELDS 1 f# x",
    "EVAL return(#) 0",
    "EVAL return(redis.error_reply(ARGV[1])) 0 E#",
    "UNKNOWN# x; AUTH nobody# wrong",
    "SCAN 0 MATCH churn#; INFO; CLUSTER SHARDS",
    "HSET text:# body word# tag t# number # vector ####; PEXPIRE text:# 2000",
    "FT.SEARCH churn word#|@tag:{t#}; FT.SEARCH churn w#*",
    "FT.AGGREGATE soak * LOAD 1 @id WITHCURSOR COUNT 1 MAXIDLE 1000",
];

/// Parts of the requests that block, fail on purpose, or need cluster mode.
const UNANSWERED: [&str; 8] =
    ["BLPOP", "BZPOP", "BLOCK", "WAIT", "error_reply", "UNKNOWN", "AUTH", "CLUSTER"];

/// It has eight digits, so that four of them make a vector.
const FIRST_NUMBER: usize = 10_000_000;

const SENTINEL_SESSION: &str = "SENTINEL MASTER mymaster; SUBSCRIBE +switch-master c#";

/// What is sent without a login: a port, and bytes that are no whole request or handshake there.
const FRAGMENTS: [(u16, &str); 5] = [
    (6379, ""),
    (6379, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$16000\r\nx"),
    (6380, "\x16\x03\x01\x02"),
    (PROBE_PORT, "GET /metrics HTTP/1.1\r\nHost: pod\r\n\r\n"),
    (PROBE_PORT, "GET /"),
];

/// Creates an index whose documents, terms and tags keep changing. Then tries each session, because
/// later nobody would notice a refusal. The cluster must be in standalone mode.
pub(crate) fn prepare(cluster: &Cluster<'_>) -> Verdict {
    let schema = "body TEXT tag TAG number NUMERIC SORTABLE \
        vector VECTOR HNSW 6 TYPE UINT8 DIM 32 DISTANCE_METRIC L2";
    let create = command(format!("FT._CREATEIFNX {INDEX} PREFIX 1 text: SCHEMA {schema}"));
    content::call(&mut Client::new(cluster, 0), &[create])?;
    let pod = cluster.refresh().into_iter().find(Pod::has_data).unwrap();
    for (session, number) in SESSIONS.iter().zip(FIRST_NUMBER..) {
        let mut node = Connection::to_clients_port(cluster.platform, &pod.ip, false).unwrap();
        for line in
            session.split("; ").filter(|line| !UNANSWERED.iter().any(|it| line.contains(it)))
        {
            let reply = node.call(&[command(line.replace('#', &number.to_string()))]);
            let is_served = reply.as_ref().is_ok_and(|it| !matches!(it, Value::Error(_)));
            Check::Status
                .require(is_served, || format!("{line} gets {:?}", reply.map(|it| text(&it))))?;
        }
    }
    Ok(())
}

/// Returns the number of connections that were made during `work`.
pub(crate) fn beside(cluster: &Cluster<'_>, work: impl FnOnce() -> Verdict) -> Verdict<usize> {
    let (is_over, made) = (AtomicBool::new(false), AtomicUsize::new(0));
    scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(|| {
                let mut open = VecDeque::new();
                while !is_over.load(Relaxed) {
                    if let Some(connection) = start_session(cluster) {
                        made.fetch_add(1, Relaxed);
                        open.push_front(connection);
                        open.truncate(OPEN_MAX);
                    }
                    sleep(PAUSE);
                }
            });
        }
        let verdict = work();
        is_over.store(true, Relaxed);
        verdict
    })?;
    let made = made.into_inner();
    Check::Status
        .require(made >= EPISODE_CONNECTIONS_MIN, || format!("only {made} clients got in"))?;
    Ok(made)
}

/// Dropping the result resets the connection.
fn start_session(cluster: &Cluster<'_>) -> Option<Box<dyn Send>> {
    static NUMBERS: AtomicUsize = AtomicUsize::new(FIRST_NUMBER + SESSIONS.len());
    let number = NUMBERS.fetch_add(1, Relaxed);
    let (random, platform) = (&mut Random::new(number as u64), cluster.platform);
    let mut pods = cluster.pods();
    // As a Service does. A message on a node that a gateway does not know yet closes subscribers.
    pods.retain(|pod| pod.is_ready && (pod.has_data() || pod.role == Role::Gateway));
    let pod: &Pod = pods.get(random.below(pods.len().max(1)))?;
    if random.percent(15) {
        let (port, bytes) = random.pick(&FRAGMENTS);
        let mut socket = connect(platform, &pod.ip, port, PAUSE)?;
        socket.write_all(bytes.as_bytes()).ok()?;
        return Some(Box::new(socket));
    }
    let (mut connection, session) = if pod.has_data() && random.percent(5) {
        (Connection::to_sentinel(platform, &pod.ip, true)?, SENTINEL_SESSION)
    } else {
        (Connection::to_clients_port(platform, &pod.ip, random.percent(20))?, random.pick(SESSIONS))
    };
    let session = session.replace('#', &number.to_string());
    connection.send(&session.split("; ").map(command).collect::<Vec<_>>()).ok()?;
    Some(Box::new(connection))
}
