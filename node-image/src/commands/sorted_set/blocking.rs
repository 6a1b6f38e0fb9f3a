//! Blocking sorted set commands.
//!
//! As with lists, each first tries its non-blocking variant, and runs again from the start whenever
//! one of its keys is written. It is replicated as the non-blocking variant.

use super::pop::{End, PopMany, take};
use crate::commands::blocking_list::wait;
use crate::commands::parse::deadline_ms;
use crate::commands::{CommandError, Ctx, Outcome};
use crate::engine::keyspace::access::CommandResult;

fn pop(ctx: &mut Ctx<'_>, args: &[&[u8]], end: End) -> CommandResult {
    let [_, keys @ .., timeout] = args else { return Err(CommandError::SYNTAX) };
    let deadline_ms = deadline_ms(timeout, ctx.now_ms)?;
    for key in keys {
        let taken = take(ctx, key, (end, 1), false, |reply, _| {
            reply.array(3);
            reply.bulk(key);
        });
        let taken = match taken {
            // If the key now has another type, keep waiting.
            Err(_) if ctx.woken => continue,
            result => result?,
        };
        if taken.is_none() {
            continue;
        }
        ctx.effect(&[end.pop_name(), key]);
        return Ok(Outcome::Done);
    }
    wait(keys, deadline_ms)
}

/// `BZPOPMIN key... timeout`
pub(super) fn bzpopmin(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    pop(ctx, args, End::Min)
}

/// `BZPOPMAX key... timeout`
pub(super) fn bzpopmax(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    pop(ctx, args, End::Max)
}

/// `BZMPOP timeout numkeys key... MIN|MAX [COUNT n]`
pub(super) fn bzmpop(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let requested = PopMany::parse(args.get(2..).unwrap_or_default())?;
    let deadline_ms = deadline_ms(args[1], ctx.now_ms)?;
    if requested.run(ctx)? { Ok(Outcome::Done) } else { wait(requested.keys, deadline_ms) }
}
