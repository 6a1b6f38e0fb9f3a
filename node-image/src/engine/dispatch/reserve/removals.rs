//! Foresees the replies with the data that a transaction removes. That data would be lost if they
//! closed the client, and small removals have no check of their own.

use std::collections::BTreeMap;

use holdfast_store::Value;
use holdfast_types::integer::parse_u64;

use super::FRAMING_BYTES;
use crate::engine::clients::Multi;
use crate::engine::core::Core;
use crate::engine::dispatch::keys;
use crate::engine::dispatch::spec::Command;
use crate::engine::keyspace::memory::account::UNCHECKED_BYTES;

/// Which elements of a value are removed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Part<'a> {
    First,
    Last,
    Fields(&'a [Vec<u8>]),
}

/// What a request removes and returns, and how many of them.
fn removal<'a>(command: &Command, args: &'a [Vec<u8>]) -> Option<(Part<'a>, usize)> {
    let number = |arg: Option<&Vec<u8>>| arg.and_then(|arg| parse_u64(arg)).unwrap_or(1) as usize;
    let has = |option: &[u8]| args.iter().skip(3).any(|arg| arg.eq_ignore_ascii_case(option));
    Some(match command.name {
        "getdel" | "getset" | "blpop" | "bzpopmin" | "bzpopmax" => (Part::First, 1),
        "set" if command.container.is_empty() && has(b"get") => (Part::First, 1),
        "brpop" => (Part::Last, 1),
        "lpop" | "spop" | "zpopmin" | "zpopmax" => (Part::First, number(args.get(2))),
        "rpop" => (Part::Last, number(args.get(2))),
        "lmpop" | "blmpop" | "zmpop" | "bzmpop" => {
            (if has(b"right") { Part::Last } else { Part::First }, number(args.last()))
        }
        "hgetdel" => (Part::Fields(args.get(4..)?), 1),
        _ => return None,
    })
}

/// About the buffer for those replies. A pop from several keys counts for each.
pub(super) fn reply_bytes(core: &Core, mut db: usize, multi: &Multi) -> usize {
    let mut counts = BTreeMap::<(usize, &[u8], Part<'_>), usize>::new();
    for (command, args) in &multi.queued {
        if command.name == "select" {
            db = args.get(1).and_then(|arg| parse_u64(arg)).map_or(db, |db| db as usize);
        }
        let Some((part, count)) = removal(command, args) else { continue };
        keys::visit(command, &args.iter().map(Vec::as_slice).collect::<Vec<_>>(), |at, _| {
            let Some(key) = args.get(at) else { return };
            let sum = counts.entry((db, key, part)).or_default();
            *sum = sum.saturating_add(count);
        });
    }
    let bytes = |((db, key, part), count): ((usize, &[u8], Part<'_>), usize)| {
        Some(part_bytes(&core.store.stored_key(db, key)?.value(), part, count))
    };
    counts.into_iter().filter_map(bytes).sum()
}

fn part_bytes(value: &Value, part: Part<'_>, count: usize) -> usize {
    match (value, part) {
        (Value::List(list), _) => {
            let start = if part == Part::Last { list.len().saturating_sub(count) } else { 0 };
            list.iter_from(start).take(count).map(|it| buffer_bytes(it.len())).sum()
        }
        // Other members may go, which are taken to be like these.
        (Value::Set(set), _) => set.iter().take(count).map(|it| buffer_bytes(it.len())).sum(),
        (Value::SortedSet(set), _) => {
            set.iter().take(count).map(|it| buffer_bytes(it.0.len())).sum()
        }
        (Value::Hash(hash), Part::Fields(names)) => {
            names.iter().filter_map(|name| hash.get(name)).map(|it| buffer_bytes(it.len())).sum()
        }
        (Value::String(text), _) => buffer_bytes(text.len()),
        _ => 0,
    }
}

/// What an element takes in a reply's buffer, which doubles as small ones fill it.
fn buffer_bytes(len: usize) -> usize {
    if len > UNCHECKED_BYTES { len } else { 2 * (len + FRAMING_BYTES) }
}
