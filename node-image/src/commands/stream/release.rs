//! XNACK: gives pending entries back to their group, so that any consumer can claim them at once.

use holdfast_store::stream::{Stream, StreamId};

use super::claim::has_group;
use super::range::id_list;
use crate::commands::parse::{count_from_one, integer, is_keyword};
use crate::commands::{CommandError, Ctx};
use crate::engine::keyspace::access::{CommandResult, DONE, Missing};
use crate::engine::replication::features::Feature;

/// What happens to the delivery count.
#[derive(Clone, Copy)]
enum Count {
    Subtract(u64),
    Set(u64),
}

struct Options {
    count: Count,
    ids: Vec<StreamId>,
    force: bool,
}

impl Options {
    fn parse(mode: &[u8], mut args: &[&[u8]]) -> Result<Self, CommandError> {
        let mut count = match mode.to_ascii_uppercase().as_slice() {
            b"SILENT" => Count::Subtract(1),
            b"FAIL" => Count::Subtract(0),
            b"FATAL" => Count::Set(i64::MAX as u64),
            _ => return Err(CommandError::new("ERR mode must be SILENT, FAIL, or FATAL")),
        };
        let (mut ids, mut force) = (&args[..0], false);
        while let Some((option, rest)) = args.split_first() {
            match rest {
                [number, rest @ ..] if is_keyword(option, "IDS") => {
                    let number = count_from_one(number, "ERR numids must be a positive integer")?;
                    let too_few = CommandError::new("ERR number of IDs doesn't match numids");
                    (ids, args) = rest.split_at_checked(number).ok_or(too_few)?;
                }
                [number, rest @ ..] if is_keyword(option, "RETRYCOUNT") => {
                    let negative = CommandError::new("ERR Invalid RETRYCOUNT value, must be >= 0");
                    count = Count::Set(u64::try_from(integer(number)?).map_err(|_| negative)?);
                    args = rest;
                }
                _ if is_keyword(option, "FORCE") => (force, args) = (true, rest),
                _ => {
                    let option = String::from_utf8_lossy(option);
                    return Err(CommandError::text(format!(
                        "ERR Unrecognized XNACK option '{option}'"
                    )));
                }
            }
        }
        if ids.is_empty() {
            return Err(CommandError::new("ERR syntax error, expected IDS keyword"));
        }
        Ok(Self { count, ids: id_list(ids)?, force })
    }
}

/// `XNACK key group SILENT|FAIL|FATAL IDS n id... [RETRYCOUNT n] [FORCE]`
pub(super) fn xnack(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let (key, name) = (args[1], args[2]);
    has_group(ctx, args)?;
    let options = Options::parse(args[3], &args[4..])?;
    let mut released = 0;
    ctx.keys().change_stream(key, Missing::Skip, |Stream { log, groups }, _| {
        groups.change(name, |group| {
            for id in options.ids {
                let before = match group.pending().get(id) {
                    Some(pending) => pending.deliveries,
                    None if options.force && log.get(id).is_some() => 0,
                    None => continue,
                };
                let deliveries = match options.count {
                    Count::Subtract(count) => before.saturating_sub(count),
                    Count::Set(count) => count,
                };
                group.release(id, deliveries);
                released += 1;
            }
        })
    })?;
    if released > 0 {
        ctx.effect_needs(Feature::Redis8);
        ctx.changed_inside(key);
    }
    ctx.reply.integer(released);
    DONE
}
