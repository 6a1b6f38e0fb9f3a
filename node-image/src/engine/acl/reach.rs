//! The commands that reach keys which their arguments do not name, so that key patterns cannot be
//! checked against them.
//!
//! A new HOLDFAST subcommand, and a new write command without keys, needs access to all keys until
//! it is listed here as an exception. The commands that LOAD and FEED carry are checked one by one
//! as well (`dispatch/replay.rs`).

use crate::engine::dispatch::spec::Command;

/// What a selector must allow besides the command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reach {
    /// The keys that the request names.
    NamedKeys,
    /// Reading every key of every database.
    ReadsAll,
    /// Reading and writing every key of every database.
    WritesAll,
}

pub(super) fn reach(command: &Command) -> Reach {
    match (command.container, command.name) {
        ("", "psync" | "sync") | ("holdfast", "lineage" | "slot-sizes") => Reach::ReadsAll,
        // The latter two groups are governed by command rules alone in Redis, too.
        ("holdfast", "position" | "nodes" | "replicas" | "wait-replica" | "command-clock")
        | ("", "flushall" | "flushdb" | "swapdb")
        | ("function", _) => Reach::NamedKeys,
        ("holdfast", _) => Reach::WritesAll,
        // Checked against the prefixes of the index.
        _ if command.is_search() => Reach::NamedKeys,
        _ if command.keys.is_empty() && command.is_write() => Reach::WritesAll,
        _ => Reach::NamedKeys,
    }
}

/// Whether `+@category` grants a command of that category. `-@category` always revokes it.
pub(super) fn is_granted_by(category: &str, command: &Command) -> bool {
    match (command.container, command.name) {
        ("holdfast", _) | ("", "holdfast") => matches!(category, "admin" | "dangerous"),
        ("debug", _) => category != "write",
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use crate::commands::table;
    use crate::engine::acl::User;
    use crate::engine::acl::commands::full_name;
    use crate::engine::dispatch::spec::{Command, Flags};

    /// The commands without keys that `picks` selects and a user with these rules may run.
    fn allowed(rules: &str, picks: impl Fn(&Command) -> bool) -> String {
        let mut user = User::new(b"u", false);
        for rule in rules.split(' ') {
            user.apply(table::get(), rule.as_bytes(), false).unwrap();
        }
        let all = table::get().with_subcommands().filter(|one| one.keys.is_empty() && picks(one));
        let mut names: Vec<_> =
            all.filter(|one| user.check(0, one, &[]).is_ok()).map(full_name).collect();
        names.sort();
        names.join(" ")
    }

    fn is_internal(command: &Command) -> bool {
        command.container == "holdfast"
    }

    #[test]
    fn a_user_without_all_keys_changes_no_others_except_as_in_redis() {
        for keys in ["~app:*", "%R~*", "%W~*", "resetkeys"] {
            assert_eq!(
                allowed(&format!("+@all {keys}"), |one| {
                    one.is_write() && !one.is_search()
                        || is_internal(one) && super::reach(one) != super::Reach::ReadsAll
                }),
                "flushall flushdb function|delete function|flush function|load function|restore \
                 holdfast|command-clock holdfast|nodes holdfast|position holdfast|replicas \
                 holdfast|wait-replica swapdb",
                "{keys}"
            );
        }
        assert_eq!(
            allowed("+@all ~* db=0", |one| one.name.starts_with("load") && is_internal(one)),
            ""
        );
    }

    #[test]
    fn only_administrators_get_internal_commands_through_a_category() {
        let all = allowed("+@all ~*", is_internal);
        assert!(all.contains("holdfast|feed holdfast|lineage holdfast|load holdfast|load-begin"));
        for category in super::super::commands::categories() {
            let expected =
                if matches!(category, "admin" | "dangerous") { all.as_str() } else { "" };
            assert_eq!(allowed(&format!("+@{category} ~*"), is_internal), expected, "{category}");
        }
        assert_eq!(allowed("+holdfast %RW~*", is_internal), all);
        assert_eq!(allowed("+@all ~* -@dangerous", is_internal), "");
        assert_eq!(allowed("+@all ~* -@write", Command::is_write), "");
        let is_admin = |one: &Command| one.flags.has(Flags::ADMIN);
        assert_eq!(allowed("+@read +@write ~*", is_admin), "cluster|flushslot", "as in Valkey");
    }

    #[test]
    fn a_user_that_is_limited_to_some_keys_replicates_only_if_its_rules_name_the_command() {
        for (rules, expected) in [
            ("+@all ~app:*", ""),
            ("+@slow %W~*", ""),
            ("+@all ~* db=1", ""),
            ("+@all %R~*", "psync sync"),
            ("+psync +replconf +ping", "psync"),
            ("+@admin", "psync sync"),
            ("+@all ~app:* +sync", "sync"),
        ] {
            assert_eq!(
                allowed(rules, |one| matches!(one.name, "psync" | "sync")),
                expected,
                "{rules}"
            );
        }
    }
}
