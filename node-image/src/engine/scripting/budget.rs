//! The memory that Lua may take to compile a script, to load libraries and to run a program.

use crate::config::Name;
use crate::config::allocator::give_back_now;
use crate::engine::core::Core;
use crate::engine::dispatch::context::{Ctx, Origin};
use crate::engine::keyspace::memory::account;
use crate::engine::scripting::session::Program;
use crate::lua::api::sha1_hex;
use crate::lua::registration::TOO_MANY_FUNCTIONS;
use crate::messages::reply::CommandError;

/// What a run may take on a full node.
const RUN_BYTES_MIN: usize = 16 << 20;
/// What a load may take on a full node.
const LOAD_BYTES_MIN: usize = 1 << 20;
/// A shorter script compiles to less than [`LOAD_BYTES_MIN`].
const SHORT_SCRIPT_BYTES: usize = 16 << 10;
/// Functions that keep more than this between calls get only memory that is free.
pub(super) const KEPT_BYTES_MAX: usize = 4 << 20;
/// With less free memory than this, they are refused.
const ROOM_BYTES_MIN: usize = 1 << 20;

/// What a script may take. Lua and the reply that it converts share the memory that is left.
pub(super) fn bytes_max(ctx: &Ctx<'_>) -> usize {
    let core = &*ctx.core;
    let left = |limit: usize| (limit - limit / 16).saturating_sub(core.counted_bytes()) / 2;
    let limit = core.memory.resident.limit().filter(|_| ctx.origin == Origin::Client);
    let share = limit.map_or(usize::MAX, left).max(RUN_BYTES_MIN);
    share.min(core.config.size(Name::HoldfastLuaMemoryLimit))
}

/// What a run may add to its Lua state. A function can keep that in a variable of its library, so
/// [`RUN_BYTES_MIN`] alone would add up.
pub(super) fn for_run(ctx: &Ctx<'_>, program: &Program) -> Result<usize, CommandError> {
    let (engine, wanted) = (&program.engine, bytes_max(ctx));
    if !program.is_function || engine.grown_bytes() <= KEPT_BYTES_MAX || ctx.is_replay() {
        return Ok(wanted);
    }
    let mut room = account::room_bytes(ctx.core);
    let is_short = room / 2 < wanted.min(RUN_BYTES_MIN);
    if room < ROOM_BYTES_MIN || is_short && engine.may_have_garbage() {
        ctx.core.functions.collect_garbage();
        if engine.grown_bytes() <= KEPT_BYTES_MAX {
            return Ok(wanted);
        }
        give_back_now();
        room = account::room_bytes(ctx.core);
    }
    if room >= ROOM_BYTES_MIN {
        return Ok(wanted.min(room / 2));
    }
    Err(CommandError::text(format!(
        "OOM Functions keep {} MiB between calls, and the node is at its memory limit. Delete \
         their library, or add memory.",
        engine.grown_bytes() >> 20
    )))
}

/// Calls `load` with the bytes that it may add to a Lua state.
pub(crate) fn loading<R>(
    ctx: &mut Ctx<'_>,
    load: impl FnOnce(&mut Core, usize) -> Result<R, CommandError>,
) -> Result<R, CommandError> {
    let reservation = ctx.reservation();
    // The functions' descriptions may take as much again, and the allocator needs the rest.
    let budget = (reservation.left() / 3).max(LOAD_BYTES_MIN);
    let loaded = load(ctx.core, budget);
    let is_binding = budget < ctx.core.config.size(Name::HoldfastLuaMemoryLimit);
    loaded.map_err(|error| {
        let causes = ["not enough memory", TOO_MANY_FUNCTIONS];
        let is_spent = is_binding && causes.iter().any(|cause| error.as_str().ends_with(cause));
        if is_spent { reservation.refusal(budget) } else { error }
    })
}

/// The same for the script with this body. A short one, or a known one, needs no budget.
#[inline]
pub(crate) fn compiling<R>(
    ctx: &mut Ctx<'_>,
    body: &[u8],
    compile: impl FnOnce(&mut Core) -> Result<R, CommandError>,
) -> Result<R, CommandError> {
    if body.len() < SHORT_SCRIPT_BYTES || ctx.core.scripts.knows(sha1_hex(body).as_bytes()) {
        return compile(ctx.core);
    }
    loading(ctx, |core, budget| {
        let compiled = core.scripts.engine(&core.config)?.within(budget, || compile(core));
        compiled.inspect_err(|_| core.scripts.collect_garbage())
    })
}
