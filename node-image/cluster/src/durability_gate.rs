//! Holds back announcements until they are on disk.
//!
//! A new config epoch or slot claim must not be announced before it is durable, but heartbeats
//! never wait. So a claim changes the node's own view at once, while packets carry the previous
//! state ([`Announced`]) until the claim's ticket is durable. Routing and role changes are held
//! back too, except for the loss of slots. A crash in between loses only a claim that no other node
//! has seen.
//!
//! ```text
//!   close_gate ─ state changes ─ persist(ticket) ─ ... ─ persisted(ticket) ─ broadcast
//! ```
//!
//! Ticket numbers continue across restarts. Each saved text contains its number, so that a starting
//! node can tell which of two texts is newer.

use holdfast_wire::id::NodeId;
use holdfast_wire::slot::SlotSet;

use crate::event::{Millis, Ticket};
use crate::mutant::Mutant;
use crate::node::Node;
use crate::nodes_conf;
use crate::ready::{LogLevel, Persist};
use crate::route::SlotMap;

/// How long after a failed write it is tried again.
const RETRY_MS: u64 = 1000;

/// The state that our packets announce while a claim is not yet durable.
#[derive(Debug, Clone)]
pub(crate) struct Announced {
    pub(crate) primary: Option<NodeId>,
    pub(crate) config_epoch: u64,
    pub(crate) slots: SlotSet,
    /// The claim's ticket, once it has one.
    pub(crate) until: Option<Ticket>,
}

/// The writes of nodes.conf: what was requested, and what is on disk.
#[derive(Debug, Clone)]
pub(crate) struct ConfWrites {
    /// The last requested text, and its ticket.
    last: String,
    ticket: Ticket,
    durable: Ticket,
    needs_whole: bool,
    failed_at: Option<Millis>,
    reported: Option<Announced>,
}

impl ConfWrites {
    /// Continues after the text with this ticket.
    pub(crate) fn after(ticket: Ticket) -> Self {
        Self {
            last: String::new(),
            ticket,
            durable: ticket,
            needs_whole: false,
            failed_at: None,
            reported: None,
        }
    }

    /// Whether the text with this ticket, or a later one, is on disk.
    pub(crate) fn is_durable(&self, ticket: Ticket) -> bool {
        ticket <= self.durable
    }

    /// The same, but a ticket that was never issued, as for an unchanged text, means the last one.
    pub(crate) fn is_stored(&self, ticket: Ticket) -> bool {
        self.is_durable(ticket.min(self.ticket))
    }

    /// Whether a write has failed and none has succeeded since.
    pub(crate) fn is_failing(&self) -> bool {
        self.failed_at.is_some()
    }

    /// The next text is durable only once it is in nodes.conf itself, not just in the journal.
    pub(crate) fn require_whole(&mut self) {
        self.needs_whole = true;
    }

    /// Opens the gate without announcing the claim that waits behind it.
    pub(crate) fn discard_claim(&mut self) {
        self.reported = None;
    }
}

impl Node {
    /// What our packets announce while the gate is closed.
    pub(crate) fn reported(&self) -> Option<&Announced> {
        self.conf.reported.as_ref()
    }

    /// The published routing, without the slots that this node has lost since. Their new owner
    /// serves them already, so that news cannot wait for this node's disk.
    pub(crate) fn routing_without_lost_slots(&self) -> Option<SlotMap> {
        let lost = self.routing().own_slots.difference(&self.slots.of(self.id()));
        let mut map = (!lost.is_empty()).then(|| SlotMap::clone(self.routing()))?;
        map.own_slots = map.own_slots.difference(&lost);
        map.migrating.retain(|slot, _| !lost.contains(*slot));
        for slot in lost.iter() {
            let position = |owner| map.nodes.binary_search_by_key(&owner, |node| node.id).ok();
            let number = self.slots.owner(slot).and_then(position).map_or(0, |at| at as u16 + 1);
            map.owners.get_mut(usize::from(slot.0)).into_iter().for_each(|owner| *owner = number);
        }
        Some(map)
    }

    /// Requests that the current state be persisted.
    pub(crate) fn persist(&mut self) {
        let text = nodes_conf::print(self);
        let next = self.next_ticket();
        let whole = std::mem::take(&mut self.conf.needs_whole);
        if text == self.conf.last && !whole {
            // The text is unchanged, so waiters use the earlier ticket that has the same text.
            let last = Some(self.conf.ticket).filter(|ticket| *ticket > self.conf.durable);
            let waiting = self.out.send.iter_mut().map(|send| &mut send.after);
            let answers = self.out.answers.iter_mut().map(|answer| &mut answer.after);
            waiting.chain(answers).filter(|after| **after == Some(next)).for_each(|after| {
                *after = last;
            });
            self.settle_gate(last);
            return;
        }
        self.conf.ticket = next;
        self.settle_gate(Some(next));
        let numbered = nodes_conf::numbered(&text, next);
        self.conf.last = text;
        self.out.persist = Some(Persist { ticket: next, text: numbered, whole });
    }

    /// Repeats a failed write when that is due, even if the text is unchanged.
    pub(crate) fn retry_persist(&mut self) {
        if self.conf.failed_at.is_some_and(|since| self.now().since(since) >= RETRY_MS) {
            self.conf.failed_at = Some(self.now());
            self.conf.last.clear();
            self.request_save();
        }
    }

    /// Assigns its ticket to a claim made in this turn. Without a ticket, opens the gate.
    fn settle_gate(&mut self, ticket: Option<Ticket>) {
        let ticket = ticket.or(self.has_unrecorded_slots().then_some(self.conf.ticket));
        match (&mut self.conf.reported, ticket) {
            (Some(reported), Some(_)) if reported.until.is_none() => reported.until = ticket,
            (Some(reported), None) if reported.until.is_none() => self.conf.reported = None,
            _ => {}
        }
    }

    /// The ticket that a persist request in this turn will get.
    pub(crate) fn next_ticket(&self) -> Ticket {
        Ticket(self.conf.ticket.0 + 1)
    }

    /// Requests a save. Anything sent with the returned ticket waits until it is durable.
    pub(crate) fn durably(&mut self) -> Option<Ticket> {
        self.request_save();
        if self.config().is(Mutant::SendsBeforePersist) {
            return None;
        }
        Some(self.next_ticket())
    }

    /// Closes the gate before a claim changes the state: see the top of this file.
    pub(crate) fn close_gate(&mut self) {
        self.changed();
        if self.config().is(Mutant::SendsBeforePersist) {
            self.broadcast_pong();
            return;
        }
        match &mut self.conf.reported {
            // A second claim before the first is durable: both wait for the second.
            Some(reported) => reported.until = None,
            None => {
                self.conf.reported = Some(Announced {
                    primary: self.primary(),
                    config_epoch: self.own_config_epoch(),
                    slots: self.own_slots(),
                    until: None,
                });
            }
        }
    }

    pub(crate) fn persisted(&mut self, ticket: Ticket) {
        self.conf.durable = self.conf.durable.max(ticket);
        self.conf.failed_at = None;
        if self.has_unrecorded_slots() {
            return;
        }
        let is_open = |reported: &mut Announced| {
            reported.until.is_some_and(|until| until <= self.conf.durable)
        };
        if let Some(reported) = self.conf.reported.take_if(is_open) {
            self.request_reroute();
            // A new epoch on a node without slots can wait for its heartbeats. When 100 new nodes
            // start with the same epoch, each takes dozens of new ones.
            if !reported.slots.is_empty() || !self.own_slots().is_empty() {
                self.broadcast_pong();
            }
        }
    }

    pub(crate) fn persist_failed(&mut self, ticket: Ticket) {
        self.log(
            LogLevel::Warning,
            format!(
                "Failed to save nodes.conf (write {}). This node will not vote or run for \
                 election until a save succeeds. Check the data volume.",
                ticket.0
            ),
        );
        self.conf.failed_at = Some(self.now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::ClusterCommand;
    use crate::event::{CommandFacts, Event, Millis, Token};
    use crate::{Config, Ready};

    fn reported(node: &mut Node, command: ClusterCommand) -> Ready {
        let facts = CommandFacts::default();
        node.handle(Millis(2000), Event::Command { token: Token(1), command, facts })
    }

    #[test]
    fn texts_are_numbered_across_restarts_and_some_must_be_in_the_file_itself() {
        let node = |text: Option<&str>| Node::new(Config::default(), text, [7; 32]).unwrap();
        let mut text = None;
        for incarnation in 1..4 {
            let mut node = node(text.as_deref());
            let first = node.handle(Millis(1000), Event::Tick).persist.unwrap();
            assert_eq!((first.ticket, first.whole), (Ticket(incarnation), false));
            assert!(first.text.ends_with(&format!(" edition {incarnation}\n")), "{}", first.text);
            text = Some(first.text);
        }
        let mut node = node(text.as_deref());
        node.handle(Millis(1000), Event::Tick);
        let same = reported(&mut node, ClusterCommand::SaveConfig).persist.unwrap();
        assert_eq!((same.ticket, same.whole), (Ticket(5), true));
        let soft = reported(&mut node, ClusterCommand::Reset { hard: false }).persist.unwrap();
        assert!(!soft.whole);
        assert!(reported(&mut node, ClusterCommand::Reset { hard: true }).persist.unwrap().whole);
    }
}
