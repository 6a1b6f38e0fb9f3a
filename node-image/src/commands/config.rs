//! CONFIG: looking at and changing the configuration of a running node.
//!
//! Not known here: what a directive brings about; [`Core::set_config`] tells those who care.

use holdfast_store::glob;

use super::client::write_help;
use super::{Command, CommandError, Ctx, Flags, Group, Outcome};
use crate::config::table::{self, TABLE};
use crate::config::{Config, Directive, Name, When, as_text, file, open_files};
use crate::engine::clients::{self, listeners};
use crate::engine::core::Core;
use crate::engine::{acl, oom_score};
use crate::net::tls;

const ADMIN: Flags = Flags::ADMIN.and(Flags::NOSCRIPT).and(Flags::LOADING).and(Flags::STALE);

const SUB: Command = Command {
    container: "config",
    flags: ADMIN,
    since: "2.0.0",
    group: Group::Server,
    ..Command::BLANK
};

/// The commands of this file.
pub const COMMANDS: &[Command] = &[Command {
    name: "config",
    arity: -2,
    since: "2.0.0",
    summary: "Looks at directives and changes them.",
    group: Group::Server,
    complexity: "Depends on subcommand.",
    subcommands: &[
        Command {
            name: "get",
            arity: -3,
            summary: "Tells directives that match patterns, as they are in force.",
            complexity: "O(N) when N is the number of configuration parameters provided",
            handler: get,
            ..SUB
        },
        Command {
            name: "set",
            arity: -4,
            summary: "Changes directives, all of them or none.",
            complexity: "O(N) when N is the number of configuration parameters provided",
            handler: set,
            ..SUB
        },
        Command {
            name: "rewrite",
            arity: 2,
            since: "2.8.0",
            summary: "Writes the directives in force to the configuration file.",
            handler: rewrite,
            ..SUB
        },
        Command {
            name: "resetstat",
            arity: 2,
            summary: "Sets the counters of INFO to zero.",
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

/// The answer to what cannot be done while data is being read.
const LOADING: &str = "LOADING Redis is loading the dataset in memory";

fn failed(name: &str, why: &str) -> CommandError {
    CommandError::text(format!(
        "ERR CONFIG SET failed (possibly related to argument '{name}') - {why}"
    ))
}

fn set(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let pairs = args.get(2..).unwrap_or_default();
    if !pairs.len().is_multiple_of(2) {
        return Err(CommandError::SYNTAX);
    }
    let mut config = Config::clone(&ctx.core.config);
    let mut seen: Vec<Name> = Vec::new();
    for pair in pairs.chunks(2) {
        let [name, value] = pair else { continue };
        let name = String::from_utf8_lossy(name).into_owned();
        let Some(directive) = table::find(&name) else {
            return Err(CommandError::text(format!(
                "ERR Unknown option or number of arguments for CONFIG SET - '{name}'"
            )));
        };
        if seen.contains(&directive.id) {
            return Err(failed(&name, "duplicate parameter"));
        }
        seen.push(directive.id);
        let set = as_text(value).and_then(|value| set_one(&mut config, directive, value));
        // What is said again as it is changes nothing and may always be said.
        if set.is_err() || config.differs(&ctx.core.config, directive.id) {
            check_when(ctx.core, ctx.client, directive).map_err(|why| match why {
                LOADING => CommandError::new(LOADING),
                why => failed(&name, why),
            })?;
        }
        set.map_err(|why| failed(&name, &why))?;
    }
    put_in_force(ctx.core, config, &seen)?;
    ctx.reply.ok();
    Ok(Outcome::Done)
}

/// Sets directives together, or none of them: why not.
pub(crate) fn set_as_one(core: &mut Core, directives: &[(Name, String)]) -> Result<(), String> {
    let mut config = Config::clone(&core.config);
    for (name, value) in directives {
        let Some(directive) = TABLE.get(*name as usize) else { continue };
        set_one(&mut config, directive, value)?;
    }
    let seen: Vec<Name> = directives.iter().map(|(name, _)| *name).collect();
    put_in_force(core, config, &seen).map_err(|error| error.0.into_owned())?;
    let names: Vec<&str> =
        seen.iter().filter_map(|name| Some(TABLE.get(*name as usize)?.name)).collect();
    tracing::info!("Taken over while in use: {}.", names.join(", "));
    Ok(())
}

/// Makes a configuration, in which `seen` were set, that of the node; or changes nothing and says
/// why.
fn put_in_force(core: &mut Core, mut config: Config, seen: &[Name]) -> Result<(), CommandError> {
    apply_outside(core, &mut config, seen)?;
    if seen.contains(&Name::Requirepass) {
        core.acl.forget_requirepass();
    }
    core.set_config(config);
    if seen.contains(&Name::Loglevel) {
        core.shared.log.set_level(core.config.text(Name::Loglevel));
    }
    Ok(())
}

/// What of a new configuration reaches beyond the process: sockets, files of keys, the kernel.
/// When one of them fails, those before it are put back.
fn apply_outside(core: &mut Core, config: &mut Config, seen: &[Name]) -> Result<(), CommandError> {
    let old = std::sync::Arc::clone(&core.config);
    let ports =
        [(Name::Port, "port"), (Name::TlsPort, "tls-port"), (Name::ExternalPort, "external-port")];
    let moved = ports.into_iter().find(|(id, _)| config.differs(&old, *id));
    if core.is_cluster() && config.bus_port() != old.bus_port() {
        // Peers know the bus where it is.
        let bus_port = old.bus_port().to_string();
        if let Some(directive) = table::find("cluster-port") {
            config.set(directive, &[&bus_port]).map_err(|why| failed("port", &why))?;
        }
    }
    let relistens = moved.is_some() || config.differs(&old, Name::Bind);
    if relistens {
        let (name, why) = match moved {
            Some((_, name)) => (name, "Unable to listen on this port. Check server logs."),
            None => ("bind", "Failed to bind to specified addresses."),
        };
        listeners::listen_anew(core, config).map_err(|error| {
            tracing::warn!("{error}");
            failed(name, why)
        })?;
    }
    let applied = apply_rest(core, config, seen);
    if applied.is_err() {
        if relistens && let Err(error) = listeners::listen_anew(core, &old) {
            tracing::warn!("failed to listen as before: {error}");
        }
        if let Err(error) = oom_score::apply(core, &old) {
            tracing::warn!("failed to put the process' score back: {error}");
        }
    }
    applied
}

fn apply_rest(core: &mut Core, config: &Config, seen: &[Name]) -> Result<(), CommandError> {
    let scores =
        [(Name::OomScoreAdj, "oom-score-adj"), (Name::OomScoreAdjValues, "oom-score-adj-values")];
    if let Some((_, name)) = scores.into_iter().find(|(id, _)| seen.contains(id)) {
        let why = "Failed to apply new oom_score_adj configuration, check server logs.";
        oom_score::apply(core, config).map_err(|error| {
            tracing::warn!("failed to set the process' score: {error}");
            failed(name, why)
        })?;
    }
    let secured = TABLE.iter().find(|row| seen.contains(&row.id) && tls::concerns(row));
    if let Some(row) = secured {
        // All files of one CONFIG SET are read together, and none is used when they do not fit.
        core.shared.tls.apply(config).map_err(|why| {
            failed(row.name, &format!("Unable to update TLS configuration. {why}"))
        })?;
    }
    Ok(())
}

/// Directives that name paths let whoever may set them write files elsewhere.
fn check_when(
    core: &Core,
    client: clients::ClientId,
    directive: &Directive,
) -> Result<(), &'static str> {
    let is_loading = core.shared.stats.loading.get() != 0;
    match directive.when {
        // What is being read now would go on from the old place and end in the new one.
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
    let address: Option<std::net::SocketAddr> = client.address.parse().ok();
    address.is_some_and(|address| address.ip().is_loopback())
}

fn set_one(config: &mut Config, directive: &Directive, value: &str) -> Result<(), String> {
    match directive.id {
        Name::Maxclients => {
            config.set(directive, &[value])?;
            let wanted = config.size(Name::Maxclients) as u64;
            let fitting = open_files::make_room_for(wanted);
            if fitting < wanted {
                return Err(format!(
                    "The operating system is not able to handle the specified number of clients, \
                     try with {fitting}"
                ));
            }
            Ok(())
        }
        Name::Dir => {
            let path = std::path::absolute(value).map_err(|error| error.to_string())?;
            if !path.is_dir() {
                return Err("No such file or directory".to_owned());
            }
            config.set(directive, &[&path.to_string_lossy()])
        }
        _ => config.replace(directive, value),
    }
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
