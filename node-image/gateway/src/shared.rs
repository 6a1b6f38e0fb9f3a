//! What all clients of a gateway share.

use crate::budget::Budget;
use crate::command::Describe;
use crate::links::Links;
use crate::reply;
use crate::scripts::Scripts;

/// The settings of a gateway.
#[derive(Debug, Clone, Copy)]
pub struct Settings {
    /// Random, and different for each process.
    pub gateway_id: u64,
    /// How long a request waits for a node that can run it.
    pub request_timeout_ms: u64,
    /// A client without requests or subscriptions is closed after this long. 0 is never.
    pub idle_timeout_ms: u64,
    /// The size of one argument.
    pub bulk_bytes_max: usize,
    /// The requests of one client that have no reply yet.
    pub input_bytes_max: usize,
    /// The memory of all clients. They wait for it, and above it the largest one is closed.
    pub memory_bytes_max: usize,
    /// A write with several keys, or a transaction without WATCH, is divided by slot instead of
    /// being refused.
    pub splits_transactions: bool,
    /// A client is closed instead of getting the error `UNKNOWN` or `CLUSTERDOWN`.
    pub closes_on_failure: bool,
    /// It ticks only twice a second while all nodes are idle.
    pub may_go_quiet: bool,
    /// A deliberate bug, for the simulator.
    pub mutant: Option<crate::Mutant>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            gateway_id: 0,
            request_timeout_ms: 15_000,
            idle_timeout_ms: 0,
            bulk_bytes_max: 512 << 20,
            input_bytes_max: 1 << 30,
            memory_bytes_max: usize::MAX,
            splits_transactions: false,
            closes_on_failure: false,
            may_go_quiet: false,
            mutant: None,
        }
    }
}

/// What a gateway has done since it started, and its present state.
#[derive(Debug, Clone, Copy, Default)]
pub struct Stats {
    /// Connections of clients.
    pub connections: u64,
    /// Requests of clients.
    pub requests: u64,
    /// Requests that were queued again after their stream had ended.
    pub retries: u64,
    /// Requests that needed several slots at once.
    pub cross_slot: u64,
    /// Requests that found no node in time.
    pub unavailable: u64,
    /// Requests whose node was lost before it answered.
    pub unknown_outcome: u64,
    /// Requests that the gateway does not serve.
    pub unsupported: u64,
    /// Clients that were closed for their memory.
    pub evicted: u64,
    /// Subscribers that were closed because they may have missed a message.
    pub gaps: u64,
    /// Clients now.
    pub clients: u64,
    /// Nodes that answer now.
    pub links: u64,
    /// Slots that no such node serves.
    pub slots_unserved: u64,
    /// The memory of the clients' buffers.
    pub buffer_bytes: u64,
}

pub(crate) struct Shared {
    pub(crate) settings: Settings,
    pub(crate) budget: Budget,
    pub(crate) describe: Describe,
    pub(crate) links: Links,
    pub(crate) scripts: Scripts,
    pub(crate) stats: Stats,
    pub(crate) now_ms: u64,
    /// The addresses of clients that were closed for their memory.
    pub(crate) evicted: Vec<String>,
    /// The positions of the keys of the request that was described last.
    pub(crate) keys: Vec<usize>,
}

impl Shared {
    pub(crate) fn on_evicted(&mut self, address: &str) {
        self.stats.evicted += 1;
        self.evicted.push(address.to_owned());
    }

    pub(crate) fn cross_slot_error(&mut self) -> Vec<u8> {
        self.stats.cross_slot += 1;
        reply::error(
            "CROSSSLOT Keys in request don't hash to the same slot. Use a hash tag such as \
             {user1} to keep the keys in one slot, or use standalone mode.",
        )
    }

    /// `refusal` is the last error of a node, if there was one.
    pub(crate) fn unavailable_error(&mut self, refusal: &str) -> Vec<u8> {
        self.stats.unavailable += 1;
        let seconds = self.settings.request_timeout_ms as f64 / 1000.0;
        let text = format!(
            "CLUSTERDOWN No node has been able to run this command for {seconds} s. It has not run."
        );
        // Plain clients would try to follow a redirect.
        if refusal.is_empty() || refusal.starts_with("MOVED") || refusal.starts_with("ASK") {
            return reply::error(&text);
        }
        reply::error(&format!("{text} The last refusal was: {refusal}"))
    }

    pub(crate) fn unknown_outcome_error(&mut self) -> Vec<u8> {
        self.stats.unknown_outcome += 1;
        reply::error(
            "UNKNOWN The node was lost before it answered. The command may or may not have run.",
        )
    }

    pub(crate) fn unsupported_error(&mut self, text: &str) -> Vec<u8> {
        self.stats.unsupported += 1;
        reply::error(text)
    }
}
