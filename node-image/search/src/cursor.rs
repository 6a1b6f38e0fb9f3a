//! The open cursors of a node.
//!
//! ```text
//!   id ──> the index, the finished rows, the command that gives more, and when it was last read
//! ```
//!
//! Rows that are sorted or grouped are all finished at once. Others come in batches, in the order
//! of their keys. A key is a position on every shard, so a failover or a moved slot neither repeats
//! nor skips a document, as a position in one shard's index would.
//!
//! Invariants:
//!
//! - A cursor is removed with its last page.
//! - No page follows one that its reader has not reported as delivered, if it has promised to.
//! - `bytes` is the sum of the cursors' `bytes`.

use std::collections::{BTreeMap, VecDeque};

use holdfast_types::Error;
use holdfast_wire::resp::Protocol;

use crate::catalog::Key;
use crate::command::Command;
use crate::command::arguments::{Reader, over_limit};
use crate::command::reply::{self, Item};
use crate::rows::{Row, Rows};
use crate::task::Batch;

pub(crate) const CURSORS_MAX: usize = 1024;
pub(crate) const BYTES_MAX: usize = 256 << 20;
const IDLE_MS_MAX: i64 = 300_000;

/// The last argument of a read whose sender reports the delivery of the page.
pub(crate) const REPORTS_DELIVERY: &[u8] = b"REPORTS-DELIVERY";

/// A page stays short rather than take another batch beside this many bytes.
const SHORT_PAGE_BYTES: usize = 1 << 20;

/// Distinguishes the id of FT.HYBRID's second cursor. The low bits of an id name its node.
const SECOND_BIT: u64 = 1 << 52;

/// The options of WITHCURSOR, and whose cursor it is.
#[derive(Debug, Clone)]
pub(crate) struct Paging {
    index: Key,
    /// What the command called the index.
    alias: Box<[u8]>,
    protocol: Protocol,
    count: usize,
    idle_ms: i64,
}

/// A result that has no id yet.
#[derive(Debug)]
pub(crate) struct Cursor {
    pub(crate) paging: Paging,
    pub(crate) rows: Rows,
    /// FT.HYBRID has a second cursor, for its vector query.
    pub(crate) second: Option<Rows>,
    /// Where the rows after these are.
    pub(crate) rest: Option<Batch>,
}

#[derive(Debug, Default)]
pub(crate) struct Cursors {
    open: BTreeMap<u64, Open>,
    /// Those that are being read, unless they have been deleted meanwhile.
    taken: BTreeMap<u64, Paging>,
    bytes: usize,
}

#[derive(Debug)]
pub(crate) struct Open {
    paging: Paging,
    total: u64,
    rows: VecDeque<Row>,
    /// Gives the next batch.
    command: Option<Box<Command>>,
    bytes: usize,
    read_ms: i64,
    /// The last page may not have reached a client.
    pub(crate) is_undelivered: bool,
}

impl Paging {
    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// The name must match, because the user's permissions were checked for that index.
    fn is_for(&self, name: &[u8], db: usize) -> bool {
        self.index.db == db && (*self.index.name == *name || *self.alias == *name)
    }

    /// Reads what follows WITHCURSOR.
    pub(crate) fn read(
        args: &mut Reader<'_>,
        (index, alias): (&Key, &[u8]),
        protocol: Protocol,
    ) -> Result<Self, Error> {
        let (mut count, mut idle_ms) = (1000, IDLE_MS_MAX);
        loop {
            if args.take("COUNT") {
                count = args.parse("an integer of at least 1", |count| *count > 0)?;
            } else if args.take("MAXIDLE") {
                let given: f64 = args.parse("at least 1 millisecond", |ms| *ms >= 1.0)?;
                idle_ms = (given as i64).min(IDLE_MS_MAX);
            } else {
                return Ok(Self {
                    index: index.clone(),
                    alias: alias.into(),
                    protocol,
                    count,
                    idle_ms,
                });
            }
        }
    }
}

impl Cursor {
    /// The memory of its rows after the first page.
    pub(crate) fn kept_bytes(&self) -> usize {
        let rows = self.rows.rows.iter().skip(self.paging.count);
        let rows = rows.chain(self.second.iter().flat_map(|second| &second.rows));
        rows.map(|row| size_of::<Row>() + heap_bytes(row)).sum()
    }
}

impl Cursors {
    /// Returns the first page, or for FT.HYBRID the two ids.
    pub(crate) fn open(
        &mut self,
        (cursor, command): (Cursor, &Command),
        id: u64,
        now_ms: i64,
    ) -> Result<Vec<u8>, Error> {
        self.expire(now_ms);
        let Cursor { paging, rows, second, rest } = cursor;
        let protocol = paging.protocol;
        let mut first = Open::new(paging.clone(), rows, now_ms);
        if rest.is_some() {
            first.continue_with(command, rest);
        }
        let Some(second) = second else {
            let page = first.page(id, protocol);
            return if first.is_done() {
                Ok(page)
            } else {
                self.keep([(id, first)]).map(|()| page)
            };
        };
        let second_id = id ^ SECOND_BIT;
        self.keep([(id, first), (second_id, Open::new(paging, second, now_ms))])?;
        let ids = [("SEARCH", Item::Integer(id)), ("VSIM", Item::Integer(second_id))];
        Ok(Item::record(ids).encode(protocol))
    }

    /// Takes a cursor out, to read it. A count also applies to later pages.
    pub(crate) fn take(
        &mut self,
        id: u64,
        (index, db): (&[u8], usize),
        count: Option<usize>,
        now_ms: i64,
    ) -> Result<Open, Error> {
        if self.open.get(&id).is_some_and(|it| it.is_undelivered && it.paging.is_for(index, db)) {
            return Err(Error::new(
                "ERR The cursor's previous page may not have reached its client; run the query again",
            ));
        }
        let open = self.remove(id, index, db).filter(|open| !open.is_expired(now_ms));
        let mut open = open.ok_or_else(|| {
            Error::text(format!("SEARCH_CURSOR_NOT_FOUND Cursor not found, id: {id}"))
        })?;
        open.paging.count = count.filter(|count| *count > 0).unwrap_or(open.paging.count);
        self.taken.insert(id, open.paging.clone());
        Ok(open)
    }

    pub(crate) fn put_back(&mut self, id: u64, mut open: Open, now_ms: i64) {
        if self.taken.remove(&id).is_some() && !open.is_done() && !self.open.contains_key(&id) {
            open.read_ms = now_ms;
            self.bytes += open.bytes;
            self.open.insert(id, open);
        }
    }

    pub(crate) fn on_delivered(&mut self, id: u64) {
        self.open.get_mut(&id).into_iter().for_each(|open| open.is_undelivered = false);
    }

    pub(crate) fn delete(&mut self, id: u64, index: &[u8], db: usize) -> Result<Vec<u8>, Error> {
        let taken = self.taken.extract_if(id..=id, |_, paging| paging.is_for(index, db)).next();
        let paging = taken.map(|it| it.1).or_else(|| Some(self.remove(id, index, db)?.paging));
        let paging = paging.ok_or(Error::new("SEARCH_CURSOR_NOT_FOUND Cursor does not exist"))?;
        Ok(Item::OK.encode(paging.protocol))
    }

    pub(crate) fn expire(&mut self, now_ms: i64) {
        let expired = self.open.extract_if(.., |_, open| open.is_expired(now_ms));
        self.bytes -= expired.map(|(_, open)| open.bytes).sum::<usize>();
    }

    pub(crate) fn len(&self) -> usize {
        self.open.len()
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.bytes
    }

    /// Keeps all of them, or none.
    fn keep<const N: usize>(&mut self, cursors: [(u64, Open); N]) -> Result<(), Error> {
        let bytes = self.bytes + cursors.iter().map(|(_, open)| open.bytes).sum::<usize>();
        if self.open.len() + N > CURSORS_MAX || bytes > BYTES_MAX {
            return Err(over_limit(format!(
                "A node holds at most {CURSORS_MAX} cursors, with 256 MiB of rows. Load fewer \
                 fields, or free cursors with FT.CURSOR DEL"
            )));
        }
        if cursors.iter().any(|(id, _)| self.open.contains_key(id)) {
            return Err(Error::new("TRYAGAIN The cursor's random id is in use"));
        }
        self.bytes = bytes;
        self.open.extend(cursors);
        Ok(())
    }

    fn remove(&mut self, id: u64, name: &[u8], db: usize) -> Option<Open> {
        let is_named = self.open.get(&id)?.paging.is_for(name, db);
        let open = is_named.then(|| self.open.remove(&id))??;
        self.bytes -= open.bytes;
        Some(open)
    }
}

impl Open {
    /// Adds the batches that the next page needs. Where few keys match, those are several.
    pub(crate) fn fill(
        &mut self,
        mut fetch: impl FnMut(Command) -> Result<Cursor, Error>,
    ) -> Result<(), Error> {
        while let Some(command) = &self.command
            && self.rows.len() <= self.paging.count
        {
            let mut command = Command::clone(command);
            command.settings.batch.iter_mut().for_each(|it| it.page_rows = self.paging.count);
            self.add(fetch(command)?);
            if self.bytes > SHORT_PAGE_BYTES && !self.rows.is_empty() {
                break;
            }
        }
        Ok(())
    }

    fn add(&mut self, batch: Cursor) {
        let before = self.rows.capacity();
        self.bytes += batch.rows.rows.iter().map(heap_bytes).sum::<usize>();
        self.rows.extend(batch.rows.rows);
        self.rows.shrink_to_fit();
        self.bytes =
            self.bytes + self.rows.capacity() * size_of::<Row>() - before * size_of::<Row>();
        self.command.take_if(|command| {
            command.settings.batch = batch.rest;
            command.settings.batch.is_none()
        });
    }

    pub(crate) fn page(&mut self, id: u64, protocol: Protocol) -> Vec<u8> {
        let rows: Vec<_> = self.rows.drain(..self.paging.count.min(self.rows.len())).collect();
        self.bytes -= rows.iter().map(heap_bytes).sum::<usize>();
        reply::page(protocol, self.total, &rows, if self.is_done() { 0 } else { id })
    }

    fn new(paging: Paging, Rows { total, mut rows }: Rows, now_ms: i64) -> Self {
        rows.shrink_to_fit();
        let own = size_of::<Self>() + rows.capacity() * size_of::<Row>();
        let bytes = own + rows.iter().map(heap_bytes).sum::<usize>();
        Self {
            paging,
            total,
            rows: rows.into(),
            command: None,
            bytes,
            read_ms: now_ms,
            is_undelivered: false,
        }
    }

    fn continue_with(&mut self, command: &Command, rest: Option<Batch>) {
        let mut command = Box::new(command.clone());
        command.settings.batch = rest;
        // An alias may come to name another index.
        if let Some(name) = command.args.get_mut(1) {
            *name = self.paging.index.name.to_vec();
        }
        let arguments = command.args.iter().map(|arg| size_of_val(arg) + arg.len());
        self.bytes += size_of::<Command>() + arguments.sum::<usize>();
        self.command = Some(command);
    }

    fn is_done(&self) -> bool {
        self.rows.is_empty() && self.command.is_none()
    }

    fn is_expired(&self, now_ms: i64) -> bool {
        now_ms.saturating_sub(self.read_ms) > self.paging.idle_ms
    }
}

fn heap_bytes(row: &Row) -> usize {
    let values = row.fields.iter().map(|(_, value)| value).chain([&row.sort_key]);
    row.key.len() + values.map(|value| value.bytes()).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::Kind;

    #[test]
    fn a_cursor_that_is_deleted_during_a_read_does_not_return() {
        let (index, mut all) = (Key::new(0, Kind::INDEX, b"i"), Cursors::default());
        let paging = Paging::read(&mut Reader::new("", &[]), (&index, b"i"), Protocol::Resp2);
        let rows = Rows { total: 1, rows: vec![Row::default()] };
        all.keep([(7, Open::new(paging.unwrap(), rows, 0))]).unwrap();
        for (name, left) in [(b"j", 1), (b"i", 0)] {
            let open = all.take(7, (b"i", 0), None, 0).unwrap();
            assert_eq!(all.delete(7, name, 0).is_ok(), left == 0);
            all.put_back(7, open, 0);
            assert_eq!(all.len(), left);
        }
    }
}
