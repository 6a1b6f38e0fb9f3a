//! Which blocked clients a write serves, and how many commands that runs.

use std::cell::Cell;
use std::net::TcpStream;

use crate::engine::clients::ClientId;
use crate::engine::core::Core;
use crate::engine::core::tests::{connect, core, say};

thread_local! {
    pub(super) static RERUNS: Cell<usize> = const { Cell::new(0) };
}

struct Node {
    core: Core,
    sockets: Vec<TcpStream>,
}

impl Node {
    fn new() -> Self {
        Self { core: core(), sockets: Vec::new() }
    }

    /// A new client sends these requests.
    fn client(&mut self, requests: &[&str]) -> ClientId {
        let (id, socket) = connect(&mut self.core);
        self.sockets.push(socket);
        for request in requests {
            say(&mut self.core, id, &request.split(' ').collect::<Vec<_>>());
        }
        id
    }

    fn output(&mut self, id: ClientId) -> String {
        let mut bytes = Vec::new();
        self.core.clients.get_mut(id).unwrap().output.write_to(&mut bytes, u64::MAX).unwrap();
        String::from_utf8(bytes).unwrap()
    }

    fn waiting<const N: usize>(&self, ids: [ClientId; N]) -> [bool; N] {
        ids.map(|id| self.core.clients.get(id).unwrap().blocked.is_some())
    }
}

#[test]
fn a_write_runs_only_the_waiters_that_it_serves_and_at_most_two_more() {
    for (wait, write, served) in [
        ("BLPOP k 0", "LPUSH k a", 1),
        ("BLMOVE k other LEFT LEFT 0", "LPUSH k a b", 2),
        ("BLMPOP 0 2 other k LEFT", "LPUSH k a", 1),
        ("BLPOP k 0", "SET k a", 0),
        ("BZPOPMIN k 0", "ZADD k 1 a", 1),
        ("BZMPOP 0 1 k MAX", "ZADD k 1 a", 1),
        ("XREADGROUP GROUP g c BLOCK 0 STREAMS s >", "XADD s 1 f v", 1),
        ("XREAD BLOCK 0 STREAMS s 9", "XADD s 1 f v", 0),
    ] {
        let mut node = Node::new();
        node.client(&["XGROUP CREATE s g $ MKSTREAM"]);
        let waiters: [ClientId; 20] = std::array::from_fn(|_| node.client(&[wait]));
        let monitor = node.client(&["MONITOR"]);
        node.client(&[write]);
        assert_eq!(node.waiting(waiters), std::array::from_fn(|at| at >= served), "{wait}");
        assert!(!node.output(monitor).contains(wait.split(' ').next().unwrap()), "{wait}");
        let runs = RERUNS.take();
        assert!((served..=served + 2).contains(&runs), "{wait} ran {runs} times");
    }
}

#[test]
fn a_waiter_that_cannot_be_served_holds_up_nobody_who_needs_something_else() {
    let mut node = Node::new();
    node.client(&["XGROUP CREATE k streams 9 MKSTREAM", "XGROUP CREATE k group 0"]);
    let waiters = [
        "BLPOP z 0",
        "BZPOPMIN z 0",
        "XREAD BLOCK 0 STREAMS k other 10 0",
        "XREAD BLOCK 0 STREAMS other k 10 2",
        "XREADGROUP BLOCK 0 GROUP streams c STREAMS k >",
        "XREADGROUP NOACK COUNT 1 GROUP group c BLOCK 0 STREAMS k >",
        "XREADGROUP GROUP group d BLOCK 0 STREAMS k >",
        "XREAD BLOCK 0 STREAMS k k $ $",
    ]
    .map(|wait| node.client(&[wait]));
    node.client(&["ZADD z 1 a", "XADD k 5 f v"]);
    assert_eq!(node.waiting(waiters), [true, false, true, false, true, false, true, false]);
    node.client(&["DEL k"]);
    assert_eq!(node.waiting(waiters), [true, false, true, false, false, false, false, false]);
}

#[test]
fn a_waiter_for_two_keys_does_not_overtake_an_older_one_on_its_second_key() {
    let mut node = Node::new();
    let waiters = ["BLPOP a 0", "BLPOP b 0", "BLPOP a b 0"].map(|wait| node.client(&[wait]));
    node.client(&["MULTI", "LPUSH a 1", "LPUSH b 2", "EXEC"]);
    assert_eq!(node.waiting(waiters), [false, false, true]);
}

#[test]
fn a_waiter_that_was_killed_in_this_turn_takes_nothing() {
    let mut node = Node::new();
    let [killed, next] = [(); 2].map(|()| node.client(&["BLPOP k 0"]));
    node.client(&[&format!("CLIENT KILL ID {}", killed.serial), "LPUSH k job"]);
    assert!(node.output(next).contains("job"));
    assert!(node.core.blocked.is_empty());
}
