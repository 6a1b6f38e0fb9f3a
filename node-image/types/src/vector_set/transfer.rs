//! Sends a large set to another node in short commands, with its vectors and links as they are.
//!
//! ```text
//!   VADD key STORED dimensions settings inputs (name attributes vector scales links)*
//! ```
//!
//! An ordinary VADD would quantize each vector a second time, and search the graph for it. Here the
//! elements come in the order of their keys, each with its links to earlier ones. Links go both
//! ways, so that gives the same graph, and a valid set after every command. `links` has a count and
//! as many positions for each layer, of 32 bits each. Only a replayed command can have this form.

use holdfast_vectors::{NodeId, Vector};

use super::VectorSet;
use super::elements::Element;
use super::projection::Projection;
use super::rdb::{LINKS_MAX, Numbering, decode_vector};
use super::shape::Shape;
use crate::command::Error;
use crate::integer::parse_u64;
use crate::keyspace::Keyspace;
use crate::object::Emit;

pub(super) const KEYWORD: &[u8] = b"STORED";

/// A command ends once it has this many elements, or this many bytes.
const BATCH_ELEMENTS: usize = 50;
const BATCH_BYTES: usize = 16 << 10;

const ELEMENT_ARGS: usize = 5;

const INVALID: Error = Error::new("ERR invalid part of a vector set");

/// Returns false if the projection is not the usual one.
pub(super) fn send(set: &VectorSet, key: &[u8], emit: &mut Emit<'_>) -> bool {
    let shape = &set.shape;
    if shape.projection.as_ref().is_some_and(|projection| projection.other.is_some()) {
        return false;
    }
    let header = [shape.dimensions as u64, shape.settings(), shape.inputs() as u64];
    let header = header.map(|number| number.to_string().into_bytes());
    let numbering = Numbering::of(&set.graph);
    let mut elements = numbering.ids.iter().zip(0..).filter_map(|(id, at)| {
        let (element, stored, mut links) = (set.elements.get(*id)?, set.stored(*id), Vec::new());
        for mut others in numbering.layers(&set.graph, *id) {
            others.retain(|other| *other < at);
            links.extend(
                [others.len() as u32].iter().chain(&others).flat_map(|it| it.to_le_bytes()),
            );
        }
        let attributes = element.attributes.as_deref().unwrap_or_default().to_vec();
        let scales = stored.scales().to_string().into_bytes();
        Some([element.name.to_vec(), attributes, stored.bytes, scales, links])
    });
    loop {
        let (mut batch, mut bytes) = (Vec::<[_; ELEMENT_ARGS]>::new(), 0);
        while batch.len() < BATCH_ELEMENTS
            && bytes < BATCH_BYTES
            && let Some(element) = elements.next()
        {
            bytes += element.iter().map(Vec::len).sum::<usize>();
            batch.push(element);
        }
        if batch.is_empty() {
            return true;
        }
        let rest = header.iter().chain(batch.as_flattened()).map(Vec::as_slice);
        emit(&[b"VADD", key, KEYWORD].into_iter().chain(rest).collect::<Vec<_>>());
    }
}

/// `args` follow the keyword.
pub(super) fn receive(keys: &mut dyn Keyspace, key: &[u8], args: &[&[u8]]) -> Result<(), Error> {
    let (shape, parts) = parse(args).ok_or(INVALID)?;
    match keys.get::<VectorSet>(key)? {
        Some(set) if set.shape != shape => Err(INVALID),
        Some(_) => keys.modify(key, |set| append(set, parts)).map(drop),
        None => {
            let mut set = VectorSet::new(shape);
            append(&mut set, parts)?;
            keys.put(key, Box::new(set));
            Ok(())
        }
    }
}

/// An element, its vector, and its neighbors in each layer.
type Part = (Element, Vector, Vec<Vec<NodeId>>);

fn parse(args: &[&[u8]]) -> Option<(Shape, Vec<Part>)> {
    let ([dimensions, settings, inputs], rest) = args.split_first_chunk()?;
    let mut shape = Shape::decode(parse_u64(dimensions)?, parse_u64(settings)?)?;
    let inputs = parse_u64(inputs)? as usize;
    // Redis indexes the matrix with 32 bits.
    u32::try_from(inputs.checked_mul(shape.dimensions)?).ok()?;
    shape.projection = (inputs > 0).then(|| Projection::new(inputs));
    let (all @ [_, ..], []) = rest.as_chunks::<ELEMENT_ARGS>() else { return None };
    let space = shape.space();
    let part = |[name, attributes, bytes, scales, links]: &[&[u8]; ELEMENT_ARGS]| {
        let (vector, length) = decode_vector(&space, bytes, parse_u64(scales)?)?;
        let (mut links, []) = links.as_chunks() else { return None };
        let mut layers = Vec::new();
        while let Some(count) = links.split_off_first() {
            let others = links.split_off(..u32::from_le_bytes(*count) as usize)?;
            layers.push(others.iter().map(|id| NodeId(u32::from_le_bytes(*id))).collect());
        }
        Some((Element::new(name, attributes, length), vector, layers))
    };
    Some((shape, all.iter().map(part).collect::<Option<_>>()?))
}

/// Nothing has been removed from a set that is arriving, so a position is an ID. That holds after a
/// snapshot too. If a part is invalid, those before it are taken back.
fn append(set: &mut VectorSet, parts: Vec<Part>) -> Result<(), Error> {
    let mut added = Vec::new();
    for (element, vector, layers) in parts {
        let key = set.last_key + 1;
        let is_new = set.elements.find(&element.name).is_none();
        let id = is_new.then(|| set.edit_graph(|it| it.append(key, vector, &layers, LINKS_MAX)));
        let Some(id) = id.flatten() else {
            added.iter().rev().for_each(|name: &std::sync::Arc<[u8]>| _ = set.remove(name));
            return Err(INVALID);
        };
        set.last_key = key;
        added.push(element.name.clone());
        set.elements.insert(id, element);
    }
    Ok(())
}
