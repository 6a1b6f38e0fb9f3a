//! Ends links in order, so that gateways get all output and know what has not run.

use std::time::Duration;

use holdfast_wire::gateway::Frame;

use super::Link;
use crate::engine::core::Core;
use crate::engine::dispatch::write_lease;
use crate::engine::gateway::{ending, input, output};

/// How long a retired link may take to deliver its last replies, and then again to close.
const RETIREMENT_MS_MAX: u64 = 1000;
/// How long slow clients get for their output instead, if the exit can wait.
const SLOW_RETIREMENT_MS_MAX: u64 = 20_000;
/// How long they may delay the last snapshot, which must fit into the grace period too.
const SAVE_DELAY_MS_MAX: u64 = 5000;

/// An orderly end of a link.
pub(in crate::engine::gateway) struct Retirement {
    pub(in crate::engine::gateway) reason: &'static str,
    /// When the output that is left is dropped.
    until_ms: u64,
    is_announced: bool,
}

/// Begins to end all links, because the process is about to exit. Slots wait for that exit, so only
/// a node without any waits for slow clients.
pub(crate) fn retire_all(core: &mut Core) {
    let is_urgent = core.gateways.announced.owns_any || core.shutdown.is_immediate();
    let wait_ms = if is_urgent { RETIREMENT_MS_MAX } else { SLOW_RETIREMENT_MS_MAX };
    let until_ms = core.shared.clock.now_ms() + wait_ms;
    for index in 0..core.gateways.link_count() {
        retire(core, index, "CLUSTERDOWN The node is shutting down", until_ms);
    }
}

/// The last snapshot blocks this thread, so the streams end before it.
pub(crate) fn before_last_save(core: &mut Core) {
    if core.gateways.announced.owns_any {
        return;
    }
    retire_all(core);
    let wait_ms = if core.shutdown.is_immediate() { 0 } else { SAVE_DELAY_MS_MAX };
    let until_ms = core.shared.clock.now_ms() + wait_ms;
    loop {
        for index in 0..core.gateways.link_count() {
            input::read(core, index, false);
            // This takes credit. No stream runs a request any more.
            while input::next_client(core, index).is_some() {}
        }
        let links = core.gateways.links.iter().flatten();
        for id in links.flat_map(|link| link.streams.values().copied()).collect::<Vec<_>>() {
            if core.clients.get(id).is_some_and(|client| client.close_now) {
                ending::announce(core, id);
            } else if write_lease::lets_out(core, id) {
                output::flush(core, id);
            }
        }
        output::send(core);
        let is_sent =
            |it: &Link| it.streams.is_empty() && it.outbox.is_empty() && !it.socket.holds_back();
        if core.gateways.links.iter().flatten().all(is_sent)
            || core.shared.clock.now_ms() >= until_ms
        {
            return;
        }
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Ends a link without waiting for slow clients. One that is ending already keeps its deadline.
pub(super) fn retire_soon(core: &mut Core, index: usize, reason: &'static str) {
    let soon_ms = core.shared.clock.now_ms() + RETIREMENT_MS_MAX;
    let begun = core.gateways.link(Some(index)).and_then(|link| link.retirement.as_ref());
    let until_ms = begun.map_or(soon_ms, |retirement| retirement.until_ms);
    retire(core, index, reason, until_ms);
}

/// Begins an orderly end of a link: its streams end first, so that the gateway can retry.
fn retire(core: &mut Core, index: usize, reason: &'static str, until_ms: u64) {
    let Some(link) = core.gateways.link(Some(index)) else { return };
    if link.retirement.as_ref().is_some_and(|retirement| retirement.is_announced) {
        return;
    } else if link
        .retirement
        .replace(Retirement { reason, until_ms, is_announced: false })
        .is_none()
    {
        link.put(&Frame::Leaving);
    }
    for id in link.streams.values().copied().collect::<Vec<_>>() {
        ending::retry(core, id, reason);
    }
}

/// Advances an orderly end. The gateway closes first: unread input would make a close a reset.
pub(super) fn advance(core: &mut Core, index: usize, now_ms: u64) {
    let Some(link) = core.gateways.link(Some(index)) else { return };
    let Some(retirement) = &mut link.retirement else { return };
    let (reason, until_ms) = (retirement.reason, retirement.until_ms);
    if now_ms >= until_ms + RETIREMENT_MS_MAX {
        link.failure = Some(reason.into());
    } else if !link.streams.is_empty() {
        if now_ms >= until_ms {
            let ids: Vec<_> = link.streams.values().copied().collect();
            ids.into_iter().for_each(|id| core.close_as_lost(id));
        }
    } else if !std::mem::replace(&mut retirement.is_announced, true) {
        retirement.until_ms = until_ms.min(now_ms + RETIREMENT_MS_MAX);
        link.put(&Frame::Refused(reason.into()));
    }
}
