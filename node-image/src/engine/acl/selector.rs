//! An ACL selector: the allowed databases, commands, keys and channels.
//!
//! A request must satisfy all four in a single selector.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use holdfast_store::glob;

use super::commands::CommandSet;
use super::databases::Databases;
use super::reach::{Reach, reach};
use super::rule::RuleError;
use crate::engine::dispatch::command_table::CommandTable;
use crate::engine::dispatch::keys;
use crate::engine::dispatch::spec::{Command, KeyUse};

/// Keys that may be read, written, or both.
#[derive(Debug, Clone, PartialEq, Eq)]
struct KeyPattern {
    reads: bool,
    writes: bool,
    pattern: Vec<u8>,
}

/// Why a request is denied, ordered by how far it got through the checks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Denied {
    /// The selected database, or one that the request names.
    Database,
    /// The command.
    Command,
    /// The key at this argument.
    Key(usize),
    /// The channel at this argument.
    Channel(usize),
}

/// One selector.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Selector {
    /// `None` allows all.
    databases: Option<Databases>,
    commands: CommandSet,
    pub(super) all_keys: bool,
    keys: Vec<KeyPattern>,
    all_channels: bool,
    channels: Vec<Vec<u8>>,
    key_hashes: Hashes,
    channel_hashes: Hashes,
}

/// Spares a new pattern the comparison with all others.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Hashes(BTreeSet<u64>);

impl Hashes {
    /// Returns true if the pattern is certainly new.
    fn add(&mut self, pattern: &[u8]) -> bool {
        self.0.insert(BuildHasherDefault::<DefaultHasher>::new().hash_one(pattern))
    }
}

impl Selector {
    /// A selector that allows nothing but, where that is the default, all channels.
    pub(crate) fn new(all_channels: bool) -> Self {
        Selector { all_channels, ..Selector::default() }
    }

    /// A selector that allows everything.
    pub(super) fn unrestricted() -> Self {
        let mut selector = Selector { all_keys: true, ..Selector::new(true) };
        selector.commands.set_all(true);
        selector
    }

    /// True when it allows everything.
    pub(crate) fn is_unrestricted(&self) -> bool {
        self.all_keys && self.all_channels && self.commands.is_all() && self.databases.is_none()
    }

    /// Applies a rule.
    pub(crate) fn apply(&mut self, table: &CommandTable, rule: &[u8]) -> Result<(), RuleError> {
        match rule.to_ascii_lowercase().as_slice() {
            b"allkeys" | b"~*" => {
                self.all_keys = true;
                (self.keys, self.key_hashes) = Default::default();
            }
            b"resetkeys" => {
                self.all_keys = false;
                (self.keys, self.key_hashes) = Default::default();
            }
            b"allchannels" | b"&*" => {
                self.all_channels = true;
                (self.channels, self.channel_hashes) = Default::default();
            }
            b"resetchannels" => {
                self.all_channels = false;
                (self.channels, self.channel_hashes) = Default::default();
            }
            b"alldbs" => self.databases = None,
            b"resetdbs" => self.databases = Some(Databases::default()),
            [b'd', b'b', b'=', list @ ..] => self.databases = Some(Databases::parse(list)?),
            b"allcommands" => self.commands.set_all(true),
            b"nocommands" => self.commands.set_all(false),
            _ => self.apply_marked(table, rule)?,
        }
        Ok(())
    }

    /// Applies a rule that begins with a prefix character, such as `~`, `&` or `+`.
    fn apply_marked(&mut self, table: &CommandTable, rule: &[u8]) -> Result<(), RuleError> {
        let (mark, rest) = rule.split_first().ok_or(RuleError::Syntax)?;
        match mark {
            b'~' => self.add_keys(true, true, rest),
            b'%' => {
                if self.all_keys {
                    return Err(RuleError::AllKeysAlready);
                }
                let (mut reads, mut writes, mut rest) = (false, false, rest);
                while let Some((letter, behind)) = rest.split_first() {
                    rest = behind;
                    match letter {
                        b'r' | b'R' if !reads => reads = true,
                        b'w' | b'W' if !writes => writes = true,
                        b'~' => break,
                        _ => return Err(RuleError::Syntax),
                    }
                }
                if !reads && !writes {
                    return Err(RuleError::Syntax);
                }
                self.add_keys(reads, writes, rest)
            }
            b'&' => {
                if self.all_channels {
                    return Err(RuleError::AllChannelsAlready);
                }
                check_pattern(rest)?;
                if self.channel_hashes.add(rest) || !self.channels.iter().any(|it| it == rest) {
                    self.channels.push(rest.to_vec());
                }
                Ok(())
            }
            b'+' | b'-' => {
                let what = std::str::from_utf8(rest).map_err(|_| RuleError::UnknownCommand)?;
                self.commands.apply(table, *mark == b'+', what)
            }
            _ => Err(RuleError::Syntax),
        }
    }

    fn add_keys(&mut self, reads: bool, writes: bool, pattern: &[u8]) -> Result<(), RuleError> {
        if self.all_keys {
            return Err(RuleError::AllKeysAlready);
        }
        check_pattern(pattern)?;
        let is_new = self.key_hashes.add(pattern);
        match self.keys.iter_mut().take_while(|_| !is_new).find(|known| known.pattern == pattern) {
            Some(known) => {
                known.reads |= reads;
                known.writes |= writes;
            }
            None => self.keys.push(KeyPattern { reads, writes, pattern: pattern.to_vec() }),
        }
        Ok(())
    }

    /// Whether its databases admit a request of a client that has selected `db`.
    pub(super) fn allows_db(&self, db: usize, command: &Command, args: &[&[u8]]) -> bool {
        self.databases.as_ref().is_none_or(|databases| databases.allow(db, command, args))
    }

    /// Its databases as a rule, unless it allows all.
    pub(crate) fn shown_databases(&self) -> Option<String> {
        self.databases.as_ref().map(Databases::shown)
    }

    /// Whether a request may run, apart from its databases.
    pub(crate) fn check(&self, command: &Command, args: &[&[u8]]) -> Result<(), Denied> {
        if !self.commands.allows(command, args) || command.keys.is_empty() && !self.covers(command)
        {
            return Err(Denied::Command);
        }
        if !self.all_keys {
            let mut refused = None;
            keys::visit(command, args, |at, usage| {
                let key = args.get(at).copied().unwrap_or_default();
                if refused.is_none() && usage != KeyUse::NotKey && !self.allows_key(key, usage) {
                    refused = Some(Denied::Key(at));
                }
            });
            refused.map_or(Ok(()), Err)?;
        }
        if self.all_channels {
            return Ok(());
        }
        let Some((channels, is_pattern)) = channels_of(command, args.len()) else { return Ok(()) };
        for at in channels {
            let channel = args.get(at).copied().unwrap_or_default();
            if !self.allows_channel(channel, is_pattern) {
                return Err(Denied::Channel(at));
            }
        }
        Ok(())
    }

    /// Whether its keys and databases include those that a command reaches without naming them.
    fn covers(&self, command: &Command) -> bool {
        let has_all = |writes: bool| {
            let is_all =
                |one: &KeyPattern| one.pattern == b"*" && one.reads && (one.writes || !writes);
            self.databases.is_none() && (self.all_keys || self.keys.iter().any(is_all))
        };
        match reach(command) {
            Reach::NamedKeys => true,
            Reach::WritesAll => has_all(true),
            // In Redis, the user of a replica needs no key patterns.
            Reach::ReadsAll => {
                let is_limited = !self.keys.is_empty() || self.databases.is_some();
                !is_limited || has_all(false) || self.commands.names(command)
            }
        }
    }

    fn allows_key(&self, key: &[u8], usage: KeyUse) -> bool {
        let names = usage.names();
        let reads = names.contains(&"access");
        let writes = ["update", "insert", "delete"].iter().any(|name| names.contains(name));
        self.keys.iter().any(|known| {
            (known.reads || !reads)
                && (known.writes || !writes)
                && glob::matches(&known.pattern, key)
        })
    }

    /// Whether a channel may be used. A PSUBSCRIBE pattern must equal an allowed pattern exactly.
    pub(crate) fn allows_channel(&self, channel: &[u8], is_pattern: bool) -> bool {
        self.all_channels
            || self.channels.iter().any(|known| {
                if is_pattern { known == channel } else { glob::matches(known, channel) }
            })
    }

    /// Whether a request may run if it reads keys that its arguments do not name.
    pub(crate) fn reads_all_keys(&self, command: &Command, args: &[&[u8]]) -> bool {
        let any = |known: &KeyPattern| known.reads && known.pattern == b"*";
        (self.all_keys || self.keys.iter().any(any)) && self.check(command, args).is_ok()
    }

    /// Whether a request may run if it reads this key, which its arguments do not name.
    pub(super) fn reads_key(&self, command: &Command, args: &[&[u8]], key: &[u8]) -> bool {
        (self.all_keys || self.allows_key(key, KeyUse::Read)) && self.check(command, args).is_ok()
    }

    /// Whether it may read, and perhaps write, every key that has a prefix.
    pub(super) fn covers_prefix(&self, prefix: &[u8], writes: bool) -> bool {
        let covers = |known: &KeyPattern| {
            // Only a final wildcard lets a match survive any suffix. In a class, `*` is none.
            known.reads
                && (known.writes || !writes)
                && known.pattern.ends_with(b"*")
                && !known.pattern.contains(&b'[')
                && !known.pattern.ends_with(b"\\*")
                && glob::matches(&known.pattern, prefix)
        };
        self.all_keys || self.keys.iter().any(covers)
    }

    /// Its commands as rules.
    pub(crate) fn shown_commands(&self) -> String {
        self.commands.shown()
    }

    /// Its keys as rules.
    pub(crate) fn shown_keys(&self) -> Vec<u8> {
        if self.all_keys {
            return b"~*".to_vec();
        }
        let one = |known: &KeyPattern| {
            let mark: &[u8] = match (known.reads, known.writes) {
                (true, false) => b"%R~",
                (false, true) => b"%W~",
                // `~*` would mean all keys, after which no other pattern is accepted.
                _ if known.pattern == b"*" => b"%RW~",
                _ => b"~",
            };
            [mark, &known.pattern].concat()
        };
        self.keys.iter().map(one).collect::<Vec<_>>().join(&b' ')
    }

    /// Its channels as rules.
    pub(crate) fn shown_channels(&self) -> Vec<u8> {
        if self.all_channels {
            return b"&*".to_vec();
        }
        let one = |channel: &Vec<u8>| [b"&", channel.as_slice()].concat();
        self.channels.iter().map(one).collect::<Vec<_>>().join(&b' ')
    }

    /// The rules that recreate this selector.
    pub(crate) fn shown(&self) -> Vec<u8> {
        let reset: &[u8] = if self.all_channels { b"" } else { b"resetchannels" };
        let commands = self.shown_commands().into_bytes();
        let databases = self.shown_databases().unwrap_or_default().into_bytes();
        let parts = [self.shown_keys(), reset.to_vec(), self.shown_channels(), databases, commands];
        parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(&b' ')
    }
}

fn check_pattern(pattern: &[u8]) -> Result<(), RuleError> {
    let splits = |byte: &u8| byte.is_ascii_whitespace() || *byte == 0 || *byte == 0x0b;
    if pattern.iter().any(splits) { Err(RuleError::Syntax) } else { Ok(()) }
}

/// Which arguments are channels, and whether they are patterns.
fn channels_of(command: &Command, count: usize) -> Option<(std::ops::Range<usize>, bool)> {
    match (command.container, command.name) {
        ("", "publish" | "spublish") => Some((1..2, false)),
        ("", "subscribe" | "ssubscribe") => Some((1..count, false)),
        ("", "psubscribe") => Some((1..count, true)),
        _ => None,
    }
}
