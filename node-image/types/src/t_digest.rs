//! t-digests: quantiles of a stream of numbers (Dunning and Ertl, 2019).
//!
//! ```text
//!   settled   (1 x1) (4 x3) (9 x7) (14 x4) (20 x1)     centroids: a mean and a weight
//!   recent    (2 x1) (17 x1)                           the last few, so an insertion is cheap
//!   curve     both, compressed, for reads              a cache that writes discard
//! ```
//!
//! An observation is a centroid of weight 1. When the digest is full, compression joins neighbours,
//! the more the nearer they are to the median. Redis also compresses a digest when it reads or
//! saves it. A replica sees neither, so here a read compresses a copy, and the RDB form lists all
//! centroids as merged. To Redis that is a valid digest with more detail. Compressing twice gives
//! the same as once, so a digest from Redis keeps its answers.
//!
//! Invariants: both lists are sorted, and of equal means the older comes first. Means are finite
//! and between `min` and `max`. Weights are whole, positive and add up to `weight`. Only the merged
//! sequence of the two lists affects the results, so a reloaded digest continues identically.

mod commands;
mod curve;
#[cfg(test)]
mod tests;

use std::any::Any;
use std::cmp::Ordering;
use std::f64::consts::TAU;
use std::sync::{Arc, OnceLock};

use crate::double::ln;
use crate::format::{DecodeError, Field, Fields, Format, Input};
use crate::object::{DataType, Module, Object};
use crate::{heap, unshared};
use curve::{Curve, blend};

pub(crate) static TYPE: DataType = DataType {
    name: "TDIS-TYPE",
    encoding: "raw",
    category: "@tdigest",
    module: Some(Module::BLOOM),
    formats: &[Format::Module { name: "TDIS-TYPE", version: 0, decode }],
    commands: commands::COMMANDS,
    manual: include_str!("t_digest/manual.txt"),
    arrived: None,
};

/// A compression then visits up to 600,000 centroids.
const COMPRESSION_MAX: u32 = 100_000;

/// Weights are doubles in the RDB form, which are exact up to here.
const WEIGHT_MAX: f64 = ((1u64 << 53) - 1) as f64;

/// An insertion moves, and a clone copies, at most this many centroids.
const RECENT_MAX: usize = 512;

#[derive(Debug, Clone, Copy, PartialEq)]
struct Centroid {
    mean: f64,
    weight: f64,
}

#[derive(Debug, Clone)]
struct TDigest {
    compression: u32,
    min: f64,
    max: f64,
    weight: f64,
    compressions: u64,
    settled: Arc<[Centroid]>,
    recent: Vec<Centroid>,
    /// The number and the weight of the centroids added since it was compressed or loaded. Only
    /// TDIGEST.INFO uses them.
    unmerged: (usize, f64),
    curve: OnceLock<Arc<Curve>>,
}

impl TDigest {
    fn new(compression: u32) -> Self {
        Self {
            compression,
            min: f64::MAX,
            max: f64::MIN,
            weight: 0.0,
            compressions: 0,
            settled: Arc::new([]),
            recent: Vec::new(),
            unmerged: (0, 0.0),
            curve: OnceLock::new(),
        }
    }

    /// As Redis reports it. The last slot stays free.
    fn capacity(&self) -> usize {
        6 * self.compression as usize + 10
    }

    fn len(&self) -> usize {
        self.settled.len() + self.recent.len()
    }

    /// What the copies of its centroids take while this many are added.
    fn work_bytes(&self, added: usize) -> usize {
        4 * size_of::<Centroid>() * self.capacity().min(self.len() + added)
    }

    fn centroids(&self) -> impl Iterator<Item = Centroid> {
        interleave(self.settled.iter().copied(), self.recent.iter().copied())
    }

    fn curve(&self) -> &Curve {
        self.curve.get_or_init(|| {
            Arc::new(Curve::new(&self.compressed(self.compression.into()), self.min, self.max))
        })
    }

    /// Whether it can count this many more observations.
    fn has_room_for(&self, weight: f64) -> bool {
        weight <= WEIGHT_MAX - self.weight
    }

    /// The value must be finite.
    fn add(&mut self, value: f64) {
        self.make_room();
        if self.recent.len() == RECENT_MAX {
            self.settle(self.centroids().collect());
        }
        let at = self.recent.partition_point(|centroid| centroid.mean <= value);
        self.recent.insert(at, Centroid { mean: value, weight: 1.0 });
        self.widen(value, value);
        self.count(1, 1.0);
    }

    /// Adds the observations of another digest. This one must not have been reloaded.
    fn absorb(&mut self, other: &Self) {
        if self.unmerged.0 > 0 {
            self.compress();
        }
        let all: Vec<_> = other.curve().centroids().collect();
        let mut rest = all.as_slice();
        while !rest.is_empty() {
            let batch;
            (batch, rest) = rest.split_at(self.make_room().min(rest.len()));
            self.settle(interleave(self.centroids(), batch.iter().copied()).collect());
            self.count(batch.len(), batch.iter().map(|centroid| centroid.weight).sum());
        }
        self.widen(other.min, other.max);
    }

    /// `f64::min` may return either zero when given both, so it would let replicas diverge.
    fn widen(&mut self, min: f64, max: f64) {
        if min < self.min {
            self.min = min;
        }
        if max > self.max {
            self.max = max;
        }
    }

    fn count(&mut self, centroids: usize, weight: f64) {
        self.weight += weight;
        self.unmerged = (self.unmerged.0 + centroids, self.unmerged.1 + weight);
        self.curve.take();
    }

    /// Returns how many centroids fit, at least one.
    fn make_room(&mut self) -> usize {
        if self.len() + 1 >= self.capacity() {
            self.compress();
        }
        self.capacity() - 1 - self.len()
    }

    fn compress(&mut self) {
        let mut compression = f64::from(self.compression);
        let mut centroids = self.compressed(compression);
        // A tiny digest with huge weights can stay full. Halving ends with three centroids.
        while centroids.len() + 1 >= self.capacity() {
            compression /= 2.0;
            centroids = self.compressed(compression);
        }
        self.settle(centroids);
        self.unmerged = (0, 0.0);
        self.compressions = self.compressions.wrapping_add(1);
    }

    /// Replaces all centroids.
    fn settle(&mut self, centroids: Vec<Centroid>) {
        if Arc::strong_count(&self.settled) > 1 {
            unshared::add(heap::shared(size_of_val(&*self.settled)));
        }
        (self.settled, self.recent) = (centroids.into(), Vec::new());
    }

    /// Joins neighbours while their weight stays below a bound, which is proportional to
    /// `q (1 - q)` at the quantiles of both of their ends. The outermost never join.
    fn compressed(&self, compression: f64) -> Vec<Centroid> {
        let total = self.weight;
        let scale = compression / (TAU * total * ln(total.max(2.0)));
        let bound = |rank: f64| rank / total * (1.0 - rank / total);
        let (mut done, mut rank) = (Vec::new(), 0.0);
        let mut centroids = self.centroids();
        let Some(mut open) = centroids.next() else { return done };
        for next in centroids {
            let weight = open.weight + next.weight;
            if weight * scale <= bound(rank) && weight * scale <= bound(rank + weight) {
                let mean = open.mean + (next.mean - open.mean) * next.weight / weight;
                let is_between = (open.mean..=next.mean).contains(&mean);
                open = Centroid { mean: if is_between { mean } else { blend(open, next) }, weight };
            } else {
                rank += open.weight;
                done.push(std::mem::replace(&mut open, next));
            }
        }
        done.push(open);
        done
    }
}

/// Merges two sorted sequences.
fn interleave(
    older: impl Iterator<Item = Centroid>,
    newer: impl Iterator<Item = Centroid>,
) -> impl Iterator<Item = Centroid> {
    let (mut older, mut newer) = (older.peekable(), newer.peekable());
    std::iter::from_fn(move || {
        let limit = older.peek().map_or(f64::INFINITY, |centroid| centroid.mean);
        newer.next_if(|centroid| centroid.mean < limit).or_else(|| older.next())
    })
}

impl Object for TDigest {
    fn data_type(&self) -> &'static DataType {
        &TYPE
    }

    fn share(&self) -> Box<dyn Object> {
        Box::new(self.clone())
    }

    fn heap_bytes(&self) -> usize {
        // A read cannot change the size, so the curve counts before it exists, by an estimate.
        let curve = Curve::heap_bytes_of(self.len().min(self.compression as usize / 2 + 8));
        let recent = heap::array::<Centroid>(self.recent.len().next_power_of_two());
        heap::boxed::<Self>() + heap::shared(size_of_val(&*self.settled)) + recent + curve
    }

    fn fields(&self) -> Box<dyn Iterator<Item = Field<'_>> + '_> {
        let range = [self.compression.into(), self.min, self.max].map(Field::Double);
        let counts = [self.capacity() as u64, self.len() as u64, 0, self.compressions];
        let head = range.into_iter().chain(counts.map(Field::Unsigned));
        let means = self.centroids().map(|centroid| centroid.mean);
        let weights = self.centroids().map(|centroid| centroid.weight);
        let rest = [self.weight, 0.0].into_iter().chain(means).chain(weights);
        Box::new(head.chain(rest.map(Field::Double)))
    }

    /// Redis may have compressed its copy, and so both are compressed first.
    fn has_same_contents(&self, other: &dyn Object) -> bool {
        let contents =
            |it: &Self| (it.compression, it.min, it.max, it.compressed(it.compression.into()));
        (other as &dyn Any).downcast_ref().is_some_and(|other| contents(self) == contents(other))
    }
}

fn decode(version: u16, fields: &mut Fields) -> Result<Box<dyn Object>, DecodeError> {
    const DAMAGED: DecodeError = DecodeError::Damaged("a t-digest has invalid centroids");
    if version > 0 {
        return Err(DecodeError::Unsupported("a t-digest is newer than Redis 8.8"));
    }
    let (compression, min, max) = (fields.double()?, fields.double()?, fields.double()?);
    if !(1.0..=COMPRESSION_MAX.into()).contains(&compression) {
        return Err(DecodeError::Unsupported("a t-digest's compression is out of range"));
    }
    let mut digest = TDigest::new(compression as u32);
    let (_capacity, len, unmerged) = (fields.unsigned()?, fields.unsigned()?, fields.unsigned()?);
    digest.compressions = fields.unsigned()?;
    let total = fields.double()? + fields.double()?;
    if len > digest.capacity() as u64 {
        return Err(DAMAGED);
    }
    let means = (0..len).map(|_| fields.double()).collect::<Result<Vec<_>, _>>()?;
    let read = |mean| Ok(Centroid { mean, weight: fields.double()? });
    let mut centroids = means.into_iter().map(read).collect::<Result<Vec<_>, _>>()?;
    if (len, unmerged) == (0, 1) {
        // Redis does not save the centroid of a single observation, but it is also the minimum.
        centroids.push(Centroid { mean: min, weight: 1.0 });
    }
    let is_valid =
        |it: &Centroid| it.mean.is_finite() && it.weight >= 1.0 && it.weight % 1.0 == 0.0;
    digest.weight = centroids.iter().fold(0.0, |sum, centroid| sum + centroid.weight);
    if !centroids.iter().all(is_valid) || total != digest.weight {
        return Err(DAMAGED);
    }
    if total > WEIGHT_MAX {
        return Err(DecodeError::Unsupported("a t-digest has 2^53 or more observations"));
    }
    centroids.sort_by(|a, b| a.mean.partial_cmp(&b.mean).unwrap_or(Ordering::Equal));
    if let (Some(first), Some(last)) = (centroids.first(), centroids.last()) {
        if !min.is_finite() || !max.is_finite() {
            return Err(DAMAGED);
        }
        digest.widen(min, max);
        digest.widen(first.mean, last.mean);
    }
    digest.settle(centroids);
    Ok(Box::new(digest))
}
