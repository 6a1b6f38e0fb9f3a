//! DEBUG RELOAD and LOADAOF: reload the data as startup would.

use super::allowed;
use crate::commands::{CommandError, Ctx, Outcome};
use crate::engine::persistence::boot::{self, LoadTarget};
use crate::engine::persistence::{self, save};

pub(super) fn reload(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    allowed(ctx)?;
    let (mut saves, mut flushes, mut over) = (true, true, LoadTarget::Kept);
    for arg in args.get(2..).unwrap_or_default() {
        match arg.to_ascii_lowercase().as_slice() {
            b"nosave" => saves = false,
            b"noflush" => flushes = false,
            b"merge" => over = LoadTarget::Merge,
            _ => return Err(CommandError::SYNTAX),
        }
    }
    if saves {
        let saved = save::save_now(ctx.core);
        saved.map_err(|error| CommandError::text(format!("ERR {error}")))?;
    }
    let core = &mut *ctx.core;
    let mut former = None;
    if flushes {
        core.flush_keys(None);
        let catalog = core.replace_search_catalog(holdfast_search::Catalog::default());
        former = Some((std::mem::take(&mut core.functions), catalog));
        over = LoadTarget::Nothing;
    } else {
        core.touched_all(None);
    }
    core.invalidate_all();
    if let Err(error) = boot::reload_snapshot(core, over) {
        if let Some((libraries, catalog)) = former {
            core.functions = libraries;
            core.replace_search_catalog(catalog);
        }
        return Err(CommandError::text(format!(
            "ERR Error trying to load the RDB dump, check server logs: {error}"
        )));
    }
    ctx.reply.ok();
    Ok(Outcome::Done)
}

pub(super) fn load_aof(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    allowed(ctx)?;
    if ctx.in_exec {
        // The rest of a transaction would run before the data is replaced.
        return Err(CommandError::new("ERR DEBUG LOADAOF is not possible inside a transaction"));
    }
    persistence::want_reload(ctx.core, ctx.client).map(Outcome::Promised)
}
