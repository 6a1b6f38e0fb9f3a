//! The frames of a gateway link.
//!
//! ```text
//!   kind: u8 | stream: u64 | length: u32 | payload        little-endian
//! ```
//!
//! Payloads that may gain fields are JSON.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{End, Hello, Opening, Peer, Session, View};
use crate::id::NodeId;

const HEADER_BYTES: usize = 13;

/// One message on a link. The number in front is the ID of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Frame<'a> {
    /// From either side: it is alive.
    Heartbeat,
    /// A heartbeat that also says that its sender is idle, until its next [`Frame::Heartbeat`].
    /// While both sides are, the gateway sends two a second, and the node only answers each.
    Idle,
    /// From either side: the next bytes of requests, or of replies.
    Bytes(u64, &'a [u8]),
    /// From the node: a request has changed the session. This comes before its reply.
    /// From the gateway: give the stream's client this state. No request is outstanding on it.
    Session(u64, Session),

    /// The gateway's first frame.
    Hello(Hello),
    /// From the gateway: a new stream.
    Open(u64, Opening),
    /// From the gateway: the node may send that many more bytes of replies. 0 takes back what the
    /// stream has left.
    Credit(u64, u32),
    /// From the gateway: the next blocking command times out after that many milliseconds, or with
    /// 0 never.
    Timeout(u64, u64),
    /// From the gateway: run nothing more, not even a blocked command. Send the replies so far, and
    /// then [`End::Retry`].
    Stop(u64),
    /// From the gateway: the client is gone. Requests that have arrived still run unless one
    /// blocks, and nothing more is sent.
    Close(u64),
    /// From the gateway: add a `Mark::Fence` with this number to a listener.
    Fence(u64, u64),

    /// From the node: the link is not accepted, or no longer, and why. On a stream that has not
    /// ended before this, no request has run or will run. The gateway then closes the link.
    Refused(String),
    /// From the node: what it serves, at first and after each change.
    View(View),
    /// From the node: the other nodes, at first and after each change.
    Peers(Vec<Peer>),
    /// From the node: the stream's request waits for a key, and has had no effect.
    Blocked {
        /// The stream.
        stream: u64,
        /// The time until it times out, or 0 for never.
        timeout_ms: u64,
        /// The request that continues the wait on another node, if it differs from the original:
        /// XREAD with `$` replaced by an ID.
        request: &'a [u8],
    },
    /// From the node: the blocked request may have run. This is written to the socket before the
    /// effects go to the disk or to a replica. If it waits on, [`Frame::Blocked`] follows again.
    Woken(u64),
    /// From the node: the last frame of a stream, with a message for people.
    Ended(u64, End, String),
    /// From the node: every stream is ending, and output that gets no credit soon will be lost.
    /// The node may then be silent while it saves its data.
    Leaving,
    /// From the node: the stream's user may use only some keys.
    Restricted(u64),

    /// A kind of a later release.
    Unknown,
}

/// A link carries something that is no frame, and must be closed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("malformed frame of kind {kind} on a gateway link")]
pub struct FrameError {
    kind: u8,
}

impl<'a> Frame<'a> {
    /// The first frame in `buffer` and its length, or `None` if it is incomplete. A payload above
    /// `payload_bytes_max` is an error as soon as its header has arrived.
    #[inline]
    pub fn decode(
        buffer: &'a [u8],
        payload_bytes_max: usize,
    ) -> Result<Option<(Self, usize)>, FrameError> {
        let Some((header, rest)) = buffer.split_first_chunk::<HEADER_BYTES>() else {
            return Ok(None);
        };
        let [kind, stream @ .., a, b, c, d] = *header;
        let (stream, len) = (u64::from_le_bytes(stream), u32::from_le_bytes([a, b, c, d]) as usize);
        if len > payload_bytes_max {
            return Err(FrameError { kind });
        }
        let Some(payload) = rest.get(..len) else { return Ok(None) };
        let frame = match kind {
            1 => Frame::Bytes(stream, payload),
            _ => Self::decode_other(kind, stream, payload).ok_or(FrameError { kind })?,
        };
        Ok(Some((frame, HEADER_BYTES + len)))
    }

    fn decode_other(kind: u8, stream: u64, payload: &'a [u8]) -> Option<Self> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Some(match kind {
            0 => Frame::Heartbeat,
            2 => {
                let (flags, state) = payload.split_first()?;
                let [is_authenticated, is_resp3, is_tracking, is_broadcast] =
                    [1, 2, 4, 8].map(|bit| flags & bit != 0);
                let state = state.to_vec();
                let session =
                    Session { is_authenticated, is_resp3, is_tracking, is_broadcast, state };
                Frame::Session(stream, session)
            }
            3 => Frame::Hello(from_json(payload)?),
            4 => Frame::Open(stream, from_json(payload)?),
            5 => Frame::Credit(stream, u32::from_le_bytes(*payload.first_chunk()?)),
            6 => Frame::Timeout(stream, u64::from_le_bytes(*payload.first_chunk()?)),
            7 => Frame::Stop(stream),
            8 => Frame::Close(stream),
            9 => Frame::Refused(text(payload)),
            10 => Frame::View(from_json(payload)?),
            11 => Frame::Peers(from_json(payload)?),
            12 => {
                let (timeout_ms, request) = payload.split_first_chunk()?;
                Frame::Blocked { stream, timeout_ms: u64::from_le_bytes(*timeout_ms), request }
            }
            13 => Frame::Woken(stream),
            14 => {
                let (end, message) = match payload.split_first()? {
                    (0, rest) => (End::Retry, rest),
                    (1, rest) => {
                        let (node, rest) = rest.split_first_chunk()?;
                        (End::Ask(NodeId(*node)), rest)
                    }
                    (3, rest) => (End::Denied, rest),
                    (4, rest) => (End::Closed, rest),
                    // A reason of a later release promises nothing.
                    (_, rest) => (End::Lost, rest),
                };
                Frame::Ended(stream, end, text(message))
            }
            15 => Frame::Fence(stream, u64::from_le_bytes(*payload.first_chunk()?)),
            16 => Frame::Leaving,
            17 => Frame::Restricted(stream),
            18 => Frame::Idle,
            _ => Frame::Unknown,
        })
    }

    /// Appends the frame.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let mut put = |kind, stream: &u64, parts: &[&[u8]]| append(out, kind, *stream, parts);
        match self {
            Frame::Heartbeat | Frame::Unknown => put(0, &0, &[]),
            Frame::Bytes(stream, bytes) => put(1, stream, &[bytes]),
            Frame::Session(stream, session) => {
                let flags = u8::from(session.is_authenticated)
                    | u8::from(session.is_resp3) << 1
                    | u8::from(session.is_tracking) << 2
                    | u8::from(session.is_broadcast) << 3;
                put(2, stream, &[&[flags], &session.state]);
            }
            Frame::Hello(hello) => put(3, &0, &[&to_json(hello)]),
            Frame::Open(stream, opening) => put(4, stream, &[&to_json(opening)]),
            Frame::Credit(stream, bytes) => put(5, stream, &[&bytes.to_le_bytes()]),
            Frame::Timeout(stream, timeout_ms) => put(6, stream, &[&timeout_ms.to_le_bytes()]),
            Frame::Stop(stream) => put(7, stream, &[]),
            Frame::Close(stream) => put(8, stream, &[]),
            Frame::Refused(message) => put(9, &0, &[message.as_bytes()]),
            Frame::View(view) => put(10, &0, &[&to_json(view)]),
            Frame::Peers(peers) => put(11, &0, &[&to_json(peers)]),
            Frame::Blocked { stream, timeout_ms, request } => {
                put(12, stream, &[&timeout_ms.to_le_bytes(), request]);
            }
            Frame::Woken(stream) => put(13, stream, &[]),
            Frame::Ended(stream, end, message) => {
                let (reason, node): (u8, &[u8]) = match end {
                    End::Retry => (0, &[]),
                    End::Ask(node) => (1, node.as_bytes()),
                    End::Lost => (2, &[]),
                    End::Denied => (3, &[]),
                    End::Closed => (4, &[]),
                };
                put(14, stream, &[&[reason], node, message.as_bytes()]);
            }
            Frame::Fence(stream, number) => put(15, stream, &[&number.to_le_bytes()]),
            Frame::Leaving => put(16, &0, &[]),
            Frame::Restricted(stream) => put(17, stream, &[]),
            Frame::Idle => put(18, &0, &[]),
        }
    }

    /// Adds `bytes` to the [`Frame::Bytes`] that begins at `start` and ends `out`. Returns false,
    /// and changes nothing, if that is another stream's frame or would exceed a chunk.
    #[inline]
    pub fn extend(out: &mut Vec<u8>, start: usize, stream: u64, bytes: &[u8]) -> bool {
        let Some((header, payload)) = out.get_mut(start..).and_then(<[u8]>::split_first_chunk_mut)
        else {
            return false;
        };
        let [kind, id @ .., a, b, c, d]: &mut [u8; HEADER_BYTES] = header;
        let len = payload.len() + bytes.len();
        let fits = (*kind, u64::from_le_bytes(*id)) == (1, stream)
            && u32::from_le_bytes([*a, *b, *c, *d]) as usize == payload.len()
            && len <= super::CHUNK_BYTES_MAX;
        if fits {
            [*a, *b, *c, *d] = (len as u32).to_le_bytes();
            out.extend_from_slice(bytes);
        }
        fits
    }
}

fn append(out: &mut Vec<u8>, kind: u8, stream: u64, parts: &[&[u8]]) {
    let len: usize = parts.iter().map(|part| part.len()).sum();
    out.reserve(HEADER_BYTES + len);
    out.push(kind);
    out.extend_from_slice(&stream.to_le_bytes());
    out.extend_from_slice(&(len as u32).to_le_bytes());
    parts.iter().for_each(|part| out.extend_from_slice(part));
}

fn from_json<T: DeserializeOwned>(payload: &[u8]) -> Option<T> {
    serde_json::from_slice(payload).ok()
}

/// These types have only string keys, so serialising them cannot fail.
fn to_json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(frame: &Frame<'_>) -> Vec<u8> {
        let mut out = Vec::new();
        frame.encode(&mut out);
        out
    }

    #[test]
    fn every_frame_is_decoded_as_it_was_encoded_and_only_when_it_is_complete() {
        let session = Session { is_resp3: true, state: b"state".to_vec(), ..Session::default() };
        let peer = Peer { address: "[::1]:16379".parse().ok(), ..Peer::default() };
        let ends = [End::Retry, End::Ask(NodeId([7; 20])), End::Lost, End::Denied, End::Closed];
        let frames = [
            Frame::Heartbeat,
            Frame::Bytes(1, b"+OK\r\n"),
            Frame::Session(2, session),
            Frame::Hello(Hello { gateway_id: u64::MAX, secret: "s".into() }),
            Frame::Open(3, Opening { certificate: vec![0, 255], ..Opening::default() }),
            Frame::Credit(4, 5),
            Frame::Timeout(6, 7),
            Frame::Stop(8),
            Frame::Close(9),
            Frame::Refused("no".into()),
            Frame::View(View { slots: vec![(0, 9)], ..View::default() }),
            Frame::Peers(vec![peer]),
            Frame::Blocked { stream: 10, timeout_ms: 11, request: b"*0\r\n" },
            Frame::Woken(12),
            Frame::Fence(14, 15),
            Frame::Leaving,
            Frame::Restricted(16),
            Frame::Idle,
        ];
        for frame in frames.into_iter().chain(ends.map(|end| Frame::Ended(13, end, "why".into()))) {
            let bytes = encoded(&frame);
            assert!((0..bytes.len()).all(|len| Frame::decode(&bytes[..len], 999) == Ok(None)));
            assert_eq!(Frame::decode(&bytes, 999), Ok(Some((frame, bytes.len()))));
        }
    }

    #[test]
    fn a_long_payload_is_refused_by_its_header_and_an_unknown_kind_is_skipped() {
        let mut bytes = encoded(&Frame::Bytes(1, b"abc"));
        assert!(Frame::decode(&bytes[..HEADER_BYTES], 2).is_err());
        bytes[0] = 200;
        assert_eq!(Frame::decode(&bytes, 3), Ok(Some((Frame::Unknown, bytes.len()))));
    }

    #[test]
    fn a_view_must_say_whether_the_node_has_published() {
        let mut json = serde_json::json!(View::default());
        assert!(serde_json::from_value::<View>(json.clone()).is_ok());
        json.as_object_mut().unwrap().remove("has_published").unwrap();
        assert!(serde_json::from_value::<View>(json).is_err());
    }

    #[test]
    fn only_the_last_frame_of_the_same_stream_is_extended() {
        let mut out = encoded(&Frame::Bytes(1, b"ab"));
        assert!(!Frame::extend(&mut out, 0, 2, b"c"));
        assert!(Frame::extend(&mut out, 0, 1, b"c"));
        assert_eq!(out, encoded(&Frame::Bytes(1, b"abc")));
        Frame::Heartbeat.encode(&mut out);
        assert!(!Frame::extend(&mut out, 0, 1, b"d"));
    }
}
