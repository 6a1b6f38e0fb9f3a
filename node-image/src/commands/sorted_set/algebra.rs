//! Intersection, union and difference of sorted sets. Members of plain sets have the score 1.
//!
//! Union and intersection weight and aggregate the scores. A difference keeps the scores of the
//! first input. The inputs are read in place.

use std::collections::{BTreeMap, HashSet};

use holdfast_store::float;
use holdfast_store::set::Set;
use holdfast_store::sorted_set::SortedSet;
use holdfast_store::{Limits, Value};

use super::range::store;
use super::read::{open, write};
use crate::commands::parse::{integer, integer_or, is_keyword};
use crate::commands::set::algebra::is_walked;
use crate::commands::{CommandError, Ctx};
use crate::engine::dispatch::reserve::ELEMENT_BYTES;
use crate::engine::keyspace::access::{CommandResult, DONE};
use crate::engine::keyspace::memory::account::Reservation;
use crate::engine::replication::features::Feature;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Operation {
    Union,
    Intersection,
    Difference,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Aggregate {
    Sum,
    Min,
    Max,
    /// The sum of the weights.
    Count,
}

impl Aggregate {
    fn weigh(self, score: f64, weight: f64) -> f64 {
        if self == Self::Count { weight } else { score * weight }
    }

    fn of(self, left: f64, right: f64) -> f64 {
        match self {
            // The sum of +inf and -inf is 0.
            Self::Sum | Self::Count => numeric(left + right),
            Self::Min => left.min(right),
            Self::Max => left.max(right),
        }
    }
}

fn numeric(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

/// The options after the keys.
#[derive(Debug)]
struct Options {
    weights: Vec<f64>,
    aggregate: Aggregate,
    with_scores: bool,
    limit: usize,
}

/// The kind of reply, which determines the options that a command accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Answer {
    Members,
    Stored,
    Count,
}

impl Options {
    fn parse(
        args: &[&[u8]],
        keys: usize,
        operation: Operation,
        answer: Answer,
    ) -> Result<Self, CommandError> {
        let mut options = Self {
            weights: vec![1.0; keys],
            aggregate: Aggregate::Sum,
            with_scores: false,
            limit: 0,
        };
        let weighs = operation != Operation::Difference && answer != Answer::Count;
        let mut rest = args;
        while let Some((option, behind)) = rest.split_first() {
            rest = behind;
            if weighs && is_keyword(option, "WEIGHTS") {
                let (weights, behind) = rest.split_at_checked(keys).ok_or(CommandError::SYNTAX)?;
                let weights = weights.iter().map(|weight| float::to_f64(weight));
                options.weights = weights
                    .collect::<Option<_>>()
                    .ok_or(CommandError::new("ERR weight value is not a float"))?;
                rest = behind;
            } else if weighs && is_keyword(option, "AGGREGATE") {
                let (option, behind) = rest.split_first().ok_or(CommandError::SYNTAX)?;
                options.aggregate = match *option {
                    option if is_keyword(option, "SUM") => Aggregate::Sum,
                    option if is_keyword(option, "MIN") => Aggregate::Min,
                    option if is_keyword(option, "MAX") => Aggregate::Max,
                    option if is_keyword(option, "COUNT") => Aggregate::Count,
                    _ => return Err(CommandError::SYNTAX),
                };
                rest = behind;
            } else if answer == Answer::Members && is_keyword(option, "WITHSCORES") {
                options.with_scores = true;
            } else if answer == Answer::Count && is_keyword(option, "LIMIT") {
                const NEGATIVE: &str = "ERR LIMIT can't be negative";
                let (number, behind) = rest.split_first().ok_or(CommandError::SYNTAX)?;
                options.limit = usize::try_from(integer_or(number, NEGATIVE)?)
                    .map_err(|_| CommandError::new(NEGATIVE))?;
                rest = behind;
            } else {
                return Err(CommandError::SYNTAX);
            }
        }
        Ok(options)
    }
}

/// An input, with its weight.
#[derive(Debug, Clone, Copy)]
enum Members<'a> {
    Sorted(&'a SortedSet),
    Plain(&'a Set),
    None,
}

impl Members<'_> {
    fn len(&self) -> usize {
        match self {
            Self::Sorted(set) => set.len(),
            Self::Plain(set) => set.len(),
            Self::None => 0,
        }
    }

    fn score(&self, member: &[u8]) -> Option<f64> {
        match self {
            Self::Sorted(set) => set.score(member),
            Self::Plain(set) => set.contains(member).then_some(1.0),
            Self::None => None,
        }
    }

    /// Passes each member to `show`, until that asks to stop.
    fn each(&self, mut show: impl FnMut(&[u8], f64) -> bool) {
        match self {
            Self::Sorted(set) => {
                set.iter().all(|(member, score)| show(&member, score));
            }
            Self::Plain(set) => {
                set.iter().all(|member| show(&member, 1.0));
            }
            Self::None => {}
        }
    }
}

/// The inputs stored at these keys.
fn look_up<'a>(ctx: &'a mut Ctx<'_>, keys: &[&[u8]]) -> Result<Vec<Members<'a>>, CommandError> {
    // Access each key first, which counts as a use and deletes it if it has expired.
    for key in keys {
        match ctx.keys().value(key) {
            None | Some(Value::SortedSet(_) | Value::Set(_)) => {}
            Some(_) => return Err(CommandError::WRONG_TYPE),
        }
    }
    let ctx: &'a Ctx<'_> = ctx;
    let inputs = keys.iter().map(|key| match ctx.core.store.peek(ctx.db, key, ctx.now_ms) {
        Some(Value::SortedSet(set)) => Members::Sorted(set),
        Some(Value::Set(set)) => Members::Plain(set),
        _ => Members::None,
    });
    Ok(inputs.collect())
}

/// Visits the members that all inputs have, with their aggregated scores.
fn intersect(
    inputs: &[(Members<'_>, f64)],
    aggregate: Aggregate,
    mut show: impl FnMut(&[u8], f64) -> bool,
) {
    let Some(((first, weight), others)) = inputs.split_first() else { return };
    first.each(|member, score| {
        let mut sum = numeric(aggregate.weigh(score, *weight));
        for (other, weight) in others {
            let Some(score) = other.score(member) else { return true };
            // Infinity times zero is NaN, which MIN and MAX ignore.
            sum = aggregate.of(sum, aggregate.weigh(score, *weight));
        }
        show(member, sum)
    });
}

/// Visits the members of the first input that no other has.
fn subtract(
    inputs: &[(Members<'_>, f64)],
    reservation: &mut Reservation,
    mut show: impl FnMut(&[u8], f64, &mut Reservation) -> bool,
) {
    let Some(((first, _), others)) = inputs.split_first() else { return };
    let others = others.iter().map(|(other, _)| other).filter(|other| other.len() > 0);
    let (small, large): (Vec<&Members<'_>>, Vec<&Members<'_>>) =
        others.partition(|other| is_walked(other.len(), first.len()));
    let mut removed: HashSet<Vec<u8>> = HashSet::new();
    for other in small {
        other.each(|member, _| {
            let is_new = first.score(member).is_some() && removed.insert(member.to_vec());
            !is_new || reservation.take(2 * ELEMENT_BYTES + member.len()).is_ok()
        });
    }
    first.each(|member, score| {
        removed.contains(member)
            || large.iter().any(|other| other.score(member).is_some())
            || show(member, score, reservation)
    });
}

/// The members of all inputs, with their aggregated scores.
fn unite(
    inputs: &[(Members<'_>, f64)],
    aggregate: Aggregate,
    reservation: &mut Reservation,
) -> BTreeMap<Vec<u8>, f64> {
    let mut scores: BTreeMap<Vec<u8>, f64> = BTreeMap::new();
    for (members, weight) in inputs {
        members.each(|member, score| {
            let score = numeric(aggregate.weigh(score, *weight));
            if let Some(sum) = scores.get_mut(member) {
                *sum = aggregate.of(*sum, score);
                return true;
            }
            scores.insert(member.to_vec(), score);
            reservation.take(ELEMENT_BYTES + member.len()).is_ok()
        });
    }
    scores
}

fn combine(
    operation: Operation,
    mut inputs: Vec<(Members<'_>, f64)>,
    aggregate: Aggregate,
    limits: &Limits,
    reservation: &mut Reservation,
) -> Result<SortedSet, CommandError> {
    let mut result = SortedSet::new();
    let mut add = |member: &[u8], score: f64, reservation: &mut Reservation| {
        result.set(member, score, limits);
        reservation.build(result.heap_bytes()).is_ok()
    };
    if operation != Operation::Difference {
        // The smallest is walked first: it bounds an intersection, and the order in which scores
        // are added shows in their last digits.
        inputs.sort_by_key(|(members, _)| members.len());
    }
    match operation {
        Operation::Difference => subtract(&inputs, reservation, add),
        Operation::Intersection => {
            intersect(&inputs, aggregate, |member, score| add(member, score, reservation));
        }
        Operation::Union => {
            let mut scores = unite(&inputs, aggregate, reservation).into_iter();
            scores.all(|(member, score)| add(&member, score, reservation));
        }
    }
    reservation.build(result.heap_bytes()).map(|()| result)
}

/// Arguments.
type Arguments<'a> = &'a [&'a [u8]];

/// Splits `numkeys key... options`.
fn counted<'a>(
    ctx: &Ctx<'_>,
    args: Arguments<'a>,
) -> Result<(Arguments<'a>, Arguments<'a>), CommandError> {
    let (number, rest) = args.split_first().ok_or(CommandError::SYNTAX)?;
    let number = integer(number)?;
    if number < 1 {
        return Err(CommandError::text(format!(
            "ERR at least 1 input key is needed for '{}' command",
            ctx.command.name
        )));
    }
    rest.split_at_checked(number as usize).ok_or(CommandError::SYNTAX)
}

fn run(ctx: &mut Ctx<'_>, args: &[&[u8]], operation: Operation, answer: Answer) -> CommandResult {
    let first = if answer == Answer::Stored { 2 } else { 1 };
    let (keys, rest) = counted(ctx, args.get(first..).unwrap_or_default())?;
    let mut limits = ctx.keys().limits();
    if answer == Answer::Members {
        // The compact encoding would not distinguish -0 from 0.
        limits.zset_max_listpack_entries = 0;
    }
    let mut reservation = ctx.reservation();
    let inputs = look_up(ctx, keys)?;
    let options = Options::parse(rest, keys.len(), operation, answer)?;
    let inputs: Vec<_> = inputs.into_iter().zip(options.weights.iter().copied()).collect();
    let result = combine(operation, inputs, options.aggregate, &limits, &mut reservation)?;
    if answer == Answer::Stored {
        if options.aggregate == Aggregate::Count {
            ctx.effect_needs(Feature::Redis8);
        }
        return store(ctx, (args[1], ctx.command.name), result, reservation);
    }
    open(ctx.reply, result.len(), options.with_scores);
    for (member, score) in result.iter() {
        write(ctx.reply, &member, score, options.with_scores);
    }
    DONE
}

/// `ZUNION numkeys key... [WEIGHTS w...] [AGGREGATE SUM|MIN|MAX] [WITHSCORES]`
pub(super) fn zunion(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    run(ctx, args, Operation::Union, Answer::Members)
}

/// `ZINTER numkeys key... [WEIGHTS w...] [AGGREGATE SUM|MIN|MAX] [WITHSCORES]`
pub(super) fn zinter(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    run(ctx, args, Operation::Intersection, Answer::Members)
}

/// `ZDIFF numkeys key... [WITHSCORES]`
pub(super) fn zdiff(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    run(ctx, args, Operation::Difference, Answer::Members)
}

/// `ZUNIONSTORE target numkeys key... [WEIGHTS w...] [AGGREGATE SUM|MIN|MAX]`
pub(super) fn zunionstore(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    run(ctx, args, Operation::Union, Answer::Stored)
}

/// `ZINTERSTORE target numkeys key... [WEIGHTS w...] [AGGREGATE SUM|MIN|MAX]`
pub(super) fn zinterstore(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    run(ctx, args, Operation::Intersection, Answer::Stored)
}

/// `ZDIFFSTORE target numkeys key...`
pub(super) fn zdiffstore(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    run(ctx, args, Operation::Difference, Answer::Stored)
}

/// `ZINTERCARD numkeys key... [LIMIT n]`
pub(super) fn zintercard(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let (keys, rest) = counted(ctx, args.get(1..).unwrap_or_default())?;
    let inputs = look_up(ctx, keys)?;
    let options = Options::parse(rest, keys.len(), Operation::Intersection, Answer::Count)?;
    let mut inputs: Vec<_> = inputs.into_iter().map(|members| (members, 1.0)).collect();
    inputs.sort_by_key(|(members, _)| members.len());
    let mut count = 0;
    intersect(&inputs, Aggregate::Sum, |_, _| {
        count += 1;
        options.limit == 0 || count < options.limit
    });
    ctx.reply.integer(count as i64);
    DONE
}
