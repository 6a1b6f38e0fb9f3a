//! A subscriber and a reader that lag behind a gateway for a whole episode.
//!
//! Each gets every message or reply once and in order, or its connection closes. A planned change
//! closes neither.

use std::io::ErrorKind::{Interrupted, TimedOut, WouldBlock};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::sleep;
use std::time::Duration;

use holdfast_wire::resp::Value;

use super::{Check, Verdict, eventually};
use crate::client::{Connection, command};
use crate::cluster::{Cluster, Pod, Role};
use crate::plan::Episode;
use crate::workload::leaves;

/// So many values of this size exceed the sockets and the gateway, and some stay on a node.
const BACKLOG: usize = 170;
const VALUE_BYTES: usize = 32_000;

pub(crate) struct SlowClients {
    gateway: Pod,
    is_planned: bool,
    publisher: Option<Connection>,
    subscriber: Reader,
    reader: Reader,
}

/// Awaits values that begin with increasing numbers.
struct Reader {
    /// `None` once it is closed.
    connection: Option<Connection>,
    /// For each number, whether it must come.
    expected: Vec<bool>,
    next: usize,
}

impl SlowClients {
    /// Builds up both backlogs. `None` without a gateway.
    pub(crate) fn start(cluster: &Cluster<'_>, episode: &Episode) -> Verdict<Option<Self>> {
        let serves = |pod: &Pod| pod.role == Role::Gateway && !pod.is_terminating;
        let connect = |gateway| {
            Self::connect(cluster, gateway, episode.is_invisible())
                .ok_or_else(|| Check::Writes.violation("the slow clients cannot subscribe"))
        };
        let found = || cluster.refresh().into_iter().find(serves).map(connect).transpose();
        let Some(mut clients) = eventually(found)? else { return Ok(None) };
        (0..BACKLOG).try_for_each(|_| clients.publish(VALUE_BYTES))?;
        Ok(Some(clients))
    }

    fn connect(cluster: &Cluster<'_>, gateway: Pod, is_planned: bool) -> Option<Self> {
        let open = || Connection::as_application(cluster.platform, &gateway);
        let (mut subscriber, mut reader, publisher) = (open()?, open()?, Some(open()?));
        for line in ["SUBSCRIBE slow", "SSUBSCRIBE slow"] {
            subscriber.call(&[command(line)]).ok().filter(|it| !matches!(it, Value::Error(_)))?;
        }
        let script = format!("return(ARGV[1]..string.rep('x',{VALUE_BYTES}))");
        let requests = (0..BACKLOG).map(|n| command(format!("EVAL_RO {script} 1 slow {n}")));
        reader.send(&requests.collect::<Vec<_>>()).ok()?;
        let [subscriber, reader] = [(subscriber, 0), (reader, BACKLOG)].map(|(it, count)| Reader {
            connection: Some(it),
            expected: vec![true; count],
            next: 0,
        });
        Some(Self { gateway, is_planned, publisher, subscriber, reader })
    }

    /// Reads slowly until the episode is over, and then the rest. Returns how many are still open.
    pub(crate) fn run(mut self, cluster: &Cluster<'_>, is_over: &AtomicBool) -> Verdict<usize> {
        for round in (1..usize::MAX).take_while(|_| !is_over.load(Relaxed)) {
            self.publish(0)?;
            sleep(Duration::from_millis(300));
            // These few are in the socket, whatever fails.
            if round % 10 == 0 && round < BACKLOG {
                self.subscriber.read(self.is_planned)?;
                self.reader.read(self.is_planned)?;
            }
        }
        let mut open = 0;
        for (name, mut client) in [("subscriber", self.subscriber), ("reader", self.reader)] {
            while client.read(self.is_planned)? {}
            let is_same = |pod: &Pod| pod.pid == self.gateway.pid && !pod.is_terminating;
            let runs = self.gateway.pid.is_some() && cluster.refresh().iter().any(is_same);
            let is_right = client.connection.is_some() || !(self.is_planned && runs);
            Check::Writes
                .require(is_right, || format!("a planned change closed the slow {name}"))?;
            open += usize::from(client.connection.is_some());
        }
        Ok(open)
    }

    fn publish(&mut self, bytes: usize) -> Verdict {
        let Some(publisher) = &mut self.publisher else { return Ok(()) };
        // While the first shard is down, PUBLISH uses another, and they have no common order.
        let verb = if self.is_planned { "PUBLISH" } else { "SPUBLISH" };
        let line = format!("{verb} slow {}{}", self.subscriber.expected.len(), "x".repeat(bytes));
        let reply = publisher.call(&[command(line)]);
        self.subscriber.expected.push(matches!(reply, Ok(Value::Integer(_))));
        self.publisher.take_if(|_| reply.is_err());
        let is_right = !(self.is_planned && matches!(reply, Ok(Value::Error(_))));
        Check::Writes.require(is_right, || format!("PUBLISH in a planned change: {reply:?}"))
    }
}

impl Reader {
    /// Returns false if nothing more must come.
    fn read(&mut self, is_planned: bool) -> Verdict<bool> {
        let due = (self.next..self.expected.len()).find(|number| self.expected[*number]);
        let (Some(due), Some(connection)) = (due, &mut self.connection) else { return Ok(false) };
        let text = match connection.receive() {
            Ok(Value::Error(_)) if !is_planned => due.to_string(),
            Ok(value) => leaves(&value).pop().unwrap_or_default(),
            Err(error) if matches!(error.kind(), TimedOut | WouldBlock) => "nothing".to_owned(),
            Err(error) if error.kind() == Interrupted => return Ok(true),
            Err(_) => {
                self.connection = None;
                return Ok(false);
            }
        };
        let text = text.trim_end_matches('x');
        let number = text.parse().ok().filter(|number| (self.next..=due).contains(number));
        let wrong =
            || Check::Writes.violation(format!("a slow client got {text} instead of {due}"));
        self.next = number.ok_or_else(wrong)? + 1;
        Ok(true)
    }
}
