//! Resolves host names off the command thread.
//!
//! The first lookup of a name starts a thread. The caller polls in later turns until it has a
//! result.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::{IpAddr, ToSocketAddrs};
use std::sync::{Arc, OnceLock};
use std::task::Poll;

/// Threads that may wait for the system's resolver at the same time.
const RUNNING_MAX: usize = 32;
/// An answer is kept this long after its first use. Then the name is looked up again.
const KEPT_MS: i64 = 1000;

type Answer = Result<IpAddr, String>;

#[derive(Debug)]
struct Lookup {
    answer: Arc<OnceLock<Answer>>,
    /// When the command thread first saw the result.
    answered_ms: Option<i64>,
}

/// Lookups that run, and recent answers.
#[derive(Debug, Default)]
pub(crate) struct Lookups(RefCell<BTreeMap<String, Lookup>>);

impl Lookups {
    /// The first address of `name`, or why there is none. Never blocks.
    pub(crate) fn poll(&self, name: &str, now_ms: i64) -> Poll<Answer> {
        if let Ok(ip) = name.parse() {
            return Poll::Ready(Ok(ip));
        }
        let mut lookups = self.0.borrow_mut();
        lookups.retain(|_, lookup| {
            lookup.answer.get().is_none()
                || (0..KEPT_MS).contains(&(now_ms - *lookup.answered_ms.get_or_insert(now_ms)))
        });
        if let Some(lookup) = lookups.get(name) {
            return lookup.answer.get().cloned().map_or(Poll::Pending, Poll::Ready);
        }
        if lookups.values().filter(|lookup| lookup.answered_ms.is_none()).count() < RUNNING_MAX {
            let answer = Arc::new(OnceLock::new());
            let (shared, host) = (Arc::clone(&answer), name.to_owned());
            let run = move || _ = shared.set(first_address(&host));
            if let Err(error) = std::thread::Builder::new().name("resolve".into()).spawn(run) {
                return Poll::Ready(Err(format!("failed to start a thread: {error}")));
            }
            lookups.insert(name.to_owned(), Lookup { answer, answered_ms: None });
        }
        Poll::Pending
    }
}

/// Blocks for as long as the system's resolver takes.
pub(crate) fn first_address(name: &str) -> Answer {
    let mut found = (name, 0).to_socket_addrs().map_err(|error| error.to_string())?;
    found
        .next()
        .map(|address| address.ip())
        .ok_or_else(|| "the host name does not resolve".to_owned())
}
