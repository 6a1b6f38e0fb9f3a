//! CONFIG SET under the operator: refuses what the spec decides, and records the rest.
//!
//! A value ends when the configuration file sets its directive.

use holdfast_directives::why_owned;
use holdfast_search::Catalog;
use holdfast_search::Section;

use super::{is_on, record, withdraw};
use crate::config::{Config, Directive, Name, TABLE, When, table};
use crate::engine::core::Core;
use crate::engine::reconfigure::set_as_one;

/// Why a client may not give a directive this value.
pub(crate) fn refusal(core: &Core, directive: &Directive, value: &str) -> Option<String> {
    let file = Some(core.followed.file()).filter(|file| file.follows_operator())?;
    if let Some(why) = why_owned(directive.id) {
        return Some(format!("the operator owns this directive: {why}"));
    }
    // Session stores add the classes that they need, and do not start if that fails.
    let adds_events = || {
        let mut both = file.clone();
        directive.id == Name::NotifyKeyspaceEvents
            && both.replace(directive, &(file.shown(directive) + value)).is_ok()
            && both.shown(directive) == value
    };
    (file.named.contains(&directive.id) && !adds_events())
        .then(|| format!("the operator sets it; set spec.config.{} instead", directive.name))
}

/// Why a client may not make this change now. The backlog counts against `maxmemory` at once, on
/// every shard, and only the operator checks that the keys of each fit beside it.
pub(crate) fn memory_refusal(core: &Core, new: &Config) -> Option<&'static str> {
    let (bytes, limit) = (new.size(Name::ReplBacklogSize), new.size(Name::Maxmemory));
    let growth = bytes.saturating_sub(core.config.size(Name::ReplBacklogSize));
    let is_large = bytes > limit / 2 || bytes > limit / 8 && core.counted_bytes() + growth > limit;
    (is_on(core) && limit > 0 && growth > 0 && is_large).then_some(
        "it would take the memory of keys on all shards; set spec.config.repl-backlog-size instead",
    )
}

/// Called after a client has set these directives. On a replica, they last until it restarts.
pub(crate) fn on_set(core: &mut Core, names: &[Name]) {
    if !is_on(core) || core.replication.is_replica() {
        return;
    }
    for row in TABLE.iter().filter(|row| names.contains(&row.id)) {
        let value = core.config.shown(row);
        if may_last(core, row, &value) {
            record(core, Section::Settings, row.name.as_bytes(), value.as_bytes());
        }
    }
}

/// Ends the values that the configuration file has replaced, and applies the others.
pub(crate) fn follow_spec(core: &mut Core) {
    withdraw(core, Section::Settings, 0, |core, name, value| {
        parse((name, value)).is_some_and(|(row, value)| !may_last(core, row, value))
    });
    apply(core, &core.runtime.entries.clone());
}

pub(super) fn apply(core: &mut Core, entries: &Catalog) {
    for (row, value) in entries.values(Section::Settings).filter_map(parse) {
        if may_last(core, row, value)
            && core.config.shown(row) != value
            && let Err(why) = set_as_one(core, &[(row.id, value.to_owned())])
        {
            tracing::warn!("Failed to apply the cluster's value of {}: {why}.", row.name);
        }
    }
}

/// `None` for a directive of a later release.
fn parse<'a>((name, value): (&[u8], &'a [u8])) -> Option<(&'static Directive, &'a str)> {
    Some((table::find(str::from_utf8(name).ok()?)?, str::from_utf8(value).ok()?))
}

fn may_last(core: &Core, row: &Directive, value: &str) -> bool {
    row.when == When::Live && refusal(core, row, value).is_none()
}
