//! Converts the effect log into batches for the append-only file.
//!
//! A batch holds what one event loop turn added to the log, byte for byte. The file is thus the log
//! on disk, and can serve a replica's partial resynchronization. Entries that change nothing are
//! omitted and their length is recorded. A batch never ends inside a replicated transaction: its
//! commands wait here for the EXEC. The disk thread writes the batch header.

use std::borrow::Cow;

use holdfast_store::aof::batch::{StreamNames, write_gap, write_own};
use holdfast_store::aof::{Step, read_command, write_command};

use crate::base::effect_log::{EffectLog, EntryKind, Mark as Entry};

/// Room for a gap and a SELECT.
const ANNOTATION_BYTES: usize = 64;

/// A part of the effect log to append to the file.
#[derive(Debug)]
pub struct Batch {
    /// Commands and annotations.
    pub bytes: Vec<u8>,
    /// The log offset at their end.
    pub end: u64,
    /// The log's replication IDs.
    pub names: StreamNames,
    /// The last batch before a clean shutdown.
    pub is_last: bool,
    /// The timestamp to write before it, in Unix seconds.
    pub time_s: Option<i64>,
}

/// The batch being built.
#[derive(Debug, Default)]
pub(crate) struct BatchWriter {
    bytes: Vec<u8>,
    /// The log offset that `bytes` reaches.
    at: u64,
    /// The database that a reader of the file has selected at this point, if known.
    db: Option<usize>,
    /// The current transaction contains a SELECT.
    selected_inside: bool,
    /// The last timestamp written, in Unix seconds.
    stamped_s: i64,
    /// The timestamp for the next batch.
    time_s: Option<i64>,
}

impl BatchWriter {
    /// A file begins at this offset of the log.
    pub(crate) fn begin(&mut self, offset: u64) {
        *self = BatchWriter { at: offset, ..BatchWriter::default() };
    }

    /// Adds an entry, with its own SELECT if needed. A replica's log has its primary's SELECTs,
    /// which may precede the start of the file.
    pub(crate) fn write(&mut self, log: &EffectLog, entry: &Entry) {
        if entry.range.end <= self.at {
            return;
        }
        let raw = match log.slices(entry.range.clone()).unwrap_or_default() {
            [whole, []] | [[], whole] => Cow::Borrowed(whole),
            halves => Cow::Owned(halves.concat()),
        };
        let is = |name: &[u8]| {
            raw.get(4..4 + name.len()).is_some_and(|text| text.eq_ignore_ascii_case(name))
        };
        let selects = is(b"$6\r\nSELECT");
        if entry.kind == EntryKind::Filler && !selects {
            return;
        }
        if self.bytes.is_empty() {
            // The rest of the turn follows. Growing in steps would copy it again at each doubling.
            self.bytes.reserve((log.end() - entry.range.start) as usize + ANNOTATION_BYTES);
        }
        if entry.range.start > self.at {
            write_gap(&mut self.bytes, entry.range.start - self.at);
        }
        if !selects && self.db != Some(entry.db) {
            write_own(&mut self.bytes);
            write_command(&mut self.bytes, &["SELECT", &entry.db.to_string()]);
            self.db = Some(entry.db);
        }
        self.bytes.extend_from_slice(&raw);
        self.at = entry.range.end;
        match entry.kind {
            EntryKind::Select => self.db = Some(entry.db),
            // Outside of a transaction it takes effect at once.
            EntryKind::Filler => self.db = selected(&raw),
            // After a transaction with a SELECT, the reader's database is unknown.
            _ if selects => self.selected_inside = true,
            _ if self.selected_inside && is(b"$4\r\nEXEC") => {
                self.selected_inside = false;
                self.db = None;
            }
            _ => {}
        }
    }

    /// `aof-timestamp-enabled`: writes at most one timestamp line a second, for point-in-time
    /// truncation (redis-check-aof --truncate-to-timestamp). It goes between two batches, so that
    /// truncating there never splits one.
    pub(crate) fn stamp(&mut self, now_s: i64) {
        if !self.bytes.is_empty() && self.stamped_s != now_s {
            self.stamped_s = now_s;
            self.time_s = Some(now_s);
        }
    }

    /// Takes the batch, unless it is empty.
    pub(crate) fn take(&mut self, names: StreamNames) -> Option<Batch> {
        let bytes = std::mem::take(&mut self.bytes);
        (!bytes.is_empty()).then_some(Batch {
            bytes,
            end: self.at,
            names,
            is_last: false,
            time_s: self.time_s.take(),
        })
    }

    /// The last batch of a log that ends at `end`; none when a transaction is half written.
    pub(crate) fn finish(&mut self, names: StreamNames, end: u64) -> Option<Batch> {
        if !self.bytes.is_empty() {
            return None;
        }
        let mut bytes = Vec::new();
        if end > self.at {
            write_gap(&mut bytes, end - self.at);
        }
        self.at = end;
        Some(Batch { bytes, end, names, is_last: true, time_s: None })
    }
}

fn selected(raw: &[u8]) -> Option<usize> {
    let Ok(Step::Command(args, _)) = read_command(raw) else { return None };
    std::str::from_utf8(args.get(1)?).ok()?.parse().ok()
}
