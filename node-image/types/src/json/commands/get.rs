//! The commands that return values: JSON.GET, JSON.MGET and JSON.RESP.
//!
//! A text is measured first, and then written straight into the reply, whose bound thus applies.

use std::collections::BTreeSet;

use holdfast_wire::resp::ReplyBuf;

use super::{NO_PATH, key, open, path_or_root};
use crate::command::{Error, is_keyword};
use crate::integer::parse_i64;
use crate::json::packed::{self, Kind};
use crate::json::path::Path;
use crate::json::print::{self, Layout, Length, REPLY_BYTES_MAX, Sink};
use crate::json::select::{Budget, Matches};
use crate::json::value::Json;
use crate::keyspace::Keyspace;

const TOO_LONG: Error = Error::new("ERR the reply would be longer than the limit of 512 MB");

/// What each path of JSON.GET takes until the reply is written.
const PATH_BYTES: usize = 384;

/// A `FORMAT` that returns RESP3 values instead of text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Expansion {
    /// Only numbers, booleans and null.
    Scalars,
    Everything,
}

impl Expansion {
    /// `None` for the command's name of the text format.
    pub(super) fn parse(arg: &[u8], text_format: &[u8]) -> Result<Option<Self>, Error> {
        match arg {
            b"EXPAND1" => Ok(Some(Self::Scalars)),
            b"EXPAND" => Ok(Some(Self::Everything)),
            _ if arg == text_format => Ok(None),
            _ => Err(Error::new("ERR wrong reply format")),
        }
    }
}

/// The text of a reply.
enum Found<'a> {
    /// The first match of a legacy path.
    One(Json<'a>),
    /// An array of all matches.
    All(Matches<'a>),
    /// An object with a member for each path, whose text is packed.
    ByPath(Vec<(Vec<u8>, Found<'a>)>),
}

impl<'a> Found<'a> {
    fn new(root: Json<'a>, path: &Path<'a>, budget: &'a Budget) -> Result<Option<Self>, Error> {
        if path.is_legacy {
            return Ok(path.first(root, budget)?.map(Self::One));
        }
        Ok(Some(Self::All(Matches::find(root, path, budget)?)))
    }

    /// One `$` path makes all results arrays.
    fn by_path(root: Json<'a>, texts: &[&'a [u8]], budget: &'a Budget) -> Result<Self, Error> {
        let is_legacy = texts.iter().all(|text| crate::json::path::is_legacy(text));
        let (mut seen, mut members) = (BTreeSet::new(), Vec::new());
        for text in texts.iter().filter(|text| seen.insert(**text)) {
            let (mut path, mut key) = (Path::parse(text)?, Vec::new());
            path.is_legacy = is_legacy;
            packed::put_string(&mut key, text);
            members.push((key, Self::new(root, &path, budget)?.ok_or(NO_PATH)?));
        }
        Ok(Self::ByPath(members))
    }

    fn write(&self, out: &mut impl Sink, layout: &Layout<'_>, level: usize) {
        match self {
            Self::One(json) => layout.value(out, *json, level),
            Self::All(all) => {
                let mut has_items = false;
                Layout::open(out, Kind::Array);
                // The search has succeeded before.
                _ = all.each(|json| {
                    layout.separate(out, level, std::mem::replace(&mut has_items, true));
                    layout.value(out, json, level + 1);
                    Ok(out.is_full())
                });
                layout.close(out, Kind::Array, level, has_items);
            }
            Self::ByPath(all) => {
                layout.list(out, Kind::Object, level, all.iter(), |out, (key, found)| {
                    layout.key(out, key);
                    found.write(out, layout, level + 1);
                });
            }
        }
    }

    /// Adds the length of the text to that of the reply so far.
    fn measure(&self, layout: &Layout<'_>, total: &mut Length) -> Result<usize, Error> {
        let before = total.0;
        self.write(total, layout, 0);
        if total.is_full() { Err(TOO_LONG) } else { Ok(total.0 - before) }
    }

    fn put(&self, reply: &mut ReplyBuf, layout: &Layout<'_>, len: usize) {
        let mut header = *b"$0000000000\r\n";
        let (mut start, mut rest) = (header.len() - 2, len);
        for byte in header.iter_mut().rev().skip(2) {
            start -= 1;
            if rest == 0 {
                *byte = b'$';
                break;
            }
            (*byte, rest) = (b'0' + (rest % 10) as u8, rest / 10);
        }
        reply.raw(header.split_at(start).1);
        self.write(reply, layout, 0);
        reply.raw(b"\r\n");
    }
}

pub(super) fn get(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let (mut layout, mut expansion) = (Layout::default(), None);
    let (mut rest, mut paths) = (args.iter().skip(2).copied(), Vec::new());
    while let Some(arg) = rest.next() {
        let mut next = || rest.next().ok_or_else(|| Error::wrong_arity(args));
        match arg {
            [b'$' | b'.', ..] => paths.push(arg),
            _ if is_keyword(arg, "INDENT") => layout.indent = next()?,
            _ if is_keyword(arg, "NEWLINE") => layout.newline = next()?,
            _ if is_keyword(arg, "SPACE") => layout.space = next()?,
            _ if is_keyword(arg, "NOESCAPE") => {}
            _ if !is_keyword(arg, "FORMAT") => paths.push(arg),
            _ if !reply.is_resp3() && paths.is_empty() => {
                return Err(Error::new("ERR FORMAT argument is not supported on RESP2"));
            }
            _ => expansion = Expansion::parse(next()?, b"STRING")?.filter(|_| reply.is_resp3()),
        }
    }
    let paths = if paths.is_empty() { &[&b"."[..]][..] } else { &paths };
    keys.afford(paths.len() * PATH_BYTES, "this number of paths")?;
    let (budget, mut total) = (Budget::of(keys, args), Length::default());
    let Some(root) = open(keys, key(args), &budget)? else {
        reply.null();
        return Ok(());
    };
    if let Some(expansion) = expansion {
        reply.array(paths.len());
        for path in paths {
            let all = Matches::find(root, &Path::parse(path)?, &budget)?;
            check_length(&all, &layout, &mut total)?;
            put_all(reply, &all, |reply, json| put_expanded(reply, json, expansion, layout))?;
        }
        return Ok(());
    }
    let found = match paths {
        [path] => Found::new(root, &Path::parse(path)?, &budget)?.ok_or(NO_PATH)?,
        _ => Found::by_path(root, paths, &budget)?,
    };
    found.put(reply, &layout, found.measure(&layout, &mut total)?);
    Ok(())
}

pub(super) fn get_many(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let [_, names @ .., path] = args else { return Err(Error::wrong_arity(args)) };
    let (path, budget, layout) = (Path::parse(path)?, Budget::of(keys, args), Layout::default());
    reply.array(names.len());
    for key in names {
        let root = open(keys, key, &budget).ok().flatten().filter(|_| !reply.is_over());
        match root.map_or(Ok(None), |root| Found::new(root, &path, &budget))? {
            Some(found) => found.put(reply, &layout, found.measure(&layout, &mut Length(0))?),
            None => reply.null(),
        }
    }
    Ok(())
}

pub(super) fn resp(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let budget = Budget::of(keys, args);
    let Some(root) = open(keys, key(args), &budget)? else {
        reply.null();
        return Ok(());
    };
    let path = Path::parse(path_or_root(args, 2))?;
    if path.is_legacy {
        put_nested(reply, path.first(root, &budget)?.ok_or(NO_PATH)?);
        return Ok(());
    }
    let all = Matches::find(root, &path, &budget)?;
    check_length(&all, &Layout::default(), &mut Length(0))?;
    put_all(reply, &all, put_nested)
}

fn put_all(
    reply: &mut ReplyBuf,
    all: &Matches<'_>,
    put: impl Fn(&mut ReplyBuf, Json<'_>),
) -> Result<(), Error> {
    reply.array(all.len);
    all.each(|json| {
        put(reply, json);
        Ok(reply.is_over())
    })
}

/// Limits a reply that is not text by the text of its values.
fn check_length(all: &Matches<'_>, layout: &Layout<'_>, total: &mut Length) -> Result<(), Error> {
    all.each(|json| Found::One(json).measure(layout, total).map(|_| false))
}

/// Limits a reply that has `bytes` so far.
pub(super) fn check_reply_bytes(bytes: usize) -> Result<(), Error> {
    if bytes > REPLY_BYTES_MAX { Err(TOO_LONG) } else { Ok(()) }
}

/// Writes a value as a bulk string.
pub(super) fn put_text(reply: &mut ReplyBuf, json: Json<'_>, layout: Layout<'_>) {
    let (found, mut len) = (Found::One(json), Length(0));
    found.write(&mut len, &layout, 0);
    found.put(reply, &layout, len.0);
}

/// Writes a number as a double with the fewest digits, as Redis 8 does.
pub(super) fn put_double(reply: &mut ReplyBuf, number: Json<'_>) {
    let mut text = print::text(number);
    text.truncate(text.strip_suffix(b".0").unwrap_or(&text).len());
    if let Some(at) = text.array_windows().position(|[a, b]| *a == b'e' && *b != b'-') {
        text.insert(at + 1, b'+');
    }
    if reply.is_resp3() {
        [b",", &text[..], b"\r\n"].into_iter().for_each(|part| reply.raw(part));
    } else {
        reply.bulk(&text);
    }
}

fn put_number(reply: &mut ReplyBuf, number: Json<'_>) {
    match parse_i64(number.scalar()) {
        Some(integer) => reply.integer(integer),
        None => put_double(reply, number),
    }
}

pub(super) fn put_expanded(
    reply: &mut ReplyBuf,
    json: Json<'_>,
    expansion: Expansion,
    layout: Layout<'_>,
) {
    match json.kind() {
        _ if reply.is_over() => {}
        Kind::Null => reply.null(),
        Kind::Boolean => reply.boolean(json.scalar() == b"true"),
        Kind::Integer | Kind::Float => put_number(reply, json),
        _ if expansion == Expansion::Scalars => put_text(reply, json, layout),
        Kind::String => reply.bulk(json.scalar()),
        Kind::Array => {
            reply.array(json.len());
            json.entries().for_each(|entry| put_expanded(reply, entry.value, expansion, layout));
        }
        Kind::Object => {
            reply.map(json.len());
            for entry in json.entries() {
                reply.bulk(entry.name());
                put_expanded(reply, entry.value, expansion, layout);
            }
        }
    }
}

/// The form of JSON.RESP, in which a container is an array that starts with its bracket.
fn put_nested(reply: &mut ReplyBuf, json: Json<'_>) {
    match json.kind() {
        _ if reply.is_over() => {}
        Kind::Null => reply.null(),
        Kind::Boolean => reply.simple(if json.scalar() == b"true" { "true" } else { "false" }),
        Kind::Integer | Kind::Float => put_number(reply, json),
        Kind::String => reply.bulk(json.scalar()),
        Kind::Array => {
            reply.array(1 + json.len());
            reply.simple("[");
            json.entries().for_each(|entry| put_nested(reply, entry.value));
        }
        Kind::Object => {
            reply.array(1 + 2 * json.len());
            reply.simple("{");
            for entry in json.entries() {
                reply.bulk(entry.name());
                put_nested(reply, entry.value);
            }
        }
    }
}
