//! The index of all commands, by name and by number.
//!
//! [`crate::commands::table`] builds it from the handlers, and the core receives it at startup. The
//! engine therefore names no handler.

use std::collections::BTreeMap;

use super::context::{Ctx, Outcome};
use super::spec::{Begin, Command, Find, Flags, Group, KeySpec, KeyUse};
use crate::messages::reply::CommandError;

/// Commands and subcommands that a table may hold; ACL rules keep a bit for each.
pub(crate) const COMMANDS_MAX: usize = 1024;

/// Buckets of the name index: a power of two, several times the number of commands.
const NAME_BUCKETS: usize = 2048;

/// All commands, numbered and indexed.
pub struct CommandTable {
    sorted: Vec<&'static Command>,
    /// A hash table with linear probing; see [`place_of`].
    by_name: [Option<&'static Command>; NAME_BUCKETS],
    /// By ACL category, without its `@`.
    by_category: BTreeMap<&'static str, Vec<&'static Command>>,
}

impl CommandTable {
    /// Joins and numbers the commands. They are leaked, so that anyone may keep a reference: a
    /// process builds one table.
    pub(crate) fn new(families: &[&[Command]]) -> Self {
        let mut all = families.concat();
        all.sort_by_key(|command| command.name);
        let mut next = 0;
        let mut number = |command: Command| {
            let index = next;
            next += 1;
            let (is_plain, counts_lookups) = (would_be_plain(&command), would_count(&command));
            Command { is_plain, counts_lookups, place: index, ..command }
        };
        let numbered: Vec<Command> = all
            .into_iter()
            .map(|command| {
                let subcommands: Vec<Command> =
                    command.subcommands.iter().map(|sub| number(*sub)).collect();
                number(Command { subcommands: subcommands.leak(), ..command })
            })
            .collect();
        let sorted: Vec<&'static Command> = numbered.leak().iter().collect();
        let mut by_name = [None; NAME_BUCKETS];
        for command in sorted.iter().copied() {
            let (before, behind) = by_name.split_at_mut(bucket_of(command.name.as_bytes()));
            if let Some(free) = behind.iter_mut().chain(before).find(|index| index.is_none()) {
                *free = Some(command);
            }
        }
        let mut table = CommandTable { sorted, by_name, by_category: BTreeMap::new() };
        for command in table.with_subcommands().collect::<Vec<_>>() {
            for category in command.categories() {
                table
                    .by_category
                    .entry(category.trim_start_matches('@'))
                    .or_default()
                    .push(command);
            }
        }
        table
    }

    /// Every command, sorted by name.
    pub(crate) fn all(&self) -> &[&'static Command] {
        &self.sorted
    }

    /// Every command, each followed by its subcommands.
    pub fn with_subcommands(&self) -> impl Iterator<Item = &'static Command> {
        self.sorted.iter().flat_map(|command| std::iter::once(*command).chain(command.subcommands))
    }

    /// Looks up a command by name, ignoring case.
    pub(crate) fn find(&self, name: &[u8]) -> Option<&'static Command> {
        const NAME_BYTES_MAX: usize = 32;
        if name.len() > NAME_BYTES_MAX {
            return None;
        }
        let mut bucket = bucket_of(name);
        loop {
            let command = (*self.by_name.get(bucket)?)?;
            if command.name.as_bytes().eq_ignore_ascii_case(name) {
                return Some(command);
            }
            bucket = (bucket + 1) % NAME_BUCKETS;
        }
    }

    /// The command of a full name: `get` or `client|list`.
    pub(crate) fn find_full_name(&self, name: &str) -> Option<&'static Command> {
        match name.split_once('|') {
            None => self.find(name.as_bytes()),
            Some((container, sub)) => {
                find_subcommand(self.find(container.as_bytes())?, sub.as_bytes())
            }
        }
    }

    /// The command or subcommand that a request names, whatever its arguments.
    pub fn find_request(&self, args: &[&[u8]]) -> Option<&'static Command> {
        let command = self.find(args.first()?)?;
        match (command.subcommands.is_empty(), args.get(1)) {
            (false, Some(sub)) => find_subcommand(command, sub),
            _ => Some(command),
        }
    }

    /// The commands and subcommands of an ACL category, which is given without its `@`.
    pub(crate) fn in_category(&self, category: &str) -> impl Iterator<Item = &'static Command> {
        self.by_category.get(category).into_iter().flatten().copied()
    }

    /// What `rename-command` needs to know about a name; see [`crate::config::renamed::Lookup`].
    pub(crate) fn for_rename(&self, name: &[u8]) -> Option<(&'static str, bool)> {
        self.find(name).map(|command| (command.name, command.is_plain))
    }
}

/// See [`Command::is_plain`]. A command is not plain if it may block, replicates more than a change
/// of its keys, or concerns the connection or the node.
fn would_be_plain(command: &Command) -> bool {
    const NOT_PLAIN: Flags = Flags(
        Flags::ADMIN.0
            | Flags::PUBSUB.0
            | Flags::NOSCRIPT.0
            | Flags::BLOCKING.0
            | Flags::MOVABLEKEYS.0
            | Flags::NO_MULTI.0
            | Flags::ASKING.0
            | Flags::MAY_REPLICATE.0,
    );
    // Its arguments only decide how its single key is used, not which key it is.
    let says_how = |command: &Command| {
        command.has_one_key() && command.keys.iter().all(|spec| spec.usage == KeyUse::AsAsked)
    };
    let named = |spec: &KeySpec| {
        matches!((spec.begin, spec.find), (Begin::Index(_), Find::Range { .. }))
            && spec.usage != KeyUse::NotKey
    };
    command.flags.0 & (Flags::READONLY.0 | Flags::WRITE.0) != 0
        && command.flags.0 & NOT_PLAIN.0 == 0
        && command.group != Group::Scripting
        && command.container.is_empty()
        && command.subcommands.is_empty()
        && (command.find_keys.is_none() || says_how(command))
        && !command.keys.is_empty()
        && command.keys.iter().all(named)
}

/// See [`Command::counts_lookups`].
fn would_count(command: &Command) -> bool {
    const READ_FIRST: [&str; 4] = ["getdel", "getex", "getset", "set"];
    !command.is_write()
        || READ_FIRST.contains(&command.name)
        || command.keys.iter().any(|spec| spec.usage == KeyUse::Read)
}

/// The first bucket to probe for a name. The hash ignores case.
fn bucket_of(name: &[u8]) -> usize {
    const LOWER: u8 = 0x20;
    let start = name.len() as u32;
    let all = name
        .iter()
        .fold(start, |sum, byte| sum.wrapping_mul(0x9E37_79B1) ^ u32::from(byte | LOWER));
    (all.wrapping_mul(0x9E37_79B1) >> 16) as usize % NAME_BUCKETS
}

/// The container's name (empty for a command that is no subcommand) and the command's own.
pub(crate) fn full_name(command: &Command) -> (&'static str, &'static str) {
    (command.container, command.name)
}

/// Looks up a subcommand by name, ignoring case.
pub(crate) fn find_subcommand(
    container: &'static Command,
    name: &[u8],
) -> Option<&'static Command> {
    container.subcommands.iter().find(|sub| sub.name.as_bytes().eq_ignore_ascii_case(name))
}

/// The handler of a container whose subcommand is not known.
pub(crate) fn unknown_subcommand(_: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let name = |at: usize| String::from_utf8_lossy(args.get(at).unwrap_or(&&b""[..]));
    Err(CommandError::text(format!(
        "ERR unknown subcommand '{:.128}'. Try {} HELP.",
        name(1),
        name(0).to_uppercase()
    )))
}
