//! Applies a changed configuration to a running node: all of it, or nothing.
//!
//! CONFIG SET, a reloaded configuration file and the control port all use it.

use std::sync::atomic::Ordering::Relaxed;

use crate::config::table::{self, TABLE};
use crate::config::{Config, Directive, Name, open_files};
use crate::engine::clients::listeners;
use crate::engine::core::Core;
use crate::engine::{databases, oom_score, standalone};
use crate::messages::reply::CommandError;
use crate::net::tls;

/// Why a directive cannot be changed at run time.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SetError {
    #[error(
        "The operating system is not able to handle the specified number of clients, try with {0}"
    )]
    TooManyClients(u64),
    #[error("No such file or directory")]
    NoDirectory,
    #[error(transparent)]
    Path(#[from] std::io::Error),
    /// The directive's parser refuses the value.
    #[error("{0}")]
    Value(String),
    #[error("{}", .0.as_str())]
    Apply(CommandError),
}

pub(crate) fn failed(name: &str, why: &str) -> CommandError {
    CommandError::text(format!(
        "ERR CONFIG SET failed (possibly related to argument '{name}') - {why}"
    ))
}

/// Sets all the directives atomically, or changes nothing and returns the reason.
pub(crate) fn set_as_one(core: &mut Core, directives: &[(Name, String)]) -> Result<(), SetError> {
    let mut config = Config::clone(&core.config);
    for (name, value) in directives {
        let Some(directive) = TABLE.get(*name as usize) else { continue };
        set_one(&mut config, directive, value)?;
    }
    let seen: Vec<Name> = directives.iter().map(|(name, _)| *name).collect();
    put_in_force(core, config, &seen).map_err(SetError::Apply)?;
    let names: Vec<&str> =
        seen.iter().filter_map(|name| Some(TABLE.get(*name as usize)?.name)).collect();
    tracing::info!("Applied configuration changes at run time: {}.", names.join(", "));
    Ok(())
}

/// Installs `config`, in which the directives `seen` were set. On failure, changes nothing and
/// returns the reason.
pub(crate) fn put_in_force(
    core: &mut Core,
    mut config: Config,
    seen: &[Name],
) -> Result<(), CommandError> {
    config.check_durability().map_err(|why| failed("holdfast-durability", &why.to_string()))?;
    apply_outside(core, &mut config, seen)?;
    if seen.contains(&Name::Requirepass) {
        core.acl.forget_requirepass();
    }
    core.set_config(config);
    core.shared.log.redacts.store(core.config.yes(Name::HideUserDataFromLog), Relaxed);
    if seen.contains(&Name::HoldfastLuaMemoryLimit) {
        let engines = core.scripts.engine.iter().chain(&core.functions.engine);
        engines
            .for_each(|engine| engine.limit_memory(core.config.size(Name::HoldfastLuaMemoryLimit)));
    }
    if seen.contains(&Name::Loglevel) {
        core.shared.log.set_level(core.config.text(Name::Loglevel));
    }
    Ok(())
}

/// Applies the changes that have external effects: listeners, the OOM score and TLS files. If one
/// fails, the earlier ones are rolled back.
fn apply_outside(core: &mut Core, config: &mut Config, seen: &[Name]) -> Result<(), CommandError> {
    let old = std::sync::Arc::clone(&core.config);
    if seen.contains(&Name::HoldfastMode) {
        standalone::check_mode(core, config).map_err(|why| failed("holdfast-mode", &why))?;
    }
    if seen.contains(&Name::ClusterDatabases) {
        standalone::publish(core);
        databases::check_change(core, config).map_err(|why| failed("cluster-databases", &why))?;
    }
    let ports = [
        (Name::Port, "port"),
        (Name::TlsPort, "tls-port"),
        (Name::ExternalPort, "external-port"),
        (Name::ReadPort, "read-port"),
        (Name::TlsReadPort, "tls-read-port"),
    ];
    let moved = ports.into_iter().find(|(id, _)| config.differs(&old, *id));
    if core.is_cluster() && config.bus_port() != old.bus_port() {
        // Keep the bus on the port that peers know.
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
            tracing::warn!("failed to restore the previous listeners: {error}");
        }
        if let Err(error) = oom_score::apply(core, &old) {
            tracing::warn!("failed to restore oom_score_adj: {error}");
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
            tracing::warn!("failed to set oom_score_adj: {error}");
            failed(name, why)
        })?;
    }
    let secured = TABLE.iter().find(|row| seen.contains(&row.id) && tls::concerns(row));
    if let Some(row) = secured {
        // The TLS files of one CONFIG SET are loaded together. If they do not match, none is used.
        core.shared.tls.apply(config).map_err(|why| {
            failed(row.name, &format!("Unable to update TLS configuration. {why}"))
        })?;
    }
    Ok(())
}

pub(crate) fn set_one(
    config: &mut Config,
    directive: &Directive,
    value: &str,
) -> Result<(), SetError> {
    match directive.id {
        Name::Maxclients => {
            config.set(directive, &[value]).map_err(SetError::Value)?;
            let wanted = config.size(Name::Maxclients) as u64;
            let fitting = open_files::make_room_for(wanted);
            if fitting < wanted {
                return Err(SetError::TooManyClients(fitting));
            }
            Ok(())
        }
        Name::Dir => {
            let path = std::path::absolute(value)?;
            if !path.is_dir() {
                return Err(SetError::NoDirectory);
            }
            config.set(directive, &[&path.to_string_lossy()]).map_err(SetError::Value)
        }
        _ => config.replace(directive, value).map_err(SetError::Value),
    }
}
