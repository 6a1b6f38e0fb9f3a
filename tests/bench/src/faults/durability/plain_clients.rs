//! Clients of a gateway. They know nothing of the cluster, and never send a request twice.
//!
//! Each works on a list and on a counter in the same slot, with pipelines of random length.

use std::net::SocketAddrV4;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use holdfast_wire::resp::Value;
use holdfast_wire::resp::request::encode_into;
use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;

use super::clients::Clients;
use super::history::{List, Operation, Outcome};
use crate::client::{connect, text};
use crate::episodes::beside;

/// Longer than the gateways' request timeouts.
const TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Request {
    Append,
    Last,
    Increment,
    Count,
}

/// The key of the counter that belongs to a list.
pub fn counter_of(list: &str) -> String {
    format!("{{{list}}}:counter")
}

impl Clients {
    /// Runs one client until the episode is over. Returns its operations on the list and on the
    /// counter, or a reply that a gateway must not give.
    pub fn run_plain(
        &self,
        client: usize,
        server: SocketAddrV4,
        pipeline_max: u32,
        key: &str,
    ) -> Result<[Vec<Operation>; 2], String> {
        use Request::{Append, Count, Increment, Last};
        let mut random = Pcg64Mcg::seed_from_u64(self.seed << 16 | client as u64);
        let (counter, mut operations) = (counter_of(key), [Vec::new(), Vec::new()]);
        let (mut connection, mut connections) = (None, 0);
        for number in (0..u64::MAX).take_while(|_| !self.is_over.load(Relaxed)) {
            let pause_us = random.next_u64() % (2000 * self.pace_ms + 1);
            std::thread::sleep(Duration::from_micros(pause_us));
            connection = connection.or_else(|| connect(beside(*server.ip()), server, TIMEOUT).ok());
            let Some(open) = &mut connection else { continue };
            let (mut bytes, mut requests) = (Vec::new(), Vec::new());
            for position in 0..=random.next_u32() % pipeline_max {
                let request = [Append, Last, Increment, Count][random.next_u32() as usize % 4];
                let value = format!("{client}.{number}.{position}");
                match request {
                    Append => encode_into(&mut bytes, &["RPUSH", key, &value]),
                    Last => encode_into(&mut bytes, &["LINDEX", key, "-1"]),
                    Increment => encode_into(&mut bytes, &["INCR", &counter]),
                    Count => encode_into(&mut bytes, &["GET", &counter]),
                }
                requests.push((request, value));
            }
            let call = self.began.elapsed();
            let mut is_open = open.write(&bytes).is_ok();
            for (request, value) in requests {
                let reply = is_open.then(|| open.receive().ok()).flatten();
                is_open = reply.is_some();
                let (time, connection) = (call..self.began.elapsed(), Some(connections));
                let operation = |outcome| Operation { client, connection, server, time, outcome };
                operations[usize::from(matches!(request, Increment | Count))]
                    .extend(classify(request, value, reply)?.map(operation));
            }
            if !is_open {
                (connection, connections) = (None, connections + 1);
            }
        }
        Ok(operations)
    }
}

/// `None` for a request that has not run, and for a failed read.
fn classify(
    request: Request,
    value: String,
    reply: Option<Value>,
) -> Result<Option<Outcome>, String> {
    use Request::{Append, Count, Increment, Last};
    let is = |code| reply.as_ref().is_some_and(|reply| text(reply).starts_with(code));
    Ok(match (request, &reply) {
        _ if is("-CLUSTERDOWN ") || is("-NOREPLICAS ") => None,
        (Append | Increment, _) if is("-UNKNOWN ") => Some(Outcome::Unknown(value)),
        (Append | Increment, None) => Some(Outcome::Unknown(value)),
        (_, None) => None,
        _ if is("-UNKNOWN ") => None,
        (Append, Some(Value::Integer(length))) => Some(Outcome::Appended(value, *length)),
        (Increment, Some(Value::Integer(count))) => {
            Some(Outcome::Appended(count.to_string(), *count))
        }
        (Last | Count, Some(Value::Null)) => Some(Outcome::Read(String::new())),
        (Last | Count, Some(found @ Value::Bulk(_))) => Some(Outcome::Read(text(found))),
        (_, Some(other)) => return Err(format!("a gateway answered {}", text(other))),
    })
}

impl List {
    /// Presents a counter as the list 1, 2, 3 and so on. Each number that no client has received
    /// goes to the earliest increment with an unknown outcome. Those never return, so no other
    /// choice would allow more linearizations.
    pub fn count_to(&mut self, count: i64) {
        self.content = (1..=count).map(|number| number.to_string()).collect();
        let is_received = |number: &&String| {
            let has =
                |one: &Operation| matches!(&one.outcome, Outcome::Appended(n, _) if n == *number);
            self.operations.iter().any(has)
        };
        let missing: Vec<_> = self.content.iter().filter(|n| !is_received(n)).cloned().collect();
        let is_unknown = |one: &&mut Operation| matches!(one.outcome, Outcome::Unknown(_));
        let mut unknown: Vec<_> = self.operations.iter_mut().filter(is_unknown).collect();
        unknown.sort_by_key(|operation| operation.time.start);
        for (operation, number) in unknown.into_iter().zip(missing) {
            (operation.outcome, operation.connection) = (Outcome::Unknown(number), None);
        }
    }
}
