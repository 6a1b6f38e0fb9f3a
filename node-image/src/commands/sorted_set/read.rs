//! Commands that read scores and ranks, and ZRANDMEMBER and ZSCAN.

use holdfast_store::random::Random;
use holdfast_store::sorted_set::SortedSet;
use holdfast_wire::resp::ReplyBuf;

use crate::commands::generic::scan::{ScanOptions, write_scan};
use crate::commands::parse::is_keyword;
use crate::commands::sample::{distinct, parse_count};
use crate::commands::{CommandError, Ctx, cursor};
use crate::engine::keyspace::access::{CommandResult, DONE};

/// Starts a reply of members. Pairs are two-element arrays in RESP3, and flat in RESP2.
pub(in crate::commands) fn open(reply: &mut ReplyBuf, members: usize, with_scores: bool) {
    let flat = with_scores && !reply.is_resp3();
    reply.array(if flat { members * 2 } else { members });
}

/// Writes one member of such a reply.
pub(in crate::commands) fn write(
    reply: &mut ReplyBuf,
    member: &[u8],
    score: f64,
    with_scores: bool,
) {
    if with_scores && reply.is_resp3() {
        reply.array(2);
    }
    reply.bulk(member);
    if with_scores {
        reply.double(score);
    }
}

/// `ZCARD key`
pub(super) fn zcard(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let len = ctx.keys().sorted_set(args[1])?.map_or(0, SortedSet::len);
    ctx.reply.integer(len as i64);
    DONE
}

fn score_or_null(reply: &mut ReplyBuf, score: Option<f64>) {
    match score {
        Some(score) => reply.double(score),
        None => reply.null(),
    }
}

/// `ZSCORE key member`
pub(super) fn zscore(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let (mut keys, reply) = ctx.split();
    let score = keys.sorted_set(args[1])?.and_then(|set| set.score(args[2]));
    score_or_null(reply, score);
    DONE
}

/// `ZMSCORE key member...`
pub(super) fn zmscore(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let (mut keys, reply) = ctx.split();
    let set = keys.sorted_set(args[1])?;
    reply.array(args.len() - 2);
    for member in args.iter().skip(2) {
        score_or_null(reply, set.and_then(|set| set.score(member)));
    }
    DONE
}

fn rank(ctx: &mut Ctx<'_>, args: &[&[u8]], backwards: bool) -> CommandResult {
    let with_score = match args.get(3..).unwrap_or_default() {
        [] => false,
        [option] if is_keyword(option, "WITHSCORE") => true,
        _ => return Err(CommandError::SYNTAX),
    };
    let (mut keys, reply) = ctx.split();
    let set = keys.sorted_set(args[1])?;
    let found = set.and_then(|set| {
        let (rank, score) = set.rank(args[2])?;
        Some((if backwards { set.len() - 1 - rank } else { rank }, score))
    });
    match found {
        Some((rank, score)) => {
            if with_score {
                reply.array(2);
            }
            reply.integer(rank as i64);
            if with_score {
                reply.double(score);
            }
        }
        None if with_score => reply.null_array(),
        None => reply.null(),
    }
    DONE
}

/// `ZRANK key member [WITHSCORE]`
pub(super) fn zrank(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    rank(ctx, args, false)
}

/// `ZREVRANK key member [WITHSCORE]`
pub(super) fn zrevrank(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    rank(ctx, args, true)
}

/// `ZRANDMEMBER key [count [WITHSCORES]]`
pub(super) fn zrandmember(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let requested = args.get(2).map(|arg| parse_count(arg)).transpose()?;
    let with_scores = match args.get(3..).unwrap_or_default() {
        [] => false,
        [option] if is_keyword(option, "WITHSCORES") => true,
        _ => return Err(CommandError::SYNTAX),
    };
    if with_scores && requested.is_some_and(|(wanted, _)| wanted > (i64::MAX / 2) as usize) {
        return Err(CommandError::new("ERR value is out of range"));
    }
    let mut random = Random::new(ctx.core.store.random().next_u64());
    let (mut keys, reply) = ctx.split();
    let Some(set) = keys.sorted_set(args[1])? else {
        match requested {
            Some(_) => reply.array(0),
            None => reply.null(),
        }
        return DONE;
    };
    let draw = |random: &mut Random| random.below(set.len() as u64) as usize;
    let write_at = |reply: &mut ReplyBuf, index: usize| {
        for (member, score) in set.range(index, 1) {
            write(reply, &member, score, with_scores);
        }
    };
    match requested {
        None => write_at(reply, draw(&mut random)),
        Some((wanted, true)) => {
            open(reply, wanted, with_scores);
            for _ in 0..wanted {
                if reply.is_over() {
                    break;
                }
                write_at(reply, draw(&mut random));
            }
        }
        Some((wanted, false)) => {
            let len = set.len();
            open(reply, wanted.min(len), with_scores);
            let ranks = || (0..len).map(usize::to_le_bytes);
            let draw = |random: &mut Random| Some(draw(random).to_le_bytes());
            let emit = |rank| write_at(reply, usize::from_le_bytes(rank));
            distinct((len, wanted), &mut random, ranks, draw, |rank| rank, emit);
        }
    }
    DONE
}

/// `ZSCAN key cursor [MATCH pattern] [COUNT n] [NOSCORES]`
pub(super) fn zscan(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let cursor = cursor::parse(ctx.core, args[2])?;
    let reservation = ctx.page_reservation();
    let mut keys = ctx.keys();
    let Some(set) = keys.sorted_set(args[1])? else {
        // Redis looks at the key before it looks at the options.
        write_scan(ctx.reply, 0, &[]);
        return DONE;
    };
    let mut argv = Vec::new();
    let options = ScanOptions::parse_for_pairs(args, 3, "NOSCORES", &mut argv)?;
    let parts = if options.names_only { 1 } else { 2 };
    let (cursor, found) = options.walk(cursor, parts, reservation, |cursor, found| {
        set.scan(cursor, |member, score| {
            if options.fits(member) {
                found.push(member.to_vec());
                // The score is a bulk string in both protocols.
                found.extend((!options.names_only).then(|| set.score_text(score)));
            }
        })
    });
    write_scan(ctx.reply, cursor::at(ctx.core, cursor), &found);
    DONE
}
