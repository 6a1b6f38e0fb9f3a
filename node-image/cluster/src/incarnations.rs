//! Decides which packets to trust: the sender's cluster id, and which process speaks for a node.
//!
//! Only a heartbeat's extension carries the cluster id. A node that has just started omits the
//! extension, because it does not know yet whether the peer supports it:
//!
//! ```text
//!   A ── PING ────────────────> B   A may be a clone of a member's volume, started in another
//!     <─ PONG, B's cluster id ─     cluster: B replies, but changes nothing
//!     ── PING, A's cluster id ─>    from now on B trusts packets on this link
//! ```
//!
//! **Incarnations.** A volume cloned within its cluster yields two processes with one node id. Each
//! start of a process has a boot id, which tells them apart. The first process is the node. The
//! second gets a PONG, but cannot change the address, claim slots, or get a vote or a lease until
//! the first has ended.
//!
//! The first has ended when its host refuses connections and it has no link left, or when it has
//! been silent for a while. Both tests are needed: a host that is gone refuses nothing, and links
//! also break between live nodes. Its lease counts until it expires.
//!
//! Two processes on one data directory are prevented by the server's lock file.

use holdfast_wire::bus::{Body, Holdfast, Packet};
use holdfast_wire::id::{BootId, NodeId};

use crate::electorate::PeerVoters;
use crate::event::LinkId;
use crate::mutant::Mutant;
use crate::node::Node;
use crate::peer::Link;
use crate::ready::LogLevel;

/// After this much silence, a process is considered dead if another one uses its node id.
const SILENT_MS: u64 = 1000;

/// The processes that use the id of a node that is still running.
#[derive(Debug, Default)]
pub(crate) struct Incarnations {
    /// Some link may lead to one that is ignored.
    has_unheard: bool,
}

/// A packet's Holdfast extension, which identifies the sending process and its cluster.
pub(crate) fn introduction(body: &Body) -> Option<Holdfast> {
    match body {
        Body::Ping(beat) | Body::Pong(beat) | Body::Meet(beat) => beat.extensions.holdfast,
        _ => None,
    }
}

impl Node {
    /// True if a packet's sender is trusted. Its cluster id, if it sent one, is known to be ours.
    pub(crate) fn is_believed(&mut self, link: LinkId, packet: &Packet) -> bool {
        let sender = packet.header.sender;
        let Some(entry) = self.links.get_mut(&link) else { return false };
        let reported = introduction(&packet.body).map(|reported| reported.boot);
        let is_news = reported.is_some() && entry.boot != reported;
        entry.boot = reported.or(entry.boot);
        if packet.header.ours && entry.boot.is_none() {
            return false;
        }
        entry.spoke = Some(sender);
        let ip = entry.peer_ip;
        let speaks = self.speaks_for(link, sender);
        if !speaks && is_news {
            self.log(
                LogLevel::Warning,
                format!(
                    "A second process with the id of node {sender} connected from {ip}. It is \
                     ignored while the first is alive. Check for a cloned data volume."
                ),
            );
        }
        speaks
    }

    /// True if the process at the other end of a link is the accepted incarnation of this node id.
    pub(crate) fn speaks_for(&mut self, link: LinkId, id: NodeId) -> bool {
        let Some(entry) = self.links.get(&link).filter(|entry| entry.spoke == Some(id)) else {
            return false;
        };
        let Some(boot) = entry.boot else { return true };
        let Some(first) = self.peers.get(&id).map(|peer| peer.boot) else { return true };
        if first == Some(boot) || self.config().is(Mutant::HearsEveryLife) {
            return true;
        }
        self.incarnations.has_unheard = true;
        if let Some(first) = first {
            if self.lives(id, first) {
                return false;
            }
            self.end_incarnation(id, first);
        }
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.boot = Some(boot);
            peer.voting = PeerVoters::default();
        }
        true
    }

    /// True while that incarnation may be alive. Pings it unless a ping is outstanding.
    fn lives(&mut self, id: NodeId, boot: BootId) -> bool {
        let Some(peer) = self.peers.get(&id) else { return false };
        if peer.refused && !self.links.values().any(|link| link.is_of(id, boot)) {
            return false;
        }
        let Some(asked) = peer.ping_sent else {
            self.ping(id);
            return true;
        };
        // Our link may be half-open while it still asks for leases on its own.
        self.now().since(asked.max(peer.heard).max(peer.lease_heard)) < SILENT_MS
    }

    /// Closes the links of ignored incarnations once the earlier incarnation has ended. They then
    /// reconnect and introduce themselves in full.
    pub(crate) fn hear_next_incarnations(&mut self) {
        if !self.incarnations.has_unheard {
            return;
        }
        let waits = |(link, entry): (&LinkId, &Link)| {
            let (id, boot) = (entry.spoke?, entry.boot?);
            let first = self.peers.get(&id)?.boot?;
            (first != boot).then_some((*link, id, first))
        };
        let waiting: Vec<_> = self.links.iter().filter_map(waits).collect();
        self.incarnations.has_unheard = !waiting.is_empty();
        for (link, id, first) in waiting {
            if !self.lives(id, first) {
                self.close(link);
            }
        }
    }

    /// Retires an incarnation, because another process now represents the node.
    fn end_incarnation(&mut self, id: NodeId, boot: BootId) {
        self.lease_passes(id, id);
        // A vote is repeated for the same request, but not for another incarnation.
        self.ballot.forget_candidate(id);
        let links = self.links.iter().filter(|(_, link)| link.is_of(id, boot));
        let links: Vec<LinkId> = links.map(|(link, _)| *link).collect();
        for link in links {
            self.close(link);
        }
    }

    /// Sends our cluster id, unless already sent, to a member that answered on our outbound link.
    pub(crate) fn introduce(&mut self, link: LinkId, id: NodeId) {
        let is_due = |link: &Link| link.boot.is_some() && !link.introduced;
        if self.links.get(&link).is_some_and(is_due) {
            self.ping(id);
        }
    }
}
