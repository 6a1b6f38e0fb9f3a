//! BITFIELD: reads and writes several integers within a string in one command.

use holdfast_store::StringValue;
use holdfast_store::bits::{FieldType, Overflow};
use holdfast_store::number::parse_i64;

use super::{BAD_OFFSET, offset};
use crate::commands::parse::{integer, is_keyword};
use crate::commands::{CommandError, Ctx, KeyUse};
use crate::engine::keyspace::access::{CommandResult, DONE};
use crate::engine::keyspace::notify::Class;

/// One subcommand.
struct FieldOp {
    kind: FieldType,
    at: u64,
    what: What,
}

enum What {
    Get,
    Set(i64, Overflow),
    Add(i64, Overflow),
}

impl FieldOp {
    fn writes(&self) -> bool {
        !matches!(self.what, What::Get)
    }

    /// The bytes that the string must have.
    fn len_wanted(&self) -> usize {
        ((self.at + self.kind.bits() - 1) / 8 + 1) as usize
    }
}

/// How BITFIELD uses its key: without SET or INCRBY it only reads.
pub(super) fn bitfield_keys(args: &[&[u8]], visit: &mut dyn FnMut(usize, KeyUse)) -> bool {
    let changes = |arg: &&[u8]| is_keyword(arg, "SET") || is_keyword(arg, "INCRBY");
    let writes = args.iter().skip(2).any(changes);
    if args.len() > 1 {
        visit(1, if writes { KeyUse::ReadWrite } else { KeyUse::Read });
    }
    args.len() > 1
}

fn parse(ctx: &Ctx<'_>, args: &[&[u8]]) -> Result<Vec<FieldOp>, CommandError> {
    let mut steps = Vec::new();
    let mut overflow = Overflow::Wrap;
    let mut rest = args.get(2..).unwrap_or_default();
    loop {
        rest = match rest {
            [] => return Ok(steps),
            [option, how, rest @ ..] if is_keyword(option, "overflow") => {
                overflow = parse_overflow(how)?;
                rest
            }
            [option, kind, at, rest @ ..] if is_keyword(option, "get") => {
                let (kind, at) = parse_field(ctx, kind, at)?;
                steps.push(FieldOp { kind, at, what: What::Get });
                rest
            }
            [option, kind, at, value, rest @ ..] if is_keyword(option, "set") => {
                let (kind, at) = parse_field(ctx, kind, at)?;
                steps.push(FieldOp { kind, at, what: What::Set(integer(value)?, overflow) });
                rest
            }
            [option, kind, at, by, rest @ ..] if is_keyword(option, "incrby") => {
                let (kind, at) = parse_field(ctx, kind, at)?;
                steps.push(FieldOp { kind, at, what: What::Add(integer(by)?, overflow) });
                rest
            }
            _ => return Err(CommandError::SYNTAX),
        };
    }
}

fn parse_overflow(option: &[u8]) -> Result<Overflow, CommandError> {
    match option {
        _ if is_keyword(option, "wrap") => Ok(Overflow::Wrap),
        _ if is_keyword(option, "sat") => Ok(Overflow::Saturate),
        _ if is_keyword(option, "fail") => Ok(Overflow::Fail),
        _ => Err(CommandError::new("ERR Invalid OVERFLOW type specified")),
    }
}

/// Parses a type and an offset. `#7` means 7 times the type's width.
fn parse_field(ctx: &Ctx<'_>, kind: &[u8], at: &[u8]) -> Result<(FieldType, u64), CommandError> {
    let kind = FieldType::parse(kind).ok_or(CommandError::new(
        "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported \
         but i64 is.",
    ))?;
    let number = match at.strip_prefix(b"#") {
        Some(digits) => {
            let fields = parse_i64(digits).ok_or(BAD_OFFSET)?;
            fields.checked_mul(kind.bits() as i64)
        }
        None => parse_i64(at),
    };
    Ok((kind, offset(ctx, number)?))
}

/// `BITFIELD key [GET type offset | [OVERFLOW how] SET type offset value | ...]`
pub(super) fn bitfield(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let steps = parse(ctx, args)?;
    let wanted = steps.iter().filter(|step| step.writes()).map(FieldOp::len_wanted).max();
    match wanted {
        Some(len_wanted) => change(ctx, args[1], &steps, len_wanted),
        None => read(ctx, args[1], &steps),
    }
}

/// `BITFIELD_RO key [GET type offset ...]`
pub(super) fn bitfield_ro(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let steps = parse(ctx, args)?;
    if steps.iter().any(FieldOp::writes) {
        return Err(CommandError::new("ERR BITFIELD_RO only supports the GET subcommand"));
    }
    read(ctx, args[1], &steps)
}

fn read(ctx: &mut Ctx<'_>, key: &[u8], steps: &[FieldOp]) -> CommandResult {
    let (mut keys, reply) = ctx.split();
    let text = keys.string(key)?.map(StringValue::text);
    let bytes = text.as_deref().unwrap_or_default();
    reply.array(steps.len());
    for step in steps {
        reply.integer(step.kind.read(bytes, step.at));
    }
    DONE
}

fn change(ctx: &mut Ctx<'_>, key: &[u8], steps: &[FieldOp], len_wanted: usize) -> CommandResult {
    let len = ctx.keys().string(key)?.map_or(0, StringValue::len);
    ctx.reserve_string(key, len, len_wanted)?;
    let mut answers = Vec::with_capacity(steps.len());
    let mut changed = len < len_wanted;
    ctx.keys().change_bytes(key, len_wanted, |bytes| {
        for FieldOp { kind, at, what } in steps {
            let (written, gives_old) = match *what {
                What::Get => {
                    answers.push(Some(kind.read(bytes, *at)));
                    continue;
                }
                What::Set(value, overflow) => (kind.set(bytes, *at, value, overflow), true),
                What::Add(by, overflow) => (kind.add(bytes, *at, by, overflow), false),
            };
            changed |= written.is_some_and(|written| written.old != written.new);
            answers.push(written.map(|w| if gives_old { w.old } else { w.new }));
        }
    })?;
    if changed {
        ctx.changed_by(Class::String, "setbit", key);
    }
    ctx.reply.array(answers.len());
    for answer in answers {
        match answer {
            Some(number) => ctx.reply.integer(number),
            None => ctx.reply.null(),
        }
    }
    DONE
}
