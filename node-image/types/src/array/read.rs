//! The commands that return elements of an array by their position, or facts about it.

use holdfast_wire::resp::ReplyBuf;

use super::arguments::{parse_index, parse_indexes, parse_limit, reply_unsigned};
use super::elements::Element;
use super::slice::ELEMENTS_MAX;
use super::{Array, INDEX_MAX};
use crate::command::{Error, is_keyword};
use crate::integer::parse_i64;
use crate::keyspace::Keyspace;

/// The limit of ARGETRANGE, whose reply can be long even if the array is empty.
const RANGE_MAX: u64 = 1_000_000;

pub(super) fn get(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let [_, key, index] = args else { return Err(Error::wrong_arity(args)) };
    let (array, index) = (keys.get::<Array>(key)?, parse_index(index)?);
    reply_values(reply, [array.and_then(|array| array.elements.get(index))]);
    Ok(())
}

pub(super) fn mget(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let [_, key, indexes @ ..] = args else { return Err(Error::wrong_arity(args)) };
    let (array, indexes) = (keys.get::<Array>(key)?, parse_indexes(indexes)?);
    reply.array(indexes.len());
    reply_values(reply, indexes.into_iter().map(|index| array?.elements.get(index)));
    Ok(())
}

pub(super) fn get_range(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let [_, key, start, end] = args else { return Err(Error::wrong_arity(args)) };
    let (start, end, empty) = (parse_index(start)?, parse_index(end)?, Array::default());
    let array = keys.get(key)?.unwrap_or(&empty);
    let len = start.abs_diff(end) + 1;
    if len > RANGE_MAX {
        return Err(Error::text(format!("ERR range exceeds maximum of {RANGE_MAX} items")));
    }
    reply.array(len as usize);
    reply_values(reply, array.elements.with_gaps(start, end));
    Ok(())
}

pub(super) fn scan(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let [_, key, start, end, options @ ..] = args else { return Err(Error::wrong_arity(args)) };
    let (start, end, empty) = (parse_index(start)?, parse_index(end)?, Array::default());
    let limit = match options {
        [] => usize::MAX,
        [option, limit] if is_keyword(option, "LIMIT") => parse_limit(limit)?,
        [_, _] => return Err(Error::SYNTAX),
        _ => return Err(Error::wrong_arity(args)),
    };
    let array = keys.get(key)?.unwrap_or(&empty);
    reply_elements(reply, array.elements.scan(start, end).take(limit), true);
    Ok(())
}

/// Walks back from the last insert, and from index 0 on to the highest index. It visits no more
/// positions than the array has elements.
pub(super) fn last_items(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let [_, key, count, options @ ..] = args else { return Err(Error::wrong_arity(args)) };
    let count = parse_i64(count).ok_or(Error::new("ERR invalid COUNT"))?;
    let array = match options {
        _ if count <= 0 => None,
        [option] if !is_keyword(option, "REV") => return Err(Error::SYNTAX),
        [] | [_] => keys.get::<Array>(key)?,
        _ => return Err(Error::wrong_arity(args)),
    };
    let Some(Array { elements, cursor }) = array else {
        reply.array(0);
        return Ok(());
    };
    let (count, len) = (elements.count().min(count as u64), elements.len());
    let end = if *cursor == 0 { len } else { *cursor };
    let wrapped = count.saturating_sub(end);
    let (older, newer) = (len - wrapped..len, end - (count - wrapped)..end);
    let is_reversed = !options.is_empty();
    reply.array(count as usize);
    for part in if is_reversed { [newer, older] } else { [older, newer] } {
        if !part.is_empty() {
            let (low, high) = (part.start, part.end - 1);
            let (start, end) = if is_reversed { (high, low) } else { (low, high) };
            reply_values(reply, elements.with_gaps(start, end));
        }
    }
    Ok(())
}

pub(super) fn count(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let [_, key] = args else { return Err(Error::wrong_arity(args)) };
    reply_unsigned(reply, keys.get::<Array>(key)?.map_or(0, |array| array.elements.count()));
    Ok(())
}

pub(super) fn len(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let [_, key] = args else { return Err(Error::wrong_arity(args)) };
    reply_unsigned(reply, keys.get::<Array>(key)?.map_or(0, |array| array.elements.len()));
    Ok(())
}

pub(super) fn next(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let [_, key] = args else { return Err(Error::wrong_arity(args)) };
    match keys.get::<Array>(key)?.map_or(0, |array| array.cursor) {
        cursor @ ..=INDEX_MAX => reply_unsigned(reply, cursor),
        _ => reply.null(),
    }
    Ok(())
}

pub(super) fn describe(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let (key, is_full) = match args {
        [_, key] => (key, false),
        [_, key, option] if is_keyword(option, "FULL") => (key, true),
        _ => return Err(Error::SYNTAX),
    };
    let Array { elements, cursor } = keys.get(key)?.ok_or(Error::new("ERR no such key"))?;
    let slices = elements.slices().len() as u64;
    let mut counts = vec![
        ("count", elements.count()),
        ("len", elements.len()),
        ("next-insert-index", if *cursor > INDEX_MAX { 0 } else { *cursor }),
        ("slices", slices),
        ("directory-size", slices),
        ("super-dir-entries", 0),
        ("slice-size", ELEMENTS_MAX as u64),
    ];
    let mut averages = Vec::new();
    if is_full {
        let dense = elements.slices().filter(|slice| !slice.has_gaps());
        let (dense, in_dense) =
            dense.fold((0, 0), |(slices, count), slice| (slices + 1, count + slice.len() as u64));
        let average = |total: u64, slices: u64| total as f64 / slices.max(1) as f64;
        counts.extend([("dense-slices", dense), ("sparse-slices", slices - dense)]);
        averages.extend([
            ("avg-dense-size", average(in_dense, dense)),
            ("avg-dense-fill", f64::from(dense > 0)),
            ("avg-sparse-size", average(elements.count() - in_dense, slices - dense)),
        ]);
    }
    reply.map(counts.len() + averages.len());
    for (name, count) in counts {
        reply.bulk_str(name);
        reply_unsigned(reply, count);
    }
    for (name, average) in averages {
        reply.bulk_str(name);
        reply.double(average);
    }
    Ok(())
}

/// Replies with an array of indexes, or of pairs of an index and its value.
pub(super) fn reply_elements<'a>(
    reply: &mut ReplyBuf,
    elements: impl Iterator<Item = Element<'a>>,
    with_values: bool,
) {
    let (mark, mut count) = (reply.mark(), 0);
    for (index, value) in elements {
        if reply.is_over() {
            break;
        } else if with_values {
            reply.array(2);
            reply_unsigned(reply, index);
            reply.bulk(value);
        } else {
            reply_unsigned(reply, index);
        }
        count += 1;
    }
    reply.array_at(mark, count);
}

fn reply_values<'a>(reply: &mut ReplyBuf, values: impl IntoIterator<Item = Option<&'a [u8]>>) {
    for value in values {
        match value {
            _ if reply.is_over() => break,
            Some(value) => reply.bulk(value),
            None => reply.null(),
        }
    }
}
