//! Gives the gateway the node's command table.

use holdfast_gateway::Describe;

use crate::commands::table;
use crate::engine::dispatch::{self, keys};
use crate::engine::gateway::admission::for_gateway;

pub(super) fn describe() -> Describe {
    let table = table::get();
    let mut commands: Vec<_> = table.with_subcommands().collect();
    commands.sort_by_key(|command| command.place);
    let known: Vec<_> = commands.into_iter().map(for_gateway).collect();
    Box::new(move |args, positions| {
        let command = dispatch::find(table, args).map_err(|error| error.as_str().to_owned())?;
        // The nodes route a malformed request by the keys that can be found, too.
        keys::visit(command, args, |at, _| positions.push(at));
        Ok(known.get(command.place).copied().unwrap_or_else(|| for_gateway(command)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::manual;
    use crate::engine::acl::commands::full_name;
    use crate::engine::dispatch::spec::Command;

    #[test]
    fn the_tables_indexes_have_no_gaps() {
        let mut indexes: Vec<_> = table::get().with_subcommands().map(|one| one.place).collect();
        indexes.sort_unstable();
        assert!(indexes.iter().copied().eq(0..indexes.len()));
    }

    /// A new command that cluster clients send to several nodes needs a decision here too.
    #[test]
    fn commands_with_a_request_policy_are_fanned_out() {
        let has_policy = |command: &&Command| {
            manual::page(command).tips.iter().any(|tip| tip.starts_with("request_policy"))
        };
        let single = table::get().with_subcommands().filter(has_policy);
        let single = single.filter(|command| !for_gateway(command).is_fanned_out());
        assert_eq!(
            single.map(full_name).collect::<Vec<_>>().join(" "),
            "client|setinfo cluster|slot-stats clusterscan hotkeys|start hotkeys|stop hotkeys|get \
             hotkeys|reset latency|doctor latency|graph latency|histogram latency|history \
             latency|latest memory|doctor memory|malloc-stats memory|stats msetnx ping"
        );
    }
}
