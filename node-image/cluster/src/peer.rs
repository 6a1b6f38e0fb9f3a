//! The records that a node keeps for each peer and link.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use holdfast_wire::bus::flags;
use holdfast_wire::id::{BootId, NodeId, ShardId};

use crate::electorate::PeerVoters;
use crate::event::{LinkId, Millis, Ticket};
use crate::failure_detector::PeerTiming;
use crate::shard_view::Contact;
use crate::witness::Unanswered;

/// Whether a peer is a Holdfast node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Kind {
    /// Not heard from since this node started.
    #[default]
    Unknown,
    /// A Redis or Valkey server.
    Foreign,
    /// Its packets carry the Holdfast mark.
    Ours,
}

/// Another member of the cluster.
#[derive(Debug, Clone, Default)]
pub(crate) struct Peer {
    pub(crate) ip: Option<IpAddr>,
    pub(crate) port: u16,
    pub(crate) second_port: u16,
    pub(crate) bus_port: u16,
    pub(crate) hostname: String,
    pub(crate) human_name: String,
    /// Its address for external clients; empty if it announced none.
    pub(crate) external: String,
    pub(crate) shard: Option<ShardId>,
    /// It reports being a replica. Its primary may still be unknown to us.
    pub(crate) is_replica: bool,
    pub(crate) primary: Option<NodeId>,
    /// It only votes, and is hidden from clients.
    pub(crate) is_arbiter: bool,
    pub(crate) voting: PeerVoters,
    /// The save that first has it as an owner of slots, with its present config epoch.
    pub(crate) owner_by: Ticket,
    pub(crate) config_epoch: u64,
    /// The highest current epoch that it has announced.
    pub(crate) reported_epoch: u64,
    /// When the configuration epoch was last raised.
    pub(crate) epoch_since: Millis,
    pub(crate) offset: u64,
    pub(crate) pfail: bool,
    pub(crate) fail_since: Option<Millis>,
    pub(crate) no_failover: bool,
    /// Had a replica once, so that it may be given one when it has none.
    pub(crate) migrate_to: bool,
    pub(crate) kind: Kind,
    /// Supports light Pub/Sub packets, and knows this node.
    pub(crate) takes_light: bool,
    /// Understands the hostname extension.
    pub(crate) extensions: bool,
    /// Understands the extensions of 7.2.
    pub(crate) extensions_72: bool,
    pub(crate) boot: Option<BootId>,
    pub(crate) lost_data: bool,
    /// Whether it supports leases; `None` until it has announced that.
    pub(crate) leases: Option<bool>,
    /// It gets no grant before this time, because its predecessor's may still be valid.
    pub(crate) lease_after: Millis,
    /// That predecessor.
    pub(crate) lease_waits_for: Option<NodeId>,
    /// Its host refused the last connection to the bus.
    pub(crate) refused: bool,
    /// How many of its client ports have not refused a connection since then. `None` if they were
    /// not probed.
    pub(crate) ports_left: Option<usize>,
    pub(crate) cluster_ok: bool,
    pub(crate) ping_sent: Option<Millis>,
    /// When the first probe or lease request since its last reply was sent.
    pub(crate) probe_sent: Option<Millis>,
    pub(crate) pong_received: Millis,
    /// When a packet from it was last received, other than a lease packet.
    pub(crate) heard: Millis,
    /// When a lease packet from it was last received.
    pub(crate) lease_heard: Millis,
    /// When a handshake made it a member; 0 for one that was learned from others or from the file.
    pub(crate) joined: Millis,
    /// Our connection to it.
    pub(crate) link: Option<LinkId>,
    pub(crate) next_connect: Millis,
    pub(crate) resolve_after: Millis,
    /// Primaries that say it is failing, and when they said so last.
    pub(crate) reports: BTreeMap<NodeId, Millis>,
    /// Redis and Valkey voters with an unanswered ping to it.
    pub(crate) unanswered: BTreeMap<NodeId, Unanswered>,
    /// The replica of it that we voted for last, and when.
    pub(crate) voted: Option<(NodeId, Millis)>,
    pub(crate) orphan_since: Option<Millis>,
    pub(crate) timing: PeerTiming,
    pub(crate) contact: Contact,
    /// When our last suspicion of it ended.
    pub(crate) cleared: Option<Millis>,
}

impl Peer {
    /// True if it is marked FAIL.
    pub(crate) fn failed(&self) -> bool {
        self.fail_since.is_some()
    }

    /// Neither suspected nor failed.
    pub(crate) fn well(&self) -> bool {
        !self.pfail && self.fail_since.is_none()
    }

    /// A handshake has made it a member within the last `ms`.
    pub(crate) fn is_newcomer(&self, now: Millis, ms: u64) -> bool {
        self.joined != Millis::default() && now.since(self.joined) <= ms
    }

    /// Its bits in gossip.
    pub(crate) fn flags(&self) -> u16 {
        let mut bits = if self.is_replica { flags::REPLICA } else { flags::PRIMARY };
        let mut set = |bit, when: bool| bits |= if when { bit } else { 0 };
        set(flags::PFAIL, self.pfail);
        set(flags::FAIL, self.failed());
        set(flags::NO_ADDRESS, self.ip.is_none());
        set(flags::NO_FAILOVER, self.no_failover);
        set(flags::MIGRATE_TO, self.migrate_to);
        set(flags::ARBITER, self.is_arbiter);
        bits
    }
}

/// What is at the other end of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LinkPeer {
    /// The peer opened it. Holds the sender's id once a known node has used it.
    Inbound(Option<NodeId>),
    /// We opened it to a member.
    Member(NodeId),
    /// We opened it to a node in handshake, known by its bus address alone.
    Handshake(SocketAddr),
    /// We opened it to a member's client port, to probe whether its process is alive.
    Knock(NodeId),
}

/// A connection.
#[derive(Debug, Clone)]
pub(crate) struct Link {
    pub(crate) far: LinkPeer,
    pub(crate) peer_ip: IpAddr,
    pub(crate) local_ip: Option<IpAddr>,
    pub(crate) created: Millis,
    pub(crate) connected: bool,
    /// The sender of the last packet from our cluster, whether a member or not.
    pub(crate) spoke: Option<NodeId>,
    /// The peer's incarnation, once it has sent its cluster id here; see `incarnations.rs`.
    pub(crate) boot: Option<BootId>,
    /// We have sent our cluster id on this link.
    pub(crate) introduced: bool,
}

impl Link {
    /// True if the link is connected and leads to that incarnation of a node.
    pub(crate) fn is_of(&self, id: NodeId, boot: BootId) -> bool {
        self.connected && (self.spoke, self.boot) == (Some(id), Some(boot))
    }
}
