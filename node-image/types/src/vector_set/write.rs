//! VADD, VREM and VSETATTR. As in Redis, they publish no keyspace events.

use holdfast_vectors::Storage;
use holdfast_wire::resp::ReplyBuf;

use super::arguments::{
    DIMENSIONS_MAX, EF_MAX, INVALID_VECTOR, parse_within, take_vector, wrong_arity,
};
use super::elements::Element;
use super::projection::Projection;
use super::shape::{M_DEFAULT, M_MAX, Shape};
use super::{VectorSet, transfer};
use crate::command::{Error, is_keyword};
use crate::keyspace::{Keyspace, NO_EVENT, key_of};

const EF_DEFAULT: usize = 200;

/// An insertion holds up all clients, so they get lower limits than in Redis.
const CLIENT_EF_MAX: usize = 10_000;
const CLIENT_M_MAX: usize = 512;
const CLIENT_WEIGHTS_MAX: usize = 1 << 24;

/// What VADD was asked to do.
struct Addition<'a> {
    /// That of a new set. An existing one must agree with it.
    shape: Shape,
    numbers: Vec<f32>,
    name: &'a [u8],
    attributes: Option<&'a [u8]>,
    ef: usize,
}

impl<'a> Addition<'a> {
    /// Redis 8.0 has no limit of dimensions, and can project to more than it was given.
    fn parse(mut rest: &[&'a [u8]], is_replay: bool) -> Result<Self, Error> {
        let mut outputs = None;
        if let [option, count, after @ ..] = rest
            && is_keyword(option, "REDUCE")
        {
            let count = parse_within(count, 1..=usize::MAX, "").or(Err(INVALID_VECTOR))?;
            // Redis keeps only 32 bits of it.
            (outputs, rest) = (Some(count as u32 as usize).filter(|count| *count > 0), after);
        }
        let numbers = take_vector(&mut rest, if is_replay { usize::MAX } else { DIMENSIONS_MAX })?;
        let dimensions = outputs.unwrap_or(numbers.len());
        if dimensions > numbers.len().max(if is_replay { DIMENSIONS_MAX } else { 0 }) {
            return Err(INVALID_VECTOR);
        }
        let projection = outputs.map(|_| Projection::new(numbers.len()));
        let shape = Shape { storage: Storage::Q8, dimensions, m: M_DEFAULT, projection };
        let name = *rest.split_off_first().ok_or_else(|| wrong_arity("VADD"))?;
        let mut own = Self { shape, numbers, name, attributes: None, ef: EF_DEFAULT };
        while let Some(option) = rest.split_off_first() {
            let invalid = Error::new("ERR invalid option after element");
            let mut value = || rest.split_off_first().copied().ok_or(invalid.clone());
            match option.to_ascii_uppercase().as_slice() {
                b"CAS" => {}
                b"NOQUANT" => own.shape.storage = Storage::Float32,
                b"Q8" => own.shape.storage = Storage::Q8,
                b"BIN" => own.shape.storage = Storage::Binary,
                b"EF" => own.ef = parse_within(value()?, 1..=EF_MAX, "EF")?,
                b"M" => own.shape.m = parse_within(value()?, 4..=M_MAX, "M")?,
                b"SETATTR" => own.attributes = Some(value()?),
                _ => return Err(invalid),
            }
        }
        Ok(own)
    }

    /// A set that was imported with a larger shape still takes elements.
    fn check_cost(&self, is_new_set: bool) -> Result<(), Error> {
        let Shape { m, dimensions, .. } = self.shape;
        let weights = self.shape.inputs().saturating_mul(dimensions);
        let (name, limit) = if self.ef > CLIENT_EF_MAX {
            ("EF", CLIENT_EF_MAX)
        } else if is_new_set && m > CLIENT_M_MAX {
            ("M", CLIENT_M_MAX)
        } else if is_new_set && weights > CLIENT_WEIGHTS_MAX {
            ("REDUCE", CLIENT_WEIGHTS_MAX / self.numbers.len())
        } else {
            return Ok(());
        };
        Err(Error::text(format!("ERR invalid {name}: this VADD allows at most {limit}")))
    }

    fn check_shape(&self, existing: &Shape) -> Result<(), Error> {
        let (asked, found) = (&self.shape, self.numbers.len());
        let reduced = asked.projection.as_ref().map(|_| asked.dimensions);
        let dimensions = if existing.projection.is_some() { reduced } else { Some(found) };
        Err(if asked.storage != existing.storage {
            Error::new("ERR asked quantization mismatch with existing vector set")
        } else if asked.m != existing.m {
            Error::new("ERR asked M value mismatch with existing vector set")
        } else if dimensions != Some(existing.dimensions) {
            existing.mismatch(found)
        } else if reduced.is_some() && existing.projection.is_none() {
            Error::new("ERR cannot add projection to existing set without projection")
        } else {
            return Ok(());
        })
    }

    /// Returns true if the element is new.
    fn apply(self, set: &mut VectorSet) -> Result<bool, Error> {
        self.check_shape(&set.shape)?;
        let (vector, length) = set.shape.prepared(&set.shape.projected(self.numbers)?)?;
        let mut element = Element::new(self.name, self.attributes.unwrap_or_default(), length);
        if let (None, Some((_, old))) = (self.attributes, set.elements.find(self.name)) {
            element.attributes.clone_from(&old.attributes);
        }
        Ok(set.insert(element, vector, self.ef))
    }
}

pub(super) fn add(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let (key, rest) = (key_of(args), args.get(2..).unwrap_or_default());
    let is_new = match rest {
        [transfer::KEYWORD, rest @ ..] if keys.is_replay() => {
            transfer::receive(keys, key, rest).map(|()| true)?
        }
        _ => {
            let addition = Addition::parse(rest, keys.is_replay())?;
            let is_new_set = keys.get::<VectorSet>(key)?.is_none();
            if !keys.is_replay() {
                addition.check_cost(is_new_set)?;
            }
            if is_new_set {
                let mut set = VectorSet::new(addition.shape.clone());
                addition.apply(&mut set)?;
                keys.afford(set.shape.projection_bytes(), "the projection")?;
                keys.put(key, Box::new(set));
                true
            } else {
                keys.modify(key, |set| addition.apply(set))? == Some(true)
            }
        }
    };
    keys.commit(args, NO_EVENT);
    reply.boolean(is_new);
    Ok(())
}

pub(super) fn remove(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let &[_, key, name] = args else { return Err(Error::SYNTAX) };
    let set = keys.get::<VectorSet>(key)?.filter(|set| set.elements.find(name).is_some());
    let len = set.map(|set| set.graph.len());
    match len {
        None => {}
        Some(1) => _ = keys.remove(key),
        Some(_) => _ = keys.modify(key, |set: &mut VectorSet| Ok(set.remove(name)))?,
    }
    if len.is_some() {
        keys.commit(args, NO_EVENT);
    }
    reply.boolean(len.is_some());
    Ok(())
}

pub(super) fn set_attributes(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let &[_, key, name, attributes] = args else { return Err(Error::SYNTAX) };
    let found = keys.get::<VectorSet>(key)?.and_then(|set| set.elements.find(name));
    let changed = found.map(|(id, old)| (id, Element::new(name, attributes, old.length)));
    reply.boolean(changed.is_some());
    if let Some((id, element)) = changed {
        keys.modify(key, |set: &mut VectorSet| {
            set.elements.replace(id, element);
            Ok(())
        })?;
        keys.commit(args, NO_EVENT);
    }
    Ok(())
}
