//! The MEMORY command: usage reports, diagnosis and purging.
//!
//! The figures come from the node's own accounting and from the kernel. Allocator statistics that
//! Redis shows are omitted rather than invented.

use holdfast_store::number::parse_i64;

use super::client::write_help;
use super::server::SERVER;
use super::{Command, CommandError, Ctx, Flags, KeySpec, KeyUse, Outcome};
use crate::config::allocator;
use crate::engine::core::Core;
use crate::engine::keyspace::memory::{Usage, kernel_bytes};

const SUB: Command = Command { container: "memory", since: "4.0.0", arity: 2, ..SERVER };

/// The commands of this file.
pub(crate) const COMMANDS: &[Command] = &[Command {
    name: "memory",
    arity: -2,
    since: "4.0.0",
    summary: "A container for memory diagnostics commands.",
    complexity: "Depends on subcommand.",
    subcommands: &[
        Command {
            name: "doctor",
            summary: "Returns a human-readable report of memory problems.",
            handler: doctor,
            ..SUB
        },
        Command {
            name: "malloc-stats",
            summary: "Returns the memory statistics of the kernel and the node.",
            handler: malloc_stats,
            ..SUB
        },
        Command {
            name: "purge",
            summary: "Releases memory that is held for reuse.",
            complexity: "O(N) where N is the amount of data awaiting lazy freeing",
            handler: purge,
            ..SUB
        },
        Command {
            name: "stats",
            summary: "Returns a breakdown of memory use.",
            handler: stats,
            ..SUB
        },
        Command {
            name: "usage",
            arity: -3,
            flags: Flags::READONLY,
            keys: &[KeySpec::one(2, KeyUse::ReadMeta)],
            summary: "Estimates how many bytes a key takes with its value.",
            complexity: "O(1)",
            handler: usage,
            ..SUB
        },
        Command {
            name: "help",
            flags: Flags::LOADING.and(Flags::STALE),
            summary: "Lists the subcommands.",
            handler: help,
            ..SUB
        },
    ],
    ..SERVER
}];

/// Below this much data every ratio is noise.
const TELLING_BYTES_MIN: u64 = 5 * 1024 * 1024;

/// The ratio of resident or peak bytes to used bytes above which MEMORY DOCTOR reports it.
const ODD_RATIO: f64 = 1.5;

/// The size of client buffers above which MEMORY DOCTOR reports them.
const ODD_CLIENT_BYTES: usize = 32 * 1024 * 1024;

struct Figures {
    usage: Usage,
    peak: u64,
    resident: u64,
    keys: u64,
    largest_client: usize,
}

impl Figures {
    fn read(core: &Core) -> Self {
        let usage = Usage::of(core);
        let databases = core.store.config().databases;
        Figures {
            usage,
            peak: core.shared.stats.used_bytes_peak.get().max(usage.total() as i64) as u64,
            resident: kernel_bytes("/proc/self/status", "VmRSS:"),
            keys: (0..databases).map(|db| core.store.len(db) as u64).sum(),
            largest_client: core.clients.iter().map(|c| c.memory_bytes()).max().unwrap_or(0),
        }
    }

    fn total(&self) -> u64 {
        self.usage.total() as u64
    }

    fn ratio(part: u64, whole: u64) -> f64 {
        part as f64 / whole.max(1) as f64
    }
}

/// `MEMORY STATS`
fn stats(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    let figures = Figures::read(ctx.core);
    let (used, total) = (&figures.usage, figures.total());
    let store = &ctx.core.store;
    let dbs: Vec<usize> = (0..store.config().databases).filter(|db| store.len(*db) > 0).collect();
    let dbs: Vec<(usize, usize)> = dbs.into_iter().map(|db| (db, store.table_bytes(db))).collect();
    let numbers = [
        ("peak.allocated", figures.peak),
        ("total.allocated", total),
        ("startup.allocated", used.startup as u64),
        ("replication.backlog", (used.backlog + used.log_surplus) as u64),
        ("clients.slaves", used.replicas as u64),
        ("clients.normal", used.clients as u64),
        ("aof.buffer", used.file as u64),
        ("lua.caches", used.scripts as u64),
        ("functions.caches", used.functions as u64),
        ("overhead.total", used.overhead() as u64),
        ("keys.count", figures.keys),
        ("keys.bytes-per-key", used.data as u64 / figures.keys.max(1)),
        ("dataset.bytes", used.data as u64),
    ];
    let ratios = [
        ("dataset.percentage", Figures::ratio(used.data as u64, total) * 100.0),
        ("peak.percentage", Figures::ratio(total, figures.peak) * 100.0),
        ("fragmentation", Figures::ratio(figures.resident, total)),
    ];
    ctx.reply.map(numbers.len() + dbs.len() + ratios.len() + 1);
    for (name, number) in numbers {
        ctx.reply.bulk_str(name);
        ctx.reply.integer(number as i64);
    }
    for (db, bytes) in dbs {
        ctx.reply.bulk_str(&format!("db.{db}"));
        ctx.reply.map(1);
        ctx.reply.bulk_str("overhead.hashtable.main");
        ctx.reply.integer(bytes as i64);
    }
    for (name, ratio) in ratios {
        ctx.reply.bulk_str(name);
        ctx.reply.double(ratio);
    }
    ctx.reply.bulk_str("fragmentation.bytes");
    ctx.reply.integer(figures.resident as i64 - total as i64);
    Ok(Outcome::Done)
}

/// `MEMORY DOCTOR`
fn doctor(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    let text = advice(&Figures::read(ctx.core));
    ctx.reply.verbatim(*b"txt", text.as_bytes());
    Ok(Outcome::Done)
}

fn advice(figures: &Figures) -> String {
    let total = figures.total();
    if total < TELLING_BYTES_MIN {
        return "The dataset is too small for a memory diagnosis.".to_owned();
    }
    let mut text = Vec::new();
    if Figures::ratio(figures.peak, total) > ODD_RATIO {
        text.push(format!(
            "Peak memory use was {} bytes, well above the current use. The process may still hold \
             some of that memory.",
            figures.peak
        ));
    }
    if Figures::ratio(figures.resident, total) > ODD_RATIO {
        text.push(format!(
            "The process holds {} bytes, much more than the {total} in use. Memory is fragmented \
             (set `activedefrag yes`), or was used by an operation that has finished.",
            figures.resident
        ));
    }
    if figures.largest_client > ODD_CLIENT_BYTES {
        text.push(format!(
            "A client's buffers hold {} bytes; run CLIENT LIST to find it.",
            figures.largest_client
        ));
    }
    if text.is_empty() { "No memory issues were found.".to_owned() } else { text.join("\n") }
}

/// `MEMORY PURGE`: frees deleted values at once instead of incrementally, and releases the unused
/// capacity of client and log buffers. Free pages are returned to the kernel.
fn purge(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    const CHUNKS: usize = 10_000;
    while ctx.core.store.reclaim(CHUNKS) {}
    ctx.core.give_back_buffers();
    ctx.core.scripts.collect_garbage();
    ctx.core.functions.collect_garbage();
    allocator::give_back();
    ctx.reply.ok();
    Ok(Outcome::Done)
}

/// `MEMORY MALLOC-STATS`: the figures that are available without querying the allocator.
fn malloc_stats(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    let counted = Usage::of(ctx.core).total();
    let mut text = format!(
        "The allocator is mimalloc; its internal statistics are not collected.\ncounted by the \
         node: {counted} bytes\n"
    );
    for arg in ["Rss:", "Pss:", "Private_Dirty:", "Anonymous:", "AnonHugePages:", "Swap:"] {
        let bytes = kernel_bytes("/proc/self/smaps_rollup", arg);
        text.push_str(&format!("kernel, {} {bytes} bytes\n", arg.to_lowercase()));
    }
    ctx.reply.verbatim(*b"txt", text.as_bytes());
    Ok(Outcome::Done)
}

fn usage(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    match args.get(3..).unwrap_or_default() {
        [] => {}
        [arg, count] if arg.eq_ignore_ascii_case(b"samples") => {
            // Sizes are tracked as values change, so SAMPLES has no effect.
            let count = parse_i64(count).ok_or(CommandError::NOT_AN_INTEGER)?;
            if count < 0 {
                return Err(CommandError::SYNTAX);
            }
        }
        _ => return Err(CommandError::SYNTAX),
    }
    let key = args.get(2).copied().unwrap_or_default();
    let (db, now_ms) = (ctx.db, ctx.now_ms);
    // Look the key up first, so that it is deleted if it has expired.
    let is_here = ctx.core.store.contains(db, key, now_ms);
    let bytes = if is_here { ctx.core.store.entry_bytes(db, key) } else { None };
    match bytes {
        Some(bytes) => ctx.reply.integer(bytes as i64),
        None => ctx.reply.null(),
    }
    Ok(Outcome::Done)
}

fn help(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    const LINES: &[&str] = &[
        "MEMORY <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
        "DOCTOR",
        "    Return a human-readable report of memory problems.",
        "MALLOC-STATS",
        "    Return the memory statistics of the kernel and the node.",
        "PURGE",
        "    Finish lazy freeing now, and release empty buffers.",
        "STATS",
        "    Return a breakdown of memory use.",
        "USAGE <key> [SAMPLES <count>]",
        "    Return memory in bytes used by <key> and its value.",
        "HELP",
        "    Print this help.",
    ];
    write_help(ctx, LINES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_doctor_speaks_of_what_is_odd_and_only_then() {
        let usage = |data| Usage { data, ..Usage::default() };
        let healthy = Figures {
            usage: usage(100 << 20),
            peak: 110 << 20,
            resident: 120 << 20,
            keys: 1,
            largest_client: 0,
        };
        assert_eq!(advice(&healthy), "No memory issues were found.");
        let shrunk = Figures { peak: 900 << 20, resident: 800 << 20, ..healthy };
        assert_eq!(advice(&shrunk).lines().count(), 2);
        let tiny = Figures { usage: usage(1), resident: 9 << 30, ..shrunk };
        assert!(advice(&tiny).contains("too small"));
    }
}
