//! The samples of a series: a queue of chunks that clones share.
//!
//! ```text
//!   retention drops <- | chunk | chunk | chunk | open chunk | <- appends
//!                                  ^ a change in the middle codes this chunk again
//! ```
//!
//! A tree of chunks would cost a node for each small series. A queue is searched as fast, and
//! changes in its middle are rare and move only pointers.
//!
//! Times increase across chunks. There is always a chunk, and only a sole chunk may be empty.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use super::chunk::{BATCH_SAMPLES, Chunk, Sample, TIME_MAX};
use crate::format::{DecodeError, Input};
use crate::{heap, unshared};

pub(super) const CHUNK_BYTES_DEFAULT: usize = 4096;
pub(super) const CHUNK_BYTES_MIN: usize = 48;
pub(super) const CHUNK_BYTES_MAX: usize = 1 << 20;

/// Samples, forwards or backwards.
pub(super) type Scan<'a> = Box<dyn Iterator<Item = Sample> + 'a>;

/// See the module.
#[derive(Debug, Clone)]
pub(super) struct Samples {
    /// The size at which a chunk is full.
    pub(super) chunk_bytes: usize,
    chunks: VecDeque<Arc<Chunk>>,
    is_plain: bool,
    len: usize,
    chunks_heap_bytes: usize,
}

impl Samples {
    pub(super) fn new(is_plain: bool, chunk_bytes: usize) -> Self {
        let chunk = Chunk::new(is_plain);
        let chunks_heap_bytes = chunk.heap_bytes();
        Self { chunk_bytes, chunks: [Arc::new(chunk)].into(), is_plain, len: 0, chunks_heap_bytes }
    }

    /// Appends a chunk from its RDB form. It stays one chunk, so that a reloaded replica goes on
    /// like its primary.
    pub(super) fn decode_chunk(&mut self, fields: &mut dyn Input) -> Result<(), DecodeError> {
        let mut bytes_max = 0;
        Chunk::decode(fields, self.is_plain, |sample| {
            self.push_decoded(sample, std::mem::replace(&mut bytes_max, usize::MAX))
        })
    }

    /// Appends a sample that has not been validated.
    pub(super) fn push_decoded(
        &mut self,
        sample: Sample,
        bytes_max: usize,
    ) -> Result<(), DecodeError> {
        if sample.time > TIME_MAX || self.last().is_some_and(|last| last.time >= sample.time) {
            return Err(DecodeError::Damaged("the samples of a time series are not sorted"));
        }
        self.push(sample, bytes_max);
        Ok(())
    }

    pub(super) fn is_plain(&self) -> bool {
        self.is_plain
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn last(&self) -> Option<Sample> {
        self.chunks.back().filter(|_| self.len > 0).map(|chunk| chunk.last())
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.chunks_heap_bytes + heap::array::<Arc<Chunk>>(self.chunks.len().next_power_of_two())
    }

    /// About what a clone and its scans take. A reverse scan has positions in its chunk, and a
    /// batch of its samples.
    pub(super) fn reader_bytes(&self, is_reverse: bool) -> usize {
        let longest = self.chunks.iter().map(|chunk| chunk.len()).max().filter(|_| is_reverse);
        let reversing =
            longest.map_or(0, |len| 2 * len + len.min(BATCH_SAMPLES) * size_of::<Sample>());
        heap::array::<Arc<Chunk>>(self.chunks.len()) + 2 * reversing
    }

    /// Each chunk, and the least size of its buffer in Redis, which appends to the last one.
    pub(super) fn chunks(&self) -> impl ExactSizeIterator<Item = (&Chunk, usize)> {
        self.chunks.iter().enumerate().map(|(index, chunk)| {
            let is_open = index + 1 == self.chunks.len();
            (&**chunk, if is_open { self.chunk_bytes.min(CHUNK_BYTES_DEFAULT) } else { 8 })
        })
    }

    /// The samples from `from` to `to`, both included.
    pub(super) fn scan(&self, from: u64, to: u64, is_reverse: bool) -> Scan<'_> {
        let chunks = self.chunks.range(self.overlapping(from, to));
        if is_reverse {
            let all = chunks.rev().flat_map(move |chunk| chunk.reversed(to));
            Box::new(all.skip_while(move |it| it.time > to).take_while(move |it| it.time >= from))
        } else {
            let all = chunks.flat_map(|chunk| chunk.samples());
            Box::new(all.skip_while(move |it| it.time < from).take_while(move |it| it.time <= to))
        }
    }

    pub(super) fn get(&self, time: u64) -> Option<Sample> {
        let last = self.last().filter(|last| last.time >= time)?;
        if last.time == time { Some(last) } else { self.scan(time, time, false).next() }
    }

    pub(super) fn count_before(&self, time: u64) -> usize {
        let index = self.overlapping(time, TIME_MAX).start;
        let partly = self.chunks.get(index).into_iter().flat_map(|chunk| chunk.samples());
        let whole: usize = self.chunks.range(..index).map(|chunk| chunk.len()).sum();
        whole + partly.take_while(|sample| sample.time < time).count()
    }

    /// Adds a sample, or replaces the one at its time. When it opens a chunk, those that end before
    /// `keep_from` are dropped.
    pub(super) fn set(&mut self, sample: Sample, keep_from: u64) {
        match self.last() {
            Some(last) if sample.time == last.time => {
                self.change_last(|chunk| chunk.set_last(sample.value));
            }
            Some(last) if sample.time < last.time => {
                let index = self.overlapping(sample.time, TIME_MAX).start;
                let mut samples: Vec<_> = self.samples_of(index).collect();
                let at = samples.partition_point(|it| it.time < sample.time);
                let end = samples.partition_point(|it| it.time <= sample.time);
                samples.splice(at..end, [sample]);
                self.replace(index..index + 1, &samples);
            }
            _ => {
                if self.push(sample, self.chunk_bytes) {
                    self.replace(0..self.overlapping(keep_from, TIME_MAX).start, &[]);
                }
            }
        }
    }

    /// Removes the samples from `from` to `to`, and returns their number.
    pub(super) fn remove(&mut self, from: u64, to: u64) -> usize {
        if self.scan(from, to, false).next().is_none() {
            return 0;
        }
        let (range, len) = (self.overlapping(from, to), self.len);
        let before = self.samples_of(range.start).take_while(|sample| sample.time < from);
        let after = self.samples_of(range.end - 1).skip_while(|sample| sample.time <= to);
        let kept: Vec<_> = before.chain(after).collect();
        self.replace(range, &kept);
        len - self.len
    }

    /// See [`crate::Object::free_parts`].
    pub(super) fn free_chunks(&mut self, count: usize) -> usize {
        let freed = count.min(self.chunks.len());
        self.chunks.truncate(self.chunks.len() - freed);
        freed
    }

    fn overlapping(&self, from: u64, to: u64) -> Range<usize> {
        let start = self.chunks.partition_point(|chunk| chunk.last().time < from);
        start..self.chunks.partition_point(|chunk| chunk.first().time <= to).max(start)
    }

    fn samples_of(&self, index: usize) -> impl Iterator<Item = Sample> {
        self.chunks.get(index).into_iter().flat_map(|chunk| chunk.samples())
    }

    /// Returns whether the sample opened a chunk.
    fn push(&mut self, sample: Sample, bytes_max: usize) -> bool {
        self.len += 1;
        let is_full = self.change_last(|chunk| chunk.push(sample, bytes_max)) != Some(true);
        if is_full {
            let mut chunk = Chunk::new(self.is_plain);
            chunk.push(sample, bytes_max);
            self.chunks_heap_bytes += chunk.heap_bytes();
            self.chunks.push_back(Arc::new(chunk));
        }
        is_full
    }

    fn change_last<R>(&mut self, change: impl FnOnce(&mut Chunk) -> R) -> Option<R> {
        let chunk = self.chunks.back_mut()?;
        unshared::add_if_shared(chunk, Chunk::heap_bytes);
        self.chunks_heap_bytes -= chunk.heap_bytes();
        let result = change(Arc::make_mut(chunk));
        self.chunks_heap_bytes += chunk.heap_bytes();
        Some(result)
    }

    /// Replaces chunks by at most two that hold these samples.
    fn replace(&mut self, range: Range<usize>, samples: &[Sample]) {
        let coded = |samples: &[Sample], bytes_max| {
            let mut chunk = Chunk::new(self.is_plain);
            samples.iter().all(|sample| chunk.push(*sample, bytes_max)).then_some(chunk)
        };
        // A full chunk may grow by a fifth, so that one late sample does not split it.
        let chunks = match coded(samples, self.chunk_bytes + self.chunk_bytes / 5) {
            _ if samples.is_empty() && range.len() < self.chunks.len() => [None, None],
            Some(chunk) => [Some(chunk), None],
            None => {
                let halves: [_; 2] = samples.split_at(samples.len() / 2).into();
                halves.map(|half| coded(half, usize::MAX))
            }
        };
        for old in self.chunks.drain(range.clone()) {
            unshared::add_if_shared(&old, Chunk::heap_bytes);
            self.chunks_heap_bytes -= old.heap_bytes();
            self.len -= old.len();
        }
        for chunk in chunks.into_iter().flatten().rev() {
            self.chunks_heap_bytes += chunk.heap_bytes();
            self.len += chunk.len();
            self.chunks.insert(range.start, Arc::new(chunk));
        }
        #[expect(clippy::drain_collect, reason = "the new block has no spare capacity")]
        if self.chunks.len() < self.chunks.capacity() / 4 {
            self.chunks = self.chunks.drain(..).collect();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::format::{Field, Fields};
    use crate::random::Random;

    fn filled(len: u64, mut value: impl FnMut(u64) -> f64) -> Samples {
        let mut samples = Samples::new(false, CHUNK_BYTES_DEFAULT);
        let times = (0..len).map(|index| (index, 1_700_000_000_000 + index * 10_000));
        times.for_each(|(index, time)| samples.set(Sample { time, value: value(index) }, 0));
        samples
    }

    /// Mostly a short decimal with about `digits` digits after the point.
    fn any_value(random: &mut Random, digits: u64) -> f64 {
        let edges = [0.0, 5e-324, 1e7, 1e10, 140_737_488.355_327, 2_f64.powi(47), f64::MAX];
        let sign = if random.below(8) == 0 { -1.0 } else { 1.0 };
        match random.below(16) {
            0 => f64::from_bits(random.next_u64() << random.below(64)),
            1 => f64::from_bits(random.next_u64() << random.below(64) | 0x7ff << 52),
            2 => sign * [f64::INFINITY, edges[random.below(7) as usize]][random.below(2) as usize],
            3 => sign * (random.next_u64() >> random.below(64)) as f64 / 1000.0,
            4 => random.below(300) as f64 * 0.1,
            _ => sign * random.below(300) as f64 / 10_f64.powi(digits as i32),
        }
    }

    fn exact(sample: Sample) -> (u64, u64) {
        (sample.time, sample.value.to_bits())
    }

    fn fields(samples: &Samples) -> Vec<Field<'static>> {
        let fields = samples.chunks().flat_map(|(chunk, size)| chunk.fields(size));
        fields.map(Field::into_owned).collect()
    }

    fn reloaded(samples: &Samples) -> Samples {
        let mut input = Fields::default();
        fields(samples).into_iter().for_each(|field| input.push(field));
        let mut loaded = Samples::new(samples.is_plain, samples.chunk_bytes);
        samples.chunks().for_each(|_| loaded.decode_chunk(&mut input).unwrap());
        loaded
    }

    #[test]
    fn the_longest_intervals_are_coded() {
        for times in [[0, 1, 2, TIME_MAX], [0, TIME_MAX - 2, TIME_MAX - 1, TIME_MAX]] {
            let mut samples = Samples::new(false, CHUNK_BYTES_DEFAULT);
            times.into_iter().for_each(|time| samples.set(Sample { time, value: 0.0 }, 0));
            assert!(reloaded(&samples).scan(0, TIME_MAX, false).map(|it| it.time).eq(times));
        }
    }

    #[test]
    fn a_write_copies_one_chunk_and_leaves_the_clone_as_it_was() {
        let mut samples = filled(20_000, |index| index as f64);
        let (clone, before) = (samples.clone(), unshared::total());
        samples.set(Sample { time: 1_700_000_010_000, value: -1.0 }, 0);
        assert_eq!(unshared::total() - before, clone.chunks[0].heap_bytes());
        assert_eq!(clone.get(1_700_000_010_000).unwrap().value, 1.0);
    }

    #[test]
    fn a_large_chunk_size_does_not_make_a_change_slow() {
        let mut samples = Samples::new(false, CHUNK_BYTES_MAX);
        (0..40_000).for_each(|time| samples.set(Sample { time: 2 * time, value: 0.0 }, 0));
        samples.set(Sample { time: 1, value: 0.0 }, 0);
        let lens: Vec<_> = samples.chunks().map(|(chunk, _)| chunk.len()).collect();
        assert_eq!(lens, [8192, 8193, 16_384, 7232]);
    }

    #[test]
    fn samples_behave_like_a_sorted_map_also_after_a_reload() {
        for seed in 0..12 {
            let mut random = Random::new(seed);
            let mut samples = Samples::new(seed % 4 == 0, [48, 64, 4096][seed as usize % 3]);
            let mut replica = samples.clone();
            let (mut model, unit) = (BTreeMap::new(), 1 << (seed / 2 * 10));
            for step in 0..700 {
                let time = random.below(step + 9) * unit + random.below(unit);
                let to = time + random.below(20) * unit;
                if random.below(25) == 0 {
                    let len = model.len();
                    model.retain(|at, _| !(time..=to).contains(at));
                    assert_eq!(samples.remove(time, to), len - model.len());
                    replica.remove(time, to);
                } else {
                    let last = samples.last().map_or(0, |last| last.time);
                    let time = [time, last, last + unit][random.below(3) as usize];
                    let value = any_value(&mut random, (seed + step / 100) % 8);
                    samples.set(Sample { time, value }, 0);
                    replica.set(Sample { time, value }, 0);
                    model.insert(time, value.to_bits());
                }
                if step % 50 == 0 {
                    assert_eq!(fields(&replica), fields(&samples));
                    replica = reloaded(&samples);
                }
                let (from, to) = if step % 50 == 0 { (0, TIME_MAX) } else { (time, to) };
                let expected = model.range(from..=to).map(|(&time, &bits)| (time, bits));
                assert!(samples.scan(from, to, false).map(exact).eq(expected.clone()));
                assert!(samples.scan(from, to, true).map(exact).eq(expected.rev()));
                assert_eq!(samples.count_before(from), model.range(..from).count());
                assert_eq!(samples.len(), model.len());
            }
            samples.remove(0, TIME_MAX);
            assert_eq!(samples.heap_bytes(), Samples::new(samples.is_plain, 48).heap_bytes());
        }
    }
}
