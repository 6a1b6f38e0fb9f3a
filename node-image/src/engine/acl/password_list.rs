//! Applies the operator's password list (`holdfast_wire::passwords`).
//!
//! A process that starts during a password change has never seen the old password in its own
//! `requirepass-file`. The list has the digests of both. The operator may be down and the list out
//! of date, so a listed password that is not the node's own is accepted for at most
//! `password-file-grace`. The exception is a switch to another source, which lasts as long as its
//! rolling update.
//!
//! The list also names files with the passwords of other users. Their digests are added to the
//! lines of `users-file` when it is read.

use std::fmt::Write as _;
use std::io::{Error, ErrorKind};
use std::path::{Path, PathBuf};

use holdfast_wire::passwords::{EMPTY_DIGEST, ListedPassword, PasswordList, SUFFIX};

use super::user::same_without_telling;
use crate::config::file::{read_secret, without_line_break};
use crate::config::secrets::hash;
use crate::messages::mounted::FileChange;

/// A larger file is not a password.
const PASSWORD_BYTES_MAX: u64 = 16 * 1024;

/// The listed passwords of the default user.
#[derive(Debug, Clone, Default)]
pub(super) struct Listed {
    entries: Vec<Entry>,
    /// The digest of the node's own password.
    own: String,
}

#[derive(Debug, Clone)]
struct Entry {
    password: ListedPassword,
    /// Other pods use it during a switch, so it has no grace period yet.
    is_held: bool,
    /// When its grace period began on this node.
    since_ms: Option<i64>,
    /// It has expired or was revoked. A longer grace period does not bring it back.
    is_over: bool,
}

impl Listed {
    /// Replaces the list. A password keeps its grace period, unless it is put to use again.
    pub(super) fn replace(&mut self, list: &PasswordList) {
        let entry = |password: &ListedPassword| {
            let is_in_use = password.until_ms.is_none();
            let known = self.entries.iter().find(|old| {
                old.password.digest() == password.digest()
                    && (!is_in_use || old.password.until_ms.is_none())
            });
            Entry {
                password: password.clone(),
                is_held: list.is_switching && is_in_use,
                since_ms: known.and_then(|old| old.since_ms),
                is_over: known.is_some_and(|old| old.is_over),
            }
        };
        let passwords = list.default_user.iter().filter(|one| one.digest() != EMPTY_DIGEST);
        self.entries = passwords.map(entry).collect();
    }

    /// Starts and ends grace periods. `own` is the node's own password.
    pub(super) fn advance(&mut self, own: &str, now_ms: i64, grace_ms: i64) {
        if self.entries.is_empty() {
            return;
        }
        self.own = hash(own.as_bytes());
        for entry in &mut self.entries {
            if entry.password.digest() == self.own {
                (entry.since_ms, entry.is_over) = (None, false);
            } else if entry.is_held {
                entry.since_ms = None;
            } else {
                let since_ms = *entry.since_ms.get_or_insert(now_ms);
                let until_ms = entry.password.until_ms.unwrap_or(i64::MAX);
                entry.is_over |= now_ms >= until_ms.min(since_ms + grace_ms);
            }
        }
    }

    /// Ends the grace period of every listed password.
    pub(super) fn revoke(&mut self) {
        self.entries.iter_mut().for_each(|entry| entry.is_over = true);
    }

    /// If a listed password has this digest, returns the digest of the password that it stands for.
    /// That is the node's own, so that revoking it with ACL SETUSER revokes the listed ones too. A
    /// password that `is_former` stands for itself, because the user still has it.
    pub(super) fn stands_for(&self, hash: &str, is_former: impl Fn(&str) -> bool) -> Option<&str> {
        let matches = |digest: &str| same_without_telling(digest.as_bytes(), hash.as_bytes());
        let mut valid = self.entries.iter().filter(|entry| !entry.is_over);
        let digest = valid.find(|entry| entry.password.digests.split(' ').any(matches))?;
        let digest = digest.password.digest();
        Some(if is_former(digest) { digest } else { &self.own })
    }
}

/// The path of the list that belongs to this `users-file`.
pub(super) fn path_of(users_file: &Path) -> PathBuf {
    let mut path = users_file.as_os_str().to_owned();
    path.push(SUFFIX);
    path.into()
}

/// Reads `users-file`, with the digests of each user's password files added to its line.
pub(super) fn read_users(path: &Path) -> std::io::Result<String> {
    let text = read_secret(path)?;
    // `read_list` reports errors.
    let list = std::fs::read(path_of(path)).ok();
    let list = list.and_then(|json| serde_json::from_slice::<PasswordList>(&json).ok());
    let files = list.unwrap_or_default().files;
    let mut users = String::new();
    for line in text.lines() {
        users.push_str(line);
        let name = line.strip_prefix("user ").and_then(|rest| rest.split(' ').next());
        let paths = name.and_then(|name| files.get(name)).into_iter().flatten();
        for exact in paths.filter_map(|path| read_password(path).ok()) {
            for form in [without_line_break(&exact), &exact] {
                let _ = write!(users, " #{}", hash(form.as_bytes()));
            }
        }
        users.push('\n');
    }
    Ok(users)
}

/// Reads the list, preceded by one line with the errors of the files that it names. So the text
/// changes whenever the node's report must.
pub(super) fn read_list(path: &Path) -> std::io::Result<String> {
    let json = std::fs::read_to_string(path)?;
    let list: PasswordList = serde_json::from_str(&json)?;
    let paths = list.files.iter().flat_map(|(user, paths)| paths.iter().map(move |p| (user, p)));
    let faults = paths.filter_map(|(user, path)| {
        Some(format!("password file {path:?} of user {user:?}: {}", read_password(path).err()?))
    });
    Ok(format!("{}\n{json}", faults.collect::<Vec<_>>().join("; ")))
}

/// Converts the result of [`read_list`].
pub(super) fn change(text: &str) -> std::io::Result<FileChange> {
    let (fault, json) = text.split_once('\n').unwrap_or_default();
    let list = serde_json::from_str(json)?;
    Ok(FileChange::Passwords(Box::new(list), fault.to_owned()))
}

fn read_password(path: &str) -> std::io::Result<String> {
    let invalid = |why| Err(Error::new(ErrorKind::InvalidData, why));
    let metadata = std::fs::metadata(path)?;
    if !metadata.is_file() || metadata.len() > PASSWORD_BYTES_MAX {
        return invalid("not a regular file of at most 16 KiB");
    }
    let exact = std::fs::read_to_string(path)?;
    if without_line_break(&exact).is_empty() { invalid("the file is empty") } else { Ok(exact) }
}

#[cfg(test)]
mod tests {
    use super::super::mounted::{cron, on_change};
    use super::super::{DEFAULT, put};
    use super::*;
    use crate::engine::core::Core;
    use crate::engine::core::tests::{NOW_MS, core};

    const GRACE_MS: i64 = 300_000;

    fn started_with(password: &str) -> Core {
        let mut core = core();
        on_change(&mut core, FileChange::Accepted(password.to_owned()));
        core
    }

    fn list(core: &mut Core, is_switching: bool, passwords: &[(&str, Option<i64>)]) {
        let listed = |(password, until_ms): &(&str, Option<i64>)| ListedPassword {
            digests: hash(password.as_bytes()),
            until_ms: *until_ms,
        };
        let default_user = passwords.iter().map(listed).collect();
        let list = PasswordList { default_user, is_switching, ..PasswordList::default() };
        on_change(core, FileChange::Passwords(Box::new(list), String::new()));
    }

    fn accepted_after(core: &mut Core, elapsed_ms: i64) -> Vec<&'static str> {
        core.now_ms += elapsed_ms;
        cron(core);
        let lets_in = |one: &&str| core.acl.authenticate(DEFAULT, one.as_bytes()).is_some();
        ["old", "new", "other"].into_iter().filter(lets_in).collect()
    }

    #[test]
    fn a_new_process_accepts_the_previous_password_until_the_listed_time() {
        let mut core = started_with("new");
        list(&mut core, false, &[("new", None), ("old", Some(NOW_MS + 1000))]);
        assert_eq!(accepted_after(&mut core, 999), ["old", "new"]);
        assert!(core.acl.authenticate(b"app", b"old").is_none());
        assert_eq!(accepted_after(&mut core, 1), ["new"]);
    }

    #[test]
    fn an_empty_password_in_the_list_is_not_accepted() {
        let mut core = started_with("old");
        list(&mut core, true, &[("", None), ("new", None)]);
        assert_eq!(accepted_after(&mut core, 0), ["old", "new"]);
        assert!(core.acl.authenticate(DEFAULT, b"").is_none());
    }

    #[test]
    fn an_outdated_list_extends_a_password_by_one_grace_period_only() {
        let mut core = started_with("new");
        list(&mut core, false, &[("old", None)]);
        assert_eq!(accepted_after(&mut core, GRACE_MS - 1), ["old", "new"]);
        assert_eq!(accepted_after(&mut core, 1), ["new"]);
        list(&mut core, false, &[("new", None), ("old", Some(i64::MAX))]);
        assert_eq!(accepted_after(&mut core, 0), ["new"]);
    }

    #[test]
    fn both_passwords_are_valid_for_as_long_as_a_switch_takes() {
        for own in ["old", "new"] {
            let mut core = started_with(own);
            list(&mut core, true, &[("new", None), ("old", None)]);
            assert_eq!(accepted_after(&mut core, 100 * GRACE_MS), ["old", "new"]);
        }
    }

    #[test]
    fn a_password_that_is_revoked_by_hand_is_not_accepted_from_the_list() {
        for (rule, left) in [("<old", &["new"][..]), ("resetpass", &[]), ("off", &[])] {
            let mut core = started_with("old");
            on_change(&mut core, FileChange::Accepted("new".to_owned()));
            list(&mut core, false, &[("new", None), ("old", Some(i64::MAX))]);
            let mut user = core.acl.default_user().as_ref().clone();
            user.apply(core.commands, rule.as_bytes(), false).unwrap();
            put(&mut core, user);
            assert_eq!(accepted_after(&mut core, 0), left, "{rule}");
        }
    }

    #[test]
    fn password_files_add_digests_and_unusable_ones_are_reported() {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            std::fs::write(folder.path().join(name), text).unwrap();
            folder.path().join(name)
        };
        let users = write("users", "# revision app\nuser app on +ping\nuser other on\n");
        let files = [write("a", "a\n"), write("b", "\n"), folder.path().join("c")];
        write("users.passwords", &serde_json::json!({"files": {"app": files}}).to_string());
        let (bare, exact) = (hash(b"a"), hash(b"a\n"));
        let expected =
            format!("# revision app\nuser app on +ping #{bare} #{exact}\nuser other on\n");
        assert_eq!(read_users(&users).unwrap(), expected);
        let change = change(&read_list(&path_of(&users)).unwrap());
        let Ok(FileChange::Passwords(_, fault)) = change else { panic!("{change:?}") };
        assert!(fault.contains("is empty") && fault.contains("No such file"), "{fault}");
    }
}
