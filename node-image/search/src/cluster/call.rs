//! A client's search command, with all that its coordinator needs.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};

use holdfast_types::Error;
use holdfast_wire::id::NodeId;
use holdfast_wire::resp::Protocol;

use super::message::Command;
use crate::catalog::Catalog;
use crate::command::{Action, plan};
use crate::cursor::{Cursor, Cursors};

/// The low bits of a cursor's ID name the node that holds it, so any node can pass a read on.
const NODE_BITS: u32 = 20;

/// A command is small if its rows take at most this fraction of their limit.
const SMALL_SHARE: usize = 32;

/// Whether the user may read all keys that have a prefix, and with `true` also write them.
pub type MayAccess = Box<dyn Fn(&[u8], bool) -> bool + Send>;

/// What the node's configuration sets.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// For a query without DIALECT.
    pub default_dialect: u32,
    /// The most that the offset and the count of a LIMIT may add up to.
    pub results_max: usize,
    /// For a command without TIMEOUT. 0 is no limit.
    pub timeout_ms: u64,
    /// The memory for the rows that a node joins at one time, and again for its cursors.
    pub bytes_max: usize,
}

/// The cursors of a node, and the memory of the rows that its coordinators hold.
#[derive(Clone, Default)]
pub struct SharedCursors(Arc<Held>);

/// The numbers can be read while another thread has the lock.
#[derive(Default)]
struct Held {
    cursors: Mutex<Cursors>,
    cursor_count: AtomicUsize,
    cursor_bytes: AtomicUsize,
    row_bytes: AtomicUsize,
}

impl SharedCursors {
    /// Drops the idle cursors.
    pub fn expire(&self, now_ms: i64) {
        self.with(|cursors| cursors.expire(now_ms));
    }

    /// The number of cursors.
    pub fn len(&self) -> usize {
        self.0.cursor_count.load(Relaxed)
    }

    /// Whether there is no cursor.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The memory of the cursors.
    pub fn heap_bytes(&self) -> usize {
        self.0.cursor_bytes.load(Relaxed)
    }

    pub(super) fn with<R>(&self, work: impl FnOnce(&mut Cursors) -> R) -> R {
        let mut cursors = self.0.cursors.lock().unwrap_or_else(PoisonError::into_inner);
        let result = work(&mut cursors);
        self.0.cursor_count.store(cursors.len(), Relaxed);
        self.0.cursor_bytes.store(cursors.heap_bytes(), Relaxed);
        result
    }
}

/// One command.
pub struct Call {
    pub(super) command: Command,
    /// The node's at first. It takes what the shards know in addition.
    pub(super) catalog: Catalog,
    pub(super) bytes_max: usize,
    /// Random. It tells this call's change and cursor from others.
    pub(super) nonce: u64,
    pub(super) cursors: SharedCursors,
    may_access: MayAccess,
    /// Its share of [`Held::row_bytes`].
    held_bytes: usize,
}

impl Drop for Call {
    fn drop(&mut self) {
        self.hold(0);
    }
}

impl Call {
    /// A command of a client that uses this database and protocol.
    pub fn new(
        (db, protocol, may_access): (usize, Protocol, MayAccess),
        args: &[&[u8]],
        limits: Limits,
        (catalog, cursors): (Catalog, SharedCursors),
        nonce: u64,
    ) -> Self {
        let Limits { default_dialect, results_max, timeout_ms, bytes_max } = limits;
        let args = args.iter().map(|arg| arg.to_vec()).collect();
        let command = Command { db, args, default_dialect, results_max, timeout_ms, protocol };
        Self { command, catalog, bytes_max, nonce, cursors, may_access, held_bytes: 0 }
    }

    /// What the command does, by the catalog as it is known so far.
    pub(super) fn plan(&self) -> Result<Action, Error> {
        let command = &self.command;
        let planned = plan(&self.catalog, command.db, &command.args(), &command.settings())?;
        let writes = matches!(planned.action, Action::Change { deletes: Some(_), .. });
        match planned.prefixes.iter().find(|prefix| !(self.may_access)(prefix, writes)) {
            None => Ok(planned.action),
            Some(prefix) => Err(Error::text(format!(
                "NOPERM User does not have the required permissions to query the index: it needs \
                 to {} the keys {}*",
                if writes { "write" } else { "read" },
                prefix.escape_ascii()
            ))),
        }
    }

    pub(super) fn open(&self, cursor: Cursor, own: NodeId, now_ms: i64) -> Result<Vec<u8>, Error> {
        let id = u64::from((self.nonce as u32).max(1)) << NODE_BITS | tag(own);
        if self.cursors.heap_bytes() + self.held_bytes > self.bytes_max && !self.cursors.is_empty()
        {
            return Err(Error::text(format!(
                "ERR The cursors of this node would take more than {} MB; read them to their end, \
                 or free them with FT.CURSOR DEL",
                self.bytes_max >> 20
            )));
        }
        self.cursors.with(|cursors| cursors.open(cursor, id, now_ms))
    }

    /// Notes the memory of its rows. Returns false if that is too much, beside the rows of the
    /// node's other commands. Those cannot make a small command fail.
    pub(super) fn hold(&mut self, bytes: usize) -> bool {
        let change = bytes.wrapping_sub(std::mem::replace(&mut self.held_bytes, bytes));
        let all = self.cursors.0.row_bytes.fetch_add(change, Relaxed).wrapping_add(change);
        all <= self.bytes_max || bytes <= self.bytes_max / SMALL_SHARE
    }
}

/// Whether a node may be the one that holds a cursor.
pub(super) fn may_hold(node: NodeId, cursor_id: u64) -> bool {
    cursor_id % (1 << NODE_BITS) == tag(node)
}

fn tag(NodeId([a, b, c, ..]): NodeId) -> u64 {
    u64::from(u32::from_le_bytes([a, b, c, 0])) % (1 << NODE_BITS)
}
