//! Reloads passwords, users and the configuration from mounted files.
//!
//! Kubernetes updates a Secret in each pod separately, and slowly without the operator. So that no
//! connection is refused, a new password is accepted at once, and is sent to other nodes after half
//! of `password-file-grace`. The old one is dropped when the grace period ends:
//!
//! ```text
//!   change seen                   half                          end
//!   | accepts both, sends the old | accepts both, sends the new | accepts and sends the new
//! ```
//!
//! Setting the grace period to 0 ends the rotation at once, for a leaked password.
//!
//! A process that starts during a rotation can send only the new password, while others may know
//! only the old one. A node that is refused then tries the *peer password*, which is derived from
//! the control port's password. For clients, see `password_list.rs`.
//!
//! A trailing line break in `requirepass-file` is not part of the password, but an application that
//! reads the same Secret sends it. The file's exact content is therefore accepted as an alias for
//! as long as the password itself.
//!
//! Users from `users-file` are replaced one by one. A remaining user keeps its connections, a
//! removed user loses them, and an invalid line leaves its user unchanged.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::state::revision_of;

use super::file::parse;
use super::password_list::{self, Listed};
use super::user::same_without_telling;
use super::{DEFAULT, User, begins_with_all_channels, put, remove};
use crate::config::file::{self, read_secret, without_line_break};
use crate::config::secrets::{PEER_PERIOD_MS, hash, peer_password};
use crate::config::{Config, Name, table};
use crate::engine::core::Core;
use crate::engine::dispatch::command_table::CommandTable;
use crate::engine::{config_reload, runtime_catalog};
use crate::messages::mounted::{FileChange, FileReport};
use crate::messages::shared::Shared;
use crate::messages::{Outbox, ToCore};

/// How often the files are polled.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The state derived from mounted files, including password rotations in progress.
#[derive(Debug, Clone, Default)]
pub(crate) struct Mounted {
    /// Previous passwords of the default user, each with the time when it was replaced.
    former: Vec<(String, i64)>,
    /// The next password to send to other nodes, and when it was first seen.
    next: Option<(String, i64)>,
    /// Users defined by `users-file`.
    users: BTreeSet<Vec<u8>>,
    /// By the hash of a password file's exact content, the hash of the password in it.
    aliases: BTreeMap<String, String>,
    /// The default user's passwords in the operator's list.
    listed: Listed,
}

impl Mounted {
    /// The default user's password was set explicitly, which ends the grace period of older ones.
    pub(super) fn forget_former(&mut self) {
        self.former.clear();
        self.listed.revoke();
    }

    /// A user as it should be saved: without passwords that are only valid for a grace period.
    pub(super) fn lasting(&self, table: &CommandTable, user: &User) -> User {
        let mut user = user.clone();
        if user.name == DEFAULT {
            for (password, _) in &self.former {
                let _ = user.apply(table, format!("<{password}").as_bytes(), false);
            }
        }
        user
    }

    /// If this hash is an alias, returns the hash of the password that it stands for.
    pub(super) fn aliased(&self, name: &[u8], hash: &str) -> Option<&str> {
        let mut aliases = self.aliases.iter().filter(|_| name == DEFAULT);
        let found =
            aliases.find(|(alias, _)| same_without_telling(alias.as_bytes(), hash.as_bytes()));
        found.map(|(_, password)| password.as_str())
    }

    /// The same for a hash in the password list.
    pub(super) fn listed(&self, name: &[u8], digest: &str) -> Option<&str> {
        let is_former =
            |digest: &str| self.former.iter().any(|(kept, _)| hash(kept.as_bytes()) == digest);
        self.listed.stands_for(digest, is_former).filter(|_| name == DEFAULT)
    }

    /// Whether a user comes from `users-file`.
    pub(super) fn has_made(&self, name: &[u8]) -> bool {
        self.users.contains(name)
    }
}

/// Returns the default user if a node authenticates as it with the peer password. The passwords of
/// the previous and next periods are accepted too, because clocks differ.
pub(crate) fn authenticate_peer(core: &Core, name: &[u8], password: &[u8]) -> Option<Arc<User>> {
    let times_ms = [-1, 0, 1].map(|periods| core.now_ms + periods * PEER_PERIOD_MS);
    let mut good = times_ms.into_iter().filter_map(|at_ms| peer_password(&core.config, at_ms));
    let is_right = good.any(|good| same_without_telling(good.as_bytes(), password));
    let default = core.acl.default_user();
    (is_right && name == DEFAULT && default.enabled).then(|| Arc::clone(default))
}

/// The content of `requirepass-file` from which `requirepass` was read.
fn exact_password(config: &Config) -> String {
    let password = config.text(Name::Requirepass);
    let exact = std::fs::read_to_string(config.text(Name::RequirepassFile)).ok();
    exact.filter(|exact| without_line_break(exact) == password).unwrap_or_else(|| password.into())
}

/// Makes a file's exact content an alias of the password in it, and forgets the aliases of
/// passwords that are no longer accepted.
fn add_alias(core: &mut Core, exact: &str) {
    let default = Arc::clone(core.acl.default_user());
    let aliases = &mut core.acl.mounted.aliases;
    aliases.retain(|_, password| default.lets_in(password));
    let password = without_line_break(exact);
    if password != exact && !password.is_empty() {
        aliases.insert(hash(exact.as_bytes()), hash(password.as_bytes()));
    }
}

/// Reads `users-file`, the password list and the exact form of the default user's password.
pub(crate) fn load_at_start(core: &mut Core) -> std::io::Result<()> {
    add_alias(core, &exact_password(&core.config));
    let path = PathBuf::from(core.config.text(Name::UsersFile));
    if !path.as_os_str().is_empty() {
        // The watcher logs an error in the list. The node can serve without it.
        let list = password_list::read_list(&password_list::path_of(&path));
        if let Ok(change) = password_list::change(&list.unwrap_or_default()) {
            on_change(core, change);
        }
        match password_list::read_users(&path) {
            Ok(text) => take_users(core, &text),
            // A file that Kubernetes mounts may not exist until the first user is added.
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Starts a thread that watches the files, if there are any, until the process ends. `args` is the
/// command line, which overrides the configuration file.
pub(crate) fn watch(
    shared: &Arc<Shared>,
    to_core: Outbox<ToCore>,
    args: Vec<String>,
    commands: &'static CommandTable,
) -> std::io::Result<()> {
    let config = shared.config.load_full();
    let known = |name| Some(config.text(name).to_owned());
    let file = |name, read: Reading, text| Watched {
        path: PathBuf::from(config.text(name)),
        load: read_secret,
        read,
        text,
        reported: String::new(),
    };
    let accepted =
        file(Name::RequirepassFile, plain(FileChange::Accepted), Some(exact_password(&config)));
    // It was read a moment ago; to read it once more changes nothing.
    let users = file(Name::UsersFile, plain(FileChange::Users), None);
    let mut watched = vec![
        Watched { load: |path| std::fs::read_to_string(path), ..accepted },
        file(Name::MasterauthFile, plain(FileChange::Shown), known(Name::Masterauth)),
        Watched { load: password_list::read_users, ..users },
    ];
    if !config.text(Name::UsersFile).is_empty() {
        let list = file(Name::UsersFile, Box::new(password_list::change), None);
        let path = password_list::path_of(&list.path);
        watched.push(Watched { path, load: password_list::read_list, ..list });
    }
    if let Some(secret) = config.peer_secret.clone() {
        watched.push(file(Name::ControlPasswordFile, plain(FileChange::Control), Some(secret)));
    }
    if let Some(path) = config.path.clone().filter(|_| config.yes(Name::FollowConfigFile)) {
        let read = whole_config(args, commands);
        watched.push(Watched {
            path,
            load: read_secret,
            read,
            text: None,
            reported: String::new(),
        });
    }
    watched.retain(|file| !file.path.as_os_str().is_empty());
    if watched.is_empty() {
        return Ok(());
    }
    let watch = move || {
        loop {
            std::thread::sleep(POLL_INTERVAL);
            watched.iter_mut().filter_map(Watched::poll).for_each(|change| {
                to_core.send(ToCore::Mounted(change));
            });
        }
    };
    std::thread::Builder::new().name("passwords".into()).spawn(watch).map(drop)
}

/// Converts a file's text into a change. An error is logged, and nothing changes.
type Reading = Box<dyn FnMut(&str) -> std::io::Result<FileChange> + Send>;

fn plain(change: fn(String) -> FileChange) -> Reading {
    Box::new(move |text| Ok(change(text.to_owned())))
}

/// Rereads the whole configuration.
fn whole_config(args: Vec<String>, commands: &'static CommandTable) -> Reading {
    Box::new(move |text| {
        let config =
            file::read(&args, &|name| commands.for_rename(name)).map_err(std::io::Error::other)?;
        Ok(FileChange::Config(revision_of(text).to_owned(), Box::new(config)))
    })
}

struct Watched {
    path: PathBuf,
    load: fn(&Path) -> std::io::Result<String>,
    read: Reading,
    text: Option<String>,
    /// The error that was last logged.
    reported: String,
}

impl Watched {
    fn poll(&mut self) -> Option<FileChange> {
        match (self.load)(&self.path) {
            Ok(text) if self.text.as_ref() == Some(&text) => None,
            Ok(text) => {
                match (self.read)(&text) {
                    Ok(change) => {
                        self.text = Some(text);
                        self.reported.clear();
                        Some(change)
                    }
                    // A file that it refers to may not exist yet, so the next poll retries.
                    Err(trouble) => self.report(trouble.to_string()),
                }
            }
            Err(error) if error.kind() == ErrorKind::NotFound && self.text.is_none() => None,
            Err(error) => self.report(error.to_string()),
        }
    }

    /// Logs an error, unless it is the same as the last one.
    fn report(&mut self, trouble: String) -> Option<FileChange> {
        if trouble != self.reported {
            let path = self.path.display();
            tracing::warn!(
                "Failed to read {path}: {trouble}. Its previous contents remain in effect."
            );
            self.reported = trouble;
        }
        None
    }
}

/// A file has changed.
pub(crate) fn on_change(core: &mut Core, change: FileChange) {
    let now_ms = core.now_ms;
    match change {
        FileChange::Accepted(exact) => {
            add_alias(core, &exact);
            let password = without_line_break(&exact).to_owned();
            let former = core.config.text(Name::Requirepass).to_owned();
            if former == password {
                return;
            }
            if password.is_empty() {
                // An empty Secret is treated as a mistake. Removing the password must be explicit.
                tracing::warn!(
                    "`requirepass-file` is now empty. The current password remains in effect."
                );
                return;
            }
            // A password that was revoked meanwhile must not become valid again.
            let default = Arc::clone(core.acl.default_user());
            let is_good = |password: &str| default.lets_in(&hash(password.as_bytes()));
            core.acl.mounted.former.retain(|(kept, _)| is_good(kept));
            let was_good = !former.is_empty() && is_good(&former);
            configure(core, "requirepass", &password);
            let grace_s = core.config.int(Name::PasswordFileGrace);
            tracing::info!(
                "The default user's password changed. The previous one remains valid for \
                 {grace_s} s."
            );
            let mounted = &mut core.acl.mounted;
            mounted.former.retain(|(kept, _)| *kept != password);
            // If there was no password before, there is no grace period: one is required now.
            if was_good {
                mounted.former.push((former, now_ms));
            }
            let rules: Vec<String> =
                mounted.former.iter().map(|(kept, _)| format!(">{kept}")).collect();
            change_default(core, &rules);
        }
        FileChange::Shown(password) if core.config.text(Name::Masterauth).is_empty() => {
            configure(core, "masterauth", &password);
        }
        FileChange::Shown(password) => {
            core.acl.mounted.next = Some((password, now_ms));
        }
        FileChange::Control(password) => {
            let mut config = Config::clone(&core.config);
            config.peer_secret = Some(password).filter(|password| !password.is_empty());
            core.set_config(config);
        }
        FileChange::Users(text) => take_users(core, &text),
        FileChange::Passwords(list, fault) => {
            if !fault.is_empty() {
                tracing::warn!("Failed to read the {fault}.");
            }
            core.acl.mounted.listed.replace(&list);
            core.shared.passwords.store(Arc::new(FileReport { revision: list.revision, fault }));
        }
        FileChange::Config(revision, config) => config_reload::on_change(core, revision, config),
    }
    advance_listed(core);
}

fn advance_listed(core: &mut Core) {
    let grace_ms = core.config.int(Name::PasswordFileGrace) * 1000;
    core.acl.mounted.listed.advance(core.config.text(Name::Requirepass), core.now_ms, grace_ms);
}

/// Advances password rotations whose time has come, and publishes the users.
pub(crate) fn cron(core: &mut Core) {
    advance_listed(core);
    let (now_ms, grace_ms) = (core.now_ms, core.config.int(Name::PasswordFileGrace) * 1000);
    let mounted = &mut core.acl.mounted;
    let next = mounted.next.take_if(|(_, since_ms)| now_ms - *since_ms >= grace_ms / 2);
    if let Some((password, _)) = next {
        configure(core, "masterauth", &password);
        tracing::info!("Now authenticating to other nodes with the new password.");
    }
    let mounted = &mut core.acl.mounted;
    let over: Vec<String> = mounted
        .former
        .extract_if(.., |(_, since_ms)| now_ms - *since_ms >= grace_ms)
        .map(|(password, _)| format!("<{password}"))
        .collect();
    if !over.is_empty() {
        change_default(core, &over);
        tracing::info!("The default user's previous password is no longer accepted.");
    }
    super::sentinel::publish(core);
}

fn configure(core: &mut Core, directive: &str, value: &str) {
    let mut config = Config::clone(&core.config);
    let Some(directive) = table::find(directive) else { return };
    match config.set(directive, &[value]) {
        Ok(()) => core.set_config(config),
        Err(error) => tracing::warn!("Failed to apply {}: {error}.", directive.name),
    }
}

/// Ignores rules that fail, such as the removal of a password that is already gone.
fn change_default(core: &mut Core, rules: &[String]) {
    let mut user = User::clone(core.acl.default_user());
    for rule in rules {
        let _ = user.apply(core.commands, rule.as_bytes(), false);
    }
    put(core, user);
}

fn take_users(core: &mut Core, text: &str) {
    let path = core.config.text(Name::UsersFile).to_owned();
    let channels = begins_with_all_channels(&core.config);
    let (first, rest) = text.split_once('\n').unwrap_or((text, ""));
    let lines = if first.starts_with('#') { rest } else { text };
    let (mut users, faults) = parse(core.commands, lines.as_bytes(), Path::new(&path), channels);
    if !faults.is_empty() {
        tracing::warn!("{faults} The users on these lines are unchanged.");
    }
    if users.remove(DEFAULT).is_some() {
        tracing::warn!("{path}: the default user cannot be defined here; use `requirepass`.");
    }
    let named: BTreeSet<Vec<u8>> = names(lines);
    let former = std::mem::replace(&mut core.acl.mounted.users, named.clone());
    for name in former.difference(&named).filter(|name| *name != DEFAULT) {
        remove(core, name);
    }
    let changed: Vec<User> = users
        .into_values()
        .filter(|user| core.acl.find(&user.name).is_none_or(|old| **old != *user))
        .collect();
    for user in changed {
        put(core, user);
    }
    let dropped: Vec<_> = former.difference(&named).map(Vec::as_slice).collect();
    runtime_catalog::users::follow_spec(core, &dropped);
    // The operator hands out a password as soon as it sees the report.
    super::sentinel::publish(core);
    let report = FileReport { revision: revision_of(first).to_owned(), fault: faults };
    core.shared.users.store(Arc::new(report));
}

/// The user names in a file, including those on invalid lines.
fn names(text: &str) -> BTreeSet<Vec<u8>> {
    let tokens = text.lines().filter_map(|line| line.split_ascii_whitespace().nth(1));
    tokens.map(|name| name.as_bytes().to_vec()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::core::tests::{NOW_MS, core};

    #[test]
    fn a_trailing_line_break_is_accepted_for_as_long_as_its_password() {
        let mut core = core();
        let accepted = |core: &Core| {
            let all = ["a", "a\n", "a\r\n", "b", "b\n", "b\r\n"].into_iter();
            all.filter(|one| core.acl.authenticate(DEFAULT, one.as_bytes()).is_some())
                .collect::<Vec<_>>()
        };
        let rotate = |core: &mut Core, exact: &str| {
            on_change(core, FileChange::Accepted(exact.to_owned()));
            let during = accepted(core);
            core.now_ms += core.config.int(Name::PasswordFileGrace) * 1000;
            cron(core);
            [during, accepted(core)]
        };
        assert_eq!(rotate(&mut core, "a\n"), [["a", "a\n"]; 2]);
        assert_eq!(core.config.text(Name::Requirepass), "a");
        let [during, after] = rotate(&mut core, "b\r\n");
        assert_eq!((during, after), (vec!["a", "a\n", "b", "b\r\n"], vec!["b", "b\r\n"]));
        assert_eq!(rotate(&mut core, "a")[1], ["a"]);
        assert_eq!(rotate(&mut core, "a\r\n")[1], ["a", "a\r\n"]);
        assert_eq!(rotate(&mut core, "\n")[1], ["a", "a\r\n"]);
        let (admin, _socket) = crate::engine::core::tests::connect(&mut core);
        crate::engine::core::tests::say(&mut core, admin, &["AUTH", "a\r\n"]);
        crate::engine::core::tests::say(
            &mut core,
            admin,
            &["ACL", "SETUSER", "default", "<a", ">b"],
        );
        assert_eq!(accepted(&core), ["b"]);
    }

    #[test]
    fn the_peers_password_is_good_for_some_minutes_and_for_the_default_user_alone() {
        let mut core = core();
        assert_eq!(peer_password(&core.config, NOW_MS), None);
        let mut config = Config::clone(&core.config);
        config.peer_secret = Some("secret".to_owned());
        core.set_config(config);
        let lets_in = |name: &[u8], made_ms| {
            let password = peer_password(&core.config, made_ms).unwrap();
            authenticate_peer(&core, name, password.as_bytes()).is_some()
        };
        let by_age = [-2, -1, 0, 1, 2].map(|age| lets_in(DEFAULT, NOW_MS - age * PEER_PERIOD_MS));
        assert_eq!(by_age, [false, true, true, true, false]);
        assert!(!lets_in(b"other", NOW_MS));
    }
}
