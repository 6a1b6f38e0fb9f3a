//! The packets that query whether the target of a slot migration has claimed the slots.
//!
//! Only Holdfast nodes receive them. The reply repeats the query, with the replying node as sender.
//!
//! ```text
//!      0 "RCmb"            8 version (1)    14 step            36 number of the question
//!      4 total length     10 unused (2)     16 sender's id     44 id of the slots' owner
//!                         12 type                              64 slots (2048)
//! ```

use crate::id::NodeId;
use crate::slot::SlotSet;

use super::decode::DecodeError;

/// The type number, which follows that of lease packets.
pub(crate) const TYPE: u16 = super::lease::TYPE + 1;
/// Where the slots begin, and the frame's length. A later version may append.
const SLOTS_AT: usize = 64;
const OUTCOME_BYTES: usize = SLOTS_AT + 2048;

/// The kind of packet: the query or one of its answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Asks whether the receiver has claimed the slots.
    Ask,
    /// The sender has not claimed them, and will not on any request from the owner so far.
    Void,
    /// The sender has claimed them, is about to, or does not know.
    Open,
}

/// A query or answer about the outcome of a slot migration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome {
    /// The sending node.
    pub sender: NodeId,
    /// The kind of packet.
    pub step: Step,
    /// Lets the requester match an answer to its query.
    pub number: u64,
    /// The owner of the slots at the time of the migration.
    pub owner: NodeId,
    /// The slots.
    pub slots: SlotSet,
}

/// Encodes an outcome packet as a frame.
pub fn encode(outcome: &Outcome) -> Vec<u8> {
    let step: u16 = match outcome.step {
        Step::Ask => 0,
        Step::Void => 1,
        Step::Open => 2,
    };
    let mut frame = Vec::with_capacity(OUTCOME_BYTES);
    frame.extend(b"RCmb");
    frame.extend((OUTCOME_BYTES as u32).to_be_bytes());
    frame.extend([0, 1, 0, 0]);
    frame.extend(TYPE.to_be_bytes());
    frame.extend(step.to_be_bytes());
    frame.extend(outcome.sender.0);
    frame.extend(outcome.number.to_be_bytes());
    frame.extend(outcome.owner.0);
    frame.extend(outcome.slots.to_bytes());
    frame
}

/// True for an outcome frame, even an incomplete one.
pub fn is_outcome(frame: &[u8]) -> bool {
    super::frame_type(frame) == Some(TYPE)
}

/// Reads a frame for which [`is_outcome`] holds.
pub fn decode(frame: &[u8]) -> Result<Outcome, DecodeError> {
    let short = DecodeError::Length;
    let id = |at: usize| {
        let bytes = frame.get(at..at + 20).and_then(|bytes| bytes.try_into().ok());
        bytes.map(NodeId).ok_or(short)
    };
    let number = frame.get(36..44).and_then(|bytes| bytes.try_into().ok());
    let slots = frame.get(SLOTS_AT..OUTCOME_BYTES).and_then(SlotSet::from_bytes);
    if frame.get(8..10) != Some(&[0, 1]) {
        return Err(DecodeError::Field("version"));
    }
    Ok(Outcome {
        sender: id(16)?,
        step: match frame.get(14..16) {
            Some([0, 0]) => Step::Ask,
            Some([0, 1]) => Step::Void,
            Some([0, 2]) => Step::Open,
            _ => return Err(DecodeError::Field("step")),
        },
        number: u64::from_be_bytes(number.ok_or(short)?),
        owner: id(44)?,
        slots: slots.ok_or(short)?,
    })
}

#[cfg(test)]
mod tests {
    use super::super::frame_len;
    use super::*;

    #[test]
    fn a_question_survives_the_wire_and_what_is_cut_or_strange_is_an_error() {
        for step in [Step::Ask, Step::Void, Step::Open] {
            let outcome = Outcome {
                sender: NodeId([7; 20]),
                step,
                number: 1 << 40,
                owner: NodeId([9; 20]),
                slots: SlotSet::from_ranges(&[(0, 9), (16383, 16383)]),
            };
            let mut frame = encode(&outcome);
            assert_eq!(frame_len(&frame), Ok(Some(OUTCOME_BYTES)));
            assert!(is_outcome(&frame) && !super::super::lease::is_lease(&frame));
            assert_eq!(decode(&frame).as_ref(), Ok(&outcome));
            assert!((0..OUTCOME_BYTES).all(|end| decode(&frame[..end]).is_err()));
            frame.push(1);
            assert_eq!(decode(&frame), Ok(outcome));
            frame[15] = 9;
            assert_eq!(decode(&frame), Err(DecodeError::Field("step")));
            frame[9] = 2;
            assert!(decode(&frame).is_err());
        }
    }
}
