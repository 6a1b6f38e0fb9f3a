//! A client's search command, with all that its coordinator needs.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use holdfast_types::Error;
use holdfast_wire::id::NodeId;
use holdfast_wire::resp::Protocol;

use super::message::Command;
use crate::catalog::Catalog;
use crate::command::{Action, plan};
use crate::cursor::{Cursor, Cursors};

/// The low bits of a cursor's ID name the node that holds it, so any node can pass a read on.
const NODE_BITS: u32 = 20;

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
    /// The memory for the rows of one command.
    pub bytes_max: usize,
}

/// The cursors of a node, which its coordinators share.
#[derive(Clone, Default)]
pub struct SharedCursors(Arc<Mutex<Cursors>>);

impl SharedCursors {
    /// Drops the idle ones, and returns the number and the memory of the rest.
    pub fn expire(&self, now_ms: i64) -> (usize, usize) {
        let mut cursors = self.lock();
        cursors.expire(now_ms);
        (cursors.len(), cursors.heap_bytes())
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Cursors> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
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
        Self { command, catalog, bytes_max, nonce, cursors, may_access }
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
        self.cursors.lock().open(cursor, id, now_ms)
    }
}

/// Whether a node may be the one that holds a cursor.
pub(super) fn may_hold(node: NodeId, cursor_id: u64) -> bool {
    cursor_id % (1 << NODE_BITS) == tag(node)
}

fn tag(NodeId([a, b, c, ..]): NodeId) -> u64 {
    u64::from(u32::from_le_bytes([a, b, c, 0])) % (1 << NODE_BITS)
}
