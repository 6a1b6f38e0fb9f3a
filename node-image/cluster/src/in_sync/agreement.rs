//! Agrees on a shard's next record, by one instance of Paxos for each version.
//!
//! The current record names the acceptors. A member that proposes needs one of:
//!
//! - every member, so a shard outlives the loss or replacement of all voters;
//! - itself and a majority of the witnesses, so a shard outlives the loss of the other members.
//!
//! A node that is no member proposes only in a recovery (`recovery.rs`), and needs the first kind.
//! Any two such quorums share a node. A node that loses nodes.conf gets a new ID, so no acceptor
//! forgets a promise. There is one kind of packet: the sender's register, once it is on disk. The
//! receiver merges it into its own, which serves as prepare, accept and learn.
//!
//! ```text
//!   proposer   promised = b ──> quorum ── accepted = (b, record) ──> quorum ── record ──> all
//! ```
//!
//! Every node that receives a new register writes nodes.conf. In a large cluster that load would
//! delay leases, whose return needs more records. So there, a primary asks healthy members before
//! it asks witnesses, and sends other shards no record that only has a new version.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use holdfast_wire::bus::in_sync::{self, Ballot, Packet, Record, Register};
use holdfast_wire::id::{NodeId, ShardId};

use crate::event::{LinkId, Millis, Ticket};
use crate::mutant::Mutant;
use crate::node::Node;
use crate::peer::Kind;
use crate::ready::Send;

/// How often an unanswered packet is repeated.
const REPEAT_MS: u64 = 300;
/// The same for an agreed record to another shard of a large cluster.
const ANNOUNCE_MS: u64 = 2000;
/// The longest delay after a proposal has lost to another.
const BACKOFF_MS_MAX: u64 = 200;
/// How long the register of a shard without known nodes is kept, in case they are met again.
const UNKNOWN_MS_MAX: u64 = 3_600_000;

#[derive(Debug, Clone)]
struct Stored {
    register: Register,
    /// Its variable in nodes.conf, which is printed far more often than it changes.
    text: String,
    unknown_since: Option<Millis>,
}

/// This node's attempt to get a record agreed.
#[derive(Debug, Clone)]
struct Proposal {
    shard: ShardId,
    ballot: Ballot,
    /// The confirmations that were requested before it began.
    confirms: u64,
    is_accepting: bool,
    since: Millis,
    /// The save that has this node's own vote in the current phase.
    saved_by: Ticket,
    votes: BTreeSet<NodeId>,
    /// The highest earlier proposal that an acceptor reported. It must be completed instead.
    earlier: Option<(Ballot, Record)>,
}

/// The registers of all shards, and this node's proposal for its own.
#[derive(Debug, Clone, Default)]
pub(super) struct Agreement {
    registers: BTreeMap<ShardId, Box<Stored>>,
    saved_by: Ticket,
    proposal: Option<Proposal>,
    pub(super) propose_at: Millis,
    send_at: Millis,
    announce_at: Millis,
    /// The peers that have stored the own shard's record, or one that is equivalent for them.
    informed: BTreeSet<NodeId>,
    requested: u64,
    confirmed: u64,
}

impl Agreement {
    pub(super) fn store(&mut self, shard: ShardId, register: Register) {
        let text = format!(" inSync:{shard} {register}");
        self.registers.insert(shard, Box::new(Stored { register, text, unknown_since: None }));
    }

    pub(super) fn print(&self, text: &mut String) {
        text.extend(self.registers.values().map(|stored| stored.text.as_str()));
    }

    fn register(&self, shard: ShardId) -> Option<&Register> {
        self.registers.get(&shard).map(|stored| &stored.register)
    }

    pub(super) fn record(&self, shard: ShardId) -> Option<&Record> {
        self.register(shard).map(|register| &register.record)
    }

    pub(super) fn records(&self) -> impl Iterator<Item = (ShardId, &Record)> {
        self.registers.iter().map(|(shard, stored)| (*shard, &stored.register.record))
    }

    /// The shard's next record, if this node has accepted one that is not yet known to be agreed.
    pub(super) fn proposed(&self, shard: ShardId) -> Option<&Record> {
        self.register(shard)?.accepted.as_ref().map(|(_, record)| record)
    }

    /// Sends the register to the members and witnesses again, until each has answered.
    pub(super) fn inform_acceptors(&mut self, shard: ShardId) {
        let Some(stored) = self.registers.get(&shard) else { return };
        let record = &stored.register.record;
        self.informed.retain(|id| record.member(*id).is_none() && !record.witnesses.contains(id));
    }

    /// True if no proposal for the shard's next record is known.
    pub(super) fn is_idle(&self, shard: ShardId) -> bool {
        self.proposed(shard).is_none()
    }
}

/// True if the next record differs only in its version.
fn is_renewal(old: &Record, next: &Record) -> bool {
    let version = (old.version.0, old.version.1 + 1);
    *next == Record { version, ..old.clone() }
}

impl Node {
    fn is_outsider(&self, id: NodeId, record: &Record) -> bool {
        record.member(id).is_none() && !self.is_in_own_shard(id)
    }

    /// Asks for a new record, even an equal one, as proof that this node is still the primary.
    /// Returns the number for [`Node::has_confirmation`].
    pub(super) fn request_confirmation(&mut self) -> u64 {
        let now = self.now();
        let agreement = &mut self.in_sync.agreement;
        agreement.propose_at = agreement.propose_at.max(now.plus(1));
        agreement.requested += 1;
        agreement.requested
    }

    pub(super) fn has_confirmation(&self, number: u64) -> bool {
        self.in_sync.agreement.confirmed >= number
    }

    fn store_register(&mut self, shard: ShardId, register: Register) {
        self.in_sync.agreement.store(shard, register);
        self.in_sync.agreement.saved_by = self.next_ticket();
        self.request_save();
    }

    /// Stores an agreed record that is newer than the known one.
    pub(super) fn learn_record(&mut self, shard: ShardId, record: Record) {
        let now = self.now();
        self.epochs.observe(record.slots_epoch.max(record.version.0));
        if shard == self.shard() {
            let agreement = &mut self.in_sync.agreement;
            (agreement.proposal, agreement.send_at) = (None, now);
            let before = agreement.record(shard).cloned();
            let mut informed = std::mem::take(&mut agreement.informed);
            if self.has_many_peers() && before.as_ref().is_some_and(|old| is_renewal(old, &record))
            {
                informed.retain(|id| self.is_outsider(*id, &record));
                self.in_sync.agreement.informed = informed;
            } else if !self.is_being_made() {
                self.in_sync.agreement.announce_at = now;
            }
            self.on_own_record(before.as_ref(), &record);
        } else if record.firm_slots().intersects(&self.slots.of(self.id())) {
            // Its claim may have arrived first, and been ignored.
            self.ping(record.primary);
        }
        self.store_register(shard, Register { record, ..Register::default() });
    }

    pub(crate) fn in_sync_packet(&mut self, link: LinkId, frame: &[u8]) {
        let Ok(packet) = in_sync::decode(frame) else {
            self.counters.malformed += 1;
            return;
        };
        let (Packet { sender, shard, register: theirs, .. }, extent) = (&packet, packet.extent);
        if !self.peers.contains_key(sender) || !self.speaks_for(link, *sender) {
            return;
        }
        let known = self.in_sync.agreement.record(*shard).map(|record| record.version);
        if known < Some(theirs.record.version) {
            self.learn_record(*shard, theirs.record.clone());
        }
        if known <= Some(theirs.record.version) {
            self.merge_votes(*shard, theirs);
            if *shard == self.shard() {
                self.count_vote(*sender, theirs);
                self.in_sync.membership.on_packet(&packet);
                self.in_sync.recovery.on_packet(&packet);
            }
        }
        self.on_log_extent(&packet, extent);
        if !packet.is_reply {
            self.send_register(*shard, &[link], true);
        }
    }

    fn merge_votes(&mut self, shard: ShardId, theirs: &Register) {
        let Some(ours) = self.in_sync.agreement.register(shard) else { return };
        let promised = ours.promised.max(theirs.promised);
        let offered = theirs.accepted.as_ref().filter(|(ballot, _)| *ballot == promised);
        let accepted = offered.or(ours.accepted.as_ref());
        if (promised, accepted) != (ours.promised, ours.accepted.as_ref()) {
            let (record, accepted) = (ours.record.clone(), accepted.cloned());
            if shard == self.shard() && self.is_primary() {
                // Competing with the winner of an election would only delay it.
                self.in_sync.agreement.propose_at = self.now().plus(REPEAT_MS);
            }
            self.store_register(shard, Register { record, promised, accepted });
        }
    }

    fn count_vote(&mut self, voter: NodeId, theirs: &Register) {
        self.in_sync.agreement.informed.insert(voter);
        let Some(proposal) = &mut self.in_sync.agreement.proposal else { return };
        let accepted = theirs.accepted.as_ref().map(|(ballot, _)| *ballot);
        if proposal.is_accepting {
            proposal.votes.extend((accepted == Some(proposal.ballot)).then_some(voter));
        } else if theirs.promised == proposal.ballot {
            proposal.votes.insert(voter);
            if accepted > proposal.earlier.as_ref().map(|(ballot, _)| *ballot) {
                proposal.earlier.clone_from(&theirs.accepted);
            }
        }
    }

    /// Starts, advances or abandons this node's proposal.
    pub(super) fn step_agreement(&mut self) {
        let proposal = self.in_sync.agreement.proposal.take();
        let Some(desired) = self.desired_record() else { return };
        let agreement = &self.in_sync.agreement;
        let Some(register) = agreement.register(self.shard()) else { return };
        let Some(mut proposal) = proposal.filter(|proposal| proposal.shard == self.shard()) else {
            let is_needed = !self.in_sync.is_confirmed
                || agreement.confirmed < agreement.requested
                || register.accepted.is_some()
                || desired != register.record
                || self.has_lagging_joiner();
            if is_needed && self.now() >= agreement.propose_at {
                self.prepare(register.clone());
            }
            return;
        };
        if register.promised != proposal.ballot {
            self.in_sync.agreement.propose_at = self.now().plus(1 + self.rng.below(BACKOFF_MS_MAX));
        } else if !self.has_quorum(&proposal, &register.record) {
            self.in_sync.agreement.proposal = Some(proposal);
        } else if !proposal.is_accepting {
            proposal.earlier.take_if(|_| self.config().is(Mutant::IgnoresEarlierProposal));
            let version = (desired.version.0, desired.version.1 + 1);
            let next = proposal.earlier.clone().map_or(Record { version, ..desired }, |old| old.1);
            let register = Register { accepted: Some((proposal.ballot, next)), ..register.clone() };
            self.begin_phase(register, Proposal { is_accepting: true, ..proposal });
        } else if let Some((_, record)) = register.accepted.clone() {
            self.learn_record(self.shard(), record);
            self.in_sync.agreement.propose_at = self.now().plus(1);
            // A completed earlier proposal may be old, so it confirms nothing.
            if proposal.earlier.is_none() {
                self.in_sync.agreement.confirmed = proposal.confirms;
                self.confirm();
            }
        }
    }

    fn prepare(&mut self, register: Register) {
        let ballot = (register.promised.0 + 1, self.id());
        let proposal = Proposal {
            shard: self.shard(),
            ballot,
            confirms: self.in_sync.agreement.requested,
            is_accepting: false,
            since: self.now(),
            saved_by: Ticket::default(),
            votes: BTreeSet::new(),
            earlier: register.accepted.clone(),
        };
        self.begin_phase(Register { promised: ballot, ..register }, proposal);
    }

    fn begin_phase(&mut self, register: Register, proposal: Proposal) {
        self.store_register(self.shard(), register);
        let (votes, saved_by) = (BTreeSet::from([self.id()]), self.next_ticket());
        self.in_sync.agreement.proposal = Some(Proposal { saved_by, votes, ..proposal });
        self.in_sync.agreement.send_at = self.now();
    }

    fn has_quorum(&self, proposal: &Proposal, record: &Record) -> bool {
        let witnesses = record.witnesses.iter().filter(|id| proposal.votes.contains(id)).count();
        let spared = usize::from(self.config().is(Mutant::AgreesWithoutMajority));
        let is_unanimous = record.members.iter().all(|one| proposal.votes.contains(&one.node))
            && !self.config().is(Mutant::NeedsLostWitnesses);
        let is_majority = witnesses + spared > record.witnesses.len() / 2 && self.is_member();
        self.conf.is_stored(proposal.saved_by) && (is_unanimous || is_majority)
    }

    /// Sends the own shard's register to the nodes that need it, or that may have a newer one.
    pub(super) fn spread_record(&mut self) {
        if self.now() < self.in_sync.agreement.send_at {
            return;
        }
        self.in_sync.agreement.send_at = self.now().plus(REPEAT_MS);
        self.forget_old_registers();
        let agreement = &self.in_sync.agreement;
        let Some(record) = agreement.record(self.shard()) else { return };
        let announces = self.is_primary() || record.primary == self.id();
        // Two members can follow each other, if one has missed the record that names it.
        let lacks_primary = record.is_active
            && self.primary().map_or(!self.is_member(), |id| {
                self.peers
                    .get(&id)
                    .is_none_or(|peer| peer.failed() || peer.lost_data || peer.is_replica)
            });
        let (resigns, asked_about_log) = (self.resigns(), self.asked_about_log());
        let (is_large, asks_shard) = (self.has_many_peers(), self.may_need_recovery());
        let is_new = |one: &Proposal| self.now().since(one.since) < REPEAT_MS;
        let spares_witnesses = is_large
            && agreement.proposal.as_ref().is_some_and(is_new)
            && self.in_sync.is_confirmed
            && !self.has_lagging_member(record);
        let announces_widely = !is_large || self.now() >= agreement.announce_at;
        // A migration's source keeps its slots closed until it has this record.
        let sources: Vec<_> =
            self.other_records_with(&record.slots).map(|(_, one)| one.primary).collect();
        let links = self.links_where(|id| {
            let is_member = record.member(id).is_some();
            let is_acceptor = is_member || !spares_witnesses && record.witnesses.contains(&id);
            let is_asked = agreement.proposal.as_ref().is_some_and(|one| !one.votes.contains(&id));
            let is_due = is_acceptor && (is_asked || lacks_primary)
                || is_member && resigns
                || asks_shard && !self.is_outsider(id, record)
                || asked_about_log.contains(&id)
                || announces
                    && !agreement.informed.contains(&id)
                    && (announces_widely || sources.contains(&id) || !self.is_outsider(id, record));
            is_due && self.peers.get(&id).is_some_and(|peer| peer.kind == Kind::Ours)
        });
        if announces && announces_widely {
            self.in_sync.agreement.announce_at = self.now().plus(ANNOUNCE_MS);
        }
        self.send_register(self.shard(), &links, false);
    }

    fn send_register(&mut self, shard: ShardId, links: &[LinkId], is_reply: bool) {
        let agreement = &self.in_sync.agreement;
        let is_due = !links.is_empty() && !self.conf.is_failing();
        let Some(register) = agreement.register(shard).filter(|_| is_due).cloned() else { return };
        let resigns = shard == self.shard() && self.resigns();
        let extent = self.log_extent(shard);
        let packet = Packet { sender: self.id(), shard, is_reply, resigns, register, extent };
        let frame: Arc<[u8]> = in_sync::encode(&packet).into();
        let waits = !(is_reply && self.config().is(Mutant::AcceptsBeforePersist));
        let after =
            Some(agreement.saved_by).filter(|ticket| !self.conf.is_durable(*ticket) && waits);
        let sends = links.iter().map(|link| Send { link: *link, frame: Arc::clone(&frame), after });
        self.out.send.extend(sends);
    }

    /// True if this node knows a node that belongs to the shard, or may belong to it.
    pub(super) fn knows_shard(&self, shard: ShardId, record: &Record) -> bool {
        shard == self.shard()
            || self.peers.iter().any(|(id, peer)| {
                peer.shard.map_or_else(|| record.member(*id).is_some(), |its| its == shard)
            })
    }

    fn forget_old_registers(&mut self) {
        let unknown = self.records().filter(|(shard, record)| !self.knows_shard(*shard, record));
        let (unknown, now): (Vec<_>, _) = (unknown.map(|(shard, _)| shard).collect(), self.now());
        self.in_sync.agreement.registers.retain(|shard, stored| {
            let since = unknown.contains(shard).then(|| stored.unknown_since.unwrap_or(now));
            stored.unknown_since = since;
            since.is_none_or(|since| now.since(since) < UNKNOWN_MS_MAX)
        });
    }
}
