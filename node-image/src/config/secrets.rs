//! Password hashes, and the password that nodes present to each other.

use ring::digest::{SHA256, digest};
use ring::hmac;

use super::Config;

/// How often the peer password rotates. Whoever reuses a former primary's address receives it too.
pub(crate) const PEER_PERIOD_MS: i64 = 120_000;

/// The peer password at this wall-clock time. `None` if there is no secret to derive it from.
pub fn peer_password(config: &Config, now_ms: i64) -> Option<String> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, config.peer_secret.as_ref()?.as_bytes());
    Some(hex(hmac::sign(&key, format!("peer {}", now_ms / PEER_PERIOD_MS).as_bytes()).as_ref()))
}

/// What a gateway presents to a node. It does not open the control port.
pub(crate) fn gateway_secret(control_password: &str) -> String {
    hash(&[b"holdfast gateway\0", control_password.as_bytes()].concat())
}

/// The hash of a password, in hexadecimal.
pub fn hash(password: &[u8]) -> String {
    hex(digest(&SHA256, password).as_ref())
}

/// Bytes in hexadecimal.
pub fn hex(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len() * 2);
    for byte in bytes {
        text.push_str(&format!("{byte:02x}"));
    }
    text
}
