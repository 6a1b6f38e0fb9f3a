//! Conditional string commands: DELIFEQ, DELEX and MSETEX, the comparisons of SET, and DIGEST.
//!
//! Their result is replicated with commands that Redis 7.0 also understands.

use holdfast_store::number::parse_i64;
use xxhash_rust::xxh3::xxh3_64;

use super::basic::{Expiry, ExpiryOption, delete, store_keeping_expiry, store_string};
use crate::commands::parse::is_keyword;
use crate::commands::{CommandError, Ctx};
use crate::engine::keyspace::access::{CommandResult, DONE};
use crate::engine::replication::features::Feature;

/// IFEQ, IFNE, IFDEQ or IFDNE.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Comparison {
    of_digest: bool,
    wants_equal: bool,
}

impl Comparison {
    pub(super) const EQUAL: Self = Self { of_digest: false, wants_equal: true };

    pub(super) fn parse(arg: &[u8]) -> Option<Self> {
        let at = ["IFEQ", "IFNE", "IFDEQ", "IFDNE"]
            .iter()
            .position(|keyword| is_keyword(arg, keyword))?;
        Some(Self { of_digest: at >= 2, wants_equal: at % 2 == 0 })
    }

    /// A missing key is unequal to everything.
    pub(super) fn holds(
        self,
        ctx: &mut Ctx<'_>,
        key: &[u8],
        operand: &[u8],
    ) -> Result<bool, CommandError> {
        let is_equal = match ctx.keys().text(key)? {
            None => false,
            Some(text) if !self.of_digest => *text == *operand,
            Some(text) if operand.len() == 16 => is_keyword(operand, &digest_of(&text)),
            Some(_) => {
                return Err(CommandError::new("ERR must be exactly 16 hexadecimal characters"));
            }
        };
        Ok(is_equal == self.wants_equal)
    }
}

fn digest_of(text: &[u8]) -> String {
    format!("{:016x}", xxh3_64(text))
}

/// `DIGEST key`
pub(super) fn digest(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let (mut keys, reply) = ctx.split();
    match keys.text(args[1])? {
        Some(text) => reply.bulk_str(&digest_of(&text)),
        None => reply.null(),
    }
    DONE
}

/// `DELIFEQ key value`
pub(super) fn delifeq(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    ctx.request_needs(Feature::Valkey9);
    let is_deleted = Comparison::EQUAL.holds(ctx, args[1], args[2])? && delete(ctx, args[1]);
    ctx.reply.integer(i64::from(is_deleted));
    DONE
}

/// `DELEX key [IFEQ value|IFNE value|IFDEQ digest|IFDNE digest]`
pub(super) fn delex(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    const NO_STRING: &str = "ERR Key should be of string type if conditions are specified";
    const NO_CONDITION: &str = "ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE";
    let key = args[1];
    let holds = match args[2..] {
        [] => true,
        [keyword, operand] => {
            ctx.keys().text(key).map_err(|_| CommandError::new(NO_STRING))?.is_some()
                && Comparison::parse(keyword)
                    .ok_or(CommandError::new(NO_CONDITION))?
                    .holds(ctx, key, operand)?
        }
        _ => return Err(CommandError::wrong_arity("delex")),
    };
    ctx.request_needs(Feature::Redis8);
    let is_deleted = holds && delete(ctx, key);
    ctx.reply.integer(i64::from(is_deleted));
    DONE
}

#[derive(Debug, Default)]
struct Options {
    /// Whether all keys must exist (XX) or none (NX).
    wanted: Option<bool>,
    expiry: Expiry,
}

impl Options {
    /// The options from argument `at` on.
    fn parse(args: &[&[u8]], mut at: usize) -> Result<Self, CommandError> {
        let mut options = Self::default();
        while let Some(arg) = args.get(at) {
            let unsaid = options.expiry == Expiry::Unsaid;
            if is_keyword(arg, "NX") && options.wanted != Some(true) {
                options.wanted = Some(false);
            } else if is_keyword(arg, "XX") && options.wanted != Some(false) {
                options.wanted = Some(true);
            } else if is_keyword(arg, "KEEPTTL") && (unsaid || options.expiry == Expiry::Keep) {
                options.expiry = Expiry::Keep;
            } else if let Some(keyword) = ExpiryOption::parse(arg)
                && unsaid
                && at + 1 < args.len()
            {
                at += 1;
                options.expiry = Expiry::At(keyword, at);
            } else {
                return Err(CommandError::SYNTAX);
            }
            at += 1;
        }
        Ok(options)
    }
}

/// `MSETEX numkeys key value... [NX|XX] [EX s|PX ms|EXAT s|PXAT ms|KEEPTTL]`: all of them, or none.
pub(super) fn msetex(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    const NUMKEYS: CommandError = CommandError::new("ERR invalid numkeys value or out of range");
    ctx.request_needs(Feature::Valkey9);
    let number = parse_i64(args[1]).and_then(|number| i32::try_from(number).ok());
    let number = usize::try_from(number.unwrap_or(0)).unwrap_or(0);
    if number == 0 {
        return Err(NUMKEYS);
    }
    let end = number.saturating_mul(2).saturating_add(2);
    let (pairs, _) = args.get(2..end).ok_or(CommandError::SYNTAX)?.as_chunks::<2>();
    let options = Options::parse(args, end)?;
    let expiry_ms = options.expiry.at_ms(ctx, args)?;
    if let Some(wanted) = options.wanted
        && pairs.iter().any(|[key, _]| ctx.keys().contains(key) != wanted)
    {
        ctx.reply.integer(0);
        return DONE;
    }
    for [key, value] in pairs {
        if options.expiry == Expiry::Keep {
            store_keeping_expiry(ctx, key, value);
        } else {
            store_string(ctx, key, value, expiry_ms);
        }
    }
    ctx.reply.integer(1);
    DONE
}
