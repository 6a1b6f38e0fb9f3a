//! The CONFIG command. [`Core::set_config`] applies a new configuration.

use holdfast_store::glob;

use super::client::write_help;
use super::{Command, CommandError, Ctx, Flags, Group, Outcome};
use crate::config::notices::{Notices, Resolved};
use crate::config::table::TABLE;
use crate::config::{Config, Directive, Name, When, as_text, file};
use crate::engine::core::Core;
use crate::engine::reconfigure::{failed, put_in_force, set_one};
use crate::engine::runtime_catalog::settings;
use crate::engine::{acl, clients};

const ADMIN: Flags = Flags::ADMIN.and(Flags::NOSCRIPT).and(Flags::LOADING).and(Flags::STALE);

const SUB: Command = Command {
    container: "config",
    flags: ADMIN,
    since: "2.0.0",
    group: Group::Server,
    ..Command::BLANK
};

/// The commands of this file.
pub(crate) const COMMANDS: &[Command] = &[Command {
    name: "config",
    arity: -2,
    since: "2.0.0",
    summary: "A container for configuration commands.",
    group: Group::Server,
    complexity: "Depends on subcommand.",
    subcommands: &[
        Command {
            name: "get",
            arity: -3,
            summary: "Returns the current values of the directives that match patterns.",
            complexity: "O(N) when N is the number of configuration parameters provided",
            handler: get,
            ..SUB
        },
        Command {
            name: "set",
            arity: -4,
            summary: "Sets directives atomically.",
            complexity: "O(N) when N is the number of configuration parameters provided",
            handler: set,
            ..SUB
        },
        Command {
            name: "rewrite",
            arity: 2,
            since: "2.8.0",
            summary: "Writes the current configuration to the configuration file.",
            handler: rewrite,
            ..SUB
        },
        Command {
            name: "resetstat",
            arity: 2,
            summary: "Resets the statistics of INFO.",
            handler: resetstat,
            ..SUB
        },
        Command {
            name: "help",
            arity: 2,
            flags: Flags::LOADING.and(Flags::STALE),
            since: "5.0.0",
            summary: "Lists the subcommands.",
            handler: help,
            ..SUB
        },
    ],
    ..Command::BLANK
}];

fn get(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let patterns = args.iter().skip(2).map(|pattern| pattern.to_ascii_lowercase());
    let (globs, names): (Vec<Vec<u8>>, Vec<Vec<u8>>) =
        patterns.partition(|pattern| pattern.iter().any(|byte| b"*?[\\".contains(byte)));
    let mut found: Vec<(&str, String)> = Vec::new();
    for directive in TABLE {
        for name in [directive.name, directive.alias] {
            let fits = |pattern: &Vec<u8>| glob::matches(pattern, name.as_bytes());
            let is_wanted = names.iter().any(|wanted| wanted == name.as_bytes())
                || (globs.iter().any(fits) && !directive.is_hidden());
            if is_wanted && !name.is_empty() {
                found.push((name, ctx.core.config.shown(directive)));
            }
        }
    }
    ctx.reply.map(found.len());
    for (name, value) in found {
        ctx.reply.bulk_str(name);
        ctx.reply.bulk_str(&value);
    }
    Ok(Outcome::Done)
}

/// The error for changes that are not allowed while the dataset is loading.
const LOADING: &str = "LOADING Redis is loading the dataset in memory";

pub(super) fn set(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let pairs = args.get(2..).unwrap_or_default();
    if !pairs.len().is_multiple_of(2) {
        return Err(CommandError::SYNTAX);
    }
    let mut config = Config::clone(&ctx.core.config);
    let mut seen: Vec<Name> = Vec::new();
    let mut notices = Notices::default();
    for pair in pairs.chunks(2) {
        let [name, value] = pair else { continue };
        let name = String::from_utf8_lossy(name).into_owned();
        let (directive, substitute) = match notices.resolve(&name, &String::from_utf8_lossy(value))
        {
            Resolved::Known(directive, substitute) => (directive, substitute),
            Resolved::Foreign(verdict) => {
                verdict.map_err(|why| failed(&name, &why))?;
                continue;
            }
            Resolved::Unknown => {
                return Err(CommandError::text(format!(
                    "ERR Unknown option or number of arguments for CONFIG SET - '{name}'"
                )));
            }
        };
        let value = substitute.as_ref().map_or(*value, String::as_bytes);
        if seen.contains(&directive.id) {
            return Err(failed(&name, "duplicate parameter"));
        }
        seen.push(directive.id);
        let set = as_text(value).and_then(|value| {
            set_one(&mut config, directive, value).map_err(|error| error.to_string())
        });
        // Setting a directive to its current value is always allowed.
        if set.is_err() || config.differs(&ctx.core.config, directive.id) {
            check_when(ctx.core, ctx.client, directive).map_err(|why| match why {
                LOADING => CommandError::new(LOADING),
                why => failed(&name, why),
            })?;
        }
        set.map_err(|why| failed(&name, &why))?;
        if config.differs(&ctx.core.config, directive.id)
            && !ctx.core.clients.get(ctx.client).is_some_and(clients::Client::is_peer)
            && let Some(why) = settings::refusal(ctx.core, directive, &config.shown(directive))
        {
            return Err(failed(&name, &why));
        }
    }
    if let Some(why) = settings::memory_refusal(ctx.core, &config) {
        return Err(failed("repl-backlog-size", why));
    }
    put_in_force(ctx.core, config, &seen)?;
    settings::on_set(ctx.core, &seen);
    notices.log();
    ctx.reply.ok();
    Ok(Outcome::Done)
}

/// Checks that a directive may be set now. Paths are protected: they allow writing files anywhere.
fn check_when(
    core: &Core,
    client: clients::ClientId,
    directive: &Directive,
) -> Result<(), &'static str> {
    let is_loading = core.shared.stats.loading.get() != 0;
    match directive.when {
        // The load in progress would start in the old location and finish in the new one.
        When::Live if directive.id == Name::Appendonly && is_loading => Err(LOADING),
        When::Protected if directive.id == Name::Dir && is_loading => Err(LOADING),
        When::Live | When::Asked => Ok(()),
        When::Start => Err("can't set immutable config"),
        When::Protected => {
            let from_loopback = core.clients.get(client).is_some_and(is_loopback);
            match core.config.text(Name::EnableProtectedConfigs) {
                "yes" => Ok(()),
                "local" if from_loopback => Ok(()),
                _ => Err("can't set protected config"),
            }
        }
    }
}

/// True when the client came over the loopback interface.
pub(super) fn is_loopback(client: &clients::Client) -> bool {
    if client.is_local() {
        return true;
    }
    let address = client.source_address();
    address.is_some_and(|address| address.ip().is_loopback())
}

fn rewrite(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    let force_all = ctx.core.rewrites_whole_config;
    match file::rewrite(&ctx.core.config, &acl::config_lines(ctx.core), force_all) {
        Ok(()) => {
            tracing::info!("CONFIG REWRITE executed with success.");
            ctx.reply.ok();
            Ok(Outcome::Done)
        }
        Err(file::FileError::NoFile) => {
            Err(CommandError::new("ERR The server is running without a config file"))
        }
        Err(error) => {
            tracing::warn!("CONFIG REWRITE failed: {error}");
            Err(CommandError::text(format!("ERR Rewriting config file: {error}")))
        }
    }
}

fn resetstat(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    ctx.core.shared.stats.reset();
    ctx.core.slot_stats.clear();
    ctx.core.observed.reset();
    ctx.core.scripts.evicted = 0;
    ctx.core.acl.log.reset_totals();
    ctx.core.store.reset_counts();
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn help(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    const LINES: &[&str] = &[
        "CONFIG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
        "GET <pattern>",
        "    Return parameters matching the glob-like <pattern> and their values.",
        "SET <directive> <value>",
        "    Set the configuration <directive> to <value>.",
        "RESETSTAT",
        "    Reset statistics reported by the INFO command.",
        "REWRITE",
        "    Rewrite the configuration file.",
        "HELP",
        "    Print this help.",
    ];
    write_help(ctx, LINES)
}
