//! A bus query for the outcome of a slot migration: did the target claim the slots?
//!
//! The source, its next incarnation and its replicas may serve the slots again only once they know
//! that the target has not claimed them and never will (ADR 8). The target's command thread may be
//! busy for minutes with a script or with loading. Claims are made in this state machine, so it
//! answers the query itself:
//!
//! ```text
//!   asker ── Ask ──> target      Open: claimed, or the target sees another owner
//!         <─ Void ──             otherwise; from now on the target refuses a claim based on
//!                                that TAKE, until a new import of the slots starts
//! ```
//!
//! A reply carries the number of its query, so a late reply cannot be mistaken for a newer one.

use std::collections::BTreeMap;

use holdfast_wire::bus::outcome::{self, Outcome, Step};
use holdfast_wire::id::NodeId;
use holdfast_wire::slot::SlotSet;

use crate::command::Reply;
use crate::event::{LinkId, Millis, Token};
use crate::mutant::Mutant;
use crate::node::Node;
use crate::peer::Kind;
use crate::ready::Send;
use crate::refusal::Refusal;

/// The timeout of a query. The caller retries.
const TIMEOUT_MS: u64 = 500;

/// This node's pending queries, and the claims that it has renounced.
#[derive(Debug, Default)]
pub(crate) struct Outcomes {
    /// The number of queries sent.
    count: u64,
    /// The token and deadline of each pending query, by query number.
    asked: BTreeMap<u64, (Token, Millis)>,
    /// Slots that this node has promised not to claim.
    void: SlotSet,
}

impl Outcomes {
    /// True when this node must not claim some of the slots.
    pub(crate) fn is_void(&self, slots: &SlotSet) -> bool {
        self.void.intersects(slots)
    }

    /// No import of these slots that has begun may end in a claim.
    pub(crate) fn renounce(&mut self, slots: &SlotSet) {
        self.void = self.void.union(slots);
    }

    /// A new import of these slots starts, so earlier promises not to claim them no longer apply.
    pub(crate) fn restart(&mut self, slots: &SlotSet) {
        self.void = self.void.difference(slots);
    }
}

impl Node {
    /// Queries `target`. The token is answered when it replies or the query times out.
    pub(crate) fn ask_outcome(
        &mut self,
        token: Token,
        target: NodeId,
        owner: NodeId,
        slots: SlotSet,
    ) {
        let is_ours = |id: &NodeId| self.peers.get(id).is_some_and(|peer| peer.kind == Kind::Ours);
        let source = self.outcome_source(target).filter(is_ours);
        let Some(link) = source.and_then(|id| self.link_of(id)) else {
            self.answer(token, Err(Refusal::TargetUnreachable));
            return;
        };
        self.outcomes.count += 1;
        let number = self.outcomes.count;
        self.outcomes.asked.insert(number, (token, self.now().plus(TIMEOUT_MS)));
        let question = Outcome { sender: self.id(), step: Step::Ask, number, owner, slots };
        self.send_outcome(link, &question);
    }

    pub(crate) fn send_outcome(&mut self, link: LinkId, packet: &Outcome) {
        self.out.send.push(Send { link, frame: outcome::encode(packet).into(), after: None });
    }

    /// Handles an outcome query or its reply.
    pub(crate) fn outcome_packet(&mut self, link: LinkId, frame: &[u8]) {
        let Ok(packet) = outcome::decode(frame) else {
            self.counters.malformed += 1;
            return;
        };
        if !self.peers.contains_key(&packet.sender) || !self.speaks_for(link, packet.sender) {
            return;
        }
        let result = match packet.step {
            Step::Ask if self.record().is_some() => return self.defer_outcome(link, packet),
            Step::Ask => {
                let step = if self.gives_up(packet.owner, &packet.slots) {
                    Step::Void
                } else {
                    Step::Open
                };
                self.send_outcome(link, &Outcome { sender: self.id(), step, ..packet });
                return;
            }
            Step::Void => Ok(Reply::Ok),
            Step::Open => Err(Refusal::TargetClaims),
        };
        if let Some((token, _)) = self.outcomes.asked.remove(&packet.number) {
            self.answer(token, result);
        }
    }

    /// True if this node has not claimed these slots. It then never will, based on any TAKE that
    /// their owner has sent so far.
    fn gives_up(&mut self, owner: NodeId, slots: &SlotSet) -> bool {
        let is_theirs = owner != self.id() && slots.is_subset(&self.slots.of(owner));
        if is_theirs {
            self.outcomes.renounce(slots);
        }
        is_theirs || self.config().is(Mutant::DeniesItsClaim)
    }

    /// Fails the queries that have timed out.
    pub(crate) fn expire_questions(&mut self) {
        let now = self.now();
        let late = self.outcomes.asked.extract_if(.., |_, (_, until)| *until <= now);
        let late: Vec<Token> = late.map(|(_, (token, _))| token).collect();
        for token in late {
            self.answer(token, Err(Refusal::TargetTimeout));
        }
    }
}
