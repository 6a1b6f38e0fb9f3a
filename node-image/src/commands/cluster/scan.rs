//! CLUSTERSCAN: iterates over the keys of the whole cluster, slot by slot.
//!
//! ```text
//!   cursor   0: start and end      or   order - {tag} - position
//! ```
//!
//! The tag hashes to the next slot, so a cursor is routed like a key. Valkey clients treat cursors
//! as opaque, but route by the tag. The order identifies the key order of this process. If a cursor
//! has a different one, because the slot moved or the node restarted, the slot is scanned from its
//! start. Keys may be returned twice, but none that is present throughout is missed.

use holdfast_store::number::{parse_i64, parse_u64};
use holdfast_wire::slot::{SLOTS, Slot, key_slot, tag_of_slot};

use crate::commands::generic::{ScanOptions, inspect_keys};
use crate::commands::parse::is_keyword;
use crate::commands::{CommandError, Ctx, Outcome};
use crate::engine::core::Core;
use crate::engine::dispatch::spec::KeyUse;

const INVALID: CommandError = CommandError::new("ERR Invalid cursor");

/// Cursor 0 belongs to no slot, so any node can start the scan.
pub(super) fn find_cursor(args: &[&[u8]], visit: &mut dyn FnMut(usize, KeyUse)) -> bool {
    if args.get(1).is_some_and(|cursor| *cursor != b"0") {
        visit(1, KeyUse::NotKey);
    }
    true
}

/// The position of a scan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct At {
    slot: Slot,
    /// The cursor within the slot.
    position: u64,
}

/// Identifies this node's hash table order. Cursors with another order restart their slot.
fn order(core: &Core) -> String {
    format!("{:08x}", crate::commands::cursor::order(core))
}

fn read_cursor(text: &[u8], order: &str) -> Option<At> {
    let mut parts = text.split(|byte| *byte == b'-');
    let (known, _, position) = (parts.next()?, parts.next()?, parts.next()?);
    let position = parse_u64(position)?;
    let is_ours = parts.next().is_none().then_some(known == order.as_bytes())?;
    Some(At { slot: key_slot(text), position: if is_ours { position } else { 0 } })
}

/// Splits the arguments after the cursor into the SLOT option and the rest.
fn take_slot<'a>(args: &[&'a [u8]]) -> Result<(Vec<&'a [u8]>, Option<Slot>), CommandError> {
    let (mut rest, mut only) = (Vec::new(), None);
    for pair in args.chunks(2) {
        match pair {
            [option, number] if is_keyword(option, "SLOT") => {
                let slot = parse_i64(number).and_then(|n| u64::try_from(n).ok());
                let slot = slot.and_then(Slot::new);
                only = Some(slot.ok_or(CommandError::new("ERR Invalid or out of range slot"))?);
            }
            others => rest.extend(others),
        }
    }
    Ok((rest, only))
}

/// `CLUSTERSCAN cursor [MATCH pattern] [COUNT n] [TYPE type] [SLOT slot]`
pub(super) fn cluster_scan(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    super::must_be_cluster(ctx)?;
    let cursor = args.get(1).copied().unwrap_or_default();
    let (argv, only) = take_slot(args.get(2..).unwrap_or_default())?;
    let options = ScanOptions::parse(&argv, 0, true)?;
    if cursor == b"0" {
        let first = At { slot: only.or(options.slot()).unwrap_or(Slot(0)), position: 0 };
        write(ctx, "0", Some(first), &[]);
        return Ok(Outcome::Done);
    }
    let order = order(ctx.core);
    let mut at = read_cursor(cursor, &order).ok_or(INVALID)?;
    if only.is_some_and(|only| only != at.slot) {
        return Err(CommandError::new("ERR Cursor slot mismatch with SLOT argument"));
    }
    // A pattern with a hash tag matches keys in only one slot.
    let is_last = only.is_some() || options.slot() == Some(at.slot);
    let (mut found, mut expired) = (Vec::new(), Vec::new());
    let mut next = Some(at);
    for _ in 0..options.steps() {
        next = step(ctx, at, &options, &mut found, &mut expired)
            .or_else(|| if is_last { None } else { next_filled(ctx.core, at.slot) });
        match next {
            Some(next) if found.len() < options.count && is_here(ctx.core, next.slot) => at = next,
            _ => break,
        }
    }
    // Accessing them deletes the expired keys, if this node may do so.
    for key in &expired {
        ctx.keys().contains(key);
    }
    write(ctx, &order, next, &found);
    Ok(Outcome::Done)
}

/// Scans part of a slot. Returns the next position, or `None` at the end of the slot.
fn step(
    ctx: &Ctx<'_>,
    at: At,
    options: &ScanOptions<'_>,
    found: &mut Vec<Vec<u8>>,
    expired: &mut Vec<Vec<u8>>,
) -> Option<At> {
    const SLOT_BITS: u32 = SLOTS.trailing_zeros();
    if ctx.core.store.slot_len_in(ctx.db, at.slot) == 0 {
        return None;
    }
    let cursor = at.position << SLOT_BITS | u64::from(at.slot.0);
    let next = inspect_keys(ctx, (Some(at.slot), cursor), options, found, expired);
    (next != 0).then_some(At { slot: at.slot, position: next >> SLOT_BITS })
}

/// The next slot after this one that has keys here or is served by another node.
fn next_filled(core: &Core, slot: Slot) -> Option<At> {
    let mut slots = (slot.0 + 1..SLOTS).map(Slot);
    let next = slots.find(|slot| {
        core.store.slot_len(*slot) > 0
            || (core.routing.owner(*slot).is_some() && !is_here(core, *slot))
    })?;
    Some(At { slot: next, position: 0 })
}

fn is_here(core: &Core, slot: Slot) -> bool {
    let owner = core.routing.owner(slot).map(|owner| owner.id);
    owner == Some(core.routing.my_id) || (owner.is_some() && owner == core.routing.my_primary)
}

fn write(ctx: &mut Ctx<'_>, order: &str, next: Option<At>, found: &[Vec<u8>]) {
    ctx.reply.array(2);
    match next {
        Some(At { slot, position }) => {
            let tag = tag_of_slot(slot);
            ctx.reply.bulk(format!("{order}-{{{tag}}}-{position}").as_bytes());
        }
        None => ctx.reply.bulk(b"0"),
    }
    ctx.reply.array(found.len());
    found.iter().for_each(|key| ctx.reply.bulk(key));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_of_another_order_begins_its_slot_again() {
        let text = format!("0123abcd-{{{}}}-77", tag_of_slot(Slot(5)));
        let at = |position| Some(At { slot: Slot(5), position });
        assert_eq!(read_cursor(text.as_bytes(), "0123abcd"), at(77));
        assert_eq!(read_cursor(text.as_bytes(), "ffffffff"), at(0));
    }

    #[test]
    fn what_is_no_cursor_is_refused() {
        for text in ["", "5", "0-{a}", "0-{a}-x", "0-{a}-0-0", "0-{a}-99999999999999999999999"] {
            assert_eq!(read_cursor(text.as_bytes(), "0"), None, "{text}");
        }
    }
}
