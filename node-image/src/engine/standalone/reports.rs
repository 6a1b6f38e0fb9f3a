//! A replica's reports to its primary: which connections it relays, and that it still does.
//!
//! ```text
//!   REPLCONF holdfast-relay "GENERATION [SOURCE,CLIENT ...]"
//! ```
//!
//! `SOURCE` is the address at which the primary sees the connection of `CLIENT`. The generation
//! changes whenever all connections end, which the primary may not have seen. A report has no
//! reply. Redis and Valkey refuse the empty one in the handshake, and then get no others.

use std::net::SocketAddr;
use std::sync::{Arc, Weak};

use crate::engine::core::Core;
use crate::engine::replication::handshake::send_after_psync;

pub(crate) const OPTION: &str = "holdfast-relay";
pub(super) const PERIOD_MS: u64 = 200;

#[derive(Default)]
pub(crate) struct Reports {
    is_understood: bool,
    drains: u64,
    /// The connections that this link has reported, and the others. The relay thread owns them.
    reported: Vec<Weak<str>>,
    unreported: Vec<Weak<str>>,
    sent_ms: u64,
}

impl Reports {
    pub(super) fn add(&mut self, source: SocketAddr, client: SocketAddr) -> Arc<str> {
        let name = format!("{source},{client}").into();
        self.unreported.push(Arc::downgrade(&name));
        name
    }

    pub(super) fn on_drain(&mut self) {
        *self =
            Self { is_understood: self.is_understood, drains: self.drains + 1, ..Self::default() };
    }

    /// The last reports on the previous link may not have arrived.
    pub(crate) fn on_handshake(&mut self, is_understood: bool) {
        self.is_understood = is_understood;
        self.unreported.append(&mut self.reported);
    }
}

/// Sends a report if there is a new connection, or the period is over.
pub(crate) fn send_if_due(core: &mut Core) {
    if core.standalone.relay.is_none() {
        return;
    }
    let (now_ms, reports) = (core.shared.clock.now_ms(), &mut core.standalone.reports);
    if now_ms - reports.sent_ms >= PERIOD_MS {
        reports.sent_ms = now_ms;
        reports.reported.retain(|name| name.strong_count() > 0);
    } else if reports.unreported.is_empty() {
        return;
    }
    let mut text = format!("{}-{}", core.shared.run_id, reports.drains);
    for name in reports.unreported.iter().filter_map(Weak::upgrade) {
        text.extend([" ", &name]);
    }
    reports.reported.append(&mut reports.unreported);
    if reports.is_understood {
        send_after_psync(core, &["REPLCONF", OPTION, &text]);
    }
}
