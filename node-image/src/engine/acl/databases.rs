//! The databases that a selector allows: Valkey's rules `alldbs`, `resetdbs` and `db=1,2`.

use std::collections::BTreeSet;

use holdfast_store::number::parse_i64;

use super::rule::RuleError;
use crate::engine::dispatch::spec::{Command, Flags, KeyUse};

/// A restriction to some databases.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Databases(BTreeSet<i64>);

impl Databases {
    /// Parses the list after `db=`.
    pub(super) fn parse(list: &[u8]) -> Result<Self, RuleError> {
        let number = |text| match parse_i64(text).ok_or(RuleError::Syntax)? {
            db @ 0..=0x7fff_ffff => Ok(db),
            _ => Err(RuleError::DatabaseOutOfRange),
        };
        list.split(|byte| *byte == b',').map(number).collect::<Result<_, _>>().map(Self)
    }

    /// Whether a request may run while `selected` is the client's database.
    pub(super) fn allow(&self, selected: usize, command: &Command, args: &[&[u8]]) -> bool {
        // The command itself refuses an argument that is not a number.
        let allows = |arg: &&[u8]| parse_i64(arg).is_none_or(|db| self.0.contains(&db));
        let is_here = self.0.contains(&(selected as i64));
        match (command.container, command.name) {
            ("", "flushall") | ("cluster", "flushslot" | "migrateslots" | "reset") => false,
            ("", "select" | "swapdb") => args.iter().skip(1).all(allows),
            ("", "move") => is_here && args.iter().skip(2).all(allows),
            ("", "copy") => is_here && args.iter().skip(3).all(allows),
            ("cluster", "getkeysinslot" | "countkeysinslot") => is_here,
            _ => is_here || !uses_data(command),
        }
    }

    /// The rule that recreates it.
    pub(super) fn shown(&self) -> String {
        let numbers: Vec<String> = self.0.iter().map(i64::to_string).collect();
        if numbers.is_empty() { "resetdbs".to_owned() } else { format!("db={}", numbers.join(",")) }
    }
}

fn uses_data(command: &Command) -> bool {
    command.is_write()
        || command.flags.has(Flags::READONLY)
        || command.keys.iter().any(|spec| spec.usage != KeyUse::NotKey)
}
