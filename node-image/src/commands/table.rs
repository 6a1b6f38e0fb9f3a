//! The command table: the tables of all command families, joined and sorted by name.

use std::sync::LazyLock;

use super::Command;
use crate::engine::dispatch::command_table::CommandTable;

const FAMILIES: &[&[Command]] = &[
    super::acl::COMMANDS,
    super::bitmap::COMMANDS,
    super::client::COMMANDS,
    super::cluster::COMMANDS,
    super::command::COMMANDS,
    super::commandlog::COMMANDS,
    super::config::COMMANDS,
    super::connection::COMMANDS,
    super::debug::COMMANDS,
    super::expire::COMMANDS,
    super::function::COMMANDS,
    super::generic::COMMANDS,
    super::geo::COMMANDS,
    super::hash::COMMANDS,
    super::holdfast::COMMANDS,
    super::hotkeys::COMMANDS,
    super::hyperloglog::COMMANDS,
    super::info::COMMANDS,
    super::latency::COMMANDS,
    super::list::COMMANDS,
    super::memory::COMMANDS,
    super::migrate::COMMANDS,
    super::persistence::COMMANDS,
    super::pubsub::COMMANDS,
    super::replication::COMMANDS,
    super::scripting::COMMANDS,
    super::server::COMMANDS,
    super::set::COMMANDS,
    super::sorted_set::COMMANDS,
    super::stream::COMMANDS,
    super::string::COMMANDS,
    super::transaction::COMMANDS,
    super::wait::COMMANDS,
];

static TABLE: LazyLock<CommandTable> = LazyLock::new(|| {
    let (types, search) = (super::types::commands(), super::search::commands());
    CommandTable::new(&[FAMILIES, &[&types, &search]].concat())
});

/// The table, built on first use.
pub fn get() -> &'static CommandTable {
    &TABLE
}

/// Every command, sorted by name.
pub fn all() -> &'static [&'static Command] {
    TABLE.all()
}

/// The command of that name, in any case.
pub fn find(name: &[u8]) -> Option<&'static Command> {
    TABLE.find(name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::dispatch::keys;

    #[test]
    fn every_command_says_what_clients_ask_for() {
        for command in all() {
            assert_eq!(command.container, "", "{}", command.name);
            for one in std::iter::once(*command).chain(command.subcommands) {
                let name = one.name;
                assert_eq!(name, name.to_ascii_lowercase());
                assert!(one.arity != 0, "{name}");
                assert!(!one.summary.is_empty(), "{name}");
                assert!(one.since.starts_with(|c: char| c.is_ascii_digit()), "{name}");
            }
        }
    }

    #[test]
    fn every_subcommand_names_its_container_and_has_room_for_both_names() {
        for command in all() {
            for sub in command.subcommands {
                assert_eq!(sub.container, command.name, "{}", sub.name);
                assert!(sub.arity.abs() >= 2, "{}|{}", command.name, sub.name);
            }
        }
    }

    #[test]
    fn every_command_and_subcommand_has_a_number_of_its_own() {
        let with_subs = |command: &&'static Command| {
            std::iter::once(*command).chain(command.subcommands.iter())
        };
        let mut indexes: Vec<usize> =
            all().iter().flat_map(with_subs).map(|command| command.place).collect();
        indexes.sort_unstable();
        assert!(indexes.len() <= crate::engine::dispatch::command_table::COMMANDS_MAX);
        assert_eq!(indexes, (0..indexes.len()).collect::<Vec<_>>());
    }

    #[test]
    fn no_name_stands_twice() {
        for pair in all().windows(2) {
            assert_ne!(pair[0].name, pair[1].name);
        }
    }

    #[test]
    fn a_name_is_found_in_any_case() {
        assert_eq!(find(b"MuLtI").map(|command| command.name), Some("multi"));
        for command in all() {
            let upper = command.name.to_ascii_uppercase();
            assert_eq!(find(upper.as_bytes()).map(|found| found.place), Some(command.place));
        }
        assert!(find(b"multi ").is_none());
        assert!(find(b"").is_none());
        assert!(find(&[b'x'; 100]).is_none());
    }

    #[test]
    fn plain_commands_are_those_that_only_read_or_write_the_keys_that_they_name() {
        let is_plain = |name: &str| find(name.as_bytes()).is_some_and(|c| c.is_plain);
        for name in ["get", "set", "mget", "mset", "del", "hset", "zadd", "xadd", "rpop", "lmove"] {
            assert!(is_plain(name), "{name}");
        }
        for name in [
            "blpop",
            "xread",
            "eval",
            "evalsha_ro",
            "fcall",
            "migrate",
            "watch",
            "sort_ro",
            "publish",
            "spublish",
            "ssubscribe",
            "sort",
            "pfcount",
            "flushall",
            "exec",
            "restore-asking",
            "object",
            "ping",
            "wait",
            "debug",
        ] {
            assert!(!is_plain(name), "{name}");
        }
    }

    #[test]
    fn a_command_with_keys_reads_or_writes() {
        for command in all() {
            for one in std::iter::once(*command).chain(command.subcommands) {
                let flags = one.flags;
                if flags.has(super::super::Flags::WRITE) {
                    let readonly = flags.has(super::super::Flags::READONLY);
                    assert!(!readonly, "{} writes and is read-only", one.name);
                }
                let few: Vec<&[u8]> = vec![b"x"; one.arity.unsigned_abs() as usize];
                // Key extraction must terminate for any arguments.
                keys::positions(one, &few);
            }
        }
    }
}
