//! Sends whole keys to another node with RESTORE, for MIGRATE and `HOLDFAST MOVEKEYS`.

use holdfast_store::rdb::dump_payload;
use holdfast_store::{Limits, Value};
use holdfast_wire::resp;

use super::peer::{Peer, PeerError};

/// Requests are collected up to this size. A larger payload is sent without a copy.
const BUFFER_BYTES: usize = 1 << 20;

/// A key to send. The value is a clone that shares its large parts. Serialising it can be slow, so
/// the sending thread does that.
#[derive(Debug, Clone)]
pub(crate) struct PackedKey {
    /// The key.
    pub key: Vec<u8>,
    /// Its remaining TTL in milliseconds, or 0 for none.
    pub ttl_ms: u64,
    /// Its value.
    pub value: Value,
    /// The limits for encoding it.
    pub limits: Limits,
}

impl PackedKey {
    /// About how many bytes it has.
    pub(crate) fn bytes(&self) -> usize {
        self.key.len() + self.value.heap_bytes()
    }

    /// The value as DUMP gives it.
    pub(crate) fn payload(&self) -> Vec<u8> {
        dump_payload(&self.value, &self.limits)
    }
}

/// Pipelines the keys and reads a reply for each. `arrived` receives the indexes of those that the
/// target restored, even if the rest fail. Returns the first error reply.
pub(crate) fn restore(
    peer: &mut Peer,
    keys: &[PackedKey],
    replace: bool,
    arrived: &mut Vec<usize>,
) -> Result<Option<String>, PeerError> {
    let mut bytes = Vec::new();
    for one in keys {
        let (ttl, payload) = (one.ttl_ms.to_string(), one.payload());
        let args: [&[u8]; 5] = [b"RESTORE-ASKING", &one.key, ttl.as_bytes(), &payload, b"REPLACE"];
        let args = args.get(..if replace { 5 } else { 4 }).unwrap_or_default();
        bytes.extend(format!("*{}\r\n", args.len()).bytes());
        for arg in args {
            bytes.extend(format!("${}\r\n", arg.len()).bytes());
            if bytes.len() + arg.len() > BUFFER_BYTES {
                peer.send(&std::mem::take(&mut bytes))?;
                peer.send(arg)?;
            } else {
                bytes.extend_from_slice(arg);
            }
            bytes.extend(b"\r\n");
        }
    }
    peer.send(&bytes)?;
    let mut refusal = None;
    for index in 0..keys.len() {
        match peer.answer()? {
            resp::Value::Error(text) => {
                refusal.get_or_insert_with(|| String::from_utf8_lossy(&text).into_owned());
            }
            _ => arrived.push(index),
        }
    }
    Ok(refusal)
}
