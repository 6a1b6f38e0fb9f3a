//! The TOPK commands.
//!
//! The seed of a write is a counter that is saved with the sketch, so replicas decide alike.

use holdfast_wire::resp::ReplyBuf;

use super::decay::Dice;
use super::ranking::Ranking;
use super::{BUCKETS_MAX, DEPTH_MAX, INCREMENT_MAX, K_MAX, TopK, is_decay};
use crate::command::{Command, Error, KeyArgs, KeyUse, is_keyword, parse_f64};
use crate::integer::parse_u64;
use crate::keyspace::{Keyspace, key_of};
use crate::pages::Pages;

const PER_ITEM: &str = "O(N * (K + D)) for N items, a list of K and depth D";
const READ: Command = Command { since: "2.0.0", ..Command::READ };
const ADD: Command = Command {
    since: "2.0.0",
    keys: &[KeyArgs::One(1, KeyUse::ReadWrite)],
    complexity: PER_ITEM,
    ..Command::GROW
};

pub(super) const COMMANDS: &[Command] = &[
    Command {
        name: "topk.reserve",
        arity: -3,
        is_fast: true,
        since: "2.0.0",
        summary: "Creates a Top-K sketch.",
        handler: reserve,
        ..Command::GROW
    },
    Command {
        name: "topk.add",
        arity: -3,
        summary: "Counts items once, and returns the items that they displace from the list.",
        handler: add,
        ..ADD
    },
    Command {
        name: "topk.incrby",
        arity: -4,
        summary: "Adds to the counts of items, and returns the items that they displace.",
        handler: increment,
        ..ADD
    },
    Command {
        name: "topk.query",
        arity: -3,
        summary: "Returns whether items are in the list of the most frequent.",
        complexity: "O(N * K) for N items and a list of K",
        handler: query,
        ..READ
    },
    Command {
        name: "topk.count",
        arity: -3,
        summary: "Returns the estimated counts of items.",
        complexity: PER_ITEM,
        handler: count,
        ..READ
    },
    Command {
        name: "topk.list",
        arity: -2,
        summary: "Returns the most frequent items in descending order.",
        complexity: "O(K * log(K)) for a list of K",
        handler: list,
        ..READ
    },
    Command {
        name: "topk.info",
        is_fast: true,
        summary: "Returns the parameters of a Top-K sketch.",
        handler: describe,
        ..READ
    },
];

const NO_KEY: Error = Error::new("TopK: key does not exist");

/// Redis has these spaces too.
const BAD_INCREMENT: &str = concat!(
    "TopK: increment must be an integer greater or equal to 0                            ",
    "and smaller or equal to 100,000"
);

fn reserve(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    let [key, k, width, depth, decay]: [&[u8]; 5] = match *args {
        [_, key, k] => [key, k, b"8", b"7", b"0.9"],
        [_, key, k, width, depth, decay] => [key, k, width, depth, decay],
        _ => return Err(Error::wrong_arity(args)),
    };
    if !matches!(keys.object(key), Ok(None)) {
        return Err(Error::new("TopK: key already exists"));
    }
    let size = |arg, name| {
        let number = parse_u64(arg).filter(|number| (1..=u32::MAX.into()).contains(number));
        number.ok_or_else(|| Error::text(format!("TopK: invalid {name}")))
    };
    let (k, width, depth) = (size(k, "k")?, size(width, "width")?, size(depth, "depth")?);
    let decay = parse_f64(decay).filter(|decay| is_decay(*decay));
    let decay = decay.ok_or(Error::new("TopK: invalid decay value. must be '<= 1' & '> 0'"))?;
    let bytes = TopK::table_bytes(k, width, depth).ok_or_else(|| {
        Error::text(format!(
            "TopK: k must be at most {K_MAX}, depth at most {DEPTH_MAX}, \
             and width * depth at most {BUCKETS_MAX}"
        ))
    })?;
    keys.reserve(Pages::heap_bytes_of(bytes) + Ranking::heap_bytes_of(k as usize))?;
    let (table, ranking) = (Pages::zeroed(bytes), Ranking::vacant(k as usize));
    let sketch = TopK { width: width as u32, depth: depth as u32, decay, table, ranking };
    keys.put(key, Box::new(sketch));
    keys.commit(args, "topk.reserve");
    reply.ok();
    Ok(())
}

fn add(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    let [_, _, items @ ..] = args else { return Err(Error::wrong_arity(args)) };
    apply(keys, reply, args, items.iter().map(|item| (*item, 1)), 0, "topk.add")
}

/// As in Redis, an invalid increment ends the reply with an error, and the pairs before it stay
/// applied.
fn increment(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    let (pairs, []) = args.get(2..).unwrap_or_default().as_chunks() else {
        return Err(Error::wrong_arity(args));
    };
    let valid = pairs.iter().map_while(|[item, increment]| {
        let increment = parse_u64(increment).filter(|number| *number <= INCREMENT_MAX.into())?;
        Some((*item, increment as u32))
    });
    let skipped = pairs.len() - valid.clone().count();
    apply(keys, reply, args, valid, skipped, "topk.incrby")
}

/// Applies items with their increments. The last `skipped` pairs of the arguments are not valid.
fn apply<'a>(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
    valid: impl Iterator<Item = (&'a [u8], u32)> + Clone,
    skipped: usize,
    event: &str,
) -> Result<(), Error> {
    let (key, len) = (key_of(args), valid.clone().count());
    reply.array(len + skipped.min(1));
    let done = keys.modify(key, |sketch: &mut TopK| {
        let mut dice = Dice::new(sketch.ranking.rolls.into());
        for (item, increment) in valid {
            match sketch.add(item, increment, &mut dice) {
                Some(displaced) => reply.bulk(&displaced),
                None => reply.null(),
            }
        }
        sketch.ranking.rolls = sketch.ranking.rolls.wrapping_add(dice.is_used().into());
        Ok(())
    });
    done?.ok_or(NO_KEY)?;
    if skipped > 0 {
        reply.error(BAD_INCREMENT);
    }
    if len == 0 {
        return Ok(());
    }
    keys.commit(args.split_at(args.len() - 2 * skipped).0, event);
    Ok(())
}

fn query(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    let [_, key, items @ ..] = args else { return Err(Error::wrong_arity(args)) };
    let sketch = keys.get::<TopK>(key)?.ok_or(NO_KEY)?;
    reply.array(items.len());
    items.iter().for_each(|item| reply.boolean(sketch.contains(item)));
    Ok(())
}

fn count(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    let [_, key, items @ ..] = args else { return Err(Error::wrong_arity(args)) };
    let sketch = keys.get::<TopK>(key)?.ok_or(NO_KEY)?;
    reply.array(items.len());
    items.iter().for_each(|item| reply.integer(sketch.estimate(item).into()));
    Ok(())
}

fn list(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    let (key, with_count) = match args {
        [_, key] => (key, false),
        [_, key, keyword] if is_keyword(keyword, "WITHCOUNT") => (key, true),
        [_, _, _] => return Err(Error::new("WITHCOUNT keyword expected")),
        _ => return Err(Error::wrong_arity(args)),
    };
    let items = keys.get::<TopK>(key)?.ok_or(NO_KEY)?.ranking.sorted();
    reply.array(items.len() * (1 + usize::from(with_count)));
    for (item, count) in items {
        reply.bulk(item);
        if with_count {
            reply.integer(count.into());
        }
    }
    Ok(())
}

fn describe(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    let [_, key] = args else { return Err(Error::wrong_arity(args)) };
    let TopK { width, depth, decay, ranking, .. } = keys.get::<TopK>(key)?.ok_or(NO_KEY)?;
    reply.map(4);
    for (name, value) in [("k", ranking.len() as u32), ("width", *width), ("depth", *depth)] {
        reply.simple(name);
        reply.integer(value.into());
    }
    reply.simple("decay");
    reply.double(*decay);
    Ok(())
}
