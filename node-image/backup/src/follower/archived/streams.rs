//! The bytes of an archive's streams, from its journal and its segments.
//!
//! They are found by stream and offset, in whichever chain has them. A shard's view says how far it
//! shares each stream, so nothing beyond a fork is returned, even if the archive knows of none yet.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::time::{Duration, Instant};

use holdfast_wire::backup_agent::RecoveryJob;

use crate::archive::{Found, SILENCE};
use crate::error::{Error, Reason, Result};
use crate::follower::ShardView;
use crate::format::{CATALOG, LOG, OBJECT_BYTES_MAX, parse_segment_name, segment_name};
use crate::memory::{kept_bytes, stream_buffer};
use crate::meter::now_ms;
use crate::restore::find_cluster;
use crate::store::{Bucket, Store};

/// A segment is read in several parts, and with a delay twice.
const CACHE_BYTES: usize = 64 << 20;
/// An object that is damaged, or whose key is missing, is not downloaded again for this long.
const RETRY: Duration = Duration::from_secs(30);

pub(super) struct Streams {
    pub(super) job: RecoveryJob,
    bucket: Option<Bucket>,
    opened: Instant,
    pub(super) found: Found,
    refreshed: Instant,
    cache: RefCell<Cache>,
}

#[derive(Default)]
struct Cache {
    /// By stream, the segments of the last listing.
    listed: BTreeMap<String, Vec<Range<u64>>>,
    /// Names and contents, most recently used first.
    segments: VecDeque<(String, Vec<u8>)>,
    /// By stream and offset, the lasting errors and their times.
    failures: BTreeMap<(String, u64), (Error, Instant)>,
}

fn missing(stream: &str, offset: u64) -> Error {
    Reason::MissingObject.error(format!(
        "the archive lacks {LOG}/{stream} at offset {offset}; take a backup of the source, from \
         which this cluster can continue"
    ))
}

/// The part of `wanted` that `bytes` has, which begin at the offset `start`.
fn part<'a>(bytes: &'a [u8], start: u64, wanted: &Range<u64>) -> Option<&'a [u8]> {
    let rest = bytes.get(usize::try_from(wanted.start.checked_sub(start)?).ok()?..)?;
    let length = usize::try_from(wanted.end - wanted.start).unwrap_or(usize::MAX);
    Some(rest.get(..length).unwrap_or(rest)).filter(|part| !part.is_empty())
}

impl Streams {
    pub(super) fn new(job: &RecoveryJob) -> Self {
        Self {
            job: job.clone(),
            bucket: None,
            opened: Instant::now(),
            found: Found::default(),
            refreshed: Instant::now(),
            cache: RefCell::default(),
        }
    }

    pub(super) fn store(&self) -> Result<&dyn Store> {
        let store = self.bucket.as_ref().map(|bucket| bucket as &dyn Store);
        store.ok_or_else(|| Reason::StoreUnavailable.error("the archive has not been found yet"))
    }

    pub(super) fn directory(&self) -> Option<&str> {
        self.bucket.as_ref().map(Bucket::directory)
    }

    /// Frees the catalog and the segments. The next poll reads the catalog again.
    pub(super) fn unload(&mut self) {
        (self.found, self.cache) = Default::default();
    }

    /// Reads what is new in the store, for a reader that stays this far behind.
    pub(super) fn poll(&mut self, delay_ms: i64) -> Result {
        let silent_ms = (now_ms() - delay_ms).saturating_sub(self.found.history.catalog.last_ms());
        if silent_ms > SILENCE.as_millis() as i64 && self.opened.elapsed() > SILENCE {
            *self = Self::new(&self.job);
        }
        let bucket = match &mut self.bucket {
            Some(bucket) => bucket,
            none => none.insert(find_cluster(&self.job, now_ms())?),
        };
        if self.found.unreadable.is_some()
            && self.refreshed.elapsed() < RETRY
            && bucket.version(CATALOG)? == self.found.version
        {
            return Ok(());
        }
        self.refreshed = Instant::now();
        self.found.refresh(bucket)?;
        let ranges = self.found.history.catalog.chains.iter().flat_map(|chain| chain.ranges());
        let streams: BTreeSet<_> = ranges.map(|(stream, _)| stream).collect();
        self.cache.get_mut().listed.retain(|stream, _| streams.contains(stream.as_str()));
        Ok(())
    }

    /// Each archived range of the shard's history, with the stream under which it is stored.
    fn ranges(&self, shard: &ShardView) -> impl Iterator<Item = (&str, Range<u64>)> {
        self.found.history.catalog.chains.iter().flat_map(move |chain| {
            chain.ranges().filter_map(move |(stream, range)| {
                Some((stream, range.start..range.end.min(chain.end).min(shard.shares(stream)?)))
            })
        })
    }

    /// The stream that has the byte at `offset`, and the offset up to which it goes on.
    pub(super) fn find(&self, shard: &ShardView, offset: u64) -> Option<(&str, u64)> {
        let (stream, range) = self.ranges(shard).find(|(_, range)| range.contains(&offset))?;
        Some((stream, range.end))
    }

    /// Up to `length` bytes. They are fewer only if the archive has nothing later.
    pub(super) fn read(&self, shard: &ShardView, from: u64, length: usize) -> Result<Vec<u8>> {
        stream_buffer::check_read(0, length)?;
        let (mut bytes, until) = (Vec::new(), from.saturating_add(length as u64));
        while bytes.len() < length {
            let offset = from + bytes.len() as u64;
            match self.find(shard, offset) {
                Some((stream, end)) => {
                    self.append(stream, &(offset..end.min(until)), &mut bytes)?;
                }
                None if self.ranges(shard).any(|(_, range)| range.start > offset) => {
                    return Err(missing(&shard.end.stream, offset));
                }
                None => break,
            }
        }
        Ok(bytes)
    }

    /// Exactly `length` bytes.
    pub(super) fn read_all(&self, shard: &ShardView, from: u64, length: usize) -> Result<Vec<u8>> {
        let bytes = self.read(shard, from, length)?;
        if bytes.len() < length {
            return Err(missing(&shard.end.stream, from + bytes.len() as u64));
        }
        Ok(bytes)
    }

    /// Appends at least the first byte of `wanted`.
    fn append(&self, stream: &str, wanted: &Range<u64>, to: &mut Vec<u8>) -> Result {
        let mut tail = self.found.history.tail.iter().filter(|one| one.stream == stream);
        if let Some(bytes) = tail.find_map(|one| part(&one.bytes, one.start, wanted)) {
            to.extend_from_slice(bytes);
            return Ok(());
        }
        let (store, cache) = (self.store()?, &mut *self.cache.borrow_mut());
        let key = (stream.to_owned(), wanted.start);
        cache.failures.retain(|_, (_, at)| at.elapsed() < RETRY);
        if let Some((error, _)) = cache.failures.get(&key) {
            return Err(error.clone());
        }
        cache.append(store, stream, wanted, to).inspect_err(|error| {
            if !error.reason.is_transient() {
                cache.listed.remove(stream);
                cache.failures.insert(key, (error.clone(), Instant::now()));
            }
        })
    }
}

impl Cache {
    fn append(
        &mut self,
        store: &dyn Store,
        stream: &str,
        wanted: &Range<u64>,
        to: &mut Vec<u8>,
    ) -> Result {
        let range = self.segment_with(store, stream, wanted.start)?;
        let name = segment_name(stream, &range);
        let short = || Reason::CorruptObject.error(format!("{name} is too short"));
        to.extend_from_slice(
            part(self.load(store, &name)?, range.start, wanted).ok_or_else(short)?,
        );
        Ok(())
    }

    fn segment_with(&mut self, store: &dyn Store, stream: &str, offset: u64) -> Result<Range<u64>> {
        let find = |all: &Vec<Range<u64>>| all.iter().rfind(|one| one.contains(&offset)).cloned();
        if let Some(range) = self.listed.get(stream).and_then(find) {
            return Ok(range);
        }
        let after = segment_name(stream, &(offset.saturating_sub(OBJECT_BYTES_MAX as u64)..0));
        let listed = store.list(&format!("{LOG}/{stream}"), &after, usize::MAX)?;
        let all = listed.iter().filter_map(|one| Some(parse_segment_name(&one.name)?.1)).collect();
        let range = find(&all);
        self.listed.insert(stream.to_owned(), all);
        range.ok_or_else(|| missing(stream, offset))
    }

    fn load(&mut self, store: &dyn Store, name: &str) -> Result<&[u8]> {
        let index = self.segments.iter().position(|(own, _)| own == name);
        let mut segment = index.and_then(|index| self.segments.remove(index));
        if segment.is_none() {
            store.read_each([name.to_owned()].into_iter(), |bytes| {
                segment = Some((name.to_owned(), bytes.to_vec()));
                Ok(true)
            })?;
            let (mut total, total_max) = (0, kept_bytes(CACHE_BYTES));
            self.segments.retain(|(_, bytes)| {
                total += bytes.len();
                total < total_max
            });
        }
        self.segments.push_front(segment.unwrap_or_default());
        Ok(self.segments.front().map_or(&[], |(_, bytes)| bytes))
    }
}
