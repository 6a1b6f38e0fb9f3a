//! A client's search command, with all that its coordinator needs.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};

use holdfast_types::Error;
use holdfast_wire::id::NodeId;
use holdfast_wire::resp::Protocol;

use super::room::{Reservation, Room};
use crate::catalog::Catalog;
use crate::command::{Action, Command, Settings};
use crate::cursor::{self, Cursor, Cursors};

/// The low bits of a cursor's ID name the node that holds it, so any node can pass a read on.
const NODE_BITS: u32 = 20;

/// Whether the user may read all keys that have a prefix, and with `true` also write them.
pub type MayAccess = Box<dyn Fn(&[u8], bool) -> bool + Send>;

/// What the node's configuration sets.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// For a query without DIALECT. 0 is that of valkey-search.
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
    room: Room,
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

    /// The next page of the cursor that this FT.CURSOR READ names. `fetch` gets the index as that
    /// names it, and runs without the lock. If it fails, no row is lost.
    pub(crate) fn read(
        &self,
        command: &Command,
        (id, count): (u64, Option<usize>),
        now_ms: i64,
        mut fetch: impl FnMut(&[u8], Command) -> Result<Cursor, Error>,
    ) -> Result<Vec<u8>, Error> {
        let index = (command.args.get(2).map_or(&[][..], Vec::as_slice), command.db);
        let mut open = self.with(|all| all.take(id, index, count, now_ms))?;
        let page = open.fill(|next| fetch(index.0, next));
        let page = page.map(|()| open.page(id, command.settings.protocol));
        open.is_undelivered =
            page.is_ok() && command.args.last().is_some_and(|it| it == cursor::REPORTS_DELIVERY);
        self.with(|all| all.put_back(id, open, now_ms));
        page
    }

    pub(crate) fn with<R>(&self, work: impl FnOnce(&mut Cursors) -> R) -> R {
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
    /// The client speaks RESP3, but gets the arrays of RESP2.
    pub(super) needs_resp3_nulls: bool,
    pub(super) sees_shards: bool,
    may_access: MayAccess,
    pub(super) reservation: Reservation,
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
        let mut settings = Settings {
            default_dialect,
            results_max,
            timeout_ms,
            protocol,
            streams: true,
            ..Settings::default()
        };
        let needs_resp3_nulls = settings.is_valkey() && protocol == Protocol::Resp3;
        if needs_resp3_nulls {
            settings.protocol = Protocol::Resp2;
        }
        let (command, reservation) =
            (Command { db, args, settings }, Reservation::new(cursors.0.room.clone(), bytes_max));
        Self {
            command,
            catalog,
            bytes_max,
            nonce,
            cursors,
            needs_resp3_nulls,
            sees_shards: true,
            may_access,
            reservation,
        }
    }

    /// To the client of a gateway, the whole cluster is one node.
    pub fn hide_shards(&mut self) {
        self.sees_shards = false;
    }

    /// What the command does, by the catalog as it is known so far.
    pub(super) fn plan(&self) -> Result<Action, Error> {
        let planned = self.command.plan(&self.catalog)?;
        // Redis asks only for read access, which lets a reader break everybody's queries.
        let writes = matches!(planned.action, Action::Change { .. });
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
        self.cursors.with(|cursors| cursors.open((cursor, &self.command), id, now_ms))
    }

    /// Whether the node's cursors have room for these rows. One alone may exceed the limit.
    pub(super) fn check_room(&self, cursor: &Cursor) -> Result<(), Error> {
        let bytes_max = self.bytes_max.min(cursor::BYTES_MAX);
        if self.cursors.heap_bytes() + cursor.kept_bytes() <= bytes_max
            || self.cursors.is_empty() && cursor.kept_bytes() <= cursor::BYTES_MAX
        {
            return Ok(());
        }
        Err(Error::text(format!(
            "ERR The cursors of this node would take more than {} MB; read them to their end, or \
             free them with FT.CURSOR DEL",
            bytes_max >> 20
        )))
    }
}

/// Whether a node may be the one that holds a cursor.
pub(super) fn may_hold(node: NodeId, cursor_id: u64) -> bool {
    cursor_id % (1 << NODE_BITS) == tag(node)
}

fn tag(NodeId([a, b, c, ..]): NodeId) -> u64 {
    u64::from(u32::from_le_bytes([a, b, c, 0])) % (1 << NODE_BITS)
}
