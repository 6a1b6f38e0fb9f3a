//! The commands that seem to concern all data, but that a node applies to its own shard only.

const COMMANDS: &str = "dbsize flushall flushdb keys randomkey scan swapdb ts.mget ts.mrange \
    ts.mrevrange ts.queryindex";

const FUNCTION_SUBCOMMANDS: &str = "delete flush load restore";

/// Whether this request would reach only one of several shards, without a reply that says so.
pub fn reaches_one_shard<A: AsRef<[u8]>>(args: &[A]) -> bool {
    let is_among = |index: usize, names: &str| {
        let arg = args.get(index).map_or_default(AsRef::as_ref);
        names.split(' ').any(|name| arg.eq_ignore_ascii_case(name.as_bytes()))
    };
    is_among(0, COMMANDS) || is_among(0, "function") && is_among(1, FUNCTION_SUBCOMMANDS)
}
