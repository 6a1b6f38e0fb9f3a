//! The TDIGEST commands.

use holdfast_wire::resp::ReplyBuf;

use super::{COMPRESSION_MAX, TDigest};
use crate::command::{Command, Error, KeyArgs, KeyUse, is_keyword, parse_f64};
use crate::integer::parse_i64;
use crate::keyspace::Keyspace;
use crate::object::Object;

const READ: Command = Command { since: "2.4.0", is_fast: true, ..Command::READ };
const GROW: Command = Command { since: "2.4.0", ..Command::GROW };
const ESTIMATE: Command = Command {
    arity: -3,
    complexity: "O(N * log(C)) for N arguments and compression C, plus O(C) after a write",
    ..READ
};

pub(super) const COMMANDS: &[Command] = &[
    Command {
        name: "tdigest.create",
        arity: -2,
        is_fast: true,
        summary: "Creates a t-digest.",
        handler: create,
        ..GROW
    },
    Command {
        name: "tdigest.reset",
        is_fast: true,
        summary: "Removes all observations from a t-digest.",
        handler: reset,
        ..GROW
    },
    Command {
        name: "tdigest.add",
        arity: -3,
        summary: "Adds observations to a t-digest.",
        complexity: "O(N) for N observations",
        handler: add,
        ..GROW
    },
    Command {
        name: "tdigest.merge",
        arity: -4,
        keys: &[KeyArgs::One(1, KeyUse::Update), KeyArgs::Counted(2, KeyUse::Read)],
        summary: "Combines the observations of t-digests in one.",
        complexity: "O(N * C) for N t-digests of compression C",
        handler: merge,
        ..GROW
    },
    Command {
        name: "tdigest.min",
        summary: "Returns the smallest observation.",
        handler: |keys, reply, args| extreme(keys, reply, args, |digest| digest.min),
        ..READ
    },
    Command {
        name: "tdigest.max",
        summary: "Returns the largest observation.",
        handler: |keys, reply, args| extreme(keys, reply, args, |digest| digest.max),
        ..READ
    },
    Command {
        name: "tdigest.quantile",
        summary: "Estimates the values below which given fractions of the observations lie.",
        handler: quantile,
        ..ESTIMATE
    },
    Command {
        name: "tdigest.cdf",
        summary: "Estimates the fractions of the observations that lie below given values.",
        handler: cdf,
        ..ESTIMATE
    },
    Command {
        name: "tdigest.rank",
        summary: "Estimates how many observations are smaller than given values.",
        handler: |keys, reply, args| rank(keys, reply, args, false),
        ..ESTIMATE
    },
    Command {
        name: "tdigest.revrank",
        summary: "Estimates how many observations are larger than given values.",
        handler: |keys, reply, args| rank(keys, reply, args, true),
        ..ESTIMATE
    },
    Command {
        name: "tdigest.byrank",
        summary: "Estimates the values at given ranks, counted from the smallest.",
        handler: |keys, reply, args| by_rank(keys, reply, args, false),
        ..ESTIMATE
    },
    Command {
        name: "tdigest.byrevrank",
        summary: "Estimates the values at given ranks, counted from the largest.",
        handler: |keys, reply, args| by_rank(keys, reply, args, true),
        ..ESTIMATE
    },
    Command {
        name: "tdigest.trimmed_mean",
        arity: 4,
        is_fast: false,
        summary: "Estimates the mean of the observations between two quantiles.",
        complexity: "O(C) for compression C",
        handler: trimmed_mean,
        ..READ
    },
    Command {
        name: "tdigest.info",
        summary: "Returns the parameters and the size of a t-digest.",
        handler: describe,
        ..READ
    },
];

const DEFAULT_COMPRESSION: u32 = 100;

const NO_KEY: Error = Error::new("ERR T-Digest: key does not exist");
const WRONG_KEYWORD: Error = Error::new("ERR T-Digest: wrong keyword");
const OVERFLOW: Error = Error::new("ERR T-Digest: overflow detected");

fn refusal(reason: &str) -> Error {
    Error::text(format!("ERR T-Digest: {reason}"))
}

fn number(arg: &[u8], name: &str) -> Result<f64, Error> {
    parse_f64(arg).ok_or_else(|| refusal(&format!("error parsing {name}")))
}

fn parse_compression(arg: &[u8]) -> Result<u32, Error> {
    match parse_i64(arg) {
        None => Err(refusal("error parsing compression parameter")),
        Some(..=0) => Err(refusal("compression parameter needs to be a positive integer")),
        Some(number) if number > COMPRESSION_MAX.into() => {
            Err(refusal(&format!("compression parameter needs to be at most {COMPRESSION_MAX}")))
        }
        Some(number) => Ok(number as u32),
    }
}

fn create(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    let ([_, key] | [_, key, _, _]) = args else { return Err(Error::wrong_arity(args)) };
    if keys.get::<TDigest>(key)?.is_some() {
        return Err(refusal("key already exists"));
    }
    let compression = match args {
        [_, _, keyword, value] if is_keyword(keyword, "COMPRESSION") => parse_compression(value)?,
        [_, _] => DEFAULT_COMPRESSION,
        _ => return Err(WRONG_KEYWORD),
    };
    keys.put(key, Box::new(TDigest::new(compression)));
    keys.commit(args, "tdigest.create");
    reply.ok();
    Ok(())
}

fn reset(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    let [_, key] = args else { return Err(Error::wrong_arity(args)) };
    let compression = keys.get::<TDigest>(key)?.ok_or(NO_KEY)?.compression;
    keys.put(key, Box::new(TDigest::new(compression)));
    keys.commit(args, "tdigest.reset");
    reply.ok();
    Ok(())
}

fn add(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    let [_, key, values @ ..] = args else { return Err(Error::wrong_arity(args)) };
    let parse = |arg: &&[u8]| {
        let value = Some(number(arg, "val parameter")?).filter(|value| value.is_finite());
        value.ok_or_else(|| refusal("val parameter needs to be a finite number"))
    };
    let work_bytes = keys.get::<TDigest>(key)?.map_or(0, |it| it.work_bytes(values.len()));
    keys.afford(work_bytes + 2 * size_of::<f64>() * values.len(), "sorting the observations")?;
    let done = keys.modify(key, |digest: &mut TDigest| {
        let values = values.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
        if !digest.has_room_for(values.len() as f64) {
            return Err(OVERFLOW);
        }
        values.into_iter().for_each(|value| digest.add(value));
        Ok(())
    });
    done?.ok_or(NO_KEY)?;
    keys.commit(args, "tdigest.add");
    reply.ok();
    Ok(())
}

fn merge(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    let [_, key, count, rest @ ..] = args else { return Err(Error::wrong_arity(args)) };
    let old_compression = keys.get::<TDigest>(key)?.map(|digest| digest.compression);
    let count = parse_i64(count).ok_or_else(|| refusal("error parsing numkeys"))?;
    if count <= 0 {
        return Err(refusal("numkeys needs to be a positive integer"));
    }
    let split = rest.split_at_checked(count as usize);
    let (sources, options) = split.ok_or_else(|| Error::wrong_arity(args))?;
    // Redis ignores other arguments beside a known option, and replicates them.
    let find = |keyword| options.iter().position(|arg| is_keyword(arg, keyword));
    let value = |at: usize| options.get(at + 1).ok_or_else(|| Error::wrong_arity(args));
    let given = find("COMPRESSION").map(|at| parse_compression(value(at)?)).transpose()?;
    let overrides = find("OVERRIDE").is_some();
    if !options.is_empty() && given.is_none() && !overrides {
        return Err(WRONG_KEYWORD);
    }
    let kept = old_compression.filter(|_| !overrides);
    let mut largest = 0;
    for source in sources {
        largest = largest.max(keys.get::<TDigest>(source)?.ok_or(NO_KEY)?.compression);
    }
    let mut merged = TDigest::new(given.or(kept).unwrap_or(largest));
    for source in kept.map(|_| key).into_iter().chain(sources) {
        let source = keys.get::<TDigest>(source)?.ok_or(NO_KEY)?;
        if !merged.has_room_for(source.weight) {
            return Err(OVERFLOW);
        }
        let source = source.clone();
        keys.afford(
            merged.work_bytes(source.curve().centroids().count()),
            "merging the t-digests",
        )?;
        merged.absorb(&source);
    }
    keys.reserve(merged.heap_bytes())?;
    keys.put(key, Box::new(merged));
    keys.commit(args, "tdigest.merge");
    reply.ok();
    Ok(())
}

/// The digest at the first argument, and the other arguments, each parsed.
fn request<'a, T>(
    keys: &'a mut dyn Keyspace,
    args: &[&[u8]],
    parse: impl Fn(&[u8]) -> Result<T, Error>,
) -> Result<(&'a TDigest, Vec<T>), Error> {
    let [_, key, rest @ ..] = args else { return Err(Error::wrong_arity(args)) };
    let digest = keys.get::<TDigest>(key)?.ok_or(NO_KEY)?;
    Ok((digest, rest.iter().map(|arg| parse(arg)).collect::<Result<_, _>>()?))
}

fn reply_each(reply: &mut ReplyBuf, inputs: Vec<f64>, estimate: impl Fn(f64) -> f64) {
    reply.array(inputs.len());
    inputs.into_iter().for_each(|input| reply.double(estimate(input)));
}

fn extreme(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
    pick: fn(&TDigest) -> f64,
) -> Result<(), Error> {
    let (digest, _) = request(keys, args, |_| Ok(()))?;
    reply.double(if digest.weight == 0.0 { f64::NAN } else { pick(digest) });
    Ok(())
}

fn quantile(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    let (digest, fractions) = request(keys, args, |arg| match number(arg, "quantile")? {
        fraction @ 0.0..=1.0 => Ok(fraction),
        _ => Err(refusal("quantile should be in [0,1]")),
    })?;
    reply_each(reply, fractions, |fraction| digest.curve().quantile(fraction));
    Ok(())
}

fn cdf(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    let (digest, values) = request(keys, args, |arg| number(arg, "cdf"))?;
    reply_each(reply, values, |value| digest.curve().fraction(value));
    Ok(())
}

fn rank(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
    is_reverse: bool,
) -> Result<(), Error> {
    let (digest, values) = request(keys, args, |arg| number(arg, "value"))?;
    let total = digest.weight;
    reply.array(values.len());
    for value in values {
        let below = digest.curve().fraction(value) * total;
        // In both directions a half is rounded down.
        let (is_before_first, rank) = if is_reverse {
            (value > digest.max, total - below.round())
        } else {
            (value < digest.min, if below.fract() > 0.5 { below.ceil() } else { below.floor() })
        };
        reply.integer(match (total == 0.0, is_before_first) {
            (true, _) => -2,
            (false, true) => -1,
            (false, false) => rank as i64,
        });
    }
    Ok(())
}

fn by_rank(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
    is_reverse: bool,
) -> Result<(), Error> {
    let (digest, ranks) = request(keys, args, |arg| match parse_i64(arg) {
        None => Err(refusal("error parsing rank")),
        Some(..0) => Err(refusal("rank needs to be non negative")),
        Some(rank) => Ok(rank as f64),
    })?;
    let total = digest.weight;
    let (first, beyond) =
        if is_reverse { (digest.max, f64::NEG_INFINITY) } else { (digest.min, f64::INFINITY) };
    reply_each(reply, ranks, |rank| match rank {
        _ if total == 0.0 => f64::NAN,
        0.0 => first,
        _ if rank >= total => beyond,
        _ => digest.curve().quantile(if is_reverse { total - rank - 1.0 } else { rank } / total),
    });
    Ok(())
}

fn trimmed_mean(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let [_, key, low, high] = args else { return Err(Error::wrong_arity(args)) };
    let digest = keys.get::<TDigest>(key)?.ok_or(NO_KEY)?;
    let (low, high) = (number(low, "low_cut_percentile")?, number(high, "high_cut_percentile")?);
    if ![low, high].iter().all(|fraction| (0.0..=1.0).contains(fraction)) {
        return Err(refusal("low_cut_percentile and high_cut_percentile should be in [0,1]"));
    }
    if low >= high {
        return Err(refusal("low_cut_percentile should be lower than high_cut_percentile"));
    }
    reply.double(digest.curve().trimmed_mean(low, high));
    Ok(())
}

fn describe(keys: &mut dyn Keyspace, reply: &mut ReplyBuf, args: &[&[u8]]) -> Result<(), Error> {
    let (digest, _) = request(keys, args, |_| Ok(()))?;
    let (unmerged_nodes, unmerged_weight) = digest.unmerged;
    let facts = [
        ("Compression", digest.compression.into()),
        ("Capacity", digest.capacity() as i64),
        ("Merged nodes", (digest.len() - unmerged_nodes) as i64),
        ("Unmerged nodes", unmerged_nodes as i64),
        ("Merged weight", (digest.weight - unmerged_weight) as i64),
        ("Unmerged weight", unmerged_weight as i64),
        ("Observations", digest.weight as i64),
        ("Total compressions", digest.compressions as i64),
        ("Memory usage", digest.heap_bytes() as i64),
    ];
    reply.map(facts.len());
    for (name, value) in facts {
        reply.simple(name);
        reply.integer(value);
    }
    Ok(())
}
