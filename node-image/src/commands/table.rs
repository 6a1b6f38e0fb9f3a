//! The one table of commands.
//!
//! The slices of the files beside this one, joined and sorted by name once. Not known here: what
//! any of them does.

use std::sync::LazyLock;

use super::{Command, CommandError, Ctx, Flags, Group, KeySpec, KeyUse, Outcome};
use crate::engine::dispatch::spec::{Begin, Find};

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

/// Built once and kept for the life of the process, which is why leaking it is right: everybody
/// may hold a command for ever.
static SORTED: LazyLock<Vec<&'static Command>> = LazyLock::new(|| {
    let mut all: Vec<Command> = FAMILIES.iter().flat_map(|family| family.iter().copied()).collect();
    all.sort_by_key(|command| command.name);
    let mut next = 0;
    let mut number = |command: Command| {
        let place = next;
        next += 1;
        let (is_plain, counts_lookups) = (would_be_plain(&command), would_count(&command));
        Command { is_plain, counts_lookups, place, ..command }
    };
    let numbered: Vec<Command> = all
        .into_iter()
        .map(|command| {
            let subcommands: Vec<Command> =
                command.subcommands.iter().map(|sub| number(*sub)).collect();
            number(Command { subcommands: subcommands.leak(), ..command })
        })
        .collect();
    numbered.leak().iter().collect()
});

/// Whether it is plain: see [`Command::is_plain`]. What may wait, tells replicas more than a
/// change of its keys, or concerns the connection or the node, is not.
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
    // Its words only tell what is done with the one key.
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

/// Every command, sorted by name.
pub fn all() -> &'static [&'static Command] {
    &SORTED
}

/// Places of [`BY_NAME`]: a power of two, several times as many as there are commands.
const NAME_PLACES: usize = 2048;

/// Every command at the place that its name comes to, or at the next free one.
static BY_NAME: LazyLock<Box<[Option<&'static Command>; NAME_PLACES]>> = LazyLock::new(|| {
    let mut places = Box::new([None; NAME_PLACES]);
    for command in SORTED.iter().copied() {
        let (before, behind) = places.split_at_mut(place_of(command.name.as_bytes()));
        let mut free = behind.iter_mut().chain(before).filter(|place| place.is_none());
        if let Some(free) = free.next() {
            *free = Some(command);
        }
    }
    places
});

/// Where a name is looked for first, in any case.
fn place_of(name: &[u8]) -> usize {
    const LOWER: u8 = 0x20;
    let start = name.len() as u32;
    let all = name
        .iter()
        .fold(start, |sum, byte| sum.wrapping_mul(0x9E37_79B1) ^ u32::from(byte | LOWER));
    (all.wrapping_mul(0x9E37_79B1) >> 16) as usize % NAME_PLACES
}

/// The command of that name, in any case.
pub fn find(name: &[u8]) -> Option<&'static Command> {
    const NAME_BYTES_MAX: usize = 32;
    if name.len() > NAME_BYTES_MAX {
        return None;
    }
    let (before, behind) = BY_NAME.split_at_checked(place_of(name))?;
    let held = behind.iter().chain(before).map_while(|place| *place);
    held.into_iter().find(|command| command.name.as_bytes().eq_ignore_ascii_case(name))
}

/// The container's name (empty for a command that is no subcommand) and the command's own.
pub fn full_name(command: &Command) -> (&'static str, &'static str) {
    (command.container, command.name)
}

/// The subcommand of that name, in any case.
pub fn find_subcommand(container: &'static Command, name: &[u8]) -> Option<&'static Command> {
    container.subcommands.iter().find(|sub| sub.name.as_bytes().eq_ignore_ascii_case(name))
}

/// The handler of a container whose subcommand is not known.
pub fn unknown_subcommand(_: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let name = |at: usize| String::from_utf8_lossy(args.get(at).unwrap_or(&&b""[..]));
    Err(CommandError::text(format!(
        "ERR unknown subcommand '{:.128}'. Try {} HELP.",
        name(1),
        name(0).to_uppercase()
    )))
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
    fn every_subcommand_names_its_container_and_has_room_for_both_words() {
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
        let mut places: Vec<usize> =
            all().iter().flat_map(with_subs).map(|command| command.place).collect();
        places.sort_unstable();
        assert_eq!(places, (0..places.len()).collect::<Vec<_>>());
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
                // Whatever the words are, looking for keys ends.
                keys::positions(one, &few);
            }
        }
    }
}
