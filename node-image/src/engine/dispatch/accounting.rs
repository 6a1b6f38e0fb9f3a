//! Records what a command cost, for the logs of large commands, slot statistics and hot keys.

use std::time::Duration;

use super::Call;
use super::context::Origin;
use super::spec::Flags;
use crate::engine::core::Core;
use crate::engine::stats::command_log::{Large, request_bytes};
use crate::engine::stats::hot_keys::{self, Cost};
use crate::engine::stats::latency;
use crate::engine::stats::slot_stats::Counters;

/// The most that the protocol adds to a request, and to each argument.
const FRAMING_BYTES_MAX: usize = 25;

/// Records the cost of a client's command. Commands called by a script count as part of the script.
/// In a transaction, EXEC's time and reply size cover all queued commands.
pub(super) fn note(
    core: &mut Core,
    call: Call,
    args: &[&[u8]],
    took: Duration,
    reply_bytes: usize,
    waits: bool,
) {
    if call.origin != Origin::Client || core.scripts.running.is_some() {
        return;
    }
    // The exact size takes several times as long as this bound.
    let bytes_max =
        args.iter().fold(FRAMING_BYTES_MAX, |sum, it| sum + it.len() + FRAMING_BYTES_MAX);
    if core.command_log.wants(Large::Request, bytes_max)
        && let bytes = request_bytes(args)
        && core.command_log.wants(Large::Request, bytes)
    {
        add(core, call, args, Large::Request, bytes);
    }
    if !call.in_exec && core.command_log.wants(Large::Reply, reply_bytes) {
        add(core, call, args, Large::Reply, reply_bytes);
    }
    if !core.hot_keys.wants_costs() {
        return;
    }
    if core.hot_keys.is_on() && !waits {
        let bytes = (request_bytes(args) + reply_bytes) as u64;
        hot_keys::note(core, call, args, Cost { cpu_ns: took.as_nanos() as u64, bytes });
    }
    if core.slot_stats.is_on()
        && let Some(slot) = core.current_slot
    {
        let of_unit = |number: u64| if call.in_exec { 0 } else { number };
        let more = Counters {
            cpu_us: of_unit(took.as_micros() as u64),
            bytes_in: request_bytes(args) as u64,
            bytes_out: of_unit(reply_bytes as u64),
        };
        core.slot_stats.add(slot, more);
    }
}

fn add(core: &mut Core, call: Call, args: &[&[u8]], kind: Large, bytes: usize) {
    if call.command.flags.has(Flags::SKIP_SLOWLOG) {
        return;
    }
    let args = latency::redacted(call.command, args);
    let client = core.clients.get(call.id).map(|client| (&*client.address, &*client.name));
    let at_s = core.now_ms / 1000;
    core.command_log.add(kind, at_s, bytes, &args, client.unwrap_or_default());
}
