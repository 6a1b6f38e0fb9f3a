//! A cluster client that follows MOVED, ASK and TRYAGAIN, and a writer that uses it.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::io;
use std::sync::mpsc::{Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

pub(crate) use holdfast_testkit::{Connection, text};
use holdfast_wire::resp::Value;
use holdfast_wire::slot::key_slot;

/// Connects with a short timeout, because these tests stop nodes on purpose.
pub(crate) fn connect(port: u16) -> io::Result<Connection> {
    Connection::open_for(port, Duration::from_secs(5))
}

/// A client of the whole cluster. It begins at any of `ports` and learns the rest by redirection.
pub(crate) struct ClusterClient {
    ports: Vec<u16>,
    connections: HashMap<u16, Connection>,
    owners: HashMap<u16, u16>,
}

impl ClusterClient {
    pub(crate) fn new(ports: &[u16]) -> Self {
        Self { ports: ports.to_vec(), connections: HashMap::new(), owners: HashMap::new() }
    }

    /// Calls `args`, whose second word is the key, until a node answers or the time is over.
    ///
    /// `Err` is "unknown": the request may or may not have been executed. A redirection or a
    /// refusal is certain not to have been, so it is tried again.
    pub(crate) fn call<A: AsRef<[u8]>>(
        &mut self,
        args: &[A],
        timeout: Duration,
    ) -> io::Result<Value> {
        let until = Instant::now() + timeout;
        let slot = key_slot(args[1].as_ref()).0;
        let mut port = *self.owners.get(&slot).unwrap_or(&self.ports[slot as usize % 3]);
        let mut asking = false;
        let mut turn = 0;
        loop {
            if Instant::now() > until {
                return Err(io::Error::other(format!("no answer for slot {slot} in time")));
            }
            let Some(value) = self.call_at(port, args, asking)? else {
                // Refused before anything was sent: another node may know better.
                turn += 1;
                asking = false;
                port = self.ports[turn % self.ports.len()];
                std::thread::sleep(Duration::from_millis(5));
                continue;
            };
            let Value::Error(error) = &value else { return Ok(value) };
            let error = String::from_utf8_lossy(error).into_owned();
            let mut tokens = error.split(' ');
            match tokens.next() {
                Some(kind @ ("MOVED" | "ASK")) => {
                    let address = tokens.nth(1).unwrap_or_default();
                    port = address.rsplit(':').next().and_then(|p| p.parse().ok()).unwrap();
                    asking = kind == "ASK";
                    if !asking {
                        self.owners.insert(slot, port);
                    }
                }
                Some("TRYAGAIN" | "CLUSTERDOWN" | "LOADING" | "READONLY" | "MASTERDOWN") => {
                    asking = false;
                    turn += 1;
                    port = self.ports[turn % self.ports.len()];
                    std::thread::sleep(Duration::from_millis(5));
                }
                _ => return Ok(value),
            }
        }
    }

    /// `Ok(None)`: the node is not there and nothing was sent.
    fn call_at<A: AsRef<[u8]>>(
        &mut self,
        port: u16,
        args: &[A],
        asking: bool,
    ) -> io::Result<Option<Value>> {
        let connection = match self.connections.entry(port) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(vacant) => match connect(port) {
                Ok(connection) => vacant.insert(connection),
                Err(_) => return Ok(None),
            },
        };
        let answer = (|| {
            if asking {
                connection.request(&["ASKING"])?;
            }
            connection.request(args)
        })();
        if answer.is_err() {
            self.connections.remove(&port);
        }
        answer.map(Some)
    }
}

/// Writes one key after the other until it is told to end, whatever happens to the nodes.
pub(crate) struct Writer {
    stop: Sender<()>,
    thread: JoinHandle<Vec<String>>,
}

impl Writer {
    pub(crate) fn start(ports: &[u16]) -> Self {
        let mut client = ClusterClient::new(ports);
        let (stop, stopped) = channel::<()>();
        let thread = std::thread::spawn(move || {
            let mut acknowledged = Vec::new();
            for n in 0.. {
                if stopped.try_recv().is_ok() {
                    break;
                }
                let key = format!("key:{n}");
                let reply = client.call(&["SET", &key, "x"], Duration::from_secs(30));
                // A connection that broke in the middle leaves the outcome unknown: not counted.
                if reply.is_ok_and(|reply| text(&reply) == "OK") {
                    acknowledged.push(key);
                }
            }
            acknowledged
        });
        Writer { stop, thread }
    }

    /// Ends it. Every write that was acknowledged must be found through these ports.
    pub(crate) fn finish(self, ports: &[u16]) {
        self.stop.send(()).unwrap();
        let acknowledged = self.thread.join().unwrap();
        assert!(acknowledged.len() > 100, "only {} writes", acknowledged.len());
        let mut client = ClusterClient::new(ports);
        for key in &acknowledged {
            let reply = client.call(&["EXISTS", key], Duration::from_secs(30)).unwrap();
            assert_eq!(text(&reply), "1", "{key} was acknowledged");
        }
    }
}
