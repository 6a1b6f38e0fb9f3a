//! The RDB form of a vector set, which includes its graph.
//!
//! ```text
//!   set      dimensions  count  (M << 8 | storage)  flags  [inputs  matrix]  element*
//!   element  name  [attributes]  vector  numbers  id  (version << 24 | level)  layer*  scales
//!   layer    count  capacity  id*  [the longest link, from version 1 on]
//! ```
//!
//! `numbers` counts the fields after it. Nodes are written in version 0, which Redis completes as
//! it loads them, so a save computes no distance. They are numbered from 1 in the order of their
//! keys, so the same graph always has the same bytes.

use holdfast_vectors::{Graph, NodeId, Restoring, SavedNode, Space, Vector};

use super::VectorSet;
use super::elements::Element;
use super::projection::Matrix;
use super::shape::{M_MAX, Shape};
use crate::format::{DecodeError, Decoder, Field, Input};
use crate::object::Object;

const HAS_PROJECTION: u64 = 1;
const HAS_ATTRIBUTES: u64 = 2;

/// Redis refuses more in one layer.
pub(super) const LINKS_MAX: usize = 4 * M_MAX;

/// New nodes count on from the highest.
const ID_MAX: u64 = 1 << 62;

const NEWER: DecodeError = DecodeError::Unsupported("a vector set is newer than Redis 8.8");
const BAD_LINKS: DecodeError = DecodeError::Damaged("a vector set has invalid links or node IDs");
const BAD_PROJECTION: DecodeError =
    DecodeError::Damaged("a vector set's projection has the wrong size");
const BAD_NODE: DecodeError = DecodeError::Damaged("a vector set has an invalid node");

/// The nodes of a graph in the order of their keys.
pub(super) struct Numbering {
    pub(super) ids: Vec<NodeId>,
    /// The reverse of `ids`.
    positions: Vec<u32>,
}

impl Numbering {
    pub(super) fn of(graph: &Graph) -> Self {
        let mut ids: Vec<_> = graph.ids().collect();
        ids.sort_by_cached_key(|id| graph.key(*id));
        let mut positions = vec![0; graph.id_bound() as usize];
        for (NodeId(id), at) in ids.iter().zip(0..) {
            positions.get_mut(*id as usize).into_iter().for_each(|position| *position = at);
        }
        Self { ids, positions }
    }

    /// The ascending positions of a node's neighbors in each layer.
    pub(super) fn layers(&self, graph: &Graph, id: NodeId) -> Vec<Vec<u32>> {
        let layer = |layer| {
            let others = graph.links(id, layer).filter_map(|it| self.positions.get(it.0 as usize));
            let mut others: Vec<_> = others.copied().collect();
            others.sort_unstable();
            others
        };
        (0..=graph.level(id).unwrap_or(0)).map(layer).collect()
    }
}

pub(super) fn fields(set: &VectorSet) -> impl Iterator<Item = Field<'_>> {
    let (shape, has_attributes) = (&set.shape, set.elements.with_attributes() > 0);
    let flags = u64::from(shape.projection.is_some()) * HAS_PROJECTION
        + u64::from(has_attributes) * HAS_ATTRIBUTES;
    let header = [shape.dimensions as u64, set.graph.len() as u64, shape.settings(), flags];
    let projection = shape.projection.iter().flat_map(|projection| {
        let (inputs, outputs) = (projection.inputs as u64, shape.dimensions as u64);
        let rows = (0..shape.dimensions).map(|at| Field::Part(projection.row(at).into()));
        [Field::Unsigned(inputs), Field::Long(4 * inputs * outputs)].into_iter().chain(rows)
    });
    let numbering = Numbering::of(&set.graph);
    let elements = (0..numbering.ids.len()).filter_map(move |at| {
        let id = *numbering.ids.get(at)?;
        let (element, stored) = (set.elements.get(id)?, set.stored(id));
        let layers = numbering.layers(&set.graph, id);
        let mut numbers = vec![at as u64 + 1, layers.len() as u64 - 1];
        for (layer, others) in layers.iter().enumerate() {
            let capacity = others.len().max(set.graph.links_max(layer));
            numbers.extend([others.len() as u64, capacity as u64]);
            numbers.extend(others.iter().map(|other| u64::from(*other) + 1));
        }
        numbers.push(stored.scales());
        let attributes = has_attributes.then(|| element.attributes.as_deref().unwrap_or_default());
        let texts = std::iter::once(&*element.name).chain(attributes).map(Into::into);
        let numbers = [numbers.len() as u64].into_iter().chain(numbers).map(Field::Unsigned);
        Some(texts.chain([stored.bytes.into()]).map(Field::Text).chain(numbers))
    });
    header.map(Field::Unsigned).into_iter().chain(projection).chain(elements.flatten())
}

pub(super) fn begin(version: u16) -> Result<Box<dyn Decoder>, DecodeError> {
    if version > 0 { Err(NEWER) } else { Ok(Box::new(Reading(None))) }
}

/// `None` before the header.
#[derive(Debug)]
struct Reading(Option<Partial>);

#[derive(Debug)]
struct Partial {
    set: VectorSet,
    graph: Restoring,
    /// The projection until it is complete, with the bytes that are left of it.
    matrix: Option<(Matrix, u64)>,
    has_attributes: bool,
    read: u32,
    count: u32,
}

impl Decoder for Reading {
    fn step(&mut self, input: &mut dyn Input) -> Result<Option<Box<dyn Object>>, DecodeError> {
        match &mut self.0 {
            None => self.0 = Some(decode_header(input)?),
            Some(partial) if partial.matrix.is_some() => partial.add_weights(input)?,
            Some(partial) => partial.add_element(input)?,
        }
        let Some(Partial { mut set, graph, .. }) = self.0.take_if(|it| it.read == it.count) else {
            return Ok(None);
        };
        set.graph = graph.finish().or(Err(BAD_LINKS))?;
        Ok(Some(Box::new(set)))
    }
}

fn decode_header(fields: &mut dyn Input) -> Result<Partial, DecodeError> {
    let (dimensions, count, settings) =
        (fields.unsigned()?, fields.unsigned()?, fields.unsigned()?);
    let flags = fields.unsigned()?;
    if flags > HAS_PROJECTION | HAS_ATTRIBUTES {
        return Err(NEWER);
    }
    let shape = Shape::decode(dimensions, settings)
        .filter(|_| (1..u32::MAX.into()).contains(&count))
        .ok_or(DecodeError::Damaged("a vector set has an invalid size or quantization"))?;
    let matrix = match flags & HAS_PROJECTION {
        0 => None,
        _ => Some((Matrix::new(fields.unsigned()?).ok_or(BAD_PROJECTION)?, 0)),
    };
    let (graph, has_attributes) =
        (Restoring::new(shape.space(), shape.m), flags & HAS_ATTRIBUTES != 0);
    Ok(Partial {
        set: VectorSet::new(shape),
        graph,
        matrix,
        has_attributes,
        read: 0,
        count: count as u32,
    })
}

impl Partial {
    fn add_weights(&mut self, fields: &mut dyn Input) -> Result<(), DecodeError> {
        if let Some((matrix, left)) = &mut self.matrix {
            let part;
            (part, *left) = fields.part(*left)?;
            matrix.push(&part);
        }
        if let Some((matrix, _)) = self.matrix.take_if(|(_, left)| *left == 0) {
            let shape = &mut self.set.shape;
            shape.projection = Some(matrix.finish(shape.dimensions).ok_or(BAD_PROJECTION)?);
        }
        Ok(())
    }

    fn add_element(&mut self, fields: &mut dyn Input) -> Result<(), DecodeError> {
        let (set, name) = (&mut self.set, fields.text()?);
        let attributes = if self.has_attributes { fields.text()? } else { Vec::new() };
        let (node, length) = decode_node(&set.shape.space(), fields)?;
        if set.elements.find(&name).is_some() {
            return Err(DecodeError::Damaged("a vector set has an element twice"));
        }
        set.elements.insert(NodeId(self.read), Element::new(&name, &attributes, length));
        set.last_key = set.last_key.max(node.key);
        self.read += 1;
        self.graph.push(node).or(Err(BAD_LINKS))
    }
}

/// With the vector's length.
fn decode_node(space: &Space, fields: &mut dyn Input) -> Result<(SavedNode, f32), DecodeError> {
    let (bytes, mut left) = (fields.text()?, fields.unsigned()?);
    let mut next = || {
        left = left.checked_sub(1).ok_or(BAD_NODE)?;
        fields.unsigned()
    };
    let (id, layout) = (next()?, next()?);
    let (version, level) = ((layout >> 24) as u8, layout as u8);
    if version > 1 {
        return Err(NEWER);
    }
    let mut layers = Vec::new();
    for _ in 0..=level {
        let (count, capacity) = (next()?, next()?);
        if count > capacity || capacity > LINKS_MAX as u64 {
            return Err(BAD_NODE);
        }
        layers.push((0..count).map(|_| next()).collect::<Result<_, _>>()?);
        if version > 0 {
            next()?;
        }
    }
    let vector = decode_vector(space, &bytes, next()?);
    let (vector, length) = vector.filter(|_| left == 0 && id <= ID_MAX).ok_or(BAD_NODE)?;
    Ok((SavedNode::new(id, vector, layers), length))
}

/// A vector and its length, from its bytes and [`super::shape::Stored::scales`].
pub(super) fn decode_vector(space: &Space, bytes: &[u8], scales: u64) -> Option<(Vector, f32)> {
    let [range, length] = [(scales >> 32) as u32, scales as u32].map(f32::from_bits);
    Some((space.from_stored(bytes, range).ok()?, length))
}
