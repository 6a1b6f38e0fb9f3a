//! Loads and saves users: the ACL file, and the `user` lines of the configuration.
//!
//! An ACL file is applied completely or not at all, and every error in it is reported.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{DEFAULT, User, begins_with_all_channels, end_all_of, joined_selectors};
use crate::base::durable;
use crate::config::{Config, Name};
use crate::engine::core::Core;
use crate::engine::dispatch::command_table::CommandTable;

/// An error in loading or saving users.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FileError {
    /// No `aclfile` is configured.
    #[error(
        "This Redis instance is not configured to use an ACL file. You may want to specify users \
         via the ACL SETUSER command and then issue a CONFIG REWRITE (assuming you have a Redis \
         configuration file set) in order to store users in the Redis configuration."
    )]
    NotConfigured,
    /// It cannot be read.
    #[error("Error loading ACLs, opening file '{}': {source}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: std::io::Error,
    },
    /// It has invalid lines.
    #[error(
        "{0} WARNING: ACL errors detected, no change to the previously active ACL rules was performed"
    )]
    Faults(String),
    /// It cannot be written.
    #[error(
        "There was an error trying to save the ACLs. Please check the server logs for more \
         information"
    )]
    Write(#[source] std::io::Error),
    /// Users are defined both in the configuration and in an ACL file.
    #[error(
        "Configuring users in the configuration file and at the same time setting an ACL file \
         path is invalid. Define the users in only one of them"
    )]
    BothPlaces,
    /// A `user` line of the configuration.
    #[error("Error in user declaration '{rule}': {why}")]
    Line {
        /// The rule, or the name.
        rule: String,
        /// What is wrong.
        why: String,
    },
}

fn path(config: &Config) -> Option<PathBuf> {
    let name = config.text(Name::Aclfile);
    // A relative path is resolved against `dir`.
    (!name.is_empty()).then(|| Path::new(config.text(Name::Dir)).join(name))
}

/// Loads the users from the configuration or the ACL file at startup.
pub(crate) fn load_at_start(core: &mut Core) -> Result<(), FileError> {
    super::follow_requirepass(core);
    super::mounted::load_at_start(core).map_err(|source| FileError::Read {
        path: core.config.text(Name::UsersFile).into(),
        source,
    })?;
    let config = Arc::clone(&core.config);
    if path(&config).is_some() {
        if !config.users.is_empty() || !config.text(Name::UsersFile).is_empty() {
            return Err(FileError::BothPlaces);
        }
        return load(core);
    }
    let all_channels = begins_with_all_channels(&config);
    for args in &config.users {
        let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
        let Some((name, rules)) = args.split_first() else { continue };
        let user =
            from_rules(core.commands, name, rules, all_channels).map_err(|(rule, why)| {
                let rule = String::from_utf8_lossy(&rule).into_owned();
                FileError::Line { rule, why }
            })?;
        super::put(core, user);
    }
    Ok(())
}

pub(crate) fn from_rules(
    table: &CommandTable,
    name: &[u8],
    rules: &[&[u8]],
    all_channels: bool,
) -> Result<User, (Vec<u8>, String)> {
    if !super::is_name(name) {
        return Err((name.to_vec(), "Usernames can't contain spaces or null characters".into()));
    }
    // Even the default user starts with no permissions here. It has all only if it is undefined.
    let mut user = User::new(name, all_channels);
    let rules = joined_selectors(rules)
        .map_err(|opened_by| (opened_by, "Unmatched parenthesis in selector definition.".into()))?;
    for rule in rules {
        user.apply(table, &rule, all_channels)
            .map_err(|error| (rule.clone(), error.to_string()))?;
    }
    Ok(user)
}

/// Loads the ACL file. Connections get their user's new permissions, and those of removed users are
/// closed. If any line is invalid, nothing changes.
pub(crate) fn load(core: &mut Core) -> Result<(), FileError> {
    let path = path(&core.config).ok_or(FileError::NotConfigured)?;
    let text =
        std::fs::read(&path).map_err(|source| FileError::Read { path: path.clone(), source })?;
    let (mut users, faults) =
        parse(core.commands, &text, &path, begins_with_all_channels(&core.config));
    if !faults.is_empty() {
        return Err(FileError::Faults(faults));
    }
    users.entry(DEFAULT.to_vec()).or_insert_with(User::default_user);
    core.acl.users.retain(|name, _| users.contains_key(name));
    end_all_of(core, |user| !users.contains_key(&user.name));
    for user in users.into_values() {
        if core.acl.find(&user.name).is_none_or(|old| **old != user) {
            super::put(core, user);
        }
    }
    Ok(())
}

/// Returns the users that a file defines, and the errors in its other lines.
pub(super) fn parse(
    table: &CommandTable,
    text: &[u8],
    path: &Path,
    all_channels: bool,
) -> (BTreeMap<Vec<u8>, User>, String) {
    let mut users = BTreeMap::new();
    let mut faults = String::new();
    for (at, line) in text.split(|byte| *byte == b'\n').enumerate() {
        let mut args = line.split(u8::is_ascii_whitespace).filter(|arg| !arg.is_empty());
        let Some(first) = args.next().filter(|arg| !arg.starts_with(b"#")) else { continue };
        let mut fault = |why: &str| {
            faults.push_str(&format!("{}:{}: {why}. ", path.display(), at + 1));
        };
        let Some(name) = args.next().filter(|_| first == b"user") else {
            fault("line should start with user keyword followed by the username");
            continue;
        };
        if users.contains_key(name) {
            let name = String::from_utf8_lossy(name);
            fault(&format!("WARNING: Duplicate user '{name}' found"));
            continue;
        }
        let rules: Vec<&[u8]> = args.collect();
        match from_rules(table, name, &rules, all_channels) {
            Ok(user) => {
                users.insert(name.to_vec(), user);
            }
            Err((_, why)) => fault(&why),
        }
    }
    (users, faults.trim_end().to_owned())
}

/// Replaces the ACL file atomically. The new file is durable once this returns.
pub(crate) fn save(core: &Core) -> Result<(), FileError> {
    let path = path(&core.config).ok_or(FileError::NotConfigured)?;
    let mut text = Vec::new();
    for user in core.acl.users() {
        text.extend_from_slice(&core.acl.mounted.lasting(core.commands, user).line());
        text.push(b'\n');
    }
    durable::replace(&path, &text).map_err(|error| {
        tracing::warn!("failed to save the users to {}: {error}", path.display());
        FileError::Write(error)
    })
}
