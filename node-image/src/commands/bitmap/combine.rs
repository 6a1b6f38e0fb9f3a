//! BITOP. The result is as long as the longest source, and shorter ones count as padded with zeros.

use holdfast_store::bits::{self, BitOp};
use holdfast_store::{StringValue, Value};

use crate::commands::{CommandError, Ctx};
use crate::engine::keyspace::access::{CommandResult, DONE};
use crate::engine::keyspace::notify::Class;
use crate::engine::replication::features::Feature;

/// The length of the result. A buffer that grew to it would double, and the value would keep that.
fn result_bytes(ctx: &Ctx<'_>, sources: &[&[u8]]) -> usize {
    let lengths = sources.iter().filter_map(|key| {
        match ctx.core.store.stored_key(ctx.db, key)?.value().as_ref() {
            Value::String(string) => Some(string.len()),
            _ => None,
        }
    });
    lengths.max().unwrap_or(0)
}

/// Starts with the first source, and combines each further one into it.
fn fold(
    ctx: &mut Ctx<'_>,
    sources: &[&[u8]],
    len: usize,
    mut combine: impl FnMut(&mut Vec<u8>, &[u8]),
) -> Result<Vec<u8>, CommandError> {
    let mut result = Vec::with_capacity(len);
    for (index, key) in sources.iter().enumerate() {
        let mut keys = ctx.keys();
        let text = keys.string(key)?.map(StringValue::text);
        let bytes = text.as_deref().unwrap_or_default();
        if index == 0 { result.extend_from_slice(bytes) } else { combine(&mut result, bytes) }
    }
    Ok(result)
}

fn by(op: BitOp) -> impl Fn(&mut Vec<u8>, &[u8]) {
    move |result, bytes| bits::combine_into(op, result, bytes)
}

/// The bits of `kept` that `removed` lacks.
fn without(mut kept: Vec<u8>, removed: &[u8]) -> Vec<u8> {
    bits::combine_into(BitOp::Or, &mut kept, removed);
    bits::combine_into(BitOp::Xor, &mut kept, removed);
    kept
}

/// The bits that exactly one source has.
fn exactly_one(ctx: &mut Ctx<'_>, sources: &[&[u8]], len: usize) -> Result<Vec<u8>, CommandError> {
    let mut repeated = Vec::with_capacity(len);
    let any = fold(ctx, sources, len, |any, bytes| {
        repeated.resize(any.len(), 0);
        repeated
            .iter_mut()
            .zip(&*any)
            .zip(bytes)
            .for_each(|((twice, any), new)| *twice |= any & new);
        bits::combine_into(BitOp::Or, any, bytes);
    })?;
    Ok(without(any, &repeated))
}

/// DIFF, DIFF1 and ANDOR relate the first source to the union of the others.
fn relate(
    ctx: &mut Ctx<'_>,
    name: &str,
    sources: &[&[u8]],
    len: usize,
) -> Result<Vec<u8>, CommandError> {
    if sources.len() < 2 {
        return Err(CommandError::text(format!(
            "ERR BITOP {name} must be called with at least two source keys."
        )));
    }
    let mut first = fold(ctx, &sources[..1], len, by(BitOp::Or))?;
    let others = fold(ctx, &sources[1..], len, by(BitOp::Or))?;
    Ok(match name {
        "DIFF" => without(first, &others),
        "DIFF1" => without(others, &first),
        _ => {
            bits::combine_into(BitOp::And, &mut first, &others);
            first
        }
    })
}

/// `BITOP AND|OR|XOR|NOT|DIFF|DIFF1|ANDOR|ONE target key...`
pub(super) fn bitop(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let (target, sources) = (args[2], &args[3..]);
    let name = String::from_utf8_lossy(args[1]).to_ascii_uppercase();
    let (len, mut reservation) = (result_bytes(ctx, sources), ctx.reservation());
    let is_simple = matches!(name.as_str(), "AND" | "OR" | "XOR" | "NOT");
    reservation.take(if is_simple { len } else { 2 * len })?;
    ctx.keep_result(&mut reservation, target, len)?;
    let result = match name.as_str() {
        "AND" => fold(ctx, sources, len, by(BitOp::And))?,
        "OR" => fold(ctx, sources, len, by(BitOp::Or))?,
        "XOR" => fold(ctx, sources, len, by(BitOp::Xor))?,
        "NOT" if sources.len() == 1 => {
            let mut result = fold(ctx, sources, len, by(BitOp::Or))?;
            bits::invert(&mut result);
            result
        }
        "NOT" => {
            return Err(CommandError::new(
                "ERR BITOP NOT must be called with a single source key.",
            ));
        }
        "ONE" => exactly_one(ctx, sources, len)?,
        "DIFF" | "DIFF1" | "ANDOR" => relate(ctx, &name, sources, len)?,
        _ => return Err(CommandError::SYNTAX),
    };
    if !is_simple {
        ctx.effect_needs(Feature::Redis8);
    }
    let len = result.len();
    if len > 0 {
        ctx.keys().set(target, StringValue::raw(result), None);
        ctx.changed_by(Class::String, "set", target);
    } else if ctx.keys().remove(target) {
        ctx.changed_by(Class::Generic, "del", target);
    }
    ctx.reply.integer(len as i64);
    DONE
}
