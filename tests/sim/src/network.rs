//! Connections with TCP semantics: frames arrive in order and whole, or not at all.
//!
//! An open connection never loses a frame. A partition delays it until the partition heals, or
//! until the connection breaks and drops everything in flight. This is how the bus experiences
//! packet loss. The receiver may have got some of those frames. The sender cannot know which, so it
//! sends duplicates.

use std::collections::VecDeque;
use std::sync::Arc;

use holdfast_cluster::LinkId;

/// A host of the simulation, by its number.
pub type HostId = usize;

/// A connection, by its number.
pub type ConnId = usize;

/// Hosts of a life at most: ways are kept as bits.
pub const HOSTS_MAX: usize = 16;

/// One end of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct End {
    /// Whose end.
    pub host: HostId,
    /// Which life of the host; a later one knows nothing of it.
    pub life: u32,
    /// Its name at that host.
    pub link: LinkId,
}

/// An open connection.
#[derive(Debug, Clone)]
pub struct Conn {
    /// The end that connected, then the one that accepted.
    pub ends: [End; 2],
    /// Frames on their way, per receiving side: when they arrive at the earliest.
    pub in_flight: [VecDeque<(u64, Arc<[u8]>)>; 2],
}

/// All connections, and which ways are cut.
#[derive(Debug, Default)]
pub struct Network {
    /// By their numbers; none once it is closed.
    conns: Vec<Option<Conn>>,
    /// For each host a bit for each other one that hears nothing of it.
    cut: [u16; HOSTS_MAX],
}

impl Network {
    /// Opens a connection between two ends.
    pub fn open(&mut self, from: End, to: End) -> ConnId {
        let conn = Conn { ends: [from, to], in_flight: [VecDeque::new(), VecDeque::new()] };
        self.conns.push(Some(conn));
        self.conns.len() - 1
    }

    /// The connection, as long as it is open.
    pub fn get(&self, id: ConnId) -> Option<&Conn> {
        self.conns.get(id)?.as_ref()
    }

    /// The same for writing.
    pub fn get_mut(&mut self, id: ConnId) -> Option<&mut Conn> {
        self.conns.get_mut(id)?.as_mut()
    }

    /// Ends a connection and gives back what was in flight.
    pub fn close(&mut self, id: ConnId) -> Option<Conn> {
        self.conns.get_mut(id)?.take()
    }

    /// Connections with an end at this host.
    pub fn of_host(&self, host: HostId) -> Vec<ConnId> {
        let touches = |conn: &Conn| conn.ends.iter().any(|end| end.host == host);
        (0..self.conns.len()).filter(|id| self.get(*id).is_some_and(touches)).collect()
    }

    /// All connections.
    pub fn all(&self) -> Vec<ConnId> {
        (0..self.conns.len()).filter(|id| self.get(*id).is_some()).collect()
    }

    /// When the last of the frames that are on their way arrives; 0 without any.
    pub fn last_arrival(&self) -> u64 {
        let ways = self.conns.iter().flatten().flat_map(|conn| &conn.in_flight);
        ways.filter_map(|frames| Some(frames.back()?.0)).max().unwrap_or(0)
    }

    /// Cuts one way.
    pub fn cut(&mut self, from: HostId, to: HostId) {
        self.cut[from] |= 1 << to;
    }

    /// Cuts a host off from all others, or only what it says.
    pub fn isolate(&mut self, host: HostId, hears: bool) {
        for other in (0..HOSTS_MAX).filter(|other| *other != host) {
            self.cut(host, other);
            if !hears {
                self.cut(other, host);
            }
        }
    }

    /// Opens all ways again.
    pub fn heal(&mut self) {
        self.cut = [0; HOSTS_MAX];
    }

    /// True while any way is cut.
    pub fn is_parted(&self) -> bool {
        self.cut.iter().any(|cut| *cut != 0)
    }

    /// True when frames pass this way.
    pub fn passes(&self, from: HostId, to: HostId) -> bool {
        self.cut[from] >> to & 1 == 0
    }

    /// True when a connection could be made: both ways are open.
    pub fn reaches(&self, from: HostId, to: HostId) -> bool {
        self.passes(from, to) && self.passes(to, from)
    }
}
