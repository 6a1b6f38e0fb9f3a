//! HOTKEYS, with the arguments, errors and replies of Redis 8.8.

use std::time::Duration;

use holdfast_store::number::parse_i64;
use holdfast_wire::slot::{SLOTS, Slot, SlotSet};
use holdfast_wire::top::KEYS_MAX;

use super::parse::is_keyword;
use super::{Command, CommandError, Ctx, Flags, Group};
use crate::engine::core::Core;
use crate::engine::keyspace::access::{CommandResult, DONE};
use crate::engine::stats::hot_keys;
use crate::engine::stats::hot_keys::session::{Options, Session};

const BASE: Command = Command {
    container: "hotkeys",
    arity: 2,
    flags: Flags::ADMIN.and(Flags::NOSCRIPT),
    since: "8.6.0",
    group: Group::Server,
    ..Command::BLANK
};

pub(super) const COMMANDS: &[Command] = &[Command {
    name: "hotkeys",
    arity: -2,
    since: "8.6.0",
    summary: "A container for finding the keys that cost the most CPU time or traffic.",
    group: Group::Server,
    complexity: "Depends on subcommand.",
    subcommands: SUBCOMMANDS,
    ..Command::BLANK
}];

const SUBCOMMANDS: &[Command] = &[
    Command { name: "start", arity: -2, summary: "Begins to track keys.", handler: start, ..BASE },
    Command { name: "stop", summary: "Ends tracking and keeps the result.", handler: stop, ..BASE },
    Command {
        name: "get",
        summary: "Returns the hottest keys so far.",
        complexity: "O(N) where N is the number of keys returned",
        handler: get,
        ..BASE
    },
    Command { name: "reset", summary: "Discards the result.", handler: reset, ..BASE },
    Command {
        name: "help",
        flags: Flags::LOADING.and(Flags::STALE),
        since: "8.6.1",
        summary: "Lists the subcommands.",
        handler: help,
        ..BASE
    },
];

/// `HOTKEYS START METRICS count [CPU] [NET] [COUNT k] [DURATION s] [SAMPLE n] [SLOTS count slot…]`
fn start(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    if ctx.core.hot_keys.has_active_session() {
        return Err(error("hotkey tracking session already in progress"));
    }
    let mut rest = &args[2..];
    let mut options = take_metrics(&mut rest)?;
    while let Some(option) = rest.split_off_first() {
        let value = rest.split_off_first().ok_or(CommandError::SYNTAX)?;
        if is_keyword(option, "COUNT") {
            options.keys_max = up_to(KEYS_MAX, value, "COUNT must be between 1 and 64")?;
        } else if is_keyword(option, "DURATION") {
            let seconds = up_to(1_000_000, value, "DURATION must be between 1 and 1000000")?;
            options.duration = Some(Duration::from_secs(seconds as u64));
        } else if is_keyword(option, "SAMPLE") {
            let ratio = up_to(i32::MAX as usize, value, "SAMPLE ratio must be positive")?;
            options.ratio = ratio as u64;
        } else if !is_keyword(option, "SLOTS") {
            return Err(CommandError::SYNTAX);
        } else if options.slots.is_some() {
            return Err(error("SLOTS parameter already specified"));
        } else {
            options.slots = Some(take_slots(ctx.core, value, &mut rest)?);
        }
    }
    ctx.core.hot_keys.session = Some(Box::new(Session::start(options, ctx.now_ms)));
    hot_keys::refresh(ctx.core);
    ctx.reply.ok();
    DONE
}

fn error(text: &str) -> CommandError {
    CommandError::text(format!("ERR {text}"))
}

fn up_to(max: usize, arg: &[u8], otherwise: &str) -> Result<usize, CommandError> {
    let number = parse_i64(arg).and_then(|number| usize::try_from(number).ok());
    number.filter(|number| (1..=max).contains(number)).ok_or_else(|| error(otherwise))
}

/// An unknown metric beside a known one is ignored.
fn take_metrics(rest: &mut &[&[u8]]) -> Result<Options, CommandError> {
    let count = match rest.split_off(..2) {
        Some([keyword, count]) if is_keyword(keyword, "METRICS") => count,
        _ => return Err(error("METRICS parameter is required")),
    };
    let count = up_to(2, count, "METRICS count must be > 0 and <= 2")?;
    let Some(names) = rest.split_off(..count) else {
        return Err(error("METRICS count does not match number of metric types provided"));
    };
    let has = |metric| match names.iter().filter(|name| is_keyword(name, metric)).count() {
        2 => Err(error(&format!("METRICS {metric} defined more than once!"))),
        times => Ok(times == 1),
    };
    let (tracks_cpu, tracks_bytes) = (has("CPU")?, has("NET")?);
    if !tracks_cpu && !tracks_bytes {
        return Err(error("METRICS no valid metrics passed. Supported: CPU|NET"));
    }
    Ok(Options { tracks_cpu, tracks_bytes, keys_max: 10, ratio: 1, ..Options::default() })
}

fn take_slots(core: &Core, count: &[u8], rest: &mut &[&[u8]]) -> Result<SlotSet, CommandError> {
    if !core.is_sharded() {
        return Err(error("SLOTS parameter cannot be used in non-cluster mode"));
    }
    let count = up_to(SLOTS.into(), count, "SLOTS count must be between 1 and 16384")?;
    let (own, mut slots) = (shard_slots(core), SlotSet::new());
    for arg in rest.split_off(..count).ok_or_else(|| error("not enough slot numbers provided"))? {
        let slot = parse_i64(arg).and_then(|number| Slot::new(number as u64));
        let slot = slot.ok_or_else(|| error("Invalid or out of range slot"))?;
        if !own.contains(slot) {
            return Err(error(&format!("slot {} not handled by this node", slot.0)));
        } else if !slots.insert(slot) {
            return Err(error("duplicate slot number"));
        }
    }
    Ok(slots)
}

fn shard_slots(core: &Core) -> SlotSet {
    let primary = core.routing.my_primary.unwrap_or(core.routing.my_id);
    if core.is_sharded() { core.routing.slots_of(primary) } else { SlotSet::full() }
}

fn stop(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> CommandResult {
    match ctx.core.hot_keys.session.as_mut().filter(|session| session.is_active()) {
        Some(session) => {
            session.stop();
            ctx.reply.ok();
        }
        None => ctx.reply.null(),
    }
    hot_keys::refresh(ctx.core);
    DONE
}

fn reset(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> CommandResult {
    if ctx.core.hot_keys.has_active_session() {
        return Err(error("hotkey tracking session in progress, stop tracking first"));
    }
    ctx.core.hot_keys.session = None;
    ctx.reply.ok();
    DONE
}

fn get(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> CommandResult {
    let reply = &mut *ctx.reply;
    let Some(session) = &ctx.core.hot_keys.session else {
        reply.null();
        return DONE;
    };
    let by_cpu = session.by_cpu_ns.iter().map(|sketch| ("by-cpu-time-us", sketch.keys(), 1000));
    let by_bytes = session.by_bytes.iter().map(|sketch| ("by-net-bytes", sketch.keys(), 1));
    let (totals, lists) = (totals(session), by_cpu.chain(by_bytes).collect::<Vec<_>>());
    let ranges = session.options.slots.clone().unwrap_or_else(|| shard_slots(ctx.core)).ranges();
    reply.array(1);
    reply.map(3 + totals.len() + lists.len());
    reply.bulk_str("tracking-active");
    reply.integer(session.is_active().into());
    reply.bulk_str("sample-ratio");
    reply.integer(session.options.ratio as i64);
    reply.bulk_str("selected-slots");
    reply.array(ranges.len());
    for (first, last) in ranges {
        let ends: &[u16] = if first == last { &[first] } else { &[first, last] };
        reply.array(ends.len());
        ends.iter().for_each(|slot| reply.integer(i64::from(*slot)));
    }
    for (name, total) in totals {
        reply.bulk_str(name);
        reply.integer(total as i64);
    }
    for (name, keys, unit) in lists {
        reply.bulk_str(name);
        reply.array(2 * keys.len());
        for key in keys {
            reply.bulk(&key.name);
            reply.integer(key.amount.div_ceil(unit) as i64);
        }
    }
    DONE
}

fn totals(session: &Session) -> Vec<(&'static str, u64)> {
    let (options, [all, selected, sampled]) = (&session.options, session.totals);
    let [duration_ms, user_ms, system_ms] = session.times_ms();
    let selects = options.slots.is_some();
    let samples = selects && options.ratio > 1;
    let totals = [
        samples.then_some(("sampled-commands-selected-slots-us", sampled.cpu_ns.div_ceil(1000))),
        selects.then_some(("all-commands-selected-slots-us", selected.cpu_ns.div_ceil(1000))),
        Some(("all-commands-all-slots-us", all.cpu_ns.div_ceil(1000))),
        samples.then_some(("net-bytes-sampled-commands-selected-slots", sampled.bytes)),
        selects.then_some(("net-bytes-all-commands-selected-slots", selected.bytes)),
        Some(("net-bytes-all-commands-all-slots", all.bytes)),
        Some(("collection-start-time-unix-ms", session.started_ms as u64)),
        Some(("collection-duration-ms", duration_ms)),
        options.tracks_cpu.then_some(("total-cpu-time-user-ms", user_ms)),
        options.tracks_cpu.then_some(("total-cpu-time-sys-ms", system_ms)),
        options.tracks_bytes.then_some(("total-net-bytes", session.key_bytes)),
    ];
    totals.into_iter().flatten().collect()
}

fn help(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> CommandResult {
    const LINES: &[&str] = &[
        "HOTKEYS <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
        "START METRICS <count> [CPU] [NET] [COUNT <k>] [DURATION <seconds>] [SAMPLE <ratio>]",
        "      [SLOTS <count> <slot> ...]",
        "    Find the <k> keys (default 10) with the most CPU time or network bytes.",
        "    SAMPLE counts one of <ratio> commands. Without DURATION, it runs until STOP.",
        "STOP",
        "    End tracking and keep the result.",
        "GET",
        "    Return the result so far.",
        "RESET",
        "    Discard the result, once tracking has ended.",
        "HELP",
        "    Print this help.",
    ];
    super::client::write_help(ctx, LINES)
}
