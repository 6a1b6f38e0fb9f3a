//! The commands that read a set without searching it.

use std::collections::BTreeSet;
use std::ops::{Bound, RangeBounds};

use holdfast_vectors::{NodeId, Storage};
use holdfast_wire::resp::ReplyBuf;

use super::VectorSet;
use super::arguments::wrong_arity;
use super::elements::Element;
use crate::command::{Error, is_keyword};
use crate::integer::parse_i64;
use crate::keyspace::{Keyspace, key_of};
use crate::random::Random;

/// With a negative count, the size of the set does not bound the reply.
const REPEATS_MAX: u64 = 1_000_000;

type Done = Result<(), Error>;

/// The element that the second argument names.
fn element<'a>(
    keys: &'a mut dyn Keyspace,
    args: &[&[u8]],
) -> Result<Option<(&'a VectorSet, NodeId, &'a Element)>, Error> {
    let set = keys.get::<VectorSet>(key_of(args))?;
    Ok(set.and_then(|set| set.elements.find(args.get(2)?).map(|(id, it)| (set, id, it))))
}

pub(super) fn count(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Done {
    reply.integer(keys.get::<VectorSet>(key_of(args))?.map_or(0, |set| set.graph.len() as i64));
    Ok(())
}

pub(super) fn dimensions(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Done {
    let set = keys.get::<VectorSet>(key_of(args))?.ok_or(Error::new("ERR key does not exist"))?;
    reply.integer(set.shape.dimensions as i64);
    Ok(())
}

pub(super) fn is_member(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Done {
    reply.boolean(element(keys, args)?.is_some());
    Ok(())
}

pub(super) fn attributes(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Done {
    reply_attributes(reply, element(keys, args)?.map(|(.., element)| element));
    Ok(())
}

pub(super) fn reply_attributes(reply: &mut ReplyBuf, element: Option<&Element>) {
    match element.and_then(|element| element.attributes.as_deref()) {
        Some(attributes) => reply.bulk(attributes),
        None => reply.null(),
    }
}

pub(super) fn embedding(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Done {
    if !args.iter().skip(3).all(|option| is_keyword(option, "RAW")) {
        return Err(Error::new("ERR invalid option"));
    }
    let Some((set, id, _)) = element(keys, args)? else {
        reply.null();
        return Ok(());
    };
    let stored = set.stored(id);
    let numbers = if args.len() > 3 {
        let range = (set.shape.storage == Storage::Q8).then_some(stored.range);
        reply.array(3 + usize::from(range.is_some()));
        reply.simple(set.shape.storage_name());
        reply.bulk(&stored.bytes);
        [stored.length].into_iter().chain(range).collect()
    } else {
        reply.array(set.shape.dimensions);
        set.shape.numbers(&stored)
    };
    numbers.into_iter().for_each(|number| reply.double(number.into()));
    Ok(())
}

pub(super) fn links(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Done {
    let has_scores = match args {
        [_, _, _] => false,
        [_, _, _, option] if is_keyword(option, "WITHSCORES") => true,
        _ => return Err(wrong_arity("VLINKS")),
    };
    let Some((set, id, _)) = element(keys, args)? else {
        reply.null();
        return Ok(());
    };
    let (level, own) = (set.graph.level(id).unwrap_or(0), set.stored(id));
    reply.array(level + 1);
    for layer in (0..=level).rev() {
        let mut others: Vec<_> = set.graph.links(id, layer).collect();
        others.sort_by_key(|other| set.graph.key(*other));
        if has_scores {
            reply.map(others.len());
        } else {
            reply.array(others.len());
        }
        for other in others {
            reply.bulk(set.name(other));
            if has_scores {
                let score = 1.0 - set.shape.distance(&own, &set.stored(other)) / 2.0;
                reply.double(score.into());
            }
        }
    }
    Ok(())
}

pub(super) fn describe(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Done {
    let Some(set) = keys.get::<VectorSet>(key_of(args))? else {
        reply.null_array();
        return Ok(());
    };
    let numbers = [
        ("hnsw-m", set.shape.m),
        ("vector-dim", set.shape.dimensions),
        ("projection-input-dim", set.shape.inputs()),
        ("size", set.graph.len()),
        ("max-level", set.graph.entry().and_then(|entry| set.graph.level(entry)).unwrap_or(0)),
        ("attributes-count", set.elements.with_attributes()),
        // Redis numbers the sets of a process for its threads.
        ("vset-uid", 0),
        ("hnsw-max-node-uid", set.last_key as usize),
    ];
    reply.map(1 + numbers.len());
    reply.simple("quant-type");
    reply.simple(set.shape.storage_name());
    for (name, number) in numbers {
        reply.simple(name);
        reply.integer(number as i64);
    }
    Ok(())
}

pub(super) fn sample(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Done {
    let count = match args {
        [_, _] => None,
        [_, _, count] => {
            Some(parse_i64(count).ok_or(Error::new("ERR COUNT value is not an integer"))?)
        }
        _ => return Err(wrong_arity("VRANDMEMBER")),
    };
    let mut random = Random::new(keys.seed());
    let set = if count == Some(0) { None } else { keys.get::<VectorSet>(key_of(args))? };
    match (set, count) {
        (None, None) => reply.null(),
        (None, Some(_)) => reply.array(0),
        (Some(set), None) => {
            reply.bulk(set.elements.sample(&mut random).map_or(&[], |id| set.name(id)));
        }
        (Some(set), Some(count)) => {
            let ids = sampled(set, count, &mut random)?;
            reply.array(ids.len());
            ids.into_iter().for_each(|id| reply.bulk(set.name(id)));
        }
    }
    Ok(())
}

fn sampled(set: &VectorSet, count: i64, random: &mut Random) -> Result<Vec<NodeId>, Error> {
    if count < 0 && count.unsigned_abs() > REPEATS_MAX {
        return Err(Error::text(format!("ERR COUNT value must be at least -{REPEATS_MAX}")));
    }
    let (wanted, len) = (count.unsigned_abs() as usize, set.graph.len());
    if count < 0 || wanted < len / 2 {
        let mut seen = BTreeSet::new();
        let draws = std::iter::from_fn(|| set.elements.sample(random));
        return Ok(draws.filter(|id| count < 0 || seen.insert(*id)).take(wanted).collect());
    }
    let mut rest: Vec<_> = set.elements.all().map(|(id, _)| id).collect();
    let draw = |left: usize| rest.swap_remove(random.below(left as u64) as usize);
    Ok((1..=len).rev().take(wanted).map(draw).collect())
}

pub(super) fn range(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Done {
    let (key, start, end, count) = match *args {
        [_, key, start, end] => (key, start, end, -1),
        [_, key, start, end, count] => {
            (key, start, end, parse_i64(count).ok_or(Error::new("ERR invalid COUNT value"))?)
        }
        _ => return Err(wrong_arity("VRANGE")),
    };
    let bounds = (
        parse_bound(start).ok_or(Error::new("ERR invalid start range format"))?,
        parse_bound(end).ok_or(Error::new("ERR invalid end range format"))?,
    );
    if start == b"+" || end == b"-" {
        return Err(Error::new("ERR '-' can only be used as first argument, '+' only as second"));
    }
    let set = keys.get::<VectorSet>(key)?;
    let names = || {
        let elements = set.into_iter().flat_map(|set| set.elements.starting_at(bounds.0));
        let names = elements.map(|(_, one)| &*one.name).take_while(|name| bounds.contains(name));
        names.take(usize::try_from(count).unwrap_or(usize::MAX))
    };
    reply.array(names().count());
    names().for_each(|name| reply.bulk(name));
    Ok(())
}

fn parse_bound(arg: &[u8]) -> Option<Bound<&[u8]>> {
    match arg {
        b"-" | b"+" => Some(Bound::Unbounded),
        [b'[', name @ ..] if !name.is_empty() => Some(Bound::Included(name)),
        [b'(', name @ ..] if !name.is_empty() => Some(Bound::Excluded(name)),
        _ => None,
    }
}
