//! The marks between the messages of a listener stream, which relate them to those of other nodes.
//!
//! They are RESP values and not frames, because they must wait for credit with the messages.

/// A position in the output of a listener that has asked for [marks](super::Opening::has_marks).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mark {
    /// Since the last message, the node has gained slots, with this config epoch. Their former
    /// owner may have older messages than the next one.
    Gained(u64),
    /// The node had produced no more than this when it got that [`Frame::Fence`](super::Frame).
    Fence(u64),
}

impl Mark {
    /// A big number or an integer. A listener has no other values of these types.
    pub fn encode(self) -> Vec<u8> {
        match self {
            Self::Gained(epoch) => format!("({epoch}\r\n").into_bytes(),
            Self::Fence(number) => format!(":{number}\r\n").into_bytes(),
        }
    }

    /// `None` for any other value.
    #[inline]
    pub fn decode(value: &[u8]) -> Option<Self> {
        let number = |line: &[u8]| str::from_utf8(line).ok()?.trim_end().parse().ok();
        match value.split_first()? {
            (b'(', line) => number(line).map(Self::Gained),
            (b':', line) => number(line).map(Self::Fence),
            _ => None,
        }
    }
}
