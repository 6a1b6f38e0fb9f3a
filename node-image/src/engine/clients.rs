//! Connected clients and their per-connection state.
//!
//! Clients are stored in a slab. A [`ClientId`] holds the slab index and a serial number, so the id
//! of a closed client never matches a new one.

pub(crate) mod blocked;
pub(crate) mod connection_memory;
pub(crate) mod description;
pub(crate) mod listeners;
pub(crate) mod memory;
pub(crate) mod monitor;
pub(crate) mod output;
pub(crate) mod output_limit;
pub(crate) mod pause;
pub(crate) mod peers;
pub(crate) mod pubsub;
pub(crate) mod tracking;
pub(crate) mod turns;
pub(crate) mod unix_socket;
pub(crate) mod watch;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use holdfast_cluster::ClientListener;
use holdfast_wire::resp::Protocol;
use holdfast_wire::resp::request::Parser;

use crate::engine::acl::{self, User};
use crate::engine::dispatch::context::Block;
use crate::engine::dispatch::spec::{Command, Flags};
use crate::engine::gateway::Stream;
use crate::engine::standalone::relayed::Hop;
use crate::net::transport::Socket;
use connection_memory::{Account, Charges};
use memory::Watching;
use output::Output;
use pubsub::Subscriptions;
use tracking::Tracking;

pub(crate) use crate::base::client_id::ClientId;

/// The role of a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum ClientKind {
    /// An ordinary one.
    #[default]
    Normal,
    /// A replica of this node (after PSYNC).
    Replica,
    /// The pseudo-client that applies the primary's stream; it has no socket.
    Primary,
    /// The pseudo-client that applies the file being loaded; it has no socket.
    Loader,
}

impl ClientKind {
    /// True for the internal pseudo-clients. They run the node's own work, and are neither checked
    /// nor redirected.
    pub(crate) fn is_own(self) -> bool {
        matches!(self, ClientKind::Primary | ClientKind::Loader)
    }
}

/// CLIENT REPLY.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum ReplyMode {
    /// Replies are sent.
    #[default]
    On,
    /// No replies.
    Off,
    /// The next request gets no reply.
    SkipNext,
}

/// A transaction between MULTI and EXEC.
#[derive(Debug, Default)]
pub(crate) struct Multi {
    /// Requests so far.
    pub queued: Vec<(&'static Command, Vec<Vec<u8>>)>,
    /// A request was refused: EXEC fails.
    pub aborted: bool,
    /// The memory used by the queued requests.
    pub bytes: usize,
    /// Flags that at least one queued command has.
    pub some_have: u32,
    /// Flags that at least one queued command lacks.
    pub some_lack: u32,
    /// The database of the last queued SELECT.
    pub selected: Option<usize>,
}

impl Multi {
    /// Queues a request and records its flags.
    pub(crate) fn push(&mut self, command: &'static Command, flags: Flags, args: Vec<Vec<u8>>) {
        // The queue doubles as it grows, so count twice the size of an entry.
        let entry_bytes = 2 * size_of::<(&Command, Vec<Vec<u8>>)>();
        self.bytes += entry_bytes + memory::arguments_bytes(&args);
        self.some_have |= flags.0;
        self.some_lack |= !flags.0;
        if command.name == "select" {
            self.selected = args.get(1).and_then(|db| std::str::from_utf8(db).ok()?.parse().ok());
        }
        self.queued.push((command, args));
    }
}

/// A command that waits for keys.
#[derive(Debug)]
pub(crate) struct Blocked {
    /// The keys and the deadline that it waits for.
    pub block: Block,
    /// Its database.
    pub db: usize,
    /// The command, to run it again.
    pub command: &'static Command,
    /// Its request.
    pub args: Vec<Vec<u8>>,
}

/// One client.
#[derive(Debug)]
pub(crate) struct Client {
    /// Its id.
    pub id: ClientId,
    /// Its role.
    pub kind: ClientKind,
    /// Its socket; `None` for the two pseudo-clients and for streams.
    pub socket: Option<Socket>,
    /// It comes through a gateway.
    pub(super) stream: Option<Box<Stream>>,
    /// Remote address as text.
    pub address: String,
    /// Local address as text.
    pub local_address: String,
    /// It connected to `external-port`.
    pub is_external: bool,
    /// It connected to `read-port` or `tls-read-port`, and has not written.
    pub(crate) is_reader: bool,
    /// A replica relays it.
    pub(super) hop: Option<Hop>,
    /// CLIENT SETNAME.
    pub name: Vec<u8>,
    /// CLIENT SETINFO LIB-NAME.
    pub lib_name: Vec<u8>,
    /// CLIENT SETINFO LIB-VER.
    pub lib_version: Vec<u8>,
    /// SELECTed database.
    pub db: usize,
    /// The RESP version of its replies.
    pub protocol: Protocol,
    /// The ACL user whose permissions apply.
    pub user: Arc<User>,
    /// May run commands.
    pub authenticated: bool,
    /// Since when it has been unauthenticated: since it connected, or since RESET.
    pub stranger_since_ms: i64,
    /// Bytes of replies that were pending when it became unauthenticated again.
    pub owed_bytes: usize,
    /// The query buffer. Unprocessed bytes begin at `input_start`.
    pub input: Vec<u8>,
    /// See `input`.
    pub input_start: usize,
    /// Unprocessed bytes of `input` while it is taken out to run its requests.
    pub running_bytes: usize,
    /// Its input was read in this turn, and waits to run with that of other clients.
    pub(crate) is_grouped: bool,
    /// The capacities of `input` and of the reply buffer while both are taken out.
    pub taken_bytes: (usize, usize),
    /// The peak length of `input` since the last periodic check.
    pub input_peak: usize,
    /// When the reply buffer was last shrunk.
    pub shrunk_ms: i64,
    /// Reads requests.
    pub parser: Parser,
    /// Replies waiting to be sent.
    pub output: Output,
    /// The open transaction (MULTI).
    pub multi: Option<Multi>,
    /// WATCHed keys.
    pub watching: Watching,
    /// A watched key was touched, so EXEC returns null.
    pub watch_failed: bool,
    /// Its CLIENT TRACKING settings.
    pub tracking: Option<Box<Tracking>>,
    /// Its Pub/Sub subscriptions.
    pub subscriptions: Subscriptions,
    /// The command that waits for keys.
    pub blocked: Option<Box<Blocked>>,
    /// Deferred replies that have not arrived yet.
    pub promised: usize,
    /// Its requests wait for a pause or for backpressure to end.
    pub paused: bool,
    /// ASKING was the last command.
    pub asking: bool,
    /// SCRIPT DEBUG SYNC.
    pub debugs: bool,
    /// READONLY is on.
    pub readonly: bool,
    /// It understands REDIRECT (CLIENT CAPA).
    pub redirects: bool,
    /// CLIENT REPLY.
    pub reply_mode: ReplyMode,
    /// The waiting request arrived while replies were off, so it gets none when its wait ends.
    pub waits_unanswered: bool,
    /// CLIENT NO-EVICT.
    pub no_evict: bool,
    /// It sends keys of a migration, so `maxmemory-clients` does not limit its input.
    pub is_migration: bool,
    /// It has authenticated with the peer password: another node, or the backup agent.
    pub(super) is_peer: bool,
    /// It reads snapshots or the replication stream for backups.
    pub(super) is_observer: bool,
    /// It exceeds `maxclients`, and may only authenticate as a peer.
    pub(super) is_surplus: bool,
    /// CLIENT NO-TOUCH.
    pub no_touch: bool,
    /// CLIENT DURABILITY OFF.
    pub(super) skips_commit: bool,
    /// Unix time of the connection.
    pub created_ms: i64,
    /// Unix time of the last request.
    pub active_ms: i64,
    /// When standalone mode last recorded its host.
    pub(super) recorded_ms: i64,
    /// The last command.
    pub last_command: Option<&'static Command>,
    /// Commands that have run.
    pub commands: u64,
    /// Total bytes read.
    pub read_bytes: u64,
    /// Total bytes written.
    pub written_bytes: u64,
    /// Nothing more is read, and the connection closes once the output has been sent.
    pub close_after_reply: bool,
    /// The connection ends at the end of this turn.
    pub close_now: bool,
    /// Requests wait until replies have been read.
    pub held_back: bool,
    /// Its socket holds more input than can be buffered while it waits.
    pub left_unread: bool,
    /// Its last batch ended before its input did, and it is queued to resume.
    pub has_backlog: bool,
    /// It has closed its sending side, but still waits for its replies.
    pub half_closed: bool,
    /// Output pending from an earlier turn may acknowledge writes (owner: write_lease).
    pub speaks_of_writes: bool,
    /// Is on the core's list of clients that have output.
    pub flush_queued: bool,
    /// Its memory use when it was last measured.
    pub counted_bytes: usize,
    /// The same, plus the announced size of an argument that is still arriving.
    pub claims: usize,
    /// Since when the output is over the soft limit.
    pub soft_limit_since_ms: Option<i64>,
}

impl Client {
    /// A newly connected client.
    pub(crate) fn new(id: ClientId, kind: ClientKind, socket: Option<Socket>, now_ms: i64) -> Self {
        Client {
            id,
            kind,
            socket,
            stream: None,
            address: String::new(),
            local_address: String::new(),
            is_external: false,
            is_reader: false,
            hop: None,
            name: Vec::new(),
            lib_name: Vec::new(),
            lib_version: Vec::new(),
            db: 0,
            protocol: Protocol::Resp2,
            user: acl::anybody(),
            authenticated: false,
            stranger_since_ms: now_ms,
            owed_bytes: 0,
            input: Vec::new(),
            input_start: 0,
            running_bytes: 0,
            is_grouped: false,
            taken_bytes: (0, 0),
            input_peak: 0,
            shrunk_ms: now_ms,
            parser: Parser::new(),
            output: Output::default(),
            multi: None,
            watching: Watching::default(),
            watch_failed: false,
            tracking: None,
            subscriptions: Subscriptions::default(),
            blocked: None,
            promised: 0,
            paused: false,
            asking: false,
            debugs: false,
            readonly: false,
            redirects: false,
            reply_mode: ReplyMode::On,
            waits_unanswered: false,
            no_evict: false,
            is_migration: false,
            is_peer: false,
            is_observer: false,
            is_surplus: false,
            no_touch: false,
            skips_commit: false,
            created_ms: now_ms,
            active_ms: now_ms,
            recorded_ms: 0,
            last_command: None,
            commands: 0,
            read_bytes: 0,
            written_bytes: 0,
            close_after_reply: false,
            close_now: false,
            held_back: false,
            left_unread: false,
            has_backlog: false,
            half_closed: false,
            speaks_of_writes: false,
            flush_queued: false,
            counted_bytes: 0,
            claims: 0,
            soft_limit_since_ms: None,
        }
    }

    /// Undoes what the client has set for its connection, as RESET does.
    pub(crate) fn reset_settings(&mut self) {
        self.protocol = Protocol::Resp2;
        self.db = 0;
        self.name.clear();
        self.asking = false;
        self.debugs = false;
        self.readonly = false;
        self.redirects = false;
        self.no_evict = false;
        self.is_peer = false;
        self.no_touch = false;
        self.skips_commit = false;
        self.reply_mode = ReplyMode::On;
    }

    /// The other end of its TCP connection, which is a replica if that relays it.
    pub(crate) fn source_address(&self) -> Option<std::net::SocketAddr> {
        self.socket.as_ref()?;
        self.hop.map(|hop| hop.source).or_else(|| self.address.parse().ok())
    }

    /// False for the pseudo-clients.
    #[inline]
    pub(crate) fn is_connected(&self) -> bool {
        self.socket.is_some() || self.stream.is_some()
    }

    /// True if the client connected through the Unix socket.
    pub(crate) fn is_local(&self) -> bool {
        matches!(self.socket, Some(Socket::Local(_)))
    }

    /// True if the client connected with TLS.
    pub(crate) fn is_secured(&self) -> bool {
        self.socket.as_ref().is_some_and(Socket::is_secured)
    }

    /// The listener that it connected to.
    pub(crate) fn door(&self) -> ClientListener {
        ClientListener { secured: self.is_secured(), external: self.is_external }
    }

    /// True while requests that have arrived must wait.
    pub(crate) fn is_waiting(&self) -> bool {
        self.blocked.is_some() || self.promised > 0 || self.paused
    }
}

/// All clients.
#[derive(Debug, Default)]
pub struct Clients {
    entries: Vec<Option<Box<Client>>>,
    free: Vec<usize>,
    serials: HashMap<u64, ClientId>,
    next_serial: u64,
    connected: usize,
    /// The total memory use of all clients, as last measured.
    pub counted_bytes: usize,
    /// The same, plus the announced sizes of arguments that are still arriving.
    pub claims: usize,
    charges: Charges,
    /// By the index in `entries`.
    accounts: Vec<Account>,
    turns: turns::Turns,
    /// Those whose sockets may hold more input than one turn reads.
    pub(super) to_read: BTreeSet<ClientId>,
    /// When the warning about a cross-protocol request from a browser was last logged.
    pub browser_ms: i64,
    /// Unauthenticated clients may have no pending output (DEBUG CLIENT-ENFORCE-REPLY-LIST).
    pub(crate) denies_unauthenticated_output: bool,
}

impl Clients {
    /// Adds a client and returns its id.
    pub(crate) fn add(
        &mut self,
        kind: ClientKind,
        socket: Option<Socket>,
        now_ms: i64,
    ) -> ClientId {
        self.next_serial += 1;
        let index = self.free.pop().unwrap_or(self.entries.len());
        let id = ClientId { place: index, serial: self.next_serial };
        self.serials.insert(id.serial, id);
        if socket.is_some() {
            self.connected += 1;
        }
        let client = Some(Box::new(Client::new(id, kind, socket, now_ms)));
        match self.entries.get_mut(index) {
            Some(empty) => *empty = client,
            None => self.entries.push(client),
        }
        self.accounts.resize_with(self.entries.len(), Account::default);
        id
    }

    /// Gives a client its socket.
    pub(crate) fn attach(&mut self, id: ClientId, socket: Socket) {
        if let Some(client) = self.get_mut(id)
            && client.socket.replace(socket).is_none()
        {
            self.connected += 1;
        }
    }

    /// Removes a client.
    pub(crate) fn remove(&mut self, id: ClientId) -> Option<Box<Client>> {
        self.get(id)?;
        let client = self.entries.get_mut(id.place)?.take()?;
        self.free.push(id.place);
        self.serials.remove(&id.serial);
        self.counted_bytes -= client.counted_bytes;
        self.claims -= client.claims;
        self.charge(id, Charges::default());
        self.accounts.get_mut(id.place).map(std::mem::take);
        if client.socket.is_some() {
            self.connected -= 1;
        }
        Some(client)
    }

    /// The client, if it still exists.
    pub(crate) fn get(&self, id: ClientId) -> Option<&Client> {
        let client = self.entries.get(id.place)?.as_deref()?;
        (client.id == id).then_some(client)
    }

    /// The client, mutably.
    pub(crate) fn get_mut(&mut self, id: ClientId) -> Option<&mut Client> {
        let client = self.entries.get_mut(id.place)?.as_deref_mut()?;
        (client.id == id).then_some(client)
    }

    /// The id of the client at a slab index, as named by a poll event.
    pub(crate) fn at(&self, index: usize) -> Option<ClientId> {
        self.entries.get(index)?.as_ref().map(|client| client.id)
    }

    /// The length of the slab, including empty entries.
    pub(crate) fn place_count(&self) -> usize {
        self.entries.len()
    }

    /// Id of the client with that serial number.
    pub(crate) fn by_serial(&self, serial: u64) -> Option<ClientId> {
        let client = self.get(*self.serials.get(&serial)?)?;
        client.socket.is_some().then_some(client.id)
    }

    /// All clients with a socket or a stream.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Client> {
        self.entries.iter().filter_map(Option::as_deref).filter(|client| client.is_connected())
    }

    /// The same, mutably.
    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Client> {
        let all = self.entries.iter_mut().filter_map(Option::as_deref_mut);
        all.filter(|client| client.is_connected())
    }

    /// Number of clients with a socket.
    pub(crate) fn len(&self) -> usize {
        self.connected
    }
}
