//! Clients that append unique values to a list and read its last element.
//!
//! No client sends READONLY, so only a node that considers itself the primary serves them.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use holdfast_wire::resp::Value;
use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;

use super::history::{Operation, Outcome};
use crate::client::{connect, text};
use crate::episodes::beside;

/// Errors that guarantee that the request was not executed.
const REFUSALS: [&str; 5] = ["-MOVED", "-NOREPLICAS", "-CLUSTERDOWN", "-TRYAGAIN", "-LOADING"];
/// The source address of roaming clients. It is on the majority's side of every partition.
const OUTSIDE: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 8);

#[derive(Clone, Copy)]
pub enum Role {
    /// Stays with one node, also in a partition. It waits long enough to see a late reply.
    Writer(SocketAddrV4),
    /// Stays too, but retries early, so that a deposed primary gets reads that began after its
    /// successor's writes.
    Reader(SocketAddrV4),
    /// Reads and writes, and follows redirects.
    Roaming,
}

/// What the clients of an episode share.
pub struct Clients {
    pub servers: Vec<SocketAddrV4>,
    pub seed: u64,
    pub pace_ms: u64,
    pub began: Instant,
    pub is_over: AtomicBool,
}

impl Clients {
    /// Runs one client until the episode is over. Refused requests and failed reads are left out.
    pub fn run(&self, client: usize, role: Role, key: &str) -> Vec<Operation> {
        let mut random = Pcg64Mcg::seed_from_u64(self.seed << 16 | client as u64);
        let (from, mut server, timeout_ms, write_percent) = match role {
            Role::Writer(server) => (beside(*server.ip()), server, 10_000, 100),
            Role::Reader(server) => (beside(*server.ip()), server, 250, 0),
            Role::Roaming => (OUTSIDE, self.servers[0], 400, 50),
        };
        let (mut operations, mut connection) = (Vec::new(), None);
        for number in (0..u64::MAX).take_while(|_| !self.is_over.load(Relaxed)) {
            let pause_us = random.next_u64() % (2000 * self.pace_ms + 1);
            std::thread::sleep(Duration::from_micros(pause_us));
            let timeout = Duration::from_millis(timeout_ms);
            connection = connection.or_else(|| connect(from, server, timeout).ok());
            let mut redirect = None;
            if let Some(open) = &mut connection {
                let is_write = random.next_u32() % 100 < write_percent;
                let value = format!("{client}.{number}");
                let request = if is_write { ["RPUSH", key, &value] } else { ["LINDEX", key, "-1"] };
                let call = self.began.elapsed();
                let reply = open.request(&request).ok();
                let time = call..self.began.elapsed();
                let outcome = classify(is_write.then_some(value), reply.as_ref());
                operations.extend(outcome.map(|outcome| Operation {
                    client,
                    connection: None,
                    server,
                    time,
                    outcome,
                }));
                match reply {
                    Some(error @ Value::Error(_)) => {
                        redirect = text(&error).rsplit(' ').next().and_then(|to| to.parse().ok());
                    }
                    Some(_) => continue,
                    None => connection = None,
                }
            }
            if matches!(role, Role::Roaming) {
                let any = self.servers[random.next_u32() as usize % self.servers.len()];
                (server, connection) = (redirect.unwrap_or(any), None);
            }
        }
        operations
    }
}

fn classify(written: Option<String>, reply: Option<&Value>) -> Option<Outcome> {
    match (written, reply) {
        (_, Some(reply)) if REFUSALS.iter().any(|code| text(reply).starts_with(code)) => None,
        (Some(value), Some(Value::Integer(length))) => Some(Outcome::Appended(value, *length)),
        (Some(value), _) => Some(Outcome::Unknown(value)),
        (None, None | Some(Value::Error(_))) => None,
        (None, Some(Value::Null)) => Some(Outcome::Read(String::new())),
        (None, Some(value)) => Some(Outcome::Read(text(value))),
    }
}
