//! The commands of `holdfast-search`: their entries in the table, FT.CONFIG, FT.DEL, and the
//! subcommands of HOLDFAST by which nodes and the backup agent take part.

use holdfast_search::{Catalog, CommandInfo, Request};
use holdfast_types::glob;

use super::{Categories, Command, CommandError, Ctx, Flags, KeySpec, KeyUse, Outcome, config};
use crate::config::Name;
use crate::engine::acl;
use crate::engine::keyspace::access::{CommandResult, DONE};
use crate::engine::keyspace::notify::Class;
use crate::engine::search::jobs::{self, Asker, Task};
use crate::engine::search::{definitions, inline};

/// The options of FT.CONFIG, and the directives that they are.
const OPTIONS: [(&str, Name, &str); 4] = [
    ("DEFAULT_DIALECT", Name::SearchDefaultDialect, "search-default-dialect"),
    ("MAXSEARCHRESULTS", Name::SearchMaxSearchResults, "search-max-search-results"),
    ("ON_TIMEOUT", Name::SearchOnTimeout, "search-on-timeout"),
    ("TIMEOUT", Name::SearchTimeout, "search-timeout"),
];

const CONFIG: Command = Command {
    name: "ft.config",
    arity: -3,
    flags: Flags::ADMIN.and(Flags::NOSCRIPT),
    extra_categories: Categories::SEARCH,
    since: "1.0.0",
    summary: "Gets or sets a search directive by its former name.",
    complexity: "O(1)",
    handler: configure,
    ..Command::BLANK
};

const DELETE: Command = Command {
    name: "ft.del",
    arity: -3,
    flags: Flags::WRITE,
    keys: &[KeySpec::one(2, KeyUse::Remove)],
    extra_categories: Categories::SEARCH,
    since: "1.0.0",
    summary: "Deletes the key of a document.",
    complexity: "O(1)",
    handler: delete,
    ..Command::BLANK
};

/// The entries of all search commands.
pub(super) fn commands() -> Vec<Command> {
    holdfast_search::COMMANDS.iter().map(entry).chain([CONFIG, DELETE]).collect()
}

fn entry(command: &CommandInfo) -> Command {
    let flags = match (command.is_write, command.grows) {
        (false, _) => Flags::READONLY,
        (true, false) => Flags::WRITE,
        (true, true) => Flags::WRITE | Flags::DENYOOM,
    };
    Command {
        name: command.name,
        arity: command.arity,
        flags,
        extra_categories: Categories::SEARCH,
        since: command.since,
        summary: command.summary,
        complexity: command.complexity,
        handler: inline::run,
        ..Command::BLANK
    }
}

fn delete(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let (index, key) = match args {
        [_, index, key] => (index, key),
        [_, index, key, option] if option.eq_ignore_ascii_case(b"dd") => (index, key),
        _ => return Err(CommandError::SYNTAX),
    };
    // Another server has deleted the key, perhaps through an index that this node has skipped.
    let is_meant = ctx.is_replay()
        || ctx.core.search_catalog().covers(ctx.db, index, key).map_err(|it| CommandError(it.0))?;
    let is_removed = is_meant && ctx.keys().remove(key);
    if is_removed {
        ctx.touched(key);
        ctx.notify(Class::Generic, "del", key);
        ctx.effect_removal(key, Name::LazyfreeLazyUserDel);
    }
    ctx.reply.integer(is_removed.into());
    DONE
}

fn configure(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    match args {
        [_, verb, pattern] if verb.eq_ignore_ascii_case(b"get") => {
            let pattern = pattern.to_ascii_uppercase();
            let found =
                OPTIONS.iter().filter(|(name, ..)| glob::matches(&pattern, name.as_bytes()));
            let (count, is_map) = (found.clone().count(), ctx.reply.is_resp3());
            if is_map {
                ctx.reply.map(count);
            } else {
                ctx.reply.array(count);
            }
            for (name, directive, _) in found {
                if !is_map {
                    ctx.reply.array(2);
                }
                ctx.reply.bulk_str(name);
                ctx.reply.bulk_str(&match directive {
                    Name::SearchOnTimeout => ctx.core.config.text(*directive).to_owned(),
                    _ => ctx.core.config.int(*directive).to_string(),
                });
            }
            DONE
        }
        [_, verb, name, value] if verb.eq_ignore_ascii_case(b"set") => {
            let option = OPTIONS.iter().find(|it| name.eq_ignore_ascii_case(it.0.as_bytes()));
            let (_, id, directive) = option.ok_or(CommandError::new(
                "ERR Invalid option: FT.CONFIG has DEFAULT_DIALECT, MAXSEARCHRESULTS, ON_TIMEOUT \
                 and TIMEOUT",
            ))?;
            if *id == Name::SearchDefaultDialect && !matches!(value, [b'1'..=b'4']) {
                return Err(CommandError::new(
                    "ERR DEFAULT_DIALECT must be 1 to 4. For valkey-search, set \
                     search-default-dialect to 0",
                ));
            }
            acl::check_implied(ctx.core, ctx.client, "config|set")?;
            config::set(ctx, &[b"CONFIG", b"SET", directive.as_bytes(), value])
        }
        _ => Err(CommandError::new("ERR FT.CONFIG takes GET pattern, or SET option value")),
    }
}

/// HOLDFAST SEARCH: this shard's part of a command that another node coordinates.
pub(super) fn answer(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let [_, _, node, request] = args else { return Err(CommandError::SYNTAX) };
    if *node != ctx.core.routing.my_id.as_bytes() {
        // The address now leads to another node, perhaps of another cluster.
        return Err(CommandError::new("TRYAGAIN The request is for another node"));
    }
    let request = Request::decode(request).map_err(|error| CommandError(error.0))?;
    let token = ctx.promise();
    if request.is_for_cursor() {
        jobs::use_cursor(ctx.core, request, token);
    } else {
        jobs::enqueue(&mut ctx.core.search, Task::new(request, false, Asker::Client(token)));
    }
    Ok(Outcome::Promised(token))
}

/// HOLDFAST SEARCH-CATALOG.
pub(super) fn catalog(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> CommandResult {
    ctx.reply.bulk(&ctx.core.search_catalog().encode());
    DONE
}

/// HOLDFAST SEARCH-DEFINE: how a change of the catalog is logged.
pub(super) fn define(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let [_, _, mode, catalog] = args else { return Err(CommandError::SYNTAX) };
    let catalog = Catalog::decode(catalog).map_err(|error| CommandError(error.0))?;
    match mode.to_ascii_lowercase().as_slice() {
        b"merge" => definitions::merge(ctx.core, ctx.origin, &catalog),
        b"replace" => definitions::replace(ctx.core, ctx.origin, catalog),
        _ => return Err(CommandError::SYNTAX),
    }
    ctx.reply.ok();
    DONE
}
