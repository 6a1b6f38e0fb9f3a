//! SAVE, BGSAVE, LASTSAVE and BGREWRITEAOF.

use super::server::SERVER;
use super::{Categories, Command, CommandError, Ctx, Flags, Outcome};
use crate::engine::persistence::{save, want_rewrite};

const SAVING: Flags = Flags::ADMIN.and(Flags::NOSCRIPT).and(Flags::NO_ASYNC_LOADING);

/// The commands of this file.
pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "save",
        arity: 1,
        flags: SAVING.and(Flags::NO_MULTI),
        summary: "Saves an RDB snapshot synchronously.",
        complexity: "O(N) where N is the total number of keys in all databases",
        handler: save_command,
        ..SERVER
    },
    Command {
        name: "bgsave",
        arity: -1,
        flags: SAVING,
        summary: "Saves an RDB snapshot in the background.",
        handler: bgsave,
        ..SERVER
    },
    Command {
        name: "lastsave",
        arity: 1,
        flags: Flags::LOADING.and(Flags::STALE).and(Flags::FAST),
        extra_categories: Categories::ADMIN.and(Categories::DANGEROUS),
        summary: "Returns the Unix time of the last successful save.",
        handler: lastsave,
        ..SERVER
    },
    Command {
        name: "bgrewriteaof",
        arity: 1,
        flags: SAVING,
        summary: "Rewrites the append-only file in the background.",
        handler: bgrewriteaof,
        ..SERVER
    },
];

const BUSY: CommandError = CommandError::new("ERR Background save already in progress");

fn save_command(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    if ctx.core.persistence.save.is_running() {
        return Err(BUSY);
    }
    save::check_has_data(ctx.core).map_err(|error| CommandError::text(format!("ERR {error}")))?;
    match save::save_now(ctx.core) {
        Ok(()) => ctx.reply.simple("OK"),
        // The reason is in the log. Clients expect this exact text.
        Err(_) => return Err(CommandError::new("ERR")),
    }
    Ok(Outcome::Done)
}

fn bgsave(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    match args {
        [_] => {}
        [_, arg] if arg.eq_ignore_ascii_case(b"schedule") => {}
        [_, arg] if arg.eq_ignore_ascii_case(b"cancel") => return cancel(ctx),
        _ => return Err(CommandError::SYNTAX),
    }
    if ctx.core.persistence.save.is_running() {
        return Err(BUSY);
    }
    save::begin(ctx.core).map_err(|error| CommandError::text(format!("ERR {error}")))?;
    ctx.reply.simple("Background saving started");
    Ok(Outcome::Done)
}

fn cancel(ctx: &mut Ctx<'_>) -> Result<Outcome, CommandError> {
    if !save::cancel(ctx.core) {
        return Err(CommandError::new(
            "ERR Background saving is currently not in progress or scheduled",
        ));
    }
    ctx.reply.simple("Background saving cancelled");
    Ok(Outcome::Done)
}

fn lastsave(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    ctx.reply.integer(ctx.core.persistence.save.last_s());
    Ok(Outcome::Done)
}

fn bgrewriteaof(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    if ctx.core.persistence.is_rewriting() {
        return Err(CommandError::new(
            "ERR Background append only file rewriting already in progress",
        ));
    }
    save::check_has_data(ctx.core).map_err(|error| CommandError::text(format!("ERR {error}")))?;
    want_rewrite(ctx.core);
    ctx.reply.simple(if ctx.in_exec || ctx.core.persistence.save.is_running() {
        "Background append only file rewriting scheduled"
    } else {
        "Background append only file rewriting started"
    });
    Ok(Outcome::Done)
}
