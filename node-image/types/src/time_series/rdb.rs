//! The RDB form, `TSDB-TYPE`. A number in brackets is the version that added a field.
//!
//! ```text
//!   name  retention  chunk size  encoding[1]  last time[2]  last value[2]  samples[2]  policy[3]
//!   has source[2]  source  ignored time[8]  ignored difference[8]
//!   count (name value)*
//!   count (destination duration alignment[6] aggregator start has-samples[9] accumulator)*
//!   count chunk*                      before version 2: count (time value)*
//! ```
//!
//! Version 8 is written, which every Redis 8 reads. A bucket without samples, for which version 9
//! has a flag, is written as one that has not started.

use std::borrow::Cow;

use super::aggregate::{Accumulator, Aggregator, Grid};
use super::chunk::{Sample, TIME_MAX};
use super::rule::{RULES_MAX, Rule};
use super::samples::{CHUNK_BYTES_MAX, CHUNK_BYTES_MIN, Samples};
use super::series::{LABELS_MAX, Labels, Policy, Series};
use crate::format::{DecodeError, Decoder, Field, Format, Input};
use crate::object::Object;

pub(super) const FORMAT: Format = Format::Records { name: "TSDB-TYPE", version: 8, begin };

const VERSION_MAX: u16 = 9;
const PLAIN: u64 = 1;
const COMPRESSED: u64 = 2;
const NOT_STARTED: u64 = u64::MAX;

const OUT_OF_RANGE: DecodeError =
    DecodeError::Damaged("a setting of a time series is out of range");

pub(super) fn fields(series: &Series) -> impl Iterator<Item = Field<'_>> {
    let (text, number) = (|bytes| Field::Text(Cow::Borrowed(bytes)), Field::Unsigned);
    let (samples, last) = (&series.samples, series.samples.last().unwrap_or_default());
    let mut head = vec![
        text(&*series.name),
        number(series.retention_ms),
        number(samples.chunk_bytes as u64),
        number(if samples.is_plain() { PLAIN } else { COMPRESSED }),
        number(last.time),
        Field::Double(last.value),
        number(samples.len() as u64),
        number(series.policy.map_or(0, |policy| policy as u64)),
        number(series.source.is_some().into()),
    ];
    head.extend(series.source.as_deref().map(text));
    head.extend([number(series.ignore_ms), Field::Double(series.ignore_difference)]);
    head.push(number(series.labels.pairs().len() as u64));
    head.extend(series.labels.pairs().iter().flat_map(|(name, value)| [text(name), text(value)]));
    head.push(number(series.rules.len() as u64));
    for Rule { destination, grid, open, accumulator } in &series.rules {
        head.push(text(destination));
        let start = open.unwrap_or(NOT_STARTED);
        head.extend([grid.duration, grid.align, accumulator.aggregator as u64, start].map(number));
        head.extend(accumulator.fields());
    }
    head.push(number(samples.chunks().len() as u64));
    head.into_iter().chain(samples.chunks().flat_map(|(chunk, size)| chunk.fields(size)))
}

fn begin(version: u16) -> Result<Box<dyn Decoder>, DecodeError> {
    if version > VERSION_MAX {
        return Err(DecodeError::Unsupported("a time series has a version above 9"));
    }
    Ok(Box::new(Reading { version, series: None }))
}

/// Codes each chunk as it arrives, because Redis' form can be several times its size.
#[derive(Debug)]
struct Reading {
    version: u16,
    /// With the number of chunks that it still needs. `None` before the header.
    series: Option<(Series, u64)>,
}

impl Decoder for Reading {
    fn step(&mut self, input: &mut dyn Input) -> Result<Option<Box<dyn Object>>, DecodeError> {
        if let Some((Series { samples, .. }, left)) = &mut self.series {
            if self.version < 2 {
                let sample = Sample { time: input.unsigned()?, value: input.double()? };
                samples.push_decoded(sample, samples.chunk_bytes)?;
            } else {
                samples.decode_chunk(input)?;
            }
            *left -= 1;
        } else {
            self.series = Some((decode_header(self.version, input)?, input.unsigned()?));
        }
        Ok(self.series.take_if(|(_, left)| *left == 0).map(|(series, _)| Box::new(series) as _))
    }
}

fn decode_header(version: u16, fields: &mut dyn Input) -> Result<Series, DecodeError> {
    let (name, retention_ms) = (fields.text()?, time(fields)?);
    // The first versions count samples of 16 bytes, and several allow any size.
    let size = fields.unsigned()?.saturating_mul(if version < 2 { 16 } else { 1 });
    let size = size.clamp(CHUNK_BYTES_MIN as u64, CHUNK_BYTES_MAX as u64).next_multiple_of(8);
    let is_plain = version < 1 || fields.unsigned()? & PLAIN != 0;
    let mut series = Series::new(&name, Samples::new(is_plain, size as usize));
    series.retention_ms = retention_ms;
    if version >= 2 {
        // Redis can save a last sample and a count that disagree with its chunks, and loads them.
        (_, _, _) = (fields.unsigned()?, fields.double()?, fields.unsigned()?);
    }
    series.policy = match if version >= 3 { fields.unsigned()? } else { 0 } {
        0 => None,
        code => Some(Policy::ALL.into_iter().find(|it| *it as u64 == code).ok_or(OUT_OF_RANGE)?),
    };
    if version >= 2 && fields.unsigned()? != 0 {
        series.source = Some(fields.text()?.into());
    }
    if version >= 8 {
        (series.ignore_ms, series.ignore_difference) = (time(fields)?, fields.double()?);
    }
    let labels = (0..count(fields, LABELS_MAX, "a time series has more than 1024 labels")?)
        .map(|_| Ok((fields.text()?.into(), fields.text()?.into())));
    series.labels = Labels::new(labels.collect::<Result<_, _>>()?);
    for _ in 0..count(fields, RULES_MAX, "a time series has more than 128 compaction rules")? {
        series.rules.reserve_exact(1);
        series.rules.push(decode_rule(version, fields)?);
    }
    Ok(series)
}

fn decode_rule(version: u16, fields: &mut dyn Input) -> Result<Rule, DecodeError> {
    let destination = fields.text()?.into();
    let grid =
        Grid { duration: time(fields)?, align: if version >= 6 { time(fields)? } else { 0 } };
    let aggregator = Aggregator::from_code(fields.unsigned()?).ok_or(OUT_OF_RANGE)?;
    let start = fields.unsigned()?;
    let has_samples = version < 9 || fields.unsigned()? != 0;
    let accumulator = Accumulator::decode(aggregator, version, fields)?;
    if grid.duration == 0 || (start > TIME_MAX && start != NOT_STARTED) {
        return Err(OUT_OF_RANGE);
    }
    Ok(if start == NOT_STARTED || !has_samples || accumulator.is_surely_empty() {
        Rule { destination, grid, open: None, accumulator: accumulator.successor() }
    } else {
        Rule { destination, grid, open: Some(start), accumulator }
    })
}

fn time(fields: &mut dyn Input) -> Result<u64, DecodeError> {
    Some(fields.unsigned()?).filter(|time| *time <= TIME_MAX).ok_or(OUT_OF_RANGE)
}

fn count(fields: &mut dyn Input, max: usize, excess: &'static str) -> Result<u64, DecodeError> {
    Some(fields.unsigned()?).filter(|it| *it <= max as u64).ok_or(DecodeError::Unsupported(excess))
}
