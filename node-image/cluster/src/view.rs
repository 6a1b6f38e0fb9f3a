//! Read-only views of the cluster state, in the forms that clients and the operator request.

use holdfast_wire::gateway;
use holdfast_wire::id::NodeId;
use holdfast_wire::slot::SLOTS;
use holdfast_wire::state::{BootState, NodeRole, NodeState, PeerState};
use holdfast_wire::voters::VotingState;

use crate::command::{Endpoint, LinkLine, Shard, ShardNode, SlotRange};
use crate::config::{ClientListener, Config, EndpointType, Ports};
use crate::lease::Lease;
use crate::node::Node;
use crate::nodes_conf::{motion_tokens, slot_tokens};
use crate::peer::{LinkPeer, Peer};
use crate::route::{RoutedNode, SlotMap};

/// A node, ourselves included, as a view shows it.
struct NodeView<'a> {
    id: NodeId,
    ip: String,
    hostname: &'a str,
    ports: Ports,
    external: &'a str,
    peer: Option<&'a Peer>,
}

impl Node {
    fn shown(&self, id: NodeId) -> Option<NodeView<'_>> {
        if id == self.id() {
            let ip = self.ip().map_or_default(|ip| ip.to_string());
            let Config { hostname, ports, external, .. } = self.config();
            return Some(NodeView { id, ip, hostname, ports: *ports, external, peer: None });
        }
        let peer = self.peers.get(&id)?;
        Some(NodeView {
            id,
            ip: peer.ip.map_or_default(|ip| ip.to_string()),
            hostname: &peer.hostname,
            ports: self.ports_of(peer),
            external: &peer.external,
            peer: Some(peer),
        })
    }

    /// The peers that clients may see: all but the arbiters.
    fn visible_peers(&self) -> impl Iterator<Item = (NodeId, &Peer)> {
        self.peers.iter().filter(|(_, peer)| !peer.is_arbiter).map(|(id, peer)| (*id, peer))
    }

    /// The client ports of a peer.
    pub(crate) fn ports_of(&self, peer: &Peer) -> Ports {
        Ports::from_bus(peer.port, peer.second_port, self.config().tls_cluster)
    }

    /// Our own port that the bus and nodes.conf name.
    pub(crate) fn own_port(&self) -> u16 {
        self.config().ports.for_bus(self.config().tls_cluster).0
    }

    /// The host given to clients. `None` means that they keep the host that they used.
    fn endpoint(&self, shown: &NodeView<'_>) -> Option<String> {
        match self.config().endpoint_type {
            EndpointType::Ip => Some(shown.ip.clone()),
            EndpointType::Hostname if shown.hostname.is_empty() => Some("?".to_owned()),
            EndpointType::Hostname => Some(shown.hostname.to_owned()),
            EndpointType::UnknownEndpoint => None,
        }
    }

    pub(crate) fn build_routing(&self) -> SlotMap {
        let mut map = SlotMap::empty(self.id());
        let mut ids: Vec<_> = self.visible_peers().map(|(id, _)| id).chain([self.id()]).collect();
        ids.sort_unstable();
        map.nodes = ids
            .into_iter()
            .filter_map(|id| self.shown(id))
            .map(|shown| RoutedNode {
                id: shown.id,
                host: self.endpoint(&shown).unwrap_or_default(),
                ports: shown.ports,
                external: shown.external.to_owned(),
                primary: shown.peer.map_or(self.primary(), |peer| peer.primary),
                failed: shown.peer.is_some_and(Peer::failed),
            })
            .collect();
        for (owner, slots) in self.slots.iter() {
            let at = map.nodes.binary_search_by_key(&owner, |node| node.id);
            let Ok(at) = at else { continue };
            if owner == self.id() {
                map.own_slots.clone_from(slots);
            }
            for (first, last) in slots.ranges() {
                if let Some(run) = map.owners.get_mut(usize::from(first)..=usize::from(last)) {
                    run.fill(at as u16 + 1);
                }
            }
        }
        map.my_primary = self.primary();
        map.lame = self.lost_data();
        map.primary_lame =
            self.primary().and_then(|id| self.peers.get(&id)).is_some_and(|peer| peer.lost_data);
        map.is_primary_unreachable = self.health.is_primary_gone;
        map.ok = self.health.ok;
        if self.is_primary() {
            map.migrating.clone_from(self.open_slots.migrating());
            map.importing.clone_from(self.open_slots.importing());
        }
        map.transit.clone_from(&self.transit);
        map.allow_reads_when_down = self.config().allow_reads_when_down;
        map.allow_pubsubshard_when_down = self.config().allow_pubsubshard_when_down;
        map.config_epoch = self.own_config_epoch();
        for (id, peer) in self.visible_peers() {
            map.peers.push(gateway::Peer {
                node_id: id.to_string(),
                address: peer.ip.map(|ip| (ip, peer.bus_port).into()),
                hostname: peer.hostname.clone(),
            });
        }
        map
    }

    /// `CLUSTER NODES`, for a client on this listener.
    pub(crate) fn nodes_text(&self, listener: ClientListener) -> String {
        let mut text = self.own_line(listener);
        for (id, _) in self.visible_peers() {
            text += &self.peer_line(id, listener);
        }
        for (address, handshake) in self.handshakes() {
            text += &format!(
                "{} {}:{}@{} handshake - {} 0 0 disconnected\n",
                handshake.id,
                address.ip(),
                handshake.port,
                address.port(),
                handshake.started,
            );
        }
        text
    }

    /// The second field of a line: `host:port@bus-port`, then the hostname after a comma.
    fn address_token(&self, id: NodeId, bus_port: u16, listener: ClientListener) -> String {
        let Some(shown) = self.shown(id) else { return String::new() };
        if let Some((host, port)) = listener.outer(shown.external) {
            return format!("{host}:{port}@{bus_port}");
        }
        let comma = if shown.hostname.is_empty() { "" } else { "," };
        let (ip, port, name) = (&shown.ip, shown.ports.like(listener), shown.hostname);
        format!("{ip}:{port}@{bus_port}{comma}{name}")
    }

    /// Our own line, with a line end.
    pub(crate) fn own_line(&self, listener: ClientListener) -> String {
        let role = if self.is_primary() { "master" } else { "slave" };
        let no_failover = if self.config().replica_no_failover { ",nofailover" } else { "" };
        format!(
            "{} {} myself,{role}{no_failover} {} 0 {} {} connected{}{}\n",
            self.id(),
            self.address_token(self.id(), self.config().bus_port, listener),
            self.primary().map_or_else(|| "-".to_owned(), |id| id.to_string()),
            self.now(),
            self.own_config_epoch(),
            slot_tokens(&self.slots.of(self.id())),
            motion_tokens(self),
        )
    }

    /// A member's line, with a line end. Empty if `id` is not a member.
    pub(crate) fn peer_line(&self, id: NodeId, listener: ClientListener) -> String {
        let Some(peer) = self.peers.get(&id) else { return String::new() };
        let mut flags = if peer.is_replica { "slave".to_owned() } else { "master".to_owned() };
        for (flag, when) in [
            (",fail?", peer.pfail && !peer.failed()),
            (",fail", peer.failed()),
            (",noaddr", peer.ip.is_none()),
            (",nofailover", peer.no_failover),
        ] {
            flags += if when { flag } else { "" };
        }
        let epoch = match peer.primary {
            Some(primary) => self.config_epoch_of(primary),
            None => peer.config_epoch,
        };
        format!(
            "{id} {} {flags} {} {} {} {epoch} {}{}\n",
            self.address_token(id, peer.bus_port, listener),
            peer.primary.map_or_else(|| "-".to_owned(), |id| id.to_string()),
            peer.ping_sent.unwrap_or_default(),
            peer.pong_received,
            if self.link_of(id).is_some() { "connected" } else { "disconnected" },
            slot_tokens(&self.slots.of(id)),
        )
    }

    /// `CLUSTER SLOTS`, for a client on this listener.
    pub(crate) fn slot_ranges(&self, listener: ClientListener) -> Vec<SlotRange> {
        let mut ranges = Vec::new();
        for (owner, slots) in self.slots.iter() {
            let replicas = self.replicas_of(owner).into_iter();
            let live = |id: &NodeId| !self.peers.get(id).is_some_and(Peer::failed);
            let nodes: Vec<_> = [owner]
                .into_iter()
                .chain(replicas.filter(live))
                .filter_map(|id| self.shown(id))
                .map(|shown| self.endpoint_entry(&shown, listener))
                .collect();
            let entry = |(start, end)| SlotRange { start, end, nodes: nodes.clone() };
            ranges.extend(slots.ranges().into_iter().map(entry));
        }
        ranges.sort_by_key(|range: &SlotRange| range.start);
        ranges
    }

    fn endpoint_entry(&self, shown: &NodeView<'_>, listener: ClientListener) -> Endpoint {
        let mut metadata = Vec::new();
        if let Some((host, port)) = listener.outer(shown.external) {
            return Endpoint { host: Some(host.to_owned()), port, id: shown.id, metadata };
        }
        if self.config().endpoint_type != EndpointType::Ip && !shown.ip.is_empty() {
            metadata.push(("ip", shown.ip.clone()));
        }
        if self.config().endpoint_type != EndpointType::Hostname && !shown.hostname.is_empty() {
            metadata.push(("hostname", shown.hostname.to_owned()));
        }
        Endpoint {
            host: self.endpoint(shown),
            port: shown.ports.like(listener),
            id: shown.id,
            metadata,
        }
    }

    /// Replicas of a primary, ourselves included, by id.
    pub(crate) fn replicas_of(&self, primary: NodeId) -> Vec<NodeId> {
        let peers = self.peers.iter().filter(|(_, peer)| peer.primary == Some(primary));
        let me = (self.primary() == Some(primary)).then_some(self.id());
        let mut ids: Vec<_> = peers.map(|(id, _)| *id).chain(me).collect();
        ids.sort_unstable();
        ids
    }

    /// `CLUSTER SHARDS`, for a client on this listener.
    pub(crate) fn shards(&self, listener: ClientListener) -> Vec<Shard> {
        let mut primaries: Vec<_> =
            self.visible_peers().filter(|(_, peer)| !peer.is_replica).map(|(id, _)| id).collect();
        primaries.extend(self.is_primary().then_some(self.id()));
        primaries.sort_unstable();
        let shard = |primary: NodeId| Shard {
            slots: self.slots.of(primary).ranges(),
            nodes: [primary]
                .into_iter()
                .chain(self.replicas_of(primary))
                .filter_map(|id| self.shown(id))
                .map(|shown| self.shard_node(&shown, listener))
                .collect(),
        };
        primaries.into_iter().map(shard).collect()
    }

    fn shard_node(&self, shown: &NodeView<'_>, listener: ClientListener) -> ShardNode {
        let replica = shown.peer.map_or(self.primary().is_some(), |peer| peer.is_replica);
        let offset = shown.peer.map_or_else(|| self.own_offset(), |peer| peer.offset);
        let health = match shown.peer {
            Some(peer) if peer.failed() => "fail",
            Some(peer) if peer.is_replica && peer.offset == 0 => "loading",
            None if replica && self.copy().is_none() => "loading",
            _ => "online",
        };
        let (ports, ip, endpoint, hostname) = match listener.outer(shown.external) {
            Some((host, port)) => {
                let (plain, tls) = if listener.secured { (0, port) } else { (port, 0) };
                let host = host.to_owned();
                (Ports { plain, tls }, host.clone(), Some(host), String::new())
            }
            None => {
                let endpoint = self.endpoint(shown);
                (shown.ports, shown.ip.clone(), endpoint, shown.hostname.to_owned())
            }
        };
        ShardNode {
            id: shown.id,
            ports,
            ip,
            endpoint,
            hostname,
            role: if replica { "replica" } else { "master" },
            replication_offset: offset,
            health,
        }
    }

    /// `CLUSTER LINKS`. The two links with a node are adjacent, as redis-py's tests require.
    pub(crate) fn link_lines(&self) -> Vec<LinkLine> {
        let line = |link, node, created: crate::event::Millis, direction| LinkLine {
            direction,
            node,
            create_time: created.0,
            events: "r",
            send_buffer_allocated: 0,
            send_buffer_used: 0,
            link,
        };
        let outbound = self.links.iter().filter_map(|(id, link)| match link.far {
            LinkPeer::Member(node) if link.connected => Some(line(*id, node, link.created, "to")),
            _ => None,
        });
        let inbound = self.inbound_links().map(|(id, node, at)| line(id, node, at, "from"));
        let mut lines: Vec<_> = outbound.chain(inbound).collect();
        lines.retain(|line| !self.is_arbiter(line.node));
        lines.sort_by_key(|line| (line.node, std::cmp::Reverse(line.direction)));
        lines
    }

    /// `CLUSTER INFO`.
    pub(crate) fn info_text(&self) -> String {
        let owners_where = |fits: &dyn Fn(&Peer) -> bool| -> u16 {
            let failing = self.peers.iter().filter(|(_, peer)| fits(peer));
            failing.map(|(id, _)| self.slots.count(*id)).sum()
        };
        let (assigned, size) = (self.slots.assigned(), self.slots.size());
        let pfail = owners_where(&|peer| peer.pfail && !peer.failed());
        let fail = owners_where(&Peer::failed);
        let lease = match self.leases.shown {
            Lease::Off => "off",
            held if held.allows(self.now()) || self.is_lease_on_demand() => "held",
            Lease::Until(_) => "missing",
        };
        let mut text = String::new();
        let mut line = |name: &str, value: &dyn std::fmt::Display| {
            text += &format!("{name}:{value}\r\n");
        };
        // A primary that restarted without data serves nothing, even in a healthy cluster.
        let serves = self.health.ok && !self.lost_data();
        line("cluster_state", &if serves { "ok" } else { "fail" });
        line("cluster_slots_assigned", &assigned);
        line("cluster_slots_ok", &(assigned - pfail - fail));
        line("cluster_slots_pfail", &pfail);
        line("cluster_slots_fail", &fail);
        line("cluster_known_nodes", &(self.visible_peers().count() + self.handshakes().len() + 1));
        line("cluster_size", &size);
        line("cluster_current_epoch", &self.current_epoch());
        line("cluster_my_epoch", &self.own_config_epoch());
        for (direction, counters) in
            [("sent", &self.counters.sent), ("received", &self.counters.received)]
        {
            let named = counters.named();
            for (name, count) in named.iter().filter(|(_, count)| *count > 0) {
                line(&format!("cluster_stats_messages_{name}_{direction}"), count);
            }
            let total: u64 = named.iter().map(|(_, count)| count).sum();
            line(&format!("cluster_stats_messages_{direction}"), &total);
        }
        line("total_cluster_links_buffer_limit_exceeded", &self.counters.overflowed);
        line("holdfast_packets_malformed", &self.counters.malformed);
        line("holdfast_packets_other_cluster", &self.counters.other_cluster);
        line("holdfast_packets_foreign", &self.counters.foreign);
        line("holdfast_lame", &u8::from(self.lost_data()));
        line("holdfast_lease", &lease);
        let voters = match (self.voters().is_changing(), self.voters().has_arbiters()) {
            (true, _) => "changing",
            (false, true) => "arbiters",
            (false, false) => "primaries",
        };
        line("holdfast_voters", &voters);
        line("holdfast_durability", &self.durability_in_force().name());
        line("holdfast_in_sync_copies", &self.in_sync_copies());
        line("holdfast_loss_id", &self.durability_state().loss_id);
        text
    }

    /// What `HOLDFAST STATE` shows of the cluster; the shell adds what only it knows (pod, memory,
    /// keys, migrations, fence).
    pub fn state(&self) -> NodeState {
        let id_or_empty = |id: Option<NodeId>| id.map_or_default(|id| id.to_string());
        let primary_offset =
            self.primary().and_then(|id| self.peers.get(&id)).map_or(0, |peer| peer.offset);
        let lag = match self.primary() {
            Some(_) => primary_offset.saturating_sub(self.own_offset()),
            None => 0,
        };
        let synced = self.facts().synced_replicas.iter().map(|(id, _)| id.to_string()).collect();
        let arbiters = self.peers.iter().filter(|(_, peer)| peer.is_arbiter);
        NodeState {
            node_id: self.id().to_string(),
            boot_id: self.config().boot_id.to_string(),
            cluster_id: self.cluster().map_or_default(|id| id.to_string()),
            stays_out: self.foreign_volume().is_some(),
            boot: match (self.lost_data(), self.leaving.deadline().is_some()) {
                _ if self.foreign_volume().is_some() => BootState::Loading,
                (true, _) => BootState::Lame,
                (false, true) => BootState::Leaving,
                (false, false) => BootState::Ready,
            },
            role: if self.is_primary() { NodeRole::Primary } else { NodeRole::Replica },
            primary_id: id_or_empty(self.primary()),
            link_up: self.facts().link_up,
            has_copy: self
                .primary()
                .map(|_| self.copy().is_some())
                .or(self.terms.has_orphaned_data.then_some(true)),
            copy_is_of_this_life: self.copy().map(|_| self.copy_is_from().is_some()),
            offset: self.own_offset(),
            lag_bytes: lag,
            current_epoch: self.current_epoch(),
            config_epoch: self.own_config_epoch(),
            cluster_ok: self.health.ok,
            slots: self.slots.of(self.id()).ranges(),
            slots_assigned: self.slots.assigned().min(SLOTS),
            synced_replicas: if self.is_primary() { synced } else { Vec::new() },
            address: self.ip().map_or_default(|ip| ip.to_string()),
            port: self.own_port(),
            bus_port: self.config().bus_port,
            hostname: self.config().hostname.clone(),
            external: self.config().external.clone(),
            durability: self.durability_state(),
            voting: VotingState {
                voters: self.voters().clone(),
                is_arbiter: self.config().arbiter,
                arbiters: arbiters.map(|(id, peer)| self.peer_state(*id, peer)).collect(),
            },
            peers: self.visible_peers().map(|(id, peer)| self.peer_state(id, peer)).collect(),
            ..NodeState::default()
        }
    }

    fn peer_state(&self, id: NodeId, peer: &Peer) -> PeerState {
        PeerState {
            node_id: id.to_string(),
            boot_id: peer.boot.map_or_default(|boot| boot.to_string()),
            address: peer.ip.map_or_default(|ip| ip.to_string()),
            port: peer.port,
            hostname: peer.hostname.clone(),
            role: if peer.is_replica { NodeRole::Replica } else { NodeRole::Primary },
            primary_id: peer.primary.map_or_default(|id| id.to_string()),
            config_epoch: peer.config_epoch,
            offset: peer.offset,
            pfail: peer.pfail,
            fail: peer.failed(),
            connected: self.link_of(id).is_some(),
            lame: peer.lost_data,
            slots: self.slots.of(id).ranges(),
        }
    }

    /// The owner of a slot, in this node's own view.
    #[cfg(test)]
    pub(crate) fn owner(&self, slot: holdfast_wire::slot::Slot) -> Option<NodeId> {
        self.slots.owner(slot)
    }
}
