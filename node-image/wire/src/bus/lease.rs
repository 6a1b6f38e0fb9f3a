//! The short packets for write leases and failure detector probes.
//!
//! Primaries exchange them several times a second, so they omit the full header with its slot
//! bitmap. Only Holdfast nodes receive them. Lease packets go only to peers that announced support
//! ([`super::Holdfast::leases`]).
//!
//! ```text
//!      0 "RCmb"            8 version (1)    14 step            36 asked at, ms
//!      4 total length     10 flags (2)      16 sender's id     44 config epoch
//!                         12 type                              52 lease, ms
//! ```

use crate::id::NodeId;

use super::decode::DecodeError;

/// The type number, far above the small ones that Redis uses.
pub(crate) const TYPE: u16 = 0x4846;
/// Bytes of such a frame. A later version may append.
pub(crate) const LEASE_BYTES: usize = 56;

/// The kind of lease packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// A primary requests a grant. A request for 0 ms is only a liveness probe.
    Ask,
    /// A voter grants the requested lease.
    Grant,
    /// A voter recognises the requester as the owner of its slots, but may not grant a lease now.
    Know,
    /// A primary that stopped accepting writes releases its grants.
    Release,
    /// A liveness reply that neither grants a lease nor recognises ownership.
    Here,
}

/// A lease packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lease {
    /// The sending node.
    pub sender: NodeId,
    /// The kind of packet.
    pub step: Step,
    /// When the request was sent, in milliseconds on the requester's clock. A grant echoes it.
    pub asked_at_ms: u64,
    /// The requester's configuration epoch. A grant echoes it.
    pub config_epoch: u64,
    /// The grant's duration in milliseconds. The requester counts from when it sent the request,
    /// and the voter from when it answered.
    pub lease_ms: u32,
}

/// Encodes a lease packet as a frame.
pub fn encode(lease: &Lease) -> Vec<u8> {
    let step: u16 = match lease.step {
        Step::Ask => 0,
        Step::Grant => 1,
        Step::Release => 2,
        Step::Know => 3,
        Step::Here => 4,
    };
    let mut frame = Vec::with_capacity(LEASE_BYTES);
    frame.extend(b"RCmb");
    frame.extend((LEASE_BYTES as u32).to_be_bytes());
    frame.extend(1u16.to_be_bytes());
    frame.extend([0, 0]);
    frame.extend(TYPE.to_be_bytes());
    frame.extend(step.to_be_bytes());
    frame.extend(lease.sender.0);
    frame.extend(lease.asked_at_ms.to_be_bytes());
    frame.extend(lease.config_epoch.to_be_bytes());
    frame.extend(lease.lease_ms.to_be_bytes());
    frame
}

/// True for a lease frame, even an incomplete one.
pub fn is_lease(frame: &[u8]) -> bool {
    frame.get(12..14) == Some(&TYPE.to_be_bytes())
}

/// Reads a frame for which [`is_lease`] holds.
pub fn decode(frame: &[u8]) -> Result<Lease, DecodeError> {
    let short = DecodeError::Length;
    let number = |at: usize| -> Result<u64, DecodeError> {
        let bytes = frame.get(at..at + 8).and_then(|bytes| bytes.try_into().ok()).ok_or(short)?;
        Ok(u64::from_be_bytes(bytes))
    };
    let half = |at: usize| -> Result<u16, DecodeError> {
        let bytes = frame.get(at..at + 2).and_then(|bytes| bytes.try_into().ok()).ok_or(short)?;
        Ok(u16::from_be_bytes(bytes))
    };
    if half(8)? != 1 {
        return Err(DecodeError::Version(half(8)?));
    }
    let lease_ms = frame.get(52..LEASE_BYTES).and_then(|bytes| bytes.try_into().ok());
    Ok(Lease {
        step: match half(14)? {
            0 => Step::Ask,
            1 => Step::Grant,
            2 => Step::Release,
            3 => Step::Know,
            4 => Step::Here,
            _ => return Err(DecodeError::Field("step")),
        },
        sender: NodeId(frame.get(16..36).and_then(|id| id.try_into().ok()).ok_or(short)?),
        asked_at_ms: number(36)?,
        config_epoch: number(44)?,
        lease_ms: u32::from_be_bytes(lease_ms.ok_or(short)?),
    })
}

/// The low byte of a lease packet's flags.
const LEASE_FLAGS_AT: usize = 11;

/// Records in a lease packet whether its sender is settled: without clients and without trouble.
pub fn mark_settled(frame: &mut [u8], is_settled: bool) {
    frame.get_mut(LEASE_FLAGS_AT).into_iter().for_each(|flags| *flags |= u8::from(is_settled));
}

/// Reads the flag of [`mark_settled`].
pub fn is_from_settled(frame: &[u8]) -> bool {
    frame.get(LEASE_FLAGS_AT).is_some_and(|flags| flags & 1 != 0)
}

#[cfg(test)]
mod tests {
    use super::super::frame_len;
    use super::*;

    const ASK: Lease = Lease {
        sender: NodeId([7; 20]),
        step: Step::Ask,
        asked_at_ms: 1_700_000_000_123,
        config_epoch: 9,
        lease_ms: 400,
    };

    #[test]
    fn a_lease_packet_survives_the_wire_and_may_grow_later() {
        for step in [Step::Ask, Step::Grant, Step::Know, Step::Release, Step::Here] {
            let lease = Lease { step, ..ASK };
            let mut frame = encode(&lease);
            assert_eq!(frame_len(&frame), Ok(Some(LEASE_BYTES)));
            assert!(is_lease(&frame));
            assert_eq!(decode(&frame), Ok(lease));
            frame.extend([1, 2, 3]);
            assert_eq!(decode(&frame), Ok(lease));
        }
    }

    #[test]
    fn a_lease_packet_that_is_cut_or_strange_is_an_error() {
        let frame = encode(&ASK);
        for end in 14..LEASE_BYTES {
            assert!(decode(&frame[..end]).is_err(), "{end} bytes");
        }
        let mut strange = frame.clone();
        strange[15] = 9;
        assert_eq!(decode(&strange), Err(DecodeError::Field("step")));
        strange[9] = 2;
        assert_eq!(decode(&strange), Err(DecodeError::Version(2)));
    }
}
