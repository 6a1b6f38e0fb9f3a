//! Runs a script that Redis 6 replicates as its text, under `lua-replicate-commands no`.
//!
//! A script may use keys that it does not declare, on any shard of the target. It runs on the keys
//! that are known so far, and runs again from the start if it has used another. The writes of the
//! last run are then routed like any others.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use holdfast_node::commands::table;
use holdfast_store::glob;
use holdfast_wire::resp::value::Parser;
use holdfast_wire::resp::{ReplyBuf, Value};
use holdfast_wire::slot::{SlotSet, key_slot};

use super::Router;
use super::recopy::Part;
use super::request::{Keys, destination_db};
use crate::error::Result;
use crate::net::Refusal;
use crate::scratch::is_one_of;
use crate::target::Target;

/// After a missing key, a run only looks for more of them. It might never end, so it is cut short.
const CALLS_AFTER_MISS_MAX: usize = 10_000;
/// Redis 6 sorts their replies in such a script, so that it behaves the same on a replica.
const SORTED: [&str; 7] = ["hkeys", "hvals", "keys", "sdiff", "sinter", "smembers", "sunion"];

/// What a script reads, in a database.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Input {
    Key(usize, Vec<u8>),
    Pattern(usize, Vec<u8>),
}

#[derive(Default)]
struct Run {
    loaded: BTreeSet<Input>,
    missed: BTreeSet<Input>,
    calls_after_miss: usize,
    /// The writes that have succeeded, each with its database.
    writes: Vec<(usize, Vec<Vec<u8>>)>,
    /// It has asked something whose answer may have been another at the source.
    is_uncertain: bool,
}

impl Run {
    fn observe(&mut self, db: usize, args: &[&[u8]], reply: &mut ReplyBuf) {
        let is = |names: &[&str]| is_one_of(args, names);
        let keys = Keys::of(args).unwrap_or_default().all;
        let databases = [Some(db), destination_db(args)].into_iter().flatten();
        let mut inputs: Vec<_> = databases
            .flat_map(|db| keys.iter().map(move |key| Input::Key(db, key.to_vec())))
            .collect();
        if let ([_, pattern], true) = (args, is(&["keys"])) {
            inputs.push(Input::Pattern(db, pattern.to_vec()));
        }
        self.missed.extend(inputs.into_iter().filter(|input| !self.loaded.contains(input)));
        self.calls_after_miss += usize::from(!self.missed.is_empty());
        self.is_uncertain |= is(&["dbsize", "sort", "swapdb"]);
        let is_write = table::get().find_request(args).is_some_and(|command| command.is_write());
        // The router splits these two into writes without a condition.
        let has_failed = reply.as_bytes().starts_with(b"-")
            || is(&["msetnx", "smove"]) && reply.as_bytes() == b":0\r\n";
        if self.calls_after_miss > CALLS_AFTER_MISS_MAX {
            *reply = ReplyBuf::new(reply.protocol());
            reply.error("ERR a key is missing");
        } else if is(&SORTED) {
            sort(reply);
        } else if is_write && !has_failed {
            self.writes.push((db, args.iter().map(|arg| arg.to_vec()).collect()));
        }
    }
}

fn sort(reply: &mut ReplyBuf) {
    if let Ok(Some((Value::Array(all), _))) = Parser::default().next(reply.as_bytes()) {
        let mut all: Vec<_> = all.iter().filter_map(Value::as_bytes).collect();
        all.sort_unstable();
        *reply = ReplyBuf::new(reply.protocol());
        reply.array(all.len());
        all.iter().for_each(|element| reply.bulk(element));
    }
}

impl Router {
    /// `owned` are all slots of the primary.
    pub(super) fn run_script(
        &mut self,
        args: &[&[u8]],
        owned: &SlotSet,
        target: &mut Target,
    ) -> Result {
        if let ([_, text, ..], true) = (args, is_one_of(args, &["eval"])) {
            // EVAL alone would let the cache evict it, and the source sends only EVALSHA next time.
            self.scratch.run(&[b"SCRIPT", b"LOAD", text])?;
        }
        let declared = Keys::of(args).unwrap_or_default().all;
        let mut inputs = declared.iter().map(|key| Input::Key(self.db, key.to_vec())).collect();
        let run = loop {
            let mut run = self.run_on(inputs, args, target)?;
            if run.missed.is_empty() {
                break run;
            }
            run.loaded.append(&mut run.missed);
            inputs = run.loaded;
        };
        let elsewhere = owned.difference(&self.slots);
        let is_stale = run.loaded.iter().any(|input| match input {
            Input::Key(_, key) if elsewhere.contains(key_slot(key)) => true,
            Input::Key(db, key) => self.recopies.part(*db, key) == Some(Part::Whole),
            Input::Pattern(..) => !elsewhere.is_empty(),
        });
        self.is_reliable &= !run.is_uncertain && !is_stale;
        if is_stale {
            declared.iter().for_each(|key| self.recopies.add(self.db, key, Part::Whole));
        }
        // Running a later write here would commit the earlier ones before their position.
        let local_time = std::mem::replace(&mut self.local_time, Duration::MAX);
        for (db, write) in &run.writes {
            let write: Vec<_> = write.iter().map(Vec::as_slice).collect();
            // These use the clock or chance, so a server rewrites them before it sends them.
            let unrepeatable = ["spop", "xadd", "xautoclaim", "xclaim", "xreadgroup", "xtrim"];
            if is_stale || is_one_of(&write, &unrepeatable) {
                let written = Keys::of(&write).unwrap_or_default().written;
                written.iter().for_each(|key| self.recopies.add(*db, key, Part::Whole));
            }
            self.write(*db, &write, target)?;
        }
        self.local_time = local_time;
        Ok(())
    }

    fn run_on(
        &mut self,
        mut inputs: BTreeSet<Input>,
        args: &[&[u8]],
        target: &mut Target,
    ) -> Result<Run> {
        let databases = target.databases();
        for input in inputs.clone() {
            if let Input::Pattern(db, pattern) = input
                && db < databases
            {
                target.scan(db, None, |_, keys| {
                    let found = keys.into_iter().filter(|key| glob::matches(&pattern, key));
                    inputs.extend(found.map(|key| Input::Key(db, key)));
                    Ok(())
                })?;
            }
        }
        for db in 0..databases {
            let keys = inputs.iter().filter_map(|input| match input {
                Input::Key(own, key) if *own == db => Some(key.as_slice()),
                _ => None,
            });
            let own: Vec<_> = keys.filter(|key| self.slots.contains(key_slot(key))).collect();
            if !own.is_empty() {
                self.load(db, &own, target)?;
            }
        }
        let run = Rc::new(RefCell::new(Run { loaded: inputs, ..Run::default() }));
        let shared = Rc::clone(&run);
        let observer = Box::new(move |db: usize, args: &[&[u8]], reply: &mut ReplyBuf| {
            shared.borrow_mut().observe(db, args, reply);
        });
        // The source also replicates a script that has failed after a write.
        let refusal = self.scratch.run_observed(self.db, args, observer);
        // Only an earlier router has got its text.
        self.is_lost |= refusal == Ok(Some(Refusal::NoScript));
        self.scratch.clear();
        let mut run = run.take();
        run.is_uncertain |= refusal != Ok(None);
        Ok(run)
    }
}
