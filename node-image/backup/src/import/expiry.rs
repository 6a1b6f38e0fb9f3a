//! Reads when keys expire at a source that reports only their TTL.

use holdfast_wire::resp::request::{encode, encode_into};

use super::source::Primary;
use crate::error::Result;
use crate::meter::now_ms;
use crate::net::text;

impl Primary {
    /// What PEXPIRETIME would answer. The times are on the source's clock, as in its snapshot, so
    /// neither a delay nor the agent's clock moves them.
    pub(super) fn expiries(&mut self, db: usize, keys: &[Vec<u8>]) -> Result<Vec<i64>> {
        self.request_all(db, &[], &[])?;
        let mut requests = encode(&["INFO", "server"]);
        keys.iter().for_each(|key| encode_into(&mut requests, &[&b"PTTL"[..], key]));
        self.server.write(&requests)?;
        let info = text(&self.server.success()?);
        let time_us = info.lines().find_map(|line| line.strip_prefix("server_time_usec:"));
        let from_ms = time_us.and_then(|us| us.parse().ok()).map_or(now_ms(), |us: i64| us / 1000);
        let read = |_| {
            let ttl_ms = self.server.success()?.as_integer().unwrap_or(-1);
            Ok(if ttl_ms < 0 { ttl_ms } else { ttl_ms.saturating_add(from_ms) })
        };
        keys.iter().map(read).collect()
    }
}
