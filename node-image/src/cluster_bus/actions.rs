//! Executes what the state machine requests, in the order of the fields of [`Ready`].

use std::sync::Arc;

use holdfast_cluster::{
    Lease, LogLevel, LogLine, Millis, Persist, Published, Ready, RoleChange, SlotMap,
};
use holdfast_wire::slot::SlotSet;

use super::event_loop::Bus;
use crate::disk::nodes_conf::ToNodesConf;
use crate::messages::ToCore;
use crate::messages::bus::FromBus;

/// From this many links, the published view is too costly to rebuild after every event.
const MANY_LINKS: usize = 64;

impl Bus {
    pub(super) fn carry(&mut self, mut ready: Ready) {
        self.expire_view(&ready);
        let to_bystanders = self.take_for_bystanders(&mut ready);
        ready.log.iter().for_each(log);
        if let Some(RoleChange::ReplicaOf { .. }) = ready.role {
            // Once we announce a new primary, peers treat our write lease as void.
            self.shared.leave.end(Millis(self.now_ms));
        }
        if let Some(persist) = ready.persist
            && let Some(now) = self.record.submit(persist)
        {
            self.write_down(now);
        }
        self.carry_links(ready.connect, ready.close, ready.send);
        for requested in ready.resolve {
            self.resolver.ask(self.now_ms, requested.node, &requested.hostname);
        }
        self.wake_at = ready.wake_at;
        // Require the lease before there is anything to write, and keep requiring it until the
        // command thread knows of a successor.
        let (needed, needless) = match ready.lease {
            Some(Lease::Off) => (None, ready.lease),
            lease => (lease, None),
        };
        self.show_lease(needed);
        if let Some(rules) = ready.commit_rules.take_if(|rules| !rules.is_confirmed()) {
            self.notify_core(FromBus::CommitRules(rules));
        }
        // A node that gains slots becomes writable before it owns them. One that loses them
        // redirects clients before it becomes read-only. So no client gets READONLY in between.
        let (begins, ends) = match ready.role {
            Some(RoleChange::Primary { .. }) => (ready.role, None),
            role => (None, role),
        };
        if let Some(role) = begins {
            self.notify_core(FromBus::Role(role));
        }
        if let Some(map) = ready.routing {
            self.carry_routing(&map, ready.drop_slots.as_ref());
        }
        if let Some(role) = ends {
            self.notify_core(FromBus::Role(role));
        }
        self.jobs.resolve(&ready.inherited_handoffs, self.now_ms);
        if let Some(rules) = ready.commit_rules {
            self.notify_core(FromBus::CommitRules(rules));
        }
        self.carry_links(Vec::new(), Vec::new(), to_bystanders);
        if let Some(slots) = ready.drop_slots {
            self.notify_core(FromBus::DropSlots(slots));
        }
        self.show_lease(needless);
        if let Some(pause) = ready.pause {
            self.notify_core(FromBus::Pause(pause));
        }
        if let Some(offset) = ready.watch_offset {
            self.notify_core(FromBus::WatchOffset(offset));
        }
        self.collect_published(ready.published);
        if ready.flush_all {
            self.notify_core(FromBus::FlushAll);
        }
        if let Some(end) = ready.hand_over {
            self.notify_core(FromBus::HandOver(end));
        }
        ready.answers.into_iter().for_each(|answer| self.answer_when_durable(answer));
    }

    fn carry_routing(&mut self, map: &Arc<SlotMap>, lost: Option<&SlotSet>) {
        // A job started here reads the map at once. Its message precedes the routing.
        self.shared.bus.store_routing(Arc::clone(map));
        self.jobs.on_routing(map);
        if lost.is_some() {
            self.jobs.stall_if_requested();
        }
        self.notify_core(FromBus::Routing(Arc::clone(map)));
        self.jobs.on_routing_sent(map);
    }

    fn expire_view(&mut self, ready: &Ready) {
        let is_change = ready.persist.is_some() || ready.routing.is_some();
        // Otherwise only times and counters have changed, which the sweep refreshes.
        let is_routine = ready.is_sign_only || self.node.is_quiet();
        self.view_is_old |= is_change || !is_routine && self.links.len() < MANY_LINKS;
    }

    /// During a slot transfer, clients wait until the source and both command threads know of it.
    /// Frames for other nodes, each of which wakes its receiver, are therefore sent afterwards.
    fn take_for_bystanders(&self, ready: &mut Ready) -> Vec<holdfast_cluster::Send> {
        let is_routing_alone =
            ready.routing.is_some() && ready.role.is_none() && ready.close.is_empty();
        if !is_routing_alone || !self.jobs.any_running() {
            return Vec::new();
        }
        let links = |source| self.node.links_with(source, false);
        let to_sources: Vec<_> = self.jobs.sources().flat_map(links).collect();
        ready.send.extract_if(.., |frame| !to_sources.contains(&frame.link)).collect()
    }

    fn collect_published(&mut self, published: Vec<Published>) {
        for message in published {
            if self.published.put(&self.shared.bus.incoming, message)
                && let Some(message_batch) = self.published.close()
            {
                self.notify_core(FromBus::Published(message_batch));
            }
        }
    }

    fn show_lease(&self, lease: Option<Lease>) {
        let news = lease.and_then(|lease| self.shared.leave.show(lease, Millis(self.now_ms)));
        if let Some(is_needed) = news {
            self.notify_core(FromBus::Leave { is_needed });
        }
    }

    fn carry_links(
        &mut self,
        connect: Vec<holdfast_cluster::Connect>,
        close: Vec<holdfast_cluster::LinkId>,
        send: Vec<holdfast_cluster::Send>,
    ) {
        for requested in connect {
            self.links.connect(requested, self.now_ms, &mut self.events);
        }
        let durable = self.record.durable();
        for frame in send {
            self.links.send(frame.link, frame.frame, frame.after, durable, &mut self.events);
        }
        for link in close {
            self.links.close(link);
        }
    }

    pub(super) fn write_down(&self, persist: Persist) {
        self.to_nodes_conf.send(ToNodesConf::Keep(persist));
    }

    pub(super) fn notify_core(&self, message: FromBus) {
        self.to_core.send(ToCore::Bus(message));
    }
}

fn log(line: &LogLine) {
    match line.level {
        LogLevel::Debug => tracing::debug!("{}", line.text),
        LogLevel::Verbose => tracing::debug!("{}", line.text),
        LogLevel::Notice => tracing::info!("{}", line.text),
        LogLevel::Warning => tracing::warn!("{}", line.text),
    }
}
