//! VSIM: the elements that are nearest to a vector.

use holdfast_vectors::{NodeId, Vector};
use holdfast_wire::resp::ReplyBuf;

use super::VectorSet;
use super::arguments::{DIMENSIONS_MAX, EF_MAX, parse_double, parse_within, take_vector};
use super::filter::Filter;
use super::read::reply_attributes;
use super::shape::Stored;
use crate::command::{Error, is_keyword};
use crate::integer::parse_u64;
use crate::keyspace::{Keyspace, SMALL_NEED_BYTES, key_of, out_of_memory};

const COUNT_DEFAULT: usize = 10;
const EF_DEFAULT: usize = 100;

/// Without FILTER-EF, a filtered search follows the links of this many nodes for each result.
const EFFORT_PER_RESULT: usize = 100;

/// The memory for an element that a search keeps, and for the parsed form of a filter.
const CANDIDATE_BYTES: usize = 64;
const FILTER_BYTES_PER_BYTE: usize = 128;

struct Options<'a> {
    has_scores: bool,
    has_attributes: bool,
    is_exact: bool,
    count: usize,
    /// The greatest distance, from 0 to 1.
    epsilon: f32,
    ef: usize,
    filter: Option<Filter<'a>>,
    effort: Option<usize>,
}

impl<'a> Options<'a> {
    fn parse(mut rest: &[&'a [u8]]) -> Result<Self, Error> {
        let mut own = Self {
            has_scores: false,
            has_attributes: false,
            is_exact: false,
            count: COUNT_DEFAULT,
            epsilon: 2.0,
            ef: EF_DEFAULT,
            filter: None,
            effort: None,
        };
        while let Some(option) = rest.split_off_first() {
            let invalid = Error::new("ERR syntax error in VSIM command");
            let mut value = || rest.split_off_first().copied().ok_or(invalid.clone());
            let mut positive = |name| parse_within(value()?, 1..=usize::MAX, name);
            match option.to_ascii_uppercase().as_slice() {
                b"WITHSCORES" => own.has_scores = true,
                b"WITHATTRIBS" => own.has_attributes = true,
                b"TRUTH" => own.is_exact = true,
                b"NOTHREAD" => {}
                b"COUNT" => own.count = positive("COUNT")?,
                b"FILTER-EF" => own.effort = Some(positive("FILTER-EF")?),
                b"EF" => own.ef = parse_within(value()?, 1..=EF_MAX, "EF")?,
                b"FILTER" => own.filter = Some(Filter::parse(value()?)?),
                b"EPSILON" => {
                    let epsilon = parse_double(value()?).filter(|epsilon| *epsilon > 0.0);
                    own.epsilon = epsilon.ok_or(Error::new("ERR invalid EPSILON"))? as f32;
                }
                _ => return Err(invalid),
            }
        }
        Ok(own)
    }

    fn search(&mut self, set: &VectorSet, query: &Vector) -> Result<Vec<(NodeId, f64)>, Error> {
        let (graph, count) = (&set.graph, self.count.min(set.graph.len()));
        if count > EF_MAX {
            return Err(Error::text(format!("ERR invalid COUNT: VSIM returns at most {EF_MAX}")));
        }
        let effort = match self.filter {
            Some(_) => self.effort.unwrap_or(count * EFFORT_PER_RESULT),
            None => usize::MAX,
        };
        let mut accepts = |id| {
            let attributes = || set.elements.get(id)?.attributes.as_deref();
            self.filter.as_mut().is_none_or(|it| attributes().is_some_and(|text| it.accepts(text)))
        };
        // A walk that would pass every node costs more than a scan.
        let found = if self.is_exact || self.ef.max(count).min(effort - 1) >= graph.len() {
            graph.scan(query, count, &mut accepts)
        } else {
            let visits_max = (effort - 1).saturating_mul(graph.links_max(0));
            graph.nearest(query, count, self.ef, visits_max, &mut accepts).nodes
        };
        self.filter.as_ref().map_or(Ok(()), Filter::check_work)?;
        Ok(found)
    }

    fn reply(&self, set: &VectorSet, found: &[(NodeId, f32)], reply: &mut ReplyBuf) {
        let details = usize::from(self.has_scores) + usize::from(self.has_attributes);
        if details > 0 && reply.is_resp3() {
            reply.map(found.len());
        } else {
            reply.array(found.len() * (1 + details));
        }
        for (id, distance) in found {
            reply.bulk(set.name(*id));
            if details > 1 && reply.is_resp3() {
                reply.array(details);
            }
            if self.has_scores {
                reply.double(1.0 - f64::from(*distance) / 2.0);
            }
            if self.has_attributes {
                reply_attributes(reply, set.elements.get(*id));
            }
        }
    }
}

/// Takes the vector from the front of `rest`. One that has the set's dimensions is not projected.
fn take_query(set: &VectorSet, rest: &mut &[&[u8]]) -> Result<Vector, Error> {
    let shape = &set.shape;
    let numbers = match *rest {
        [format, name, after @ ..] if is_keyword(format, "ELE") => {
            let missing = Error::new("ERR element not found in set");
            *rest = after;
            shape.numbers(&set.stored(set.elements.find(name).ok_or(missing)?.0))
        }
        _ => match take_vector(rest, DIMENSIONS_MAX.max(shape.dimensions).max(shape.inputs()))? {
            numbers if numbers.len() == shape.dimensions => numbers,
            numbers => shape.projected(numbers)?,
        },
    };
    shape.prepared(&numbers).map(|(vector, _)| vector)
}

/// At most what the options make a search take in a set of `len` elements.
fn search_bytes(args: &[&[u8]], len: usize) -> usize {
    let bytes = |[option, value]: &[&[u8]; 2]| {
        if is_keyword(option, "COUNT") || is_keyword(option, "EF") {
            parse_u64(value).map_or(0, |count| len.min(count as usize) * CANDIDATE_BYTES)
        } else {
            usize::from(is_keyword(option, "FILTER")) * value.len() * FILTER_BYTES_PER_BYTE
        }
    };
    args.array_windows().skip(2).map(bytes).sum()
}

pub(super) fn similar(
    keys: &mut dyn Keyspace,
    reply: &mut ReplyBuf,
    args: &[&[u8]],
) -> Result<(), Error> {
    let spare = keys.spare_for(search_bytes(args, u32::MAX as usize));
    let Some(set) = keys.get::<VectorSet>(key_of(args))? else {
        reply.array(0);
        return Ok(());
    };
    if search_bytes(args, set.graph.len()) > spare.max(SMALL_NEED_BYTES) {
        return Err(out_of_memory("a search with this COUNT, EF and FILTER", spare));
    }
    let mut rest = args.get(2..).unwrap_or_default();
    let query = take_query(set, &mut rest)?;
    let mut options = Options::parse(rest)?;
    let (bytes, range) = set.graph.space().stored(&query);
    let own = Stored { bytes, range, length: 1.0 };
    let measured = |(id, _)| (id, set.shape.distance(&own, &set.stored(id)));
    let mut found: Vec<_> = options.search(set, &query)?.into_iter().map(measured).collect();
    found.retain(|(_, distance)| distance.is_nan() || distance / 2.0 <= options.epsilon);
    found.sort_by(|(_, a), (_, b)| a.is_nan().cmp(&b.is_nan()).then(a.total_cmp(b)));
    options.reply(set, &found, reply);
    Ok(())
}
