//! Sends a large document to another node in short commands.
//!
//! One RESTORE would hold its text several times on both nodes. Here a large value is sent empty,
//! and then filled by JSON.ARRAPPEND, JSON.MSET or JSON.STRAPPEND, which every release has.

use super::packed::Kind;
use super::print;
use super::value::{Entry, Json};
use super::{DEPTH_MAX, TEXT_BYTES_MAX};
use crate::object::Emit;

/// A value with a longer text is large, and a command ends once it has this many bytes.
const PART_BYTES: usize = 128 << 10;

/// What an argument counts for beside its bytes.
const ARG_BYTES: usize = 16;

/// The target copies a string for each of its parts.
const STRING_PARTS: usize = 16;

/// The names in one path. Each member of a large object repeats that path.
const NAMES_BYTES_MAX: usize = 4096;

/// Returns false if the document is small, or beyond the limits of those commands.
pub(super) fn send(root: Json<'_>, key: &[u8], emit: &mut Emit<'_>) -> bool {
    let has_size = (8 * PART_BYTES..TEXT_BYTES_MAX - PART_BYTES).contains(&root.text_len());
    let is_sent = has_size && is_within_limits(root, 0, 0);
    if is_sent {
        emit(&[b"JSON.SET", key, b"$", &first_text(root)]);
        fill(root, key, b"$", emit);
    }
    is_sent
}

fn is_large(json: Json<'_>) -> bool {
    json.text_len() > PART_BYTES
}

fn is_within_limits(json: Json<'_>, depth: usize, names_bytes: usize) -> bool {
    let fits = |entry: Entry<'_>| {
        let names_bytes = names_bytes + if is_large(json) { entry.name().len() } else { 0 };
        names_bytes <= NAMES_BYTES_MAX && is_within_limits(entry.value, depth + 1, names_bytes)
    };
    !json.kind().is_container() || depth < DEPTH_MAX && json.entries().all(fits)
}

/// The text of a small value, or the empty form of a large one.
fn first_text(json: Json<'_>) -> Vec<u8> {
    match json.kind() {
        _ if !is_large(json) => print::text(json),
        Kind::Array => b"[]".into(),
        Kind::Object => b"{}".into(),
        _ => b"\"\"".into(),
    }
}

fn fill(json: Json<'_>, key: &[u8], path: &[u8], emit: &mut Emit<'_>) {
    let kind = json.kind();
    let head: &[&[u8]] = match kind {
        Kind::Array => &[b"JSON.ARRAPPEND", key, path],
        Kind::Object => &[b"JSON.MSET"],
        _ => return fill_string(json.scalar(), key, path, emit),
    };
    let (mut args, mut bytes, len) = (Vec::new(), 0, json.len());
    for entry in json.entries() {
        let first = args.len();
        if kind == Kind::Object {
            args.extend([key.to_vec(), path_of(&entry, kind, path)]);
        }
        args.push(first_text(entry.value));
        bytes += args.iter().skip(first).map(|arg| arg.len() + ARG_BYTES).sum::<usize>();
        if bytes >= PART_BYTES || is_large(entry.value) || entry.position + 1 == len {
            emit(&head.iter().copied().chain(args.iter().map(Vec::as_slice)).collect::<Vec<_>>());
            (args, bytes) = (Vec::new(), 0);
        }
        if is_large(entry.value) {
            fill(entry.value, key, &path_of(&entry, kind, path), emit);
        }
    }
}

fn fill_string(string: &[u8], key: &[u8], path: &[u8], emit: &mut Emit<'_>) {
    let (mut rest, part_bytes) = (string, PART_BYTES.max(string.len() / STRING_PARTS));
    while !rest.is_empty() {
        let is_inside_character = |at: &usize| matches!(rest.get(*at), Some(0x80..0xc0));
        let end = (part_bytes..rest.len()).find(|at| !is_inside_character(at));
        let (part, mut text) = (rest.split_off(..end.unwrap_or(rest.len())), vec![b'"']);
        print::put_escaped(&mut text, part.unwrap_or_default());
        text.push(b'"');
        emit(&[b"JSON.STRAPPEND", key, path, &text]);
    }
}

fn path_of(entry: &Entry<'_>, container: Kind, parent: &[u8]) -> Vec<u8> {
    if container == Kind::Array {
        return [parent, format!("[{}]", entry.position).as_bytes()].concat();
    }
    let mut path = [parent, b"[\""].concat();
    for byte in entry.name() {
        path.extend(matches!(byte, b'"' | b'\\').then_some(b'\\'));
        path.push(*byte);
    }
    path.extend(b"\"]");
    path
}
