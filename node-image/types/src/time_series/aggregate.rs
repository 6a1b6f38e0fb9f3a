//! Time buckets, and the aggregators that reduce the samples of one to a value.
//!
//! An accumulator holds what Redis saves for the open bucket of a compaction rule, so that either
//! server can continue the other's bucket.

use super::chunk::{Sample, canonical};
use crate::command::is_keyword;
use crate::format::{DecodeError, Field, Input};

/// Divides time into buckets, one of which starts at `align`. Both are at most `TIME_MAX`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Grid {
    pub(super) duration: u64,
    pub(super) align: u64,
}

/// The times from `start` up to, but without, `end`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Bucket {
    pub(super) start: u64,
    pub(super) end: u64,
}

impl Grid {
    /// The bucket of a time. The one that would start before 0 is shorter.
    pub(super) fn bucket(self, time: u64) -> Bucket {
        let offset = (time as i64 - self.align as i64).rem_euclid(self.duration as i64) as u64;
        Bucket { start: time.saturating_sub(offset), end: time + (self.duration - offset) }
    }
}

/// The numbers are those of the RDB form.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Aggregator {
    Min = 1,
    Max,
    Sum,
    Avg,
    Count,
    First,
    Last,
    Range,
    StdP,
    StdS,
    VarP,
    VarS,
    Twa,
    CountNan,
    CountAll,
}

const NAMES: [(Aggregator, &str); 15] = [
    (Aggregator::Min, "min"),
    (Aggregator::Max, "max"),
    (Aggregator::Sum, "sum"),
    (Aggregator::Avg, "avg"),
    (Aggregator::Count, "count"),
    (Aggregator::First, "first"),
    (Aggregator::Last, "last"),
    (Aggregator::Range, "range"),
    (Aggregator::StdP, "std.p"),
    (Aggregator::StdS, "std.s"),
    (Aggregator::VarP, "var.p"),
    (Aggregator::VarS, "var.s"),
    (Aggregator::Twa, "twa"),
    (Aggregator::CountNan, "countnan"),
    (Aggregator::CountAll, "countall"),
];

impl Aggregator {
    pub(super) fn parse(arg: &[u8]) -> Option<Self> {
        NAMES.iter().find(|(_, name)| is_keyword(arg, name)).map(|(it, _)| *it)
    }

    pub(super) fn from_code(code: u64) -> Option<Self> {
        NAMES.iter().map(|(it, _)| *it).find(|it| *it as u64 == code)
    }

    pub(super) fn name(self) -> &'static str {
        NAMES.iter().find(|(it, _)| *it == self).map_or("", |(_, name)| name)
    }

    pub(super) fn is_count(self) -> bool {
        matches!(self, Self::Count | Self::CountNan | Self::CountAll)
    }

    /// Whether a sample with this value counts.
    pub(super) fn accepts(self, value: f64) -> bool {
        self == Self::CountAll || value.is_nan() == (self == Self::CountNan)
    }
}

/// The area under the line through the samples, within a bucket.
#[derive(Debug, Clone, Copy, Default)]
struct Area {
    sum: f64,
    bucket: Bucket,
    /// Where the area begins: at the first sample, unless there is one before the bucket.
    from: u64,
    count: u64,
    previous: Sample,
    has_earlier: bool,
}

impl Area {
    fn add(&mut self, sample: Sample) {
        if self.count > 0 {
            self.sum += trapezoid(self.previous, sample);
        } else if self.has_earlier {
            self.from = self.bucket.start;
            self.sum += trapezoid(interpolated(self.previous, sample, self.from), sample);
        } else {
            self.from = sample.time;
        }
        (self.previous, self.count) = (sample, self.count.saturating_add(1));
    }

    fn mean(&self, next: Option<Sample>) -> f64 {
        let edge = next.map(|next| interpolated(self.previous, next, self.bucket.end));
        let sum = edge.map_or(self.sum, |edge| self.sum + trapezoid(self.previous, edge));
        match edge.unwrap_or(self.previous).time.abs_diff(self.from) {
            0 => self.previous.value,
            duration => sum / duration as f64,
        }
    }
}

/// The point at `time` on the line between two samples.
pub(super) fn interpolated(a: Sample, b: Sample, time: u64) -> Sample {
    let rise = time.abs_diff(a.time) as f64 * (b.value - a.value);
    Sample { time, value: a.value + rise / b.time.abs_diff(a.time) as f64 }
}

fn trapezoid(a: Sample, b: Sample) -> f64 {
    (a.value + b.value) * b.time.abs_diff(a.time) as f64 / 2.0
}

#[derive(Debug, Clone, Copy)]
enum State {
    Extremes { max: f64, min: f64 },
    Single(f64),
    First(Option<f64>),
    // Once the sum would overflow, `total` is the mean itself.
    Mean { total: f64, count: f64, is_divided: bool },
    Moments { sum: f64, squares: f64, count: u64 },
    Area(Area),
}

/// An aggregator, and its state after some samples.
#[derive(Debug, Clone, Copy)]
pub(super) struct Accumulator {
    pub(super) aggregator: Aggregator,
    state: State,
}

impl Accumulator {
    pub(super) fn new(aggregator: Aggregator) -> Self {
        use Aggregator as A;
        let state = match aggregator {
            A::Min | A::Max | A::Range => State::Extremes { max: f64::MIN, min: f64::MAX },
            A::Sum | A::Last | A::Count | A::CountNan | A::CountAll => State::Single(0.0),
            A::First => State::First(None),
            A::Avg => State::Mean { total: 0.0, count: 0.0, is_divided: false },
            A::StdP | A::StdS | A::VarP | A::VarS => {
                State::Moments { sum: 0.0, squares: 0.0, count: 0 }
            }
            A::Twa => State::Area(Area::default()),
        };
        Self { aggregator, state }
    }

    /// An empty accumulator that knows the last sample before its bucket, which `twa` needs.
    pub(super) fn after(aggregator: Aggregator, previous: Option<Sample>) -> Self {
        let mut new = Self::new(aggregator);
        if let (State::Area(area), Some(previous)) = (&mut new.state, previous) {
            (area.previous, area.has_earlier) = (previous, true);
        }
        new
    }

    /// The empty accumulator of the next bucket.
    pub(super) fn successor(&self) -> Self {
        let previous = match self.state {
            State::Area(area) if area.count > 0 || area.has_earlier => Some(area.previous),
            _ => None,
        };
        Self::after(self.aggregator, previous)
    }

    /// Adds a later sample, which the aggregator accepts.
    pub(super) fn add(&mut self, sample: Sample, bucket: Bucket) {
        let value = sample.value;
        match &mut self.state {
            State::Extremes { max, min } => {
                // `f64::max` may return either of two zeros.
                *max = if value > *max { value } else { *max };
                *min = if value < *min { value } else { *min };
            }
            State::Single(last) if self.aggregator == Aggregator::Last => *last = value,
            State::Single(sum) => *sum += if self.aggregator.is_count() { 1.0 } else { value },
            State::First(first) => *first = first.or(Some(value)),
            State::Mean { total, count, is_divided } => {
                *count += 1.0;
                if *is_divided || (*total + value).is_infinite() {
                    let weight = if *is_divided { *count - 1.0 } else { 1.0 };
                    (*total, *is_divided) = (*total / *count * weight + value / *count, true);
                } else {
                    *total += value;
                }
            }
            State::Moments { sum, squares, count } => {
                *sum += value;
                *squares += value * value;
                *count = count.saturating_add(1);
            }
            State::Area(area) => {
                area.bucket = bucket;
                area.add(sample);
            }
        }
    }

    /// The result after at least one sample. `next` is the first sample after the bucket.
    pub(super) fn value(&self, next: Option<Sample>) -> f64 {
        use Aggregator as A;
        match (self.state, self.aggregator) {
            (State::Extremes { max, .. }, A::Max) => max,
            (State::Extremes { min, .. }, A::Min) => min,
            (State::Extremes { max, min }, _) => max - min,
            (State::Single(value), _) => value,
            (State::First(first), _) => first.unwrap_or(f64::NAN),
            (State::Mean { total, is_divided: true, .. }, _) => total,
            (State::Mean { total, count, .. }, _) => total / count,
            (State::Moments { count: 1, .. }, _) => 0.0,
            (State::Moments { sum, squares, count }, aggregator) => {
                let (count, mean) = (count as f64, sum / count as f64);
                let mut variance =
                    (squares - 2.0 * sum * sum / count + mean * mean * count) / count;
                if matches!(aggregator, A::StdS | A::VarS) {
                    variance = variance * count / (count - 1.0);
                }
                // Rounding can make it negative.
                let variance = variance.clamp(0.0, f64::INFINITY);
                if matches!(aggregator, A::StdP | A::StdS) { variance.sqrt() } else { variance }
            }
            (State::Area(area), _) => area.mean(next),
        }
    }

    /// Whether the state shows that there was no sample. That of a sum, for one, cannot.
    pub(super) fn is_surely_empty(&self) -> bool {
        match self.state {
            State::Extremes { max, min } => max == f64::MIN && min == f64::MAX,
            State::Single(_) => false,
            State::First(first) => first.is_none(),
            State::Mean { count, .. } => count.is_nan() || count < 1.0,
            State::Moments { count, .. } | State::Area(Area { count, .. }) => count == 0,
        }
    }

    pub(super) fn fields(&self) -> Vec<Field<'static>> {
        let (double, number) = (|value| Field::Double(canonical(value)), Field::Unsigned);
        match self.state {
            State::Extremes { max, min } => vec![double(max), double(min)],
            State::Single(value) => vec![double(value)],
            State::First(it) => vec![double(it.unwrap_or(0.0)), number(it.is_none().into())],
            State::Mean { total, count, is_divided } => {
                vec![double(total), double(count), number(is_divided.into())]
            }
            State::Moments { sum, squares, count } => {
                vec![double(sum), double(squares), number(count)]
            }
            State::Area(Area { sum, bucket, from, count, previous, has_earlier }) => {
                let to = if count > 0 { previous.time } else { 0 };
                let rest = [bucket.start, bucket.end, from, to, (!has_earlier).into(), count, 0];
                let head = [double(sum), number(previous.time), double(previous.value)];
                head.into_iter().chain(rest.map(number)).collect()
            }
        }
    }

    pub(super) fn decode(
        aggregator: Aggregator,
        version: u16,
        fields: &mut dyn Input,
    ) -> Result<Self, DecodeError> {
        let mut new = Self::new(aggregator);
        match &mut new.state {
            State::Extremes { max, min } => {
                (*max, *min) = (fields.double()?, fields.double()?);
                if version < 6 {
                    fields.text()?;
                }
            }
            State::Single(value) => {
                *value = fields.double()?;
                if (3..7).contains(&version) {
                    fields.unsigned()?;
                }
            }
            State::First(first) => {
                let value = fields.double()?;
                *first = (version < 3 || fields.unsigned()? == 0).then_some(value);
            }
            State::Mean { total, count, is_divided } => {
                (*total, *count) = (fields.double()?, fields.double()?);
                *is_divided = version >= 4 && fields.unsigned()? != 0;
            }
            State::Moments { sum, squares, count } => {
                (*sum, *squares, *count) = (fields.double()?, fields.double()?, fields.unsigned()?);
            }
            State::Area(area) => {
                area.sum = fields.double()?;
                area.previous = Sample { time: fields.unsigned()?, value: fields.double()? };
                area.bucket = Bucket { start: fields.unsigned()?, end: fields.unsigned()? };
                (area.from, _) = (fields.unsigned()?, fields.unsigned()?);
                area.has_earlier = fields.unsigned()? == 0;
                (area.count, _) = (fields.unsigned()?, fields.unsigned()?);
            }
        }
        Ok(new)
    }
}
