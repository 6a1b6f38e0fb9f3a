//! Resolves host names off the bus thread.
//!
//! `getaddrinfo` can block for a long time, typically 5 seconds per unresponsive name server, and
//! the bus thread must never wait. So a few threads resolve, and the bus thread applies a timeout.
//! A lookup that times out yields no address, and may be repeated. A late result is still
//! delivered, because it is as fresh as a quick one.
//!
//! The command thread uses [`Lookups`] instead.

mod lookups;

use std::collections::{BTreeMap, VecDeque};
use std::net::{IpAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use holdfast_wire::id::NodeId;

pub(crate) use lookups::{Lookups, first_address};

/// Timeout of a lookup.
pub(crate) const PATIENCE_MS: u64 = 1000;

/// Threads that may hang in the system's resolver at the same time.
const WORKERS: usize = 4;

struct Query {
    node: NodeId,
    name: String,
    asked: Instant,
}

/// What the threads share. They run only while there are questions.
struct Queue {
    questions: VecDeque<Query>,
    workers: usize,
    deliver: Box<dyn Fn(Answer) + Send>,
}

/// The addresses of a name, or none when the lookup failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Answer {
    /// Whose announced name was looked up.
    pub node: NodeId,
    /// The address to use; none when the name has none.
    pub ip: Option<IpAddr>,
}

/// The bus thread's handle. It starts lookups and tracks their timeouts.
pub(crate) struct Resolver {
    queue: Arc<Mutex<Queue>>,
    prefer_ipv6: bool,
    open: BTreeMap<NodeId, u64>,
}

impl Resolver {
    /// Creates the handle. `deliver` is called on another thread for each answer.
    ///
    /// `prefer_ipv6` chooses among the addresses of a name that has both kinds.
    pub(crate) fn start<F>(prefer_ipv6: bool, deliver: F) -> std::io::Result<Self>
    where
        F: Fn(Answer) + Send + Clone + 'static,
    {
        let queue = Queue { questions: VecDeque::new(), workers: 0, deliver: Box::new(deliver) };
        Ok(Self { queue: Arc::new(Mutex::new(queue)), prefer_ipv6, open: BTreeMap::new() })
    }

    /// Starts a lookup of `name`, unless one is pending for this node. Each ends with an answer
    /// or a timeout, which the caller may be waiting for.
    pub(crate) fn ask(&mut self, now_ms: u64, node: NodeId, name: &str) {
        if self.open.contains_key(&node) {
            return;
        }
        self.open.insert(node, now_ms + PATIENCE_MS);
        let (mut queue, prefer_ipv6) = (lock(&self.queue), self.prefer_ipv6);
        let timeout = Duration::from_millis(PATIENCE_MS);
        // The bus thread repeats the lookups that have timed out.
        while queue.questions.pop_front_if(|it| it.asked.elapsed() >= timeout).is_some() {}
        queue.questions.push_back(Query { node, name: name.to_owned(), asked: Instant::now() });
        if queue.workers < WORKERS {
            let shared = Arc::clone(&self.queue);
            let thread = std::thread::Builder::new().name("resolve".to_owned());
            match thread.spawn(move || work(&shared, prefer_ipv6)) {
                Ok(_) => queue.workers += 1,
                Err(error) => tracing::warn!("failed to start a thread to look up {name}: {error}"),
            }
        }
    }

    /// Notes that an answer came.
    pub(crate) fn answered(&mut self, node: &NodeId) {
        self.open.remove(node);
    }

    /// Nodes whose lookup has timed out. Each is returned once, and may be looked up again.
    pub(crate) fn overdue(&mut self, now_ms: u64) -> Vec<NodeId> {
        let late: Vec<NodeId> =
            self.open.iter().filter(|(_, due)| **due <= now_ms).map(|(node, _)| *node).collect();
        for node in &late {
            self.open.remove(node);
        }
        late
    }

    /// When the next lookup times out in [`Resolver::overdue`].
    pub(crate) fn next_due_ms(&self) -> Option<u64> {
        self.open.values().min().copied()
    }
}

fn lock(queue: &Mutex<Queue>) -> MutexGuard<'_, Queue> {
    queue.lock().unwrap_or_else(PoisonError::into_inner)
}

fn work(shared: &Mutex<Queue>, prefer_ipv6: bool) {
    let mut queue = lock(shared);
    while let Some(Query { node, name, .. }) = queue.questions.pop_front() {
        drop(queue);
        let ip = look_up(&name, prefer_ipv6);
        queue = lock(shared);
        (queue.deliver)(Answer { node, ip });
    }
    queue.workers -= 1;
}

fn look_up(name: &str, prefer_ipv6: bool) -> Option<IpAddr> {
    if let Ok(ip) = name.parse() {
        return Some(ip);
    }
    let found: Vec<IpAddr> = (name, 0).to_socket_addrs().ok()?.map(|a| a.ip()).collect();
    let preferred = found.iter().find(|ip| ip.is_ipv6() == prefer_ipv6);
    preferred.or(found.first()).copied()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::{Receiver, channel};

    fn start() -> (Resolver, Receiver<Answer>) {
        let (tx, rx) = channel();
        let resolver = Resolver::start(false, move |answer| {
            let _ = tx.send(answer);
        });
        (resolver.unwrap(), rx)
    }

    #[test]
    fn an_address_and_a_name_in_the_hosts_file_resolve() {
        let (mut resolver, answers) = start();
        let (a, b) = (NodeId([1; 20]), NodeId([2; 20]));
        resolver.ask(0, a, "10.1.2.3");
        resolver.ask(0, b, "localhost");
        let mut got: Vec<Answer> =
            (0..2).map(|_| answers.recv_timeout(Duration::from_secs(10)).unwrap()).collect();
        got.sort_by_key(|answer| answer.node);
        assert_eq!(got[0], Answer { node: a, ip: Some([10, 1, 2, 3].into()) });
        assert!(got[1].ip.is_some_and(|ip| ip.is_loopback()), "{:?}", got[1]);
    }

    #[test]
    fn no_lookup_is_dropped_however_many_are_pending() {
        let (mut resolver, _answers) = start();
        for number in 0..2000 {
            resolver.ask(0, format!("{number:040}").parse().unwrap(), "127.0.0.1");
        }
        assert_eq!(resolver.overdue(PATIENCE_MS).len(), 2000);
    }

    #[test]
    fn a_question_without_an_answer_is_given_up_after_a_second_and_may_be_asked_again() {
        let (mut resolver, _answers) = start();
        let node = NodeId([7; 20]);
        resolver.ask(100, node, "127.0.0.1");
        assert_eq!(resolver.next_due_ms(), Some(1100));
        assert!(resolver.overdue(1099).is_empty());
        assert_eq!(resolver.overdue(1100), [node]);
        assert!(resolver.overdue(1100).is_empty());
        resolver.ask(1101, node, "127.0.0.1");
        assert_eq!(resolver.next_due_ms(), Some(2101));
    }
}
