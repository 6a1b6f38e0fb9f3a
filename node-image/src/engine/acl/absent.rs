//! The commands of Redis 8.8 and Valkey 9.1 that the node does not have.
//!
//! ACL rules may name them, so that those servers' ACL files load. Such a rule changes nothing.

/// The commands, separated by spaces, with the reason or the alternative.
pub const COMMANDS: &[(&str, &str)] = &[
    (
        "module|load module|loadex module|unload",
        "The [data types](../data-types.md) of Redis 8 are built in.",
    ),
    (
        "cluster|migration cluster|syncslots trimslots",
        "Use `CLUSTER MIGRATESLOTS` between Holdfast nodes.",
    ),
    ("client|import-source", "There is no import mode; use `REPLICAOF`."),
];

/// Redis 6.2 names these in the rules that it saves.
const FORMER: &str = "post host: stralgo";

/// The prefixes of the commands of the modules that come with Redis 8.
const MODULES: &str = "ft _ft json ts bf cf cms topk tdigest";

/// Whether a name that the table lacks is such a command, in lower case.
pub(super) fn is_absent(name: &str) -> bool {
    let is_in = |list: &str, name| list.split(' ').any(|known| known == name);
    match name.split_once('.') {
        Some((module, rest)) => {
            is_in(MODULES, module)
                && rest.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_')
        }
        None => is_in(FORMER, name) || COMMANDS.iter().any(|(names, _)| is_in(names, name)),
    }
}
