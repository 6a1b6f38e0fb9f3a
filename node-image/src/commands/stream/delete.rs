//! XDELEX and XACKDEL: delete entries with regard to the consumer groups.
//!
//! They are propagated as XACK and XDEL, which every replica understands.

use std::collections::BTreeMap;

use holdfast_store::stream::{References, Stream, StreamId};

use super::range::id_list;
use crate::commands::parse::{count_from_one, is_keyword};
use crate::commands::{CommandError, Ctx};
use crate::engine::keyspace::access::{CommandResult, DONE, Missing};
use crate::engine::keyspace::notify::Class;
use crate::engine::replication::features::Feature;

const NOT_FOUND: i64 = -1;
const DELETED: i64 = 1;
const STILL_NEEDED: i64 = 2;

/// KEEPREF, DELREF or ACKED.
pub(super) fn parse_references(arg: &[u8]) -> Option<References> {
    [("KEEPREF", References::Keep), ("DELREF", References::Delete), ("ACKED", References::Acked)]
        .into_iter()
        .find_map(|(keyword, references)| is_keyword(arg, keyword).then_some(references))
}

/// `[KEEPREF|DELREF|ACKED] IDS n id...`, in either order.
fn parse<'a>(mut args: &'a [&'a [u8]]) -> Result<(References, &'a [&'a [u8]]), CommandError> {
    const TOO_FEW: &str = "ERR The `numids` parameter must match the number of arguments";
    let (mut references, mut ids) = (None, &args[..0]);
    loop {
        match args {
            [] if !ids.is_empty() => return Ok((references.unwrap_or_default(), ids)),
            [keyword, count, rest @ ..] if is_keyword(keyword, "IDS") => {
                let count = count_from_one(count, "ERR Number of IDs must be a positive integer")?;
                (ids, args) = rest.split_at_checked(count).ok_or(CommandError::new(TOO_FEW))?;
            }
            [keyword, rest @ ..] if references.is_none() => {
                (references, args) =
                    (Some(parse_references(keyword).ok_or(CommandError::SYNTAX)?), rest);
            }
            _ => return Err(CommandError::SYNTAX),
        }
    }
}

/// The ids that a command acknowledged in each group, and those that it deleted.
#[derive(Default)]
struct Changes<'a> {
    acknowledged: BTreeMap<Box<[u8]>, Vec<&'a [u8]>>,
    deleted: Vec<&'a [u8]>,
}

impl<'a> Changes<'a> {
    /// Handles one entry, and returns the reply for it.
    fn remove(
        &mut self,
        stream: &mut Stream,
        group: Option<&[u8]>,
        references: References,
        (id, text): (StreamId, &'a [u8]),
    ) -> i64 {
        if let Some(name) = group {
            if stream.groups.change(name, |group| group.acknowledge(id)) != Some(true) {
                return NOT_FOUND;
            }
            self.acknowledged.entry(name.into()).or_default().push(text);
        }
        match references {
            References::Acked if stream.groups.need(id) => return STILL_NEEDED,
            References::Delete => {
                for name in stream.groups.acknowledge(id) {
                    self.acknowledged.entry(name).or_default().push(text);
                }
            }
            _ => {}
        }
        let existed = stream.log.delete(id);
        self.deleted.extend(existed.then_some(text));
        if existed || group.is_some() { DELETED } else { NOT_FOUND }
    }

    fn propagate(&self, ctx: &mut Ctx<'_>, key: &[u8]) {
        ctx.request_needs(Feature::Redis8);
        for (group, ids) in &self.acknowledged {
            ctx.effect(&[&[b"XACK", key, group], &ids[..]].concat());
            ctx.touched_inside(key);
        }
        if !self.deleted.is_empty() {
            ctx.effect(&[&[b"XDEL", key], &self.deleted[..]].concat());
            ctx.touched(key);
            ctx.notify(Class::Stream, "xdel", key);
        }
    }
}

fn delete(ctx: &mut Ctx<'_>, key: &[u8], group: Option<&[u8]>, options: &[&[u8]]) -> CommandResult {
    let has_group = |stream: &Stream| group.is_none_or(|name| stream.groups.get(name).is_some());
    let exists = ctx.keys().stream(key)?.is_some_and(has_group);
    let (references, texts) = parse(options)?;
    ctx.reply.array(texts.len());
    if !exists {
        texts.iter().for_each(|_| ctx.reply.integer(NOT_FOUND));
        return DONE;
    }
    let ids = id_list(texts)?.into_iter().zip(texts.iter().copied());
    let mut changes = Changes::default();
    let (mut keys, reply) = ctx.split();
    keys.change_stream(key, Missing::Skip, |stream, _| {
        ids.for_each(|id| reply.integer(changes.remove(stream, group, references, id)));
    })?;
    changes.propagate(ctx, key);
    DONE
}

/// `XDELEX key [KEEPREF|DELREF|ACKED] IDS n id...`
pub(super) fn xdelex(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    delete(ctx, args[1], None, &args[2..])
}

/// `XACKDEL key group [KEEPREF|DELREF|ACKED] IDS n id...`
pub(super) fn xackdel(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    delete(ctx, args[1], Some(args[2]), &args[3..])
}
