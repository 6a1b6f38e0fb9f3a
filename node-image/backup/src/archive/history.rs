//! A catalog together with the streams' bytes that are in no segment yet, and the journal that
//! stores those.
//!
//! A journal entry is a list of RESP arrays: a replication ID, an offset, and whole requests.

use holdfast_wire::ledger::Note;
use holdfast_wire::log_mark::StreamMark;
use holdfast_wire::resp::request::encode_into;

use super::timeline::note_in;
use super::{Catalog, Chain, mark_in};
use crate::encryption::Keys;
use crate::error::{Error, Reason, Result};
use crate::format::{CATALOG, JOURNAL, OBJECT_BYTES_MAX, pack, segment_name};
use crate::meter::date;
use crate::net::Requests;
use crate::scratch::{is_filler, is_one_of};
use crate::store::{Store, Version, in_parallel};

/// How often the catalog may be replaced while its journal is read.
const READ_ATTEMPTS: usize = 4;

/// Whole requests of a stream.
#[derive(Default)]
pub(crate) struct Chunk {
    pub(crate) bytes: Vec<u8>,
    /// Each mark with the length of `bytes` after it.
    pub(crate) marks: Vec<(usize, StreamMark)>,
    /// The same for the notes of the ledger.
    notes: Vec<(usize, Note)>,
    /// The number of marks before the last write, if there is a write.
    pub(super) last_write: Option<usize>,
}

impl Chunk {
    /// The requests that these bytes complete.
    pub(crate) fn read(requests: &mut Requests, bytes: &[u8]) -> Result<Self> {
        let mut chunk = Self::default();
        requests.feed(bytes, |args, raw| {
            chunk.bytes.extend_from_slice(raw);
            chunk.marks.extend(mark_in(args)?.map(|mark| (chunk.bytes.len(), mark)));
            chunk.notes.extend(note_in(args).map(|note| (chunk.bytes.len(), note)));
            // A standby's notes come after a SELECT too.
            if !is_filler(args) && !is_one_of(args, &["select"]) {
                chunk.last_write = Some(chunk.marks.len());
            }
            Ok(())
        })?;
        Ok(chunk)
    }
}

#[derive(Clone)]
pub(crate) struct Segment {
    pub(crate) stream: String,
    pub(crate) start: u64,
    pub(crate) bytes: Vec<u8>,
    /// How many of the bytes are in the journal.
    pub(super) journaled: usize,
}

impl Segment {
    pub(crate) fn end(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }

    pub(super) fn upload(&self, store: &dyn Store, keys: &Keys) -> Result {
        let name = segment_name(&self.stream, &(self.start..self.end()));
        store.put(&name, pack(&name, &self.bytes, keys)?)
    }
}

#[derive(Clone, Default)]
pub(crate) struct History {
    pub(crate) catalog: Catalog,
    pub(crate) tail: Vec<Segment>,
}

/// What the store holds.
#[derive(Default)]
pub(crate) struct Found {
    /// The catalog as it is stored, and its version.
    pub(super) checkpoint: Catalog,
    pub(crate) version: Option<Version>,
    /// The same with its journal.
    pub(crate) history: History,
    /// Why the history ends early: a journal entry is corrupt or missing, or its key is.
    pub(crate) unreadable: Option<Error>,
    /// Some entry is from a former owner, so the present one may not know of it.
    pub(super) has_foreign_entry: bool,
    /// The name of the last journal entry that `history` has.
    last_entry: String,
}

impl History {
    pub(crate) fn read(store: &dyn Store) -> Result<Found> {
        for attempt in 1..=READ_ATTEMPTS {
            let (version, checkpoint) = read_checkpoint(store)?;
            let history = Self { catalog: checkpoint.clone(), tail: Vec::new() };
            let last_entry = checkpoint.journaled.clone();
            let mut found = Found { checkpoint, version, history, last_entry, ..Found::default() };
            let is_whole = found.read_journal(store)?;
            // A new checkpoint deletes the journal of the one before. After some of those, the
            // catalog itself has all that was archived when the reading began.
            if attempt == READ_ATTEMPTS && is_whole || store.version(CATALOG)? == found.version {
                if is_whole {
                    return Ok(found);
                }
                break;
            }
        }
        Reason::StoreUnavailable.fail("an entry of the archive's journal is listed, but not found")
    }

    /// False if the stream's chain does not continue at `start`, as after a failover.
    pub(super) fn append(&mut self, stream: &str, mut start: u64, chunk: &Chunk) -> bool {
        let Some(chain) = self.catalog.open_chain(stream).filter(|chain| chain.end == start) else {
            return false;
        };
        chain.end += chunk.bytes.len() as u64;
        let mut notes = chunk.notes.iter().peekable();
        let mut add_notes = |chain: &mut Chain, until: usize| {
            while let Some((end, note)) = notes.next_if(|(end, _)| *end <= until) {
                chain.timeline.add_note(start + *end as u64, note);
            }
        };
        let is_open = chunk.marks.iter().all(|(end, mark)| {
            add_notes(chain, *end);
            chain.add_mark(start + *end as u64, mark)
        });
        add_notes(chain, usize::MAX);
        for bytes in chunk.bytes.chunks(OBJECT_BYTES_MAX) {
            let continues = |one: &&mut Segment| one.stream == stream && one.end() == start;
            match self.tail.iter_mut().rfind(continues) {
                Some(last) if last.bytes.len() + bytes.len() <= OBJECT_BYTES_MAX => {
                    last.bytes.extend_from_slice(bytes);
                }
                _ => self.tail.push(Segment {
                    stream: stream.to_owned(),
                    start,
                    bytes: bytes.to_vec(),
                    journaled: 0,
                }),
            }
            start += bytes.len() as u64;
        }
        is_open
    }

    pub(super) fn tail_bytes(&self) -> usize {
        self.tail.iter().map(|segment| segment.bytes.len()).sum()
    }

    /// A journal entry with the bytes that are in none yet.
    pub(super) fn next_entry(&self) -> Vec<u8> {
        let mut entry = Vec::new();
        for one in self.tail.iter().filter(|one| one.journaled < one.bytes.len()) {
            let start = (one.start + one.journaled as u64).to_string();
            let bytes = &one.bytes[one.journaled..];
            encode_into(&mut entry, &[one.stream.as_bytes(), start.as_bytes(), bytes]);
        }
        entry
    }

    /// Appends what continues a chain. Entries overlap after a retry. Returns the streams and the
    /// offsets of the pieces that begin after the end of their chain.
    pub(crate) fn apply_entry(&mut self, entry: &[u8]) -> Result<Vec<(String, u64)>> {
        let mut ahead = Vec::new();
        Requests::default().feed(entry, |fields, _| {
            let invalid = || Reason::CorruptObject.error("a journal entry is invalid");
            let [stream, start, bytes] = fields else { return Err(invalid()) };
            let start: u64 = String::from_utf8_lossy(start).parse().map_err(|_| invalid())?;
            let stream = String::from_utf8_lossy(stream);
            let Some(end) = self.catalog.open_chain(&stream).map(|chain| chain.end) else {
                return Ok(());
            };
            if start > end {
                ahead.push((stream.into_owned(), start));
            } else if let Some(rest) = bytes.get((end - start) as usize..) {
                self.append(&stream, end, &Chunk::read(&mut Requests::default(), rest)?);
            }
            Ok(())
        })?;
        Ok(ahead)
    }
}

/// The version is read first, so that it is never newer than the content.
pub(super) fn read_checkpoint(store: &dyn Store) -> Result<(Option<Version>, Catalog)> {
    match (store.version(CATALOG)?, store.document(CATALOG)?) {
        (None, None) => Ok((None, Catalog::default())),
        (Some(version), Some(catalog)) => Ok((Some(version), catalog)),
        _ => Reason::StoreUnavailable.fail(format!("{CATALOG} is found only at times")),
    }
}

impl Found {
    /// Reads only the new journal entries, unless the catalog has changed or one was unreadable.
    pub(crate) fn refresh(&mut self, store: &dyn Store) -> Result {
        let has_tag = self.version.as_ref().is_some_and(|version| version.e_tag.is_some());
        let is_same =
            has_tag && self.unreadable.is_none() && store.version(CATALOG)? == self.version;
        if !(is_same && self.read_journal(store)? && self.unreadable.is_none()) {
            // If this fails, the next call must not continue either.
            self.version = None;
            *self = History::read(store)?;
        }
        Ok(())
    }

    /// False if an entry has disappeared.
    fn read_journal(&mut self, store: &dyn Store) -> Result<bool> {
        let (entries, mut is_whole) = (store.list(JOURNAL, &self.last_entry, usize::MAX)?, true);
        let last_entry = entries.last().map_or(&self.last_entry, |entry| &entry.name).clone();
        let (keys, mut ahead) = (store.keys()?, Vec::new());
        self.has_foreign_entry |=
            entries.iter().any(|it| !it.name.contains(&self.checkpoint.owner));
        let read = |entry: crate::store::Listed| {
            let object = store.get(&entry.name)?;
            Ok(object.map(|object| crate::format::unpack(&entry.name, object, &keys)))
        };
        in_parallel(entries, read, |entry: Result<Option<Result<Vec<u8>>>>| {
            match entry?.map(|entry| self.history.apply_entry(&entry?)) {
                Some(Ok(more)) => ahead.extend(more),
                Some(Err(error)) => drop(self.unreadable.get_or_insert(error)),
                None => is_whole = false,
            }
            Ok(is_whole)
        })?;
        self.last_entry = last_entry;
        let catalog = &mut self.history.catalog;
        if ahead
            .iter()
            .any(|(id, start)| catalog.open_chain(id).is_some_and(|one| one.end < *start))
        {
            let remedy = match catalog.end_ms() {
                Some(end_ms) => format!("choose a targetTime up to {}", date(end_ms)),
                None => "restore a backup".to_owned(),
            };
            let why = format!("an entry of the archive's {JOURNAL} is missing; {remedy}");
            self.unreadable.get_or_insert(Reason::MissingObject.error(why));
        }
        self.history.tail.iter_mut().for_each(|one| one.journaled = one.bytes.len());
        Ok(is_whole)
    }
}
