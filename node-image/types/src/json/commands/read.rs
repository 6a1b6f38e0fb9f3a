//! The commands that describe values: their types, lengths, keys, positions and memory.
//!
//! Each has its own replies for a missing key, a missing path and a wrong type, as in Redis.

use holdfast_wire::resp::ReplyBuf;

use super::get::check_reply_bytes;
use super::{NO_KEY, NO_PATH, expected, integer, key, no_path_or, open, operand, path_or_root};
use crate::command::{Error, is_keyword};
use crate::json::packed::Kind;
use crate::json::path::{self, Path};
use crate::json::select::{Budget, Matches, clamp};
use crate::json::value::Json;
use crate::keyspace::Keyspace;

/// How a command that reads its first argument at the path in its second fails.
struct Query {
    /// The type that it describes, and the error if a legacy path finds another. `None` for all.
    only: Option<(Kind, fn() -> Error)>,
    /// The error for a `$` path and a missing key. Otherwise the reply is nil.
    no_key: Option<fn() -> Error>,
    /// Whether a legacy path without a match is an error. Otherwise the reply is nil.
    needs_match: bool,
}

impl Query {
    fn run(
        &self,
        keys: &mut dyn Keyspace,
        reply: &mut ReplyBuf,
        args: &[&[u8]],
        mut put: impl FnMut(&mut ReplyBuf, Json<'_>, &Budget) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let (path, budget) = (path_or_root(args, 2), Budget::of(keys, args));
        let Some(root) = open(keys, key(args), &budget)? else {
            reply.null();
            return self.no_key.filter(|_| !path::is_legacy(path)).map_or(Ok(()), |it| Err(it()));
        };
        let path = Path::parse(path)?;
        let mismatch = |json: Json<'_>| self.only.filter(|(kind, _)| *kind != json.kind());
        if path.is_legacy {
            match path.first(root, &budget)? {
                Some(json) if let Some((_, error)) = mismatch(json) => return Err(error()),
                Some(json) => put(reply, json, &budget)?,
                None if self.needs_match => return Err(NO_PATH),
                None => reply.null(),
            }
            return Ok(());
        }
        let all = Matches::find(root, &path, &budget)?;
        reply.array(all.len);
        all.each(|json| {
            if mismatch(json).is_some() {
                reply.null();
            } else {
                put(reply, json, &budget)?;
            }
            Ok(reply.is_over())
        })
    }
}

fn put_len(reply: &mut ReplyBuf, json: Json<'_>, _: &Budget) -> Result<(), Error> {
    let len = if json.kind() == Kind::String { json.scalar().len() } else { json.len() };
    reply.integer(len as i64);
    Ok(())
}

pub(super) fn kind(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    if reply.is_resp3() {
        reply.array(1);
    }
    let query = Query { only: None, no_key: None, needs_match: false };
    query.run(keys, reply, args, |reply, json, _| {
        reply.bulk_str(match json.kind() {
            Kind::Null => "null",
            Kind::Boolean => "boolean",
            Kind::Integer => "integer",
            Kind::Float => "number",
            Kind::String => "string",
            Kind::Array => "array",
            Kind::Object => "object",
        });
        Ok(())
    })
}

pub(super) fn string_len(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let only = Some((Kind::String, (|| expected("string")) as _));
    Query { only, no_key: Some(|| NO_KEY), needs_match: true }.run(keys, reply, args, put_len)
}

pub(super) fn array_len(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let only = Some((Kind::Array, (|| no_path_or("not an array")) as _));
    Query { only, no_key: Some(|| NO_KEY), needs_match: true }.run(keys, reply, args, put_len)
}

pub(super) fn object_len(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let query = Query {
        only: Some((Kind::Object, || expected("object"))),
        no_key: Some(|| no_path_or("not an object")),
        needs_match: false,
    };
    query.run(keys, reply, args, put_len)
}

pub(super) fn object_keys(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let only = Some((Kind::Object, (|| no_path_or("not an object")) as _));
    let mut bytes = 0;
    let query = Query { only, no_key: Some(|| NO_KEY), needs_match: false };
    query.run(keys, reply, args, |reply, json, budget| {
        budget.spend(json.len())?;
        reply.array(json.len());
        json.entries().try_for_each(|entry| {
            bytes += entry.name().len();
            check_reply_bytes(bytes).map(|()| reply.bulk(entry.name()))
        })
    })
}

pub(super) fn index(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let ([_, key, _, text, bounds @ ..], ..=6) = (args, args.len()) else {
        return Err(Error::wrong_arity(args));
    };
    let bound = |at: usize| bounds.get(at).map_or(Ok(0), |arg| integer(arg));
    let (start, stop, wanted) = (bound(0)?, bound(1)?, operand(keys, text)?.value);
    open(keys, key, &Budget::new())?.ok_or(NO_PATH)?;
    let only = Some((Kind::Array, (|| expected("array")) as _));
    Query { only, no_key: None, needs_match: true }.run(keys, reply, args, |reply, json, budget| {
        let len = json.len();
        let start = clamp(start, len).min(len.saturating_sub(1));
        let end = if stop == 0 { len } else { clamp(stop, len) };
        for entry in json.entries_from(start).take(end.saturating_sub(start)) {
            if budget.equals(entry.value, wanted.json(), true)? {
                reply.integer(entry.position as i64);
                return Ok(());
            }
        }
        reply.integer(-1);
        Ok(())
    })
}

pub(super) fn debug(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    match args {
        [_, name, ..] if is_keyword(name, "HELP") => {
            reply.array(2);
            reply.bulk_str("MEMORY <key> [path] - the bytes that the values at a path take");
            reply.bulk_str("HELP                - the subcommands");
        }
        [_, name, ..] if !is_keyword(name, "MEMORY") => {
            return Err(Error::new("ERR unknown subcommand - try `JSON.DEBUG HELP`"));
        }
        [_, _, key, ..] if open(keys, key, &Budget::new())?.is_none() => {
            if path::is_legacy(path_or_root(args, 3)) { reply.integer(0) } else { reply.array(0) }
        }
        [_, _, _, ..] => {
            let query = Query { only: None, no_key: None, needs_match: true };
            query.run(keys, reply, args.split_at(1).1, |reply, json, _| {
                reply.integer(json.heap_bytes() as i64);
                Ok(())
            })?;
        }
        _ => return Err(Error::wrong_arity(args)),
    }
    Ok(())
}
