//! Sends whole keys to another node with RESTORE, for MIGRATE and `HOLDFAST MOVEKEYS`.

use holdfast_store::rdb::dump_payload;
use holdfast_store::{Limits, Value};
use holdfast_wire::resp::{self, request::encode_into};

use super::peer::{Peer, PeerError};

/// A key, ready to travel. The value is a clone that shares what is large; turning it into bytes
/// may take long, so that the thread that sends it does it.
#[derive(Debug, Clone)]
pub struct PackedKey {
    /// The key.
    pub key: Vec<u8>,
    /// Milliseconds that it has to live; 0 for ever.
    pub ttl_ms: u64,
    /// Its value.
    pub value: Value,
    /// How it is written.
    pub limits: Limits,
}

impl PackedKey {
    /// About how many bytes it has.
    pub fn bytes(&self) -> usize {
        self.key.len() + self.value.heap_bytes()
    }

    /// The value as DUMP gives it.
    pub fn payload(&self) -> Vec<u8> {
        dump_payload(&self.value, &self.limits)
    }
}

/// Sends keys in one go and reads an answer for each. `arrived` gets the places of those that the
/// target has, also when the rest fails; the result is the first refusal.
pub(crate) fn restore(
    peer: &mut Peer,
    keys: &[PackedKey],
    replace: bool,
    arrived: &mut Vec<usize>,
) -> Result<Option<String>, PeerError> {
    let mut bytes = Vec::with_capacity(keys.iter().map(|one| one.bytes() + 128).sum());
    for one in keys {
        let (ttl, payload) = (one.ttl_ms.to_string(), one.payload());
        let words: [&[u8]; 5] = [b"RESTORE-ASKING", &one.key, ttl.as_bytes(), &payload, b"REPLACE"];
        let count = if replace { 5 } else { 4 };
        encode_into(&mut bytes, words.get(..count).unwrap_or_default());
    }
    peer.send(&bytes)?;
    let mut refusal = None;
    for place in 0..keys.len() {
        match peer.answer()? {
            resp::Value::Error(text) => {
                refusal.get_or_insert_with(|| String::from_utf8_lossy(&text).into_owned());
            }
            _ => arrived.push(place),
        }
    }
    Ok(refusal)
}
