//! The commands that create a series or change its samples.
//!
//! Only the source's command is logged, with its time decided. A replica repeats the compaction.

use holdfast_wire::resp::ReplyBuf;

use super::chunk::Sample;
use super::links;
use super::options::{Options, Settings, bounds, parse_value};
use super::rule::{RULES_MAX, Rule};
use super::series::{Added, Policy, Series, WRONG_TYPE};
use crate::command::{Error, is_keyword, parse_f64};
use crate::integer::parse_i64;
use crate::keyspace::{Keyspace, SMALL_NEED_BYTES};

const NOT_A_SERIES: Error = Error::new("ERR TSDB: the key is not a TSDB key");
const INVALID_TIME: Error = Error::new("ERR TSDB: invalid timestamp");

pub(super) fn create(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let &[_, key, ref rest @ ..] = args else { return Err(Error::wrong_arity(args)) };
    let settings = Settings::parse(args, Options(rest))?;
    if !matches!(keys.object(key), Ok(None)) {
        return Err(Error::new("ERR TSDB: key already exists"));
    }
    keys.put(key, Box::new(settings.create(key)));
    keys.changed(key, "ts.create");
    keys.log(args);
    reply.ok();
    Ok(())
}

pub(super) fn alter(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let &[_, key, ref rest @ ..] = args else { return Err(Error::wrong_arity(args)) };
    let settings = Settings::parse(args, Options(rest))?;
    let series = Series::at(keys, key)?;
    if settings.labels.is_some() {
        let mut series = series.clone();
        settings.apply(&mut series);
        keys.put(key, Box::new(series));
    } else {
        Series::modify(keys, key, |series| settings.apply(series));
    }
    keys.changed(key, "ts.alter");
    keys.log(args);
    reply.ok();
    Ok(())
}

pub(super) fn add(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let &[name, key, time, value, ref rest @ ..] = args else {
        return Err(Error::wrong_arity(args));
    };
    let sample = parse_sample(keys, time, value)?;
    let mut policy = None;
    if keys.get::<Series>(key).map_err(|_| NOT_A_SERIES)?.is_some() {
        policy = Options(rest).policy("ON_DUPLICATE")?;
    } else {
        keys.put(key, Box::new(Settings::parse(args, Options(rest))?.create(key)));
    }
    match store(keys, reply, key, sample, policy, "ts.add")? {
        true if time == b"*" => {
            keys.log(&[&[name, key, sample.time.to_string().as_bytes(), value], rest].concat());
        }
        true => keys.log(args),
        false => {}
    }
    Ok(())
}

pub(super) fn add_many(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let &[name, ref rest @ ..] = args else { return Err(Error::wrong_arity(args)) };
    let (triples, []) = rest.as_chunks() else { return Err(Error::wrong_arity(args)) };
    if triples.len() * RULES_MAX * size_of::<Sample>() >= SMALL_NEED_BYTES {
        let rules = |[key, ..]: &[&[u8]; 3]| Series::at(keys, key).map_or(0, |it| it.rules.len());
        let buckets: usize = triples.iter().map(rules).sum();
        keys.afford(buckets * size_of::<Sample>(), "compacting these samples")?;
    }
    let now = keys.now_ms().to_string();
    let mut logged = Vec::with_capacity(args.len());
    logged.push(name);
    reply.array(triples.len());
    for &[key, time, value] in triples {
        let time = if time == b"*" { now.as_bytes() } else { time };
        let sample = parse_sample(keys, time, value);
        match sample.and_then(|sample| store(keys, reply, key, sample, None, "ts.add")) {
            Ok(true) => logged.extend([key, time, value]),
            Ok(false) => {}
            Err(error) => reply.error(&error.0),
        }
    }
    if logged.len() > 1 {
        keys.log(&logged);
    }
    Ok(())
}

/// TS.INCRBY and TS.DECRBY.
pub(super) fn increment(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let &[name, key, step, ref rest @ ..] = args else { return Err(Error::wrong_arity(args)) };
    let series = keys.get::<Series>(key).map_err(|_| WRONG_TYPE)?;
    let (exists, last) = (series.is_some(), series.and_then(|series| series.samples.last()));
    let amount = parse_f64(step).ok_or(Error::new("ERR TSDB: invalid increase/decrease value"))?;
    let given = Options(rest).value("TIMESTAMP", Some, || INVALID_TIME)?.unwrap_or(b"*");
    let (time, last) = (parse_time(keys, given)?, last.unwrap_or_default());
    if time < last.time {
        return Err(Error::new(
            "TSDB: timestamp must be equal to or higher than the maximum existing timestamp",
        ));
    }
    if last.value.is_nan() {
        return Err(Error::new("ERR TSDB: cannot increment/decrement NaN value"));
    }
    if !exists {
        keys.put(key, Box::new(Settings::parse(args, Options(rest))?.create(key)));
    }
    let (value, event) = if is_keyword(name, "TS.INCRBY") {
        (last.value + amount, "ts.incrby")
    } else {
        (last.value - amount, "ts.decrby")
    };
    match store(keys, reply, key, Sample { time, value }, Some(Policy::Last), event)? {
        // The first TIMESTAMP counts. At the end, it would become a label.
        true if given == b"*" => {
            let time = time.to_string();
            keys.log(&[&[name, key, step, b"TIMESTAMP", time.as_bytes()], rest].concat());
        }
        true => keys.log(args),
        false => {}
    }
    Ok(())
}

pub(super) fn delete(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let &[_, key, from, to] = args else { return Err(Error::wrong_arity(args)) };
    let (from, to) = bounds(from, to)?;
    let series = Series::at(keys, key)?;
    let (oldest, has_rules) = (series.retained().from, !series.rules.is_empty());
    let is_incomplete = |rule: &Rule| rule.grid.bucket(from).start < oldest;
    if links::rules(keys, key)?.iter().any(is_incomplete) {
        return Err(Error::new(
            "ERR TSDB: When a series has compactions, deleting samples or compaction buckets \
             beyond the series retention period is not possible",
        ));
    }
    let (count, changes) = Series::modify(keys, key, |it| it.remove(from, to)).unwrap_or_default();
    // Rules compute their buckets again even if no sample was in the range.
    if count > 0 || has_rules {
        links::apply(keys, key, changes);
        keys.changed(key, "ts.del");
        keys.log(args);
    }
    reply.integer(count as i64);
    Ok(())
}

/// Adds a sample and replies with its time. Returns false if it was ignored. The first sample of a
/// series is always stored.
fn store(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    key: &[u8],
    sample: Sample,
    policy: Option<Policy>,
    event: &str,
) -> Result<bool, Error> {
    match Series::modify(keys, key, |series| series.add(sample, policy)).ok_or(NOT_A_SERIES)?? {
        Added::Stored(changes) => {
            links::apply(keys, key, changes);
            keys.changed(key, event);
            reply.integer(sample.time as i64);
            Ok(true)
        }
        Added::Ignored(last) => {
            reply.integer(last as i64);
            Ok(false)
        }
    }
}

fn parse_sample(keys: &dyn Keyspace, time: &[u8], value: &[u8]) -> Result<Sample, Error> {
    let value = parse_value(value).ok_or(Error::new("ERR TSDB: invalid value"))?;
    Ok(Sample { time: parse_time(keys, time)?, value })
}

fn parse_time(keys: &dyn Keyspace, arg: &[u8]) -> Result<u64, Error> {
    let time = if arg == b"*" { keys.now_ms() } else { parse_i64(arg).ok_or(INVALID_TIME)? };
    let negative = Error::new("ERR TSDB: invalid timestamp, must be a nonnegative integer");
    time.try_into().map_err(|_| negative)
}
