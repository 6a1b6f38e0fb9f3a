//! HRANDFIELD and HSCAN.

use holdfast_store::hash::HashView;
use holdfast_store::random::Random;
use holdfast_store::string::Text;
use holdfast_wire::resp::ReplyBuf;

use crate::commands::generic::scan::{ScanOptions, write_scan};
use crate::commands::parse::{integer, is_keyword};
use crate::commands::sample::{distinct, is_sparse};
use crate::commands::{CommandError, Ctx, cursor};
use crate::engine::keyspace::access::{CommandResult, DONE, answer_text};

type Pair<'a> = (Text<'a>, Text<'a>);

/// `HRANDFIELD key [count [WITHVALUES]]`
pub(super) fn hrandfield(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let Some(count) = args.get(2) else { return one_field(ctx, args[1]) };
    let count = integer(count)?;
    if count == i64::MIN {
        return Err(CommandError::new(
            "ERR value is out of range, value must between -9223372036854775807 and \
             9223372036854775807",
        ));
    }
    let with_values = match args.len() {
        3 => false,
        4 if is_keyword(args[3], "WITHVALUES") => true,
        _ => return Err(CommandError::SYNTAX),
    };
    if with_values && count.unsigned_abs() > (i64::MAX / 2) as u64 {
        return Err(CommandError::new("ERR value is out of range"));
    }
    let mut random = begin(ctx, args[1]);
    let (mut keys, reply) = ctx.split();
    let Some(hash) = keys.hash(args[1])? else {
        reply.array(0);
        return DONE;
    };
    let wanted = count.unsigned_abs() as usize;
    let mark = reply.mark();
    let pairs = if count < 0 {
        write_repeating(reply, hash, wanted, with_values, &mut random)
    } else {
        // Counting the unexpired fields may take a pass over all of them.
        let len = if is_sparse(hash.len(), wanted) { hash.len() } else { hash.present() };
        let draw = |random: &mut Random| hash.draw(wanted, || random.next_u64());
        let emit = |pair| write(reply, pair, with_values);
        distinct((len, wanted), &mut random, || hash.iter(), draw, |pair| &pair.0, emit)
    };
    // Pairs are two-element arrays in RESP3, and flat in RESP2.
    reply.array_at(mark, if with_values && !reply.is_resp3() { pairs * 2 } else { pairs });
    DONE
}

/// Removes expired fields that would slow the draws down, and seeds a generator for them.
fn begin(ctx: &mut Ctx<'_>, key: &[u8]) -> Random {
    if ctx.may_remove_expired() {
        ctx.core.store.expire_sampled_fields(ctx.db, key, ctx.now_ms);
    }
    Random::new(ctx.core.store.random().next_u64())
}

/// Writes fields that may repeat, and returns how many.
fn write_repeating(
    reply: &mut ReplyBuf,
    hash: HashView<'_>,
    wanted: usize,
    with_values: bool,
    random: &mut Random,
) -> usize {
    // Drawing from a list is faster for a block, and for a table of mostly expired fields.
    let mut listed: Option<Vec<_>> = hash.is_small().then(|| hash.iter().collect());
    for written in 0..wanted {
        let drawn = if listed.is_none() { hash.draw(wanted, || random.next_u64()) } else { None };
        let pair = drawn.or_else(|| {
            let all = listed.get_or_insert_with(|| hash.iter().collect());
            all.get(random.below(all.len().max(1) as u64) as usize).cloned()
        });
        let Some(pair) = pair.filter(|_| !reply.is_over()) else { return written };
        write(reply, pair, with_values);
    }
    wanted
}

fn one_field(ctx: &mut Ctx<'_>, key: &[u8]) -> CommandResult {
    let mut random = begin(ctx, key);
    let (mut keys, reply) = ctx.split();
    match keys.hash(key)?.and_then(|hash| hash.random(|| random.next_u64())) {
        Some((field, _)) => reply.bulk(&field),
        None => reply.null(),
    }
    DONE
}

fn write(reply: &mut ReplyBuf, (field, value): Pair<'_>, with_values: bool) {
    if with_values && reply.is_resp3() {
        reply.array(2);
    }
    reply.bulk(&field);
    if with_values {
        answer_text(reply, &value);
    }
}

/// `HSCAN key cursor [MATCH pattern] [COUNT n] [NOVALUES]`
pub(super) fn hscan(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let cursor = cursor::parse(ctx.core, args[2])?;
    let reservation = ctx.page_reservation();
    let mut keys = ctx.keys();
    let Some(hash) = keys.hash(args[1])? else {
        // Redis looks at the key before it looks at the options.
        write_scan(ctx.reply, 0, &[]);
        return DONE;
    };
    let mut argv = Vec::new();
    let options = ScanOptions::parse_for_pairs(args, 3, "NOVALUES", &mut argv)?;
    let parts = if options.names_only { 1 } else { 2 };
    let (cursor, found) = options.walk(cursor, parts, reservation, |cursor, found| {
        hash.scan(cursor, |field, value| {
            if options.fits(field) {
                found.push(field.to_vec());
                found.extend((!options.names_only).then(|| value.to_vec()));
            }
        })
    });
    write_scan(ctx.reply, cursor::at(ctx.core, cursor), &found);
    DONE
}
