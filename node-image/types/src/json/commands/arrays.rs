//! The commands that add and remove elements of arrays.

use holdfast_wire::resp::ReplyBuf;

use super::get::{Expansion, put_expanded, put_text};
use super::targets::{Targets, reply_each, reply_lengths};
use super::{NO_KEY, integer, key, no_path_or, path_or_root, share, value};
use crate::command::{Error, is_keyword};
use crate::json::packed::Kind;
use crate::json::parse::Parsed;
use crate::json::path::Path;
use crate::json::print::Layout;
use crate::json::select::{Budget, clamp};
use crate::json::value::Json;
use crate::keyspace::Keyspace;

const NOT_AN_ARRAY: &str = "not an array";

pub(super) fn append(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    add(keys, reply, args, None, args.get(3..).unwrap_or_default())
}

pub(super) fn insert(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let [_, _, _, index, texts @ ..] = args else { return Err(Error::wrong_arity(args)) };
    add(keys, reply, args, Some(integer(index)?), texts)
}

/// Inserts values before an index, or at the end.
fn add(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
    index: Option<i64>,
    texts: &[&[u8]],
) -> Result<(), Error> {
    let budget = Budget::of(keys, args);
    let element = |text: &&[u8]| {
        let Parsed { value, depth } = value(keys, text, None)?;
        budget.hold(keys, 2 * size_of::<Parsed>() + value.json().heap_bytes())?;
        Ok(Parsed { value: value.into_element(), depth })
    };
    let values = texts.iter().map(element).collect::<Result<Vec<_>, _>>()?;
    let root = share(keys, key(args), &budget)?.ok_or(NO_KEY)?;
    let (path, text_len) = (Path::parse(path_or_root(args, 2))?, root.json().text_len());
    let targets = Targets::find(keys, root, &path, &budget, |json| match index {
        _ if json.kind() != Kind::Array => Ok(None),
        Some(index) if index.unsigned_abs() > json.len() as u64 => {
            Err(Error::new("ERR index out of bounds"))
        }
        _ => Ok(Some(())),
    })?;
    budget.spend(targets.list.len().saturating_sub(1).saturating_mul(values.len()))?;
    targets.check_depth(keys, 1 + values.iter().map(|one| one.depth).max().unwrap_or(0))?;
    let added = values.iter().map(|one| one.value.json().text_len() + 1).sum();
    targets.make_room(keys, text_len, added)?;
    values.iter().try_for_each(|one| targets.hold_copies(keys, &budget, &one.value))?;
    let event = if index.is_some() { "json.arrinsert" } else { "json.arrappend" };
    let lengths = targets.apply(keys, args, event, |array, ()| {
        let len = array.json().len();
        let start = index.map_or(len, |index| clamp(index, len));
        values.iter().zip(start..).for_each(|(one, position)| array.insert(position, &one.value));
        len + values.len()
    })?;
    reply_lengths(reply, &path, lengths, NOT_AN_ARRAY)
}

/// `FORMAT` is accepted in RESP2 too, because the command is logged as it was sent.
pub(super) fn pop(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let (expansion, rest) = match args {
        [_, _, option, format, rest @ ..] if is_keyword(option, "FORMAT") => {
            (Expansion::parse(format, b"STRINGS")?, rest)
        }
        _ => (None, args.get(2..).unwrap_or_default()),
    };
    let index = rest.get(1).and_then(|index| integer(index).ok()).unwrap_or(-1);
    let budget = Budget::of(keys, args);
    let root = share(keys, key(args), &budget)?.ok_or(NO_KEY)?;
    let path = Path::parse(path_or_root(rest, 0))?;
    if path.is_legacy && expansion.is_some() {
        return Err(Error::new("Legacy paths are supported only with FORMAT STRINGS"));
    }
    let (mut matches, mut last_array) = (0, None);
    let targets = Targets::find(keys, root, &path, &budget, |json| {
        matches += 1;
        let is_array = json.kind() == Kind::Array;
        last_array = is_array.then_some(matches - 1).or(last_array);
        Ok((is_array && !json.is_empty_container()).then_some(()))
    })?;
    let popped = targets.apply(keys, args, "json.arrpop", |array, ()| {
        let len = array.json().len();
        let taken = len.checked_sub(1).map(|last| array.take(clamp(index, len).min(last)));
        taken.inspect(|value| value.release())
    })?;
    let popped: Vec<_> = popped.iter().map(|one| Some(one.as_ref()?.as_ref()?.json())).collect();
    let put = |reply: &mut ReplyBuf, json: Json<'_>| match expansion {
        Some(expansion) => put_expanded(reply, json, expansion, Layout::default()),
        None => put_text(reply, json, Layout::default()),
    };
    if !path.is_legacy {
        reply_each(reply, popped, put);
    } else if let Some(Some(json)) = popped.get(last_array.ok_or_else(|| no_path_or(NOT_AN_ARRAY))?)
    {
        put(reply, *json);
    } else {
        reply.null();
    }
    Ok(())
}

pub(super) fn trim(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let &[_, key, path, start, stop] = args else { return Err(Error::wrong_arity(args)) };
    let (start, stop, budget) = (integer(start)?, integer(stop)?, Budget::of(keys, args));
    let root = share(keys, key, &budget)?.ok_or(NO_KEY)?;
    let path = Path::parse(path)?;
    let is_array = |json: Json<'_>| Ok((json.kind() == Kind::Array).then_some(()));
    let targets = Targets::find(keys, root, &path, &budget, is_array)?;
    let lengths = targets.apply(keys, args, "json.arrtrim", |array, ()| {
        let len = array.json().len();
        let end = (clamp(stop, len) + 1).min(len);
        let start = clamp(start, len).min(end);
        array.remove(end..len);
        array.remove(0..start);
        end - start
    })?;
    reply_lengths(reply, &path, lengths, NOT_AN_ARRAY)
}
