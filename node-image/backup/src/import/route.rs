//! Sends each request of a source's replication stream to the shard that owns its keys.
//!
//! ```text
//!   request                                   what happens
//!   keys of one shard                         it is sent there
//!   DEL, MSET, SMOVE, JSON.MSET or TS.MADD    it is split
//!   any other across shards                   its keys are fetched, changed here, written back
//!   a script of Redis 6                       it runs here, and its writes are routed
//!   one whose result depends on the server    its keys are copied from the source
//!   a change of search definitions            `search.rs` takes it
//!   an unknown one                            the same; the source names its keys
//! ```
//!
//! A transaction's requests are sent one by one, because no client can see the target.

mod flush;
mod modules;
mod recopy;
mod request;
mod script;

use std::time::{Duration, Instant};

use holdfast_wire::resp::Value;
use holdfast_wire::slot::{SlotSet, key_slot};

use super::source::Primary;
use crate::error::{Reason, Result};
use crate::meter::now_ms;
use crate::net::text;
use crate::scratch::{Scratch, is_filler, is_one_of, shown};
use crate::target::{Target, no_database};
use modules::Modules;
use recopy::{Part, Recopies};
pub(crate) use request::{Keys, number};

/// The time between two goals for running requests across shards here. Each moves whole keys, so
/// beyond this they are copied once for many requests.
const LOCAL_TIME_MAX: Duration = Duration::from_millis(100);

pub(super) struct Router {
    slots: SlotSet,
    is_redis_7: bool,
    db: usize,
    /// Has the source's functions and scripts, and keys only for one request.
    pub(super) scratch: Scratch,
    modules: Modules,
    recopies: Recopies,
    local_time: Duration,
    pub(super) writes: u64,
    /// False after a request whose effect on the keys is not certain.
    pub(super) is_reliable: bool,
}

impl Router {
    pub(super) fn new(primary: &Primary) -> Result<Self> {
        Ok(Self {
            slots: primary.slots.clone(),
            is_redis_7: primary.is_redis_7,
            db: 0,
            scratch: Scratch::new(now_ms())?,
            modules: Modules::of(primary),
            recopies: Recopies::default(),
            local_time: Duration::ZERO,
            writes: 0,
            is_reliable: true,
        })
    }

    /// Applies the request that ends at `offset`.
    pub(super) fn apply(
        &mut self,
        args: &[&[u8]],
        offset: u64,
        primary: &mut Primary,
        target: &mut Target,
    ) -> Result {
        let is = |names: &[&str]| is_one_of(args, names);
        self.recopies.advance(offset);
        if let Some(slots) = flush::named_slots(args) {
            return self.flush_slots(&slots, 0..target.databases(), target);
        }
        if is(&["script"]) && !self.is_redis_7 {
            return self.scratch.run(args);
        }
        if is_filler(args) || is(&["multi", "exec"]) {
            return Ok(());
        }
        if let ([_, db], true) = (args, is(&["select"])) {
            self.db = number(db);
            return Ok(());
        }
        // Readers cause PFCOUNT, and expirations cause the others.
        self.writes += u64::from(!is(&["del", "unlink", "hdel", "pfcount"]));
        if primary.search.replay(self.db, args)? {
            Ok(())
        } else if is(&["function"]) {
            self.scratch.apply(args)
        } else if is(&["eval", "evalsha"]) {
            self.run_script(args, target)
        } else if is(&["flushall", "flushdb", "swapdb"]) {
            self.write_databases(self.db, args, target)
        } else if let Some(keys) = Keys::of(args) {
            self.learn_defaults(args, primary)?;
            self.split(self.db, args, &keys, target)
        } else {
            self.copy_unknown(args, primary)
        }
    }

    /// Makes [`Router::is_behind`] true until the keys that are due by the goal have been copied.
    pub(super) fn set_goal(&mut self, is_final: bool) {
        self.local_time = Duration::ZERO;
        self.recopies.set_goal(is_final);
    }

    /// After a failover, a key that was read ahead of the stream may have writes that are lost.
    pub(super) fn resume(&mut self) {
        self.recopies.distrust_ahead();
    }

    pub(super) fn is_behind(&self) -> bool {
        self.recopies.is_behind()
    }

    /// Copies the keys that are due from the source. It must be called between requests.
    pub(super) fn recopy(
        &mut self,
        is_at_goal: bool,
        primary: &mut Primary,
        target: &mut Target,
    ) -> Result {
        self.recopies.copy(is_at_goal, primary, target)
    }

    fn write(&mut self, db: usize, args: &[&[u8]], target: &mut Target) -> Result {
        match Keys::of(args) {
            Some(keys) => self.split(db, args, &keys, target),
            None => self.write_databases(db, args, target),
        }
    }

    fn split(&mut self, db: usize, args: &[&[u8]], keys: &Keys<'_>, target: &mut Target) -> Result {
        let is = |names: &[&str]| is_one_of(args, names);
        match args {
            _ if is(&["mset", "msetnx", "msetex"]) => self.set_each(db, args, keys, target),
            [_, _, _, ..] if is(&["del", "unlink"]) => {
                keys.all.iter().try_for_each(|key| self.write(db, &[b"UNLINK", key], target))
            }
            [_, from, to, member] if is(&["smove"]) && from != to => {
                self.write(db, &[b"SREM", from, member], target)?;
                self.write(db, &[b"SADD", to, member], target)
            }
            [_, first, ..]
                if is(&["json.mset", "ts.madd"]) && keys.all.iter().any(|key| key != first) =>
            {
                self.write_triples(db, args, target)
            }
            _ => self.write_keys(db, args, keys, target),
        }
    }

    fn write_keys(
        &mut self,
        db: usize,
        args: &[&[u8]],
        keys: &Keys<'_>,
        target: &mut Target,
    ) -> Result {
        let Some(first) = keys.all.first().filter(|key| self.slots.contains(key_slot(key))) else {
            // The source is importing the slot. The import starts again if that completes.
            return Ok(());
        };
        let to_db = request::destination_db(args).unwrap_or(db);
        if db.max(to_db) >= target.databases() {
            return Err(no_database(db.max(to_db)));
        }
        self.follow_vector_sets([db, to_db], args, keys);
        let is_one_shard = keys.all.iter().all(|key| target.owner(key) == target.owner(first));
        let in_both = [db, to_db].into_iter().take(1 + usize::from(db != to_db));
        let inputs = in_both.clone().flat_map(|db| keys.all.iter().map(move |key| (db, *key)));
        let mut part = inputs.filter_map(|(db, key)| self.recopies.part(db, key)).max();
        if !modules::follow_links(db, args, target)?
            || request::is_inexact(args, self.is_redis_7)
            || self.modules.is_inexact(args)
            || !is_one_shard && self.local_time > LOCAL_TIME_MAX
        {
            part = Some(Part::Whole);
        } else if request::has_relative_ttl(args) {
            part = part.max(Some(Part::Expiry));
        }
        if let Some(part) = part {
            for db in in_both {
                keys.written.iter().for_each(|key| self.recopies.add(db, key, part));
            }
        }
        match part {
            Some(Part::Whole) => Ok(()),
            _ if is_one_shard => target.write(db, first, args),
            _ => self.run_here([db, to_db], args, keys, target),
        }
    }

    /// NX and XX have held, or the request would not be in the stream. Valkey 9.1 accepts MSETEX
    /// for slots of other nodes, where no client can read the keys.
    fn set_each(
        &mut self,
        db: usize,
        args: &[&[u8]],
        keys: &Keys<'_>,
        target: &mut Target,
    ) -> Result {
        let start = 1 + usize::from(is_one_of(args, &["msetex"]));
        let rest = args.get(start..).unwrap_or_default();
        let (pairs, options) = rest.split_at_checked(2 * keys.all.len()).unwrap_or((rest, &[]));
        let expiry: Vec<_> =
            options.iter().copied().filter(|arg| !is_one_of(&[arg], &["nx", "xx"])).collect();
        pairs
            .chunks(2)
            .try_for_each(|pair| self.write(db, &[&[&b"SET"[..]], pair, &expiry].concat(), target))
    }

    /// Runs a request in `db` whose keys belong to several shards. It writes to `to_db`.
    fn run_here(
        &mut self,
        [db, to_db]: [usize; 2],
        args: &[&[u8]],
        keys: &Keys<'_>,
        target: &mut Target,
    ) -> Result {
        let started = Instant::now();
        self.load(db, &keys.all, target)?;
        if to_db != db {
            self.load(to_db, &keys.written, target)?;
        }
        self.scratch.apply(&[b"SELECT", db.to_string().as_bytes()])?;
        self.scratch.apply(args)?;
        let mut written = keys.written.clone();
        written.sort_unstable();
        written.dedup();
        for key in written {
            target.replace(to_db, key, self.scratch.store().take(to_db, key, 0))?;
        }
        self.scratch.clear();
        self.local_time += started.elapsed();
        Ok(())
    }

    /// Fetches keys from the target into the scratch engine.
    fn load(&mut self, db: usize, keys: &[&[u8]], target: &mut Target) -> Result {
        for (key, entry) in keys.iter().zip(target.fetch(db, keys)?) {
            if let Some((value, expiry_ms)) = entry {
                self.scratch.store().insert(db, key, value, expiry_ms, 0);
            }
        }
        Ok(())
    }

    /// A command of another module or a newer server. The copy fails for an unsupported type.
    fn copy_unknown(&mut self, args: &[&[u8]], primary: &mut Primary) -> Result {
        let reply = primary.server.try_call(&[&[&b"COMMAND"[..], b"GETKEYS"], args].concat())?;
        let why = text(&reply);
        if why.starts_with("NOPERM") || why.starts_with("ERR unknown") {
            return Reason::UnsupportedData.fail(format!(
                "the source has run {}, which this cluster does not support; stop the clients \
                 that use it, or allow the import to run COMMAND GETKEYS",
                shown(args)
            ));
        }
        if std::mem::take(&mut self.is_reliable) {
            let request = shown(args);
            tracing::info!("The source has run {request}, so the cutover will compare every key.");
        }
        let keys = reply.as_array().unwrap_or_default().iter().filter_map(Value::as_bytes);
        for key in keys.filter(|key| primary.owns(key)) {
            self.recopies.add(self.db, key, Part::Whole);
        }
        Ok(())
    }
}
