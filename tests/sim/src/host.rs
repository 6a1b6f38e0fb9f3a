//! A simulated host: the server around one node, with a disk that outlives the process.
//!
//! Each host has its own clock. The real server reads the wall clock once at startup and adds the
//! monotonic clock to it. So a wrong or adjusted clock becomes a different offset at the next
//! start.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use holdfast_cluster::{
    Answer, Event, Lease, Leaving, LinkId, Millis, Node, Persist, RoleChange, SlotMap, SyncRecord,
    Ticket,
};
use holdfast_wire::id::NodeId;

use crate::acked_writes::Lists;
use crate::durable::server::Server;
use crate::network::ConnId;

/// A frame that waits for the disk.
#[derive(Debug, Clone)]
pub(crate) struct Held {
    /// What must be durable first.
    pub after: Ticket,
    /// The link to send it on.
    pub link: LinkId,
    /// The frame.
    pub frame: Arc<[u8]>,
}

/// The slot migration state that a primary's replication stream carries.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct TransitRecord {
    /// Its slots that may be claimed, by target.
    pub leaving: BTreeMap<NodeId, Leaving>,
    /// It has keys of slots that are not its own.
    pub is_taking: bool,
}

/// A simulated host.
#[derive(Debug)]
pub(crate) struct Host {
    /// The process; none while it is dead.
    pub node: Option<Node>,
    /// Its id, once it had one.
    pub id: NodeId,
    /// It runs an arbiter.
    pub is_arbiter: bool,
    /// It never starts again.
    pub is_retired: bool,
    /// The incarnation number of the process.
    pub incarnation: u32,
    /// Its address; may change when it starts.
    pub ip: IpAddr,
    /// The offset of its clock from virtual time, in milliseconds.
    pub clock_ms: u64,
    /// nodes.conf as it would be read after a crash.
    pub durable: Option<String>,
    /// The newest ticket that is durable.
    pub durable_ticket: Ticket,
    /// The text that is being written.
    pub writing: Option<Persist>,
    /// Frames that wait for the disk.
    pub held: Vec<Held>,
    /// Replies that wait for the disk.
    pub held_answers: Vec<Answer>,
    /// This incarnation's connections, by link id.
    pub links: BTreeMap<LinkId, ConnId>,
    /// Accepted connections so far.
    pub accepted: u64,
    /// The process is stopped until then (SIGSTOP).
    pub stopped_until: u64,
    /// Events queued for the stopped process, in order.
    pub backlog: Vec<Event>,
    /// When the node is woken next. Only the latest request counts.
    pub wake_at: u64,
    /// The routing that the command thread would use.
    pub routing: Option<Arc<SlotMap>>,
    /// The data is loaded, and the node was told so.
    pub booted: bool,
    /// Bitmask of the sample slots that it would serve according to its routing.
    pub serves: u16,
    /// Bitmask of the sample slots that it owns in its own view.
    pub owns: u16,
    /// The config epoch with which it owns them.
    pub owns_by: u64,
    /// Bitmask of the sample slots that are not served during an ownership transfer.
    pub closed: u16,
    /// The migration state that it sends to its replicas.
    pub says: TransitRecord,
    /// The migration state last received from its primary.
    pub heard: TransitRecord,
    /// The node's role.
    pub role: RoleChange,
    /// Until when it may acknowledge, by its own clock.
    pub lease: Lease,
    /// Writes are paused until then.
    pub paused_until: u64,
    /// Offset of the effect log.
    pub offset: u64,
    /// Keys in memory (0 or some).
    pub keys: u64,
    /// The lists that clients append to.
    pub lists: Lists,
    /// The durable has-data mark.
    pub has_data_mark: bool,
    /// Replica: a complete copy of this primary's data is in memory.
    pub copy_of: Option<NodeId>,
    /// Replica: a full sync from this primary ends then.
    pub sync_ends: Option<(NodeId, u64)>,
    /// The sync record, kept as the real server would keep it.
    pub data: SyncRecord,
    /// Replica: the replication link is up.
    pub link_up: bool,
    /// Report replication facts at once at this offset.
    pub watch_offset: Option<u64>,
    /// Crash right after the next vote.
    pub crash_after_vote: bool,
    /// Disk writes fail until this time.
    pub disk_fails_until: u64,
    /// Its data in the scenario of durable mode.
    pub(crate) server: Server,
}

impl Host {
    /// A host that never ran.
    pub(crate) fn new(number: usize) -> Self {
        Self {
            node: None,
            id: NodeId::default(),
            is_arbiter: false,
            is_retired: false,
            incarnation: 0,
            ip: address(number, 0),
            clock_ms: 0,
            durable: None,
            durable_ticket: Ticket::default(),
            writing: None,
            held: Vec::new(),
            held_answers: Vec::new(),
            links: BTreeMap::new(),
            accepted: 0,
            stopped_until: 0,
            backlog: Vec::new(),
            wake_at: 0,
            routing: None,
            booted: false,
            serves: 0,
            owns: 0,
            owns_by: 0,
            closed: 0,
            says: TransitRecord::default(),
            heard: TransitRecord::default(),
            role: RoleChange::Primary { reign: 0 },
            lease: Lease::Off,
            paused_until: 0,
            offset: 0,
            keys: 0,
            lists: Lists::default(),
            has_data_mark: false,
            copy_of: None,
            sync_ends: None,
            data: SyncRecord::default(),
            link_up: false,
            watch_offset: None,
            crash_after_vote: false,
            disk_fails_until: 0,
            server: Server::default(),
        }
    }

    /// True while the process runs and is not stopped.
    pub(crate) fn runs(&self, now: u64) -> bool {
        self.node.is_some() && self.stopped_until <= now
    }

    /// What its clock shows at a moment of virtual time.
    pub(crate) fn local(&self, now: u64) -> Millis {
        Millis(now + self.clock_ms)
    }

    /// The sample slots for which a write would be acknowledged now.
    pub(crate) fn accepts(&self, now: u64) -> u16 {
        let may = self.booted && self.runs(now) && self.paused_until <= now;
        if may && self.lease.allows(self.local(now)) { self.serves & !self.closed } else { 0 }
    }

    /// Deletes all data.
    pub(crate) fn flush(&mut self) {
        self.keys = 0;
        self.lists.lose();
        self.copy_of = None;
        self.data.flushed();
    }

    /// Forgets what only the process knew. `keeps_data`: its data is on disk.
    pub(crate) fn crash(&mut self, keeps_data: bool) {
        self.node = None;
        self.held.clear();
        self.held_answers.clear();
        self.heard = TransitRecord::default();
        self.links.clear();
        self.writing = None;
        self.routing = None;
        self.booted = false;
        self.serves = 0;
        self.owns = 0;
        self.stopped_until = 0;
        self.backlog.clear();
        self.wake_at = 0;
        self.lease = Lease::Off;
        self.paused_until = 0;
        self.sync_ends = None;
        self.data = SyncRecord::default();
        self.link_up = false;
        self.watch_offset = None;
        self.crash_after_vote = false;
        self.durable_ticket = Ticket::default();
        if !keeps_data {
            self.keys = 0;
            self.offset = 0;
            self.copy_of = None;
            self.lists.lose();
        }
    }
}

/// A host's address after `moves` address changes.
pub(crate) fn address(number: usize, moves: u8) -> IpAddr {
    IpAddr::V4(Ipv4Addr::new(10, 0, moves, number as u8 + 1))
}
