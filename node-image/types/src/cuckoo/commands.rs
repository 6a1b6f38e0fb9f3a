//! The CF commands.

use holdfast_wire::resp::ReplyBuf;

use super::encoding;
use super::filter::{
    BUCKET_SIZE_MAX, Counts, Cuckoo, EXPANSION_MAX, Entry, ITERATIONS_MAX, Settings, Shape,
};
use crate::bloom::layers::{EXISTS, NOT_FOUND, UNKNOWN_ARGUMENT, letter, refusal};
use crate::command::{Access, Command, Error, KeyArgs, KeyUse, is_keyword};
use crate::integer::parse_i64;
use crate::keyspace::{Keyspace, key_of};
use crate::pages::Pages;

const CAPACITY_MAX: i64 = 1 << 30;

/// Redis' `cf-max-expansions`. It is checked once per command, which may then add more layers.
const OPEN_LAYERS_MAX: usize = 32;

const BAD_CAPACITY: Error = Error::new("Bad capacity");
const BAD_POSITION: Error = Error::new("Invalid position");

const LOOKUP: &str = "O(k), where k is the number of sub-filters";
const INSERTION: &str = "O(k + i) for k sub-filters and i iterations";
const INSERTIONS: &str = "O(n * (k + i)) for n items, k sub-filters and i iterations";
const PER_BYTE: &str = "O(n), where n is the size of the data";

pub(super) const ALL: &[Command] = &[
    Command {
        name: "cf.add",
        arity: 3,
        summary: "Adds an item to a cuckoo filter, which it creates if needed.",
        complexity: INSERTION,
        handler: |keys, reply, args| add(keys, reply, args, Insertion::ONE),
        ..Command::GROW
    },
    Command {
        name: "cf.addnx",
        arity: 3,
        summary: "Adds an item to a cuckoo filter, unless the filter may contain it.",
        complexity: INSERTION,
        handler: |keys, reply, args| {
            add(keys, reply, args, Insertion { is_unique: true, ..Insertion::ONE })
        },
        ..Command::GROW
    },
    Command {
        name: "cf.compact",
        access: Access::Write,
        summary: "Moves the items of a cuckoo filter to older sub-filters, and frees empty ones.",
        complexity: "O(n * k) for n slots and k sub-filters",
        handler: compact,
        ..Command::GROW
    },
    Command {
        name: "cf.count",
        arity: 3,
        is_fast: true,
        summary: "Returns an upper bound on how often a cuckoo filter contains an item.",
        complexity: LOOKUP,
        handler: count,
        ..Command::READ
    },
    Command {
        name: "cf.debug",
        is_fast: true,
        summary: "Describes a cuckoo filter in one line.",
        handler: debug,
        ..Command::READ
    },
    Command {
        name: "cf.del",
        arity: 3,
        access: Access::Write,
        is_fast: true,
        keys: &[KeyArgs::One(1, KeyUse::Delete)],
        summary: "Removes one copy of an item from a cuckoo filter.",
        complexity: "O(k) for k sub-filters, and a compaction once a tenth has been deleted",
        handler: delete,
        ..Command::GROW
    },
    Command {
        name: "cf.exists",
        arity: 3,
        is_fast: true,
        summary: "Checks whether a cuckoo filter may contain an item.",
        complexity: LOOKUP,
        handler: exists,
        ..Command::READ
    },
    Command {
        name: "cf.info",
        is_fast: true,
        summary: "Returns the size, counters and settings of a cuckoo filter.",
        handler: describe,
        ..Command::READ
    },
    Command {
        name: "cf.insert",
        arity: -4,
        summary: "Adds items to a cuckoo filter, which it can create with a given capacity.",
        complexity: INSERTIONS,
        handler: |keys, reply, args| add(keys, reply, args, Insertion::parse(args, false)?),
        ..Command::GROW
    },
    Command {
        name: "cf.insertnx",
        arity: -4,
        summary: "Adds the items that a cuckoo filter certainly lacks.",
        complexity: INSERTIONS,
        handler: |keys, reply, args| add(keys, reply, args, Insertion::parse(args, true)?),
        ..Command::GROW
    },
    Command {
        name: "cf.loadchunk",
        arity: 4,
        summary: "Loads a chunk that CF.SCANDUMP returned.",
        complexity: PER_BYTE,
        handler: load_chunk,
        ..Command::GROW
    },
    Command {
        name: "cf.mexists",
        arity: -3,
        is_fast: true,
        summary: "Checks for each item whether a cuckoo filter may contain it.",
        complexity: "O(n * k) for n items and k sub-filters",
        handler: |keys, reply, args| {
            reply.array(args.len().saturating_sub(2));
            exists(keys, reply, args)
        },
        ..Command::READ
    },
    Command {
        name: "cf.reserve",
        arity: -3,
        is_fast: true,
        summary: "Creates an empty cuckoo filter with a capacity.",
        handler: reserve,
        ..Command::GROW
    },
    Command {
        name: "cf.scandump",
        arity: 3,
        summary: "Returns the next chunk of a cuckoo filter, for CF.LOADCHUNK.",
        complexity: PER_BYTE,
        handler: scan_dump,
        ..Command::READ
    },
];

/// For several commands, Redis treats a key of another type as missing.
fn or_missing<T>(found: Result<Option<T>, Error>) -> Option<T> {
    found.ok().flatten()
}

fn create(
    keys: &mut dyn Keyspace,
    key: &[u8],
    settings: Settings,
    counts: Counts,
    layers: u64,
) -> Result<(), Error> {
    if keys.get::<Cuckoo>(key)?.is_some() {
        return Err(EXISTS);
    }
    let shapes = settings.shapes(layers);
    let shapes = shapes.map_err(|error| refusal(error, "Couldn't create filter!"))?;
    keys.reserve(shapes.iter().map(Shape::heap_bytes).sum())?;
    let tables = shapes.into_iter().map(|shape| (shape, Pages::zeroed(shape.bytes())));
    keys.put(key, Box::new(Cuckoo::new(settings, counts, tables)));
    Ok(())
}

/// The number of buckets for a capacity, if that is within its range.
fn buckets_for(capacity: i64, bucket_size: u64) -> Option<u64> {
    let is_valid = (2 * bucket_size as i64..=CAPACITY_MAX).contains(&capacity);
    is_valid.then(|| (capacity as u64 / bucket_size).next_power_of_two())
}

fn reserve(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    let Some([_, key, capacity, options @ ..]) = (args.len() % 2 == 1).then_some(args) else {
        return Err(Error::wrong_arity(args));
    };
    let capacity = parse_i64(capacity).ok_or(BAD_CAPACITY)?;
    // Like Redis, this ignores arguments that it does not know.
    let option = |name: &str, min: i64, max: u64, default: u64| {
        let Some(at) = options.iter().position(|arg| is_keyword(arg, name)) else {
            return Ok(default);
        };
        match options.get(at + 1).and_then(|value| parse_i64(value)) {
            Some(value) if (min..=max as i64).contains(&value) => Ok(value as u64),
            Some(_) => {
                Err(Error::text(format!("{name}: value must be in the range [{min}, {max}]")))
            }
            None => Err(Error::text(format!("Couldn't parse {name}"))),
        }
    };
    let iterations = option("MAXITERATIONS", 1, ITERATIONS_MAX, Settings::DEFAULT.iterations)?;
    let bucket_size = option("BUCKETSIZE", 1, BUCKET_SIZE_MAX, Settings::DEFAULT.bucket_size)?;
    let expansion = match option("EXPANSION", 0, EXPANSION_MAX, Settings::DEFAULT.expansion)? {
        0 => 0,
        factor => factor.next_power_of_two(),
    };
    let buckets = buckets_for(capacity, bucket_size)
        .ok_or(Error::new("Capacity must be in the range [2 * BUCKETSIZE, 1073741824]"))?;
    let settings = Settings { buckets, bucket_size, iterations, expansion };
    create(keys, key, settings, Counts::default(), 1)?;
    keys.commit(args, "cf.reserve");
    reply.ok();
    Ok(())
}

/// What distinguishes the four commands that add items.
#[derive(Debug, Clone, Copy)]
struct Insertion {
    /// The position of the first item.
    first: usize,
    /// Of the filter to create if the key does not exist.
    buckets: Option<u64>,
    is_unique: bool,
    is_list: bool,
}

impl Insertion {
    const ONE: Self = Self {
        first: 2,
        buckets: Some(Settings::DEFAULT.buckets),
        is_unique: false,
        is_list: false,
    };

    fn parse(args: &[&[u8]], is_unique: bool) -> Result<Self, Error> {
        let (mut buckets, mut may_create) = (Settings::DEFAULT.buckets, true);
        let mut rest = args.iter().skip(2);
        while let Some(option) = rest.next() {
            match letter(option, 0) {
                b'i' => break,
                b'n' => may_create = false,
                b'c' => {
                    let value = rest.next().ok_or_else(|| Error::wrong_arity(args))?;
                    let capacity = parse_i64(value).ok_or(BAD_CAPACITY)?;
                    buckets =
                        buckets_for(capacity, Settings::DEFAULT.bucket_size).ok_or(Error::new(
                            "Capacity must be in the range [cf-bucket-size * 2, 1073741824]",
                        ))?;
                }
                _ => return Err(UNKNOWN_ARGUMENT),
            }
        }
        if rest.len() == 0 {
            return Err(Error::wrong_arity(args));
        }
        let (first, buckets) = (args.len() - rest.len(), may_create.then_some(buckets));
        Ok(Self { first, buckets, is_unique, is_list: true })
    }

    /// Replies for one item: 1 if it was added, 0 if it exists, -1 if there is no room.
    fn answer(&self, reply: &mut ReplyBuf, outcome: i64) {
        if reply.is_resp3() && !(self.is_unique && self.is_list) {
            reply.boolean(outcome == 1);
        } else {
            reply.integer(outcome);
        }
    }
}

/// How far a command has come with its items.
#[derive(Debug, Default)]
struct Progress<'a> {
    at: usize,
    is_changed: bool,
    /// Once the filter could not grow: the arguments so far, without the items that found no room.
    /// A replica would find the memory for those.
    logged: Option<Vec<&'a [u8]>>,
}

impl<'a> Progress<'a> {
    /// Returns false at an item that needs another layer, unless one has been refused.
    fn advance(
        &mut self,
        filter: &mut Cuckoo,
        reply: &mut ReplyBuf,
        args: &[&'a [u8]],
        insertion: &Insertion,
    ) -> bool {
        while let Some(item) = args.get(self.at) {
            let entry = Entry::of(item);
            if insertion.is_unique && filter.contains(entry) {
                insertion.answer(reply, 0);
            } else if filter.insert(entry) {
                insertion.answer(reply, 1);
                self.is_changed = true;
                self.logged.iter_mut().for_each(|logged| logged.push(item));
            } else if self.logged.is_some() {
                insertion.answer(reply, -1);
            } else {
                return false;
            }
            self.at += 1;
        }
        true
    }
}

fn add(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
    insertion: Insertion,
) -> Result<(), Error> {
    let key = key_of(args);
    let mut progress = Progress { at: insertion.first, ..Progress::default() };
    match keys.get::<Cuckoo>(key)? {
        Some(filter) if filter.layers().len() >= OPEN_LAYERS_MAX => {
            return Err(Error::new("Maximum expansions reached"));
        }
        Some(_) => {}
        None => {
            let buckets = insertion.buckets.ok_or(NOT_FOUND)?;
            create(keys, key, Settings { buckets, ..Settings::DEFAULT }, Counts::default(), 1)?;
        }
    }
    if insertion.is_list {
        reply.array(args.len() - insertion.first);
    }
    // Four copies of one item fill a layer, so a short command can add many. Each may be too small
    // to be refused, so they are reserved together.
    let (mut granted, mut added_bytes) = (None, 0);
    loop {
        let needed = keys.modify(key, |filter: &mut Cuckoo| {
            if let Some(shape) = granted.take() {
                filter.grow(shape);
            }
            let is_done = progress.advance(filter, reply, args, &insertion);
            Ok((!is_done).then(|| filter.next_shape()))
        })?;
        let Some(next) = needed.ok_or(NOT_FOUND)? else { break };
        added_bytes += next.as_ref().map_or(0, Shape::heap_bytes);
        match next.and_then(|shape| keys.reserve(added_bytes).map(|()| shape)) {
            Ok(shape) => granted = Some(shape),
            Err(error) if !insertion.is_list => return Err(error),
            Err(_) => progress.logged = Some(args.iter().take(progress.at).copied().collect()),
        }
    }
    if progress.is_changed {
        keys.commit(progress.logged.as_deref().unwrap_or(args), "cf.add");
    }
    Ok(())
}

fn exists(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    let filter = or_missing(keys.get::<Cuckoo>(key_of(args)));
    for item in args.iter().skip(2) {
        reply.boolean(filter.is_some_and(|filter| filter.contains(Entry::of(item))));
    }
    Ok(())
}

fn count(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    let [_, key, item] = args else { return Err(Error::wrong_arity(args)) };
    let filter = or_missing(keys.get::<Cuckoo>(key));
    reply.integer(filter.map_or(0, |filter| filter.count(Entry::of(item))) as i64);
    Ok(())
}

fn delete(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    let [_, key, item] = args else { return Err(Error::wrong_arity(args)) };
    let removal = keys.modify(key, |filter: &mut Cuckoo| Ok(filter.remove(Entry::of(item))));
    let is_removed = or_missing(removal).ok_or(Error::new("Not found"))?;
    if is_removed {
        keys.commit(args, "cf.del");
    }
    reply.boolean(is_removed);
    Ok(())
}

fn compact(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    let is_changed = keys.modify(key_of(args), |filter: &mut Cuckoo| Ok(filter.compact(true)));
    if or_missing(is_changed).ok_or(Error::new("Cuckoo filter was not found"))? {
        keys.commit(args, "cf.compact");
    }
    reply.ok();
    Ok(())
}

fn describe(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    let filter = keys.get::<Cuckoo>(key_of(args))?.ok_or(NOT_FOUND)?;
    let (settings, counts, layers) = (filter.settings(), filter.counts(), filter.layers());
    let all = [
        // The size that Redis reports, with its own structures. MEMORY USAGE has ours.
        ("Size", (40 + 16 * layers.len() + layers.table_bytes()) as u64),
        ("Number of buckets", settings.buckets),
        ("Number of filters", layers.len() as u64),
        ("Number of items inserted", counts.items),
        ("Number of items deleted", counts.deletes),
        ("Bucket size", settings.bucket_size),
        ("Expansion rate", settings.expansion),
        ("Max iterations", settings.iterations),
    ];
    reply.map(all.len());
    for (label, number) in all {
        reply.simple(label);
        reply.integer(number as i64);
    }
    Ok(())
}

fn debug(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    let filter = keys.get::<Cuckoo>(key_of(args))?.ok_or(NOT_FOUND)?;
    let Settings { buckets, bucket_size, iterations, expansion } = filter.settings();
    let (Counts { items, deletes }, layers) = (filter.counts(), filter.layers().len());
    reply.bulk_str(&format!(
        "bktsize:{bucket_size} buckets:{buckets} items:{items} deletes:{deletes} \
         filters:{layers} max_iterations:{iterations} expansion:{expansion}"
    ));
    Ok(())
}

fn scan_dump(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    let [_, key, iterator] = args else { return Err(Error::wrong_arity(args)) };
    let iterator = parse_i64(iterator).filter(|iterator| *iterator >= 0).ok_or(BAD_POSITION)?;
    let filter = keys.get::<Cuckoo>(key)?.ok_or(NOT_FOUND)?;
    reply.array(2);
    let chunk = match iterator {
        // Redis does not even return the header of an empty filter.
        _ if filter.counts().items == 0 => None,
        0 => Some((1, encoding::header(filter))),
        _ if filter.layers().reply_chunk(reply, iterator).is_some() => return Ok(()),
        _ => None,
    };
    reply.integer(chunk.as_ref().map_or(0, |(next, _)| *next));
    match chunk {
        Some((_, bytes)) => reply.bulk(&bytes),
        None => reply.null(),
    }
    Ok(())
}

fn load_chunk(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    let [_, key, iterator, bytes] = args else { return Err(Error::wrong_arity(args)) };
    let iterator = parse_i64(iterator).filter(|iterator| *iterator != 0).ok_or(BAD_POSITION)?;
    match (iterator, keys.get::<Cuckoo>(key)?.is_some()) {
        (1, true) => return Err(EXISTS),
        (1, false) => {
            let (settings, counts, layers) =
                encoding::parse_header(bytes).map_err(|_| Error::new("Invalid header"))?;
            create(keys, key, settings, counts, layers)?;
        }
        (_, false) => return Err(NOT_FOUND),
        (_, true) => {
            let is_loaded = keys.modify(key, |filter: &mut Cuckoo| {
                Ok(!bytes.is_empty() && filter.layers_mut().load_chunk(iterator, bytes).is_ok())
            })?;
            if is_loaded != Some(true) {
                return Err(Error::new("Couldn't load chunk!"));
            }
        }
    }
    keys.commit(args, "cf.loadchunk");
    reply.ok();
    Ok(())
}
