//! Delivers frames, subject to delays, partitions and broken connections.
//!
//! Frames are opaque here, except for votes: a host can be set to crash right after it sends one.

use std::sync::Arc;

use holdfast_cluster::{Event, LinkId};

use crate::network::{ConnId, End, HostId};
use crate::voter_checks;
use crate::world::{Due, World};

impl World {
    pub(crate) fn send(
        &mut self,
        host: HostId,
        link: LinkId,
        frame: Arc<[u8]>,
    ) -> Result<(), String> {
        let Some(conn_id) = self.hosts[host].links.get(&link).copied() else { return Ok(()) };
        let Some(conn) = self.network.get(conn_id) else { return Ok(()) };
        let side = usize::from(conn.ends[0].host == host && conn.ends[0].link == link);
        let to = conn.ends[side].host;
        let durable = self.hosts[host].durable.as_deref();
        let votes = self.checks.frame(host, to, &frame, durable)?;
        crate::durable::checks::frame(self, host, &frame)?;
        if self.is_small {
            voter_checks::frame(self, host, to, &frame)?;
        }
        if self.loss > 0 && self.dice.between(1, 10_000) <= self.loss {
            self.break_conn(conn_id);
            return Ok(());
        }
        let arrives = self.now + self.dice.between(1, self.latency_ms_max);
        if let Some(conn) = self.network.get_mut(conn_id) {
            let last = conn.in_flight[side].back().map_or(0, |(at, _)| *at);
            let arrives = arrives.max(last);
            conn.in_flight[side].push_back((arrives, frame));
            self.after(arrives - self.now, Due::Arrive(conn_id, side));
        }
        if votes {
            self.coverage.votes += 1;
            if std::mem::take(&mut self.hosts[host].crash_after_vote) {
                let keeps_data = self.dice.percent(50);
                self.coverage.fault("crash after a vote");
                self.crash(host, keeps_data);
                let ms = self.dice.between(5, 200);
                self.after(ms, Due::Start(host));
            }
        }
        Ok(())
    }

    pub(crate) fn arrive(&mut self, conn_id: ConnId, side: usize) -> Result<(), String> {
        let Some(conn) = self.network.get_mut(conn_id) else { return Ok(()) };
        let (from, end) = (conn.ends[1 - side].host, conn.ends[side]);
        if !self.network.passes(from, end.host) {
            return Ok(());
        }
        let Some(conn) = self.network.get_mut(conn_id) else { return Ok(()) };
        let now = self.now;
        let Some((_, frame)) = conn.in_flight[side].pop_front_if(|(at, _)| *at <= now) else {
            return Ok(());
        };
        self.coverage.frames += 1;
        let packet = Event::Packet { link: end.link, frame: frame.to_vec() };
        self.give(end.host, end.incarnation, packet)
    }

    pub(crate) fn connect(
        &mut self,
        host: HostId,
        incarnation: u32,
        requested: &holdfast_cluster::Connect,
    ) -> Result<(), String> {
        if self.hosts[host].incarnation != incarnation {
            return Ok(());
        }
        let (ip, link) = (requested.address.ip(), requested.link);
        let target = self.hosts.iter().position(|other| other.ip == ip);
        let Some(target) = target.filter(|target| self.network.reaches(host, *target)) else {
            return self.give(host, incarnation, Event::ConnectFailed { link, refused: false });
        };
        if self.hosts[target].node.is_none() {
            return self.give(host, incarnation, Event::ConnectFailed { link, refused: true });
        }
        if requested.address.port() != self.config.bus_port {
            // A probe of a client port: the process is listening.
            let local_ip = self.hosts[host].ip;
            return self.give(host, incarnation, Event::Connected { link, local_ip });
        }
        self.hosts[target].accepted += 1;
        let accepted = LinkId::inbound(self.hosts[target].accepted);
        let from = End { host, incarnation, link };
        let to = End { host: target, incarnation: self.hosts[target].incarnation, link: accepted };
        let conn = self.network.open(from, to);
        self.hosts[host].links.insert(link, conn);
        self.hosts[target].links.insert(accepted, conn);
        let (peer_ip, local_ip) = (self.hosts[host].ip, self.hosts[target].ip);
        self.give(target, to.incarnation, Event::Accepted { link: accepted, peer_ip, local_ip })?;
        self.give(host, incarnation, Event::Connected { link, local_ip: peer_ip })
    }

    pub(crate) fn hang_up(&mut self, host: HostId, link: LinkId) {
        let Some(conn_id) = self.hosts[host].links.remove(&link) else { return };
        let Some(conn) = self.network.close(conn_id) else { return };
        for end in conn.ends {
            if (end.host, end.link) != (host, link) {
                self.after(1, Due::Hangup(end));
            }
        }
    }

    /// Breaks a connection from outside. Both ends are notified.
    pub(crate) fn break_conn(&mut self, conn_id: ConnId) {
        let Some(conn) = self.network.close(conn_id) else { return };
        for end in conn.ends {
            self.after(1, Due::Hangup(end));
        }
    }

    /// Ends all network faults and delivers the frames that were held back.
    pub(crate) fn heal(&mut self) {
        self.network.heal();
        self.latency_ms_max = 3;
        self.loss = 0;
        for conn in self.network.all() {
            for side in 0..2 {
                let waiting = self.network.get(conn).map_or(0, |conn| conn.in_flight[side].len());
                for _ in 0..waiting {
                    self.after(1, Due::Arrive(conn, side));
                }
            }
        }
    }
}
