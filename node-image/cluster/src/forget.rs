//! `CLUSTER FORGET`: removes a member from this node and from the cluster.
//!
//! Gossip from other nodes would bring the member back, so a forgotten id is banned for a minute.
//! As in Redis 7.2, heartbeats carry the banned ids and their remaining times, and receivers forget
//! them too. This extension is sent only to peers that support it: Holdfast nodes, and other
//! servers from version 7.2.

use std::collections::BTreeMap;

use holdfast_wire::id::NodeId;

use crate::command::Reply;
use crate::event::Millis;
use crate::node::Node;
use crate::ready::LogLevel;
use crate::refusal::Refusal;

/// How long gossip about a forgotten node is ignored.
const FORGET_MS: u64 = 60_000;
/// The longest ban that another node may request.
const FORGET_MS_MAX: u64 = 3_600_000;

/// More epochs than several days of failed elections use up.
pub(crate) const UNHEARD_EPOCHS: u64 = 1 << 20;

/// Ids that must not come back by gossip, and until when.
#[derive(Debug, Default)]
pub(crate) struct Forgotten(BTreeMap<NodeId, Millis>);

impl Forgotten {
    pub(crate) fn contains(&self, id: NodeId) -> bool {
        self.0.contains_key(&id)
    }

    /// Lifts the ban of a node that was met again.
    pub(crate) fn readmit(&mut self, id: NodeId) {
        self.0.remove(&id);
    }

    pub(crate) fn expire(&mut self, now: Millis) {
        self.0.retain(|_, until| *until > now);
    }
}

impl Node {
    /// `CLUSTER FORGET`.
    pub(crate) fn forget(&mut self, id: NodeId) -> Result<Reply, Refusal> {
        if !self.peers.contains_key(&id) && self.forgotten.contains(id) {
            // Another node got the command first, and its gossip has already arrived.
            return Ok(Reply::Ok);
        }
        self.known(id)?;
        if id == self.id() {
            return Err(Refusal::ForgetSelf);
        }
        if self.primary() == Some(id) {
            return Err(Refusal::ForgetPrimary);
        }
        self.forget_for(id, FORGET_MS);
        self.broadcast_pong();
        Ok(Reply::Ok)
    }

    /// `HOLDFAST SUPERSEDE`. Voters that are lost may have elected this member without our
    /// knowledge. With a higher epoch, it would erase all later writes whenever it returned.
    /// The caller forgets it after the reply, when the new epoch is durable.
    pub(crate) fn supersede(&mut self, id: NodeId) -> Result<Reply, Refusal> {
        if !self.is_primary() || self.lost_data() || self.slots.has_slots(id) {
            return Err(Refusal::CannotSupersede);
        }
        self.may_take_epoch()?;
        self.close_gate();
        self.epochs.claim(self.highest_epoch().saturating_add(UNHEARD_EPOCHS));
        Ok(Reply::Ok)
    }

    fn forget_for(&mut self, id: NodeId, ms: u64) {
        self.forgotten.0.insert(id, self.now().plus(ms));
        self.remove_peer(id);
    }

    /// Applies a member's list of forgotten nodes, each with its remaining seconds.
    pub(crate) fn learn_forgotten(&mut self, sender: NodeId, forgotten: &[(NodeId, u64)]) {
        for (id, seconds) in forgotten {
            let ms = seconds.saturating_mul(1000).min(FORGET_MS_MAX);
            let reported_at = Millis(self.now().0.saturating_sub(FORGET_MS.saturating_sub(ms)));
            // A MEET after the FORGET takes precedence.
            let is_older = |joined: Millis| joined <= reported_at;
            if ms == 0
                || self.primary() == Some(*id)
                || !self.peers.get(id).is_some_and(|peer| is_older(peer.joined))
            {
                continue;
            }
            self.log(
                LogLevel::Notice,
                format!("Forgetting node {id}: CLUSTER FORGET was propagated by {sender}."),
            );
            self.forget_for(*id, ms);
        }
    }

    /// The forgotten nodes, each with its remaining seconds.
    pub(crate) fn forgotten_reported(&self) -> Vec<(NodeId, u64)> {
        let left_s = |until: &Millis| until.since(self.now()) / 1000;
        let all = self.forgotten.0.iter().map(|(id, until)| (*id, left_s(until)));
        all.filter(|(_, seconds)| *seconds > 0).collect()
    }
}
