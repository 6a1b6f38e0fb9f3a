//! The HOLDFAST subcommands with which an agent follows one cluster and feeds another.

use holdfast_wire::slot::Slot;

use super::SUB;
use crate::commands::parse::integer;
use crate::commands::{Command, CommandError, Ctx, Flags};
use crate::engine::keyspace::access::{CommandResult, DONE};
use crate::engine::standby::{batch, lineage};

const BATCH_FLAGS: Flags = SUB.flags.and(Flags::WRITE).and(Flags::SKIP_SLOWLOG);

pub(super) const LINEAGE: Command = Command {
    name: "lineage",
    arity: -2,
    complexity: "O(N) where N is the number of recorded slot migrations",
    summary: "Returns the shard's slots, its stream's end and its ledger, as JSON.",
    handler: show_lineage,
    ..SUB
};

pub(super) const SLOT_SIZES: Command = Command {
    name: "slot-sizes",
    arity: 2,
    summary: "Returns the number, the keys and the bytes of each slot that has keys.",
    handler: slot_sizes,
    ..SUB
};

pub(super) const STAGE: Command = Command {
    name: "stage",
    arity: 3,
    flags: BATCH_FLAGS,
    complexity: "O(N) where N is the size of the received data",
    summary: "Keeps the start of a batch for the next HOLDFAST APPLY.",
    handler: stage,
    ..SUB
};

pub(super) const APPLY: Command = Command {
    name: "apply",
    arity: 4,
    flags: BATCH_FLAGS,
    complexity: "O(N) where N is the size of the batch",
    summary: "Applies a source's writes together with the positions that they lead to.",
    handler: apply,
    ..SUB
};

/// `HOLDFAST LINEAGE [revision]`
fn show_lineage(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let known = match args {
        [_, _] => None,
        [_, _, revision] => Some(integer(revision)? as u64),
        _ => return Err(CommandError::SYNTAX),
    };
    ctx.reply.bulk_str(&serde_json::json!(lineage::of(ctx.core, known)).to_string());
    DONE
}

/// `HOLDFAST SLOT-SIZES`
fn slot_sizes(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> CommandResult {
    let store = &ctx.core.store;
    let filled: Vec<Slot> = store.filled_slots().iter().collect();
    ctx.reply.array(3 * filled.len());
    for slot in filled {
        for number in [slot.0.into(), store.slot_len(slot), store.slot_bytes(slot)] {
            ctx.reply.integer(number as i64);
        }
    }
    DONE
}

/// `HOLDFAST STAGE requests`
fn stage(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    batch::stage(ctx.core, ctx.client, args[2])?;
    ctx.reply.ok();
    DONE
}

/// `HOLDFAST APPLY advance requests`: OK, or as a bulk string why a slot needs a new copy.
fn apply(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let advance = serde_json::from_slice(args[2])
        .map_err(|error| CommandError::text(format!("ERR invalid positions: {error}")))?;
    match batch::apply(ctx.core, ctx.client, &advance, args[3])? {
        Some(failure) => ctx.reply.bulk_str(&failure),
        None => ctx.reply.ok(),
    }
    DONE
}
