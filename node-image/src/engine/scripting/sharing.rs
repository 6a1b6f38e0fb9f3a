//! Sends the scripts of SCRIPT LOAD to replicas, so that EVALSHA still works after a failover.
//!
//! Scripts are a cache and not data. They are in no snapshot and no AOF, and SCRIPT LOAD is not a
//! write. So the primary appends them to the stream as it does PING, and all of them again whenever
//! a replica connects: it may have restarted.

use std::rc::Rc;

use holdfast_wire::resp::request::encode;

use super::Script;
use crate::engine::core::Core;
use crate::engine::replication::{self, feed::Stage};

/// Bytes of scripts per turn, so that many scripts do not overrun the replicas' buffers.
const TURN_BYTES: u64 = 64 << 10;

/// The loaded scripts, and how many of them the replicas have.
#[derive(Default)]
pub(super) struct Sharing {
    loaded: Vec<Rc<Script>>,
    sent: usize,
    owes_flush: bool,
}

impl Sharing {
    /// Returns false if the script was loaded already.
    pub(super) fn add(&mut self, script: &Rc<Script>) -> bool {
        let is_new = !script.is_loaded.replace(true);
        self.loaded.extend(is_new.then(|| Rc::clone(script)));
        is_new
    }

    pub(super) fn flush(&mut self) {
        // After a promotion, replicas have scripts that this node has not sent.
        *self = Self { owes_flush: self.owes_flush || !self.loaded.is_empty(), ..Self::default() };
    }

    fn next_request(&mut self) -> Option<Vec<u8>> {
        if std::mem::take(&mut self.owes_flush) {
            return Some(encode(&["SCRIPT", "FLUSH"]));
        }
        let script = self.loaded.get(self.sent)?;
        self.sent += 1;
        Some(encode(&[&b"SCRIPT"[..], b"LOAD", &script.text]))
    }
}

/// Appends some of the scripts that replicas lack. The log must not grow during a switchover.
pub(crate) fn on_turn(core: &mut Core) {
    if core.replication.is_replica() || core.pauses.writes_paused(core.now_ms) {
        return;
    }
    let mut is_wanted = false;
    let replicas = core.replication.feed.replicas.iter_mut();
    for replica in replicas.filter(|one| one.knows_redis_8 && one.stage == Stage::Online) {
        is_wanted = true;
        if !std::mem::replace(&mut replica.gets_scripts, true) {
            core.scripts.sharing.sent = 0;
        }
    }
    let end = core.log.end() + TURN_BYTES;
    while is_wanted
        && core.log.end() < end
        && let Some(request) = core.scripts.sharing.next_request()
    {
        replication::append_filler(core, &request);
    }
}
