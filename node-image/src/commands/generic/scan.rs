//! SCAN and KEYS.
//!
//! One SCAN call examines about COUNT buckets. If a pattern or type filter leaves few keys, it
//! examines up to ten times as many. In cluster mode, a pattern such as `{tag}*` confines SCAN and
//! KEYS to the slot of its tag.

use holdfast_store::{KeyView, glob};
use holdfast_wire::resp::ReplyBuf;
use holdfast_wire::slot::{SLOTS, Slot, key_slot};

use super::shard_keys;
use crate::commands::parse::{integer, is_keyword};
use crate::commands::{CommandError, Ctx, cursor};
use crate::engine::dispatch::reserve::ELEMENT_BYTES;
use crate::engine::gateway::view;
use crate::engine::keyspace::access::{CommandResult, DONE};
use crate::engine::keyspace::memory::account::Reservation;

const TYPES: [&str; 6] = ["string", "list", "set", "zset", "hash", "stream"];

/// The options of SCAN, HSCAN, SSCAN and ZSCAN.
pub(in crate::commands) struct ScanOptions<'a> {
    pattern: Option<&'a [u8]>,
    type_name: Option<&'a [u8]>,
    /// The approximate number of elements to return.
    pub(in crate::commands) count: usize,
    /// HSCAN and ZSCAN: only the names of fields, or the members.
    pub(in crate::commands) names_only: bool,
}

impl<'a> ScanOptions<'a> {
    /// The options from argument `first` on.
    pub(in crate::commands) fn parse(
        args: &'a [&'a [u8]],
        first: usize,
        may_name_type: bool,
    ) -> Result<Self, CommandError> {
        let mut options = Self { pattern: None, type_name: None, count: 10, names_only: false };
        let (pairs, rest) = args.get(first..).unwrap_or_default().as_chunks::<2>();
        for [option, argument] in pairs {
            if is_keyword(option, "COUNT") {
                let count = integer(argument)?;
                if count < 1 {
                    return Err(CommandError::SYNTAX);
                }
                options.count = count as usize;
            } else if is_keyword(option, "MATCH") {
                options.pattern = (*argument != b"*").then_some(argument);
            } else if is_keyword(option, "TYPE") && may_name_type {
                let of_objects = holdfast_types::TYPES.iter().map(|data_type| &data_type.name);
                if !TYPES.iter().chain(of_objects).any(|name| is_keyword(argument, name)) {
                    let name = String::from_utf8_lossy(argument);
                    return Err(CommandError::text(format!("ERR unknown type name '{name:.128}'")));
                }
                options.type_name = Some(argument);
            } else {
                return Err(CommandError::SYNTAX);
            }
        }
        if rest.is_empty() { Ok(options) } else { Err(CommandError::SYNTAX) }
    }

    /// The options of HSCAN or ZSCAN from argument `first` on. An extra flag, in any position,
    /// requests names only.
    pub(in crate::commands) fn parse_for_pairs(
        args: &[&'a [u8]],
        first: usize,
        names_alone: &str,
        rest: &'a mut Vec<&'a [u8]>,
    ) -> Result<Self, CommandError> {
        let mut names_only = false;
        let mut argv = args.get(first..).unwrap_or_default().iter();
        while let Some(option) = argv.next() {
            if is_keyword(option, names_alone) {
                names_only = true;
            } else {
                rest.push(option);
                rest.extend(argv.next());
            }
        }
        Ok(Self { names_only, ..Self::parse(rest, 0, false)? })
    }

    /// Whether a name matches the pattern.
    pub(in crate::commands) fn fits(&self, name: &[u8]) -> bool {
        self.pattern.is_none_or(|pattern| glob::matches(pattern, name))
    }

    /// The only slot whose keys can match the pattern, if there is one.
    pub(in crate::commands) fn slot(&self) -> Option<Slot> {
        self.pattern.and_then(glob::slot_of)
    }

    /// Scans a collection from a cursor until enough is found. `step` scans a little further, keeps
    /// the matches, and returns the next cursor. Each element takes `parts` entries. COUNT is a
    /// hint, so the page also ends where memory does.
    pub(in crate::commands) fn walk(
        &self,
        mut cursor: u64,
        parts: usize,
        mut reservation: Reservation,
        mut step: impl FnMut(u64, &mut Vec<Vec<u8>>) -> u64,
    ) -> (u64, Vec<Vec<u8>>) {
        let mut found = Vec::new();
        for _ in 0..self.steps() {
            let before = found.len();
            cursor = step(cursor, &mut found);
            let fits = fit(&found[before..], &mut reservation);
            if cursor == 0 || found.len() / parts >= self.count || !fits {
                break;
            }
        }
        (cursor, found)
    }

    /// The maximum number of buckets to visit.
    pub(in crate::commands) fn steps(&self) -> usize {
        self.count.saturating_mul(10)
    }
}

/// Reserves for more entries of a page, and for their part of a reply that doubles as it grows.
fn fit(entries: &[Vec<u8>], reservation: &mut Reservation) -> bool {
    reservation.defer(entries.iter().map(|entry| ELEMENT_BYTES + 3 * entry.len()).sum()).is_ok()
}

/// Writes the reply of a SCAN-family command.
pub(in crate::commands) fn write_scan(reply: &mut ReplyBuf, cursor: u64, found: &[Vec<u8>]) {
    write_head(reply, cursor, found.len());
    for entry in found {
        reply.bulk(entry);
    }
}

fn write_head(reply: &mut ReplyBuf, cursor: u64, count: usize) {
    reply.array(2);
    reply.bulk(cursor.to_string().as_bytes());
    reply.array(count);
}

/// Scans the bucket at a cursor, and collects matching keys and expired keys separately. Returns
/// the next cursor. With a slot, the scan ends at the end of that slot.
pub(in crate::commands) fn inspect_keys(
    ctx: &Ctx<'_>,
    (slot, cursor): (Option<Slot>, u64),
    options: &ScanOptions<'_>,
    found: &mut Vec<Vec<u8>>,
    expired: &mut Vec<Vec<u8>>,
) -> u64 {
    let show = |view: KeyView<'_>| {
        let type_name = view.type_name();
        let other_type = options.type_name.is_some_and(|wanted| !is_keyword(wanted, type_name));
        if other_type || !options.fits(view.key) {
            return;
        }
        let list = if view.is_expired(ctx.now_ms) { &mut *expired } else { &mut *found };
        list.push(view.key.to_vec());
    };
    match slot {
        Some(slot) => ctx.core.store.scan_slot(ctx.db, slot, cursor, show),
        None => ctx.core.store.scan(ctx.db, cursor, 1, show),
    }
}

/// Like [`inspect_keys`], in a scan of all shards. An error is the position at which the scan
/// leaves this node.
fn inspect_shard(
    ctx: &Ctx<'_>,
    cursor: u64,
    options: &ScanOptions<'_>,
    found: &mut Vec<Vec<u8>>,
    expired: &mut Vec<Vec<u8>>,
) -> Result<u64, u64> {
    let (from, only) = (shard_keys::slot_at(cursor), options.slot());
    // No bucket is visited, so this only skips empty slots.
    let filled = |position: u64| ctx.core.store.scan(ctx.db, position, 0, |_| {});
    let slot = match only {
        Some(only) if only < from => return Ok(0),
        Some(only) => only,
        None => from,
    };
    if !view::has_all_of(ctx.core, slot) {
        return Err(if slot == from { cursor } else { slot.0.into() });
    }
    let next = inspect_keys(ctx, (Some(slot), cursor), options, found, expired);
    if next != 0 || only.is_some() || slot.0 + 1 == SLOTS {
        return Ok(next);
    }
    let next = filled(u64::from(slot.0) + 1);
    let last = if next == 0 { Slot(SLOTS - 1) } else { shard_keys::slot_at(next) };
    shard_keys::first_foreign(ctx, slot, last).map_or(Ok(next), |slot| Err(slot.0.into()))
}

/// `SCAN cursor [MATCH pattern] [COUNT n] [TYPE type]`
pub(super) fn scan(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    // A transaction or a script cannot continue on another node.
    let is_of_all = shard_keys::is_partial(ctx) && !ctx.in_exec;
    let parse = if is_of_all { cursor::parse_in_slot } else { cursor::parse };
    let mut cursor = parse(ctx.core, args[1])?;
    let options = ScanOptions::parse(args, 2, true)?;
    let mut expired: Vec<Vec<u8>> = Vec::new();
    let slot = options.slot().filter(|_| ctx.core.is_cluster());
    // One buffer for all names: an allocation for each takes several times the reply's size.
    let (mut bucket, mut names, mut ends) = (Vec::new(), Vec::new(), Vec::new());
    let mut reservation = ctx.page_reservation();
    for _ in 0..options.steps() {
        let next = if is_of_all {
            inspect_shard(ctx, cursor, &options, &mut bucket, &mut expired)
        } else {
            Ok(inspect_keys(ctx, (slot, cursor), &options, &mut bucket, &mut expired))
        };
        cursor = next.unwrap_or_else(|elsewhere| elsewhere);
        let fits = fit(&bucket, &mut reservation);
        for key in bucket.drain(..) {
            names.extend(key);
            ends.push(names.len());
        }
        if cursor == 0 || next.is_err() || ends.len() >= options.count || !fits {
            break;
        }
    }
    // Accessing them deletes the expired keys, if this node may do so.
    for key in &expired {
        ctx.keys().contains(key);
    }
    write_head(ctx.reply, cursor::at(ctx.core, cursor), ends.len());
    let mut start = 0;
    for end in ends {
        ctx.reply.bulk(&names[start..end]);
        start = end;
    }
    DONE
}

/// `KEYS pattern`
pub(super) fn keys(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let now_ms = ctx.now_ms;
    let mark = ctx.reply.mark();
    let mut count = 0;
    let is_partial = shard_keys::is_partial(ctx);
    let is_shown = |key: &[u8]| !is_partial || view::counts_keys_of(ctx.core, key_slot(key));
    let show = |view: KeyView<'_>| {
        if glob::matches(args[1], view.key) && !view.is_expired(now_ms) && is_shown(view.key) {
            ctx.reply.bulk(view.key);
            count += 1;
        }
    };
    let store = &ctx.core.store;
    match glob::slot_of(args[1]).filter(|_| ctx.core.is_cluster()) {
        Some(slot) if store.hidden_slots().contains(slot) => {}
        Some(slot) => store.keys_of_slot(ctx.db, slot).for_each(show),
        None => store.visible_keys(ctx.db).for_each(show),
    }
    ctx.reply.array_at(mark, count);
    DONE
}
