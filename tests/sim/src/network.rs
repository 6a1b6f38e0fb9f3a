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
pub(crate) type HostId = usize;

/// A connection, by its number.
pub(crate) type ConnId = usize;

/// The maximum number of hosts in a run, because partitions are stored as bitmasks.
pub(crate) const HOSTS_MAX: usize = 32;

/// One end of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct End {
    /// The host at this end.
    pub host: HostId,
    /// The host's incarnation. A later one does not know the connection.
    pub incarnation: u32,
    /// The link id on that host.
    pub link: LinkId,
}

/// An open connection.
#[derive(Debug, Clone)]
pub(crate) struct Conn {
    /// The end that connected, then the one that accepted.
    pub ends: [End; 2],
    /// Frames in flight to each end, with their earliest arrival times.
    pub in_flight: [VecDeque<(u64, Arc<[u8]>)>; 2],
}

/// All connections and partitions.
#[derive(Debug, Default)]
pub(crate) struct Network {
    /// Indexed by connection number; `None` once closed.
    conns: Vec<Option<Conn>>,
    /// For each host, a bitmask of the hosts that its frames do not reach.
    cut: [u32; HOSTS_MAX],
}

impl Network {
    /// Opens a connection between two ends.
    pub(crate) fn open(&mut self, from: End, to: End) -> ConnId {
        let conn = Conn { ends: [from, to], in_flight: [VecDeque::new(), VecDeque::new()] };
        self.conns.push(Some(conn));
        self.conns.len() - 1
    }

    /// The connection, as long as it is open.
    pub(crate) fn get(&self, id: ConnId) -> Option<&Conn> {
        self.conns.get(id)?.as_ref()
    }

    /// Mutable access to an open connection.
    pub(crate) fn get_mut(&mut self, id: ConnId) -> Option<&mut Conn> {
        self.conns.get_mut(id)?.as_mut()
    }

    /// Ends a connection and gives back what was in flight.
    pub(crate) fn close(&mut self, id: ConnId) -> Option<Conn> {
        self.conns.get_mut(id)?.take()
    }

    /// Connections with an end at this host.
    pub(crate) fn of_host(&self, host: HostId) -> Vec<ConnId> {
        let touches = |conn: &Conn| conn.ends.iter().any(|end| end.host == host);
        (0..self.conns.len()).filter(|id| self.get(*id).is_some_and(touches)).collect()
    }

    /// All connections.
    pub(crate) fn all(&self) -> Vec<ConnId> {
        (0..self.conns.len()).filter(|id| self.get(*id).is_some()).collect()
    }

    /// The arrival time of the last frame in flight, or 0 if there is none.
    pub(crate) fn last_arrival(&self) -> u64 {
        let ways = self.conns.iter().flatten().flat_map(|conn| &conn.in_flight);
        ways.filter_map(|frames| Some(frames.back()?.0)).max().unwrap_or(0)
    }

    /// Blocks frames in one direction.
    pub(crate) fn cut(&mut self, from: HostId, to: HostId) {
        self.cut[from] |= 1 << to;
    }

    /// Isolates a host from all others. With `hears`, only its outgoing frames are blocked.
    pub(crate) fn isolate(&mut self, host: HostId, hears: bool) {
        for other in (0..HOSTS_MAX).filter(|other| *other != host) {
            self.cut(host, other);
            if !hears {
                self.cut(other, host);
            }
        }
    }

    /// Removes all partitions.
    pub(crate) fn heal(&mut self) {
        self.cut = [0; HOSTS_MAX];
    }

    /// True while any direction is blocked.
    pub(crate) fn is_parted(&self) -> bool {
        self.cut.iter().any(|cut| *cut != 0)
    }

    /// True if frames pass in this direction.
    pub(crate) fn passes(&self, from: HostId, to: HostId) -> bool {
        self.cut[from] >> to & 1 == 0
    }

    /// True if a connection could be made: both directions are open.
    pub(crate) fn reaches(&self, from: HostId, to: HostId) -> bool {
        self.passes(from, to) && self.passes(to, from)
    }
}
