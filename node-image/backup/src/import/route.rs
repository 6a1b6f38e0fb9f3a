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
//! A request counts only for the slots that are at its point. If it also has keys of other slots,
//! the keys that it writes are copied from the source.

mod flush;
mod modules;
mod recopy;
mod request;
mod script;

use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_search::{Definitions, Replayed};
use holdfast_wire::resp::Value;
use holdfast_wire::slot::{SlotSet, key_slot};

use super::record::Doubts;
use super::source::Primary;
use super::{scan, series};
use crate::error::{Reason, Result};
use crate::follower::Request;
use crate::meter::now_ms;
use crate::net::Refusal;
use crate::scratch::{Scratch, is_filler, is_one_of, shown};
use crate::target::{Target, no_database};
use modules::Modules;
use recopy::{At, Part, Recopies};
pub(crate) use request::{Keys, number};

/// The time between two goals for running requests across shards here. Each moves whole keys, so
/// beyond this they are copied once for many requests.
const LOCAL_TIME_MAX: Duration = Duration::from_millis(100);

pub(super) struct Router {
    /// Those of the request that is being applied.
    slots: SlotSet,
    /// That request needs a new copy of them.
    is_lost: bool,
    is_redis_7: bool,
    db: usize,
    /// Has the source's functions and scripts, and keys only for one request.
    pub(super) scratch: Scratch,
    modules: Modules,
    pub(super) recopies: Recopies,
    pub(super) has_new_libraries: bool,
    local_time: Duration,
    pub(super) writes: u64,
    /// False after a request whose effect on the keys is not certain.
    is_reliable: bool,
}

impl Router {
    pub(super) fn new(primary: &Primary) -> Result<Self> {
        Ok(Self {
            slots: SlotSet::new(),
            is_lost: false,
            has_new_libraries: false,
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

    /// Applies the request that starts at `offset`. False if its slots need a new copy instead.
    pub(super) fn apply(
        &mut self,
        request: &Request<'_>,
        offset: u64,
        primary: &mut Primary,
        target: &mut Target,
    ) -> Result<bool> {
        if self.slots != *request.slots {
            self.slots.clone_from(request.slots);
        }
        self.db = request.db;
        self.recopies.start((offset, request.db));
        self.route(request, primary, target)?;
        Ok(!std::mem::take(&mut self.is_lost))
    }

    fn route(
        &mut self,
        request: &Request<'_>,
        primary: &mut Primary,
        target: &mut Target,
    ) -> Result {
        let args = request.args;
        let is = |names: &[&str]| is_one_of(args, names);
        if let Some(slots) = flush::named_slots(args) {
            return self.flush_slots(&slots, 0..target.databases(), target);
        }
        if is(&["script"]) && !self.is_redis_7 {
            return self.scratch.run(args);
        }
        if is_filler(args) {
            return Ok(());
        }
        // Readers cause PFCOUNT, and expirations cause the others.
        self.writes += u64::from(!is(&["del", "unlink", "hdel", "pfcount"]));
        let replayed = primary.search.replay(self.db, args)?;
        if replayed != Replayed::Unrelated {
            self.is_lost = replayed == Replayed::DeletesKeys;
            Ok(())
        } else if is(&["function"]) {
            self.change_libraries(args)
        } else if is(&["eval", "evalsha"]) {
            self.run_script(args, &primary.slots, target)
        } else if is(&["flushall", "flushdb", "swapdb"]) {
            self.write_databases(self.db, args, target)
        } else if let Some(keys) = request.keys {
            self.learn_defaults(args, primary)?;
            self.split(self.db, args, keys, target)
        } else {
            self.copy_unknown(args, primary)
        }
    }

    /// Makes the keys due that an applied request has written. False if they cannot be known.
    pub(super) fn recall(
        &mut self,
        at @ (_, db): At,
        args: &[&[u8]],
        slots: &SlotSet,
        primary: &mut Primary,
    ) -> Result<bool> {
        let is = |names: &[&str]| is_one_of(args, names);
        if is(&["eval", "evalsha", "flushall", "flushdb", "swapdb"])
            || flush::named_slots(args).is_some_and(|named| named.intersects(slots))
        {
            return Ok(false);
        }
        self.recopies.start(at);
        self.modules.recall(args);
        if let Some(keys) = Keys::of(args) {
            for key in keys.written.iter().filter(|key| slots.contains(key_slot(key))) {
                let both = [db].into_iter().chain(request::destination_db(args));
                both.for_each(|db| self.recopies.add(db, key, Part::Whole));
            }
        } else if !is_filler(args)
            && !is(&["multi", "exec", "discard", "function", "trimslots", "sflush"])
            && Definitions::default().replay(db, args).is_ok_and(|it| it == Replayed::Unrelated)
        {
            self.db = db;
            self.copy_unknown(args, primary)?;
        }
        Ok(true)
    }

    /// The libraries may already be those of a later point, and then the request changes nothing
    /// that the rest of the stream does not restore.
    fn change_libraries(&mut self, args: &[&[u8]]) -> Result {
        let is = |name| is_one_of(args.get(1..).unwrap_or_default(), &[name]);
        self.has_new_libraries = true;
        match args {
            [name, sub, .., code] if is("load") => {
                let result = self.scratch.run(&[name, sub, b"REPLACE", code]);
                result
                    .or_else(|error| self.scratch.is_name_conflict(code).then_some(()).ok_or(error))
            }
            [name, sub, payload, policy @ ..]
                if is("restore") && !is_one_of(policy, &["flush"]) =>
            {
                self.scratch.run(&[name, sub, payload, b"REPLACE"])
            }
            _ if is("delete") => self.scratch.run(args).or(Ok(())),
            _ => self.scratch.run(args),
        }
    }

    /// Of two that define the same name, the first one wins.
    pub(super) fn set_libraries(&mut self, sources: &[Arc<[u8]>]) -> Result {
        self.scratch.run(&[b"FUNCTION", b"FLUSH"])?;
        sources.iter().try_for_each(|source| {
            let result = self.scratch.run(&[b"FUNCTION", b"LOAD", source]);
            result.or_else(|error| self.scratch.is_name_conflict(source).then_some(()).ok_or(error))
        })
    }

    /// Asks the source for what an earlier router has learned from its snapshot and stream.
    pub(super) fn ask(&mut self, doubts: Doubts, primary: &mut Primary) -> Result {
        match scan::libraries_of(primary) {
            Ok(sources) => self.set_libraries(&sources)?,
            Err(error) if error.reason == Reason::AccessDenied => {}
            Err(error) => return Err(error),
        }
        let kinds = [(doubts.has_vector_sets, "vectorset"), (doubts.has_estimates, series::TYPE)];
        for (_, kind) in kinds.into_iter().filter(|(is_wanted, _)| *is_wanted) {
            let mut cursor = primary.start_scan()?;
            cursor.kind = Some(kind);
            while let Some((db, keys)) = primary.scan(&mut cursor)? {
                let Recopies { silent, estimated, .. } = &mut self.recopies;
                let all = if kind == series::TYPE { estimated } else { silent };
                all.extend(keys.into_iter().map(|key| (db, key)));
            }
        }
        Ok(())
    }

    pub(super) fn doubts(&self) -> Doubts {
        Doubts {
            is_uncertain: !self.is_reliable,
            has_vector_sets: !self.recopies.silent.is_empty(),
            has_estimates: !self.recopies.estimated.is_empty(),
        }
    }

    /// Whether the last request has made a key due.
    pub(super) fn take_added(&mut self) -> bool {
        std::mem::take(&mut self.recopies.has_added)
    }

    /// Makes [`Router::is_behind`] true until the keys that are due by the goal have been copied.
    pub(super) fn set_goal(&mut self, is_final: bool) {
        self.local_time = Duration::ZERO;
        self.recopies.set_goal(is_final);
    }

    pub(super) fn is_behind(&self) -> bool {
        self.recopies.is_behind()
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
        let is_own = |key: &&&[u8]| self.slots.contains(key_slot(key));
        let Some(first) = keys.all.iter().find(is_own) else { return Ok(()) };
        let is_partly_own = keys.all.len() > 1 && !keys.all.iter().all(|key| is_own(&key));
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
            || is_partly_own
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
                let own = keys.written.iter().filter(|key| self.slots.contains(key_slot(key)));
                own.for_each(|key| self.recopies.add(db, key, part));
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
        let why = Refusal::of(&reply);
        if why == Refusal::NoPermission || why.is_unknown() {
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
