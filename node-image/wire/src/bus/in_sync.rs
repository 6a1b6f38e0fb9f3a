//! The record of a shard in durable mode, and the packet that carries it.
//!
//! Records change rarely, so both the packet and nodes.conf hold them as JSON without spaces.
//!
//! ```text
//!   0 "RCmb"    4 total length    8 version (1)    12 type    16 JSON
//! ```

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::decode::DecodeError;
use crate::id::{NodeId, ShardId};
use crate::slot::SlotSet;

/// The type number, which follows that of outcome packets.
pub(crate) const TYPE: u16 = super::outcome::TYPE + 1;
const JSON_AT: usize = 16;
const FRAME_BYTES_MAX: usize = 1 << 20;
/// Leaves room to count on from any number that a peer sends.
const COUNTER_MAX: u64 = 1 << 62;

/// One copy of a shard's data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Member {
    /// The node that holds it.
    pub node: NodeId,
    /// A random ID, which the node discards when it loses or replaces its data.
    pub copy: u64,
}

/// Slots that another shard may claim.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handoff {
    /// The node that imports them.
    pub target: NodeId,
    /// Its shard.
    pub shard: ShardId,
    /// The slots.
    #[serde(serialize_with = "write_slots", deserialize_with = "read_slots")]
    pub slots: SlotSet,
}

/// What a shard has agreed on.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Record {
    /// The config epoch in which this series of records began, and the position in the series.
    pub version: (u64, u64),
    /// False once durable mode is switched off.
    pub is_active: bool,
    /// The only node that may commit.
    pub primary: NodeId,
    /// The in-sync set, including the primary.
    pub members: Vec<Member>,
    /// The nodes whose majority can stand in for absent members when the next record is agreed.
    pub witnesses: Vec<NodeId>,
    /// The shard's slots, including those in `handoffs`.
    #[serde(serialize_with = "write_slots", deserialize_with = "read_slots")]
    pub slots: SlotSet,
    /// The epoch in which it last gained slots. It decides between two records that list a slot.
    pub slots_epoch: u64,
    /// Migrations whose outcome is open.
    pub handoffs: Vec<Handoff>,
    /// A random number that changes whenever the shard goes on from a copy that may lack
    /// acknowledged writes. It begins as 0, and the operator reports each new value.
    #[serde(default, skip_serializing_if = "is_default")]
    pub loss_id: u64,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Record {
    /// The member on that node.
    pub fn member(&self, node: NodeId) -> Option<Member> {
        self.members.iter().copied().find(|member| member.node == node)
    }

    /// The slots that no other shard may claim.
    pub fn firm_slots(&self) -> SlotSet {
        self.handoffs.iter().fold(self.slots.clone(), |firm, one| firm.difference(&one.slots))
    }
}

/// A Paxos ballot: a counter and the proposer.
pub type Ballot = (u64, NodeId);

/// The newest agreed record that a node knows, and its votes on the next one.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Register {
    /// The agreed record.
    pub record: Record,
    /// The node accepts no proposal with a lower ballot.
    pub promised: Ballot,
    /// The last proposal that it accepted.
    pub accepted: Option<(Ballot, Record)>,
}

impl Register {
    fn check(&self) -> Result<(), DecodeError> {
        let Record { version: (epoch, position), slots_epoch, .. } = self.record;
        let counters = [epoch, position, slots_epoch, self.promised.0];
        let is_next = |(_, next): &(Ballot, Record)| {
            next.version == (epoch, position + 1) && next.slots_epoch < COUNTER_MAX
        };
        let is_valid = counters.iter().all(|counter| *counter < COUNTER_MAX)
            && self.accepted.as_ref().is_none_or(is_next);
        if is_valid { Ok(()) } else { Err(INVALID) }
    }
}

const INVALID: DecodeError = DecodeError::Field("in-sync record");

impl fmt::Display for Register {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&serde_json::to_string(self).map_err(|_| fmt::Error)?)
    }
}

impl FromStr for Register {
    type Err = DecodeError;

    fn from_str(text: &str) -> Result<Self, DecodeError> {
        let register: Self = serde_json::from_str(text).map_err(|_| INVALID)?;
        register.check().map(|()| register)
    }
}

/// A node's register for one shard, as it is on that node's disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Packet {
    /// The sending node.
    pub sender: NodeId,
    /// The shard.
    pub shard: ShardId,
    /// The receiver answers with its own register, unless this is an answer.
    pub is_reply: bool,
    /// The sender asks to be removed from the in-sync set.
    pub resigns: bool,
    /// The register.
    pub register: Register,
    /// What the sender knows about the shard's log.
    pub extent: LogExtent,
}

/// The version of a record, and a log offset that was committed under it.
pub type CommitPoint = ((u64, u64), u64);

/// What the sender of a packet knows about the shard's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct LogExtent {
    /// The newest commit point that it has heard of.
    pub committed: CommitPoint,
    /// The end of its own log if it is a member, and otherwise 0.
    pub log_end: u64,
    /// It may be a member, but cannot take over yet. `log_end` means nothing then.
    pub is_pending: bool,
    /// Only from a node that is no member and would help the shard to go on without one: how much
    /// of the log it has, as a rank among such nodes. With 0, it cannot take over.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovery_rank: Option<u64>,
}

/// Encodes a packet as a frame.
pub fn encode(packet: &Packet) -> Vec<u8> {
    let json = serde_json::to_vec(packet).unwrap_or_default();
    let length = ((JSON_AT + json.len()) as u32).to_be_bytes();
    [&b"RCmb"[..], &length, &[0, 1, 0, 0], &TYPE.to_be_bytes(), &[0, 0], &json].concat()
}

/// True for such a frame, even an incomplete one.
pub fn is_in_sync(frame: &[u8]) -> bool {
    super::frame_type(frame) == Some(TYPE)
}

/// Reads a frame for which [`is_in_sync`] holds.
pub fn decode(frame: &[u8]) -> Result<Packet, DecodeError> {
    let json = frame.get(JSON_AT..).filter(|_| frame.len() <= FRAME_BYTES_MAX);
    if frame.get(8..10) != Some(&[0, 1]) {
        return Err(DecodeError::Field("version"));
    }
    let packet: Packet =
        serde_json::from_slice(json.ok_or(DecodeError::Length)?).map_err(|_| INVALID)?;
    packet.register.check().map(|()| packet)
}

fn write_slots<S: Serializer>(slots: &SlotSet, out: S) -> Result<S::Ok, S::Error> {
    slots.ranges().serialize(out)
}

fn read_slots<'de, D: Deserializer<'de>>(input: D) -> Result<SlotSet, D::Error> {
    Vec::deserialize(input).map(|ranges| SlotSet::from_ranges(&ranges))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The form in nodes.conf, which later releases must read.
    fn stored() -> String {
        [
            r#"{"record":{"version":[3,7],"isActive":true,"primary":"ID","#,
            r#""members":[{"node":"ID","copy":9}],"witnesses":["ID"],"slots":[[0,99]],"#,
            r#""slotsEpoch":3,"handoffs":[{"target":"ID","shard":"ID","slots":[[90,99]]}]},"#,
            r#""promised":[2,"ID"],"accepted":null}"#,
        ]
        .concat()
        .replace("ID", &"a".repeat(40))
    }

    #[test]
    fn a_register_keeps_its_stored_form() {
        let register: Register = stored().parse().unwrap();
        assert_eq!(register.record.firm_slots().ranges(), [(0, 89)]);
        assert_eq!(register.to_string(), stored());
    }

    #[test]
    fn a_counter_that_could_overflow_is_refused() {
        let text = stored().replace("[3,7]", &format!("[3,{}]", u64::MAX));
        assert_eq!(text.parse::<Register>(), Err(INVALID));
    }
}
