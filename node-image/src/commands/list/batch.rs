//! LMOVEM, which moves several elements between lists.
//!
//! The whole batch is popped before any of it is pushed, also within one list. Replicas receive
//! pushes and a pop, because only Redis 8.10 knows LMOVEM and repeated LMOVEs give another order.

use holdfast_store::Limits;
use holdfast_store::list::{End, List};
use holdfast_store::number::IntText;

use super::ends::{end, end_name, notify_taken, pop_name, push_event};
use crate::commands::parse::{count_from_one, is_keyword};
use crate::commands::{CommandError, Ctx};
use crate::engine::keyspace::access::{CommandResult, DONE, Missing};
use crate::engine::keyspace::notify::Class;
use crate::engine::replication::features::Feature;

/// The most elements in one replicated push.
const PUSH_MAX: usize = 1024;

/// What LMOVEM and BLMOVEM ask for.
pub(in crate::commands) struct MoveMany<'a> {
    source: &'a [u8],
    target: &'a [u8],
    from: End,
    to: End,
    count: usize,
    /// EXACTLY: a shorter source is left as it is.
    is_exact: bool,
    /// BULK: the elements keep their order. With OBO they are pushed in the order of their pops.
    keeps_sequence: bool,
}

impl<'a> MoveMany<'a> {
    /// Parses `source target LEFT|RIGHT LEFT|RIGHT` after the command's name, for one element.
    pub(in crate::commands) fn parse(args: &[&'a [u8]]) -> Result<Self, CommandError> {
        let [_, source, target, from, to, ..] = args else { return Err(CommandError::SYNTAX) };
        let (from, to) = (end(from)?, end(to)?);
        Ok(Self { source, target, from, to, count: 1, is_exact: false, keeps_sequence: false })
    }

    /// Parses `[COUNT|EXACTLY n OBO|BULK]`.
    pub(in crate::commands) fn with_options(self, options: &[&[u8]]) -> Result<Self, CommandError> {
        let either = |arg: &[u8], yes, no| match is_keyword(arg, yes) {
            false if !is_keyword(arg, no) => Err(CommandError::SYNTAX),
            is_yes => Ok(is_yes),
        };
        match options {
            [] => Ok(self),
            [selector, count, ordering] => Ok(Self {
                is_exact: either(selector, "EXACTLY", "COUNT")?,
                count: count_from_one(count, "ERR count should be greater than 0")?,
                keeps_sequence: either(ordering, "BULK", "OBO")?,
                ..self
            }),
            _ => Err(CommandError::SYNTAX),
        }
    }

    /// Moves the elements and writes the reply; false, and nothing written, if there are too few.
    pub(in crate::commands) fn run(&self, ctx: &mut Ctx<'_>) -> Result<bool, CommandError> {
        let Self { source, target, from, to, .. } = *self;
        ctx.request_needs(Feature::Types);
        let woken = ctx.woken;
        let len = match ctx.keys().list(source) {
            // BLMOVEM keeps waiting if the key now has another type.
            Err(_) if woken => 0,
            list => list?.map_or(0, List::len),
        };
        if len == 0 || self.is_exact && len < self.count {
            return Ok(false);
        }
        // Both must be lists before anything is taken.
        ctx.keys().list(target)?;
        // The batch, the target, and the log.
        super::ends::reserve(ctx, source, (from, self.count), 3)?;
        let batch = ctx.keys().change_list(source, Missing::Skip, |list, limits| {
            let batch = self.pop(list);
            if source == target {
                // If this is the whole list, the key and its expiry must not be deleted in between.
                push(list, to, &batch, limits);
            }
            batch
        })?;
        let Some(batch) = batch else { return Ok(false) };
        if source != target {
            ctx.keys().change_list(target, Missing::Create, |list, limits| {
                push(list, to, &batch, limits);
            })?;
        }
        ctx.touched(source);
        ctx.touched(target);
        self.propagate(ctx, &batch, batch.len() == len);
        if source == target {
            // Unlike LMOVE, Redis reports the pop first here.
            notify_taken(ctx, source, from);
            ctx.notify(Class::List, push_event(to), target);
        } else {
            ctx.notify(Class::List, push_event(to), target);
            notify_taken(ctx, source, from);
        }
        ctx.reply.array(batch.len());
        batch.iter().for_each(|element| ctx.reply.bulk(element));
        Ok(true)
    }

    /// Pops the batch, and arranges it from left to right as the target will have it.
    fn pop(&self, list: &mut List) -> Vec<Box<[u8]>> {
        let count = self.count.min(list.len());
        let mut batch: Vec<_> = (0..count).filter_map(|_| list.pop(self.from)).collect();
        let is_reversed =
            if self.keeps_sequence { self.from == End::Right } else { self.to == End::Left };
        if is_reversed {
            batch.reverse();
        }
        batch
    }

    fn propagate(&self, ctx: &mut Ctx<'_>, batch: &[Box<[u8]>], is_whole_source: bool) {
        let Self { source, target, from, to, .. } = *self;
        let pop = [pop_name(from), source, &IntText::new(batch.len() as i64)];
        if batch.len() == 1 {
            ctx.effect(&[&b"LMOVE"[..], source, target, end_name(from), end_name(to)]);
        } else if source != target {
            propagate_push(ctx, target, to, batch);
            ctx.effect(&pop);
        } else if is_whole_source {
            // A pop before the push would delete the key and its expiry.
            let far_end = if from == End::Left { End::Right } else { End::Left };
            propagate_push(ctx, target, far_end, batch);
            ctx.effect(&pop);
        } else {
            ctx.effect(&pop);
            propagate_push(ctx, target, to, batch);
        }
    }
}

/// The elements in the order in which pushes at this end rebuild the batch.
fn as_pushed(batch: &[Box<[u8]>], end: End) -> impl Iterator<Item = &[u8]> {
    let mut rest = batch.iter().map(|element| &**element);
    std::iter::from_fn(move || if end == End::Left { rest.next_back() } else { rest.next() })
}

fn push(list: &mut List, end: End, batch: &[Box<[u8]>], limits: &Limits) {
    as_pushed(batch, end).for_each(|element| list.push(end, element, limits));
}

fn propagate_push(ctx: &mut Ctx<'_>, key: &[u8], end: End, batch: &[Box<[u8]>]) {
    let name: &[u8] = if end == End::Left { b"LPUSH" } else { b"RPUSH" };
    let mut rest = as_pushed(batch, end);
    for _ in 0..batch.len().div_ceil(PUSH_MAX) {
        let args: Vec<_> = [name, key].into_iter().chain(rest.by_ref().take(PUSH_MAX)).collect();
        ctx.effect(&args);
    }
}

/// `LMOVEM source target LEFT|RIGHT LEFT|RIGHT [COUNT|EXACTLY n OBO|BULK]`
pub(super) fn lmovem(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let requested = MoveMany::parse(args)?.with_options(args.get(5..).unwrap_or_default())?;
    if !requested.run(ctx)? {
        ctx.reply.null_array();
    }
    DONE
}
