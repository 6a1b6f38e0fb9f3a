//! The set of commands that a selector allows.
//!
//! ```text
//!   rules     -@all  +@read  -keys  +client|id          in order, as ACL LIST shows them
//!   allowed   0110 1001 ...                             a bit for each command and subcommand
//!   firsts    select -> {"0"}                           `+select|0`: only with this first argument
//! ```
//!
//! The bits decide; the rules are kept for display and saving. A rule replaces the earlier ones
//! that it overrides, so repetition does not grow the list.
//!
//! Invariant: applying the rules to an empty set gives the bits.

use std::collections::BTreeMap;

use super::rule::RuleError;
use crate::engine::dispatch::command_table::{self, COMMANDS_MAX, CommandTable};
use crate::engine::dispatch::spec::{Command, Flags};

/// The categories of the node's own commands, in the order of ACL CAT.
pub(crate) const CATEGORIES: [&str; 21] = [
    "keyspace",
    "read",
    "write",
    "set",
    "sortedset",
    "list",
    "hash",
    "string",
    "bitmap",
    "hyperloglog",
    "geo",
    "stream",
    "pubsub",
    "admin",
    "fast",
    "slow",
    "blocking",
    "dangerous",
    "connection",
    "transaction",
    "scripting",
];

/// All categories, in the order of ACL CAT.
pub(crate) fn categories() -> Vec<&'static str> {
    let of_types = holdfast_types::TYPES.iter().map(|one| one.category.trim_start_matches('@'));
    let mut all: Vec<_> = CATEGORIES.into_iter().chain(of_types).chain(["search"]).collect();
    all.dedup();
    all
}

/// The name of a command, for a subcommand `container|name`.
pub fn full_name(command: &Command) -> String {
    match command_table::full_name(command) {
        ("", name) => name.to_owned(),
        (container, name) => format!("{container}|{name}"),
    }
}

/// A set of commands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CommandSet {
    /// Every command, also those of later versions.
    all: bool,
    allowed: Vec<u64>,
    firsts: BTreeMap<usize, Vec<String>>,
    rules: Vec<String>,
}

impl Default for CommandSet {
    fn default() -> Self {
        let words = COMMANDS_MAX / 64;
        let rules = vec!["-@all".to_owned()];
        CommandSet { all: false, allowed: vec![0; words], firsts: BTreeMap::new(), rules }
    }
}

impl CommandSet {
    /// True when nothing is forbidden.
    pub(crate) fn is_all(&self) -> bool {
        self.all
    }

    /// Whether a request may run. Commands such as AUTH are always allowed.
    pub(crate) fn allows(&self, command: &Command, args: &[&[u8]]) -> bool {
        if self.all || command.flags.has(Flags::NO_AUTH) {
            return true;
        }
        let number = command.place;
        self.has(number)
            || self.firsts.get(&number).is_some_and(|firsts| {
                let first = args.get(1).copied().unwrap_or_default();
                firsts.iter().any(|allowed| allowed.as_bytes().eq_ignore_ascii_case(first))
            })
    }

    /// True if a rule allows this top-level command by its name.
    pub(super) fn names(&self, command: &Command) -> bool {
        self.rules.iter().any(|rule| rule.strip_prefix('+') == Some(command.name))
    }

    /// The rules as ACL LIST shows them.
    pub(crate) fn shown(&self) -> String {
        self.rules.join(" ")
    }

    /// Applies `+@all` or `-@all`.
    pub(super) fn set_all(&mut self, allow: bool) {
        *self = CommandSet::default();
        if allow {
            self.all = true;
            self.allowed.fill(u64::MAX);
            self.rules = vec!["+@all".to_owned()];
        }
    }

    /// Applies `+what` or `-what`: a command, a subcommand, a command with a first argument, or a
    /// category with its `@`.
    pub(crate) fn apply(
        &mut self,
        table: &CommandTable,
        allow: bool,
        what: &str,
    ) -> Result<(), RuleError> {
        let what = what.to_ascii_lowercase();
        let sign = if allow { '+' } else { '-' };
        match what.strip_prefix('@') {
            Some("all") => {
                self.set_all(allow);
                return Ok(());
            }
            None if table.find_full_name(&what).is_none() && super::absent::is_absent(&what) => {}
            Some(category) => self.apply_category(table, allow, category)?,
            None => self.apply_command(table, allow, &what)?,
        }
        self.rules.retain(|rule| !replaces(&what, rule.get(1..).unwrap_or_default()));
        self.rules.push(format!("{sign}{what}"));
        Ok(())
    }

    fn apply_category(
        &mut self,
        table: &CommandTable,
        allow: bool,
        category: &str,
    ) -> Result<(), RuleError> {
        if !categories().contains(&category) {
            return Err(RuleError::UnknownCommand);
        }
        for command in table.in_category(category) {
            if !allow || super::reach::is_granted_by(category, command) {
                self.set_with_subcommands(command, allow);
            }
        }
        Ok(())
    }

    fn apply_command(
        &mut self,
        table: &CommandTable,
        allow: bool,
        what: &str,
    ) -> Result<(), RuleError> {
        if let Some(command) = table.find_full_name(what) {
            self.set_with_subcommands(command, allow);
            return Ok(());
        }
        let (name, first) = what.rsplit_once('|').ok_or(RuleError::UnknownCommand)?;
        let command = table.find_full_name(name).ok_or(RuleError::UnknownCommand)?;
        if !allow {
            return Err(RuleError::UnknownCommand);
        }
        if !command.container.is_empty() {
            return Err(RuleError::FirstOfSubcommand);
        }
        // With a space, it would be two rules in the ACL file and on other nodes.
        if first.is_empty() || !super::is_name(first.as_bytes()) {
            return Err(RuleError::Syntax);
        }
        // DEBUG's subcommands differ between servers, so rules may name ones that this node lacks.
        if !command.subcommands.is_empty() && command.name != "debug" {
            return Err(RuleError::UnknownCommand);
        }
        if !self.has(command.place) {
            let firsts = self.firsts.entry(command.place).or_default();
            if !firsts.iter().any(|known| known == first) {
                firsts.push(first.to_owned());
            }
        }
        Ok(())
    }

    fn has(&self, number: usize) -> bool {
        self.allowed.get(number / 64).is_some_and(|word| word >> (number % 64) & 1 == 1)
    }

    fn set_with_subcommands(&mut self, command: &Command, allow: bool) {
        self.set(command, allow);
        for sub in command.subcommands {
            self.set(sub, allow);
        }
    }

    fn set(&mut self, command: &Command, allow: bool) {
        let number = command.place;
        self.firsts.remove(&number);
        if let Some(word) = self.allowed.get_mut(number / 64) {
            let bit = 1 << (number % 64);
            *word = if allow { *word | bit } else { *word & !bit };
        }
        self.all &= allow;
    }
}

/// Whether a rule on `new` overrides an earlier one on `old`: both name the same thing, or `old`
/// names a subcommand or first argument of `new`.
fn replaces(new: &str, old: &str) -> bool {
    old.strip_prefix(new)
        .is_some_and(|rest| rest.is_empty() || (rest.starts_with('|') && !new.starts_with('@')))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::table;

    fn set(rules: &str) -> CommandSet {
        let mut set = CommandSet::default();
        for rule in rules.split_whitespace() {
            set.apply(table::get(), rule.starts_with('+'), &rule[1..]).unwrap();
        }
        set
    }

    fn allows(set: &CommandSet, request: &str) -> bool {
        let args: Vec<&[u8]> = request.split(' ').map(str::as_bytes).collect();
        let mut command = table::find(args[0]).unwrap();
        if let Some(sub) = args.get(1).and_then(|sub| command_table::find_subcommand(command, sub))
        {
            command = sub;
        }
        set.allows(command, &args)
    }

    #[test]
    fn the_last_rule_that_names_a_command_decides() {
        let rules = set("+@all -@string +incr -client +client|id");
        for (request, allowed) in [
            ("del k", true),
            ("get k", false),
            ("incr k", true),
            ("client id", true),
            ("client list", false),
        ] {
            assert_eq!(allows(&rules, request), allowed, "{request}");
        }
        assert!(allows(&set("-@all"), "auth x"), "everybody may authenticate");
    }

    #[test]
    fn a_first_argument_can_be_the_only_one_allowed() {
        let rules = set("+select|0");
        assert!(allows(&rules, "select 0") && !allows(&rules, "select 1"));
        assert_eq!(rules.shown(), "-@all +select|0");
        assert!(allows(&set("+select|0 +select"), "select 1"));
    }

    #[test]
    fn a_rule_replaces_earlier_ones_for_the_same_commands() {
        for (said, shown) in [
            ("+memory|usage +memory", "-@all +memory"),
            ("+@all -memory|usage -memory", "+@all -memory"),
            ("+get -@all", "-@all"),
            ("+@read +@read", "-@all +@read"),
            ("+get +getdel -get", "-@all +getdel -get"),
        ] {
            assert_eq!(set(said).shown(), shown, "{said}");
        }
    }

    #[test]
    fn each_category_is_shown_as_it_was_said() {
        for category in categories() {
            assert_eq!(set(&format!("+@all -@{category}")).shown(), format!("+@all -@{category}"));
            assert_eq!(set(&format!("+@{category}")).shown(), format!("-@all +@{category}"));
        }
    }

    #[test]
    fn what_names_no_command_is_refused() {
        let mut rules = CommandSet::default();
        for (rule, error) in [
            ("nosuch", RuleError::UnknownCommand),
            ("@nosuch", RuleError::UnknownCommand),
            ("config|nosuch", RuleError::UnknownCommand),
            ("config|get|appendonly", RuleError::FirstOfSubcommand),
            ("get|a|b", RuleError::UnknownCommand),
            ("select|", RuleError::Syntax),
        ] {
            assert_eq!(rules.apply(table::get(), true, rule), Err(error), "{rule}");
        }
        assert_eq!(rules.apply(table::get(), false, "select|0"), Err(RuleError::UnknownCommand));
    }
}
