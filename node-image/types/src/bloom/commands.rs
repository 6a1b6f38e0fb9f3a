//! The BF commands.

use holdfast_wire::resp::ReplyBuf;

use super::filter::{Bloom, FULL, Settings, Shape, WIDE_HASH};
use super::layers::{BadChunk, EXISTS, Layer, NOT_FOUND, refusal};
use super::request::Request;
use super::{encoding, valkey};
use crate::command::{Command, Error, is_keyword};
use crate::integer::parse_i64;
use crate::keyspace::{Keyspace, key_of};
use crate::pages::Pages;

const PER_ITEM: &str = "O(k), where k is the number of hash functions of all sub-filters";
const PER_ITEMS: &str = "O(k * n) for n items and k hash functions in all sub-filters";
const PER_BYTE: &str = "O(n), where n is the size of the data";
const BAD_DATA: &str = "ERR received bad data";

pub(super) const ALL: &[Command] = &[
    Command {
        name: "bf.add",
        arity: 3,
        summary: "Adds an item to a Bloom filter, which it creates if needed.",
        complexity: PER_ITEM,
        handler: |keys, reply, args| add(keys, reply, args, 2, &Request::DEFAULT)?.1,
        ..Command::GROW
    },
    Command {
        name: "bf.card",
        is_fast: true,
        since: "2.4.4",
        summary: "Returns how many items a Bloom filter has accepted as new.",
        handler: card,
        ..Command::READ
    },
    Command {
        name: "bf.debug",
        is_fast: true,
        summary: "Describes each sub-filter of a Bloom filter.",
        handler: debug,
        ..Command::READ
    },
    Command {
        name: "bf.exists",
        arity: 3,
        is_fast: true,
        summary: "Checks whether a Bloom filter may contain an item.",
        complexity: PER_ITEM,
        handler: exists,
        ..Command::READ
    },
    Command {
        name: "bf.info",
        arity: -2,
        is_fast: true,
        summary: "Returns the capacity, size and counters of a Bloom filter.",
        handler: describe,
        ..Command::READ
    },
    Command {
        name: "bf.insert",
        arity: -4,
        summary: "Adds items to a Bloom filter, which it can create with the given settings.",
        complexity: PER_ITEMS,
        handler: |keys, reply, args| {
            let (request, first) = Request::of_insert(args)?;
            add_list(keys, reply, args, first, &request)
        },
        ..Command::GROW
    },
    Command {
        name: "bf.load",
        arity: 3,
        summary: "Creates a Bloom filter from its form in an append-only file of Valkey.",
        complexity: PER_BYTE,
        handler: load,
        ..Command::GROW
    },
    Command {
        name: "bf.loadchunk",
        arity: 4,
        summary: "Loads a chunk that BF.SCANDUMP returned.",
        complexity: PER_BYTE,
        handler: load_chunk,
        ..Command::GROW
    },
    Command {
        name: "bf.madd",
        arity: -3,
        summary: "Adds items to a Bloom filter, which it creates if needed.",
        complexity: PER_ITEMS,
        handler: |keys, reply, args| add_list(keys, reply, args, 2, &Request::DEFAULT),
        ..Command::GROW
    },
    Command {
        name: "bf.mexists",
        arity: -3,
        is_fast: true,
        summary: "Checks for each item whether a Bloom filter may contain it.",
        complexity: PER_ITEMS,
        handler: |keys, reply, args| {
            reply.array(args.len().saturating_sub(2));
            exists(keys, reply, args)
        },
        ..Command::READ
    },
    Command {
        name: "bf.reserve",
        arity: -4,
        is_fast: true,
        summary: "Creates an empty Bloom filter with an error rate and a capacity.",
        handler: reserve,
        ..Command::GROW
    },
    Command {
        name: "bf.scandump",
        arity: 3,
        summary: "Returns the next chunk of a Bloom filter, for BF.LOADCHUNK.",
        complexity: PER_BYTE,
        handler: scan_dump,
        ..Command::READ
    },
];

fn create(
    keys: &mut dyn Keyspace,
    key: &[u8],
    settings: Settings,
    shapes: &[Shape],
) -> Result<(), Error> {
    keys.reserve(shapes.iter().map(Shape::heap_bytes).sum())?;
    let tables = shapes.iter().map(|shape| Pages::zeroed(shape.bytes as usize));
    keys.put(key, Box::new(Bloom::new(settings, shapes, tables)));
    Ok(())
}

fn reserve(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    let request = Request::of_reserve(args)?;
    if keys.get::<Bloom>(key_of(args))?.is_some() {
        return Err(EXISTS);
    }
    let (settings, shape) = request.plan()?;
    create(keys, key_of(args), settings, &[shape])?;
    keys.commit(args, "bf.reserve");
    reply.ok();
    Ok(())
}

/// Adds the items from position `first`, and replies for each, until the filter cannot grow.
/// Returns the position that it reached, and why it stopped there. Only the items before it are
/// logged, because a replica would find the memory for the others.
fn add(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
    first: usize,
    request: &Request<'_>,
) -> Result<(usize, Result<(), Error>), Error> {
    let (key, mut at, mut is_changed, mut granted) = (key_of(args), first, false, None);
    let outcome = loop {
        let needed = keys.modify(key, |filter: &mut Bloom| {
            if let Some(shape) = granted.take() {
                filter.grow(shape);
            }
            while let Some(item) = args.get(at) {
                let Some(is_new) = filter.add(item) else { return Ok(Some(filter.next_shape())) };
                reply.boolean(is_new);
                (at, is_changed) = (at + 1, is_changed || is_new);
            }
            Ok(None)
        })?;
        match needed {
            Some(None) => break Ok(()),
            Some(Some(next)) => {
                match next.and_then(|shape| keys.reserve(shape.heap_bytes()).map(|()| shape)) {
                    Ok(shape) => granted = Some(shape),
                    Err(error) => break Err(error),
                }
            }
            None if request.may_create && !is_changed => {
                let (settings, shape) = request.plan()?;
                create(keys, key, settings, &[shape])?;
                is_changed = true;
            }
            None => return Err(NOT_FOUND),
        }
    };
    if is_changed {
        keys.commit(args.get(..at).unwrap_or(args), "bf.add");
    }
    Ok((at, outcome))
}

fn add_list(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
    first: usize,
    request: &Request<'_>,
) -> Result<(), Error> {
    let mark = reply.mark();
    let (mut at, outcome) = add(keys, reply, args, first, request)?;
    if let Err(error) = outcome {
        // Redis ends the reply at a full filter, but goes on after a failure to grow.
        let count = if error == FULL { 1 } else { usize::MAX };
        let filter = keys.get::<Bloom>(key_of(args)).ok().flatten();
        for item in args.iter().skip(at).take(count) {
            if filter.is_some_and(|filter| filter.contains(item)) {
                reply.boolean(false);
            } else {
                reply.error(&error.0);
            }
            at += 1;
        }
    }
    reply.array_at(mark, at - first);
    Ok(())
}

fn exists(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    // As in Redis, a key of another type contains nothing.
    let filter = keys.get::<Bloom>(key_of(args)).ok().flatten();
    for item in args.iter().skip(2) {
        reply.boolean(filter.is_some_and(|filter| filter.contains(item)));
    }
    Ok(())
}

fn card(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    reply.integer(keys.get::<Bloom>(key_of(args))?.map_or(0, Bloom::items) as i64);
    Ok(())
}

fn describe(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    if args.len() > 3 {
        return Err(Error::wrong_arity(args));
    }
    let filter = keys.get::<Bloom>(key_of(args))?.ok_or(NOT_FOUND)?;
    let (settings, layers) = (filter.settings(), filter.layers());
    // The size that Redis reports, with its own structures. MEMORY USAGE has ours.
    let size = 32 + 64 * layers.len() + layers.table_bytes();
    let all = [
        ("capacity", "Capacity", Some(layers.iter().map(|layer| layer.shape.capacity).sum())),
        ("size", "Size", Some(size as u64)),
        ("filters", "Number of filters", Some(layers.len() as u64)),
        ("items", "Number of items inserted", Some(filter.items())),
        ("expansion", "Expansion rate", settings.is_scaling().then_some(settings.expansion)),
    ];
    let wanted = args.get(2);
    let chosen = all.iter().filter(|(name, ..)| wanted.is_none_or(|arg| is_keyword(arg, name)));
    let has_labels = wanted.is_none() || reply.is_resp3();
    match chosen.clone().count() {
        0 => return Err(Error::new("Invalid information value")),
        count if has_labels => reply.map(count),
        count => reply.array(count),
    }
    for (_, label, value) in chosen {
        if has_labels {
            reply.simple(label);
        }
        match value {
            Some(number) => reply.integer(*number as i64),
            None => reply.null(),
        }
    }
    Ok(())
}

fn debug(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    let filter = keys.get::<Bloom>(key_of(args))?.ok_or(NOT_FOUND)?;
    let width = if filter.settings().options & WIDE_HASH == 0 { 32 } else { 64 };
    reply.array(1 + filter.layers().len());
    reply.bulk_str(&format!("size:{}", filter.items()));
    for Layer { shape, .. } in filter.layers().iter() {
        let Shape { bytes, bits, hashes, capacity, items, .. } = shape;
        reply.bulk_str(&format!(
            "bytes:{bytes} bits:{bits} hashes:{hashes} hashwidth:{width} capacity:{capacity} \
             size:{items} ratio:{}",
            six_digits(shape.error)
        ));
    }
    Ok(())
}

/// C's `%g` for a number between 0 and 1.
fn six_digits(rate: f64) -> String {
    let text = format!("{rate:.5e}");
    let rounded = text.parse().unwrap_or(rate);
    match text.split_once("e-") {
        Some((digits, exponent)) if rounded < 1e-4 => {
            format!("{}e-{exponent:0>2}", digits.trim_end_matches('0').trim_end_matches('.'))
        }
        _ => rounded.to_string(),
    }
}

fn scan_dump(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    let [_, key, iterator] = args else { return Err(Error::wrong_arity(args)) };
    let filter = keys.get::<Bloom>(key)?.ok_or(NOT_FOUND)?;
    let iterator = parse_i64(iterator).ok_or(Error::new("Second argument must be numeric"))?;
    reply.array(2);
    let (next, bytes) = match iterator {
        0 => (1, encoding::header(filter)),
        _ if filter.layers().reply_chunk(reply, iterator).is_some() => return Ok(()),
        _ => (0, Vec::new()),
    };
    reply.integer(next);
    reply.bulk(&bytes);
    Ok(())
}

fn load_chunk(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    let [_, key, iterator, bytes] = args else { return Err(Error::wrong_arity(args)) };
    let iterator = parse_i64(iterator).ok_or(Error::new("ERR Second argument must be numeric"))?;
    let loaded = keys.modify(key, |filter: &mut Bloom| {
        filter.layers_mut().load_chunk(iterator, bytes).map_err(|error| match error {
            BadChunk::Iterator => Error::new(BAD_DATA),
            BadChunk::Outside => Error::new("ERR invalid offset - no link found"),
            BadChunk::TooLong => Error::new("ERR invalid chunk - Too big for current filter"),
        })
    })?;
    if loaded.is_none() {
        if iterator != 1 {
            return Err(NOT_FOUND);
        }
        let (settings, shapes) =
            encoding::parse_header(bytes).map_err(|error| refusal(error, BAD_DATA))?;
        create(keys, key, settings, &shapes)?;
    }
    keys.commit(args, "bf.loadchunk");
    reply.ok();
    Ok(())
}

fn load(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    let [_, key, payload] = args else { return Err(Error::wrong_arity(args)) };
    if keys.get::<Bloom>(key)?.is_some() {
        return Err(Error::new("BUSYKEY Target key name already exists."));
    }
    keys.reserve(payload.len())?;
    let filter = valkey::load(payload);
    keys.put(key, filter.map_err(|error| refusal(error, "ERR bloom object decoding failed"))?);
    keys.commit(args, "bf.load");
    reply.ok();
    Ok(())
}
