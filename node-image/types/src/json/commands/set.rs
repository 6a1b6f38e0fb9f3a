//! JSON.SET, JSON.MSET and JSON.MERGE.
//!
//! The last two find all targets first, and change them in the order of the request and of the
//! matches, as Redis does. An earlier change may then move or remove a later target, so they keep
//! each as a [`Route`] of names, and skip one that is gone.

use std::collections::BTreeMap;

use holdfast_wire::resp::ReplyBuf;

use super::targets::{Purger, Targets, commit};
use super::{share, value};
use crate::command::{Error, is_keyword};
use crate::heap;
use crate::json::Document;
use crate::json::number::Precision;
use crate::json::packed::Kind;
use crate::json::parse::Parsed;
use crate::json::path::{Path, Selector};
use crate::json::select::Budget;
use crate::json::value::{Json, Value};
use crate::keyspace::Keyspace;

const NOT_AT_ROOT: Error = Error::new("ERR new objects must be created at the root");

/// The memory of a name in a route, or the work for a byte of a patch.
const BYTES_PER_STEP: usize = 4;

/// What JSON.MSET keeps for a key, a path and a value, beside the value.
const TRIPLE_BYTES: usize = 256;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    Set,
    OnlyNew,
    OnlyExisting,
    Merge,
}

/// What a path that is not the root does with a value.
struct Plan {
    /// The values to change, each with the text that it frees, or the object to add to.
    targets: Targets<usize>,
    new_name: Option<Vec<u8>>,
}

impl Plan {
    fn new(
        keys: &mut dyn Keyspace,
        root: &Value,
        mut path: Path<'_>,
        mode: Mode,
        depth: usize,
        budget: &Budget,
    ) -> Result<Self, Error> {
        let freed = |json: Json<'_>| Ok((mode != Mode::OnlyNew).then_some(json.text_len()));
        let mut targets = Targets::find(keys, root.clone(), &path, budget, freed)?;
        if mode != Mode::Merge {
            targets = targets.outermost();
        }
        if !targets.list.is_empty() || mode == Mode::OnlyExisting {
            targets.check_depth(keys, depth)?;
            return Ok(Self { targets, new_name: None });
        }
        if !path.is_static() {
            return Err(Error::new("Err wrong static path"));
        }
        if mode == Mode::OnlyNew && path.first(root.json(), budget)?.is_some() {
            return Ok(Self { targets, new_name: None });
        }
        let Some(Selector::Name(name)) = path.steps.pop() else {
            return Err(Error::new("ERR array index out of range"));
        };
        let is_object = |json: Json<'_>| Ok((json.kind() == Kind::Object).then_some(0));
        let targets = Targets::find(keys, root.clone(), &path, budget, is_object)?;
        targets.check_depth(keys, depth + 1)?;
        Ok(Self { targets, new_name: Some(name.into_owned()) })
    }

    /// At most how much text each target adds.
    fn added(&self, value: &Value) -> usize {
        let key = self.new_name.as_ref().map(|name| Value::string(name).json().text_len() + 2);
        value.json().text_len() + key.unwrap_or(0)
    }

    fn freed(&self) -> usize {
        self.targets.list.iter().map(|target| target.plan).sum()
    }

    /// The routes to the targets, in the order of the matches.
    fn routes(
        &mut self,
        keys: &mut dyn Keyspace,
        root: &Value,
        budget: &Budget,
    ) -> Result<Vec<Route>, Error> {
        self.targets.list.sort_by_key(|target| target.ordinal);
        let routes = self.targets.list.iter().map(|target| {
            let route = Route::new(root.json(), &target.positions, budget)?;
            budget.hold(keys, route.bytes()).map(|()| route)
        });
        routes.collect()
    }
}

/// The way to a value: a position in each array, and a name in each object.
struct Route(Vec<(u32, Option<Box<[u8]>>)>);

impl Route {
    fn new(mut json: Json<'_>, positions: &[u32], budget: &Budget) -> Result<Self, Error> {
        let mut route = Vec::with_capacity(positions.len());
        for position in positions {
            let Some(entry) = json.entry(*position as usize) else { break };
            budget.spend(2 + entry.name().len() / BYTES_PER_STEP)?;
            route.push((*position, (json.kind() == Kind::Object).then(|| entry.name().into())));
            json = entry.value;
        }
        Ok(Self(route))
    }

    fn bytes(&self) -> usize {
        let names = self.0.iter().flat_map(|(_, name)| name).map(|name| heap::block(name.len()));
        2 * size_of::<Self>() + heap::block(size_of_val(&*self.0)) + names.sum::<usize>()
    }

    /// Changes the value if it still exists. Returns what `change` does, or false.
    fn edit(&self, root: &mut Value, mut change: impl FnMut(&mut Value) -> bool) -> bool {
        let (mut json, mut positions) = (root.json(), Vec::with_capacity(self.0.len()));
        for (position, name) in &self.0 {
            let entry = match name {
                Some(name) => json.member(name),
                None => json.entry(*position as usize).filter(|_| json.kind() == Kind::Array),
            };
            let Some(entry) = entry else { return false };
            positions.push(entry.position as u32);
            json = entry.value;
        }
        let mut is_changed = false;
        root.edit(&positions, &mut |value| is_changed = change(value));
        is_changed
    }
}

/// Replaces the target, or adds a member to it. Returns false if it cannot take the member.
fn store(target: &mut Value, new_name: Option<&[u8]>, value: &Value) -> bool {
    let json = target.json();
    match new_name {
        None => target.assign(value.clone()),
        Some(name) if json.kind() == Kind::Object && json.member(name).is_none() => {
            target.add_member(name, value);
        }
        Some(_) => return false,
    }
    true
}

/// Parses `NX`, `XX`, `FPHA` and `FORMAT`. JSON.MERGE has only the last.
fn options(args: &[&[u8]], mut mode: Mode) -> Result<(Mode, Option<Precision>), Error> {
    let (mut rest, mut precision) = (args.iter().skip(4), None);
    while let Some(option) = rest.next() {
        let mut next = || rest.next().ok_or_else(|| Error::wrong_arity(args));
        if is_keyword(option, "NX") && mode == Mode::Set {
            mode = Mode::OnlyNew;
        } else if is_keyword(option, "XX") && mode == Mode::Set {
            mode = Mode::OnlyExisting;
        } else if is_keyword(option, "FPHA") && mode != Mode::Merge {
            precision = Some(Precision::parse(next()?).ok_or(Error::new("ERR invalid FPHA type"))?);
        } else if !is_keyword(option, "FORMAT") {
            return Err(Error::SYNTAX);
        } else if !matches!(*next()?, b"JSON" | b"STRING") {
            return Err(Error::new("ERR wrong format"));
        }
    }
    Ok((mode, precision))
}

fn reply_done(reply: &mut ReplyBuf, is_done: bool) -> Result<(), Error> {
    if is_done {
        reply.ok();
    } else {
        reply.null();
    }
    Ok(())
}

pub(super) fn set(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let &[_, key, path, text, ..] = args else { return Err(Error::wrong_arity(args)) };
    let ((mode, precision), budget) = (options(args, Mode::Set)?, Budget::of(keys, args));
    let root = share(keys, key, &budget)?;
    let Parsed { value, depth } = value(keys, text, precision)?;
    let path = Path::parse(path)?;
    let exists = root.is_some();
    match (root.filter(|_| !path.is_root()), mode) {
        (None, Mode::OnlyExisting) if !exists => reply_done(reply, false),
        (None, Mode::OnlyNew) if exists => reply_done(reply, false),
        (None, _) if path.is_root() => {
            keys.put(key, Box::new(Document(value)));
            commit(keys, args, "json.set");
            reply_done(reply, true)
        }
        (None, _) => Err(NOT_AT_ROOT),
        (Some(root), _) => {
            let plan = Plan::new(keys, &root, path, mode, depth, &budget)?;
            let kept = root.json().text_len() - plan.freed();
            drop(root);
            plan.targets.make_room(keys, kept, plan.added(&value))?;
            plan.targets.hold_copies(keys, &budget, &value)?;
            let Plan { targets, new_name } = plan;
            reply_done(reply, !targets.list.is_empty())?;
            let change = |target: &mut Value, _: &usize| store(target, new_name.as_deref(), &value);
            targets.apply(keys, args, "json.set", change).map(drop)
        }
    }
}

pub(super) fn merge(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let &[_, key, path, text, ..] = args else { return Err(Error::wrong_arity(args)) };
    let ((mode, _), budget) = (options(args, Mode::Merge)?, Budget::of(keys, args));
    let root = share(keys, key, &budget)?;
    let Parsed { value: patch, depth } = value(keys, text, None)?;
    let path = Path::parse(path)?;
    if let Some(root) = root {
        let mut plan = Plan::new(keys, &root, path, mode, depth, &budget)?;
        let (routes, text_len) = (plan.routes(keys, &root, &budget)?, root.json().text_len());
        drop(root);
        let Some(repeats) = routes.len().checked_sub(1) else { return reply_done(reply, false) };
        budget.spend(repeats.saturating_mul(patch.json().text_len() / BYTES_PER_STEP))?;
        plan.targets.make_room(keys, text_len, plan.added(&patch))?;
        // An object is copied member by member, however large it is.
        let copied =
            if patch.json().kind() == Kind::Object { patch.json().heap_bytes() } else { 0 };
        budget.hold(keys, routes.len().saturating_mul(2 * copied))?;
        plan.targets.hold_copies(keys, &budget, &patch)?;
        let change = |target: &mut Value| {
            let Some(name) = &plan.new_name else {
                target.merge(patch.json());
                return true;
            };
            store(target, Some(name), &patch)
        };
        let purger = Purger::of(keys);
        keys.modify(key, |Document(root)| {
            for route in &routes {
                purger.before_edit();
                route.edit(root, change);
            }
            Ok(())
        })?;
    } else if path.is_root() {
        keys.put(key, Box::new(Document(patch)));
    } else {
        return Err(NOT_AT_ROOT);
    }
    commit(keys, args, "json.merge");
    reply_done(reply, true)
}

pub(super) fn set_many(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let (triples, []) = args.get(1..).unwrap_or_default().as_chunks() else {
        return Err(Error::wrong_arity(args));
    };
    // At most how long the text of each key is, after the triples so far.
    let mut text_lens = BTreeMap::new();
    let (budget, mut writes, mut growth) = (Budget::of(keys, args), Vec::new(), 0);
    for &[key, path, text] in triples {
        let (root, path) = (share(keys, key, &budget)?, Path::parse(path)?);
        let Parsed { value, depth } = value(keys, text, None)?;
        budget.hold(keys, TRIPLE_BYTES + value.json().heap_bytes())?;
        if path.is_root() {
            text_lens.insert(key, value.json().text_len());
            writes.push((key, value, None));
            continue;
        }
        let root = root.ok_or(NOT_AT_ROOT)?;
        let mut plan = Plan::new(keys, &root, path, Mode::Set, depth, &budget)?;
        let (routes, added) = (plan.routes(keys, &root, &budget)?, plan.added(&value));
        let text_len = text_lens.entry(key).or_insert(root.json().text_len() - plan.freed());
        plan.targets.make_room(keys, *text_len, added)?;
        plan.targets.hold_copies(keys, &budget, &value)?;
        *text_len += routes.len() * added;
        growth += routes.len().saturating_sub(1) * added;
        writes.push((key, value, Some((routes, plan.new_name))));
    }
    if growth > 0 {
        keys.reserve(growth)?;
    }
    let (mut is_complete, mut is_changed, purger) = (true, false, Purger::of(keys));
    for (key, value, inside) in writes {
        let (mut done, mut wanted) = (1, 1);
        match inside {
            None => keys.put(key, Box::new(Document(value))),
            Some((routes, new_name)) => {
                let change = |target: &mut Value| store(target, new_name.as_deref(), &value);
                let edit_all = |Document(root): &mut Document| {
                    let edits = routes.iter().inspect(|_| purger.before_edit());
                    Ok(edits.filter(|route| route.edit(root, change)).count())
                };
                (done, wanted) = (keys.modify(key, edit_all)?.unwrap_or(0), routes.len().max(1));
            }
        }
        if done > 0 {
            keys.changed(key, "json.mset");
        }
        (is_complete, is_changed) = (is_complete && done == wanted, is_changed || done > 0);
    }
    if is_changed {
        keys.log(args);
    }
    reply_done(reply, is_complete)
}
