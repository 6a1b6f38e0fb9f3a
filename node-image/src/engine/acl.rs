//! ACL users and permission checks.
//!
//! ```text
//!   client ──> user ──> selector   +@read ~cache:*
//!                  └──> selector   (+@write %W~log:* &news)      one of them must fit
//! ```
//!
//! A client holds its user, so a request needs no lookup. When a user changes, it is replaced in
//! all clients that hold it. A user with all permissions costs one comparison per request. A
//! request is checked on arrival, again at EXEC, and again when it is unblocked, because
//! permissions may have changed.
//!
//! The operator's user exists only on the control port and is never listed.

pub mod absent;
pub(crate) mod certificate;
pub mod commands;
mod databases;
mod denial;
#[deny(clippy::indexing_slicing)]
mod file;
mod log;
pub(crate) mod mounted;
mod password_list;
mod reach;
mod rule;
#[deny(clippy::indexing_slicing)]
mod selector;
mod sentinel;
pub(crate) mod user;

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use crate::config::{Config, Name, secrets};
use crate::engine::clients::{ClientId, description};
use crate::engine::core::Core;
use crate::engine::dispatch::spec::Command;
use crate::engine::gateway::permissions;
use crate::messages::reply::CommandError;

pub(crate) use denial::{explain, refusal_at_exec, refusal_for};
pub(crate) use file::{FileError, from_rules, load, load_at_start, save};
pub(crate) use log::{AclLog, Entry};
pub use rule::RuleError;
pub(crate) use selector::{Denied, Selector};
pub use user::User;

/// The user of connections that have not authenticated.
pub(crate) const DEFAULT: &[u8] = b"default";

/// A user with all permissions, for the internal pseudo-clients.
pub(crate) fn anybody() -> Arc<User> {
    static ANYBODY: LazyLock<Arc<User>> = LazyLock::new(|| Arc::new(User::default_user()));
    Arc::clone(&ANYBODY)
}

/// All users.
#[derive(Debug)]
pub struct Acl {
    users: BTreeMap<Vec<u8>, Arc<User>>,
    default: Arc<User>,
    /// ACL LOG.
    pub log: AclLog,
    /// The `requirepass` value that was last applied to the default user.
    password: Option<String>,
    /// The state of passwords and users from mounted files.
    mounted: mounted::Mounted,
}

impl Default for Acl {
    fn default() -> Self {
        let default = Arc::new(User::default_user());
        let users = BTreeMap::from([(DEFAULT.to_vec(), Arc::clone(&default))]);
        Acl {
            users,
            default,
            log: AclLog::default(),
            password: Some(String::new()),
            mounted: mounted::Mounted::default(),
        }
    }
}

impl Acl {
    /// The user of new connections.
    pub fn default_user(&self) -> &Arc<User> {
        &self.default
    }

    /// True when new connections need not log in.
    pub(crate) fn is_open(&self) -> bool {
        self.default.enabled && self.default.no_password
    }

    /// The user of that name.
    pub(crate) fn find(&self, name: &[u8]) -> Option<&Arc<User>> {
        self.users.get(name)
    }

    /// Whether this is the default user, or one of `users-file`.
    pub(crate) fn is_configured(&self, name: &[u8]) -> bool {
        name == DEFAULT || self.mounted.has_made(name)
    }

    /// All users by name.
    pub(crate) fn users(&self) -> impl ExactSizeIterator<Item = &Arc<User>> {
        self.users.values()
    }

    /// Returns the user if the password is valid. The password is hashed and compared even for an
    /// unknown name, so that timing does not reveal which users exist.
    pub(crate) fn authenticate(&self, name: &[u8], password: &[u8]) -> Option<Arc<User>> {
        let hash = secrets::hash(password);
        let found = self.users.get(name);
        let user = found.unwrap_or(&self.default);
        let aliased = self.mounted.aliased(name, &hash).unwrap_or(&hash);
        let listed = self.mounted.listed(name, &hash).unwrap_or(&hash);
        let lets_in = user.lets_in(&hash) | user.lets_in(aliased) | user.lets_in(listed);
        found.filter(|_| lets_in).cloned()
    }

    /// Makes the next `requirepass` apply even if its value is unchanged.
    pub(crate) fn forget_requirepass(&mut self) {
        self.password = None;
        self.mounted.forget_former();
    }

    fn put(&mut self, user: Arc<User>) {
        if user.name == DEFAULT {
            self.default = Arc::clone(&user);
        }
        self.users.insert(user.name.clone(), user);
    }
}

/// Whether users begin with all channels (`acl-pubsub-default`).
pub(crate) fn begins_with_all_channels(config: &Config) -> bool {
    config.text(Name::AclPubsubDefault) == "allchannels"
}

/// Adds or replaces a user, effective for the next request of each of its connections. Connections
/// with a subscription that is no longer allowed are closed.
pub fn put(core: &mut Core, user: User) {
    let user = Arc::new(user);
    let was_open = core.acl.is_open();
    core.acl.put(Arc::clone(&user));
    if was_open && !core.acl.is_open() {
        // No authentication was needed until now, so the timeout for it starts now.
        let since_ms = core.now_ms;
        core.clients.iter_mut().for_each(|client| client.stranger_since_ms = since_ms);
    }
    let (mut lost, mut streams) = (Vec::new(), Vec::new());
    for client in core.clients.iter_mut().filter(|client| client.user.name == user.name) {
        client.user = Arc::clone(&user);
        streams.extend(client.is_stream().then_some(client.id));
        let heard = &client.subscriptions;
        let mut channels = heard.channels.iter().chain(&heard.shard);
        if channels.any(|channel| !user.allows_channel(channel, false))
            || heard.patterns.iter().any(|pattern| !user.allows_channel(pattern, true))
        {
            lost.push(client.id);
        }
    }
    streams.into_iter().for_each(|id| permissions::report(core, id));
    end(core, &lost);
}

/// Removes a user and ends its connections; false when there is none.
pub(crate) fn remove(core: &mut Core, name: &[u8]) -> bool {
    if core.acl.users.remove(name).is_none() {
        return false;
    }
    end_all_of(core, |user| user.name == name);
    true
}

fn end_all_of(core: &mut Core, ends: impl Fn(&User) -> bool) {
    let connected = core.clients.iter().filter(|client| !client.kind.is_own());
    let ended: Vec<ClientId> = connected.filter(|c| ends(&c.user)).map(|c| c.id).collect();
    end(core, &ended);
}

/// Closes connections. The one whose request is running gets its reply first.
fn end(core: &mut Core, clients: &[ClientId]) {
    for id in clients {
        if core.executing.id == Some(*id) {
            core.close_after_reply(*id);
        } else {
            core.close(*id);
        }
    }
}

/// `requirepass` is the default user's password. Called when the configuration has changed; does
/// nothing while `requirepass` itself stays.
pub(crate) fn follow_requirepass(core: &mut Core) {
    let password = core.config.text(Name::Requirepass);
    if core.acl.password.as_deref() == Some(password) {
        return;
    }
    let password = password.to_owned();
    let mut user = User::clone(&core.acl.default);
    let rule = if password.is_empty() { "nopass".to_owned() } else { format!(">{password}") };
    // Both rules are valid, so there is no error to report.
    let _ = user.apply(core.commands, b"resetpass", false);
    let _ = user.apply(core.commands, rule.as_bytes(), false);
    core.acl.password = Some(password);
    put(core, user);
}

/// Whether a client's request may run. A refusal is logged.
pub(crate) fn check(
    core: &mut Core,
    id: ClientId,
    command: &Command,
    args: &[&[u8]],
    context: &'static str,
) -> Result<(), Denied> {
    let Some(client) = core.clients.get(id) else { return Ok(()) };
    if client.kind.is_own() || client.user.is_unrestricted() {
        return Ok(());
    }
    let db = client.multi.as_ref().and_then(|multi| multi.selected).unwrap_or(client.db);
    let checked = client.user.check(db, command, args);
    if let Err(denied) = checked {
        let username = client.user.name.clone();
        let at = |at: usize| args.get(at).copied().unwrap_or_default().to_vec();
        let (reason, object) = match denied {
            Denied::Database => ("database", commands::full_name(command).into_bytes()),
            Denied::Command => ("command", commands::full_name(command).into_bytes()),
            Denied::Key(index) => ("key", at(index)),
            Denied::Channel(index) => ("channel", at(index)),
        };
        log_refusal(core, id, reason, context, object, username);
    }
    checked
}

/// Fails unless the client may run a command that an internal command carries.
pub(crate) fn check_carried(
    core: &mut Core,
    id: ClientId,
    command: &Command,
    args: &[&[u8]],
) -> Result<(), CommandError> {
    check(core, id, command, args, "toplevel")
        .map_err(|denied| refusal_for(core, id, denied, command, "NOPERM"))
}

/// Fails unless the client may run the command `name`, whose work an internal command does.
pub(crate) fn check_implied(core: &mut Core, id: ClientId, name: &str) -> Result<(), CommandError> {
    let command = core.commands.find_full_name(name);
    command.map_or(Ok(()), |command| check_carried(core, id, command, &[]))
}

/// Adds a refusal to ACL LOG.
pub(crate) fn log_refusal(
    core: &mut Core,
    id: ClientId,
    reason: &'static str,
    context: &'static str,
    object: Vec<u8>,
    username: Vec<u8>,
) {
    let at_ms = core.now_ms;
    let client = description::described(core, id);
    let entry = Entry { count: 1, reason, context, object, username, at_ms, client };
    core.acl.log.add(entry, core.config.size(Name::AcllogMaxLen));
}

/// Whether a client's request may read keys that its arguments do not name (SORT BY and GET).
pub(crate) fn reads_all_keys(core: &Core, id: ClientId, command: &Command, args: &[&[u8]]) -> bool {
    core.clients.get(id).is_none_or(|client| {
        client.user.is_unrestricted() || client.user.reads_all_keys_in(client.db, command, args)
    })
}

/// Whether a client's request may read one key that its arguments do not name (TS.MRANGE).
pub(crate) fn reads_key(
    core: &Core,
    id: ClientId,
    command: &Command,
    args: &[&[u8]],
    key: &[u8],
) -> bool {
    core.clients.get(id).is_none_or(|client| {
        client.user.is_unrestricted() || client.user.reads_key_in(client.db, command, args, key)
    })
}

/// The users as lines of the configuration file. Empty if they are kept in an ACL file, or if there
/// is only the default user as `requirepass` defines it.
pub(crate) fn config_lines(core: &Core) -> Vec<Vec<u8>> {
    let as_configured = {
        let mut user = User::default_user();
        let password = core.config.text(Name::Requirepass);
        if !password.is_empty() {
            let _ = user.apply(core.commands, format!(">{password}").as_bytes(), false);
        }
        user
    };
    if !core.config.text(Name::Aclfile).is_empty() {
        return Vec::new();
    }
    let users = core
        .acl
        .users()
        .filter(|user| core.acl.mounted.lasting(core.commands, user) != as_configured)
        .filter(|user| !core.acl.mounted.has_made(&user.name));
    users.map(|user| core.acl.mounted.lasting(core.commands, user).line()).collect()
}

/// Rejoins selectors that were split into arguments at spaces. The error is the argument that
/// opened an unclosed selector.
pub fn joined_selectors(args: &[&[u8]]) -> Result<Vec<Vec<u8>>, Vec<u8>> {
    let mut rules: Vec<Vec<u8>> = Vec::with_capacity(args.len());
    let mut open: Option<(Vec<u8>, Vec<u8>)> = None;
    for arg in args {
        let (opened_by, so_far) = match open.take() {
            Some((opened_by, so_far)) => (opened_by, [so_far.as_slice(), b" ", arg].concat()),
            None if arg.first() == Some(&b'(') => (arg.to_vec(), arg.to_vec()),
            None => {
                rules.push(arg.to_vec());
                continue;
            }
        };
        if arg.last() == Some(&b')') {
            rules.push(so_far);
        } else {
            open = Some((opened_by, so_far));
        }
    }
    open.map_or(Ok(rules), |(opened_by, _)| Err(opened_by))
}

/// Whether this is a valid user name.
pub(crate) fn is_name(name: &[u8]) -> bool {
    !name.iter().any(|byte| byte.is_ascii_whitespace() || *byte == 0 || *byte == 0x0b)
}

#[cfg(test)]
mod tests;
