//! The commands that change numbers, booleans and strings.

use holdfast_wire::resp::ReplyBuf;

use super::get::put_double;
use super::targets::{Targets, last, reply_each, reply_lengths};
use super::{NO_KEY, expected, key, operand, path_or_root, share};
use crate::command::Error;
use crate::json::number::{self, Number};
use crate::json::packed::Kind;
use crate::json::path::Path;
use crate::json::select::Budget;
use crate::json::value::{Json, Value};
use crate::keyspace::Keyspace;

const COPIED_BYTES_PER_STEP: usize = 16;

/// An arithmetic command.
struct Operation {
    event: &'static str,
    /// The wrapped result, and whether it has overflowed.
    integers: fn(i64, i64) -> (i64, bool),
    floats: fn(f64, f64) -> f64,
}

impl Operation {
    /// Redis Stack wraps integers around, and replicates the request.
    fn compute(&self, a: Number, b: Number, is_replay: bool) -> Result<Number, Error> {
        if let (Number::Integer(a), Number::Integer(b)) = (a, b) {
            let (result, has_overflowed) = (self.integers)(a, b);
            let result = (is_replay || !has_overflowed).then_some(Number::Integer(result));
            return result.ok_or(Error::new("ERR numeric overflow"));
        }
        let result = Some((self.floats)(a.to_f64(), b.to_f64())).filter(|one| one.is_finite());
        result.map(Number::Float).ok_or(Error::new("ERR result is not a number"))
    }

    fn run(
        &self,
        keys: &mut dyn Keyspace,
        reply: &mut ReplyBuf,
        args: &[&[u8]],
    ) -> Result<(), Error> {
        let &[_, key, path, text] = args else { return Err(Error::wrong_arity(args)) };
        let budget = Budget::of(keys, args);
        let root = share(keys, key, &budget)?.ok_or(NO_KEY)?;
        let (path, text_len) = (Path::parse(path)?, root.json().text_len());
        let mut targets = Targets::find(keys, root, &path, &budget, |json| Ok(Number::of(json)))?;
        if !targets.list.is_empty() {
            let by = Number::of(operand(keys, text)?.value.json());
            let by = by.ok_or(Error::new("bad input number"))?;
            targets.compute(|old| self.compute(old, by, keys.is_replay()))?;
            targets.make_room(keys, text_len, number::TEXT_BYTES_MAX)?;
        }
        let results = targets.apply(keys, args, self.event, |value, number| {
            value.assign(number.to_value());
            *number
        })?;
        if reply.is_resp3() {
            reply_each(reply, results, |reply, number| match number {
                Number::Integer(number) => reply.integer(number),
                Number::Float(_) => put_double(reply, number.to_value().json()),
            });
        } else if path.is_legacy {
            reply.bulk(last(results, "does not contains a number")?.to_value().json().scalar());
        } else {
            let mut text = vec![b'['];
            for (index, result) in results.into_iter().enumerate() {
                text.extend((index > 0).then_some(b','));
                text.extend(result.map_or_else(Value::null, Number::to_value).json().scalar());
            }
            text.push(b']');
            reply.bulk(&text);
        }
        Ok(())
    }
}

pub(super) fn add(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let (integers, floats) = (i64::overflowing_add, |a, b| a + b);
    Operation { event: "json.numincrby", integers, floats }.run(keys, reply, args)
}

pub(super) fn multiply(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let (integers, floats) = (i64::overflowing_mul, |a, b| a * b);
    Operation { event: "json.nummultby", integers, floats }.run(keys, reply, args)
}

pub(super) fn raise(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let integers = |base: i64, exponent: i64| {
        let (power, has_overflowed) = base.overflowing_pow(exponent as u32);
        (power, has_overflowed || u32::try_from(exponent).is_err())
    };
    Operation { event: "json.numpowby", integers, floats: f64::powf }.run(keys, reply, args)
}

pub(super) fn toggle(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let text = |is_true| if is_true { &b"true"[..] } else { b"false" };
    let budget = Budget::of(keys, args);
    let root = share(keys, key(args), &budget)?.ok_or(NO_KEY)?;
    let (path, text_len) = (Path::parse(path_or_root(args, 2))?, root.json().text_len());
    let old = |json: Json<'_>| Ok((json.kind() == Kind::Boolean).then(|| json.scalar() == b"true"));
    let mut targets = Targets::find(keys, root, &path, &budget, old)?;
    targets.compute(|old| Ok(!old))?;
    targets.make_room(keys, text_len, 1)?;
    let results = targets.apply(keys, args, "json.toggle", |value, new| {
        value.assign(Value::plain(Kind::Boolean, text(*new)));
        *new
    })?;
    if path.is_legacy {
        reply.bulk(text(last(results, "not a bool")?));
    } else {
        reply_each(reply, results, |reply, new| reply.integer(new.into()));
    }
    Ok(())
}

pub(super) fn append(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let (path, text) = match *args {
        [_, _, path, text, ..] => (path, text),
        [_, _, text] => (&b"."[..], text),
        _ => return Err(Error::wrong_arity(args)),
    };
    let budget = Budget::of(keys, args);
    let root = share(keys, key(args), &budget)?.ok_or(NO_KEY)?;
    let (path, text_len) = (Path::parse(path)?, root.json().text_len());
    let old = |json: Json<'_>| Ok((json.kind() == Kind::String).then(|| json.scalar().len()));
    let mut targets = Targets::find(keys, root, &path, &budget, old)?;
    let suffix =
        if targets.list.is_empty() { Value::string(b"") } else { operand(keys, text)?.value };
    let suffix = suffix.json();
    if suffix.kind() != Kind::String {
        return Err(expected("string"));
    }
    targets.make_room(keys, text_len, suffix.text_len() - 2)?;
    let longest = targets.list.iter().map(|target| target.plan).max().unwrap_or(0);
    let growth = targets.list.len() * suffix.scalar().len();
    // Many strings of one length reach the allocator's next size class together.
    let rounding = (targets.list.iter().map(|target| target.plan).sum::<usize>() - longest) / 4;
    keys.afford(longest + growth + growth / 2 + rounding, "copying the string")?;
    targets.compute(|len| {
        budget.spend(len / COPIED_BYTES_PER_STEP)?;
        Ok(len + suffix.scalar().len())
    })?;
    let lengths = targets.apply(keys, args, "json.strappend", |value, len| {
        let parts = [value.json(), suffix];
        let bytes = value.json().scalar().len() + suffix.scalar().len();
        let text = value.json().text_len() + suffix.text_len() - 4;
        let fill = |put: &mut dyn FnMut(&[u8])| parts.iter().for_each(|part| put(part.scalar()));
        value.assign(Value::long_string(bytes, text - bytes, fill));
        *len
    })?;
    reply_lengths(reply, &path, lengths, "not a string")
}
