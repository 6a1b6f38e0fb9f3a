//! An ACL user: its credentials and its selectors. Passwords are stored only as SHA-256 hashes.

use super::rule::RuleError;
use super::selector::{Denied, Selector};
use crate::config::secrets::hash;
use crate::engine::dispatch::command_table::CommandTable;
use crate::engine::dispatch::spec::Command;

/// A user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct User {
    /// The name.
    pub name: Vec<u8>,
    /// May log in.
    pub enabled: bool,
    /// Any password is accepted (`nopass`).
    pub no_password: bool,
    /// The `sanitize-payload` flag, for display only. RESTORE payloads are checked regardless.
    sanitize: bool,
    /// Hashes in hexadecimal.
    passwords: Vec<String>,
    /// The rules outside of parentheses.
    root: Selector,
    /// The rules in parentheses.
    more: Vec<Selector>,
    unrestricted: bool,
}

impl User {
    /// A user with no permissions. `all_channels` is `acl-pubsub-default`.
    pub fn new(name: &[u8], all_channels: bool) -> Self {
        User {
            name: name.to_vec(),
            enabled: false,
            no_password: false,
            sanitize: true,
            passwords: Vec::new(),
            root: Selector::new(all_channels),
            more: Vec::new(),
            unrestricted: false,
        }
    }

    /// The user of every new connection, with all permissions and no password.
    pub(crate) fn default_user() -> Self {
        let mut user = User::new(b"default", true);
        user.enabled = true;
        user.no_password = true;
        user.root = Selector::unrestricted();
        user.unrestricted = true;
        user
    }

    /// True when every request may run; such a user costs nothing to check.
    pub(crate) fn is_unrestricted(&self) -> bool {
        self.unrestricted
    }

    /// Applies a rule. `all_channels` is `acl-pubsub-default`, for `reset`.
    pub fn apply(
        &mut self,
        table: &CommandTable,
        rule: &[u8],
        all_channels: bool,
    ) -> Result<(), RuleError> {
        self.apply_one(table, rule, all_channels)?;
        let mut selectors = std::iter::once(&self.root).chain(&self.more);
        self.unrestricted = selectors.any(Selector::is_unrestricted);
        Ok(())
    }

    fn apply_one(
        &mut self,
        table: &CommandTable,
        rule: &[u8],
        all_channels: bool,
    ) -> Result<(), RuleError> {
        match rule.to_ascii_lowercase().as_slice() {
            b"on" => self.enabled = true,
            b"off" => self.enabled = false,
            b"nopass" => {
                self.no_password = true;
                self.passwords.clear();
            }
            b"resetpass" => {
                self.no_password = false;
                self.passwords.clear();
            }
            b"sanitize-payload" => self.sanitize = true,
            b"skip-sanitize-payload" => self.sanitize = false,
            b"clearselectors" => self.more.clear(),
            b"reset" => *self = User::new(&self.name, all_channels),
            _ => return self.apply_marked(table, rule),
        }
        Ok(())
    }

    fn apply_marked(&mut self, table: &CommandTable, rule: &[u8]) -> Result<(), RuleError> {
        match rule {
            [b'>', password @ ..] => self.add_hash(hash(password)),
            [b'#', hash @ ..] => self.add_hash(checked_hash(hash)?),
            [b'<', password @ ..] => self.remove_hash(&hash(password))?,
            [b'!', hash @ ..] => self.remove_hash(&checked_hash(hash)?)?,
            [b'(', rules @ .., b')'] => {
                let mut selector = Selector::default();
                for rule in rules.split(u8::is_ascii_whitespace).filter(|rule| !rule.is_empty()) {
                    // In a line of the ACL file it would end the selector too early, and the line
                    // could not be read again.
                    if rule.ends_with(b")") {
                        return Err(RuleError::Syntax);
                    }
                    selector.apply(table, rule)?;
                }
                self.more.push(selector);
            }
            _ => self.root.apply(table, rule)?,
        }
        Ok(())
    }

    fn add_hash(&mut self, hash: String) {
        if !self.passwords.contains(&hash) {
            self.passwords.push(hash);
        }
        self.no_password = false;
    }

    fn remove_hash(&mut self, hash: &str) -> Result<(), RuleError> {
        let known = self.passwords.len();
        self.passwords.retain(|password| password != hash);
        if self.passwords.len() == known { Err(RuleError::NoSuchPassword) } else { Ok(()) }
    }

    /// Whether a password's hash authenticates the user. The time taken does not depend on which
    /// password matches, or on whether any does.
    pub(crate) fn lets_in(&self, hash: &str) -> bool {
        let mut right = false;
        for password in &self.passwords {
            right |= same_without_telling(password.as_bytes(), hash.as_bytes());
        }
        self.enabled && (self.no_password || right)
    }

    /// Whether a command may be allowed for one key and denied for another.
    pub(crate) fn depends_on_keys(&self) -> bool {
        !self.selectors().all(|selector| selector.all_keys)
    }

    /// Whether a request may run. If not, returns the denial of the selector that came closest.
    pub fn check(&self, db: usize, command: &Command, args: &[&[u8]]) -> Result<(), Denied> {
        let mut nearest = Denied::Database;
        for selector in self.selectors().filter(|one| one.allows_db(db, command, args)) {
            match selector.check(command, args) {
                Ok(()) => return Ok(()),
                Err(denied) => nearest = nearest.max(denied),
            }
        }
        Err(nearest)
    }

    /// Whether a request may read keys that its arguments do not name (SORT BY).
    pub(crate) fn reads_all_keys_in(&self, db: usize, command: &Command, args: &[&[u8]]) -> bool {
        self.selectors()
            .any(|one| one.allows_db(db, command, args) && one.reads_all_keys(command, args))
    }

    /// The same for one key.
    pub(super) fn reads_key_in(
        &self,
        db: usize,
        command: &Command,
        args: &[&[u8]],
        key: &[u8],
    ) -> bool {
        self.selectors()
            .any(|one| one.allows_db(db, command, args) && one.reads_key(command, args, key))
    }

    /// Whether a request may run if it reads, and perhaps writes, every key that has a prefix.
    pub(crate) fn covers_prefix(
        &self,
        db: usize,
        (command, args): (&Command, &[&[u8]]),
        prefix: &[u8],
        writes: bool,
    ) -> bool {
        let allowed = self.selectors().filter(|one| one.allows_db(db, command, args));
        allowed
            .filter(|one| one.check(command, args).is_ok())
            .any(|one| one.covers_prefix(prefix, writes))
    }

    /// Whether a subscription may stay.
    pub fn allows_channel(&self, channel: &[u8], is_pattern: bool) -> bool {
        self.selectors().any(|selector| selector.allows_channel(channel, is_pattern))
    }

    fn selectors(&self) -> impl Iterator<Item = &Selector> {
        std::iter::once(&self.root).chain(&self.more)
    }

    /// The rules outside of parentheses.
    pub(crate) fn root(&self) -> &Selector {
        &self.root
    }

    /// The rules in parentheses.
    pub(crate) fn more(&self) -> &[Selector] {
        &self.more
    }

    /// Hashes of its passwords.
    pub fn passwords(&self) -> &[String] {
        &self.passwords
    }

    /// Its flags in the order of ACL GETUSER.
    pub(crate) fn flags(&self) -> Vec<&'static str> {
        let mut flags = vec![if self.enabled { "on" } else { "off" }];
        if self.no_password {
            flags.push("nopass");
        }
        flags.push(if self.sanitize { "sanitize-payload" } else { "skip-sanitize-payload" });
        flags
    }

    /// Its line in ACL LIST, whose rules recreate the user.
    pub fn line(&self) -> Vec<u8> {
        [b"user ", self.name.as_slice(), &self.rules()].concat()
    }

    pub(crate) fn drop_repeated_selectors(&mut self) {
        let mut seen = std::collections::BTreeSet::new();
        self.more.retain(|selector| seen.insert(selector.shown()));
    }

    /// The rules of its line, each after a space.
    pub(crate) fn rules(&self) -> Vec<u8> {
        let mut line = Vec::new();
        let mut add = |token: &[u8]| {
            line.push(b' ');
            line.extend_from_slice(token);
        };
        self.flags().iter().for_each(|flag| add(flag.as_bytes()));
        self.passwords.iter().for_each(|hash| add(format!("#{hash}").as_bytes()));
        add(&self.root.shown());
        for selector in &self.more {
            add(&[b"(", selector.shown().as_slice(), b")"].concat());
        }
        line
    }
}

fn checked_hash(text: &[u8]) -> Result<String, RuleError> {
    let digits = text.iter().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    match String::from_utf8(text.to_vec()) {
        Ok(hash) if digits && hash.len() == 64 => Ok(hash),
        _ => Err(RuleError::BadHash),
    }
}

/// Compares two hashes of equal length in constant time.
pub(super) fn same_without_telling(one: &[u8], other: &[u8]) -> bool {
    let mut difference = one.len() ^ other.len();
    for (a, b) in one.iter().zip(other) {
        difference |= usize::from(a ^ b);
    }
    std::hint::black_box(difference) == 0
}
