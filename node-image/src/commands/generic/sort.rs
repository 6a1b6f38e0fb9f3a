//! SORT: sorts the elements of a collection by value, or by weights in other keys.
//!
//! Ties are broken by comparing bytes, so the result does not depend on the sorting algorithm. Only
//! an ALPHA sort by other keys leaves ties in their original order.

use std::cmp::Ordering;
use std::ops::Deref;

use holdfast_store::Value;
use holdfast_store::float;
use holdfast_store::list::{End, List};

use crate::commands::parse::{integer, is_keyword};
use crate::commands::{CommandError, Ctx, KeyUse};
use crate::engine::acl;
use crate::engine::dispatch::reserve::ELEMENT_BYTES;
use crate::engine::gateway::admission::with_remedy;
use crate::engine::keyspace::access::{CommandResult, DONE, Keyspace};
use crate::engine::keyspace::memory::account::Reservation;
use crate::engine::keyspace::notify::Class;

/// Finds the source key and the key after the last STORE. Keys read through BY and GET are not
/// reported, because they depend on the elements.
pub(crate) fn find_keys(args: &[&[u8]], visit: &mut dyn FnMut(usize, KeyUse)) -> bool {
    let mut store = None;
    let mut at = 2;
    while let Some(arg) = args.get(at) {
        at += match arg.to_ascii_lowercase().as_slice() {
            b"limit" => 3,
            b"by" | b"get" => 2,
            b"store" if at + 1 < args.len() => {
                store = Some(at + 1);
                2
            }
            _ => 1,
        };
    }
    find_keys_ro(args, visit);
    store.into_iter().for_each(|at| visit(at, KeyUse::Overwrite));
    args.len() > 1
}

/// Finds the source key.
pub(crate) fn find_keys_ro(args: &[&[u8]], visit: &mut dyn FnMut(usize, KeyUse)) -> bool {
    if args.len() > 1 {
        visit(1, KeyUse::Read);
    }
    args.len() > 1
}

#[derive(Debug, Default)]
struct Options<'a> {
    by: Option<&'a [u8]>,
    unsorted: bool,
    limit: Option<(i64, i64)>,
    get: Vec<&'a [u8]>,
    descending: bool,
    alpha: bool,
    store: Option<&'a [u8]>,
}

impl<'a> Options<'a> {
    /// `patterns` is an error where patterns of other keys are refused.
    fn parse(
        args: &[&'a [u8]],
        read_only: bool,
        patterns: &impl Fn(&str) -> Result<(), CommandError>,
    ) -> Result<Self, CommandError> {
        let mut options = Self::default();
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            if is_keyword(arg, "ASC") {
                options.descending = false;
            } else if is_keyword(arg, "DESC") {
                options.descending = true;
            } else if is_keyword(arg, "ALPHA") {
                options.alpha = true;
            } else if is_keyword(arg, "LIMIT") {
                let [start, count] =
                    [args.next(), args.next()].map(|arg| arg.map(|arg| integer(arg)));
                let (start, count) =
                    (start.ok_or(CommandError::SYNTAX)??, count.ok_or(CommandError::SYNTAX)??);
                options.limit = Some((start, count));
            } else if is_keyword(arg, "STORE") && !read_only {
                options.store = Some(args.next().ok_or(CommandError::SYNTAX)?);
            } else if is_keyword(arg, "BY") {
                let pattern = args.next().ok_or(CommandError::SYNTAX)?;
                let names_keys = pattern.contains(&b'*');
                // Once set, this stays set, even if a later BY pattern names keys.
                options.unsorted |= !names_keys;
                if names_keys {
                    patterns("BY")?;
                }
                options.by = Some(pattern);
            } else if is_keyword(arg, "GET") {
                let pattern = args.next().ok_or(CommandError::SYNTAX)?;
                patterns("GET")?;
                options.get.push(pattern);
            } else {
                return Err(CommandError::SYNTAX);
            }
        }
        Ok(options)
    }

    /// The part of `len` elements that LIMIT leaves.
    fn part(&self, len: usize) -> (usize, usize) {
        let Some((start, count)) = self.limit else { return (0, len) };
        let start = (start.max(0) as usize).min(len);
        let count = if count < 0 { len } else { count as usize };
        (start, count.min(len - start))
    }
}

/// Resolves a pattern for an element: a string key, or a field of a hash key. `#` is the element
/// itself.
fn look_up(keys: &mut Keyspace<'_>, pattern: &[u8], element: &[u8]) -> Option<Vec<u8>> {
    if pattern == b"#" {
        return Some(element.to_vec());
    }
    let star = pattern.iter().position(|byte| *byte == b'*')?;
    let (before, after) = (pattern.get(..star)?, pattern.get(star + 1..)?);
    let arrow = after.windows(2).position(|two| two == b"->");
    // A trailing `->` is part of the key's name.
    let arrow = arrow.filter(|arrow| arrow + 2 < after.len());
    let (after, field) = match arrow {
        Some(arrow) => (after.get(..arrow)?, after.get(arrow + 2..)),
        None => (after, None),
    };
    let key = [before, element, after].concat();
    let fields_now_ms = keys.fields_now_ms();
    match (keys.value(&key)?, field) {
        (Value::String(string), None) => Some(string.text().to_vec()),
        (Value::Hash(hash), Some(field)) => {
            hash.view(fields_now_ms).get(field).map(|value| value.to_vec())
        }
        _ => None,
    }
}

/// Parses a number as SORT does: an empty string is 0.
fn weight(text: &[u8]) -> Result<f64, CommandError> {
    let number = match text.trim_ascii_start() {
        b"" => Some(0.0),
        text => float::to_f64(text),
    };
    number.ok_or(CommandError::new("ERR One or more scores can't be converted into double"))
}

/// The part of the elements that LIMIT leaves, sorted.
fn sorted(
    keys: &mut Keyspace<'_>,
    options: &Options<'_>,
    mut elements: Vec<Vec<u8>>,
    reservation: &mut Reservation,
) -> Result<Vec<Vec<u8>>, CommandError> {
    // What an ALPHA sort by other keys compares.
    let mut names: Vec<Option<Vec<u8>>> = Vec::new();
    let mut order: Vec<(f64, usize)> = Vec::with_capacity(elements.len());
    for (index, element) in elements.iter().enumerate() {
        let number = match (options.by, options.alpha) {
            (None, false) => weight(element)?,
            (Some(by), false) => weight(&look_up(keys, by, element).unwrap_or_default())?,
            (by, true) => {
                if let Some(name) = by.map(|by| look_up(keys, by, element)) {
                    reservation.take(ELEMENT_BYTES + name.as_ref().map_or(0, Vec::len))?;
                    names.push(name);
                }
                0.0
            }
        };
        order.push((number, index));
    }
    let compare = |left: &(f64, usize), right: &(f64, usize)| {
        let order = if names.is_empty() {
            let by_number = left.0.partial_cmp(&right.0).unwrap_or(Ordering::Equal);
            by_number.then_with(|| elements.get(left.1).cmp(&elements.get(right.1)))
        } else {
            names.get(left.1).cmp(&names.get(right.1))
        };
        let order = if options.descending { order.reverse() } else { order };
        order.then(left.1.cmp(&right.1))
    };
    let (start, count) = options.part(elements.len());
    if start + count < order.len() {
        order.select_nth_unstable_by(start + count, compare);
        order.truncate(start + count);
    }
    order.sort_unstable_by(compare);
    let taken = |(_, index): &(f64, usize)| elements.get_mut(*index).map(std::mem::take);
    Ok(order.iter().skip(start).filter_map(taken).collect())
}

/// Copies `count` elements, and reserves their places in the vectors that sort them.
fn copied<E: Deref<Target = [u8]>>(
    all: impl Iterator<Item = E>,
    count: usize,
    reservation: &mut Reservation,
) -> Result<Vec<Vec<u8>>, CommandError> {
    reservation.defer(count * (size_of::<(f64, usize)>() + size_of::<Vec<u8>>()))?;
    let mut elements = Vec::with_capacity(count);
    for element in all.take(count) {
        reservation.take(ELEMENT_BYTES + element.len())?;
        elements.push(element.to_vec());
    }
    Ok(elements)
}

/// `SORT key [BY pattern] [LIMIT start count] [GET pattern...] [ASC|DESC] [ALPHA] [STORE key]`
pub(super) fn sort(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    sort_with(ctx, args, false)
}

/// `SORT_RO`: the same without STORE.
pub(super) fn sort_ro(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    sort_with(ctx, args, true)
}

/// The elements of a collection, in its own order where it has one.
fn elements(
    keys: &mut Keyspace<'_>,
    key: &[u8],
    options: &mut Options<'_>,
    in_script: bool,
    reservation: &mut Reservation,
) -> Result<Vec<Vec<u8>>, CommandError> {
    let backwards = options.unsorted && options.descending;
    let Some(value) = keys.value(key) else { return Ok(Vec::new()) };
    let len = match value {
        Value::List(list) => list.len(),
        Value::Set(set) => set.len(),
        Value::SortedSet(set) => set.len(),
        _ => 0,
    };
    if matches!(value, Value::Set(_)) && options.unsorted && (in_script || options.store.is_some())
    {
        // What is stored must be the same on every replica, and a set has no order. Scripts see the
        // same for the same data, too.
        (options.unsorted, options.alpha, options.by) = (false, true, None);
    }
    // An unsorted SORT copies only the elements within LIMIT.
    let (start, count) = if options.unsorted { options.part(len) } else { (0, len) };
    match value {
        Value::List(list) if backwards => copied(list.iter().rev().skip(start), count, reservation),
        Value::List(list) => copied(list.iter_from(start), count, reservation),
        Value::Set(set) => copied(set.iter().skip(start), count, reservation),
        Value::SortedSet(set) if backwards => {
            copied(set.iter().rev().skip(start).map(|(member, _)| member), count, reservation)
        }
        Value::SortedSet(set) => {
            copied(set.iter().skip(start).map(|(member, _)| member), count, reservation)
        }
        _ => Err(CommandError::WRONG_TYPE),
    }
}

fn sort_with(ctx: &mut Ctx<'_>, args: &[&[u8]], read_only: bool) -> CommandResult {
    // The primary may be in standalone mode before this replica is.
    let cluster = ctx.core.is_sharded() && !ctx.is_replay();
    let reads_all = ctx.is_replay() || acl::reads_all_keys(ctx.core, ctx.client, ctx.command, args);
    let patterns = |option: &str| match (cluster, reads_all) {
        (true, _) => {
            let text = format!("ERR {option} option of SORT denied in Cluster mode.");
            Err(with_remedy(ctx.core, ctx.client, CommandError::text(text)))
        }
        (_, false) => Err(CommandError::text(format!(
            "ERR {option} option of SORT denied due to insufficient ACL permissions."
        ))),
        _ => Ok(()),
    };
    let mut options = Options::parse(args.get(2..).unwrap_or_default(), read_only, &patterns)?;
    let in_script = ctx.core.scripts.running.is_some();
    let reservation = &mut ctx.reservation();
    let mut keys = ctx.keys();
    let mut elements = elements(&mut keys, args[1], &mut options, in_script, reservation)?;
    if !options.unsorted {
        elements = sorted(&mut keys, &options, elements, reservation)?;
    }
    let output: Vec<Option<Vec<u8>>> = if options.get.is_empty() {
        elements.into_iter().map(Some).collect()
    } else {
        let pairs =
            elements.iter().flat_map(|element| options.get.iter().map(move |get| (get, element)));
        let found = pairs.map(|(get, element)| look_up(&mut keys, get, element));
        let reserve = |found: Option<Vec<u8>>| {
            reservation.take(ELEMENT_BYTES + found.as_ref().map_or(0, Vec::len)).map(|()| found)
        };
        found.map(reserve).collect::<Result<_, _>>()?
    };
    match options.store {
        Some(target) => store(ctx, target, &output, reservation)?,
        None => {
            ctx.reply.array(output.len());
            for element in &output {
                match element {
                    Some(element) => ctx.reply.bulk(element),
                    None => ctx.reply.null(),
                }
            }
        }
    }
    DONE
}

/// Stores the result as a list. A missing value becomes an empty element.
fn store(
    ctx: &mut Ctx<'_>,
    target: &[u8],
    output: &[Option<Vec<u8>>],
    reservation: &mut Reservation,
) -> Result<(), CommandError> {
    let (mut list, limits) = (List::new(), ctx.keys().limits());
    for element in output {
        list.push(End::Right, element.as_deref().unwrap_or_default(), &limits);
        reservation.build(list.heap_bytes())?;
    }
    ctx.keep_result(reservation, target, list.heap_bytes())?;
    let mut keys = ctx.keys();
    if keys.put(target, (!output.is_empty()).then_some(list)) {
        ctx.touched(target);
        if output.is_empty() {
            ctx.effect(&[&b"DEL"[..], target]);
            ctx.notify(Class::Generic, "del", target);
        } else {
            effect(ctx, target, output);
            ctx.notify(Class::List, "sortstore", target);
        }
    }
    ctx.reply.integer(output.len() as i64);
    Ok(())
}

/// Replicas repeat the SORT. A slot migration's target may not yet have all keys that the patterns
/// read, so the result is propagated instead during a migration.
fn effect(ctx: &mut Ctx<'_>, target: &[u8], output: &[Option<Vec<u8>>]) {
    if !ctx.core.migrations.exports.is_any() {
        return ctx.effect_verbatim();
    }
    ctx.effect(&[&b"DEL"[..], target]);
    let elements = output.iter().map(|element| element.as_deref().unwrap_or_default());
    let args: Vec<&[u8]> = [b"RPUSH", target].into_iter().chain(elements).collect();
    ctx.effect(&args);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(request: &str) -> Vec<usize> {
        let args: Vec<&[u8]> = request.split(' ').map(str::as_bytes).collect();
        let mut found = Vec::new();
        assert!(find_keys(&args, &mut |at, _| found.push(at)));
        found
    }

    #[test]
    fn the_last_store_names_the_key_that_is_written() {
        assert_eq!(keys("sort k desc store d"), [1, 4]);
        assert_eq!(keys("sort k desc"), [1]);
        assert_eq!(keys("sort k store a store b"), [1, 5]);
        assert_eq!(keys("sort k store a by store desc"), [1, 3]);
        assert_eq!(keys("sort k store store"), [1, 3]);
        assert_eq!(keys("sort k limit 0 store"), [1]);
    }
}
