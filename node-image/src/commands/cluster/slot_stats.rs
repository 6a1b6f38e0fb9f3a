//! CLUSTER SLOT-STATS, as in Valkey: usage statistics of this node's slots.

use holdfast_store::number::parse_i64;
use holdfast_wire::slot::{SLOTS, Slot};

use crate::commands::parse::is_keyword;
use crate::commands::{CommandError, Ctx, Outcome};

/// What slots can be ordered by, with its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Metric {
    Keys,
    Cpu,
    BytesIn,
    BytesOut,
}

impl Metric {
    const ALL: [(&'static str, Metric); 4] = [
        ("key-count", Metric::Keys),
        ("cpu-usec", Metric::Cpu),
        ("network-bytes-in", Metric::BytesIn),
        ("network-bytes-out", Metric::BytesOut),
    ];

    fn of(self, ctx: &Ctx<'_>, slot: Slot) -> u64 {
        let counters = ctx.core.slot_stats.of(slot);
        match self {
            Metric::Keys => ctx.core.store.slot_len(slot) as u64,
            Metric::Cpu => counters.cpu_us,
            Metric::BytesIn => counters.bytes_in,
            Metric::BytesOut => counters.bytes_out,
        }
    }

    fn is_shown(self, ctx: &Ctx<'_>) -> bool {
        self == Metric::Keys || ctx.core.slot_stats.is_on()
    }
}

/// The slots of this node's shard, in order. Resets the statistics of all other slots.
fn own_slots(ctx: &mut Ctx<'_>) -> Vec<Slot> {
    let map = &ctx.core.routing;
    let own = map.slots_of(map.my_primary.unwrap_or(map.my_id));
    for slot in Slot::all().filter(|slot| !own.contains(*slot)) {
        ctx.core.slot_stats.forget(slot);
    }
    own.iter().collect()
}

fn write(ctx: &mut Ctx<'_>, slots: &[Slot]) {
    let shown: Vec<_> = Metric::ALL.into_iter().filter(|(_, m)| m.is_shown(ctx)).collect();
    ctx.reply.array(slots.len());
    for slot in slots {
        ctx.reply.array(2);
        ctx.reply.integer(i64::from(slot.0));
        ctx.reply.map(shown.len());
        for (name, metric) in &shown {
            let value = metric.of(ctx, *slot);
            ctx.reply.bulk_str(name);
            ctx.reply.integer(value as i64);
        }
    }
}

fn slot(arg: &[u8]) -> Result<Slot, CommandError> {
    let number = parse_i64(arg).and_then(|number| u64::try_from(number).ok());
    number.and_then(Slot::new).ok_or(CommandError::new("ERR Invalid or out of range slot"))
}

/// `CLUSTER SLOT-STATS SLOTSRANGE first last` and
/// `CLUSTER SLOT-STATS ORDERBY metric [LIMIT n] [ASC|DESC]`
pub(super) fn slot_stats(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    if !ctx.core.is_sharded() {
        return Err(CommandError::new("ERR This instance has cluster support disabled"));
    }
    match args {
        [_, _, option, first, last] if is_keyword(option, "SLOTSRANGE") => {
            let (first, last) = (slot(first)?, slot(last)?);
            if first > last {
                return Err(CommandError::text(format!(
                    "ERR Start slot number {} is greater than end slot number {}",
                    first.0, last.0
                )));
            }
            let mut slots = own_slots(ctx);
            slots.retain(|slot| (first..=last).contains(slot));
            write(ctx, &slots);
            Ok(Outcome::Done)
        }
        [_, _, option, metric, options @ ..] if is_keyword(option, "ORDERBY") => {
            ordered(ctx, metric, options)
        }
        _ => Err(CommandError::new(
            "ERR unknown subcommand or wrong number of arguments for 'SLOT-STATS'. \
             Try CLUSTER HELP.",
        )),
    }
}

fn ordered(ctx: &mut Ctx<'_>, name: &[u8], args: &[&[u8]]) -> Result<Outcome, CommandError> {
    const TWICE: CommandError =
        CommandError::new("ERR Multiple filters of the same type are disallowed.");
    let found = Metric::ALL.into_iter().find(|(keyword, _)| is_keyword(name, keyword));
    let (_, metric) = found
        .filter(|(_, metric)| metric.is_shown(ctx))
        .ok_or(CommandError::new("ERR Unrecognized sort metric for ORDERBY."))?;
    let (mut limit, mut ascending) = (None, None);
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        if is_keyword(arg, "LIMIT") {
            let number = parse_i64(args.next().ok_or(CommandError::SYNTAX)?);
            let number = number.filter(|number| (1..=i64::from(SLOTS)).contains(number));
            let number = number.ok_or(CommandError::new(
                "ERR Limit has to lie in between 1 and 16384 (maximum number of slots).",
            ))?;
            if limit.replace(number as usize).is_some() {
                return Err(TWICE);
            }
        } else if is_keyword(arg, "ASC") || is_keyword(arg, "DESC") {
            if ascending.replace(is_keyword(arg, "ASC")).is_some() {
                return Err(TWICE);
            }
        } else {
            return Err(CommandError::SYNTAX);
        }
    }
    let mut slots: Vec<(u64, Slot)> =
        own_slots(ctx).into_iter().map(|slot| (metric.of(ctx, slot), slot)).collect();
    // On a tie the lower slot comes first, in either order.
    if ascending == Some(true) {
        slots.sort_unstable();
    } else {
        slots.sort_unstable_by_key(|(value, slot)| (std::cmp::Reverse(*value), *slot));
    }
    slots.truncate(limit.unwrap_or(usize::MAX));
    let slots: Vec<Slot> = slots.into_iter().map(|(_, slot)| slot).collect();
    write(ctx, &slots);
    Ok(Outcome::Done)
}
