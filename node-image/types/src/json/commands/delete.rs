//! JSON.DEL and JSON.CLEAR. A match inside another match goes with it, and is not counted.

use std::cmp::Reverse;

use holdfast_wire::resp::ReplyBuf;

use super::targets::{Purger, Target, Targets, commit};
use super::{NO_KEY, key, path_or_root, share};
use crate::command::Error;
use crate::json::Document;
use crate::json::number::Number;
use crate::json::packed::Kind;
use crate::json::path::Path;
use crate::json::select::Budget;
use crate::json::value::Value;
use crate::keyspace::Keyspace;

/// What it takes to sort a member among those that are removed, and to fill its gap.
const REMOVAL_BYTES: usize = 96;

/// As in Redis, the key goes with the last entry of its root.
pub(super) fn delete(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let (key, budget) = (key(args), Budget::of(keys, args));
    let Some(root) = share(keys, key, &budget)? else {
        reply.integer(0);
        return Ok(());
    };
    let path = Path::parse(path_or_root(args, 2))?;
    let mut targets = Targets::find(keys, root, &path, &budget, |_| Ok(Some(0)))?.outermost().list;
    budget.hold(keys, targets.len() * REMOVAL_BYTES)?;
    reply.integer(targets.len() as i64);
    if targets.is_empty() {
        return Ok(());
    }
    // From here on, a target is a container, and its plan is the position to remove.
    targets.iter_mut().for_each(|target| target.plan = target.positions.pop().unwrap_or(0));
    targets.sort_by(|a, b| b.positions.cmp(&a.positions));
    let purger = Purger::of(keys);
    let remove_all = |Document(root): &mut Document| {
        for siblings in targets.chunk_by(|a, b| a.positions == b.positions) {
            let Some(first) = siblings.first() else { continue };
            purger.before_edit();
            root.edit(&first.positions, &mut |container| remove(container, siblings));
        }
        Ok(root.json().is_empty_container())
    };
    if path.is_root() || keys.modify(key, remove_all)? == Some(true) {
        keys.remove(key);
    }
    commit(keys, args, "json.del");
    Ok(())
}

/// Removes entries, whose positions descend.
fn remove(container: &mut Value, targets: &[Target<u32>]) {
    if container.json().kind() == Kind::Array {
        for adjacent in targets.chunk_by(|a, b| a.plan == b.plan + 1) {
            let start = adjacent.last().map_or(0, |target| target.plan as usize);
            container.remove(start..start + adjacent.len());
        }
        return;
    }
    let members = targets.iter().filter_map(|one| container.json().entry(one.plan as usize));
    // The sequence decides where the other members end up. Redis takes names first, in ascending
    // order, and then those that are numbers, in descending order.
    let number = |name: &[u8]| str::from_utf8(name).ok()?.parse::<u64>().ok().map(Reverse);
    let mut sequence: Vec<_> =
        members.map(|it| (number(it.name()), it.name(), it.position)).collect();
    sequence.sort_unstable();
    let positions: Vec<_> = sequence.into_iter().map(|(_, _, position)| position).collect();
    container.remove_members(&positions);
}

pub(super) fn clear(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    if args.len() > 3 {
        return Err(Error::wrong_arity(args));
    }
    let budget = Budget::of(keys, args);
    let root = share(keys, key(args), &budget)?.ok_or(NO_KEY)?;
    let path = Path::parse(path_or_root(args, 2))?;
    let targets = Targets::find(keys, root, &path, &budget, |json| {
        let has_entries = json.kind().is_container() && !json.is_empty_container();
        let is_nonzero = Number::of(json).is_some_and(|number| number.to_f64() != 0.0);
        Ok((has_entries || is_nonzero).then_some(json.kind()))
    })?;
    let targets = targets.outermost();
    reply.integer(targets.list.len() as i64);
    let cleared = targets.apply(keys, args, "json.clear", |value, kind| {
        let is_container = kind.is_container();
        value.assign(if is_container {
            Value::empty(*kind)
        } else {
            Number::Integer(0).to_value()
        });
    });
    cleared.map(drop)
}
