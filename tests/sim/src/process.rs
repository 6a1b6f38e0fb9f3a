//! Crashes and restarts: what a process loses, and what it finds on disk.
//!
//! nodes.conf is replaced atomically, so a crash during a write leaves the old text or the new one.
//! The new one may survive even though it was never reported as durable.

use holdfast_cluster::{Config, Event, Node, Persist, Ticket};
use holdfast_wire::id::BootId;

use crate::host::{Held, address};
use crate::network::HostId;
use crate::world::{Due, World};

impl World {
    /// Starts writing a text. The previous write may still be in progress.
    pub(crate) fn write(&mut self, host: HostId, incarnation: u32, persist: Persist) {
        let ms = self.dice.between(1, 20);
        self.hosts[host].writing = Some(persist.clone());
        self.after(ms, Due::Disk(host, incarnation, Box::new(persist)));
    }

    pub(crate) fn disk(
        &mut self,
        host: HostId,
        incarnation: u32,
        persist: Persist,
    ) -> Result<(), String> {
        let Persist { ticket, text, .. } = persist;
        let host_state = &mut self.hosts[host];
        if host_state.incarnation != incarnation
            || host_state.node.is_none()
            || ticket < host_state.durable_ticket
        {
            return Ok(());
        }
        if host_state.disk_fails_until > self.now {
            return self.give(host, incarnation, Event::PersistFailed { ticket });
        }
        if host_state.writing.as_ref().is_some_and(|writing| writing.ticket <= ticket) {
            host_state.writing = None;
        }
        self.checks.persisted(host, &text)?;
        host_state.durable = Some(text);
        host_state.durable_ticket = ticket;
        self.release(host, ticket)?;
        self.answer(host);
        self.give(host, incarnation, Event::Persisted { ticket })
    }

    fn release(&mut self, host: HostId, durable: Ticket) -> Result<(), String> {
        let held = std::mem::take(&mut self.hosts[host].held);
        let (due, wait): (Vec<Held>, Vec<Held>) =
            held.into_iter().partition(|held| held.after <= durable);
        self.hosts[host].held = wait;
        for held in due {
            self.send(host, held.link, held.frame)?;
        }
        Ok(())
    }

    /// Kills a process; its peers' connections are reset.
    pub(crate) fn crash(&mut self, host: HostId, keeps_data: bool) {
        if self.hosts[host].node.is_none() {
            return;
        }
        for conn in self.network.of_host(host) {
            self.break_conn(conn);
        }
        // The write may have reached the disk before its completion was reported.
        let landed = self.hosts[host].writing.take().filter(|_| self.dice.percent(50));
        if let Some(persist) = landed.filter(|_| self.hosts[host].disk_fails_until <= self.now) {
            self.hosts[host].durable = Some(persist.text);
        }
        self.hosts[host].crash(keeps_data);
        if self.durable.is_simulated {
            crate::durable::server::on_crash(self, host, keeps_data);
        }
    }

    /// Starts a dead process from its disk.
    ///
    /// # Errors
    /// An invariant was violated, or the node failed to start.
    pub(crate) fn start(&mut self, host: HostId) -> Result<(), String> {
        if self.hosts[host].node.is_some() || self.hosts[host].is_retired {
            return Ok(());
        }
        let mut seed = [0; 32];
        for chunk in seed.chunks_mut(8) {
            chunk.copy_from_slice(&self.dice.any().to_le_bytes());
        }
        let mut boot_id = BootId::default();
        boot_id.0.copy_from_slice(&seed[..16]);
        let hostname = format!("host-{host}.example");
        let arbiter = self.hosts[host].is_arbiter;
        let config = Config { boot_id, hostname, arbiter, ..self.config.clone() };
        let durable = self.hosts[host].durable.clone();
        let node = Node::new(config, durable.as_deref(), seed)
            .map_err(|error| format!("host {host} failed to start: {error}"))?;
        if self.clock_steps_ms > 0 {
            self.hosts[host].clock_ms = self.dice.between(0, self.clock_steps_ms);
        }
        let host_state = &mut self.hosts[host];
        host_state.incarnation += 1;
        host_state.id = node.id();
        host_state.node = Some(node);
        if host_state.keys > 0 {
            host_state.data.loaded();
        }
        let (has_data_mark, keys, incarnation) =
            (host_state.has_data_mark, host_state.keys, host_state.incarnation);
        self.give(host, incarnation, Event::Tick)?;
        if self.durable.is_simulated {
            crate::durable::server::on_loaded(self, host)?;
        }
        self.give(host, incarnation, Event::Booted { has_data_mark, keys })?;
        let host_state = &mut self.hosts[host];
        host_state.booted = true;
        // Slots that an earlier incarnation promised are not served until the outcome is known.
        let leaving = host_state.routing.as_ref().map(|routing| routing.transit.leaving_slots());
        host_state.closed = crate::replication::samples_in(&leaving.unwrap_or_default());
        crate::replication::observe_routing(self, host)
    }

    /// Gives a dead host another address.
    pub(crate) fn move_host(&mut self, host: HostId) {
        let moves = self.dice.between(1, 200) as u8;
        self.hosts[host].ip = address(host, moves);
    }
}
