//! Sends each request of a source's replication stream to the shard that owns its keys.
//!
//! A standalone source can write keys of several shards in one request. DEL and MSET are split. For
//! any other, the keys are fetched from the target, changed here, and written back. Transactions
//! are not kept together, because no client can see the target.

use holdfast_node::commands::table;
use holdfast_node::engine::dispatch::keys;
use holdfast_wire::slot::{SLOTS, SlotSet, key_slot};

use crate::error::{Reason, Result};
use crate::meter::now_ms;
use crate::scratch::{Scratch, is_filler, is_one_of, shown};
use crate::target::{Target, no_database};

pub(super) struct Router {
    slots: SlotSet,
    db: usize,
    /// Has the source's functions, and keys only for one request.
    pub(super) scratch: Scratch,
    pub(super) writes: u64,
}

fn unsupported(args: &[&[u8]]) -> Result {
    Reason::UnsupportedData.fail(format!(
        "the source has run {}, which this cluster does not support; stop the clients that use it",
        shown(args)
    ))
}

fn database(arg: &[u8]) -> usize {
    std::str::from_utf8(arg).ok().and_then(|text| text.parse().ok()).unwrap_or(usize::MAX)
}

impl Router {
    pub(super) fn new(slots: SlotSet) -> Result<Self> {
        Ok(Self { slots, db: 0, scratch: Scratch::new(now_ms())?, writes: 0 })
    }

    pub(super) fn apply(&mut self, args: &[&[u8]], target: &mut Target) -> Result {
        let is = |names: &[&str]| is_one_of(args, names);
        if is_filler(args) || is(&["multi", "exec"]) {
            return Ok(());
        }
        if let ([_, db], true) = (args, is(&["select"])) {
            self.db = database(db);
            return Ok(());
        }
        self.writes += u64::from(!is(&["del", "unlink", "hdel"]));
        if is(&["function"]) {
            return self.scratch.apply(args);
        }
        check_databases(args, target)?;
        if is(&["flushall", "flushdb", "swapdb"]) {
            return match self.slots.len() {
                SLOTS if self.db < target.databases() => target.broadcast(self.db, args),
                SLOTS if is(&["flushdb"]) => Ok(()),
                SLOTS => target.broadcast(0, args),
                _ => Reason::SourceUnavailable
                    .fail("a shard of the source was flushed; copying again"),
            };
        }
        let command = table::get().find_request(args).filter(|command| command.is_write());
        let positions =
            command.and_then(|command| keys::positions(command, args)).unwrap_or_default();
        let keys: Vec<&[u8]> = positions.iter().filter_map(|at| args.get(*at).copied()).collect();
        let Some(first) = keys.first() else { return unsupported(args) };
        if is(&["mset", "msetnx", "msetex"]) {
            return self.set_each(args, &positions, target);
        }
        if !self.slots.contains(key_slot(first)) {
            // The source is importing the slot. The import starts again if that completes.
            return Ok(());
        }
        // A pattern of SORT reads keys that the request does not name.
        if is(&["sort"])
            && target.is_sharded()
            && args.iter().skip(2).any(|arg| arg.contains(&b'*'))
        {
            return unsupported(args);
        }
        if keys.iter().all(|key| target.owner(key) == target.owner(first)) {
            target.write(self.db, first, args)
        } else if is(&["del", "unlink"]) {
            keys.iter().try_for_each(|key| target.replace(self.db, key, None))
        } else {
            self.run_here(args, keys, target)
        }
    }

    /// NX and XX have held, or the request would not be in the stream. Valkey 9.1 accepts MSETEX
    /// for slots of other nodes, where no client can read the keys.
    fn set_each(&self, args: &[&[u8]], positions: &[usize], target: &mut Target) -> Result {
        let options = positions.last().and_then(|last| args.get(last + 2..)).unwrap_or_default();
        let expiry: Vec<_> =
            options.iter().copied().filter(|arg| !is_one_of(&[arg], &["nx", "xx"])).collect();
        for pair in positions.iter().filter_map(|at| args.get(*at..at + 2)) {
            if self.slots.contains(key_slot(pair[0])) {
                target.write(self.db, pair[0], &[&[&b"SET"[..]], pair, &expiry].concat())?;
            }
        }
        Ok(())
    }

    fn run_here(&mut self, args: &[&[u8]], mut keys: Vec<&[u8]>, target: &mut Target) -> Result {
        if self.db != 0 {
            return Err(no_database(self.db));
        }
        keys.sort_unstable();
        keys.dedup();
        for (key, entry) in keys.iter().zip(target.fetch(0, &keys)?) {
            if let Some((value, expiry_ms)) = entry {
                self.scratch.store().insert(0, key, value, expiry_ms, 0);
            }
        }
        self.scratch.apply(args)?;
        keys.iter().try_for_each(|key| target.replace(0, key, self.scratch.store().take(0, key, 0)))
    }
}

/// Fails for a request that writes to a database which the target lacks.
fn check_databases(args: &[&[u8]], target: &Target) -> Result {
    let first = ["swapdb", "move", "copy"].iter().position(|name| is_one_of(args, &[name]));
    let named = first.and_then(|first| args.get(first + 1..)).unwrap_or_default();
    let lacked = named
        .iter()
        .map(|arg| database(arg))
        .find(|db| (target.databases()..usize::MAX).contains(db));
    lacked.map_or(Ok(()), |db| Err(no_database(db)))
}
